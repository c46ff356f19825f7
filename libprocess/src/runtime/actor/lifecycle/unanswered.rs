//! The requests that an actor has piped work for, and has not replied to. That work inherits their deadlines until it does.
//!
//! A request is known by its deadline. If two share one, the work of both stops inheriting it at the first reply.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use super::current_message::HAS_UNANSWERED;
use crate::runtime::{current::with_current, mailbox::Head};

/// The actor never learns of the reply to a request that it has passed on. Beyond this many, it forgets those that have expired.
const MAX_KEPT: usize = 64;

pub(crate) fn note_unanswered(head: &Head, deadline: Duration) {
    let mut family = head.family.lock();
    let unanswered = &mut family.relations.get_or_insert_default().unanswered;
    while unanswered.len() >= MAX_KEPT && unanswered.first().is_some_and(|first| *first < head.worker.now()) {
        unanswered.pop_first();
    }
    unanswered.insert(deadline);
    head.after.store(head.after.load(Relaxed) | HAS_UNANSWERED, Relaxed);
}

/// For the actor whose code runs on this thread.
#[inline]
pub(crate) fn note_answer(deadline: Duration) {
    with_current(|_, slot| {
        let head = slot.head();
        let after = head.after.load(Relaxed);
        if after & HAS_UNANSWERED != 0
            && let Some(relations) = &mut head.family.lock().relations
        {
            relations.unanswered.remove(&deadline);
            if relations.unanswered.is_empty() {
                head.after.store(after & !HAS_UNANSWERED, Relaxed);
            }
        }
    });
}

/// For the actor whose code runs on this thread.
pub(crate) fn is_answered(deadline: Duration) -> bool {
    let has_replied = with_current(|_, slot| {
        let family = slot.head().family.lock();
        family.relations.as_ref().is_none_or(|relations| !relations.unanswered.contains(&deadline))
    });
    has_replied.unwrap_or(false)
}
