//! What a move asks of the executors. It has one request at a time, which it repeats until it has the reply.

use std::time::Duration;

use mesos_executors::{
    command::requests::{Reply, Request},
    moves::{Action, Endpoint, Listening, VolumeCopy},
};
use mesos_framework::{
    prelude::*,
    replicas::{Dismissal, Run, VOLUME_PATH},
};

use super::{Move, Stage};
use crate::service::{
    Service,
    backups::OLD_AGENT_REFUSAL,
    calls::{self, RESEND_INTERVAL},
};

/// The name of the requests.
pub(crate) const NAME: &str = "move";
/// A pass also fails when its connection has been silent for two minutes.
const TIMEOUT: Duration = Duration::from_hours(7 * 24);

pub(super) struct Pending {
    to: Run,
    request: Request,
    /// `None` once the pass of the stage Copy has succeeded.
    due: Option<Duration>,
}

fn request(run: String, action: Action) -> Request {
    Request {
        name: NAME.to_owned(),
        run,
        script: Some(OLD_AGENT_REFUSAL.to_owned()),
        environment: Vec::new(),
        timeout: TIMEOUT,
        transfer: None,
        copy: Some(VolumeCopy { volume: VOLUME_PATH.to_owned(), action }),
    }
}

impl Pending {
    fn action(&self) -> &Action {
        &self.request.copy.as_ref().expect("each request of a move has one").action
    }

    fn is_pass(&self) -> bool {
        matches!(self.action(), Action::Send { .. })
    }
}

impl Service {
    /// Each leader derives the same `run`, so it gets the reply to a request of the one before.
    fn ask(&mut self, to: &Run, run: String, action: Action, step: &mut Step) {
        self.mover.pending.take_if(|pending| pending.to.task != to.task || pending.request.run != run);
        let new = || Pending { to: to.clone(), request: request(run, action), due: Some(step.now()) };
        let pending = self.mover.pending.get_or_insert_with(new);
        if pending.due.is_some_and(|due| due <= step.now()) {
            pending.due = Some(step.now() + RESEND_INTERVAL);
            calls::send(to, &pending.request, step);
        }
    }

    pub(super) fn request_listening(&mut self, stored: &Move, receiver: &Run, step: &mut Step) {
        // The program does not run there yet, so its port is free.
        let port = receiver.site.ports.first().copied().unwrap_or(0);
        let run = format!("{}/{}/listen", stored.view.id, stored.attempts);
        self.ask(receiver, run, Action::Listen { host: receiver.site.host.clone(), port }, step);
    }

    pub(super) fn request_pass(
        &mut self,
        stored: &Move,
        sender: &Run,
        receiver: &Run,
        to: Endpoint,
        is_final: bool,
        step: &mut Step,
    ) {
        if self.mover.pending.as_ref().is_some_and(|pending| pending.is_pass() && pending.to.task != sender.task) {
            return self.retry("the instance's task has ended", step);
        }
        let run = format!("{}/{}/{}/{is_final}", stored.view.id, stored.attempts, receiver.task);
        self.ask(sender, run, Action::Send { to, is_final }, step);
    }

    pub(super) fn request_seal(&mut self, stored: &Move, receiver: &Run, step: &mut Step) {
        self.ask(receiver, format!("{}/seal", stored.view.id), Action::Seal, step);
    }

    pub(super) fn has_copied(&self, sender: &Run) -> bool {
        self.mover.pending.as_ref().is_some_and(|pending| pending.due.is_none() && pending.to.task == sender.task)
    }

    /// It is sent once. If it is lost, the pass ends with the receiver.
    pub(super) fn cancel_pass(&mut self, step: &mut Step) {
        if let Some(pending) = self.mover.pending.take().filter(Pending::is_pass) {
            calls::send(&pending.to, &request(step.new_id(), Action::Cancel), step);
        }
    }

    pub(crate) fn on_move_reply(&mut self, task: &TaskId, reply: Reply, step: &mut Step) {
        let Some((stored, _)) = self.active_move() else { return };
        let is_answered = |pending: &&mut Pending| pending.to.task == *task && pending.request.run == reply.run;
        let Some(pending) = self.mover.pending.as_mut().filter(is_answered) else { return };
        match (pending.action(), reply.failure) {
            (action, Some(why)) => {
                let output = reply.output.lines().last().map(|line| format!(": {line}")).unwrap_or_default();
                let why = format!("on {}: {why}{output}", pending.to.site.location.hostname());
                if matches!(action, Action::Seal) { self.fail_move(&why, step) } else { self.retry(&why, step) }
            }
            (Action::Listen { .. }, None) => match serde_json::from_str(&reply.output) {
                Ok(Listening::At(endpoint)) => {
                    self.mover.endpoint = Some((task.clone(), endpoint));
                    self.mover.is_new_volume_unused = true;
                    self.mover.pending = None;
                }
                Ok(Listening::InUse) => {
                    let why = "the new volume has been in use, so the masters were restored from a backup of before that";
                    self.undo_move(why, Dismissal::Forget, step);
                }
                Err(_) => self.fail_move("the new host has sent an invalid reply", step),
            },
            (Action::Send { is_final: false, .. }, None) => pending.due = None,
            (Action::Send { is_final: true, .. }, None) => self.enter(Stage::Seal, step),
            (Action::Seal, None) => self.switch_volumes(stored.view.index, step),
            (Action::Cancel, None) => {}
        }
    }
}
