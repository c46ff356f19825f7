//! The steps of a real container from launch to cleanup. Its actor decides when each runs.

use std::{io, path::Path, sync::Arc};

use libprocess::os::{blocking, descriptors, process::ProcessId};
use mesos_protocol::{container::NetworkInfo, images::ImageDigest};
use tokio::{io::AsyncWriteExt, net::UnixStream};

use crate::{
    actors::Transfers,
    attach::Streams,
    control::{ContainerError, ContainerIo, Limitation, Privileges, Usage},
    docker,
    handover::{self, Handover, Report},
    isolator::{Container, Isolator, refuse},
    launcher::Launched,
    launcher::{Boxed, LaunchError},
    monitor::{Monitor, read_report},
    order::Order,
    plan::{Allocation, Kind, Layout},
    prepare::Preparation,
    process::launch_error,
    record::{self, Line},
    runtime::{Instance, Outcome},
    work_dir::CONTAINERS,
};

impl Instance for Monitor {
    fn sandbox(&self) -> &Path {
        self.layout.get().filter(|_| self.kind != Kind::Session).map_or(&self.sandbox, |layout| &layout.sandbox)
    }

    fn create_child(self: Arc<Self>, order: &Order, detached: bool) -> Result<Arc<dyn Instance>, ContainerError> {
        let sandbox = self.sandbox.join(CONTAINERS).join(order.id.name());
        let mut child = Monitor::new(self.work_dir.clone(), order.id.clone(), order.kind, sandbox, detached);
        child.parent = Some(self);
        Ok(Arc::new(child))
    }

    fn prepare(self: Arc<Self>, order: Option<Box<Order>>, transfers: Transfers) -> Option<Boxed<Result<(), LaunchError>>> {
        Some(self.run_step(|monitor| async move {
            let mut step = monitor.step.lock().await;
            if let Some(order) = order {
                *step = Some(Box::pin(monitor.run_preparation(*order, &transfers)).await);
            }
            match &*step {
                Some(Err(error)) => refuse(error.to_string()),
                _ => Ok(()),
            }
        }))
    }

    fn start(self: Arc<Self>) -> Boxed<Result<Launched, LaunchError>> {
        self.run_step(|monitor| async move {
            let mut step = monitor.step.lock().await;
            if let Some(preparation) = step.take() {
                Box::pin(monitor.start_supervisor(preparation?)).await?;
            }
            let executor = monitor.executor().ok_or_else(|| io::Error::other("its actor failed while it started"))?;
            Ok(Launched { pid: Some(executor.pid) })
        })
    }

    fn exited(self: Arc<Self>) -> Boxed<Outcome> {
        Box::pin(async move {
            // Waits for a start in progress, and prevents a later one.
            self.step.lock().await.take();
            if self.executor().is_none() {
                return Outcome::default();
            }
            self.wait_for(|reports| reports.exited.as_deref().cloned()).await.into()
        })
    }

    fn destroy(&self) {
        self.destroy.notify_one();
    }

    fn clean_up(self: Arc<Self>) -> Boxed<()> {
        let id = self.id.clone();
        let cleaned = self.run_step(|monitor| async move {
            monitor.clone().exited().await;
            let _step = monitor.step.lock().await;
            let permit = monitor.work_dir.cleanups.acquire().await;
            let ended = monitor.clone();
            let dismantled = blocking::run(move || ended.dismantle()).await;
            drop(permit);
            monitor.work_dir.shared.gpus.iter().for_each(|gpus| gpus.set(&monitor.id, Vec::new()));
            // Without a layout, the launch may have failed half way into a network.
            if monitor.id.parent().is_none() && monitor.layout.get().is_none_or(|layout| !layout.networks.is_empty()) {
                monitor.work_dir.networks.detach(&monitor.id).await?;
            }
            dismantled
        });
        Box::pin(async move {
            if let Err(error) = cleaned.await {
                tracing::warn!(container = %id, %error, "cannot clean up a container");
            }
        })
    }

    fn release(self: Arc<Self>) -> Boxed<()> {
        let released = blocking::run(move || {
            self.work_dir.release(&self.id, &self.sandbox);
            Ok(())
        });
        Box::pin(async move {
            if let Err(error) = released.await {
                tracing::warn!(%error, "cannot release a container; its sandbox stays until the agent restarts");
            }
        })
    }

    fn update(self: Arc<Self>, wanted: Arc<Allocation>, applied: Arc<Allocation>) -> Boxed<Result<(), LaunchError>> {
        self.run_step(|monitor| async move {
            let _step = monitor.step.lock().await;
            let updated = async {
                monitor.resize_gpus(&wanted).await?;
                if monitor.docker().is_some() {
                    return docker::update(&monitor, &wanted).await;
                }
                let apply = move |monitor: &Monitor| {
                    monitor.isolate(&wanted, |isolator, container| isolator.update(container, Some(&applied)))
                };
                monitor.offload(apply).await
            };
            match updated.await {
                Err(error) if monitor.has_process() => Err(error),
                _ => Ok(()),
            }
        })
    }

    fn process(&self) -> Option<ProcessId> {
        self.executor()
    }

    fn networks(&self) -> Vec<NetworkInfo> {
        self.layout.get().map(|layout| layout.networks.clone()).unwrap_or_default()
    }

    fn image_digest(&self) -> Option<ImageDigest> {
        self.layout.get()?.image_digest.clone()
    }

    fn stop_signal(&self) -> Option<i32> {
        self.layout.get()?.pod.as_ref()?.stop_signal
    }

    fn update_files(self: Arc<Self>, files: crate::pod::files::Volumes) -> Boxed<Result<(), ContainerError>> {
        let updated = self.run_step(|monitor| async move {
            let _step = monitor.step.lock().await;
            let update = move |monitor: &Monitor| match monitor.layout.get().and_then(Layout::pod_files) {
                Some(store) if monitor.has_process() => store.update(&files),
                _ => refuse("the container has exited, or has no such files"),
            };
            monitor.offload(update).await
        });
        Box::pin(async move { updated.await.map_err(|error| ContainerError::Failed(error.0)) })
    }

    fn installation(&self) -> Option<String> {
        self.installation.lock().as_ref().map(mesos_download::Progress::describe)
    }

    fn privileges(&self) -> Option<Privileges> {
        let layout = self.layout.get()?;
        let user = layout.user.as_ref().map(|user| Privileges::of_user(&user.name, user.uid));
        Some(Privileges { beyond_user: layout.privileged, ..user.unwrap_or_else(|| self.work_dir.shared.own_privileges()) })
    }

    fn usage(self: Arc<Self>, allocation: Arc<Allocation>, mut usage: Usage) -> Boxed<Result<Usage, ContainerError>> {
        let measured = self.run_step(|monitor| async move {
            usage.timestamp = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
            if monitor.docker().is_some() {
                return docker::usage(&monitor, allocation, usage).await;
            }
            let measure = move |monitor: &Monitor| {
                monitor.isolate(&allocation, |isolator, container| {
                    isolator.usage(container, &mut usage);
                    Ok(())
                })?;
                Ok(usage)
            };
            monitor.offload(measure).await
        });
        Box::pin(async move { measured.await.map_err(|error| ContainerError::Failed(error.0)) })
    }

    fn watch(self: Arc<Self>, allocation: Arc<Allocation>) -> Boxed<(Usage, Option<Limitation>)> {
        Box::pin(async move {
            let _turn = self.work_dir.shared.watching.acquire().await;
            self.offload(move |monitor| monitor.check_limits(&allocation)).await.unwrap_or_else(|error| {
                tracing::warn!(container = %self.id, %error, "cannot check a container's limits");
                Default::default()
            })
        })
    }

    fn attach(self: Arc<Self>) -> Boxed<Result<Arc<dyn ContainerIo>, ContainerError>> {
        Box::pin(async move {
            let streams = match self.session.get().cloned() {
                Some(streams) => streams,
                None => Arc::new(blocking::run(move || Streams::for_container(self)).await?),
            };
            Ok(streams as Arc<dyn ContainerIo>)
        })
    }
}

impl Monitor {
    /// Runs a step on the reactor, to its end even if the actor that waits for it fails.
    fn run_step<T: Send + 'static, F: Future<Output = io::Result<T>> + Send + 'static>(
        self: &Arc<Self>,
        step: impl FnOnce(Arc<Monitor>) -> F,
    ) -> Boxed<Result<T, LaunchError>> {
        let task = self.work_dir.shared.reactor.spawn(step(self.clone()));
        Box::pin(async move { task.await.map_err(io::Error::from).flatten().map_err(launch_error) })
    }

    /// Runs a call on the blocking pool, but only a few at once.
    pub(crate) async fn offload<T: Send + 'static>(
        self: &Arc<Self>,
        call: impl FnOnce(&Monitor) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let _permit = self.work_dir.shared.blocking_calls.acquire().await;
        let monitor = self.clone();
        blocking::run(move || call(&monitor)).await
    }

    async fn run_preparation(self: &Arc<Self>, order: Order, transfers: &Transfers) -> io::Result<Box<Preparation>> {
        if let Some(parent) = &self.parent {
            self.unless_destroyed(async { Ok(parent.wait_for(|reports| reports.executor).await) }).await?;
        }
        let mut preparation = self.offload(|monitor| Preparation::begin(monitor, order).map(Box::new)).await?;
        self.unless_destroyed(preparation.acquire(self, transfers)).await?;
        Ok(preparation)
    }

    /// An error closes the socket before the supervisor is detached, which destroys the container.
    async fn start_supervisor(self: &Arc<Self>, preparation: Box<Preparation>) -> io::Result<()> {
        let mut socket = UnixStream::from_std(self.offload(move |monitor| monitor.hand_over(*preparation)).await?)?;
        let processes = match read_report(&mut socket).await {
            Ok(Report::Started(processes)) => processes,
            Ok(Report::Failed(cause)) => return refuse(cause),
            Ok(Report::Exited(_)) | Err(_) => return refuse("the container's supervisor exited unexpectedly"),
        };
        let record = self.work_dir.record(&self.id);
        blocking::run(move || record::append(&record, &Line::Running(processes))).await?;
        if self.detached {
            // If the container has exited already, its report is waiting.
            let _ = socket.write_u8(handover::DETACH).await;
        }
        self.follow(socket, processes);
        Ok(())
    }

    fn hand_over(&self, preparation: Preparation) -> io::Result<std::os::unix::net::UnixStream> {
        let (work_dir, shared) = (&self.work_dir, &self.work_dir.shared);
        let nests_as = preparation.runs_groups().then(|| self.id.clone());
        let (plan, program) = preparation.finish(self)?;
        let mut stdio = Vec::new();
        if self.kind == Kind::Session {
            let (streams, theirs) = Streams::for_session(&plan.layout, &shared.reactor)?;
            self.session.get_or_init(|| Arc::new(streams));
            stdio.extend(theirs);
        }
        let frame = handover::frame(&Handover {
            version: handover::VERSION,
            record: work_dir.record(&self.id),
            sockets: work_dir.sockets.clone(),
            nests_as,
            plan,
            program,
        })?;
        let mut socket = shared.starter.start()?;
        // If the supervisor could not start, the starter's report has the cause.
        if io::Write::write_all(&mut socket, &frame).is_ok() {
            stdio.iter().try_for_each(|stream| descriptors::send(&socket, stream))?;
        }
        socket.set_nonblocking(true)?;
        Ok(socket)
    }

    /// Calls each isolator. Blocks.
    pub(crate) fn isolate(
        &self,
        allocation: &Allocation,
        mut call: impl FnMut(&dyn Isolator, &Container) -> io::Result<()>,
    ) -> io::Result<()> {
        let (work_dir, shared) = (&self.work_dir, &self.work_dir.shared);
        let nested = work_dir.table.descendants(&self.id);
        let nested = nested.iter().filter(|child| child.is_running()).filter_map(|child| child.instance.process());
        let processes: Vec<_> = self.executor().into_iter().chain(nested).collect();
        // Records before version 3 have no layout.
        let plain = Layout { sandbox: self.sandbox.clone(), ..Layout::default() };
        let layout = self.layout.get().unwrap_or(&plain);
        let container =
            Container { flags: &shared.flags, work_dir: &work_dir.path, layout, allocation, processes: &processes };
        shared.isolation.all().try_for_each(|isolator| call(isolator, &container))
    }

    /// Blocks.
    fn check_limits(&self, allocation: &Allocation) -> io::Result<(Usage, Option<Limitation>)> {
        let (mut usage, mut exceeded) = (Usage::default(), None);
        self.isolate(allocation, |isolator, container| {
            exceeded = exceeded.take().or(isolator.watch(container, &mut usage));
            Ok(())
        })?;
        let exceeded = exceeded.filter(|_| self.is_running());
        if let Some(limitation) = exceeded.clone()
            && let Err(error) = record::append(&self.work_dir.record(&self.id), &Line::Limited(limitation))
        {
            tracing::warn!(container = %self.id, %error, "cannot record an exceeded limit");
        }
        Ok((usage, exceeded))
    }

    /// Blocks.
    fn dismantle(&self) -> io::Result<()> {
        let dismantled = self.work_dir.dismantle(&self.id, self.layout.get());
        // The ids of other kinds can be used again.
        if dismantled.is_err() && self.kind == Kind::Executor {
            self.work_dir.leftovers.lock().insert(self.id.clone(), self.layout.get().cloned());
        }
        dismantled
    }
}
