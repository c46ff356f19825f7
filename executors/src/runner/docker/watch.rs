//! Follows a running container until it exits, also across a restart of the engine or the loss of the attached client.

use std::{io, os::unix::process::ExitStatusExt, path::Path, process::ExitStatus, time::Duration};

use libprocess::{
    os::{
        blocking,
        process::{Child, Output, Signal},
    },
    time::{mins, secs},
};
use mesos_download::docker::Missing;
use serde_json::Value;

use super::{DockerRunner, ENGINE_TIMEOUT, before, is_alive, missed};
use crate::supervisor;

/// How long an engine with live restore may stay away after the container has exited, or while its process is invisible.
const RESTART_TIMEOUT: Duration = mins(10);

/// How long before the exit of a client the engine may have logged a line that the client has missed.
const CLIENT_DELAY: Duration = mins(1);

const RETRY_INTERVAL: Duration = secs(1);

/// The client exits with one of these when it loses the engine, and otherwise with the container's exit code.
const CLIENT_FAILURES: [i32; 2] = [1, 125];

impl DockerRunner {
    /// `client` is the `docker start --attach` that has started the container.
    pub(super) async fn wait(&self, client: Child, sandbox: &Path) -> io::Result<ExitStatus> {
        let mut attached_until_exit = self.client_exit(client).await?.code().filter(|code| !CLIENT_FAILURES.contains(code));
        // The engine stamps a line when it reads it, so the lines that wait in the container's pipes while the engine is down
        // count as later than this.
        let mut detached_at = self.node.clock().since_epoch();
        loop {
            let Some(container) = self.inspect_when_reachable().await? else {
                return Ok(ExitStatus::from_raw(Signal::SIGKILL as i32));
            };
            let has_exited = container["State"]["Running"] == false;
            let has_lost_engine = std::mem::take(&mut self.state.lock().has_lost_engine);
            if has_log(&container)
                && (has_lost_engine || !has_exited)
                && let Err(error) = self.copy_missed_lines(detached_at, sandbox).await
            {
                tracing::warn!(%error, "cannot compare the container's output with the engine's log");
            }
            let since = time_option("since", detached_at);
            if has_exited {
                let code = i32::from(container["State"]["ExitCode"].as_i64().unwrap_or(-1) as u8);
                if attached_until_exit != Some(code) && has_log(&container) {
                    self.client_exit(self.attach(&["logs", &since]).await?).await?;
                }
                self.state.lock().out_of_memory |= container["State"]["OOMKilled"] == true;
                return Ok(ExitStatus::from_raw(code << 8));
            }
            // Attaching again would skip what the container has printed in the meantime.
            let client = match has_log(&container) {
                true => self.attach(&["logs", "--follow", &since]).await?,
                false => self.attach(&["attach", "--no-stdin"]).await?,
            };
            self.client_exit(client).await?;
            detached_at = self.node.clock().since_epoch();
            attached_until_exit = None;
            self.node.sleep(RETRY_INTERVAL).await;
        }
    }

    /// An engine that stops can log a line, and exit before it has sent that to its clients.
    async fn copy_missed_lines(&self, detached_at: Duration, sandbox: &Path) -> io::Result<()> {
        let since = time_option("since", detached_at.saturating_sub(CLIENT_DELAY));
        let client = self.client(&["logs", &since, &time_option("until", detached_at)]).dies_with_parent(Signal::SIGKILL);
        let directory = sandbox.to_owned();
        let started = blocking::run(move || {
            let (stdout, stderr) = (tempfile::tempfile_in(&directory)?, tempfile::tempfile_in(&directory)?);
            let client = client.stdout(Output::Descriptor(stdout.try_clone()?.into()));
            let client = client.stderr(Output::Descriptor(stderr.try_clone()?.into())).spawn()?;
            Ok((client, stdout, stderr))
        });
        let (client, stdout, stderr) = started.await?;
        if !self.client_exit(client).await?.success() {
            return Err(io::Error::other("`docker logs` has failed"));
        }
        let sandbox = sandbox.to_owned();
        let copied = blocking::run(move || {
            supervisor::flush_output()?;
            missed::copy(stdout, &sandbox.join("stdout"), io::stdout())?;
            missed::copy(stderr, &sandbox.join("stderr"), io::stderr())
        });
        copied.await
    }

    async fn client_exit(&self, client: Child) -> io::Result<ExitStatus> {
        let missed_exit = async {
            while self.process().is_none_or(is_alive) {
                self.node.sleep(secs(5)).await;
            }
            self.node.sleep(ENGINE_TIMEOUT).await;
        };
        before(missed_exit, client.wait()).await.ok_or_else(|| io::Error::other("it missed the exit"))?
    }

    /// Waits for an engine that restarts. Returns `None` if the task has been killed in the meantime.
    async fn inspect_when_reachable(&self) -> io::Result<Option<Value>> {
        let clock = self.node.clock();
        let mut deadline = None;
        loop {
            let inspected = self.inspect().await;
            self.state.lock().is_engine_down = inspected.is_err();
            self.state.lock().has_lost_engine |= inspected.is_err();
            let error = match inspected {
                Ok(container) => return Ok(Some(container)),
                Err(error) if Missing::of(&error) == Some(Missing::Container) => return Err(error),
                Err(error) => error,
            };
            let process = self.process();
            if !process.is_some_and(is_alive) {
                if process.is_some() && self.state.lock().is_killed {
                    return Ok(None);
                }
                // Without live restore, the engine has stopped the container, and its exit code is not the task's result.
                if !self.live_restore || clock.now() > *deadline.get_or_insert(clock.now() + RESTART_TIMEOUT) {
                    return Err(error);
                }
            }
            self.node.sleep(RETRY_INTERVAL).await;
        }
    }
}

/// An option of `docker logs`. `time` is since the Unix epoch.
fn time_option(name: &str, time: Duration) -> String {
    format!("--{name}={}.{:09}", time.as_secs(), time.subsec_nanos())
}

/// Whether `docker logs` can read the container's output.
fn has_log(container: &Value) -> bool {
    let log = &container["HostConfig"]["LogConfig"];
    match log["Type"].as_str() {
        Some("json-file" | "local" | "journald") => true,
        Some("none") | None => false,
        Some(_) => log["Config"]["cache-disabled"] != "true",
    }
}
