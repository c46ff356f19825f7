//! Copies the collected files of other jobs into the sandbox. The scheduler reads them from their agents, since an executor
//! may read no other sandbox.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    pin::pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::{
    future::{Either, select},
    lock,
};
use libprocess::{
    Node, Reply, backoff,
    os::blocking,
    time::{millis, mins, secs},
};
use mesos_os::paths;
use mesos_protocol::values::Blob;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    collected::{self, Download, Listing, Part, Source, Target},
    protocol::{self, ToScheduler},
};
use crate::driver::Driver;

/// The master drops messages for an agent whose connection is full.
pub(super) const MAX_IN_FLIGHT: usize = 4;
/// The timeout of a request doubles with each repetition.
const MIN_TIMEOUT: Duration = secs(2);
const MAX_TIMEOUT: Duration = secs(15);
/// How long the scheduler, or the agent with the files, may be out of reach.
const OUTAGE_TIMEOUT: Duration = mins(5);
const RETRY_DELAY: Duration = millis(500);

/// A request to the scheduler for the files of a job. The executor repeats it under a new number until a reply arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The reply has the same.
    pub number: u64,
    /// The job that has collected the files.
    pub job: u64,
    /// What the executor needs.
    pub query: Query,
}

/// See [`Request`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Where the files of tasks that have succeeded are. The reply is an encoded [`Located`].
    List(Selection),
    /// Some bytes from the sandbox of the executor with this number.
    Read(u32, Slice),
}

/// Why collected files cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadError {
    /// A retry may succeed.
    Unavailable(String),
    /// It will not.
    Failed(String),
}

/// Some tasks of the job that has collected the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slice {
    /// The file.
    pub part: Part,
    /// The first byte.
    pub offset: u64,
    /// The number of bytes.
    pub length: u64,
}

/// What every transfer and [call](super::calls) of one executor needs.
pub(super) struct Inputs {
    node: Node,
    driver: Driver,
    sandbox: PathBuf,
    next_number: AtomicU64,
    pending: Mutex<BTreeMap<u64, Reply<Result<Blob, ReadError>>>>,
    /// A request holds one while it is in flight.
    permits: [lock::Mutex<()>; MAX_IN_FLIGHT],
}

/// Dropping it makes its transfer fail before the next request.
#[derive(Default)]
pub(super) struct TransferGuard(Arc<()>);

impl Inputs {
    pub(super) fn new(node: Node, driver: Driver, sandbox: PathBuf) -> Arc<Inputs> {
        let next_number = AtomicU64::new(0);
        Arc::new(Inputs { node, driver, sandbox, next_number, pending: Mutex::default(), permits: Default::default() })
    }

    pub(super) fn on_reply(&self, number: u64, result: Result<Blob, ReadError>) {
        if let Some(reply) = self.pending.lock().remove(&number) {
            reply.send(result);
        }
    }

    async fn ask_once(&self, job: u64, query: Query, timeout: Duration) -> Result<Blob, ReadError> {
        self.exchange(|number| ToScheduler::ReadInputs(Request { number, job, query }), timeout).await
    }

    /// Sends a message with a new number, and waits for the reply with that number.
    pub(super) async fn exchange(
        &self,
        request: impl FnOnce(u64) -> ToScheduler,
        timeout: Duration,
    ) -> Result<Blob, ReadError> {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let _permit = self.permits[number as usize % MAX_IN_FLIGHT].lock().await;
        let (reply, replied) = Reply::pair();
        self.pending.lock().insert(number, reply);
        let message = protocol::encode(&request(number));
        self.driver.send_message(message).await.map_err(|exit| ReadError::Failed(exit.to_string()))?;
        if let Either::Left((Ok(result), _)) = select(pin!(replied), pin!(self.node.sleep(timeout))).await {
            return result;
        }
        self.pending.lock().remove(&number);
        Err(ReadError::Unavailable("the scheduler does not answer".to_owned()))
    }

    /// Runs a transfer on a thread that may block.
    pub(super) fn fetch(
        self: &Arc<Self>,
        jobs: Vec<u64>,
        selection: Selection,
        guard: &TransferGuard,
    ) -> impl Future<Output = io::Result<()>> + use<> {
        let transfer = Transfer { inputs: self.clone(), guard: Arc::downgrade(&guard.0) };
        blocking::run(move || {
            let mut target = open_target(&transfer.inputs.sandbox, selection)?;
            let mut warnings = String::new();
            for job in jobs {
                let before = target.copied + target.unchanged;
                let copied = blocking::wait(transfer.copy(job, selection, &mut target));
                copied.map_err(|why| io::Error::other(format!("cannot get the files of job {job}: {why}")))?;
                if target.copied + target.unchanged == before {
                    warnings += &format!("it got no file from job {job}; check that job's --collect\n");
                }
            }
            if target.replaced > 0 {
                warnings += &format!("--input-from has replaced {} uploaded files of the same name\n", target.replaced);
            }
            store_warnings(&transfer.inputs.sandbox, selection, &warnings)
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

fn store_warnings(sandbox: &Path, selection: Selection, warnings: &str) -> io::Result<()> {
    let position = if let Selection::ForItem(position) = selection { Some(position) } else { None };
    let path = sandbox.join(collected::input_warnings(position));
    if warnings.is_empty() {
        return paths::remove(&path);
    }
    std::fs::create_dir_all(path.with_file_name(""))?;
    std::fs::write(path, warnings)
}

struct Transfer {
    inputs: Arc<Inputs>,
    guard: Weak<()>,
}

impl Transfer {
    async fn copy(&self, job: u64, first: Selection, target: &mut Target) -> Result<(), String> {
        let mut next = Some(first);
        while let Some(selection) = next {
            let reply = self.ask(job, Query::List(selection)).await?;
            let Located { patterns, listing } = protocol::decode(&reply).map_err(|error| error.to_string())?;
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

    async fn ask(&self, job: u64, query: Query) -> Result<Blob, String> {
        let node = &self.inputs.node;
        let deadline = node.clock().now() + OUTAGE_TIMEOUT;
        let mut timeout = MIN_TIMEOUT;
        while self.guard.strong_count() > 0 {
            let why = match self.inputs.ask_once(job, query, timeout).await {
                Ok(bytes) => return Ok(bytes),
                Err(ReadError::Failed(why)) => return Err(why),
                Err(ReadError::Unavailable(why)) => why,
            };
            timeout = backoff::doubled(timeout, MAX_TIMEOUT);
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
        let bytes = self.transfer.ask(self.job, Query::Read(self.executor, slice)).await?;
        Ok(bytes.to_vec())
    }
}
