//! The state machine that the masters replicate: the registry, framework state and users.
//!
//! A snapshot is the format number followed by frames, each with a length prefix (both are little-endian `u32`). The first
//! frame is the registry as JSON, or empty before the first election. The other frames are the records of the store.
//! In format 4, a frame with the identities as JSON precedes those records. In format 5, a frame with the latest
//! recovery as JSON follows the identities. In format 6, a frame with the access state as JSON follows the recovery.

pub(crate) mod envelope;

use libprocess::{Wire, codec};
use libprocess_raft::StateMachine;
use mesos_protocol::ids::ClusterId;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::access::log::{AccessState, Encoded};
use crate::framework_state::data::{Operation, Outcome, Store};
use crate::identities::data::{Edit, Identities};
use crate::registrar::registry::{self, Change, Refused, Registry};
use envelope::Damaged;

/// Format of backup files.
const FILE_FORMAT: u32 = 2;

/// Format of the snapshots that this release writes.
const FORMAT: u32 = 8;

/// The first format of snapshots.
const FIRST_FORMAT: u32 = 2;

/// The first format with revocations and namespace owners.
const IDENTITIES_FORMAT: u32 = 4;

/// The first format with the latest restore or recovery.
const RECOVERY_FORMAT: u32 = 5;

/// The first format with users, secrets and bound framework ids.
const ACCESS_FORMAT: u32 = 6;

pub(crate) type Replica = libprocess_raft::Replica<Replicated>;

/// Everything that survives a failover.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Replicated {
    /// `None` before the first election.
    pub(crate) registry: Option<Registry>,
    pub(crate) store: Store,
    pub(crate) identities: Identities,
    /// Set before the group is formed, so all members agree on it.
    pub(crate) recovery: Option<Recovery>,
    pub(crate) access: AccessState,
}

/// The restore or recovery from which a group started.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Recovery {
    /// In microseconds since the Unix epoch. Of two groups of one cluster, the later one supersedes the other.
    pub(crate) time: u64,
    /// The members of the groups that it replaced, as far as they are known.
    pub(crate) former_masters: Vec<String>,
}

/// A log entry. It is stored by position: add variants at the end, and change none.
#[derive(Clone, Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.master-log", version = 1)]
pub(crate) enum Command {
    /// Starts a new Mesos term. The first such entry creates the registry with this id.
    Lead(ClusterId),
    Registry(Vec<Change>),
    Store(Vec<Operation>),
    Identities(Edit),
    /// Propose it only through [`crate::access::log::commit`].
    Access(Encoded),
}

/// One result for each change or operation of a command.
#[derive(Debug, Default)]
pub(crate) struct Output {
    pub(crate) registry: Vec<Result<(), Refused>>,
    pub(crate) store: Vec<Outcome>,
    /// Why an edit of the identities was refused.
    pub(crate) identities: Option<String>,
    /// Why an access entry was refused.
    pub(crate) access: Option<String>,
}

impl StateMachine for Replicated {
    type Command = Command;
    type Output = Output;

    fn apply(&mut self, command: Command) -> Output {
        let mut output = Output::default();
        match command {
            Command::Lead(cluster_id) => {
                let registry = self.registry.get_or_insert_with(|| Registry::new(cluster_id));
                registry.term = registry.term.next();
            }
            Command::Registry(changes) => {
                if let Some(registry) = &mut self.registry {
                    output.registry = changes.iter().map(|change| registry.apply(change).map(drop)).collect();
                }
            }
            Command::Store(operations) => {
                output.store = operations.into_iter().map(|operation| self.store.apply(operation)).collect();
            }
            Command::Identities(edit) => output.identities = self.identities.apply(edit).err(),
            Command::Access(entry) => output.access = self.access.apply(&entry, &mut self.identities).err(),
        }
        output
    }

    fn snapshot(&self) -> Result<Vec<u8>, String> {
        let mut bytes = FORMAT.to_le_bytes().to_vec();
        let registry = self.registry.as_ref().map(serde_json::to_vec).transpose().map_err(|error| error.to_string())?;
        write_frame(&mut bytes, &registry.unwrap_or_default())?;
        write_frame(&mut bytes, &serde_json::to_vec(&self.identities).map_err(|error| error.to_string())?)?;
        write_frame(&mut bytes, &serde_json::to_vec(&self.recovery).map_err(|error| error.to_string())?)?;
        write_frame(&mut bytes, &serde_json::to_vec(&self.access).map_err(|error| error.to_string())?)?;
        for record in self.store.records() {
            write_frame(&mut bytes, &codec::encode(&record).map_err(|error| error.to_string())?)?;
        }
        Ok(bytes)
    }

    fn restore(bytes: &[u8]) -> Result<Replicated, String> {
        Replicated::from_snapshot(bytes).map_err(|error| error.to_string())
    }
}

impl Replicated {
    /// Reads a backup, or a registry file of release 0.1.0.
    pub(crate) fn from_file(bytes: &[u8]) -> Result<Replicated, Damaged> {
        match envelope::open(bytes, FILE_FORMAT)? {
            (registry::FORMAT, json) => {
                Ok(Replicated { registry: Some(Registry::from_json(json)?), ..Replicated::default() })
            }
            (_, snapshot) => Replicated::from_snapshot(snapshot),
        }
    }

    fn from_snapshot(mut bytes: &[u8]) -> Result<Replicated, Damaged> {
        let format = read_u32(&mut bytes)?;
        if !matches!(format, FIRST_FORMAT..=FORMAT) {
            return Err(Damaged::Format(format));
        }
        let registry = Some(read_frame(&mut bytes)?).filter(|json| !json.is_empty()).map(Registry::from_json).transpose()?;
        let identities = if format >= IDENTITIES_FORMAT { read_json(&mut bytes)? } else { Identities::default() };
        let recovery = if format >= RECOVERY_FORMAT { read_json(&mut bytes)? } else { None };
        let access = if format >= ACCESS_FORMAT { read_json(&mut bytes)? } else { AccessState::default() };
        let mut records = Vec::new();
        while !bytes.is_empty() {
            records.push(codec::decode(read_frame(&mut bytes)?).map_err(|error| Damaged::Body(error.to_string()))?);
        }
        Ok(Replicated { registry, store: Store::from_records(records), identities, recovery, access })
    }
}

/// Wraps a snapshot as a backup file.
pub(crate) fn backup_file(snapshot: &[u8]) -> Vec<u8> {
    envelope::seal(FILE_FORMAT, snapshot)
}

fn write_frame(out: &mut Vec<u8>, frame: &[u8]) -> Result<(), String> {
    out.extend(u32::try_from(frame.len()).map_err(|_| "the registry exceeds 4 GiB")?.to_le_bytes());
    out.extend_from_slice(frame);
    Ok(())
}

fn read_u32(bytes: &mut &[u8]) -> Result<u32, Damaged> {
    let (number, rest) = bytes.split_first_chunk().ok_or_else(truncated)?;
    *bytes = rest;
    Ok(u32::from_le_bytes(*number))
}

fn read_frame<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], Damaged> {
    let length = read_u32(bytes)? as usize;
    bytes.split_off(..length).ok_or_else(truncated)
}

fn read_json<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, Damaged> {
    serde_json::from_slice(read_frame(bytes)?).map_err(|error| Damaged::Body(error.to_string()))
}

fn truncated() -> Damaged {
    Damaged::Body("the snapshot is truncated".to_owned())
}
