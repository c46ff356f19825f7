//! The status update manager: keeps each update until its framework acknowledges it.
//!
//! Receives `Attach` from each new agent incarnation, then `Update`, `Acknowledge`, `Pause`, `Resume`, `Resend` and
//! `Forget`.
//! Sends `Send` for each task's oldest update, retried with backoff, and `Delivered` once it is acknowledged.
//! Fails together with the agent: recovery refills the streams from the checkpoint.

mod streams;

use std::time::Duration;

use libprocess::{CapacityNotice, Outbox, TimerName, prelude::*};
use mesos_protocol::{
    ids::{FrameworkId, UpdateUuid},
    status::TaskStatus,
};

pub(crate) use streams::TaskKey;
pub use streams::{RETRY_FIRST, RETRY_MAX};

use crate::{agent, flags::Planted};
use streams::{Effect, Streams};

/// Capacity of the outbox to the agent, which gets one message per update and per acknowledgement in flight.
const WAITING_MAX: usize = 100_000;

/// Timeout for delivering pending updates at shutdown: half of the two seconds in which the agent's tasks must terminate.
pub(crate) const DRAIN_MAX: Duration = secs(1);

const DRAIN: &str = "drain";

#[derive(Debug)]
pub(crate) enum Message {
    /// A new agent incarnation. Discards the state of earlier ones.
    Attach(Pid<agent::Message>),
    /// A task status update, with a uuid.
    Update {
        /// The task's framework.
        framework_id: FrameworkId,
        status: Box<TaskStatus>,
    },
    /// The framework acknowledged an update.
    Acknowledge {
        key: TaskKey,
        /// The acknowledged update.
        uuid: UpdateUuid,
    },
    /// No master is connected.
    Pause,
    /// A master is connected.
    Resume,
    /// A framework has subscribed or resubscribed.
    Resend(FrameworkId),
    /// Discards a framework's updates.
    Forget(FrameworkId),
    /// The agent is shutting down. Replies once all updates are acknowledged, no master is connected, or the drain times
    /// out.
    Drain(Reply<()>),
    /// The drain timed out.
    DrainOver,
    /// It is time to send an update again.
    Retry(TaskKey),
    /// The outbox to the agent can send again.
    CapacityNotice(CapacityNotice),
}

/// An event for the agent.
#[derive(Debug)]
pub(crate) enum News {
    /// This update is to be sent to the master.
    Send {
        /// The update's task.
        key: TaskKey,
        status: Box<TaskStatus>,
    },
    /// The framework acknowledged an update.
    Delivered {
        key: TaskKey,
        uuid: UpdateUuid,
        /// This was the last update of a terminal task.
        last: bool,
    },
}

/// Owns all updates that are not acknowledged by their frameworks.
pub(crate) struct StatusUpdates {
    streams: Streams,
    agent: Outbox<StatusUpdates, agent::Message>,
    drained: Option<Reply<()>>,
    planted: Planted,
}

impl Actor for StatusUpdates {
    type Args = Planted;
    type Message = Message;

    async fn start(planted: Planted, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(StatusUpdates {
            streams: Streams::paused(),
            agent: Outbox::new(WAITING_MAX, Message::CapacityNotice),
            drained: None,
            planted,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Attach(agent) => self.on_attach(agent),
            Message::Update { framework_id, status } => self.on_update(framework_id, *status, ctx),
            Message::Acknowledge { key, uuid } => {
                let effects = self.streams.acknowledge(&key, uuid);
                self.apply_effects(&key, effects, ctx);
            }
            Message::Pause => self.streams.pause(),
            Message::Resume => self.send_again(Streams::resume, ctx),
            Message::Resend(framework_id) => self.send_again(|streams| streams.resend(&framework_id), ctx),
            Message::Forget(framework_id) => {
                self.streams.forget(&framework_id).iter().for_each(|key| ctx.cancel(timer(key)));
            }
            Message::Retry(key) => {
                let effects = self.streams.retry(&key).into_iter().collect();
                self.apply_effects(&key, effects, ctx);
            }
            Message::Drain(done) => {
                ctx.after(DRAIN_MAX, DRAIN, Message::DrainOver);
                self.drained = Some(done);
            }
            Message::DrainOver => self.drained.take().into_iter().for_each(|done| done.send(())),
            Message::CapacityNotice(notice) => self.agent.resume(notice, ctx),
        }
        if self.drained.is_some() && self.streams.has_nothing_to_send() {
            self.drained.take().into_iter().for_each(|done| done.send(()));
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(self.streams.shown())
    }
}

fn timer(key: &TaskKey) -> TimerName {
    ("retry", format!("{}/{}", key.0, key.1)).into()
}

impl StatusUpdates {
    fn on_attach(&mut self, agent: Pid<agent::Message>) {
        self.streams = Streams::paused();
        self.agent.set_receiver(Some(agent));
    }

    fn on_update(&mut self, framework_id: FrameworkId, status: TaskStatus, ctx: &mut Context<Self>) {
        let key = (framework_id, status.task_id.clone());
        let Some(uuid) = status.uuid else {
            tracing::warn!(task = %key.1, "ignoring a status update without a uuid");
            return;
        };
        let effects = self.streams.update(&key, status, uuid);
        self.apply_effects(&key, effects, ctx);
    }

    fn send_again(&mut self, which: impl FnOnce(&mut Streams) -> Vec<(TaskKey, Effect)>, ctx: &mut Context<Self>) {
        for (key, effect) in which(&mut self.streams) {
            self.apply_effects(&key, vec![effect], ctx);
        }
    }

    fn apply_effects(&mut self, key: &TaskKey, effects: Vec<Effect>, ctx: &mut Context<Self>) {
        for effect in effects {
            let key = key.clone();
            let news = match effect {
                Effect::Send { status, again_after } => {
                    if !self.planted.sends_once {
                        ctx.after(again_after, timer(&key), Message::Retry(key.clone()));
                    }
                    News::Send { key, status }
                }
                Effect::Delivered { uuid, last } => {
                    ctx.cancel(timer(&key));
                    News::Delivered { key, uuid, last }
                }
            };
            self.agent.post(agent::Message::Updates(news), ctx);
        }
    }
}
