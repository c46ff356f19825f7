//! A created Docker container: how it is started, entered, measured, resized and removed.

use std::{fs, io, path::PathBuf, sync::Arc, time::Duration};

use libprocess::os::process::{Launch, look_up};
use mesos_download::docker::Missing;
use mesos_protocol::{task::CommandInfo, units::display_duration};
use serde::{Deserialize, Serialize};

use super::{
    client::{Client, api_version},
    options, volumes,
};
use crate::{
    cgroup::Cgroup,
    control::Usage,
    flags::ContainerFlags,
    handover::Program,
    isolator::{self, Container, refuse},
    launcher::Credential,
    monitor::Monitor,
    plan::{Allocation, Layout},
};

/// A slow engine must not hold up the statistics of other containers.
const USAGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Part of the container record, so it stays valid if the agent restarts with other flags.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DockerContainer {
    pub(super) client: Client,
    pub(super) name: String,
    pub(super) directory: PathBuf,
    pub(super) stop_timeout: Duration,
    /// The command executor runs it, and its resources never change.
    pub(super) is_task: bool,
    /// The engine keeps its containers running while it restarts. Only the launch needs this.
    #[serde(skip)]
    pub(super) live_restore: bool,
}

impl DockerContainer {
    /// The program that starts the container and lives as long as it does.
    pub(crate) fn starter(
        &self,
        flags: &ContainerFlags,
        mut environment: Vec<(String, String)>,
        credential: Credential,
    ) -> Program {
        if !self.is_task {
            return self.program(vec!["start".into(), "--attach".into(), self.name.clone()]);
        }
        environment.extend([
            ("MESOS_DOCKER_CLIENT".into(), self.client.program.clone()),
            ("MESOS_DOCKER_HOST".into(), self.client.host.clone()),
            ("MESOS_DOCKER_STOP_TIMEOUT".into(), display_duration(self.stop_timeout)),
            ("MESOS_DOCKER_LIVE_RESTORE".into(), self.live_restore.to_string()),
            ("MESOS_CGROUPS_HIERARCHY".into(), flags.cgroups_hierarchy.display().to_string()),
            ("MESOS_CONTAINER_NAME".into(), self.name.clone()),
        ]);
        environment.extend(api_version());
        Program::BuiltIn { environment, credential }
    }

    /// The program that runs a session's command in the container.
    pub(crate) fn session(&self, command: &CommandInfo, session: &Layout, parent: &Layout) -> io::Result<Program> {
        let Some(value) = command.value.clone() else { return refuse("the command has no value") };
        let mut words = vec!["exec".to_owned(), "--interactive".into()];
        words.extend(session.tty.map(|_| "--tty".to_owned()));
        let user = session.user.as_ref().filter(|_| session.is_unprivileged() || parent.is_unprivileged());
        words.extend(user.map(options::user));
        words.extend(options::variables(command)?.iter().map(|(name, value)| format!("--env={name}={value}")));
        words.push(self.name.clone());
        match command.shell {
            true => words.extend(["sh".into(), "-c".into(), value]),
            false => words.extend([value].into_iter().chain(command.arguments.iter().skip(1).cloned())),
        }
        Ok(self.program(words))
    }

    fn program(&self, words: Vec<String>) -> Program {
        let arguments = [vec!["docker".into(), "--host".into(), self.client.host.clone()], words].concat();
        Program::Exec { path: self.client.program.clone(), arguments, graceful: false }
    }

    /// Removes the container unless that has been done. Blocks.
    pub(crate) fn destroy(&self) -> io::Result<()> {
        if self.directory.exists() { self.remove() } else { Ok(()) }
    }

    pub(super) fn remove(&self) -> io::Result<()> {
        if !self.stop_timeout.is_zero() {
            // The removal reports any error that matters.
            let seconds = self.stop_timeout.as_secs().max(1).to_string();
            let _ = self.client.call_blocking(&["stop", "-t", &seconds, &self.name], self.stop_timeout);
        }
        let removed = self.client.call_blocking(&["rm", "--force", "--volumes", &self.name], Duration::ZERO);
        volumes::release(&self.directory)?;
        match removed {
            Err(error) if Missing::of(&error) != Some(Missing::Container) => {
                refuse(format!("cannot remove the Docker container {}: {error}", self.name))
            }
            _ => mesos_os::paths::remove(&self.directory),
        }
    }

    pub(super) fn inspect(&self, format: &str) -> Launch {
        self.client.command(["container", "inspect", "--format", format, self.name.as_str()])
    }
}

/// Measures the cgroup that the engine has made. Must run on the reactor.
pub(crate) async fn usage(monitor: &Arc<Monitor>, allocation: Arc<Allocation>, mut usage: Usage) -> io::Result<Usage> {
    let mut found = String::new();
    if let Some(docker) = monitor.docker().filter(|_| monitor.docker_process.get().is_none()) {
        found = docker.client.run(docker.inspect("{{.Id}} {{.State.Pid}}"), Vec::new(), USAGE_TIMEOUT).await?;
    }
    let measure = move |monitor: &Monitor| {
        let (work_dir, flags) = (&monitor.work_dir.path, &monitor.work_dir.shared.flags);
        if let Some((id, pid)) = found.trim().split_once(' ')
            && let Ok(cgroups) = fs::read_to_string(format!("/proc/{pid}/cgroup"))
            && let Some(path) = cgroups.lines().filter_map(|line| line.splitn(3, ':').nth(2)).find(|path| path.contains(id))
            && let Some(process) = look_up(pid.parse().unwrap_or_default())?
        {
            monitor.docker_process.get_or_init(|| Box::new((process.id, Cgroup::foreign(&flags.cgroups_hierarchy, path))));
        }
        let (process, cgroup) = monitor.docker_process.get().map(|found| (**found).clone()).unzip();
        let layout = &Layout { cgroup, ..Layout::default() };
        let allocation = &options::inner_allocation(&allocation, monitor.docker().is_some_and(|docker| docker.is_task));
        let container = Container { flags, work_dir, layout, allocation, processes: process.as_slice() };
        isolator::MEASURING.iter().for_each(|isolator| isolator.usage(&container, &mut usage));
        Ok(usage)
    };
    monitor.offload(measure).await
}

/// Applies the resources of a custom executor. Must run on the reactor.
pub(crate) async fn update(monitor: &Monitor, wanted: &Allocation) -> io::Result<()> {
    let Some((docker, layout)) = monitor.docker().filter(|docker| !docker.is_task).zip(monitor.layout.get()) else {
        return Ok(());
    };
    if !layout.allocation.resources.contains(&wanted.resources.persistent_volumes()) {
        return refuse("cannot add a persistent volume to a running Docker container; give it to the executor");
    }
    let resize = async {
        let memory = docker.client.call(docker.inspect("{{json .HostConfig.Memory}}")).await?;
        let limits = options::limits(&monitor.work_dir.shared.flags, wanted, Some(serde_json::from_str(&memory)?));
        docker.client.call(docker.client.command(["update"]).args(limits).arg(&docker.name)).await
    };
    resize.await.map(drop).map_err(mesos_os::context("cannot resize the Docker container"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_a_stored_layout() {
        let layout: Layout = serde_json::from_str(include_str!("../../fixtures/docker-layout-v3.json")).unwrap();
        let container = layout.docker.unwrap();
        assert!(layout.is_docker_client && container.is_task);
        assert_eq!((container.name.as_str(), container.stop_timeout.as_secs()), ("mesos-c1", 10));
    }
}
