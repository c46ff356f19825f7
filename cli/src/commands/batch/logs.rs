//! `mesos batch logs`.

use std::io::{self, Write};

use clap::Args;
use mesos_batch::model::{MAX_PAGE, TaskView};
use mesos_executors::batch::output::Stream;
use serde_json::json;

use super::{
    JobArgs,
    client::Client,
    task_output::{self, Reader, has_ended},
    views::state_name,
};
use crate::{
    commands::complain,
    failure::Failure,
    output::{self, READER_GONE},
    remote::all,
};

/// The number of tasks whose first piece of output is requested at once.
const READ_AHEAD: usize = 32;

#[derive(Args, Debug)]
pub(crate) struct LogsArgs {
    #[command(flatten)]
    job: JobArgs,
    /// The task's index [default: all tasks, in order].
    index: Option<u64>,
    /// Keep printing new output until the task, or every task, has ended.
    #[arg(long, short)]
    follow: bool,
    /// Print stderr instead of stdout.
    #[arg(long)]
    stderr: bool,
}

pub(super) fn run(args: &LogsArgs, as_json: bool) -> Result<(), Failure> {
    if args.follow {
        // A silent task must not keep the command alive after its reader has gone.
        output::watch_reader(|| std::process::exit(READER_GONE.into()))?;
    }
    Client::with(&args.job.scheduler, async |client| {
        let stream = if args.stderr { Stream::Stderr } else { Stream::Stdout };
        let mut logs = Logs { client, args, stream, as_json, unreadable: Vec::new() };
        match args.index {
            Some(index) => logs.print_one(index).await?,
            None => logs.print_all().await?,
        }
        if logs.unreadable.is_empty() { Ok(()) } else { Err(Failure::silent(1)) }
    })
}

struct Logs<'a> {
    client: &'a Client,
    args: &'a LogsArgs,
    stream: Stream,
    as_json: bool,
    /// The executors whose sandboxes cannot be read. Their other tasks are skipped.
    unreadable: Vec<String>,
}

/// A task's reader with its first piece.
type Opened<'a> = (Reader<'a>, Result<Option<Vec<u8>>, Failure>);

impl<'a> Logs<'a> {
    async fn print_one(&mut self, index: u64) -> Result<(), Failure> {
        let task = self.client.task(self.args.job.id, index).await?;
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
            let limit = if self.args.follow { READ_AHEAD } else { MAX_PAGE };
            let page = self.client.tasks(self.args.job.id, None, from, limit).await?;
            for tasks in page.tasks.chunks(READ_AHEAD) {
                self.print(tasks).await?;
            }
            let Some(next) = page.next else { return Ok(()) };
            from = next;
        }
    }

    fn follows(&self, task: &TaskView) -> bool {
        self.args.follow && !has_ended(task)
    }

    fn is_unreadable(&self, task: &TaskView) -> bool {
        task.sandbox.as_ref().is_some_and(|sandbox| self.unreadable.contains(&sandbox.executor_id))
    }

    async fn open(&self, task: &TaskView) -> Option<Opened<'a>> {
        if self.follows(task) || self.is_unreadable(task) {
            return None;
        }
        let mut reader = Reader::new(self.client, task, self.stream)?;
        let first = reader.next().await;
        Some((reader, first))
    }

    async fn print(&mut self, tasks: &[TaskView]) -> Result<(), Failure> {
        let opened = all(tasks.iter().map(|task| self.open(task))).await;
        for (task, opened) in tasks.iter().zip(opened) {
            let mut sink = Sink { collected: self.as_json.then(Vec::new) };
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
            sink.finish(task.index)?;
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

/// Writes one task's output to stdout: as it is, or as one line of JSON.
struct Sink {
    collected: Option<Vec<u8>>,
}

impl Sink {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        if let Some(collected) = &mut self.collected {
            collected.extend_from_slice(bytes);
            return Ok(());
        }
        let mut stdout = io::stdout().lock();
        stdout.write_all(bytes).and_then(|()| stdout.flush()).map_err(output::gone)
    }

    fn finish(self, index: u64) -> Result<(), Failure> {
        match self.collected {
            Some(bytes) => output::line(json!({ "index": index, "data": String::from_utf8_lossy(&bytes) }).to_string()),
            None => Ok(()),
        }
    }
}
