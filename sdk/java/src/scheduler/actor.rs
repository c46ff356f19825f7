//! The actor of a Java framework. It waits for each callback, so a slow scheduler shows as a growing mailbox.

use std::{sync::Arc, time::Duration};

use libprocess::{Relation, time::secs};
use mesos_driver::{
    binding::{self, Subscription},
    prelude::{Actor, Context, Driver, Event, Exit, ExitNotice, Filters, Update},
};
use mesos_protocol::{ids::Term, master::MasterInfo, messages::master_scheduler::ToScheduler};
use mesos_v1::{
    convert::{self, Audience},
    scheduler::{self, event},
};

use super::{Api, Connection, Scheduler};
use crate::library::VERSION;

const HEARTBEAT_INTERVAL: Duration = secs(15);
/// An update that the scheduler has not acknowledged after this time is delivered again when its agent repeats it.
const ACKNOWLEDGEMENT_TIMEOUT: Duration = secs(30);
/// Events of the v1 API have no term, so any will do for their conversion.
const TERM: Term = Term(0);

#[derive(Debug)]
pub(super) enum Message {
    Event(Event),
    InvalidTasks(Vec<mesos_v1::TaskStatus>),
    Tick,
}

impl From<Event> for Message {
    fn from(event: Event) -> Message {
        Message::Event(event)
    }
}

pub(super) struct Framework {
    scheduler: Arc<Scheduler>,
    driver: Driver,
    audience: Audience<'static>,
    has_subscribed: bool,
}

impl Actor for Framework {
    type Args = (Arc<Scheduler>, Subscription);
    type Message = Message;

    async fn start((scheduler, subscription): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let audience = Audience::of(&subscription.info);
        let driver = mesos_driver::Driver::subscribe_as(subscription, ctx).await?;
        ctx.every(HEARTBEAT_INTERVAL, "tick", || Message::Tick);
        {
            let mut session = scheduler.session.lock();
            for message in session.early_calls.drain(..) {
                binding::call(&driver, message);
            }
            session.connection = Some(Connection { node: ctx.node(), actor: ctx.me().pin(), driver: driver.clone() });
        }
        Ok(Framework { scheduler, driver, audience, has_subscribed: false })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let was_running = self.scheduler.lifecycle.is_running();
        match message {
            Message::Event(Event::Offers(offers)) if !was_running => {
                self.driver.suppress([]);
                for offer in offers {
                    self.driver.decline(offer, Filters::none());
                }
            }
            Message::Event(event) => self.on_event(event, ctx).await?,
            Message::InvalidTasks(statuses) => {
                for status in statuses {
                    let update = Some(event::Update { status: Some(Box::new(status)) });
                    let event = scheduler::Event { r#type: Some(event::Type::Update), update, ..Default::default() };
                    self.scheduler.deliver(event, false).await;
                }
            }
            Message::Tick => {
                let now = ctx.clock().now();
                self.scheduler.session.lock().unacknowledged.retain(|_, (since, _)| now < *since + ACKNOWLEDGEMENT_TIMEOUT);
                if binding::master(&self.driver).is_some() {
                    self.deliver(ToScheduler::Heartbeat { term: TERM }).await;
                }
            }
        }
        // A callback that throws aborts the driver.
        if was_running && !self.scheduler.lifecycle.is_running() {
            binding::deactivate(&self.driver);
        }
        Ok(())
    }

    /// The driver exits normally after a teardown, which a link alone would not pass on.
    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if notice.relation == Relation::Link {
            ctx.exit(notice.reason);
        }
        Ok(())
    }
}

impl Framework {
    async fn on_event(&mut self, event: Event, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let is_v0 = matches!(self.scheduler.api, Api::V0 { .. });
        let term = TERM;
        let message = match event {
            Event::Subscribed { framework_id, cluster_id } => {
                self.scheduler.session.lock().framework_id = Some(framework_id.clone());
                ToScheduler::Subscribed { term, cluster_id, framework_id, heartbeat_interval: HEARTBEAT_INTERVAL }
            }
            Event::Disconnected if is_v0 => {
                self.scheduler.listener.call("disconnected", Vec::new()).await;
                return Ok(());
            }
            Event::Disconnected => return Err(Exit::Shutdown),
            Event::Offers(offers) => ToScheduler::Offers { term, offers },
            Event::Rescinded(offer_id) => ToScheduler::Rescind { term, offer_id },
            Event::Update(update) => {
                self.on_update(update, ctx.clock().now()).await;
                return Ok(());
            }
            Event::Failure { agent_id, executor_id, status } => ToScheduler::Failure { term, agent_id, executor_id, status },
            Event::Message { agent_id, executor_id, data } => ToScheduler::Message { term, agent_id, executor_id, data },
            Event::Operation(status) => ToScheduler::OperationUpdate { term, status },
            Event::InverseOffers(offers) => ToScheduler::InverseOffers { term, offers },
            Event::InverseRescinded(offer_id) => ToScheduler::RescindInverse { term, offer_id },
            Event::Refused { call, why } if is_v0 && call == "UPDATE_FRAMEWORK" => {
                self.scheduler.listener.fail(why).await;
                return Ok(());
            }
            Event::Refused { call, why } => {
                tracing::error!(%why, "the master refused a call of type {call}");
                return Ok(());
            }
            Event::Error(why) => return Err(Exit::failed(why)),
        };
        if matches!(message, ToScheduler::Subscribed { .. }) {
            self.on_subscribed(&message).await;
        } else {
            self.deliver(message).await;
        }
        Ok(())
    }

    async fn on_subscribed(&mut self, message: &ToScheduler) {
        // If the master is already lost again, the next event says so.
        let (id, address) = match binding::master(&self.driver) {
            Some(master) => (master.to_string(), master.address().node),
            None => (String::new(), ([0, 0, 0, 0], 0).into()),
        };
        let version = VERSION.map(|part| part.to_string()).join(".");
        let master = MasterInfo { id, address, hostname: Some(address.ip().to_string()), version, domain: None };
        if let Some(event) = convert::event(message, Audience { master: Some(&master), ..self.audience }) {
            self.scheduler.deliver(event, !self.has_subscribed).await;
        }
        self.has_subscribed = true;
    }

    async fn on_update(&self, update: Update, now: Duration) {
        let update = update.defer();
        let message = ToScheduler::Update { term: TERM, status: Box::new((*update).clone()) };
        let uuid = if self.scheduler.acknowledges_implicitly() { None } else { update.uuid };
        match uuid {
            Some(uuid) => {
                // Before the callback, which may acknowledge it.
                self.scheduler.session.lock().unacknowledged.insert(uuid, (now, update));
                self.deliver(message).await;
            }
            None if self.deliver(message).await => update.acknowledge(),
            None => {}
        }
    }

    /// Returns whether the driver still runs.
    async fn deliver(&self, message: ToScheduler) -> bool {
        match convert::event(&message, self.audience) {
            Some(event) => self.scheduler.deliver(event, false).await,
            None => false,
        }
    }
}
