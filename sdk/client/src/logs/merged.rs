//! Merges the output of several instances line by line, and follows them through restarts.

use std::{collections::BTreeMap, net::SocketAddr};

use libprocess::time::secs;
use serde_json::json;

use super::{OutputFlags, find, locate};
use crate::{
    failure::Failure,
    output::{self, Stream},
    remote::Remote,
    tail,
};

const MAX_INSTANCES: usize = 100;
const DEFAULT_LINES: u64 = 100;
/// A longer line is printed in parts.
const MAX_LINE_BYTES: usize = 64 << 10;

/// A position in a task's stdout or stderr.
struct Reader {
    agent: SocketAddr,
    path: String,
    offset: u64,
    /// The start of a line whose end has not been written.
    pending: Vec<u8>,
}

impl Reader {
    /// Starts before the last `lines`.
    async fn open(cluster: &Remote, task: &str, file: &str, lines: u64) -> Result<Reader, Failure> {
        let (agent, path) = locate(cluster, &find(cluster, task, None).await?, file).await?;
        let offset = mesos_framework::sandbox::File { node: &cluster.node, agent, path: &path }
            .start_of_last_lines(lines)
            .await
            .map_err(|error| error.to_string())?;
        Ok(Reader { agent, path, offset, pending: Vec::new() })
    }

    /// Stops at the file's present size, so that a busy task does not hold up the others.
    async fn copy(&mut self, cluster: &Remote, write: impl Fn(Vec<String>) -> Result<(), Failure>) -> Result<(), Failure> {
        let size = mesos_framework::sandbox::File { node: &cluster.node, agent: self.agent, path: &self.path }.size().await;
        if size.as_ref().is_ok_and(|size| *size < self.offset) {
            // The task has truncated the file.
            self.offset = 0;
        }
        // An agent that is away is asked again in the next round.
        while size.as_ref().is_ok_and(|size| self.offset < *size)
            && let Ok(Some(lines)) = self.read(cluster).await
        {
            write(lines)?;
        }
        Ok(())
    }

    /// The complete lines of the next piece, or `None` at the end of the file.
    async fn read(&mut self, cluster: &Remote) -> Result<Option<Vec<String>>, Failure> {
        let response = cluster.get(self.agent, &tail::piece(&self.path, self.offset)).await?;
        self.offset = tail::File::start_of(&response, self.offset) + response.body.len() as u64;
        let piece = response.body;
        self.pending.extend(&piece);
        let end = self.pending.iter().rposition(|byte| *byte == b'\n').map_or(0, |position| position + 1);
        let end = if self.pending.len() - end > MAX_LINE_BYTES { self.pending.len() } else { end };
        let complete: Vec<u8> = self.pending.drain(..end).collect();
        Ok((!piece.is_empty()).then(|| String::from_utf8_lossy(&complete).lines().map(str::to_owned).collect()))
    }

    fn unfinished_line(&self) -> Option<String> {
        (!self.pending.is_empty()).then(|| String::from_utf8_lossy(&self.pending).into_owned())
    }
}

/// `current` lists the name and the task of each instance.
pub async fn print(
    cluster: &Remote,
    flags: OutputFlags,
    as_json: bool,
    current: impl AsyncFn() -> Result<Vec<(String, String)>, Failure>,
) -> Result<(), Failure> {
    let write = |instance: &str, file: &str, lines: Vec<String>| -> Result<(), Failure> {
        for line in lines {
            if as_json {
                output::line(json!({ "instance": instance, "stream": file, "line": line }).to_string())?;
            } else if file == Stream::Err.file() {
                flags.destination(Stream::Err).write(format!("{instance} | {line}\n").as_bytes())?;
            } else {
                output::line(format!("{instance} | {line}"))?;
            }
        }
        Ok(())
    };
    let mut readers = BTreeMap::<(String, &str, String), Reader>::new();
    loop {
        let tasks = current().await?;
        if tasks.len() > MAX_INSTANCES {
            return Err(Failure::new(format!("{} instances match; name at most {MAX_INSTANCES}", tasks.len())));
        }
        for ((instance, file, _), reader) in &mut readers {
            reader.copy(cluster, |lines| write(instance, file, lines)).await?;
        }
        readers.retain(|(_, _, task), _| tasks.iter().any(|(_, current)| current == task));
        for (instance, task) in &tasks {
            for file in flags.streams().iter().map(|stream| stream.file()) {
                let key = (instance.clone(), file, task.clone());
                // The name of a task's instance may change when the task ends.
                if readers.keys().any(|(_, open_file, open_task)| (*open_file, open_task) == (file, task)) {
                    continue;
                }
                match Reader::open(cluster, task, file, flags.lines.unwrap_or(DEFAULT_LINES)).await {
                    Ok(mut reader) => {
                        reader.copy(cluster, |lines| write(instance, file, lines)).await?;
                        if !flags.follow {
                            write(instance, file, Vec::from_iter(reader.unfinished_line()))?;
                        }
                        readers.insert(key, reader);
                    }
                    Err(_) if flags.follow => {}
                    Err(failure) => eprintln!("{instance}: cannot read {file}: {}", failure.why),
                }
            }
        }
        if !flags.follow {
            return if readers.is_empty() { Err(Failure::new("no instance has output to read")) } else { Ok(()) };
        }
        cluster.node.sleep(secs(1)).await;
    }
}
