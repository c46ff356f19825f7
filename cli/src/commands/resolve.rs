//! `mesos-resolve`: prints the address of the leading master.

use std::{path::Path, pin::pin, time::Duration};

use clap::Args;
use futures_util::future::{Either, select};
use libprocess::{os::blocking, time::millis};
use mesos_protocol::units::parse_duration;
use serde_json::json;

use crate::{
    config::values::read_value,
    failure::Failure,
    node_flags::KeyFlags,
    output,
    remote::{Remote, RemoteFlags},
};

const RETRY_DELAY: Duration = millis(100);

#[derive(Args, Debug)]
pub(crate) struct ResolveArgs {
    /// The masters as HOST:PORT, separated by commas, any one of them, a zk:// URL, or file://PATH.
    masters: String,
    /// How long to wait for a leader.
    #[arg(long, value_name = "DURATION", default_value = "5secs", value_parser = parse_duration)]
    timeout: Duration,
    /// Report each failed attempt on stderr.
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    key: KeyFlags,
}

pub(super) fn run(args: &ResolveArgs, as_json: bool) -> Result<(), Failure> {
    let list = match args.masters.strip_prefix("file://") {
        Some(path) => read_value(Path::new(path)).map_err(Failure::new)?,
        None => args.masters.clone(),
    };
    let masters: Vec<_> = list.split([',', '\n']).map(str::trim).filter(|master| !master.is_empty()).collect();
    let flags = RemoteFlags::new(masters.join(","), args.key.clone());
    let leader = blocking::wait(async {
        let cluster = flags.open().await?;
        let leader = leader(&cluster, args).await;
        cluster.disconnect().await;
        leader
    })?;
    if as_json { output::json(&json!({ "leader": leader })) } else { output::line(leader) }
}

async fn leader(cluster: &Remote, args: &ResolveArgs) -> Result<String, Failure> {
    let mut failure =
        Failure::new(format!("no master replied within {:?}; check the address or raise --timeout", args.timeout));
    let mut deadline = pin!(cluster.node.sleep(args.timeout));
    loop {
        match select(deadline.as_mut(), pin!(cluster.find_leader(Duration::ZERO))).await {
            Either::Left(_) => return Err(failure),
            Either::Right((Ok(leader), _)) => return Ok(leader.to_string()),
            Either::Right((Err(error), _)) if error.is_refusal() => return Err(cluster.no_leader(&error)),
            Either::Right((Err(error), _)) => failure = cluster.no_leader(&error),
        }
        if args.verbose {
            eprintln!("{}", failure.why);
        }
        cluster.node.sleep(RETRY_DELAY).await;
    }
}
