//! The [`Log`] in Kafka. All sessions of a back end share its connections.
#![allow(clippy::disallowed_methods, reason = "the client uses real sockets, and the simulator replaces this module")]

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use async_trait::async_trait;
use libprocess::time::{millis, secs};
use mesos_framework::fetch::root_cause;
use mesos_protocol::values::Blob;
use parking_lot::Mutex;
use rskafka::{
    BackoffConfig,
    client::{
        Client, ClientBuilder,
        error::{Error as KafkaError, ProtocolError},
        partition::{Compression, OffsetAt, PartitionClient, UnknownTopicHandling},
    },
};
use tokio::sync::OnceCell;

use crate::{
    Error,
    log::{FETCH_BYTES, Fetched, Log},
    messages::{Partition, Record},
};

const TIMEOUT: Duration = secs(15);
const WATCH_MILLIS: i32 = 2000;
/// Kafka is asked again for a topic's partitions after this time.
const METADATA_AGE: Duration = secs(30);
/// Leaves the number of replicas to the brokers.
const DEFAULT_REPLICATION: i16 = -1;

/// A broker handles the requests of a connection one at a time, so a partition has a connection for each of these.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    Append,
    Fetch,
    Watch,
}

pub(crate) struct Kafka {
    brokers: Vec<String>,
    connections: Mutex<Arc<Connections>>,
    topics: Mutex<BTreeMap<String, (u32, Instant)>>,
}

type PartitionCell = Arc<OnceCell<PartitionClient>>;

#[derive(Default)]
struct Connections {
    client: OnceCell<Client>,
    partitions: Mutex<BTreeMap<(Partition, Purpose), PartitionCell>>,
}

impl Kafka {
    pub(crate) fn new(brokers: Vec<String>) -> Kafka {
        Kafka { brokers, connections: Mutex::default(), topics: Mutex::default() }
    }

    async fn client<'a>(&self, connections: &'a Connections) -> Result<&'a Client, KafkaError> {
        let backoff = BackoffConfig { init_backoff: millis(100), max_backoff: secs(1), base: 2.0, deadline: Some(secs(2)) };
        let builder = || ClientBuilder::new(self.brokers.clone()).client_id("mesos-events").backoff_config(backoff).build();
        connections.client.get_or_try_init(builder).await
    }

    async fn connection(&self, partition: &Partition, purpose: Purpose) -> Result<Connection, Error> {
        let connections = self.connections.lock().clone();
        let cell = connections.partitions.lock().entry((partition.clone(), purpose)).or_default().clone();
        let connect = async || {
            let client = self.client(&connections).await?;
            client.partition_client(&partition.topic, partition.index as i32, UnknownTopicHandling::Retry).await
        };
        self.call(cell.get_or_try_init(connect)).await?;
        Ok(Connection(cell))
    }

    /// The client would wait for ever for a host that has vanished, so a timeout replaces all connections. So does a wrong
    /// leader: the client keeps its cached metadata if the former leader accepts connections again.
    async fn call<T>(&self, request: impl Future<Output = Result<T, KafkaError>>) -> Result<T, Error> {
        let used = self.connections.lock().clone();
        let why = match tokio::time::timeout(TIMEOUT, request).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(KafkaError::ServerError { protocol_error: ProtocolError::OffsetOutOfRange, .. })) => {
                let advice = "Kafka may have deleted old events; allocate a new session";
                return Err(Error::new(410, format!("the partition does not have this position; {advice}")));
            }
            Ok(Err(error)) => {
                let cause = root_cause(error);
                if cause.contains(&ProtocolError::NotLeaderOrFollower.to_string()) {
                    self.replace_connections(&used);
                }
                cause
            }
            Err(_) => {
                self.replace_connections(&used);
                format!("no response within {TIMEOUT:?}")
            }
        };
        Err(Error::unavailable(format!("Kafka at {} has failed: {why:.500}", self.brokers.join(","))))
    }

    /// Does nothing if another call has replaced `used` already.
    fn replace_connections(&self, used: &Arc<Connections>) {
        let mut current = self.connections.lock();
        if Arc::ptr_eq(&current, used) {
            *current = Arc::default();
        }
    }
}

/// A cell that is filled.
struct Connection(PartitionCell);

impl std::ops::Deref for Connection {
    type Target = PartitionClient;

    fn deref(&self) -> &PartitionClient {
        self.0.get().expect("it was filled when the connection was made")
    }
}

#[async_trait]
impl Log for Kafka {
    async fn partitions(&self, topic: &str, create: Option<u32>) -> Result<u32, Error> {
        if let Some((count, _)) = self.topics.lock().get(topic).filter(|(_, since)| since.elapsed() < METADATA_AGE) {
            return Ok(*count);
        }
        let connections = self.connections.lock().clone();
        let client = self.call(self.client(&connections)).await?;
        let found = self.call(client.list_topics()).await?.into_iter().find(|found| found.name == topic);
        let count = match (found, create) {
            (Some(found), _) if !found.partitions.is_empty() => found.partitions.len() as u32,
            (_, None) => return Err(Error::new(404, format!("there is no topic {topic}; its first writer creates it"))),
            (_, Some(count)) => {
                // If another back end is quicker, this fails, and the client's next attempt finds the topic.
                let create =
                    async { client.controller_client()?.create_topic(topic, count as i32, DEFAULT_REPLICATION, 5000).await };
                self.call(create).await?;
                tracing::info!(topic, partitions = count, "created a topic");
                count
            }
        };
        self.topics.lock().insert(topic.to_owned(), (count, Instant::now()));
        Ok(count)
    }

    async fn offsets(&self, partition: &Partition) -> Result<(u64, u64), Error> {
        let connection = self.connection(partition, Purpose::Fetch).await?;
        let oldest = self.call(connection.get_offset(OffsetAt::Earliest)).await?;
        let end = self.call(connection.get_offset(OffsetAt::Latest)).await?;
        Ok((oldest as u64, end as u64))
    }

    async fn append(&self, partition: &Partition, records: Vec<Blob>) -> Result<(), Error> {
        let connection = self.connection(partition, Purpose::Append).await?;
        let timestamp = chrono::DateTime::from(SystemTime::now());
        let record = |value: &Blob| rskafka::record::Record {
            key: None,
            value: Some(value.to_vec()),
            headers: BTreeMap::new(),
            timestamp,
        };
        // The client asks for acks=all.
        self.call(connection.produce(records.iter().map(record).collect(), Compression::NoCompression)).await.map(drop)
    }

    async fn fetch(&self, partition: &Partition, offset: u64) -> Result<Fetched, Error> {
        let connection = self.connection(partition, Purpose::Fetch).await?;
        let (found, end) = self.call(connection.fetch_records(offset as i64, 0..FETCH_BYTES as i32, 0)).await?;
        let records = found
            .into_iter()
            .map(|found| Record { offset: found.offset as u64, value: found.record.value.unwrap_or_default().into() });
        Ok(Fetched { records: records.collect(), end: end as u64 })
    }

    async fn watch(&self, partition: &Partition, end: u64) -> Result<u64, Error> {
        let connection = self.connection(partition, Purpose::Watch).await?;
        let (_, end) = self.call(connection.fetch_records(end as i64, 1..2, WATCH_MILLIS)).await?;
        Ok(end as u64)
    }
}

#[cfg(test)]
mod tests {
    use rskafka::client::error::RequestContext;

    use super::*;

    #[test]
    fn wrong_leader_replaces_the_client() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        for (protocol_error, is_kept) in
            [(ProtocolError::NotLeaderOrFollower, false), (ProtocolError::NotEnoughReplicas, true)]
        {
            let kafka = Kafka::new(Vec::new());
            let before = kafka.connections.lock().clone();
            let request = RequestContext::Partition("orders".into(), 0);
            let error =
                KafkaError::ServerError { protocol_error, error_message: None, request, response: None, is_virtual: true };
            assert_eq!(runtime.block_on(kafka.call::<()>(async { Err(error) })).unwrap_err().status, 503);
            assert_eq!(Arc::ptr_eq(&before, &kafka.connections.lock()), is_kept);
        }
    }
}
