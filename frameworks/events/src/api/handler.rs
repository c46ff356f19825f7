//! A worker of the pool. The workers are spread over the node's threads, and each runs many calls at a time.

use std::sync::Arc;

use libprocess::{
    http::{Request, Response},
    prelude::*,
};
use mesos_access::{
    Approver,
    shares::{Slot, Slots},
};
use serde::de::DeserializeOwned;

use super::calls::Service;
use crate::Error;

/// Calls in progress in one worker. Most of them are reads that wait.
const MAX_CALLS: usize = 10_000;
/// The request bodies of those calls.
const MAX_BYTES: usize = 32 << 20;

pub(super) struct Handler {
    service: Arc<Service>,
    calls: Slots,
    bytes: usize,
}

#[derive(Debug)]
pub(super) enum Message {
    Call(Request, Reply<Response>),
    Done { bytes: usize, slot: Slot },
}

impl Actor for Handler {
    type Args = Arc<Service>;
    type Message = Message;

    async fn start(service: Arc<Service>, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Handler { service, calls: Slots::new("calls in progress in this worker", MAX_CALLS), bytes: 0 })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Call(request, reply) if self.bytes + request.body.len() > MAX_BYTES => {
                reply.send(Error::busy("this API node has too many calls in progress").into());
            }
            Message::Call(request, reply) => {
                let caller = Approver::of(&self.service.node, &request);
                let slot = match self.calls.take(&caller) {
                    Ok(slot) => slot,
                    Err(why) => {
                        reply.send(Error::busy(why).into());
                        return Ok(());
                    }
                };
                let (service, bytes) = (self.service.clone(), request.body.len());
                self.bytes += bytes;
                let call =
                    async move { reply.send(respond(&service, &caller, request).await.unwrap_or_else(Response::from)) };
                ctx.pipe(call, move |()| Message::Done { bytes, slot });
            }
            Message::Done { bytes, slot } => {
                drop(slot);
                self.bytes -= bytes;
            }
        }
        Ok(())
    }
}

async fn respond(service: &Service, caller: &Approver, request: Request) -> Result<Response, Error> {
    Ok(match (request.method.as_str(), request.rest.as_str()) {
        ("POST", "/allocate") => Response::json(&service.allocate(caller, parse(&request)?).await?),
        ("POST", "/read") => Response::json(&service.read(caller, parse(&request)?).await?),
        ("POST", "/write") => Response::json(&service.write(caller, parse(&request)?).await?),
        ("POST", "/acknowledge") => Response::json(&service.acknowledge(caller, parse(&request)?).await?),
        ("POST", "/dispose") => Response::json(&service.dispose(caller, parse(&request)?).await?),
        _ => return Err(Error::new(404, "there is no such call; /events/openapi.json lists them, and all are POST")),
    })
}

fn parse<T: DeserializeOwned>(request: &Request) -> Result<T, Error> {
    // The second parser is slower, but accepts a byte order mark and names the member that is wrong.
    serde_json::from_slice(&request.body)
        .or_else(|_| mesos_driver::json::from_slice(&request.body))
        .map_err(|error| Error::new(400, error.to_string()))
}

impl From<Error> for Response {
    fn from(error: Error) -> Response {
        let mut response = Response { status: error.status, ..Response::json(&error) };
        if let Some(millis) = error.retry_after_ms {
            response.headers.insert("retry-after".to_owned(), millis.div_ceil(1000).to_string());
        }
        response
    }
}
