//! Subscribes to the roles that have work, and suppresses offers for those in which nothing waits.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    time::Duration,
};

use libprocess::{collections::Collect, time::mins};
use mesos_driver::{Driver, Event, RoleSet};
use mesos_protocol::{
    constraints::OfferConstraints,
    framework::{FrameworkCapability, FrameworkInfo},
    roles::Role,
};

use crate::Step;

/// A role stays this long after its last work, so that periodic work does not update the framework each time.
const ROLE_RETENTION: Duration = mins(10);

/// A framework's roles, and which of them are suppressed.
#[derive(Debug)]
pub struct Subscription {
    roles: RoleSet,
    /// When each role last had a demand or a task.
    last_used: BTreeMap<Role, Duration>,
    suppressed: BTreeSet<Role>,
    /// The master has changed, and declined offers may fit.
    must_revive: bool,
    /// The framework's capabilities have changed.
    must_update: bool,
}

/// The roles that a framework needs.
#[derive(Debug)]
pub struct Work {
    /// The roles to subscribe to.
    pub used: BTreeSet<Role>,
    /// The roles that need offers.
    pub waiting: BTreeSet<Role>,
    /// The waiting roles with new work, which offers that were declined may fit.
    pub new: BTreeSet<Role>,
}

/// A call to the master.
#[derive(Debug)]
pub enum RoleChange {
    /// Replaces the framework's roles.
    Update {
        /// All roles.
        roles: BTreeSet<Role>,
        /// Those that need no offers.
        suppressed: BTreeSet<Role>,
    },
    /// Stops the offers of these roles.
    Suppress(Vec<Role>),
    /// Resumes the offers of these roles, and clears their filters.
    Revive(Vec<Role>),
}

impl RoleChange {
    /// Makes the call. `info` is what the framework subscribed with.
    pub fn send(self, driver: &Driver, info: &FrameworkInfo) {
        match self {
            RoleChange::Update { roles, suppressed } => {
                driver.update_framework(info.clone().roles(roles), suppressed, OfferConstraints::none());
            }
            RoleChange::Suppress(roles) => driver.suppress(roles),
            RoleChange::Revive(roles) => driver.revive(roles),
        }
    }
}

impl Subscription {
    /// For a framework that subscribes with the role `own`, and always keeps it.
    pub fn new(own: Role) -> Subscription {
        Subscription {
            roles: RoleSet::new(own),
            last_used: BTreeMap::new(),
            suppressed: BTreeSet::new(),
            must_revive: false,
            must_update: false,
        }
    }

    /// The framework's roles.
    pub fn roles(&self) -> &BTreeSet<Role> {
        self.roles.current()
    }

    pub(crate) fn is_suppressed(&self) -> bool {
        self.suppressed == *self.roles()
    }

    /// Adds or removes a capability. The next [`update`](Self::update) tells the master.
    pub(crate) fn set_capability(&mut self, info: &mut FrameworkInfo, capability: FrameworkCapability, is_wanted: bool) {
        self.must_update |=
            if is_wanted { info.capabilities.insert(capability) } else { info.capabilities.remove(&capability) };
    }

    /// Call it with every event. `now` is the time of the node's monotonic clock.
    pub fn on_event(&mut self, event: &Event, now: Duration) {
        self.roles.on_event(event, now);
        self.must_revive |= matches!(event, Event::Subscribed { .. });
    }

    /// The calls that bring the master up to date with the work. A revival comes last.
    ///
    /// Call it after each event and change, and once a second while a used role is missing from [`roles`](Self::roles).
    pub fn update(&mut self, work: Work, now: Duration) -> Vec<RoleChange> {
        self.last_used.extend(work.used.into_iter().map(|role| (role, now)));
        self.last_used.retain(|_, used| now < *used + ROLE_RETENTION);
        let has_new_roles = self.roles.next_update(&self.last_used.keys().cloned().collect_set(), now).is_some();
        let has_changed = take(&mut self.must_update) || has_new_roles;
        let roles = self.roles.current();
        let (busy, idle): (BTreeSet<Role>, BTreeSet<Role>) =
            roles.iter().cloned().partition(|role| work.waiting.contains(role));

        let mut calls = Vec::new();
        if has_changed {
            calls.push(RoleChange::Update { roles: roles.clone(), suppressed: idle.clone() });
        } else if !idle.is_subset(&self.suppressed) {
            calls.push(RoleChange::Suppress(idle.difference(&self.suppressed).cloned().collect()));
        }
        let revives_all = take(&mut self.must_revive) || has_changed;
        let revived: Vec<Role> = busy
            .into_iter()
            .filter(|role| revives_all || work.new.contains(role) || self.suppressed.contains(role))
            .collect();
        if !revived.is_empty() {
            calls.push(RoleChange::Revive(revived));
        }
        self.suppressed = idle;
        calls
    }
}

/// Updates the subscription with the library's own queue and tasks, and tells the queue which roles are refused.
pub(crate) fn update_roles(subscription: &mut Subscription, step: &mut Step, now: Duration) -> Vec<RoleChange> {
    let waiting: BTreeSet<Role> = step.queue.roles.keys().cloned().collect_set();
    let used = waiting.iter().chain(step.tasks.roles()).cloned().collect_set();
    let calls = subscription.update(Work { used, waiting, new: step.queue.take_revived() }, now);
    let refusal = |(role, why): (&Role, &str)| (role.clone(), format!("the master refuses the role {role}: {why}"));
    step.queue.refused = subscription.roles.refused().map(refusal).collect_map();
    calls
}
