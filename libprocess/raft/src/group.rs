//! A running member of a group: openraft, and the requests that reach it.

mod comparison;
mod copies;
mod driver;
mod membership;
mod rewriting;
mod versions;

use std::{
    collections::BTreeMap,
    convert::Infallible,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use libprocess::time::secs;
use openraft::{
    ReadPolicy, Snapshot,
    raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest},
    rt::WatchReceiver,
};
use parking_lot::Mutex;
use tokio::sync::Notify;

pub(crate) use self::versions::Caller;
use self::{
    copies::{Incoming, Outgoing},
    versions::LeaderLayouts,
};
use crate::{
    Error,
    actor::Shared,
    machine::{Applier, DigestRequest, Growth, SnapshotData},
    network::Network,
    protocol::{Rejection, Request, Response},
    runtime::{Instant, race, sleep, timeout},
    storage::{FIRST_KEY, Image, Store, TableFile},
    types::{Command, Entry, LogId, Metrics, Output, Raft, Vote},
};

/// A request of the application.
#[derive(Debug)]
pub(crate) enum Call {
    Propose(Command),
    Barrier,
    /// Its output is the index of the last committed entry.
    CommittedIndex,
    Add(String),
    Remove(String),
    Move {
        from: String,
        to: String,
    },
    Transfer(Option<String>),
}

/// The last message from a leader.
#[derive(Clone, Copy)]
struct Contact {
    vote: Vote,
    address: SocketAddr,
    at: Instant,
    exited: bool,
}

pub(crate) struct Group {
    id: u64,
    raft: Raft,
    shared: Arc<Shared>,
    store: Arc<Store>,
    network: Arc<Network>,
    growth: Arc<Growth>,
    digest_request: DigestRequest,
    /// The key from which the table is compared next.
    comparison_start: Mutex<Vec<u8>>,
    contact: Mutex<Option<Contact>>,
    leader_layouts: Mutex<Option<LeaderLayouts>>,
    /// The term in which this node gave up leadership.
    resigned: Mutex<Option<u64>>,
    leaving: AtomicBool,
    wake_driver: Notify,
    changing_members: tokio::sync::Mutex<()>,
    /// Locked during each request to install a snapshot.
    incoming: tokio::sync::Mutex<Option<Incoming>>,
    outgoing: Mutex<Outgoing>,
}

impl Group {
    pub(crate) async fn start(
        shared: Arc<Shared>,
        store: Arc<Store>,
        network: Arc<Network>,
        applier: Applier,
    ) -> io::Result<Arc<Group>> {
        let config = Arc::new(shared.config.for_openraft().validate().map_err(io::Error::other)?);
        let (id, growth) = (store.id(), applier.growth.clone());
        let digest_request = applier.digest_request.clone();
        let raft = Raft::new(id, config, network.clone(), store.clone(), applier).await.map_err(io::Error::other)?;
        // The metrics are empty until openraft's core has run.
        raft.is_initialized().await.map_err(io::Error::other)?;
        Ok(Arc::new(Group {
            id,
            raft,
            shared,
            store,
            network,
            growth,
            digest_request,
            comparison_start: Mutex::new(FIRST_KEY.to_vec()),
            contact: Mutex::default(),
            leader_layouts: Mutex::default(),
            resigned: Mutex::default(),
            leaving: AtomicBool::new(false),
            wake_driver: Notify::new(),
            changing_members: tokio::sync::Mutex::default(),
            incoming: tokio::sync::Mutex::default(),
            outgoing: Mutex::default(),
        }))
    }

    /// Runs until storage fails.
    pub(crate) async fn run(&self) -> io::Result<Infallible> {
        // Each has its own waker, so that a write does not poll them all.
        let mut tasks = FuturesUnordered::from_iter([
            driver::run(self).boxed(),
            self.rewrite_table_on_request().boxed(),
            self.maintain_members().map(Ok).boxed(),
            self.resign_when_unhealthy().map(Ok).boxed(),
            self.poll_versions().map(Ok).boxed(),
            self.compare_states().map(Ok).boxed(),
            self.expire_copies().map(Ok).boxed(),
            self.scrub().map(Ok).boxed(),
        ]);
        tasks.select_next_some().await
    }

    fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow_watched().clone()
    }

    /// Whether this node may campaign. An unhealthy one may, because all members could be unhealthy.
    fn available(&self) -> bool {
        !self.leaving.load(Relaxed) && self.store.disk_full().is_none()
    }

    pub(crate) fn can_take_over(&self) -> bool {
        self.available() && self.store.node.conditions().can_take_over()
    }

    pub(crate) fn member_errors(&self) -> BTreeMap<u64, String> {
        self.network.failures.lock().iter().map(|(id, rejection)| (*id, rejection.to_string())).collect()
    }

    /// Notes a message from a leader. False if that leader is deposed.
    pub(crate) fn heard_leader(&self, vote: Vote, address: SocketAddr) -> bool {
        let mut contact = self.contact.lock();
        let term = self.raft.metrics().borrow_watched().current_term;
        if vote.term < term.max(contact.map_or(0, |contact| contact.vote.term)) {
            return false;
        }
        *contact = Some(Contact { vote, address, at: Instant::of(&self.store.node.clock()), exited: false });
        self.network.failures.lock().clear();
        true
    }

    pub(crate) fn leader_exited(&self) {
        if let Some(contact) = &mut *self.contact.lock() {
            contact.exited = true;
        }
        self.wake_driver.notify_one();
    }

    /// Stops campaigning, and hands leadership over if that is possible at once.
    pub(crate) async fn leave(&self) {
        self.leaving.store(true, Relaxed);
        if self.shared.status.leading_term().is_some() {
            timeout(secs(1), self.transfer(None)).await;
        }
    }

    /// Runs a call that was made while this node was leading in `term`.
    pub(crate) async fn call(&self, call: Call, term: u64) -> Result<Output, Error> {
        if self.shared.status.leading_term() != Some(term) {
            return Err(Error::NotLeader);
        }
        if let (Call::Propose(_) | Call::Add(_) | Call::Remove(_) | Call::Move { .. }, Some(cause)) =
            (&call, self.store.disk_full())
        {
            return Err(Error::DiskFull(cause));
        }
        match call {
            Call::Propose(command) => {
                if self.shared.config.checks_commands {
                    self.shared.machine.check(&command).map_err(|error| Error::Refused(error.to_string()))?;
                }
                while !self.store.admit_commands(self.shared.config.election_timeout / 2).await {
                    if self.shared.status.leading_term() != Some(term) {
                        return Err(Error::NotLeader);
                    }
                }
                let command = self.prepare(command)?;
                let write = self.raft.client_write(command).map(|result| result.map_err(|_| Error::NotLeader));
                return Ok(race(write, self.deposed(term).map(Err)).await?.data);
            }
            Call::Barrier => {
                let read = self.raft.ensure_linearizable(ReadPolicy::ReadIndex).boxed();
                race(read.map(|result| result.map_err(|_| Error::NotLeader)), self.deposed(term).map(Err)).await?;
            }
            Call::CommittedIndex => {
                let index = self.store.committed_index().unwrap_or(0);
                return Ok(Output { value: Some(Mutex::new(Box::new(index))) });
            }
            Call::Add(address) => race(self.add(&address).boxed(), self.deposed(term).map(Err)).await?,
            Call::Remove(address) => {
                // A leader that removes itself is deposed just before the change is applied.
                let deposed = self.deposed(term).then(|error| sleep(self.shared.config.heartbeat()).map(|()| Err(error)));
                race(self.remove(&address).boxed(), deposed).await?;
            }
            Call::Move { from, to } => race(self.move_member(&from, &to).boxed(), self.deposed(term).map(Err)).await?,
            Call::Transfer(to) => self.transfer(to.as_deref()).boxed().await?,
        }
        Ok(Output::default())
    }

    async fn deposed(&self, term: u64) -> Error {
        self.shared.status.until(|status| !status.leading || status.term != term).await;
        Error::NotLeader
    }

    /// Serves a request of another member.
    pub(crate) async fn serve(&self, from: Caller, request: Request) -> Result<Response, Rejection> {
        if let Some(cause) = self.store.disk_full() {
            return Err(Rejection::Unavailable(cause));
        }
        match request {
            Request::Append { vote, previous, committed, entries } => {
                self.check_entries(from, vote.term, &entries).await?;
                let has_commands = entries.iter().any(|entry| entry.command().is_some());
                if has_commands && !self.store.admit_commands(self.shared.config.election_timeout / 2).await {
                    // An uncommitted entry leaves the budget only once it is replaced, or committed and written to the table.
                    let settling = self.store.settling_prefix(&entries);
                    return match self.append(vote, previous, committed, settling).await? {
                        Response::Done if settling.len() < entries.len() => {
                            Err(Rejection::unavailable("its disk does not keep up with the writes"))
                        }
                        response => Ok(response),
                    };
                }
                self.append(vote, previous, committed, &entries).await
            }
            Request::Vote { vote, last, pre_vote, transfer } => {
                let status = self.shared.status.get();
                if status.leading && status.members.iter().all(|member| member.id != vote.candidate) {
                    return Err(Rejection::NotMember);
                }
                // A successor campaigns in the term after that of the leader who chose it. The lease of any other leader holds.
                let own_vote = self.store.contents.lock().state.vote;
                let predecessor = own_vote.filter(|own| transfer && own.term + 1 == vote.term);
                let rpc = VoteRequest {
                    vote: vote.into(),
                    last_log_id: last.map(Into::into),
                    leadership_transfer_from: predecessor.map(Into::into),
                };
                let ballot = if pre_vote { self.raft.pre_vote(rpc).await } else { self.raft.vote(rpc).await };
                let ballot = ballot.map_err(Rejection::unavailable)?;
                let last = ballot.last_log_id.map(Into::into);
                Ok(Response::Ballot { vote: ballot.vote.into(), last, granted: ballot.vote_granted })
            }
            Request::Install { vote, last } => self.install(from.address, vote, last).boxed().await,
            Request::Transfer { vote, to, last } => {
                let rpc = TransferLeaderRequest::new(vote.into(), to, last.map(Into::into));
                self.raft
                    .handle_transfer_leader(rpc)
                    .await
                    .map_err(Rejection::unavailable)?
                    .map_err(Rejection::unavailable)?;
                Ok(Response::Done)
            }
        }
    }

    async fn append(
        &self,
        vote: Vote,
        previous: Option<LogId>,
        committed: Option<LogId>,
        entries: &[Entry],
    ) -> Result<Response, Rejection> {
        let rpc = AppendEntriesRequest {
            vote: vote.into(),
            prev_log_id: previous.map(Into::into),
            leader_commit: committed.map(Into::into),
            entries: entries.iter().map(Entry::to_openraft).collect::<Result<_, _>>().map_err(Rejection::unavailable)?,
        };
        let last = entries.last().map(|entry| entry.id).or(previous);
        Ok(match self.raft.append_entries(rpc).await.map_err(Rejection::unavailable)? {
            Ok(accepted) if accepted == last.map(Into::into) => Response::Done,
            Ok(accepted) => Response::Partial(accepted.map(Into::into)),
            Err(AppendError::Conflict { .. }) => Response::Conflict,
            Err(AppendError::HigherVote(vote)) => Response::CurrentVote(vote.into()),
        })
    }

    async fn install(&self, from: SocketAddr, vote: Vote, last: Option<LogId>) -> Result<Response, Rejection> {
        let mut incoming = self.incoming.try_lock().map_err(|_| Rejection::unavailable("it is installing a snapshot"))?;
        if self.store.snapshot_extent().0 >= last {
            // An earlier attempt outlasted its timeout, or the node has just joined. Only the vote is left to check.
            return match self.append(vote, None, None, &[]).await? {
                Response::Done => Ok(Response::CurrentVote(vote)),
                other => Ok(other),
            };
        }
        self.end_copy(incoming.take_if(|copy| !copy.is_from(from))).await;
        let mut copy = match incoming.take() {
            Some(copy) => copy,
            None => {
                let image = self.network.download(from, self.store.origin().unwrap_or_default().group).await?;
                if self.store.is_table(&image.header) {
                    self.begin_copy(from).await?
                } else if image.header.last == last {
                    return self.install_image(vote, image, None).await;
                } else {
                    return Err(Rejection::unavailable("the snapshot changed before the download"));
                }
            }
        };
        let result = match self.continue_copy(&mut copy, last).await {
            Ok(Some(image)) => self.install_image(vote, image, Some(copy.file())).await,
            Ok(None) => {
                *incoming = Some(copy);
                return Err(Rejection::Joining);
            }
            Err(rejection) => Err(rejection),
        };
        self.end_copy(Some(copy)).await;
        result
    }

    async fn install_image(&self, vote: Vote, image: Image, table: Option<Arc<TableFile>>) -> Result<Response, Rejection> {
        let meta = image.header.to_openraft().map_err(Rejection::unavailable)?;
        let snapshot = Snapshot { meta, snapshot: SnapshotData::Downloaded(image, table) };
        let response = self.raft.install_full_snapshot(vote.into(), snapshot).await.map_err(Rejection::unavailable)?;
        Ok(Response::CurrentVote(response.vote.into()))
    }
}
