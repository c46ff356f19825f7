//! A client that follows the protocol: it repeats calls on other API nodes, and writes lost events again.
//!
//! ```no_run
//! use mesos_events::{Payload, client::{Client, Http, Start}};
//!
//! # async fn example(http: reqwest::Client) -> Result<(), mesos_events::Error> {
//! let client = Client::new(Http::new(http, ["https://10.0.0.7:31000"]).login("ada", "her password"));
//! let mut writer = client.writer("orders", Some("customer-7")).await?;
//! writer.publish(vec![Payload(b"paid".to_vec())]).await?;
//!
//! let mut reader = client.reader("orders", writer.partition(), Start::Oldest).await?;
//! for event in reader.read(std::time::Duration::from_secs(5)).await? {
//!     println!("{}: {:?}", event.offset, event.data.0);
//! }
//! let position = reader.cookie(); // Store it together with the events' effects.
//! # Ok(()) }
//! ```

mod transport;

use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use libprocess::time::{millis, mins};
use serde::{Serialize, de::DeserializeOwned};

pub use self::transport::{Http, Quic, Transport};
use crate::{
    Error, Event, Payload,
    protocol::{Allocate, Allocated, Batch, Mode, Position, ROUTE, Read, Write, check_batch},
};

/// A call fails when its pauses between attempts add up to this.
const RETRY_FOR: Duration = mins(2);
/// A writer acknowledges by itself when it holds this many batches.
const MAX_PENDING: usize = 16;

/// A connection to the API nodes of a service.
pub struct Client<T> {
    transport: T,
    /// Chooses the API node, so each failure leads to the next one.
    failures: AtomicUsize,
}

/// Where a reader starts.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Start {
    /// At the oldest event that Kafka has kept.
    Oldest,
    /// This many records before the end. With 0, it reads only new events.
    Last(u64),
    /// At an offset.
    Offset(u64),
}

impl<T: Transport> Client<T> {
    /// It connects with the first call.
    pub fn new(transport: T) -> Client<T> {
        Client { transport, failures: AtomicUsize::new(0) }
    }

    /// Starts writing to the partition of `key`, or else to any. It creates a missing topic.
    pub async fn writer(&self, topic: &str, key: Option<&str>) -> Result<Writer<'_, T>, Error> {
        let key = key.map(str::to_owned);
        let call = Allocate { topic: topic.to_owned(), mode: Mode::Write, partition: None, key, from: None, last: None };
        let Allocated { cookie, partition, .. } = self.call("allocate", &call).await?;
        Ok(Writer { client: self, partition, acknowledged: cookie.clone(), latest: cookie, pending: Vec::new(), sent: 0 })
    }

    /// Starts reading a partition.
    pub async fn reader(&self, topic: &str, partition: u32, start: Start) -> Result<Reader<'_, T>, Error> {
        Ok(self.allocate_reader(topic, partition, start).await?.0)
    }

    /// Starts a reader for each partition. Each comes with the offset at which its partition ends now.
    pub async fn readers(&self, topic: &str, start: Start) -> Result<Vec<(Reader<'_, T>, u64)>, Error> {
        let mut readers = Vec::new();
        loop {
            let (reader, allocated) = self.allocate_reader(topic, readers.len() as u32, start).await?;
            readers.push((reader, allocated.end));
            if readers.len() >= allocated.partitions as usize {
                return Ok(readers);
            }
        }
    }

    async fn allocate_reader(&self, topic: &str, partition: u32, start: Start) -> Result<(Reader<'_, T>, Allocated), Error> {
        let (from, last) = match start {
            Start::Oldest => (None, None),
            Start::Last(count) => (None, Some(count)),
            Start::Offset(offset) => (Some(offset), None),
        };
        let call = Allocate { topic: topic.to_owned(), mode: Mode::Read, partition: Some(partition), key: None, from, last };
        let allocated: Allocated = self.call("allocate", &call).await?;
        Ok((self.resume(&allocated.cookie), allocated))
    }

    /// Continues at the position of a reader's [`cookie`](Reader::cookie).
    pub fn resume(&self, cookie: &str) -> Reader<'_, T> {
        Reader { client: self, cookie: cookie.to_owned(), next: None }
    }

    async fn call<R: DeserializeOwned>(&self, name: &str, call: &impl Serialize) -> Result<R, Error> {
        self.post(name, || serde_json::to_vec(call).expect("a call has no values that fail to encode")).await
    }

    async fn post<R: DeserializeOwned>(&self, name: &str, body: impl Fn() -> Vec<u8>) -> Result<R, Error> {
        let path = format!("{ROUTE}/{name}");
        let mut paused = Duration::ZERO;
        loop {
            let failures = self.failures.load(Relaxed);
            let error = match self.transport.post(failures, &path, body()).await {
                Ok((200, body)) => {
                    return serde_json::from_slice(&body).map_err(|error| Error::new(502, format!("bad response: {error}")));
                }
                Ok((status, body)) => read_error(status, &body),
                Err(error) => error,
            };
            let pause = match error.retry_after_ms {
                Some(delay) if paused < RETRY_FOR => millis(delay),
                _ => return Err(error),
            };
            // Concurrent calls that fail on one node all move to the same next one.
            self.failures.fetch_max(failures + 1, Relaxed);
            paused += pause;
            self.transport.sleep(pause).await;
        }
    }
}

/// The node's HTTP server and proxies have their own forms of errors.
fn read_error(status: u16, body: &[u8]) -> Error {
    serde_json::from_slice(body).unwrap_or_else(|_| {
        let message = format!("status {status}: {:.500}", String::from_utf8_lossy(body).trim());
        // A node that is starting or stopping does not have the route.
        if status >= 500 || status == 404 { Error::unavailable(message) } else { Error::new(status, message) }
    })
}

/// Writes to one partition, in order. After an error it keeps its batches, and the next call sends them first.
pub struct Writer<'a, T> {
    client: &'a Client<T>,
    partition: u32,
    /// The cookie of the last acknowledgement, and the batches since then.
    acknowledged: String,
    pending: Vec<Vec<Payload>>,
    /// The cookie after the first `sent` of those batches.
    latest: String,
    sent: usize,
}

impl<T: Transport> Writer<'_, T> {
    /// The partition that it writes to.
    pub fn partition(&self) -> u32 {
        self.partition
    }

    /// Returns when these events and all earlier ones are in Kafka.
    pub async fn publish(&mut self, events: Vec<Payload>) -> Result<(), Error> {
        check_batch(&events)?;
        self.pending.push(events);
        self.send(true).await
    }

    /// Returns when a back end has buffered the events. They are safe only after [`acknowledge`](Self::acknowledge).
    pub async fn write(&mut self, events: Vec<Payload>) -> Result<(), Error> {
        check_batch(&events)?;
        self.pending.push(events);
        self.send(self.pending.len() >= MAX_PENDING).await
    }

    /// Returns when all written events are in Kafka.
    pub async fn acknowledge(&mut self) -> Result<(), Error> {
        self.publish(Vec::new()).await
    }

    /// Acknowledges, and frees the session.
    pub async fn dispose(mut self) -> Result<(), Error> {
        if !self.pending.is_empty() {
            self.acknowledge().await?;
        }
        self.client.call::<Position>("dispose", &Position { cookie: self.latest }).await.map(drop)
    }

    async fn send(&mut self, acknowledge: bool) -> Result<(), Error> {
        while let Some(events) = self.pending.get(self.sent) {
            let acknowledge = acknowledge && self.sent + 1 == self.pending.len();
            match self.client.post("write", || Write::json(&self.latest, events, acknowledge)).await {
                Ok(Position { cookie }) => {
                    self.latest = cookie;
                    self.sent += 1;
                }
                Err(Error { status: Error::LOST, .. }) => {
                    self.latest.clone_from(&self.acknowledged);
                    self.sent = 0;
                }
                Err(error) => return Err(error),
            }
        }
        if acknowledge {
            self.acknowledged.clone_from(&self.latest);
            self.pending.clear();
            self.sent = 0;
        }
        Ok(())
    }
}

/// Reads one partition, in order.
pub struct Reader<'a, T> {
    client: &'a Client<T>,
    cookie: String,
    next: Option<u64>,
}

impl<T: Transport> Reader<'_, T> {
    /// Returns the next events, which may be none. It waits for up to `wait`, at most 10 s, and acknowledges the previous ones.
    pub async fn read(&mut self, wait: Duration) -> Result<Vec<Event>, Error> {
        let call = Read { cookie: self.cookie.clone(), max: None, wait_ms: Some(wait.as_millis() as u64) };
        let Batch { cookie, events, next } = self.client.call("read", &call).await?;
        self.cookie = cookie;
        self.next = Some(next);
        Ok(events)
    }

    /// The position after the events that [`read`](Self::read) has returned, for [`Client::resume`].
    pub fn cookie(&self) -> &str {
        &self.cookie
    }

    /// The offset of that position, which is known after a read.
    pub fn offset(&self) -> Option<u64> {
        self.next
    }

    /// Frees the session. Its cookie stays valid.
    pub async fn dispose(self) -> Result<(), Error> {
        self.client.call::<Position>("dispose", &Position { cookie: self.cookie }).await.map(drop)
    }
}
