//! What the batch scheduler and its executors send each other.
//!
//! Each Mesos task of an executor is a *slot*: it holds the resources of one command at a time. Slots are interchangeable.
//!
//! Messages can be lost, so the executor drives the exchange. It has one [`Report`] in flight, which describes its whole state.
//! Without a [`Reply`], it sends its current state again under a new sequence number, and ignores replies to earlier numbers.
//! The scheduler replies after its commit, so a reply acknowledges the report's results and returned items.
//!
//! The encoding is bincode. Structs never change, and enums grow at the end.

use std::time::Duration;

use libprocess::codec::{self, CodecError};
use mesos_protocol::{
    executor::ExecutorInfo,
    ids::TaskId,
    labels::{BATCH_EXECUTOR, ExecutorLabel},
    task::CommandInfo,
    values::Blob,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{calls, inputs};

/// The label of an [`ExecutorInfo`] that selects a built-in executor, with the value for this one.
pub const LABEL: (&str, &str) = (ExecutorLabel::BuiltIn.key(), BATCH_EXECUTOR);
/// The label by which a scheduler asks for [`ToScheduler::DetailedReport`]. Executors of release 0.3.0 ignore it.
pub const DETAILS_LABEL: &str = "batch_details";
/// The label by which a scheduler offers to answer [`calls`]. Executors of release 0.5.0 ignore it.
pub const CALLS_LABEL: &str = "batch_calls";
/// An executor holds at most this many items, besides one for each slot.
pub const MAX_QUEUED: u32 = 1024;
/// Bytes of output in a result.
pub const MAX_TAIL_BYTES: usize = 512;

/// Describes a batch executor. `command` has the user, the environment and the URIs to fetch.
pub fn executor_info(info: ExecutorInfo, command: CommandInfo, setup: Setup, options: Options) -> ExecutorInfo {
    // Only an agent that lacks this executor runs the command.
    let value = Some("echo 'this agent has no batch executor; upgrade it to 0.3.0' >&2; exit 1".to_owned());
    let data = if options == Options::default() { Data::V1(setup) } else { Data::V2(setup, options) };
    let mut info = ExecutorInfo { data: Some(encode(&data)), ..info };
    info.command = Some(CommandInfo { shell: true, value, ..command });
    info.labels = info.labels.with(LABEL.0, LABEL.1);
    info
}

/// The executor's `data`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Data {
    /// The first version.
    V1(Setup),
    /// Only for jobs with options, so that the others also run on agents of release 0.3.0.
    V2(Setup, Options),
}

/// What all items of a job share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setup {
    /// Runs with `sh -c`, in the sandbox.
    pub command: String,
    /// An item that runs longer is killed.
    pub time_limit: Option<Duration>,
    /// To be written into the sandbox before the first item starts.
    pub files: Vec<Upload>,
}

/// Settings that the executors of release 0.3.0 lack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    /// The items' working directory.
    pub directory: Directory,
    /// Patterns of the files to [collect](super::collected) from an item's own directory.
    pub collect: Vec<String>,
    /// Sent to an item before its time limit.
    pub warning: Option<Warning>,
    /// The time between SIGTERM and SIGKILL.
    pub grace_period: Option<Duration>,
    /// Jobs whose collected files are all copied into the sandbox before the first item starts.
    pub shared_inputs: Vec<u64>,
    /// Jobs of which each item gets the collected files of the task with its own index.
    pub item_inputs: Vec<u64>,
}

/// Where items run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Directory {
    /// In the sandbox, which they share.
    #[default]
    Sandbox,
    /// Each in a directory of its own, with a copy of the sandbox's files.
    Own,
    /// In this existing directory, which is an absolute path.
    Path(String),
}

/// A signal that announces the time limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    /// The signal's number.
    pub signal: i32,
    /// How long before the limit it is sent.
    pub before: Duration,
}

/// What one attempt of an item has used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// User and system time of all its processes.
    pub cpu: Duration,
    /// In bytes.
    pub peak_memory: u64,
}

/// Why an item failed, if not by its command's own choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// It exceeded its memory limit.
    Memory,
    /// It exceeded its disk limit.
    Disk,
    /// The executor could not start it or store its output, for a reason that another agent may not have.
    Executor,
}

/// A file that the user uploaded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Upload {
    /// A file name without a directory.
    pub name: String,
    /// In bytes.
    pub size: u64,
    /// Whether it gets the execute permission.
    #[serde(default)]
    pub executable: bool,
}

/// A message from an executor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToScheduler {
    /// The executor's state.
    Report(Report),
    /// Asks for a [`ToExecutor::FilePart`]. The executor repeats it until the part arrives.
    ReadFile {
        /// An index into [`Setup::files`].
        file: u32,
        /// The first byte that the executor lacks.
        offset: u64,
    },
    /// A report, with the details of each of its results.
    DetailedReport(Report, Vec<Details>),
    /// Asks for [`ToExecutor::Inputs`].
    ReadInputs(inputs::Request),
    /// Asks for a [`ToExecutor::Inputs`] with this number and an encoded [`calls::Answer`].
    Call(u64, calls::Call),
}

/// A message from the scheduler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToExecutor {
    /// The reply to a report.
    Reply(Reply),
    /// Something has changed: send a report now.
    Poll,
    /// Some bytes of an uploaded file.
    FilePart {
        /// As requested.
        file: u32,
        /// As requested.
        offset: u64,
        /// Not empty.
        bytes: Blob,
    },
    /// Stop the items at these positions, and give them back. It is repeated while reports list them.
    Cancel(Vec<u32>),
    /// The reply to the [`inputs::Request`] or the [`ToScheduler::Call`] with this number.
    Inputs(u64, Result<Blob, inputs::ReadError>),
}

/// An executor's state. It is sent when there are results, when work runs low, and at least every 5 s.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Grows with each report.
    pub sequence: u64,
    /// All results that no reply has acknowledged.
    pub results: Vec<ItemResult>,
    /// The positions of items that the executor gives back without a result, until a reply acknowledges them.
    pub returned: Vec<u32>,
    /// The positions of the items that are running.
    pub running: Vec<u32>,
    /// The positions of the items that wait for a slot.
    pub queued: Vec<u32>,
    /// How many more items the executor would like.
    pub wanted: u32,
}

/// Acknowledges a report, and brings work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// That of the report.
    pub sequence: u64,
    /// The items that are assigned to the executor, and that the report did not list as running or queued.
    pub items: Vec<Item>,
    /// No other item waits. The executor finishes the slots for which it has no item.
    pub is_exhausted: bool,
    /// Slots to finish as soon as an item ends, because other work needs their resources.
    pub release: Vec<TaskId>,
}

/// One run of the job's command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The item's place in its job, from 0.
    pub position: u32,
    /// From 0.
    pub attempt: u8,
    /// Variables besides those of the executor, such as `MESOS_ARRAY_INDEX`.
    pub environment: Vec<(String, String)>,
}

/// How an item ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemResult {
    /// That of the item.
    pub position: u32,
    /// That of the item.
    pub attempt: u8,
    /// The exit status as a shell reports it: 128 plus the number for a signal, and 127 if the command could not start.
    pub exit_code: u8,
    /// The executor killed the item at its time limit.
    pub timed_out: bool,
    /// After a failure, the end of stderr, or of stdout if stderr is empty.
    pub tail: String,
}

/// More about an [`ItemResult`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Details {
    /// How long the item ran.
    pub elapsed: Duration,
    /// What it has used.
    pub usage: Usage,
    /// Why it failed.
    pub cause: Option<Cause>,
}

/// Encodes a message.
pub fn encode(message: &impl Serialize) -> Blob {
    codec::encode(message).expect("the codec encodes these types").into()
}

/// Decodes a message.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    codec::decode(bytes)
}
