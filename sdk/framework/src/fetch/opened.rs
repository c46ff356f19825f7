//! Streamed responses.

use std::future::ready;

use futures_util::{StreamExt, stream::BoxStream};

use super::{FetchError, Fetched};

/// A response whose body has not been read.
pub struct Opened {
    /// The HTTP status.
    pub status: u16,
    /// The header `Content-Type`, or an empty string.
    pub content_type: String,
    /// The body, in the pieces in which it arrives.
    pub body: BoxStream<'static, Result<Vec<u8>, FetchError>>,
}

impl Opened {
    /// Reads up to `max_bytes` of the body.
    ///
    /// # Errors
    /// The body breaks off before that.
    pub async fn read(mut self, max_bytes: usize) -> Result<Fetched, FetchError> {
        let mut body = Vec::new();
        while body.len() < max_bytes
            && let Some(chunk) = self.body.next().await
        {
            let chunk = chunk.map_err(|cause| FetchError::Incomplete {
                status: self.status,
                bytes: body.len(),
                cause: cause.to_string(),
            })?;
            body.extend_from_slice(&chunk[..chunk.len().min(max_bytes - body.len())]);
        }
        Ok(Fetched { status: self.status, content_type: self.content_type, body: String::from_utf8_lossy(&body).into() })
    }

    /// Makes the body end where it breaks off.
    pub(super) fn ignore_break(self) -> Opened {
        Opened { body: self.body.take_while(|chunk| ready(chunk.is_ok())).boxed(), ..self }
    }
}
