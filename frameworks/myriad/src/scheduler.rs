//! Myriad's state, and the library's callbacks.

use std::collections::BTreeMap;

use mesos_framework::{
    fetch::Fetched,
    offers::TaskGroup,
    prelude::*,
    replicas::{Policy, Replicas, Run, Target, group_of, index_of},
    workloads::{Change, WorkloadView},
};
use serde_json::{Value, json};

use crate::{
    PORT, api,
    capacity::Growth,
    config::Config,
    launch,
    model::{GROUP, MAX_NODES, NODE_PREFIX, Node, Observed, Placeholder},
    poll::Poll,
    scaling::Scaling,
    views,
};

const TICK: &str = "tick";

/// The scheduler for the NodeManagers of one YARN cluster.
pub struct Myriad {
    pub(crate) flags: Config,
    /// See [`launch::digest`].
    pub(crate) digest: String,
    /// By the index of their replicas.
    pub(crate) nodes: BTreeMap<u32, Node>,
    pub(crate) replicas: Replicas,
    pub(crate) poll: Poll,
    pub(crate) growth: Growth,
    pub(crate) scaling: Scaling,
}

/// A node's active task.
pub(crate) fn run_of(replicas: &Replicas, index: u32) -> Option<&Run> {
    replicas.all().get(&index)?.run.as_ref()
}

impl Framework for Myriad {
    type Config = Config;
    const DESCRIPTOR: Descriptor = Descriptor::new("myriad", "Run Myriad, which lends resources to Hadoop YARN", PORT)
        .routes(api::ROUTES)
        .authorises_requests()
        .orders_writes()
        .runs_replicas()
        .ui("YARN", views::MAIN, views::ASSETS)
        .needs_locally(mesos_framework::LocalNeeds::Ports)
        .without_authors();

    fn prepare(flags: &mut Config) -> Result<(), String> {
        flags.check()
    }

    fn load(flags: &Config, stored: &Snapshot, step: &mut Step) -> Result<Myriad, LoadError> {
        let mut nodes = BTreeMap::new();
        for (name, node) in stored.models(NODE_PREFIX)? {
            nodes.insert(name.parse().map_err(|error| LoadError::new(format!("{NODE_PREFIX}{name}"), error))?, node);
        }
        step.wake_at(TICK, step.now());
        Ok(Myriad {
            flags: flags.clone(),
            digest: launch::digest(flags, &step.settings().role),
            nodes,
            replicas: Replicas::load(GROUP, stored, step)?,
            poll: Poll::default(),
            growth: Growth::default(),
            scaling: Scaling::default(),
        })
    }

    fn on_request(&mut self, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
        self.serve(call, step)
    }

    /// Every demand is for a task group.
    fn on_placed(&mut self, _placement: &Placement, _step: &mut Step) -> Option<TaskDraft> {
        None
    }

    fn on_placed_group(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskGroup> {
        if let Some(size) = Placeholder::size_of(&placement.owner) {
            let mut tasks = step.tasks_on(&placement.member().agent);
            let manager = tasks.find(|task| group_of(&task.owner) == GROUP && !task.is_killing)?;
            let node = self.nodes.get(&index_of(&manager.owner)?)?;
            return Some(launch::placeholder_group(size, node, &manager.id, placement, &self.flags));
        }
        let index = index_of(&placement.owner)?;
        let node = self.nodes.get_mut(&index)?;
        let task = self.replicas.on_placed(placement, step, |_, _, _, site| {
            Ok((launch::node_task(node, site, &self.flags), self.digest.clone()))
        })?;
        let group = launch::node_group(task, node, placement, &self.flags);
        node.executor_resources = group.executor_resources(placement);
        node.save(index, step);
        Some(group)
    }

    /// The next tick acts on the change, so that an update does not visit every node.
    fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        if Placeholder::size_of(&task.owner).is_some() {
            if outcome == Outcome::Failed && !task.is_killing {
                self.growth.on_failure(status, step);
            }
            return;
        }
        self.replicas.on_task(task, outcome, status, step);
        if !outcome.is_final() {
            return;
        }
        for placeholder in Placeholder::on(&task.agent, step) {
            step.kill(&placeholder.task);
        }
        if let Some(index) = index_of(&task.owner)
            && let Some(node) = self.nodes.get_mut(&index)
        {
            node.yarn_id = None;
            node.observed = Observed::default();
            node.save(index, step);
        }
    }

    fn on_timer(&mut self, key: &str, step: &mut Step) {
        if key != TICK {
            return;
        }
        step.wake_at(TICK, step.now() + self.flags.poll_interval);
        if self.flags.resource_manager.is_none() {
            self.scale(&[], step);
            self.restart_outdated();
        }
        self.advance(step);
        self.expire_decommissions(step);
        self.start_poll(step);
    }

    fn on_fetched(&mut self, key: &str, result: Result<Fetched, String>, step: &mut Step) {
        self.on_response(key, result, step);
    }

    fn change_workload(
        &mut self,
        _id: &str,
        change: Change,
        _call: &Call<'_>,
        _step: &mut Step,
    ) -> Result<String, ApiError> {
        Err(change.refuse("add NodeManagers with `mesos myriad flexup`, and remove them with `mesos myriad flexdown`"))
    }

    fn workloads(&self, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
        crate::workloads::describe(self, call, step)
    }

    fn inspect(&self) -> Value {
        json!({
            "node_managers": self.nodes.len(),
            "containers_pending": self.poll.pending_containers,
            "resource_manager_failing": u8::from(self.poll.error.is_some()),
        })
    }
}

impl Myriad {
    /// Adds copies of a node, as far as [`MAX_NODES`] allows. Returns their indexes.
    pub(crate) fn add_nodes(&mut self, node: &Node, count: u32, step: &mut Step) -> Vec<u32> {
        let free = (0..MAX_NODES).filter(|index| !self.nodes.contains_key(index));
        let added = Vec::from_iter(free.take(count as usize));
        for &index in &added {
            tracing::info!("adding NodeManager {index} of the profile {}", node.profile);
            node.save(index, step);
            self.nodes.insert(index, node.clone());
        }
        added
    }

    /// Marks the NodeManagers that were started with other flags for a restart, unless an application uses them.
    pub(crate) fn restart_outdated(&mut self) {
        let is_in_use = |index: u32| self.nodes.get(&index).is_some_and(Node::is_in_use);
        self.replicas.review(|index, run| run.configuration != self.digest && !is_in_use(index));
    }

    /// Queues the launches and begins the stops that the nodes need.
    pub(crate) fn advance(&mut self, step: &mut Step) {
        let mut policy = Policy::default();
        policy.is_one_per_agent = true;
        policy.surges = false;
        policy.needs_approval = self.flags.resource_manager.is_some();
        // Decommissioning protects the applications, so any number may stop together.
        policy.max_unavailable = Policy::UNLIMITED;
        policy.batch = MAX_NODES;

        // Each node has its own size and constraints, so its index is also its version.
        let versions = |index: u32| self.nodes.get(&index).filter(|node| !node.is_leaving).map(|_| u64::from(index));
        let absent = Node::default();
        let demand = |version: u64| launch::node_demand(self.nodes.get(&(version as u32)).unwrap_or(&absent), &self.flags);
        let count = self.nodes.last_key_value().map_or(0, |(index, _)| index + 1);
        let mut target = Target::new(0, count, &policy, &demand);
        target.versions = Some(&versions);
        self.replicas.advance(&target, step);

        for (index, _) in self.nodes.extract_if(.., |index, _| !self.replicas.all().contains_key(index)) {
            step.delete(format!("{NODE_PREFIX}{index}"));
        }
    }
}
