//! Processes, output, users and resource limits of real hosts.

use std::process::Command;

use mesos_conformance::skip;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use super::*;

#[test]
fn process_trees_and_their_output() {
    let site = Site::new(&[]);
    let _agent = site.agent("");
    whole_tree_gets_the_grace_period(&site);
    reopening_stdout_loses_nothing(&site);
}

fn whole_tree_gets_the_grace_period(site: &Site) {
    site.start("task", r#"sh -c 'trap "sleep 1.5; echo cleaned; exit" TERM; echo $$; while :; do sleep 0.1; done'; true"#);
    site.kill("task");
    assert!(site.file("task", "stdout").ends_with("cleaned\n"));
}

#[test]
fn process_without_its_main_thread_is_killed() {
    let site = Site::new(&[]);
    let source = "#include <pthread.h>\n#include <unistd.h>\nvoid *idle(void *none) { sleep(300); return none; }\n\
                  int main(void) { pthread_t thread; pthread_create(&thread, 0, idle, 0); pthread_exit(0); }\n";
    fs::write(site.testbed.path("main.c"), source).unwrap();
    if !Command::new("cc")
        .args(["-pthread", "main.c"])
        .current_dir(site.testbed.path(""))
        .status()
        .is_ok_and(|status| status.success())
    {
        return skip::skip("needs a C compiler");
    }
    let _agent = site.agent("");
    let pid = site.start("task", &format!("{} & echo $!; wait", site.testbed.path("a.out").display()));
    let stat = || fs::read_to_string(format!("/proc/{pid}/stat"));
    site.until("the main thread exits", || stat().unwrap().contains(") Z "));
    site.kill("task");
    assert!(stat().is_err());
}

fn reopening_stdout_loses_nothing(site: &Site) {
    let command = "echo one; echo two >/dev/stdout; echo one >&2; echo two >/dev/stderr; seq 100000 | tee /dev/stderr";
    site.run("reopens", TaskInfo::command(command));
    let expected = (1..=100_000).fold("one\ntwo\n".to_owned(), |text, line| text + &format!("{line}\n"));
    assert!(site.file("reopens", "stdout") == expected && site.file("reopens", "stderr") == expected);
}

#[test]
fn logs_carry_the_ids() {
    let site = Site::new(&[]);
    let mut agent = site.agent("");
    site.run("task-1", TaskInfo::command("true"));
    agent.wait_for("TASK_FINISHED", TIMEOUT);
    for event in ["launching a task", "TASK_FINISHED"] {
        let log = agent.stderr();
        let line = log.lines().find(|line| line.contains(event)).unwrap();
        assert!(["task_id=task-1", "framework_id=", &site.agent_id()].iter().all(|id| line.contains(id)), "{line}");
    }
}

#[test]
fn refused_agent_logs_the_reason() {
    let site = Site::new(&[]);
    let agent = site.agent("");
    site.run("task", TaskInfo::command("true"));
    stop(agent, Signal::SIGKILL);
    let mut other = Site::new(&[]);
    fs::rename(site.testbed.path("work"), other.testbed.path("work")).unwrap();
    other.port = site.port;
    // The agent joins only if it has stored the acknowledgement of the task's last update, but it logs the reason either way.
    other.spawn(EXEC, "").wait_for("the master refused this agent: this is cluster", TIMEOUT);
}

#[test]
fn strict_umask_allows_other_users() {
    let Some(site) = skip::needs_root().then(|| Site::new(&[])) else { return };
    let _agent = site.agent_by(&format!("umask 027; {EXEC}"), "");
    let task = || TaskInfo::command("id -un >/dev/stdout").user("nobody");
    assert_eq!(site.run("open", task()).message.unwrap(), "Command exited with status 0");
    assert_eq!(site.file("open", "stdout"), "nobody\n");
    fs::set_permissions(site.testbed.path("work"), fs::Permissions::from_mode(0o750)).unwrap();
    let message = site.run("closed", task()).message.unwrap();
    assert!(message.contains(site.testbed.path("work").to_str().unwrap()), "{message}");
}

/// A shell prefix that runs the agent under a uid that no account or other test has.
fn unprivileged(site: &Site, limits: &str) -> (String, String) {
    let uid = (40_000 + u32::from(site.port) % 20_000).to_string();
    let prepare = format!(r#"[ -e mesos ] || cp "$0" mesos; mkdir -p work; chown -R {uid} work home mesos"#);
    (format!("{prepare}; exec prlimit {limits} setpriv --reuid={uid} --regid={uid} --clear-groups ./mesos"), uid)
}

#[test]
fn unprivileged_agent_refuses_explicit_users() {
    let Some(site) = skip::needs_root().then(|| Site::new(&[])) else { return };
    let (prefix, uid) = unprivileged(&site, "");
    let mut agent = site.agent_by(&prefix, "");
    site.start("default", WAITS);
    agent.wait_for("does not run as its framework's user", TIMEOUT);
    assert_eq!(json(&site.master, "/master/tasks")["tasks"][0]["user"], uid);
    assert_eq!(site.get("/state")["frameworks"][0]["executors"][0]["tasks"][0]["user"], uid);
    for user in ["daemon", "nosuchuser"] {
        let end = site.run(user, TaskInfo::command("true").user(user));
        assert!(end.state == TaskState::Failed && end.message.unwrap().contains("--no-switch_user"));
    }
    let status = || site.testbed.run(&["status", "--master", &site.master], TIMEOUT).stdout;
    site.until("the status says so", || status().contains("not enforced on host-1: it does not run as root"));
    let volume = br#"{"type": "MESOS", "volumes": [{"mode": "RO", "container_path": "v",
                      "source": {"type": "SANDBOX_PATH", "sandbox_path": {"type": "SELF", "path": "own"}}}]}"#;
    let container = mesos_v1::json::decode::<mesos_v1::ContainerInfo>(volume).unwrap().try_into().unwrap();
    site.launches_fail("read-only", [(TaskInfo::command("true").container(container), "cannot make a volume read-only")]);
    stop(agent, Signal::SIGKILL);
    let _agent = site.agent_by(&prefix, "--no-switch_user");
    assert_eq!(site.run("allowed", TaskInfo::command("true").user("daemon")).state, TaskState::Finished);
    site.finish("default");
}

/// Starts tasks until one fails with `cause`, and checks that the agent works again after they have ended.
fn exhaust(site: &Site, prefix: &str, cause: &str) {
    let mut agent = site.agent_by(prefix, "");
    let failed = (0..100).find(|number| {
        let id = format!("task-{number}-");
        site.submit(&id, TaskInfo::command("exec sleep 1000"));
        let state = || site.updates(&id).last().map(|last| last.state);
        site.until("the task runs or fails", || matches!(state(), Some(TaskState::Running | TaskState::Failed)));
        state() == Some(TaskState::Failed)
    });
    let message = site.end(&format!("task-{}-", failed.unwrap())).message.unwrap();
    assert!(message.contains(cause), "{message}");
    (0..failed.unwrap().min(4)).for_each(|number| site.kill(&format!("task-{number}-")));
    assert_eq!(site.run("next", TaskInfo::command("true")).message.unwrap(), "Command exited with status 0");
    assert!(agent.runs());
}

/// Restricts the agent to one processor, because its threads and descriptors grow with their number.
const ONE_CPU: &str = "taskset -cp $(taskset -cp $$ | grep -o '[0-9]*$') $$ >/dev/null";

#[test]
fn descriptor_exhaustion_fails_only_new_tasks() {
    let site = Site::new(&[]);
    exhaust(&site, &format!("{ONE_CPU}; ulimit -n 96; {EXEC}"), "Too many open files");
}

#[test]
fn thread_exhaustion_fails_only_new_tasks() {
    let Some(site) = skip::needs_root().then(|| Site::new(&[])) else { return };
    exhaust(&site, &format!("{ONE_CPU}; {}", unprivileged(&site, "--nproc=60").0), "Resource temporarily unavailable");
}

#[test]
fn many_tasks_under_a_low_soft_limit() {
    let site = Site::new(&[]);
    let (tasks, limit) = if std::env::var_os("MESOS_TEST_FULL").is_some() { (400, 1024) } else { (25, 64) };
    let prefix = format!("ulimit -Sn {limit}; {EXEC}");
    let (agent, begun) = (site.agent_by(&prefix, ""), std::time::Instant::now());
    (0..tasks).for_each(|number| site.submit(&number.to_string(), TaskInfo::command("ulimit -Sn; exec sleep 1000")));
    (0..tasks).for_each(|number| site.reaches(&number.to_string(), TaskState::Running));
    let launch = begun.elapsed();
    stop(agent, Signal::SIGKILL);
    let agent = site.agent_by(&prefix, "");
    site.until("all executors reconnect", || {
        site.get("/metrics/snapshot")["slave/executors_running"].as_f64() == Some(tasks.into())
    });
    println!("{tasks} tasks: launch {launch:?}, recovery {:?}", begun.elapsed() - launch);
    assert_eq!(site.file("0", "stdout"), format!("{limit}\n"));
    assert!(site.log.lock().updates.iter().all(|status| !status.state.is_terminal()));
    drop(agent);
}

struct Tmpfs(PathBuf);

impl Drop for Tmpfs {
    fn drop(&mut self) {
        let _ = umount2(&self.0, MntFlags::MNT_DETACH);
    }
}

/// For the tests of launches that reach a full agent, as they do until it has noticed.
const OFFERS_FULL_AGENTS: &[&str] = &["--ignored_agent_conditions=disk_full"];

#[test]
fn full_disk_fails_only_new_tasks() {
    let site = Site::new(OFFERS_FULL_AGENTS);
    let disk = Tmpfs(site.testbed.path("work"));
    fs::create_dir(&disk.0).unwrap();
    if mount(Some("tmpfs"), &disk.0, Some("tmpfs"), MsFlags::empty(), Some("size=2m")).is_err() {
        return skip::skip("needs permission to mount a tmpfs");
    }
    let agent = site.agent("");
    site.start("during", WAITS);
    let pid = site.start("after", &WAITS.replace("echo done", "seq 100000"));
    fs::write(disk.0.join("filler"), vec![0; 2 << 20]).unwrap_err();
    site.go("after");
    // The large task does not fit into the journal's last block.
    for (id, padding) in [("small", 0), ("large", 10_000), ("stalled", 0)] {
        let message = site.run(id, TaskInfo::command(format!("true {}", "x".repeat(padding)))).message.unwrap();
        assert!(message.contains("No space left on device") && message.contains(disk.0.to_str().unwrap()), "{message}");
    }
    site.until("status names the cause", || {
        site.testbed.run(&["status", "--master", &site.master], TIMEOUT).stdout.contains("disk full")
    });
    site.finish("during");
    stop(agent, Signal::SIGKILL);
    let _agent = site.agent("");
    assert!(runs(pid));
    fs::remove_file(disk.0.join("filler")).unwrap();
    site.finish("after");
    assert_eq!(site.file("after", "stdout").lines().count(), 100_001);
    site.until("the journal catches up", || site.get("/inspect/state/checkpoint")["tasks"] == 0);
    assert_eq!(site.run("next", TaskInfo::command("true")).state, TaskState::Finished);
}

#[test]
fn agent_recovers_what_finished_tasks_used_up() {
    let Some(site) = skip::needs_program("chattr").map(|_| Site::new(OFFERS_FULL_AGENTS)) else { return };
    let disk = Tmpfs(site.testbed.path("work"));
    fs::create_dir(&disk.0).unwrap();
    if mount(Some("tmpfs"), &disk.0, Some("tmpfs"), MsFlags::empty(), Some("size=4m,nr_inodes=2000")).is_err() {
        return skip::skip("needs permission to mount a tmpfs");
    }
    let collects =
        |interval: &str| site.agent_by(r#"ulimit -n 256; exec "$0""#, &format!("--disk_watch_interval={interval}"));
    let recovers = |id: &str, sandbox: PathBuf| {
        site.until("the sandbox is removed", || !sandbox.exists());
        site.until("the journal catches up", || site.get("/inspect/state/checkpoint")["tasks"] == 0);
        assert_eq!(site.run(&format!("after-{id}"), TaskInfo::command("echo")).state, TaskState::Finished);
    };
    let start = |id: &str, script: &str| {
        site.start(id, &format!("exec 2>/dev/null; echo $$; until [ -e go ]; do sleep 0.1; done; {script}"));
        let sandbox = site.sandbox(id);
        site.go(id);
        sandbox
    };
    // Large tasks use up what the journal has preallocated, and what the removal of earlier sandboxes frees.
    let stall_journal = |id: &str, agent: &Program| {
        let mut attempts = 0;
        site.until("a checkpoint fails", || {
            attempts += 1;
            site.run(&format!("during-{id}-{attempts}"), TaskInfo::command(format!("true {}", "x".repeat(100_000))));
            agent.stderr().contains("cannot write the journal")
        });
    };
    let (fills_blocks, fills_inodes) = ("cat /dev/zero > large", "while true > f$((n += 1)); do :; done");

    // A shared mount with a mount below it. The task binds both into its sandbox.
    let host = Tmpfs(site.testbed.path("host"));
    for directory in [host.0.clone(), host.0.join("inner")] {
        fs::create_dir(&directory).unwrap();
        mount(Some("tmpfs"), &directory, Some("tmpfs"), MsFlags::empty(), Some("size=1m")).unwrap();
        mount(None::<&str>, &directory, None::<&str>, MsFlags::MS_SHARED, None::<&str>).unwrap();
        fs::write(directory.join("kept"), "").unwrap();
    }
    // tmpfs has file attributes since Linux 6.0.
    let litters = format!(
        "set -e; mkdir -p bound locked/in $(seq -s / 500); touch file locked/in/file; mount --rbind {0} bound; \
         mount --bind {0}/kept file; chattr -R +i locked && chattr +a go || true; {fills_inodes}",
        host.0.display()
    );
    let mut agent = collects("200ms");
    let sandbox = start("litters", &litters);
    assert_eq!(site.end("litters").state, TaskState::Finished);
    recovers("litters", sandbox);
    assert!(host.0.join("kept").exists() && host.0.join("inner/kept").exists());

    for (id, script, unit) in [("blocks", fills_blocks, "kilobytes"), ("inodes", fills_inodes, "inodes")] {
        stop(agent, Signal::SIGKILL);
        agent = collects("1hrs");
        let sandbox = start(id, script);
        site.end(id);
        let report = site.testbed.run(&["doctor", "--master", &site.master, "--work_dir=work"], TIMEOUT).stdout;
        assert!(report.contains(&format!("{unit} of the file system of {} are in use", disk.0.display())), "{report}");
        if id == "blocks" {
            stall_journal(id, &agent);
        } else {
            // It runs out of inodes while its sandbox is created.
            assert_eq!(site.run("during-inodes", TaskInfo::command("true")).state, TaskState::Failed);
        }
        stop(agent, Signal::SIGKILL);
        agent = collects("200ms");
        recovers(id, sandbox);
    }

    // The checkpoint fails while the task still runs, and the agent is not restarted.
    let sandbox = start("stalls", &format!("{fills_blocks}; rm go; until [ -e go ]; do sleep 0.1; done"));
    site.until("the disk is full", || !sandbox.join("go").exists());
    stall_journal("stalls", &agent);
    site.go("stalls");
    site.end("stalls");
    recovers("stalls", sandbox);
}
