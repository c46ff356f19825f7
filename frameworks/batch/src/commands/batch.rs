//! `mesos batch`: submits and manages batch jobs.

pub(crate) mod client;
mod control;
mod directives;
pub(crate) mod flags;
mod get;
mod logs;
mod progress;
pub(super) mod sbatch;
mod script;
mod slurm;
pub(super) mod slurm_commands;
pub(crate) mod submission;
mod submit;
pub(crate) mod task_output;
mod views;
mod wait;

use clap::{Args, Subcommand};
use mesos_client::{changes::Report, deploy::states::StateFilter, failure::Failure, output};
use serde_json::json;

pub(crate) use self::logs::print_logs;
use self::{client::Client, flags::SchedulerFlags};
use crate::model::{Indexes, JobId, JobState, JobView, Limit};

#[derive(Subcommand, Debug)]
pub(crate) enum BatchCommand {
    /// Submit a job, and print its ID.
    #[command(after_help = submit::EXAMPLES)]
    #[command(visible_alias = "deploy")]
    Submit(Box<submit::SubmitArgs>),
    /// List the jobs, newest first.
    List {
        #[command(flatten)]
        filter: StateFilter,
        #[command(flatten)]
        scheduler: SchedulerFlags,
    },
    /// Show a job with its failed tasks, or one task.
    #[command(after_help = "Examples:\n  mesos batch show 7\n  mesos batch show 7 42\n  mesos batch show 7 --tasks failed")]
    Show(views::ShowArgs),
    /// Print the output of one task, or of all tasks in order.
    #[command(after_help = "Examples:\n  mesos batch logs 7 > results.txt\n  mesos batch logs 7 42 --stderr --follow")]
    Logs(logs::LogsArgs),
    /// Copy the files that a job has collected to this machine. Repeat it to resume.
    #[command(after_help = "Examples:\n  mesos batch get 7\n  mesos batch get 7 1-10 --to results --wait")]
    Get(get::GetArgs),
    /// Print `running`, `success` or `failed`, for workflow tools such as Snakemake.
    Status(JobArgs),
    /// Change how many tasks of a job run at a time. No running task is killed.
    Limit {
        #[command(flatten)]
        job: JobArgs,
        /// A number, or `none`. With 0, the job starts no task.
        #[arg(value_parser = parse_limit)]
        limit: Limit,
    },
    /// Wait for a job to end, and list its failures. The exit status is 0 only if all tasks succeeded.
    Wait(JobArgs),
    /// Kill a job's running tasks, and drop its waiting ones.
    #[command(visible_alias = "kill")]
    Cancel {
        #[command(flatten)]
        job: JobArgs,
        /// Only these tasks, as in 3 or 1-10,15.
        #[arg(value_parser = parse_indexes)]
        indexes: Option<Indexes>,
    },
    /// Run the failed and cancelled tasks of an ended job again, or chosen tasks.
    Retry {
        #[command(flatten)]
        job: JobArgs,
        /// These tasks, as in 3 or 1-10,15, whatever their result. The job need not have ended. The results of an
        /// earlier success stay available to `get --previous` and `logs --previous`.
        #[arg(value_parser = parse_indexes)]
        indexes: Option<Indexes>,
        #[command(flatten)]
        resize: flags::ResizeFlags,
        /// Wait for the job to end, as `mesos batch wait` does.
        #[arg(long)]
        wait: bool,
    },
    /// Delete the record of an ended job. On a terminal, it asks first if the job has results.
    Remove(JobArgs),
}

#[derive(Args, Debug)]
pub(crate) struct JobArgs {
    /// The job's number or name, as shown by `mesos batch list`. The name of several jobs means the newest.
    job: String,
    /// Set by `resolve`.
    #[arg(skip)]
    id: JobId,
    #[command(flatten)]
    scheduler: SchedulerFlags,
}

impl JobArgs {
    fn resolve(&mut self) -> Result<(), Failure> {
        if let Ok(id) = self.job.parse() {
            self.id = id;
            return Ok(());
        }
        let jobs = Client::with(&self.scheduler, async |client| client.jobs().await)?;
        let id = jobs.iter().filter(|job| job.name == self.job).map(|job| job.id).max();
        if id.is_none()
            && let Some((job, index)) = flags::job_and_index(&self.job)
        {
            return Err(Failure::new(format!("no job is named {}; for that task, write `{job} {index}`", self.job)));
        }
        self.id = id.ok_or_else(|| Failure::new(format!("no job is named {}; `mesos batch list` shows them", self.job)))?;
        Ok(())
    }
}

fn parse_indexes(text: &str) -> Result<Indexes, String> {
    if text.contains('%') {
        return Err("expected indexes without %N; `mesos batch limit` changes the limit".to_owned());
    }
    text.parse()
}

fn parse_limit(text: &str) -> Result<Limit, &'static str> {
    let max_running = if text == "none" { None } else { Some(text.parse().map_err(|_| "expected a number, or none")?) };
    Ok(Limit { max_running })
}

pub(super) fn run(mut command: BatchCommand, as_json: bool) -> Result<(), Failure> {
    match &mut command {
        BatchCommand::Submit(_) | BatchCommand::List { .. } => {}
        BatchCommand::Show(views::ShowArgs { job, .. })
        | BatchCommand::Logs(logs::LogsArgs { job, .. })
        | BatchCommand::Retry { job, .. }
        | BatchCommand::Wait(job)
        | BatchCommand::Get(get::GetArgs { job, .. })
        | BatchCommand::Status(job)
        | BatchCommand::Limit { job, .. }
        | BatchCommand::Cancel { job, .. }
        | BatchCommand::Remove(job) => job.resolve()?,
    }
    let report = Report::new(as_json);
    match command {
        BatchCommand::Submit(args) => submit::run(&args, as_json),
        BatchCommand::List { filter, scheduler } => {
            Client::with(&scheduler, async |client| views::list(client, &filter, as_json).await)
        }
        BatchCommand::Show(args) => {
            Client::with(&args.job.scheduler, async |client| views::show(client, &args, as_json).await)
        }
        BatchCommand::Logs(args) => logs::run(&args, as_json),
        BatchCommand::Get(args) => get::run(&args, as_json),
        BatchCommand::Status(job) => print_status(&job, as_json),
        BatchCommand::Limit { job, limit } => print_state(
            &Client::with(&job.scheduler, async |client| control::limit(client, job.id, limit, report).await)?,
            as_json,
        ),
        BatchCommand::Wait(job) => wait::run(&job.scheduler, None, as_json, async |_| Ok(job.id)),
        BatchCommand::Cancel { job, indexes } => {
            let cancel = async |client: &Client| control::cancel(client, job.id, indexes.as_ref(), report).await;
            print_state(&Client::with(&job.scheduler, cancel)?, as_json)
        }
        BatchCommand::Retry { job, indexes, resize, wait } => {
            let retry =
                async |client: &Client| control::retry(client, job.id, indexes.as_ref(), resize.request(), report).await;
            match wait {
                true => wait::run(&job.scheduler, None, as_json, async |client| Ok(retry(client).await?.id)),
                false => print_state(&Client::with(&job.scheduler, retry)?, as_json),
            }
        }
        BatchCommand::Remove(job) => {
            Client::with(&job.scheduler, async |client| remove(client, job.id).await)?;
            match as_json {
                true => output::json(&json!({ "id": job.id, "result": "removed" })),
                false => output::line(format!("removed job {}", job.id)),
            }
        }
    }
}

async fn remove(client: &Client, id: JobId) -> Result<(), Failure> {
    let job = client.job(id).await?;
    let has_results = job.counts.succeeded > 0 || client.has_previous_runs(id).await;
    let question = format!("The output and the files of its tasks can no longer be read afterwards. Remove job {id}?");
    if job.state.has_ended() && has_results && !output::confirm(&question, false) {
        return Err(Failure::new(format!("job {id} was not removed")));
    }
    client.remove(id).await
}

fn print_state(job: &JobView, as_json: bool) -> Result<(), Failure> {
    if as_json { output::json(&json!(job)) } else { output::line(views::summary(job)) }
}

fn print_status(job: &JobArgs, as_json: bool) -> Result<(), Failure> {
    let job = Client::with(&job.scheduler, async |client| {
        // Snakemake gives up its whole workflow if this command fails.
        client.extend_timeout();
        client.job(job.id).await
    })?;
    let status = match job.state {
        JobState::Succeeded => "success",
        JobState::Failed | JobState::Cancelled => "failed",
        _ => "running",
    };
    if as_json { output::json(&json!({ "id": job.id, "status": status })) } else { output::line(status) }
}
