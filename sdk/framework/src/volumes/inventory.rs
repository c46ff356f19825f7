//! The master's list of a framework's reservations. Unlike offers, it has those that tasks use.
//!
//! After a restore, the stored state may lack tasks and volumes. So a framework reads this list before it kills a task that it
//! does not know, and before it creates a volume. Masters that were restored lately also list all of the framework's tasks.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use libprocess::{
    Exit, Node,
    time::{millis, secs},
    wire::address::escape,
};
use mesos_protocol::{
    agent::Domain,
    attributes::Attributes,
    checks::CheckStatus,
    container::DiscoveryInfo,
    ids::{AgentId, FrameworkId, OfferId, TaskId},
    offer::Offer,
    resources::{Resource, Resources},
    roles::Role,
    status::{Source, TaskState, TaskStatus},
};
use serde::{Deserialize, Serialize};

use super::{LabelKeys, Unknown};

/// The master visits all agents for a read, so requests that follow each other closely share one.
const MIN_INTERVAL: Duration = millis(500);
const READ_TIMEOUT: Duration = secs(15);
/// The interval between reads while a load balancer waits for agents.
const AGENT_POLL_INTERVAL: Duration = secs(3);
/// For this long after a restore, load balancers keep the tasks of the agents that have not returned.
const KEEP_PERIOD: Duration = Duration::from_hours(24);

#[derive(Deserialize)]
struct Page {
    agents: Vec<Agent>,
    next: Option<String>,
    awaits_agents: bool,
    #[serde(default)]
    is_restored: bool,
    restored_at: Option<Duration>,
    #[serde(default)]
    gone_agents: Vec<AgentId>,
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
    #[serde(default)]
    active_tasks: Vec<ListedTask>,
}

#[derive(Deserialize)]
struct ListedTask {
    id: TaskId,
    name: String,
    state: TaskState,
    resources: Resources,
    discovery: Option<DiscoveryInfo>,
    started: Option<Duration>,
    healthy: Option<bool>,
    check_status: Option<CheckStatus>,
}

/// A task as restored masters list it.
#[derive(Clone, Debug)]
pub struct ActiveTask {
    /// The name that its framework gave it.
    pub name: String,
    /// Its state, and the last results of its checks.
    pub status: TaskStatus,
    /// The time of its first status that the master has, since the Unix epoch.
    pub started: Option<Duration>,
    /// Describes its agent, its role and its resources.
    pub offer: Offer,
    /// The id of the reservation that it runs on.
    pub reservation: Option<String>,
    /// Has its version and ports.
    pub discovery: Option<DiscoveryInfo>,
}

impl ActiveTask {
    /// The version in its discovery information.
    pub fn version(&self) -> Option<&str> {
        self.discovery.as_ref()?.version.as_deref()
    }

    /// The number of the port with this name in its discovery information.
    pub fn port(&self, name: &str) -> Option<u16> {
        let port = self.discovery.as_ref()?.ports.iter().find(|port| port.name.as_deref() == Some(name))?;
        Some(port.number)
    }
}

impl Agent {
    fn offer(&self, framework: &FrameworkId, role: Role, resources: Resources) -> Offer {
        let id = OfferId::new("listed").expect("the id is valid");
        Offer {
            hostname: self.hostname.clone(),
            address: Some(self.address.to_string()),
            attributes: self.attributes.clone(),
            domain: self.domain.clone(),
            role,
            ..Offer::of(id, framework.clone(), self.id.clone(), resources)
        }
    }
}

/// What has returned to restored masters. A load balancer gets it as the member `restore` of its list of apps.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Restore {
    /// When the masters were restored, since the Unix epoch.
    time: Duration,
    /// The names and IP addresses of the registered agents.
    hosts: BTreeSet<String>,
    /// The framework's tasks on those.
    tasks: Vec<TaskId>,
    /// The agents that have been marked gone since.
    gone: Vec<AgentId>,
}

impl Restore {
    fn add(&mut self, agent: &Agent) {
        self.hosts.extend([agent.hostname.clone(), agent.address.ip().to_string()]);
        self.tasks.extend(agent.active_tasks.iter().map(|task| task.id.clone()));
    }
}

/// The result of one read.
#[derive(Debug, Default)]
pub struct Listing {
    /// All reservations, whether or not they have an owner.
    pub reservations: Vec<Unknown>,
    /// The master was just restored, and agents are still returning.
    pub is_partial: bool,
    /// The masters were restored lately.
    pub is_restored: bool,
    /// If so, all of the framework's tasks, unless the list is partial.
    pub tasks: Vec<ActiveTask>,
    restore: Option<Restore>,
}

impl Listing {
    /// Reads the reservations that have these labels. A master of an earlier release lists none.
    pub async fn read(node: &Node, keys: LabelKeys, framework: &FrameworkId) -> Result<Listing, Exit> {
        let path = format!("/master/reservations?label={}&framework_id={}", keys.owner, escape(framework.as_str()));
        let mut listing = Listing::default();
        let mut next = Some(String::new());
        while let Some(after) = next {
            let path = format!("{path}&after={}", escape(&after));
            let Some(page) = mesos_driver::read_master_if_served::<Page>(node, &path, READ_TIMEOUT).await? else {
                break;
            };
            if let Some(time) = page.restored_at {
                let restore = listing.restore.get_or_insert_default();
                restore.time = time;
                restore.gone.extend(page.gone_agents);
            }
            for agent in page.agents {
                listing.add(agent, keys, framework, node.clock().since_epoch());
            }
            listing.is_partial |= page.awaits_agents;
            listing.is_restored |= page.is_restored;
            next = page.next;
        }
        // A load balancer still has its list from before the restore, so no task may be chosen over another yet.
        if listing.is_partial {
            listing.tasks.clear();
        }
        Ok(listing)
    }

    fn add(&mut self, mut agent: Agent, keys: LabelKeys, framework: &FrameworkId, now: Duration) {
        if let Some(restore) = &mut self.restore {
            restore.add(&agent);
        }
        for (owner, mut reserved) in keys.offered(&agent.resources) {
            let Some(role) = reserved.resources.iter().find_map(Resource::reserved_for).cloned() else { continue };
            reserved.resources.allocate(&role);
            let offer = agent.offer(framework, role, reserved.resources.clone());
            let tasks = agent.tasks.remove(&owner).unwrap_or_default();
            self.reservations.push(Unknown { reserved, offer, seen: now, tasks });
        }
        for task in std::mem::take(&mut agent.active_tasks) {
            let Some(role) = task.resources.iter().find_map(Resource::allocated_to).cloned() else { continue };
            let mut status = TaskStatus::new(task.id, task.state, Source::Master);
            status.agent_id = Some(agent.id.clone());
            status.healthy = task.healthy;
            status.check_status = task.check_status;
            self.tasks.push(ActiveTask {
                name: task.name,
                started: task.started,
                status,
                reservation: keys.offered(&task.resources).into_keys().next(),
                offer: agent.offer(framework, role, task.resources),
                discovery: task.discovery,
            });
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
    /// The last read came from masters that were restored lately.
    is_restored: bool,
    /// The read that would show the tasks that a restore has left unrecorded, until it has ended.
    search: Option<Ticket>,
    has_searched: bool,
    /// From the last complete read.
    restore: Option<Restore>,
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

    /// Whether the framework should launch nothing yet, because a restore may have left tasks unrecorded.
    pub fn is_searching_tasks(&self) -> bool {
        self.search.is_some() || !self.has_searched
    }

    /// Whether this leader has compared its recorded tasks with the master's. Until then, they may be those of a backup.
    pub fn has_searched_tasks(&self) -> bool {
        self.has_searched
    }

    /// What a load balancer needs to know about a recent restore. `now` is the time since the Unix epoch.
    pub fn recent_restore(&self, now: Duration) -> Option<&Restore> {
        self.restore.as_ref().filter(|restore| now < restore.time + KEEP_PERIOD)
    }

    /// A load balancer keeps tasks until their agents return, which only a read shows.
    pub fn on_agents_awaited(&mut self, now: Duration) {
        if self.restore.is_some() && !self.is_reading && now + MIN_INTERVAL >= self.next_start + AGENT_POLL_INTERVAL {
            self.request();
        }
    }

    /// The master does not know a recorded task. After a restore, an unrecorded one may run in its place.
    pub fn on_task_missing(&mut self) {
        if self.is_restored {
            self.search = Some(self.request());
        }
    }

    /// Call it with the result of each read, once the framework has seen its tasks.
    pub fn finish_search(&mut self, listing: Option<&Listing>) {
        self.is_restored = listing.map_or(self.is_restored, |listing| listing.is_restored);
        let is_final = match listing {
            Some(listing) => !listing.is_partial,
            // A read that fails must not hold up the tasks that need no volume, unless there has been a restore.
            None => !self.is_restored,
        };
        if is_final && let Some(listing) = listing {
            self.restore.clone_from(&listing.restore);
        }
        if is_final && self.search.is_some_and(|ticket| ticket <= self.started) {
            self.search = None;
            self.has_searched = true;
        }
    }

    /// Asks for a read from the new master, which reports the unknown tasks again.
    pub fn on_subscribed(&mut self) -> Ticket {
        self.unknown_tasks.clear();
        let ticket = self.request();
        self.search = Some(ticket);
        ticket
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
