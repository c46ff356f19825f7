//! The responses that show Myriad's state, and the section of the web UI that reads them.

use libprocess::{collections::Collect, ui::Asset, ui_assets};
use mesos_framework::{prelude::*, replicas::Run, workloads::State};
use serde_json::{Value, json};

use crate::{
    Myriad,
    capacity::total,
    launch::web_address,
    model::{GROUP, Node, Placeholder},
    scheduler::run_of,
    size::Size,
};

pub(crate) const MAIN: &str = "myriad/main.js";
pub(crate) const ASSETS: &[Asset] = ui_assets!["myriad/cluster.js", "myriad/flex.js", "myriad/main.js"];

/// Myriad's own name for a NodeManager's state, and the shared one.
pub(crate) fn state_of(run: Option<&Run>) -> (&'static str, State) {
    match run {
        None => ("pending", State::Waiting),
        Some(run) if run.is_stopping => ("decommissioning", State::Stopping),
        Some(run) if run.is_up() => ("active", State::Running),
        Some(_) => ("staging", State::Deploying),
    }
}

pub(crate) fn name_of(index: u32) -> String {
    format!("{GROUP}-{index}")
}

fn framework_name(step: &Step) -> &str {
    step.settings().name.as_deref().unwrap_or(Myriad::DESCRIPTOR.name)
}

impl Myriad {
    /// A pending node has no task yet, so it is listed by its name.
    pub(crate) fn state_view(&self) -> Value {
        let tasks = |state: &str| -> Vec<String> {
            let runs = self.nodes.keys().map(|index| (*index, run_of(&self.replicas, *index)));
            let matching = runs.filter(|(_, run)| state_of(*run).0 == state);
            matching.map(|(index, run)| run.map_or_else(|| name_of(index), |run| run.task.to_string())).collect()
        };
        json!({
            "pendingTasks": tasks("pending"),
            "stagingTasks": tasks("staging"),
            "activeTasks": tasks("active"),
            "killableTasks": tasks("decommissioning"),
        })
    }

    /// It leaves out the command, its variables and the URIs, which may hold credentials.
    pub(crate) fn config_view(&self, step: &Step) -> Value {
        let flags = &self.flags;
        let profile = |(name, size): (_, Size)| (name, json!({ "cpu": size.vcores, "mem": size.memory }));
        json!({
            "frameworkName": framework_name(step),
            "frameworkRole": step.settings().role,
            "frameworkUser": step.settings().user,
            "profiles": flags.profiles().into_iter().map(profile).collect_map(),
            "nodemanager": { "cpus": flags.node_cpus, "mem": flags.node_mem, "disk": flags.node_disk },
            "vcoreCpus": flags.vcore_cpus,
            "scaling": {
                "minNodes": flags.min_nodes,
                "maxNodes": flags.max_nodes,
                "profile": flags.scaling_profile,
                "constraints": flags.scaling_constraints,
                "idleTimeoutSeconds": flags.idle_timeout.as_secs_f64(),
                "releaseDelaySeconds": flags.release_delay.as_secs_f64(),
                "decommissionTimeoutSeconds": flags.decommission_timeout.as_secs_f64(),
            },
        })
    }

    pub(crate) fn cluster_view(&self, step: &Step) -> Value {
        let waiting = self.growth.queued.iter().find_map(|size| step.why_waiting(&Placeholder::owner(*size)));
        let failure = self.growth.pause.as_ref().map(|(_, message)| message.as_str());
        let shortages = Vec::from_iter([failure, waiting, self.scaling.obstacle.as_deref()].into_iter().flatten());
        json!({
            "name": framework_name(step),
            "role": step.settings().role,
            "resourceManager": self.flags.resource_manager,
            "error": self.poll.error,
            "nodes": self.nodes.len(),
            "allocated": self.nodes.keys().map(|index| self.allocated(*index, step)).sum::<Size>(),
            "used": self.nodes.values().map(Node::used).sum::<Size>(),
            "applications": self.poll.applications,
            "pendingContainers": self.poll.pending_containers,
            "shortages": shortages,
        })
    }

    pub(crate) fn node_views(&self, step: &Step) -> impl Iterator<Item = Value> {
        self.nodes.iter().map(move |(index, node)| {
            let run = run_of(&self.replicas, *index);
            json!({
                "name": name_of(*index),
                "profile": node.profile,
                "constraints": node.constraints,
                "automatic": node.is_automatic,
                "leaving": node.is_leaving,
                "state": state_of(run).0,
                "task": run.map(|run| &run.task),
                "host": run.map(|run| run.site.location.hostname()),
                "webAddress": run.map(|run| web_address(&run.site)),
                "yarnId": node.yarn_id,
                "allocated": self.allocated(*index, step),
                "used": node.used(),
                "containers": node.observed.report.as_ref().map_or(0, |report| report.num_containers),
                "applicationMasters": node.observed.application_masters,
                "message": self.message(*index, step),
            })
        })
    }

    /// What Mesos has allocated for a node's containers.
    fn allocated(&self, index: u32, step: &Step) -> Size {
        match run_of(&self.replicas, index) {
            Some(run) => self.nodes[&index].size + total(&Placeholder::on(&run.site.agent, step)),
            None => Size::ZERO,
        }
    }

    /// What a node waits for, or what is wrong with it.
    pub(crate) fn message(&self, index: u32, step: &Step) -> Option<String> {
        let node = &self.nodes[&index];
        let replica = self.replicas.all().get(&index)?;
        let failure = replica.last_task.as_ref().zip(replica.message.as_ref());
        let failure = failure.map(|(task, why)| format!("{why}; see `mesos logs --stderr {task}`"));
        let Some(run) = &replica.run else {
            let reason = step.why_waiting(&self.replicas.owner(index)).map(str::to_owned);
            return Some(reason.or(failure).unwrap_or_else(|| "waiting for offers".to_owned()));
        };
        let text = match &node.observed.report {
            _ if failure.is_some() => return failure,
            _ if node.observed.error.is_some() => return node.observed.error.clone(),
            None if node.yarn_id.is_some() => "not registered with the ResourceManager",
            Some(report) if !report.is_running() => return Some(format!("{}: {:.300}", report.state, report.health_report)),
            Some(report) if run.is_stopping && report.num_containers > 0 => "waiting for its containers to end",
            Some(report) if report.num_containers == 0 && node.is_in_use() => "holds data of a running application",
            _ if run.configuration != self.digest => "restarts with the new settings once no application uses it",
            _ => return None,
        };
        Some(text.to_owned())
    }
}
