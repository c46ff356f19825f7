//! The control loop: reads YARN's nodes, then its applications, and runs the policies.
//!
//! A round starts only when the previous one's changes of capacity have been answered. So a node's report is never older than
//! a change that this leader made.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    time::Duration,
};

use mesos_framework::{
    fetch::{Fetch, Fetched},
    prelude::*,
    replicas::index_of,
};

use crate::{
    Myriad,
    scheduler::run_of,
    size::Size,
    yarn::{self, Application, NodeReport},
};

/// A NodeManager that hangs would otherwise keep its resources for good.
const UNLISTED_TIMEOUT: Duration = mins(5);

// The keys of requests. One about a node is followed by `/` and the id of its task.
const NODES: &str = "nodes";
const APPLICATIONS: &str = "applications";
const RESIZE: &str = "resize";
const IDENTIFY: &str = "identify";
const USAGE: &str = "usage";
/// Like [`USAGE`], for a node that can get no further container.
pub(crate) const FINAL_USAGE: &str = "final-usage";

#[derive(Default)]
pub(crate) struct Poll {
    /// The keys of this round's unanswered requests to the ResourceManager.
    unanswered: BTreeSet<String>,
    /// This round's nodes, until its applications arrive.
    nodes: Vec<NodeReport>,
    pub(crate) applications: usize,
    pub(crate) pending_containers: u64,
    /// Why the last round failed.
    pub(crate) error: Option<String>,
}

impl Poll {
    fn send(&mut self, key: String, fetch: Fetch, step: &mut Step) {
        step.fetch(&key, fetch);
        self.unanswered.insert(key);
    }

    pub(crate) fn send_resize(&mut self, task: &TaskId, fetch: Fetch, step: &mut Step) {
        self.send(format!("{RESIZE}/{task}"), fetch, step);
    }
}

impl Myriad {
    pub(crate) fn start_poll(&mut self, step: &mut Step) {
        if self.flags.resource_manager.is_none() {
            return;
        }
        if self.poll.unanswered.is_empty() {
            self.poll.send(NODES.to_owned(), yarn::list_nodes(&self.flags), step);
        }
        for (index, _) in self.nodes.iter().filter(|(_, node)| node.yarn_id.is_none()) {
            if let Some(run) = run_of(&self.replicas, *index).filter(|run| run.is_running) {
                step.fetch(format!("{IDENTIFY}/{}", run.task), yarn::node_info(&self.flags, &run.site));
            }
        }
    }

    pub(crate) fn on_response(&mut self, key: &str, result: Result<Fetched, String>, step: &mut Step) {
        self.poll.unanswered.remove(key);
        if let Some((kind, task)) = key.split_once('/') {
            if let Some(task) = TaskId::new(task).ok().and_then(|id| step.task(&id).cloned()) {
                self.on_node_response(kind, &task, result, step);
            }
        } else if let Err(why) = self.on_list(key, result, step) {
            let error = format!("cannot read the ResourceManager's {key}: {why}; check that it runs at --resource_manager");
            if self.poll.error.is_none() {
                tracing::warn!("{error}");
            }
            self.poll.error = Some(error);
            self.want_placeholders(&[], step);
        }
    }

    fn on_list(&mut self, key: &str, result: Result<Fetched, String>, step: &mut Step) -> Result<(), String> {
        if key == NODES {
            // In this order, a container that is allocated in between is missed for one round, and never counted twice.
            self.poll.nodes = yarn::read_list(result, "node")?;
            self.poll.send(APPLICATIONS.to_owned(), yarn::list_applications(&self.flags), step);
            return Ok(());
        }
        let applications: Vec<Application> = yarn::read_list(result, "app")?;
        let mut pending = BTreeMap::<Size, u32>::new();
        for (size, count) in applications.iter().flat_map(Application::pending) {
            let total = pending.entry(size).or_default();
            *total = total.saturating_add(count);
        }
        self.poll.error = None;
        self.poll.applications = applications.len();
        self.poll.pending_containers = pending.values().copied().map(u64::from).sum();
        self.observe(&applications, step);

        let unmet = self.adjust_capacity(pending, step);
        self.scale(&unmet, step);
        self.restart_outdated();
        self.advance(step);
        self.want_placeholders(&unmet, step);
        self.finish_decommissions(step);
        Ok(())
    }

    /// Assigns the round's reports to the nodes. NodeManagers that Myriad did not start are left alone.
    fn observe(&mut self, applications: &[Application], step: &mut Step) {
        let reports = take(&mut self.poll.nodes).into_iter().map(|report| (report.id.clone(), report));
        let mut reports = BTreeMap::from_iter(reports);
        let mut masters = BTreeMap::<&str, usize>::new();
        for application in applications {
            *masters.entry(&application.master_node_id).or_default() += 1;
        }
        for (index, node) in &mut self.nodes {
            let (Some(id), Some(run)) = (&node.yarn_id, run_of(&self.replicas, *index)) else { continue };
            let observed = &mut node.observed;
            observed.application_masters = masters.get(id.as_str()).copied().unwrap_or(0);
            observed.report = reports.remove(id);
            let Some(report) = &observed.report else {
                if step.now() >= *observed.unlisted_since.get_or_insert(step.now()) + UNLISTED_TIMEOUT && !run.is_stopping {
                    tracing::warn!("restarting {}, which the ResourceManager does not list", run.task);
                    self.replicas.restart(*index, step);
                }
                continue;
            };
            observed.unlisted_since = None;
            if report.num_containers > 0 {
                observed.is_unused = false;
            } else if applications.is_empty() {
                observed.is_unused = true;
            } else if !observed.is_unused && !run.is_stopping {
                step.fetch(format!("{USAGE}/{}", run.task), yarn::node_applications(&self.flags, &run.site));
            }
            if !run.is_up()
                && !run.is_stopping
                && let Some(task) = step.task(&run.task).cloned()
            {
                self.replicas.approve(&task, step);
            }
        }
    }

    fn on_node_response(&mut self, kind: &str, task: &Task, result: Result<Fetched, String>, step: &mut Step) {
        let Some(index) = index_of(&task.owner) else { return };
        let Some(node) = self.nodes.get_mut(&index) else { return };
        node.observed.error = match kind {
            RESIZE => yarn::read(result).err().map(|why| format!("the ResourceManager does not resize it: {why}")),
            IDENTIFY => match yarn::read_node_id(result) {
                Ok(id) => {
                    node.yarn_id = Some(id);
                    node.save(index, step);
                    // From now on it may get containers, so a kill only begins its decommissioning.
                    step.hold_kill(&task.id);
                    None
                }
                Err(why) => Some(format!("waiting for its web port: {why}")),
            },
            _ => match yarn::read_list::<Application>(result, "app") {
                Ok(applications) => {
                    // A NodeManager lists a finished application for as long as it keeps the logs.
                    node.observed.is_unused = applications.iter().all(|application| application.state == "FINISHED");
                    if kind == FINAL_USAGE && node.observed.is_unused {
                        step.release_kill(&task.id);
                    }
                    None
                }
                Err(why) => Some(format!("cannot list its applications: {why}")),
            },
        };
    }
}
