//! The v1 scheduler API. This actor decodes and authorises calls, and has one child per event stream.
//!
//! To the master, a [`Stream`] is a scheduler like any other: it receives events, and its exit is a disconnect. Calls bypass the
//! stream, so a scheduler that is behind on its events can still send them.

mod access;
mod decode;
pub(crate) mod stream;

use std::collections::BTreeMap;

use libprocess::http::{Access, Request, Response};
use libprocess::prelude::*;
use libprocess::{Shutdown, collections::LookupMap};
use mesos_access::shares::{Slot, Slots};
use mesos_http::RecordStream;
use mesos_http::acl::Approver;
use mesos_protocol::ids::{FrameworkId, UpdateUuid};
use mesos_protocol::messages::master_scheduler::ToMaster;

use crate::access::framework_ids::Authentication;
use crate::master_actor::{self, HttpCall};
use access::Caller;
use stream::Stream;

const STREAM_ID: &str = "mesos-stream-id";

const STREAMS_MAX: usize = 10_000;

#[derive(Debug)]
pub(crate) enum Message {
    Call(Request, Reply<Response>),
    /// The stream at this address belongs to a framework.
    Subscribed(Address, FrameworkId),
}

struct Subscription {
    _slot: Slot,
    stream: Pid<stream::Message>,
    caller: Caller,
    framework: Option<FrameworkId>,
}

pub(crate) struct SchedulerApi {
    master: Pid<master_actor::Message>,
    /// By stream id.
    subscriptions: LookupMap<String, Subscription>,
    /// Stream ids by actor name. The ids authorise calls, so they stay out of names and logs.
    ids: BTreeMap<String, String>,
    opened: u64,
    slots: Slots,
}

impl Actor for SchedulerApi {
    type Args = Pid<master_actor::Message>;
    type Message = Message;

    async fn start(master: Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.route("/master/api/v1/scheduler", Access::Write, "POST: the v1 scheduler API", Message::Call);
        let slots = Slots::new("scheduler streams", STREAMS_MAX);
        Ok(SchedulerApi { master, slots, subscriptions: LookupMap::new(), ids: BTreeMap::new(), opened: 0 })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Call(request, reply) => match self.admit(&request, ctx).await {
                Ok(call) => drop(self.master.send(master_actor::Message::HttpScheduler(Box::new(call), reply)).await),
                Err(refusal) => reply.send(refusal),
            },
            Message::Subscribed(address, framework) => {
                if let Some(subscription) = self.ids.get(&*address.name).and_then(|id| self.subscriptions.get_mut(id)) {
                    subscription.framework = Some(framework);
                }
            }
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        if notice.relation == Relation::Child
            && let Some(id) = self.ids.remove(&*notice.pid.address().name)
        {
            self.subscriptions.remove(&id);
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({ "streams": self.subscriptions.len() }))
    }
}

impl SchedulerApi {
    async fn admit(&mut self, request: &Request, ctx: &mut Context<Self>) -> Result<HttpCall, Response> {
        let decode::Decoded { framework, mut message, invalid_tasks } = decode::call(request)?;
        access::authorize(request, &mut message, &Approver::of(&ctx.node(), request))?;
        let is_subscribe = matches!(message, ToMaster::Subscribe { .. } | ToMaster::SubscribeConstrained { .. });
        let Some(framework) = framework.filter(|_| !is_subscribe) else {
            return self.open(request, message, ctx).await;
        };
        let stream = self.stream_of(request, &framework);
        Ok(HttpCall::Other { framework, stream, message, invalid_tasks })
    }

    fn stream_of(&self, request: &Request, framework: &FrameworkId) -> Result<Pid<stream::Message>, &'static str> {
        let id =
            request.headers.get(STREAM_ID).ok_or("All non-subscribe calls should include the 'Mesos-Stream-Id' header")?;
        match self.subscriptions.get(id).filter(|subscription| subscription.framework.as_ref() == Some(framework)) {
            None => {
                Err("The stream ID of this request is not the framework's current one; use that of its latest SUBSCRIBE")
            }
            Some(subscription) if subscription.caller != Caller::of(request) => {
                Err("The authenticated principal does not match the one that subscribed")
            }
            Some(subscription) => Ok(subscription.stream.clone()),
        }
    }

    async fn open(&mut self, request: &Request, message: ToMaster, ctx: &mut Context<Self>) -> Result<HttpCall, Response> {
        let encoding = mesos_http::accepted(request)?;
        if request.headers.contains_key(STREAM_ID) {
            return Err(Response::error(400, "Subscribe calls should not include the 'Mesos-Stream-Id' header"));
        }
        let slot = self.slots.take(&mesos_access::Approver::of(&ctx.node(), request));
        let slot = slot.map_err(|why| Response::error(429, &why))?;
        self.opened += 1;
        let name = format!("{}({})", stream::NAME, self.opened);
        let (records, mut response) = RecordStream::open(encoding);
        // A stream may be waiting for its client, which must not delay a leader change.
        let spawn = ctx.spawn::<Stream>(name.clone(), (records, ctx.me())).shutdown(Shutdown::Brutal);
        let stream = spawn.await.map_err(|why| Response::error(503, &format!("cannot open a stream: {why}")))?.pin();
        let id = UpdateUuid::from_random(ctx.random().bytes()).to_string();
        response.headers.insert(STREAM_ID.to_owned(), id.clone());
        self.ids.insert(name, id.clone());
        let caller = Caller::of(request);
        self.subscriptions.insert(id, Subscription { stream: stream.clone(), caller, framework: None, _slot: slot });
        let authentication = Authentication::of(&mesos_access::Caller::of(request));
        Ok(HttpCall::Subscribe { stream, message, response, restricted: request.restricted_user(), authentication })
    }
}
