//! Subscribes to the roles that have work, and suppresses offers for those in which nothing waits.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    time::Duration,
};

use libprocess::time::mins;
use mesos_driver::{Event, RoleSet};
use mesos_protocol::roles::Role;

use crate::Step;

/// A role stays this long after its last work, so that periodic work does not update the framework each time.
const ROLE_RETENTION: Duration = mins(10);

pub(crate) struct Subscription {
    roles: RoleSet,
    /// When each role last had a demand or a task.
    last_used: BTreeMap<Role, Duration>,
    suppressed: BTreeSet<Role>,
    /// The master has changed, and declined offers may fit.
    must_revive: bool,
}

/// A call to the master.
pub(crate) enum RoleChange {
    Update { roles: BTreeSet<Role>, suppressed: BTreeSet<Role> },
    Suppress(Vec<Role>),
    Revive(Vec<Role>),
}

impl Subscription {
    pub(crate) fn new(own: Role) -> Subscription {
        Subscription {
            roles: RoleSet::new(own),
            last_used: BTreeMap::new(),
            suppressed: BTreeSet::new(),
            must_revive: false,
        }
    }

    pub(crate) fn roles(&self) -> &BTreeSet<Role> {
        self.roles.current()
    }

    pub(crate) fn is_suppressed(&self) -> bool {
        self.suppressed == *self.roles()
    }

    /// `now` is the time of the node's monotonic clock.
    pub(crate) fn on_event(&mut self, event: &Event, now: Duration) {
        self.roles.on_event(event, now);
        self.must_revive |= matches!(event, Event::Subscribed { .. });
    }

    /// The calls that bring the master up to date with the queue. A revival comes last.
    pub(crate) fn update(&mut self, step: &mut Step, now: Duration) -> Vec<RoleChange> {
        self.last_used.extend(step.queue.roles.keys().chain(step.tasks.roles()).map(|role| (role.clone(), now)));
        self.last_used.retain(|_, used| now < *used + ROLE_RETENTION);
        let has_changed = self.roles.next_update(&self.last_used.keys().cloned().collect(), now).is_some();
        let roles = self.roles.current();
        let (busy, idle): (BTreeSet<Role>, BTreeSet<Role>) =
            roles.iter().cloned().partition(|role| step.queue.roles.contains_key(role));

        let mut calls = Vec::new();
        if has_changed {
            calls.push(RoleChange::Update { roles: roles.clone(), suppressed: idle.clone() });
        } else if !idle.is_subset(&self.suppressed) {
            calls.push(RoleChange::Suppress(idle.difference(&self.suppressed).cloned().collect()));
        }
        let (revives_all, new_work) = (take(&mut self.must_revive) || has_changed, step.queue.take_revived());
        let revived: Vec<Role> = busy
            .into_iter()
            .filter(|role| revives_all || new_work.contains(role) || self.suppressed.contains(role))
            .collect();
        if !revived.is_empty() {
            calls.push(RoleChange::Revive(revived));
        }
        self.suppressed = idle;
        let refusal = |(role, why): (&Role, &str)| (role.clone(), format!("the master refuses the role {role}: {why}"));
        step.queue.refused = self.roles.refused().map(refusal).collect();
        calls
    }
}
