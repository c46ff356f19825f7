//! Rendered responses. All readers of a large one share one buffer, and the total size of such buffers is limited.

use std::io::Write;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::{Either, select};
use futures_util::lock::Mutex;
use libprocess::Node;
use libprocess::http::{self, Request, Response, Writer};
use mesos_http::StreamError;

/// Longer bodies are sent in chunks of this size.
const CHUNK_BYTES: usize = 256 << 10;

/// While the bodies being sent hold more, further large responses are refused.
const BUDGET_BYTES: usize = 1 << 30;

/// A client that takes longer to read one chunk is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Counts the bytes of all live [`Body`] values.
#[derive(Clone, Debug, Default)]
pub(super) struct Budget(Arc<AtomicUsize>);

impl Budget {
    pub(super) fn used(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn admit(&self, response: Response) -> Result<Arc<Body>, Response> {
        if response.body.len() > CHUNK_BYTES && self.used() > BUDGET_BYTES {
            return Err(Response::error(503, "over 1 GiB of responses is being sent; retry later, or page with /tasks"));
        }
        self.0.fetch_add(response.body.len(), Ordering::Relaxed);
        Ok(Arc::new(Body { response, gzipped: OnceLock::new(), compressing: Mutex::new(()), budget: self.clone() }))
    }
}

pub(crate) struct Body {
    response: Response,
    gzipped: OnceLock<Option<Vec<u8>>>,
    /// Lets readers wait for `gzipped` without taking a thread each.
    compressing: Mutex<()>,
    budget: Budget,
}

impl std::fmt::Debug for Body {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.response.fmt(f)
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        self.budget.0.fetch_sub(self.response.body.len(), Ordering::Relaxed);
    }
}

impl Body {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.response.body
    }

    pub(super) async fn respond(self: Arc<Self>, node: &Node, request: &Request) -> Response {
        // Callers in this process or over QUIC expect a whole body.
        if self.bytes().len() <= CHUNK_BYTES || request.asker.is_none() || request.role.is_some() {
            return self.response.clone();
        }
        let header = "accept-encoding";
        let gzip = request.headers.get(header).is_some_and(|codings| codings.contains("gzip"))
            && mesos_http::accepts(request, header, "gzip")
            && self.compress(node).await;
        let (writer, reader) = http::pipe();
        let mut response = Response::stream(&self.response.content_type, reader);
        response.headers.insert("content-length".into(), self.encoded(gzip).len().to_string());
        response.headers.insert("vary".into(), header.into());
        response.headers.extend(gzip.then(|| ("content-encoding".into(), "gzip".into())));
        let sender = node.clone();
        node.spawn_future(async move {
            if write(&sender, &writer, self.encoded(gzip)).await.is_ok() {
                writer.close();
            }
        });
        response
    }

    fn encoded(&self, gzip: bool) -> &[u8] {
        self.gzipped.get().filter(|_| gzip).and_then(Option::as_deref).unwrap_or(self.bytes())
    }

    /// Returns whether `gzipped` is available.
    async fn compress(self: &Arc<Self>, node: &Node) -> bool {
        let (_turn, body) = (self.compressing.lock().await, self.clone());
        let work = move || {
            let compress = || {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
                encoder.write_all(body.bytes()).and_then(|()| encoder.finish()).ok()
            };
            body.gzipped.get_or_init(compress).is_some()
        };
        node.offload(work).await.unwrap_or(false)
    }
}

/// Writes at the client's pace.
pub(super) async fn write(node: &Node, writer: &Writer, bytes: &[u8]) -> Result<(), StreamError> {
    for chunk in bytes.chunks(CHUNK_BYTES) {
        match select(pin!(writer.write(chunk)), pin!(node.sleep(WRITE_TIMEOUT))).await {
            Either::Left((written, _)) => written.map_err(|_| StreamError::Closed)?,
            Either::Right(_) => return Err(StreamError::Stalled),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use libprocess::testing::{seeds, simulate};

    use super::*;

    fn large() -> Response {
        Response::text("x".repeat(4 * CHUNK_BYTES))
    }

    #[test]
    fn readers_share_a_body_until_they_finish_or_stall() {
        simulate(seeds(1), async |sim| {
            let (node, budget) = (sim.node("10.0.0.1:5050").start().await, Budget::default());
            let body = budget.admit(large()).unwrap();
            let mut request = Request { asker: Some("10.0.0.2:1".into()), ..Request::get("/state") };
            let plain = body.clone().respond(&node, &request).await;
            let stalled = body.clone().respond(&node, &request).await;
            request.headers.insert("accept-encoding".into(), "deflate, gzip".into());
            let gzipped = body.respond(&node, &request).await;
            assert!(plain.stream.unwrap().read_all(usize::MAX).await.unwrap() == large().body);
            let (bytes, mut decoded) = (gzipped.stream.unwrap().read_all(usize::MAX).await.unwrap(), Vec::new());
            assert_eq!(gzipped.headers["content-length"], bytes.len().to_string());
            flate2::read::GzDecoder::new(&bytes[..]).read_to_end(&mut decoded).unwrap();
            assert!(decoded == large().body);
            assert_eq!(budget.used(), 4 * CHUNK_BYTES);
            node.sleep(WRITE_TIMEOUT * 2).await;
            assert_eq!(budget.used(), 0);
            assert!(stalled.stream.unwrap().read_all(usize::MAX).await.is_err());
        });
    }

    #[test]
    fn a_spent_budget_refuses_only_large_bodies() {
        let budget = Budget(Arc::new(AtomicUsize::new(BUDGET_BYTES + 1)));
        assert_eq!(budget.admit(large()).unwrap_err().status, 503);
        assert!(budget.admit(Response::text("small")).is_ok());
    }
}
