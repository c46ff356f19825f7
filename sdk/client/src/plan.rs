//! The steps of every command that changes something: get the plan, get the consent that it needs, apply the change if the
//! plan still holds, and wait for the outcome. A command exits with 0 only if all of them succeed.

mod consent;
pub mod unreachable;
pub mod volumes;

use std::time::Duration;

use clap::Args;
use libprocess::{Node, http::Response};
pub use mesos_framework::plan::{Action, Consent, Effect, Plan};
use mesos_framework::plan::{IF_PLAN, OUTDATED_STATUS};
use mesos_protocol::units::{display_duration, parse_duration};

pub use self::consent::{ConsentFlags, YesFlag};
use crate::{failure::Failure, rest::Wait};

/// How often a change is planned while other changes keep outdating its plan.
const MAX_ATTEMPTS: usize = 3;
const DEFAULT_MIN_UPTIME: &str = "3secs";
/// How long a command without `--timeout` waits for a change that gets no resources.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(300);

/// One change, as a framework's command describes it to [`run`].
#[allow(async_fn_in_trait, reason = "commands run on one thread")]
pub trait Operation {
    /// The effects that the change would have now. It changes nothing.
    async fn plan(&mut self) -> Result<Plan, Failure>;

    /// Sends the change with [`if_plan`], passes the response through [`accepted`], and prints what has changed.
    async fn apply(&mut self, plan: &Plan) -> Result<(), ApplyError>;

    /// Polls the outcome once. An error means that the change has failed.
    async fn progress(&mut self) -> Result<Progress, Failure>;
}

/// Why a change was not applied.
#[derive(Debug)]
pub enum ApplyError {
    /// It would now have other effects than its plan.
    Outdated,
    Failed(Failure),
}

impl From<Failure> for ApplyError {
    fn from(failure: Failure) -> ApplyError {
        ApplyError::Failed(failure)
    }
}

/// How far an applied change has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// It is under way, and the scheduler will end it one way or the other.
    Pending(String),
    /// It may never go on. Without `--timeout`, the command fails once that has lasted for `limit`.
    Stalled { summary: String, limit: Duration },
    /// New instances are ready. The command succeeds once that has lasted for `--min-uptime`.
    Up,
    /// What was asked for holds.
    Done,
}

/// How a command has ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// What was asked for holds.
    Holds,
    /// The change was accepted, and `--detach` leaves it at that.
    Detached,
}

#[derive(Args, Clone, Copy, Debug)]
pub struct WaitFlags {
    /// Wait for the outcome, and exit with 0 only if the change succeeds. This is the default.
    #[arg(long)]
    wait: bool,
    /// Exit as soon as the change is accepted.
    #[arg(long, short, conflicts_with_all = ["wait", "timeout", "min_uptime"])]
    pub detach: bool,
    /// Exit with 1 if the change is not complete after this time [default: when it has stalled].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub timeout: Option<Duration>,
    /// Succeed only if no new instance fails for this long after all are ready.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = DEFAULT_MIN_UPTIME)]
    pub min_uptime: Duration,
}

impl WaitFlags {
    /// The defaults of the other flags.
    pub fn unless_detached(detach: bool) -> WaitFlags {
        let min_uptime = parse_duration(DEFAULT_MIN_UPTIME).unwrap_or_default();
        WaitFlags { wait: !detach, detach, timeout: None, min_uptime }
    }
}

/// The member of a query that has the scheduler apply a change only if this plan still holds.
pub fn if_plan(plan: &Plan) -> String {
    format!("{IF_PLAN}={}", plan.digest())
}

/// Passes on any response but the one that says that the plan no longer holds.
pub fn accepted(response: Response) -> Result<Response, ApplyError> {
    if response.status == OUTDATED_STATUS { Err(ApplyError::Outdated) } else { Ok(response) }
}

/// Takes a change from its plan to its outcome.
pub async fn run(
    node: &Node,
    operation: &mut impl Operation,
    consent: ConsentFlags,
    flags: WaitFlags,
) -> Result<Outcome, Failure> {
    apply(operation, consent).await?;
    if flags.detach {
        return Ok(Outcome::Detached);
    }
    wait(node, flags, async || operation.progress().await).await?;
    Ok(Outcome::Holds)
}

async fn apply(operation: &mut impl Operation, consent: ConsentFlags) -> Result<(), Failure> {
    for _ in 0..MAX_ATTEMPTS {
        let plan = operation.plan().await?;
        consent.require(&plan)?;
        match operation.apply(&plan).await {
            Ok(()) => return Ok(()),
            Err(ApplyError::Failed(failure)) => return Err(failure),
            Err(ApplyError::Outdated) => {}
        }
    }
    Err(Failure::new("nothing was changed, because other changes kept altering the effects; run the command again"))
}

/// Polls until a change has succeeded or failed, and shows its progress on stderr.
pub async fn wait(
    node: &Node,
    flags: WaitFlags,
    mut progress: impl AsyncFnMut() -> Result<Progress, Failure>,
) -> Result<(), Failure> {
    const LEAD_IN: &str = "the change goes on:";
    let mut wait = Wait::new(node, flags.timeout);
    let mut up_since = None;
    let mut stalled_since = None;
    loop {
        // The time is from before the poll, so that the last poll covers all of the uptime.
        let now = node.clock().now();
        match progress().await? {
            Progress::Done => break,
            Progress::Up => {
                stalled_since = None;
                let end = *up_since.get_or_insert(now) + flags.min_uptime;
                if now >= end {
                    break;
                }
                wait.expect_end(Some(end));
                wait.pause().await;
            }
            Progress::Pending(summary) => {
                up_since = None;
                stalled_since = None;
                wait.report(LEAD_IN, summary).await?;
            }
            Progress::Stalled { summary, limit } => {
                up_since = None;
                if now - *stalled_since.get_or_insert(now) >= limit && flags.timeout.is_none() {
                    let limit = display_duration(limit);
                    return Err(Failure::new(format!(
                        "the change has stalled for {limit}: {summary}; the scheduler keeps trying, and --timeout waits longer"
                    )));
                }
                wait.report(LEAD_IN, summary).await?;
            }
        }
    }
    wait.finish();
    Ok(())
}
