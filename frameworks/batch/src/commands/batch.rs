//! `mesos batch`: submits and manages batch jobs.

pub(crate) mod client;
pub(crate) mod flags;
mod logs;
mod progress;
pub(crate) mod submission;
mod submit;
pub(crate) mod task_output;
mod views;
mod wait;

use clap::{Args, Subcommand};
use mesos_client::{deploy::states::StateFilter, failure::Failure, json::list_of, output, remote::names};
use serde_json::json;

pub(crate) use self::logs::print_logs;
use self::{client::Client, flags::SchedulerFlags};
use crate::model::{JobId, JobView};

#[derive(Subcommand, Debug)]
pub(crate) enum BatchCommand {
    /// Submit a job, and print its ID.
    #[command(after_help = submit::EXAMPLES)]
    #[command(visible_alias = "deploy")]
    Submit(submit::SubmitArgs),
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
    /// Wait for a job to end, and list its failures. The exit status is 0 only if all tasks succeeded.
    Wait(JobArgs),
    /// Kill a job's running tasks, and drop its waiting ones.
    #[command(visible_alias = "kill")]
    Cancel(JobArgs),
    /// Run the failed and cancelled tasks of an ended job again.
    Retry {
        #[command(flatten)]
        job: JobArgs,
        /// Wait for the job to end, as `mesos batch wait` does.
        #[arg(long)]
        wait: bool,
    },
    /// Delete the record of an ended job.
    Remove(JobArgs),
}

#[derive(Args, Debug)]
pub(crate) struct JobArgs {
    /// The job's number or name, as shown by `mesos batch list`.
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
        let jobs = json!(Client::with(&self.scheduler, async |client| client.jobs().await)?);
        let id = names::choose("job", &self.job, list_of(&jobs))?.and_then(|job| job["id"].as_u64());
        self.id = id.ok_or_else(|| Failure::new(format!("no job is named {}; `mesos batch list` shows them", self.job)))?;
        Ok(())
    }
}

pub(super) fn run(mut command: BatchCommand, as_json: bool) -> Result<(), Failure> {
    match &mut command {
        BatchCommand::Submit(_) | BatchCommand::List { .. } => {}
        BatchCommand::Show(views::ShowArgs { job, .. })
        | BatchCommand::Logs(logs::LogsArgs { job, .. })
        | BatchCommand::Retry { job, .. }
        | BatchCommand::Wait(job)
        | BatchCommand::Cancel(job)
        | BatchCommand::Remove(job) => job.resolve()?,
    }
    match command {
        BatchCommand::Submit(args) => submit::run(&args, as_json),
        BatchCommand::List { filter, scheduler } => {
            Client::with(&scheduler, async |client| views::list(client, &filter, as_json).await)
        }
        BatchCommand::Show(args) => {
            Client::with(&args.job.scheduler, async |client| views::show(client, &args, as_json).await)
        }
        BatchCommand::Logs(args) => logs::run(&args, as_json),
        BatchCommand::Wait(job) => wait::run(&job.scheduler, as_json, async |_| Ok(job.id)),
        BatchCommand::Cancel(job) => {
            print_state(&Client::with(&job.scheduler, async |client| client.cancel(job.id).await)?, as_json)
        }
        BatchCommand::Retry { job, wait: true } => {
            wait::run(&job.scheduler, as_json, async |client| Ok(client.retry(job.id).await?.id))
        }
        BatchCommand::Retry { job, wait: false } => {
            print_state(&Client::with(&job.scheduler, async |client| client.retry(job.id).await)?, as_json)
        }
        BatchCommand::Remove(job) => {
            Client::with(&job.scheduler, async |client| client.remove(job.id).await)?;
            match as_json {
                true => output::json(&json!({ "id": job.id, "result": "removed" })),
                false => output::line(format!("removed job {}", job.id)),
            }
        }
    }
}

fn print_state(job: &JobView, as_json: bool) -> Result<(), Failure> {
    if as_json { output::json(&json!(job)) } else { output::line(views::summary(job)) }
}
