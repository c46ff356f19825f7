//! `mesos batch logs`.

use std::{cell::Cell, net::SocketAddr};

use clap::Args;
use mesos_client::{
    failure::Failure,
    logs::{OutputFlags, sink::Sink},
    output::{self, READER_GONE, complain},
    remote::{RemoteFlags, all},
};
use mesos_executors::batch::output::Stream;
use serde_json::json;

use super::{
    JobArgs,
    client::Client,
    flags::SchedulerFlags,
    task_output::{self, Reader, has_ended},
    views::state_name,
};
use crate::{
    commands::mpi,
    model::{MAX_PAGE, TaskView},
};

/// The number of tasks whose first piece of output is requested at once.
const READ_AHEAD: usize = 32;

#[derive(Args, Debug)]
pub(crate) struct LogsArgs {
    #[command(flatten)]
    pub(super) job: JobArgs,
    /// The task's index [default: all tasks, in order].
    index: Option<u64>,
    /// Of the tasks that were retried after a success, print the output of that success.
    #[arg(long, conflicts_with = "follow")]
    previous: bool,
    #[command(flatten)]
    output: OutputFlags,
}

/// `mesos logs JOB`.
pub(crate) fn print_logs(
    job: &str,
    scheduler: SocketAddr,
    remote: &RemoteFlags,
    output: OutputFlags,
    as_json: bool,
) -> Result<(), Failure> {
    let scheduler = SchedulerFlags { job_token: None, batch: Some(scheduler.to_string()), remote: remote.clone() };
    let mut job = JobArgs { job: job.to_owned(), id: 0, scheduler };
    job.resolve()?;
    run(&LogsArgs { job, index: None, previous: false, output }, as_json)
}

pub(super) fn run(args: &LogsArgs, as_json: bool) -> Result<(), Failure> {
    if args.output.follow {
        if args.output.lines.is_some() {
            return Err(Failure::new("--follow prints a batch task's output from its start; omit --lines").with_code(2));
        }
        // A silent task must not keep the command alive after its reader has gone.
        output::watch_reader(|| std::process::exit(READER_GONE.into()))?;
    }
    Client::with(&args.job.scheduler, async |client| {
        if mpi::has_submitted(&client.job(args.job.id).await?) {
            eprintln!(
                "mesos: job {} is an MPI job, so its ranks' output went to `mesos mpi` and was not stored; to keep it, run \
                 `mesos mpi PROGRAM >FILE`. These logs have only the messages of MPI's daemons",
                args.job.id
            );
        }
        if args.previous {
            client.select_previous_run();
        }
        let is_complete = Cell::new(true);
        let print = async |stream| {
            let destination = args.output.destination(stream);
            // An unreadable sandbox has been reported with stdout.
            let is_extra = destination == output::Stream::Err;
            if is_extra && !is_complete.get() {
                return Ok(());
            }
            let stream = if stream == output::Stream::Err { Stream::Stderr } else { Stream::Stdout };
            let mut logs = Logs { client, args, stream, destination, as_json, unreadable: Vec::new() };
            match args.index {
                Some(index) => logs.print_one(index).await?,
                None => logs.print_all().await?,
            }
            is_complete.set(is_complete.get() && (is_extra || logs.unreadable.is_empty()));
            Ok(())
        };
        args.output.each_stream(as_json, print).await?;
        if is_complete.get() { Ok(()) } else { Err(Failure::silent(1)) }
    })
}

struct Logs<'a> {
    client: &'a Client,
    args: &'a LogsArgs,
    stream: Stream,
    destination: output::Stream,
    as_json: bool,
    /// The executors whose sandboxes cannot be read. Their other tasks are skipped.
    unreadable: Vec<String>,
}

/// A task's reader with its first piece.
type Opened<'a> = (Reader<'a>, Result<Option<Vec<u8>>, Failure>);

impl<'a> Logs<'a> {
    async fn print_one(&mut self, index: u64) -> Result<(), Failure> {
        let task = self.client.task(self.args.job.id, index).await?;
        if task.sandbox.is_none() && self.args.previous {
            return Err(Failure::new(format!("task {index} was not retried after a success; omit --previous")));
        }
        if task.sandbox.is_none() && !self.follows(&task) {
            let state = state_name(task.state);
            return Err(Failure::new(format!("task {index} is {state} and has no output; see `mesos batch show`")));
        }
        self.print(&[task]).await
    }

    async fn print_all(&mut self) -> Result<(), Failure> {
        let mut from = 0;
        loop {
            // States go stale while a task is followed, and each stale one costs a request.
            let limit = if self.args.output.follow { READ_AHEAD } else { MAX_PAGE };
            let page = self.client.tasks(self.args.job.id, None, from, limit).await?;
            for tasks in page.tasks.chunks(READ_AHEAD) {
                self.print(tasks).await?;
            }
            let Some(next) = page.next else { return Ok(()) };
            from = next;
        }
    }

    fn follows(&self, task: &TaskView) -> bool {
        self.args.output.follow && !has_ended(task)
    }

    fn is_unreadable(&self, task: &TaskView) -> bool {
        task.sandbox.as_ref().is_some_and(|sandbox| self.unreadable.contains(&sandbox.executor_id))
    }

    async fn open(&self, task: &TaskView) -> Option<Opened<'a>> {
        if self.follows(task) || self.is_unreadable(task) {
            return None;
        }
        let mut reader = Reader::new(self.client, task, self.stream)?;
        reader.last_lines = self.args.output.lines;
        let first = reader.next().await;
        Some((reader, first))
    }

    async fn print(&mut self, tasks: &[TaskView]) -> Result<(), Failure> {
        let opened = all(tasks.iter().map(|task| self.open(task))).await;
        for (task, opened) in tasks.iter().zip(opened) {
            let mut sink = Sink::new(self.destination, self.args.output.lines, self.as_json);
            if self.follows(task) {
                let write = async |bytes: Vec<u8>| sink.write(&bytes);
                task_output::follow(self.client, self.args.job.id, task.index, self.stream, write).await?;
            } else if let Some((mut reader, mut piece)) = opened {
                while let Ok(Some(bytes)) = piece {
                    sink.write(&bytes)?;
                    piece = reader.next().await;
                }
                if let Err(failure) = piece {
                    self.skip_sandbox(task, &failure);
                    continue;
                }
            } else {
                continue;
            }
            if let Some(data) = sink.finish()? {
                let mut line = json!({ "index": task.index, "data": data });
                if self.args.output.both {
                    line["stream"] = if matches!(self.stream, Stream::Stderr) { "stderr" } else { "stdout" }.into();
                }
                output::line(line.to_string())?;
            }
        }
        Ok(())
    }

    fn skip_sandbox(&mut self, task: &TaskView, failure: &Failure) {
        if self.is_unreadable(task) {
            return;
        }
        self.unreadable.extend(task.sandbox.iter().map(|sandbox| sandbox.executor_id.clone()));
        let others = if self.args.index.is_none() { " and of the later tasks in its sandbox" } else { "" };
        complain(&format!("cannot read the output of task {}{others}: {}", task.index, failure.why), self.as_json);
    }
}
