//! The life cycle of an item in the batch executor: its inputs, its start, its time limit and its result.

use std::{io, time::Duration};

use libprocess::prelude::*;
use mesos_protocol::status::TaskState;

use super::{BatchExecutor, Message, Queued, Running};
use crate::{
    batch::{
        Outcome,
        inputs::Selection,
        protocol::{Details, Item, ItemResult, MAX_TAIL_BYTES},
        reports::Urgency,
    },
    kill_policy::{GRACE_DEFAULT, Kill},
};

const WARNING: &str = "warning";
const TIME_LIMIT: &str = "time limit";
const GRACE: &str = "grace period";

impl BatchExecutor {
    /// Gives up the free slots that are released, and fills the others from the queue.
    pub(super) fn start_items(&mut self, ctx: &mut Context<Self>) {
        let released = self.slots.iter().filter(|(_, slot)| slot.is_released).take(self.free_slots());
        for task_id in released.map(|(task_id, _)| task_id.clone()).collect::<Vec<_>>() {
            self.close_slot(task_id, TaskState::Finished, ctx);
        }
        if self.slots.is_empty() {
            self.queue.drain(..).for_each(|queued| self.reports.give_back(queued.item.position));
        }
        if !self.is_ready() {
            return;
        }
        for _ in 0..self.free_slots() {
            let Some(runner) = (0..=u16::MAX).find(|runner| !self.running.contains_key(runner)) else { break };
            let Some(Queued { item, .. }) = self.queue.pop_front() else { break };
            let mut running = Running {
                position: item.position,
                attempt: item.attempt,
                started: ctx.clock().now(),
                timed_out: false,
                kill: None,
                transfer: None,
                killed_slot: None,
            };
            match &self.job {
                Some(job) if !job.options.item_inputs.is_empty() => {
                    let guard = running.transfer.get_or_insert_default();
                    let fetch = job.inputs.fetch(job.options.item_inputs.clone(), Selection::ForItem(item.position), guard);
                    ctx.pipe(fetch, move |result| Message::ItemInputs(runner, item, result));
                }
                _ => self.start_command(runner, item, ctx),
            }
            self.running.insert(runner, running);
            self.reports.raise(Urgency::Progress);
        }
    }

    pub(super) fn on_item_inputs(&mut self, runner: u16, item: Item, result: io::Result<()>, ctx: &mut Context<Self>) {
        let Some(running) = self.running.get_mut(&runner) else { return };
        running.transfer = None;
        running.started = ctx.clock().now();
        match result {
            Ok(()) if running.kill.is_some() => self.on_ended(runner, &Outcome::default(), ctx),
            Ok(()) => self.start_command(runner, item, ctx),
            // Files that are gone are no fault of this agent.
            Err(error) => self.on_ended(runner, &Outcome { cause: None, ..Outcome::not_started(error) }, ctx),
        }
    }

    fn start_command(&mut self, runner: u16, item: Item, ctx: &mut Context<Self>) {
        ctx.pipe(self.commands.start(runner, item), move |outcome| Message::Ended(runner, outcome));
        let Some(limit) = self.time_limit() else { return };
        ctx.after(limit, (TIME_LIMIT, runner), Message::TimeLimit(runner));
        if let Some(warning) = self.job.as_ref().and_then(|job| job.options.warning) {
            ctx.after(limit.saturating_sub(warning.before), (WARNING, runner), Message::Warning(runner, warning.signal));
        }
    }

    pub(super) fn on_time_limit(&mut self, runner: u16, ctx: &mut Context<Self>) {
        if let Some(item) = self.running.get_mut(&runner).filter(|item| item.kill.is_none()) {
            item.timed_out = true;
            self.stop_item(runner, self.grace_period(), ctx);
        }
    }

    pub(super) fn cancel_items(&mut self, positions: &[u32], ctx: &mut Context<Self>) {
        for queued in std::mem::take(&mut self.queue) {
            if positions.contains(&queued.item.position) {
                self.reports.give_back(queued.item.position);
            } else {
                self.queue.push_back(queued);
            }
        }
        let cancelled = self.running.iter().filter(|(_, item)| item.kill.is_none() && positions.contains(&item.position));
        for runner in Vec::from_iter(cancelled.map(|(runner, _)| *runner)) {
            self.stop_item(runner, self.grace_period(), ctx);
        }
    }

    fn grace_period(&self) -> Duration {
        self.job.as_ref().and_then(|job| job.options.grace_period).unwrap_or(GRACE_DEFAULT)
    }

    fn time_limit(&self) -> Option<Duration> {
        self.job.as_ref()?.time_limit
    }

    /// Sends SIGTERM, and SIGKILL after `grace`. A repeated call can only shorten the grace period.
    pub(super) fn stop_item(&mut self, runner: u16, grace: Duration, ctx: &mut Context<Self>) {
        let Some(item) = self.running.get_mut(&runner) else { return };
        let now = ctx.clock().now();
        let delay = match &mut item.kill {
            Some(kill) => kill.again(now, grace),
            None => {
                item.kill = Some(Kill::begin(now, grace));
                item.transfer = None;
                self.commands.terminate(runner);
                Some(grace)
            }
        };
        if let Some(delay) = delay {
            ctx.after(delay, (GRACE, runner), Message::GraceOver(runner));
        }
    }

    pub(super) fn on_ended(&mut self, runner: u16, outcome: &Outcome, ctx: &mut Context<Self>) {
        let Some(item) = self.running.remove(&runner) else { return };
        if self.time_limit().is_some() {
            ctx.cancel((WARNING, runner));
            ctx.cancel((TIME_LIMIT, runner));
        }
        if item.kill.is_some() {
            ctx.cancel((GRACE, runner));
        }
        let Running { position, attempt, timed_out, .. } = item;
        if item.kill.is_some() && !timed_out {
            self.reports.give_back(position);
        } else {
            let exit_code = outcome.exit_code;
            let tail = if exit_code != 0 || timed_out { tail_text(&outcome.tail) } else { String::new() };
            let details = Details { elapsed: ctx.clock().now() - item.started, usage: outcome.usage, cause: outcome.cause };
            self.reports.add_result(ItemResult { position, attempt, exit_code, timed_out, tail }, details);
            // An agent on which items fail at once must not get more of them than the others.
            if exit_code == 0 || self.pace.has_samples() {
                self.pace.record_item(details.elapsed);
            }
        }
        if let Some(task_id) = item.killed_slot {
            self.close_slot(task_id, TaskState::Killed, ctx);
        }
        let is_low = !self.is_exhausted && self.queue.len() <= self.queue_length(ctx) / 2;
        if self.queue.is_empty() || is_low {
            self.reports.raise(Urgency::Now);
        }
    }
}

/// At most [`MAX_TAIL_BYTES`] from the end of the output, as text.
fn tail_text(output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output);
    text[text.ceil_char_boundary(text.len().saturating_sub(MAX_TAIL_BYTES))..].to_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{MAX_TAIL_BYTES, tail_text};

    proptest! {
        #[test]
        fn tail_is_bounded_and_keeps_the_end(mut output in prop::collection::vec(any::<u8>(), 0..2000)) {
            output.extend(b"the end");
            let tail = tail_text(&output);
            prop_assert!(tail.len() <= MAX_TAIL_BYTES && tail.ends_with("the end"));
        }
    }
}
