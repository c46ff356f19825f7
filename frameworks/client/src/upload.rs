//! Sends local files and directories to the masters' upload store, for any command that starts tasks.
//!
//! A command [reads](read) its paths, [sends](send) them, and gives its tasks the URI of each `upload`. Unless a scheduler
//! stores references to the files, the command also [keeps](Sent::keep_during) them for as long as it may launch tasks.

mod local;

use std::{os::unix::fs::FileExt, path::PathBuf, pin::pin, time::Duration};

use clap::Args;
use futures_util::{StreamExt, TryStreamExt, future::select, stream};
use libprocess::{
    http::{Request, Response},
    os::blocking,
    time::{millis, mins, secs},
};
use mesos_protocol::{
    internal::uploads::{self, Begun, CHUNK_BYTES, Files, MAX_FILES, Received},
    roles::Role,
};
use serde::de::DeserializeOwned;

pub use self::local::{LocalFile, Times};
use crate::{
    failure::Failure,
    remote::{Remote, escaped},
    status_line::{StatusLine, bar},
    table::printable,
};

const BEGIN: &str = "/master/uploads/begin";

/// Long enough for a chunk on a slow link, and for the leader to verify the largest file.
const REQUEST_TIMEOUT: Duration = mins(2);
const REPLICATION_TIMEOUT: Duration = mins(15);
const ATTEMPTS: u32 = 8;
/// Enough to fill a long link.
const CHUNKS_IN_FLIGHT: usize = 4;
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
    let files = Files { role: role.clone(), files: local.iter().map(|file| file.upload.content.clone()).collect() };
    if local.is_empty() {
        return Ok(Sent { files, retention: Duration::ZERO });
    }
    let mut attempts = 1;
    loop {
        let outcome = match cluster.require_leader().await {
            Ok(leader) => {
                let mut attempt = Attempt { cluster, leader, files: &files, line: StatusLine::on_terminal() };
                attempt.run(local).await
            }
            Err(failure) if attempts == 1 => return Err(failure),
            Err(failure) => Err(Error::Temporary(failure.why)),
        };
        match outcome {
            Ok(retention) => return Ok(Sent { files, retention }),
            Err(Error::Temporary(_)) if attempts < ATTEMPTS => cluster.node.sleep(RETRY_DELAY * attempts).await,
            Err(Error::Temporary(why) | Error::Final(why)) => {
                let names = Vec::from_iter(local.iter().map(|file| file.upload.name.as_str()));
                return Err(Failure::new(printable(&format!("cannot upload {}: {why}", names.join(", ")))));
            }
        }
        attempts += 1;
    }
}

enum Error {
    /// The next attempt resumes with what the leader has then.
    Temporary(String),
    Final(String),
}

/// An upload to one leader.
struct Attempt<'a> {
    cluster: &'a Remote,
    leader: std::net::SocketAddr,
    files: &'a Files,
    line: Option<StatusLine>,
}

impl Attempt<'_> {
    /// Returns the masters' retention time.
    async fn run(&mut self, local: &[LocalFile]) -> Result<Duration, Error> {
        let begun: Begun = decode(&self.call(Request::post(BEGIN, self.files)).await?)?;
        for Received { file: content, offset } in begun.incomplete {
            if let Some(file) = local.iter().find(|file| file.upload.content == content) {
                self.append(file, offset).await?;
            }
        }
        self.show("waiting for the masters to store the upload");
        let clock = self.cluster.node.clock();
        let deadline = clock.now() + REPLICATION_TIMEOUT;
        while self.call(Request::post("/master/uploads/commit", self.files)).await?.status == 202 {
            if clock.now() >= deadline {
                return Err(Error::Final("the masters are still copying it; check `mesos masters`, and try again".into()));
            }
        }
        Ok(secs(begun.retention_secs))
    }

    async fn append(&mut self, file: &LocalFile, mut offset: u64) -> Result<(), Error> {
        let content = &file.upload.content;
        let name = printable(&file.upload.name);
        let path = format!("/master/uploads/append?role={}&file={content}", escaped(self.files.role.as_str()));
        let mut line = self.line.take();
        let send = |start: u64| {
            let mut body = vec![0; (content.size() - start).min(CHUNK_BYTES as u64) as usize];
            let end = start + body.len() as u64;
            let read = file.bytes.read_exact_at(&mut body, start).map_err(|error| {
                Error::Final(format!("cannot read {name} again: {error}; do not change it during the upload"))
            });
            let call =
                self.call(Request { method: "POST".to_owned(), body, ..Request::get(&format!("{path}&offset={start}")) });
            async move {
                read?;
                Ok::<_, Error>((end, decode::<Received>(&call.await?)?.offset))
            }
        };
        while offset < content.size() {
            let mut replies =
                stream::iter((offset..content.size()).step_by(CHUNK_BYTES)).map(send).buffered(CHUNKS_IN_FLIGHT);
            while let Some((expected, stored)) = replies.try_next().await? {
                offset = stored;
                if let Some(line) = &mut line {
                    let amount = mesos_fetcher::internal::progress::megabytes(offset, Some(content.size()));
                    line.draw(&format!("{} {amount}, uploading {name}", bar(offset, content.size())));
                }
                // Another command sends the same file, or a chunk has overtaken an earlier one.
                if stored != expected {
                    break;
                }
            }
        }
        self.line = line;
        Ok(())
    }

    async fn call(&self, request: Request) -> Result<Response, Error> {
        let path = request.path.clone();
        let answer = self.cluster.node.fetch(self.leader, request, REQUEST_TIMEOUT).await;
        let status = answer.as_ref().ok().map(|response| response.status);
        self.cluster.checked(self.leader, &path, answer).map_err(|failure| match status {
            None | Some(307 | 412 | 503 | 504) => Error::Temporary(failure.why),
            Some(404) => Error::Final("the masters run a release without uploads; upgrade them".to_owned()),
            Some(_) => Error::Final(failure.why),
        })
    }

    fn show(&mut self, text: &str) {
        if let Some(line) = &mut self.line {
            line.draw(text);
        }
    }
}

fn decode<T: DeserializeOwned>(response: &Response) -> Result<T, Error> {
    serde_json::from_slice(&response.body)
        .map_err(|error| Error::Final(format!("cannot read the master's reply: {error}; use a `mesos` of its version")))
}
