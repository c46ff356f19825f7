//! Lists, shows, exports and deletes the data of keys, for a client or an operator.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use libprocess::{codec, prelude::*};
use serde::de::DeserializeOwned;

use crate::{
    Keys,
    config::MAX_KEY_BYTES,
    keys::Gateway,
    protocol::{Control, KeyRange, Purpose, partition_of},
};

pub(crate) const MAX_PAGE_KEYS: usize = 1000;
const EXPORT_KEYS: usize = 200;
/// A page of an export ends with the key whose events reach this size.
const EXPORT_BYTES: u64 = 1 << 20;
/// It also ends after this time, so that busy instances make pages shorter, and not fail.
const EXPORT_TIME: Duration = secs(2);
const CONCURRENCY: usize = 8;

/// Some keys, in the order of their bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyPage {
    /// There may be fewer than were asked for, even if more follow.
    pub keys: Vec<KeySummary>,
    /// The `after` of the next page. `None` on the last.
    pub next: Option<String>,
}

/// A key that has events, reminders, stored messages or a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeySummary {
    /// Without the name of its type.
    pub key: String,
    /// The stored size of its events.
    pub bytes: u64,
    /// The number of its reminders.
    pub reminders: u64,
    /// The number of messages in its inbox and its outbox.
    pub stored_messages: u64,
    /// Whether the key itself, or the first message of its inbox, is parked.
    pub is_parked: bool,
    /// Whether its actor is running.
    pub is_awake: bool,
}

/// The data of some keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ExportPage {
    /// For each key, one line of JSON as from [`Keys::describe`], without the state. It only counts the items of
    /// the key's stream, which [`Keys::read_stream`] returns.
    pub lines: Vec<String>,
    /// The `after` of the next page. `None` on the last.
    pub next: Option<String>,
}

impl KeyPage {
    /// Each page is complete only up to its `next`, and so is the result. A key in both gets the sum of its figures.
    pub(crate) fn merge(self, other: KeyPage, limit: usize) -> KeyPage {
        let next = [self.next, other.next].into_iter().flatten().min();
        let mut merged = BTreeMap::<String, KeySummary>::new();
        for summary in self.keys.into_iter().chain(other.keys) {
            if next.as_ref().is_none_or(|next| summary.key <= *next) {
                let sum = merged.entry(summary.key.clone()).or_default();
                sum.key = summary.key;
                sum.bytes += summary.bytes;
                sum.reminders += summary.reminders;
                sum.stored_messages += summary.stored_messages;
                sum.is_parked |= summary.is_parked;
                sum.is_awake |= summary.is_awake;
            }
        }
        let mut page = KeyPage { keys: merged.into_values().collect(), next };
        page.truncate(limit);
        page
    }

    fn truncate(&mut self, count: usize) {
        if self.keys.len() > count {
            self.keys.truncate(count);
            self.next = self.keys.last().map(|summary| summary.key.clone());
        }
    }
}

/// # See and change the stored data
/// Pages are read one after another while calls go on, so they are no snapshot. A backup is one.
impl<M: Wire> Keys<M> {
    /// Up to 1,000 of the keys that start with `prefix` and follow `after`. It wakes none.
    pub async fn list(&self, prefix: &str, after: Option<&str>, timeout: Duration) -> Result<KeyPage, Exit> {
        self.browser(timeout).list(prefix, after, MAX_PAGE_KEYS).await
    }

    /// A JSON object with the key's `state` from [`Actor::inspect`], and its `events`, `reminders`, `inbox` and `outbox`.
    /// A key that has events is woken.
    pub async fn describe(&self, key: impl AsRef<str>, timeout: Duration) -> Result<String, Exit> {
        self.browser(timeout).ask(key.as_ref(), Control::Describe { with_state: true, is_brief: false }).await
    }

    /// Like [`Keys::list`], with the keys' data.
    pub async fn export(&self, prefix: &str, after: Option<&str>, timeout: Duration) -> Result<ExportPage, Exit> {
        self.browser(timeout).export(prefix, after).await
    }

    /// Deletes the key's events, reminders and stream, once its actor has handled its queued messages. False if it has none. The
    /// leader's log records the request.
    pub async fn delete(&self, key: impl AsRef<str>, timeout: Duration) -> Result<bool, Exit> {
        self.browser(timeout).ask(key.as_ref(), Control::Delete).await
    }

    /// Tries the key's failing or parked messages, its failing reminders, or its failed start again now. False if it has none.
    pub async fn retry_parked(&self, key: impl AsRef<str>, timeout: Duration) -> Result<bool, Exit> {
        self.browser(timeout).ask(key.as_ref(), Control::RetryParked).await
    }

    /// Deletes the key's failing or parked message, so that its later ones are delivered, or else a failing reminder. False if
    /// it has neither. The leader's
    /// log records the request.
    pub async fn drop_parked(&self, key: impl AsRef<str>, timeout: Duration) -> Result<bool, Exit> {
        self.browser(timeout).ask(key.as_ref(), Control::DropParked).await
    }

    pub(crate) fn browser(&self, timeout: Duration) -> Browser {
        Browser { gateway: self.gateway.clone(), on_behalf_of: String::new(), timeout }
    }
}

/// The requests of one caller.
pub(crate) struct Browser {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) on_behalf_of: String,
    /// For each request to an owner.
    pub(crate) timeout: Duration,
}

impl Browser {
    pub(crate) async fn ask<T: DeserializeOwned>(&self, key: &str, control: Control) -> Result<T, Exit> {
        let may_change = !matches!(control, Control::Describe { .. } | Control::List(_));
        let bytes = self.gateway.request(key, Purpose::Control(control), &self.on_behalf_of, self.timeout).await.map_err(
            |cause| {
                Exit::failed(match cause {
                    AskError::TooLarge if key.len() > MAX_KEY_BYTES => format!("a key has at most {MAX_KEY_BYTES} bytes"),
                    AskError::TooLarge => format!("the data of {key:?} is larger than 64 MiB as JSON"),
                    AskError::Full => "too many requests are in progress; retry later".to_owned(),
                    AskError::NotUnderstood => {
                        "an instance runs another release or message type; finish the update".to_owned()
                    }
                    cause if may_change => {
                        format!("{cause}, but may still take effect; is the actor stuck, or without a leader?")
                    }
                    cause => format!("{cause}; check that each partition has a leader"),
                })
            },
        )?;
        codec::decode::<Result<T, String>>(&bytes)?.map_err(Exit::failed)
    }

    /// Returns the number of keys that have had failures.
    pub(crate) async fn retry_all(&self, partitions: u32) -> Result<u64, Exit> {
        let mut keys = BTreeMap::new();
        for number in 0_u64.. {
            keys.entry(partition_of(&number.to_string(), partitions)).or_insert(number);
            if keys.len() == partitions as usize {
                break;
            }
        }
        let retry = |number: u64| async move { self.ask::<u64>(&number.to_string(), Control::RetryAll).await };
        let counts: Vec<_> = stream::iter(keys.into_values()).map(retry).buffered(CONCURRENCY).collect().await;
        counts.into_iter().sum()
    }

    pub(crate) async fn list(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<KeyPage, Exit> {
        if prefix.len().max(after.map_or(0, str::len)) > MAX_KEY_BYTES {
            return Err(Exit::failed(format!("a key has at most {MAX_KEY_BYTES} bytes")));
        }
        let range = KeyRange { prefix: prefix.to_owned(), after: after.map(str::to_owned), limit };
        self.ask(after.unwrap_or(prefix), Control::List(range)).await
    }

    pub(crate) async fn export(&self, prefix: &str, after: Option<&str>) -> Result<ExportPage, Exit> {
        let clock = self.gateway.node.clock();
        let deadline = clock.now() + EXPORT_TIME;
        let mut page = self.list(prefix, after, EXPORT_KEYS).await?;
        let mut bytes = 0;
        let last = page.keys.iter().position(|summary| {
            bytes += summary.bytes;
            bytes >= EXPORT_BYTES
        });
        page.truncate(last.map_or(EXPORT_KEYS, |last| last + 1));
        let describe = |summary: KeySummary| async move {
            self.ask(&summary.key, Control::Describe { with_state: false, is_brief: false }).await
        };
        let mut descriptions = stream::iter(page.keys.clone()).map(describe).buffered(CONCURRENCY);
        let mut lines = Vec::new();
        while let Some(line) = descriptions.next().await {
            lines.push(line?);
            if clock.now() >= deadline {
                break;
            }
        }
        page.truncate(lines.len());
        Ok(ExportPage { lines, next: page.next })
    }
}
