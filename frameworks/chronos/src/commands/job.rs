//! `mesos job`: manages the jobs of Chronos.

mod add;
pub(super) mod details;
mod replies;
mod wait;

use std::time::Duration;

use clap::{Args, Subcommand};
use libprocess::http::Request;
use mesos_client::{
    changes::{self, Report},
    deploy::{
        definition::DefinitionArgs,
        states::{StateFilter, for_reader},
    },
    failure::Failure,
    logs::{self, LogsArgs, OutputFlags},
    output::{self, show},
    plan::{self, Progress, STALL_TIMEOUT, WaitFlags, YesFlag, unreachable},
    remote::{RemoteFlags, escaped, on},
    rest::{self, Rest, typed},
    table::Table,
    workloads::{self, Page, WorkloadChange},
};
use mesos_framework::workloads::{Change, State, WorkloadView};
use mesos_protocol::units::parse_duration;
use serde_json::{Value, json};

use self::replies::{History, JobRow, Overview, Run};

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
        consent: YesFlag,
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
    Kill {
        #[command(flatten)]
        job: JobArgs,
        #[command(flatten)]
        wait: WaitFlags,
    },
    /// Delete a job, kill its tasks, and disable the jobs that run after it.
    Remove {
        #[command(flatten)]
        job: JobArgs,
        #[command(flatten)]
        consent: YesFlag,
        #[command(flatten)]
        wait: WaitFlags,
    },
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
        Rest::with("chronos", self.chronos.as_deref(), crate::PORT, &self.remote, act)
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

    /// Whether the job is known to have no running or queued run.
    async fn is_idle(&self, api: &Rest) -> Result<bool, Failure> {
        Ok(self.view(api).await?.is_some_and(|job| job.wanted == 0 && job.instances.is_empty()))
    }

    async fn view(&self, api: &Rest) -> Result<Option<WorkloadView>, Failure> {
        let request = Request::get(&format!("{}?name={}", workloads::ROUTE, escaped(&self.name)));
        let page = Page::of(&api.send(request).await?)?.unwrap_or_default();
        Ok(page.rows.into_iter().find(|job| job.id == self.name))
    }

    /// Returns whether there was a run to kill.
    async fn kill(&self, api: &Rest, flags: WaitFlags) -> Result<bool, Failure> {
        let was_idle = self.is_idle(api).await?;
        api.call("DELETE", &self.path("task/kill")?, None).await?;
        // The next scheduled run may start meanwhile, so only the killed tasks count.
        let progress = async || {
            let runs = self.view(api).await?.map(|job| job.instances).unwrap_or_default();
            Ok(match runs.iter().find(|run| run.state == State::Stopping) {
                Some(run) => Progress::Stalled { summary: format!("{} is stopping", run.name), limit: STALL_TIMEOUT },
                None => Progress::Done,
            })
        };
        if !flags.detach {
            plan::wait(&api.node, flags, progress).await?;
            unreachable::require_no_tasks(api, &[], |task| task.workload() == self.name).await?;
        }
        Ok(!was_idle)
    }
}

pub(super) fn run(command: JobCommand, as_json: bool) -> Result<(), Failure> {
    let done = |job: &JobArgs, result: &str| match as_json {
        true => output::json(&json!({ "name": job.name, "result": result })),
        false => output::line(format!("{result} {}", job.name)),
    };
    match command {
        JobCommand::Add { file, consent, chronos } => add::run(&file, consent, &chronos, as_json),
        JobCommand::List { filter, chronos } => list_jobs(&chronos, &filter, as_json),
        JobCommand::Show(job) => details::show(&job, as_json),
        JobCommand::Run { job, arguments, wait, timeout } => {
            let due = run_now(&job, &arguments.unwrap_or_default())?;
            if !wait {
                return done(&job, "queued");
            }
            let due = due.ok_or_else(|| {
                Failure::new("the run is queued, but Chronos did not say for which time, so --wait cannot follow it")
            })?;
            wait::until_succeeded(&job, &due, timeout)?;
            done(&job, "succeeded")
        }
        JobCommand::History(job) => {
            let history = job.history()?;
            let History { runs } = typed(&history)?;
            show(as_json, &history, || run_table(runs), "no runs yet")
        }
        JobCommand::Kill { job, wait } => {
            let had_run = job.chronos.with(async |api| job.kill(api, wait).await)?;
            if !had_run {
                Report::new(as_json).line(changes::nothing(format_args!("{} has no running or queued run", job.name)))?;
            }
            if had_run || as_json { done(&job, if wait.detach { "killing" } else { "killed" }) } else { Ok(()) }
        }
        JobCommand::Remove { job, consent, wait } => job.chronos.with(async |api| {
            let removal = WorkloadChange::of(api, &job.name, Change::Remove { destroy_data: false }, as_json).await?;
            removal.run(consent.into(), wait).await.map(drop)
        }),
        JobCommand::Logs { job, output } => {
            let task = typed::<History>(&job.history()?)?.runs.into_iter().find_map(|run| run.task_id);
            let task =
                task.ok_or_else(|| Failure::new(format!("{} has not started yet; see `mesos job history`", job.name)))?;
            let args = LogsArgs { remote: job.chronos.remote, task, framework: None, output, archived: false };
            on(&args.remote, async |cluster| logs::print(cluster, &args, as_json).await)
        }
    }
}

/// Returns the run's due time.
fn run_now(job: &JobArgs, arguments: &str) -> Result<Option<String>, Failure> {
    let request = Request::get(&format!("{}?arguments={}", job.path("job")?, escaped(arguments)));
    let response = job.chronos.with(async |api| api.send(Request { method: "PUT".into(), ..request }).await)?;
    match response.headers.get(crate::SKIPPED_HEADER) {
        Some(reason) => Err(Failure::new(format!("skipped: {reason}; wait for it, or use `mesos job kill`"))),
        None => rest::json_of(&response).map(|_| response.headers.get(crate::DUE_HEADER).cloned()),
    }
}

fn list_jobs(chronos: &ChronosFlags, filter: &StateFilter, as_json: bool) -> Result<(), Failure> {
    let Overview { jobs } = chronos.with(async |api| api.read("/v1/scheduler/jobs/overview").await)?;
    let mut matching = Vec::new();
    let mut table = Table::new(&["NAME", "LAST", "STATE", "NEXT RUN", "SCHEDULE"]);
    for job in jobs {
        if is_in(&job, filter) {
            let next = if job.disabled { "disabled" } else { job.next_run.as_deref().unwrap_or("-") };
            table.row([job.name.clone(), for_reader(&job.status), for_reader(&job.state), next.to_owned(), job.trigger()]);
            matching.push(job);
        }
    }
    show(as_json, &json!({ "jobs": matching }), || table, filter.if_empty("no jobs; add one with `mesos job add FILE`"))
}

fn is_in(job: &JobRow, filter: &StateFilter) -> bool {
    let has_activity = job.state.split(' ').any(|word| filter.matches(word));
    filter.matches(&job.status) || has_activity || (job.disabled && filter.matches("disabled"))
}

fn run_table(runs: impl IntoIterator<Item = Run>) -> Table {
    let mut table = Table::new(&["DUE", ">ATTEMPT", "STATUS", "HOST", "TASK", "MESSAGE"]);
    for run in runs {
        let range = run.due_until.map(|last| format!(" (all runs up to {last})")).unwrap_or_default();
        table.row([
            run.due,
            run.attempt.to_string(),
            run.status,
            run.host.unwrap_or_default(),
            run.task_id.unwrap_or_default(),
            run.message + &range,
        ]);
    }
    table
}
