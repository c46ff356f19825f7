//! The actor `usage`: adds the agents' reports to the stored usage, and serves `/master/usage`.
//!
//! The usage is a namespace of the state store. So masters of earlier releases replicate it and back it up without knowing
//! it, and the log needs no new format. All reports of a few seconds share one log entry. A report that gets no reply is
//! repeated by its agent.

mod query;
mod records;
#[cfg(test)]
mod tests;

use std::{collections::VecDeque, time::Duration};

use libprocess::{
    http::{Access, Request, Response},
    prelude::*,
};
use mesos_access::Approver;
use mesos_protocol::{
    messages::state::{CommitId, Write},
    usage::{HOUR, MAX_ROWS, ROUTE, Submit},
};

use self::records::Batch;
pub(crate) use self::records::NAMESPACE;
use crate::{
    framework_state::data::{Action, Operation},
    replicated::{Command, Replica},
};

/// The shortest time between two log entries.
const COMMIT_INTERVAL: Duration = secs(5);

const MAX_QUEUED_ROWS: usize = 200_000;

#[derive(Debug)]
pub(crate) enum Message {
    Submit(Submit),
    Http(Request, Reply<Response>),
    Committed(Result<(), String>, Vec<Reply<()>>),
    CommitDue,
}

pub(crate) struct Server {
    replica: Replica,
    queue: VecDeque<Submit>,
    queued_rows: usize,
    may_commit: bool,
    session: u128,
    operations: u64,
    /// When the receipts were last checked for expiry, in seconds since the Unix epoch.
    swept_at: u64,
    entries: u64,
}

impl Actor for Server {
    type Args = Replica;
    type Message = Message;

    async fn start(replica: Replica, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port_for(&[Role::Agent], |_, submit| Message::Submit(submit));
        let help = "allocated and used resources over time: ?by=role|user|framework|workload&since=&role=&min_runtime=";
        ctx.route(ROUTE, Access::Read, help, Message::Http);
        Ok(Server {
            replica,
            queue: VecDeque::new(),
            queued_rows: 0,
            may_commit: true,
            session: u128::from_le_bytes(ctx.random().bytes()),
            operations: 0,
            swept_at: 0,
            entries: 0,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Submit(submit) => self.enqueue(submit, &ctx.node()),
            Message::Http(request, reply) => reply.send(query::serve(&ctx.node(), &self.replica, &request)),
            Message::Committed(outcome, replies) => {
                match outcome {
                    Ok(()) => replies.into_iter().for_each(|reply| reply.send(())),
                    Err(error) => tracing::warn!(error, "cannot store usage; the agents will report it again"),
                }
                ctx.after(COMMIT_INTERVAL, "commit", Message::CommitDue);
            }
            Message::CommitDue => self.may_commit = true,
        }
        if self.may_commit && !self.queue.is_empty() {
            // A batch must not inherit the deadline of the one report that starts it.
            ctx.without_deadline(|ctx| self.commit(ctx));
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({ "queued_reports": self.queue.len(), "log_entries": self.entries }))
    }
}

impl Server {
    fn enqueue(&mut self, mut submit: Submit, node: &Node) {
        let rows = &mut submit.report.rows;
        if !(1..=MAX_ROWS).contains(&rows.len()) || self.queued_rows >= MAX_QUEUED_ROWS {
            return;
        }
        let approver = Approver::on(node);
        for account in rows.iter_mut().map(|row| &mut row.account) {
            // A member's framework cannot charge another user.
            if let Some(principal) = &account.principal
                && approver.for_principal(Some(principal)).user().is_some_and(|user| !user.serves_all_roles())
            {
                account.user.clone_from(principal);
            }
        }
        self.queued_rows += rows.len();
        self.queue.push_back(submit);
    }

    fn commit(&mut self, ctx: &mut Context<Self>) {
        let Some(now) = ctx.node().conditions().confirmed_time().map(|time| time.as_secs()) else {
            // The agents repeat their reports.
            self.queue.clear();
            self.queued_rows = 0;
            return;
        };
        // A single master confirms any clock, so nothing expires before an agent has reported such a time too.
        let hours = self.queue.iter().flat_map(|submit| &submit.report.rows).map(|row| row.hour);
        let reported_time = now.min(hours.max().unwrap_or(0).saturating_add(HOUR));
        let mut batch = Batch::new(now);
        batch.reported_time = reported_time;
        let mut replies = Vec::new();
        while !batch.is_full()
            && let Some(Submit { report, reply }) = self.queue.pop_front()
        {
            self.queued_rows -= report.rows.len();
            self.replica.read(|state| batch.add(&state.store, &report));
            replies.extend(reply);
        }
        let mut expired = self.replica.read(|state| records::expired_rows(&state.store, reported_time));
        if now.abs_diff(self.swept_at) >= HOUR {
            self.swept_at = now;
            expired.extend(self.replica.read(|state| batch.expired_receipts(&state.store)));
        }
        // Deleting is an operation of its own, so that it succeeds in a full store.
        let command = Command::Store(vec![self.operation(expired), self.operation(batch.into_writes())]);
        self.may_commit = false;
        self.entries += 1;
        ctx.pipe(propose(self.replica.clone(), command), |outcome| Message::Committed(outcome, replies));
    }

    fn operation(&mut self, writes: Vec<Write>) -> Operation {
        self.operations += 1;
        let id = CommitId::new(self.session, self.operations, self.operations);
        Operation { namespace: NAMESPACE.to_owned(), action: Action::Commit { id, token: None, writes } }
    }
}

async fn propose(replica: Replica, command: Command) -> Result<(), String> {
    for outcome in replica.propose(command).await.map_err(|error| error.to_string())?.store {
        outcome.map_err(|error| error.to_string())?;
    }
    Ok(())
}
