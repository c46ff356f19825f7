//! Takes a pod from its binding to its deletion. Every change calls [`Kubernetes::sync`] for that one pod.

pub(crate) mod refresh;
pub(crate) mod workloads;

use std::{collections::BTreeSet, time::Duration};

use mesos_driver::Backoff;
use mesos_executors::lifecycle::Report;
use mesos_framework::{capacity::Agent, offers::TaskGroup, prelude::*};
use serde_json::Value;

use crate::{
    Kubernetes,
    launch::{self, Launch, Objects},
    model::Pod,
    quantity::Size,
    record::Record,
    status::{self, Problem},
};

const RETRY_INTERVAL: Duration = secs(5);
const BACKOFF: Backoff = Backoff::new(RETRY_INTERVAL, 1.5, mins(1));
/// For a pod that was deleted by force.
const MIN_GRACE: Duration = secs(2);

pub(crate) struct Entry {
    pub(crate) pod: Pod,
    progress: Progress,
}

/// A new leader starts this again.
#[derive(Default)]
struct Progress {
    /// What the pod refers to. It is kept only until the launch.
    objects: Objects,
    queued_at: Option<Duration>,
    /// The subject of the last event about the pod as a whole.
    problem: Option<Problem>,
    /// The pod will never be launched.
    is_rejected: bool,
    backoff: Option<Backoff>,
    retry_launch_at: Duration,
    retry_write_at: Duration,
    retry_eviction_at: Duration,
    /// The last request's body, and the version of the pod that it was made for.
    written: Option<(Option<Value>, String)>,
    /// That of the last kill. A second deletion can shorten it.
    grace: Option<Duration>,
    files: refresh::Delivered,
}

impl Kubernetes {
    pub(crate) fn on_pod(&mut self, pod: Pod, step: &mut Step) {
        let key = pod.key();
        let progress = self.pods.remove(&key).map(|entry| entry.progress).unwrap_or_default();
        self.pods.insert(key.clone(), Entry { pod, progress });
        self.sync(&key, step);
    }

    pub(crate) fn on_pod_gone(&mut self, key: &str, step: &mut Step) {
        self.pods.remove(key);
        step.cancel_timer(key);
        kill(key, MIN_GRACE, step);
        self.sync(key, step);
        step.end_transaction();
    }

    pub(crate) fn on_listed(&mut self, listed: &BTreeSet<String>, step: &mut Step) {
        self.has_listed = true;
        let known = self.pods.keys().chain(self.records.rows().keys());
        for key in BTreeSet::from_iter(known.filter(|key| !listed.contains(*key)).cloned()) {
            self.on_pod_gone(&key, step);
        }
    }

    pub(crate) fn on_agents(&mut self, agents: Vec<Agent>, step: &mut Step) {
        let changed = self.nodes.update(agents, &self.records, step);
        self.cluster.claims.review(&self.nodes, &self.namespaces, step);
        for (key, entry) in &self.pods {
            if changed.contains(&entry.pod.spec.node_name) {
                step.wake_at(key, step.now());
            }
        }
    }

    /// Checks the waiting pods of a namespace against its new mapping.
    pub(crate) fn admit_again(&mut self, namespace: &str, step: &mut Step) {
        let prefix = format!("{namespace}/");
        for (key, entry) in self.pods.range_mut(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix)) {
            entry.progress.retry_launch_at = Duration::ZERO;
            step.withdraw(key);
            step.wake_at(key, step.now());
        }
    }

    pub(crate) fn on_read(&mut self, key: &str, reference: &str, result: Result<Option<Value>, String>, step: &mut Step) {
        let Some(entry) = self.pods.get_mut(key) else { return };
        entry.progress.objects.insert(reference, result);
        self.sync(key, step);
    }

    pub(crate) fn on_written(&mut self, key: &str, has_succeeded: bool, step: &mut Step) {
        let Some(entry) = self.pods.get_mut(key) else { return };
        if !has_succeeded {
            entry.progress.written = None;
            entry.progress.retry_write_at = step.now() + RETRY_INTERVAL;
        }
        self.sync(key, step);
    }

    /// After a success, the watch shows the pod's deletion.
    pub(crate) fn on_eviction(&mut self, key: &str, result: Result<Option<Value>, String>, step: &mut Step) {
        if let Err(cause) = result {
            self.report(key, Problem::new("FailedEviction", format!("the drain of its agent waits, because {cause}")), step);
        }
    }

    pub(crate) fn on_container(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        let key = &task.owner;
        if let Some(old) = self.records.get(key) {
            // After a failover, the first update to arrive may be the last one of a task that has run.
            let has_begun = old.has_begun() || Report::of(status).is_some();
            if matches!(outcome, Outcome::NeverStarted | Outcome::Failed) && !has_begun {
                // The master or the agent has refused the group. Failing the pod would make its controller create the
                // next one at once, and without end.
                self.records.remove(key, step);
                step.cancel(key);
                self.postpone(
                    key,
                    Problem::new("FailedCreatePodSandBox", status.message.as_deref().unwrap_or_default()),
                    step,
                );
            } else {
                if !old.has_begun() && Report::of(status).is_some_and(|report| !report.is_pod) {
                    let message = "its agent is too old for hooks, sidecars and most of securityContext; upgrade it";
                    self.warn(key, &Problem::new("Unsupported", message), step);
                }
                let mut new = old.clone();
                if let Some(problem) = new.update(task, outcome, status, step.now()) {
                    self.warn(key, &problem, step);
                }
                if new != *old
                    && let Err(cause) = self.records.update(step, key, |record| *record = new)
                {
                    tracing::error!(pod = %key, %cause, "cannot store the state of a pod");
                }
            }
        }
        self.sync(key, step);
    }

    /// Does what is due for a pod, and sets its timer.
    pub(crate) fn sync(&mut self, key: &str, step: &mut Step) {
        let has_tasks = step.tasks_of(key).next().is_some();
        let Some(Entry { pod, progress }) = self.pods.get_mut(key) else {
            if self.has_listed && !has_tasks {
                self.records.remove(key, step);
            }
            return;
        };
        let record = self.records.get(key);
        if record.is_none() && self.nodes.get(&pod.spec.node_name).is_none() {
            return;
        }
        let deletion = pod.metadata.deletion_grace_period_seconds;
        let has_failed = progress.is_rejected || record.is_some_and(|record| record.failure.is_some());
        let mut due = None;
        if deletion.is_some() || has_failed || pod.has_ended() {
            let grace =
                secs(deletion.unwrap_or(pod.spec.termination_grace_period_seconds)).clamp(MIN_GRACE, launch::MAX_GRACE);
            if progress.grace.replace(grace) != Some(grace) {
                kill(key, grace, step);
            }
            progress.objects = Objects::default();
            progress.is_rejected = true;
            progress.problem.get_or_insert_with(|| Problem::new("Deleted", "it was deleted before its launch"));
        } else if record.is_some() {
            let deadline = self.supervise(key, step);
            due = self.evict_if_draining(key, step).into_iter().chain(deadline).min();
        } else if step.now() < progress.retry_launch_at {
            due = Some(progress.retry_launch_at);
        } else if !has_tasks {
            if let Err(problem) = self.enqueue(key, step) {
                self.postpone(key, problem, step);
            }
            due = Some(step.now() + RETRY_INTERVAL);
        }
        match self.publish(key, step).into_iter().chain(due).min() {
            Some(time) => step.wake_at(key, time),
            None => step.cancel_timer(key),
        }
    }

    /// Reads what the pod refers to, and then declares its demand.
    fn enqueue(&mut self, key: &str, step: &mut Step) -> Result<(), Problem> {
        let Some(Entry { pod, progress }) = self.pods.get_mut(key) else { return Ok(()) };
        let mapping = launch::admit(pod, &self.namespaces)?;
        self.cluster.admit(pod, mapping)?;
        let missing = progress.objects.missing(pod).map_err(Problem::in_config)?;
        if !missing.is_empty() {
            for reference in missing {
                step.fetch(format!("read {key} {reference}"), self.client.read(pod, &reference));
            }
            return Ok(());
        }

        let agent = self.nodes.get(&pod.spec.node_name).and_then(|node| node.agent.as_ref());
        if let Some(agent) = agent {
            let launch =
                Launch { pod, mapping, agent, objects: &progress.objects, config: &self.config, cluster: &self.cluster };
            // A pod that cannot be described must not take offers.
            if step.wanted(key) == 0 {
                launch.describe(step)?;
            }
            step.want(key, launch.demand());
        }

        let waited = step.now().saturating_sub(*progress.queued_at.get_or_insert(step.now()));
        let size = launch::size(pod);
        let fits = |agent: &Agent| agent.is_active && Size::of(&agent.unused.allocatable_to(&mapping.role)).count(size) > 0;
        let wanted = format!("{} CPUs and {} MiB in the role {}", size.cpus(), size.mebibytes, mapping.role);
        if waited >= self.config.launch_timeout && !agent.is_some_and(fits) {
            progress.is_rejected = true;
            return Err(Problem::new(Problem::OUT_OF_RESOURCES, format!("its agent is away, or no longer has {wanted}")));
        }
        if waited >= RETRY_INTERVAL {
            let why = step.why_waiting(key).unwrap_or("the agent is full or away, or the role has reached its quota");
            self.report(key, Problem::new("WaitingForOffer", format!("it needs {wanted}: {why}")), step);
        }
        Ok(())
    }

    pub(crate) fn launch(&mut self, key: &str, step: &mut Step) -> Option<TaskGroup> {
        // The library records the tasks after this callback, so the next sync has to come later.
        step.wake_at(key, step.now());
        let Entry { pod, progress } = self.pods.get_mut(key)?;
        let mapping = self.namespaces.get(&pod.metadata.namespace)?;
        let agent = self.nodes.get(&pod.spec.node_name)?.agent.as_ref()?;
        let objects = std::mem::take(&mut progress.objects);
        let missing = objects.missing_logins(pod).join(", ");
        if !missing.is_empty() {
            let message =
                format!("there is no Secret {missing} with a registry login; if the pull fails, create it and a new pod");
            let problem = Problem::new("FailedToRetrieveImagePullSecret", message);
            step.fetch(format!("event {key} {}", problem.reason), self.client.warn(pod, &problem, step.now()));
        }
        progress.queued_at = None;
        let problem = match (Launch { pod, mapping, agent, objects: &objects, config: &self.config, cluster: &self.cluster })
            .describe(step)
        {
            Ok((group, record)) => match self.records.insert(key, record, step) {
                Ok(()) => return Some(group),
                Err(error) => Problem::new("StateFull", error.to_string()),
            },
            Err(problem) => problem,
        };
        self.postpone(key, problem, step);
        None
    }

    /// Checks a launched pod for changes and for its deadline. Returns when to do so again.
    fn supervise(&mut self, key: &str, step: &mut Step) -> Option<Duration> {
        let pod = &self.pods.get(key)?.pod;
        let record = self.records.get(key).filter(|record| !record.has_ended())?;
        let deadline = pod.spec.active_deadline_seconds.map(|seconds| record.launched_at.saturating_add(secs(seconds)));
        if deadline.is_some_and(|deadline| deadline <= step.now()) {
            let problem = Problem::new("DeadlineExceeded", "it has run for longer than its activeDeadlineSeconds");
            self.warn(key, &problem, step);
            if let Err(cause) = self.records.update(step, key, |record| record.failure = Some(problem)) {
                tracing::error!(pod = %key, %cause, "cannot store the failure of a pod");
            }
        } else if let Some(change) = unsupported_change(pod, record) {
            let message = format!("Mesos cannot change {change} of a running pod; create the pod again");
            self.report(key, Problem::new("Unsupported", message), step);
        }
        deadline
    }

    /// Asks Kubernetes to evict a launched pod from a draining agent. Returns when to ask again.
    fn evict_if_draining(&mut self, key: &str, step: &mut Step) -> Option<Duration> {
        let Entry { pod, progress } = self.pods.get_mut(key)?;
        if !self.nodes.get(&pod.spec.node_name)?.is_draining {
            return None;
        }
        if step.now() >= progress.retry_eviction_at {
            progress.retry_eviction_at = step.now() + RETRY_INTERVAL;
            let request_key = format!("evict {key}");
            if !step.is_fetching(&request_key) {
                step.fetch(request_key, self.client.evict(pod));
            }
        }
        Some(progress.retry_eviction_at)
    }

    /// Brings the API server up to date, with one request at a time. Returns when to retry.
    fn publish(&mut self, key: &str, step: &mut Step) -> Option<Duration> {
        let request_key = format!("write {key}");
        if step.is_fetching(&request_key) {
            return None;
        }
        let Entry { pod, progress } = self.pods.get_mut(key)?;
        if step.now() < progress.retry_write_at {
            return Some(progress.retry_write_at);
        }
        let request = if pod.has_ended() {
            // With a grace period of zero, only finalizers keep the pod.
            let awaits_us = pod.metadata.deletion_grace_period_seconds.is_some_and(|seconds| seconds > 0);
            if !awaits_us || step.tasks_of(key).next().is_some() {
                return None;
            }
            self.client.finish_deletion(pod)
        } else {
            let is_node_ready = self.nodes.get(&pod.spec.node_name).is_some_and(|node| node.is_ready);
            let status = match self.records.get(key).filter(|record| record.has_begun()) {
                Some(record) => status::launched(pod, record, is_node_ready, step.now()),
                None if step.tasks_of(key).next().is_some() => return None,
                None => status::unlaunched(pod, progress.problem.as_ref()?, progress.is_rejected, step.now()),
            };
            if status::is_applied(&status, &pod.status) {
                return None;
            }
            self.client.set_pod_status(pod, status)
        };
        // The watch may not have shown the result of the same request yet.
        let written = Some((request.body.clone(), pod.metadata.resource_version.clone()));
        if progress.written != written {
            progress.written = written;
            step.fetch(request_key, request);
        }
        None
    }

    /// Starts the launch again later, with the objects as they are then.
    fn postpone(&mut self, key: &str, problem: Problem, step: &mut Step) {
        let Some(Entry { progress, .. }) = self.pods.get_mut(key) else { return };
        step.withdraw(key);
        progress.objects = Objects::default();
        progress.queued_at = None;
        progress.retry_launch_at = step.now() + progress.backoff.get_or_insert(BACKOFF).fail(step.now());
        self.report(key, problem, step);
    }

    /// Notes a lasting problem, with an event if it is new.
    fn report(&mut self, key: &str, problem: Problem, step: &mut Step) {
        let Some(Entry { progress, .. }) = self.pods.get_mut(key) else { return };
        if progress.problem.as_ref() != Some(&problem) {
            progress.problem = Some(problem.clone());
            self.warn(key, &problem, step);
        }
    }

    fn warn(&self, key: &str, problem: &Problem, step: &mut Step) {
        if let Some(entry) = self.pods.get(key) {
            step.fetch(format!("event {key} {}", problem.reason), self.client.warn(&entry.pod, problem, step.now()));
        }
    }
}

fn kill(key: &str, grace: Duration, step: &mut Step) {
    step.withdraw(key);
    for id in Vec::from_iter(step.tasks_of(key).map(|task| task.id.clone())) {
        step.kill_within(&id, grace);
    }
}

fn unsupported_change<'a>(pod: &'a Pod, record: &Record) -> Option<&'a str> {
    if let Some(field) = pod.unsupported.first() {
        return Some(field);
    }
    for (wanted, launched) in pod.spec.all_containers().zip(&record.containers) {
        if wanted.image != launched.image {
            return Some("the image");
        }
        if wanted.resources.limits.size() != launched.limits {
            return Some("the limits");
        }
    }
    (pod.spec.total(|container| container.resources.requests.size()) != record.requests).then_some("the requests")
}
