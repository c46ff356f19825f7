//! The [`Log`] in Kafka. All sessions of a back end share its connections.
#![allow(clippy::disallowed_methods, reason = "the client uses real sockets, and the simulator replaces this module")]

mod requests;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use libprocess::{
    collections::Collect,
    time::{millis, secs},
};
use mesos_protocol::values::Blob;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

pub(crate) use self::requests::Login;
use self::requests::{Broker, Code, Failure, MetadataResponse, Position, check, only};
use crate::{
    Error,
    log::{FETCH_BYTES, Fetched, Log},
    messages::Partition,
};

const TIMEOUT: Duration = secs(15);
const LOOKUP_TIMEOUT: Duration = secs(5);
const WATCH_TIME: Duration = secs(2);
/// Failed requests are repeated for this long, because the brokers learn of a new topic or leader one after another.
const RETRY_TIME: Duration = secs(3);
const RETRY_DELAY: Duration = millis(200);
/// Kafka is asked again for a topic's partitions after this time.
const METADATA_AGE: Duration = secs(30);

/// A broker handles the requests of a connection one at a time, so a partition has a connection for each of these.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    Append,
    Fetch,
    Watch,
}

type Connection = Arc<OnceCell<Arc<Broker>>>;

pub(crate) struct Kafka {
    brokers: Vec<String>,
    login: Option<Login>,
    /// The brokers of the last lookup, without those that have failed since.
    learned: Mutex<Vec<String>>,
    connections: Mutex<BTreeMap<(Partition, Purpose), Connection>>,
    topics: Mutex<BTreeMap<String, (u32, Instant)>>,
}

/// A host that has vanished never closes its connections.
async fn within<T>(timeout: Duration, request: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let result = tokio::time::timeout(timeout, request).await;
    result.unwrap_or_else(|_| Err(Failure::Connection(format!("no response within {timeout:?}"))))
}

/// By the brokers' ids.
fn addresses(metadata: &MetadataResponse) -> BTreeMap<i32, String> {
    metadata.brokers.iter().map(|broker| (broker.node_id.0, format!("{}:{}", broker.host.0, broker.port.0))).collect_map()
}

impl Kafka {
    pub(crate) fn new(brokers: Vec<String>, login: Option<Login>) -> Kafka {
        Kafka { brokers, login, learned: Mutex::default(), connections: Mutex::default(), topics: Mutex::default() }
    }

    async fn connect(&self, address: &str) -> Result<Broker, Failure> {
        Broker::connect(address, self.login.as_ref()).await
    }

    /// Asks the first broker that responds.
    async fn look_up(&self, topic: &str) -> Result<MetadataResponse, Failure> {
        let learned = self.learned.lock().clone();
        let mut failure = Failure::connection("no broker is known");
        for address in learned.iter().chain(&self.brokers) {
            match within(LOOKUP_TIMEOUT, async { self.connect(address).await?.metadata(topic).await }).await {
                Ok(metadata) => {
                    let mut all = Vec::from_iter(addresses(&metadata).into_values());
                    all.sort_by_key(|other| other != address);
                    *self.learned.lock() = all;
                    return Ok(metadata);
                }
                Err(error) => failure = error,
            }
            self.learned.lock().retain(|other| other != address);
        }
        Err(failure)
    }

    async fn connect_to_leader(&self, partition: &Partition) -> Result<Arc<Broker>, Failure> {
        let metadata = self.look_up(&partition.topic).await?;
        let addresses = addresses(&metadata);
        let topic = only(metadata.topics)?;
        check(topic.error)?;
        let found = topic.partitions.iter().find(|found| found.partition_index.0 == partition.index as i32);
        let leader = found.ok_or(Failure::Refused(Code::UnknownTopicOrPartition))?.leader_id;
        let address = addresses.get(&leader.0).ok_or(Failure::Refused(Code::LeaderNotAvailable))?;
        self.connect(address).await.map(Arc::new)
    }

    async fn count_or_create(&self, name: &str, create: Option<u32>) -> Result<u32, Failure> {
        let metadata = self.look_up(name).await?;
        let controller = metadata.controller_id.and_then(|id| addresses(&metadata).remove(&id.0));
        let topic = only(metadata.topics)?;
        let (Some(Code::UnknownTopicOrPartition), Some(count)) = (topic.error, create) else {
            check(topic.error)?;
            return Ok(topic.partitions.len() as u32);
        };
        let controller = self.connect(&controller.ok_or(Failure::Refused(Code::NotController))?).await?;
        // If another back end is quicker, this fails, and the client's next attempt finds the topic.
        controller.create_topic(name, count).await?;
        tracing::info!(topic = name, partitions = count, "created a topic");
        Ok(count)
    }

    /// Sends a request to a partition's leader.
    async fn call<T, F>(
        &self,
        partition: &Partition,
        purpose: Purpose,
        request: impl Fn(Arc<Broker>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let key = (partition.clone(), purpose);
        let started = Instant::now();
        loop {
            let connection = self.connections.lock().entry(key.clone()).or_default().clone();
            let attempt = async {
                let leader = connection.get_or_try_init(|| self.connect_to_leader(partition)).await?;
                if leader.is_throttled() { Err(Failure::Throttled) } else { request(leader.clone()).await }
            };
            let failure = match within(TIMEOUT, attempt).await {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            match failure {
                Failure::Throttled => {}
                Failure::Connection(_)
                | Failure::Refused(
                    Code::NotLeaderOrFollower
                    | Code::LeaderNotAvailable
                    | Code::UnknownTopicOrPartition
                    | Code::KafkaStorageError,
                ) => {
                    let mut connections = self.connections.lock();
                    // Another call may have replaced it already.
                    if connections.get(&key).is_some_and(|current| Arc::ptr_eq(current, &connection)) {
                        connections.remove(&key);
                    }
                }
                Failure::Refused(_) => return Err(self.explain(&partition.topic, failure)),
            }
            if started.elapsed() >= RETRY_TIME {
                self.topics.lock().remove(&partition.topic);
                return Err(self.explain(&partition.topic, failure));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    fn explain(&self, topic: &str, failure: Failure) -> Error {
        let unavailable =
            |why: String| Error::unavailable(format!("Kafka at {} has failed: {why:.500}", self.brokers.join(",")));
        let code = match failure {
            Failure::Throttled => return Error::busy("Kafka's quota for the client mesos-events is used up"),
            Failure::Connection(why) => return unavailable(why),
            Failure::Refused(code) => code,
        };
        let refused = |status, advice| Error::new(status, format!("Kafka refuses this for {topic} ({code}); {advice}"));
        match code {
            Code::OffsetOutOfRange => {
                let advice = "Kafka may have deleted old events; allocate a new session";
                Error::new(410, format!("the partition does not have this position; {advice}"))
            }
            Code::UnknownTopicOrPartition => {
                Error::new(404, format!("there is no topic {topic}; its first writer creates it"))
            }
            Code::MessageTooLarge | Code::RecordListTooLarge => {
                refused(413, "write smaller batches in a new session, or raise the topic's max.message.bytes")
            }
            Code::InvalidRecord => {
                refused(422, "events have no Kafka key, so the topic's cleanup.policy must not be compact")
            }
            Code::InvalidTimestamp => refused(422, "check the back ends' clocks"),
            Code::InvalidTopicException | Code::PolicyViolation => refused(400, "use another topic"),
            Code::TopicAuthorizationFailed | Code::ClusterAuthorizationFailed => refused(403, "allow it in Kafka's ACLs"),
            _ => unavailable(code.to_string()),
        }
    }
}

#[async_trait]
impl Log for Kafka {
    async fn partitions(&self, topic: &str, create: Option<u32>) -> Result<u32, Error> {
        if let Some((count, _)) = self.topics.lock().get(topic).filter(|(_, since)| since.elapsed() < METADATA_AGE) {
            return Ok(*count);
        }
        let count =
            within(TIMEOUT, self.count_or_create(topic, create)).await.map_err(|failure| self.explain(topic, failure))?;
        self.topics.lock().insert(topic.to_owned(), (count, Instant::now()));
        Ok(count)
    }

    async fn offsets(&self, partition: &Partition) -> Result<(u64, u64), Error> {
        let request = |leader: Arc<Broker>| async move {
            Ok((leader.offset(partition, Position::Oldest).await?, leader.offset(partition, Position::End).await?))
        };
        self.call(partition, Purpose::Fetch, request).await
    }

    async fn append(&self, partition: &Partition, records: Vec<Blob>) -> Result<(), Error> {
        let records = &records;
        self.call(partition, Purpose::Append, |leader| async move { leader.produce(partition, records).await }).await
    }

    async fn fetch(&self, partition: &Partition, offset: u64) -> Result<Fetched, Error> {
        let request =
            |leader: Arc<Broker>| async move { leader.fetch(partition, offset, FETCH_BYTES, Duration::ZERO).await };
        self.call(partition, Purpose::Fetch, request).await
    }

    async fn watch(&self, partition: &Partition, end: u64) -> Result<u64, Error> {
        let request = |leader: Arc<Broker>| async move { leader.fetch(partition, end, 1, WATCH_TIME).await };
        Ok(self.call(partition, Purpose::Watch, request).await?.end)
    }
}
