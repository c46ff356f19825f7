//! Tail: copies a sandbox file to stdout or stderr, in chunks read by offset.
//!
//! Receives timers, chunks and write confirmations, `Finish` once the file has stopped growing, and `ReaderGone` when the
//! output is closed.
//! Reports [`Ended`] to its owner once. Requests a chunk only after writing the previous one, so a slow reader costs no
//! memory.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use libprocess::{
    Actor, AskError, Context, Exit, Node, Pid, Reply, backoff,
    http::{Request, Response},
    time::{millis, secs},
};
pub use mesos_framework::sandbox::{File, LastLines};
use mesos_protocol::status::TaskState;

use crate::{output::Print, remote::escaped};

/// First pause at the end of a file that grows; each next one is twice as long.
const PAUSE_MIN: Duration = millis(20);

/// Longest pause at the end of a file that grows.
const PAUSE_MAX: Duration = millis(200);

/// How long reads of a finished file are retried if the agent is probably gone.
pub const SHORT_RETRY: Duration = secs(5);

/// How long they are retried if the agent has just reported the task's exit, and so is probably restarting.
const LONG_RETRY: Duration = secs(60);

/// The agent's limit for one read.
pub const MAX_PIECE_BYTES: u64 = 65536;

const READ: &str = "read";

/// How a tail ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Ended {
    /// All that there was is written.
    Complete,
    /// The reader of the output has closed it.
    ReaderGone,
    /// The rest cannot be read, for this reason.
    Lost(String),
}

/// Called once, with how it ended.
pub type OnEnd = Arc<dyn Fn(Ended) + Send + Sync>;

#[derive(Clone)]
pub struct Args {
    /// The agent's node.
    pub agent: SocketAddr,
    /// The file, by its virtual path.
    pub path: String,
    /// The first byte to copy.
    pub start: u64,
    pub printer: Pid<Print>,
    /// Set if the file is complete: how long failing reads are retried. Reads of a growing file are retried forever.
    pub finished: Option<Duration>,
    pub on_end: OnEnd,
}

#[derive(Debug)]
pub enum Message {
    /// It is time to read on.
    Read,
    /// The result of reading a chunk.
    Piece(Result<Response, AskError>),
    /// The last piece is written; false if the reader has gone.
    Written(Result<bool, AskError>),
    /// The file is complete. Failing reads are retried for this long.
    Finish(Duration),
    /// The reader of the output has closed it.
    ReaderGone,
}

/// Copies one file to one output.
pub struct Tail {
    args: Args,
    offset: u64,
    finished: Option<Duration>,
    /// The chunk in flight was requested after the file stopped growing.
    last: bool,
    /// A chunk is being read or written.
    busy: bool,
    pause: Duration,
    /// When the current series of failures began, and its retry limit.
    failing_since: Option<(Duration, Duration)>,
}

/// How long to wait for the agent of a task that has just reached this terminal state.
pub fn retry_after(state: TaskState) -> Duration {
    if matches!(state, TaskState::Finished | TaskState::Failed) { LONG_RETRY } else { SHORT_RETRY }
}

/// The virtual path of a file in the newest run of an executor.
pub fn path(framework: &str, executor: &str, file: &str) -> String {
    format!("{}/{file}", mesos_framework::sandbox::directory(framework, executor))
}

/// The request path for up to 64 KB of a sandbox file at `offset`.
pub fn piece(path: &str, offset: u64) -> String {
    range(path, offset, MAX_PIECE_BYTES)
}

/// Like [`piece`], for at most `length` bytes.
pub fn range(path: &str, offset: u64, length: u64) -> String {
    format!("/files/read?path={}&offset={offset}&length={}&format=raw", escaped(path), length.min(MAX_PIECE_BYTES))
}

/// Lists a directory of a sandbox.
pub async fn browse(
    node: &Node,
    agent: SocketAddr,
    path: &str,
) -> Result<serde_json::Value, mesos_framework::http::ApiError> {
    mesos_framework::sandbox::json(node.clone(), agent, Request::get(&format!("/files/browse?path={}", escaped(path)))).await
}

impl Actor for Tail {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let finished = args.finished;
        let mut tail =
            Tail { offset: args.start, args, finished, last: false, busy: false, pause: PAUSE_MIN, failing_since: None };
        match finished.is_some() {
            true => tail.read(ctx),
            // A task that has just begun has not written yet.
            false => ctx.after(PAUSE_MIN, READ, Message::Read),
        }
        Ok(tail)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Read => self.read(ctx),
            Message::Piece(answer) => self.on_piece(answer, ctx),
            Message::Written(Ok(true)) => self.read(ctx),
            Message::Written(Ok(false)) => self.end(Ended::ReaderGone, ctx),
            Message::Written(Err(error)) => self.end(Ended::Lost(error.to_string()), ctx),
            Message::Finish(retry) => self.on_finish(retry, ctx),
            Message::ReaderGone => self.end(Ended::ReaderGone, ctx),
        }
        Ok(())
    }
}

impl Tail {
    fn read(&mut self, ctx: &mut Context<Self>) {
        ctx.cancel(READ);
        self.busy = true;
        self.last = self.finished.is_some();
        // The last byte is read again. If it is gone, the file was truncated.
        let request = Request::get(&piece(&self.args.path, self.offset.saturating_sub(1)));
        let (node, agent) = (ctx.node(), self.args.agent);
        ctx.pipe(async move { node.fetch(agent, request, secs(4)).await }, Message::Piece);
    }

    fn on_piece(&mut self, answer: Result<Response, AskError>, ctx: &mut Context<Self>) {
        self.busy = false;
        let requested = self.offset.saturating_sub(1);
        match answer {
            // A rotation has dropped that byte.
            Ok(response) if response.is_success() && File::start_of(&response, requested) > requested => {
                self.failing_since = None;
                self.offset = File::start_of(&response, requested);
                self.on_bytes(response.body, ctx);
            }
            Ok(response) if response.is_success() && response.body.is_empty() && self.offset > 0 => {
                self.offset = 0;
                self.read(ctx);
            }
            Ok(mut response) if response.is_success() => {
                self.failing_since = None;
                if self.offset > 0 {
                    response.body.remove(0);
                }
                self.on_bytes(response.body, ctx);
            }
            // The task has not created the file. After a failure or a successful read, 404 means a restarting agent.
            Ok(response) if response.status == 404 && self.offset == 0 && self.failing_since.is_none() => {
                self.on_bytes(Vec::new(), ctx);
            }
            Ok(response) => {
                let why = String::from_utf8_lossy(&response.body).trim().to_owned();
                match response.status {
                    404 => self.on_failure(why, SHORT_RETRY, ctx),
                    500.. => self.on_failure(why, LONG_RETRY, ctx),
                    _ => self.end(Ended::Lost(why), ctx),
                }
            }
            Err(error) => {
                self.on_failure(format!("the agent at {} does not answer: {error}", self.args.agent), LONG_RETRY, ctx);
            }
        }
    }

    /// Retries. A shorter `limit` than the previous failure's starts counting anew.
    fn on_failure(&mut self, why: String, limit: Duration, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        self.failing_since.take_if(|(_, previous)| limit < *previous);
        let (since, _) = *self.failing_since.get_or_insert((now, limit));
        match self.finished {
            Some(retry) if now.saturating_sub(since) >= retry.min(limit) => self.end(Ended::Lost(why), ctx),
            _ => self.later(ctx),
        }
    }

    fn on_bytes(&mut self, bytes: Vec<u8>, ctx: &mut Context<Self>) {
        if !bytes.is_empty() {
            self.busy = true;
            self.pause = PAUSE_MIN;
            self.offset += bytes.len() as u64;
            let printer = self.args.printer.clone();
            let (reply, answer) = Reply::pair();
            // No timeout: the reader sets the pace.
            let written = async move {
                printer.send(Print::Bytes(bytes, reply)).await.map_err(|error| error.cause())?;
                answer.await
            };
            ctx.pipe(written, Message::Written);
        } else if self.last {
            self.end(Ended::Complete, ctx);
        } else if self.finished.is_some() {
            self.read(ctx);
        } else {
            self.later(ctx);
        }
    }

    fn later(&mut self, ctx: &mut Context<Self>) {
        ctx.after(self.pause, READ, Message::Read);
        self.pause = backoff::doubled(self.pause, PAUSE_MAX);
    }

    fn on_finish(&mut self, retry: Duration, ctx: &mut Context<Self>) {
        self.finished = Some(retry);
        if retry > SHORT_RETRY
            && let Some((since, _)) = &mut self.failing_since
        {
            // The agent has just been heard from, however long it was down before.
            *since = ctx.clock().now();
        }
        if !self.busy {
            self.read(ctx);
        }
    }

    fn end(&mut self, how: Ended, ctx: &mut Context<Self>) {
        (self.args.on_end)(how);
        ctx.exit(Exit::Normal);
    }
}

#[cfg(test)]
mod tests;
