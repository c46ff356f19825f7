//! `--wait`: polls a stack, and shows its progress on stderr.

use std::{
    collections::BTreeMap,
    io::{IsTerminal, stdout},
    time::Duration,
};

use clap::Args;
use libprocess::internal::collections::Collect;
use mesos_client::{deploy::MIN_UPTIME, failure::Failure, logs::excerpt, rest::Wait, table::printable};
use mesos_protocol::units::{display_duration, parse_duration};

use super::{client::Client, runs, views};
use crate::model::{InstanceView, StackState, StackView};

const GOES_ON: &str = "the change goes on:";
/// The scheduler keeps trying, but a wait ends when an instance has failed this often in a row.
const MAX_FAILURES: u32 = 4;

#[derive(Args, Debug, Default)]
pub(crate) struct WaitFlags {
    /// Wait until the change is complete. The exit status is 0 only if it succeeds. On a terminal, this is the default
    /// for a rollout. It is always the default for one with a hook `release`.
    #[arg(long)]
    wait: bool,
    /// Do not wait, even on a terminal.
    #[arg(long, short, conflicts_with = "wait")]
    pub(super) detach: bool,
    /// Give up waiting after this time [default: no limit].
    #[arg(long, value_name = "DURATION", requires = "wait", value_parser = parse_duration)]
    timeout: Option<Duration>,
    /// Succeed only if no instance fails for this long after all are ready.
    #[arg(long, value_name = "DURATION", requires = "wait", value_parser = parse_duration, default_value = MIN_UPTIME)]
    min_uptime: Duration,
    #[arg(skip)]
    ignores_pause: bool,
}

impl WaitFlags {
    pub(super) fn unless_detached(detach: bool) -> WaitFlags {
        WaitFlags {
            wait: !detach,
            detach,
            min_uptime: parse_duration(MIN_UPTIME).unwrap_or_default(),
            ..WaitFlags::default()
        }
    }

    /// An update that was paused before a restore ends when the restored instances are ready.
    pub(super) fn after_backup_or_restore() -> WaitFlags {
        WaitFlags { ignores_pause: true, ..WaitFlags::default() }
    }

    pub(super) fn follows_rollout(&self) -> bool {
        self.wait || (!self.detach && stdout().is_terminal())
    }

    pub(super) fn is_set(&self) -> bool {
        self.wait
    }
}

/// With a `revision`, it is a failure if the stack ends up at another one.
pub(super) async fn until_ready(
    client: &Client,
    name: &str,
    revision: Option<u64>,
    flags: &WaitFlags,
) -> Result<StackView, Failure> {
    let mut wait = Wait::new(&client.cluster().node, flags.timeout);
    let (mut failed, mut failures_before) = (None, None);
    loop {
        let stack: StackView = client.poll(&format!("stacks/{name}")).await?;
        let instances = stack.services.iter().flat_map(|service| &service.instances);
        let failing =
            instances.clone().filter(|instance| instance.failed_task.is_some()).max_by_key(|instance| instance.restarts);
        failed = failing.cloned().or(failed);
        // Failures from before this change do not count.
        let failures = stack.services.iter().map(|service| service.failures).max().unwrap_or(0);
        let baseline = failures.min(failures_before.unwrap_or(failures));
        failures_before = Some(baseline);

        let is_replaced = revision.is_some_and(|revision| revision != stack.revision);
        let cause = printable(stack.failure.as_deref().unwrap_or_default());
        let why = match stack.state {
            StackState::Ready if !is_replaced => {
                return watch_uptime(client, &stack, flags.min_uptime).await.map(|()| stack);
            }
            _ if stack.services.iter().any(|service| service.needs_restore) => {
                format!("the change is stored, but a restore of {name} has failed; run `mesos service restore` again")
            }
            StackState::Paused if !flags.ignores_pause => {
                format!("the update has failed and is paused: {cause}; run `mesos service up` or `rollback`")
            }
            StackState::Stopping | StackState::Down => format!("{name} has been taken down"),
            StackState::Ready | StackState::Degraded if is_replaced && stack.failure.is_some() => {
                format!("the update has failed, and {name} is back at revision {}: {cause}", stack.revision)
            }
            _ if is_replaced && stack.failure.is_none() => {
                format!("another request has moved {name} to revision {}", stack.revision)
            }
            _ if failures >= baseline + MAX_FAILURES => format!("{}; the scheduler keeps trying", views::summary(&stack)),
            _ => {
                wait.report(GOES_ON, views::summary(&stack)).await?;
                continue;
            }
        };
        let output = match (runs::failed_release_output(client, name, revision.unwrap_or(stack.revision)).await, &failed) {
            (Some(output), _) => output,
            (None, Some(instance)) => failed_output(client, instance).await,
            (None, None) => output_of_failed_update(client, &stack).await,
        };
        return Err(Failure::new(why + &output));
    }
}

/// The end of the output of an instance's failed task. A caller who may not read the sandbox gets what the scheduler shows.
async fn failed_output(client: &Client, instance: &InstanceView) -> String {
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

/// Fails if a task of a ready stack ends by itself within `uptime`.
async fn watch_uptime(client: &Client, ready: &StackView, uptime: Duration) -> Result<(), Failure> {
    let wait = Wait::new(&client.cluster().node, Some(uptime));
    let instances = ready.services.iter().flat_map(|service| &service.instances);
    let restarts: BTreeMap<&String, u32> = instances.map(|instance| (&instance.name, instance.restarts)).collect_map();
    while !restarts.is_empty() && !wait.is_over() {
        wait.pause().await;
        let stack: StackView = client.poll(&format!("stacks/{}", ready.name)).await?;
        let mut instances = stack.services.iter().flat_map(|service| &service.instances);
        if let Some(failed) = instances.find(|one| restarts.get(&one.name).is_some_and(|before| one.restarts > *before)) {
            let failure = client.last_failure(&failed.stack, &failed.service).await;
            return Err(Failure::new(format!(
                "{} did not stay up for {}: {}; the scheduler keeps trying{}",
                failed.name,
                display_duration(uptime),
                printable(failure.as_ref().and_then(|failure| failure.message.as_deref()).unwrap_or_default()),
                excerpt::of_failure(failure.as_ref())
            )));
        }
    }
    Ok(())
}

/// Returns whether the stack is still listed, for its volumes.
pub(super) async fn until_down(client: &Client, name: &str, flags: &WaitFlags) -> Result<bool, Failure> {
    let mut wait = Wait::new(&client.cluster().node, flags.timeout);
    loop {
        let listing: BTreeMap<String, Vec<StackView>> = client.poll("stacks").await?;
        match listing.into_values().flatten().find(|stack| stack.name == name) {
            None => return Ok(false),
            Some(StackView { state: StackState::Down, .. }) => return Ok(true),
            Some(stack @ StackView { state: StackState::Stopping, .. }) => {
                wait.report(GOES_ON, views::summary(&stack)).await?
            }
            Some(_) => return Err(Failure::new(format!("another request has started {name} again"))),
        }
    }
}
