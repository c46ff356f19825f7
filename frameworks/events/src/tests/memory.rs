//! A log in memory, which fails as Kafka can.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use libprocess::{Node, time::millis};
use mesos_protocol::values::Blob;
use parking_lot::Mutex;

use crate::{
    Error,
    log::{Fetched, Log},
    messages::{Partition, Record},
};

#[derive(Default)]
pub(super) struct Store {
    pub(super) records: BTreeMap<Partition, Vec<Blob>>,
    topics: BTreeMap<String, u32>,
    pub(super) is_down: bool,
    /// An append of more records is refused.
    pub(super) max_batch: Option<usize>,
    /// In percent. An append that fails does so before or after it takes effect, or takes effect later.
    pub(super) failure_rate: u64,
    /// The time between an append's effect and its response.
    pub(super) response_delay: Duration,
}

/// One back end's connection to the store.
pub(super) struct Memory {
    pub(super) store: Arc<Mutex<Store>>,
    pub(super) node: Node,
    /// It runs the appends that take effect after their back end has given up or crashed.
    pub(super) broker: Node,
}

impl Memory {
    async fn request(&self) -> Result<(), Error> {
        self.node.sleep(millis(1 + self.node.random().below(20))).await;
        if self.store.lock().is_down || self.fails() { Err(Error::unavailable("Kafka is down")) } else { Ok(()) }
    }

    fn fails(&self) -> bool {
        self.node.random().below(100) < self.store.lock().failure_rate
    }

    fn end(&self, partition: &Partition) -> u64 {
        self.store.lock().records.get(partition).map_or(0, Vec::len) as u64
    }
}

#[async_trait]
impl Log for Memory {
    async fn partitions(&self, topic: &str, create: Option<u32>) -> Result<u32, Error> {
        self.request().await?;
        let topics = &mut self.store.lock().topics;
        match create {
            Some(count) => Ok(*topics.entry(topic.to_owned()).or_insert(count)),
            None => topics.get(topic).copied().ok_or_else(|| Error::new(404, "there is no such topic")),
        }
    }

    async fn offsets(&self, partition: &Partition) -> Result<(u64, u64), Error> {
        self.request().await?;
        Ok((0, self.end(partition)))
    }

    async fn append(&self, partition: &Partition, records: Vec<Blob>) -> Result<(), Error> {
        self.request().await?;
        if self.store.lock().max_batch.is_some_and(|max| records.len() > max) {
            return Err(Error::new(413, "the batch is too large"));
        }
        let (store, partition) = (self.store.clone(), partition.clone());
        let append = move || store.lock().records.entry(partition).or_default().extend(records);
        if self.fails() {
            let (broker, delay) = (self.broker.clone(), millis(self.node.random().below(3000)));
            self.broker.spawn_future(async move {
                broker.sleep(delay).await;
                append();
            });
            return Err(Error::unavailable("Kafka has not responded"));
        }
        append();
        let delay = self.store.lock().response_delay;
        self.node.sleep(delay).await;
        self.request().await
    }

    async fn fetch(&self, partition: &Partition, offset: u64) -> Result<Fetched, Error> {
        self.request().await?;
        let all = self.store.lock().records.get(partition).cloned().unwrap_or_default();
        let end = all.len() as u64;
        let records = all.into_iter().zip(0..).skip(offset as usize).map(|(value, offset)| Record { offset, value });
        Ok(Fetched { records: records.take(7).collect(), end })
    }

    async fn watch(&self, partition: &Partition, end: u64) -> Result<u64, Error> {
        self.request().await?;
        if self.end(partition) <= end {
            self.node.sleep(millis(500)).await;
        }
        Ok(self.end(partition))
    }
}
