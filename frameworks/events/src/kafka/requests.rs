//! Single requests to one broker. They use rskafka's codec but not its client, which sends a throttled write again although
//! the broker has stored it, and whose lookups create a missing topic.

use std::{
    fmt::Display,
    time::{Duration, Instant, SystemTime},
};

use libprocess::time::millis;
use mesos_protocol::values::Blob;
use parking_lot::Mutex;
pub(super) use rskafka::protocol::{error::Error as Code, messages::MetadataResponse};
use rskafka::{
    messenger::Messenger,
    protocol::{
        messages::*,
        primitives::{Boolean, Int16, Int32, Int64, NullableString, Records, String_},
        record::{self, ControlBatchOrRecords, RecordBatch, RecordBatchCompression, RecordBatchTimestampType},
    },
};
use tokio::{io::BufStream, net::TcpStream};

use crate::{
    log::Fetched,
    messages::{Partition, Record},
};

const MAX_MESSAGE_BYTES: usize = 100 << 20;
const BROKER_TIMEOUT_MILLIS: Int32 = Int32(10_000);
const ALL_REPLICAS: Int16 = Int16(-1);
/// Leaves the number of replicas to the brokers.
const DEFAULT_REPLICATION: Int16 = Int16(-1);

#[derive(Debug)]
pub(super) enum Failure {
    Refused(Code),
    Connection(String),
    /// The client has exceeded its quota, and the request has had no effect.
    Throttled,
}

impl Failure {
    pub(super) fn connection(cause: impl Display) -> Failure {
        Failure::Connection(cause.to_string())
    }
}

pub(super) enum Position {
    Oldest = -2,
    End = -1,
}

pub(super) fn check(code: Option<Code>) -> Result<(), Failure> {
    code.map_or(Ok(()), |code| Err(Failure::Refused(code)))
}

/// Each request names one topic and one partition.
pub(super) fn only<T>(mut items: Vec<T>) -> Result<T, Failure> {
    items.pop().ok_or_else(|| Failure::connection("its response is empty"))
}

/// A user's name and password, for SASL's mechanism PLAIN.
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: String,
}

pub(super) struct Broker {
    messenger: Messenger<BufStream<TcpStream>>,
    /// The broker reads nothing from the connection until then.
    throttled_until: Mutex<Instant>,
}

impl Broker {
    pub(super) async fn connect(address: &str, login: Option<&Login>) -> Result<Broker, Failure> {
        let stream = TcpStream::connect(address).await.map_err(Failure::connection)?;
        stream.set_nodelay(true).map_err(Failure::connection)?;
        let mut messenger = Messenger::new(BufStream::new(stream), MAX_MESSAGE_BYTES, "mesos-events".into());
        messenger.sync_versions().await.map_err(Failure::connection)?;
        let broker = Broker { messenger, throttled_until: Mutex::new(Instant::now()) };
        if let Some(login) = login {
            broker.log_in(login).await?;
        }
        Ok(broker)
    }

    async fn log_in(&self, Login { user, password }: &Login) -> Result<(), Failure> {
        let refused = |code: Code| {
            Failure::Connection(format!("it refuses the login of {user} ({code}); check --kafka_user and --kafka_password"))
        };
        let handshake = self.messenger.request(SaslHandshakeRequest::new("PLAIN")).await.map_err(Failure::connection)?;
        if let Some(code) = handshake.error_code {
            return Err(refused(code));
        }
        let request = SaslAuthenticateRequest::new(format!("\0{user}\0{password}").into_bytes());
        match self.messenger.request(request).await.map_err(Failure::connection)?.error_code {
            Some(code) => Err(refused(code)),
            None => Ok(()),
        }
    }

    pub(super) fn is_throttled(&self) -> bool {
        Instant::now() < *self.throttled_until.lock()
    }

    fn throttle(&self, time: Option<Int32>) {
        *self.throttled_until.lock() = Instant::now() + millis(time.map_or(0, |time| time.0.max(0) as u64));
    }

    pub(super) async fn metadata(&self, topic: &str) -> Result<MetadataResponse, Failure> {
        let topics = Some(vec![MetadataRequestTopic { name: String_(topic.to_owned()) }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: Some(Boolean(false)) };
        self.messenger.request(request).await.map_err(Failure::connection)
    }

    pub(super) async fn create_topic(&self, topic: &str, partitions: u32) -> Result<(), Failure> {
        let topics = vec![CreateTopicRequest {
            name: String_(topic.to_owned()),
            num_partitions: Int32(partitions as i32),
            replication_factor: DEFAULT_REPLICATION,
            assignments: Vec::new(),
            configs: Vec::new(),
            tagged_fields: None,
        }];
        let request =
            CreateTopicsRequest { topics, timeout_ms: BROKER_TIMEOUT_MILLIS, validate_only: None, tagged_fields: None };
        let response = self.messenger.request(request).await.map_err(Failure::connection)?;
        check(only(response.topics)?.error)
    }

    pub(super) async fn offset(&self, partition: &Partition, position: Position) -> Result<u64, Failure> {
        let partitions = vec![ListOffsetsRequestPartition {
            partition_index: Int32(partition.index as i32),
            timestamp: Int64(position as i64),
            max_num_offsets: Some(Int32(1)),
        }];
        let topics = vec![ListOffsetsRequestTopic { name: String_(partition.topic.clone()), partitions }];
        let request =
            ListOffsetsRequest { replica_id: NORMAL_CONSUMER, isolation_level: Some(IsolationLevel::ReadCommitted), topics };
        let response = self.messenger.request(request).await.map_err(Failure::connection)?;
        let found = only(only(response.topics)?.partitions)?;
        check(found.error_code)?;
        found.offset.map(|offset| offset.0 as u64).ok_or_else(|| Failure::connection("its response has no offset"))
    }

    pub(super) async fn produce(&self, partition: &Partition, values: &[Blob]) -> Result<(), Failure> {
        let data =
            ProduceRequestPartitionData { index: Int32(partition.index as i32), records: Records(vec![batch(values)]) };
        let request = ProduceRequest {
            transactional_id: NullableString(None),
            acks: ALL_REPLICAS,
            timeout_ms: BROKER_TIMEOUT_MILLIS,
            topic_data: vec![ProduceRequestTopicData { name: String_(partition.topic.clone()), partition_data: vec![data] }],
        };
        let response = self.messenger.request(request).await.map_err(Failure::connection)?;
        self.throttle(response.throttle_time_ms);
        check(only(only(response.responses)?.partition_responses)?.error)
    }

    /// Waits for a first record for at most `wait`.
    pub(super) async fn fetch(
        &self,
        partition: &Partition,
        offset: u64,
        bytes: usize,
        wait: Duration,
    ) -> Result<Fetched, Failure> {
        let partitions = vec![FetchRequestPartition {
            partition: Int32(partition.index as i32),
            fetch_offset: Int64(offset as i64),
            partition_max_bytes: Int32(bytes as i32),
        }];
        let request = FetchRequest {
            replica_id: NORMAL_CONSUMER,
            max_wait_ms: Int32(wait.as_millis() as i32),
            min_bytes: Int32(1),
            max_bytes: Some(Int32(bytes as i32)),
            isolation_level: Some(IsolationLevel::ReadCommitted),
            topics: vec![FetchRequestTopic { topic: String_(partition.topic.clone()), partitions }],
        };
        let mut response = self.messenger.request(request).await.map_err(Failure::connection)?;
        self.throttle(response.throttle_time_ms);
        let found = only(response.responses.pop().ok_or(Failure::Throttled)?.partitions)?;
        check(found.error_code)?;
        let mut records = Vec::new();
        for batch in found.records.0 {
            let ControlBatchOrRecords::Records(stored) = batch.records else { continue };
            records.extend(stored.into_iter().map(|record| Record {
                offset: (batch.base_offset + i64::from(record.offset_delta)) as u64,
                value: record.value.unwrap_or_default().into(),
            }));
        }
        // The first batch may begin earlier.
        records.retain(|record| record.offset >= offset);
        Ok(Fetched { records, end: found.high_watermark.0 as u64 })
    }
}

fn batch(values: &[Blob]) -> RecordBatch {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
    let record = |(value, offset_delta): (&Blob, i32)| record::Record {
        offset_delta,
        timestamp_delta: 0,
        key: None,
        value: Some(value.to_vec()),
        headers: Vec::new(),
    };
    RecordBatch {
        records: ControlBatchOrRecords::Records(values.iter().zip(0..).map(record).collect()),
        base_offset: 0,
        last_offset_delta: values.len() as i32 - 1,
        first_timestamp: now,
        max_timestamp: now,
        timestamp_type: RecordBatchTimestampType::CreateTime,
        compression: RecordBatchCompression::NoCompression,
        partition_leader_epoch: 0,
        is_transactional: false,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
    }
}
