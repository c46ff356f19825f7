//! Serves the stream of a key, at `GET /call/TYPE/KEY/stream`.

use std::sync::Arc;

use super::{Failure, split_key};
use crate::{
    management::http::{BoxedFuture, ReaderGone, Request, Response, Writer},
    node::{Node, NodeCore},
};

/// The last segment of a stream's path. A message of the same name is called with `POST`.
const STREAM: &str = "stream";

pub(super) type Serve = dyn Fn(String, Request) -> BoxedFuture<Result<Response, Failure>> + Send + Sync;

/// Serves `GET /call/TYPE/KEY/stream` and `GET /call/TYPE/stream?key=KEY` for a keyed type that [`add`](super::add) has added.
///
/// `serve` gets the key, and the request without the parameters `key` and `token`. It responds with one page if the request has
/// the parameter `limit`, and otherwise with a streamed body.
pub fn add_stream(
    node: &Node,
    type_name: &str,
    serve: impl Fn(String, Request) -> BoxedFuture<Result<Response, Failure>> + Send + Sync + 'static,
) {
    node.core.http().calls.streams.write().insert(type_name.to_owned(), Arc::new(serve));
}

/// Resolves when the pipe holds no bytes.
pub async fn drained(writer: &Writer) -> Result<(), ReaderGone> {
    writer.drained().await
}

pub(super) fn is_stream(path: &str) -> bool {
    path.rsplit_once('/').is_some_and(|(_, last)| last == STREAM)
}

pub(super) async fn serve(core: &NodeCore, mut request: Request) -> Result<Response, Failure> {
    let calls = &core.http().calls;
    let _permit = calls.begin()?;
    let (target, rest) = calls.find(request.rest.strip_prefix('/').unwrap_or_default())?;
    let Some(serve) = calls.streams.read().get(&target.name).cloned() else {
        let why = format!("{} has no streams; a call needs POST, and GET openapi.json describes the calls", target.name);
        return Err(Failure::not_handled(404, why));
    };
    let key = target.key(split_key(rest).0, &request)?;
    if !request.query.contains_key("limit") && !request.is_over_http() {
        let why = "the masters do not relay a live stream; follow it at the service's `call` port, or add `limit` to read one page";
        return Err(Failure::not_handled(400, why));
    }
    request.take_query_values("key");
    request.take_query_values("token");
    serve(key, request).await
}
