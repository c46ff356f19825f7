//! Users, persistent volumes, logs and kernel settings of Docker containers.

use std::os::unix::fs::MetadataExt;

use super::*;

/// Adds settings in the JSON of the v1 API to a container of the image `app`.
fn with(mut settings: Value) -> ContainerInfo {
    settings["type"] = "DOCKER".into();
    settings["docker"] = json!({ "image": "app" });
    mesos_v1::json::decode::<mesos_v1::ContainerInfo>(settings.to_string().as_bytes()).unwrap().try_into().unwrap()
}

#[test]
fn the_images_user_writes_to_its_sandbox_and_volume() {
    let Some((site, engine, busybox)) = setup() else { return };
    engine.load("named", &busybox.clone().set("User", json!("web")));
    engine.load("numeric", &busybox.set("User", json!("1234:99")));
    let _agent = start_agent(&site, &engine, "");
    let outside = site.put("outside", "").value;
    let archive = site.put("app.tar", Tar::default().file("app/log", "").symlink("app/link", &outside).bytes());
    let writes = fetching("cd $MESOS_SANDBOX && touch new app/new && echo >>app/log && stat -c %u:%g .", [archive]);
    assert_eq!(site.words_of("numeric", writes.container(docker(|info| info.image = "numeric".into()))), "1234:99");
    assert_eq!(fs::metadata(outside).unwrap().uid(), 0);

    site.mesos("reserve add host-1 db cpus:1;disk:10", 0);
    site.mesos("volumes create host-1 db v --size 10", 0);
    let data = site.testbed.path("work/volumes/roles/db/v");
    let run = |id: &str, script: &str, container: ContainerInfo| {
        let disk = Resource::disk_space(MiB(10)).with_disk(DiskInfo::persistent("v", None, Volume::at("data"))).unwrap();
        let reservation = Reservation::dynamic(Role::new("db").unwrap());
        let resources = Resources::from(disk).cpus(1).push_reservation(&reservation).unwrap();
        let task = task(&format!("set -e; {script}")).container(container).id(TaskId::new(id).unwrap()).resources(resources);
        blocking::wait(site.node.spawn::<operator::VolumeUser>(id, (task, site.log.clone())).into_future()).unwrap();
        site.end(id)
    };
    site.until("the volume exists", || data.exists());
    fs::write(data.join("old"), "").unwrap();
    let volumes = vec![volume("data/logs", "/logs")];
    let named = ContainerInfo { volumes, ..docker(|info| info.image = "named".into()) };
    let end = run("named", "touch new data/new /logs/new", named);
    assert_eq!(end.state, TaskState::Finished, "{end:?}");
    assert_eq!(["new", "logs/new", "old"].map(|name| fs::metadata(data.join(name)).unwrap().uid()), [33, 33, 0]);

    // Neither a volume driver nor a mount of the directory above puts an empty directory in place of the volume.
    let above = Volume {
        mode: VolumeMode::ReadOnly,
        source: Some(VolumeSource::SandboxPath { whose: None, path: ".".into() }),
        ..Volume::at("/all")
    };
    let volumes = vec![volume("data", "/db"), above];
    let container = ContainerInfo { volumes, ..docker(|info| info.volume_driver = Some("local".into())) };
    let end = run("aliases", "test -e /db/old; test -e /all/data/old", container.clone());
    assert_eq!(end.state, TaskState::Finished, "{end:?}");
    fs::rename(&data, site.testbed.path("moved")).unwrap();
    let end = run("missing", "true", container);
    assert!(end.state != TaskState::Finished && end.message.as_ref().unwrap().contains("volume"), "{end:?}");
    assert!(!data.exists());
    assert_eq!(engine.docker(&["volume", "ls", "--quiet"]), "");
    assert_removed(&site, &engine);
}

#[test]
fn settings_apply_or_are_refused() {
    let Some((site, engine, _)) = setup() else { return };
    // Like an engine that refuses the client's own version, this fails every call without the variable.
    let client = site.put("client", "#!/bin/sh\n[ \"$DOCKER_API_VERSION\" = 1.41 ] || exit 99\nexec \"$0.real\" \"$@\"\n");
    std::os::unix::fs::symlink(engine.command(&[]).get_program(), site.testbed.path("client.real")).unwrap();
    let rule = json!({ "names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO" });
    site.put("profiles/no-mkdir", json!({ "defaultAction": "SCMP_ACT_ALLOW", "syscalls": [rule] }).to_string());
    let [containerizers, _, socket] = engine.agent_flags();
    let flags = format!("{containerizers} {socket} --docker={} --cgroups_limit_swap", client.value);
    let flags = format!("{flags} --seccomp_config_dir=profiles --container_log_max_size=64KB");
    let _agent = site.agent_by(&format!("DOCKER_API_VERSION=1.41 {EXEC}"), &flags);

    let survives = "until [ -e eat ]; do sleep 0.1; done; dd if=/dev/zero of=/dev/null bs=300M count=1";
    site.submit("oom", task(&format!("{survives}; until [ -e go ]; do sleep 0.1; done")));
    site.reaches("oom", TaskState::Running);
    fs::write(site.sandbox("oom").join("eat"), "").unwrap();

    site.submit("chatty", task(&format!("yes $(seq 30) | head -c 1000000; {WAITS}")));
    let log = PathBuf::from(inspected(&site, "chatty")["LogPath"].as_str().unwrap());
    site.until("the output is rotated", || site.sandbox("chatty").join("stdout.4").exists());
    site.until("the engine rotates its log", || log.with_extension("log.1").exists());
    let files = fs::read_dir(log.parent().unwrap()).unwrap().flatten();
    let logs = files.filter(|file| file.file_name().to_string_lossy().contains(".log"));
    assert!(logs.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum::<u64>() < 200_000);
    let session =
        site.testbed.run(&["exec", "--master", &site.master, "chatty", "--", "touch", "/mnt/mesos/sandbox/go"], TIMEOUT);
    assert_ne!(session.status, 99, "{}", session.stderr);
    assert_eq!(site.end("chatty").message.unwrap(), "Container exited with status 7");

    let settings = json!({
        "rlimit_info": { "rlimits": [{ "type": "RLMT_NOFILE", "soft": 100, "hard": 200 }] },
        "linux_info": { "ipc_mode": "PRIVATE", "shm_size": 2, "seccomp": { "profile_name": "no-mkdir" } },
        "tty_info": {},
    });
    let script =
        "ulimit -Sn; ulimit -Hn; echo $(($(stat -fc '%b*%S' /dev/shm))); mkdir d 2>/dev/null || echo denied; test -t 1";
    assert_eq!(site.words_of("applied", task(script).container(with(settings))), "100 200 2097152 denied");
    let refused = [
        (json!({ "linux_info": { "bounding_capabilities": { "capabilities": ["KILL"] } } }), "capabilities in linux_info"),
        (json!({ "linux_info": { "share_pid_namespace": true } }), "share_pid_namespace"),
        (
            json!({ "network_infos": [{ "port_mappings": [{ "host_port": 31000, "container_port": 80 }] }] }),
            "BRIDGE or USER",
        ),
    ];
    site.launches_fail("refused", refused.map(|(settings, cause)| (task("true").container(with(settings)), cause)));

    let names_memory = |status: &TaskStatus| status.message.as_ref().is_some_and(|text| text.contains("out of memory"));
    site.until("the running task reports the kill", || site.updates("oom").iter().any(names_memory));
    site.go("oom");
    let end = site.end("oom");
    assert!(end.state == TaskState::Finished && names_memory(&end), "{end:?}");
    assert_removed(&site, &engine);
}
