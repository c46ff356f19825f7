//! Streamed responses.

use futures_util::{StreamExt, stream::BoxStream};

use super::Fetched;

/// A response whose body has not been read.
#[allow(missing_docs, reason = "internal")]
pub struct Opened {
    pub status: u16,
    pub content_type: String,
    pub body: BoxStream<'static, Result<Vec<u8>, String>>,
}

impl Opened {
    /// Reads up to `max_bytes` of the body.
    pub async fn read(mut self, max_bytes: usize) -> Fetched {
        let mut body = Vec::new();
        while body.len() < max_bytes
            && let Some(Ok(chunk)) = self.body.next().await
        {
            body.extend_from_slice(&chunk[..chunk.len().min(max_bytes - body.len())]);
        }
        Fetched { status: self.status, content_type: self.content_type, body: String::from_utf8_lossy(&body).into() }
    }
}
