//! `mesos service logs`: merges the last lines of several instances, and follows them through restarts.

use std::{collections::BTreeMap, net::SocketAddr};

use clap::Args;
use libprocess::time::secs;
use mesos_protocol::ids::TaskId;
use serde_json::json;

use super::client::{Client, SchedulerFlags};
use crate::{
    commands::logs::{find, locate},
    failure::Failure,
    output,
    remote::{Remote, escaped},
    table::printable,
    tail,
};

const MAX_INSTANCES: usize = 100;
/// The last lines are sought among this many bytes for each. A longer line is also printed in parts.
const LINE_BYTES: u64 = 1024;

#[derive(Args, Debug)]
pub(crate) struct LogsArgs {
    /// A stack, a service or an instance; or a pattern with * and ?.
    name: String,
    /// Keep printing new output, also that of restarted instances.
    #[arg(long, short)]
    follow: bool,
    /// Start with this many lines of each instance's stdout and stderr.
    #[arg(long, short = 'n', default_value_t = 100, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(..=100_000))]
    lines: u64,
    #[command(flatten)]
    pub(super) scheduler: SchedulerFlags,
}

/// A position in a task's stdout or stderr.
struct Reader {
    agent: SocketAddr,
    path: String,
    offset: u64,
    /// The start of a line whose end has not been written.
    pending: Vec<u8>,
}

impl Reader {
    /// Returns the last lines so far.
    async fn open(cluster: &Remote, task: &TaskId, file: &str, lines: u64) -> Result<(Reader, Vec<String>), Failure> {
        let (agent, path) = locate(cluster, &find(cluster, task.as_str(), None).await?, file).await?;
        let size = cluster.json(agent, &format!("/files/read?path={}&offset=-1", escaped(&path))).await?["offset"].as_u64();
        let offset = size.unwrap_or(0).saturating_sub(lines * LINE_BYTES);
        let mut reader = Reader { agent, path, offset, pending: Vec::new() };
        let mut last = Vec::new();
        while reader.offset < size.unwrap_or(0) {
            let Some(more) = reader.read(cluster).await? else { break };
            last.extend(more);
        }
        let skipped = last.len().saturating_sub(lines as usize).max(usize::from(offset > 0)).min(last.len());
        Ok((reader, last.split_off(skipped)))
    }

    /// The complete lines of the next piece, or `None` at the end of the file.
    async fn read(&mut self, cluster: &Remote) -> Result<Option<Vec<String>>, Failure> {
        let piece = cluster.get(self.agent, &tail::piece(&self.path, self.offset)).await?.body;
        self.offset += piece.len() as u64;
        self.pending.extend(&piece);
        let end = self.pending.iter().rposition(|byte| *byte == b'\n').map_or(0, |position| position + 1);
        let end = if self.pending.len() - end > 64 * LINE_BYTES as usize { self.pending.len() } else { end };
        let complete: Vec<u8> = self.pending.drain(..end).collect();
        Ok((!piece.is_empty()).then(|| String::from_utf8_lossy(&complete).lines().map(str::to_owned).collect()))
    }

    fn unfinished_line(&self) -> Option<String> {
        (!self.pending.is_empty()).then(|| String::from_utf8_lossy(&self.pending).into_owned())
    }
}

pub(super) async fn print(client: &Client, args: &LogsArgs, as_json: bool) -> Result<(), Failure> {
    let cluster = client.cluster();
    let write = |instance: &str, file: &str, lines: Vec<String>| {
        lines.into_iter().try_for_each(|line| match as_json {
            true => output::line(json!({ "instance": instance, "stream": file, "line": line }).to_string()),
            false => output::line(format!("{instance} | {line}")),
        })
    };
    let mut readers = BTreeMap::<(String, &str, TaskId), Reader>::new();
    loop {
        let instances = client.instances(&args.name).await?;
        if instances.is_empty() || instances.len() > MAX_INSTANCES {
            let count = instances.len();
            return Err(Failure::new(format!(
                "{count} instances match; name 1 to {MAX_INSTANCES} of those in `mesos service ps`"
            )));
        }
        let tasks = Vec::from_iter(instances.into_iter().filter_map(|instance| Some((instance.name, instance.task?))));
        for ((instance, file, _), reader) in &mut readers {
            // An agent that is away is asked again in the next round.
            while let Ok(Some(lines)) = reader.read(cluster).await {
                write(instance, file, lines)?;
            }
        }
        readers.retain(|(_, _, task), _| tasks.iter().any(|(_, current)| current == task));
        for (instance, task) in &tasks {
            for file in ["stdout", "stderr"] {
                let key = (instance.clone(), file, task.clone());
                if readers.contains_key(&key) {
                    continue;
                }
                match Reader::open(cluster, task, file, args.lines).await {
                    Ok((reader, mut lines)) => {
                        lines.extend(reader.unfinished_line().filter(|_| !args.follow));
                        write(instance, file, lines)?;
                        readers.insert(key, reader);
                    }
                    Err(_) if args.follow => {}
                    Err(failure) => eprintln!("{instance}: cannot read {file}: {}", failure.why),
                }
            }
        }
        if !args.follow {
            return if readers.is_empty() {
                Err(Failure::new(format!("{} has no output to read", args.name)))
            } else {
                Ok(())
            };
        }
        cluster.node.sleep(secs(1)).await;
    }
}

/// The end of a failed task's stderr, or else of its stdout, as further lines of a message.
pub(super) async fn last_errors(client: &Client, task: &TaskId) -> String {
    for file in ["stderr", "stdout"] {
        let Ok((reader, mut lines)) = Reader::open(client.cluster(), task, file, 10).await else { continue };
        lines.extend(reader.unfinished_line());
        if !lines.is_empty() {
            return lines
                .iter()
                .fold(format!("\nThe end of {file} of the task {task}:"), |text, line| text + "\n  " + &printable(line));
        }
    }
    String::new()
}
