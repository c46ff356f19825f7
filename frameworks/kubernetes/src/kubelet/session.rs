//! A container's standard streams, through the calls of the agent that `mesos exec` uses.

use std::{io, net::SocketAddr, os::unix::process::ExitStatusExt, process::ExitStatus, time::Duration};

use libprocess::{
    Node,
    http::{Reader, Request, Response},
};
use mesos_framework::prelude::*;
use mesos_http::session;
use mesos_protocol::{container::TtyInfo, ids::ContainerId, task::CommandInfo};
use mesos_v1::{
    agent::{self, Call, ProcessIo, call, process_io::data},
    pb, record_io,
};

use super::{spdy::Writer, target::Target};

const CALL_TIMEOUT: Duration = secs(20);
/// The agent replies when the program has taken the input.
const INPUT_TIMEOUT: Duration = mins(24 * 60);
const MAX_RECORD_BYTES: usize = 1 << 20;
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// Dropping it ends a command that it has launched.
pub(super) struct Session<'a> {
    target: &'a Target,
    id: ContainerId,
    output: Reader,
}

impl<'a> Session<'a> {
    pub(super) async fn launch(
        target: &'a Target,
        parent: &ContainerId,
        command: &CommandInfo,
        tty: Option<TtyInfo>,
    ) -> io::Result<Session<'a>> {
        let id = parent.child(&format!("kubectl-{:016x}", target.node.random().bits())).map_err(io::Error::other)?;
        Session::open(target, session::launch(&id, command, tty), id).await
    }

    pub(super) async fn attach(target: &'a Target) -> io::Result<Session<'a>> {
        let attach_container_output = Some(call::AttachContainerOutput { container_id: Some((&target.container).into()) });
        let request =
            session::request(call::Type::AttachContainerOutput, Call { attach_container_output, ..Call::default() });
        Session::open(target, request, target.container.clone()).await
    }

    async fn open(target: &'a Target, request: Request, id: ContainerId) -> io::Result<Session<'a>> {
        let response = post(&target.node, target.agent, request, CALL_TIMEOUT).await?;
        let output = response.stream.ok_or_else(|| io::Error::other("the agent sent no output stream; upgrade it"))?;
        Ok(Session { target, id, output })
    }

    /// Input for a container that has gone is dropped.
    pub(super) async fn send(&self, input: ProcessIo) -> io::Result<()> {
        match post(&self.target.node, self.target.agent, session::input(&self.id, [input]), INPUT_TIMEOUT).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Copies the output to these streams, until the container exits.
    pub(super) async fn copy_output(&self, writer: &Writer, stdout: Option<u32>, stderr: Option<u32>) -> io::Result<()> {
        let mut records = record_io::Decoder::new(MAX_RECORD_BYTES);
        while let Some(chunk) = self.output.read().await.map_err(lost)? {
            records.push(&chunk);
            while let Some(record) = records.next_record().map_err(lost)? {
                let Some(data) = pb::decode::<ProcessIo>(record).map_err(lost)?.data else { continue };
                let stream = if data.r#type == Some(data::Type::Stderr) { stderr } else { stdout };
                if let Some((stream, bytes)) = stream.zip(data.data) {
                    writer.send(stream, &bytes).await?;
                }
            }
        }
        Ok(())
    }

    pub(super) async fn exit_code(&self) -> io::Result<i32> {
        let wait_container = Some(call::WaitContainer { container_id: Some((&self.id).into()) });
        let request = session::request(call::Type::WaitContainer, Call { wait_container, ..Call::default() });
        let ended = ask(&self.target.node, self.target.agent, request).await?.wait_container.unwrap_or_default();
        let code = ended.exit_status.map(ExitStatus::from_raw).and_then(mesos_executors::lifecycle::exit_code);
        code.ok_or_else(|| lost("its exit status is unknown"))
    }
}

pub(super) async fn ask(node: &Node, agent: SocketAddr, request: Request) -> io::Result<agent::Response> {
    let response = post(node, agent, request, CALL_TIMEOUT).await?;
    let body = match response.stream {
        Some(stream) => stream.read_all(MAX_RESPONSE_BYTES).await.map_err(lost)?,
        None => response.body,
    };
    pb::decode(&body).map_err(lost)
}

async fn post(node: &Node, agent: SocketAddr, request: Request, timeout: Duration) -> io::Result<Response> {
    let response = node.fetch_stream(agent, request, timeout).await;
    let response = response.map_err(|error| io::Error::other(format!("the agent at {agent} did not respond: {error}")))?;
    if response.is_success() {
        return Ok(response);
    }
    let kind = if response.status == 404 { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
    Err(io::Error::new(kind, format!("{:.500}", String::from_utf8_lossy(&response.body).trim())))
}

fn lost(cause: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("lost the container: {cause}"))
}
