//! The actor `registrar`: commits the leader's registry changes to the Raft log.
//!
//! It replies to each request, in order, once a majority has stored it. It fails when the outcome of a write is unknown,
//! which restarts the master from the committed registry.

pub(crate) mod policy;
pub(crate) mod registry;
mod writer;

use std::collections::VecDeque;
use std::time::Duration;

use libprocess::Phase;
use libprocess::metrics::Gauge;
use libprocess::prelude::*;

use registry::{Change, Refused, Registry};
pub(crate) use writer::Writer;

#[derive(Clone)]
pub(crate) struct Args {
    pub(crate) writer: Writer,
    /// `--registry_store_timeout`.
    pub(crate) store_timeout: Duration,
    /// Injected fault: reply before the changes are durable.
    pub(crate) answers_before_written: bool,
}

#[derive(Debug)]
pub(crate) enum Message {
    /// Starts a new term, and returns the registry.
    Lead { reply: Reply<Registry> },
    /// Commits the changes in order. Each is applied or refused on its own.
    Apply { changes: Vec<Change>, reply: Reply<Vec<Result<(), Refused>>> },
    /// The current request has finished.
    Saved(Result<(), Exit>),
    /// The current request has timed out.
    Overdue,
    /// The node is shutting down; `done` is sent once no request is pending.
    Drain { done: Reply<()> },
}

enum Request {
    Lead(Reply<Registry>),
    Apply(Vec<Change>, Reply<Vec<Result<(), Refused>>>),
}

pub(crate) struct Registrar {
    args: Args,
    /// At most one request per incarnation of the master, which batches changes while it waits.
    pending: VecDeque<Request>,
    writing: bool,
    drained: Option<Reply<()>>,
    queued: Gauge,
}

const OVERDUE: &str = "store";

impl Actor for Registrar {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.join_shutdown(Phase::Drain, |done| Message::Drain { done });
        let queued = ctx.node().metrics().gauge("registrar/queued_operations");
        Ok(Registrar { args, pending: VecDeque::new(), writing: false, drained: None, queued })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Lead { reply } => self.pending.push_back(Request::Lead(reply)),
            Message::Apply { changes, reply } => self.pending.push_back(Request::Apply(changes, reply)),
            Message::Saved(outcome) => {
                outcome?;
                ctx.cancel(OVERDUE);
                self.writing = false;
            }
            Message::Drain { done } => self.drained = Some(done),
            // A restart would free no space, and would disconnect the agents and frameworks that still work.
            Message::Overdue if self.args.writer.is_disk_full() => {
                ctx.after(self.args.store_timeout, OVERDUE, Message::Overdue)
            }
            Message::Overdue => {
                return Err(Exit::failed(
                    "a registry write exceeded --registry_store_timeout; check the masters' disks and network",
                ));
            }
        }
        ctx.without_deadline(|ctx| self.write_next(ctx));
        self.queued.set(self.pending.len() as f64);
        if let Some(done) = self.drained.take_if(|_| !self.writing) {
            done.send(());
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let view = self.args.writer.read(|registry| {
            serde_json::json!({
                "cluster_id": registry.cluster_id,
                "term": registry.term,
                "kept_in": self.args.writer.location(),
                "admitted": registry.agents.len(),
                "unreachable": registry.unreachable.len(),
                "gone": registry.gone.len(),
                "waiting": self.pending.len(),
                "writing": self.writing,
                "ending": self.drained.is_some(),
            })
        });
        Inspection(view.unwrap_or_default())
    }
}

impl Registrar {
    fn write_next(&mut self, ctx: &mut Context<Self>) {
        if self.writing {
            return;
        }
        let Some(request) = self.pending.pop_front() else { return };
        self.writing = true;
        ctx.after(self.args.store_timeout, OVERDUE, Message::Overdue);
        let Args { writer, answers_before_written, .. } = self.args.clone();
        let write = async move {
            match request {
                Request::Lead(reply) => reply.send(writer.lead().await?),
                Request::Apply(changes, reply) if answers_before_written => {
                    reply.send(vec![Ok(()); changes.len()]);
                    writer.apply(changes).await?;
                }
                Request::Apply(changes, reply) => reply.send(writer.apply(changes).await?),
            }
            Ok(())
        };
        ctx.pipe(write, Message::Saved);
    }
}

#[cfg(test)]
mod tests;
