//! `--rate_limits`: queues the calls of subscribed frameworks, and releases them at their principal's rate.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use libprocess::metrics::{Counter, Metrics};
use libprocess::prelude::*;
use libprocess::{collections::LookupMap, http::Response};
use mesos_http::security::{Limit, RateLimits};
use mesos_protocol::ids::FrameworkId;

use super::{HttpCall, Leader, Message};

/// How much timer lateness a queue makes up for. Without it, the timer's resolution would cap the rate.
const CATCH_UP: Duration = millis(10);

#[derive(Default)]
pub(super) struct Throttle {
    queues: Vec<Queue>,
    by_principal: BTreeMap<String, usize>,
    aggregate: Option<usize>,
    /// The queue of each connected framework that has one.
    by_address: LookupMap<Address, usize>,
    addresses: LookupMap<FrameworkId, Address>,
}

struct Queue {
    limit: Option<Limit>,
    /// When the next call may be handled.
    next: Duration,
    /// The timer runs while this is not empty.
    waiting: VecDeque<Message>,
    received: Counter,
    processed: Counter,
}

impl Throttle {
    pub(super) fn new(limits: Option<&RateLimits>, metrics: &Metrics) -> Throttle {
        let mut throttle = Throttle::default();
        let Some(limits) = limits else { return throttle };
        let mut add = |prefix: String, limit| {
            let [received, processed] = ["received", "processed"].map(|stage| metrics.counter(&format!("{prefix}_{stage}")));
            throttle.queues.push(Queue { limit, next: Duration::ZERO, waiting: VecDeque::new(), received, processed });
            throttle.queues.len() - 1
        };
        for (principal, limit) in &limits.principals {
            throttle.by_principal.insert(principal.clone(), add(format!("frameworks/{principal}/messages"), *limit));
        }
        throttle.aggregate = limits.aggregate.map(|limit| add("master/aggregate_limit_messages".to_owned(), Some(limit)));
        throttle
    }

    pub(super) fn connect(&mut self, id: &FrameworkId, address: &Address, principal: Option<&str>) {
        self.disconnect(id);
        if let Some(queue) = principal.and_then(|name| self.by_principal.get(name).copied()).or(self.aggregate) {
            self.by_address.insert(address.clone(), queue);
            self.addresses.insert(id.clone(), address.clone());
        }
    }

    pub(super) fn disconnect(&mut self, id: &FrameworkId) {
        if let Some(address) = self.addresses.remove(id) {
            self.by_address.remove(&address);
        }
    }

    /// Queues a framework's disconnection behind its waiting calls. Returns false if it has to be handled now.
    pub(super) fn defer_loss(&mut self, id: &FrameworkId, address: &Address) -> bool {
        let queue = self.by_address.get(address).map(|index| &mut self.queues[*index]);
        let queue =
            queue.filter(|queue| queue.limit.is_some_and(|limit| (1..=limit.capacity).contains(&queue.waiting.len())));
        queue.map(|queue| queue.waiting.push_back(Message::FrameworkLost(id.clone(), address.clone()))).is_some()
    }

    pub(super) fn release(&mut self, index: usize, ctx: &mut Context<Leader>) -> Option<Message> {
        let (queue, now) = (&mut self.queues[index], ctx.clock().now());
        let message = queue.waiting.pop_front()?;
        if !matches!(message, Message::FrameworkLost(..)) {
            queue.next = queue.next.max(now.saturating_sub(CATCH_UP)) + queue.limit?.interval;
            queue.processed.increment();
        }
        if !queue.waiting.is_empty() {
            queue.schedule(index, ctx);
        }
        Some(message)
    }
}

impl Queue {
    fn schedule(&self, index: usize, ctx: &mut Context<Leader>) {
        ctx.after(self.next.saturating_sub(ctx.clock().now()), ("rate limit", index), Message::RateLimitDue(index));
    }
}

fn scheduler_of(message: &Message) -> Option<Address> {
    match message {
        Message::Scheduler { sender, .. } => sender.pid.as_ref().map(Pid::address),
        Message::HttpScheduler(call, _) => match &**call {
            HttpCall::Other { stream: Ok(stream), .. } => Some(stream.address()),
            _ => None,
        },
        _ => None,
    }
}

impl Leader {
    /// Returns the message if it may be handled now.
    pub(super) fn limit_rate(&mut self, message: Message, ctx: &mut Context<Self>) -> Option<Message> {
        let throttle = &mut self.admission.throttle;
        if throttle.by_address.is_empty() {
            return Some(message);
        }
        let limited = scheduler_of(&message).and_then(|from| Some((*throttle.by_address.get(&from)?, from)));
        let Some((index, from)) = limited else { return Some(message) };
        let (queue, now) = (&mut throttle.queues[index], ctx.clock().now());
        queue.received.increment();
        let Some(limit) = queue.limit.filter(|_| now < queue.next || !queue.waiting.is_empty()) else {
            queue.next = now + queue.limit.map_or(Duration::ZERO, |limit| limit.interval);
            queue.processed.increment();
            return Some(message);
        };
        if queue.waiting.len() < limit.capacity {
            if queue.waiting.is_empty() {
                queue.schedule(index, ctx);
            }
            queue.waiting.push_back(message);
            return None;
        }
        let why =
            format!("Message dropped: capacity({}) exceeded; send fewer calls, or raise --rate_limits", limit.capacity);
        match message {
            Message::HttpScheduler(_, reply) => reply.send(Response::error(429, &why)),
            _ => self.master.refuse(from, why),
        }
        None
    }
}
