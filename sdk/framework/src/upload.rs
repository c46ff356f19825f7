//! The client's side of `/master/uploads`, for commands and for the program of typed tasks.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read},
    os::unix::fs::FileExt,
    time::Duration,
};

use futures_util::{TryStreamExt, stream::FuturesOrdered};
use libprocess::{
    Node,
    http::{Request, Response},
    time::{mins, secs},
};
use mesos_protocol::{
    roles::Role,
    uploads::{Begun, CHUNK_BYTES, Content, Files, MAX_FILE_BYTES, Received, Upload},
};
use ring::digest::{Context, SHA256};
use serde::de::DeserializeOwned;

/// Posting [`Files`] to it also keeps the masters from deleting them for a while.
pub const BEGIN: &str = "/master/uploads/begin";

const REPLICATION_TIMEOUT: Duration = mins(15);
/// Enough to fill a long link.
const CHUNKS_IN_FLIGHT: usize = 4;

/// A file to send.
pub struct Source<'a> {
    pub upload: &'a Upload,
    pub bytes: &'a File,
}

pub enum Progress<'a> {
    /// The leader has so many bytes of a file.
    Sent(&'a Upload, u64),
    Replicating,
}

/// `E` says why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum UploadError<E> {
    #[error("{0}")]
    Unreached(E),
    #[error("the masters run a release without uploads; upgrade them")]
    Unsupported,
    #[error("{why}")]
    Refused { status: u16, why: String },
    #[error("cannot read {name} again: {cause}; do not change it during the upload")]
    Unreadable { name: String, cause: io::Error },
    #[error("the masters are still copying it; check `mesos masters`, and try again")]
    StillCopying,
    #[error("cannot read the master's reply: {0}; use a `mesos` of its version")]
    BadReply(serde_json::Error),
}

impl<E> UploadError<E> {
    /// Whether another attempt may succeed. It resumes with what the leader has then.
    pub fn is_temporary(&self) -> bool {
        matches!(self, UploadError::Unreached(_) | UploadError::Refused { status: 307 | 412 | 503 | 504, .. })
    }
}

/// Blocks. It uses ring, which is about twice as fast as sha2 on processors without SHA instructions.
pub fn content_of(file: &File) -> io::Result<Content> {
    let mut reader = BufReader::with_capacity(CHUNK_BYTES, file.take(MAX_FILE_BYTES));
    let mut hasher = Context::new(&SHA256);
    let mut size = 0;
    loop {
        let chunk = reader.fill_buf()?;
        let length = chunk.len();
        if length == 0 {
            return Ok(Content::new(hasher.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"), size));
        }
        hasher.update(chunk);
        size += length as u64;
        reader.consume(length);
    }
}

pub fn files_of(role: &Role, sources: &[Source<'_>]) -> Files {
    Files { role: role.clone(), files: sources.iter().map(|source| source.upload.content.clone()).collect() }
}

/// Sends the bytes that the leader lacks, and waits until a majority of the masters has the files. `fetch` makes a request to
/// the leader. Returns how long the masters keep a file without a reference.
pub async fn send<E, R: Future<Output = Result<Response, E>>>(
    node: &Node,
    fetch: impl Fn(Request) -> R,
    role: &Role,
    sources: &[Source<'_>],
    mut show: impl FnMut(Progress<'_>),
) -> Result<Duration, UploadError<E>> {
    let files = files_of(role, sources);
    let begun: Begun = decode(&checked(fetch(Request::post(BEGIN, &files))).await?)?;
    for Received { file, offset } in begun.incomplete {
        let source = sources.iter().find(|source| source.upload.content == file);
        if let Some(source) = source {
            append(&fetch, role, source, offset, &mut show).await?;
        }
    }
    show(Progress::Replicating);
    let deadline = node.clock().now() + REPLICATION_TIMEOUT;
    while checked(fetch(Request::post("/master/uploads/commit", &files))).await?.status == 202 {
        if node.clock().now() >= deadline {
            return Err(UploadError::StillCopying);
        }
    }
    Ok(secs(begun.retention_secs))
}

async fn append<E, R: Future<Output = Result<Response, E>>>(
    fetch: &impl Fn(Request) -> R,
    role: &Role,
    source: &Source<'_>,
    mut stored: u64,
    show: &mut impl FnMut(Progress<'_>),
) -> Result<(), UploadError<E>> {
    let size = source.upload.content.size();
    let mut in_flight = FuturesOrdered::new();
    let mut sent = stored;
    loop {
        while sent < size && in_flight.len() < CHUNKS_IN_FLIGHT {
            let request = chunk(role, source, sent)?;
            sent += request.body.len() as u64;
            let response = checked(fetch(request));
            in_flight.push_back(async move { Ok((sent, decode::<Received, E>(&response.await?)?.offset)) });
        }
        let Some((expected, offset)) = in_flight.try_next().await? else { return Ok(()) };
        stored = offset;
        show(Progress::Sent(source.upload, stored));
        // Another client sends the same file, or a chunk has overtaken an earlier one.
        if stored != expected {
            in_flight = FuturesOrdered::new();
            sent = stored;
        }
    }
}

fn chunk<E>(role: &Role, Source { upload, bytes }: &Source<'_>, start: u64) -> Result<Request, UploadError<E>> {
    let mut body = vec![0; (upload.content.size() - start).min(CHUNK_BYTES as u64) as usize];
    bytes.read_exact_at(&mut body, start).map_err(|cause| UploadError::Unreadable { name: upload.name.clone(), cause })?;
    let mut request = Request { method: "POST".to_owned(), body, ..Request::get("/master/uploads/append") };
    let query = [("role", role.to_string()), ("file", upload.content.to_string()), ("offset", start.to_string())];
    request.query.extend(query.map(|(name, value)| (name.to_owned(), value)));
    Ok(request)
}

async fn checked<E>(fetching: impl Future<Output = Result<Response, E>>) -> Result<Response, UploadError<E>> {
    let response = fetching.await.map_err(UploadError::Unreached)?;
    match response.status {
        _ if response.is_success() => Ok(response),
        404 => Err(UploadError::Unsupported),
        status => {
            let body = String::from_utf8_lossy(&response.body).trim().to_owned();
            let why = if body.is_empty() { format!("the master responded with status {status}") } else { body };
            Err(UploadError::Refused { status, why })
        }
    }
}

fn decode<T: DeserializeOwned, E>(response: &Response) -> Result<T, UploadError<E>> {
    serde_json::from_slice(&response.body).map_err(UploadError::BadReply)
}
