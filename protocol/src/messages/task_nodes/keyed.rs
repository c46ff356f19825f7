//! The sandbox files through which a service with `keyed: true` controls its node. The number in their names is the version of
//! the exchange. Files with content are replaced atomically.

use serde::{Deserialize, Serialize};

/// [`Settings`] as JSON. The scheduler writes it before the program starts, and again when the service is scaled.
pub const SETTINGS_FILE: &str = ".keyed-1.settings";

/// The node keeps its modification time current while its replicas count towards their majorities, and otherwise removes it.
pub const READY_FILE: &str = ".keyed-1.ready";

/// One line that says what the node waits for. It is empty if there is nothing.
pub const WAITING_FILE: &str = ".keyed-1.waiting";

/// Exists once an instance that scaling removes has given all its replicas away.
pub const LEFT_FILE: &str = ".keyed-1.left";

/// One line, if the programs of earlier revisions cannot read the volume: the last such revision, a space, and what they cannot read.
pub const OUTDATED_FILE: &str = ".keyed-1.outdated";

/// [`Needs`] as JSON. A program of release 0.5.0 or older does not write it.
pub const NEEDS_FILE: &str = ".keyed-1.needs";

/// Requests a backup. Its one line names a directory in the sandbox. The node removes this file, and then creates
/// [`BACKUP_DATA`] and [`BACKUP_RESULT`] in that directory. For a program that writes [`NEEDS_FILE`], a second line may ask for one
/// part of a backup: it has the part's number, the number of parts and the backup's id, with spaces between them.
pub const BACKUP_REQUEST_FILE: &str = ".keyed-1.request";

/// Asks whether the program can restore a backup, as [`BACKUP_REQUEST_FILE`] asks for one. [`BACKUP_DATA`] exists beforehand. Only
/// a program that writes [`NEEDS_FILE`] answers.
pub const CHECK_REQUEST_FILE: &str = ".keyed-1.check";

/// The directory with the backup.
pub const BACKUP_DATA: &str = "data";

/// Empty after a successful backup or check. Otherwise it has the error.
pub const BACKUP_RESULT: &str = "result";

/// The most instances that a keyed service may have.
pub const MAX_INSTANCES: u32 = 64;

/// The directory of the replicas in the volume.
pub const DIRECTORY: &str = "keyed";

/// An instance's place in its service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Its index.
    pub instance: u32,
    /// The number of instances that the service should have. An instance with this index or a higher one is leaving.
    pub instances: u32,
    /// Its agent's value of the first attribute that the service spreads over.
    pub domain: Option<String>,
    /// The limit for the state of each keyed type, in a program of release 0.4.0.
    pub max_state_bytes: u64,
    /// `None` from a scheduler of release 0.4.0.
    pub resources: Option<Resources>,
    /// A revision of the stack that has this task's program. `None` likewise.
    pub revision: Option<u64>,
}

/// What each instance should have. The first entries are for a service with one instance, the next ones for two, and so on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Needs {
    /// The service's `mem`, in MiB.
    pub mem: Vec<u64>,
    /// The service's `volume` for the data that it has now, in MiB.
    pub volume: Vec<u64>,
}

/// What each instance has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resources {
    /// The service's `mem`.
    pub memory_bytes: u64,
    /// The service's `volume`.
    pub volume_bytes: u64,
}
