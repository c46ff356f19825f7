//! Reads a task's output from its executor's sandbox, through the agent's files API, or else from the log archive.

use std::{net::SocketAddr, time::Duration};

use libprocess::{AskError, backoff, http::Request, time::millis};
use mesos_client::{
    failure::Failure,
    logs::archive::{self, Archived, OwnAgent},
    remote::{ANSWER_MAX, FAILOVER_TIMEOUT},
    table::printable,
    tail,
};
use mesos_executors::batch::output::{INDEX, RECORD_BYTES, Record, Stream, offset_of};

use super::client::Client;
use crate::model::{JobId, Sandbox, TaskState, TaskView};

/// The pause at the end of a running task's output. It doubles while nothing arrives.
const MIN_PAUSE: Duration = millis(20);
const MAX_PAUSE: Duration = millis(500);

/// Why a piece of output cannot be read.
enum ReadError {
    /// The agent may come back.
    Unavailable(Failure),
    Final(Failure),
}

/// A position in one stream of one task in one sandbox.
pub(crate) struct Reader<'a> {
    client: &'a Client,
    sandbox: Sandbox,
    agent: Option<SocketAddr>,
    position: u32,
    stream: Stream,
    /// The task's record when it was last read.
    record: Option<Record>,
    /// The next byte in the record's file.
    offset: u64,
    /// The task may have run again since its record was read.
    is_stale: bool,
    /// The task has exited here, so its record must exist.
    has_exited: bool,
    /// Replaces the sandbox once that is out of reach.
    archived: Option<Archived>,
    may_ask_archive: bool,
    /// Earlier lines may be skipped. It is cleared once they are.
    pub(super) last_lines: Option<u64>,
    /// The master no longer knows the task's agent.
    has_lost_agent: bool,
}

impl<'a> Reader<'a> {
    /// Starts at the beginning. Returns `None` if the task has not reached an agent.
    pub(crate) fn new(client: &'a Client, task: &TaskView, stream: Stream) -> Option<Reader<'a>> {
        let sandbox = task.sandbox.clone()?;
        let agent = sandbox.agent.as_deref().and_then(|address| address.parse().ok());
        let has_exited = has_exited(task);
        let archived = client.archives.try_lock().and_then(|known| known.get(&sandbox.executor_id)?.clone());
        Some(Reader {
            client,
            sandbox,
            agent,
            position: task.position,
            stream,
            record: None,
            offset: 0,
            is_stale: false,
            has_exited,
            archived,
            may_ask_archive: has_ended(task),
            last_lines: None,
            has_lost_agent: false,
        })
    }

    /// The next piece, or `None` at the current end. Waits a while for an agent that does not answer.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let node = self.client.node();
        let deadline = node.clock().now() + FAILOVER_TIMEOUT;
        loop {
            let result = self.try_next().await;
            let is_missing = result.is_err() || self.record.is_none();
            if is_missing && self.may_ask_archive && self.find_archive().await {
                continue;
            }
            match result {
                Ok(piece) => return Ok(piece),
                Err(ReadError::Unavailable(_)) if node.clock().now() < deadline => node.sleep(MAX_PAUSE).await,
                Err(ReadError::Unavailable(failure) | ReadError::Final(failure)) => return Err(failure),
            }
        }
    }

    /// Like [`next`](Self::next), but while the task goes on, the scheduler decides how long to wait for its agent.
    async fn next_of(&mut self, task: &TaskView) -> Result<Option<Vec<u8>>, Failure> {
        if has_ended(task) {
            return self.next().await;
        }
        match self.try_next().await {
            Ok(piece) => Ok(piece),
            Err(ReadError::Unavailable(_)) => Ok(None),
            Err(ReadError::Final(failure)) => Err(failure),
        }
    }

    async fn try_next(&mut self) -> Result<Option<Vec<u8>>, ReadError> {
        if self.record.is_none() {
            self.read_record().await?;
        }
        while let Some(record) = self.record {
            if let Some(count) = self.last_lines {
                self.skip_to_last_lines(record, count).await?;
                continue;
            }
            let end = record.span(self.stream).end;
            if end.is_some_and(|end| self.offset >= end) {
                if self.is_stale {
                    self.read_record().await?;
                }
                if self.record == Some(record) {
                    break;
                }
                continue;
            }
            let length = end.unwrap_or(u64::MAX) - self.offset;
            let bytes = self.read(&record.path(self.stream), self.offset, length).await?.unwrap_or_default();
            if end.is_none() {
                // If the task has ended meanwhile, some of these bytes may belong to the next one.
                self.read_record().await?;
                if self.record != Some(record) {
                    continue;
                }
            }
            if bytes.is_empty() {
                return if end.is_some() { Err(self.deleted()) } else { Ok(None) };
            }
            self.offset += bytes.len() as u64;
            return Ok(Some(bytes));
        }
        Ok(None)
    }

    /// Searches backwards from the end. Nothing is skipped if the record changes meanwhile.
    async fn skip_to_last_lines(&mut self, record: Record, count: u64) -> Result<(), ReadError> {
        let file = record.path(self.stream);
        let end = match (record.span(self.stream).end, self.agent) {
            (Some(end), _) => end,
            (None, Some(agent)) => {
                let path = tail::path(&self.sandbox.framework_id, &self.sandbox.executor_id, &file);
                // Without the size, all is read, and that reports the error.
                tail::File { node: self.client.node(), agent, path: &path }.size().await.unwrap_or(0)
            }
            (None, None) => 0,
        };
        if end.saturating_sub(self.offset) > tail::MAX_PIECE_BYTES {
            let mut search = tail::LastLines::new(self.offset..end, count);
            while let Some((offset, length)) = search.next_read() {
                let piece = self.read(&file, offset, length).await?;
                search.scan(offset, &piece.ok_or_else(|| self.deleted())?);
            }
            // If the task has ended meanwhile, the file's last lines may belong to the next one.
            self.read_record().await?;
            if self.record != Some(record) {
                return Ok(());
            }
            self.offset = search.start();
        }
        self.last_lines = None;
        Ok(())
    }

    /// Reads the task's record again. A new attempt is read from its beginning.
    async fn read_record(&mut self) -> Result<(), ReadError> {
        let bytes = self.read(INDEX, offset_of(self.position), RECORD_BYTES as u64).await?.unwrap_or_default();
        let Some(record) = Record::parse(&bytes).map_err(|error| ReadError::Final(Failure::new(error)))? else {
            return if self.has_exited { Err(self.deleted()) } else { Ok(()) };
        };
        let run = |record: Record| (record.attempt, record.files, record.span(self.stream).start);
        if self.record.map(run) != Some(run(record)) {
            self.offset = record.span(self.stream).start;
        }
        self.record = Some(record);
        self.is_stale = false;
        Ok(())
    }

    /// Returns whether the archive has all output of the executor.
    async fn find_archive(&mut self) -> bool {
        self.may_ask_archive = false;
        let Sandbox { executor_id, framework_id, .. } = &self.sandbox;
        let mut archives = self.client.archives.lock().await;
        if !archives.contains_key(executor_id) {
            let query = [("executor_id", executor_id.clone()), ("framework_id", framework_id.clone())];
            let own = self.agent.map_or(OwnAgent::Unknown, OwnAgent::At);
            let Ok(cluster) = self.client.cluster() else { return false };
            let found = archive::find(cluster, &query, own).await.ok().flatten();
            archives.insert(executor_id.clone(), found.filter(Archived::is_complete));
        }
        self.archived = archives[executor_id].clone();
        self.archived.is_some()
    }

    /// Reads from a file of the sandbox. Returns `None` if there is no such file.
    async fn read(&mut self, file: &str, offset: u64, length: u64) -> Result<Option<Vec<u8>>, ReadError> {
        let (agent, request, _turn) = match &self.archived {
            Some(archived) => {
                let (agent, request) = archived.range(file, offset, length);
                (agent, request, Some(self.client.archives.lock().await))
            }
            None => {
                let path = tail::path(&self.sandbox.framework_id, &self.sandbox.executor_id, file);
                let agent = match self.agent {
                    Some(agent) => agent,
                    None => self.find_agent().await.map_err(ReadError::Unavailable)?,
                };
                (agent, Request::get(&tail::range(&path, offset, length)), None)
            }
        };
        let route = request.path.clone();
        let answer = self.client.node().fetch(agent, request, ANSWER_MAX).await;
        // An agent that does not answer may have restarted at another address.
        self.agent = answer.is_ok().then_some(agent);
        let is_final = match &answer {
            Ok(response) if response.status == 404 => return Ok(None),
            Ok(response) => response.status < 500,
            Err(error) => *error == AskError::Refused,
        };
        match self.client.cluster().map_err(ReadError::Final)?.checked(agent, &route, answer) {
            Ok(response) => Ok(Some(response.body)),
            Err(failure) if is_final => Err(ReadError::Final(failure)),
            Err(failure) => Err(ReadError::Unavailable(failure)),
        }
    }

    async fn find_agent(&mut self) -> Result<SocketAddr, Failure> {
        let found = self.client.find_agent(&self.sandbox).await?;
        self.has_lost_agent = found.as_ref().is_none_or(|(_, id)| *id != self.sandbox.agent_id);
        match found {
            Some((address, _)) if self.has_exited || !self.has_lost_agent => Ok(address),
            _ => Err(self.agent_gone()),
        }
    }

    fn agent_gone(&self) -> Failure {
        Failure::new(format!("the agent on {} is gone", printable(&self.sandbox.host)))
    }

    fn deleted(&self) -> ReadError {
        if self.has_lost_agent {
            return ReadError::Final(self.agent_gone());
        }
        let host = printable(&self.sandbox.host);
        ReadError::Final(Failure::new(format!(
            "the output was deleted from {host}; see the agent's --gc_delay and --log_archive"
        )))
    }
}

pub(crate) fn has_ended(task: &TaskView) -> bool {
    !matches!(task.state, TaskState::Waiting | TaskState::Running)
}

fn has_exited(task: &TaskView) -> bool {
    has_ended(task) && task.exit_code.is_some()
}

/// Passes a task's output to `write` as it appears, until the task has ended. Output of later attempts follows that of earlier
/// ones. Returns the ended task.
pub(crate) async fn follow(
    client: &Client,
    job: JobId,
    index: u64,
    stream: Stream,
    mut write: impl AsyncFnMut(Vec<u8>) -> Result<(), Failure>,
) -> Result<TaskView, Failure> {
    client.extend_timeout();
    let mut current: Option<Reader<'_>> = None;
    let mut pause = MIN_PAUSE;
    loop {
        // The state is read before the output, so that nothing is written after the last read.
        let task = client.task(job, index).await?;
        if task.sandbox.is_some() && task.sandbox.as_ref() != current.as_ref().map(|reader| &reader.sandbox) {
            // The rest of the previous attempt is optional, because its agent may be lost.
            while let Some(previous) = &mut current
                && let Ok(Some(bytes)) = previous.try_next().await
            {
                write(bytes).await?;
            }
            current = Reader::new(client, &task, stream);
        }
        if let Some(reader) = &mut current {
            reader.has_exited = has_exited(&task);
            reader.is_stale = true;
            while let Some(bytes) = reader.next_of(&task).await? {
                write(bytes).await?;
                pause = MIN_PAUSE;
            }
        }
        if has_ended(&task) {
            return Ok(task);
        }
        client.node().sleep(pause).await;
        pause = backoff::doubled(pause, MAX_PAUSE);
    }
}
