//! Scales a group: replicas are added and join it, or leave it and are removed.

use super::{
    Replica, Replicas,
    plan::{Batching, Plan, Removal},
    replica::{Membership, VolumeFate},
    run::RunState,
};
use crate::Step;

/// Joining and leaving need a command that runs, but not a ready one.
fn is_running(replica: &Replica) -> bool {
    matches!(replica.run_state(), Some(RunState::Unready | RunState::Up { .. }))
}

impl Replicas {
    /// The replica whose turn it is to join, if its task runs. Report success with [`joined`](Self::joined).
    pub fn joining(&self) -> Option<u32> {
        let mut wanted = self.replicas.range(..self.count);
        let (index, replica) = wanted.find(|(_, replica)| replica.membership() == Membership::Outside)?;
        is_running(replica).then_some(*index)
    }

    /// The replica whose turn it is to leave, if its task runs. Report success with [`left`](Self::left).
    pub fn leaving(&self) -> Option<u32> {
        let mut surplus = self.replicas.range(self.count..);
        let (index, replica) = surplus.rfind(|(_, replica)| replica.membership() == Membership::Leaving)?;
        is_running(replica).then_some(*index)
    }

    /// Records that a replica has joined.
    pub fn joined(&mut self, index: u32, step: &mut Step) {
        if let Some(replica) = self.edit(index) {
            replica.on_joined();
        }
        self.save(step);
    }

    /// Records that a replica has left, and stops it. It has to join again if it returns.
    pub fn left(&mut self, index: u32, step: &mut Step) {
        if let Some(replica) = self.edit(index) {
            replica.on_left(step);
        }
        self.save(step);
    }

    /// Makes all replicas new, so that they form their group again. They keep their tasks and reservations.
    pub fn disband(&mut self, step: &mut Step) {
        for (index, replica) in &mut self.replicas {
            replica.on_disbanded();
            self.edited.insert(*index);
        }
        self.save(step);
    }

    pub(super) fn add_replicas(&mut self, plan: &Plan<'_>, step: &mut Step) {
        let target = plan.target;
        for index in 0..target.count {
            let Some(version) = target.version_of(index) else { continue };
            // An ordered update adds its replicas itself, each in its turn.
            if let Batching::Ordered(order) = plan.batching
                && !self.replicas.contains_key(&index)
                && (order.covers)(index)
            {
                continue;
            }
            let replica = self.replicas.entry(index).or_insert_with(|| Replica::new(version));
            let is_launched = replica.run_state().is_some_and(|state| state != RunState::Stopping);
            match replica.membership() {
                Membership::Leaving => replica.on_wanted_again(step),
                Membership::Outside if is_launched && !target.policy.joins => replica.on_joined(),
                Membership::Outside | Membership::Joined => continue,
            }
            self.edited.insert(index);
        }
    }

    /// A surplus replica leaves the group, then its tasks stop, and then it is deleted, or parked if it has a volume.
    pub(super) fn remove_surplus(&mut self, plan: &Plan<'_>, step: &mut Step) {
        let target = plan.target;
        let is_gradual = plan.removal != Removal::AtOnce;
        let mut may_begin = !is_gradual || !plan.max_unavailable.is_reached_by(self.unavailable(plan, step).total());
        let highest_first = self.replicas.keys().rev().copied();
        let surplus = Vec::from_iter(highest_first.filter(|index| target.version_of(*index).is_none()));
        for index in surplus {
            let Some(replica) = self.replicas.get_mut(&index) else { continue };
            if is_gradual && replica.run.is_some() && replica.membership() != Membership::Leaving {
                self.is_disrupting = true;
            }
            if plan.removal == Removal::AfterLeaving && replica.is_member() {
                if may_begin && replica.membership() == Membership::Joined {
                    replica.on_told_to_leave();
                    self.edited.insert(index);
                }
                may_begin = false;
            } else if replica.has_tasks() {
                if may_begin || !replica.is_ready() {
                    replica.stop_all_tasks(step);
                }
                if is_gradual {
                    may_begin = false;
                }
            } else if !replica.has_volume() {
                replica.give_up_home(VolumeFate::Keep, step);
                self.delete(index, step);
            } else if replica.on_parked(target.count == 0) {
                self.edited.insert(index);
            }
        }
    }
}
