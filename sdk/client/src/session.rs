//! A command that runs in a task's container, as a session of the agent's operator API.

use std::{
    io::{self, Read},
    net::SocketAddr,
    os::unix::process::ExitStatusExt,
    process::ExitStatus,
    sync::mpsc::{self, SyncSender},
    thread,
    time::Duration,
};

use libprocess::{
    http::{Reader, Request, Response},
    os::blocking,
    time::mins,
};
use mesos_http::session;
use mesos_protocol::{container::TtyInfo, ids::ContainerId, task::CommandInfo};
use mesos_v1::{
    agent::{self, Call, ProcessIo, call, process_io::data},
    pb, record_io,
};
use serde::Deserialize;

use crate::{
    failure::Failure,
    output::Stream,
    remote::{Remote, escaped},
};

const CALL_TIMEOUT: Duration = mins(1);
/// The command may leave its input unread for any time.
const INPUT_TIMEOUT: Duration = Duration::from_hours(365 * 24);
const RECORD_MAX: usize = 1 << 20;
const CHUNK: usize = 64 << 10;
/// Chunks of input that are queued, and then sent in one request.
const BATCH: usize = 8;

/// An entry of an agent's `/containers`.
#[derive(Deserialize)]
struct ListedContainer {
    container_id: String,
}

/// The container of an executor, if it runs.
pub async fn executor_container(
    cluster: &Remote,
    agent: SocketAddr,
    framework: &str,
    executor: &str,
) -> Result<Option<ContainerId>, Failure> {
    let path = format!("/containers?framework_id={}&executor_id={}", escaped(framework), escaped(executor));
    let found: Vec<ListedContainer> = cluster.read(agent, &path).await?;
    Ok(found.into_iter().next().and_then(|listed| ContainerId::new(listed.container_id).ok()))
}

#[derive(Clone)]
pub struct Session {
    cluster: Remote,
    agent: SocketAddr,
    id: ContainerId,
}

impl Session {
    pub fn new(cluster: &Remote, agent: SocketAddr, parent: &ContainerId) -> Result<Session, Failure> {
        let id = parent.child(&format!("exec-{:016x}", cluster.node.random().bits())).map_err(Failure::new)?;
        Ok(Session { cluster: cluster.clone(), agent, id })
    }

    /// The agent kills the command if its output is dropped.
    pub async fn launch(&self, command: &CommandInfo, tty: Option<TtyInfo>) -> Result<Output, Failure> {
        let response = self.post(session::launch(&self.id, command, tty), CALL_TIMEOUT).await?;
        response.stream.map(Output).ok_or_else(|| Failure::new("the agent sent no output stream; check its version"))
    }

    /// Sends the command's whole input.
    pub async fn send_input(&self, bytes: &[u8]) -> Result<(), Failure> {
        let chunks = Vec::from_iter(bytes.chunks(CHUNK).chain([&[][..]]));
        for batch in chunks.chunks(BATCH) {
            let batch = batch.iter().map(|chunk| session::stdin(chunk));
            self.post(session::input(&self.id, batch), CALL_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Starts a thread that sends what is put into the returned queue.
    pub fn input_queue(&self) -> io::Result<SyncSender<ProcessIo>> {
        let (queue, queued) = mpsc::sync_channel(BATCH);
        let this = self.clone();
        let send_all = move || {
            while let Ok(first) = queued.recv() {
                let request = session::input(&this.id, [first].into_iter().chain(queued.try_iter().take(BATCH)));
                // The output stream reports what has happened to the session.
                if blocking::wait(this.post(request, INPUT_TIMEOUT)).is_err() {
                    return;
                }
            }
        };
        thread::Builder::new().spawn(send_all)?;
        Ok(queue)
    }

    /// Waits for the container and removes it.
    pub async fn exit_code(&self) -> Result<u8, Failure> {
        let wait_container = Some(call::WaitContainer { container_id: Some((&self.id).into()) });
        let response = self.call(call::Type::WaitContainer, Call { wait_container, ..Call::default() }).await?;
        let body = match response.stream {
            Some(stream) => stream.read_all(RECORD_MAX).await.map_err(lost)?,
            None => response.body,
        };
        let ended = pb::decode::<agent::Response>(&body).map_err(lost)?.wait_container.unwrap_or_default();
        let remove_container = Some(call::RemoveContainer { container_id: Some((&self.id).into()) });
        // Fails if the task has ended meanwhile, which removes the container too.
        let _ = self.call(call::Type::RemoveContainer, Call { remove_container, ..Call::default() }).await;
        let status = ended.exit_status.map(ExitStatus::from_raw);
        let code = status.and_then(|status| status.code().or(status.signal().map(|signal| 128 + signal)));
        code.map(|code| code as u8).ok_or_else(|| lost(ended.message.as_deref().unwrap_or("its exit status is unknown")))
    }

    async fn call(&self, kind: call::Type, call: Call) -> Result<Response, Failure> {
        self.post(session::request(kind, call), CALL_TIMEOUT).await
    }

    async fn post(&self, request: Request, timeout: Duration) -> Result<Response, Failure> {
        self.cluster.checked(self.agent, "/api/v1", self.cluster.node.fetch_stream(self.agent, request, timeout).await)
    }
}

/// The stdout and stderr of a session.
pub struct Output(Reader);

impl Output {
    /// Passes on each piece, until the command has ended.
    pub async fn copy(&self, mut write: impl FnMut(Stream, &[u8]) -> Result<(), Failure>) -> Result<(), Failure> {
        let mut records = record_io::Decoder::new(RECORD_MAX);
        while let Some(chunk) = self.0.read().await.map_err(lost)? {
            records.push(&chunk);
            while let Some(record) = records.next_record().map_err(lost)? {
                let Some(data) = pb::decode::<ProcessIo>(record).map_err(lost)?.data else { continue };
                let stream = if data.r#type == Some(data::Type::Stderr) { Stream::Err } else { Stream::Out };
                write(stream, &data.data.unwrap_or_default())?;
            }
        }
        Ok(())
    }
}

/// Starts a thread that copies `source` into a session's input queue.
pub fn forward_input(mut source: impl Read + Send + 'static, queue: SyncSender<ProcessIo>) -> io::Result<()> {
    let copy = move || {
        let mut buffer = vec![0; CHUNK];
        loop {
            let length = match source.read(&mut buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                read => read.unwrap_or(0),
            };
            if queue.send(session::stdin(&buffer[..length])).is_err() || length == 0 {
                return;
            }
        }
    };
    thread::Builder::new().spawn(copy).map(drop)
}

fn lost(why: impl std::fmt::Display) -> Failure {
    Failure::new(format!("lost the command: {why}"))
}
