//! The flags of a command that waits for tasks or actors to end.

use std::time::Duration;

use clap::Args;
use mesos_client::plan::WaitFlags;
use mesos_protocol::units::parse_duration;

// Unlike `WaitFlags`, these have no --min-uptime, since such a command starts nothing.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct OutcomeFlags {
    /// Wait until the change is complete. This is the default.
    #[arg(long)]
    wait: bool,
    /// Exit as soon as the change is accepted.
    #[arg(long, short, conflicts_with_all = ["wait", "timeout"])]
    pub(crate) detach: bool,
    /// Exit with 1 if the change is not complete after this time [default: when it has stalled].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    timeout: Option<Duration>,
}

impl From<OutcomeFlags> for WaitFlags {
    fn from(flags: OutcomeFlags) -> WaitFlags {
        let mut wait = WaitFlags::unless_detached(flags.detach);
        wait.timeout = flags.timeout;
        wait
    }
}
