//! Keeps the batch filled with outdated replicas: the canaries first, and among the others those that are not ready.

use super::{all_at_once, in_place, surge};
use crate::{
    Step,
    replicas::{
        Replica, Replicas,
        plan::{Batching, Limit, Plan, Replacement},
        replica::Stage,
        run::RunState,
    },
};

/// What a replica needs in order to reach its version.
enum Need {
    Nothing,
    /// It serves nobody, and is new or in the batch already. So a restart takes nothing away.
    Restart,
    /// It must wait for its turn.
    Turn,
}

/// A replica that waits for its turn. The order of the fields is the order of the turns.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    is_outside_batch: bool,
    is_ready: bool,
    is_last: bool,
    index: u32,
}

fn need(replica: &Replica, version: u64, is_paused: bool) -> Need {
    let has_version = replica.version == version;
    let is_restarting = has_version && replica.run_state() == Some(RunState::Stopping);
    if replica.is_current(version) || is_restarting || (is_paused && !has_version) {
        return Need::Nothing;
    }
    let has_never_been_up = replica.run.as_ref().is_some_and(|run| !run.has_been_up());
    let is_unproven = replica.stage() != Stage::Steady || (has_version && has_never_been_up);
    if is_unproven && !replica.is_ready_by_newer_task() {
        Need::Restart
    } else if replica.run.is_some() || replica.failures > 0 {
        Need::Turn
    } else {
        // It has neither a task nor failures. It is launched with its old version, and updated later.
        Need::Nothing
    }
}

impl Replicas {
    pub(super) fn update_rolling(&mut self, plan: &Plan<'_>, step: &mut Step) {
        let target = plan.target;
        if target.is_held {
            self.rollout.restart_timeout();
            return;
        }
        let mut candidates = Vec::new();
        for (&index, replica) in self.replicas.range_mut(..target.count) {
            let Some(version) = target.version_of(index) else { continue };
            if surge::can_restore(replica, version, step) {
                surge::restore(replica, version, step);
                self.edited.insert(index);
            }
            if self.coverage.as_ref().is_some_and(|coverage| coverage.keeps_task(index)) {
                continue;
            }
            match need(replica, version, self.rollout.is_paused()) {
                Need::Nothing => {}
                Need::Restart => {
                    replica.version = version;
                    replica.restart(step);
                    self.edited.insert(index);
                }
                Need::Turn => {
                    let is_in_batch = match plan.batching {
                        Batching::AllAtOnce { .. } => all_at_once::is_in_batch(replica, version, &self.rollout),
                        _ => replica.is_updating(),
                    };
                    candidates.push(Candidate {
                        is_outside_batch: !is_in_batch,
                        is_ready: replica.is_ready(),
                        is_last: target.last.contains(&index),
                        index,
                    });
                }
            }
        }
        let is_scaling_down = self.replicas.range(target.count..).any(|(_, replica)| replica.run.is_some());
        if plan.replacement == Replacement::Surge || !is_scaling_down {
            candidates.sort_unstable();
            self.fill_batch(plan, candidates, step);
        }
    }

    fn fill_batch(&mut self, plan: &Plan<'_>, candidates: Vec<Candidate>, step: &mut Step) {
        let target = plan.target;
        let size = match self.rollout.remaining_canaries(plan) {
            0 => plan.batch,
            canaries => Limit::AtMost(canaries),
        };
        // The replica of a lost agent cannot finish its update anywhere else.
        let has_lost_agent = |replica: &Replica| self.coverage.is_some() && replica.unreachable().is_some();
        let takes_place = |replica: &Replica| replica.is_updating() && !replica.is_deferred() && !has_lost_agent(replica);
        let mut in_batch = self.replicas.range(..target.count).filter(|(_, replica)| takes_place(replica)).count() as u32;
        let mut unavailable = self.unavailable(plan, step);
        let awaited = self.await_replacements(plan, step);
        if plan.replacement == Replacement::InPlace && !candidates.is_empty() {
            self.is_disrupting = true;
        }
        for Candidate { is_outside_batch, is_ready, index, .. } in candidates {
            let Some(replica) = self.replicas.get_mut(&index) else { continue };
            // An added member may become ready only once the stale ones have been restarted to know it.
            let is_stale = replica.run.as_ref().is_some_and(|run| run.is_stale);
            let counted = if is_stale { unavailable.established + awaited } else { unavailable.total() };
            let may_begin = match plan.replacement {
                Replacement::InPlace => in_place::may_stop(replica, counted, plan),
                Replacement::Surge => surge::may_begin(replica),
            };
            if !may_begin || (is_outside_batch && size.is_reached_by(in_batch)) {
                continue;
            }
            if is_outside_batch {
                in_batch += 1;
            }
            if is_ready {
                unavailable.established += 1;
            }
            replica.version = target.version_of(index).unwrap_or(target.version);
            match plan.replacement {
                Replacement::InPlace => in_place::replace_task(replica, step),
                Replacement::Surge => surge::replace_task(replica, step),
            }
            replica.on_entered_batch();
            self.rollout.restart_timeout();
            self.edited.insert(index);
        }
    }

    /// Returns the number of replaced replicas that are not ready yet. They may need the restart of the stale ones too, so they
    /// count only until a timeout, which this starts.
    fn await_replacements(&mut self, plan: &Plan<'_>, step: &Step) -> u32 {
        let is_awaited = |replica: &Replica| replica.stage().is_new() && replica.replaced.is_some() && !replica.is_ready();
        let count = self.replicas.range(..plan.target.count).filter(|(_, replica)| is_awaited(replica)).count() as u32;
        if count == 0 {
            self.rollout.replacing_since = None;
            return 0;
        }
        let deadline = *self.rollout.replacing_since.get_or_insert(step.now) + plan.timeout;
        if self.alarm.check(deadline, step) { 0 } else { count }
    }
}
