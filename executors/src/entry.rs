//! The process of a built-in executor.

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use libprocess::{
    Address, Exit, Node, Role, WireType,
    keys::ExecutorCredential,
    os::process::{Signal, become_subreaper, forbid_dumping, kill_descendants, me},
};
use mesos_protocol::{
    ids::{ContainerId, ExecutorId, FrameworkId},
    messages::agent_executor::{ToAgent, ToExecutor},
};
use nix::sys::signal::SigSet;

use crate::{
    batch,
    command::{Args, Executor, Message},
    driver, group, main_thread,
    runner::{DockerRunner, NestedContainers, ProcessRunner, take_container_settings},
    session::variable,
    supervisor, thermos,
};

/// Timeout for flushing the executor's last messages.
const FLUSH_MAX: Duration = Duration::from_secs(1);

/// Timeout for killing descendants after the parent exits.
const KILL_MAX: Duration = Duration::from_secs(5);

/// The exit status after the parent exits: 128 + SIGTERM.
const ORPHANED: i32 = 143;

/// A connection attempt that began just before the agent's restart fails within this time.
const REDIAL_AFTER: Duration = Duration::from_millis(200);

static NODE: OnceLock<Node> = OnceLock::new();

/// Does the work that is the same for all executors. Call it in the process from which they are forked.
pub fn preload() {
    for protocol in [WireType::of::<ToAgent>(), WireType::of::<ToExecutor>()] {
        // The result is cached, and a connection reports an error in it.
        let _ = protocol.layout();
    }
}

/// The entry point of a command executor process. `credential` authenticates it to the agent. Returns the exit status.
///
/// To be called in a process with one thread, whose parent takes the executor's end as the end of its task.
pub fn main(environment: Vec<(String, String)>, credential: Vec<u8>) -> u8 {
    let cause = match std::panic::catch_unwind(|| run(environment, credential)) {
        Ok(Ok(Exit::Normal)) => return 0,
        Ok(Ok(exit)) => exit.to_string(),
        Ok(Err(cause)) => cause,
        // Libraries panic when they cannot start a thread.
        Err(panic) => panic.downcast::<String>().map_or_else(|_| "panic".to_owned(), |text| *text),
    };
    supervisor::save_error(&cause);
    eprintln!("mesos executor: {cause}");
    1
}

fn run(mut environment: Vec<(String, String)>, credential: Vec<u8>) -> Result<Exit, String> {
    let told = |error: std::io::Error| error.to_string();
    // The output pipes break when the supervisor dies, and this process must still kill the task then.
    SigSet::from(Signal::SIGPIPE).thread_block().map_err(|error| format!("cannot block SIGPIPE: {error}"))?;
    supervisor::connect().map_err(told)?;
    forbid_dumping().map_err(told)?;
    become_subreaper().map_err(told)?;
    take_container_settings(&mut environment)?;
    let identity = Identity::of(&environment)?;
    main_thread::serve(Signal::SIGTERM | Signal::SIGURG, on_signal, live(identity, environment, credential)).map_err(told)?
}

/// SIGTERM, which the kernel sends when the supervisor dies, ends the task and this process. A restarted agent sends SIGURG.
fn on_signal(signal: Signal) {
    if signal == Signal::SIGURG {
        return reconnect();
    }
    if let Err(error) = me().and_then(|me| kill_descendants(me, KILL_MAX)) {
        supervisor::save_error(&error.to_string());
    }
    std::process::exit(ORPHANED);
}

fn reconnect() {
    let Some(node) = NODE.get() else { return };
    let register = move || {
        if let Some(driver) = node.find(driver::NAME) {
            let _ = driver.tell(driver::Message::Register);
        } else if let Some(executor) = node.find("executor") {
            let _ = executor.tell(Message::Register);
        }
    };
    node.spawn_future(async move {
        register();
        node.sleep(REDIAL_AFTER).await;
        register();
    });
}

/// The executor's identity, from its environment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) framework_id: FrameworkId,
    pub(crate) executor_id: ExecutorId,
    pub(crate) container_id: ContainerId,
    pub(crate) agent: SocketAddr,
    pub(crate) sandbox: PathBuf,
}

impl Identity {
    pub(crate) fn of(environment: &[(String, String)]) -> Result<Identity, String> {
        Identity::from_environment(|name| variable(environment, name).map(str::to_owned))
    }

    fn from_environment(variable: impl Fn(&str) -> Option<String>) -> Result<Identity, String> {
        let read = |name: &str| variable(name).ok_or_else(|| format!("the variable {name} is not set"));
        let endpoint = read("MESOS_AGENT_ENDPOINT")?;
        let agent = endpoint.parse();
        Ok(Identity {
            framework_id: FrameworkId::new(read("MESOS_FRAMEWORK_ID")?).map_err(|error| error.to_string())?,
            executor_id: ExecutorId::new(read("MESOS_EXECUTOR_ID")?).map_err(|error| error.to_string())?,
            container_id: ContainerId::new(read("MESOS_CONTAINER_ID")?).map_err(|error| error.to_string())?,
            agent: agent.map_err(|_| format!("MESOS_AGENT_ENDPOINT is {endpoint:?}, which is not ip:port"))?,
            sandbox: read("MESOS_DIRECTORY")?.into(),
        })
    }
}

async fn live(identity: Identity, mut environment: Vec<(String, String)>, credential: Vec<u8>) -> Result<Exit, String> {
    let has_own_network = environment.extract_if(.., |(name, _)| name == "MESOS_HOST_SOCKET").count() > 0;
    let node = start_node(identity.agent, credential, has_own_network).await?;
    NODE.get_or_init(|| node.clone());
    if variable(&environment, "MESOS_EXECUTOR_TYPE") == Some("DEFAULT") {
        let runners = Arc::new(NestedContainers::new(&environment));
        let exit = group::run(&node, environment, runners).await;
        node.shut_down(FLUSH_MAX).await;
        return Ok(exit);
    }
    if variable(&environment, "MESOS_EXECUTOR_TYPE") == Some("BATCH") {
        let processes = batch::Processes::for_executor(identity.sandbox).map_err(|error| error.to_string())?;
        let exit = batch::run(&node, environment, Box::new(processes)).await;
        node.shut_down(FLUSH_MAX).await;
        return Ok(exit);
    }
    if variable(&environment, "MESOS_EXECUTOR_TYPE") == Some("THERMOS") {
        let exit = thermos::run(&node, environment, Box::new(thermos::Processes::new(identity.sandbox))).await;
        node.shut_down(FLUSH_MAX).await;
        return Ok(exit);
    }
    let args = Args {
        framework_id: identity.framework_id,
        executor_id: identity.executor_id,
        container_id: identity.container_id,
        agent: node.pid::<ToAgent>(&Address::new("agent", identity.agent)),
        runner: match DockerRunner::new(&node, &environment) {
            Some(docker) => Arc::new(docker),
            None => Arc::new(ProcessRunner),
        },
        environment,
        sandbox: identity.sandbox,
    };
    let executor = node.spawn::<Executor>("executor", args).await.map_err(|error| error.to_string())?;
    let exit = node.wait_for_exit(&executor).await;
    node.shut_down(FLUSH_MAX).await;
    Ok(exit)
}

/// The executor's node: reaches its agent, on the same machine, and authenticates with the credential.
async fn start_node(agent: SocketAddr, mut credential: Vec<u8>, has_own_network: bool) -> Result<Node, String> {
    let proof = ExecutorCredential::from_bytes(&credential);
    credential.fill(0);
    std::hint::black_box(&credential);
    let builder = Node::builder().role(Role::Executor).minimal();
    // A container's network need not have a route to the agent.
    let builder = match has_own_network {
        true => builder
            .socket(supervisor::bind_on_host(agent.ip()).map_err(|error| error.to_string())?)
            .probe_sockets(supervisor::tcp_socket_on_host),
        false => builder.bind(SocketAddr::new(agent.ip(), 0).to_string()),
    };
    builder.executor(proof.map_err(|error| error.to_string())?).start().await.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_executor_that_nobody_described_says_what_is_missing() {
        let all = [
            ("MESOS_FRAMEWORK_ID", "c-0001"),
            ("MESOS_EXECUTOR_ID", "web.1"),
            ("MESOS_CONTAINER_ID", "run-1"),
            ("MESOS_AGENT_ENDPOINT", "10.0.0.7:5051"),
            ("MESOS_DIRECTORY", "/tmp/s"),
        ];
        let find = |name: &str| all.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned());
        let identity = Identity::from_environment(find).unwrap();
        assert_eq!(identity.agent, "10.0.0.7:5051".parse().unwrap());
        for (missing, _) in all {
            let error = Identity::from_environment(|name| find(name).filter(|_| name != missing)).unwrap_err();
            assert_eq!(error, format!("the variable {missing} is not set"));
        }
        let wrong = |name: &str| if name == "MESOS_AGENT_ENDPOINT" { Some("there".to_owned()) } else { find(name) };
        let wrong = Identity::from_environment(wrong);
        assert!(wrong.unwrap_err().contains("not ip:port"));
    }
}
