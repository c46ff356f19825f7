//! Restarts, partitions and garbage collection.

use libprocess::os::process::{self, look_up};
use mesos_conformance::processes;
use mesos_containerizer::{
    Boxed, Chunk, Collected, ContainerFlags, ContainerLaunch, Entry, FileError, LaunchError, Launcher, ProcessLauncher,
    SandboxPath,
    host::{Host, ResultRetention, Sandboxes},
};
use mesos_protocol::{ids::ContainerId, roles::Role, status::Reason};

use super::*;

#[test]
fn tasks_survive_sigkill_and_a_replaced_binary() {
    let site = Site::new(&[]);
    let install = r#"cp "$0" new && mv new mesos && exec ./mesos"#;
    let agent = site.agent_by(install, "--runtime_dir=run");
    let id = site.agent_id();
    let [long, short, killed] = ["long", "short", "killed"].map(|id| site.start(id, WAITS));
    let records = || fs::read_dir(site.testbed.path("run/containers")).unwrap().count();
    assert_eq!(records(), 3);
    stop(agent, Signal::SIGKILL);
    site.go("short");
    site.until("the short task exits", || !runs(short));

    let _agent = site.agent_by(install, "");
    assert_eq!(site.agent_id(), id);
    assert_eq!(site.end("short").message.unwrap(), "Command exited with status 7");
    fs::remove_file(site.testbed.path("mesos")).unwrap();
    assert_eq!(site.run("new", TaskInfo::command("true")).state, TaskState::Finished);
    site.kill("killed");
    assert!(runs(long) && !runs(killed));
    site.finish("long");
    let read = site.get(&format!("/files/read?offset=0&path={}/stdout", site.sandbox("long").display()));
    assert_eq!(read["data"], format!("{long}\ndone\n"));
    for id in ["long", "short"] {
        let states: Vec<_> =
            site.updates(id).iter().filter(|status| status.uuid.is_some()).map(|status| status.state).collect();
        assert_eq!(states, [TaskState::Starting, TaskState::Running, TaskState::Failed]);
    }
    site.until("the records are removed", || records() == 0);
}

#[test]
fn recovery_timeout_ends_tasks() {
    let site = Site::new(&[]);
    let agent = site.agent("--recovery_timeout=2secs");
    let [_, short] = ["long", "short"].map(|id| site.start(id, WAITS));
    let all = processes::descendants(agent.pid());
    agent.signal(Signal::SIGSTOP);
    site.go("short");
    site.until("the short task exits", || !runs(short));
    stop(agent, Signal::SIGKILL);
    site.until("no process is left", || !all.iter().any(|process| runs(process.pid)));
    let _agent = site.agent("");
    assert_eq!(site.end("short").message.unwrap(), "Command exited with status 7");
    let long = site.end("long");
    assert!(long.state == TaskState::Gone && long.message.unwrap().contains("--recovery_timeout"));
}

#[test]
fn silent_agent_becomes_unreachable_and_returns() {
    let site = Site::new(&["--agent_ping_timeout=1secs", "--max_agent_ping_timeouts=3"]);
    let agent = site.agent("");
    let pid = site.start("task", WAITS);
    agent.signal(Signal::SIGSTOP);
    site.reaches("task", TaskState::Unreachable);
    let _other = site.testbed.agent(&site.master, "cpus:1;mem:100", 1);
    let replacement = site.run("replacement", TaskInfo::command("true"));
    assert_eq!(replacement.state, TaskState::Finished);
    assert_ne!(replacement.agent_id, site.updates("task")[0].agent_id);
    agent.signal(Signal::SIGCONT);
    site.reaches("task", TaskState::Running);
    assert!(runs(pid) && site.updates("task").iter().any(|status| status.reason == Some(Reason::AgentReregistered)));
    site.kill("task");
}

#[test]
fn killed_executor_fails_only_its_task() {
    let site = Site::new(&[]);
    let agent = site.agent("");
    let [victim, _] = ["victim", "other"].map(|id| site.start(id, WAITS));
    stop(agent, Signal::SIGKILL);
    let _agent = site.agent("");
    let executor = look_up(look_up(victim).unwrap().unwrap().parent).unwrap().unwrap();
    assert_eq!(executor.name, "mesos-executor");
    process::signal(executor.id, Signal::SIGKILL).unwrap();
    let end = site.end("victim");
    assert_eq!((end.state, end.reason, runs(victim)), (TaskState::Failed, Some(Reason::ExecutorTerminated), false));
    site.finish("other");
    assert_eq!(site.log.lock().executor_exits, [("victim".to_owned(), Some(9))]);
}

#[test]
fn sigterm_keeps_tasks_and_sigusr1_ends_them() {
    let site = Site::new(&[]);
    for (id, flags, signal, state) in [
        ("a", "--keep_tasks", Signal::SIGUSR1, TaskState::Killed),
        ("b", "--no-keep_tasks", Signal::SIGTERM, TaskState::Lost),
    ] {
        let agent = site.agent("");
        let pid = site.start(id, WAITS);
        assert_eq!(stop(agent, Signal::SIGTERM), 0);
        let agent = site.agent(flags);
        assert!(runs(pid));
        assert_eq!(stop(agent, signal), 0);
        assert_eq!((runs(pid), site.end(id).state), (false, state));
    }
}

#[test]
fn cleanup_kills_tasks_and_exits() {
    let site = Site::new(&[]);
    let agent = site.agent("");
    let (id, pid) = (site.agent_id(), site.start("task", WAITS));
    stop(agent, Signal::SIGKILL);
    let refused = site.spawn(EXEC, "--attributes=rack:r1").wait(TIMEOUT);
    assert!(refused.status == 1 && refused.stderr.contains("attributes changed") && runs(pid), "{refused:?}");
    let cleaned = site.spawn(EXEC, "--attributes=rack:r1 --recover=cleanup").wait(TIMEOUT);
    assert!(cleaned.status == 0 && !runs(pid), "{cleaned:?}");
    let _agent = site.agent("--attributes=rack:r1");
    assert_ne!(site.agent_id(), id);
    assert_eq!(site.end("task").state, TaskState::Lost);
}

#[test]
fn damaged_state_is_refused_and_orphans_are_destroyed() {
    let site = Site::new(&[]);
    let agent = site.agent("");
    let [damaged, orphan] = ["damaged", "orphan"].map(|id| site.start(id, WAITS));
    stop(agent, Signal::SIGKILL);
    let record = site.testbed.path("work/meta/containers").join(site.sandbox("damaged").file_name().unwrap());
    fs::write(&record, "junk\n").unwrap();
    let refused = site.spawn(EXEC, "").wait(TIMEOUT);
    assert!(refused.status == 1 && refused.stderr.contains(record.to_str().unwrap()) && runs(damaged), "{refused:?}");
    let agent = site.agent("--no-strict");
    assert_eq!((site.end("damaged").state, runs(damaged), runs(orphan)), (TaskState::Gone, false, true));
    assert_eq!(site.get("/metrics/snapshot")["slave/recovery_errors"].as_f64(), Some(1.0));
    stop(agent, Signal::SIGKILL);
    fs::remove_dir_all(site.testbed.path("work/meta/journal")).unwrap();
    let _agent = site.agent("");
    assert!(!runs(orphan));
    site.until("no executor is left", || {
        !site.testbed.processes().iter().any(|process| process.command == "mesos-executor")
    });
}

#[test]
fn released_work_directory_opens_and_is_garbage_collected() {
    let site = Site::new(&[]);
    let old = site.testbed.path("work/slaves/c-S0/frameworks/f/executors/e/runs/run-1");
    let record = site.testbed.path("work/meta/containers/run-1");
    fs::create_dir_all(&old).and_then(|()| fs::create_dir_all(record.parent().unwrap())).unwrap();
    fs::write(old.join("stdout"), "kept").unwrap();
    fs::write(&record, include_str!("../../../../slave/containerizer/fixtures/record-v1")).unwrap();
    let agent = site.agent("--disk_watch_interval=1hrs");
    assert_eq!(site.get(&format!("/files/read?offset=0&path={}/stdout", old.display()))["data"], "kept");
    assert!(!record.exists());
    site.start("task", WAITS);
    let sandbox = site.sandbox("task");
    stop(agent, Signal::SIGKILL);
    let _agent = site.agent("--gc_disk_headroom=1 --disk_watch_interval=100ms");
    site.until("the old agent's directory is removed", || !site.testbed.path("work/slaves/c-S0").exists());
    site.finish("task");
    site.until("the sandbox is removed", || !sandbox.exists());
    assert_eq!(site.run("next", TaskInfo::command("true")).state, TaskState::Finished);
}

/// A real launcher that panics in the actor that reads a file.
struct Panicking(Arc<ProcessLauncher>);

impl Launcher for Panicking {
    fn open(self: Arc<Self>, work_dir: PathBuf) -> Boxed<Result<Host, LaunchError>> {
        Box::pin(async move {
            let mut host = self.0.clone().open(work_dir).await?;
            host.sandboxes = Arc::new(PanickingFiles(host.sandboxes));
            Ok(host)
        })
    }
}

struct PanickingFiles(Arc<dyn Sandboxes>);

impl Sandboxes for PanickingFiles {
    fn read(&self, _: SandboxPath, _: Option<u64>, _: usize) -> Boxed<Result<Chunk, FileError>> {
        panic!("injected")
    }

    fn browse(&self, folder: SandboxPath) -> Boxed<Result<Vec<Entry>, FileError>> {
        self.0.browse(folder)
    }

    fn role(&self, path: SandboxPath) -> Boxed<Result<(ContainerId, Option<Role>), FileError>> {
        self.0.role(path)
    }

    fn collect_garbage(
        self: Arc<Self>,
        max_age: Box<dyn FnOnce(f64) -> std::time::Duration + Send>,
        results: ResultRetention,
    ) -> Boxed<Collected> {
        self.0.clone().collect_garbage(max_age, results)
    }
}

#[test]
fn tasks_survive_actor_panics() {
    let mut site = Site::new(&[]);
    let node = crate::faults::actors::node(&site.testbed, libprocess::Role::Agent);
    site.port = node.address().port();
    let flags = format!(
        "--master={} --work_dir={} --registration_backoff_factor=10ms",
        site.master,
        site.testbed.path("work").display()
    );
    let launcher =
        Panicking(Arc::new(ProcessLauncher::recoverable(site.testbed.mesos(), None, ContainerFlags::default()).unwrap()));
    // Other tests may share this process, and it must not adopt their orphans.
    nix::sys::prctl::set_child_subreaper(false).unwrap();
    blocking::wait(mesos_slave::start(&node, mesos_protocol::flags::read(&flags).unwrap(), Arc::new(launcher))).unwrap();
    let (pid, id) = (site.start("task", WAITS), site.agent_id());
    site.get("/files/read?path=/frameworks/f/executors/e/runs/latest/stdout");
    let panics = || node.exits().all().iter().filter(|exit| exit.reason == "panic: injected").count();
    site.until("the endpoints panic", || panics() == 1);
    for actor in ["checkpoint", "status_updates", "containers", "gc"] {
        site.until("the container is attached", || site.get("/containers")[0]["status"]["executor_pid"].is_number());
        let agent = node.untyped(&libprocess::Address::new("agent", node.address())).pin();
        node.kill(&node.untyped(&libprocess::Address::new(actor, node.address())));
        blocking::wait(node.wait_for_exit(&agent));
    }
    assert!(runs(pid));
    site.finish("task");
    assert_eq!(site.agent_id(), id);
    blocking::wait(node.shut_down(TIMEOUT));
}

#[test]
fn containers_of_every_kind_outlive_their_actors() {
    let mut site = Site::new(&[]);
    let node = crate::faults::actors::node(&site.testbed, libprocess::Role::Agent);
    site.port = node.address().port();
    let work = site.testbed.path("work");
    let flags = format!("--master={} --work_dir={} --registration_backoff_factor=10ms", site.master, work.display());
    // This launcher's containers end as soon as nothing holds them.
    let launcher = Arc::new(ProcessLauncher::new(site.testbed.mesos(), ContainerFlags::default()).unwrap());
    nix::sys::prctl::set_child_subreaper(false).unwrap();
    blocking::wait(mesos_slave::start(&node, mesos_protocol::flags::read(&flags).unwrap(), launcher.clone())).unwrap();
    let pid = site.start("task", WAITS);
    let containers = blocking::wait(launcher.open(work)).unwrap().containers;
    let ids = [containers.running()[0].id.to_string(), "alone".into()];
    let ids = [format!("{}.nested", ids[0]), ids[0].clone(), ids[1].clone()];
    for id in [&ids[0], &ids[2]] {
        let launch = ContainerLaunch::new(id.parse().unwrap(), CommandInfo::program("sleep", ["1000"]));
        blocking::wait(containers.launch(launch)).unwrap();
    }
    let actor = |name: &str| node.untyped(&libprocess::Address::new(name, node.address()));
    let restarts = |id: &String| {
        let state = blocking::wait(node.inspect(&actor(&format!("container({id})")), TIMEOUT));
        state.ok().filter(|state| state.0["phase"] == "running").and_then(|state| state.0["restarts"].as_u64())
    };
    ids.iter().for_each(|id| node.kill(&actor(&format!("container({id})"))));
    site.until("each container has a new actor", || ids.iter().all(|id| restarts(id) == Some(1)));
    ["fetcher", "provisioner", "containerizer"].iter().for_each(|name| node.kill(&actor(name)));
    site.until("the next containerizer has them all", || ids.iter().all(|id| restarts(id) == Some(2)));

    assert!(runs(pid));
    let alone = ids[2].parse().unwrap();
    blocking::wait(containers.signal(&alone, 15)).unwrap();
    assert_eq!(blocking::wait(containers.wait(&alone)).unwrap().status, Some(15));
    site.finish("task");
    site.until("the nested container ends with its parent", || containers.running().is_empty());
    blocking::wait(node.shut_down(TIMEOUT));
}
