//! The REST API. Errors are `{"message": …}`.
//!
//! | Request | Body | Response |
//! |---|---|---|
//! | `GET /v1/stacks` | | `{"stacks": [`[`StackView`]`]}`, without instances |
//! | `POST /v1/stacks[?check_programs=true]` | [`UpRequest`] | [`Plan`] |
//! | `GET /v1/stacks/STACK` | | [`StackView`] |
//! | `GET /v1/stacks/STACK/source[?revision=N]` | | The stack file |
//! | `POST /v1/stacks/STACK/rollback` | [`RollbackRequest`] | [`Plan`] |
//! | `DELETE /v1/stacks/STACK[?destroy_data=true]` | | 202 |
//! | `POST /v1/stacks/STACK/services/SERVICE/scale` | [`ScaleRequest`] | [`StackView`] |
//! | `GET /v1/stacks/STACK/services/SERVICE/scale?instances=N` | | [`ScalePlan`] |
//! | `POST /v1/stacks/STACK/services/SERVICE/restart` | [`RestartRequest`] | [`StackView`] |
//! | `POST /v1/stacks/STACK/services/SERVICE/replace` | [`ReplaceRequest`] | [`StackView`] |
//! | `GET /v1/stacks/STACK/services/SERVICE/failure` | | The last failed `task`, its `message` and the end of its `output`; or null |
//! | `POST /v1/stacks/STACK/services/SERVICE/backup` | [`BackupRequest`] | [`BackupView`] |
//! | `POST /v1/stacks/STACK/services/SERVICE/restore` | [`RestoreRequest`] | [`BackupView`] |
//! | `POST /v1/stacks/STACK/services/SERVICE/cancel` | | The [`BackupView`] of the cancelled backup or restore |
//! | `POST /v1/stacks/STACK/services/SERVICE/move` | [`MoveRequest`] | [`MoveView`] |
//! | `DELETE /v1/stacks/STACK/services/SERVICE/move` | | The [`MoveView`] of the cancelled move |
//! | `POST /v1/stacks/STACK/services/SERVICE/run` | [`RunRequest`] | [`StartedRun`] |
//! | `GET /v1/stacks/STACK/runs`, `…/runs/ID` | | `{"runs": [`[`RunView`]`]}`, oldest first; or one |
//! | `GET /v1/stacks/STACK/runs/ID/output` | | Its `task`, its `message` and the end of its `output`; or null |
//! | `POST /v1/stacks/STACK/runs/ID/renew` | | [`RunView`]. A command's task ends two minutes after the last renewal. |
//! | `POST /v1/stacks/STACK/runs/ID/end` | [`EndRequest`] | [`RunView`] |
//! | `GET /v1/instances[?pattern=GLOB]` | | `{"instances": [`[`InstanceView`]`]}` |
//! | `GET /v1/volumes` | | `{"volumes": [`[`VolumeView`]`]}` |
//! | `GET /v1/volumes/lost` | | `{"volumes": […]}`: the `id`, `tasks` and `advice` of unknown volumes that nobody gave up |
//! | `POST /v1/volumes/ID/adopt`, `DELETE /v1/volumes/ID` | | 202 |
//! | `GET /v1/balancer` | | The services with `HAPROXY_` labels, in the form of Marathon's apps |
//! | `GET /v1/schema` | | The JSON Schema of stack files |
//! | `GET /v1/packages[?query=WORD]` | | `{"packages": [`[`PackageView`]`]}`, the newest of each |
//! | `GET /v1/packages/PACKAGE[?version=V]` | | [`PackageView`], with its source |
//! | `GET /v1/repositories` | | `{"repositories": [`[`RepositoryView`]`]}` |
//! | `PUT /v1/repositories/NAME` | [`RepositoryRequest`] | [`RepositoryView`] |
//! | `DELETE /v1/repositories/NAME` | | 204 |
//!
//! With `?if_plan=DIGEST`, a deploy, a rollback or a change of scale applies only if its [effects](plan) still have that digest.

#![allow(missing_docs, reason = "members are described where their names do not suffice")]

use std::collections::BTreeMap;

use mesos_framework::{plan, preview::Preview};
use mesos_protocol::{
    ids::{AgentId, TaskId},
    roles::Role,
    uploads::Upload,
};
use serde::{Deserialize, Serialize};

pub use crate::stack::{MAX_SOURCE_BYTES, OptionKind, OptionSpec, Options, Package, StackFile, schema};

/// Creates or changes a stack. With neither `source` nor `package`, it changes the options of the stack `name`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UpRequest {
    /// The default is the name in the file.
    pub name: Option<String>,
    /// The text of a stack file.
    pub source: Option<String>,
    pub package: Option<String>,
    /// The package's version. The default is the newest.
    pub version: Option<String>,
    /// Text is converted to the option's type. `NAME.KEY` sets an entry of a map, and `null` restores the default.
    /// Options that were set before keep their values.
    pub options: Options,
    pub role: Option<String>,
    pub user: Option<String>,
    /// Refuses to change a stack that is not down.
    pub only_new: bool,
    /// Changes nothing.
    pub dry_run: bool,
    /// Refuses the change unless the stack has this revision.
    pub if_revision: Option<u64>,
    /// The files for the paths in `upload`. A path that is omitted keeps its current file.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub uploads: BTreeMap<String, Upload>,
    /// What the scheduler has found out about the tags.
    #[serde(skip)]
    pub(crate) images: crate::images::lookup::Digests,
}

/// What a request changes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub stack: String,
    /// The stack's revision afterwards.
    pub revision: u64,
    /// What it does, and what of that needs consent.
    pub effects: plan::Plan,
    /// The description of each effect.
    pub changes: Vec<String>,
    pub notes: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Only for a dry run: the differences, and the effect on each instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preview: Option<Preview>,
    /// Only for a dry run with uploads: the role in which the masters must have them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upload_role: Option<Role>,
}

/// What a change of scale would do.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScalePlan {
    pub effects: plan::Plan,
    /// The description of each effect that needs consent.
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RollbackRequest {
    /// The default is the last other revision that was rolled out completely.
    pub revision: Option<u64>,
    /// Changes nothing.
    pub dry_run: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScaleRequest {
    pub instances: u32,
    /// Removes instances at once, without their hook `leave`.
    #[serde(default)]
    pub force: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RestartRequest {
    /// Restarts this instance at once. The default is all, by the rules for updates.
    pub index: Option<u32>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplaceRequest {
    pub index: u32,
    /// Destroys the old volume when its agent offers it. Otherwise it is kept.
    #[serde(default)]
    pub destroy_data: bool,
    /// Also replaces an instance that is ready.
    #[serde(default)]
    pub force: bool,
    /// Also replaces an instance that may have the only copy of the data, as `destroy_data` does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub start_empty: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BackupRequest {
    /// The default is the service's `backup.to`.
    pub to: Option<String>,
    /// Allows a backup that stops the instances.
    pub stop: bool,
    /// Allows a backup of a service that [awaits its lost data](ServiceView::awaits_lost_data).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub accept_loss: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RestoreRequest {
    /// The default is the service's `backup.to`.
    pub from: Option<String>,
    /// The default is the newest of this service.
    pub backup: Option<String>,
    /// Must be true.
    pub destroy_data: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupKind {
    Backup,
    Scheduled,
    Restore,
}

/// A backup or a restore. It has succeeded if it has neither `progress` nor `failure`. It is also stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BackupView {
    pub id: String,
    pub kind: BackupKind,
    pub location: String,
    /// The backup's name. It is empty until a restore has found the newest.
    pub name: String,
    /// In seconds since the Unix epoch.
    pub started: u64,
    pub bytes: Option<u64>,
    pub progress: Option<String>,
    pub failure: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MoveRequest {
    pub index: u32,
    /// A host name. The default is any other agent that fits.
    #[serde(default)]
    pub to: Option<String>,
}

/// It has succeeded if it has neither `progress` nor `failure`. It is also stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MoveView {
    pub id: String,
    pub index: u32,
    /// These two are host names.
    pub from: String,
    pub to: Option<String>,
    /// In seconds since the Unix epoch.
    pub started: u64,
    pub ended: Option<u64>,
    pub progress: Option<String>,
    pub failure: Option<String>,
    pub is_cancelled: bool,
}

/// Starts a job now. Without one, it starts a task in which the client runs a command through the agent's API.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RunRequest {
    pub job: Option<String>,
    pub size: Size,
}

/// Each member replaces the service's. Memory and disk are in MiB.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Size {
    pub cpus: Option<f64>,
    pub mem: Option<f64>,
    pub disk: Option<f64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StartedRun {
    pub run: RunView,
    /// The script of a client's command must start with this.
    pub prologue: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EndRequest {
    /// That of a client's command. Without it, the run is cancelled.
    pub exit_code: Option<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunKind {
    /// The hook `release`.
    Release,
    Job,
    /// One of `mesos run --like`.
    Command,
}

/// It has succeeded if it has neither `progress` nor `failure`. It is also stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunView {
    pub id: String,
    pub service: String,
    pub kind: RunKind,
    pub job: Option<String>,
    pub revision: u64,
    /// The user who has asked for it.
    pub author: Option<String>,
    /// These three are in seconds since the Unix epoch.
    pub requested: u64,
    pub started: Option<u64>,
    pub ended: Option<u64>,
    pub task: Option<TaskId>,
    pub progress: Option<String>,
    pub failure: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Credential {
    Text(String),
    /// A path in the sandbox of each instance. The scheduler does not know the value.
    File(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StackState {
    /// Instances are starting for the first time.
    Starting,
    /// A revision is being rolled out, or instances are being added, removed or reconfigured.
    Updating,
    /// An update has failed, and the previous revision is being restored.
    RollingBack,
    /// An update has failed, and waits for `up` or `rollback`.
    Paused,
    Ready,
    /// An instance that was ready is not.
    Degraded,
    Stopping,
    /// Only its volumes are left.
    Down,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StackView {
    pub name: String,
    pub state: StackState,
    /// Why the last update failed.
    pub failure: Option<String>,
    pub role: String,
    pub user: String,
    pub revision: u64,
    /// The package that it was installed from.
    pub package: Option<String>,
    pub version: Option<String>,
    /// All options, with their defaults filled in.
    pub options: Options,
    pub revisions: Vec<RevisionView>,
    /// After this many seconds without progress, a change counts as stalled. There is no limit during a backup, a move
    /// or a hook `release`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_timeout: Option<u64>,
    pub services: Vec<ServiceView>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RevisionView {
    pub revision: u64,
    /// In seconds since the Unix epoch.
    pub created: u64,
    pub author: Option<String>,
    /// It was rolled out completely.
    pub succeeded: bool,
    /// A rollback has left it, so later ones skip it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rejected: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ServiceView {
    pub name: String,
    pub stateful: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub every_agent: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub actors: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keyed: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scheduler: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub framework: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub teardown: bool,
    pub wanted: u32,
    pub ready: u32,
    /// The instances that have the stack's revision and the current members.
    pub current: u32,
    /// The most failures in a row of one instance or hook.
    pub failures: u32,
    /// An instance has failed and not recovered, or has failed in the last 30 seconds.
    pub is_failing: bool,
    /// What it waits for, or what failed last.
    pub message: Option<String>,
    /// The names of the ports.
    pub ports: Vec<String>,
    /// Each is `STACK.SERVICE`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dependencies: Vec<String>,
    pub dns: String,
    /// Nearly full volumes, and failed backups, jobs and moves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// A restore has failed halfway, so the service does not start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_restore: bool,
    /// An instance has started on an empty volume, so backups wait for a restore.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_lost_data: bool,
    /// The last backups and restores, oldest first. Lists of stacks omit them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<BackupView>,
    /// The move in progress, or else the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_move: Option<MoveView>,
    /// What a client needs to connect, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub credentials: BTreeMap<String, Credential>,
    pub instances: Vec<InstanceView>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InstanceView {
    /// `STACK.SERVICE-INDEX`.
    pub name: String,
    pub stack: String,
    pub service: String,
    pub index: u32,
    /// `waiting`, `starting`, `joining`, `running` (but not ready), `ready`, `leaving` or `stopping`.
    pub state: String,
    /// What the role probe printed.
    pub role: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<ProgramView>,
    /// The first port's entry of `addresses`.
    pub address: Option<String>,
    /// `host:port`, by the port's name.
    pub addresses: BTreeMap<String, String>,
    pub agent: Option<AgentId>,
    pub hostname: Option<String>,
    /// The current task, or else the last one.
    pub task: Option<TaskId>,
    /// The last task that failed, unless the instance has recovered.
    pub failed_task: Option<TaskId>,
    /// Tasks that have ended without a request.
    pub restarts: u32,
    pub message: Option<String>,
}

/// The program that an instance runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ProgramView {
    /// `installed`, `host`, `path`, `url` or `image`.
    pub source: String,
    /// The package, directory, checksum or image.
    pub origin: String,
    /// What `version_command` printed.
    pub version: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VolumeView {
    /// `STACK.SERVICE.INDEX.UNIQUE`.
    pub id: String,
    /// `used`, `kept` (for an instance that is out of service) or `unknown` (no instance owns it).
    pub state: String,
    pub role: String,
    pub hostname: String,
    pub agent: AgentId,
    /// In MiB.
    pub size: f64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PackageView {
    pub name: String,
    pub repository: String,
    #[serde(flatten)]
    pub package: Package,
    /// All versions, newest first.
    pub versions: Vec<String>,
    pub options: BTreeMap<String, OptionSpec>,
    pub source: Option<String>,
    /// It has the Universe format, and installs as a Marathon app through `POST /package/install`.
    #[serde(default)]
    pub is_universe: bool,
}

/// A repository's packages. The client reads them, so the scheduler fetches nothing.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RepositoryRequest {
    /// Where they were read, for `mesos package repo update`.
    pub origin: String,
    /// The text of each package, by the name of its file.
    pub files: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RepositoryView {
    pub name: String,
    pub origin: String,
    pub packages: usize,
}
