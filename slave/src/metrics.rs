//! The agent's metrics, under their names in Mesos.

use std::{collections::BTreeMap, sync::Arc};

use libprocess::{
    Node, Pid,
    collections::Collect,
    metrics::{Counter, Gauge},
    time::secs,
};
use mesos_containerizer::host::Containers;
use mesos_protocol::{
    resources::{Name, Resources},
    status::TaskState,
};

use crate::{agent::Message, snapshot::Query, state::Phase};

/// Adds `slave/cpus_total` and the like. A stuck agent delays a snapshot by a second, and they are then left out.
pub(crate) fn report_resources(node: &Node, agent: Pid<Message>) {
    node.metrics().ask_all("slave/resources", move || {
        let reply = agent.ask(|reply| Message::Query(Query::Resources(reply)), secs(1));
        async move { reply.await.map(|(total, used)| resource_metrics(&total, &used)).map_err(|error| error.to_string()) }
    });
}

/// Adds the containerizer's metrics, such as `containerizer/fetcher/*`.
pub(crate) fn report_containers(node: &Node, containers: &Arc<dyn Containers>) {
    let containers = Arc::downgrade(containers);
    node.metrics().ask_all("containerizer/", move || {
        let values = containers.upgrade().map(|containers| containers.metrics()).unwrap_or_default();
        std::future::ready(Ok(values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect_map()))
    });
}

fn resource_metrics(total: &Resources, used: &Resources) -> BTreeMap<String, f64> {
    let mut metrics = BTreeMap::new();
    for (kind, parts) in
        [("", [total, used].map(Resources::non_revocable)), ("_revocable", [total, used].map(Resources::revocable))]
    {
        for name in [Name::CPUS, Name::MEM, Name::DISK, Name::GPUS] {
            let [total, used] = parts.each_ref().map(|part| part.scalar(&name).unwrap_or_default().as_f64());
            let values = [("total", total), ("used", used), ("percent", if total > 0.0 { used / total } else { 0.0 })];
            metrics.extend(values.map(|(suffix, value)| (format!("slave/{name}{kind}_{suffix}"), value)));
        }
    }
    metrics
}

/// Counters and gauges of an agent.
pub(crate) struct Metrics {
    pub(crate) container_launch_errors: Counter,
    pub(crate) executors_preempted: Counter,
    pub(crate) executors_terminated: Counter,
    pub(crate) valid_status_updates: Counter,
    pub(crate) invalid_status_updates: Counter,
    pub(crate) valid_framework_messages: Counter,
    pub(crate) invalid_framework_messages: Counter,
    /// Executors that showed the credential of another run. No counterpart in Mesos.
    pub(crate) refused_executors: Counter,
    finals: Vec<(Vec<TaskState>, Counter)>,
    registered: Gauge,
}

/// Gauges of frameworks, tasks and executors by state. Each object holds a guard that counts it, so no scan is needed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Levels {
    frameworks: Gauge,
    tasks: Arc<BTreeMap<TaskState, Gauge>>,
    executors: Arc<BTreeMap<Phase, Gauge>>,
}

/// Increments a gauge until dropped.
#[derive(Debug)]
pub(crate) struct Counted(Option<Gauge>);

impl Counted {
    fn at(gauge: Option<&Gauge>) -> Counted {
        gauge.inspect(|gauge| gauge.change(1.0));
        Counted(gauge.cloned())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.iter().for_each(|gauge| gauge.change(-1.0));
    }
}

impl Levels {
    pub(crate) fn new(node: &Node) -> Levels {
        let gauge = |name: &str| node.metrics().gauge(&format!("slave/{name}"));
        let tasks = [
            (TaskState::Staging, "tasks_staging"),
            (TaskState::Starting, "tasks_starting"),
            (TaskState::Running, "tasks_running"),
            (TaskState::Killing, "tasks_killing"),
        ];
        let executors = [
            (Phase::Registering, "executors_registering"),
            (Phase::Reconnecting, "executors_registering"),
            (Phase::Running, "executors_running"),
            (Phase::Terminating, "executors_terminating"),
        ];
        Levels {
            frameworks: gauge("frameworks_active"),
            tasks: Arc::new(tasks.map(|(state, name)| (state, gauge(name))).into()),
            executors: Arc::new(executors.map(|(phase, name)| (phase, gauge(name))).into()),
        }
    }

    /// Counts a framework on this agent.
    pub(crate) fn framework(&self) -> Counted {
        Counted::at(Some(&self.frameworks))
    }

    /// A task in this state.
    pub(crate) fn task(&self, state: TaskState) -> Counted {
        Counted::at(self.tasks.get(&state))
    }

    /// An executor in this phase.
    pub(crate) fn executor(&self, phase: Phase) -> Counted {
        Counted::at(self.executors.get(&phase))
    }
}

impl Metrics {
    pub(crate) fn new(node: &Node) -> Metrics {
        let metrics = node.metrics();
        let counter = |name: &str| metrics.counter(&format!("slave/{name}"));
        let clock = node.clock();
        let started = clock.now();
        metrics.pull("slave/uptime_secs", move || clock.now().saturating_sub(started).as_secs_f64());
        Metrics {
            executors_preempted: counter("executors_preempted"),
            container_launch_errors: counter("container_launch_errors"),
            executors_terminated: counter("executors_terminated"),
            valid_status_updates: counter("valid_status_updates"),
            invalid_status_updates: counter("invalid_status_updates"),
            valid_framework_messages: counter("valid_framework_messages"),
            invalid_framework_messages: counter("invalid_framework_messages"),
            refused_executors: counter("refused_executors"),
            finals: vec![
                (vec![TaskState::Finished], counter("tasks_finished")),
                (vec![TaskState::Failed, TaskState::Error], counter("tasks_failed")),
                (vec![TaskState::Killed], counter("tasks_killed")),
                (vec![TaskState::Lost, TaskState::Dropped], counter("tasks_lost")),
                (vec![TaskState::Gone, TaskState::GoneByOperator], counter("tasks_gone")),
            ],
            registered: metrics.gauge("slave/registered"),
        }
    }

    /// Counts a terminal task.
    pub(crate) fn count_final(&self, state: TaskState) {
        self.finals.iter().filter(|(states, _)| states.contains(&state)).for_each(|(_, counter)| counter.increment());
    }

    /// Sets the gauge that shows whether the agent is registered.
    pub(crate) fn show_registered(&self, registered: bool) {
        self.registered.set(f64::from(u8::from(registered)));
    }
}
