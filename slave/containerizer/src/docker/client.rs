//! Runs the `docker` client.

use std::{ffi::OsString, io, path::absolute, time::Duration};

use libprocess::os::process::Launch;
use mesos_os::subprocess;
use serde::{Deserialize, Serialize};

use super::DockerFlags;
use crate::{isolator::refuse, prepare::DEFAULT_PATH};

const CALL_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Client {
    /// An absolute path.
    pub(super) program: String,
    pub(super) host: String,
}

/// The engine's settings that matter for a new container.
#[derive(Debug, Default)]
pub(super) struct EngineSettings {
    pub(super) log_driver: String,
    pub(super) live_restore: bool,
}

/// The agent's `DOCKER_API_VERSION`, which lets a client talk to an engine that has dropped the client's own version.
pub(crate) fn api_version() -> Option<(String, String)> {
    let name = "DOCKER_API_VERSION";
    std::env::var(name).ok().map(|version| (name.to_owned(), version))
}

impl Client {
    pub(super) fn new(DockerFlags { docker, docker_socket, .. }: &DockerFlags) -> io::Result<Client> {
        let path = if docker.contains('/') { ".".into() } else { std::env::var_os("PATH").unwrap_or(DEFAULT_PATH.into()) };
        let Some(program) = std::env::split_paths(&path).map(|directory| directory.join(docker)).find(|path| path.is_file())
        else {
            return refuse(format!("cannot find the Docker client {docker:?}; install Docker, or set --docker"));
        };
        Ok(Client {
            program: absolute(program)?.display().to_string(),
            host: format!("unix://{}", absolute(docker_socket)?.display()),
        })
    }

    /// The client finds the logins and credential helpers of the agent's user.
    pub(super) fn command(&self, words: impl IntoIterator<Item = impl Into<OsString>>) -> Launch {
        let inherited =
            ["PATH", "HOME", "DOCKER_CONFIG"].into_iter().filter_map(|name| Some((name, std::env::var_os(name)?)));
        Launch::new(&self.program)
            .args(["--host", self.host.as_str()])
            .args(words)
            .envs(inherited)
            .envs(api_version())
            .dir("/")
    }

    /// They are read for each container, because the engine can restart with others.
    pub(super) async fn engine_settings(&self) -> io::Result<EngineSettings> {
        let output = self.call(self.command(["info", "--format={{.LoggingDriver}} {{.LiveRestoreEnabled}}"])).await?;
        let (log_driver, live_restore) = output.trim().split_once(' ').unwrap_or_default();
        Ok(EngineSettings { log_driver: log_driver.into(), live_restore: live_restore == "true" })
    }

    /// Returns the command's output. Needs a tokio runtime.
    pub(super) async fn run(&self, command: Launch, input: Vec<u8>, timeout: Duration) -> io::Result<String> {
        Ok(String::from_utf8_lossy(&self.run_for_bytes(command, input, timeout).await?).into_owned())
    }

    #[allow(clippy::disallowed_methods, reason = "real containers are never simulated")]
    async fn run_for_bytes(&self, command: Launch, input: Vec<u8>, timeout: Duration) -> io::Result<Vec<u8>> {
        match tokio::time::timeout(timeout, subprocess::run(command, input)).await {
            Ok(output) => output,
            Err(_) => refuse(format!("the Docker engine at {} did not answer within {timeout:?}", self.host)),
        }
    }

    pub(super) async fn call_for_bytes(&self, command: Launch) -> io::Result<Vec<u8>> {
        self.run_for_bytes(command, Vec::new(), CALL_TIMEOUT).await
    }

    pub(super) async fn call(&self, command: Launch) -> io::Result<String> {
        self.run(command, Vec::new(), CALL_TIMEOUT).await
    }

    pub(super) fn call_blocking(&self, words: &[&str], extra_time: Duration) -> io::Result<String> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        runtime.block_on(self.run(self.command(words), Vec::new(), CALL_TIMEOUT.saturating_add(extra_time)))
    }
}
