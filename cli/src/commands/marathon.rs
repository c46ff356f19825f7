//! `mesos marathon`: runs Marathon as a daemon.

use clap::Args;

use crate::{args::ShownFlags, failure::Failure, framework_daemon::DaemonFlags};

#[derive(Args, Debug)]
pub(crate) struct MarathonArgs {
    #[command(flatten)]
    pub(crate) daemon: DaemonFlags,
    #[command(flatten)]
    config: mesos_marathon::Config,
}

pub(super) fn run(MarathonArgs { daemon, config }: MarathonArgs, shown: ShownFlags, as_json: bool) -> Result<(), Failure> {
    daemon.run("marathon", mesos_marathon::PORT, shown, as_json, async |node, masters| {
        mesos_marathon::start(node, masters, config).await
    })
}
