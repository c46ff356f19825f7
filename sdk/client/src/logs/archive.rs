//! Reads from the agents' log archive.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use libprocess::{http::Request, time::secs};
use serde::Deserialize;
use serde_json::json;

use super::{OutputFlags, sink::Sink};
use crate::{
    failure::Failure,
    output::{self, Stream},
    remote::{Remote, all, decoded, escaped},
};

/// Agents that are asked at once, and in all. They need not share one archive.
const AGENTS_AT_ONCE: usize = 16;
const AGENTS_MAX: usize = 256;

/// An agent has to ask its store.
const LOOKUP_TIMEOUT: Duration = secs(15);

const RANGE_MAX: u64 = 1 << 20;

/// One run of a task, in the archive of an agent.
#[derive(Clone)]
pub struct Archived {
    agent: SocketAddr,
    summary: Summary,
}

/// The reply to `GET /files/archive`.
#[derive(Clone, Deserialize)]
struct Summary {
    manifest: Manifest,
    complete: bool,
    files: BTreeMap<String, ArchivedFile>,
}

#[derive(Clone, Deserialize)]
struct Manifest {
    task_id: String,
    container_id: String,
    started: u64,
}

#[derive(Clone, Deserialize)]
struct ArchivedFile {
    /// In bytes.
    missing: u64,
}

fn path(query: &[(&str, String)]) -> String {
    let query: Vec<_> = query.iter().map(|(name, value)| format!("{name}={}", escaped(value))).collect();
    format!("/files/archive?{}", query.join("&"))
}

/// What is known of the agent that ran a task.
#[derive(Clone, Copy)]
pub enum OwnAgent {
    Unknown,
    At(SocketAddr),
    Unreachable(SocketAddr),
}

/// Asks the task's own agent, and then the others. Fails if none has the task and one has refused or cannot read its store.
pub async fn find(cluster: &Remote, query: &[(&str, String)], own: OwnAgent) -> Result<Option<Archived>, Failure> {
    let (first, excluded) = match own {
        OwnAgent::Unknown => (None, None),
        OwnAgent::At(agent) => (Some(agent), Some(agent)),
        OwnAgent::Unreachable(agent) => (None, Some(agent)),
    };
    let agents = cluster.agents().await?.registered;
    let others = agents.iter().filter(|agent| agent.active).filter_map(|agent| agent.address);
    let others: Vec<SocketAddr> = others.filter(|agent| Some(*agent) != excluded).take(AGENTS_MAX).collect();
    let path = path(query);
    let mut failure = None;
    for batch in [first.as_slice()].into_iter().chain(others.chunks(AGENTS_AT_ONCE)) {
        let replies = all(batch.iter().map(|agent| cluster.node.fetch(*agent, Request::get(&path), LOOKUP_TIMEOUT))).await;
        let mut found = Vec::new();
        for (&agent, reply) in batch.iter().zip(replies) {
            let Some(response) = reply.ok().filter(|response| !matches!(response.status, 400 | 404)) else { continue };
            match cluster.checked(agent, &path, Ok(response)).and_then(|response| decoded(agent, &path, &response)) {
                Ok(summary) => found.push(Archived { agent, summary }),
                Err(refusal) => failure = Some(refusal),
            }
        }
        if let Some(newest) = found.into_iter().max_by_key(|run| run.summary.manifest.started) {
            return Ok(Some(newest));
        }
    }
    failure.map_or(Ok(None), Err)
}

impl Archived {
    pub fn is_complete(&self) -> bool {
        self.summary.complete
    }

    fn file_path(&self, file: &str) -> String {
        let Manifest { task_id, container_id, .. } = self.summary.manifest.clone();
        path(&[("task_id", task_id), ("container_id", container_id), ("file", file.to_owned())])
    }

    /// The agent to ask for a part of a file, and the request. A file that is not archived is empty.
    pub fn range(&self, file: &str, offset: u64, length: u64) -> (SocketAddr, Request) {
        let length = length.min(RANGE_MAX);
        (self.agent, Request::get(&format!("{}&offset={offset}&length={length}", self.file_path(file))))
    }

    pub(super) async fn print(
        &self,
        cluster: &Remote,
        file: &str,
        flags: OutputFlags,
        as_json: bool,
    ) -> Result<(), Failure> {
        let Some(&ArchivedFile { missing }) = self.summary.files.get(file) else {
            let has_stderr_instead = !flags.names_streams() && !as_json && self.summary.files.contains_key("stderr");
            if flags.both || has_stderr_instead {
                return Ok(());
            }
            return Err(Failure::new(format!("the sandbox is gone, and {file} was empty or is not in the log archive")));
        };
        let path = self.file_path(file);
        let reply = cluster.node.fetch_stream(self.agent, Request::get(&path), LOOKUP_TIMEOUT).await;
        let reader = cluster.checked(self.agent, &path, reply)?.stream;
        let reader = reader.ok_or_else(|| Failure::new(format!("{}{path} did not return a stream", self.agent)))?;
        let destination = flags.destination(if file == Stream::Err.file() { Stream::Err } else { Stream::Out });
        let mut sink = Sink::new(destination, flags.lines, as_json);
        while let Some(piece) = reader.read().await.map_err(Failure::new)? {
            sink.write(&piece)?;
        }
        if let Some(data) = sink.finish()? {
            output::json(&json!({ "path": path, "data": data }))?;
        }
        if missing > 0 {
            eprintln!("mesos: {missing} bytes of this output are missing from the log archive");
        }
        if !self.is_complete() {
            eprintln!("mesos: the log archive does not have the end of this output");
        }
        Ok(())
    }
}
