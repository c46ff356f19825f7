//! Streaming responses in RecordIO framing.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, select};
use libprocess::Node;
use libprocess::http::{Response, Writer, pipe};
use mesos_v1::{Encoding, Message, record_io};

/// A client that reads nothing for this long is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// One framed record.
pub fn record(encoding: Encoding, message: &dyn Message) -> Vec<u8> {
    let mut framed = Vec::new();
    record_io::encode(&encoding.encode(message), &mut framed);
    framed
}

/// Why a record was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamError {
    /// The client disconnected.
    #[error("the client closed the connection")]
    Closed,
    /// The client stopped reading.
    #[error("the client read nothing for {} s", WRITE_TIMEOUT.as_secs())]
    Stalled,
}

/// The writing end of an event stream. Sending waits for the client, so give each stream its own actor.
///
/// The response ends normally once this and all [`closed`](RecordStream::closed) futures are dropped.
#[derive(Clone, Debug)]
pub struct RecordStream {
    body: Arc<Body>,
    encoding: Encoding,
}

#[derive(Debug)]
struct Body(Option<Writer>);

impl Drop for Body {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Writer::close);
    }
}

impl RecordStream {
    /// Creates a stream and the response that carries it.
    pub fn open(encoding: Encoding) -> (RecordStream, Response) {
        let (writer, reader) = pipe();
        (RecordStream { body: Arc::new(Body(Some(writer))), encoding }, Response::stream(encoding.media_type(), reader))
    }

    /// Sends one record as one chunk.
    pub fn send(&self, node: &Node, message: &dyn Message) -> impl Future<Output = Result<(), StreamError>> + Send + use<> {
        let (record, body, node) = (record(self.encoding, message), self.body.clone(), node.clone());
        async move {
            let writer = body.0.as_ref().ok_or(StreamError::Closed)?;
            match select(pin!(writer.write(record)), pin!(async { node.sleep(WRITE_TIMEOUT).await })).await {
                Either::Left((written, _)) => written.map_err(|_| StreamError::Closed),
                Either::Right(_) => Err(StreamError::Stalled),
            }
        }
    }

    /// Completes when the client disconnects. Pass it to `Context::pipe`.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        let body = self.body.clone();
        async move {
            if let Some(writer) = &body.0 {
                writer.reader_closed().await;
            }
        }
    }
}
