//! `mesos usage` against the kernel's counters.

use std::time::Instant;

use super::*;

const BURNS: &str = "i=0; while [ $i -lt 150000 ]; do i=$((i+1)); done";

impl CgroupRoot {
    /// A number in one of the root's files, which count its removed children too. `key` starts its line.
    fn counter(&self, file: &str, key: &str) -> Option<f64> {
        let text = self.directories().iter().find_map(|root| fs::read_to_string(root.join(file)).ok())?;
        text.lines().find_map(|line| line.strip_prefix(key)?.parse().ok())
    }

    fn cpu_seconds(&self) -> f64 {
        match self.counter("cpuacct.usage", "") {
            Some(nanos) => nanos / 1e9,
            None => self.counter("cpu.stat", "usage_usec ").unwrap() / 1e6,
        }
    }

    fn gibibytes(&self) -> f64 {
        self.counter("memory.stat", "total_rss ").or(self.counter("memory.stat", "anon ")).unwrap() / f64::from(1 << 30)
    }
}

#[test]
fn matches_the_cgroups_across_a_restart() {
    let Some(host) = Host::new() else { return };
    let flags = "--isolation=cgroups/all --usage_report_interval=1secs";
    let usage = |flags: &[&str]| {
        let ended = host.testbed.run(&[&["usage", "--master", &host.master, "--by=workload"], flags].concat(), TIMEOUT);
        assert_eq!(ended.status, 0, "{}", ended.stderr);
        ended.stdout
    };
    let agent = host.agent(flags);
    // `dd` blocks on the pipe with its buffer filled.
    let holds_memory = "dd if=/dev/zero bs=24M count=1 | sleep 600 &";
    let submitted = Instant::now();
    host.submit("steady", TaskInfo::command(format!("{holds_memory} sleep 600")).name("steady"));
    host.reaches("steady", TaskState::Running);
    host.until("the task has its memory", || host.cgroups.gibibytes() > 24.0 / 1024.0);
    let steady_since = Instant::now();
    let steady_gibibytes = host.cgroups.gibibytes();

    let unwatched = host.start("unwatched", &format!("echo $$; until [ -e go ]; do sleep 0.1; done; {BURNS}; {BURNS}"));
    stop(agent, Signal::SIGKILL);
    host.go("unwatched");
    host.until("a task ends while its agent is down", || !runs(unwatched));
    let _agent = host.agent(flags);
    host.end("unwatched");
    for number in 0..8 {
        let command = if number % 2 == 0 { BURNS } else { "true" };
        host.output(&format!("short-{number}"), TaskInfo::command(command).name(format!("=SUM(1,\"2\")-{number}")));
    }
    // Samples cannot tell when in its start the task got its memory, so the start must be a small part of its life.
    let lifetime = Duration::from_secs(20) + 30 * (steady_since - submitted);
    std::thread::sleep(lifetime.saturating_sub(steady_since.elapsed()));
    host.kill("steady");
    let steady_seconds = steady_since.elapsed().as_secs_f64();
    host.assert_clean();
    host.until("the master has confirmed everything", || {
        let ledger: Value = serde_json::from_slice(&fs::read(host.testbed.path("work/meta/usage.json")).unwrap()).unwrap();
        ledger["meters"] == json!({}) && ledger["backlog"] == json!([]) && ledger["unconfirmed"].is_null()
    });

    let report: Value = serde_json::from_str(&usage(&["--json"])).unwrap();
    let steady = report["rows"].as_array().unwrap().iter().find(|row| row["name"] == "steady").unwrap();
    for (what, hours, expected) in [
        ("CPU", &report["total"]["cpu_hours_used"], host.cgroups.cpu_seconds()),
        ("memory", &steady["mem_gib_hours_used"], steady_gibibytes * steady_seconds),
    ] {
        let ratio = hours.as_f64().unwrap() * 3600.0 / expected;
        println!("{what}: {ratio:.4} times the cgroups' {expected:.3}");
        assert!((0.95..1.05).contains(&ratio), "{report:#}");
    }
    let csv = usage(&["--csv"]);
    assert!(csv.starts_with("name,framework,role,cpu_hours_allocated,"), "{csv}");
    assert_eq!(csv.matches(r#""'=SUM(1,""2"")","test","*",0.0"#).count(), 1, "{csv}");
    assert!(usage(&[]).lines().any(|line| line.starts_with("steady ")));
}

#[test]
fn suggestion_covers_shared_memory_and_spikes() {
    let Some(host) = Host::new() else { return };
    let _agent = host.agent("--isolation=cgroups/all --usage_report_interval=1secs");
    let holds_shared_memory = "file=$(mktemp -p /dev/shm); exec 3>$file; rm $file; head -c 20M /dev/zero >&3";
    let spikes = "dd if=/dev/zero of=/dev/null bs=20M count=1";
    let task = TaskInfo::command(format!("{holds_shared_memory}; {spikes}; sleep 600"));
    host.submit("database", task.name("database").cpus(0.1).mem(MiB(256)));
    let memory_of = |name: &str| {
        let reply = mesos_conformance::http::get(&host.master, "/master/usage?min_runtime=1secs", TIMEOUT).unwrap();
        let usage: Value = serde_json::from_str(&reply.body).unwrap();
        let row = usage["oversized"].as_array().unwrap().iter().find(|row| row["name"] == name);
        row.map_or(Value::Null, |row| row["mem"].clone())
    };
    host.until("both are counted", || {
        let mem = memory_of("database");
        mem["mean"].as_f64() > Some(15.0) && mem["peak"].as_f64() > Some(40.0) && mem["suggested"].as_f64() >= Some(64.0)
    });

    let fills_cache = "dd if=/dev/zero of=file bs=1M count=100 conv=fsync; sleep 600";
    host.submit("cache", TaskInfo::command(fills_cache).name("cache").cpus(1.0).mem(MiB(128)));
    host.until("a full cache hides the need", || {
        let mem = memory_of("cache");
        mem["peak"].as_f64() > Some(100.0) && mem["suggested"].is_null()
    });
    host.kill("cache");
    host.kill("database");
}
