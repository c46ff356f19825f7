//! The actor `module(NAME)`: keeps a module's program running, and reports its failures to the leader.

use std::{fmt::Debug, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{AbortHandle, abortable},
};
use libprocess::{SupervisorBuilder, backoff, keys::lasting_executor_credential, prelude::*};
use mesos_protocol::{ids::UpdateUuid, messages::task_nodes, units::display_duration};

use super::{
    flags::{ModuleFlags, ModuleSpec},
    handle::{Handle, Shared},
    problems::{Problem, REPORT_INTERVAL},
    process,
};
use crate::{
    program::{HANDOVER_VERSION, Handover},
    testing::Program,
};

/// The top of the tree on the module's node. No module can have this name.
pub(crate) const MODULE_SUPERVISOR: &str = "(module)";
/// For a program to register.
pub(crate) const START_TIMEOUT: Duration = secs(30);

const FIRST_RESTART_DELAY: Duration = millis(50);
const MAX_RESTART_DELAY: Duration = secs(5);
/// A program that has run for this long is restarted after the first delay again.
const STABLE_AFTER: Duration = secs(2);
/// After its node is lost, a program has this long to exit, since its status says more.
const EXIT_DELAY: Duration = secs(1);
/// A failure needs attention for this long.
const PROBLEM_LIFETIME: Duration = mins(1);

const START: &str = "start";

/// Returns the address of the leading master.
pub type FindLeader = Arc<dyn Fn() -> Option<SocketAddr> + Send + Sync>;

pub(crate) fn actor_name(module: &str) -> String {
    format!("module({module})")
}

/// From the program, once its actor runs. If it is lost, the program is restarted.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.module.register", version = 1)]
pub(crate) struct Register {
    pub(crate) run: String,
    pub(crate) reply: Reply<()>,
}

/// Starts the modules of one daemon.
pub struct Modules {
    node: Node,
    pub supervisor: Supervisor,
    simulated: Option<Program>,
    leader: FindLeader,
}

impl Modules {
    /// `selected` are the modules that the caller will start. Returns `None` if there are none.
    pub async fn new(
        node: &Node,
        supervisor: SupervisorBuilder,
        flags: &ModuleFlags,
        selected: &[&ModuleSpec],
        leader: FindLeader,
    ) -> Result<Option<Modules>, Exit> {
        for module in flags.all().filter(|module| selected.iter().all(|selected| selected.name != module.name)) {
            tracing::info!("not starting the module {}, which neither --hooks nor --isolation selects here", module.name);
        }
        if selected.is_empty() {
            return Ok(None);
        }
        for ModuleSpec { name, file, .. } in selected.iter().filter(|_| flags.simulated.is_none()) {
            if let Err(error) = process::check(file.clone()).await {
                let file = file.display();
                return Err(Exit::failed(format!("cannot start the module {name} from {file}: {error}; correct --modules")));
            }
        }
        // The backoff keeps the restart rate below the intensity.
        let supervisor = supervisor.intensity(100, mins(1)).backoff(millis(50)..=secs(10)).start().await?;
        Ok(Some(Modules { node: node.clone(), supervisor, simulated: flags.simulated.clone(), leader }))
    }

    /// Does not wait for the program. Requests do.
    pub async fn start<M: Wire + Debug>(&self, spec: ModuleSpec) -> Result<Handle<M>, Exit> {
        let shared = Arc::new(Shared::new(spec));
        let args = Args { shared: shared.clone(), simulated: self.simulated.clone(), leader: self.leader.clone() };
        let host = self.supervisor.child::<Host<M>>(actor_name(&shared.spec.name), args).start().await?;
        Ok(Handle { node: self.node.clone(), host, shared })
    }
}

struct Args<M> {
    shared: Arc<Shared<M>>,
    simulated: Option<Program>,
    leader: FindLeader,
}

impl<M> Clone for Args<M> {
    fn clone(&self) -> Self {
        Args { shared: self.shared.clone(), simulated: self.simulated.clone(), leader: self.leader.clone() }
    }
}

#[derive(Debug)]
pub(super) enum Message<M: 'static> {
    /// Answered once the module runs.
    Locate(Reply<Pid<M>>),
    /// A request got no reply, for this reason.
    Failed {
        why: String,
        is_timeout: bool,
    },
    /// The module replies, but cannot do its work.
    Problem(String),
    Start,
    Register(Sender, Register),
    /// The result of checking the protocol of this run's actor.
    Connected(String, Result<Pid<M>, String>),
    /// This run has ended, or is to be ended, for this reason.
    Ended(String, String),
    Report,
}

/// One start of the program.
struct Run {
    id: String,
    started: Duration,
    program: AbortHandle,
    /// On the supervisor of its node, once it has registered.
    monitor: Option<u64>,
}

struct Host<M: 'static> {
    args: Args<M>,
    run: Option<Run>,
    /// Bounded by the requests that the callers allow at once.
    waiters: Vec<Reply<Pid<M>>>,
    restart_delay: Duration,
    restarts: u64,
    /// The last failure, and its time.
    problem: Option<(String, Duration)>,
}

impl<M: Wire + Debug> Actor for Host<M> {
    type Args = Args<M>;
    type Message = Message<M>;

    async fn start(args: Args<M>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port_for(&[Role::Executor], Message::Register);
        ctx.every(REPORT_INTERVAL, "report", || Message::Report);
        args.shared.set_pid(None, ctx.clock().now());
        let mut host =
            Host { args, run: None, waiters: Vec::new(), restart_delay: FIRST_RESTART_DELAY, restarts: 0, problem: None };
        host.start_program(ctx);
        Ok(host)
    }

    async fn handle(&mut self, message: Message<M>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        // Timers and programs must not inherit the deadline of a request.
        ctx.without_deadline(|ctx| match message {
            Message::Locate(reply) => match self.args.shared.pid() {
                Some(pid) => reply.send(pid),
                None => self.waiters.push(reply),
            },
            Message::Failed { why, is_timeout } => self.on_failed(why, is_timeout, ctx),
            Message::Problem(why) => {
                if self.problem.as_ref().is_none_or(|(known, _)| *known == why) {
                    self.note_problem(why, ctx);
                }
            }
            Message::Start => self.start_program(ctx),
            Message::Register(sender, register) => self.on_register(&sender, register, ctx),
            Message::Connected(run, Ok(pid)) if self.is_current(&run) => {
                ctx.cancel(START);
                tracing::info!(module = self.args.shared.spec.name, "the module runs");
                self.args.shared.set_pid(Some(pid.clone()), ctx.clock().now());
                self.waiters.drain(..).for_each(|reply| reply.send(pid.clone()));
            }
            Message::Connected(run, Err(why)) | Message::Ended(run, why) if self.is_current(&run) => self.restart(why, ctx),
            Message::Connected(..) | Message::Ended(..) => {}
            Message::Report => {
                self.waiters.retain(Reply::is_wanted);
                self.report(ctx);
            }
        });
        Ok(())
    }

    /// A frozen program is noticed even while there are no requests.
    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if let Some(run) = &self.run
            && run.monitor.map(Relation::Monitor) == Some(notice.relation)
        {
            let why = format!("its node was lost ({}), so its program was killed", notice.reason);
            ctx.after(EXIT_DELAY, "lost", Message::Ended(run.id.clone(), why));
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({
            "program": self.args.shared.spec.file,
            "pid": self.args.shared.pid().map(|pid| pid.address().to_string()),
            "restarts": self.restarts,
            "waiting_requests": self.waiters.len(),
            "problem": self.problem.as_ref().map(|(why, _)| why),
        }))
    }
}

impl<M: Wire + Debug> Host<M> {
    fn is_current(&self, id: &str) -> bool {
        self.run.as_ref().is_some_and(|run| run.id == id)
    }

    fn start_program(&mut self, ctx: &mut Context<Self>) {
        let (spec, node) = (&self.args.shared.spec, ctx.node());
        let id = format!("module {} {}", spec.name, UpdateUuid::from_random(ctx.random().bytes()));
        // The credential outlasts the program, but it admits only the registration of this run.
        let credential = lasting_executor_credential(&node, &id).and_then(|credential| credential.to_text()).ok();
        let handover = Handover {
            version: HANDOVER_VERSION,
            name: spec.name.clone(),
            parameters: spec.parameters.clone(),
            daemon: node.address(),
            run: id.clone(),
            credential,
        };
        let (ended, program) = abortable(match &self.args.simulated {
            Some(program) => program.run(handover),
            None => process::run(spec.file.clone(), handover).boxed(),
        });
        let run = id.clone();
        ctx.pipe(ended, |why| Message::Ended(run, why.unwrap_or_default()));
        let late = format!("its program did not register within {}", display_duration(START_TIMEOUT));
        ctx.after(START_TIMEOUT, START, Message::Ended(id.clone(), late));
        self.run = Some(Run { id, started: ctx.clock().now(), program, monitor: None });
    }

    fn on_register(&mut self, sender: &Sender, Register { run, reply }: Register, ctx: &mut Context<Self>) {
        // Without authentication, senders name no run.
        let is_authentic = sender.executor.as_deref().is_none_or(|authenticated| authenticated == run);
        let Some(address) = sender.address.filter(|_| is_authentic && self.is_current(&run)) else {
            return reply.refuse(AskError::Refused);
        };
        reply.send(());
        if let Some(run) = &mut self.run {
            run.monitor = Some(ctx.monitor(&ctx.node().untyped(&Address::new(MODULE_SUPERVISOR, address))));
        }
        let (node, actor) = (ctx.node(), Address::new(self.args.shared.spec.name.as_str(), address));
        let connected = async move {
            let pid = node.connect::<M>(actor.to_string()).await.map_err(|error| {
                format!(
                    "its actor does not serve {}: {error}; hooks belong in --hooks, and isolators in --isolation",
                    M::NAME
                )
            })?;
            Ok(pid.unpin())
        };
        ctx.pipe(connected, |pid| Message::Connected(run, pid));
    }

    fn on_failed(&mut self, why: String, is_timeout: bool, ctx: &mut Context<Self>) {
        let shared = &self.args.shared;
        // While the program is down, the reason for that says more.
        if shared.pid().is_none() && self.problem.is_some() {
            return;
        }
        if is_timeout && shared.is_silent(ctx.clock().now()) {
            return self.restart(format!("{why}, so its program was killed"), ctx);
        }
        self.note_problem(why, ctx);
    }

    fn restart(&mut self, why: String, ctx: &mut Context<Self>) {
        let Some(run) = self.run.take() else { return };
        run.program.abort();
        self.args.shared.set_pid(None, ctx.clock().now());
        if ctx.clock().now() >= run.started + STABLE_AFTER {
            self.restart_delay = FIRST_RESTART_DELAY;
        }
        ctx.after(self.restart_delay, START, Message::Start);
        self.restart_delay = backoff::doubled(self.restart_delay, MAX_RESTART_DELAY);
        self.restarts += 1;
        self.note_problem(format!("{why} (restarts so far: {})", self.restarts), ctx);
    }

    fn note_problem(&mut self, why: String, ctx: &mut Context<Self>) {
        let is_new = self.problem.as_ref().is_none_or(|(known, _)| *known != why);
        if is_new {
            tracing::warn!(module = self.args.shared.spec.name, "a module has failed: {why}");
        }
        self.problem = Some((why, ctx.clock().now()));
        if is_new {
            self.report(ctx);
        }
    }

    fn report(&mut self, ctx: &Context<Self>) {
        let now = ctx.clock().now();
        self.problem.take_if(|(_, since)| now >= *since + PROBLEM_LIFETIME);
        if let (Some((why, _)), Some(leader)) = (&self.problem, (self.args.leader)()) {
            let problem = Problem { module: self.args.shared.spec.name.clone(), why: why.clone() };
            // The next report repeats a lost one.
            let _ = ctx.node().pid(&Address::new(task_nodes::ACTOR, leader)).tell(problem);
        }
    }
}
