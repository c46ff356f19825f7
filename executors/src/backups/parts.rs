//! Streams between a script and the objects `data.00000000`, `data.00000001`, … and `summary.json` of one directory.

use std::{
    io::{self, PipeWriter, Read, Write},
    sync::Arc,
};

use futures_util::future::try_join;
use libprocess::os::{
    blocking,
    process::{Launch, Output, describe_status},
};
use mesos_download::objects::{OBJECT_MAX, Store};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::runner::{TaskCommand, probes};

const SUMMARY: &str = "summary.json";

#[derive(Serialize, Deserialize)]
pub(super) struct Summary {
    pub(super) bytes: u64,
    objects: u64,
    sha256: String,
}

pub(super) struct Part<'a> {
    store: &'a Store,
    directory: String,
}

fn object_name(number: u64) -> String {
    format!("data.{number:08}")
}

fn shell(script: &str) -> Launch {
    Launch::new("/bin/sh").argv0("sh").arg("-c").arg(script)
}

/// An error has the last line of the script's standard error. The end of that also goes to the task's.
async fn run(launch: Launch, task: TaskCommand) -> io::Result<()> {
    let errors = tempfile::tempfile_in(&task.sandbox)?;
    let (status, text) = probes::capture_errors(launch.envs(task.environment).dir(task.sandbox), errors).await?;
    if status.success() {
        return Ok(());
    }
    eprintln!("{text}");
    let line = text.trim_end().lines().last().unwrap_or_default();
    Err(io::Error::other(format!("the script {}: {line:.300}", describe_status(status))))
}

impl<'a> Part<'a> {
    pub(super) fn new(store: &'a Store, backup: &str, number: u32) -> Part<'a> {
        Part { store, directory: format!("{backup}/{number}") }
    }

    async fn put(&self, name: &str, data: Vec<u8>) -> io::Result<()> {
        self.store.put(&self.directory, name, data).await
    }

    async fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.store.get(&self.directory, name).await
    }

    pub(super) async fn summary(&self) -> io::Result<Summary> {
        serde_json::from_slice(&self.get(SUMMARY).await?).map_err(|_| self.damaged())
    }

    fn damaged(&self) -> io::Error {
        io::Error::other(format!("{} is damaged; use another backup", self.directory))
    }

    pub(super) async fn save(&self, script: &str, task: TaskCommand) -> io::Result<()> {
        let (reader, writer) = io::pipe()?;
        let reader = Arc::new(reader);
        let upload = async {
            let mut hasher = Sha256::new();
            let mut summary = Summary { bytes: 0, objects: 0, sha256: String::new() };
            loop {
                let reader = reader.clone();
                let data = blocking::run(move || {
                    let mut data = Vec::with_capacity(OBJECT_MAX as usize);
                    (&*reader).take(OBJECT_MAX).read_to_end(&mut data).map(|_| data)
                })
                .await?;
                if data.is_empty() {
                    return Ok(Summary { sha256: hex::encode(hasher.finalize()), ..summary });
                }
                hasher.update(&data);
                summary.bytes += data.len() as u64;
                self.put(&object_name(summary.objects), data).await?;
                summary.objects += 1;
            }
        };
        let result = try_join(upload, run(shell(script).stdout(Output::Descriptor(writer.into())), task)).await;
        match result {
            Ok((summary, ())) if summary.bytes == 0 => Err(io::Error::other("the hook backup wrote nothing to stdout")),
            Ok((summary, ())) => self.put(SUMMARY, serde_json::to_vec(&summary)?).await,
            Err(error) => {
                // The location may be full. If this fails too, the next complete backup removes the rest.
                let _ = self.store.remove_all(&self.directory).await;
                Err(error)
            }
        }
    }

    pub(super) async fn verify(&self) -> io::Result<()> {
        self.download(None).await
    }

    pub(super) async fn load(&self, script: &str, task: TaskCommand) -> io::Result<()> {
        let (reader, writer) = io::pipe()?;
        let launch = shell(script).stdin(reader.into()).stdout(Output::Inherit);
        try_join(self.download(Some(Arc::new(writer))), run(launch, task)).await.map(drop)
    }

    async fn download(&self, pipe: Option<Arc<PipeWriter>>) -> io::Result<()> {
        let summary = self.summary().await?;
        let mut hasher = Sha256::new();
        for number in 0..summary.objects {
            let data = self.get(&object_name(number)).await?;
            hasher.update(&data);
            let Some(pipe) = pipe.clone() else { continue };
            match blocking::run(move || (&*pipe).write_all(&data)).await {
                // A script need not read the padding of an archive. If it has failed, its own error says why.
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
                result => result?,
            }
        }
        if hex::encode(hasher.finalize()) == summary.sha256 { Ok(()) } else { Err(self.damaged()) }
    }
}
