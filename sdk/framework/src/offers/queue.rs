//! The waiting demands, grouped into classes and indexed by share.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    ops::Bound,
    sync::Arc,
    time::Duration,
};

use mesos_protocol::roles::Role;

use super::{Demand, Rank, avoided::Avoided, class::ClassKey};
use crate::tasks::{Tasks, shrink};

/// A rank, and the owner.
type Position = (Rank, String);

pub(crate) struct Queue {
    default_role: Role,
    pub(super) waiting: BTreeMap<String, Waiting>,
    classes: BTreeMap<Arc<ClassKey>, Class>,
    /// For each share, the first demand of each class.
    heads: BTreeMap<String, BTreeSet<Position>>,
    /// The number of demands, and of other interests, in each role.
    pub(super) roles: BTreeMap<Role, usize>,
    /// Roles with new work, which offers that were declined may fit.
    pub(super) to_revive: BTreeSet<Role>,
    /// The owner for which tasks were preempted. It goes first, whatever its share uses, unless it is overtaken.
    pub(super) promoted: Option<String>,
    /// The shares that have lost tasks to that owner.
    pub(super) preempted_shares: BTreeSet<String>,
    /// See [`Step::set_past_use`](crate::Step::set_past_use).
    pub(super) past_use: BTreeMap<String, u64>,
    /// A demand was added or removed since the last matching.
    pub(super) has_changed: bool,
    /// Why the master refuses roles.
    pub(super) refused: BTreeMap<Role, String>,
    pub(super) avoided: Avoided,
}

#[derive(Clone)]
pub(crate) struct Waiting {
    pub(crate) demand: Demand,
    pub(crate) role: Role,
    pub(super) rank: Rank,
    class: Arc<ClassKey>,
}

/// Demands that fit the same offers.
#[derive(Default)]
pub(super) struct Class {
    members: BTreeSet<Position>,
    pub(super) reason: Option<String>,
    pub(super) collection: super::matching::Collection,
    pub(super) hold: Option<super::hold::Hold>,
    pub(super) preempts_again_at: Duration,
}

/// How far a walk in queue order has come in each share.
#[derive(Default)]
pub(super) struct Cursor(BTreeMap<String, Position>);

impl Cursor {
    pub(super) fn pass(&mut self, owner: &str, waiting: &Waiting) {
        self.0.insert(waiting.demand.share.clone(), (waiting.rank, owner.to_owned()));
    }
}

impl Queue {
    pub(crate) fn new(default_role: Role) -> Queue {
        Queue {
            default_role,
            waiting: BTreeMap::new(),
            classes: BTreeMap::new(),
            heads: BTreeMap::new(),
            roles: BTreeMap::new(),
            to_revive: BTreeSet::new(),
            promoted: None,
            preempted_shares: BTreeSet::new(),
            past_use: BTreeMap::new(),
            has_changed: false,
            refused: BTreeMap::new(),
            avoided: Avoided::default(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Waiting)> {
        self.waiting.iter()
    }

    pub(crate) fn count(&self, owner: &str) -> u32 {
        self.waiting.get(owner).map_or(0, |waiting| waiting.demand.count)
    }

    pub(crate) fn reason(&self, owner: &str) -> Option<&str> {
        let waiting = self.waiting.get(owner)?;
        self.refused.get(&waiting.role).or(self.classes[&waiting.class].reason.as_ref()).map(String::as_str)
    }

    pub(super) fn class_mut(&mut self, waiting: &Waiting) -> Option<&mut Class> {
        self.classes.get_mut(&waiting.class)
    }

    pub(crate) fn insert(&mut self, owner: &str, demand: Demand, now: Duration) {
        if demand.count == 0 {
            return self.withdraw(owner);
        }
        let role = demand.role.clone().unwrap_or_else(|| self.default_role.clone());
        let previous = self.waiting.get(owner);
        let since_micros = match (demand.since, previous) {
            (None, Some(previous)) => previous.rank.since_micros,
            (since, _) => since.unwrap_or(now).as_micros() as u64,
        };
        let rank = Rank { negated_priority: -i64::from(demand.priority), since_micros };
        let class = Arc::new(ClassKey::new(&demand, &role));
        let waiting = Waiting { demand, role, rank, class };

        if let Some(same) = self.waiting.get_mut(owner).filter(|old| old.class == waiting.class && old.rank == rank) {
            *same = waiting;
            return;
        }
        self.withdraw(owner);
        // If the class exists, the declined offers did not fit it.
        if !self.classes.contains_key(&waiting.class) {
            self.to_revive.insert(waiting.role.clone());
        }
        self.add_interest(&waiting.role);
        self.change_class(&waiting, |members| _ = members.insert((rank, owner.to_owned())));
        self.waiting.insert(owner.to_owned(), waiting);
    }

    pub(crate) fn withdraw(&mut self, owner: &str) {
        let Some((owner, waiting)) = self.waiting.remove_entry(owner) else { return };
        self.promoted.take_if(|promoted| *promoted == owner);
        self.remove_interest(&waiting.role);
        self.change_class(&waiting, |members| _ = members.remove(&(waiting.rank, owner)));
    }

    /// Keeps offers for a role coming.
    pub(crate) fn add_interest(&mut self, role: &Role) {
        *self.roles.entry(role.clone()).or_default() += 1;
    }

    pub(crate) fn remove_interest(&mut self, role: &Role) {
        shrink(&mut self.roles, role, |count| *count -= 1);
    }

    pub(crate) fn revive(&mut self, role: &Role) {
        self.to_revive.insert(role.clone());
    }

    /// Takes the tasks that were placed off an owner's demand.
    pub(super) fn satisfy(&mut self, owner: &str) {
        let Some(waiting) = self.waiting.get_mut(owner) else { return };
        self.promoted.take_if(|promoted| promoted == owner);
        if let Some(class) = self.classes.get_mut(&waiting.class) {
            class.reason = None;
            class.hold = None;
            class.collection = Default::default();
        }
        if waiting.demand.count > waiting.demand.unit() {
            waiting.demand.count -= 1;
        } else {
            self.withdraw(owner);
        }
    }

    /// The first head of a class that the cursor has not passed.
    pub(super) fn next(&self, cursor: &Cursor, tasks: &Tasks) -> Option<String> {
        self.next_where(cursor, tasks, |_| true)
    }

    /// Like [`next`](Self::next), among the shares whose next owner is eligible.
    pub(super) fn next_where(&self, cursor: &Cursor, tasks: &Tasks, is_eligible: impl Fn(&str) -> bool) -> Option<String> {
        let candidates = self.heads.iter().filter_map(|(share, heads)| {
            let start = cursor.0.get(share).map_or(Bound::Unbounded, Bound::Excluded);
            Some((self.total_use(share, tasks), heads.range((start, Bound::Unbounded)).next()?))
        });
        candidates.filter(|(_, (_, owner))| is_eligible(owner)).min().map(|(_, (_, owner))| owner.clone())
    }

    pub(super) fn take_revived(&mut self) -> BTreeSet<Role> {
        take(&mut self.to_revive)
    }

    fn change_class(&mut self, waiting: &Waiting, change: impl FnOnce(&mut BTreeSet<Position>)) {
        let members = &mut self.classes.entry(waiting.class.clone()).or_default().members;
        let heads = self.heads.entry(waiting.demand.share.clone()).or_default();
        if let Some(head) = members.first() {
            heads.remove(head);
        }
        change(members);
        heads.extend(members.first().cloned());
        if members.is_empty() {
            self.classes.remove(&waiting.class);
        }
        if heads.is_empty() {
            self.heads.remove(&waiting.demand.share);
        }
        self.has_changed = true;
    }
}
