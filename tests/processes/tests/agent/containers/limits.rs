//! Limits on memory, CPU, processes, disk and logs.

use mesos_protocol::{
    labels::TaskLabel,
    resources::{Name, ResourceLimits, Resources},
};

use super::*;

/// Recent kernels ignore the soft limit of cgroup v1.
fn has_soft_limits(root: &CgroupRoot) -> bool {
    let (v1, limit) = (Path::new(HIERARCHY).join("memory").join(&root.0), (1 << 30).to_string());
    let file = v1.join("memory.soft_limit_in_bytes");
    !v1.exists() || fs::write(&file, &limit).is_ok() && fs::read_to_string(&file).unwrap().trim() == limit
}

const NEEDS_100_MB: &str = "dd if=/dev/zero of=/dev/null bs=100M count=1";

fn with_default_mem(command: &str) -> TaskDraft {
    TaskInfo::command(command).label(TaskLabel::DefaultMem.key(), "true")
}

#[test]
fn limits_are_enforced_by_default() {
    let Some(host) = Host::new() else { return };
    // A task keeps the isolation with which it has started.
    let agent = host.agent("--isolation=posix/cpu,posix/mem");
    host.start("old", &WAITS.replace("echo done", NEEDS_100_MB));
    stop(agent, Signal::SIGTERM);
    let agent = host.agent("--cgroups_limit_swap");
    host.finish("old");
    let status = host.status();
    assert!(status.contains("Agents") && !status.contains("not enforced"), "{status}");

    assert_failed(&host.run("own", TaskInfo::command(NEEDS_100_MB)), Reason::ContainerLimitationMemory, "Requested: 64MB");
    host.output("default", with_default_mem(NEEDS_100_MB));

    // The root of the cgroups stands for the host. The task that is within its request is the larger one.
    let holds =
        "dd if=/dev/zero bs=150M count=1 | { head -c 1 >/dev/null; echo full; until [ -e go ]; do sleep 0.1; done; }";
    let large = TaskInfo::command(format!("{holds}; exit 7")).id(TaskId::new("large").unwrap()).cpus(0.1).mem(MiB(200));
    host.log.lock().wanted.push(large);
    host.reaches("large", TaskState::Running);
    host.until("the large task has its memory", || host.file("large", "stdout") == "full\n");
    limit_the_root(&host.cgroups, 240 << 20);
    assert_failed(&host.run("greedy", with_default_mem(EATS_MEMORY)), Reason::ContainerLimitationMemory, "had no limit");
    host.finish("large");
    host.assert_clean();
    assert_eq!(stop(agent, Signal::SIGTERM), 0);
    assert_eq!(host.cgroups.directories(), Vec::<PathBuf>::new());
}

fn limit_the_root(root: &CgroupRoot, bytes: u64) {
    let limits = [
        ("memory.limit_in_bytes", bytes),
        ("memory.memsw.limit_in_bytes", bytes),
        ("memory.max", bytes),
        ("memory.swap.max", 0),
    ];
    for directory in root.directories() {
        for (name, value) in limits.into_iter().filter(|(name, _)| directory.join(name).exists()) {
            fs::write(directory.join(name), value.to_string()).unwrap();
        }
    }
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
    let status = host.run("default", with_default_mem(NEEDS_100_MB));
    assert_failed(&status, Reason::ContainerLimitationMemory, "Requested: 64MB");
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
    let run = |flags: &[&str], command: &str| {
        testbed.run(&[&["run", "--cgroups_limit_swap", "--cgroups_root", &cgroups.0], flags, &[command]].concat(), TIMEOUT)
    };
    let dies = |flags: &[&str]| {
        let ended = run(flags, "dd if=/dev/zero of=/dev/null bs=300M count=1");
        assert!(ended.status == 137 && ended.stderr.contains("REASON_CONTAINER_LIMITATION_MEMORY"), "{flags:?}: {ended:?}");
    };
    dies(&["--mem=32"]);
    let shares = run(&[], NEEDS_100_MB);
    assert_eq!(shares.status, 0, "{}", shares.stderr);
    // Marathon's form suggests this size.
    let server = "python3 -c 'import http.server as s; s.HTTPServer((\"127.0.0.1\", 0), s.SimpleHTTPRequestHandler)'";
    let small = run(&["--mem=16"], server);
    assert_eq!(small.status, 0, "{}", small.stderr);
    assert_eq!(cgroups.directories(), Vec::<PathBuf>::new());

    dies(&["--isolation=cgroups/mem", "--launcher=linux"]);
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
