//! `mesos logs NAME`: chooses the tasks whose output is meant.

use std::cell::RefCell;

use mesos_client::commands::PrintLogs;
use mesos_framework::workloads::{State, WorkloadView};

use super::details::summary;
use crate::{
    commands::{
        logs::{self, LogsArgs, merged},
        on,
    },
    failure::Failure,
    frameworks,
    remote::Remote,
    table::printable,
    workloads::{Target, Workload, Workloads},
};

pub(crate) fn run(args: &LogsArgs, as_json: bool) -> Result<(), Failure> {
    // A framework's own command opens its own connection, so it runs after this one has closed.
    let delegated = on(&args.remote, async |cluster| {
        let target = Target::find(cluster, &args.task, args.framework.as_deref()).await?;
        match own_command(&target) {
            Some(command) => Ok(target.workload.map(|workload| (workload, command))),
            None => print(cluster, target, args, as_json).await.map(|()| None),
        }
    })?;
    let Some((workload @ Workload { scheduler: Some(scheduler), view, .. }, command)) = &delegated else { return Ok(()) };
    if args.archived {
        return Err(Failure::new(printable(&format!("--archived does not apply to a {}; omit it", view.kind))));
    }
    if view.state == State::Waiting {
        eprintln!("{}", summary(workload));
    }
    command(&view.id, scheduler.address, &args.remote, args.output, as_json)
}

/// The command of a framework whose tasks at the master only hold resources, and have no output.
fn own_command(Target { task, workload, .. }: &Target) -> Option<PrintLogs> {
    let scheduler = workload.as_ref()?.scheduler.as_ref()?;
    if task.as_ref().is_some_and(|task| task.framework_id != scheduler.id) {
        return None;
    }
    frameworks::named(scheduler.kind.as_deref()?)?.commands.logs
}

async fn print(cluster: &Remote, target: Target, args: &LogsArgs, as_json: bool) -> Result<(), Failure> {
    let print_task = async |task: String, framework: String| {
        logs::print(cluster, &LogsArgs { task, framework: Some(framework), ..args.clone() }, as_json).await
    };
    if let Some(task) = &target.task {
        target.note_hidden_workload(&args.task);
        return print_task(task.id.clone(), task.framework_id.clone()).await;
    }
    let Some(workload) = target.workload else {
        if logs::forgotten(cluster, &args.task, args.framework.clone()).await?.is_some() {
            return logs::print(cluster, args, as_json).await;
        }
        return Err(Workloads::open(cluster, args.framework.as_deref()).await?.unknown("logs", &args.task, &[]).await);
    };
    let tasks = tasks_of(&workload.view);
    match tasks.as_slice() {
        [] if !args.output.follow => return Err(Failure::new(format!("no task has started\n{}", summary(&workload)))),
        [(_, task)] if !args.output.follow => return print_task(task.clone(), workload.framework_id).await,
        _ if args.archived => {
            return Err(Failure::new(printable(&format!(
                "--archived reads one task; `mesos status {}` lists them",
                args.task
            ))));
        }
        _ => {}
    }
    let tasks = RefCell::new(tasks);
    let current = async || {
        // The output comes from the agents, so it goes on while a master or the scheduler fails over.
        if args.output.follow
            && let Ok(workloads) = Workloads::open(cluster, Some(&workload.framework_id)).await
            && let Ok(Some(latest)) = workloads.find(&args.task).await
        {
            tasks.replace(tasks_of(&latest.view));
        }
        Ok(tasks.borrow().clone())
    };
    merged::print(cluster, args.output, as_json, current).await
}

/// The name and the task of each instance; or else the task that ended last.
fn tasks_of(view: &WorkloadView) -> Vec<(String, String)> {
    let started = view.instances.iter().filter_map(|one| Some((printable(&one.name), one.task.as_ref()?.to_string())));
    let mut tasks = Vec::from_iter(started);
    if tasks.is_empty()
        && let Some(last) = &view.last_task
    {
        tasks.push((printable(&view.name), last.to_string()));
    }
    tasks
}
