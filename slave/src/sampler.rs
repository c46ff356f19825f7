//! Measures containers, each at most twice a second however many clients ask.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, future::Shared, stream::FuturesUnordered};
use libprocess::{
    Node,
    time::{millis, secs},
};
use mesos_containerizer::{Boxed, Usage, host::Containers};
use mesos_protocol::ids::ContainerId;
use parking_lot::Mutex;

use crate::api::until;

const MAX_AGE: Duration = millis(500);

/// Containers that are not measured by then are reported without statistics.
const TIMEOUT: Duration = secs(10);

/// Leaves most blocking threads to launches and checkpoints.
const CONCURRENCY: usize = 4;

type Measurement = Shared<Boxed<(ContainerId, Option<Usage>)>>;

/// Recent measurements and their start times.
type Cache = Mutex<BTreeMap<ContainerId, (Duration, Measurement)>>;

/// Clones share their measurements.
#[derive(Clone)]
pub(crate) struct Sampler {
    node: Node,
    containers: Arc<dyn Containers>,
    cache: Arc<Cache>,
}

impl Sampler {
    pub(crate) fn new(node: Node, containers: Arc<dyn Containers>) -> Sampler {
        Sampler { node, containers, cache: Arc::default() }
    }

    pub(crate) async fn measure(&self, mut ids: Vec<ContainerId>) -> BTreeMap<ContainerId, Usage> {
        let now = self.node.clock().now();
        self.cache.lock().retain(|_, (started, _)| now < *started + MAX_AGE);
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
        let mut cache = self.cache.lock();
        let (_, measurement) = cache.entry(id.clone()).or_insert_with(|| {
            let usage = self.containers.usage(&id);
            (self.node.clock().now(), usage.map(move |usage| (id, usage.ok())).boxed().shared())
        });
        measurement.clone()
    }
}
