//! GPUs, with device nodes and a CDI file that the tests make. The nodes have no driver, so a permitted `open` fails with
//! "No such device or address", and a denied one with "Operation not permitted".

use mesos_conformance::docker::{Engine, isolate};

use super::*;

/// Prints the variable, and the GPUs that the task may open.
const PROBE: &str = "echo \"[$CUDA_VISIBLE_DEVICES]\" $(for gpu in a b c; do \
                     cat $DEVICES/gpu-$gpu 2>&1 | grep -q 'No such device' && echo $gpu; done; true)";

/// Makes three GPUs, and returns the agent's flags for them.
fn install(host: &Host) -> String {
    host.shell(
        "mkdir dev; mount -t tmpfs none dev; n=0; for gpu in a b c; do mknod -m 666 dev/gpu-$gpu c 240 $((n=n+1)); done",
    );
    let library = host.put("driver/libcuda.so.550.1", "driver").value;
    std::os::unix::fs::symlink(&library, host.testbed.path("driver/libcuda.so.1")).unwrap();
    let device = |gpu: &str| {
        let node = json!({ "path": format!("/dev/gpu-{gpu}"), "hostPath": host.testbed.path(&format!("dev/gpu-{gpu}")) });
        json!({ "name": format!("GPU-{gpu}"), "containerEdits": { "deviceNodes": [node] } })
    };
    let mount = json!({ "hostPath": library, "containerPath": "/usr/lib/libcuda.so.550.1", "options": ["ro", "bind"] });
    let common = json!({ "env": ["DRIVER=550"], "mounts": [mount] });
    let spec = json!({ "cdiVersion": "0.6.0", "kind": "nvidia.com/gpu", "devices": (["a", "b", "c"].map(device)), "containerEdits": common });
    host.put("cdi/nvidia.json", spec.to_string());
    format!("--isolation=gpu/nvidia --cdi_spec_dirs={}", host.testbed.path("cdi").display())
}

/// Unmounts the device nodes, so that the test directory can be removed.
pub(super) struct GpuHost(pub(super) Host, pub(super) String);

impl GpuHost {
    pub(super) fn new() -> Option<GpuHost> {
        isolate().then_some(())?;
        let host = Host::with_image()?;
        host.shell("mount --make-rslave /; mount --make-rshared /");
        let flags = install(&host);
        Some(GpuHost(host, flags))
    }
}

impl Drop for GpuHost {
    fn drop(&mut self) {
        let _ = std::process::Command::new("umount").arg("-l").arg(self.0.testbed.path("dev")).status();
    }
}

fn probe(host: &Host, gpus: u32, then: &str) -> TaskDraft {
    let devices = host.testbed.path("dev").display().to_string();
    let task = task(&format!("{PROBE}; {then}"), json!({})).env("DEVICES", devices);
    task.resources(Resources::none().gpus(gpus))
}

fn first_line(host: &Host, id: &str, file: &str) -> String {
    let read = || fs::read_to_string(host.sandbox(id).join(file)).unwrap_or_default();
    host.until("the task prints", || read().contains('\n'));
    read().lines().next().unwrap().to_owned()
}

fn hold(host: &Host, id: &str, gpus: u32) -> String {
    host.submit(id, probe(host, gpus, WAITS));
    host.reaches(id, TaskState::Running);
    first_line(host, id, "stdout")
}

#[test]
fn assignments_are_exclusive_across_a_restart() {
    let Some(GpuHost(host, flags)) = &GpuHost::new() else { return };
    let agent = host.agent(flags);
    assert_eq!(host.get("/state")["resources"]["gpus"], 3.0);
    assert_eq!([hold(host, "one", 1), hold(host, "two", 1)], ["[GPU-a] a", "[GPU-b] b"]);
    assert_eq!(host.output("none", probe(host, 0, "true")), "[]\n");
    host.finish("one");

    stop(agent, Signal::SIGKILL);
    let agent = host.agent(flags);
    assert_eq!(hold(host, "three", 2), "[GPU-a,GPU-c] a c");
    ["two", "three"].iter().for_each(|id| host.finish(id));
    host.assert_clean();

    stop(agent, Signal::SIGTERM);
    let refused = host.spawn(EXEC, &format!("{flags} --nvidia_gpu_devices=0,7")).wait(TIMEOUT);
    assert!(refused.stderr.contains("there is no GPU 7, only 0 (GPU-a)"), "{}", refused.stderr);
}

#[test]
fn a_pod_grows_and_shrinks_in_both_cgroup_versions() {
    for unified in [false, true] {
        let Some(GpuHost(host, flags)) = &GpuHost::new() else { return };
        // A device filter needs no controller, so this works on a machine with cgroup v1 too.
        host.shell("mkdir dev/unified; mount -t cgroup2 none dev/unified");
        let hierarchy = if unified { host.testbed.path("dev/unified") } else { HIERARCHY.into() };
        let _cgroups = CgroupRoot(host.testbed.path("dev/unified").join(host.testbed.tag()).display().to_string());
        let _agent = host.agent(&format!("{flags} --cgroups_hierarchy={}", hierarchy.display()));
        let member = |id: &'static str, gpus: u32| {
            groups::launch(host, "pod", [(id, probe(host, gpus, "until [ -e go ]; do sleep 0.1; done"))]);
            host.reaches(id, TaskState::Running);
            first_line(host, "pod", &format!("tasks/{id}/stdout"))
        };
        // The members share a cgroup, so only the variable tells them apart.
        assert_eq!([member("first", 1), member("second", 1)], ["[GPU-a] a", "[GPU-b] a b"]);
        fs::write(host.sandbox("pod").join("tasks/first/go"), "").unwrap();
        host.end("first");
        assert_eq!(hold(host, "outside", 2), "[GPU-a,GPU-c] a c");
        assert_eq!(member("third", 0), "[] b");
        host.finish("outside");
        ["second", "third"].iter().for_each(|id| host.kill(id));
        host.assert_clean();
    }
}

#[test]
fn images_and_docker_get_devices_and_the_driver() {
    let Some(GpuHost(host, flags)) = &GpuHost::new() else { return };
    let Some((engine, busybox)) = Engine::start(&host.testbed).zip(Image::busybox()) else { return };
    engine.load("box", &busybox);
    let _agent = host.agent(&format!("{flags} {}", engine.agent_flags().join(" ")));
    assert_eq!(hold(host, "first", 1), "[GPU-a] a");
    let script = format!("{PROBE}; echo $DRIVER /dev/gpu-* $(cat /usr/lib/libcuda.so.1); ! touch /usr/lib/libcuda.so.550.1");
    let docker = br#"{"type": "DOCKER", "docker": {"image": "box"}}"#;
    let docker = mesos_v1::json::decode::<mesos_v1::ContainerInfo>(docker).unwrap().try_into().unwrap();
    for (id, container) in [("image", container(json!({ "mesos": image() }))), ("docker", docker)] {
        let task =
            TaskInfo::command(&script).container(container).env("DEVICES", "/dev").resources(Resources::none().gpus(2));
        assert_eq!(host.output(id, task), "[GPU-b,GPU-c] b c\n550 /dev/gpu-b /dev/gpu-c driver\n");
    }
    host.finish("first");
}
