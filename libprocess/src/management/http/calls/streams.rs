//! Serves the stream of a key, at `GET /call/TYPE/KEY/stream`.

use std::sync::Arc;

use super::{
    Failure,
    followers::{self, Follower},
    split_key,
    user_tokens::{self, Action},
};
use crate::{
    management::http::{BoxedFuture, ReaderGone, Request, Response, StreamHandle, Writer},
    node::Node,
};

/// The last segment of a stream's path. A message of the same name is called with `POST`.
pub(super) const STREAM: &str = "stream";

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

pub(in crate::management::http) fn is_stream(path: &str) -> bool {
    path.rsplit_once('/').is_some_and(|(_, last)| last == STREAM)
}

pub(super) async fn serve(node: Node, mut request: Request) -> Result<Response, Failure> {
    let calls = &node.core.http().calls;
    let _permit = calls.begin()?;
    let (target, rest) = calls.find(request.rest.strip_prefix('/').unwrap_or_default())?;
    let Some(serve) = calls.streams.read().get(&target.name).cloned() else {
        let why = format!("{} has no streams; a call needs POST, and GET openapi.json describes the calls", target.name);
        return Err(Failure::not_handled(404, why));
    };
    let key = target.key(split_key(rest).0, &request)?;
    let user = user_tokens::claims_of(&request, node.clock().since_epoch())?;
    if let Some(user) = &user {
        user.permit(&target.name, &key, Action::ReadStream)?;
    }
    if !request.query.contains_key("limit") && !request.is_over_http() {
        let why = "the masters do not relay a live stream; follow it at the service's `call` port, or add `limit` to read one page";
        return Err(Failure::not_handled(400, why));
    }
    request.take_query_values("key");

    // An authenticator such as `Jwt` states the expiry of its own tokens.
    let stated_expiry = request.principal.as_ref().and_then(|principal| principal.claims.get("exp")?.parse().ok());
    let expires = user.as_ref().map(|user| user.expires).into_iter().chain(stated_expiry).reduce(f64::min);
    let credential = match calls.credentials.get() {
        Some(find) if request.role.is_none() => Some(find(&request)?),
        _ => None,
    };
    let response = serve(key, request).await?;
    if let Some(reader) = &response.stream {
        let subject = user.map(|user| user.subject);
        followers::watch(&node, Follower { stream: StreamHandle::of(reader), expires, credential, subject })?;
    }
    Ok(response)
}
