//! `mesos job`: manages the jobs of Chronos.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use libprocess::http::Request;
use serde_json::{Value, json};

use super::{list, logs, on, show, text};
use crate::{
    args::LogsArgs,
    failure::Failure,
    output,
    remote::{RemoteFlags, escaped},
    rest::{self, Rest},
    table::Table,
};

#[derive(Subcommand, Debug)]
pub(crate) enum JobCommand {
    /// Add a job from a JSON file, or replace the job of that name.
    #[command(
        after_help = "Example:\n  echo '{\"name\": \"tick\", \"schedule\": \"*/5 * * * *\", \"command\": \"date\"}' | mesos job add -"
    )]
    Add {
        /// The job's definition; - reads stdin.
        file: PathBuf,
        #[command(flatten)]
        chronos: ChronosFlags,
    },
    /// List the jobs with their state and next run.
    List(ChronosFlags),
    /// Queue a run now.
    Run {
        #[command(flatten)]
        job: JobArgs,
        /// Text to append to the command for this run.
        #[arg(long, value_name = "TEXT")]
        arguments: Option<String>,
    },
    /// List a job's runs, newest first, with the reason of each wait, skip and failure.
    History(JobArgs),
    /// Kill a job's running tasks, and drop its queued run.
    Kill(JobArgs),
    /// Delete a job and kill its tasks.
    Remove(JobArgs),
    /// Print the output of a job's latest task.
    Logs {
        #[command(flatten)]
        job: JobArgs,
        /// Keep printing new output until the task ends.
        #[arg(long, short)]
        follow: bool,
        /// Print stderr instead of stdout.
        #[arg(long)]
        stderr: bool,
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
        JobCommand::List(chronos) => {
            let jobs = chronos.with(async |api| api.get("/v1/scheduler/jobs/overview").await)?;
            show(as_json, &jobs, || job_table(&jobs), "no jobs; add one with `mesos job add FILE`")
        }
        JobCommand::Run { job, arguments } => {
            run_now(&job, &arguments.unwrap_or_default()).and_then(|()| done(&job, "queued"))
        }
        JobCommand::History(job) => {
            let history = job.history()?;
            show(as_json, &history, || run_table(&history), "no runs yet")
        }
        JobCommand::Kill(job) => job.delete("task/kill").and_then(|()| done(&job, "killing")),
        JobCommand::Remove(job) => job.delete("job").and_then(|()| done(&job, "removed")),
        JobCommand::Logs { job, follow, stderr } => {
            let task = list(&job.history()?, "runs").map(|run| text(run, "taskId")).find(|id| !id.is_empty());
            let task =
                task.ok_or_else(|| Failure::new(format!("{} has not started yet; see `mesos job history`", job.name)))?;
            let args = LogsArgs { remote: job.chronos.remote, task, framework: None, follow, stderr, archived: false };
            on(&args.remote, async |cluster| logs::print(cluster, &args, as_json).await)
        }
    }
}

fn add(file: &Path, chronos: &ChronosFlags, as_json: bool) -> Result<(), Failure> {
    let definition = rest::read_definition(file)?;
    let name = text(&definition, "name");
    let job = chronos.with(async |api| {
        api.call("POST", "/v1/scheduler/iso8601", Some(&definition)).await?;
        api.get(&format!("/v1/scheduler/job/{}", escaped(&name))).await
    })?;
    if as_json { output::json(&job) } else { output::line(format!("added {name}: {}", trigger(&definition))) }
}

fn run_now(job: &JobArgs, arguments: &str) -> Result<(), Failure> {
    let request = Request::get(&format!("{}?arguments={}", job.path("job")?, escaped(arguments)));
    let response = job.chronos.with(async |api| api.send(Request { method: "PUT".into(), ..request }).await)?;
    match response.headers.get(mesos_chronos::SKIPPED_HEADER) {
        Some(reason) => Err(Failure::new(format!("skipped: {reason}; wait for it, or use `mesos job kill`"))),
        None => rest::json_of(&response).map(drop),
    }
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
        table.row([text(job, "name"), text(job, "status"), text(job, "state"), next.to_owned(), trigger(job)]);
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
