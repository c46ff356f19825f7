//! Converts the switches of a [`Target`] and its [`Policy`] into the strategies that one `advance` follows.

use std::time::Duration;

use super::{Order, Policy, Target};

/// How one task is replaced by the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replacement {
    /// The old task stops first. See `update/in_place.rs`.
    InPlace,
    /// The new task starts first. See `update/surge.rs`.
    Surge,
}

/// How replicas enter and leave the batch of an update.
#[derive(Clone, Copy)]
pub(super) enum Batching<'a> {
    /// Each replica leaves once it has been watched, and another takes its place. See `update/rolling.rs`.
    Rolling,
    /// The batch is filled in the same way, but its replicas leave it together. See `update/all_at_once.rs`.
    AllAtOnce {
        /// The framework does not allow the switch yet.
        holds_switch: bool,
    },
    /// Replicas enter strictly by index, and may fail one by one. See `update/ordered.rs`.
    Ordered(&'a Order<'a>),
}

/// How surplus replicas are removed. See `membership.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Removal {
    AtOnce,
    /// From the highest index.
    OneAtATime,
    /// One at a time, and each runs until it has left the group.
    AfterLeaving,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Limit {
    Unlimited,
    AtMost(u32),
}

impl Limit {
    fn of(setting: u32) -> Limit {
        if setting == Policy::UNLIMITED { Limit::Unlimited } else { Limit::AtMost(setting) }
    }

    pub(super) fn is_reached_by(self, count: u32) -> bool {
        matches!(self, Limit::AtMost(limit) if count >= limit)
    }

    pub(super) fn is_exceeded_by(self, count: u32) -> bool {
        matches!(self, Limit::AtMost(limit) if count > limit)
    }
}

/// A target, with the strategies that it selects.
pub(super) struct Plan<'a> {
    pub(super) target: &'a Target<'a>,
    pub(super) replacement: Replacement,
    pub(super) batching: Batching<'a>,
    pub(super) removal: Removal,
    pub(super) batch: Limit,
    pub(super) max_unavailable: Limit,
    pub(super) max_failures: Limit,
    /// It is 0 if the target leaves them out.
    pub(super) canaries: u32,
    pub(super) timeout: Duration,
}

impl<'a> Plan<'a> {
    pub(super) fn of(target: &'a Target<'a>) -> Plan<'a> {
        let policy = target.policy;
        let replacement = if policy.surges && !policy.is_stateful { Replacement::Surge } else { Replacement::InPlace };
        let batching = match &target.order {
            Some(order) => Batching::Ordered(order),
            None if policy.switches_together => Batching::AllAtOnce { holds_switch: target.holds_switch },
            None => Batching::Rolling,
        };
        let removal = if target.count == 0 || target.skips_leaving {
            Removal::AtOnce
        } else if policy.leaves {
            Removal::AfterLeaving
        } else if policy.is_stateful {
            Removal::OneAtATime
        } else {
            Removal::AtOnce
        };
        Plan {
            target,
            replacement,
            batching,
            removal,
            batch: Limit::of(policy.batch),
            max_unavailable: Limit::of(policy.max_unavailable),
            max_failures: Limit::of(policy.max_failures),
            canaries: if target.skips_canaries { 0 } else { policy.canaries },
            timeout: policy.timeout,
        }
    }
}
