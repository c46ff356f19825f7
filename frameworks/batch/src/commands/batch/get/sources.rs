//! Reads one executor's sandbox through its agent's files API.

use std::{cell::Cell, net::SocketAddr, time::Duration};

use libprocess::time::millis;
use mesos_executors::batch::{
    collected::{Download, DownloadError, Entry, ITEM_DIRECTORIES, OMISSIONS_INDEX, Part, Source, Target, is_executors_own},
    inputs::ReadError,
};
use mesos_framework::{http::ApiError, sandbox};
use serde::Deserialize;

use crate::{commands::batch::client::Client, model::Sandbox, outputs::read_error};

const RETRY_DELAY: Duration = millis(500);

pub(super) struct AgentFiles<'a> {
    client: &'a Client,
    sandbox: Option<&'a Sandbox>,
    address: Cell<Option<SocketAddr>>,
    /// How long to wait for the agent.
    timeout: Duration,
}

/// An entry of `/files/browse`.
#[derive(Deserialize)]
struct Listed {
    path: String,
    size: u64,
    mtime: i64,
    /// As `ls -l` shows it.
    mode: String,
}

impl<'a> AgentFiles<'a> {
    pub(super) fn new(client: &'a Client, sandbox: Option<&'a Sandbox>, timeout: Duration) -> AgentFiles<'a> {
        let address = Cell::new(sandbox.and_then(|sandbox| sandbox.agent.as_ref()?.parse().ok()));
        AgentFiles { client, sandbox, address, timeout }
    }

    /// Copies the regular files of a job that collects none: those in one task's own directory, or else in the whole sandbox.
    pub(super) async fn copy_directory(
        &self,
        position: Option<u32>,
        index: u64,
        target: &mut Target,
    ) -> Result<(), DownloadError> {
        let root = position.map_or(String::new(), |position| format!("{ITEM_DIRECTORIES}/{position}/"));
        let mut pending = vec![String::new()];
        let mut number = 0;
        while let Some(directory) = pending.pop() {
            let Some(listing) = self.list(&format!("{root}{directory}")).await? else {
                // A task that wrote nothing has no directory.
                if directory.is_empty() && self.list("").await?.is_some() {
                    return Ok(());
                }
                return Err(DownloadError::Source("their sandbox is gone".to_owned()));
            };
            for listed in listing {
                let path = format!("{directory}{}", listed.path.rsplit('/').next().unwrap_or_default());
                let in_sandbox = format!("{root}{path}");
                if is_executors_own(in_sandbox.as_ref()) {
                    continue;
                }
                if listed.mode.starts_with('d') {
                    pending.push(format!("{path}/"));
                } else if listed.mode.starts_with('-') {
                    number += 1;
                    let download = Download::new(OneFile { files: self, path: in_sandbox });
                    download.copy_large(&listed.entry(path, number), number, index, target).await?;
                }
            }
        }
        Ok(())
    }

    async fn list(&self, directory: &str) -> Result<Option<Vec<Listed>>, DownloadError> {
        let browse = async |agent, path: &str| match mesos_client::tail::browse(self.client.node(), agent, path).await {
            Err(error) if error.status() == 404 => Ok(None),
            listing => Ok(mesos_driver::json::exact_from_value(&listing?)?),
        };
        self.request(directory, browse).await.map_err(DownloadError::Source)
    }

    async fn read(&self, path: &str, offset: u64, length: u64) -> Result<Vec<u8>, String> {
        let read = async |agent, file: &str| match sandbox::read(self.client.node(), agent, file, offset, length).await {
            // An executor of release 0.4.0 records no omissions.
            Err(error) if error.status() == 404 && path == OMISSIONS_INDEX => Ok(vec![0; length as usize]),
            bytes => bytes,
        };
        self.request(path, read).await
    }

    /// `send` gets the agent's address, and the agent's name for `path`.
    async fn request<T>(
        &self,
        path: &str,
        send: impl AsyncFn(SocketAddr, &str) -> Result<T, ApiError>,
    ) -> Result<T, String> {
        let found = self.sandbox.ok_or("the scheduler no longer knows their sandbox")?;
        let path = format!("{}/{path}", sandbox::directory(&found.framework_id, &found.executor_id));
        let node = self.client.node();
        let deadline = node.clock().now() + self.timeout;
        loop {
            let tried = self.address.get();
            let why = match tried {
                None => "the agent is gone".to_owned(),
                Some(agent) => match send(agent, &path).await.map_err(read_error) {
                    Ok(reply) => return Ok(reply),
                    Err(ReadError::Failed(why)) => return Err(format!("{}: {why}", found.host)),
                    Err(ReadError::Unavailable(why)) => why,
                },
            };
            // The agent may have restarted at another address.
            if let Ok(Some((address, _))) = self.client.find_agent(found).await {
                self.address.set(Some(address));
            }
            if node.clock().now() >= deadline && self.address.get() == tried {
                return Err(format!("{}: {why}", found.host));
            }
            node.sleep(RETRY_DELAY).await;
        }
    }
}

impl Listed {
    fn entry(&self, path: String, number: u64) -> Entry {
        Entry {
            path,
            size: self.size,
            executable: self.mode.get(3..4) == Some("x"),
            private: self.mode.ends_with("------"),
            modified: u64::try_from(self.mtime).unwrap_or(0).saturating_mul(1_000_000_000),
            file: Some(number),
        }
    }
}

struct OneFile<'a> {
    files: &'a AgentFiles<'a>,
    path: String,
}

impl Source for OneFile<'_> {
    async fn read(&self, _: Part, offset: u64, length: u64) -> Result<Vec<u8>, String> {
        self.files.read(&self.path, offset, length).await
    }
}

/// What the executor has collected.
pub(super) struct Bundles<'a> {
    pub(super) files: &'a AgentFiles<'a>,
    /// Replaces [`Part::Index`].
    pub(super) index: Option<&'static str>,
    /// The index may end before a task that was cancelled in the executor's queue.
    pub(super) with_cancelled: bool,
}

impl Source for Bundles<'_> {
    async fn read(&self, part: Part, offset: u64, length: u64) -> Result<Vec<u8>, String> {
        let path = match self.index {
            Some(index) if part == Part::Index => index.to_owned(),
            _ => part.path(),
        };
        let mut bytes = self.files.read(&path, offset, length).await?;
        if part == Part::Index && self.with_cancelled {
            bytes.resize(length as usize, 0);
        }
        Ok(bytes)
    }
}
