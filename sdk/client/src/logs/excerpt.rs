//! The end of a failed task's output, as further lines of a message.

use mesos_framework::sandbox::Excerpt;
use serde::{Deserialize, Serialize};

use super::{find, locate};
use crate::{remote::Remote, table::printable};

/// A workload's last failed task, as the frameworks report it.
#[derive(Deserialize, Serialize)]
pub struct FailedTask {
    pub task: String,
    pub message: Option<String>,
    pub output: Option<Excerpt>,
}

pub fn describe(task: &str, Excerpt { stream, lines }: &Excerpt) -> String {
    let heading = format!("\nThe end of {stream} of the task {}:", printable(task));
    lines.iter().fold(heading, |text, line| text + "\n  " + &printable(line))
}

/// Empty without output.
pub fn of_failure(failure: Option<&FailedTask>) -> String {
    match failure {
        Some(FailedTask { task, output: Some(excerpt), .. }) => describe(task, excerpt),
        _ => String::new(),
    }
}

/// Empty if there is no output to read.
pub async fn of_task(cluster: &Remote, task: &str) -> String {
    read(cluster, task).await.map(|excerpt| describe(task, &excerpt)).unwrap_or_default()
}

pub async fn read(cluster: &Remote, task: &str) -> Option<Excerpt> {
    let (agent, sandbox) = locate(cluster, &find(cluster, task, None).await.ok()?, "").await.ok()?;
    Excerpt::read(&cluster.node, agent, &sandbox).await
}
