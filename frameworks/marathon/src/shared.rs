//! What the actors of one leadership term have in common.

use std::sync::Arc;

use libprocess::{Node, Pid, Reply, time::millis};
use mesos_driver::{Driver, state::Store};
use mesos_framework::{offers::RecentOffers, workloads::RouteReports};
use parking_lot::Mutex;
use serde_json::Value;

use crate::{Config, events, model::Time, scheduler};

pub(crate) struct Shared {
    pub(crate) config: Arc<Config>,
    pub(crate) node: Node,
    pub(crate) store: Store,
    pub(crate) driver: Driver,
    pub(crate) scheduler: Pid<scheduler::Message>,
    pub(crate) events: Pid<events::Message>,
    pub(crate) catalog: events::CurrentCatalog,
    pub(crate) has_balancer: events::HasBalancer,
    /// Written by the scheduler, which then wakes the apps.
    pub(crate) leaving: Mutex<scheduler::maintenance::Leaving>,
    pub(crate) volumes: Mutex<scheduler::inventory::Volumes>,
    pub(crate) recent_offers: Mutex<RecentOffers>,
    pub(crate) routes: Mutex<RouteReports>,
}

impl Shared {
    pub(crate) fn now(&self) -> Time {
        Time::now(&self.node.clock())
    }

    pub(crate) fn publish(&self, kind: &'static str, body: Value) {
        self.publish_event(events::Event::new(kind, body, self.now()));
    }

    pub(crate) fn publish_event(&self, event: events::Event) {
        if self.events.tell(events::Message::Publish(event)).is_err() {
            self.count("events/dropped");
        }
    }

    pub(crate) fn count(&self, metric: &str) {
        self.node.metrics().counter(&format!("marathon/{metric}")).increment();
    }

    /// Repeats an idempotent request until it is answered, across restarts of the receiver.
    pub(crate) async fn call<M: Send + 'static, T: Send + 'static>(
        &self,
        pid: &Pid<M>,
        request: impl Fn(Reply<T>) -> M,
    ) -> T {
        loop {
            let (reply, answer) = Reply::pair();
            let is_sent = pid.tell(request(reply)).is_ok();
            if is_sent && let Ok(value) = answer.await {
                return value;
            }
            self.node.sleep(millis(100)).await;
        }
    }
}

/// State in an actor's arguments that only its first incarnation gets.
pub(crate) type Preloaded<T> = Arc<Mutex<Option<T>>>;

pub(crate) fn preloaded<T>(state: T) -> Preloaded<T> {
    Arc::new(Mutex::new(Some(state)))
}
