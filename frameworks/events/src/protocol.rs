//! The requests and responses of the HTTP API. Their comments are also its OpenAPI description.

use std::{fmt, sync::LazyLock, time::Duration};

use base64::{Engine, engine::general_purpose};
use libprocess::time::secs;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The largest payload.
pub const MAX_EVENT_BYTES: usize = 256 << 10;
/// The payloads of one call. With their headers, they stay below Kafka's default limit of 1 MB.
pub const MAX_BATCH_BYTES: usize = 512 << 10;
/// The events of one call.
pub const MAX_BATCH_EVENTS: usize = 1000;
pub(crate) const MAX_WAIT: Duration = secs(10);

/// Each call is a `POST` of JSON to its name below this path.
pub(crate) const ROUTE: &str = "/events/v1";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Mode {
    Read,
    Write,
}

/// Starts a session on one partition. For a writer, it creates a missing topic.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Allocate {
    pub(crate) topic: String,
    pub(crate) mode: Mode,
    /// Default: 0 for a reader, and for a writer that of its key, or else any.
    pub(crate) partition: Option<u32>,
    /// Writers with the same key get the same partition, as long as the topic keeps its number of partitions.
    pub(crate) key: Option<String>,
    /// The offset at which a reader starts. Default: the oldest event.
    pub(crate) from: Option<u64>,
    /// A reader starts this many records before the end.
    pub(crate) last: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Allocated {
    pub(crate) cookie: String,
    pub(crate) partition: u32,
    /// The number of the topic's partitions.
    pub(crate) partitions: u32,
    /// The offset that the partition's next record will get.
    pub(crate) end: u64,
}

/// Returns the events after the cookie's position. With the same cookie, it starts with the same events.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Read {
    pub(crate) cookie: String,
    /// The most events to return, from 1 to 1,000. Default: 1,000.
    pub(crate) max: Option<usize>,
    /// How long to wait for an event, up to 10,000. Default: 0.
    pub(crate) wait_ms: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Batch {
    /// The position after these events. Use it once you have handled them.
    pub(crate) cookie: String,
    pub(crate) events: Vec<Event>,
    /// The offset of that position.
    pub(crate) next: u64,
}

/// An event that was read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Event {
    /// Its place in the partition. A dropped duplicate leaves a gap.
    pub offset: u64,
    /// What was written.
    pub data: Payload,
}

/// Buffers events. Repeat it only with the same events: the cookie gives them their sequence numbers.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Write {
    pub(crate) cookie: String,
    #[serde(deserialize_with = "events_from_json")]
    pub(crate) events: Vec<Payload>,
    /// Also does what `acknowledge` does.
    #[serde(default)]
    pub(crate) acknowledge: bool,
}

impl Write {
    /// serde_json would search the Base64 for characters to escape, which takes twice as long as encoding it.
    pub(crate) fn json(cookie: &str, events: &[Payload], acknowledge: bool) -> Vec<u8> {
        let mut text = format!(r#"{{"cookie":{},"acknowledge":{acknowledge},"events":["#, serde_json::json!(cookie));
        text.reserve(events.iter().map(|event| event.0.len() * 4 / 3 + 8).sum());
        for (index, event) in events.iter().enumerate() {
            text.push_str(if index == 0 { "\"" } else { ",\"" });
            BASE64.encode_string(&event.0, &mut text);
            text.push('"');
        }
        (text + "]}").into_bytes()
    }
}

/// A position in a session.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Position {
    pub(crate) cookie: String,
}

#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
static BASE64: LazyLock<base64::engine::Simd> = LazyLock::new(|| base64::engine::Simd::standard(general_purpose::PAD));
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
static BASE64: LazyLock<general_purpose::GeneralPurpose> = LazyLock::new(|| general_purpose::STANDARD);

/// The bytes of an event, as Base64 in JSON.
#[derive(Clone, PartialEq, Eq, JsonSchema)]
pub struct Payload(#[schemars(with = "String")] pub Vec<u8>);

/// Mailboxes and traces show only the length.
impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({} bytes)", self.0.len())
    }
}

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Payload, D::Error> {
        deserializer.deserialize_str(Base64Visitor)
    }
}

/// Reads the strings as bytes. serde_json then skips its own validation, which takes three times as long as decoding them.
fn events_from_json<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Payload>, D::Error> {
    struct Element(Payload);

    impl<'de> Deserialize<'de> for Element {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Element, D::Error> {
            deserializer.deserialize_bytes(Base64Visitor).map(Element)
        }
    }

    Ok(Vec::deserialize(deserializer)?.into_iter().map(|Element(payload)| payload).collect())
}

/// Decodes straight from the body, without a copy of the text.
struct Base64Visitor;

impl de::Visitor<'_> for Base64Visitor {
    type Value = Payload;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a Base64 string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Payload, E> {
        self.visit_bytes(text.as_bytes())
    }

    fn visit_bytes<E: de::Error>(self, text: &[u8]) -> Result<Payload, E> {
        BASE64.decode(text).map(Payload).map_err(|error| E::custom(format!("an event must be Base64: {error}")))
    }
}

/// A call that has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct Error {
    /// The HTTP status.
    pub status: u16,
    /// The cause and the fix.
    pub message: String,
    /// If it is set, repeat the call after this time, on any API node.
    pub retry_after_ms: Option<u64>,
}

impl Error {
    /// A writer's session has lost events that were not acknowledged.
    pub(crate) const LOST: u16 = 409;
    /// The session's back end is shutting down. Clients never see this status.
    pub(crate) const STOPPING: u16 = 421;

    /// A failure that a repetition would not cure.
    pub fn new(status: u16, message: impl Into<String>) -> Error {
        Error { status, message: message.into(), retry_after_ms: None }
    }

    /// A node or Kafka does not answer. The call is repeated after a second.
    pub fn unavailable(message: impl Into<String>) -> Error {
        Error { retry_after_ms: Some(1000), ..Error::new(503, message) }
    }

    pub(crate) fn busy(message: impl Into<String>) -> Error {
        Error { retry_after_ms: Some(100), ..Error::new(429, message) }
    }

    pub(crate) fn lost() -> Error {
        let advice = "write them again, starting with the cookie of the last acknowledgement";
        Error::new(Error::LOST, format!("the session has lost the events that were not acknowledged; {advice}"))
    }

    pub(crate) fn stopping() -> Error {
        Error::new(Error::STOPPING, "the back end is shutting down")
    }
}

pub(crate) fn check_batch(events: &[Payload]) -> Result<(), Error> {
    let sizes = events.iter().map(|event| event.0.len());
    if let Some(size) = sizes.clone().find(|size| *size > MAX_EVENT_BYTES) {
        return Err(Error::new(413, format!("an event has {size} bytes, and the limit is 256 KiB")));
    }
    if events.len() > MAX_BATCH_EVENTS || sizes.sum::<usize>() > MAX_BATCH_BYTES {
        return Err(Error::new(413, "a call can have 1,000 events and 512 KiB; split the batch"));
    }
    Ok(())
}
