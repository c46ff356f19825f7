//! Watchers of members, names and groups.
//!
//! Updates for a full mailbox are coalesced, so the backlog is bounded by the size of the state.

use std::collections::{BTreeMap, BTreeSet};

use libprocess_wire::{Address, AskError, Name};

use super::Member;
use crate::runtime::collections::LookupMap;

/// The subject of a watch.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Topic {
    Members,
    Name(Name),
    Group(Name),
}

/// A notification for a watcher.
#[derive(Clone, Debug)]
pub(crate) enum Update {
    Member(Member),
    /// The name's current holder.
    Holder(Option<Address>),
    /// The members that joined and left the group.
    Group {
        joined: Vec<Address>,
        left: Vec<Address>,
    },
    /// The watcher lost its name to another actor.
    Lost {
        name: Name,
        to: Address,
    },
}

/// Notifies a watcher. Returns the update if its mailbox is full.
pub(crate) type Tell = Box<dyn Fn(Update) -> Result<(), AskError> + Send>;

/// A watcher's undelivered updates.
#[derive(Default)]
struct Backlog {
    members: BTreeMap<std::net::SocketAddr, Member>,
    holder: Option<Option<Address>>,
    /// True for members that joined, false for those that left.
    group: BTreeMap<Address, bool>,
    lost: Option<(Name, Address)>,
}

impl Backlog {
    fn add(&mut self, update: Update) {
        match update {
            Update::Member(member) => drop(self.members.insert(member.node, member)),
            Update::Holder(holder) => self.holder = Some(holder),
            Update::Group { joined, left } => {
                // An undelivered join and leave of the same actor cancel out.
                for (actor, is_in) in joined.into_iter().map(|a| (a, true)).chain(left.into_iter().map(|a| (a, false))) {
                    match self.group.get(&actor) {
                        Some(before) if *before != is_in => drop(self.group.remove(&actor)),
                        _ => drop(self.group.insert(actor, is_in)),
                    }
                }
            }
            Update::Lost { name, to } => self.lost = Some((name, to)),
        }
    }

    fn first(&self) -> Option<Update> {
        if let Some((name, to)) = &self.lost {
            return Some(Update::Lost { name: name.clone(), to: to.clone() });
        }
        if let Some(holder) = &self.holder {
            return Some(Update::Holder(holder.clone()));
        }
        if let Some(member) = self.members.values().next() {
            return Some(Update::Member(member.clone()));
        }
        let of = |wanted: bool| self.group.iter().filter(|(_, is_in)| **is_in == wanted).map(|(a, _)| a.clone()).collect();
        (!self.group.is_empty()).then(|| Update::Group { joined: of(true), left: of(false) })
    }

    fn told(&mut self, update: &Update) {
        match update {
            Update::Member(member) => drop(self.members.remove(&member.node)),
            Update::Holder(_) => self.holder = None,
            Update::Group { .. } => self.group.clear(),
            Update::Lost { .. } => self.lost = None,
        }
    }
}

struct Watch {
    topic: Option<Topic>,
    tell: Tell,
    untold: Backlog,
}

/// All watchers of a node.
#[derive(Default)]
pub(crate) struct Watches {
    by_number: LookupMap<u64, Watch>,
    by_topic: LookupMap<Topic, BTreeSet<u64>>,
    /// Watchers whose mailboxes were full.
    late: BTreeSet<u64>,
    last: u64,
}

impl Watches {
    /// Adds a watcher. Without a topic, it gets only updates addressed to it.
    pub(crate) fn add(&mut self, topic: Option<Topic>, tell: Tell) -> u64 {
        self.last += 1;
        if let Some(topic) = &topic {
            self.by_topic.entry(topic.clone()).or_default().insert(self.last);
        }
        self.by_number.insert(self.last, Watch { topic, tell, untold: Backlog::default() });
        self.last
    }

    pub(crate) fn remove(&mut self, number: u64) {
        self.late.remove(&number);
        let Some(watch) = self.by_number.remove(&number) else { return };
        if let Some(topic) = &watch.topic
            && let Some(numbers) = self.by_topic.get_mut(topic)
        {
            numbers.remove(&number);
            if numbers.is_empty() {
                self.by_topic.remove(topic);
            }
        }
    }

    /// Notifies all watchers of a topic.
    pub(crate) fn publish(&mut self, topic: &Topic, update: &Update) {
        let numbers: Vec<u64> = self.by_topic.get(topic).into_iter().flatten().copied().collect();
        for number in numbers {
            self.tell(number, update.clone());
        }
    }

    /// Notifies one watcher, after its backlog.
    pub(crate) fn tell(&mut self, number: u64, update: Update) {
        let Some(watch) = self.by_number.get_mut(&number) else { return };
        watch.untold.add(update);
        self.go_on(number);
    }

    fn go_on(&mut self, number: u64) {
        let Some(watch) = self.by_number.get_mut(&number) else { return };
        while let Some(update) = watch.untold.first() {
            match (watch.tell)(update.clone()) {
                Ok(()) => watch.untold.told(&update),
                Err(AskError::Full) => {
                    self.late.insert(number);
                    return;
                }
                // The watcher has exited. Its exit notice will remove the watch.
                Err(_) => watch.untold = Backlog::default(),
            }
        }
        self.late.remove(&number);
    }

    /// Retries the watchers whose mailboxes were full.
    pub(crate) fn retry(&mut self) {
        for number in self.late.clone() {
            self.go_on(number);
        }
    }

    pub(crate) fn any_late(&self) -> bool {
        !self.late.is_empty()
    }
}
