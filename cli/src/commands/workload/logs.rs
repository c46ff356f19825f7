//! `mesos logs NAME`: chooses the tasks whose output is meant.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

use libprocess::time::secs;
use mesos_client::commands::PrintLogs;
use mesos_framework::workloads::{State, WorkloadView};
use mesos_protocol::labels::TaskLabel;

use super::details::summary;
use crate::{
    commands::{
        logs::{self, LogsArgs, OutputFlags, merged},
        on,
    },
    failure::Failure,
    frameworks,
    remote::{Remote, escaped, replies::Task},
    rest,
    table::printable,
    workloads::{Target, Workload, Workloads},
};

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    #[command(flatten)]
    logs: LogsArgs,
    /// Print the output of the task before the current one, such as one that has crashed or was replaced.
    #[arg(long, short, conflicts_with = "follow")]
    previous: bool,
    /// Other tools have it, so it is refused with the reason.
    #[arg(long, hide = true, value_name = "TIME")]
    since: Option<String>,
}

pub(crate) fn run(flags: &Flags, as_json: bool) -> Result<(), Failure> {
    if flags.since.is_some() {
        return Err(
            Failure::new("--since cannot work, because output is stored without times; use --lines NUMBER").with_code(2)
        );
    }
    let args = &flags.logs;
    // A framework's own command opens its own connection, so it runs after this one has closed.
    let delegated = on(&args.remote, async |cluster| {
        let target = Target::find(cluster, &args.task, args.framework.as_deref()).await?;
        match own_command(&target) {
            Some(_) if flags.previous => Err(Failure::new(
                "name an earlier batch job by its number from `mesos list`; for a retried task, use `mesos batch logs --previous`",
            )),
            None if flags.previous && (target.task.is_some() || target.workload.is_some()) => {
                let task = previous_task(cluster, &target).await?;
                print_task(cluster, args, &task.id, &task.framework_id, as_json).await.map(|()| None)
            }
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
    if let Some(task) = &target.task {
        target.note_hidden_workload(&args.task);
        let is_own = |one: &Workload| one.scheduler.is_some() && one.framework_id == task.framework_id;
        let follows_workload = args.output.follow && target.workload.as_ref().is_some_and(is_own);
        // One task's JSON is a single value, which cannot grow. The merged output has a value for each line.
        let needs_lines = follows_workload && as_json && target.workload.as_ref().is_some_and(|one| one.view.wanted > 0);
        if !needs_lines {
            print_task(cluster, args, &task.id, &task.framework_id, as_json).await?;
            if follows_workload && !as_json {
                follow_successors(cluster, args, task).await?;
            }
            return Ok(());
        }
    }
    let Some(workload) = target.workload else {
        if logs::forgotten(cluster, &args.task, args.framework.clone()).await?.is_some() {
            return logs::print(cluster, args, as_json).await;
        }
        return Err(Workloads::open(cluster, args.framework.as_deref()).await?.unknown("logs", &args.task, &[]).await);
    };
    let mut tasks = tasks_of(&workload.view);
    let is_stopped = workload.view.state == State::Stopped;
    if is_stopped && !args.output.follow {
        let last = last_tasks(cluster, &workload, &args.task).await?;
        if !last.is_empty() {
            tasks = last;
        }
    }
    match tasks.as_slice() {
        [] if is_stopped && !args.output.follow => {
            return Err(Failure::new(format!("the master knows none of its tasks\n{}", summary(&workload))));
        }
        [] if !args.output.follow => return Err(Failure::new(format!("no task has started\n{}", summary(&workload)))),
        [(_, task)] if !args.output.follow => return print_task(cluster, args, task, &workload.framework_id, as_json).await,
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

async fn print_task(cluster: &Remote, args: &LogsArgs, task: &str, framework: &str, as_json: bool) -> Result<(), Failure> {
    let args = LogsArgs { task: task.to_owned(), framework: Some(framework.to_owned()), ..args.clone() };
    logs::print(cluster, &args, as_json).await
}

/// Follows each task that replaces `first`, for as long as the workload wants one.
async fn follow_successors(cluster: &Remote, args: &LogsArgs, first: &Task) -> Result<(), Failure> {
    let framework = first.framework_id.as_str();
    let args = LogsArgs { output: OutputFlags { lines: None, ..args.output }, ..args.clone() };
    let mut followed = BTreeSet::from([first.id.clone()]);
    // The last task is skipped if it ended before the first one.
    let mut older = None;
    let clock = cluster.node.clock();
    let mut last_reply = clock.now();
    loop {
        if clock.now() > last_reply + rest::TIMEOUT {
            return Err(Failure::new("the task has ended, and its framework does not answer; see `mesos frameworks`"));
        }
        cluster.node.sleep(secs(1)).await;
        // A master or the scheduler may be failing over.
        let Ok(workloads) = Workloads::open(cluster, Some(framework)).await else { continue };
        let listed = workloads.list(&format!("name={}", escaped(&args.task)), 1).await;
        let workload = match listed.workloads.first() {
            Some(workload) if workload.view.wanted > 0 && workload.view.state != State::Succeeded => workload,
            None if listed.described.is_empty() => continue,
            _ => return Ok(()),
        };
        last_reply = clock.now();
        let older = older.get_or_insert_with(|| workload.view.last_task.as_ref().map(ToString::to_string));
        followed.retain(|task| workload.tasks().any(|known| known == task));
        let Some(next) = workload.tasks().find(|task| !followed.contains(*task) && older.as_deref() != Some(task)) else {
            continue;
        };
        // The scheduler lists a task before the master does.
        if cluster.tasks(&[("task_id", next)]).await.is_ok_and(|tasks| !tasks.is_empty()) {
            eprintln!("mesos: following the task {}", printable(next));
            followed.insert(next.to_owned());
            print_task(cluster, &args, next, framework, false).await?;
            last_reply = clock.now();
        }
    }
}

/// The newest task that has ended, and has the name of one that `mesos logs` would show.
async fn previous_task(cluster: &Remote, target: &Target) -> Result<Task, Failure> {
    let none =
        || Failure::new("the master knows no earlier task of that name; `mesos tasks --all` lists those that it knows");
    let (framework, shown) = match (&target.task, &target.workload) {
        (Some(task), _) => (&task.framework_id, vec![task.id.clone()]),
        (None, Some(one)) => (&one.framework_id, tasks_of(&one.view).into_iter().map(|(_, task)| task).collect()),
        (None, None) => return Err(none()),
    };
    let mut tasks = cluster.tasks(&[("framework_id", framework)]).await?;
    let names = Vec::from_iter(tasks.iter().filter(|task| shown.contains(&task.id)).map(|task| task.name.clone()));
    if let Some(position) = tasks.iter().rposition(|task| shown.contains(&task.id))
        && tasks[position].is_over()
    {
        tasks.truncate(position);
    }
    let last = target.workload.as_ref().and_then(|workload| workload.view.last_task.as_ref());
    let is_related = |task: &Task| names.contains(&task.name) || last.is_some_and(|last| last.as_str() == task.id);
    tasks.into_iter().rfind(|task| task.is_over() && !shown.contains(&task.id) && is_related(task)).ok_or_else(none)
}

/// The newest task of each name that a stopped workload has had. Only the master still knows them.
async fn last_tasks(cluster: &Remote, workload: &Workload, name: &str) -> Result<Vec<(String, String)>, Failure> {
    let name = name.rsplit(':').next().unwrap_or(name);
    // The tasks of a stack are labelled STACK.SERVICE.
    let is_meant = |label: &str| match workload.view.kind.as_str() {
        "stack" => label == name || label.split('.').next() == Some(name),
        _ => label == workload.view.id,
    };
    let mut newest = BTreeMap::new();
    for task in cluster.tasks(&[("framework_id", &workload.framework_id)]).await? {
        let mut labels = task.json["labels"].as_array().into_iter().flatten();
        if labels.any(|label| label["key"] == TaskLabel::Workload.key() && label["value"].as_str().is_some_and(is_meant)) {
            newest.insert(printable(&task.name), task.id.clone());
        }
    }
    Ok(Vec::from_iter(newest))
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
