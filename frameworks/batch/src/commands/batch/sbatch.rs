//! `mesos sbatch`: submits an ordinary batch job whose command, `sbatch/job.sh`, gives a script what Slurm would.

mod hosts;
mod job;
pub(super) mod options;
mod srun;
#[cfg(test)]
mod tests;

use std::{
    fs::File,
    io::{self, IsTerminal, Read},
};

use clap::Args;
use mesos_client::{deploy::preview, failure::Failure, output};
use mesos_protocol::roles::Role;
use serde_json::json;

use self::{job::SlurmJob, options::Options};
use super::{client::Client, flags::SchedulerFlags, script::MAX_SCRIPT_BYTES, submission::Submission, wait};
use crate::model::{JobId, MAX_PAGE, TaskState};

/// Seconds between SIGTERM and SIGKILL, as in Slurm.
pub(super) const KILL_WAIT: f64 = 30.0;

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  mesos sbatch job.sh input.txt\n  mesos sbatch --array 1-100 --mem 4G --wait job.sh")]
pub(crate) struct SbatchArgs {
    #[command(flatten)]
    options: Options,
    /// The agents have the working directory, although it is on a disk of this host, as with containers or virtual machines.
    #[arg(long)]
    shared_dir: bool,
    /// Role to use resources from [default: a member's only role, or else the scheduler's].
    #[arg(long)]
    role: Option<Role>,
    /// User to run the script as [default: a member's only run-as user, or else the current user].
    #[arg(long)]
    user: Option<String>,
    #[command(flatten)]
    scheduler: SchedulerFlags,
    /// The script, and its arguments [default: read the script from stdin].
    #[arg(trailing_var_arg = true, conflicts_with = "wrap", value_name = "SCRIPT")]
    script: Vec<String>,
}

impl SbatchArgs {
    fn read_script(&self) -> Result<Vec<u8>, String> {
        if let Some(command) = self.options.get("wrap") {
            return Ok(format!("#!/bin/sh\n{command}\n").into_bytes());
        }
        let source: Box<dyn Read> = match self.script.first() {
            Some(path) => Box::new(File::open(path).map_err(|error| format!("cannot read {path}: {error}"))?),
            None if io::stdin().is_terminal() => return Err("name a script, or use --wrap COMMAND".to_owned()),
            None => Box::new(io::stdin()),
        };
        let mut script = Vec::new();
        let read = source.take(MAX_SCRIPT_BYTES as u64 + 1).read_to_end(&mut script);
        if read.map_err(|error| format!("cannot read the script: {error}"))? > MAX_SCRIPT_BYTES {
            return Err("a script has at most 1 MiB; run a larger program with --wrap COMMAND".to_owned());
        }
        Ok(script)
    }
}

/// A job whose output goes to its sandbox, and that runs at most once.
pub(super) fn attached_job(mut options: Options, script: String, scheduler: &SchedulerFlags) -> Result<SlurmJob, Failure> {
    options.0.insert("no-requeue", String::new());
    let args =
        SbatchArgs { options, shared_dir: false, role: None, user: None, scheduler: scheduler.clone(), script: Vec::new() };
    let mut job = SlurmJob::new(&args, script.into_bytes())?;
    job.submission.spec.env.insert("MESOS_SBATCH_ATTACHED".to_owned(), "true".to_owned());
    Ok(job)
}

/// Checks the job against the agents, and prints its warnings.
pub(super) async fn fit(mut job: SlurmJob, client: &Client, is_shared: bool, as_json: bool) -> Result<Submission, Failure> {
    let agents = client.cluster().agents().await?;
    hosts::fit(&mut job, agents.registered.iter().map(hosts::Host::of).collect(), is_shared)?;
    job.submission.print_warnings(as_json);
    Ok(job.submission)
}

pub(crate) fn run(mut args: SbatchArgs, as_json: bool) -> Result<(), Failure> {
    // The value of --nice is optional, so the next word may be the script.
    if let Some(value) = args.options.0.get_mut("nice").filter(|value| !value.is_empty() && value.parse::<i32>().is_err()) {
        args.script.insert(0, std::mem::take(value));
    }
    let job = args.read_script().and_then(|script| SlurmJob::new(&args, script)).map_err(Failure::new)?;
    let options = job.options.clone();
    let prepare = async |client: &Client| fit(job, client, args.shared_dir, as_json).await;
    if options.has("test-only") {
        return Client::with(&args.scheduler, async |client| {
            preview::print(client.cluster(), &client.preview(&prepare(client).await?).await?, as_json).await
        });
    }
    let mut submitted = None;
    let submit = async |client: &Client| {
        let job = client.submit(&prepare(client).await?).await?;
        submitted = Some(job.id);
        if as_json && !options.has("wait") {
            output::json(&json!(job))?;
        } else if !as_json && !options.has("quiet") {
            output::line(format!("{}{}", if options.has("parsable") { "" } else { "Submitted batch job " }, job.id))?;
        }
        Ok(job.id)
    };
    if !options.has("wait") {
        return Client::with(&args.scheduler, submit).map(drop);
    }
    match (wait::run(&args.scheduler, None, as_json, submit), submitted) {
        (Err(failure), Some(id)) if failure == Failure::silent(1) => {
            Err(Failure::silent(Client::with(&args.scheduler, async |client| highest_status(client, id).await)?))
        }
        (result, _) => result,
    }
}

/// Of a job that has not succeeded.
async fn highest_status(client: &Client, id: JobId) -> Result<u8, Failure> {
    let mut highest = 1;
    let mut next = Some(0);
    while let Some(from) = next {
        let page = client.tasks(id, Some(TaskState::Failed), from, MAX_PAGE).await?;
        highest = page.tasks.iter().filter_map(|task| task.exit_code).fold(highest, u8::max);
        next = page.next;
    }
    Ok(highest)
}
