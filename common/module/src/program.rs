//! The life cycle of a module's process: read the handover, start the actor, register with the daemon.

use std::{
    collections::BTreeMap,
    env,
    io::{self, IsTerminal},
    net::SocketAddr,
    process::ExitCode,
};

use libprocess::{NewChild, keys::ExecutorCredential, logging::subscriber as logging, os::blocking, prelude::*};

use crate::daemon::host::{self, Register};

const DEFAULT_LOG_FILTER: &str = "info,libprocess=warn";

/// What the daemon writes to the program's stdin, as JSON.
#[derive(Serialize, Deserialize)]
pub(crate) struct Handover {
    pub(crate) version: u32,
    pub(crate) name: String,
    pub(crate) parameters: BTreeMap<String, String>,
    pub(crate) daemon: SocketAddr,
    /// Identifies this start of the program.
    pub(crate) run: String,
    /// Only the daemon accepts it. The simulator has none.
    pub(crate) credential: Option<String>,
}

pub(crate) const HANDOVER_VERSION: u32 = 1;

/// The module that this process runs, as `--modules` describes it.
pub struct Module {
    name: String,
    parameters: BTreeMap<String, String>,
    supervisor: Supervisor,
}

impl Module {
    /// Its name. A program with several modules uses it to choose the actor.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The value of one of its `parameters`.
    pub fn parameter(&self, key: &str) -> Option<&str> {
        self.parameters.get(key).map(String::as_str)
    }

    /// The module's supervised actor, to be started by the caller. If its handlers block, make it
    /// [`blocking`](NewChild::blocking).
    pub fn actor<A: Actor>(&self, args: A::Args) -> NewChild<A> {
        self.supervisor.child(self.name.as_str(), args).keep_mailbox()
    }
}

/// Runs a module as the whole program. `start` starts [its actor](Module::actor).
///
/// The log goes to the daemon's stderr. The program ends with the daemon, or with status 1 if its actor keeps failing.
pub fn main(start: impl AsyncFnOnce(Module) -> Result<(), Exit>) -> ExitCode {
    let outcome = blocking::wait(async {
        let handover = read_handover().map_err(Exit::failed)?;
        let filter = env::var("MESOS_LOG_LEVEL").unwrap_or_else(|_| DEFAULT_LOG_FILTER.to_owned());
        logging::to_stderr(&filter.parse().map_err(|why| Exit::failed(format!("invalid MESOS_LOG_LEVEL: {why}")))?, false);
        let credential = ExecutorCredential::from_text(handover.credential.as_deref().unwrap_or_default())?;
        let builder = Node::builder().role(Role::Executor).minimal().executor(credential);
        let node = builder.bind(SocketAddr::new(handover.daemon.ip(), 0).to_string()).start().await?;
        let (module, running) = Running::new(node, handover).await?;
        start(module).await?;
        running.serve().await
    });
    logging::flush();
    match outcome {
        Ok(()) => return ExitCode::SUCCESS,
        Err(Exit::Failed(why)) => eprintln!("error: {why}"),
        Err(why) => eprintln!("error: {why}"),
    }
    ExitCode::FAILURE
}

fn read_handover() -> Result<Handover, String> {
    const NOT_STARTED: &str =
        "this program is a Mesos module; name it in --modules of a master or an agent, which starts it";
    if io::stdin().is_terminal() {
        return Err(NOT_STARTED.to_owned());
    }
    let handover: Handover = serde_json::from_reader(io::stdin()).map_err(|_| NOT_STARTED)?;
    if handover.version != HANDOVER_VERSION {
        return Err(
            "this module was built for another release; run `mesos new libraries` in its crate, and rebuild it".into()
        );
    }
    Ok(handover)
}

/// A module's node, in a process or in the simulator.
pub(crate) struct Running {
    node: Node,
    supervisor: Supervisor,
    host: Pid<Register>,
    run: String,
}

impl Running {
    pub(crate) async fn new(node: Node, handover: Handover) -> Result<(Module, Running), Exit> {
        let Handover { name, parameters, daemon, run, .. } = handover;
        let supervisor = node.supervisor(host::MODULE_SUPERVISOR).intensity(10, secs(10)).start().await?;
        let host = node.pid(&Address::new(host::actor_name(&name), daemon));
        Ok((Module { name, parameters, supervisor: supervisor.clone() }, Running { node, supervisor, host, run }))
    }

    /// Registers, and waits until the supervisor gives up.
    pub(crate) async fn serve(self) -> Result<(), Exit> {
        let registered = self.host.ask(|reply| Register { run: self.run, reply }, host::START_TIMEOUT).await;
        registered.map_err(|error| Exit::failed(format!("cannot register with the daemon: {error}")))?;
        Err(self.node.wait_for_exit(&self.supervisor.pid()).await)
    }
}
