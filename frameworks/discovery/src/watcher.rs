//! Follows an event stream, and sends a fresh snapshot after each burst of events.
//!
//! While the upstream is down nothing is sent, so the consumer keeps serving its last snapshot.

use std::{fmt, time::Duration};

use libprocess::prelude::*;
use mesos_driver::Backoff;
use serde_json::Value;

use crate::{
    lb::restore::Memory,
    upstream::{Body, Kind, Upstream, response_within},
};

const REFRESH: &str = "refresh";
/// A stream without heartbeats for this long is opened again.
const MAX_SILENCE: Duration = secs(45);
/// The longest time between snapshots after a failure, and while agents are awaited. No event reports an agent's return.
const SHORT_PERIOD: Duration = secs(2);

/// The consumer replies when it has applied the snapshot. The last member is the framework that it is from.
pub(crate) struct Snapshot(pub(crate) Value, pub(crate) Reply<()>, pub(crate) Option<Kind>);

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Snapshot")
    }
}

#[derive(Clone)]
pub(crate) struct Args {
    pub(crate) upstream: Upstream,
    /// The name of a local actor with the message type `M`.
    pub(crate) consumer: &'static str,
    /// The longest time between snapshots.
    pub(crate) period: Duration,
    /// How long events are collected before a snapshot.
    pub(crate) delay: Duration,
}

#[derive(Debug)]
pub(crate) enum Message {
    Changed(Result<Body, Exit>),
    Refresh,
}

pub(crate) struct Watcher<M: 'static> {
    args: Args,
    consumer: Pid<M>,
    refresh_is_due: bool,
    /// The duration of the last fetch. Waiting as long again bounds the load on a large cluster.
    fetch_time: Duration,
    reconnects: Backoff,
    memory: Memory,
}

impl<M: From<Snapshot> + fmt::Debug + Send + 'static> Actor for Watcher<M> {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let consumer = ctx.node().find(args.consumer).ok_or(Exit::NoSuchActor)?;
        let reconnects = Backoff::new(millis(100), 2.0, secs(2));
        let memory = Memory::default();
        let watcher = Watcher { args, consumer, refresh_is_due: true, fetch_time: Duration::ZERO, reconnects, memory };
        if !watcher.args.upstream.kind().is_some_and(Kind::is_polled) {
            watcher.subscribe(Duration::ZERO, ctx);
        }
        ctx.after(Duration::ZERO, REFRESH, Message::Refresh);
        Ok(watcher)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Changed(Ok(stream)) => {
                ctx.pipe(next_event(ctx.node(), stream), Message::Changed);
                if !std::mem::replace(&mut self.refresh_is_due, true) {
                    ctx.after(self.args.delay.max(self.fetch_time), REFRESH, Message::Refresh);
                }
            }
            Message::Changed(Err(why)) => {
                let delay = self.reconnects.fail(ctx.clock().now());
                if self.reconnects.failures() == 1 {
                    tracing::warn!(%why, "no event stream; reconnecting");
                }
                self.subscribe(delay, ctx);
            }
            Message::Refresh => {
                self.refresh_is_due = false;
                let refreshed =
                    self.refresh(ctx.node()).await.inspect_err(|why| tracing::warn!(%why, "cannot refresh; retrying"));
                let period = match refreshed {
                    Ok(()) if self.memory.awaits_agents() => self.args.period.min(SHORT_PERIOD),
                    Ok(()) => self.args.period,
                    Err(_) => SHORT_PERIOD,
                };
                ctx.after(period, REFRESH, Message::Refresh);
            }
        }
        Ok(())
    }
}

impl<M: From<Snapshot> + fmt::Debug + Send + 'static> Watcher<M> {
    fn subscribe(&self, delay: Duration, ctx: &mut Context<Self>) {
        let (node, upstream) = (ctx.node(), self.args.upstream.clone());
        let subscribed = async move {
            node.sleep(delay).await;
            upstream.subscribe(&node).await
        };
        ctx.pipe(subscribed, Message::Changed);
    }

    async fn refresh(&mut self, node: Node) -> Result<(), Exit> {
        let started = node.clock().now();
        let mut snapshot = self.args.upstream.snapshot(&node, self.memory.awaits_agents()).await?;
        self.memory.complete(&mut snapshot);
        self.fetch_time = (node.clock().now() - started).min(secs(2));
        Ok(self.consumer.ask(|reply| Snapshot(snapshot, reply, self.args.upstream.kind()).into(), mins(5)).await?)
    }
}

async fn next_event(node: Node, mut stream: Body) -> Result<Body, Exit> {
    loop {
        let chunk =
            response_within(&node, MAX_SILENCE, stream.next()).await?.ok_or_else(|| Exit::failed("the stream ended"))?;
        if !chunk.trim_ascii().is_empty() {
            return Ok(stream);
        }
    }
}
