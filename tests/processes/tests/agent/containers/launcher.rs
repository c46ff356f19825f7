//! The launcher's own interface: updates, usage, sessions and standalone containers.

use blocking::wait;
use libprocess::{Node, Pid, Reply, wire::Answer};
use mesos_containerizer::{
    ContainerConfig, ContainerError, ContainerFlags, ContainerIo, ContainerLaunch, ContainerOutput, ContainerSpec, Ended,
    ExecutorProgram, Launcher, Order, ProcessLauncher, Sandbox,
    actors::{self, Command as Request},
    host::Host,
};
use mesos_protocol::{
    container::Volume,
    ids::ContainerId,
    resources::{DiskInfo, Reservation, Resource, Resources},
    task::CommandInfo,
};

use super::*;

struct Machine {
    agent: Containerizer,
    work: PathBuf,
    testbed: Testbed,
    cgroups: CgroupRoot,
}

fn id(text: &str) -> ContainerId {
    text.parse().unwrap()
}

/// The part of an agent that runs containers.
struct Containerizer {
    launcher: Arc<ProcessLauncher>,
    host: Host,
    node: Node,
    actor: Pid<Request>,
}

impl Containerizer {
    fn open(testbed: &Testbed, flags: &[&str]) -> Containerizer {
        let flags = ContainerFlags::from_arguments(&[flags, &["--cgroups_root", testbed.tag()]].concat()).unwrap();
        let launcher = Arc::new(ProcessLauncher::recoverable(testbed.mesos(), None, flags).unwrap());
        let open = || wait(launcher.clone().open(testbed.path("work")));
        // The previous launcher unlocks the directory on its own thread.
        assert!(testbed.eventually(TIMEOUT, || open().is_ok()));
        let host = open().unwrap();
        let node = wait(Node::builder().minimal().start()).unwrap();
        let actor = wait(actors::start(node.supervisor("containers"), "", &host.actors)).unwrap();
        wait(host.actors.recover(Default::default(), true)).unwrap();
        Containerizer { launcher, host, node, actor }
    }
}

impl Drop for Containerizer {
    fn drop(&mut self) {
        self.launcher.end();
        wait(self.node.shut_down(TIMEOUT));
    }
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
            agent: Containerizer::open(&testbed, flags),
            work: testbed.path("work"),
            cgroups: CgroupRoot(testbed.tag().into()),
            testbed,
        })
    }

    /// Starts the container `top`, and returns its end.
    fn executor(&self, resources: Resources) -> Answer<Ended> {
        let (agent_id, framework_id, executor_id) = ("a".parse().unwrap(), "f".parse().unwrap(), "e".parse().unwrap());
        let sandbox = Sandbox { work_dir: self.work.clone(), agent_id, framework_id, executor_id, container_id: id("top") };
        let Sandbox { agent_id, framework_id, executor_id, container_id, .. } = sandbox.clone();
        let config = ContainerConfig {
            framework_id,
            executor_id,
            container_id,
            agent_id,
            agent: "127.0.0.1:0".parse().unwrap(),
            sandbox,
            user: Some("nobody".into()),
            environment: Vec::new(),
            credential: Default::default(),
        };
        let mut spec = ContainerSpec::default();
        (spec.executor, spec.resources) = (ExecutorProgram::Custom(CommandInfo::program("sleep", ["1000"])), resources);
        let (ended, end) = Reply::pair();
        wait(self.agent.actor.ask(|launched| Request::launch(Order::executor(config, spec), launched, ended), TIMEOUT))
            .unwrap()
            .unwrap();
        end
    }

    fn session(&self, command: &str) -> Arc<dyn ContainerIo> {
        let mut launch = ContainerLaunch::new(id("top.debug"), CommandInfo::shell(command));
        launch.session = true;
        wait(self.agent.host.containers.launch(launch)).unwrap();
        wait(self.agent.host.containers.attach(&id("top.debug"))).unwrap()
    }

    /// Waits for a container and removes it.
    fn reap(&self, name: &str) -> Option<i32> {
        let termination = wait(self.agent.host.containers.wait(&id(name))).unwrap();
        wait(self.agent.host.containers.remove(&id(name))).unwrap();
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
        let end = machine.executor(resources(64, "one"));
        assert_eq!(machine.shell("id -un >one/file; cat one/file"), "nobody\n");
        for mem in [128, 48] {
            let update = |done| Request::update(id("top"), resources(mem, "two"), Default::default(), done);
            wait(machine.agent.actor.ask(update, TIMEOUT)).unwrap().unwrap();
        }
        assert_eq!(machine.shell("touch two/file; ls */file"), "two/file\n");
        assert!(["one", "two"].iter().all(|name| machine.work.join(format!("volumes/roles/a b/{name}/file")).exists()));
        if isolation.contains("cgroups") {
            assert_eq!(machine.cgroups.read(["memory.limit_in_bytes", "memory.max"]), (128 << 20).to_string());
        }
        fs::write(machine.work.join("volumes/roles/a b/two/file"), vec![1; 2 << 20]).unwrap();
        wait(end).unwrap();
        assert!(
            machine.agent.host.actors.outcome(&id("top")).unwrap().limitation.unwrap().message.contains("in the volume two")
        );
        assert!(machine.cgroups.containers().is_empty());
    }
}

#[test]
fn sessions_count_as_usage_and_leave_no_process() {
    for flags in [&[][..], &[FULL, "--cgroups_enable_cfs"]] {
        let Some(machine) = Machine::new(flags) else { return };
        let end = machine.executor(Resources::none().cpus(0.1).mem(MiB(64)));
        let usage = || wait(machine.agent.host.containers.usage(&id("top"))).unwrap();
        machine.shell("setsid sleep 1000 &");
        machine.session("setsid sleep 1000 & while :; do :; done");
        let is_throttled = || flags.is_empty() || usage().cpus_nr_throttled > Some(0);
        let is_busy = || usage().processes == 5 && usage().cpus_user_time_secs > 0.0 && is_throttled();
        assert!(machine.testbed.eventually(TIMEOUT, is_busy), "{:?}", usage());
        assert_eq!((usage().cpus_limit, usage().mem_limit_bytes), (Some(0.1), Some(64 << 20)));
        wait(machine.agent.host.containers.signal(&id("top.debug"), 9)).unwrap();
        assert_eq!(machine.reap("top.debug"), Some(9));
        assert!(machine.testbed.eventually(TIMEOUT, || usage().processes == 2), "{:?}", usage());

        let streams = machine.session("sleep 1000");
        machine.agent.actor.tell(Request::destroy(id("top"))).unwrap();
        wait(end).unwrap();
        read_all(&*streams);
        assert!(machine.agent.host.containers.running().is_empty() && machine.cgroups.containers().is_empty());
    }
}

#[test]
fn standalone_terminal_survives_the_launcher() {
    let Some(mut machine) = Machine::new(&[FULL]) else { return };
    let mut launch = ContainerLaunch::new(id("top"), CommandInfo::shell("read code; stty size </dev/tty; exit $code"));
    launch.container = Some(container(json!({ "tty_info": {} })));
    let start = |launch| wait(machine.agent.host.containers.launch(launch));
    start(launch.clone()).unwrap();
    assert_eq!(start(launch), Err(ContainerError::AlreadyLaunched(id("top"))));
    let sleeper = |name| ContainerLaunch::new(id(name), CommandInfo::program("sleep", ["1000"]));
    assert_eq!(start(sleeper("none.child")), Err(ContainerError::NotFound(id("none"))));
    start(sleeper("top.child")).unwrap();
    let mut gpu = sleeper("gpu");
    gpu.resources = Resources::none().gpus(1);
    assert!(start(gpu).unwrap_err().to_string().contains("add gpu/nvidia"));

    drop(machine.agent);
    machine.agent = Containerizer::open(&machine.testbed, &[FULL]);
    assert!(wait(machine.agent.host.containers.remove(&id("top"))).is_err());
    wait(machine.agent.host.containers.signal(&id("top.child"), 15)).unwrap();
    assert_eq!(machine.reap("top.child"), Some(15));
    let terminal = wait(machine.agent.host.containers.attach(&id("top"))).unwrap();
    terminal.resize(30, 100).unwrap();
    wait(terminal.write(b"3\n".into())).unwrap();
    assert_eq!(read_all(&*terminal), "3\r\n30 100\r\n");
    assert_eq!(machine.reap("top"), Some(3 << 8));
    assert!(!machine.work.join("containers/top").exists() && machine.cgroups.containers().is_empty());
}
