//! Holds the requests for sleeping keys back while many others wait for their events. A request takes far less memory here than an
//! actor that has started. While the lease's [renewals](super::renewals) are late, the requests for all keys wait here.

use std::{sync::Arc, time::Duration};

use hashlink::LinkedHashMap;
use libprocess::prelude::*;
use libprocess_raft::table::Charge;

use super::{Message, Owner, Request};

const TIMER: &str = "deferred";
const INTERVAL: Duration = millis(2);
/// While renewals are late, CPU time is short.
const PAUSE_INTERVAL: Duration = millis(50);
/// An actor counts as waking only once it has run, so this bounds the excess.
const KEYS_PER_INTERVAL: usize = 64;
/// What a request counts beside its message.
const REQUEST_BYTES: u64 = 384;

/// The keys in the order of their first requests.
pub(super) type Deferred = LinkedHashMap<Arc<str>, Vec<(Request, Charge)>>;

impl Owner {
    pub(super) fn deliver(&mut self, request: Request, ctx: &mut Context<Self>) {
        self.watch_renewals(ctx.clock().now());
        let (budget, key) = (&self.tenure.keyed.budget, &request.envelope.key);
        let queued = self.deferred.get(key).map_or(0, Vec::len);
        let may_wake = self.deferred.is_empty() && !budget.waking.is_exceeded();
        if queued == 0 && !self.renewals.are_late() && (may_wake || self.actors.contains_key(key)) {
            return self.deliver_now(request, ctx);
        }
        if budget.requests.is_exceeded() || queued >= self.tenure.keyed.config.capacity {
            return request.caller.finish(Err(AskError::Full));
        }
        if self.deferred.is_empty() {
            ctx.after(INTERVAL, TIMER, Message::WakeDeferred);
        }
        // A large message is counted already.
        let size = if request.caller.charge.is_some() { 0 } else { request.envelope.message.bytes.len() as u64 };
        let charge = budget.requests.charge(REQUEST_BYTES + size);
        match self.deferred.get_mut(key) {
            Some(requests) => requests.push((request, charge)),
            None => drop(self.deferred.insert(key.clone(), vec![(request, charge)])),
        }
    }

    /// Takes the requests that an actor has left to its next incarnation. They are older than the key's deferred ones.
    pub(super) fn deliver_again(&mut self, key: &Arc<str>, requests: Vec<Request>, ctx: &mut Context<Self>) {
        if requests.is_empty() {
            return;
        }
        let later = self.deferred.remove(key).into_iter().flatten().map(|(request, _)| request);
        for request in requests.into_iter().chain(later) {
            self.deliver(request, ctx);
        }
    }

    pub(super) fn wake_deferred(&mut self, ctx: &mut Context<Self>) {
        self.watch_renewals(ctx.clock().now());
        if self.renewals.are_late() {
            return ctx.after(PAUSE_INTERVAL, TIMER, Message::WakeDeferred);
        }
        let count = if self.tenure.keyed.budget.waking.is_exceeded() { 0 } else { KEYS_PER_INTERVAL };
        for _ in 0..count {
            let Some((_, requests)) = self.deferred.pop_front() else { return };
            for (request, _) in requests {
                if request.caller.is_waiting() {
                    self.deliver_now(request, ctx);
                }
            }
        }
        ctx.after(INTERVAL, TIMER, Message::WakeDeferred);
    }
}
