//! Sends due reminders, one at a time for each key, and deletes each once its handler has succeeded.
//!
//! A message cannot be taken out of a mailbox. So a reminder waits until its actor is idle, since an earlier handler may cancel it.

use std::{mem, sync::Arc, time::Duration};

use libprocess::{internal::hosted::Hosted, prelude::*};

use super::{Message, Owner, PendingWrite};
use crate::state::{Change, Reminder, ReminderId};

/// How many due reminders one tick looks at.
const MAX_PER_TICK: usize = 1024;
const RETRY_DELAY: Duration = secs(10);
const IDLE_CHECK_INTERVAL: Duration = millis(10);
/// An actor that sends itself messages may never be idle.
const MAX_PAUSE: Duration = secs(5);

/// A reminder that is in an actor's mailbox or handler.
pub(super) struct Firing {
    id: ReminderId,
    serial: u64,
}

impl Firing {
    pub(super) fn watch(self, actor: &Hosted, ctx: &mut Context<Owner>) -> Firing {
        let key = self.id.key.clone();
        let serial = self.serial;
        ctx.pipe(actor.handled(), move |result| Message::Reminded { key, serial, is_handled: result.is_ok() });
        self
    }
}

impl Owner {
    pub(super) fn fire_reminders(&mut self, ctx: &mut Context<Self>) {
        let limit = if self.handover.is_some() { 0 } else { MAX_PER_TICK };
        let now_ms = ctx.clock().since_epoch().as_millis() as u64;
        let due: Vec<(ReminderId, Reminder)> = self.tenure.replica.read(|state| {
            let due = state.reminders.due(now_ms).take(limit);
            let unsent = due.filter(|(_, reminder)| !self.firing.contains(&reminder.serial));
            unsent.map(|(id, reminder)| (id.clone(), reminder.clone())).collect()
        });
        let now = ctx.clock().now();
        let mut were_paused = mem::take(&mut self.paused);
        for (id, reminder) in due {
            let since = were_paused.get(&id.key).copied().unwrap_or(now);
            match self.actors.get(&id.key) {
                Some(activation) if activation.reminder.is_some() || !activation.is_running() => {}
                Some(activation) if !activation.actor.is_idle() && now < since + MAX_PAUSE => {
                    self.paused.insert(id.key, since);
                }
                _ => self.fire(id, &reminder, ctx),
            }
        }
        were_paused.retain(|key, _| !self.paused.contains_key(key));
        for key in were_paused.keys() {
            let Some(activation) = self.actors.get_mut(key) else { continue };
            for request in mem::take(&mut activation.waiting) {
                self.deliver(request, ctx);
            }
        }
        if !self.paused.is_empty() {
            ctx.after(IDLE_CHECK_INTERVAL, Key("paused"), Message::Tick);
        }
    }

    fn fire(&mut self, id: ReminderId, reminder: &Reminder, ctx: &mut Context<Self>) {
        let keyed = self.tenure.keyed.clone();
        let Ok(activation) = self.activate(&id.key, ctx) else { return };
        let firing = Firing { id, serial: reminder.serial };
        match keyed.factory.deliver(&activation.actor, &reminder.message, None, None) {
            Ok(()) => activation.reminder = Some(firing.watch(&activation.actor, ctx)),
            Err(AskError::Full | AskError::NoSuchActor) => return,
            Err(cause) => {
                tracing::warn!(key = ?firing.id.key, name = ?firing.id.name, "cannot send a reminder: {cause}; will retry");
                self.postpone_reminder(firing, ctx);
            }
        }
        self.firing.insert(reminder.serial);
    }

    /// If the actor has exited instead, its exit reason decides.
    pub(super) fn on_reminded(&mut self, key: &Arc<str>, serial: u64, is_handled: bool, ctx: &mut Context<Self>) {
        if is_handled
            && let Some(activation) = self.actors.get_mut(key)
            && let Some(firing) = activation.reminder.take_if(|firing| firing.serial == serial)
        {
            self.complete_reminder(firing, ctx);
        }
    }

    pub(super) fn complete_reminder(&mut self, firing: Firing, ctx: &mut Context<Self>) {
        self.settle_reminder(firing, None, ctx);
    }

    pub(super) fn postpone_reminder(&mut self, firing: Firing, ctx: &mut Context<Self>) {
        let retry_at = ctx.clock().since_epoch() + RETRY_DELAY;
        self.settle_reminder(firing, Some(retry_at.as_millis() as u64), ctx);
    }

    fn settle_reminder(&mut self, Firing { id, serial }: Firing, retry_at_ms: Option<u64>, ctx: &mut Context<Self>) {
        let change = Change::Fired { name: id.name, serial, retry_at_ms };
        self.write(PendingWrite { key: id.key, change, wire: None, reply: None }, ctx);
    }
}
