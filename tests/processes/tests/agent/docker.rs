//! The Docker containerizer. Each test has its own engine and network namespace.

mod restarts;
mod settings;

use mesos_conformance::{
    docker::Engine,
    image::{Image, Tar},
    processes,
    registry::{self, Registry},
};
use mesos_protocol::{
    checks::{HealthCheck, HealthProbe, IpProtocol},
    container::{
        ContainerInfo, ContainerKind, DockerInfo, DockerNetwork, IpAddress, NetworkInfo, PortMapping, Secret, Volume,
        VolumeMode, VolumeSource,
    },
    executor::ExecutorInfo,
    ids::ExecutorId,
    resources::{DiskInfo, Name, Reservation, ResourceLimits},
    status::Reason,
    task::CommandInfo,
    values::Ranges,
};
use serde_json::json;

use super::{
    fetcher::fetching,
    images::{entries, entry_point, version},
    *,
};

/// Subscribes, and finishes the task `custom` once the file `go` exists.
const EXECUTOR: &str = r#"cd $MESOS_SANDBOX
    call() {
        wget -q -O - --header 'Content-Type: application/json' http://$MESOS_AGENT_ENDPOINT/api/v1/executor --post-data \
            '{"framework_id": {"value": "'$MESOS_FRAMEWORK_ID'"}, "executor_id": {"value": "custom"}, '"$1}"
    }
    call '"type": "SUBSCRIBE", "subscribe": {}' > events &
    until [ -e go ]; do sleep 0.1; done
    call '"type": "UPDATE", "update": {"status": {"task_id": {"value": "custom"}, "state": "TASK_FINISHED",
        "source": "SOURCE_EXECUTOR", "uuid": "AAAAAAAAQACAAAAAAAAAAQ=="}}'
    exit 3"#;

fn setup() -> Option<(Site, Engine, Image)> {
    let (site, busybox) = images::setup()?;
    let engine = Engine::with_bridge(&site.testbed)?;
    engine.load("app", &busybox.clone().set("Entrypoint", json!(["echo", "entry"])).set("StopSignal", json!("SIGUSR1")));
    Some((site, engine, busybox))
}

fn start_agent(site: &Site, engine: &Engine, flags: &str) -> Program {
    site.agent(&format!("{} {flags}", engine.agent_flags().join(" ")))
}

pub(super) fn docker(change: impl FnOnce(&mut DockerInfo)) -> ContainerInfo {
    let (network, port_mappings, privileged, parameters, force_pull_image, volume_driver) = Default::default();
    let mut info =
        DockerInfo { image: "app".into(), network, port_mappings, privileged, parameters, force_pull_image, volume_driver };
    change(&mut info);
    ContainerInfo { docker: Some(info.into()), ..ContainerInfo::new(ContainerKind::Docker) }
}

fn task(command: &str) -> TaskDraft {
    TaskInfo::command(format!("cd $MESOS_SANDBOX; {command}")).container(docker(|_| ()))
}

fn mapped(network: DockerNetwork, host_port: u16) -> ContainerInfo {
    let mapping = PortMapping { host_port, container_port: 80, protocol: None };
    docker(|info| (info.network, info.port_mappings) = (Some(network), vec![mapping]))
}

fn volume(host_path: &str, container_path: &str) -> Volume {
    Volume { host_path: Some(host_path.into()), ..Volume::at(container_path) }
}

/// The output of `docker inspect` in the task's first `TASK_RUNNING`.
fn inspected(site: &Site, id: &str) -> Value {
    let data = || site.updates(id).into_iter().find_map(|status| status.data);
    site.until("the task runs", || data().is_some());
    serde_json::from_slice::<Value>(&data().unwrap()).unwrap()[0].take()
}

fn assert_removed(site: &Site, engine: &Engine) {
    site.until("the containers are removed", || entries(site, "work/docker") == 0);
    assert_eq!(engine.containers(), [""; 0]);
    assert!(!fs::read_to_string("/proc/self/mountinfo").unwrap().contains(site.testbed.path("work").to_str().unwrap()));
}

#[test]
fn runs_with_volumes_parameters_and_limits() {
    let Some((site, engine, _)) = setup() else { return };
    let _agent = start_agent(&site, &engine, "--cgroups_limit_swap");
    let text = "$(touch x) 'a\" --privileged";
    let sourced = |source, path: &str| Volume { source: Some(source), ..Volume::at(path) };
    let volumes = vec![
        Volume { mode: VolumeMode::ReadOnly, ..volume(&site.put("a,b:\"c", "host ").value, "/host") },
        volume("data/out", "/out"),
        sourced(VolumeSource::Secret(Secret::Value(b"secret ".as_slice().into())), "/secret"),
        sourced(VolumeSource::Docker { driver: Some("local".into()), name: "named".into(), options: Vec::new() }, "/named"),
    ];
    let parameters = vec![("label".into(), format!("text={text}")), ("rm".into(), "true".into())];
    let container = ContainerInfo { volumes, ..docker(|info| info.parameters = parameters) };
    let script = r#"cat /host /secret; id -u; echo "$A" "$B" $MESOS_CONTAINER_NAME > /out/file; ! touch /host"#;
    let limits = ResourceLimits::none().with(Name::CPUS, 1.5).with(Name::MEM, 200);
    site.submit(
        "all",
        task(script).container(container).env("A", text).env("B", "two\nlines").limits(limits).user("nobody"),
    );
    site.submit("entry", entry_point(&["--rm", text]).container(docker(|_| ())));
    // The engine can miss a kill right at a container's start or end, so the task lives until the engine has seen one.
    site.submit("oom", task("until [ -e go ]; do dd if=/dev/zero of=/dev/null bs=300M count=1; sleep 1; done; exit 137"));

    assert_eq!(site.words_at_end("all"), "host secret 65534");
    assert!(site.file("all", "stderr").contains("Read-only file system"));
    let name = format!("mesos-{}", site.sandbox("all").file_name().unwrap().display());
    assert_eq!(site.file("all", "data/out/file"), format!("{text} two\nlines {name}\n"));
    let container = inspected(&site, "all");
    assert_eq!((&container["Config"]["Labels"]["text"], &container["Config"]["Env"]), (&json!(text), &json!([])));
    let settings =
        ["CpuShares", "CpuQuota", "Memory", "NetworkMode", "SecurityOpt"].map(|key| &container["HostConfig"][key]);
    assert_eq!(json!(settings), json!([102, 150_000, 200 << 20, "host", ["no-new-privileges"]]));
    assert_eq!(engine.docker(&["volume", "ls", "--quiet"]), "named");
    assert_eq!(site.words_at_end("entry"), format!("entry --rm {text}"));
    let kills = || engine.docker(&["events", "--since=1h", "--until=0s", "--filter=event=oom"]);
    site.until("the engine reports the kill", || !kills().is_empty());
    site.go("oom");
    assert_eq!(site.end("oom").reason, Some(Reason::ContainerLimitationMemory));

    site.mesos("reserve add host-1 db cpus:1;disk:10", 0);
    site.mesos("volumes create host-1 db v --size 10", 0);
    let disk = Resource::disk_space(MiB(10)).with_disk(DiskInfo::persistent("v", None, Volume::at("data"))).unwrap();
    let resources = Resources::from(disk).cpus(1).push_reservation(&Reservation::dynamic(Role::new("db").unwrap())).unwrap();
    let container = ContainerInfo { volumes: vec![volume("data", "/db")], ..docker(|info| info.privileged = true) };
    let writer = task("echo one > data/rows; echo two >> /db/rows; grep -q 'sysfs rw' /proc/mounts").container(container);
    let writer = writer.id(TaskId::new("db").unwrap()).resources(resources).user("nobody");
    blocking::wait(site.node.spawn::<operator::VolumeUser>("db", (writer, site.log.clone())).into_future()).unwrap();
    assert_eq!(site.end("db").message.unwrap(), "Container exited with status 0");
    assert_eq!(fs::read_to_string(site.testbed.path("work/volumes/roles/db/v/rows")).unwrap(), "one\ntwo\n");
    assert_removed(&site, &engine);
}

#[test]
fn networks_and_health_checks() {
    let Some((site, engine, _)) = setup() else { return };
    let _agent = start_agent(&site, &engine, "");
    engine.docker(&["network", "create", "--subnet=10.9.0.0/24", "own"]);
    let (protocol, port) = (IpProtocol::V4, 80);
    let probes = [
        (
            "http",
            DockerNetwork::Bridge,
            HealthProbe::Http { protocol, scheme: None, port, path: None, statuses: Vec::new() },
        ),
        ("tcp", DockerNetwork::User, HealthProbe::Tcp { protocol, port }),
        (
            "command",
            DockerNetwork::Bridge,
            HealthProbe::Command(CommandInfo::shell("test -e $MESOS_SANDBOX/index.html").into()),
        ),
    ];
    for ((id, network, probe), port) in probes.into_iter().zip(31000..) {
        let mut container = ContainerInfo { hostname: Some(id.into()), ..mapped(network, port) };
        if network == DockerNetwork::User {
            let ip_addresses = vec![IpAddress { protocol, ip: Some("10.9.0.77".into()) }];
            container.networks.push(NetworkInfo { name: Some("own".into()), ip_addresses, ..NetworkInfo::default() });
        } else if id == "command" {
            let port_mappings = std::mem::take(&mut container.docker.as_mut().unwrap().port_mappings);
            container.networks.push(NetworkInfo { port_mappings, ..NetworkInfo::default() });
        }
        let (delay, interval) = (Duration::ZERO, Duration::from_millis(300));
        let check =
            HealthCheck { delay, interval, consecutive_failures: 1, grace_period: TIMEOUT, ..HealthCheck::new(probe) };
        let server = task(
            "httpd; hostname > page; mv page index.html; until [ -e go ]; do sleep 0.1; done; rm index.html; \
                           kill $(pidof httpd); sleep 1000",
        );
        let ports = Ranges::from_to(port.into(), port.into()).unwrap();
        site.submit(id, server.container(container).ports(ports).health_check(check).kill_grace(Duration::ZERO));
    }
    for ((id, subnet), port) in [("http", "172."), ("tcp", "10.9.0.77"), ("command", "172.")].into_iter().zip(31000..) {
        site.until("the task is healthy", || site.updates(id).last().is_some_and(|last| last.healthy == Some(true)));
        let networks = site.updates(id).pop().unwrap().container_status.unwrap().networks;
        assert!(networks[0].ip_addresses[0].ip.as_ref().unwrap().starts_with(subnet), "{networks:?}");
        let page = || http::get(&format!("127.0.0.1:{port}"), "/", TIMEOUT);
        site.until("the mapped port serves", || page().is_ok_and(|page| page.body.trim() == id));
        site.go(id);
        let end = site.end(id);
        assert_eq!((end.state, end.healthy), (TaskState::Killed, Some(false)));
    }
    assert_removed(&site, &engine);
}

#[test]
fn survives_an_agent_restart_and_removes_orphans() {
    let Some((site, engine, _)) = setup() else { return };
    let agent = start_agent(&site, &engine, "--executor_shutdown_grace_period=1ms --docker_stop_timeout=1mins");
    let script = format!("trap 'sleep 0.2; exit 9' USR1; {WAITS}");
    let ids = ["long", "short", "killed", "unwatched"];
    ids.iter().for_each(|id| site.submit(id, task(&script).user("nobody")));
    let [_, short, killed, unwatched] = ids.map(|id| inspected(&site, id));
    ids.iter().for_each(|id| site.until("the trap is set", || site.file(id, "stdout") == "1\n"));
    let tree = processes::descendants(agent.pid());
    stop(agent, Signal::SIGKILL);
    site.go("short");
    site.until("the short task exits", || !runs(short["State"]["Pid"].as_i64().unwrap() as i32));
    let parent = |child: &processes::Process| tree.iter().find(|process| process.pid == child.parent).unwrap();
    let client =
        |of: &Value| tree.iter().find(|process| process.command.contains(&of["Name"].as_str().unwrap()[1..])).unwrap();
    // One task loses its supervisor, and another only its client.
    parent(parent(client(&unwatched))).kill();
    client(&killed).kill();
    let own = format!("--label=mesos.work_dir={}", site.testbed.path("work").canonicalize().unwrap().display());
    for (name, label) in [
        ("mesos-own", own.as_str()),
        // Apache's agent sets no label.
        ("mesos-00000000-0000-4000-8000-000000000000", "--label=unrelated"),
        ("mesos-other", "--label=mesos.work_dir=/other"),
        ("mesos-master", "--label=unrelated"),
    ] {
        engine.docker(&["create", "--name", name, label, "app"]);
    }

    let _agent = start_agent(&site, &engine, "");
    assert_eq!(site.end("short").message.unwrap(), "Container exited with status 7");
    assert_ne!(site.end("unwatched").state, TaskState::Finished);
    site.kill("killed");
    assert_eq!(site.end("killed").message.unwrap(), "Container exited with status 9");
    let session =
        site.testbed.run(&["exec", "--master", &site.master, "long", "--", "sh", "-c", "id -u; ls /mnt; exit 4"], TIMEOUT);
    assert_eq!((session.status, session.stdout.as_str()), (4, "65534\nmesos\n"), "{}", session.stderr);
    let all = site.get("/monitor/statistics");
    let usage = &all.as_array().unwrap().iter().find(|entry| entry["executor_id"] == "long").unwrap()["statistics"];
    assert!(usage["mem_total_bytes"].as_u64() > Some(0) && usage["processes"].as_u64() > Some(0), "{usage}");
    site.go("long");
    assert_eq!(site.end("long").message.unwrap(), "Container exited with status 7");
    assert_eq!(site.file("long", "stdout"), "1\ndone\n");
    engine.docker(&["rm", "mesos-00000000-0000-4000-8000-000000000000", "mesos-other", "mesos-master"]);
    assert_removed(&site, &engine);
}

#[test]
fn pulls_from_a_private_registry() {
    let Some((site, engine, busybox)) = setup() else { return };
    let Some(registry) = Registry::with_password(&site.testbed) else { return };
    let (name, login) = (registry.push("app", &version(&busybox, "one")), registry::docker_config(&registry.address));
    let image = |name: &str, force| docker(|info| (info.image, info.force_pull_image) = (name.into(), force));
    let agent = start_agent(&site, &engine, "");
    site.launches_fail("anonymous", [(task("true").container(image(&name, false)), "no basic auth credentials")]);
    let fetched = site.put("login.tar", Tar::default().file(".docker/config.json", &login).bytes());
    assert_eq!(site.words_of("first", fetching("cat /version", [fetched]).container(image(&name, false))), "one");
    assert!(site.file("first", "image-pull.log").contains("Pull complete"));
    stop(agent, Signal::SIGKILL);

    let _agent = start_agent(&site, &engine, &format!("--docker_config={}", site.put("config.json", &login).value));
    registry.push("app", &version(&busybox, "two"));
    assert_eq!(site.words_of("cached", task("cat /version").container(image(&name, false))), "one");
    assert_eq!(site.words_of("forced", task("cat /version").container(image(&name, true))), "two");
    site.launches_fail("missing", [(task("true").container(image(&format!("{name}:none"), false)), "not found")]);
    assert_removed(&site, &engine);
}

#[test]
fn runs_a_custom_executor() {
    let Some((site, engine, _)) = setup() else { return };
    let agent = start_agent(&site, &engine, "--recovery_timeout=0secs");
    let (command, container) = (Some(CommandInfo::shell(EXECUTOR).user("nobody")), Some(docker(|_| ()).into()));
    let executor = ExecutorInfo { command, container, ..ExecutorInfo::new(ExecutorId::new("custom").unwrap()) };
    for (id, memory) in [("custom", 32), ("second", 64)] {
        site.submit(id, TaskDraft::by(executor.clone()));
        site.until("the container exists", || entries(&site, "work/docker") == 1);
        let events = || fs::read_to_string(site.sandbox("custom").join("events")).unwrap_or_default();
        site.until("the executor gets the task", || events().matches("\"LAUNCH\"").count() == memory / 32);
        let limit = engine.docker(&["inspect", "--format={{json .HostConfig.Memory}}", &engine.containers()[0]]);
        assert_eq!(limit, (memory << 20).to_string());
    }
    site.go("custom");
    assert_eq!(site.end("custom").state, TaskState::Finished);
    site.until("the exit is reported", || site.log.lock().executor_exits == [("custom".to_owned(), Some(3 << 8))]);

    // Without checkpointing, a container ends with its agent.
    site.submit("task", task(WAITS));
    site.reaches("task", TaskState::Running);
    stop(agent, Signal::SIGKILL);
    assert_removed(&site, &engine);
}

#[test]
fn bad_tasks_and_a_stopped_engine_fail_alone() {
    let Some((site, mut engine, _)) = setup() else { return };
    let _agent = start_agent(&site, &engine, "--disk_watch_interval=2secs");
    site.start("plain", WAITS);
    let parameter = |key: &str, value: &str| docker(|info| info.parameters.push((key.into(), value.into())));
    let networks = vec![NetworkInfo { name: Some("container:other".into()), ..NetworkInfo::default() }];
    let link = site.put("link.tar", Tar::default().symlink("link", site.testbed.path("home").to_str().unwrap()).bytes());
    let cases = [
        (docker(|info| info.image = "--privileged".into()), "invalid reference format"),
        (parameter("no-such-option", "1"), "unknown flag: --no-such-option"),
        (mapped(DockerNetwork::Bridge, 22), "host port 22"),
        (mapped(DockerNetwork::Host, 22), "BRIDGE or USER"),
        (ContainerInfo { networks, ..docker(|info| info.network = Some(DockerNetwork::User)) }, "name of a Docker network"),
        (ContainerInfo { volumes: vec![volume("link", "/link")], ..docker(|_| ()) }, "symbolic links"),
    ];
    site.launches_fail(
        "bad",
        cases.map(|(container, cause)| (fetching("true", [link.clone()]).container(container), cause)),
    );
    let message = site.run("no-program", entry_point(&[]).container(parameter("entrypoint", "none"))).message.unwrap();
    assert!(message.contains("executable file not found"), "{message}");

    site.submit("running", task(&format!("trap 'exit 9' USR1; {WAITS}")));
    site.reaches("running", TaskState::Running);
    engine.stop();
    let end = site.end("running");
    assert!(end.state == TaskState::Failed && end.message.as_ref().unwrap().contains("Docker engine"), "{end:?}");
    site.launches_fail("stopped", [(task("true"), "Is the docker daemon running?")]);
    site.finish("plain");
    let engine = Engine::with_bridge(&site.testbed).unwrap();
    assert_eq!(site.words_of("again", task("echo ran")), "ran");
    assert_removed(&site, &engine);
}
