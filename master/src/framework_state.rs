//! The actor `state`: serves framework state on the leader.
//!
//! Writes that arrive during a commit share the next log entry, and reads share the next leadership check. Only one entry of
//! bounded size is in flight, so frameworks cannot starve the registrar. Leases expire by the leader's monotonic clock,
//! through a log entry.
//!
//! The actor shares the network thread with the Raft replica. Reads run on another thread, because listings can take long.

mod access;
pub(crate) mod data;
mod limits;
pub(crate) mod owners;
mod queues;
pub(crate) mod records;
mod sessions;

use std::collections::BTreeMap;
use std::time::Duration;

use libprocess::prelude::*;
use libprocess_raft::Error;
use mesos_protocol::messages::authentication::Authenticated;
use mesos_protocol::messages::schedulers::StackScheduler;
use mesos_protocol::messages::state::{Request, StateError};
use serde_json::json;

use crate::access::log;
use crate::replicated::{Command, Replica};
use data::{Action, Operation, Outcome, Store};
use owners::{Client, Prerequisite};
use queues::{Queues, Respond};

/// A log entry takes no more operations once it has reached this size.
const ENTRY_BYTES: usize = 512 << 10;

/// How long the next entry waits for the writers of the previous one. Without it, busy writers split into two groups that
/// take turns, which doubles the number of disk syncs.
const BATCH_DELAY: Duration = millis(1);

const BATCH: &str = "batch";
const STALLED: &str = "stalled";

#[derive(Debug)]
pub(crate) enum Message {
    Client(Sender, Request),
    WithCredential(Sender, Authenticated<Request>),
    /// The claim in flight has ended.
    Claimed,
    /// The entry in flight was applied.
    Committed(Result<Vec<Outcome>, Error>),
    /// The reads in flight have their replies.
    Served,
    /// The entry in flight is taking long.
    Stalled,
    BatchDue,
    LeaseDue {
        namespace: String,
        renewed: u64,
    },
}

type Read = Box<dyn FnOnce(Result<&Store, StateError>) + Send>;

pub(crate) struct Server {
    replica: Replica,
    queues: Queues,
    /// The number of writes that the next entry waits for, until [`BATCH_DELAY`] has passed.
    batch_target: usize,
    /// The namespace and the caller of each operation in flight.
    committing: Vec<(String, Respond)>,
    reads: Vec<Read>,
    is_serving_reads: bool,
    /// By namespace, the renewal for which an expiry timer runs.
    timed: BTreeMap<String, u64>,
    /// The namespace whose claim is in flight.
    claiming: Option<String>,
}

impl Actor for Server {
    type Args = Replica;
    type Message = Message;

    async fn start(replica: Replica, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port_for(&[Role::Master, Role::Framework, Role::Operator], Message::Client);
        ctx.port_for(&[Role::Master, Role::Framework, Role::Operator], Message::WithCredential);
        let names: Vec<String> = replica.read(|state| state.store.namespaces().map(|(name, ..)| name.to_owned()).collect());
        let mut server = Server {
            replica,
            queues: Queues::new(),
            batch_target: 0,
            committing: Vec::new(),
            reads: Vec::new(),
            is_serving_reads: false,
            timed: BTreeMap::new(),
            claiming: None,
        };
        names.iter().for_each(|name| server.time_lease(name, ctx));
        Ok(server)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        // A batch must not inherit the deadline of the one request that starts it.
        ctx.without_deadline(|ctx| {
            match message {
                Message::Client(sender, request) => self.on_request(&sender, None, request, ctx),
                Message::WithCredential(sender, wrapped) => {
                    self.on_request(&sender, Some(&wrapped.proof), wrapped.message, ctx)
                }
                Message::Claimed => self.claiming = None,
                Message::Committed(outcomes) => self.on_committed(outcomes, ctx),
                Message::Served => self.is_serving_reads = false,
                Message::Stalled => self.on_stalled(),
                Message::BatchDue => self.batch_target = 0,
                Message::LeaseDue { namespace, renewed } => {
                    self.timed.remove(&namespace);
                    self.write(None, namespace, Action::Expire { renewed }, drop);
                }
            }
            self.commit_next(ctx);
            self.serve_reads(ctx);
        });
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let namespaces: Vec<_> = self.replica.read(|state| {
            let describe = |(name, keys, bytes)| {
                let holder = state.store.lease(name).map(|lease| &lease.holder);
                json!({ "name": name, "keys": keys, "bytes": bytes, "lease_holder": holder })
            };
            state.store.namespaces().map(describe).collect()
        });
        let queued_writes = self.queues.writes();
        Inspection(json!({ "namespaces": namespaces, "queued_writes": queued_writes, "queued_reads": self.reads.len() }))
    }
}

impl Server {
    /// The first principal that uses a namespace becomes its owner. Its client retries until the claim is committed.
    fn check_owner(
        &mut self,
        client: &Client,
        namespace: &str,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<(), StateError> {
        limits::check_names(&namespace.to_owned(), [])?;
        // A claim may rest on the namespace being empty.
        if self.claiming.as_deref() == Some(namespace) {
            return Err(StateError::Busy);
        }
        let decided =
            self.replica.read(|state| owners::decide(state, client, namespace, request, || self.has_uncommitted(namespace)));
        let Some(prerequisite) = decided? else { return Ok(()) };
        if self.claiming.is_none() {
            tracing::info!(namespace, ?client, "a framework claims a state namespace");
            self.claiming = Some(namespace.to_owned());
            let (node, replica) = (ctx.node(), self.replica.clone());
            let commit = async move {
                match prerequisite {
                    Prerequisite::Claim(claim) => drop(replica.propose(Command::Identities(claim)).await),
                    Prerequisite::Access(entry) => drop(log::commit(&node, &replica, entry).await),
                }
            };
            ctx.pipe(commit, |()| Message::Claimed);
        }
        Err(StateError::Busy)
    }

    fn has_uncommitted(&self, namespace: &str) -> bool {
        self.queues.has_write_to(namespace) || self.committing.iter().any(|(name, _)| name == namespace)
    }

    fn on_request(&mut self, sender: &Sender, proof: Option<&str>, request: Request, ctx: &mut Context<Self>) {
        let Some(namespace) = access::namespace(&request) else { return };
        let owner = self.replica.read(|state| StackScheduler::of_principal(state.identities.owners.get(namespace)?));
        let admitted = access::check(&ctx.node(), sender, proof, namespace, owner.as_ref(), &request)
            .and_then(|client| self.check_owner(&client, namespace, &request, ctx).map(|()| client));
        let client = match admitted {
            Ok(client) => client,
            Err(error) => return refuse(request, error),
        };
        let member = match &client {
            Client::Member(name) | Client::Teammate(name) => Some(name.as_str()),
            _ => None,
        };
        match request {
            Request::Get { namespace, key, reply } => {
                self.read(member, limits::check_names(&namespace, [&key]), reply, move |store| store.get(&namespace, &key));
            }
            Request::List { namespace, prefix, after, reply } => {
                let valid = limits::check_names(&namespace, after.iter().chain([&prefix]));
                self.read(member, valid, reply, move |store| store.list(&namespace, &prefix, after.as_deref()));
            }
            Request::Commit { namespace, id, token, writes, reply } => {
                self.write(member, namespace, Action::Commit { id, token, writes }, |outcome| reply.send(outcome));
            }
            Request::Acquire { namespace, session, holder, ttl, reply } => {
                self.time_lease(&namespace, ctx);
                // A polling standby costs no log entry.
                match self.replica.read(|state| state.store.lease(&namespace).cloned()) {
                    Some(lease) if lease.session != session => {
                        reply.send(Err(StateError::LeaseHeld { holder: lease.holder }))
                    }
                    _ => self
                        .write(member, namespace, Action::Acquire { session, holder, ttl }, |outcome| reply.send(outcome)),
                }
            }
            Request::Release { namespace, token, reply } => {
                self.write(member, namespace, Action::Release { token }, |outcome| reply.send(outcome.map(drop)));
            }
            _ => {}
        }
    }

    fn read<T: Send + 'static>(
        &mut self,
        member: Option<&str>,
        valid: Result<(), StateError>,
        reply: Reply<Result<T, StateError>>,
        query: impl FnOnce(&Store) -> T + Send + 'static,
    ) {
        match valid.and_then(|()| self.queues.admit_read(member)) {
            Err(error) => reply.send(Err(error)),
            Ok(slot) => self.reads.push(Box::new(|store| {
                reply.send(store.map(query));
                drop(slot);
            })),
        }
    }

    fn write(
        &mut self,
        member: Option<&str>,
        namespace: String,
        action: Action,
        respond: impl FnOnce(Outcome) + Send + 'static,
    ) {
        self.queues.push(member, Operation { namespace, action }, Box::new(respond));
    }

    fn commit_next(&mut self, ctx: &mut Context<Self>) {
        let filling = self.queues.writes() < self.batch_target && self.queues.commit_bytes() < ENTRY_BYTES;
        if filling || !self.committing.is_empty() {
            return;
        }
        let (mut operations, mut bytes) = (Vec::new(), 0);
        while bytes < ENTRY_BYTES
            && let Some(write) = self.queues.pop()
        {
            bytes += write.bytes;
            self.committing.push((write.operation.namespace.clone(), write.respond));
            operations.push(write.operation);
        }
        if !operations.is_empty() {
            ctx.every(millis(500), STALLED, || Message::Stalled);
            let replica = self.replica.clone();
            ctx.pipe(async move { Ok(replica.propose(Command::Store(operations)).await?.store) }, Message::Committed);
        }
    }

    fn on_committed(&mut self, outcomes: Result<Vec<Outcome>, Error>, ctx: &mut Context<Self>) {
        ctx.cancel(STALLED);
        let callers = std::mem::take(&mut self.committing);
        self.batch_target = self.queues.writes() + callers.len();
        ctx.after(BATCH_DELAY, BATCH, Message::BatchDue);
        let outcomes = outcomes.unwrap_or_else(|error| vec![Err(state_error(error)); callers.len()]);
        for ((namespace, respond), outcome) in callers.into_iter().zip(outcomes) {
            self.time_lease(&namespace, ctx);
            respond(outcome);
        }
    }

    /// An entry waits for disk space without limit, so tell the writers behind it the cause.
    fn on_stalled(&mut self) {
        let Some(cause) = self.replica.status().disk_full else { return };
        while let Some(write) = self.queues.pop() {
            (write.respond)(Err(StateError::Unavailable(cause.clone())));
        }
    }

    fn serve_reads(&mut self, ctx: &mut Context<Self>) {
        if self.is_serving_reads || self.reads.is_empty() {
            return;
        }
        self.is_serving_reads = true;
        let (node, replica, reads) = (ctx.node(), self.replica.clone(), std::mem::take(&mut self.reads));
        let serve = async move {
            let confirmed = replica.barrier().await.map_err(state_error);
            let read_all = move || {
                for read in reads {
                    replica.read(|state| read(confirmed.clone().map(|()| &state.store)));
                }
            };
            node.offload(read_all).await
        };
        // If the work fails, its replies are dropped, and the clients retry.
        ctx.pipe(serve, |_| Message::Served);
    }

    /// Ensures that an expiry timer runs for the latest renewal of the namespace's lease.
    fn time_lease(&mut self, namespace: &str, ctx: &mut Context<Self>) {
        match self.replica.read(|state| state.store.lease(namespace).map(|lease| (lease.renewed, lease.ttl))) {
            Some((renewed, ttl)) if self.timed.get(namespace) != Some(&renewed) => {
                self.timed.insert(namespace.to_owned(), renewed);
                ctx.after(ttl, ("lease", namespace), Message::LeaseDue { namespace: namespace.to_owned(), renewed });
            }
            None if self.timed.remove(namespace).is_some() => ctx.cancel(("lease", namespace)),
            _ => {}
        }
    }
}

fn refuse(request: Request, error: StateError) {
    match request {
        Request::Get { reply, .. } => reply.send(Err(error)),
        Request::List { reply, .. } => reply.send(Err(error)),
        Request::Commit { reply, .. } | Request::Acquire { reply, .. } => reply.send(Err(error)),
        Request::Release { reply, .. } => reply.send(Err(error)),
        _ => {}
    }
}

fn state_error(error: Error) -> StateError {
    match error {
        Error::Busy => StateError::Busy,
        Error::DiskFull(cause) => StateError::Unavailable(cause),
        Error::Refused(reason) => StateError::Invalid(reason),
        _ => StateError::NotLeader,
    }
}

#[cfg(test)]
mod tests;
