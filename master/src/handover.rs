//! The actor `handover`, on every master: passes the leadership on when most agents cannot reach the leader.
//!
//! Raft keeps a leader for as long as the other masters hear it, even if no agent does. So the leader counts its silent
//! agents. If they are the majority, it asks the other masters to probe theirs, and repeats each probe itself. An agent is
//! *stranded* if it answers another master, but not the leader.

mod probe;
pub(crate) mod record;

use std::time::Duration;

use futures_util::future::join_all;
use libprocess::prelude::*;
use libprocess_raft::{Error, Member};

use crate::master::Census;
use crate::master_actor;
use crate::replicated::Replica;
pub(crate) use probe::Probe;

pub(crate) const ACTOR: &str = "handover";

const CHECK_INTERVAL: Duration = secs(5);
const CENSUS_TIMEOUT: Duration = secs(2);

/// When a network heals, the agents reach one master a little before the others. So one check is not enough.
const CONFIRMATIONS: u32 = 2;

/// A dead agent never reregisters, so reregistration also counts as over when no agent has returned for this long.
const REREGISTRATION_PAUSE: Duration = secs(60);

/// A master that is more log entries behind has not caught up.
const MAX_LAG: u64 = 256;

/// Probes in progress. Only the leader asks, and for one at a time.
const MAX_PROBES: usize = 2;

#[derive(Debug)]
pub(crate) enum Message {
    CheckDue,
    Checked(Observations),
    Probe(Probe),
    Probed,
}

/// What the checks of one Raft term have found.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Observations {
    term: u64,
    /// The agents that had not reregistered at the last check.
    recovered: usize,
    /// When that number last changed, on the node's clock.
    recovered_changed_at: Duration,
    /// The latest checks in a row that have found a successor.
    confirmations: u32,
}

impl Observations {
    fn count_recovered(&mut self, recovered: usize, now: Duration) {
        if recovered != self.recovered {
            self.recovered = recovered;
            self.recovered_changed_at = now;
        }
    }

    fn is_reregistering(&self, now: Duration) -> bool {
        self.recovered > 0 && now < self.recovered_changed_at + REREGISTRATION_PAUSE
    }
}

/// A master that the stranded agents reach.
struct Successor {
    address: String,
    stranded: usize,
}

pub(crate) struct Handover {
    replica: Replica,
    observations: Observations,
    probes: usize,
}

impl Actor for Handover {
    type Args = Replica;
    type Message = Message;

    async fn start(replica: Replica, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port_for(&[Role::Master], |_, probe| Message::Probe(probe));
        ctx.after(CHECK_INTERVAL, "check", Message::CheckDue);
        Ok(Handover { replica, observations: Observations::default(), probes: 0 })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::CheckDue => ctx.pipe(check(ctx.node(), self.replica.clone(), self.observations), Message::Checked),
            Message::Checked(observations) => {
                self.observations = observations;
                ctx.after(CHECK_INTERVAL, "check", Message::CheckDue);
            }
            Message::Probe(probe) if self.probes < MAX_PROBES && self.can_take_over(&ctx.node()) => {
                self.probes += 1;
                let node = ctx.node();
                ctx.without_deadline(|ctx| ctx.pipe(probe.run(node), |()| Message::Probed));
            }
            Message::Probe(probe) => probe.decline(),
            Message::Probed => self.probes -= 1,
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({ "observations": self.observations, "last_handover": record::last(&self.replica) }))
    }
}

impl Handover {
    fn can_take_over(&self, node: &Node) -> bool {
        node.conditions().can_take_over() && self.replica.status().disk_full.is_none()
    }
}

/// Hands over if that is due, and returns the observations for the next check.
async fn check(node: Node, replica: Replica, mut seen: Observations) -> Observations {
    let status = replica.status();
    if !status.leading || status.members.len() == 1 {
        return Observations::default();
    }
    if seen.term != status.term {
        seen = Observations { term: status.term, ..Observations::default() };
    }
    let confirmations = std::mem::take(&mut seen.confirmations);
    let Some(census) = take_census(&node).await else { return seen };
    let now = node.clock().now();
    seen.count_recovered(census.recovered, now);
    if seen.is_reregistering(now) || !record::allows_handover(&node, &replica) {
        return seen;
    }
    let Some(successor) = find_successor(&node, &status.members, census).await else { return seen };
    seen.confirmations = confirmations + 1;
    if seen.confirmations >= CONFIRMATIONS && replica.status().term == seen.term {
        seen.confirmations = 0;
        hand_over(&node, &replica, &successor).await;
    }
    seen
}

/// `None` while the actor `master` is starting or busy.
async fn take_census(node: &Node) -> Option<Census> {
    let master = node.find::<master_actor::Message>("master")?;
    master.ask(master_actor::Message::Census, CENSUS_TIMEOUT).await.ok()
}

/// The caught-up master with the most stranded agents, if those are a majority.
async fn find_successor(node: &Node, members: &[Member], census: Census) -> Option<Successor> {
    // Unreachable agents may be stranded too. Many of them are dead, so they do not raise the majority.
    let admitted = census.responsive + census.silent + census.recovered;
    let majority = census.responsive.max(admitted / 2) + 1;
    if census.silent + census.recovered + census.unreachable < majority {
        return None;
    }
    let candidates = members.iter().filter(|member| is_caught_up_follower(member));
    let probes = candidates.map(|member| async move {
        let stranded = probe::count_stranded(node, &member.address, majority).await;
        Successor { address: member.address.clone(), stranded }
    });
    let probed = join_all(probes).await;
    probed.into_iter().filter(|successor| successor.stranded >= majority).max_by_key(|successor| successor.stranded)
}

fn is_caught_up_follower(member: &Member) -> bool {
    member.voter && !member.leader && member.reachable == Some(true) && member.lag.is_some_and(|lag| lag <= MAX_LAG)
}

async fn hand_over(node: &Node, replica: &Replica, Successor { address, stranded }: &Successor) {
    // The record comes first, because this master cannot write once it has resigned.
    if let Err(error) = record::write(node, replica).await {
        return tracing::warn!("most agents cannot reach this leader, but it cannot record a handover: {error}");
    }
    tracing::warn!(stranded, "handing the leadership to {address}, which most agents reach; check this host's network");
    match replica.transfer(Some(address)).await {
        Ok(()) | Err(Error::NotLeader) => {}
        Err(error) => {
            tracing::warn!("the handover has failed: {error}");
            // This succeeds only if this master still leads. The attempt then does not count.
            let _ = record::delete(node, replica).await;
        }
    }
}
