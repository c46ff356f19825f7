//! Gives a partition up without failing a call: new calls are held while the actors finish theirs, and go back to their
//! routers when the owner exits.

use std::time::Duration;

use libprocess::prelude::*;

use super::{Activation, Message, Owner, Request};

const TIMER: &str = "handover";
const CHECK_INTERVAL: Duration = millis(10);
const OPTIONAL_TIMEOUT: Duration = secs(1);
/// Beyond the timeout, a handover still waits this long for a round, so that a slow disk fails no call that was handled.
const ROUND_GRACE: Duration = secs(2);
const MAX_HELD: usize = 65_536;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Urgency {
    /// For balance. The owner resumes if its actors take long.
    Optional,
    /// Requests that take longer than the timeout fail.
    Required,
}

pub(super) struct Handover {
    urgency: Urgency,
    began: Duration,
    held: Vec<Request>,
}

impl Handover {
    pub(super) fn hold(&mut self, request: Request) {
        if self.held.len() < MAX_HELD {
            self.held.push(request);
        } else {
            request.caller.finish(Err(AskError::Full));
        }
    }
}

impl Owner {
    pub(super) fn begin_handover(&mut self, urgency: Urgency, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let handover = self.handover.get_or_insert(Handover { urgency, began: ctx.clock().now(), held: Vec::new() });
        handover.urgency = handover.urgency.max(urgency);
        self.continue_handover(ctx)
    }

    pub(super) fn continue_handover(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Some(mut handover) = self.handover.take() else { return Ok(()) };
        let is_settled = self.unanswered == 0 && !self.rounds.is_busy && self.receipts.is_idle();
        if is_settled && self.actors.is_empty() {
            return Err(Exit::Normal);
        }
        let elapsed = ctx.clock().now() - handover.began;
        let grace = if self.rounds.is_busy { ROUND_GRACE } else { Duration::ZERO };
        match handover.urgency {
            Urgency::Required if elapsed >= self.tenure.keyed.config.handover_timeout + grace => {
                let busy = self.actors.len();
                tracing::warn!("giving up a partition while {busy} actors are busy; raise handover_timeout to wait longer");
                return Err(Exit::Normal);
            }
            Urgency::Optional if elapsed >= OPTIONAL_TIMEOUT => {
                for request in handover.held {
                    self.deliver(request, ctx);
                }
                return Ok(());
            }
            _ => {}
        }
        // An actor here may be waiting for one of these, directly or through other partitions. While a round is in flight,
        // the actors may finish without them.
        if !self.rounds.is_busy && self.actors.values().any(Activation::is_working) {
            for request in handover.held.extract_if(.., |request| request.envelope.is_nested) {
                self.deliver(request, ctx);
            }
        }
        // Stopping thousands of actors takes long on a busy host, and would delay the calls.
        if self.unanswered == 0 && !self.rounds.has_answers() {
            let can_stop = |activation: &&mut Activation| activation.may_stop() && !activation.awake.has_jobs();
            for activation in self.actors.values_mut().filter(can_stop) {
                activation.finish(ctx);
                self.stopping += 1;
            }
        }
        self.handover = Some(handover);
        ctx.after(CHECK_INTERVAL, TIMER, Message::ContinueHandover);
        Ok(())
    }
}
