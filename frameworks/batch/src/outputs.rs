//! Finds a job's collected files, and relays them to the executors of the jobs that take them as input.

use std::net::SocketAddr;

use libprocess::{Actor, Context, Exit, Reply};
use mesos_driver::access::Action;
use mesos_executors::batch::{
    collected::Listing,
    inputs::{Located, Query, Request, Selection, Slice},
};
use mesos_framework::{Origin, prelude::*, sandbox};
use mesos_protocol::{ids::ExecutorId, uploads::DownloadError, values::Blob};

use crate::{Batch, job::Job, model::JobId, progress::Status};

/// The number of tasks that one listing covers.
pub(crate) const LISTING_TASKS: usize = 8192;
/// Reads in progress. An executor repeats a request that was dropped.
const MAX_READS: usize = 256;

/// Looks at `count` tasks from a position on, and lists those with a status that `is_wanted`.
pub(crate) fn list(job: &Job, from: u32, count: usize, is_wanted: impl Fn(Status) -> bool) -> Listing {
    let mut listing = Listing::default();
    let mut cells = job.progress.cells(from);
    for (position, cell) in cells.by_ref().take(count).filter(|(_, cell)| is_wanted(cell.status)) {
        listing.push(cell.executor, position, job.spec().index_at(position));
    }
    listing.next = cells.next().map(|(position, _)| position);
    listing
}

pub(crate) fn on_request(batch: &mut Batch, origin: &Origin, request: Request, step: &mut Step) {
    let jobs = authorize(batch, origin, &request.executor, request.job).map_err(DownloadError::Failed);
    match request.query {
        Query::List(selection, reply) => {
            let located = jobs.and_then(|(reader, source)| locate(reader, source, selection));
            step.after_commit(move || reply.send(located));
        }
        Query::Read(executor, slice, reply) => match jobs.and_then(|(_, source)| find(source, executor, slice, step)) {
            Ok(read) => {
                let Some(relay) = batch.relay.clone() else { return };
                step.after_commit(move || _ = relay.tell(Message::Read(read, reply)));
            }
            Err(error) => reply.send(Err(error)),
        },
    }
}

/// Returns the executor's job, and the one whose files it may read.
fn authorize<'a>(
    batch: &'a Batch,
    origin: &Origin,
    executor: &ExecutorId,
    source: JobId,
) -> Result<(&'a Job, &'a Job), String> {
    match &origin.executor {
        Some((_, sender)) if sender == executor => {}
        Some(_) => return Err("the request names another executor than its sender".to_owned()),
        None => origin.approver.check_all(Action::AccessSandboxes).map_err(|denied| denied.to_string())?,
    }
    let reader = Job::id_of_executor(executor).and_then(|id| batch.jobs.get(&id));
    let reader = reader.filter(|job| job.spec().input_from.contains(&source)).ok_or("it is no input of this job")?;
    Ok((reader, batch.jobs.get(&source).ok_or("it has been removed")?))
}

fn locate(reader: &Job, source: &Job, selection: Selection) -> Result<Located, DownloadError> {
    let has_succeeded = |status| status == Status::Succeeded;
    let is_rerun = || DownloadError::Unavailable("it is being run again; retry this job afterwards".to_owned());
    let listing = match selection {
        Selection::From(_) if !source.stage().has_ended() => return Err(is_rerun()),
        Selection::From(position) => list(source, position, LISTING_TASKS, has_succeeded),
        Selection::ForItem(position) if position >= reader.spec().total() => Listing::default(),
        Selection::ForItem(position) => {
            let position = source.spec().position_of(reader.spec().index_at(position));
            let position = position.filter(|position| has_succeeded(source.progress.status(*position)));
            Listing { next: None, ..list(source, position.ok_or_else(is_rerun)?, 1, has_succeeded) }
        }
    };
    Ok(Located { patterns: source.spec().collect.clone(), listing })
}

fn find(source: &Job, executor: u32, slice: Slice, step: &Step) -> Result<Read, DownloadError> {
    let unknown = || DownloadError::Failed("its sandbox is no longer known".to_owned());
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
    Read(Read, Reply<Result<Blob, DownloadError>>),
    Replied,
}

/// Reads from sandboxes, so that the leading actor never waits for an agent.
pub(crate) struct Relay {
    reads: usize,
}

impl Actor for Relay {
    type Args = ();
    type Message = Message;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Relay, Exit> {
        Ok(Relay { reads: 0 })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Replied => self.reads -= 1,
            Message::Read(..) if self.reads == MAX_READS => {}
            Message::Read(Read { agent, path, slice }, reply) => {
                self.reads += 1;
                let node = ctx.node();
                let relay = async move {
                    let bytes = sandbox::read(&node, agent, &path, slice.offset, slice.length).await;
                    reply.send(bytes.map(Blob::from).map_err(read_error));
                };
                ctx.on_own_time(|ctx| ctx.pipe(relay, |()| Message::Replied));
            }
        }
        Ok(())
    }
}

/// Describes a failed read of collected files.
pub(crate) fn read_error(error: ApiError) -> DownloadError {
    match error.status() {
        404 => DownloadError::Failed("the agent has deleted the files; see its --gc_delay".to_owned()),
        500.. => DownloadError::Unavailable(error.to_string()),
        _ => DownloadError::Failed(error.to_string()),
    }
}
