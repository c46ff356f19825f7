//! `/inspect/watch`: repeats reads with the caller's identity, and sends each response that differs from the previous one.
//!
//! An event is `{"index", "status", "body"}`, where `index` is the position of the `path` parameter. Redirects also have a
//! `location`. A comment every two seconds shows that the stream is alive.

use std::{
    pin::pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::future::{join_all, select};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::{
    management::http::{Request, Response, Writer, pipe},
    node::{NodeCore, within},
    runtime::engine::Job,
};

const STREAMS_MAX: usize = 128;
const PATHS_MAX: usize = 16;
const INTERVAL: Duration = Duration::from_secs(1);
const HEARTBEAT: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(8);
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
const BODY_MAX: usize = 8 << 20;

/// The pause after a slow read is this many times its duration, which limits the load that one page causes.
const BACKOFF: u32 = 4;
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Counts a node's open streams.
#[derive(Default)]
pub(crate) struct Streams(Arc<AtomicUsize>);

struct Permit(Arc<AtomicUsize>);

impl Streams {
    fn acquire(&self) -> Option<Permit> {
        let permit = Permit(self.0.clone());
        (self.0.fetch_add(1, Ordering::Relaxed) < STREAMS_MAX).then_some(permit)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

pub(super) async fn start(core: Arc<NodeCore>, request: Request) -> Response {
    let paths = request.query_values("path");
    if !(1..=PATHS_MAX).contains(&paths.len()) || paths.iter().any(|path| !path.starts_with('/')) {
        return Response::error(400, &format!("name 1 to {PATHS_MAX} paths: /inspect/watch?path=/inspect/top"));
    }
    if request.headers.get("sec-fetch-site").is_some_and(|site| !matches!(site.as_str(), "same-origin" | "none")) {
        return Response::error(403, "pages of another origin may not watch endpoints");
    }
    let Some(permit) = core.http().watches.acquire() else {
        return Response::error(503, &format!("{STREAMS_MAX} pages are watching this node; close some, or retry later"));
    };
    let ((writer, reader), weak) = (pipe(), Arc::downgrade(&core));
    Job::start(&core.inspection_worker(), async move {
        let reads = join_all(paths.iter().enumerate().map(|(index, path)| follow(&weak, &request, index, path, &writer)));
        select(select(pin!(reads), pin!(heartbeats(&weak, &writer))), pin!(writer.reader_closed())).await;
        drop(permit);
    });
    let mut response = Response::stream("text/event-stream", reader);
    response.headers.insert("cache-control".to_owned(), "no-store".to_owned());
    response.headers.insert("x-accel-buffering".to_owned(), "no".to_owned());
    response
}

/// Ends when the node is gone, or the client stops reading.
async fn heartbeats(core: &Weak<NodeCore>, writer: &Writer) {
    while let Some(core) = core.upgrade() {
        if within(&core, WRITE_TIMEOUT, async { Ok(writer.write(":\n\n").await) }).await != Ok(Ok(())) {
            return;
        }
        core.sleep(HEARTBEAT).await;
    }
}

async fn follow(core: &Weak<NodeCore>, caller: &Request, index: usize, path: &str, writer: &Writer) {
    let mut previous = None;
    while let Some(core) = core.upgrade() {
        let started = core.clock.now();
        let response = within(&core, READ_TIMEOUT, async { Ok(core.read_as(caller, Request::get(path)).await) }).await;
        let late = |_| Response::error(504, &format!("no response within {} s", READ_TIMEOUT.as_secs()));
        let pause = (core.clock.now().saturating_sub(started) * BACKOFF).clamp(INTERVAL, PAUSE_MAX);
        let current = event(index, response.unwrap_or_else(late));
        let digest = Some(Sha256::digest(&current));
        if std::mem::replace(&mut previous, digest) != digest && writer.write(current).await.is_err() {
            return;
        }
        core.sleep(pause).await;
    }
}

fn event(index: usize, mut response: Response) -> Vec<u8> {
    if response.stream.is_some() || response.body.len() > BODY_MAX {
        response = Response::error(400, "the response is a stream or exceeds 8 MiB; request it directly");
    }
    // As a string, a body cannot break out of its event.
    let (body, location) = (String::from_utf8_lossy(&response.body), response.headers.get("location"));
    format!("data: {}\n\n", json!({ "index": index, "status": response.status, "location": location, "body": body })).into()
}
