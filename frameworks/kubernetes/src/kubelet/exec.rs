//! `/exec/…` and `/attach/…`, which `kubectl cp` and `kubectl run -i` use too.

use std::{collections::BTreeMap, io};

use libprocess::http::Request;
use mesos_framework::prelude::*;
use mesos_http::session::{resize, stdin};
use mesos_protocol::{container::TtyInfo, task::CommandInfo};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    REQUEST_TIMEOUT, first,
    session::Session,
    spdy::{Frame, Reader, Writer},
    target::Target,
    until,
};

pub(super) const PROTOCOL: &str = "v4.channel.k8s.io";

pub(super) struct Exec {
    target: Target,
    /// `None` attaches to the container itself.
    command: Option<CommandInfo>,
    tty: Option<TtyInfo>,
    /// The number of streams that the client opens.
    stream_count: usize,
}

/// Stream ids by their types.
type Streams = BTreeMap<String, u32>;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Window {
    height: u16,
    width: u16,
}

impl Exec {
    pub(super) fn new(request: &Request, target: Target) -> Result<Exec, ApiError> {
        let is_set = |name: &str| request.query.get(name).is_some_and(|value| value == "1");
        let command = match request.query_values("command").split_first() {
            _ if request.path.starts_with("/attach/") => None,
            Some((program, arguments)) if is_set("tty") => {
                Some(CommandInfo::program(program, arguments).env("TERM", "xterm"))
            }
            Some((program, arguments)) => Some(CommandInfo::program(program, arguments)),
            None => return Err(ApiError::bad_request("the command is empty; name a program such as sh")),
        };
        // One stream takes the result. A terminal has one for its size in place of stderr.
        let optional = [is_set("input"), is_set("output"), is_set("error") || is_set("tty")];
        let stream_count = 1 + optional.into_iter().filter(|is_wanted| *is_wanted).count();
        Ok(Exec { target, command, tty: is_set("tty").then_some(TtyInfo { window: None }), stream_count })
    }

    pub(super) async fn serve(&self, mut reader: Reader, writer: &Writer) -> io::Result<()> {
        let node = &self.target.node;
        let streams =
            until(node.sleep(REQUEST_TIMEOUT), self.accept(&mut reader, writer)).await.ok_or(io::ErrorKind::TimedOut)??;
        let result = self.run(&streams, &mut reader, writer).await;
        if let Some(stream) = streams.get("error") {
            writer.send(*stream, status(result).to_string().as_bytes()).await?;
        }
        for stream in streams.values() {
            writer.close(*stream).await?;
        }
        // Closing a socket that has unread input would discard output that a slow client has not received.
        reader.discard().await
    }

    async fn accept(&self, reader: &mut Reader, writer: &Writer) -> io::Result<Streams> {
        let mut streams = Streams::new();
        while streams.len() < self.stream_count {
            if let Frame::Open { stream, mut headers } = reader.next(writer).await? {
                streams.insert(headers.remove("streamtype").unwrap_or_default(), stream);
            }
        }
        Ok(streams)
    }

    /// Returns the exit code.
    async fn run(&self, streams: &Streams, reader: &mut Reader, writer: &Writer) -> io::Result<i32> {
        let session = match &self.command {
            Some(command) => Session::launch(&self.target, &self.target.container, command, self.tty).await?,
            None => Session::attach(&self.target).await?,
        };
        if self.command.is_some() && self.tty.is_none() && !streams.contains_key("stdin") {
            session.send(stdin(&[])).await?;
        }
        let output = session.copy_output(writer, streams.get("stdout").copied(), streams.get("stderr").copied());
        first(output, self.copy_input(&session, streams, reader, writer)).await?;
        if self.command.is_some() { session.exit_code().await } else { Ok(0) }
    }

    /// Runs until it fails.
    async fn copy_input(
        &self,
        session: &Session<'_>,
        streams: &Streams,
        reader: &mut Reader,
        writer: &Writer,
    ) -> io::Result<()> {
        let closes_input = self.command.is_some() || self.target.has_stdin_once;
        loop {
            let Frame::Data { stream, bytes, is_last } = reader.next(writer).await? else { continue };
            if streams.get("stdin") == Some(&stream) {
                if !bytes.is_empty() {
                    session.send(stdin(&bytes)).await?;
                }
                if is_last && closes_input {
                    session.send(stdin(&[])).await?;
                }
            } else if let Ok(Window { height, width }) = serde_json::from_slice(&bytes) {
                // This fails if the terminal has just closed.
                let _ = session.send(resize(Some((height, width)))).await;
            }
        }
    }
}

fn status(result: io::Result<i32>) -> Value {
    match result {
        Ok(0) => json!({ "status": "Success" }),
        Ok(code) => json!({
            "status": "Failure",
            "reason": "NonZeroExitCode",
            "message": format!("the command has exited with {code}"),
            "details": { "causes": [{ "reason": "ExitCode", "message": code.to_string() }] },
        }),
        Err(error) => json!({ "status": "Failure", "reason": "InternalError", "message": error.to_string() }),
    }
}
