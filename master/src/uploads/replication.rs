//! Copies files between masters. The master that lacks a file pulls it.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::{join, join_all, select_all};
use libprocess::prelude::*;
use mesos_protocol::uploads::{ACTOR, FileId};
use mesos_protocol::values::Blob;

use super::Store;
use crate::access::log::addresses_of;

const READ_TIMEOUT: Duration = secs(30);
/// How long the leader waits for another master's copy. The copy goes on after that.
const COPY_TIMEOUT: Duration = secs(20);

/// Sent by position: add variants at the end, and change none. The client's next commit, or the next repair, repeats a
/// request that was lost.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum PeerRequest {
    /// Asks for one chunk of a complete file.
    Read { file: FileId, offset: u64, reply: Reply<Result<Blob, String>> },
    /// Asks a master to get these files, and to reply when they are on its disk.
    Copy { files: Vec<FileId>, reply: Reply<Result<(), String>> },
}

impl Wire for PeerRequest {
    const NAME: &'static str = "mesos.uploads.replication";
    const VERSION: u16 = 1;
    const SAMPLES: &'static [&'static str] = mesos_protocol::uploads::Download::SAMPLES;
}

impl PeerRequest {
    pub(super) fn refuse(self, why: String) {
        match self {
            PeerRequest::Read { reply, .. } => reply.send(Err(why)),
            PeerRequest::Copy { reply, .. } => reply.send(Err(why)),
        }
    }
}

pub(super) enum PeerError {
    /// The master may still be working on the request.
    TimedOut,
    /// The master has replied with this error.
    Refused(String),
    Failed(String),
}

/// The files that a master still lacks after a repair.
#[derive(Debug, Default)]
pub(crate) struct Repair {
    /// One for each file that is needed, or that another master may have.
    pub(super) errors: Vec<String>,
    /// The number of files that no master has and no workload needs, such as earlier revisions after a restore.
    pub(super) abandoned: usize,
}

/// Runs requests together until `needed` of them have succeeded. A timeout takes precedence over other errors.
async fn first_successes<T>(
    requests: Vec<impl Future<Output = Result<T, PeerError>>>,
    needed: usize,
) -> Result<Vec<T>, PeerError> {
    let mut pending = Vec::from_iter(requests.into_iter().map(Box::pin));
    let mut successes = Vec::new();
    let mut failures = Vec::new();
    let mut has_timed_out = false;
    while successes.len() < needed {
        if pending.is_empty() {
            return Err(if has_timed_out { PeerError::TimedOut } else { PeerError::Failed(failures.join("; ")) });
        }
        let (outcome, _, rest) = select_all(pending).await;
        pending = rest;
        match outcome {
            Ok(success) => successes.push(success),
            Err(PeerError::TimedOut) => has_timed_out = true,
            Err(PeerError::Refused(why) | PeerError::Failed(why)) => failures.push(why),
        }
    }
    Ok(successes)
}

impl Store {
    pub(super) async fn serve_peer(&self, request: PeerRequest) {
        match request {
            PeerRequest::Read { file, offset, reply } => reply.send(self.read_complete(&file, offset).await),
            PeerRequest::Copy { files, reply } => reply.send(self.copy_all(&files).await),
        }
    }

    async fn read_complete(&self, file: &FileId, offset: u64) -> Result<Blob, String> {
        if !self.directory.verify(file).await.map_err(|error| error.to_string())? {
            return Err("it does not have the file".to_owned());
        }
        self.directory.read(file, offset).await.map_err(|error| error.to_string())
    }

    async fn copy_all(&self, files: &[FileId]) -> Result<(), String> {
        self.directory.touch(files);
        for file in files {
            self.copy(file).await?;
        }
        Ok(())
    }

    /// For the leader, which has the files: waits until a majority of the voters has them.
    pub(super) async fn replicate(&self, files: &[FileId]) -> Result<(), PeerError> {
        let voters = Vec::from_iter(self.replica.status().members.into_iter().filter(|member| member.voter));
        let request = |reply| PeerRequest::Copy { files: files.to_vec(), reply };
        let others = voters.iter().filter(|member| !member.leader);
        let copies = Vec::from_iter(others.map(|member| self.ask_member(&member.address, request, COPY_TIMEOUT)));
        first_successes(copies, voters.len() / 2).await.map(drop)
    }

    /// Gets a file from another master, unless this one has it.
    pub(super) async fn copy(&self, file: &FileId) -> Result<(), String> {
        let failed = |why: &dyn std::fmt::Display| format!("cannot copy the {file}: {why}");
        let entry = self.directory.entry(file);
        let _copying = entry.copying.lock().await;
        if self.directory.verify(file).await.map_err(|error| failed(&error))? {
            return Ok(());
        }
        let source = self.peer(self.find_source(file).await?);
        let mut offset = self.directory.length(file).await.map_err(|error| failed(&error))?;
        let read = |offset| source.ask(move |reply| PeerRequest::Read { file: file.clone(), offset, reply }, READ_TIMEOUT);
        let mut read_ahead = None;
        while offset < file.content.size() {
            let reply = match read_ahead {
                Some(reply) => reply,
                None => read(offset).await,
            };
            let chunk = reply.map_err(|error| failed(&error))?.map_err(|why| failed(&why))?;
            let end = offset + chunk.len() as u64;
            // The next chunk travels while this one is stored. More at once could time out on a slow link.
            let (length, next) = join(self.directory.append(file, offset, chunk.to_vec()), read(end)).await;
            offset = length.map_err(|error| failed(&error))?;
            read_ahead = if offset == end { Some(next) } else { None };
        }
        if !self.directory.verify(file).await.map_err(|error| failed(&error))? {
            return Err(failed(&"the copy does not match its checksum"));
        }
        Ok(())
    }

    /// The first master to confirm that it has the whole file.
    async fn find_source(&self, file: &FileId) -> Result<SocketAddr, String> {
        let members = self.replica.status().members;
        let probes = Vec::from_iter(members.iter().map(|member| self.probe(&member.address, file)));
        match first_successes(probes, 1).await {
            Ok(sources) => Ok(sources[0]),
            Err(_) => Err(format!("no running master has the {file}; start all masters, or upload the file again")),
        }
    }

    /// Whether every master has replied that it lacks the file.
    async fn is_lost(&self, file: &FileId) -> bool {
        let members = self.replica.status().members;
        let replies = join_all(members.iter().map(|member| self.probe(&member.address, file))).await;
        replies.iter().all(|reply| matches!(reply, Err(PeerError::Refused(_))))
    }

    /// Succeeds if the master at `host:port` has the whole file.
    async fn probe(&self, member: &str, file: &FileId) -> Result<SocketAddr, PeerError> {
        let request = |reply| PeerRequest::Read { file: file.clone(), offset: file.content.size(), reply };
        self.ask_member(member, request, READ_TIMEOUT).await
    }

    /// The files of the catalogue that this master has not found complete on its disk.
    pub(super) fn unverified(&self) -> Vec<FileId> {
        self.catalogue().into_iter().filter(|file| !self.directory.is_verified(file)).collect()
    }

    /// Copies what this master lacks.
    pub(super) async fn repair(&self) -> Repair {
        let mut repair = Repair::default();
        let lacking = self.unverified();
        if lacking.is_empty() {
            return repair;
        }
        let references = self.references();
        for file in lacking {
            let Err(why) = self.copy(&file).await else { continue };
            match references.get(&file).and_then(|workloads| workloads.first()) {
                Some(workload) => repair.errors.push(format!("{why}; {workload} needs it")),
                None if self.is_lost(&file).await => repair.abandoned += 1,
                None => repair.errors.push(why),
            }
        }
        repair
    }

    fn peer(&self, master: SocketAddr) -> Pid<PeerRequest> {
        self.node.pid(&Address::new(ACTOR, master))
    }

    /// Tries each address of the master at `host:port`, and returns the one at which the request succeeded.
    async fn ask_member<T: Send + 'static>(
        &self,
        member: &str,
        request: impl Fn(Reply<Result<T, String>>) -> PeerRequest,
        timeout: Duration,
    ) -> Result<SocketAddr, PeerError> {
        let failed = |why: &dyn std::fmt::Display| PeerError::Failed(format!("master {member}: {why}"));
        let mut failure = failed(&"it has no address");
        for address in addresses_of(&self.node, member).await.map_err(|why| failed(&why))? {
            match self.peer(address).ask(&request, timeout).await {
                Ok(Ok(_)) => return Ok(address),
                Ok(Err(why)) => return Err(PeerError::Refused(format!("master {member}: {why}"))),
                Err(AskError::TimedOut | AskError::Unanswered) => failure = PeerError::TimedOut,
                Err(error) => failure = failed(&error),
            }
        }
        Err(failure)
    }
}
