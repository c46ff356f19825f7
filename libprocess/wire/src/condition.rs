//! A problem that a node has found in itself.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// Sent by position: add variants at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    DiskFull,
    /// The disk is read-only, or returns errors.
    DiskFailing,
    DiskStalled,
    ClockWrong,
    ActorStuck,
    /// The daemon cannot use its stored state, and exits.
    StorageFailed,
    ReplicasDiffer,
    UploadsMissing,
    CertificateExpiring,
    /// A master has refused other nodes, because their certificates have expired.
    PeersExpired,
    /// The state of keyed actors is near a limit.
    StorageLow,
    /// A replica of keyed actors has failed a checksum.
    ReplicaDamaged,
    /// Keyed actors have stored messages or reminders that they keep failing to handle.
    MessagesStuck,
    /// An instance of keyed actors has too little memory.
    MemoryLow,
    /// A keyed type has a message or an event that cannot be encoded.
    TypeDefective,
    /// A keyed type that the program no longer starts has data, or has lost it.
    TypeRemoved,
}

impl Kind {
    pub const ALL: [Kind; 16] = [
        Kind::DiskFull,
        Kind::DiskFailing,
        Kind::DiskStalled,
        Kind::ClockWrong,
        Kind::ActorStuck,
        Kind::StorageFailed,
        Kind::ReplicasDiffer,
        Kind::UploadsMissing,
        Kind::CertificateExpiring,
        Kind::PeersExpired,
        Kind::StorageLow,
        Kind::ReplicaDamaged,
        Kind::MessagesStuck,
        Kind::MemoryLow,
        Kind::TypeDefective,
        Kind::TypeRemoved,
    ];

    /// The name in JSON, flags and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Kind::DiskFull => "disk_full",
            Kind::DiskFailing => "disk_failing",
            Kind::DiskStalled => "disk_stalled",
            Kind::ClockWrong => "clock_wrong",
            Kind::ActorStuck => "actor_stuck",
            Kind::StorageFailed => "storage_failed",
            Kind::ReplicasDiffer => "replicas_differ",
            Kind::UploadsMissing => "uploads_missing",
            Kind::CertificateExpiring => "certificate_expiring",
            Kind::PeersExpired => "peers_expired",
            Kind::StorageLow => "storage_low",
            Kind::ReplicaDamaged => "replica_damaged",
            Kind::MessagesStuck => "messages_stuck",
            Kind::MemoryLow => "memory_low",
            Kind::TypeDefective => "type_defective",
            Kind::TypeRemoved => "type_removed",
        }
    }

    /// A warning is only reported. Any other condition makes the node unhealthy.
    pub fn is_warning(self) -> bool {
        matches!(
            self,
            Kind::ReplicasDiffer
                | Kind::UploadsMissing
                | Kind::CertificateExpiring
                | Kind::PeersExpired
                | Kind::StorageLow
                | Kind::ReplicaDamaged
                | Kind::MessagesStuck
                | Kind::MemoryLow
                | Kind::TypeDefective
                | Kind::TypeRemoved
        )
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name().replace('_', " "))
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(text: &str) -> Result<Kind, String> {
        let found = Kind::ALL.into_iter().find(|kind| kind.name() == text);
        found.ok_or_else(|| format!("{text:?} is not a condition; use one of {}", Kind::ALL.map(Kind::name).join(", ")))
    }
}

/// Sent by position, so it must not change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    pub kind: Kind,
    /// The cause and the remedy.
    pub message: String,
}

impl Condition {
    pub fn new(kind: Kind, message: String) -> Condition {
        Condition { kind, message }
    }
}
