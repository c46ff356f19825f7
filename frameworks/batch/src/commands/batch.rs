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
use mesos_client::{
    changes::Report,
    deploy::states::StateFilter,
    failure::Failure,
    output,
    plan::{ConsentFlags, WaitFlags},
    workloads::WorkloadChange,
};
use mesos_framework::workloads::Change;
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
    #[command(after_help = "Examples:\n  mesos batch get 7\n  mesos batch get 7 --tasks 1-10 --to results --wait")]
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
    /// Kill the running tasks of jobs, and drop their waiting ones.
    #[command(
        visible_alias = "kill",
        after_help = "Examples:\n  mesos batch cancel 7 8\n  mesos batch cancel 7 --tasks 1-10,15"
    )]
    Cancel {
        #[command(flatten)]
        jobs: JobsArgs,
        /// Only these tasks of one job, as in 3 or 1-10,15.
        #[arg(long, value_name = "INDEXES", value_parser = parse_indexes)]
        tasks: Option<Indexes>,
        /// Do not wait for the tasks to end.
        #[arg(long, short)]
        detach: bool,
    },
    /// Run the failed and cancelled tasks of ended jobs again, or chosen tasks.
    Retry {
        #[command(flatten)]
        jobs: JobsArgs,
        /// These tasks of one job, as in 3 or 1-10,15, whatever their result. The job need not have ended. The results of an
        /// earlier success stay available to `get --previous` and `logs --previous`.
        #[arg(long, value_name = "INDEXES", value_parser = parse_indexes)]
        tasks: Option<Indexes>,
        #[command(flatten)]
        resize: flags::ResizeFlags,
        /// Wait for the job to end, as `mesos batch wait` does.
        #[arg(long)]
        wait: bool,
    },
    /// Delete the record of an ended job. That needs --destroy-data until `mesos batch get` has copied its results.
    Remove {
        #[command(flatten)]
        job: JobArgs,
        #[command(flatten)]
        consent: ConsentFlags,
    },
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
        self.id = match self.job.parse() {
            Ok(id) => id,
            Err(_) => Client::with(&self.scheduler, async |client| find_named(client, &self.job).await)?,
        };
        Ok(())
    }
}

#[derive(Args, Debug)]
pub(crate) struct JobsArgs {
    /// The jobs' numbers or names, as shown by `mesos batch list`. The name of several jobs means the newest.
    #[arg(id = "job", required = true, value_name = "JOB")]
    jobs: Vec<String>,
    #[command(flatten)]
    scheduler: SchedulerFlags,
}

impl JobsArgs {
    fn require_one(&self, flag: &str) -> Result<(), Failure> {
        if self.jobs.len() > 1 {
            return Err(Failure::new(format!("{flag} takes one job; repeat the command for each")).with_code(2));
        }
        Ok(())
    }

    /// Fails unless all exist, so that a mistyped word changes no job.
    async fn resolve(&self, client: &Client) -> Result<Vec<JobId>, Failure> {
        let mut ids = Vec::new();
        for word in &self.jobs {
            let id = match word.parse() {
                Ok(id) => client.job(id).await?.id,
                Err(_) => find_named(client, word).await?,
            };
            if !ids.contains(&id) {
                ids.push(id);
            }
        }
        Ok(ids)
    }
}

async fn find_named(client: &Client, name: &str) -> Result<JobId, Failure> {
    if let Some(id) = client.jobs().await?.iter().filter(|job| job.name == name).map(|job| job.id).max() {
        return Ok(id);
    }
    let advice = if let Some((job, index)) = flags::job_and_index(name) {
        format!("for that task, write `{job} {index}` after show or logs, and otherwise `{job} --tasks {index}`")
    } else if parse_indexes(name).is_ok() {
        format!("for tasks, write `--tasks {name}`")
    } else {
        "`mesos batch list` shows them".to_owned()
    };
    Err(Failure::new(format!("no job is named {name}; {advice}")))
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
        BatchCommand::Submit(_) | BatchCommand::List { .. } | BatchCommand::Cancel { .. } | BatchCommand::Retry { .. } => {}
        BatchCommand::Show(views::ShowArgs { job, .. })
        | BatchCommand::Logs(logs::LogsArgs { job, .. })
        | BatchCommand::Wait(job)
        | BatchCommand::Get(get::GetArgs { job, .. })
        | BatchCommand::Status(job)
        | BatchCommand::Limit { job, .. }
        | BatchCommand::Remove { job, .. } => job.resolve()?,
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
        BatchCommand::Cancel { jobs, tasks, detach } => {
            if tasks.is_some() {
                jobs.require_one("--tasks")?;
            }
            Client::with(&jobs.scheduler, async |client| {
                // All jobs stop before the first is awaited.
                let mut cancelled = Vec::new();
                for id in jobs.resolve(client).await? {
                    cancelled.push(control::cancel(client, id, tasks.as_ref(), report).await?);
                }
                for mut job in cancelled {
                    if !detach {
                        job = control::await_end(client, job, tasks.as_ref()).await?;
                    }
                    print_state(&job, as_json)?;
                }
                Ok(())
            })
        }
        BatchCommand::Retry { jobs, tasks, resize, wait } => {
            if tasks.is_some() {
                jobs.require_one("--tasks")?;
            }
            let retry =
                async |client: &Client, id| control::retry(client, id, tasks.as_ref(), resize.request(), report).await;
            if !wait {
                return Client::with(&jobs.scheduler, async |client| {
                    for id in jobs.resolve(client).await? {
                        print_state(&retry(client, id).await?, as_json)?;
                    }
                    Ok(())
                });
            }
            jobs.require_one("--wait")?;
            wait::run(&jobs.scheduler, None, as_json, async |client| {
                let id = jobs.resolve(client).await?[0];
                Ok(retry(client, id).await?.id)
            })
        }
        BatchCommand::Remove { job, consent } => Client::with(&job.scheduler, async |client| {
            let id = client.job(job.id).await?.id.to_string();
            let change = Change::Remove { destroy_data: consent.destroy_data };
            let removal = WorkloadChange::of(client.rest()?, &id, change, as_json).await?;
            removal.run(consent, WaitFlags::unless_detached(false)).await.map(drop)
        }),
    }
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
