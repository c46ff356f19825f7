//! Limits on memory, CPU, processes, disk and logs.

use mesos_protocol::resources::{Name, ResourceLimits, Resources};

use super::*;

/// Recent kernels ignore the soft limit of cgroup v1.
fn has_soft_limits(root: &CgroupRoot) -> bool {
    let (v1, limit) = (Path::new(HIERARCHY).join("memory").join(&root.0), (1 << 30).to_string());
    let file = v1.join("memory.soft_limit_in_bytes");
    !v1.exists() || fs::write(&file, &limit).is_ok() && fs::read_to_string(&file).unwrap().trim() == limit
}

#[test]
fn cgroups_limit_a_task_and_spare_its_neighbour() {
    let Some(host) = Host::new() else { return };
    let _agent = host.agent("--isolation=cgroups/all --cgroups_limit_swap --cgroups_pids_limit=40");
    let limits = ResourceLimits::none().with(Name::CPUS, 0.9).with(Name::MEM, 96);
    host.submit("neighbour", TaskInfo::command(WAITS).limits(limits));
    host.reaches("neighbour", TaskState::Running);
    // The executor adds 0.1 cpus and 32 MB.
    assert!(["204", "20"].contains(&&*host.cgroups.read(["cpu.shares", "cpu.weight"])));
    assert_eq!(host.cgroups.read(["cpu.cfs_quota_us", "cpu.max"]), "100000");
    if has_soft_limits(&host.cgroups) {
        assert_eq!(host.cgroups.read(["memory.soft_limit_in_bytes", "memory.low"]), (64 << 20).to_string());
    }
    assert_eq!(host.cgroups.read(["memory.limit_in_bytes", "memory.max"]), (128 << 20).to_string());

    for (id, command) in [("main", format!("exec {EATS_MEMORY}")), ("child", format!("{EATS_MEMORY}; sleep 1000"))] {
        let status = host.run(id, TaskInfo::command(command));
        assert_failed(&status, Reason::ContainerLimitationMemory, "Requested: 64MB Maximum Used: 64MB");
        assert_eq!(status.limitation, Some(Resources::none().mem(MiB(64))));
    }
    let forks = host.run("forks", TaskInfo::command("for i in $(seq 60); do sleep 1000 & done"));
    assert_eq!(forks.state, TaskState::Failed);
    assert!(host.file("forks", "stderr").contains("fork"));
    for (limit, count, state) in
        [("15", 20, TaskState::Failed), ("1000", 20, TaskState::Finished), ("1000", 60, TaskState::Failed)]
    {
        let task = TaskInfo::command(format!("for i in $(seq {count}); do sleep 1000 & done"));
        assert_eq!(host.run(&format!("{count}-of-{limit}"), task.env("CONTAINER_PIDS_LIMIT", limit)).state, state);
    }
    host.finish("neighbour");
    host.assert_clean();
}

#[test]
fn run_enforces_memory() {
    let Some(testbed) = skip::needs_root().then(Testbed::default) else { return };
    let cgroups = CgroupRoot(testbed.tag().to_owned());
    let flags = ["--isolation=cgroups/mem", "--launcher=linux", "--cgroups_limit_swap", "--cgroups_root", &cgroups.0];
    let ended = testbed.run(&[&["run", "--mem=32"], &flags[..], &[EATS_MEMORY]].concat(), TIMEOUT);
    assert!(ended.status == 137 && ended.stderr.contains("REASON_CONTAINER_LIMITATION_MEMORY"), "{}", ended.stderr);
    assert!(cgroups.containers().is_empty());
}

#[test]
fn disk_quota_covers_the_sandbox_and_the_image() {
    let Some(host) = Host::with_image() else { return };
    let _agent = host.agent("--isolation=disk/du --enforce_container_disk_quota --container_disk_watch_interval=100ms");
    host.submit("modest", task(WAITS, json!({ "mesos": image() })).disk(MiB(1)));
    host.reaches("modest", TaskState::Running);
    for (id, file, settings) in [("sandbox", "big", json!({})), ("image", "/tmp/big", json!({ "mesos": image() }))] {
        let command = format!("head -c 3000000 /dev/urandom >{file}; sleep 1000");
        let status = host.run(id, task(&command, settings).disk(MiB(1)));
        assert_failed(&status, Reason::ContainerLimitationDisk, "exceeds quota (1MB)");
    }
    host.finish("modest");
    host.assert_clean();
}

#[test]
fn rlimits_and_log_rotation() {
    let Some(host) = Host::new() else { return };
    let _agent = host.agent("--isolation=posix/rlimits --container_log_max_size=4KB --container_log_max_files=2");
    // The executor could not run with these.
    let limits = [("RLMT_NOFILE", 12, 16), ("RLMT_AS", 32 << 20, 32 << 20)];
    let limits = limits.map(|(kind, soft, hard)| json!({ "type": kind, "soft": soft, "hard": hard }));
    let limited = task("ulimit -Sn; ulimit -Hn; ulimit -v", json!({ "rlimit_info": { "rlimits": limits } }));
    assert_eq!(host.output("limited", limited.user("nobody")), "12\n16\n32768\n");

    host.output("chatty", TaskInfo::command("seq 10000"));
    let all: String = (1..=10_000).map(|number| format!("{number}\n")).collect();
    let kept = ["stdout.2", "stdout.1", "stdout"].map(|name| host.file("chatty", name));
    assert_eq!(kept.each_ref().map(String::len), [4096, 4096, all.len() % 4096]);
    assert!(all.ends_with(&kept.concat()) && !host.sandbox("chatty").join("stdout.3").exists());
}

#[test]
fn tasks_have_their_own_log_size_and_oom_score() {
    let site = Site::new(&[]);
    let _agent = site.agent_by(&format!("echo 321 >/proc/$$/oom_score_adj; {EXEC}"), "--container_log_max_size=8KB");
    let script = "head -c 9000 /dev/zero; head -c 9000 /dev/zero >&2; cat /proc/self/oom_score_adj >score";
    let sized = |stdout| TaskInfo::command(script).env("CONTAINER_LOGGER_MAX_STDOUT_SIZE", stdout);
    assert_eq!(site.run("own", sized("4KB").env("CONTAINER_LOGGER_MAX_STDERR_SIZE", "1MB")).state, TaskState::Finished);
    assert_eq!(["stdout.1", "stderr.1"].map(|name| site.file("own", name).len()), [4096, 8192]);
    assert_eq!(site.file("own", "score"), "0\n");
    site.launches_fail("bad", [(sized("4"), "CONTAINER_LOGGER_MAX_STDOUT_SIZE is invalid")]);
}

#[test]
fn an_image_sees_its_own_v2_cgroup_as_the_root() {
    // A host with v1 usually has v2 without controllers as well.
    let is_v2 = |path: &&str| Path::new(path).join("cgroup.controllers").exists();
    let Some(hierarchy) = [HIERARCHY, "/sys/fs/cgroup/unified"].into_iter().find(is_v2) else {
        return skip::skip("needs a mount of cgroup v2");
    };
    let Some(host) = Host::with_image() else { return };
    let _agent = host.agent(&format!("--launcher=linux --cgroups_hierarchy={hierarchy}"));
    let view = "grep ^0:: /proc/self/cgroup; grep -x $$ /sys/fs/cgroup/cgroup.procs >/dev/null && echo member";
    host.submit("image", task(&format!("{view}; {WAITS}"), json!({ "mesos": image() })));
    host.reaches("image", TaskState::Running);
    let session = host.testbed.run(&["exec", "--master", &host.master, "image", "--", "sh", "-c", view], TIMEOUT);
    assert_eq!(session.stdout, "0::/\nmember\n", "{}", session.stderr);
    host.finish("image");
    assert!(host.file("image", "stdout").starts_with("0::/\nmember\n"));
    // Without an image, the full path leads to the cgroup in the host's mount.
    assert!(host.output("plain", task("grep ^0:: /proc/self/cgroup", json!({}))).ends_with("/leaf\n"));
    host.assert_clean();
}
