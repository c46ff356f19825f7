//! Describes NodeManagers and placeholders in the terms of Mesos.
//!
//! Each is a task group of its own, so it ends alone. Those of one node share a default executor, and so its cgroup.

use std::time::Duration;

use mesos_framework::{container::with_image, offers::TaskGroup, prelude::*, replicas::Site};
use mesos_protocol::{
    executor::ExecutorInfo,
    labels::{COOPERATIVE, TaskLabel},
    task::Uri,
};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::{config::Config, model::Node, size::Size};

// The order of a NodeManager's ports.
const RPC_PORT: usize = 0;
const WEB_PORT: usize = 1;
const LOCALIZER_PORT: usize = 2;
const SHUFFLE_PORT: usize = 3;

/// Time for a NodeManager to upload logs, and to unregister.
const KILL_GRACE: Duration = secs(45);

// The least that the master accepts for an executor.
const EXECUTOR_CPUS: f64 = 0.01;
const EXECUTOR_MEM: f64 = 32.0;

fn node_needs(node: &Node, extra_cpus: f64, extra_mem: f64, flags: &Config) -> Needs {
    let cpus = flags.node_cpus + cpus_of(node.size, flags);
    let mem = f64::from(flags.node_mem) + f64::from(node.size.memory);
    Needs::new(cpus + extra_cpus, mem + extra_mem, flags.node_disk.into())
}

fn cpus_of(size: Size, flags: &Config) -> f64 {
    f64::from(size.vcores) * flags.vcore_cpus
}

pub(crate) fn node_demand(node: &Node, flags: &Config) -> Demand {
    let needs = node_needs(node, EXECUTOR_CPUS, EXECUTOR_MEM, flags).ports([0; 4]);
    Demand::new(needs).constraints(node.constraints.iter().map(|rule| rule.constraint.clone())).task_group_anywhere()
}

pub(crate) fn placeholder_needs(size: Size, flags: &Config) -> Needs {
    Needs::new(cpus_of(size, flags), size.memory.into(), 0.0)
}

/// Changes with each flag that a running NodeManager depends on.
pub(crate) fn digest(flags: &Config, role: &Role) -> String {
    let resources = json!([role, flags.vcore_cpus, flags.node_cpus, flags.node_mem, flags.node_disk]);
    let program = json!([flags.node_command, flags.node_env, flags.node_uris, flags.node_image]);
    hex::encode(Sha256::digest(format!("{resources}{program}")))
}

fn address(site: &Site, port: usize) -> String {
    format!("{}:{}", site.host, site.ports[port])
}

pub(crate) fn web_address(site: &Site) -> String {
    address(site, WEB_PORT)
}

pub(crate) fn node_task(node: &Node, site: &Site, flags: &Config) -> TaskDraft {
    let settings = [
        ("yarn.nodemanager.resource.cpu-vcores", node.size.vcores.to_string()),
        ("yarn.nodemanager.resource.memory-mb", node.size.memory.to_string()),
        ("yarn.nodemanager.address", address(site, RPC_PORT)),
        ("yarn.nodemanager.webapp.address", web_address(site)),
        ("yarn.nodemanager.localizer.address", address(site, LOCALIZER_PORT)),
        ("mapreduce.shuffle.port", site.ports[SHUFFLE_PORT].to_string()),
        // Hadoop expands these, so the options have no spaces whatever the path is.
        ("yarn.nodemanager.local-dirs", "${env.MESOS_SANDBOX}/local".to_owned()),
        ("yarn.nodemanager.log-dirs", "${env.MESOS_SANDBOX}/containers".to_owned()),
    ];
    let mut command = CommandInfo::shell(&flags.node_command)
        .env("NODE_MANAGER_OPTIONS", settings.map(|(name, value)| format!("-D{name}={value}")).join(" "))
        .env("HADOOP_HEAPSIZE_MAX", format!("{}m", flags.node_mem / 2));
    for (name, value) in &flags.node_env {
        command = command.env(name, value);
    }
    for uri in &flags.node_uris {
        command.uris.push(Uri { value: uri.clone(), executable: false, extract: true, cache: true, output_file: None });
    }
    let task = TaskDraft::new(command).name(format!("nm.{}", node.profile)).kill_grace(KILL_GRACE);
    match &flags.node_image {
        Some(image) => task.container(with_image(image.clone(), false, None)),
        None => task,
    }
}

pub(crate) fn node_group(task: TaskDraft, node: &Node, placement: &Placement, flags: &Config) -> TaskGroup {
    let needs = node_needs(node, 0.0, 0.0, flags).ports(placement.member().ports.iter().copied());
    group(ExecutorInfo::new(placement.task_id.clone().into()), task, needs, placement)
}

/// `manager` is the task of the node.
pub(crate) fn placeholder_group(
    size: Size,
    node: &Node,
    manager: &TaskId,
    placement: &Placement,
    flags: &Config,
) -> TaskGroup {
    let executor = ExecutorInfo { resources: node.executor_resources.clone(), ..ExecutorInfo::new(manager.clone().into()) };
    let task = TaskDraft::new(CommandInfo::shell("sleep 999999999")).name("placeholder");
    group(executor, task, placeholder_needs(size, flags), placement)
}

fn group(executor: ExecutorInfo, task: TaskDraft, needs: Needs, placement: &Placement) -> TaskGroup {
    let task =
        task.label(TaskLabel::Drain.key(), COOPERATIVE).on(placement.member().agent.clone(), placement.task_id.clone());
    TaskGroup::new(executor, vec![(task, needs)])
}
