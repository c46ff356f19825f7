//! `mesos sbatch`: submits an ordinary batch job whose command, `sbatch/job.sh`, gives a script what Slurm would.

pub(super) mod attributes;
mod hosts;
mod job;
mod mail;
pub(super) mod options;
mod pbs;
mod srun;
#[cfg(test)]
mod tests;

use std::{
    fs::File,
    io::{self, IsTerminal, Read},
    path::Path,
};

use clap::Args;
use mesos_client::{deploy::preview, failure::Failure, output};
use mesos_protocol::roles::Role;
use serde_json::json;

use self::{job::SlurmJob, options::Options, pbs::Pbs};
use super::{
    client::Client,
    flags::SchedulerFlags,
    script::{MAX_SCRIPT_BYTES, text_of},
    submission::Submission,
    wait,
};
use crate::model::{
    INDEX_RANGE, JobId, JobSpec, MAX_PAGE, TaskState, TaskView, TasksOfJob,
    search::Search,
    site::{Host, Site},
};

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
pub(super) fn attached_job(mut options: Options, script: &str, scheduler: &SchedulerFlags) -> Result<SlurmJob, Failure> {
    options.0.insert("no-requeue", String::new());
    let args =
        SbatchArgs { options, shared_dir: false, role: None, user: None, scheduler: scheduler.clone(), script: Vec::new() };
    let mut job = SlurmJob::new(&args, script.as_bytes(), &Options::default())?;
    job.submission.spec.env.insert("MESOS_SBATCH_ATTACHED".to_owned(), "true".to_owned());
    Ok(job)
}

/// Applies the options that depend on the cluster, and checks the job against the agents.
fn fit(mut job: SlurmJob, site: Site, mut hosts: Vec<Host>, is_shared: bool) -> Result<Submission, Failure> {
    attributes::apply(&mut job, &mut hosts, site).map_err(Failure::new)?;
    if site.sends_mail {
        mail::apply(&mut job);
    }
    hosts::fit(&mut job, hosts, is_shared)?;
    for option in &job.unapplied {
        let advice = match *option {
            "gres" => "GPUs are the only such resource; remove the others",
            "nodelist" | "exclude" => "list the hosts without ranges",
            "exclusive" => "it takes no value, and needs an agent that is connected; use --cpus-per-task instead",
            _ => continue,
        };
        return Err(Failure::new(format!("--{option}: {advice}")));
    }
    if !job.unapplied.is_empty() {
        job.submission.warnings.push(format!("these options have no effect: --{}", job.unapplied.join(", --")));
    }
    Ok(job.submission)
}

pub(super) async fn prepare(mut job: SlurmJob, client: &Client, is_shared: bool) -> Result<Submission, Failure> {
    client.extend_timeout();
    find_awaited_tasks(&mut job.submission.spec, client).await?;
    let site = if job.unapplied.is_empty() { Site::default() } else { client.site().await? };
    fit(job, site, client.hosts().await?, is_shared)
}

/// A dependency may name an array's task by its `$SLURM_JOB_ID`.
async fn find_awaited_tasks(spec: &mut JobSpec, client: &Client) -> Result<(), Failure> {
    let mut large = spec.dependencies().split_off(&INDEX_RANGE);
    if large.is_empty() {
        return Ok(());
    }
    for job in client.search(Search { jobs: large.clone(), ended_since: Some(0.0), ..Search::default() }).await? {
        large.remove(&job.id);
    }
    for id in [&mut spec.after, &mut spec.after_any, &mut spec.after_failure].into_iter().flatten() {
        if large.contains(id) {
            spec.after_tasks.push(TasksOfJob { job: *id / INDEX_RANGE, indexes: (*id % INDEX_RANGE).to_string().parse()? });
            *id /= INDEX_RANGE;
        }
    }
    Ok(())
}

/// The job, with the options of the script's `#PBS` lines as its defaults.
fn job_with_pbs(args: &SbatchArgs, script: &[u8]) -> Result<SlurmJob, Failure> {
    // An `#SBATCH` line may have --ignore-pbs.
    let plain = SlurmJob::new(args, script, &Options::default())?;
    if plain.options.has("ignore-pbs") {
        return Ok(plain);
    }
    let pbs = Pbs::parse(&text_of(script));
    if let Some(option) = pbs.unsupported.first() {
        return Err(Failure::new(format!("#PBS {option:.40}: it is not supported; remove it, or add --ignore-pbs")));
    }
    let mut job = if pbs.options.0.is_empty() { plain } else { SlurmJob::new(args, script, &pbs.options)? };
    job.submission.warnings.extend(pbs.warning());
    Ok(job)
}

pub(crate) fn run(mut args: SbatchArgs, as_json: bool) -> Result<(), Failure> {
    // Inside a job, `mesos sbatch` goes on using the user's own login.
    if std::env::args_os().next().is_some_and(|program| Path::new(&program).ends_with("sbatch")) {
        args.scheduler.prefer_job_token();
        args.shared_dir |= std::env::var_os("MESOS_SBATCH_SHARED_DIR").is_some();
    }
    // The value of --nice is optional, so the next word may be the script.
    if let Some(value) = args.options.0.get_mut("nice").filter(|value| !value.is_empty() && value.parse::<i32>().is_err()) {
        args.script.insert(0, std::mem::take(value));
    }
    let script = args.read_script()?;
    let job = job_with_pbs(&args, &script)?;
    let options = job.options.clone();
    let prepare = async |client: &Client| {
        let submission = prepare(job, client, args.shared_dir).await?;
        submission.print_warnings(as_json);
        Ok::<_, Failure>(submission)
    };
    if options.has("test-only") {
        return Client::with(&args.scheduler, async |client| {
            let preview = client.preview(&prepare(client).await?).await?;
            match client.cluster() {
                Ok(cluster) => preview::print(cluster, &preview, as_json).await,
                Err(_) if as_json => output::json(&json!(preview)),
                Err(_) => output::line(format!("the job would {}", preview.steps.join(", "))),
            }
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

/// An exit code alone does not tell, so `job.sh` reports it.
fn was_signalled(task: &TaskView) -> bool {
    let last_line = task.tail.as_ref().and_then(|tail| tail.lines().last());
    task.timed_out
        || task.exceeded.is_some()
        || last_line.is_some_and(|line| line.starts_with("the script was ended by signal"))
}

/// Of a job that has not succeeded. As in Slurm, it is 1 after a signal.
async fn highest_status(client: &Client, id: JobId) -> Result<u8, Failure> {
    let mut highest = 1;
    let mut next = Some(0);
    while let Some(from) = next {
        let page = client.tasks(id, Some(TaskState::Failed), from, MAX_PAGE).await?;
        highest =
            page.tasks.iter().filter(|task| !was_signalled(task)).filter_map(|task| task.exit_code).fold(highest, u8::max);
        next = page.next;
    }
    Ok(highest)
}
