//! Sends local files and directories to the masters' upload store, for any command that starts tasks.
//!
//! A command [reads](read) its paths, [sends](send) them, and gives its tasks the URI of each `upload`. Unless a scheduler
//! stores references to the files, the command also [keeps](Sent::keep_during) them for as long as it may launch tasks.

mod local;

use std::{net::SocketAddr, path::PathBuf, pin::pin, time::Duration};

use clap::Args;
use futures_util::future::select;
use libprocess::{
    http::Request,
    os::blocking,
    time::{millis, mins},
};
use mesos_framework::upload::{self, BEGIN, Progress, Source, UploadError};
use mesos_protocol::{
    roles::Role,
    uploads::{self, Files, MAX_FILES, Upload},
};

pub use self::local::{LocalFile, Times};
use crate::{
    failure::Failure,
    remote::Remote,
    status_line::{StatusLine, bar},
    table::printable,
};

/// Long enough for a chunk on a slow link, and for the leader to verify the largest file.
const REQUEST_TIMEOUT: Duration = mins(2);
const ATTEMPTS: u32 = 8;
const RETRY_DELAY: Duration = millis(250);

#[derive(Args, Clone, Debug)]
#[group(id = "uploaded_paths")]
pub struct UploadFlags {
    /// Copy a local file or directory into the sandbox, under its base name. Can be repeated.
    #[arg(long, value_name = "PATH")]
    upload: Vec<PathBuf>,
}

impl UploadFlags {
    pub async fn read(&self) -> Result<Vec<LocalFile>, Failure> {
        let files = read(self.upload.clone()).await?;
        uploads::check_names(files.iter().map(|file| &file.upload))
            .map_err(|why| Failure::new(format!("--upload: {why}")))?;
        Ok(files)
    }
}

/// Packs the directories, and computes the checksums. The result has the order of `paths`.
pub async fn read(paths: Vec<PathBuf>) -> Result<Vec<LocalFile>, Failure> {
    if paths.len() > MAX_FILES {
        return Err(Failure::new(format!("cannot upload more than {MAX_FILES} paths; upload their directory")));
    }
    let mut line = StatusLine::on_terminal();
    let mut files = Vec::new();
    for path in paths {
        let shown = printable(&path.display().to_string());
        if let Some(line) = &mut line {
            line.draw(&format!("reading {shown}"));
        }
        let file = blocking::run(move || LocalFile::open(&path).and_then(|file| file.for_sending(file.upload.kind))).await;
        files.push(file.map_err(|error| Failure::new(format!("cannot upload {shown}: {error}")))?);
    }
    drop(line);
    for warning in files.iter().filter_map(|file| file.warning.as_ref()) {
        eprintln!("warning: {warning}");
    }
    Ok(files)
}

/// Files that a majority of the masters has.
pub struct Sent {
    files: Files,
    retention: Duration,
}

impl Sent {
    /// Keeps the masters from deleting the files while `work` runs.
    pub async fn keep_during<T>(&self, cluster: &Remote, work: impl Future<Output = T>) -> T {
        if self.files.files.is_empty() {
            return work.await;
        }
        let renewing = async {
            loop {
                cluster.node.sleep(self.retention / 4).await;
                // Two more renewals follow before the files expire.
                let _ = cluster.operate(Request::post(BEGIN, &self.files)).await;
            }
        };
        select(pin!(work), pin!(renewing)).await.factor_first().0
    }
}

/// Sends the bytes that the masters lack, and waits until a majority has the files.
pub async fn send(cluster: &Remote, role: &Role, local: &[LocalFile]) -> Result<Sent, Failure> {
    let sources = Vec::from_iter(local.iter().map(|file| Source { upload: &file.upload, bytes: &file.bytes }));
    let files = upload::files_of(role, &sources);
    if local.is_empty() {
        return Ok(Sent { files, retention: Duration::ZERO });
    }
    let mut attempts = 1;
    loop {
        let outcome = match cluster.require_leader().await {
            Ok(leader) => send_to(cluster, leader, role, &sources).await,
            Err(failure) if attempts == 1 => return Err(failure),
            Err(failure) => Err(UploadError::Unreached(failure.why)),
        };
        match outcome {
            Ok(retention) => return Ok(Sent { files, retention }),
            Err(error) if error.is_temporary() && attempts < ATTEMPTS => cluster.node.sleep(RETRY_DELAY * attempts).await,
            Err(error) => {
                let names = Vec::from_iter(local.iter().map(|file| file.upload.name.as_str()));
                return Err(Failure::new(printable(&format!("cannot upload {}: {error}", names.join(", ")))));
            }
        }
        attempts += 1;
    }
}

async fn send_to(
    cluster: &Remote,
    leader: SocketAddr,
    role: &Role,
    sources: &[Source<'_>],
) -> Result<Duration, UploadError<String>> {
    let fetch = |request| async move {
        let response = cluster.node.fetch(leader, request, REQUEST_TIMEOUT).await;
        response.map_err(|error| cluster.unreached(leader, error).why)
    };
    let mut line = StatusLine::on_terminal();
    let show = |progress: Progress<'_>| {
        let Some(line) = &mut line else { return };
        match progress {
            Progress::Sent(Upload { name, content, .. }, offset) => {
                let amount = mesos_download::progress::megabytes(offset, Some(content.size()));
                line.draw(&format!("{} {amount}, uploading {}", bar(offset, content.size()), printable(name)));
            }
            Progress::Replicating => line.draw("waiting for the masters to store the upload"),
        }
    };
    upload::send(&cluster.node, fetch, role, sources, show).await
}
