//! The Mesos containerizer on real cgroups and namespaces. Each test has its own cgroup root.

mod batch;
mod gpus;
mod groups;
mod launcher;
mod limits;
mod networks;
mod output;
mod security;
mod services;
mod usage;
mod volumes;

use std::path::Path;

use mesos_conformance::{image::Image, processes, skip};
use mesos_protocol::{container::ContainerInfo, status::Reason};
use serde_json::json;

use super::*;

const HIERARCHY: &str = "/sys/fs/cgroup";
const FULL: &str = "--isolation=cgroups/all,namespaces/pid,namespaces/ipc";
const EATS_MEMORY: &str = "dd if=/dev/zero of=/dev/null bs=500M count=1";

/// Removes a test's cgroups when it is dropped.
struct CgroupRoot(String);

impl CgroupRoot {
    fn directories(&self) -> Vec<PathBuf> {
        let mounts = subdirectories(HIERARCHY.as_ref()).into_iter().chain([HIERARCHY.into()]);
        mounts.map(|mount| mount.join(&self.0)).filter(|root| root.exists()).collect()
    }

    fn containers(&self) -> Vec<PathBuf> {
        self.directories().iter().flat_map(|root| subdirectories(root)).collect()
    }

    /// The first word of a control file of the only container, by the file's v1 and v2 names.
    fn read(&self, names: [&str; 2]) -> String {
        let mut files = self.containers().into_iter().flat_map(|cgroup| names.map(|name| cgroup.join(name)));
        files.find_map(|file| fs::read_to_string(file).ok()).unwrap().split_whitespace().next().unwrap().to_owned()
    }
}

impl Drop for CgroupRoot {
    fn drop(&mut self) {
        fn remove(cgroup: PathBuf) {
            subdirectories(&cgroup).into_iter().for_each(remove);
            let _ = fs::remove_dir(cgroup);
        }
        self.directories().into_iter().for_each(remove);
    }
}

fn subdirectories(path: &Path) -> Vec<PathBuf> {
    fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path()).filter(|path| path.is_dir()).collect()
}

/// A [`Site`] whose agent isolates.
struct Host {
    site: Site,
    cgroups: CgroupRoot,
}

impl std::ops::Deref for Host {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}

impl Host {
    fn new() -> Option<Host> {
        let site = skip::needs_root().then(|| Site::new(&[]))?;
        Some(Host { cgroups: CgroupRoot(site.testbed.tag().to_owned()), site })
    }

    /// With the image `box`.
    fn with_image() -> Option<Host> {
        let host = Host::new()?;
        Image::busybox()?.save(&host.testbed.path("images"), "box");
        Some(host)
    }

    fn agent(&self, flags: &str) -> Program {
        let images = Some(self.testbed.path("images")).filter(|path| path.exists());
        let images = images.map(|path| format!("--image_providers=docker --docker_registry={}", path.display()));
        self.site.agent(&format!("--cgroups_root={} {} {flags}", self.cgroups.0, images.unwrap_or_default()))
    }

    /// The output of a task that must succeed.
    fn output(&self, id: &str, task: TaskDraft) -> String {
        let status = self.run(id, task);
        let stderr = fs::read_to_string(self.sandbox(id).join("stderr"));
        assert_eq!(status.state, TaskState::Finished, "{id}: {:?}, {stderr:?}", status.message);
        self.file(id, "stdout")
    }

    fn status(&self) -> String {
        self.testbed.run(&["status", "--master", &self.master], TIMEOUT).stdout
    }

    fn refuses(&self, id: &str, task: TaskDraft, cause: &str) {
        assert_failed(&self.run(id, task), Reason::ContainerLaunchFailed, cause);
    }

    fn assert_clean(&self) {
        self.until("no cgroup is left", || self.cgroups.containers().is_empty());
        self.until("no mount is left", || processes::mounts(&self.testbed.path("work")).is_empty());
        let is_daemon = |command: &str| command.contains("--ip=") || command.starts_with("mesos-starter");
        self.until("no process is left", || self.testbed.processes().iter().all(|process| is_daemon(&process.command)));
    }
}

fn assert_failed(status: &TaskStatus, reason: Reason, cause: &str) {
    assert_eq!((status.state, status.reason), (TaskState::Failed, Some(reason)), "{status:?}");
    assert!(status.message.as_ref().unwrap().contains(cause), "{status:?}");
}

/// Takes the JSON of the v1 API.
fn container(mut json: Value) -> ContainerInfo {
    json["type"] = "MESOS".into();
    mesos_v1::json::decode::<mesos_v1::ContainerInfo>(json.to_string().as_bytes()).unwrap().try_into().unwrap()
}

fn task(command: &str, settings: Value) -> TaskDraft {
    TaskInfo::command(format!("set -e; {command}")).container(container(settings))
}

fn image() -> Value {
    json!({ "image": { "type": "DOCKER", "docker": { "name": "box" } } })
}

#[test]
fn containers_survive_a_restart_and_leave_nothing() {
    let Some(host) = Host::with_image() else { return };
    let flags = format!("{FULL} --launcher=linux --cgroups_limit_swap");
    let agent = host.agent(&flags);
    let hungry = format!("until [ -e go ]; do sleep 0.1; done; {EATS_MEMORY}");
    for (id, command) in [("steady", WAITS), ("hungry", &hungry), ("orphan", WAITS)] {
        host.submit(id, task(&format!("setsid sleep 1000 & {command}"), json!({ "mesos": image() })));
    }
    ["steady", "hungry", "orphan"].iter().for_each(|id| host.reaches(id, TaskState::Running));
    let pid = host.updates("orphan").pop().unwrap().container_status.unwrap().executor_pid.unwrap();
    stop(agent, Signal::SIGKILL);

    let cgroups = host.cgroups.containers().len();
    host.go("hungry");
    host.until("the supervisor removes its cgroups", || host.cgroups.containers().len() == cgroups / 3 * 2);
    let supervisor = libprocess::os::process::look_up(pid as i32).unwrap().unwrap().parent;
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(supervisor), Signal::SIGKILL).unwrap();

    // Cleaning up must not depend on the isolators of the new agent.
    let _agent = host.site.agent("");
    assert_failed(&host.end("hungry"), Reason::ContainerLimitationMemory, "Maximum Used: 64MB");
    assert_ne!(host.end("orphan").state, TaskState::Finished);
    host.finish("steady");
    host.assert_clean();
    host.until("the root file systems are deleted", || subdirectories(&host.testbed.path("work/provisioner")).is_empty());
}

#[test]
fn missing_features_are_named() {
    let Some(host) = Host::new() else { return };
    let agent = host.agent("--isolation=posix/cpu,posix/mem");
    assert!(agent.stderr().contains("limits are not enforced"), "{}", agent.stderr());
    host.until("the status says so", || host.status().contains("not enforced on host-1: its --isolation lacks cgroups/mem"));
    for (id, settings, cause) in [
        ("cni", json!({ "network_infos": [{ "name": "overlay" }] }), "there is no network \"overlay\""),
        ("hostname", json!({ "hostname": "inside" }), "a hostname; add filesystem/linux"),
        (
            "ports",
            json!({ "network_infos": [{ "port_mappings": [{ "host_port": 31000, "container_port": 80 }] }] }),
            "port_mappings",
        ),
        ("address", json!({ "network_infos": [{ "ip_addresses": [{ "ip_address": "192.0.2.1" }] }] }), "ip_addresses"),
        ("image", json!({ "mesos": image() }), "--image_providers=docker"),
        ("rlimit", json!({ "rlimit_info": { "rlimits": [{ "type": "RLMT_CORE" }] } }), "add posix/rlimits"),
        ("seccomp", json!({ "linux_info": { "seccomp": { "profile_name": "p" } } }), "add linux/seccomp"),
        ("volume", json!({ "volumes": [{ "mode": "RO", "container_path": "v", "host_path": "/usr" }] }), "filesystem/linux"),
    ] {
        host.refuses(id, task("true", settings), cause);
    }
    let csi =
        mesos_v1::json::decode::<mesos_v1::Volume>(br#"{"mode":"RW","container_path":"v","source":{"type":"CSI_VOLUME"}}"#);
    let error = mesos_protocol::container::Volume::try_from(csi.unwrap()).unwrap_err().to_string();
    assert!(error.contains("CSI_VOLUME, which is not supported"), "{error}");
}
