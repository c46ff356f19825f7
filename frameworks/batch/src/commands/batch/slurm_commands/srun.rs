//! `srun` outside of a job: submits a job of `sbatch` that has one step, and shows its output.

use std::{
    fs, io,
    os::unix::{fs::FileTypeExt, process::CommandExt},
    path::Path,
    process::Command,
};

use clap::{Arg, ArgMatches, Args, FromArgMatches, Parser};
use futures_util::future::try_join;
use libprocess::os::blocking;
use mesos_client::{
    failure::Failure,
    output,
    signals::{self, Inbox},
};
use mesos_executors::batch::output::Stream;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::parse;
use crate::{
    commands::batch::{
        client::Client,
        flags::{SchedulerFlags, shell_words},
        sbatch::{
            self,
            options::{self, Options},
        },
        task_output,
    },
    model::{JobId, TaskState, TaskView},
};

/// The options of `sbatch` that mean the same here.
const JOB_OPTIONS: &str = "cpus-per-task cpus-per-gpu mincpus ntasks ntasks-per-node nodes mem mem-per-cpu mem-per-gpu gpus gpus-per-node \
                           gpus-per-task gres tmp time job-name chdir export dependency nodelist exclude begin comment partition account \
                           qos constraint";

struct JobOptions(Options);

fn job_options() -> impl Iterator<Item = options::Known> {
    options::all().filter(|known| JOB_OPTIONS.split_whitespace().any(|name| name == known.name))
}

impl FromArgMatches for JobOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<JobOptions, clap::Error> {
        let mut options = JobOptions(Options::default());
        options.update_from_arg_matches(matches)?;
        Ok(options)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        let JobOptions(Options(options)) = self;
        options.extend(job_options().filter_map(|known| Some((known.name, matches.get_one::<String>(known.name)?.clone()))));
        Ok(())
    }
}

impl Args for JobOptions {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
            .args(job_options().map(|known| Arg::new(known.name).long(known.name).short(known.letter).help("As in sbatch")))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        JobOptions::augment_args(command)
    }
}

/// Run a command as a batch job on one host, and show its output.
#[derive(Parser)]
struct Srun {
    #[command(flatten)]
    job: JobOptions,
    /// The file for stdin, or none.
    #[arg(short, long)]
    input: Option<String>,
    /// The file for stdout.
    #[arg(short, long)]
    output: Option<String>,
    /// The file for stderr.
    #[arg(short, long)]
    error: Option<String>,
    /// The kind of MPI, or none.
    #[arg(long)]
    mpi: Option<String>,
    /// Start each line with its task's number.
    #[arg(short, long)]
    label: bool,
    /// Show the output as it appears, which is the default.
    #[arg(short, long)]
    unbuffered: bool,
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<String>,
}

impl Srun {
    fn script(&self, passes_stdin: bool) -> String {
        let input = self.input.as_deref().map(|input| if input == "none" { "/dev/null" } else { input });
        let mut words = vec!["srun"];
        for (option, value) in
            [("-i", input), ("-o", self.output.as_deref()), ("-e", self.error.as_deref()), ("--mpi", self.mpi.as_deref())]
        {
            words.extend(value.into_iter().flat_map(|value| [option, value]));
        }
        words.extend(self.label.then_some("--label"));
        words.push("--");
        words.extend(self.command.iter().map(String::as_str));
        let redirection = if passes_stdin { r#" <"$MESOS_SBATCH_FILES/stdin""# } else { "" };
        format!("#!/bin/sh\nexec {}{redirection}\n", shell_words(&words))
    }
}

/// Whether stdin is a file or a pipe. It is read to its end before the job is submitted, so a pipe that nobody uses, as under
/// `ssh`, is refused.
fn has_stdin() -> Result<bool, Failure> {
    let Ok(kind) = fs::metadata("/dev/stdin").map(|stdin| stdin.file_type()) else { return Ok(false) };
    if !kind.is_fifo() {
        return Ok(kind.is_file());
    }
    match poll(&mut [PollFd::new(&io::stdin(), PollFlags::IN)], Some(&Timespec { tv_sec: 5, tv_nsec: 0 })) {
        Ok(1..) => Ok(true),
        _ => Err(Failure::new("stdin is a pipe that has had no data for 5 s; use --input none, or --input FILE")),
    }
}

pub(super) fn run(words: &[String], scheduler: &SchedulerFlags) -> Result<(), Failure> {
    // A job's script has put the links on its PATH.
    if let Some(files) = std::env::var_os("MESOS_SBATCH_FILES") {
        return Err(Failure::new(Command::new(Path::new(&files).join("srun.sh")).args(&words[1..]).exec()));
    }
    let args: Srun = parse(words)?;
    let passes_stdin = args.input.is_none() && has_stdin()?;
    let mut options = args.job.0.clone();
    let program = &args.command[0];
    options.0.entry("job-name").or_insert_with(|| program.rsplit('/').next().unwrap_or(program).to_owned());
    let mut job = sbatch::attached_job(options, &args.script(passes_stdin), scheduler)?;
    if passes_stdin {
        let added = job.submission.add_stream("stdin", io::stdin());
        added.map_err(|_| Failure::new("cannot read stdin, or it has more than 48 MiB; use --input FILE"))?;
    }

    signals::hold_back()?;
    let signals = Inbox::watch()?;
    let task = blocking::wait(Client::run(scheduler, async |client| {
        let submission = sbatch::prepare(job, client, false).await?;
        submission.print_warnings(false);
        let id = client.submit(&submission).await?.id;
        if let Some(task) = signals.unless_signalled(show_output(client, id)).await {
            return task.map(Some);
        }
        client.cancel(id).await.map(|_job| None)
    }))?;
    match task {
        None => Err(Failure::silent(signals.first().map_or(1, signals::exit_code))),
        Some(task) if task.state == TaskState::Succeeded => Ok(()),
        Some(TaskView { exceeded: Some(limit), .. }) => Err(Failure::new(format!("the job has exceeded its {limit} limit"))),
        Some(TaskView { exit_code: Some(code @ 1..), .. }) => Err(Failure::silent(code)),
        Some(_) => Err(Failure::new("the job has ended without a result; `mesos batch list` says why")),
    }
}

async fn show_output(client: &Client, id: JobId) -> Result<TaskView, Failure> {
    let follow = |stream, destination: output::Stream| {
        task_output::follow(client, id, 1, stream, async move |bytes: Vec<u8>| destination.write(&bytes))
    };
    let (task, _) =
        try_join(follow(Stream::Stdout, output::Stream::Out), follow(Stream::Stderr, output::Stream::Err)).await?;
    Ok(task)
}
