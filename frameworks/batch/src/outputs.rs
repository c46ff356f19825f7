//! Finds a job's collected files, and relays them to the executors of the jobs that take them as input.

use std::net::SocketAddr;

use libprocess::{Actor, Context, Exit};
use mesos_executors::batch::{
    collected::Listing,
    inputs::{Located, Query, ReadError, Request, Selection, Slice},
    protocol::{self, ToExecutor},
};
use mesos_framework::{Handle, prelude::*, sandbox};
use mesos_protocol::{ids::ExecutorId, values::Blob};

use crate::{
    Batch,
    job::Job,
    model::JobId,
    progress::{Progress, Status},
};

/// The number of tasks that one listing covers.
pub(crate) const LISTING_TASKS: usize = 8192;
/// Reads in progress. An executor repeats a request that was dropped.
const MAX_READS: usize = 256;

/// Looks at `count` tasks from a position on, and lists those with a status that `is_wanted`.
pub(crate) fn list(job: &Job, progress: &Progress, from: u32, count: usize, is_wanted: impl Fn(Status) -> bool) -> Listing {
    let mut listing = Listing::default();
    let mut cells = progress.cells(from);
    for (position, cell) in cells.by_ref().take(count).filter(|(_, cell)| cell.executor != 0 && is_wanted(cell.status)) {
        listing.push(cell.executor, position, job.spec().index_at(position));
    }
    listing.next = cells.next().map(|(position, _)| position);
    listing
}

/// Where the reply to a request goes.
#[derive(Debug)]
pub(crate) struct Requester {
    agent: AgentId,
    executor: ExecutorId,
    number: u64,
}

impl Requester {
    fn reply(self, result: Result<Blob, ReadError>, step: &mut Step) {
        step.send(&self.agent, &self.executor, protocol::encode(&ToExecutor::Inputs(self.number, result)));
    }
}

pub(crate) fn on_request(batch: &Batch, agent: &AgentId, executor: &ExecutorId, request: Request, step: &mut Step) {
    let requester = Requester { agent: agent.clone(), executor: executor.clone(), number: request.number };
    let (reader, source) = match authorize(batch, agent, executor, request.job) {
        Ok(jobs) => jobs,
        Err(why) => return requester.reply(Err(ReadError::Failed(why.to_owned())), step),
    };
    match request.query {
        Query::List(selection) => {
            requester.reply(locate(reader, source, selection).map(|found| protocol::encode(&found)), step)
        }
        Query::Read(executor, slice) => match find(source, executor, slice, step) {
            Ok(read) => {
                let Some(relay) = batch.relay.clone() else { return };
                step.after_commit(move || _ = relay.tell(Message::Read(read, requester)));
            }
            Err(error) => requester.reply(Err(error), step),
        },
    }
}

/// Returns the executor's job, and the one whose files it may read.
fn authorize<'a>(
    batch: &'a Batch,
    agent: &AgentId,
    executor: &ExecutorId,
    source: JobId,
) -> Result<(&'a Job, &'a Job), &'static str> {
    let reader = Job::id_of_executor(executor).and_then(|id| batch.jobs.get(&id));
    let reader = reader.filter(|job| job.executors.runs_on(executor, agent)).ok_or("this executor is unknown")?;
    if !reader.spec().input_from.contains(&source) {
        return Err("it is no input of this job");
    }
    Ok((reader, batch.jobs.get(&source).ok_or("it has been removed")?))
}

fn locate(reader: &Job, source: &Job, selection: Selection) -> Result<Located, ReadError> {
    let has_succeeded = |status| status == Status::Succeeded;
    let is_rerun = || ReadError::Unavailable("it is being run again; retry this job afterwards".to_owned());
    let listing = match selection {
        Selection::From(_) if !source.stage().has_ended() => return Err(is_rerun()),
        Selection::From(position) => list(source, &source.progress, position, LISTING_TASKS, has_succeeded),
        Selection::ForItem(position) if position >= reader.spec().total() => Listing::default(),
        Selection::ForItem(position) => {
            let position = source.spec().position_of(reader.spec().index_at(position));
            let position = position.filter(|position| has_succeeded(source.progress.status(*position)));
            Listing { next: None, ..list(source, &source.progress, position.ok_or_else(is_rerun)?, 1, has_succeeded) }
        }
    };
    Ok(Located { patterns: source.spec().collect.clone(), listing })
}

fn find(source: &Job, executor: u32, slice: Slice, step: &Step) -> Result<Read, ReadError> {
    let unknown = || ReadError::Failed("its sandbox is no longer known".to_owned());
    let found = source.sandboxes.get(&executor).ok_or_else(unknown)?;
    let current = AgentId::new(&found.agent_id).ok().and_then(|agent| step.agent_address(&agent));
    let agent = current.or_else(|| found.agent.as_ref()?.parse().ok()).ok_or_else(unknown)?;
    Ok(Read { agent, path: found.path_of(slice.part), slice })
}

#[derive(Debug)]
pub(crate) struct Read {
    agent: SocketAddr,
    path: String,
    slice: Slice,
}

#[derive(Debug)]
pub(crate) enum Message {
    Read(Read, Requester),
    Replied,
}

/// Reads from sandboxes, so that the leading actor never waits for an agent.
pub(crate) struct Relay {
    scheduler: Handle<Batch>,
    reads: usize,
}

impl Actor for Relay {
    type Args = Handle<Batch>;
    type Message = Message;

    async fn start(scheduler: Self::Args, _ctx: &mut Context<Self>) -> Result<Relay, Exit> {
        Ok(Relay { scheduler, reads: 0 })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Replied => self.reads -= 1,
            Message::Read(..) if self.reads == MAX_READS => {}
            Message::Read(Read { agent, path, slice }, requester) => {
                self.reads += 1;
                let node = ctx.node();
                let scheduler = self.scheduler.clone();
                let relay = async move {
                    let bytes = sandbox::read(&node, agent, &path, slice.offset, slice.length).await;
                    let result = bytes.map(Blob::from).map_err(read_error);
                    // If this leader has stepped down, the executor asks the next one.
                    let _ = scheduler.apply(|_, step| requester.reply(result, step)).await;
                };
                ctx.without_deadline(|ctx| ctx.pipe(relay, |()| Message::Replied));
            }
        }
        Ok(())
    }
}

/// Describes a failed read of collected files.
pub(crate) fn read_error(error: ApiError) -> ReadError {
    match error.status() {
        404 => ReadError::Failed("the agent has deleted the files; see its --gc_delay".to_owned()),
        500.. => ReadError::Unavailable(error.to_string()),
        _ => ReadError::Failed(error.to_string()),
    }
}
