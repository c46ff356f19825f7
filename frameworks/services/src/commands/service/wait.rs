//! Tells from a stack's state whether a change has reached its outcome.

use std::{collections::BTreeMap, time::Duration};

use libprocess::collections::Collect;
use mesos_client::{
    failure::Failure,
    logs::excerpt,
    plan::{self, Progress, WaitFlags},
    table::printable,
};
use mesos_protocol::units::display_duration;

use super::{client::Client, runs, views};
use crate::model::{InstanceView, ServiceView, StackState, StackView};

/// The scheduler keeps trying, but a wait ends when an instance has failed this often in a row.
const MAX_FAILURES: u32 = 4;

/// Follows a change after which instances must be ready.
#[derive(Default)]
pub(super) struct Rollout {
    stack: String,
    /// It is a failure if the stack ends up at another revision.
    revision: Option<u64>,
    /// The change concerns only this service, so the trouble of the others does not count.
    service: Option<String>,
    ignores_pause: bool,
    /// The instance that was last seen to fail.
    failed: Option<InstanceView>,
    /// Failures from before this change do not count.
    earlier_failures: Option<u32>,
    /// The restarts of each instance when it was first seen.
    earlier_restarts: BTreeMap<String, u32>,
    /// The restarts of each instance when all were first ready.
    restarts: Option<BTreeMap<String, u32>>,
    last_counts: Vec<Counts>,
    /// The stack at the last poll.
    pub(super) view: Option<StackView>,
}

/// While these keep changing, the change has not stalled.
#[derive(PartialEq, Eq)]
struct Counts {
    state: StackState,
    ready: u32,
    current: u32,
    instances: usize,
}

impl Rollout {
    pub(super) fn of_stack(stack: &str) -> Rollout {
        Rollout { stack: stack.to_owned(), ..Rollout::default() }
    }

    pub(super) fn of_revision(stack: &str, revision: u64) -> Rollout {
        Rollout { revision: Some(revision), ..Rollout::of_stack(stack) }
    }

    pub(super) fn of_service(stack: &str, service: &str) -> Rollout {
        Rollout { service: Some(service.to_owned()), ..Rollout::of_stack(stack) }
    }

    pub(super) async fn progress(&mut self, client: &Client) -> Result<Progress, Failure> {
        let stack: StackView = client.poll(&format!("stacks/{}", self.stack)).await?;
        let progress = self.judge(client, &stack).await;
        self.view = Some(stack);
        progress
    }

    async fn judge(&mut self, client: &Client, stack: &StackView) -> Result<Progress, Failure> {
        let is_concerned = |service: &&ServiceView| self.service.as_ref().is_none_or(|name| *name == service.name);
        let services: Vec<&ServiceView> = stack.services.iter().filter(is_concerned).collect();
        let instances: Vec<&InstanceView> = services.iter().flat_map(|service| &service.instances).collect();
        if let Some(failed) = instances.iter().find(|instance| self.has_restarted(instance)) {
            return Err(did_not_stay_up(client, failed).await);
        }
        let failing = instances.iter().filter(|instance| instance.failed_task.is_some());
        if let Some(failing) = failing.max_by_key(|instance| instance.restarts) {
            self.failed = Some((*failing).clone());
        }
        if self.holds(stack, &services) {
            let restarts = instances.iter().map(|instance| (instance.name.clone(), instance.restarts));
            self.restarts.get_or_insert_with(|| restarts.collect_map());
            return Ok(if instances.is_empty() { Progress::Done } else { Progress::Up });
        }
        if let Some(why) = self.failure(stack, &services) {
            return Err(Failure::new(why + &self.failed_output(client, stack).await));
        }
        let counts = services.iter().map(|service| Counts {
            state: stack.state,
            ready: service.ready,
            current: service.current,
            instances: service.instances.len(),
        });
        let previous_counts = std::mem::replace(&mut self.last_counts, counts.collect());
        let summary = views::summary(stack);
        Ok(match stack.stall_timeout {
            Some(limit) if previous_counts == self.last_counts => {
                Progress::Stalled { summary, limit: Duration::from_secs(limit) }
            }
            _ => Progress::Pending(summary),
        })
    }

    fn has_restarted(&self, instance: &InstanceView) -> bool {
        let before = self.restarts.as_ref().and_then(|restarts| restarts.get(&instance.name));
        before.is_some_and(|before| instance.restarts > *before)
    }

    fn is_replaced(&self, stack: &StackView) -> bool {
        self.revision.is_some_and(|revision| revision != stack.revision)
    }

    fn holds(&self, stack: &StackView, services: &[&ServiceView]) -> bool {
        let is_complete = |service: &&ServiceView| {
            let wanted = service.wanted;
            let is_ready = service.instances.iter().all(|instance| instance.state == "ready");
            is_ready && service.ready == wanted && service.current == wanted && service.instances.len() == wanted as usize
        };
        match stack.state {
            StackState::Ready => !self.is_replaced(stack),
            StackState::Stopping | StackState::Down => false,
            _ if self.service.is_none() => false,
            // Without another service in trouble, the stack is still applying this change.
            _ => services.iter().all(is_complete) && !stack.services.iter().all(|service| is_complete(&service)),
        }
    }

    /// Why the change has failed, if it has.
    fn failure(&mut self, stack: &StackView, services: &[&ServiceView]) -> Option<String> {
        let failures = services.iter().map(|service| service.failures).max().unwrap_or(0);
        let baseline = failures.min(self.earlier_failures.unwrap_or(failures));
        self.earlier_failures = Some(baseline);
        // The delay between restarts doubles, so one more failure has to suffice after earlier ones.
        let is_crashing = (failures > baseline && failures >= MAX_FAILURES) || self.most_restarts(services) >= MAX_FAILURES;

        let name = &self.stack;
        let is_replaced = self.is_replaced(stack);
        let cause = printable(stack.failure.as_deref().unwrap_or_default());
        Some(match stack.state {
            _ if services.iter().any(|service| service.needs_restore) => {
                format!("the change is stored, but a restore of {name} has failed; run `mesos service restore` again")
            }
            StackState::Paused if !self.ignores_pause && !self.is_shrinking(services) => {
                format!("the update has failed and is paused: {cause}; run `mesos service up` or `rollback`")
            }
            StackState::Stopping | StackState::Down => format!("{name} has been taken down"),
            StackState::Ready | StackState::Degraded if is_replaced && stack.failure.is_some() => {
                format!("the update has failed, and {name} is back at revision {}: {cause}", stack.revision)
            }
            _ if is_replaced && stack.failure.is_none() => {
                format!("another request has moved {name} to revision {}", stack.revision)
            }
            _ if is_crashing => format!("{}; the scheduler keeps trying", views::summary(stack)),
            _ => return None,
        })
    }

    /// Of one instance during this change. A task that is ready for a moment ends its row of failures, but still counts here.
    fn most_restarts(&mut self, services: &[&ServiceView]) -> u32 {
        let mut most = 0;
        for instance in services.iter().flat_map(|service| &service.instances) {
            let earlier = self.earlier_restarts.entry(instance.name.clone()).or_insert(instance.restarts);
            most = most.max(instance.restarts.saturating_sub(*earlier));
        }
        most
    }

    /// A paused update does not keep surplus instances from stopping.
    fn is_shrinking(&self, services: &[&ServiceView]) -> bool {
        self.service.is_some() && services.iter().any(|service| service.instances.len() > service.wanted as usize)
    }

    /// The end of the output of the task that explains a failure.
    async fn failed_output(&self, client: &Client, stack: &StackView) -> String {
        let revision = self.revision.unwrap_or(stack.revision);
        match (runs::failed_release_output(client, &self.stack, revision).await, &self.failed) {
            (Some(output), _) => output,
            (None, Some(instance)) => output_of_instance(client, instance).await,
            (None, None) => output_of_failed_update(client, stack).await,
        }
    }
}

/// Waits until a stack is ready again after a backup, restore or move. An update that was paused before ends then too.
pub(super) async fn until_ready_again(client: &Client, stack: &str) -> Result<(), Failure> {
    let mut rollout = Rollout { ignores_pause: true, ..Rollout::of_stack(stack) };
    for_last_step(client, &format!("mesos service show {stack}"), async || rollout.progress(client).await).await
}

/// Waits for what follows a complete backup, restore or move. If that stalls, the error points to `status_command`.
pub(super) async fn for_last_step(
    client: &Client,
    status_command: &str,
    mut progress: impl AsyncFnMut() -> Result<Progress, Failure>,
) -> Result<(), Failure> {
    let node = &client.cluster().node;
    let mut flags = WaitFlags::unless_detached(false);
    flags.min_uptime = Duration::ZERO;
    let mut stall = Stall { status_command, since: None };
    let checked_progress = async || {
        let polled = progress().await?;
        stall.check(polled, node.clock().now())
    };
    plan::wait(node, flags, checked_progress).await
}

/// Ends a stalled wait in place of [`plan::wait`], which would advise `--timeout`. These commands have no such flag, and
/// running one again would repeat its work.
struct Stall<'a> {
    status_command: &'a str,
    since: Option<Duration>,
}

impl Stall<'_> {
    fn check(&mut self, progress: Progress, now: Duration) -> Result<Progress, Failure> {
        let Progress::Stalled { summary, limit } = progress else {
            self.since = None;
            return Ok(progress);
        };
        let since = *self.since.get_or_insert(now);
        if now.saturating_sub(since) < limit {
            return Ok(Progress::Pending(summary));
        }
        Err(Failure::new(format!(
            "the data is copied, but the last step has stalled for {}: {summary}; the scheduler keeps trying, see `{}`",
            display_duration(limit),
            self.status_command
        )))
    }
}

/// A caller who may not read the sandbox gets what the scheduler shows.
async fn output_of_instance(client: &Client, instance: &InstanceView) -> String {
    let Some(task) = &instance.failed_task else { return String::new() };
    match excerpt::read(client.cluster(), task.as_str()).await {
        Some(output) => excerpt::describe(task.as_str(), &output),
        None => excerpt::of_failure(client.last_failure(&instance.stack, &instance.service).await.as_ref()),
    }
}

/// For an update that was rolled back between two polls, so that no failed instance was seen.
async fn output_of_failed_update(client: &Client, stack: &StackView) -> String {
    let place = stack.failure.as_deref().and_then(|failure| failure.split_once(':')).map(|(place, _)| place);
    match place.and_then(|place| place.split_once(", service ")) {
        Some((_, service)) => excerpt::of_failure(client.last_failure(&stack.name, service).await.as_ref()),
        None => String::new(),
    }
}

async fn did_not_stay_up(client: &Client, instance: &InstanceView) -> Failure {
    let failure = client.last_failure(&instance.stack, &instance.service).await;
    Failure::new(format!(
        "{} did not stay up: {}; the scheduler keeps trying{}",
        instance.name,
        printable(failure.as_ref().and_then(|failure| failure.message.as_deref()).unwrap_or_default()),
        excerpt::of_failure(failure.as_ref())
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalled_last_step_names_a_command_and_no_flag() {
        let summary = || "waiting for host1".to_owned();
        let stalled = || Progress::Stalled { summary: summary(), limit: Duration::from_secs(10) };
        let pending = || Progress::Pending(summary());
        let mut stall = Stall { status_command: "mesos service volumes", since: None };
        for (progress, seconds) in [(stalled(), 0), (pending(), 5), (stalled(), 10), (stalled(), 19)] {
            assert_eq!(stall.check(progress, Duration::from_secs(seconds)), Ok(pending()));
        }
        let why = stall.check(stalled(), Duration::from_secs(20)).unwrap_err().why;
        assert!(why.ends_with("waiting for host1; the scheduler keeps trying, see `mesos service volumes`"), "{why}");
        assert!(!why.contains("--timeout"), "{why}");
    }
}
