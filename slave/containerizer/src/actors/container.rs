//! The actor of one container, from its launch to its exit.

use std::sync::Arc;

use futures_util::future::{AbortHandle, abortable};
use libprocess::{
    os::process::{Signal, signal},
    prelude::*,
};
use mesos_protocol::ids::ContainerId;

use super::{
    Client, Transfers,
    isolators::{self, Additions},
    table::{Entry, Phase, State},
};
use crate::{
    control::{ContainerError, ContainerIo, Limitation, Usage},
    launcher::Launched,
    launcher::{Ended, LaunchError},
    plan::{Allocation, Kind},
    runtime::Outcome,
};

/// A launch that has failed this many actors is given up.
const LAUNCH_ATTEMPTS: u32 = 5;

/// A request to a container.
pub(super) enum Call {
    /// Answered when it runs, or when nothing is left of a failed launch.
    Started(Reply<Result<Launched, LaunchError>>),
    /// Answered when nothing is left of it.
    Wait(Reply<Ended>),
    Destroy,
    /// Destroys it for exceeding a limit.
    Limit(Box<Limitation>),
    /// Gives a recovered executor its resources.
    Resume(Allocation),
    Update(Allocation, Reply<Result<(), LaunchError>>),
    Signal(Signal, Reply<Result<(), ContainerError>>),
    Usage(Reply<Result<Usage, ContainerError>>),
    Attach(Reply<Result<Arc<dyn ContainerIo>, ContainerError>>),
}

impl std::fmt::Debug for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Call::Started(_) => "Started",
            Call::Wait(_) => "Wait",
            Call::Destroy => "Destroy",
            Call::Limit(_) => "Limit",
            Call::Resume(_) => "Resume",
            Call::Update(..) => "Update",
            Call::Signal(..) => "Signal",
            Call::Usage(_) => "Usage",
            Call::Attach(_) => "Attach",
        })
    }
}

impl Call {
    /// Answers from what the table says. For a container that has exited or is unknown, that is all there is.
    pub(super) fn answer(self, id: &ContainerId, entry: Option<&Entry>, node: &Node) {
        let state = entry.map(|entry| &entry.state);
        let not_found = || ContainerError::NotFound(id.clone());
        match self {
            Call::Started(reply) => {
                let launched = state.and_then(|state| state.launched.clone());
                reply.send(launched.unwrap_or_else(|| Err(LaunchError(not_found().to_string()))));
            }
            Call::Wait(reply) => {
                let outcome = state.and_then(|state| state.outcome.as_ref());
                reply.send(outcome.map(|outcome| outcome.ended.clone()).unwrap_or_default());
            }
            Call::Destroy | Call::Limit(_) | Call::Resume(_) => {}
            Call::Update(_, reply) => reply.send(Ok(())),
            Call::Signal(_, reply) => reply.send(Err(not_found())),
            Call::Usage(reply) => reply.send(Err(not_found())),
            Call::Attach(reply) => match entry {
                Some(entry) => {
                    let attached = entry.instance.clone().attach();
                    node.spawn_future(async move { reply.send(attached.await) });
                }
                None => reply.send(Err(not_found())),
            },
        }
    }
}

#[derive(Debug)]
pub(super) enum Message {
    Call(Call),
    Isolated(Result<Vec<Additions>, LaunchError>),
    Prepared(Result<(), LaunchError>),
    Started(Result<Launched, LaunchError>),
    /// These resources were applied or refused, for this number of waiting callers.
    Updated(Arc<Allocation>, usize, Result<(), LaunchError>),
    Watch,
    Watched(Box<(Usage, Option<Limitation>)>),
    Exited(Box<Outcome>),
    CleanedUp,
}

#[derive(Clone)]
pub(super) struct Args {
    pub(super) client: Client,
    pub(super) transfers: Transfers,
}

pub(super) struct Container {
    client: Client,
    entry: Entry,
    transfers: Transfers,
    preparation: Option<AbortHandle>,
    is_updating: bool,
    /// The last result of the slow measurements.
    watched: Option<Box<Usage>>,
    on_start: Vec<Reply<Result<Launched, LaunchError>>>,
    on_update: Vec<Reply<Result<(), LaunchError>>>,
    on_exit: Vec<Reply<Ended>>,
}

impl Actor for Container {
    type Args = Args;
    type Message = Message;

    async fn start(Args { client, transfers }: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let mut container = Container {
            entry: client.table.get(&transfers.container).map_err(Exit::failed)?,
            client,
            transfers,
            preparation: None,
            is_updating: false,
            watched: None,
            on_start: Vec::new(),
            on_update: Vec::new(),
            on_exit: Vec::new(),
        };
        container.change(|state| state.incarnations += 1);
        container.resume(ctx);
        Ok(container)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Call(call) => self.on_call(call, ctx),
            Message::Isolated(_) | Message::Prepared(_) if self.entry.state.destroyed => {
                self.fail(destroyed_while_launching(), ctx);
            }
            Message::Isolated(Ok(additions)) => self.on_isolated(additions, ctx),
            Message::Prepared(Ok(())) => self.start_processes(ctx),
            Message::Isolated(Err(error)) | Message::Prepared(Err(error)) | Message::Started(Err(error)) => {
                self.fail(error, ctx);
            }
            Message::Started(Ok(launched)) => self.on_started(launched, ctx),
            Message::Updated(allocation, callers, result) => self.on_updated(allocation, callers, &result, ctx),
            Message::Watch => {
                let watched = self.entry.instance.clone().watch(self.entry.state.allocation.clone());
                ctx.pipe(watched, |watched| Message::Watched(Box::new(watched)));
            }
            Message::Watched(watched) => self.on_watched(watched.0, watched.1, ctx),
            Message::Exited(outcome) => self.end(*outcome, ctx),
            Message::CleanedUp => self.on_cleaned_up(ctx),
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let Entry { kind, detached, instance, state, .. } = &self.entry;
        let networks = instance.networks();
        let addresses = networks.iter().flat_map(|network| &network.ip_addresses).filter_map(|address| address.ip.as_ref());
        Inspection(serde_json::json!({
            "phase": format!("{:?}", state.phase).to_lowercase(),
            "kind": format!("{kind:?}").to_lowercase(),
            "pid": state.launched.as_ref().and_then(|launched| launched.as_ref().ok()?.pid),
            "resources": state.allocation.resources.to_string(),
            "addresses": addresses.collect::<Vec<_>>(),
            "outlives_agent": detached,
            "destroyed": state.destroyed,
            "restarts": state.incarnations - 1,
        }))
    }
}

impl Container {
    fn change(&mut self, change: impl FnOnce(&mut State)) {
        change(Arc::make_mut(&mut self.entry.state));
        self.client.table.publish(&self.entry);
    }

    /// Begins the launch, or continues where the previous actor stopped.
    fn resume(&mut self, ctx: &mut Context<Self>) {
        match self.entry.state.phase {
            Phase::Preparing | Phase::Starting if self.entry.state.incarnations > LAUNCH_ATTEMPTS => {
                self.fail(LaunchError("the container's actor keeps failing; see the agent's log".into()), ctx);
            }
            Phase::Preparing if self.entry.state.destroyed => self.fail(destroyed_while_launching(), ctx),
            Phase::Preparing => self.isolate(ctx),
            Phase::Starting => self.start_processes(ctx),
            Phase::Running => self.follow(ctx),
            Phase::Ending => self.clean_up(ctx),
            Phase::Exited => ctx.node().finish(&ctx.me()),
        }
    }

    /// The order stays in the table meanwhile, so that the next actor can begin again.
    fn isolate(&mut self, ctx: &mut Context<Self>) {
        let isolators = self.client.table.isolators();
        if isolators.is_empty() || self.entry.state.is_isolated {
            return self.prepare(ctx);
        }
        let Some(container) = self.client.table.with_order(&self.entry.id, |order| order.for_isolators()) else {
            return self.prepare(ctx);
        };
        let (isolated, handle) = abortable(isolators::prepare(isolators, self.entry.serial, container));
        self.preparation = Some(handle);
        ctx.pipe(isolated, |result| Message::Isolated(result.unwrap_or_else(|_| Err(destroyed_while_launching()))));
    }

    fn on_isolated(&mut self, additions: Vec<Additions>, ctx: &mut Context<Self>) {
        self.client.table.with_order(&self.entry.id, |order| order.add(additions));
        self.change(|state| state.is_isolated = true);
        self.prepare(ctx);
    }

    fn prepare(&mut self, ctx: &mut Context<Self>) {
        let order = self.client.table.take_order(&self.entry.id);
        let Some(prepared) = self.entry.instance.clone().prepare(order, self.transfers.clone()) else {
            return self.start_processes(ctx);
        };
        let (prepared, handle) = abortable(prepared);
        self.preparation = Some(handle);
        ctx.pipe(prepared, |result| Message::Prepared(result.unwrap_or_else(|_| Err(destroyed_while_launching()))));
    }

    fn on_call(&mut self, call: Call, ctx: &mut Context<Self>) {
        let phase = self.entry.state.phase;
        match call {
            Call::Started(reply) if phase != Phase::Exited && !matches!(self.entry.state.launched, Some(Ok(_))) => {
                add_waiter(&mut self.on_start, reply);
            }
            Call::Wait(reply) if phase != Phase::Exited => add_waiter(&mut self.on_exit, reply),
            Call::Destroy if phase < Phase::Ending => self.destroy(),
            Call::Limit(limitation) if phase == Phase::Running && !self.entry.state.destroyed => {
                self.change(|state| state.limitation = Some(limitation));
                self.destroy();
            }
            Call::Resume(allocation) if self.entry.state.awaits_resources => self.change(|state| {
                // It may have gained volumes since its launch, which a later update must remove.
                Arc::make_mut(&mut state.applied).resources.add(&allocation.resources.persistent_volumes());
                state.allocation = Arc::new(allocation);
                state.awaits_resources = false;
            }),
            Call::Update(allocation, reply) if phase < Phase::Ending => {
                self.change(|state| state.allocation = Arc::new(allocation));
                self.on_update.push(reply);
                self.update(ctx);
            }
            Call::Signal(number, reply) if phase < Phase::Ending => reply.send(self.signal(number)),
            Call::Usage(reply) if phase == Phase::Running => {
                let watched = self.watched.as_deref().cloned().unwrap_or_default();
                let usage = self.entry.instance.clone().usage(self.entry.state.allocation.clone(), watched);
                ctx.node().spawn_future(async move { reply.send(usage.await) });
            }
            call => call.answer(&self.entry.id, Some(&self.entry), &ctx.node()),
        }
    }

    fn destroy(&mut self) {
        self.change(|state| state.destroyed = true);
        self.preparation.iter().for_each(AbortHandle::abort);
        self.entry.instance.destroy();
    }

    fn signal(&mut self, number: Signal) -> Result<(), ContainerError> {
        match self.entry.instance.process().filter(|_| number != Signal::SIGKILL) {
            Some(process) => signal(process, number).map(drop)?,
            None => self.destroy(),
        }
        Ok(())
    }

    fn start_processes(&mut self, ctx: &mut Context<Self>) {
        self.preparation = None;
        self.change(|state| state.phase = Phase::Starting);
        ctx.pipe(self.entry.instance.clone().start(), Message::Started);
    }

    fn on_started(&mut self, launched: Launched, ctx: &mut Context<Self>) {
        self.change(|state| (state.phase, state.launched) = (Phase::Running, Some(Ok(launched))));
        std::mem::take(&mut self.on_start).into_iter().for_each(|reply| reply.send(Ok(launched)));
        self.follow(ctx);
        self.update(ctx);
    }

    fn follow(&mut self, ctx: &mut Context<Self>) {
        ctx.pipe(self.entry.instance.clone().exited(), |outcome| Message::Exited(Box::new(outcome)));
        if self.entry.state.destroyed {
            self.entry.instance.destroy();
        }
        self.schedule_watch(ctx);
    }

    /// Applies the latest resources for all callers so far. One update runs at a time.
    fn update(&mut self, ctx: &mut Context<Self>) {
        if self.is_updating || self.on_update.is_empty() || !self.entry.is_running() {
            return;
        }
        self.is_updating = true;
        let (wanted, callers) = (self.entry.state.allocation.clone(), self.on_update.len());
        let updated = self.entry.instance.clone().update(wanted.clone(), self.entry.state.applied.clone());
        ctx.pipe(updated, move |result| Message::Updated(wanted, callers, result));
    }

    fn on_updated(
        &mut self,
        allocation: Arc<Allocation>,
        callers: usize,
        result: &Result<(), LaunchError>,
        ctx: &mut Context<Self>,
    ) {
        self.is_updating = false;
        if !self.entry.is_running() {
            return;
        }
        if result.is_ok() {
            self.change(|state| state.applied = allocation);
        }
        self.on_update.drain(..callers).for_each(|reply| reply.send(result.clone()));
        self.update(ctx);
    }

    fn schedule_watch(&self, ctx: &mut Context<Self>) {
        if let Some(interval) = self.client.runtime.watch_interval().filter(|_| self.entry.id.parent().is_none()) {
            ctx.after(interval, "watch", Message::Watch);
        }
    }

    fn on_watched(&mut self, usage: Usage, limitation: Option<Limitation>, ctx: &mut Context<Self>) {
        if !self.entry.is_running() {
            return;
        }
        self.watched = Some(Box::new(usage));
        match limitation {
            Some(limitation) => {
                self.change(|state| state.limitation = Some(Box::new(limitation)));
                self.destroy();
            }
            None => self.schedule_watch(ctx),
        }
    }

    fn fail(&mut self, error: LaunchError, ctx: &mut Context<Self>) {
        let ended = Ended { message: Some(error.to_string()), ..Ended::default() };
        // Other ids can be used again at once. An executor's failure stays until the agent has reported it.
        let is_released = self.entry.kind != Kind::Executor;
        self.change(|state| {
            state.launched = Some(Err(error));
            state.release_at_exit |= is_released;
        });
        self.entry.instance.destroy();
        self.end(Outcome { ended, ..Outcome::default() }, ctx);
    }

    fn end(&mut self, mut outcome: Outcome, ctx: &mut Context<Self>) {
        self.change(|state| {
            outcome.ended.destroyed |= state.destroyed;
            outcome.limitation = outcome.limitation.take().or(state.limitation.take().map(|limitation| *limitation));
            (state.phase, state.outcome) = (Phase::Ending, Some(Box::new(outcome)));
        });
        self.on_update.drain(..).for_each(|reply| reply.send(Ok(())));
        self.clean_up(ctx);
    }

    fn is_released_at_exit(&self) -> bool {
        let state = &self.entry.state;
        state.release_at_exit && state.outcome.as_ref().is_none_or(|outcome| outcome.limitation.is_none())
    }

    /// Its children end first. It has no new ones, because its phase is published.
    fn clean_up(&mut self, ctx: &mut Context<Self>) {
        let (client, entry, is_released) = (self.client.clone(), self.entry.clone(), self.is_released_at_exit());
        let cleaned = async move {
            client.destroy_all(&client.table.descendants(&entry.id)).await;
            entry.instance.clone().clean_up().await;
            if is_released {
                client.forget(&entry).await;
            }
        };
        ctx.pipe(cleaned, |()| Message::CleanedUp);
    }

    fn on_cleaned_up(&mut self, ctx: &mut Context<Self>) {
        self.change(|state| state.phase = Phase::Exited);
        for (_, isolator) in self.client.table.isolators() {
            let _ = isolator.tell(isolators::Message::Exited(self.entry.id.clone()));
        }
        let started = std::mem::take(&mut self.on_start).into_iter().map(Call::Started);
        let waiting = std::mem::take(&mut self.on_exit).into_iter().map(Call::Wait);
        started.chain(waiting).for_each(|call| self.on_call(call, ctx));
        ctx.node().finish(&ctx.me());
    }
}

fn destroyed_while_launching() -> LaunchError {
    LaunchError("the container was destroyed while launching".into())
}

/// Drops the waiters that have given up, so the list is bounded by the requests in progress.
fn add_waiter<T: Send + 'static>(waiters: &mut Vec<Reply<T>>, reply: Reply<T>) {
    waiters.retain(Reply::is_wanted);
    waiters.push(reply);
}
