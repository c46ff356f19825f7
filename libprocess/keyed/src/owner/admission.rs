//! Admits the write of a queued commit before its round, so that its actor can go on.
//!
//! Its round must not refuse an admitted write. So a write is admitted only if it fits behind all uncommitted ones. Any other write
//! waits for its round, which decides as for any commit.

use std::{
    ops::{AddAssign, SubAssign},
    sync::Arc,
    time::Duration,
};

use libprocess_raft::table::Charge;

use super::{Owner, PendingWrite};
use crate::{
    awake::Awake,
    state::{
        Change, Extent, MAX_REMINDERS, Outcome,
        batch::{Effects, Operation},
        mail::Count,
    },
};

/// The admitted writes of one key.
const MAX_QUEUED: usize = 1024;
/// More than a write takes beside its weight: in memory, and in the rows of its key and its receipt.
const OVERHEAD_BYTES: u64 = 1024;

/// A key after all its uncommitted writes.
#[derive(Clone, Copy)]
pub(super) struct Forecast {
    extent: Extent,
    /// An upper bound. `None` until a write of this incarnation has read the reminders.
    reminders: Option<usize>,
}

impl Forecast {
    /// For an actor without uncommitted writes.
    fn of(awake: &Awake) -> Option<Forecast> {
        Some(Forecast { extent: awake.extent()?, reminders: awake.reminders() })
    }

    /// `None` if the write might exceed a limit of the key.
    fn after(self, change: &Change, effects: Option<&Effects>) -> Option<(Forecast, Outcome)> {
        let (extent, outcome) = change.predict(self.extent)?;
        let Some(effects) = effects.filter(|effects| effects.affects_reminders()) else {
            return Some((Forecast { extent, ..self }, outcome));
        };
        let added = effects.reminders.iter().filter(|(change, _)| matches!(change, Change::Remind { .. })).count();
        let reminders = self.reminders? + added;
        (reminders <= MAX_REMINDERS).then_some((Forecast { extent, reminders: Some(reminders) }, outcome))
    }
}

/// What writes may add to their partition.
#[derive(Clone, Copy, Default)]
pub(super) struct Growth {
    bytes: u64,
    outbox: Count,
}

impl Growth {
    pub(super) fn of(operation: &Operation) -> Growth {
        let outbox = match operation.effects() {
            Some(effects) if !effects.sends.is_empty() => {
                Count { rows: effects.sends.len() as u64, bytes: effects.weight() as u64 }
            }
            _ => Count::default(),
        };
        Growth { bytes: operation.weight() as u64 + OVERHEAD_BYTES, outbox }
    }
}

impl AddAssign for Growth {
    fn add_assign(&mut self, other: Growth) {
        self.bytes += other.bytes;
        self.outbox += other.outbox;
    }
}

impl SubAssign for Growth {
    fn sub_assign(&mut self, other: Growth) {
        self.bytes -= other.bytes;
        self.outbox -= other.outbox;
    }
}

/// An admitted write. Dropping it fails the output that waits for it.
pub(super) struct Admission {
    awake: Option<Arc<Awake>>,
    _memory: Charge,
}

impl Admission {
    pub(super) fn on_durable(mut self) {
        if let Some(awake) = self.awake.take() {
            awake.gate.on_durable();
        }
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        if let Some(awake) = &self.awake {
            awake.gate.on_failed();
        }
    }
}

impl Owner {
    /// Call it for each write before that is counted. If it is admitted, its actor gets the outcome now.
    pub(super) fn admit_write(&mut self, write: &mut PendingWrite, growth: Growth, now: Duration) -> Option<Admission> {
        let may_admit = write.is_queued && self.has_capacity_for(growth, now) && !self.may_be_repeated(&write.operation);
        let (Operation::Change { key, change, effects }, Some(awake)) = (&write.operation, &write.awake) else {
            return None;
        };
        let activation = self.actors.get_mut(key)?;
        // After a write that is not admitted, the key's state is unknown until that has ended.
        let earlier = activation.forecast.take();
        if !may_admit || activation.writes >= MAX_QUEUED || !Arc::ptr_eq(awake, &activation.awake) {
            return None;
        }
        let before = if activation.writes == 0 { Forecast::of(awake) } else { earlier }?;
        let (after, outcome) = before.after(change, effects.as_deref())?;
        activation.forecast = Some(after);

        if let Some(delivery) = write.operation.delivery() {
            delivery.record();
        }
        awake.gate.on_queued();
        let memory = self.tenure.keyed.budget.queued.charge(growth.bytes);
        let admission = Admission { awake: Some(awake.clone()), _memory: memory };
        if let Some(reply) = write.reply.take() {
            reply.send(outcome);
        }
        Some(admission)
    }

    fn has_capacity_for(&self, growth: Growth, now: Duration) -> bool {
        let tenure = &self.tenure;
        let memory = &tenure.keyed.budget.queued;
        if !tenure.is_on_disk() || memory.used() + growth.bytes > memory.limit {
            return false;
        }
        let uncommitted = self.rounds.uncommitted;
        if uncommitted.bytes + growth.bytes > tenure.free_bytes() {
            return false;
        }
        if growth.outbox.rows == 0 {
            return true;
        }
        let mut outbox = tenure.replica.read(|state| state.summary.totals.mail.outbox);
        outbox += uncommitted.outbox;
        !outbox.reaches(tenure.keyed.config.limits.outbox) && !self.congestion.is_downstream(now)
    }

    fn may_be_repeated(&self, operation: &Operation) -> bool {
        operation.delivery().is_some_and(|delivery| self.receipts.may_have_other_receipt(delivery))
    }
}
