//! Subscribes a framework to the roles of its workloads, which come and go.
//!
//! The roles are added by updates, because a subscription with a role that the master refuses would end the framework. The
//! master refuses an update as a whole, and confirms none. So after a refusal the roles are added one at a time, until the
//! refused ones are known.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    time::Duration,
};

use libprocess::{collections::Collect, time::secs};
use mesos_protocol::roles::Role;

use crate::Event;

/// How long to wait for the refusal of one role before the next is added.
const PROBE_INTERVAL: Duration = secs(1);

/// A refused role is tried again after this time, since the framework may have been granted it.
const RETRY_INTERVAL: Duration = secs(30);

/// Decides which roles to pass to [`Driver::update_framework`](crate::Driver::update_framework). It does no I/O.
#[derive(Debug)]
pub struct RoleSet {
    own: Role,
    /// The roles of the last update, with `own`.
    current: BTreeSet<Role>,
    /// The roles that the last update added.
    added: BTreeSet<Role>,
    refused: BTreeMap<Role, Refusal>,
    /// While roles are added one at a time, when the next one is due.
    next_probe: Option<Duration>,
    is_subscribed: bool,
    /// After a refusal, the driver has returned to the roles of its subscription.
    must_resend: bool,
}

#[derive(Debug)]
struct Refusal {
    why: String,
    retry_at: Duration,
}

impl RoleSet {
    /// For a framework that subscribes with the role `own`, and always keeps it.
    pub fn new(own: Role) -> RoleSet {
        RoleSet {
            current: BTreeSet::from([own.clone()]),
            own,
            added: BTreeSet::new(),
            refused: BTreeMap::new(),
            next_probe: None,
            is_subscribed: false,
            must_resend: false,
        }
    }

    /// The framework's roles, unless the master is about to refuse the last update.
    pub fn current(&self) -> &BTreeSet<Role> {
        &self.current
    }

    /// The roles that the master has refused, each with the reason.
    pub fn refused(&self) -> impl Iterator<Item = (&Role, &str)> {
        self.refused.iter().map(|(role, refusal)| (role, refusal.why.as_str()))
    }

    /// Call it with every event. `now` is the time of the node's clock.
    pub fn on_event(&mut self, event: &Event, now: Duration) {
        match event {
            Event::Subscribed { .. } => self.is_subscribed = true,
            Event::Disconnected => self.is_subscribed = false,
            Event::Refused { call, why } if call == "UPDATE_FRAMEWORK" => self.on_refusal(why, now),
            _ => {}
        }
    }

    fn on_refusal(&mut self, why: &str, now: Duration) {
        tracing::error!(cause = %why, "the master refuses a role; allow the role, or remove its workloads");
        self.next_probe = Some(now + PROBE_INTERVAL);
        self.must_resend = self.current.len() > 1;
        let added = take(&mut self.added);
        // If the update added nothing, any of the earlier roles may be the cause.
        self.current.retain(|role| *role == self.own || !(added.is_empty() || added.contains(role)));
        if let (1, Some(role)) = (added.len(), added.first()) {
            self.refused.insert(role.clone(), Refusal { why: why.to_owned(), retry_at: now + RETRY_INTERVAL });
        }
    }

    /// Returns all roles of the framework if an update is due. Call it after each event and change, and once a second.
    pub fn next_update(&mut self, wanted: &BTreeSet<Role>, now: Duration) -> Option<&BTreeSet<Role>> {
        if !self.is_subscribed {
            return None;
        }
        if take(&mut self.must_resend) {
            return Some(&self.current);
        }
        if self.next_probe.is_some_and(|due| now < due) {
            return None;
        }
        self.refused.retain(|role, refusal| wanted.contains(role) && now < refusal.retry_at);
        let limit = if self.next_probe.is_some() { 1 } else { usize::MAX };
        let missing = wanted.difference(&self.current).filter(|role| !self.refused.contains_key(*role));
        let missing: BTreeSet<Role> = missing.take(limit).cloned().collect_set();
        let keeps_probing = self.next_probe.is_some() && !missing.is_empty();
        self.next_probe = if keeps_probing { Some(now + PROBE_INTERVAL) } else { None };

        let count = self.current.len();
        self.current.retain(|role| *role == self.own || wanted.contains(role));
        if missing.is_empty() && self.current.len() == count {
            return None;
        }
        self.current.extend(missing.iter().cloned());
        self.added = missing;
        Some(&self.current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roles(names: &str) -> BTreeSet<Role> {
        names.split_whitespace().map(|name| Role::new(name).unwrap()).collect()
    }

    /// Runs for `seconds` against a master that refuses every update with one of the roles `denied`. Returns the last
    /// accepted roles.
    fn run(set: &mut RoleSet, wanted: &str, denied: &str, seconds: std::ops::Range<u64>) -> Option<BTreeSet<Role>> {
        let mut accepted = None;
        for now in seconds.map(secs) {
            while let Some(update) = set.next_update(&roles(wanted), now).cloned() {
                if update.is_disjoint(&roles(denied)) {
                    accepted = Some(update);
                } else {
                    set.on_event(&Event::Refused { call: "UPDATE_FRAMEWORK".into(), why: "denied".into() }, now);
                }
            }
        }
        accepted
    }

    fn subscribed() -> RoleSet {
        RoleSet { is_subscribed: true, ..RoleSet::new(Role::any()) }
    }

    #[test]
    fn follows_the_wanted_roles_while_subscribed() {
        let mut set = subscribed();
        assert_eq!(run(&mut set, "*", "", 0..1), None);
        assert_eq!(run(&mut set, "a b", "", 1..2), Some(roles("* a b")));
        assert_eq!(run(&mut set, "b", "", 2..3), Some(roles("* b")));
        set.on_event(&Event::Disconnected, secs(3));
        assert_eq!(run(&mut set, "c", "", 3..4), None);
    }

    #[test]
    fn refused_role_does_not_hold_up_others() {
        let mut set = subscribed();
        assert_eq!(run(&mut set, "a b c", "b", 0..5), Some(roles("* a c")));
        assert_eq!(Vec::from_iter(set.refused().map(|(role, why)| (role.as_str(), why))), [("b", "denied")]);
        assert_eq!(run(&mut set, "a b c d", "b", 5..6), Some(roles("* a c d")));
        assert_eq!(run(&mut set, "a b c d", "", 6..40), Some(roles("* a b c d")), "it is tried again");
    }

    #[test]
    fn recovers_when_an_accepted_role_is_revoked() {
        let mut set = subscribed();
        run(&mut set, "a b", "", 0..1);
        assert_eq!(run(&mut set, "a b c", "a", 1..40), Some(roles("* b c")));
        assert_eq!(run(&mut set, "a b c", "*", 40..120), None, "it does not loop if all updates are refused");
    }
}
