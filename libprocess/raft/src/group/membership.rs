//! Membership changes and leadership transfer, on the leader.

use std::{collections::BTreeSet, convert::Infallible, time::Duration};

use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use libprocess::{
    backoff,
    conditions::Kind,
    membership::Seed,
    time::{millis, mins},
};
use openraft::{BasicNode, ChangeMembers, errors::ClientWriteError};

use super::Group;
use crate::{
    Error, Member, Status,
    protocol::{Identity, Rejection},
    runtime::{now, race, sleep, timeout},
};

/// A member has caught up when it is at most this many entries behind, which is as many as can be in flight.
const MAX_LAG: u64 = 4096;
const CATCH_UP_TIMEOUT: Duration = mins(10);

fn refuse<T>(reason: String) -> Result<T, Error> {
    Err(Error::Refused(reason))
}

fn caught_up(member: &Member) -> bool {
    member.reachable == Some(true) && member.lag.is_some_and(|lag| lag <= MAX_LAG)
}

fn voter_ids(members: &[Member], except: &str) -> BTreeSet<u64> {
    members.iter().filter(|member| member.voter && member.address != except).map(|member| member.id).collect()
}

impl Group {
    fn members(&self) -> Vec<Member> {
        self.shared.status.get().members
    }

    /// Promotes learners, and replaces wiped members.
    pub(super) async fn maintain_members(&self) -> Infallible {
        loop {
            let status = self.shared.status.until(|status| status.leading && status.members.len() > 1).await;
            let repair = async { if status.disk_full.is_some() { Ok(()) } else { self.repair().boxed().await } };
            if let Err(error) = race(repair, self.deposed(status.term).map(Err)).await {
                tracing::debug!("Raft membership maintenance will be retried: {error}");
            }
            sleep(self.shared.config.heartbeat()).await;
        }
    }

    /// Hands leadership to a healthy voter whenever this node is unhealthy.
    pub(super) async fn resign_when_unhealthy(&self) -> Infallible {
        let conditions = self.store.node.conditions();
        loop {
            let status = self.shared.status.until(|status| status.leading && status.members.len() > 1).await;
            if (status.disk_full.is_some() || conditions.should_hand_over()) && self.can_elect_another(&status).await {
                match self.transfer(None).boxed().await {
                    Ok(()) => tracing::warn!("handed over the leadership, because this node is unhealthy"),
                    Err(error) => tracing::debug!("this unhealthy node keeps the leadership for now: {error}"),
                }
            }
            sleep(self.shared.config.heartbeat()).await;
        }
    }

    /// A node that cannot write cannot vote for its successor, so the others need a quorum of their own.
    async fn can_elect_another(&self, status: &Status) -> bool {
        let conditions = self.store.node.conditions();
        if status.disk_full.is_none() && !conditions.has(Kind::DiskStalled) && !conditions.has(Kind::DiskFailing) {
            return true;
        }
        let voters = Vec::from_iter(status.members.iter().filter(|member| member.voter));
        let quorum = voters.len() / 2 + 1;
        self.probe(voters, quorum).await.len() == quorum
    }

    async fn repair(&self) -> Result<(), Error> {
        self.promote_learners().await?;
        let _changing = self.begin_change().await?;
        for member in self.members() {
            if self.network.failures.lock().get(&member.id) == Some(&Rejection::WrongNode)
                && let Ok(identity) = self.admissible(&member.address).await
            {
                self.add_learner(identity.id, &member.address).await?;
            }
        }
        Ok(())
    }

    /// Excludes other changes, and completes one that was left in joint consensus.
    async fn begin_change(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, Error> {
        let changing = self.changing_members.lock().await;
        if self.metrics().membership_config.get_joint_config().len() > 1 {
            self.change(ChangeMembers::AddVoterIds(BTreeSet::new())).await?;
        }
        Ok(changing)
    }

    async fn change(&self, change: ChangeMembers<u64, BasicNode>) -> Result<(), Error> {
        self.raft.change_membership(change, false).boxed().await.map(drop).map_err(|error| match error.api_error() {
            Some(ClientWriteError::ChangeMembershipError(error)) => Error::Refused(error.to_string()),
            _ => Error::NotLeader,
        })
    }

    /// Commits a membership entry that changes nothing.
    pub(super) async fn repeat_membership(&self) -> Result<(), Error> {
        let _changing = self.begin_change().await?;
        self.change(ChangeMembers::AddVoterIds(BTreeSet::new())).await
    }

    /// Makes each learner that has caught up a voter, in place of any earlier voter at its address.
    async fn promote_learners(&self) -> Result<(), Error> {
        let _changing = self.begin_change().await?;
        for learner in self.members().iter().filter(|member| !member.voter && caught_up(member)) {
            let metrics = self.metrics();
            let matched = metrics.replication.and_then(|all| *all.get(&learner.id)?);
            if matched >= *metrics.membership_config.log_id() {
                let mut voters = voter_ids(&self.members(), &learner.address);
                voters.insert(learner.id);
                self.change(ChangeMembers::ReplaceAllVoters(voters)).await?;
                tracing::info!("{} is now a voting Raft member", learner.address);
            }
        }
        Ok(())
    }

    async fn admissible(&self, address: &str) -> Result<Identity, Error> {
        match self.network.identify(address).await {
            Err(cause) => refuse(format!("cannot reach {address}: {cause}; start it before adding it")),
            Ok(identity) if self.store.origin().is_some_and(|origin| identity.conflicts_with(origin)) => refuse(format!(
                "{address} holds the state of another group; move its data away, and restart it with this group's members as its peers"
            )),
            Ok(identity) => Ok(identity),
        }
    }

    async fn add_learner(&self, id: u64, address: &str) -> Result<(), Error> {
        if self.members().iter().any(|member| member.id == id) {
            return Ok(());
        }
        self.remove_learners(address).await?;
        tracing::info!("adding {address} as a Raft learner");
        self.change(ChangeMembers::AddNodes([(id, BasicNode::new(address))].into())).await
    }

    async fn remove_learners(&self, address: &str) -> Result<(), Error> {
        for learner in self.members().iter().filter(|member| !member.voter && member.address == address) {
            self.change(ChangeMembers::RemoveNodes([learner.id].into())).await?;
        }
        Ok(())
    }

    /// The address under which the membership lists this node, which may be another name for it.
    async fn listed_as(&self, address: &str) -> Result<String, Error> {
        let listed: Vec<String> = self.members().into_iter().map(|member| member.address).collect();
        if listed.iter().any(|listed| listed == address) {
            return Ok(address.to_owned());
        }
        let wanted = self.network.resolve(address).await.unwrap_or_default();
        for name in &listed {
            if self.network.resolve(name).await.unwrap_or_default().iter().any(|found| wanted.contains(found)) {
                return Ok(name.clone());
            }
        }
        refuse(format!("{address} is not a member; the members are {}", listed.join(", ")))
    }

    pub(super) async fn add(&self, address: &str) -> Result<(), Error> {
        address.parse::<Seed>().map_err(|error| Error::Refused(error.to_string()))?;
        let address = self.listed_as(address).await.unwrap_or_else(|_| address.to_owned());
        let id = self.admissible(&address).await?.id;
        if let Some(me) = self.members().iter().find(|member| member.id == self.id)
            && !self.network.identify(&me.address).await.is_ok_and(|identity| identity.id == self.id)
        {
            return refuse(format!(
                "the leader is a member as {}, but does not answer there; if it has moved, move it to its new address",
                me.address
            ));
        }
        let changing = self.begin_change().await?;
        if let Some(member) = self.members().iter().find(|member| member.id == id && member.address != address) {
            return refuse(format!(
                "{address} is already a member as {0}; move {0} to its new address instead",
                member.address
            ));
        }
        self.add_learner(id, &address).await?;
        drop(changing);
        let (deadline, mut pause) = (now() + CATCH_UP_TIMEOUT, millis(10));
        loop {
            sleep(pause).await;
            pause = backoff::doubled(pause, self.shared.config.heartbeat());
            self.promote_learners().await?;
            match self.members().iter().find(|member| member.id == id) {
                Some(member) if member.voter => return Ok(()),
                Some(_) if now() < deadline && self.network.identify(&address).await.is_ok() => {}
                Some(_) => {
                    return refuse(format!("{address} has not caught up; it stays a learner until it does or is removed"));
                }
                None => return refuse(format!("{address} was removed or wiped while it was catching up")),
            }
        }
    }

    pub(super) async fn remove(&self, address: &str) -> Result<(), Error> {
        let _changing = self.begin_change().await?;
        let address = self.listed_as(address).await?;
        let members = self.members();
        let rest = voter_ids(&members, &address);
        if rest.is_empty() {
            return refuse(format!("cannot remove {address}: it is the only voter"));
        }
        let quorum = rest.len() / 2 + 1;
        let available = self.probe(members.iter().filter(|member| rest.contains(&member.id)).collect(), quorum).await.len();
        if available < quorum {
            return refuse(format!(
                "cannot remove {address}: the other {} voters need a quorum of {quorum}, but only {available} answered; \
                 restart or remove the unavailable members first",
                rest.len()
            ));
        }
        self.remove_learners(&address).await?;
        self.change(ChangeMembers::ReplaceAllVoters(rest)).await?;
        tracing::info!("removed {address} from the Raft group");
        Ok(())
    }

    /// The member keeps its id and its vote. Requests name the id of their receiver, so no other node can act in its place.
    pub(super) async fn move_member(&self, from: &str, to: &str) -> Result<(), Error> {
        to.parse::<Seed>().map_err(|error| Error::Refused(error.to_string()))?;
        let _changing = self.begin_change().await?;
        let from = self.listed_as(from).await?;
        if let Ok(other) = self.listed_as(to).await
            && other != from
        {
            return refuse(format!("{to} is the address of the member {other}; move or remove that one first"));
        }
        let moved = match self.network.identify(to).await {
            Ok(identity) => identity,
            Err(cause) => return refuse(format!("cannot reach {to}: {cause}; start the member there before moving it")),
        };
        if !self.members().iter().any(|member| member.id == moved.id && member.address == from) {
            return refuse(format!(
                "{to} does not have the data of {from}; start it with that member's directory, or add {to} and remove {from}"
            ));
        }
        if let Ok(original) = self.network.identify(&from).await
            && original.id == moved.id
            && original.advertised != moved.advertised
        {
            return refuse(format!("{from} and {to} run on copies of one directory; stop the one at {from}"));
        }
        self.change(ChangeMembers::SetNodes([(moved.id, BasicNode::new(to))].into())).await?;
        tracing::info!("moved the Raft member {from} to {to}");
        Ok(())
    }

    /// The first `wanted` members that report themselves available.
    async fn probe<'a>(&self, members: Vec<&'a Member>, wanted: usize) -> Vec<&'a Member> {
        let (mut replies, mut available) = (FuturesUnordered::new(), Vec::new());
        for member in members {
            replies.push(async move { (member, self.network.identify(&member.address).await) });
        }
        while available.len() < wanted
            && let Some((member, reply)) = replies.next().await
        {
            if reply.is_ok_and(|identity| identity.id == member.id && identity.available) {
                available.push(member);
            }
        }
        available
    }

    pub(super) async fn transfer(&self, to: Option<&str>) -> Result<(), Error> {
        let term = self.shared.status.leading_term().ok_or(Error::NotLeader)?;
        let address = match to {
            Some(to) => Some(self.listed_as(to).await?),
            None => None,
        };
        let members = self.members();
        let candidates = members.iter().filter(|member| {
            let wanted = address.as_ref().map_or(member.id != self.id, |address| *address == member.address);
            wanted && member.voter && member.lag.is_some_and(|lag| lag <= MAX_LAG)
        });
        let Some(target) = self.probe(candidates.collect(), 1).await.pop() else {
            return refuse(match to {
                Some(to) => format!("cannot transfer leadership: {to} is not an available, up-to-date voter"),
                None => "cannot transfer leadership: no other voter is available and up to date".to_owned(),
            });
        };
        if target.id == self.id {
            return Ok(());
        }
        if self.shared.status.leading_term() != Some(term) {
            return Err(Error::NotLeader);
        }
        *self.resigned.lock() = Some(term);
        self.wake_driver.notify_one();
        self.raft.trigger().transfer_leader(target.id).await.map_err(|_| Error::NotLeader)?;
        let elected = self.shared.status.until(|status| status.leader.is_some() && (!status.leading || status.term > term));
        match timeout(2 * self.shared.config.election_timeout, elected).await {
            Some(status) if status.members.iter().any(|member| member.leader && member.id == target.id) => Ok(()),
            _ => refuse(format!("this node resigned, but {} did not win the election", target.address)),
        }
    }
}
