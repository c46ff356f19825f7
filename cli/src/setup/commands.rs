//! Prints the commands with which other hosts join and users log in.

use std::{path::Path, time::Duration};

use clap::Args;
use libprocess::{identity::ClusterAuthority, keys::ClusterKey, time::hours};
use mesos_protocol::units::{display_duration, parse_duration};
use serde_json::json;

use super::{Daemon, host, token::HostToken};
use crate::{config::ConfigFlags, failure::Failure, output};

#[derive(Args, Debug)]
pub(crate) struct JoinCommandsArgs {
    /// How long the tokens can be used [default: 1hrs for masters, otherwise 1days].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    ttl: Option<Duration>,
    #[command(flatten)]
    config: ConfigFlags,
}

pub(crate) fn print_join_commands(args: &JoinCommandsArgs, as_json: bool) -> Result<(), Failure> {
    let configured = host::configured(&args.config.config_root, Daemon::Master).map_err(Failure::new)?;
    let [Some(key), Some(masters), Some(_)] = ["cluster-key", "masters", "https_authority"].map(|name| configured.get(name))
    else {
        return Err(Failure::new(
            "this host has no master from `mesos cluster init` or `join`; run the command on one, or use `mesos cluster token`",
        ));
    };
    print(
        &ClusterKey::load(Path::new(key)).map_err(Failure::new)?,
        masters,
        configured.get("public_url").cloned(),
        None,
        args.ttl,
        as_json,
    )
}

pub(super) fn print(
    key: &ClusterKey,
    masters: &str,
    public_url: Option<String>,
    user: Option<&str>,
    ttl: Option<Duration>,
    as_json: bool,
) -> Result<(), Failure> {
    let fingerprint = ClusterAuthority::of_key(key).map_err(Failure::new)?.fingerprint();
    let mut tokens = serde_json::Map::new();
    let mut text = String::new();
    for daemon in Daemon::all() {
        let (purpose, default_ttl) = match daemon {
            Daemon::Master => ("To add a master, which receives the cluster key".to_owned(), hours(1)),
            Daemon::Agent => ("To add an agent".to_owned(), hours(24)),
            Daemon::Balancer => (format!("To add a load balancer, after `{}`", super::balancer::ADD_USER), hours(24)),
            Daemon::Framework(_) => (format!("To run the framework {daemon}"), hours(24)),
        };
        let ttl = ttl.unwrap_or(default_ttl);
        let token = HostToken::issue(key, daemon, masters, ttl).map_err(Failure::new)?;
        text += &format!("{purpose} (valid for {}):\n\n  mesos cluster join {token}\n\n", display_duration(ttl));
        tokens.insert(daemon.name().to_owned(), token.to_string().into());
    }
    if as_json {
        // One line, like the line that a daemon in the foreground prints next.
        return output::line(json!({ "masters": masters, "fingerprint": fingerprint, "tokens": tokens }).to_string());
    }
    // A shell would read the brackets of an IPv6 address as a pattern.
    let address = public_url.as_deref().unwrap_or(masters);
    let address = if address.contains('[') { format!("'{address}'") } else { address.to_owned() };
    let user = user.map(|name| format!(" --user {name}")).unwrap_or_default();
    output::line(format!("{text}To log in:\n\n  mesos login {address}{user} --fingerprint {fingerprint}\n"))
}
