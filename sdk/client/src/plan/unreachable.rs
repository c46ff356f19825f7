//! What a stop or a removal cannot end yet, because its agent is unreachable.
//!
//! A scheduler is done with such a task or volume once it has recorded the change. The task may still run and the data still
//! exists, so the command fails.

use std::collections::{BTreeMap, BTreeSet};

use libprocess::http::Request;
use mesos_protocol::labels::TaskLabel;
use serde::{Deserialize, de::DeserializeOwned};

use crate::{
    failure::Failure,
    remote::{Remote, decoded},
    rest::{Rest, decode},
    table::printable,
};

/// The most rows that a master returns at once.
const PAGE_SIZE: usize = 500;
/// An error lists this many agents, and this many tasks and volumes of each.
const MAX_LISTED: usize = 5;

/// A task or a volume, with the id of its agent.
#[derive(Clone, Debug)]
pub struct OnAgent {
    pub id: String,
    pub agent: String,
}

/// The master's record of an unreachable task.
#[derive(Deserialize)]
pub struct UnreachableTask {
    pub id: String,
    #[serde(rename = "slave_id")]
    agent: String,
    framework_id: String,
    #[serde(default)]
    labels: Vec<Label>,
    #[serde(default)]
    volume_ids: Vec<String>,
}

#[derive(Deserialize)]
struct Label {
    key: String,
    value: Option<String>,
}

impl UnreachableTask {
    pub fn label(&self, label: TaskLabel) -> Option<&str> {
        self.labels.iter().find(|one| one.key == label.key())?.value.as_deref()
    }

    /// The name that its usage is charged to. It is empty without one.
    pub fn workload(&self) -> &str {
        self.label(TaskLabel::Workload).unwrap_or_default()
    }

    /// The library of frameworks starts a task's id with the name of its owner.
    pub fn has_owner(&self, owner: &str) -> bool {
        self.id.split_once('.').is_some_and(|(first, _)| first == owner)
    }

    /// Whether its host has returned with its disk under another agent id, as it does at a new address.
    fn has_volume_elsewhere(&self, volumes: &[OnAgent]) -> bool {
        volumes.iter().any(|volume| volume.agent != self.agent && self.volume_ids.contains(&volume.id))
    }
}

#[derive(Deserialize)]
struct Agent {
    id: String,
    hostname: String,
}

#[derive(Deserialize)]
struct Page<T> {
    rows: Vec<T>,
}

/// Collects the tasks and volumes of a change that are on unreachable agents.
pub struct Unreachable<'a> {
    cluster: &'a Remote,
    /// The host name of each unreachable agent, by its id.
    hosts: BTreeMap<String, String>,
    /// For each of those agents, a phrase for each thing that is left there.
    left: BTreeMap<String, BTreeSet<String>>,
    /// Those that the change destroys, on any agent.
    volumes: Vec<OnAgent>,
}

impl<'a> Unreachable<'a> {
    pub async fn read(cluster: &'a Remote) -> Result<Unreachable<'a>, Failure> {
        cluster.require_leader().await?;
        let agents: Vec<Agent> = unreachable_rows(cluster, "agents").await?;
        let hosts = agents.into_iter().map(|agent| (agent.id, agent.hostname)).collect();
        Ok(Unreachable { cluster, hosts, left: BTreeMap::new(), volumes: Vec::new() })
    }

    /// The host name of an agent that is unreachable.
    pub fn host(&self, agent: &str) -> Option<&str> {
        self.hosts.get(agent).map(String::as_str)
    }

    /// For the tasks that the scheduler had before the change. A new leading master does not know them.
    pub fn add_tasks(&mut self, tasks: &[OnAgent]) {
        for task in tasks {
            self.add(&task.agent, format!("the task {} may still run", task.id));
        }
    }

    pub fn add_volumes(&mut self, volumes: &[OnAgent]) {
        for volume in volumes {
            self.add(&volume.agent, format!("the volume {} still has its data", volume.id));
        }
        self.volumes.extend_from_slice(volumes);
    }

    /// Adds the tasks that the master lists, since a scheduler forgets one that it has replaced. Without a `scheduler`, those
    /// of all frameworks count. Add the volumes first: they show which agent ids are former ones of a host that is back.
    pub async fn search(
        &mut self,
        scheduler: Option<&Rest>,
        is_meant: impl Fn(&UnreachableTask) -> bool,
    ) -> Result<(), Failure> {
        if self.hosts.is_empty() {
            return Ok(());
        }
        let mut tasks: Vec<UnreachableTask> = unreachable_rows(self.cluster, "tasks").await?;
        tasks.retain(is_meant);
        if let Some(scheduler) = scheduler
            && !tasks.is_empty()
            && let Some(framework) = framework_id(scheduler).await
        {
            tasks.retain(|task| task.framework_id == framework);
        }
        self.forget_former_ids(&tasks).await?;
        self.add_tasks(&Vec::from_iter(tasks.into_iter().map(|task| OnAgent { id: task.id, agent: task.agent })));
        Ok(())
    }

    async fn forget_former_ids(&mut self, tasks: &[UnreachableTask]) -> Result<(), Failure> {
        if tasks.iter().all(|task| task.volume_ids.is_empty()) {
            return Ok(());
        }
        let mut volumes = self.volumes.clone();
        for agent in self.cluster.agents().await?.registered {
            let reserved = agent.reserved();
            let present = reserved.iter().filter_map(|resource| resource.disk()?.persistence.as_ref());
            volumes.extend(present.map(|volume| OnAgent { id: volume.id.clone(), agent: agent.id.clone() }));
        }
        for task in tasks.iter().filter(|task| task.has_volume_elsewhere(&volumes)) {
            self.hosts.remove(&task.agent);
            self.left.remove(&task.agent);
        }
        Ok(())
    }

    fn add(&mut self, agent: &str, phrase: String) {
        if self.hosts.contains_key(agent) {
            self.left.entry(agent.to_owned()).or_default().insert(phrase);
        }
    }

    /// Fails with what is left, and with the way out.
    pub fn require_none(&self) -> Result<(), Failure> {
        if self.left.is_empty() {
            return Ok(());
        }
        let mut lines = vec!["the change is recorded, but not complete:".to_owned()];
        for (agent, phrases) in self.left.iter().take(MAX_LISTED) {
            lines.push(format!("  {} is unreachable, and there", self.hosts[agent]));
            lines.extend(phrases.iter().take(MAX_LISTED).map(|phrase| format!("    {phrase}")));
            if phrases.len() > MAX_LISTED {
                lines.push(format!("    and {} more", phrases.len() - MAX_LISTED));
            }
            lines.push(format!("  If that host is gone for good, run `mesos drain mark-gone {agent}`."));
        }
        if self.left.len() > MAX_LISTED {
            lines.push(format!("  and {} more agents", self.left.len() - MAX_LISTED));
        }
        lines.push("The scheduler completes the change when an agent returns.".to_owned());
        Err(Failure::new(Vec::from_iter(lines.iter().map(|line| printable(line))).join("\n")))
    }
}

/// Fails if such a task of this scheduler is on an unreachable agent. `known` are those that it had before the change.
pub async fn require_no_tasks(
    scheduler: &Rest,
    known: &[OnAgent],
    is_meant: impl Fn(&UnreachableTask) -> bool,
) -> Result<(), Failure> {
    if !scheduler.knows_masters {
        return Ok(());
    }
    let mut unreachable = Unreachable::read(&scheduler.cluster).await?;
    unreachable.add_tasks(known);
    unreachable.search(Some(scheduler), is_meant).await?;
    unreachable.require_none()
}

/// There are none for a caller who may not list them.
async fn unreachable_rows<T: DeserializeOwned>(cluster: &Remote, kind: &str) -> Result<Vec<T>, Failure> {
    let mut rows = Vec::new();
    loop {
        let path = format!("/master/ui/{kind}?state=unreachable&limit={PAGE_SIZE}&offset={}", rows.len());
        let Some(response) = cluster.get_if_allowed(&path).await? else { return Ok(rows) };
        let page: Page<T> = decoded(cluster.master, &path, &response)?;
        let is_last = page.rows.len() < PAGE_SIZE;
        rows.extend(page.rows);
        if is_last {
            return Ok(rows);
        }
    }
}

async fn framework_id(scheduler: &Rest) -> Option<String> {
    #[derive(Deserialize)]
    struct Overview {
        id: Option<String>,
    }

    // The name of no owner keeps the framework's tasks out of the reply.
    let response = scheduler.send(Request::get("/framework?owner=-")).await.ok()?;
    decode::<Overview>(&response).ok()?.id
}
