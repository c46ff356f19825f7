//! What a host does for the partitions that it leads: it runs their owners, moves their replicas and hands them over.

use std::{sync::Arc, time::Duration};

use libprocess::prelude::*;
use libprocess_raft::Error;
use libprocess_raft::table::Pool;

use super::{
    Host, Message,
    peers::{Peer, STABLE_AFTER, member_name},
    placement::{self, Step},
    replicas::Partition,
};
use crate::{
    owner::{self, Owner, Signals, Tenure, Urgency},
    protocol::{Failure, Led, RecentFailures, owner_name},
    state::{Command, v1},
};

/// A handover stalls the partition, so one that only serves balance is not repeated sooner.
const BALANCING_INTERVAL: Duration = secs(30);
/// A later owner does not follow the one that has handed over, and its keys may have been repaired meanwhile.
const INHERITANCE_LIFETIME: Duration = secs(10);

pub(super) enum Ownership {
    None,
    Claiming,
    Owned(Pid<owner::Message>, Arc<Tenure>),
    Transferring,
}

/// What the previous owner has left for the next one on this node.
pub(super) struct Inheritance {
    failures: Vec<(Arc<str>, Failure)>,
    until: Duration,
}

impl Partition {
    pub(super) fn is_owned(&self) -> bool {
        !matches!(self.ownership, Ownership::None)
    }

    pub(super) fn tenure(&self) -> Option<&Arc<Tenure>> {
        match &self.ownership {
            Ownership::Owned(_, tenure) => Some(tenure),
            _ => None,
        }
    }
}

impl Host {
    pub(super) fn lead(&mut self, number: u32, ctx: &mut Context<Self>) {
        let Some(led) = self.peers.own().led.get(&number) else { return };
        let now = ctx.clock().now();
        let step = placement::next_step(led, &self.peers);
        let is_removed = matches!(step, Some(Step::Remove(instance)) if instance == self.instance);
        let successor = self.successor(number, led);
        let is_damaged = self.damage(number).is_some();
        let is_unreadable = !is_damaged && !self.peers.own().readable.contains(&number);
        // Without a successor, a damaged replica still serves its other keys.
        let must_go = self.is_stopping || is_unreadable || ((is_removed || is_damaged) && successor.is_some());
        let prefers_successor = successor.is_some_and(|peer| {
            let is_stable = peer.stable_at.is_some_and(|at| now >= at);
            is_stable && led.wanted.first() == Some(&peer.report.instance)
        });
        let Some(partition) = self.partitions.get_mut(&number) else { return };
        if must_go {
            return self.hand_over(number, Urgency::Required, ctx);
        }
        match step {
            _ if partition.is_changing_members || is_removed => {}
            Some(step) => self.change_members(number, step, ctx),
            None if prefers_successor && now >= partition.next_balancing => {
                partition.next_balancing = now + BALANCING_INTERVAL;
                self.hand_over(number, Urgency::Optional, ctx);
            }
            None => {}
        }
        self.claim(number, ctx);
    }

    /// The best other instance to lead a partition.
    fn successor(&self, number: u32, led: &Led) -> Option<&Peer> {
        let by_preference = led.wanted.iter().copied().chain(led.replicas.iter().map(|member| member.instance));
        let healthy = by_preference.filter(|instance| *instance != self.instance && led.is_healthy(*instance));
        healthy
            .filter_map(|instance| self.peers.get(instance))
            .find(|peer| !peer.report.is_stopping && peer.report.readable.contains(&number))
    }

    fn change_members(&mut self, number: u32, step: Step, ctx: &mut Context<Self>) {
        let Some(partition) = self.partitions.get_mut(&number) else { return };
        partition.is_changing_members = true;
        let replica = partition.replica.clone();
        let change = async move {
            let result = match step {
                Step::Add(instance) => replica.add(&member_name(instance)).await,
                Step::Remove(instance) => replica.remove(&member_name(instance)).await,
            };
            if let Err(error) = result {
                tracing::debug!(partition = number, ?step, "the change of replicas will be retried: {error}");
            }
        };
        ctx.pipe(change, move |()| Message::MembersChanged(number));
    }

    pub(super) fn on_members_changed(&mut self, number: u32) {
        if let Some(partition) = self.partitions.get_mut(&number) {
            partition.is_changing_members = false;
        }
    }

    pub(super) fn claim(&mut self, number: u32, ctx: &mut Context<Self>) {
        let Some(partition) = self.partitions.get_mut(&number) else { return };
        let replica = partition.replica.clone();
        let Some(term) = replica.leading_term() else { return };
        if self.is_stopping
            || partition.is_owned()
            || replica.read(|state| state.summary.formats.check(self.keyed.types)).is_err()
        {
            return;
        }
        partition.ownership = Ownership::Claiming;
        let epoch = async move { Ok(replica.propose(Command::V1(v1::Command::Claim)).await?.epoch) };
        ctx.pipe(epoch, move |epoch| Message::Claimed { partition: number, term, epoch });
    }

    pub(super) async fn on_claimed(
        &mut self,
        number: u32,
        term: u64,
        epoch: Result<u64, Error>,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        if let Some(partition) = self.partitions.get(&number) {
            self.update_limit(partition);
        }
        let Some(partition) = self.partitions.get_mut(&number) else { return Ok(()) };
        partition.ownership = Ownership::None;
        // The next tick claims again.
        let Ok(epoch) = epoch else { return Ok(()) };
        if self.is_stopping {
            return Ok(());
        }
        let replica = partition.replica.clone();
        let stored_version = replica.read(|state| state.summary.formats.newest().event);
        let inheritance = partition.inheritance.take().filter(|inheritance| ctx.clock().now() < inheritance.until);
        let tenure = Arc::new(Tenure {
            keyed: self.keyed.clone(),
            node: ctx.node(),
            replica,
            partition: number,
            term,
            epoch,
            began: ctx.clock().now(),
            stored_version,
            active: 0.into(),
            awake: Pool::new(u64::MAX),
            disk_limit: partition.limit.clone(),
            tags: Arc::default(),
            backlog: Default::default(),
            streams: Signals::new(&self.keyed.config),
            last_refusal: Default::default(),
            failures: inheritance.map_or(Vec::new(), |inheritance| inheritance.failures).into(),
        });
        let spawn = ctx.spawn::<Owner>(owner_name(&self.keyed.name, number), tenure.clone());
        partition.ownership = Ownership::Owned(spawn.capacity(owner::CAPACITY).spread().await?, tenure);
        Ok(())
    }

    fn hand_over(&mut self, number: u32, urgency: Urgency, ctx: &mut Context<Self>) {
        match &self.partitions[&number].ownership {
            // If the mailbox is full, a later tick asks again.
            Ownership::Owned(owner, _) => drop(owner.tell(owner::Message::HandOver(urgency))),
            Ownership::None => self.transfer(number, ctx),
            Ownership::Claiming | Ownership::Transferring => {}
        }
    }

    pub(super) fn on_owner_exit(&mut self, notice: &ExitNotice, ctx: &mut Context<Self>) {
        let name = notice.pid.address().name;
        let found = self.partitions.iter_mut().find(|(number, _)| *name == owner_name(&self.keyed.name, **number));
        let Some((&number, partition)) = found else { return };
        let failures = partition.tenure().map_or(Vec::new(), |tenure| std::mem::take(&mut *tenure.failures.lock()));
        partition.ownership = Ownership::None;
        // This node may own the partition again, as when the transfer fails.
        self.inherit(RecentFailures { partition: number, failures }, ctx);
        if notice.reason == Exit::Normal {
            self.transfer(number, ctx);
        }
    }

    pub(super) fn inherit(&mut self, RecentFailures { partition, failures }: RecentFailures, ctx: &Context<Self>) {
        if let Some(partition) = self.partitions.get_mut(&partition) {
            partition.inheritance = Some(Inheritance { failures, until: ctx.clock().now() + INHERITANCE_LIFETIME });
        }
    }

    fn transfer(&mut self, number: u32, ctx: &mut Context<Self>) {
        let Some(successor) = self.peers.own().led.get(&number).and_then(|led| self.successor(number, led)) else { return };
        let host = ctx.node().pid(&Address::new(&*self.keyed.name, successor.address.node));
        let successor = member_name(successor.report.instance);
        let Some(partition) = self.partitions.get_mut(&number) else { return };
        if let Some(Inheritance { failures, .. }) = &partition.inheritance
            && !failures.is_empty()
        {
            // If this is lost, the successor learns of a failure when it happens again.
            let _ = host.tell(RecentFailures { partition: number, failures: failures.clone() });
        }
        partition.ownership = Ownership::Transferring;
        let replica = partition.replica.clone();
        let transfer = async move {
            if let Err(error) = replica.transfer(Some(&successor)).await {
                tracing::debug!(partition = number, "cannot hand the partition over: {error}");
            }
        };
        ctx.pipe(transfer, move |()| Message::Transferred(number));
    }

    pub(super) fn on_transferred(&mut self, number: u32, ctx: &mut Context<Self>) {
        if let Some(partition) = self.partitions.get_mut(&number) {
            partition.ownership = Ownership::None;
            if !partition.replica.is_leading() {
                partition.next_balancing = ctx.clock().now() + STABLE_AFTER;
                partition.inheritance = None;
            }
        }
        self.claim(number, ctx);
    }
}
