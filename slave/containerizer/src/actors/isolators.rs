//! The actor `isolator(NAME)`: sends the requests of one isolator module, and makes sure that it cleans up.
//!
//! Before the module hears of a container, an empty file `WORK_DIR/meta/isolated-v1/NAME/CONTAINER_ID` is on disk. It is
//! removed once the module has cleaned up, so a restarted agent knows what is left to do.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use futures_util::future::join_all;
use libprocess::{backoff, prelude::*};
use mesos_module::{
    Handle, ModuleSpec, Modules,
    isolator::{Container, Request, Setup, daemon::unpack},
};
use mesos_protocol::{container::Volume, ids::ContainerId, resources::Resources, status::Reason};

use super::{Client, Command, container::Call, containerizer::Inner, table::Entry};
use crate::{control::Limitation, launcher::LaunchError};

const DIRECTORY: &str = "meta/isolated-v1";

/// For a container whose id is still being cleaned up.
const RETRY_DELAY: Duration = millis(100);

/// The delay of a failed clean-up doubles up to this, and so does the pause after one without a reply.
const MAX_CLEAN_UP_DELAY: Duration = mins(5);

/// For the last clean-up when the agent stops.
const STOP_TIMEOUT: Duration = secs(3);

/// What one isolator adds to a container: volumes and variables.
pub(crate) type Additions = (Vec<Volume>, BTreeMap<String, String>);

/// Starts these modules as the isolators of all containers.
///
/// # Errors
/// The records in the work directory cannot be read.
pub async fn start_isolators(
    modules: &Modules,
    specs: Vec<ModuleSpec>,
    client: &Client,
    work_dir: &Path,
) -> Result<(), Exit> {
    let mut isolators = Vec::new();
    for spec in specs {
        let name = spec.name.clone();
        let directory = work_dir.join(DIRECTORY).join(&name);
        let args = Args { module: modules.start(spec).await?, client: client.clone(), directory };
        let isolator = modules.supervisor.child::<Isolator>(format!("isolator({name})"), args).start().await?;
        isolators.push((name, isolator));
    }
    client.table.set_isolators(isolators);
    Ok(())
}

/// Asks each isolator in turn. Dropping the future cancels that.
pub(super) async fn prepare(
    isolators: Vec<(String, Pid<Message>)>,
    serial: u64,
    container: Container,
) -> Result<Vec<Additions>, LaunchError> {
    let mut all = Vec::new();
    for (name, isolator) in isolators {
        let (reply, prepared) = Reply::pair();
        // A message that is not delivered drops its reply.
        drop(isolator.send(Message::Prepare(serial, Box::new(container.clone()), reply)).await);
        let setup = prepared.await.unwrap_or_else(|error| Err(format!("has failed: {error}")));
        let additions = setup.and_then(|setup| unpack(setup).map_err(|why| format!("gave an invalid reply: {why}")));
        all.push(additions.map_err(|why| LaunchError(format!("the isolator {name} {why}")))?);
    }
    Ok(all)
}

#[derive(Debug)]
pub(crate) enum Message {
    /// With the container's serial. The error continues a sentence that starts with the isolator's name.
    Prepare(u64, Box<Container>, Reply<Result<Setup, String>>),
    Prepared(ContainerId),
    /// If this is lost, the next tick finds the container gone.
    Exited(ContainerId),
    /// The outer error says why the module has not replied.
    CleanedUp(ContainerId, Result<Result<(), String>, String>),
    Tick,
    Checked,
}

#[derive(Clone)]
struct Args {
    module: Handle<Request>,
    client: Client,
    directory: PathBuf,
}

/// A container that the module may have prepared.
#[derive(Default)]
struct Record {
    /// Not known for a record from the disk.
    serial: Option<u64>,
    /// It is being prepared or cleaned up.
    is_busy: bool,
    failure: Option<Failure>,
}

/// Of a container's last clean-up.
struct Failure {
    why: String,
    delay: Duration,
    retry_at: Duration,
}

struct Isolator {
    args: Args,
    records: BTreeMap<ContainerId, Record>,
    is_checking: bool,
    /// A clean-up that crashes or blocks the module also holds up its launches. So none starts for a while after that.
    paused_until: Duration,
    /// The length of the last pause. Zero after a reply.
    pause: Duration,
}

impl Actor for Isolator {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.disk().create_dir_all(&args.directory).await?;
        let files = ctx.disk().list(&args.directory).await?;
        let ids = files.into_iter().filter_map(|file| file.name.parse().ok());
        ctx.every(args.module.spec().check_interval, "tick", || Message::Tick);
        let records = ids.map(|id| (id, Record::default())).collect();
        Ok(Isolator { args, records, is_checking: false, paused_until: Duration::ZERO, pause: Duration::ZERO })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Prepare(serial, container, reply) => self.prepare(serial, container, reply, ctx),
            Message::Prepared(id) => {
                self.records.entry(id.clone()).or_default().is_busy = false;
                self.clean_up_if_gone(id, ctx);
            }
            Message::Exited(id) => self.clean_up_if_gone(id, ctx),
            Message::CleanedUp(id, outcome) => self.on_cleaned_up(id, outcome, ctx),
            Message::Tick => {
                for id in Vec::from_iter(self.records.keys().cloned()) {
                    self.clean_up_if_gone(id, ctx);
                }
                self.retry_clean_up(ctx);
                self.report_failure();
                self.check_limits(ctx);
            }
            Message::Checked => self.is_checking = false,
        }
        Ok(())
    }

    /// Containers that end with the agent have no actors to report that.
    async fn stop(&mut self, why: &Exit, ctx: &mut Context<Self>) {
        let client = &self.args.client;
        if *why != Exit::Shutdown || !client.table.has_recovered() {
            return;
        }
        let stays = |entry: Entry| entry.detached && client.keeps_containers() && !entry.has_exited();
        let ended = self.records.keys().filter(|id| !client.table.get(id).is_ok_and(stays));
        let deadline = ctx.clock().now() + STOP_TIMEOUT;
        // The next agent repeats those that fail.
        join_all(ended.map(|id| self.args.clone().clean_up(id.clone(), deadline, ctx.node()))).await;
    }

    fn inspect(&self) -> Inspection {
        let busy = self.records.values().filter(|record| record.is_busy).count();
        Inspection(serde_json::json!({ "containers": self.records.len(), "busy": busy }))
    }
}

impl Isolator {
    fn prepare(
        &mut self,
        serial: u64,
        container: Box<Container>,
        reply: Reply<Result<Setup, String>>,
        ctx: &mut Context<Self>,
    ) {
        let id = container.id.clone();
        if !reply.is_wanted() {
            return;
        }
        let earlier = self.records.get(&id);
        if earlier.is_some_and(|record| record.is_busy) {
            return ctx.after(RETRY_DELAY, ("prepare", &id), Message::Prepare(serial, container, reply));
        }
        // The ids of nested and standalone containers can be used again.
        let is_reused = earlier.is_some_and(|record| record.serial != Some(serial));
        self.records.insert(id.clone(), Record { serial: Some(serial), is_busy: true, failure: None });
        let (args, disk) = (self.args.clone(), ctx.disk());
        let prepared = async move {
            if let Err(error) = disk.open_append(&args.directory.join(container.id.as_str()), 0).await {
                return reply.send(Err(format!("cannot record the container: {error}")));
            }
            if let Some(setup) = reply.while_wanted(args.prepare(container, is_reused)).await {
                reply.send(setup);
            }
        };
        ctx.pipe(prepared, |()| Message::Prepared(id));
    }

    /// Only for a container's first clean-up.
    fn clean_up_if_gone(&mut self, id: ContainerId, ctx: &mut Context<Self>) {
        let Some(record) = self.records.get(&id).filter(|record| !record.is_busy && record.failure.is_none()) else {
            return;
        };
        if self.args.client.table.is_gone(&id, record.serial) {
            self.clean_up(id, ctx);
        }
    }

    /// One at a time, so that a container whose clean-up always fails does not take the others with it.
    fn retry_clean_up(&mut self, ctx: &mut Context<Self>) {
        if self.records.values().any(|record| record.is_busy && record.failure.is_some()) {
            return;
        }
        let retries = self.records.iter().filter_map(|(id, record)| Some((record.failure.as_ref()?.retry_at, id)));
        if let Some((_, id)) = retries.min().filter(|(retry_at, _)| *retry_at <= ctx.clock().now()) {
            self.clean_up(id.clone(), ctx);
        }
    }

    fn clean_up(&mut self, id: ContainerId, ctx: &mut Context<Self>) {
        if ctx.clock().now() >= self.paused_until {
            self.records.entry(id.clone()).or_default().is_busy = true;
            let cleaned = self.args.clone().clean_up(id.clone(), self.args.module.deadline(), ctx.node());
            ctx.pipe(cleaned, |outcome| Message::CleanedUp(id, outcome));
        }
    }

    fn on_cleaned_up(&mut self, id: ContainerId, outcome: Result<Result<(), String>, String>, ctx: &mut Context<Self>) {
        let (spec, now) = (self.args.module.spec(), ctx.clock().now());
        if outcome.is_ok() {
            self.pause = Duration::ZERO;
        } else if now >= self.paused_until {
            self.pause = backoff::doubled(self.pause.max(spec.timeout), MAX_CLEAN_UP_DELAY);
            self.paused_until = now + self.pause;
        }
        let Err(why) = outcome.flatten() else {
            if self.records.remove(&id).is_some_and(|record| record.failure.is_some()) {
                self.retry_clean_up(ctx);
            }
            return;
        };
        tracing::warn!(container = %id, isolator = spec.name, why, "cannot clean up after a container; will retry");
        let record = self.records.entry(id).or_default();
        let delay = record.failure.as_ref().map_or(secs(1), |last| backoff::doubled(last.delay, MAX_CLEAN_UP_DELAY));
        record.failure = Some(Failure { why, delay, retry_at: now + delay });
        record.is_busy = false;
    }

    fn report_failure(&self) {
        if let Some((id, failure)) = self.records.iter().find_map(|(id, record)| Some((id, record.failure.as_ref()?))) {
            self.args.module.report(format!("it cannot clean up after the container {id}: {:.300}", failure.why));
        }
    }

    /// One container at a time, so that slow checks do not pile up before the module's other requests.
    fn check_limits(&mut self, ctx: &mut Context<Self>) {
        if self.is_checking {
            return;
        }
        self.is_checking = true;
        let (Args { module, client, .. }, ids) = (self.args.clone(), Vec::from_iter(self.records.keys().cloned()));
        let checked = async move {
            for id in ids {
                if !client.table.get(&id).is_ok_and(|entry| entry.is_running()) {
                    continue;
                }
                if let Ok(Some(limit)) = module.ask(module.deadline(), |reply| Request::Check(id.clone(), reply)).await {
                    let message = format!("The isolator {} has ended the container: {limit:.1000}", module.spec().name);
                    let limitation = Limitation::new(Reason::ContainerLimitation, message, Resources::none());
                    client.post(Command(Inner::Call(id, Call::Limit(Box::new(limitation)))));
                }
            }
        };
        ctx.pipe(checked, |()| Message::Checked);
    }
}

impl Args {
    async fn prepare(&self, container: Box<Container>, is_reused: bool) -> Result<Setup, String> {
        let (module, deadline) = (&self.module, self.module.deadline());
        let asked = async {
            if is_reused
                && let Err(why) = module.ask(deadline, |reply| Request::CleanUp(container.id.clone(), reply)).await?
            {
                return Ok(Err(why));
            }
            module.ask(deadline, |reply| Request::Prepare(container.clone(), reply)).await
        };
        match asked.await {
            Ok(reply) => reply.map_err(|why| format!("refused the container: {why:.1000}")),
            Err(_) if module.spec().passes_on_timeout => Ok(Setup::new()),
            Err(why) => Err(format!("has failed: {why}; administrators see more in `mesos status`")),
        }
    }

    async fn clean_up(self, id: ContainerId, deadline: Duration, node: Node) -> Result<Result<(), String>, String> {
        if let Err(why) = self.module.ask(deadline, |reply| Request::CleanUp(id.clone(), reply)).await? {
            return Ok(Err(why));
        }
        Ok(node.disk().remove(&self.directory.join(id.as_str())).await.map_err(|error| error.to_string()))
    }
}
