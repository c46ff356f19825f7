//! The operator API's event streams. The actor `events` polls the master and encodes each event once per format. Each
//! stream has a child actor, which alone waits for its client.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use libprocess::http::{self, Response, Writer};
use libprocess::metrics::Gauge;
use libprocess::prelude::*;
use mesos_http::acl::Approver;
use mesos_http::model::Detail;
use mesos_v1::Encoding;
use mesos_v1::master::{Event, event};

use super::query::Query;
use super::{body, call, v1};
use crate::master_actor;
use crate::view::{self, Batch};

pub(super) const HEARTBEAT: Duration = secs(15);

/// A subscriber that is behind by more bytes or batches is disconnected.
const BACKLOG_BYTES: usize = if cfg!(test) { 256 << 10 } else { 64 << 20 };
const BACKLOG_BATCHES: usize = 10_000;

/// The pause after a batch, during which the next one grows.
const POLL_INTERVAL: Duration = millis(10);

type Format = (Encoding, Detail, Approver);

#[derive(Debug)]
pub(crate) enum Message {
    Subscribe { format: Format, views: Pid<super::Message>, reply: Reply<Response> },
    Polled(Result<Batch, AskError>),
    PollDue,
}

struct Subscription {
    stream: Pid<StreamMessage>,
    format: Format,
    backlog: Arc<AtomicUsize>,
}

pub(crate) struct Events {
    master: Pid<master_actor::Message>,
    limit: usize,
    /// By number, so oldest first.
    subscriptions: BTreeMap<u64, Subscription>,
    next_number: u64,
    wanted: Arc<AtomicBool>,
    gauge: Gauge,
}

impl Actor for Events {
    /// The master, and the maximum number of subscribers.
    type Args = (Pid<master_actor::Message>, usize);
    type Message = Message;

    async fn start((master, limit): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let gauge = ctx.node().metrics().gauge("master/operator_event_stream_subscribers");
        let events = Events { master, limit, subscriptions: BTreeMap::new(), next_number: 0, wanted: Arc::default(), gauge };
        events.poll(ctx).await?;
        Ok(events)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Subscribe { format, views, reply } => self.subscribe(format, views, reply, ctx).await?,
            Message::Polled(Ok(batch)) => {
                self.publish(batch, &ctx.node()).await;
                ctx.after(POLL_INTERVAL, "poll", Message::PollDue);
            }
            // The master has exited, so the supervisor stops this actor next.
            Message::Polled(Err(_)) => {}
            Message::PollDue => self.poll(ctx).await?,
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        let name = notice.pid.address().name;
        let number = name.strip_prefix("subscriber(").and_then(|rest| rest.strip_suffix(')')?.parse::<u64>().ok());
        if let Some(number) = number.filter(|_| notice.relation == Relation::Child) {
            self.subscriptions.remove(&number);
            self.count();
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let backlog = self.subscriptions.values().map(|subscription| subscription.backlog.load(Ordering::Relaxed)).max();
        Inspection(serde_json::json!({ "subscribers": self.subscriptions.len(), "largest_backlog_bytes": backlog }))
    }
}

impl Drop for Events {
    fn drop(&mut self) {
        self.subscriptions.clear();
        self.count();
    }
}

impl Events {
    fn count(&self) {
        self.wanted.store(!self.subscriptions.is_empty(), Ordering::SeqCst);
        self.gauge.set(self.subscriptions.len() as f64);
    }

    async fn poll(&self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let (reply, batch) = Reply::pair();
        self.master.send(master_actor::Message::View(view::Request::Poll { wanted: self.wanted.clone(), reply })).await?;
        ctx.pipe(batch, Message::Polled);
        Ok(())
    }

    async fn subscribe(
        &mut self,
        format: Format,
        views: Pid<super::Message>,
        reply: Reply<Response>,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        if self.subscriptions.len() >= self.limit {
            let Some(oldest) = self.displaced_by(&format).and_then(|number| self.subscriptions.remove(&number)) else {
                reply.send(Response::error(503, "too many subscribers; raise --max_operator_event_stream_subscribers"));
                return Ok(());
            };
            tracing::warn!("closing the oldest event stream: --max_operator_event_stream_subscribers is reached");
            ctx.stop_child(&oldest.stream);
        }
        let (number, backlog) = (self.next_number, Arc::<AtomicUsize>::default());
        self.next_number += 1;
        let stream = ctx.spawn::<Stream>(format!("subscriber({number})"), (format.clone(), backlog.clone()));
        let stream = stream.capacity(BACKLOG_BATCHES).shutdown(millis(100)).await?.pin();
        self.subscriptions.insert(number, Subscription { stream: stream.clone(), format, backlog });
        // The master must record events from before the stream takes its snapshot.
        self.count();
        let _ = stream.tell(StreamMessage::Open(views, reply));
        Ok(())
    }

    /// The subscription that gives way to a new one. An operator displaces the oldest. A restricted local user, a member or a
    /// viewer displaces the oldest of whichever such user has the most.
    fn displaced_by(&self, format: &Format) -> Option<u64> {
        let is_operator = |format: &Format| format.1 == Detail::Full && format.2.serves_all_roles();
        if is_operator(format) {
            return self.subscriptions.keys().next().copied();
        }
        let mut by_user: BTreeMap<Option<&str>, Vec<u64>> = BTreeMap::new();
        for (number, other) in self.subscriptions.iter().filter(|(_, other)| !is_operator(&other.format)) {
            by_user.entry(other.format.2.limited_user()).or_default().push(*number);
        }
        by_user.into_values().max_by_key(Vec::len)?.first().copied()
    }

    async fn publish(&mut self, batch: Batch, node: &Node) {
        let mut formats = Vec::new();
        for subscription in self.subscriptions.values() {
            if !formats.contains(&subscription.format) {
                formats.push(subscription.format.clone());
            }
        }
        let encode = move || formats.into_iter().map(|format| Arc::new(Records::encode(&batch, format))).collect();
        let encoded: Vec<Arc<Records>> = node.offload(encode).await.unwrap_or_default();
        for Subscription { stream, format, backlog } in self.subscriptions.values() {
            let queued = encoded.iter().find(|records| records.format == *format).is_some_and(|records| {
                backlog.fetch_add(records.bytes, Ordering::Relaxed) <= BACKLOG_BYTES
                    && stream.tell(StreamMessage::Send(records.clone())).is_ok()
            });
            if !queued {
                tracing::warn!(%stream, "closing an event stream whose client does not keep up");
                node.kill(stream);
            }
        }
    }
}

/// An encoded [`Batch`].
struct Records {
    format: Format,
    first: u64,
    records: Vec<Vec<u8>>,
    bytes: usize,
}

impl Records {
    fn encode(batch: &Batch, format: Format) -> Records {
        // A hidden event leaves an empty record, which keeps the sequence numbers.
        let record = |event: view::Event| mesos_http::record(format.0, &v1::event(&event, format.1));
        let records: Vec<_> =
            batch.events.iter().map(|event| event.visible_to(&format.2).map_or_else(Vec::new, record)).collect();
        Records { format, first: batch.first, bytes: records.iter().map(Vec::len).sum(), records }
    }
}

impl fmt::Debug for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} events", self.records.len())
    }
}

#[derive(Debug)]
enum StreamMessage {
    Open(Pid<super::Message>, Reply<Response>),
    Send(Arc<Records>),
    HeartbeatDue,
    Closed,
}

/// Ends the response normally when dropped.
struct Pipe(Option<Writer>);

impl Drop for Pipe {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Writer::close);
    }
}

struct Stream {
    node: Node,
    format: Format,
    backlog: Arc<AtomicUsize>,
    pipe: Arc<Pipe>,
    /// The sequence number of the next event to send.
    next: u64,
}

impl Actor for Stream {
    type Args = (Format, Arc<AtomicUsize>);
    type Message = StreamMessage;

    async fn start((format, backlog): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Stream { node: ctx.node(), format, backlog, pipe: Arc::new(Pipe(None)), next: 0 })
    }

    async fn handle(&mut self, message: StreamMessage, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            StreamMessage::Open(views, reply) => self.open(&views, reply, ctx).await,
            StreamMessage::Send(records) => self.send(&records).await,
            StreamMessage::HeartbeatDue => self.heartbeat().await,
            StreamMessage::Closed => Err(Exit::Normal),
        }
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({ "next_event": self.next, "backlog_bytes": self.backlog.load(Ordering::Relaxed) }))
    }
}

impl Stream {
    async fn open(
        &mut self,
        views: &Pid<super::Message>,
        reply: Reply<Response>,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        let (encoding, detail, approver) = self.format.clone();
        let rendered =
            call(views, |reply| super::Message::Render(Query::Subscribed(encoding), detail, approver, reply)).await;
        let (subscribed, next) = match rendered.flatten() {
            Ok(rendered) => rendered,
            Err(refusal) => {
                reply.send(refusal);
                return Err(Exit::Normal);
            }
        };
        let (writer, reader) = http::pipe();
        reply.send(Response::stream(encoding.media_type(), reader));
        let pipe = Arc::new(Pipe(Some(writer)));
        (self.pipe, self.next) = (pipe.clone(), next);
        let closed = async move {
            if let Some(writer) = &pipe.0 {
                writer.reader_closed().await;
            }
        };
        ctx.pipe(closed, |()| StreamMessage::Closed);
        ctx.every(HEARTBEAT, "heartbeat", || StreamMessage::HeartbeatDue);
        self.write(subscribed.bytes()).await?;
        self.heartbeat().await
    }

    async fn send(&mut self, batch: &Records) -> Result<(), Exit> {
        let Some(in_snapshot) = self.next.checked_sub(batch.first) else {
            tracing::warn!("closing an event stream: the master discarded events, so the client must subscribe again");
            return Err(Exit::Normal);
        };
        for record in batch.records.iter().skip(in_snapshot as usize) {
            self.write(record).await?;
            self.next += 1;
        }
        self.backlog.fetch_sub(batch.bytes, Ordering::Relaxed);
        Ok(())
    }

    async fn heartbeat(&self) -> Result<(), Exit> {
        let heartbeat = Event { r#type: Some(event::Type::Heartbeat), ..Default::default() };
        self.write(&mesos_http::record(self.format.0, &heartbeat)).await
    }

    async fn write(&self, record: &[u8]) -> Result<(), Exit> {
        body::write(&self.node, self.pipe.0.as_ref().ok_or(Exit::Normal)?, record).await.map_err(|error| {
            tracing::info!(%error, "closing an event stream");
            Exit::Normal
        })
    }
}
