//! Holds the requests for sleeping keys back while many others wait for their events. A request takes far less memory here than an
//! actor that has started.

use std::{sync::Arc, time::Duration};

use hashlink::LinkedHashMap;
use libprocess::prelude::*;
use libprocess_raft::internal::table::Charge;

use super::{Message, Owner, Request};

const TIMER: Key = Key("deferred");
const INTERVAL: Duration = millis(2);
/// An actor counts as waking only once it has run, so this bounds the excess.
const KEYS_PER_INTERVAL: usize = 64;
/// What a request counts beside its message.
const REQUEST_BYTES: u64 = 384;

/// The keys in the order of their first requests.
pub(super) type Deferred = LinkedHashMap<Arc<str>, Vec<(Request, Charge)>>;

impl Owner {
    pub(super) fn deliver(&mut self, request: Request, ctx: &mut Context<Self>) {
        let (budget, key) = (&self.tenure.keyed.budget, &request.envelope.key);
        let queued = self.deferred.get(key).map_or(0, Vec::len);
        let may_wake = self.deferred.is_empty() && !budget.waking.is_exceeded();
        if queued == 0 && (may_wake || self.actors.contains_key(key)) {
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

    pub(super) fn wake_deferred(&mut self, ctx: &mut Context<Self>) {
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
