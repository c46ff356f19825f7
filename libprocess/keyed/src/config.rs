//! Settings and limits.

use std::{fmt::Debug, ops::RangeInclusive, path::PathBuf, time::Duration};

use libprocess::{prelude::*, time::hours};

use crate::{StreamConfig, state::mail::Count, stream::Streams};

pub(crate) const REPLICAS: u32 = 3;
/// Also for a reminder's name.
pub(crate) const MAX_KEY_BYTES: usize = 128;
/// For a message, and for the events of one write.
pub(crate) const MAX_VALUE_BYTES: usize = 1 << 20;
/// A larger reply is not stored for the repeats of a call.
pub(crate) const MAX_STORED_REPLY_BYTES: usize = 64 << 10;

/// Where a node stands among the program's instances.
#[derive(Clone, Debug)]
#[must_use]
pub struct SiteConfig {
    pub(crate) instance: u32,
    pub(crate) instances: u32,
    pub(crate) directory: PathBuf,
    pub(crate) domain: String,
    pub(crate) max_state_bytes: u64,
    pub(crate) memory_bytes: Option<u64>,
    pub(crate) disk_bytes: Option<u64>,
    /// Gets the name of an actor that has blocked a thread, once the node has given its partitions away.
    pub(crate) exit_when_blocked: Option<fn(&str) -> !>,
    /// The actor that has crashed the previous process, until its type has counted that.
    pub(crate) crashed_actor: Option<String>,
}

impl SiteConfig {
    /// This node is `instance`, counted from 0, of up to 64 `instances`. It keeps its replicas in `directory`.
    pub fn new(instance: u32, instances: u32, directory: impl Into<PathBuf>) -> Self {
        SiteConfig {
            instance,
            instances,
            directory: directory.into(),
            domain: String::new(),
            max_state_bytes: u64::MAX,
            memory_bytes: None,
            disk_bytes: None,
            exit_when_blocked: None,
            crashed_actor: None,
        }
    }

    /// The fault domain. A partition's replicas are spread over domains, and then over IP addresses.
    pub fn domain(mut self, domain: impl Into<String>) -> Self {
        self.domain = domain.into();
        self
    }

    /// Limits the state of each keyed type. Each partition gets an equal share.
    pub fn max_state_bytes(mut self, bytes: u64) -> Self {
        self.max_state_bytes = bytes;
        self
    }

    /// The memory of the whole process: 1 GiB by default. It should be at least 88 MiB, plus 5 MiB for each replica. With less,
    /// the node warns that it may run out.
    pub fn memory_bytes(mut self, bytes: u64) -> Self {
        self.memory_bytes = Some(bytes);
        self
    }

    /// The space that the directory may take, which is not limited by default. The state of all keyed types can grow to about a
    /// third of it.
    pub fn disk_bytes(mut self, bytes: u64) -> Self {
        self.disk_bytes = Some(bytes);
        self
    }

    #[doc(hidden)]
    pub fn after_crash_in(mut self, actor: Option<String>) -> Self {
        self.crashed_actor = actor;
        self
    }

    #[doc(hidden)]
    pub fn exit_when_blocked(mut self, exit: fn(&str) -> !) -> Self {
        self.exit_when_blocked = Some(exit);
        self
    }

    pub(crate) fn validate(&self) -> Result<(), Exit> {
        check_range("instance", self.instance, 0..=63)?;
        for (setting, bytes) in [("memory_bytes", self.memory_bytes), ("disk_bytes", self.disk_bytes)] {
            if let Some(bytes @ ..0x10_0000) = bytes {
                return Err(Exit::failed(format!("{setting} is {bytes}; give it in bytes, and at least 1 MiB")));
            }
        }
        Ok(())
    }
}

/// The settings of a keyed type. Use the same on all instances.
#[derive(Clone, Debug)]
#[must_use]
pub struct Config {
    pub(crate) partitions: u32,
    pub(crate) idle_after: Duration,
    pub(crate) max_active: usize,
    pub(crate) capacity: usize,
    pub(crate) election_timeout: Duration,
    pub(crate) handover_timeout: Duration,
    pub(crate) keep_idempotency_keys: Duration,
    pub(crate) stored_as: Option<String>,
    pub(crate) unrelated: Vec<String>,
    pub(crate) streams: Option<Streams>,
    pub(crate) limits: Limits,
}

/// The limits of a partition that only tests change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Above this, only the handlers of stored messages may send more.
    pub(crate) outbox: Count,
    /// Without the backlogs of keys whose handlers fail or are slow.
    pub(crate) inbox: Count,
    /// Piped futures keep an actor awake for at most this long after its last call, because some never end. Those of a
    /// held message have no limit.
    pub(crate) job_time: Duration,
    /// A key that blocks its thread for this long is parked.
    pub(crate) block_time: Duration,
}

impl Limits {
    pub(crate) const DEFAULT: Limits = Limits {
        outbox: Count { rows: 4096, bytes: 4 << 20 },
        inbox: Count { rows: 8192, bytes: 4 << 20 },
        job_time: mins(10),
        block_time: mins(1),
    };
}

impl Default for Config {
    fn default() -> Self {
        Config {
            partitions: 8,
            idle_after: mins(2),
            max_active: 32_768,
            capacity: libprocess::CAPACITY,
            election_timeout: secs(2),
            handover_timeout: secs(3),
            keep_idempotency_keys: hours(24),
            stored_as: None,
            unrelated: Vec::new(),
            streams: None,
            limits: Limits::DEFAULT,
        }
    }
}

impl Config {
    /// The defaults.
    pub fn new() -> Self {
        Self::default()
    }

    /// The number of partitions: 1 to 256, and 8 by default. Only a backup and a restore can change it later.
    pub fn partitions(mut self, count: u32) -> Self {
        self.partitions = count;
        self
    }

    /// An actor stops when it has had no message for this long: 2 minutes by default.
    pub fn idle_after(mut self, time: Duration) -> Self {
        self.idle_after = time;
        self
    }

    /// Above this many actors in all partitions, the least recently used ones stop early: 32,768 by default.
    pub fn max_active(mut self, actors: usize) -> Self {
        self.max_active = actors;
        self
    }

    /// The capacity of each actor's mailbox: 512 by default.
    pub fn capacity(mut self, messages: usize) -> Self {
        self.capacity = messages;
        self
    }

    /// How long a silent leader keeps its partition: 2 s by default.
    pub fn election_timeout(mut self, timeout: Duration) -> Self {
        self.election_timeout = timeout;
        self
    }

    /// How long an instance that stops or leaves waits for its actors to finish their requests: 3 s by default.
    pub fn handover_timeout(mut self, timeout: Duration) -> Self {
        self.handover_timeout = timeout;
        self
    }

    /// For how long a repeat of a call with an idempotency key is recognised: 24 hours by default.
    pub fn keep_idempotency_keys(mut self, time: Duration) -> Self {
        self.keep_idempotency_keys = time;
        self
    }

    /// The name under which the type's data is stored, and by which the instances know the type. It is the type's own name by
    /// default. To rename a type, give its first name here, and keep this line from then on. Clients may use either name.
    pub fn stored_as(mut self, name: impl Into<String>) -> Self {
        self.stored_as = Some(name.into());
        self
    }

    /// Declares that this type is new, and is not the removed type with this stored name under another name. While the volume
    /// has the data of a removed type, a new type starts only with this. Call it once for each such type.
    pub fn unrelated_to(mut self, name: impl Into<String>) -> Self {
        self.unrelated.push(name.into());
        self
    }

    /// Gives each key a stream, which its commits [append](crate::Commit::append) to. Once an item is stored, the type no longer
    /// starts without this setting.
    pub fn stream<I: Wire>(mut self, stream: StreamConfig<I>) -> Self {
        self.streams = Some(stream.streams);
        self
    }

    pub(crate) fn validate(&self) -> Result<(), Exit> {
        if let Some(streams) = &self.streams {
            streams.validate()?;
        }
        check_range("keep_idempotency_keys", self.keep_idempotency_keys, secs(10)..=hours(24 * 366))?;
        check_range("partitions", self.partitions, 1..=256)?;
        check_range("max_active", self.max_active, self.partitions as usize..=1 << 28)?;
        check_range("capacity", self.capacity, 1..=1 << 20)?;
        check_range("election_timeout", self.election_timeout, millis(50)..=hours(1))?;
        check_range("handover_timeout", self.handover_timeout, millis(50)..=hours(1))
    }
}

pub(crate) fn check_range<T: PartialOrd + Debug>(setting: &str, value: T, range: RangeInclusive<T>) -> Result<(), Exit> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(Exit::failed(format!("{setting} is {value:?}; set it to between {:?} and {:?}", range.start(), range.end())))
}

/// A type's name is part of actors' names and of a path.
pub(crate) const fn is_valid_name(name: &str) -> bool {
    let mut rest = name.as_bytes();
    while let [first, others @ ..] = rest {
        if !first.is_ascii_alphanumeric() && !matches!(first, b'-' | b'_') {
            return false;
        }
        rest = others;
    }
    matches!(name.len(), 1..=64)
}

pub(crate) fn check_name(name: &str) -> Result<(), Exit> {
    if is_valid_name(name) {
        return Ok(());
    }
    Err(Exit::failed(format!("invalid name {name:?} for a keyed type; use up to 64 letters, digits, - and _")))
}
