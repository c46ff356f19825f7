//! `mesos why`: explains why offers are missing, why work waits, and why an actor is stuck.

pub(super) mod actor;
mod work;

use std::ffi::OsString;

use clap::{Args, Subcommand};

use super::{on, text};
use crate::{
    args::ActorArgs,
    failure::Failure,
    output,
    remote::{RemoteFlags, escaped},
};

pub(crate) const USAGE: &str = "mesos why [OPTIONS] <NAME> [OWNER]\n       mesos why [OPTIONS] <COMMAND>";

pub(crate) const HELP: &str = "\
NAME is a workload, an instance or a task. With the NAME of a framework, it lists the framework's waiting work.

Examples:
  mesos why web
  mesos why batch
  mesos why batch 12
  mesos why chronos nightly";

/// The subcommand that `mesos why NAME` stands for.
pub(crate) const IMPLIED_SUBCOMMAND: &str = "waiting-work";

#[derive(Subcommand, Debug)]
pub(crate) enum WhyCommand {
    /// Explain why a framework gets no offers.
    #[command(after_help = "Example:\n  mesos why framework marathon --resources 'cpus:4;mem:8192'")]
    Framework(Subject),
    /// Explain why the frameworks of a role get no offers.
    #[command(after_help = "Example:\n  mesos why role prod")]
    Role(Subject),
    #[command(flatten)]
    OfKind(crate::frameworks::WhyCommand),
    /// Explain why an actor is stuck, by following what it awaits across nodes.
    #[command(after_help = "Examples:\n  mesos why actor ping.node-0/counter\n  mesos why actor counter@127.0.0.1:7000")]
    Actor(ActorArgs),
    /// Explain why a workload waits or fails.
    #[command(name = IMPLIED_SUBCOMMAND, hide = true, override_usage = "mesos why [OPTIONS] <NAME> [OWNER]")]
    Work(work::WorkArgs),
    /// A framework's name and the words after it. They are parsed again, with the implied subcommand before them.
    #[command(external_subcommand)]
    Unparsed(Vec<OsString>),
}

#[derive(Args, Debug)]
pub(crate) struct Subject {
    /// The role, or the framework's name or ID.
    name: String,
    /// Explain why no offer has at least these resources.
    #[arg(long, value_name = "RESOURCES")]
    resources: Option<String>,
    #[command(flatten)]
    remote: RemoteFlags,
}

pub(super) fn run(command: WhyCommand, as_json: bool) -> Result<(), Failure> {
    let (key, Subject { name, resources, remote }) = match command {
        WhyCommand::Framework(subject) => ("framework", subject),
        WhyCommand::Role(subject) => ("role", subject),
        WhyCommand::OfKind(command) => return command.0.run(crate::args::ShownFlags::new(), as_json),
        WhyCommand::Actor(args) => return on(&args.remote(), async |cluster| actor::explain(cluster, &args, as_json).await),
        WhyCommand::Work(args) => return work::explain(&args, as_json),
        WhyCommand::Unparsed(_) => {
            return Err(Failure::new("write the name directly after `mesos why`").with_code(2));
        }
    };
    on(&remote, async |cluster| {
        let name = if key == "framework" { cluster.framework_id(&name).await? } else { name };
        let path = format!("/master/why?{key}={}&resources={}", escaped(&name), escaped(&resources.unwrap_or_default()));
        let explanation = cluster.json(cluster.master, &path).await?;
        if as_json { output::json(&explanation) } else { output::line(text(&explanation, "text").trim_end()) }
    })
}
