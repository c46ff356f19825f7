//! Keeps the reminder of a commit while its actor *holds* it: its handler has written nothing, but has stashed it or piped its work.

use std::sync::Arc;

use libprocess::prelude::*;

use super::{Blame, Firing};
use crate::{
    owner::{
        Owner,
        activations::{Activation, Ending},
    },
    tags::Tag,
};

impl Firing {
    pub(super) fn is_unfinished(&self) -> bool {
        self.tag.as_ref().is_some_and(|tag| tag.delivery.is_unfinished())
    }
}

impl Owner {
    /// See [`Delivery::keeps_awake`](crate::tags::Delivery::keeps_awake).
    pub(in crate::owner) fn reminder_keeps_awake(&self, key: &str, is_crowded: bool) -> bool {
        let mut tags = self.reminders.held.get(key).into_iter().flatten().filter_map(|firing| firing.tag.as_ref());
        tags.any(|tag| tag.delivery.keeps_awake(is_crowded))
    }

    pub(in crate::owner) fn release_all_reminders(&mut self, ctx: &mut Context<Self>) {
        for key in Vec::from_iter(self.reminders.held.keys().cloned()) {
            let kept = self.release_reminders(&key, ctx);
            if !kept.is_empty() {
                self.reminders.held.insert(key, kept);
            }
        }
    }

    /// Deletes the key's held reminders whose work has ended. Takes the others out, and returns them.
    fn release_reminders(&mut self, key: &Arc<str>, ctx: &mut Context<Self>) -> Vec<Firing> {
        let mut kept = Vec::new();
        for firing in self.reminders.held.remove(key).unwrap_or_default() {
            if firing.is_unfinished() {
                kept.push(firing);
            } else {
                self.complete_reminder(firing, ctx);
            }
        }
        kept
    }

    /// Call it when the actor has exited, before the next incarnation takes its mailbox.
    pub(in crate::owner) fn return_held_reminders(
        &mut self,
        key: &Arc<str>,
        activation: &mut Activation,
        ending: Ending,
        ctx: &mut Context<Self>,
    ) {
        let held = self.release_reminders(key, ctx);
        let sent = activation.reminder.take_if(|firing| firing.is_unfinished());
        let tags = Vec::from_iter(held.iter().chain(&sent).filter_map(|firing| firing.tag.as_ref().map(Tag::number)));
        if tags.is_empty() {
            return;
        }
        activation.actor.discard_tagged(&tags);
        if let Some(firing) = sent {
            self.postpone_reminder(firing, if ending.is_own { Blame::of(ending) } else { Blame::Circumstances }, ctx);
        }
        for firing in held {
            let is_cause = ending.has_failed && firing.tag.as_ref().is_some_and(|tag| tag.delivery.work().is_running);
            self.postpone_reminder(firing, if is_cause { Blame::of(ending) } else { Blame::Circumstances }, ctx);
        }
    }
}
