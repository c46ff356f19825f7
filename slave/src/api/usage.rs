//! Measures containers, each at most twice a second however many clients ask.

use std::{collections::BTreeMap, time::Duration};

use futures_util::{FutureExt, StreamExt, future::Shared, stream::FuturesUnordered};
use libprocess::time::{millis, secs};
use mesos_containerizer::{Boxed, Usage};
use mesos_protocol::ids::ContainerId;
use parking_lot::Mutex;

use super::{Api, until};

const MAX_AGE: Duration = millis(500);

/// Containers that are not measured by then are reported without statistics.
const TIMEOUT: Duration = secs(10);

/// Leaves most blocking threads to launches and checkpoints.
const CONCURRENCY: usize = 4;

type Measurement = Shared<Boxed<(ContainerId, Option<Usage>)>>;

/// Recent measurements and their start times.
pub(super) type Cache = Mutex<BTreeMap<ContainerId, (Duration, Measurement)>>;

impl Api {
    pub(super) async fn measure(&self, mut ids: Vec<ContainerId>) -> BTreeMap<ContainerId, Usage> {
        let now = self.node.clock().now();
        self.usage.lock().retain(|_, (started, _)| now < *started + MAX_AGE);
        let (mut running, mut measured) = (FuturesUnordered::new(), BTreeMap::new());
        let all = async {
            loop {
                while running.len() < CONCURRENCY
                    && let Some(id) = ids.pop()
                {
                    running.push(self.measurement(id));
                }
                let Some((id, usage)) = running.next().await else { return };
                measured.extend(usage.map(|usage| (id, usage)));
            }
        };
        until(self.node.sleep(TIMEOUT), all).await;
        measured
    }

    fn measurement(&self, id: ContainerId) -> Measurement {
        let mut cache = self.usage.lock();
        let (_, measurement) = cache.entry(id.clone()).or_insert_with(|| {
            let usage = self.host.containers.usage(&id);
            (self.node.clock().now(), usage.map(move |usage| (id, usage.ok())).boxed().shared())
        });
        measurement.clone()
    }
}
