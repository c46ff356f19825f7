//! Task groups in nested containers.

use mesos_protocol::{
    checks::{HealthCheck, HealthProbe},
    executor::{ExecutorInfo, ExecutorKind},
    ids::ExecutorId,
    resources::Resources,
    task::{CommandInfo, Uri},
};

use super::*;

pub(super) fn launch<const N: usize>(host: &Host, executor: &str, tasks: [(&str, TaskDraft); N]) {
    launch_in(host, executor, None, tasks);
}

pub(super) fn launch_in<const N: usize>(
    host: &Host,
    executor: &str,
    container: Option<ContainerInfo>,
    tasks: [(&str, TaskDraft); N],
) {
    let resources = Resources::none().cpus(0.1).mem(MiB(32));
    let info = ExecutorInfo {
        kind: Some(ExecutorKind::Default),
        resources,
        container: container.map(Box::new),
        ..ExecutorInfo::new(ExecutorId::new(executor).unwrap())
    };
    let tasks = tasks.map(|(id, task)| task.id(TaskId::new(id).unwrap()).cpus(0.1).mem(MiB(32)));
    host.log.lock().groups.push((info, tasks.into()));
}

fn shared() -> Value {
    let source = json!({ "type": "SANDBOX_PATH", "sandbox_path": { "type": "PARENT", "path": "common" } });
    json!([{ "mode": "RW", "container_path": "shared", "source": source }])
}

fn checked(task: TaskDraft, command: &str) -> TaskDraft {
    let check = HealthCheck::new(HealthProbe::Command(Box::new(CommandInfo::shell(command))));
    task.health_check(HealthCheck {
        delay: Duration::ZERO,
        interval: Duration::from_millis(300),
        grace_period: TIMEOUT,
        ..check
    })
}

#[test]
fn groups_share_volumes_and_survive_a_restart() {
    for isolated in [false, true] {
        let Some(host) = (if isolated { Host::with_image() } else { Host::new() }) else { return };
        let flags = if isolated { FULL } else { "" };
        let agent = host.agent(flags);
        let settings = json!({ "volumes": shared(), "mesos": if isolated { image() } else { json!({}) } });
        // The subshell outlives its parent, and must get the grace period.
        let server = "(trap 'sleep 0.2; echo drained; exit' TERM; touch up; sleep 1000 & wait); true";
        let server =
            checked(task(server, settings).env("FILE", "shared/note"), "test -e up -a -e $FILE").kill_grace(TIMEOUT);
        let writer = task(&format!("touch shared/note; {WAITS}"), json!({ "volumes": shared() }));
        launch(&host, "pod", [("server", server), ("writer", writer)]);
        host.until("the check passes", || host.updates("server").iter().any(|status| status.healthy == Some(true)));
        host.reaches("writer", TaskState::Running);

        stop(agent, Signal::SIGKILL);
        fs::write(host.sandbox("pod").join("tasks/writer/go"), "").unwrap();
        host.until("the writer exits", || host.file("pod", "tasks/writer/stdout").contains("done"));
        let _agent = host.agent(flags);
        assert_eq!(host.end("writer").message.unwrap(), "Command exited with status 7");
        assert_eq!(host.end("server").state, TaskState::Killed);
        assert_eq!(host.file("pod", "tasks/server/stdout"), "drained\n");
        host.assert_clean();
        host.until("no record is left", || fs::read_dir(host.testbed.path("work/meta/containers")).unwrap().count() == 0);
    }
}

#[test]
fn task_of_another_user_reaches_its_sandbox_by_path() {
    for flags in ["", FULL] {
        let Some(host) = Host::new() else { return };
        let _agent = host.agent(flags);
        let script = "cd / && test -s $MESOS_SANDBOX/input && touch $MESOS_SANDBOX/own $MESOS_SANDBOX/shared/note \
                      && ! ls $MESOS_SANDBOX/../..";
        let mut command = CommandInfo::shell(script).user("nobody");
        command.uris.push(host.put("input", "text"));
        launch(&host, "pod", [("guest", TaskDraft::new(command).container(container(json!({ "volumes": shared() }))))]);
        let end = host.end("guest");
        assert_eq!(end.state, TaskState::Finished, "{:?} {}", end.message, host.file("pod", "tasks/guest/stderr"));

        let enter = format!("cd {} || echo refused", host.sandbox("pod").display());
        assert_eq!(host.output("stranger", TaskInfo::command(enter).user("daemon")), "refused\n");
    }
}

#[test]
fn read_only_volume_needs_no_isolator() {
    let Some(host) = Host::new() else { return };
    let _agent = host.agent("");
    let mut read_only = shared();
    read_only[0]["mode"] = "RO".into();
    let reader = task("until cat shared/note; do sleep 0.1; done; touch shared/own", json!({ "volumes": read_only }));
    let writer = task("echo hello >shared/new; mv shared/new shared/note; sleep 1000", json!({ "volumes": shared() }));
    launch(&host, "pod", [("reader", reader.env("LC_ALL", "C")), ("writer", writer)]);
    assert_eq!(host.end("reader").state, TaskState::Failed);
    assert_eq!(host.file("pod", "tasks/reader/stdout"), "hello\n");
    assert!(host.file("pod", "tasks/reader/stderr").contains("Read-only file system"));
    host.assert_clean();
}

#[test]
fn failures_stay_within_their_group() {
    let Some(host) = Host::new() else { return };
    let _agent = host.agent(&format!("{FULL} --cgroups_limit_swap"));
    let own = |command| task(command, json!({ "linux_info": { "share_cgroups": false } }));
    launch(&host, "pod", [("steady", own("id -un; exec sleep 1000").user("nobody"))]);
    host.reaches("steady", TaskState::Running);
    launch(&host, "pod", [("hungry", own(EATS_MEMORY))]);
    assert_failed(&host.end("hungry"), Reason::ContainerLimitationMemory, "Requested: 32MB");
    launch(&host, "pod", [("broken", TaskDraft::new(CommandInfo::program("no-such-program", [""; 0])))]);
    assert_failed(&host.end("broken"), Reason::ContainerLaunchFailed, "cannot run no-such-program");
    launch(&host, "other", [("sharing", TaskInfo::command(EATS_MEMORY))]);
    assert_failed(&host.end("sharing"), Reason::ContainerLimitationMemory, "Requested: 64MB");
    assert_eq!(host.file("pod", "tasks/steady/stdout"), "nobody\n");
    host.kill("steady");
    host.assert_clean();
}

#[test]
fn a_fetched_program_is_found_by_its_name() {
    let Some((host, busybox)) = Host::with_image().zip(Image::busybox()) else { return };
    busybox.set("WorkingDir", json!("/tmp")).save(&host.testbed.path("images"), "elsewhere");
    let _agent = host.agent("");
    let uris = vec![Uri { executable: true, ..host.put("run.sh", "#!/bin/sh\necho ran $1\n") }];
    let program = |settings| {
        let command = CommandInfo { uris: uris.clone(), ..CommandInfo::program("run.sh", ["it"]) };
        TaskDraft::new(command).container(container(settings))
    };
    let elsewhere = json!({ "mesos": { "image": { "type": "DOCKER", "docker": { "name": "elsewhere" } } } });
    for (id, settings) in [("host", json!({})), ("image", json!({ "mesos": image() })), ("workdir", elsewhere.clone())] {
        assert_eq!(host.output(id, program(settings)), "ran it\n");
    }
    launch(&host, "group", [("member", program(elsewhere))]);
    assert_eq!(host.end("member").state, TaskState::Finished);
}
