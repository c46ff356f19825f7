//! Publishes the status, and decides when to send heartbeats, campaign and compact.
//!
//! This replaces openraft's ticks, so that a group of one needs no timer and a leader's exit starts an election at once.

use std::{convert::Infallible, future::pending, io, net::SocketAddr, time::Duration};

use futures_util::FutureExt;
use libprocess::{
    backoff,
    time::{millis, secs},
};
use openraft::{errors::Fatal, raft::TransferLeaderRequest, rt::WatchReceiver};

use super::{Contact, Group};
use crate::{
    Member, Status,
    actor::Shared,
    protocol::Rejection,
    runtime::{Instant, now, race, sleep_until},
    types::{Metrics, NOBODY, Types, Vote},
};

/// Voters campaign this far apart, in the order of their ids, which makes split votes rare.
const STAGGER: Duration = millis(40);

struct Campaign {
    next: Instant,
    /// Doubles with each attempt.
    pause: Duration,
    term: u64,
}

struct Driver<'a> {
    group: &'a Group,
    lease: Duration,
    next_heartbeat: Instant,
    campaign: Option<Campaign>,
    /// The applied index at which a snapshot was last requested, and the snapshot after which the log was last purged.
    snapshot_requested: Option<u64>,
    compacted: Option<u64>,
    /// When to look again at entries that were kept for a member.
    next_purge: Option<Instant>,
    logged_leader: Option<SocketAddr>,
}

pub(super) async fn run(group: &Group) -> io::Result<Infallible> {
    let mut changes = group.raft.metrics();
    let mut role_changes = group.raft.server_metrics();
    let mut driver = Driver {
        group,
        lease: group.shared.config.election_timeout,
        next_heartbeat: now(),
        campaign: None,
        snapshot_requested: None,
        compacted: None,
        next_purge: None,
        logged_leader: None,
    };
    loop {
        drop(role_changes.borrow_and_update());
        let metrics = changes.borrow_and_update().clone();
        let deadline = driver.step(&metrics).map_err(io::Error::other)?;
        let timer = async {
            match deadline {
                Some(deadline) => sleep_until(deadline).await,
                None => pending().await,
            }
        };
        let woken = race(group.wake_driver.notified(), group.store.full_changed.notified());
        let rest_end = now() + driver.rest();
        let changed = async {
            changes.changed().await?;
            race(sleep_until(rest_end).map(Ok), role_changes.changed()).await
        };
        race(changed, race(woken, timer).map(Ok)).await.map_err(io::Error::other)?;
    }
}

/// Sends a command to openraft unless its queue is full: the status must stay current even while the disk hangs.
fn try_send(command: impl Future) -> bool {
    command.now_or_never().is_some()
}

impl Driver<'_> {
    /// Returns the time of the next step, if one is needed before anything changes.
    fn step(&mut self, metrics: &Metrics) -> Result<Option<Instant>, Fatal<Types>> {
        metrics.running_state.clone()?;
        let contact = self.group.contact.lock().filter(|contact| contact.vote.term >= metrics.current_term);
        let live = contact.filter(|contact| !contact.exited && now() < contact.at + self.lease);
        let lease_end = self.publish(metrics, live);
        self.compact(metrics);
        let next = if metrics.state.is_leader() {
            self.campaign = None;
            self.heartbeat(metrics)
        } else if live.is_some() {
            self.campaign = None;
            None
        } else {
            self.campaign(metrics, contact)
        };
        // With a full or stalled disk, messages from the leader do not reach openraft and so do not wake this loop.
        let poll = (!self.group.can_take_over()).then(|| now() + self.group.shared.config.heartbeat());
        Ok([next, lease_end, poll].into_iter().flatten().min())
    }

    /// How long the progress of the log may wait for the next step. Each write changes the metrics several times, and a node has
    /// many groups with tables. The status of other groups is public, and so must have the last applied index.
    fn rest(&self) -> Duration {
        let Shared { config, status, .. } = &*self.group.shared;
        if config.table.is_some() && status.has_leader() { config.heartbeat() / 16 } else { Duration::ZERO }
    }

    fn heartbeat(&mut self, metrics: &Metrics) -> Option<Instant> {
        metrics.membership_config.nodes().find(|(id, _)| **id != self.group.id)?;
        if now() >= self.next_heartbeat {
            // All groups of a node then send at the same time, so their heartbeats share datagrams and wake-ups.
            self.next_heartbeat = now().next_multiple_of(self.group.shared.config.heartbeat());
            try_send(self.group.raft.trigger().heartbeat());
        }
        Some(self.next_heartbeat)
    }

    fn campaign(&mut self, metrics: &Metrics, silent: Option<Contact>) -> Option<Instant> {
        let Group { raft, id, store, shared, .. } = self.group;
        let (heartbeat, term) = (shared.config.heartbeat(), metrics.current_term);
        let jitter = |pause| now() + pause + store.node.random().duration(pause);
        let campaign = self.campaign.get_or_insert_with(|| {
            let old_leader = silent.map(|contact| contact.vote.candidate);
            let rank =
                metrics.membership_config.voter_ids().filter(|voter| voter < id && Some(*voter) != old_leader).count();
            let delay = match silent {
                Some(Contact { exited: true, vote, .. }) => {
                    // A transfer to nobody ends the lease. Pre-votes succeed only if a quorum has done the same.
                    try_send(raft.handle_transfer_leader(TransferLeaderRequest::new(vote.into(), NOBODY, None)));
                    Duration::ZERO
                }
                // If this process was paused, the leader's heartbeats are still in the socket.
                Some(_) => heartbeat,
                // Deposed or asked to vote: another election is under way.
                None if self.logged_leader.is_some() => 2 * heartbeat,
                None => Duration::ZERO,
            };
            // Healthy voters go first.
            let handicap = if store.node.conditions().is_healthy() { Duration::ZERO } else { 2 * heartbeat };
            Campaign { next: now() + delay + handicap + STAGGER * rank as u32, pause: STAGGER / 8, term }
        });
        if campaign.term != term {
            // Give the election of this term time to finish.
            campaign.pause = campaign.pause.max(heartbeat / 2);
            (campaign.term, campaign.next) = (term, jitter(campaign.pause));
        }
        if now() >= campaign.next {
            campaign.next = jitter(campaign.pause);
            campaign.pause = backoff::doubled(campaign.pause, self.lease / 2);
            // While a vote is being written, the metrics are stale and another attempt would only raise the term.
            let voting = store.contents.lock().state.vote != Some(Vote::from(metrics.vote));
            if self.group.available() && !voting {
                try_send(raft.trigger().elect(true));
            }
        }
        Some(campaign.next)
    }

    fn compact(&mut self, metrics: &Metrics) {
        let Group { raft, store, growth, shared, network, .. } = self.group;
        let (every, applied) = (shared.config.snapshot_every, metrics.last_applied.map(|id| id.index));
        let must_purge = store.table_on_disk().is_some_and(|table| table.must_purge());
        if let Some(snapshot) = metrics.snapshot.map(|id| id.index)
            && (self.compacted != Some(snapshot) || self.next_purge.is_some_and(|at| must_purge || now() >= at))
        {
            let possible = store.purge_point(snapshot, every);
            let last = possible.map(|possible| possible.min(self.oldest_needed(metrics).unwrap_or(possible)));
            if last.is_none_or(|last| try_send(raft.trigger().purge_log(last))) {
                if let (Some(last), Some(_)) = (last, store.table_on_disk()) {
                    network.abandon_entries(last);
                }
                self.next_purge = (last != possible).then(|| now() + secs(1));
                (self.compacted, self.snapshot_requested) = (Some(snapshot), None);
            }
        }
        if self.snapshot_requested != applied && growth.needs_snapshot(every, store) && try_send(raft.trigger().snapshot()) {
            self.snapshot_requested = applied;
        }
    }

    /// The index after which a leader keeps its log, while the budget allows, so that no member has to copy the table.
    fn oldest_needed(&self, metrics: &Metrics) -> Option<u64> {
        if self.group.store.table_on_disk()?.must_purge() {
            return None;
        }
        let purged = metrics.purged.map_or(0, |purged| purged.index);
        let members = metrics.replication.as_ref()?;
        let mut installs = self.group.network.installs.lock();
        installs.retain(|id, _| members.contains_key(id));
        let positions = members.iter().map(|(id, matched)| {
            // A member that has not answered in this term may need all that is left.
            matched.map(|matched| matched.index).max(installs.get(id).copied()).unwrap_or(purged)
        });
        positions.filter(|position| *position >= purged).min()
    }

    /// Whether this node is leading, and until when. A sole voter's lease has no end.
    fn leadership(&self, metrics: &Metrics) -> Option<Option<Instant>> {
        let (id, term) = (self.group.id, metrics.current_term);
        let applied = metrics.last_applied.filter(|applied| applied.leader_id.term == term)?;
        // Calls that failed with `NotLeader` must not take effect after the application has resumed from this state.
        let settled = self.group.shared.status.leading_term() == Some(term) || Some(applied.index) == metrics.last_log_index;
        let member = metrics.committed_membership_config.get_node(&id).is_some();
        if !(metrics.state.is_leader() && settled && member) || *self.group.resigned.lock() == Some(term) {
            return None;
        }
        if metrics.membership_config.voter_ids().eq([id]) {
            return Some(None);
        }
        let end = metrics.last_quorum_acked?.into_inner() + self.lease;
        (now() < end).then_some(Some(end))
    }

    /// Returns the end of the leader's lease.
    fn publish(&mut self, metrics: &Metrics, live: Option<Contact>) -> Option<Instant> {
        let Group { id, store, shared, network, .. } = self.group;
        let (leader, lease_end) = match (live, self.leadership(metrics)) {
            (Some(contact), _) => (Some((contact.vote.candidate, contact.address)), Some(contact.at + self.lease)),
            (None, Some(lease_end)) => (Some((*id, store.node.address())), lease_end),
            (None, None) => (None, None),
        };
        let (leader_id, leader) = leader.unzip();
        let members = self.members(metrics, leader_id);
        network.set_addresses(&members);
        let removed = leader.is_none() && network.failures.lock().values().any(|failure| *failure == Rejection::NotMember);
        let waiting_for = match members.iter().find(|member| member.id == *id) {
            Some(me) if me.voter && !removed => None,
            _ if leader_id == Some(*id) => None,
            _ if leader.is_some() => Some("catching up with the leader"),
            _ => Some("this node was removed from the group, or has not finished joining; waiting to be added"),
        };
        if let Some(address) = leader.filter(|_| leader != self.logged_leader) {
            self.logged_leader = leader;
            if members.len() > 1 {
                tracing::info!(term = metrics.current_term, "{address} is the Raft leader");
            }
        }
        let status = Status {
            leading: leader_id == Some(*id),
            term: metrics.current_term,
            leader,
            formed: true,
            waiting_for: waiting_for.map(str::to_owned),
            disk_full: store.disk_full(),
            applied: metrics.last_applied.map_or(0, |applied| applied.index),
            members,
        };
        shared.status.set(status, lease_end);
        lease_end
    }

    fn members(&self, metrics: &Metrics, leader: Option<u64>) -> Vec<Member> {
        let (me, membership) = (self.group.id, &metrics.membership_config);
        let mut failures = self.group.network.failures.lock();
        failures.retain(|id, _| membership.get_node(id).is_some());
        let members = membership.nodes().map(|(id, node)| {
            let matched = metrics.replication.as_ref().and_then(|all| *all.get(id)?).map_or(0, |matched| matched.index);
            let heard = metrics.heartbeat.as_ref().and_then(|all| *all.get(id)?);
            let reachable = heard.is_some_and(|at| now() < at.into_inner() + self.lease) && !failures.contains_key(id);
            let lag = if *id == me { 0 } else { metrics.last_log_index.unwrap_or(0).saturating_sub(matched) };
            Member {
                id: *id,
                address: node.addr.clone(),
                voter: membership.get_joint_config().iter().any(|voters| voters.contains(id)),
                leader: leader == Some(*id),
                lag: (leader == Some(me)).then_some(lag),
                reachable: (leader == Some(me)).then_some(*id == me || reachable),
            }
        });
        let mut members: Vec<Member> = members.collect();
        members.sort_by(|a, b| a.address.cmp(&b.address));
        members
    }
}
