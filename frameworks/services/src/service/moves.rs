//! Moves an instance with its volume to another agent. The move is stored, so a new leader continues it.
//!
//! A [stand-in](mesos_framework::replicas::Principal) reserves the new volume, and runs an idle task on it: the *receiver*.
//!
//! | Stage | The instance | What happens |
//! |---|---|---|
//! | Prepare | Runs | The receiver starts, and listens. |
//! | Copy | Runs | The instance's executor copies its volume. |
//! | Finish | Has an idle task | That task's executor copies what has changed, and verifies the whole. |
//! | Seal | Has an idle task | The receiver marks the copy as complete. Then the instance gets the new volume. |
//! | Start | Runs on the new volume | Once it has stayed ready, the old volume is destroyed. |
//!
//! Before Start, no program has run on the new volume, so the move can be undone.

mod requests;

use std::time::Duration;

use mesos_driver::placement::Constraint;
use mesos_executors::moves::Endpoint;
use mesos_framework::{
    prelude::*,
    replicas::{Dismissal, Home, Replicas, Run, Target},
    workloads::ATTENTION_PERIOD,
};
use mesos_protocol::units::display_duration;
use serde::{Deserialize, Serialize};

pub(crate) use self::requests::NAME;
use self::requests::Pending;
use super::{
    Service,
    backups::IDLE,
    launch::Rendered,
    members::{Dependencies, Member},
};
use crate::model::MoveView;

/// The start of the key of a service's timer.
pub(crate) const TIMER: &str = "move:";
const INTERVAL: Duration = secs(1);
/// How long a move waits for an agent that fits.
const PLACEMENT_TIMEOUT: Duration = secs(120);
const MAX_ATTEMPTS: u32 = 4;
const MAX_RECEIVER_FAILURES: u32 = 3;

/// The stored part.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Move {
    view: MoveView,
    /// `None` when it has ended.
    stage: Option<Stage>,
    /// The host that the user has asked for.
    host: Option<String>,
    /// The ids of the volumes. The new one is known from Start on.
    old_volume: String,
    new_volume: Option<String>,
    /// Otherwise there is no service to keep up, and Copy is left out.
    was_ready: bool,
    /// The passes that have failed.
    attempts: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Stage {
    Prepare,
    Copy,
    Finish,
    Seal,
    Start,
}

/// What a leader knows of a move besides that.
#[derive(Default)]
pub(crate) struct Mover {
    pub(crate) stand_in: Option<Replicas>,
    /// Of the receiver with this task.
    endpoint: Option<(TaskId, Endpoint)>,
    pending: Option<Pending>,
    /// This leader knows that no program has run on the new volume. The stored state does not show that, since it may be restored.
    is_new_volume_unused: bool,
    /// What the move waits for, and since when.
    waiting: Option<(String, Duration)>,
    ready_since: Option<Duration>,
}

/// That of a service's stand-in.
pub(crate) fn group(service: &str) -> String {
    format!("{service}.move")
}

impl Move {
    pub(crate) fn has_stand_in(&self) -> bool {
        self.stage.is_some_and(|stage| stage != Stage::Start)
    }

    /// The instance whose program must not run.
    pub(super) fn idle_instance(&self) -> Option<u32> {
        matches!(self.stage, Some(Stage::Finish | Stage::Seal)).then_some(self.view.index)
    }
}

impl Service {
    fn active_move(&self) -> Option<(Move, Stage)> {
        let stored = self.state.last_move.as_ref()?;
        Some((stored.clone(), stored.stage?))
    }

    fn edit_move(&mut self, step: &mut Step, edit: impl FnOnce(&mut Move)) {
        self.change(step, |state| {
            if let Some(stored) = &mut state.last_move {
                edit(stored);
            }
        });
    }

    /// The move in progress, or else the last one.
    pub(crate) fn move_view(&self) -> Option<MoveView> {
        Some(MoveView { progress: self.move_progress(), ..self.state.last_move.as_ref()?.view.clone() })
    }

    pub(crate) fn move_progress(&self) -> Option<String> {
        let stored = self.state.last_move.as_ref()?;
        let text = match stored.stage? {
            Stage::Prepare => "preparing the new host",
            Stage::Copy => "copying its volume while it runs",
            Stage::Finish | Stage::Seal => "stopped for the final copy",
            Stage::Start => "starting on the new host",
        };
        let wait = self.mover.waiting.as_ref().map(|(what, _)| format!("; {what}")).unwrap_or_default();
        Some(format!("moving instance {}: {text}{wait}", stored.view.index))
    }

    pub(super) fn move_warning(&self, step: &Step) -> Option<String> {
        let view = &self.state.last_move.as_ref()?.view;
        let why = view.failure.as_ref()?;
        let is_recent = step.now() < secs(view.ended?) + ATTENTION_PERIOD;
        (is_recent && !view.is_cancelled).then(|| format!("the move of instance {} failed: {why}", view.index))
    }

    pub(crate) fn start_move(&mut self, index: u32, host: Option<String>, step: &mut Step) -> Result<MoveView, String> {
        if self.spec.service.volume.is_none() {
            return Err("the service has no volume; a drain moves its instances, and so does `replace`".to_owned());
        }
        self.check_unchanging()?;
        if self.needs_restore() {
            return Err("a restore has failed, so the data is incomplete; run `mesos service restore` first".to_owned());
        }
        let replica = self.replicas.all().get(&index).filter(|replica| replica.may_have_data());
        let Some((replica, home)) = replica.and_then(|replica| Some((replica, replica.home.as_ref()?))) else {
            return Err(format!("instance {index} has no volume with data; a drain moves it, and so does `replace`"));
        };
        if let Some(message) = self.search.messages.get(&index) {
            return Err(format!("instance {index}: {message}"));
        }
        let from = home.site.location.hostname().to_owned();
        if let Some(host) = &host {
            host_constraint(host)?;
            if *host == from {
                return Err(format!("instance {index} is on {from} already; name another host"));
            }
        }
        let view = MoveView {
            id: step.new_id(),
            index,
            from,
            to: host.clone(),
            started: step.now().as_secs(),
            ended: None,
            progress: None,
            failure: None,
            is_cancelled: false,
        };
        let stored = Move {
            view,
            stage: Some(Stage::Prepare),
            host,
            old_volume: home.id.clone(),
            new_volume: None,
            was_ready: replica.is_ready(),
            attempts: 0,
        };
        let stand_in = Some(Replicas::new(&group(&self.spec.group())));
        self.mover = Mover { stand_in, is_new_volume_unused: true, ..Mover::default() };
        self.change(step, |state| state.last_move = Some(stored));
        Ok(self.move_view().expect("it was just stored"))
    }

    pub(crate) fn cancel_move(&mut self, step: &mut Step) {
        self.edit_move(step, |stored| stored.view.is_cancelled = true);
        self.fail_move("it was cancelled", step);
    }

    /// Undoes the move as far as that is safe.
    fn fail_move(&mut self, why: &str, step: &mut Step) {
        let dismissal = if self.mover.is_new_volume_unused {
            Dismissal::Destroy
        } else if step.recent_restore().is_some() {
            Dismissal::Forget
        } else {
            Dismissal::Release
        };
        self.undo_move(why, dismissal, step);
    }

    fn undo_move(&mut self, why: &str, dismissal: Dismissal, step: &mut Step) {
        let Some((stored, _)) = self.active_move() else { return };
        tracing::warn!(service = self.spec.group(), why, "a move has failed");
        self.cancel_pass(step);
        let new_volume = self.new_home().map(|home| home.id.clone()).filter(|_id| dismissal != Dismissal::Destroy);
        let effect = match self.mover.stand_in.take() {
            Some(stand_in) => {
                stand_in.dismiss(dismissal, step);
                let kept = new_volume.map(|id| format!(", and the new volume {id} is kept as unknown")).unwrap_or_default();
                format!("The instance stays on {}{kept}", stored.view.from)
            }
            None => format!("Its old volume {} is kept; see `mesos service volumes`", stored.old_volume),
        };
        self.end_move(Some(format!("{why:.600}. {effect}")), step);
    }

    fn end_move(&mut self, failure: Option<String>, step: &mut Step) {
        let now = step.now().as_secs();
        self.mover = Mover::default();
        self.edit_move(step, |stored| {
            stored.stage = None;
            stored.view.ended = Some(now);
            stored.view.failure = failure;
        });
    }

    fn enter(&mut self, stage: Stage, step: &mut Step) {
        self.mover.pending = None;
        self.mover.waiting = None;
        self.edit_move(step, |stored| stored.stage = Some(stage));
    }

    fn new_home(&self) -> Option<&Home> {
        self.mover.stand_in.as_ref()?.all().get(&0)?.home.as_ref()
    }

    fn receiver(&self) -> Option<&Run> {
        self.mover.stand_in.as_ref()?.all().get(&0)?.run.as_ref().filter(|run| run.is_running && !run.is_stopping)
    }

    /// The receiver has the instance's image, user and program. So a host that cannot run those fails before the instance stops.
    pub(crate) fn launch_receiver(
        &mut self,
        placement: &Placement,
        dependencies: &Dependencies,
        framework: &str,
        step: &mut Step,
    ) -> Option<TaskDraft> {
        let index = self.state.last_move.as_ref()?.view.index;
        let spec = self.spec.clone();
        let surroundings = self.surroundings(&spec, dependencies);
        self.mover.stand_in.as_mut()?.on_placed(placement, step, |_, _, _, site| {
            let member = Member::at(&spec, index, site);
            let mut rendered = Rendered::new(&spec, &surroundings.context(&member, None))?.idle();
            rendered.name_certificate(&spec, site, framework);
            Ok((rendered.plain_task(&spec, &member, dependencies).name(group(&spec.group())), IDLE.to_owned()))
        })
    }

    /// Call it before the replicas are advanced.
    pub(super) fn advance_move(&mut self, step: &mut Step) {
        let Some((stored, stage)) = self.active_move() else { return };
        step.wake_at(format!("{TIMER}{}", self.spec.group()), step.now() + INTERVAL);
        let index = stored.view.index;
        let volume = self.replicas.all().get(&index).and_then(|replica| replica.home.as_ref()).map(|home| &home.id);
        if volume != Some(stored.new_volume.as_ref().unwrap_or(&stored.old_volume)) {
            return self.fail_move("the instance has got another volume", step);
        }
        if index >= self.index_limit() {
            return self.fail_move("the instance was stopped", step);
        }
        if !step.await_tasks(&self.spec.group()) {
            return;
        }
        let waiting = if stage == Stage::Start { self.await_start(&stored, step) } else { self.advance_copy(step) };
        let Some(what) = waiting else {
            self.mover.waiting = None;
            return;
        };
        let since = self.mover.waiting.take().map_or(step.now(), |(_, since)| since);
        let is_unplaced = stage == Stage::Prepare && self.new_home().is_none();
        let timeout =
            if is_unplaced { PLACEMENT_TIMEOUT } else { self.spec.policy.timeout + self.spec.service.kill_grace() };
        if step.now() >= since + timeout {
            return self.fail_move(&format!("after {}, it was still {what}", display_duration(timeout)), step);
        }
        self.mover.waiting = Some((what, since));
    }

    fn advance_stand_in(&mut self, stored: &Move, step: &mut Step) {
        let Some(stand_in) = &mut self.mover.stand_in else { return };
        let index = stored.view.index;
        let size = self.replicas.all().get(&index).and_then(|replica| replica.home.as_ref()?.volume);
        let mut policy = self.spec.policy.clone();
        policy.volume = policy.volume.map(|own| own.max(size.unwrap_or(0.0)));
        policy.joins = false;
        policy.leaves = false;
        policy.confirms = false;
        let demand = |_| self.spec.demand();
        let constraints = |_| Vec::from_iter(stored.host.iter().flat_map(|host| host_constraint(host)));
        let mut target = Target::new(1, 1, &policy, &demand);
        target.data_set = Some(&self.spec.stack.id);
        target.constraints = Some(&constraints);
        target.stands_in_for = self.replicas.principal(index);
        stand_in.advance(&target, step);
        if let Some(host) = self.new_home().map(|home| home.site.location.hostname().to_owned()) {
            self.edit_move(step, |stored| stored.view.to = Some(host));
        }
    }

    /// Returns what the move waits for, unless a pass is in progress.
    fn advance_copy(&mut self, step: &mut Step) -> Option<String> {
        let (stored, stage) = self.active_move()?;
        self.advance_stand_in(&stored, step);
        let Some(receiver) = self.receiver().cloned() else { return self.await_receiver(stage, step) };
        if stage == Stage::Seal {
            self.request_seal(&stored, &receiver, step);
            return Some("waiting for the new host to seal the copy".to_owned());
        }
        let Some((_, endpoint)) = self.mover.endpoint.clone().filter(|(task, _)| *task == receiver.task) else {
            self.request_listening(&stored, &receiver, step);
            return Some("waiting for the new host to listen".to_owned());
        };
        let index = stored.view.index;
        if stage == Stage::Prepare {
            self.enter(if stored.was_ready { Stage::Copy } else { Stage::Finish }, step);
            return None;
        }
        let is_final = stage == Stage::Finish;
        let Some(sender) = self.running(index).filter(|run| (run.configuration == IDLE) == is_final).cloned() else {
            return Some(format!(
                "waiting for the instance's task on {}, which must be up and not drained",
                stored.view.from
            ));
        };
        if self.has_copied(&sender) {
            return self.stop_for_final_copy(index, step);
        }
        self.request_pass(&stored, &sender, &receiver, endpoint, is_final, step);
        None
    }

    fn await_receiver(&mut self, stage: Stage, step: &mut Step) -> Option<String> {
        let stand_in = self.mover.stand_in.as_ref()?;
        let replica = stand_in.all().get(&0)?;
        if stage == Stage::Seal || replica.failures >= MAX_RECEIVER_FAILURES {
            let why =
                format!("the task on the new host has ended: {}", replica.message.as_deref().unwrap_or("it was stopped"));
            self.fail_move(&why, step);
            return None;
        }
        // The library's advice for a missing home is to replace the instance, which would give up its data.
        let awaited = match (&replica.home, step.why_waiting(&stand_in.owner(0))) {
            (Some(home), _) => format!("the task on the new host {}", home.site.location.hostname()),
            (None, Some(why)) => format!("another agent that fits: {why}"),
            (None, None) => "another agent that fits".to_owned(),
        };
        if stage != Stage::Prepare {
            self.retry("the task on the new host has ended", step);
            return None;
        }
        Some(format!("waiting for {awaited}"))
    }

    fn stop_for_final_copy(&mut self, index: u32, step: &mut Step) -> Option<String> {
        let others = self.replicas.all().range(..self.index_limit()).filter(|(other, _)| **other != index);
        if others.filter(|(_, replica)| !replica.is_ready()).count() as u32 >= self.spec.policy.max_unavailable {
            return Some("waiting until the other instances are ready".to_owned());
        }
        self.enter(Stage::Finish, step);
        None
    }

    /// A stopped instance serves again meanwhile. What was copied is not sent again.
    fn retry(&mut self, why: &str, step: &mut Step) {
        if self.state.last_move.as_ref().is_some_and(|stored| stored.attempts + 1 >= MAX_ATTEMPTS) {
            return self.fail_move(why, step);
        }
        tracing::info!(service = self.spec.group(), why, "a move copies again");
        self.cancel_pass(step);
        // The next pass waits for a reply of the new host, so that its absence uses up no further attempts.
        self.mover.endpoint = None;
        self.edit_move(step, |stored| stored.attempts += 1);
        self.enter(Stage::Prepare, step);
    }

    fn switch_volumes(&mut self, index: u32, step: &mut Step) {
        let new_volume = self.new_home().map(|home| home.id.clone());
        let Some(stand_in) = self.mover.stand_in.take() else { return };
        self.replicas.move_to(index, stand_in, step);
        self.edit_move(step, |stored| stored.new_volume = new_volume);
        self.enter(Stage::Start, step);
    }

    fn await_start(&mut self, stored: &Move, step: &mut Step) -> Option<String> {
        let replica = self.replicas.all().get(&stored.view.index)?;
        if !replica.is_ready() {
            self.mover.ready_since = None;
            let failure = replica.message.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
            return Some(format!("waiting for it to be ready{failure}"));
        }
        if step.now() < *self.mover.ready_since.get_or_insert(step.now()) + self.spec.policy.watch {
            return Some("waiting for it to stay ready".to_owned());
        }
        step.destroy_volume(&stored.old_volume, &self.spec.stack.role);
        self.end_move(None, step);
        None
    }
}

fn host_constraint(host: &str) -> Result<Constraint, String> {
    let invalid = || format!("{host:.100?} is no host name; `mesos agents` lists them");
    if !(1..=253).contains(&host.len()) {
        return Err(invalid());
    }
    Constraint::new(["hostname", "CLUSTER", host]).map_err(|_| invalid())
}
