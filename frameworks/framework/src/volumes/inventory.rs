//! The master's list of a framework's reservations. Unlike offers, it has those that tasks use.
//!
//! After a restore, the stored state may lack tasks and volumes. So a framework reads this list before it kills a task that it
//! does not know, and before it creates a volume.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use libprocess::{
    Exit, Node,
    time::{millis, secs},
    wire::address::escape,
};
use mesos_protocol::{
    agent::Domain,
    attributes::Attributes,
    ids::{AgentId, FrameworkId, OfferId, TaskId},
    offer::Offer,
    resources::{Resource, Resources},
};
use serde::Deserialize;

use super::{LabelKeys, Unknown};

/// The master visits all agents for a read, so requests that follow each other closely share one.
const MIN_INTERVAL: Duration = millis(500);
const READ_TIMEOUT: Duration = secs(15);

#[derive(Deserialize)]
struct Page {
    agents: Vec<Agent>,
    next: Option<String>,
    awaits_agents: bool,
}

#[derive(Deserialize)]
struct Agent {
    id: AgentId,
    hostname: String,
    address: SocketAddr,
    attributes: Attributes,
    domain: Option<Domain>,
    resources: Resources,
    tasks: BTreeMap<String, Vec<TaskId>>,
}

/// The result of one read.
#[derive(Debug, Default)]
pub struct Listing {
    /// All reservations, whether or not they have an owner.
    pub reservations: Vec<Unknown>,
    /// The master was just restored, and agents are still returning.
    pub is_partial: bool,
}

impl Listing {
    /// Reads the reservations that have these labels. A master of an earlier release lists none.
    pub async fn read(node: &Node, keys: LabelKeys, framework: &FrameworkId) -> Result<Listing, Exit> {
        let path = format!("/master/reservations?label={}&framework_id={}", keys.owner, escape(framework.as_str()));
        let mut listing = Listing::default();
        let mut next = Some(String::new());
        while let Some(after) = next {
            let path = format!("{path}&after={}", escape(&after));
            let Some(page) = mesos_driver::internal::read_master_if_served::<Page>(node, &path, READ_TIMEOUT).await? else {
                break;
            };
            for agent in page.agents {
                listing.add(agent, keys, framework, node.clock().since_epoch());
            }
            listing.is_partial |= page.awaits_agents;
            next = page.next;
        }
        Ok(listing)
    }

    fn add(&mut self, mut agent: Agent, keys: LabelKeys, framework: &FrameworkId, now: Duration) {
        for (owner, mut reserved) in keys.offered(&agent.resources) {
            let Some(role) = reserved.resources.iter().find_map(Resource::reserved_for).cloned() else { continue };
            reserved.resources.allocate(&role);
            let id = OfferId::new("listed").expect("the id is valid");
            let offer = Offer {
                hostname: agent.hostname.clone(),
                address: Some(agent.address.to_string()),
                attributes: agent.attributes.clone(),
                domain: agent.domain.clone(),
                role,
                ..Offer::of(id, framework.clone(), agent.id.clone(), reserved.resources.clone())
            };
            let tasks = agent.tasks.remove(&owner).unwrap_or_default();
            self.reservations.push(Unknown { reserved, offer, seen: now, tasks });
        }
    }
}

/// Stands for a read that starts after the ticket was issued.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(u64);

/// Decides when to read, and holds the unknown tasks that wait for a read. It does no I/O.
#[derive(Debug, Default)]
pub struct Inventory {
    requested: Ticket,
    started: Ticket,
    /// The last read that was neither partial nor failed.
    completed: Ticket,
    is_reading: bool,
    next_start: Duration,
    unknown_tasks: BTreeMap<TaskId, Ticket>,
}

impl Inventory {
    /// Asks for a new read.
    pub fn request(&mut self) -> Ticket {
        self.requested = Ticket(self.started.0 + 1);
        self.requested
    }

    /// Whether the read for this ticket, or a later one, is complete.
    pub fn is_complete(&self, ticket: Ticket) -> bool {
        self.completed >= ticket
    }

    /// Asks for a read from the new master, which reports the unknown tasks again.
    pub fn on_subscribed(&mut self) -> Ticket {
        self.unknown_tasks.clear();
        self.request()
    }

    /// Notes a running task that the framework does not know. [`finish`](Self::finish) returns it.
    pub fn note_unknown_task(&mut self, task: &TaskId) {
        if !self.unknown_tasks.contains_key(task) {
            let ticket = self.request();
            self.unknown_tasks.insert(task.clone(), ticket);
        }
    }

    /// When the next read is due, if one is wanted and none is in progress.
    pub fn next_start(&self) -> Option<Duration> {
        (!self.is_reading && !self.is_complete(self.requested)).then_some(self.next_start)
    }

    /// Returns whether to read now. If so, call [`finish`](Self::finish) afterwards.
    pub fn start(&mut self, now: Duration) -> bool {
        // The wall clock may have been set back.
        let is_due = self.next_start().is_some_and(|time| time <= now || time > now + MIN_INTERVAL);
        if is_due {
            self.started.0 += 1;
            self.is_reading = true;
        }
        is_due
    }

    /// Ends a read. One that is not complete is repeated. Returns the unknown tasks that were noted before it started.
    pub fn finish(&mut self, is_complete: bool, now: Duration) -> Vec<TaskId> {
        self.is_reading = false;
        self.next_start = now + MIN_INTERVAL;
        if !is_complete {
            return Vec::new();
        }
        self.completed = self.started;
        let completed = self.completed;
        self.unknown_tasks.extract_if(.., |_, ticket| *ticket <= completed).map(|(task, _)| task).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn task_waits_for_a_complete_read_that_starts_later() {
        let mut inventory = Inventory::default();
        let task = TaskId::new("db").unwrap();
        let first = inventory.request();
        assert!(inventory.start(secs(0)));
        inventory.note_unknown_task(&task);
        assert!(!inventory.start(secs(1)));
        assert_eq!(inventory.finish(true, secs(1)), []);
        assert!(inventory.is_complete(first));

        assert!(!inventory.start(secs(1)) && inventory.start(secs(2)));
        assert_eq!(inventory.finish(false, secs(2)), []);
        assert!(inventory.start(secs(3)));
        assert_eq!(inventory.finish(true, secs(3)), [task]);
        assert_eq!(inventory.next_start(), None);
    }
}
