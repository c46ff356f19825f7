//! Sends the scheduler's [requests](mesos_framework::Step::fetch) to the leading master, with the node's own identity.

use std::fmt;

use futures_util::{StreamExt, future::BoxFuture, stream};
use libprocess::{Node, http::Request};
use mesos_framework::fetch::{Fetch, FetchError, Opened, Service};

pub(super) struct Masters(pub(super) Node);

impl fmt::Debug for Masters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Masters")
    }
}

impl Service for Masters {
    fn open(&self, fetch: Fetch) -> BoxFuture<'_, Result<Opened, FetchError>> {
        Box::pin(async move {
            let body = fetch.body.unwrap_or_default();
            let request = Request { method: fetch.method.to_owned(), ..Request::post(&fetch.url, &body) };
            let response = mesos_driver::call_master(&self.0, request, fetch.timeout).await;
            let response = response.map_err(|error| FetchError::Broken { cause: error.to_string() })?;
            let body = stream::iter([Ok(response.body)]).boxed();
            Ok(Opened { status: response.status, content_type: response.content_type, body })
        })
    }
}
