//! Reads the end of a task's output from its agent. A framework first checks that its caller may read the sandbox.

use std::{fmt::Display, net::SocketAddr, ops::Range};

use libprocess::{Node, http::Response};
use serde::{Deserialize, Serialize};

use crate::http::ApiError;

/// The agent's limit for one read.
const PIECE_BYTES: u64 = 64 << 10;
const EXCERPT_BYTES: u64 = 4096;
const EXCERPT_LINES: usize = 10;

/// The path of an executor's newest sandbox in the agent's `/files`.
pub fn directory(framework: impl Display, executor: impl Display) -> String {
    format!("/frameworks/{framework}/executors/{executor}/runs/latest")
}

/// The last lines of a task's stderr, or of its stdout if stderr is empty.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Excerpt {
    /// `stderr` or `stdout`.
    pub stream: String,
    /// The lines, oldest first.
    pub lines: Vec<String>,
}

impl Excerpt {
    /// `None` if the task has written nothing, or its sandbox is out of reach.
    pub async fn read(node: &Node, agent: SocketAddr, directory: &str) -> Option<Excerpt> {
        for stream in ["stderr", "stdout"] {
            let file = File { node, agent, path: &format!("{}/{stream}", directory.trim_end_matches('/')) };
            let start = file.size().await.ok()?.saturating_sub(EXCERPT_BYTES);
            let (_, bytes) = file.read(start, EXCERPT_BYTES).await.ok()?;
            let text = String::from_utf8_lossy(&bytes);
            let mut lines: Vec<String> = text.trim_end().lines().rev().take(EXCERPT_LINES).map(str::to_owned).collect();
            lines.reverse();
            if !lines.is_empty() {
                return Some(Excerpt { stream: stream.to_owned(), lines });
            }
        }
        None
    }
}

/// A file on an agent. One that does not exist is empty.
pub struct File<'a> {
    /// The node that sends the requests.
    pub node: &'a Node,
    /// The agent's address.
    pub agent: SocketAddr,
    /// The path, as the agent's route `/files/read` takes it.
    pub path: &'a str,
}

impl File<'_> {
    /// The offset of the last `count` lines.
    pub async fn start_of_last_lines(&self, count: u64) -> Result<u64, ApiError> {
        let mut search = LastLines::new(0..self.size().await?, count);
        while let Some((offset, length)) = search.next_read() {
            let (start, piece) = self.read(offset, length).await?;
            if start > offset {
                // Nothing older is left.
                search.unread.start = start.min(search.unread.end);
                continue;
            }
            search.scan(offset, &piece);
        }
        Ok(search.start())
    }

    /// The file's size in bytes.
    pub async fn size(&self) -> Result<u64, ApiError> {
        match super::size(self.node, self.agent, self.path).await {
            Err(error) if error.status == 404 => Ok(0),
            other => other,
        }
    }

    /// Returns the bytes with their offset.
    pub async fn read(&self, offset: u64, length: u64) -> Result<(u64, Vec<u8>), ApiError> {
        match super::read_raw(self.node, self.agent, self.path, offset, length).await {
            Ok(response) => Ok((File::start_of(&response, offset), response.body)),
            Err(error) if error.status == 404 => Ok((offset, Vec::new())),
            Err(error) => Err(error),
        }
    }

    /// Where the bytes of a raw read start. That is after the `requested` offset if a rotation has dropped the output there.
    pub fn start_of(response: &Response, requested: u64) -> u64 {
        let start: Option<u64> = response.headers.get("x-offset").and_then(|text| text.parse().ok());
        start.map_or(requested, |start| start.max(requested))
    }
}

/// Searches a part of a file backwards for the start of its last lines.
pub struct LastLines {
    /// It is empty when the search is over.
    unread: Range<u64>,
    count: u64,
}

impl LastLines {
    /// Starts a search for the last `count` lines in this part of a file.
    pub fn new(part: Range<u64>, count: u64) -> LastLines {
        // A line break in the last byte starts no line.
        let unread = if count == 0 { part.end..part.end } else { part.start..part.end.saturating_sub(1) };
        LastLines { unread, count }
    }

    /// The offset and the length of the piece to scan next.
    pub fn next_read(&self) -> Option<(u64, u64)> {
        if self.unread.is_empty() {
            return None;
        }
        let offset = self.unread.end.saturating_sub(PIECE_BYTES).max(self.unread.start);
        Some((offset, self.unread.end - offset))
    }

    /// Counts the lines of the piece that was read at `offset`.
    pub fn scan(&mut self, offset: u64, piece: &[u8]) {
        self.unread.end = offset;
        for (index, _) in piece.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n') {
            self.count -= 1;
            if self.count == 0 {
                self.unread.start = offset + index as u64 + 1;
                return;
            }
        }
    }

    /// The result, once nothing is left to read.
    pub fn start(&self) -> u64 {
        self.unread.start
    }
}
