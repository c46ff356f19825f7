//! `mesos doctor`: checks this host and its connections to the cluster, and says how to fix what it finds.

mod actors;
mod bundle;
mod capacity;
mod certificates;
mod host;
mod network;

use std::path::PathBuf;

use clap::Args;
use libprocess::os::blocking;
use serde::Serialize;
use serde_json::json;

use self::bundle::Bundle;
use crate::{
    args::{self, Command, ConfigCommand, ShownFlags},
    failure::Failure,
    output,
    remote::RemoteFlags,
    table::printable,
};

pub(crate) const EXAMPLES: &str = "It reads the daemons' settings from /etc and the environment, and exits with 1 if a \
    check fails.\n\nExamples:\n  mesos doctor\n  mesos doctor --master a,b,c --work_dir /var/lib/mesos\n  mesos doctor --bundle";

const MESSAGE_COLUMN: usize = 22;

#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    /// Directory whose disk is checked [default: the work directories of this host's master and agent].
    #[arg(long = "work_dir", value_name = "DIR")]
    work_dir: Option<PathBuf>,
    /// Also write an archive for a bug report, with the actors, logs and settings of all nodes [default:
    /// mesos-bundle-TIME.tar.gz].
    #[arg(long, value_name = "FILE")]
    bundle: Option<Option<PathBuf>>,
    /// Fill the bundle from this node and its cluster members, without a master.
    #[arg(long, value_name = "HOST:PORT")]
    node: Option<String>,
    #[command(flatten)]
    remote: RemoteFlags,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Ok,
    Warning,
    Failed,
}

/// The result of one check.
#[derive(Debug, Serialize)]
struct Finding {
    check: &'static str,
    verdict: Verdict,
    message: String,
    fix: Option<String>,
}

impl Finding {
    fn ok(check: &'static str, message: impl ToString) -> Finding {
        Finding { check, verdict: Verdict::Ok, message: message.to_string(), fix: None }
    }

    fn warning(check: &'static str, message: impl ToString, fix: impl ToString) -> Finding {
        Finding { verdict: Verdict::Warning, fix: Some(fix.to_string()), ..Finding::ok(check, message) }
    }

    fn failed(check: &'static str, message: impl ToString, fix: impl ToString) -> Finding {
        Finding { verdict: Verdict::Failed, ..Finding::warning(check, message, fix) }
    }

    /// For an error whose message includes the fix.
    fn error(check: &'static str, error: impl ToString) -> Finding {
        Finding { verdict: Verdict::Failed, ..Finding::ok(check, error.to_string().trim()) }
    }

    fn text(&self) -> String {
        let verdict = match self.verdict {
            Verdict::Ok => "ok",
            Verdict::Warning => "warning",
            Verdict::Failed => "FAILED",
        };
        let fix = self.fix.as_ref().map(|fix| format!("\n{:MESSAGE_COLUMN$}fix: {fix}", "")).unwrap_or_default();
        format!("{verdict:8}{:14}{}{fix}", self.check, self.message)
    }
}

pub(super) fn run(args: DoctorArgs, as_json: bool) -> Result<(), Failure> {
    if args.bundle.is_none() && args.node.is_some() {
        return Err(Failure::new("--node selects the nodes of a bundle; add --bundle").with_code(2));
    }
    let bundle = args.bundle.map(Bundle::create).transpose()?;
    let (mut findings, mut agents_master, mut work_dirs) = (Vec::new(), None, Vec::new());
    let mut agent = ShownFlags::new();
    for daemon in ["master", "agent"] {
        match args::read(["mesos", "config", daemon].map(Into::into).into()) {
            Err(error) => findings.push(Finding::error("configuration", format!("the {daemon} would not start: {error}"))),
            Ok(cli) => {
                let flags = cli.config.values();
                findings.extend(certificates::check(daemon, &flags));
                work_dirs.extend(flags.get("work_dir").map(PathBuf::from));
                if let Command::Config(ConfigCommand::Agent(configured)) = cli.command {
                    agents_master.clone_from(&configured.agent.flags.master);
                    agent = flags;
                }
            }
        }
    }
    work_dirs.dedup();
    let mut remote = RemoteFlags { only_node: args.node, ..args.remote };
    if remote.select().is_ok_and(|selected| selected.masters.is_none()) {
        remote.master = agents_master;
    }
    let agent_dir = args.work_dir.clone().or(agent.get("work_dir").map(PathBuf::from));
    let cluster = match remote.select() {
        Ok(_) if remote.only_node.is_some() => network::Report::default(),
        Ok(selected) => blocking::wait(network::check(selected.masters_or_default(), &selected.key, agent_dir.as_deref())),
        Err(failure) => network::Report { findings: vec![Finding::error("login", failure.why)], agents: 0 },
    };
    findings.extend(cluster.findings);
    findings.push(host::descriptors(cluster.agents));
    findings.extend(host::cgroups(&agent));
    findings.extend(host::docker(&agent));
    let work_dirs = args.work_dir.map_or(work_dirs, |directory| vec![directory]);
    findings.extend(work_dirs.iter().map(|path| host::disk(path)));
    findings.extend(capacity::check(&work_dirs));
    let mut report = json!({ "checks": findings });
    if let Some(bundle) = bundle {
        let summary = bundle.write(&remote, &report)?;
        for error in &summary.errors {
            findings.push(Finding {
                verdict: Verdict::Warning,
                ..Finding::ok("bundle", printable(&format!("missing: {error}")))
            });
        }
        let bundle::Summary { file, nodes, .. } = &summary;
        findings.push(Finding::ok(
            "bundle",
            format!(
                "wrote {file} (nodes: {nodes}); its logs have what the programs logged, so read them before you share it"
            ),
        ));
        report["bundle"] = json!(summary);
    }
    if as_json {
        output::json(&report)?;
    } else {
        for finding in &findings {
            output::line(finding.text())?;
        }
    }
    if findings.iter().any(|finding| finding.verdict == Verdict::Failed) { Err(Failure::silent(1)) } else { Ok(()) }
}
