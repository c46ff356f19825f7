//! `mesos stop`, `remove`, `restart`, `scale` and `rollback`.

use clap::{Args, Subcommand};
use mesos_client::plan::{ConsentFlags, WaitFlags, YesFlag};
use mesos_framework::workloads::Change;

use crate::{
    commands::on,
    failure::Failure,
    frameworks,
    remote::{Remote, RemoteFlags},
    table::printable,
    workloads::{ChangeRequest, Workload, Workloads},
};

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// End a workload's tasks, and keep its definition and data.
    #[command(after_help = "Example:\n  mesos stop web")]
    Stop(Target),
    /// Delete a workload, and keep its data.
    #[command(visible_alias = "rm", after_help = "Example:\n  mesos remove web")]
    Remove {
        #[command(flatten)]
        target: Target,
        /// Also destroy its volumes or collected files.
        #[arg(long)]
        destroy_data: bool,
    },
    /// Replace a workload's tasks, or start it again after a stop.
    #[command(after_help = "Examples:\n  mesos restart web\n  mesos restart shop.db-0")]
    Restart(Target),
    /// Change the number of a workload's instances.
    #[command(after_help = "Examples:\n  mesos scale web 3\n  mesos scale shop.api 5")]
    Scale {
        #[command(flatten)]
        target: Target,
        /// The new number of instances.
        instances: u32,
    },
    /// Return to a workload's previous version.
    #[command(after_help = "Example:\n  mesos rollback web")]
    Rollback {
        #[command(flatten)]
        target: Target,
        /// This version of an app or revision of a stack, as `mesos app show` and `mesos stack show` list them.
        #[arg(long, value_name = "VERSION")]
        to: Option<String>,
    },
}

#[derive(Args, Debug)]
pub(crate) struct Target {
    /// The whole name, as in `mesos list`, or FRAMEWORK:NAME.
    name: String,
    #[command(flatten)]
    consent: YesFlag,
    #[command(flatten)]
    wait: WaitFlags,
    /// Override a running deployment of an app.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    remote: RemoteFlags,
}

pub(crate) fn run(command: Command, as_json: bool) -> Result<(), Failure> {
    let (target, change, to) = match command {
        Command::Stop(target) => (target, Change::Stop, None),
        Command::Remove { target, destroy_data } => (target, Change::Remove { destroy_data }, None),
        Command::Restart(target) => (target, Change::Restart, None),
        Command::Scale { target, instances } => (target, Change::Scale(instances), None),
        Command::Rollback { target, to } => (target, Change::Rollback, to),
    };
    let Target { name, consent: YesFlag { yes }, wait, force, mut remote } = target;
    let consent = ConsentFlags { yes, destroy_data: change == Change::Remove { destroy_data: true } };
    let Workload { scheduler, view, .. } = on(&remote, async |cluster| find(cluster, &name, change).await)?;
    let Some(scheduler) = &scheduler else {
        return Err(Failure::new(printable(&format!("{name} is a task, not a workload; `mesos kill {name}` ends it"))));
    };
    remote.has_found_scheduler = true;
    let (prefix, own_name) = match name.split_once(':') {
        Some((prefix, rest)) if scheduler.is_called(prefix) => (Some(prefix), rest),
        _ => (None, name.as_str()),
    };
    let is_whole = [&view.id, view.id.trim_start_matches('/'), &view.name].contains(&own_name);
    let part = if is_whole { None } else { Some(own_name) };
    let request = ChangeRequest {
        change,
        workload: &view,
        part,
        scheduler,
        remote: &remote,
        to: to.as_deref(),
        force,
        consent,
        wait,
        as_json,
    };
    let own_command = scheduler.kind.as_deref().and_then(frameworks::named).and_then(|built_in| built_in.commands.change);
    let undo = match own_command {
        Some(apply) => apply(&request)?,
        None => request.run()?,
    };
    if undo.is_empty() {
        eprintln!("Its definition is unchanged, so there is nothing to undo.");
    } else {
        eprintln!("To undo this, {}.", printable(&with_prefix(undo, prefix)));
    }
    Ok(())
}

/// A name that needed `FRAMEWORK:` needs it in the next command too.
fn with_prefix(mut advice: String, prefix: Option<&str>) -> String {
    let Some(prefix) = prefix else { return advice };
    for verb in ["stop", "remove", "restart", "scale", "rollback"] {
        advice = advice.replace(&format!("`mesos {verb} "), &format!("`mesos {verb} {prefix}:"));
    }
    advice
}

async fn find(cluster: &Remote, name: &str, change: Change) -> Result<Workload, Failure> {
    let mut workloads = Workloads::open(cluster, None).await?;
    workloads.needs_all_replies = true;
    if let Some(workload) = workloads.find(name).await? {
        // The master still knows the tasks of a framework that is away.
        if workload.scheduler.is_none() && workloads.trusted.disconnected.contains(&workload.framework) {
            let why = format!("{name} belongs to {}, which does not answer; try again when it is back", workload.framework);
            return Err(Failure::new(printable(&why)));
        }
        return Ok(workload);
    }
    if cluster.tasks(&[("task_id", name)]).await.is_ok_and(|tasks| !tasks.is_empty())
        && let Some(task) = workloads.find_any(name).await?
    {
        return Ok(task);
    }
    // The suggestion could not have the number that `scale` needs, and must not be to remove another workload.
    let command = if matches!(change, Change::Scale(_) | Change::Remove { .. }) { "status" } else { change.verb() };
    Err(workloads.unknown(command, name, &[]).await)
}
