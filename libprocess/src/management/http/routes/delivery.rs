//! Passes an admitted request to its handler, and waits for the response.

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, select};
use libprocess_wire::{Answer, AskError, Reply};

use super::{Admitted, Takes, Target};
use crate::{
    management::http::{Reader, Request, Response, StreamHandle},
    node::{NodeCore, within},
    runtime::actor::lifecycle::{Watcher, watch},
};

/// Timeout for an actor's response. It is renewed if the actor has read some of the request body meanwhile.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);

/// How long to wait for the exit reason of an actor that did not respond.
const END_WITHIN: Duration = Duration::from_millis(100);

const HAS_EXITED: &str = "the actor that serves this path has exited; retry later";

impl NodeCore {
    /// Passes an authorised request to its handler.
    pub(in crate::management::http) async fn respond(
        self: &Arc<Self>,
        Admitted { request, target, .. }: Admitted,
    ) -> Response {
        let path = request.path.clone();
        let matched = path.len().saturating_sub(request.rest.len());
        // Callers over QUIC repeat any request after 503, and a dropped write may have been applied.
        let may_retry = request.role.is_none() || request.method == "GET";
        let is_daemon = self.settings().is_daemon;
        let observer = self.http().gate.get().and_then(|gate| gate.observe_streams(&request));
        let observe = |stream: &Option<Reader>| {
            if let (Some(observer), Some(stream)) = (&observer, stream) {
                observer(StreamHandle::of(stream));
            }
        };
        observe(&request.stream);
        match self.call_route(request, &target).await.inspect(|response| observe(&response.stream)) {
            Ok(response) if response.status == 404 => self.unavailable(&path, matched).unwrap_or(response),
            Ok(response) => response,
            Err(AskError::NoSuchActor) if is_daemon => Response::error(503, HAS_EXITED),
            Err(AskError::HandlerFailed | AskError::Unanswered) if is_daemon && may_retry && self.ending.has_begun() => {
                Response::error(503, "the node is shutting down; retry later")
            }
            Err(error @ (AskError::HandlerFailed | AskError::Unanswered)) => {
                self.why_failed(&target, error, is_daemon && may_retry).await
            }
            Err(error) => failed(error),
        }
    }

    async fn call_route(self: &Arc<Self>, request: Request, target: &Target) -> Result<Response, AskError> {
        let progress = request.stream.as_ref().map(Reader::progress);
        let (reply, answer) = Reply::pair();
        (target.deliver)(request, reply)?;
        match target.incarnation {
            Some(_) if matches!(target.takes, Takes::PiecesOf(_)) => answer.await,
            Some(_) => self.answer_in_time(answer, progress).await,
            // Built-in routes enforce their own timeouts.
            None => answer.await,
        }
    }

    /// Awaits an actor's response with a timeout, which is renewed while `progress` shows reads of the request body.
    async fn answer_in_time(
        self: &Arc<Self>,
        answer: Answer<Response>,
        progress: Option<impl Fn() -> u64>,
    ) -> Result<Response, AskError> {
        let taken = || progress.as_ref().map(|taken| taken());
        let timeout = async {
            loop {
                let before = taken();
                self.sleep(ANSWER_WITHIN).await;
                if taken() == before {
                    return;
                }
            }
        };
        match select(answer, pin!(timeout)).await {
            Either::Left((answered, _)) => answered,
            Either::Right(_) => Err(AskError::TimedOut),
        }
    }

    /// The error response when an actor did not reply. Includes its exit reason if it exited.
    async fn why_failed(self: &Arc<Self>, target: &Target, error: AskError, may_retry: bool) -> Response {
        let Some((counter, slot)) = &target.incarnation else { return failed(error) };
        let (watcher, ended) = Watcher::outside();
        let watched = slot.upgrade().is_some_and(|slot| watch(&slot, *counter, watcher).is_ok());
        let reason = match watched {
            true => within(self, END_WITHIN, ended).await.ok(),
            false => None,
        };
        let has_exited = !watched || reason.is_some();
        // If the incarnation could not be watched, its exit reason is already recorded.
        match reason.filter(|reason| !reason.is_orderly()).or_else(|| self.exits.reason(*counter)) {
            Some(reason) => Response::error(500, &reason.to_string()),
            None if has_exited && may_retry => Response::error(503, HAS_EXITED),
            None => failed(error),
        }
    }
}

fn failed(error: AskError) -> Response {
    let status = match error {
        AskError::NoSuchActor => 404,
        AskError::Full | AskError::ConnectionLost => 503,
        AskError::TimedOut => 504,
        _ => 500,
    };
    Response::error(status, &error.to_string())
}
