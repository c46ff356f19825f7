//! The launcher's own interface: updates, usage, sessions and standalone containers.

use blocking::wait;
use mesos_containerizer::{
    ContainerConfig, ContainerError, ContainerFlags, ContainerIo, ContainerLaunch, ContainerOutput, ContainerSpec,
    ExecutorProgram, Launcher, ProcessLauncher, Run, Sandbox,
};
use mesos_protocol::{
    container::Volume,
    ids::ContainerId,
    resources::{DiskInfo, Reservation, Resource, Resources},
    task::CommandInfo,
};

use super::*;

struct Machine {
    launcher: ProcessLauncher,
    work: PathBuf,
    testbed: Testbed,
    cgroups: CgroupRoot,
}

fn id(text: &str) -> ContainerId {
    text.parse().unwrap()
}

fn open(testbed: &Testbed, flags: &[&str]) -> ProcessLauncher {
    let flags = ContainerFlags::from_arguments(&[flags, &["--cgroups_root", testbed.tag()]].concat()).unwrap();
    let launcher = ProcessLauncher::recoverable_with(testbed.mesos(), None, flags).unwrap();
    // The previous launcher unlocks the directory on its own thread.
    assert!(testbed.eventually(TIMEOUT, || wait(launcher.machine(testbed.path("work"))).is_ok()));
    wait(launcher.recover(testbed.path("work"), Default::default(), true)).unwrap();
    launcher
}

fn read_all(streams: &dyn ContainerIo) -> String {
    let chunks = std::iter::from_fn(|| wait(streams.read()));
    String::from_utf8(chunks.flat_map(|(ContainerOutput::Stdout(data) | ContainerOutput::Stderr(data))| data).collect())
        .unwrap()
}

impl Machine {
    fn new(flags: &[&str]) -> Option<Machine> {
        let testbed = skip::needs_root().then(Testbed::default)?;
        fs::set_permissions(testbed.path(""), fs::Permissions::from_mode(0o755)).unwrap();
        Some(Machine {
            launcher: open(&testbed, flags),
            work: testbed.path("work"),
            cgroups: CgroupRoot(testbed.tag().into()),
            testbed,
        })
    }

    /// Starts the container `top`.
    fn executor(&self, resources: Resources) -> (Sandbox, Box<dyn Run>) {
        let (agent_id, framework_id, executor_id) = ("a".parse().unwrap(), "f".parse().unwrap(), "e".parse().unwrap());
        let sandbox = Sandbox { work_dir: self.work.clone(), agent_id, framework_id, executor_id, container_id: id("top") };
        let Sandbox { agent_id, framework_id, executor_id, container_id, .. } = sandbox.clone();
        let config = ContainerConfig {
            framework_id,
            executor_id,
            container_id,
            agent_id,
            agent: "127.0.0.1:0".parse().unwrap(),
            sandbox: sandbox.clone(),
            user: Some("nobody".into()),
            environment: Vec::new(),
            credential: Default::default(),
        };
        let mut spec = ContainerSpec::default();
        (spec.executor, spec.resources) = (ExecutorProgram::Custom(CommandInfo::program("sleep", ["1000"])), resources);
        (sandbox, wait(self.launcher.launch_with(config, spec)).unwrap())
    }

    fn session(&self, command: &str) -> Arc<dyn ContainerIo> {
        let mut launch = ContainerLaunch::new(id("top.debug"), CommandInfo::shell(command));
        launch.session = true;
        wait(self.launcher.launch_container(&self.work, launch)).unwrap();
        wait(self.launcher.attach(&self.work, &id("top.debug"))).unwrap()
    }

    /// Waits for a container and removes it.
    fn reap(&self, name: &str) -> Option<i32> {
        let termination = wait(self.launcher.wait_container(&self.work, &id(name))).unwrap();
        wait(self.launcher.remove_container(&self.work, &id(name))).unwrap();
        termination.status
    }

    fn shell(&self, script: &str) -> String {
        let streams = self.session("sh");
        wait(streams.write(script.into())).unwrap();
        streams.close_input();
        let output = read_all(&*streams);
        assert_eq!(self.reap("top.debug"), Some(0), "{output}");
        output
    }

    fn volume(&self, name: &str) -> Resource {
        fs::create_dir_all(self.work.join("volumes/roles/a b").join(name)).unwrap();
        let reserved = Resource::disk_space(MiB(1)).push_reservation(Reservation::dynamic("a/b".parse().unwrap())).unwrap();
        reserved.with_disk(DiskInfo::persistent(name, None, Volume::at(name))).unwrap()
    }
}

#[test]
fn updates_change_volumes_and_limits() {
    for isolation in ["--isolation=disk/du", &format!("{FULL},disk/du")] {
        let flags = [isolation, "--enforce_container_disk_quota", "--container_disk_watch_interval=100ms"];
        let Some(machine) = Machine::new(&flags) else { return };
        let resources = |mem, volume| Resources::none().cpus(1).mem(MiB(mem)).with(machine.volume(volume));
        let (sandbox, mut run) = machine.executor(resources(64, "one"));
        assert_eq!(machine.shell("id -un >one/file; cat one/file"), "nobody\n");
        for mem in [128, 48] {
            wait(machine.launcher.update(&sandbox, resources(mem, "two"), Default::default())).unwrap();
        }
        assert_eq!(machine.shell("touch two/file; ls */file"), "two/file\n");
        assert!(["one", "two"].iter().all(|name| machine.work.join(format!("volumes/roles/a b/{name}/file")).exists()));
        if isolation.contains("cgroups") {
            assert_eq!(machine.cgroups.read(["memory.limit_in_bytes", "memory.max"]), (128 << 20).to_string());
        }
        fs::write(machine.work.join("volumes/roles/a b/two/file"), vec![1; 2 << 20]).unwrap();
        wait(run.ended());
        assert!(machine.launcher.limitation(&sandbox).unwrap().message.contains("in the volume two"));
        assert!(machine.cgroups.containers().is_empty());
    }
}

#[test]
fn sessions_count_as_usage_and_leave_no_process() {
    for flags in [&[][..], &[FULL, "--cgroups_enable_cfs"]] {
        let Some(machine) = Machine::new(flags) else { return };
        let (_, mut run) = machine.executor(Resources::none().cpus(0.1).mem(MiB(64)));
        let usage = || wait(machine.launcher.usage(&machine.work, &id("top"))).unwrap();
        machine.shell("setsid sleep 1000 &");
        machine.session("setsid sleep 1000 & while :; do :; done");
        let is_throttled = || flags.is_empty() || usage().cpus_nr_throttled > Some(0);
        let is_busy = || usage().processes == 5 && usage().cpus_user_time_secs > 0.0 && is_throttled();
        assert!(machine.testbed.eventually(TIMEOUT, is_busy), "{:?}", usage());
        assert_eq!((usage().cpus_limit, usage().mem_limit_bytes), (Some(0.1), Some(64 << 20)));
        wait(machine.launcher.signal_container(&machine.work, &id("top.debug"), 9)).unwrap();
        assert_eq!(machine.reap("top.debug"), Some(9));
        assert!(machine.testbed.eventually(TIMEOUT, || usage().processes == 2), "{:?}", usage());

        let streams = machine.session("sleep 1000");
        run.destroy();
        wait(run.ended());
        read_all(&*streams);
        assert!(machine.launcher.containers(&machine.work).is_empty() && machine.cgroups.containers().is_empty());
    }
}

#[test]
fn standalone_terminal_survives_the_launcher() {
    let Some(mut machine) = Machine::new(&[FULL]) else { return };
    let mut launch = ContainerLaunch::new(id("top"), CommandInfo::shell("read code; stty size </dev/tty; exit $code"));
    launch.container = Some(container(json!({ "tty_info": {} })));
    let start = |launch| wait(machine.launcher.launch_container(&machine.work, launch));
    start(launch.clone()).unwrap();
    assert_eq!(start(launch), Err(ContainerError::AlreadyLaunched(id("top"))));
    let sleeper = |name| ContainerLaunch::new(id(name), CommandInfo::program("sleep", ["1000"]));
    assert_eq!(start(sleeper("none.child")), Err(ContainerError::NotFound(id("none"))));
    start(sleeper("top.child")).unwrap();
    let mut gpu = sleeper("gpu");
    gpu.resources = Resources::none().gpus(1);
    assert!(start(gpu).unwrap_err().to_string().contains("add gpu/nvidia"));

    drop(machine.launcher);
    machine.launcher = open(&machine.testbed, &[FULL]);
    assert!(wait(machine.launcher.remove_container(&machine.work, &id("top"))).is_err());
    wait(machine.launcher.signal_container(&machine.work, &id("top.child"), 15)).unwrap();
    assert_eq!(machine.reap("top.child"), Some(15));
    let terminal = wait(machine.launcher.attach(&machine.work, &id("top"))).unwrap();
    terminal.resize(30, 100).unwrap();
    wait(terminal.write(b"3\n".into())).unwrap();
    assert_eq!(read_all(&*terminal), "3\r\n30 100\r\n");
    assert_eq!(machine.reap("top"), Some(3 << 8));
    assert!(!machine.work.join("containers/top").exists() && machine.cgroups.containers().is_empty());
}
