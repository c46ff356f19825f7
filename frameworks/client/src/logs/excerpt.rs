//! The end of a failed task's output, as further lines of a message.

use mesos_framework::sandbox::Excerpt;
use serde::Deserialize;
use serde_json::Value;

use super::{find, locate};
use crate::{json::text, remote::Remote, table::printable};

fn describe(task: &str, Excerpt { stream, lines }: &Excerpt) -> String {
    let heading = format!("\nThe end of {stream} of the task {}:", printable(task));
    lines.iter().fold(heading, |text, line| text + "\n  " + &printable(line))
}

/// From the `task` and `output` of a failure, as the frameworks report it. Empty without output.
pub fn of_failure(failure: &Value) -> String {
    Excerpt::deserialize(&failure["output"]).map(|excerpt| describe(&text(failure, "task"), &excerpt)).unwrap_or_default()
}

/// Empty if there is no output to read.
pub async fn of_task(cluster: &Remote, task: &str) -> String {
    read(cluster, task).await.map(|excerpt| describe(task, &excerpt)).unwrap_or_default()
}

pub async fn read(cluster: &Remote, task: &str) -> Option<Excerpt> {
    let (agent, sandbox) = locate(cluster, &find(cluster, task, None).await.ok()?, "").await.ok()?;
    Excerpt::read(&cluster.node, agent, &sandbox).await
}
