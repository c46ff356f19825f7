//! What the scheduler and the executors of typed tasks send each other, as JSON.

use mesos_node::values::Encoded;
use mesos_protocol::{ids::TaskId, values::Blob};
use serde::{Deserialize, Serialize};

pub(crate) const MAX_INPUT_BYTES: usize = 128 << 10;
/// Of a message to a task, of its progress, and of a checkpoint, which is stored in the masters' log.
pub(crate) const MAX_NOTE_BYTES: usize = 64 << 10;

/// The data of a task. Only the build that has written it reads it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Launch {
    pub(crate) task_type: String,
    pub(crate) input: Encoded,
    pub(crate) checkpoint: Option<Encoded>,
    /// The executor runs only this task.
    pub(crate) is_alone: bool,
}

/// A message to a task, its progress, or its checkpoint. During an upgrade, another build reads it.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Note {
    #[serde(rename = "v1")]
    V1 { task: TaskId, value: Encoded },
}

impl Launch {
    pub(crate) fn to_data(&self) -> Blob {
        to_json(self)
    }

    pub(crate) fn from_data(data: Option<&[u8]>) -> serde_json::Result<Launch> {
        serde_json::from_slice(data.unwrap_or_default())
    }
}

impl Note {
    pub(crate) fn encode(task: &TaskId, value: Encoded) -> Blob {
        to_json(&Note::V1 { task: task.clone(), value })
    }

    pub(crate) fn decode(data: &[u8]) -> serde_json::Result<(TaskId, Encoded)> {
        let Note::V1 { task, value } = serde_json::from_slice(data)?;
        Ok((task, value))
    }
}

fn to_json(value: &impl Serialize) -> Blob {
    serde_json::to_vec(value).expect("these types have a JSON form").into()
}
