//! The event stream. Recent events stay in one ring, and each subscriber reads it at its own pace.

mod filter;

use std::{
    borrow::Cow,
    collections::{BTreeMap, VecDeque},
    fmt::{self, Write},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::{Either, select};
use libprocess::{
    http::{Request, Response, Writer, pipe},
    prelude::*,
};
use mesos_driver::access::{Approver, Caller, Slot, Slots};
use mesos_framework::http::redact_json;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::{
    Config,
    access::Rights,
    catalog::Catalog,
    error::Error,
    model::{Id, Time},
};

const MAX_RING_BYTES: usize = 8 << 20;
const MAX_CHUNK_BYTES: usize = 64 << 10;
const MAX_SUBSCRIBERS: usize = 256;
const HEARTBEAT: Duration = secs(10);
const WRITE_TIMEOUT: Duration = secs(30);

/// Written by the registry. It decides who sees an event.
pub(crate) type CurrentCatalog = Arc<Mutex<Option<Catalog>>>;

/// Whether a load balancer that exposes all apps is subscribed.
pub(crate) type HasBalancer = Arc<AtomicBool>;

pub(crate) struct Event {
    kind: &'static str,
    data: Box<str>,
    /// The app or pod, for an event whose data may not name it.
    subject: Option<Id>,
}

impl Event {
    pub(crate) fn new(kind: &'static str, mut body: Value, now: Time) -> Event {
        body["eventType"] = kind.into();
        body["timestamp"] = json!(now);
        Event { kind, data: body.to_string().into(), subject: None }
    }

    pub(crate) fn about(self, id: &Id) -> Event {
        Event { subject: Some(id.clone()), ..self }
    }
}

impl fmt::Debug for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind)
    }
}

#[derive(Debug)]
pub(crate) enum Message {
    Publish(Event),
    Subscribe(Box<Request>, Reply<Response>),
    /// A write has ended. The writer comes back unless the client is gone.
    Written(u64, Option<Writer>),
    Heartbeat,
}

struct Subscriber {
    address: String,
    caller: Caller,
    /// `None` if the caller sees everything.
    rights: Option<Rights>,
    /// Whether the caller is a local user without full access.
    is_restricted: bool,
    balances_all: bool,
    /// Empty for all.
    kinds: Vec<String>,
    next: u64,
    /// Text to send before the next events.
    prefix: &'static str,
    /// `None` during a write.
    writer: Option<Writer>,
    _slot: Slot,
}

pub(crate) struct Events {
    /// Distinguishes the event ids of different leaders.
    epoch: String,
    config: Arc<Config>,
    catalog: CurrentCatalog,
    has_balancer: HasBalancer,
    ring: VecDeque<Event>,
    ring_bytes: usize,
    /// The number of the ring's first event.
    first: u64,
    slots: Slots,
    subscribers: BTreeMap<u64, Subscriber>,
}

impl Actor for Events {
    type Args = (Arc<Config>, CurrentCatalog, HasBalancer);
    type Message = Message;

    async fn start((config, catalog, has_balancer): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.every(HEARTBEAT, "heartbeat", || Message::Heartbeat);
        let epoch = format!("{:016x}-", ctx.random().bits());
        Ok(Events {
            epoch,
            config,
            catalog,
            has_balancer,
            ring: VecDeque::new(),
            ring_bytes: 0,
            first: 1,
            slots: Slots::new("subscribers of the event stream", MAX_SUBSCRIBERS),
            subscribers: BTreeMap::new(),
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let now = Time::now(&ctx.clock());
        match message {
            Message::Publish(event) => self.append(event),
            Message::Subscribe(request, reply) => reply.send(self.subscribe(&request, &ctx.node(), now)),
            Message::Written(key, writer) => self.on_written(key, writer, now),
            Message::Heartbeat => {
                for subscriber in self.subscribers.values_mut() {
                    subscriber.prefix = "\r\n";
                    // The node's gate ends a stream when its user loses a grant, but not when the masters' ACLs change.
                    subscriber.rights = limiting_rights(&ctx.node(), &subscriber.caller, &self.config);
                }
            }
        }
        self.flush(ctx);
        self.has_balancer.store(self.subscribers.values().any(|subscriber| subscriber.balances_all), Ordering::Relaxed);
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection::of(&json!({ "retained": self.ring.len(), "subscribers": self.subscribers.len() }))
    }
}

impl Events {
    fn append(&mut self, event: Event) {
        self.ring_bytes += event.data.len();
        while (self.ring.len() >= self.config.event_stream_max_outstanding_messages || self.ring_bytes > MAX_RING_BYTES)
            && let Some(oldest) = self.ring.pop_front()
        {
            self.ring_bytes -= oldest.data.len();
            self.first += 1;
        }
        self.ring.push_back(event);
    }

    fn subscribe(&mut self, request: &Request, node: &Node, now: Time) -> Response {
        let slot = match self.slots.take(&Approver::of(node, request)) {
            Ok(slot) => slot,
            Err(why) => return Error::Status(503, why).into(),
        };
        let (end, address) = (self.first + self.ring.len() as u64, crate::api::client_ip(request));
        self.append(Event::new("event_stream_attached", json!({ "remoteAddress": address }), now));
        let following = |id: &String| id.strip_prefix(&self.epoch)?.parse::<u64>().ok()?.checked_add(1);
        let (next, prefix) = match request.headers.get("last-event-id").map(following) {
            None => (end, "\r\n"),
            Some(Some(next)) if (self.first..=end).contains(&next) => (next, "\r\n"),
            Some(_) => (self.first, ": events were missed; reload the state\r\n\r\n"),
        };
        let (writer, reader) = pipe();
        let kinds = request.query_values("event_type");
        let caller = Caller::of(request);
        let rights = limiting_rights(node, &caller, &self.config);
        // A member must not slow down the deployments of other roles.
        let balances_all = rights.is_none() && request.headers.contains_key("x-marathon-balances-all");
        let is_restricted = request.restricted_user().is_some();
        let writer = Some(writer);
        self.subscribers.insert(
            end,
            Subscriber { address, caller, rights, is_restricted, balances_all, kinds, next, prefix, writer, _slot: slot },
        );
        Response::stream("text/event-stream", reader)
    }

    fn on_written(&mut self, key: u64, writer: Option<Writer>, now: Time) {
        let Some(subscriber) = self.subscribers.remove(&key) else { return };
        if writer.is_some() && subscriber.next >= self.first {
            self.subscribers.insert(key, Subscriber { writer, ..subscriber });
        } else {
            self.append(Event::new("event_stream_detached", json!({ "remoteAddress": subscriber.address }), now));
        }
    }

    fn flush(&mut self, ctx: &mut Context<Self>) {
        for (&key, subscriber) in self.subscribers.iter_mut().filter(|(_, subscriber)| subscriber.writer.is_some()) {
            let mut chunk = std::mem::take(&mut subscriber.prefix).to_owned();
            let view = subscriber.rights.as_ref().map(|rights| Some(rights.view(self.catalog.lock().as_ref()?)));
            while chunk.len() < MAX_CHUNK_BYTES
                && let Some(event) = self.ring.get((subscriber.next - self.first) as usize)
            {
                let kind = event.kind;
                let is_wanted = subscriber.kinds.is_empty() || subscriber.kinds.iter().any(|wanted| wanted == kind);
                let data = match &view {
                    _ if !is_wanted => None,
                    None => Some(Cow::Borrowed(&*event.data)),
                    Some(view) => view.as_ref().and_then(|view| filter::visible_data(event, view)),
                };
                let data = match data {
                    Some(data) if subscriber.is_restricted => redact_json(data.as_bytes()).map(Cow::Owned),
                    data => data,
                };
                if let Some(data) = data {
                    let _ = write!(chunk, "event: {kind}\r\ndata: {data}\r\nid: {}{}\r\n\r\n", self.epoch, subscriber.next);
                }
                subscriber.next += 1;
            }
            if let Some(writer) = subscriber.writer.take_if(|_| !chunk.is_empty()) {
                ctx.pipe(send(ctx.node(), writer, chunk), move |writer| Message::Written(key, writer));
            }
        }
    }
}

fn limiting_rights(node: &Node, caller: &Caller, config: &Arc<Config>) -> Option<Rights> {
    Some(Rights::of(node, caller, config.clone())).filter(|rights| !rights.sees_everything())
}

async fn send(node: Node, writer: Writer, chunk: String) -> Option<Writer> {
    let is_sent =
        matches!(select(pin!(writer.write(chunk)), pin!(node.sleep(WRITE_TIMEOUT))).await, Either::Left((Ok(()), _)));
    is_sent.then_some(writer)
}
