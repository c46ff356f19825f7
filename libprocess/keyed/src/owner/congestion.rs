//! Pushes back on the callers whose messages end up in a congested outbox, however many handlers lie between.
//!
//! Handlers of stored messages are never held up, since they are what drains the boxes. So a partition whose outbox they have
//! filled tells the partitions that ship to it. Those refuse new sends, and tell their own senders. A notice runs out, and
//! passing it on does not renew it, so a cycle of partitions cannot keep itself congested.

use std::{collections::BTreeMap, time::Duration};

use libprocess::prelude::*;

use super::{Owner, outbox::LaneId};
use crate::protocol::{Congested, owner_name};

/// An outbox is congested at this many times what callers may put into it.
const CONGESTED_FACTOR: u64 = 3;
const NOTICE_LIFETIME: Duration = secs(2);
/// A notice loses this much at each partition, which covers its time in transit.
const HOP_TIME: Duration = millis(50);
/// A partition counts as a sender for this long after its last shipment, or the last notice.
const SENDER_LIFETIME: Duration = mins(1);

#[derive(Default)]
pub(super) struct Congestion {
    /// With the end of their lifetimes.
    senders: BTreeMap<LaneId, Duration>,
    /// A partition that this one ships to, directly or not, is congested until then.
    downstream_until: Duration,
}

impl Congestion {
    pub(super) fn add_sender(&mut self, sender: LaneId, now: Duration) {
        self.senders.insert(sender, now + SENDER_LIFETIME);
    }

    pub(super) fn on_notice(&mut self, Congested(time_left): Congested, now: Duration) {
        let until = now + time_left.min(NOTICE_LIFETIME).saturating_sub(HOP_TIME);
        self.downstream_until = self.downstream_until.max(until);
    }

    pub(super) fn is_downstream(&self, now: Duration) -> bool {
        now < self.downstream_until
    }
}

impl Owner {
    /// Call it at each tick.
    pub(super) fn report_congestion(&mut self, ctx: &Context<Self>) {
        let now = ctx.clock().now();
        let keyed = &self.tenure.keyed;
        let limit = keyed.config.limits.outbox.times(CONGESTED_FACTOR);
        let is_congested = self.tenure.replica.read(|state| state.summary.totals.mail.outbox.reaches(limit));
        let time_left = if is_congested { NOTICE_LIFETIME } else { self.congestion.downstream_until.saturating_sub(now) };
        self.congestion.senders.retain(|_, until| now < *until);
        if time_left.is_zero() {
            return;
        }
        for ((type_name, partition), until) in &mut self.congestion.senders {
            *until = now + SENDER_LIFETIME;
            if let Some(leader) = keyed.sibling(type_name).and_then(|sender| sender.leader_of(*partition)) {
                // The next tick tells it again. An owner of release 0.5.0 does not understand it.
                let _ = ctx.node().pid(&Address::new(owner_name(type_name, *partition), leader)).tell(Congested(time_left));
            }
        }
    }
}
