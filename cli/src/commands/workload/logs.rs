//! `mesos logs NAME`: chooses the tasks whose output is meant.

use std::cell::RefCell;

use mesos_framework::workloads::{State, WorkloadView};

use super::details::summary;
use crate::{
    commands::{
        batch,
        logs::{self, LogsArgs, merged},
        on, text,
    },
    failure::Failure,
    remote::Remote,
    table::printable,
    workloads::{Target, Workload, Workloads},
};

pub(crate) fn run(args: &LogsArgs, as_json: bool) -> Result<(), Failure> {
    let batch_job = on(&args.remote, async |cluster| {
        let target = Target::find(cluster, &args.task, args.framework.as_deref()).await?;
        if is_batch_job(&target) {
            return Ok(target.workload);
        }
        print(cluster, target, args, as_json).await.map(|()| None)
    })?;
    let Some(job @ Workload { scheduler: Some(scheduler), view, .. }) = &batch_job else { return Ok(()) };
    if args.archived {
        return Err(Failure::new("--archived does not apply to a batch job, which is read from the archive when needed"));
    }
    if view.state == State::Waiting {
        eprintln!("{}", summary(job));
    }
    batch::print_logs(&view.id, scheduler.address, &args.remote, args.output, as_json)
}

/// The master's tasks of a batch job only hold resources. The scheduler knows where the output is.
fn is_batch_job(Target { task, workload }: &Target) -> bool {
    let Some(Workload { scheduler: Some(scheduler), .. }) = workload else { return false };
    scheduler.kind.as_deref() == Some("batch") && task.as_ref().is_none_or(|task| task["framework_id"] == scheduler.id)
}

async fn print(cluster: &Remote, target: Target, args: &LogsArgs, as_json: bool) -> Result<(), Failure> {
    let print_task = async |task: String, framework: String| {
        logs::print(cluster, &LogsArgs { task, framework: Some(framework), ..args.clone() }, as_json).await
    };
    if let Some(task) = &target.task {
        target.note_hidden_workload(&args.task);
        return print_task(text(task, "id"), text(task, "framework_id")).await;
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
