//! Copies the collected files of other jobs into the sandbox. The scheduler reads them from their agents, since an executor
//! may read no other sandbox.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::Duration,
};

use libprocess::{
    Node, Reply, Wire,
    os::blocking,
    time::{millis, mins, secs},
};
use mesos_fetcher::paths;
use mesos_protocol::{ids::ExecutorId, uploads::DownloadError, values::Blob};
use serde::{Deserialize, Serialize};

use super::collected::{self, Download, Listing, Part, Source, Target};
use crate::driver::Driver;

const SCHEDULER: &str = "batch";
const REQUEST_TIMEOUT: Duration = secs(15);
/// How long the scheduler, or the agent with the files, may be out of reach.
const OUTAGE_TIMEOUT: Duration = mins(5);
const RETRY_DELAY: Duration = millis(500);

/// A request to the scheduler for the files of a job.
#[derive(Debug, Serialize, Deserialize)]
pub struct Request {
    /// The sender.
    pub executor: ExecutorId,
    /// The job that has collected the files.
    pub job: u64,
    /// What the sender needs.
    pub query: Query,
}

impl Wire for Request {
    const NAME: &'static str = "mesos.batch.inputs";
    const VERSION: u16 = 1;
}

/// See [`Request`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Query {
    /// Where the files of tasks that have succeeded are.
    List(Selection, Reply<Result<Located, DownloadError>>),
    /// Some bytes from the sandbox of the executor with this number.
    Read(u32, Slice, Reply<Result<Blob, DownloadError>>),
}

/// Some tasks of the job that has collected the files.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Selection {
    /// Those from this position on.
    From(u32),
    /// The one with the same index as the sender's item at this position.
    ForItem(u32),
}

/// The reply to [`Query::List`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Located {
    /// What the job collects.
    pub patterns: Vec<String>,
    /// Its tasks.
    pub listing: Listing,
}

/// A range of a file.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Slice {
    /// The file.
    pub part: Part,
    /// The first byte.
    pub offset: u64,
    /// The number of bytes.
    pub length: u64,
}

/// What every transfer of one executor needs.
#[derive(Clone)]
pub(super) struct Inputs {
    pub(super) node: Node,
    pub(super) driver: Driver,
    pub(super) executor: ExecutorId,
    pub(super) sandbox: PathBuf,
}

/// Dropping it makes its transfer fail before the next request.
#[derive(Default)]
pub(super) struct TransferGuard(Arc<()>);

impl Inputs {
    /// Runs a transfer on a thread that may block.
    pub(super) fn fetch(
        &self,
        jobs: Vec<u64>,
        selection: Selection,
        guard: &TransferGuard,
    ) -> impl Future<Output = io::Result<()>> + use<> {
        let transfer = Transfer { inputs: self.clone(), guard: Arc::downgrade(&guard.0) };
        blocking::run(move || {
            let mut target = open_target(&transfer.inputs.sandbox, selection)?;
            for job in jobs {
                let copied = blocking::wait(transfer.copy(job, selection, &mut target));
                copied.map_err(|why| io::Error::other(format!("cannot get the files of job {job}: {why}")))?;
            }
            Ok(())
        })
    }
}

fn open_target(sandbox: &Path, selection: Selection) -> io::Result<Target> {
    let Selection::ForItem(position) = selection else { return Target::open(sandbox) };
    let directory = sandbox.join(collected::inputs_directory(position));
    // An attempt that was stopped may have left files.
    paths::remove(&directory)?;
    Target::open(&directory)
}

struct Transfer {
    inputs: Inputs,
    guard: Weak<()>,
}

impl Transfer {
    async fn copy(&self, job: u64, first: Selection, target: &mut Target) -> Result<(), String> {
        let mut next = Some(first);
        while let Some(selection) = next {
            let Located { patterns, listing } = self.ask(job, |reply| Query::List(selection, reply)).await?;
            target.expect(job, &patterns).map_err(|error| error.to_string())?;
            for (executor, runs) in listing.by_executor() {
                let mut download = Download::new(Relayed { transfer: self, job, executor });
                for (position, index) in runs.into_iter().flat_map(|run| run.tasks()) {
                    download.copy(position, index, target).await.map_err(|error| format!("task {index}: {error}"))?;
                }
            }
            for collision in target.collisions.drain(..) {
                tracing::warn!(job, ?collision, "two tasks have written a file of one name");
            }
            next = listing.next.map(Selection::From);
        }
        Ok(())
    }

    async fn ask<T: Send + 'static>(
        &self,
        job: u64,
        query: impl Fn(Reply<Result<T, DownloadError>>) -> Query,
    ) -> Result<T, String> {
        let Inputs { node, driver, executor, .. } = &self.inputs;
        let deadline = node.clock().now() + OUTAGE_TIMEOUT;
        while self.guard.strong_count() > 0 {
            let request = |reply| Request { executor: executor.clone(), job, query: query(reply) };
            let why = match driver.scheduler::<Request>(SCHEDULER).await {
                Err(error) => error.to_string(),
                Ok(scheduler) => match scheduler.ask(request, REQUEST_TIMEOUT).await {
                    Ok(Ok(value)) => return Ok(value),
                    Ok(Err(DownloadError::Failed(why))) => return Err(why),
                    Ok(Err(DownloadError::Unavailable(why))) => why,
                    Err(error) => format!("the scheduler does not answer: {error}; the agents must reach its UDP port"),
                },
            };
            if node.clock().now() >= deadline {
                return Err(why);
            }
            node.sleep(RETRY_DELAY).await;
        }
        Err("the transfer was stopped".to_owned())
    }
}

struct Relayed<'a> {
    transfer: &'a Transfer,
    job: u64,
    executor: u32,
}

impl Source for Relayed<'_> {
    async fn read(&self, part: Part, offset: u64, length: u64) -> Result<Vec<u8>, String> {
        let slice = Slice { part, offset, length };
        let bytes = self.transfer.ask(self.job, |reply| Query::Read(self.executor, slice, reply)).await?;
        Ok(bytes.to_vec())
    }
}
