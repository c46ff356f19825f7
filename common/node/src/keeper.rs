//! The actor `mesos-group`: registers its node with the leading master, renews the certificate, and follows the group.
//!
//! Without its agent or a leader, it keeps what it has and retries.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use libprocess::{backoff, membership::Seed, prelude::*};
use mesos_protocol::{
    ids::ContainerId,
    messages::task_nodes::{POLL_INTERVAL, Refusal, Request, Response, Roster, Stage, Sync, ToAgent, Version},
};
use parking_lot::Mutex;

use crate::admission::Group;

pub(crate) const NAME: &str = "mesos-group";

const RETRY: &str = "retry";
const FIRST_RETRY_DELAY: Duration = millis(50);
const MAX_RETRY_DELAY: Duration = secs(1);

/// Callers that may wait for the leader's confirmation.
const MAX_WAITERS: usize = 1024;

#[derive(Clone)]
pub(crate) struct Args {
    pub(crate) agent: Pid<ToAgent>,
    pub(crate) container_id: ContainerId,
    pub(crate) key: [u8; 32],
    /// The node's name within its container.
    pub(crate) name: Option<String>,
    /// Shared with the node's connection filter.
    pub(crate) group: Arc<Mutex<Group>>,
    /// Outlives a restart of the actor.
    pub(crate) goal: Arc<Mutex<Goal>>,
}

/// What the node announces once it has its certificate.
#[derive(Clone)]
pub(crate) struct Goal {
    pub(crate) stage: Stage,
    /// The node that joins the group's gossip.
    pub(crate) gossip: Node,
}

impl std::fmt::Debug for Goal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} at {}", self.stage, self.gossip.address())
    }
}

#[derive(Debug)]
pub(crate) enum Message {
    Announce(Goal),
    /// Replies with the scheduler's node, once the leader has confirmed the goal.
    AwaitConfirmation(Reply<Option<SocketAddr>>),
    /// Replies with the reason why the last request failed.
    LastRefusal(Reply<Option<Refusal>>),
    /// Passes a request to the leader.
    Ask(Request, Reply<Result<Response, Refusal>>),
    SyncDue,
    RenewalDue,
    Synced(Sync, Result<Response, Refusal>),
    Answered,
}

pub(crate) struct Keeper {
    args: Args,
    sequence: u64,
    known: Option<Version>,
    wants_certificate: bool,
    is_confirmed: bool,
    waiters: Vec<Reply<Option<SocketAddr>>>,
    scheduler: Option<SocketAddr>,
    seeds: Option<Vec<SocketAddr>>,
    refusal: Option<Refusal>,
    retry_delay: Duration,
}

impl Actor for Keeper {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let mut keeper = Keeper {
            args,
            // Above that of an earlier incarnation.
            sequence: ctx.clock().now().as_nanos() as u64,
            known: None,
            wants_certificate: true,
            is_confirmed: false,
            waiters: Vec::new(),
            scheduler: None,
            seeds: None,
            refusal: None,
            retry_delay: FIRST_RETRY_DELAY,
        };
        keeper.sync(ctx);
        Ok(keeper)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Announce(goal) => {
                *self.args.goal.lock() = goal;
                self.is_confirmed = false;
                self.seeds = None;
                self.sync(ctx);
            }
            Message::AwaitConfirmation(reply) if self.is_confirmed => reply.send(self.scheduler),
            Message::AwaitConfirmation(reply) => {
                self.waiters.retain(Reply::is_wanted);
                match self.waiters.len() {
                    ..MAX_WAITERS => self.waiters.push(reply),
                    _ => reply.refuse(AskError::Full),
                }
            }
            Message::LastRefusal(reply) => reply.send(self.refusal.clone()),
            Message::Ask(request, reply) => {
                let asked = self.ask(request);
                ctx.pipe(async move { reply.send(asked.await) }, |()| Message::Answered);
            }
            Message::SyncDue => self.sync(ctx),
            Message::RenewalDue => {
                self.wants_certificate = true;
                self.sync(ctx);
            }
            Message::Synced(sync, _) if sync.sequence != self.sequence => {}
            Message::Synced(sync, Ok(Response::Roster(roster))) => self.on_roster(&sync, *roster, ctx).await?,
            Message::Synced(_, Ok(other)) => return Err(Exit::failed(format!("the master sent {other:?} for a roster"))),
            Message::Synced(_, Err(refusal)) => self.retry(refusal, ctx),
            Message::Answered => {}
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let group = self.args.group.lock();
        Inspection(serde_json::json!({
            "stage": self.args.goal.lock().stage,
            "nodes": group.members.len(),
            "related_nodes": group.related.len(),
            "awaits_certificate": self.wants_certificate,
            "error": self.refusal.as_ref().map(ToString::to_string),
        }))
    }
}

impl Keeper {
    fn ask(&self, request: Request) -> impl Future<Output = Result<Response, Refusal>> + use<> {
        let Args { agent, container_id, key, .. } = self.args.clone();
        async move {
            let response = agent.ask(|reply| ToAgent { container_id, key, request, reply }, 2 * POLL_INTERVAL).await;
            response.map_err(|error| {
                Refusal::Unavailable(format!("the agent at {} did not reply: {error}", agent.address().node))
            })?
        }
    }

    /// Replaces the request that is waiting at the leader.
    fn sync(&mut self, ctx: &mut Context<Self>) {
        ctx.cancel(RETRY);
        self.sequence += 1;
        let goal = self.args.goal.lock().clone();
        let is_enrolled = self.args.group.lock().settings.is_some();
        let sync = Sync {
            sequence: self.sequence,
            stage: if is_enrolled { goal.stage } else { Stage::Enrolling },
            gossip: goal.gossip.address(),
            // Without a version, the leader replies at once.
            known: if self.is_confirmed { self.known } else { None },
            wants_certificate: self.wants_certificate,
            name: self.args.name.clone(),
        };
        let asked = self.ask(Request::Sync(sync.clone()));
        ctx.without_deadline(|ctx| ctx.pipe(asked, |response| Message::Synced(sync, response)));
    }

    fn retry(&mut self, refusal: Refusal, ctx: &mut Context<Self>) {
        if self.refusal.as_ref() != Some(&refusal) {
            tracing::warn!("cannot follow this node's group: {refusal}; retrying");
        }
        self.refusal = Some(refusal);
        let delay = self.retry_delay + ctx.random().duration(self.retry_delay);
        self.retry_delay = backoff::doubled(self.retry_delay, MAX_RETRY_DELAY);
        ctx.without_deadline(|ctx| ctx.after(delay, RETRY, Message::SyncDue));
    }

    async fn on_roster(&mut self, sync: &Sync, mut roster: Roster, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let node = ctx.node();
        self.refusal = None;
        self.retry_delay = FIRST_RETRY_DELAY;
        self.known = Some(roster.version);
        // A scheduler that is between two masters has no address there, but still runs.
        self.scheduler = roster.scheduler.or(self.scheduler);
        self.wants_certificate = false;
        if let Some(certificate) = roster.certificate.take() {
            // Early, so that new connections still succeed during a long outage of the masters.
            let renewal = node.use_task_certificate(&certificate)? / 3;
            ctx.after(renewal, "renew", Message::RenewalDue);
        }
        let may_refuse_more = roster.settings.is_some() || roster.members.values().any(Option::is_none);
        if let Some(new) = &roster.settings {
            node.revoke(&new.revoked);
            self.wants_certificate = self.args.group.lock().settings.as_ref().is_some_and(|old| old.key_ids != new.key_ids);
        }
        let ended = self.args.group.lock().apply(roster);
        if may_refuse_more {
            node.recheck_peers();
        }
        let goal = self.args.goal.lock().clone();
        // It fails only while the node shuts down.
        let _ = self.update_gossip(&goal, ended).await;
        if sync.stage == goal.stage {
            self.is_confirmed = true;
            for waiter in self.waiters.drain(..) {
                waiter.send(self.scheduler);
            }
        }
        self.sync(ctx);
        Ok(())
    }

    async fn update_gossip(&mut self, Goal { stage, gossip }: &Goal, ended: Vec<SocketAddr>) -> Result<(), Exit> {
        // New seeds would make a node that has left join again.
        if matches!(stage, Stage::Enrolling | Stage::Leaving) {
            return Ok(());
        }
        for member in ended {
            gossip.remove_member(member).await?;
        }
        let seeds = self.args.group.lock().seeds(gossip.address());
        if self.seeds.as_ref() != Some(&seeds) {
            gossip.replace_seeds(seeds.iter().copied().map(Seed::At).collect()).await?;
            self.seeds = Some(seeds);
        }
        Ok(())
    }
}
