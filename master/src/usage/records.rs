//! The stored usage, version 1. Values are bincode, and times are seconds since the Unix epoch.
//!
//! | Key | Value |
//! |---|---|
//! | `v1/RESOLUTION/START/["ROLE","USER","FRAMEWORK","WORKLOAD"]` | [`Amounts`] |
//! | `v1/agent/ID` | [`Receipt`] |

use std::collections::BTreeMap;

use libprocess::codec;
use mesos_protocol::{
    messages::state::Write,
    usage::{Account, Amounts, HOUR, OTHER, Report},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::framework_state::data::{Store, footprint};

pub(crate) const NAMESPACE: &str = "mesos.usage";

pub(super) const DAY: u64 = 24 * HOUR;
const WEEK: u64 = 7 * DAY;

const RECEIPTS: &str = "v1/agent/";
const RECEIPT_RETENTION: u64 = WEEK;

/// The sizes of a period up to which a new row keeps all its names, all but the workload, and only the role.
pub(super) const PERIOD_BYTES: [usize; 3] = [192 << 10, 240 << 10, 256 << 10];

/// A log entry takes no more reports from this size on.
const BATCH_BYTES: usize = 1536 << 10;

/// The most that one log entry spends on deleting rows, and on deleting receipts.
const DELETION_BYTES: usize = 512 << 10;

/// Every report is added to one period of each resolution.
pub(super) struct Resolution {
    pub(super) name: &'static str,
    pub(super) seconds: u64,
    pub(super) retention: u64,
}

/// The finest comes first.
pub(super) static RESOLUTIONS: [Resolution; 3] = [
    Resolution { name: "hour", seconds: HOUR, retention: 2 * DAY },
    Resolution { name: "day", seconds: DAY, retention: 62 * DAY },
    Resolution { name: "week", seconds: WEEK, retention: 53 * WEEK },
];

impl Resolution {
    /// Weeks start on Monday, and the epoch was a Thursday.
    pub(super) fn start_of(&self, time: u64) -> u64 {
        time.saturating_sub((time + 3 * DAY) % self.seconds)
    }

    fn oldest(&self, now: u64) -> u64 {
        self.start_of(now.saturating_sub(self.retention))
    }

    fn prefix(&self, start: u64) -> String {
        format!("v1/{}/{start:012}/", self.name)
    }

    pub(super) fn rows(&self, store: &Store, start: u64) -> Vec<(Names, Amounts)> {
        let prefix = self.prefix(start);
        let decode = |key: &str, value: &[u8]| {
            let [role, user, framework, workload]: [String; 4] = serde_json::from_str(&key[prefix.len()..]).ok()?;
            Some((Names { role, user, framework, workload }, codec::decode::<Amounts>(value).ok()?))
        };
        store.scan(NAMESPACE, &prefix).filter_map(|(key, value)| decode(key, value)).collect()
    }
}

pub(super) struct Names {
    /// Empty in the row for all that did not fit. [`OTHER`] could be the name of a role.
    pub(super) role: String,
    pub(super) user: String,
    pub(super) framework: String,
    pub(super) workload: String,
}

/// The latest report of an agent.
#[derive(Default, Serialize, Deserialize)]
struct Receipt {
    report: u64,
    time: u64,
}

/// A value with the version that it was read at. The write fails if an entry of an earlier incarnation has changed it since.
#[derive(Default)]
struct Edit<T> {
    value: T,
    version: u64,
}

impl<T: Default + Serialize + DeserializeOwned> Edit<T> {
    fn read(store: &Store, key: &str) -> Edit<T> {
        match store.get(NAMESPACE, key) {
            Some(entry) => Edit { value: codec::decode(&entry.value).unwrap_or_default(), version: entry.version },
            None => Edit::default(),
        }
    }

    fn write(self, key: String) -> Write {
        Write::put(key, codec::encode(&self.value).expect("numbers can be encoded")).if_version(self.version)
    }
}

/// Reports that are committed together with their receipts.
#[derive(Default)]
pub(super) struct Batch {
    now: u64,
    /// Decides which rows are too old to keep.
    pub(super) reported_time: u64,
    rows: BTreeMap<String, Edit<Amounts>>,
    receipts: BTreeMap<String, Edit<Receipt>>,
    /// By the period's prefix, including this batch.
    period_bytes: BTreeMap<String, usize>,
    bytes: usize,
}

impl Batch {
    pub(super) fn new(now: u64) -> Batch {
        Batch { now, reported_time: now, ..Batch::default() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES
    }

    /// Ignores a repeated report.
    pub(super) fn add(&mut self, store: &Store, report: &Report) {
        let key = format!("{RECEIPTS}{}", report.agent_id);
        self.bytes += footprint(&key, &[]);
        let receipt = self.receipts.entry(key).or_insert_with_key(|key| Edit::read(store, key));
        if receipt.value.report == report.id {
            return;
        }
        receipt.value = Receipt { report: report.id, time: self.now };
        for row in &report.rows {
            for resolution in &RESOLUTIONS {
                // The agent's clock may be ahead.
                let start = resolution.start_of(row.hour.min(self.now));
                if start < resolution.oldest(self.reported_time) {
                    continue;
                }
                let key = self.place(store, &resolution.prefix(start), &row.account);
                let edit = self.rows.entry(key).or_insert_with_key(|key| {
                    self.bytes += row_bytes(key);
                    Edit::read(store, key)
                });
                edit.value.add(&row.amounts);
            }
        }
    }

    /// Returns the most detailed key that exists or fits into the period.
    fn place(&mut self, store: &Store, prefix: &str, account: &Account) -> String {
        let key_of = |names: [&str; 4]| format!("{prefix}{}", serde_json::json!(names));
        let Account { role, user, framework, workload, .. } = account;
        let role = role.as_str();
        let choices: [[&str; 4]; 3] =
            [[role, user, framework, workload], [role, user, framework, OTHER], [role, OTHER, OTHER, OTHER]];
        for (names, limit) in choices.into_iter().zip(PERIOD_BYTES) {
            let key = key_of(names);
            if self.rows.contains_key(&key) || store.get(NAMESPACE, &key).is_some() {
                return key;
            }
            let stored = || store.scan(NAMESPACE, prefix).map(|(key, _)| row_bytes(key)).sum::<usize>();
            let bytes = self.period_bytes.entry(prefix.to_owned()).or_insert_with(stored);
            if *bytes + row_bytes(&key) <= limit {
                *bytes += row_bytes(&key);
                return key;
            }
        }
        key_of(["", OTHER, OTHER, OTHER])
    }

    /// Deletes the old receipts that this batch does not renew.
    pub(super) fn expired_receipts(&self, store: &Store) -> Vec<Write> {
        let oldest = self.now.saturating_sub(RECEIPT_RETENTION);
        let is_recent = |value: &[u8]| codec::decode::<Receipt>(value).is_ok_and(|receipt| receipt.time >= oldest);
        let expired =
            store.scan(NAMESPACE, RECEIPTS).filter(|(key, value)| !is_recent(value) && !self.receipts.contains_key(*key));
        deletions(expired.map(|(key, _)| key))
    }

    pub(super) fn into_writes(self) -> Vec<Write> {
        let rows = self.rows.into_iter().map(|(key, edit)| edit.write(key));
        rows.chain(self.receipts.into_iter().map(|(key, edit)| edit.write(key))).collect()
    }
}

pub(super) fn expired_rows(store: &Store, now: u64) -> Vec<Write> {
    let prefixes = RESOLUTIONS.each_ref().map(|resolution| format!("v1/{}/", resolution.name));
    deletions(RESOLUTIONS.iter().zip(&prefixes).flat_map(|(resolution, prefix)| {
        let oldest = resolution.prefix(resolution.oldest(now));
        store.scan(NAMESPACE, prefix).map(|(key, _)| key).take_while(move |key| *key < oldest.as_str())
    }))
}

fn deletions<'a>(keys: impl Iterator<Item = &'a str>) -> Vec<Write> {
    let mut writes = Vec::new();
    let mut bytes = 0;
    for key in keys {
        writes.push(Write::delete(key));
        bytes += footprint(key, &[]);
        if bytes >= DELETION_BYTES {
            break;
        }
    }
    writes
}

fn row_bytes(key: &str) -> usize {
    footprint(key, &[0; size_of::<Amounts>()])
}
