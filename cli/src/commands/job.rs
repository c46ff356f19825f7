//! `mesos job`: manages the jobs of Chronos.

pub(super) mod details;
mod wait;

use std::time::Duration;

use clap::{Args, Subcommand};
use libprocess::http::Request;
use mesos_protocol::units::parse_duration;
use serde_json::{Value, json};

use super::{
    deploy::{
        definition::DefinitionArgs,
        kind::Kind,
        preview,
        states::{StateFilter, for_reader},
    },
    list,
    logs::{self, LogsArgs, OutputFlags},
    on, show, text,
};
use crate::{
    failure::Failure,
    output,
    remote::{RemoteFlags, escaped},
    rest::{self, Rest},
    table::{Table, printable},
};

#[derive(Subcommand, Debug)]
pub(crate) enum JobCommand {
    /// Add a job, or replace the job of that name.
    #[command(
        after_help = "Example:\n  echo '{\"name\": \"tick\", \"schedule\": \"*/5 * * * *\", \"command\": \"date\"}' | mesos job add -"
    )]
    #[command(visible_alias = "deploy")]
    Add {
        #[command(flatten)]
        file: DefinitionArgs,
        #[command(flatten)]
        chronos: ChronosFlags,
    },
    /// List the jobs with their state and next run.
    List {
        #[command(flatten)]
        filter: StateFilter,
        #[command(flatten)]
        chronos: ChronosFlags,
    },
    /// Show a job with its latest runs; with --json, its whole definition.
    Show(JobArgs),
    /// Queue a run now.
    Run {
        #[command(flatten)]
        job: JobArgs,
        /// Text to append to the command for this run.
        #[arg(long, value_name = "TEXT")]
        arguments: Option<String>,
        /// Wait for the run and its retries to end. The exit status is 0 only if it succeeds.
        #[arg(long)]
        wait: bool,
        /// Give up waiting after this time [default: no limit].
        #[arg(long, value_name = "DURATION", requires = "wait", value_parser = parse_duration)]
        timeout: Option<Duration>,
    },
    /// List a job's runs, newest first, with the reason of each wait, skip and failure.
    History(JobArgs),
    /// Kill a job's running tasks, and drop its queued run.
    #[command(visible_alias = "cancel")]
    Kill(JobArgs),
    /// Delete a job and kill its tasks.
    Remove(JobArgs),
    /// Print the output of a job's latest task.
    Logs {
        #[command(flatten)]
        job: JobArgs,
        #[command(flatten)]
        output: OutputFlags,
    },
}

#[derive(Args, Debug)]
pub(crate) struct ChronosFlags {
    /// The Chronos instances, separated by commas, or any one of them [default: ask the master].
    #[arg(long, value_name = "HOST:PORT")]
    chronos: Option<String>,
    #[command(flatten)]
    remote: RemoteFlags,
}

#[derive(Args, Debug)]
pub(crate) struct JobArgs {
    /// The job's name.
    name: String,
    #[command(flatten)]
    chronos: ChronosFlags,
}

impl ChronosFlags {
    fn with<T>(&self, act: impl AsyncFnOnce(&Rest) -> Result<T, Failure>) -> Result<T, Failure> {
        Rest::with("chronos", self.chronos.as_deref(), mesos_chronos::PORT, &self.remote, act)
    }
}

impl JobArgs {
    fn path(&self, route: &str) -> Result<String, Failure> {
        match self.name.contains('/') {
            true => Err(Failure::new("a job's name has no slash; `mesos job list` lists the jobs")),
            false => Ok(format!("/v1/scheduler/{route}/{}", escaped(&self.name))),
        }
    }

    fn history(&self) -> Result<Value, Failure> {
        self.chronos.with(async |api| api.get(&format!("{}/history", self.path("job")?)).await)
    }

    fn delete(&self, route: &str) -> Result<(), Failure> {
        self.chronos.with(async |api| api.call("DELETE", &self.path(route)?, None).await.map(drop))
    }
}

pub(super) fn run(command: JobCommand, as_json: bool) -> Result<(), Failure> {
    let done = |job: &JobArgs, result: &str| match as_json {
        true => output::json(&json!({ "name": job.name, "result": result })),
        false => output::line(format!("{result} {}", job.name)),
    };
    match command {
        JobCommand::Add { file, chronos } => add(&file, &chronos, as_json),
        JobCommand::List { filter, chronos } => {
            let all = chronos.with(async |api| api.get("/v1/scheduler/jobs/overview").await)?;
            let jobs = json!({ "jobs": Vec::from_iter(list(&all, "jobs").filter(|job| is_in(job, &filter))) });
            show(as_json, &jobs, || job_table(&jobs), filter.if_empty("no jobs; add one with `mesos job add FILE`"))
        }
        JobCommand::Show(job) => details::show(&job, as_json),
        JobCommand::Run { job, arguments, wait, timeout } => {
            let due = run_now(&job, &arguments.unwrap_or_default())?;
            if !wait {
                return done(&job, "queued");
            }
            let due = due.ok_or_else(|| Failure::new("the run is queued, but --wait needs Chronos 0.3.0 or later"))?;
            wait::until_succeeded(&job, &due, timeout)?;
            done(&job, "succeeded")
        }
        JobCommand::History(job) => {
            let history = job.history()?;
            show(as_json, &history, || run_table(&history), "no runs yet")
        }
        JobCommand::Kill(job) => job.delete("task/kill").and_then(|()| done(&job, "killing")),
        JobCommand::Remove(job) => job.delete("job").and_then(|()| done(&job, "removed")),
        JobCommand::Logs { job, output } => {
            let task = list(&job.history()?, "runs").map(|run| text(run, "taskId")).find(|id| !id.is_empty());
            let task =
                task.ok_or_else(|| Failure::new(format!("{} has not started yet; see `mesos job history`", job.name)))?;
            let args = LogsArgs { remote: job.chronos.remote, task, framework: None, output, archived: false };
            on(&args.remote, async |cluster| logs::print(cluster, &args, as_json).await)
        }
    }
}

fn add(file: &DefinitionArgs, chronos: &ChronosFlags, as_json: bool) -> Result<(), Failure> {
    let definition = file.read(Kind::Job, mesos_chronos::unknown_members)?;
    if file.dry_run {
        let planned = chronos.with(async |api| preview::request(api, "/v1/scheduler/plan", &definition).await)?;
        return on(&chronos.remote, async |cluster| preview::print(cluster, &planned, as_json).await);
    }
    let name = text(&definition, "name");
    let job = chronos.with(async |api| {
        api.call("POST", "/v1/scheduler/iso8601", Some(&definition)).await?;
        api.get(&format!("/v1/scheduler/job/{}", escaped(&name))).await
    })?;
    if as_json { output::json(&job) } else { output::line(format!("added {name}: {}", trigger(&definition))) }
}

/// Returns the run's due time.
fn run_now(job: &JobArgs, arguments: &str) -> Result<Option<String>, Failure> {
    let request = Request::get(&format!("{}?arguments={}", job.path("job")?, escaped(arguments)));
    let response = job.chronos.with(async |api| api.send(Request { method: "PUT".into(), ..request }).await)?;
    match response.headers.get(mesos_chronos::SKIPPED_HEADER) {
        Some(reason) => Err(Failure::new(format!("skipped: {reason}; wait for it, or use `mesos job kill`"))),
        None => rest::json_of(&response).map(|_| response.headers.get(mesos_chronos::DUE_HEADER).cloned()),
    }
}

/// A job has a last result and an activity, such as `2 running`, and may be disabled.
fn is_in(job: &Value, filter: &StateFilter) -> bool {
    let has_result = filter.matches(&text(job, "status"));
    let has_activity = text(job, "state").split(' ').any(|word| filter.matches(word));
    has_result || has_activity || (job["disabled"] == true && filter.matches("disabled"))
}

/// One line about an entry of the history.
fn describe_run(run: &Value) -> String {
    let mut line = text(run, "status");
    if let Some(host) = run["host"].as_str() {
        line += &format!(" on {host}");
    }
    if let Some(message) = run["message"].as_str().filter(|message| !message.is_empty()) {
        line += &format!(": {message}");
    }
    printable(&line)
}

fn trigger(job: &Value) -> String {
    let parents: Vec<_> = list(job, "parents").filter_map(Value::as_str).collect();
    match text(job, "schedule") {
        _ if !parents.is_empty() => format!("after {}", parents.join(", ")),
        schedule if schedule.is_empty() => "once, now".to_owned(),
        schedule => schedule,
    }
}

fn job_table(jobs: &Value) -> Table {
    let mut table = Table::new(&["NAME", "LAST", "STATE", "NEXT RUN", "SCHEDULE"]);
    for job in list(jobs, "jobs") {
        let next = if job["disabled"] == true { "disabled" } else { job["nextRun"].as_str().unwrap_or("-") };
        table.row([
            text(job, "name"),
            for_reader(&text(job, "status")),
            for_reader(&text(job, "state")),
            next.to_owned(),
            trigger(job),
        ]);
    }
    table
}

fn run_table(history: &Value) -> Table {
    let mut table = Table::new(&["DUE", ">ATTEMPT", "STATUS", "HOST", "TASK", "MESSAGE"]);
    for run in list(history, "runs") {
        let range = run["dueUntil"].as_str().map(|last| format!(" (all runs up to {last})")).unwrap_or_default();
        let message = text(run, "message") + &range;
        table.row(["due", "attempt", "status", "host", "taskId"].map(|field| text(run, field)).into_iter().chain([message]));
    }
    table
}
