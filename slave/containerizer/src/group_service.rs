//! The Unix socket on which default executors run the nested containers of their tasks.
//!
//! Only the agent's user can connect. A supervisor does so for its executor, writes a line with its container id, and passes
//! the connection on. The executor writes one [`Call`] as a JSON line, and reads a `Result` up to the end of file.
//! Executors outlive an upgrade of the agent, so calls may only be added.

use std::{
    io,
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::select;
use libprocess::os::blocking;
use mesos_protocol::{
    container::ContainerInfo,
    ids::ContainerId,
    resources::{ResourceLimits, Resources},
    task::CommandInfo,
};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{UnixListener, UnixStream},
};

use crate::{
    actors::Client,
    control::{ContainerError, ContainerLaunch, Termination},
    handover::LENGTH_MAX,
    host::Containers,
    order::Order,
    pod, sockets,
    work_dir::WorkDir,
};

const SIGKILL: i32 = 9;
const SIGTERM: i32 = 15;

const ACCEPT_RETRY: Duration = Duration::from_millis(100);

#[derive(Deserialize)]
struct Call {
    id: ContainerId,
    action: Action,
}

#[derive(Deserialize)]
enum Action {
    /// May be repeated.
    Launch {
        command: CommandInfo,
        container: Option<ContainerInfo>,
        resources: Resources,
        limits: ResourceLimits,
        pod: Option<Arc<pod::Request>>,
    },
    Wait,
    Signal(i32),
    /// Runs a session until it exits or the connection closes.
    Check(CommandInfo),
    /// Deletes the sandbox of a container that has exited.
    Remove,
    /// Fails if the container's first process still runs.
    ConfirmExit,
    /// Replaces files in the volumes of a pod's container.
    Files(pod::files::Volumes),
}

#[derive(Default, Serialize)]
struct Reply {
    #[serde(flatten)]
    termination: Termination,
    /// The content of a pod's termination log.
    termination_log: String,
    /// Why a pod's container was not launched.
    pull_error: Option<String>,
}

/// Starts the service, unless it runs already.
pub(crate) fn start(work_dir: &Arc<WorkDir>) -> io::Result<()> {
    let reactor = &work_dir.shared.reactor;
    let mut started = work_dir.serves_groups.lock();
    if !*started {
        let _entered = reactor.enter();
        let listener = UnixListener::from_std(sockets::listen(&work_dir.sockets, sockets::GROUPS)?)?;
        reactor.spawn(accept(work_dir.client(), listener));
        *started = true;
    }
    Ok(())
}

#[allow(clippy::disallowed_methods, reason = "real containers are never simulated")]
async fn accept(client: Client, listener: UnixListener) {
    loop {
        match listener.accept().await {
            Ok((socket, _)) => drop(tokio::spawn(serve(client.clone(), socket))),
            Err(_) => tokio::time::sleep(ACCEPT_RETRY).await,
        }
    }
}

async fn serve(client: Client, mut socket: UnixStream) -> io::Result<()> {
    let (mut caller, mut call) = (String::new(), String::new());
    let mut reader = BufReader::new((&mut socket).take(LENGTH_MAX as u64));
    reader.read_line(&mut caller).await?;
    reader.read_line(&mut call).await?;
    drop(reader);
    let reply = match serde_json::from_slice::<Call>(call.as_bytes()) {
        Ok(call) if call.id.as_str().starts_with(&format!("{}.", caller.trim_end())) => {
            handle(&client, call, &mut socket).await.map_err(|error| error.to_string())
        }
        Ok(call) => Err(format!("container {} belongs to another executor", call.id)),
        Err(error) => Err(format!("invalid call: {error}")),
    };
    socket.write_all(&serde_json::to_vec(&reply)?).await
}

async fn handle(client: &Client, Call { id, action }: Call, socket: &mut UnixStream) -> Result<Reply, ContainerError> {
    match action {
        Action::Launch { command, container, resources, limits, pod } => {
            let launch = ContainerLaunch { container, resources, limits, ..ContainerLaunch::new(id.clone(), command) };
            let mut order = Order::command(launch);
            order.graceful = true;
            order.pod.clone_from(&pod);
            let started = match client.admit(order) {
                Ok(()) | Err(ContainerError::AlreadyLaunched(_)) => client.started(&id).await,
                Err(error) => return Err(error),
            };
            if pod.is_some_and(|pod| pod.has_pull_failed.load(Ordering::Relaxed)) {
                return Ok(Reply { pull_error: started.err().map(|error| error.to_string()), ..Reply::default() });
            }
            started?;
        }
        Action::Files(files) => {
            client.started(&id).await?;
            client.table.get(&id)?.instance.update_files(files).await?;
        }
        Action::Remove => client.remove(&id).await?,
        Action::ConfirmExit if client.has_exited(&id) => {}
        Action::ConfirmExit => return Err(ContainerError::Failed(format!("container {id} is running"))),
        Action::Wait => {
            let mut reply = Reply { termination: client.wait(&id).await?, ..Reply::default() };
            if let Ok(entry) = client.table.get(&id) {
                let read = blocking::run(move || pod::volumes::termination_message(entry.instance.sandbox()));
                reply.termination_log = read.await.unwrap_or_default();
            }
            return Ok(reply);
        }
        Action::Signal(SIGTERM) => {
            let signal = client.table.get(&id)?.instance.stop_signal().unwrap_or(SIGTERM);
            client.signal(&id, signal).await?;
        }
        Action::Signal(signal) => client.signal(&id, signal).await?,
        Action::Check(command) => {
            client.launch(ContainerLaunch { session: true, ..ContainerLaunch::new(id.clone(), command) }).await?;
            let exited = async {
                if let Ok(streams) = client.attach(&id).await {
                    streams.close_input();
                    while streams.read().await.is_some() {}
                }
                client.wait(&id).await
            };
            select(pin!(exited), pin!(socket.read_u8())).await;
            // This fails if it has exited.
            let _ = client.signal(&id, SIGKILL).await;
            let termination = client.wait(&id).await?;
            return client.remove(&id).await.map(|()| Reply { termination, ..Reply::default() });
        }
    }
    Ok(Reply::default())
}
