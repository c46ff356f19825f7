//! A batch job borrows what a service leaves idle.

use super::*;

/// Files in its sandbox tell it what to do next. It first fills its memory limit with page cache, as a service does over time.
const SERVICE: &str = r#"set -e
    await() { until [ -e $1 ]; do sleep 0.2; done; }
    spin() { until [ -e rest ]; do :; done; }
    truncate -s 400M sparse; cat sparse >/dev/null; rm sparse; touch ready
    await work; spin & spin; wait
    await grow; dd if=/dev/zero of=/dev/null bs=240M count=1; touch grown
    await go; exit 7"#;

/// Holds 200 MB, and then adds a line with its OOM score to the file `$runs`.
const BORROWER: &str = "dd if=/dev/zero bs=200M count=1 |
    { head -c 1 >/dev/null; cat /proc/self/oom_score_adj >>$runs; sleep 1000; }";

/// Sets a control file of the parent of all containers, by the file's v1 and v2 names.
fn set_for_all(host: &Host, names: [&str; 2], value: u64) {
    let mut files = host.cgroups.directories().into_iter().flat_map(|root| names.map(|name| root.join(name)));
    fs::write(files.find(|file| file.exists()).unwrap(), value.to_string()).unwrap();
}

fn has_container_with(host: &Host, file: &str, value: &str) -> bool {
    let has_value = |cgroup: &PathBuf| fs::read_to_string(cgroup.join(file)).is_ok_and(|text| text.trim() == value);
    host.cgroups.containers().iter().any(has_value)
}

#[test]
fn service_takes_back_what_a_job_borrowed() {
    let Some(host) = Host::new() else { return };
    let line = format!(
        "agent --master={} --ip=127.0.0.1 --port={} --work_dir={} --cgroups_root={} --resources=cpus:2;mem:2000 \
         --isolation=cgroups/cpu,cgroups/mem --resource_estimator=usage --qos_controller=usage",
        host.master,
        host.port,
        host.testbed.path("work").display(),
        host.cgroups.0
    );
    let mut agent = host.testbed.start(&line.split(' ').collect::<Vec<_>>());
    agent.wait_for("registered", TIMEOUT);
    // The service must get CPU time however busy the machine is.
    set_for_all(&host, ["cpu.shares", "cpu.weight"], 10_000);
    let metric = |name: &str| host.get("/metrics/snapshot")[format!("slave/{name}")].as_f64();

    // `submit` adds 0.1 CPUs and 32 MB.
    host.submit("service", TaskInfo::command(SERVICE).cpus(1.9).mem(MiB(256)));
    host.reaches("service", TaskState::Running);
    let sandbox = host.sandbox("service");
    let tell_service = |step: &str| fs::write(sandbox.join(step), "").unwrap();
    host.until("the service idles", || sandbox.join("ready").exists());

    let scheduler = Scheduler::start(&host);
    let runs_file = host.testbed.path("runs");
    let runs = || fs::read_to_string(&runs_file).unwrap_or_default();
    let command = format!("runs={}; {BORROWER}", runs_file.display());
    scheduler.submit(json!({ "command": command, "cpus": 1.6, "mem": 256, "retries": 0, "revocable": true }));
    host.until("the job runs", || runs() == "1000\n");
    host.until("the CPUs are held twice", || metric("cpus_used") == Some(2.0) && metric("cpus_revocable_used") >= Some(1.6));
    let lowest_weights = [("cpu.idle", "1"), ("cpu.shares", "2"), ("cpu.weight", "1")];
    assert!(lowest_weights.iter().any(|(file, value)| has_container_with(&host, file, value)));

    // The simulator checks how long this takes.
    tell_service("work");
    host.until("the job is evicted", || {
        metric("executors_preempted") == Some(1.0) && metric("cpus_revocable_used") == Some(0.0)
    });
    tell_service("rest");
    host.until("the job runs again, without a retry", || runs() == "1000\n1000\n");

    // The agent does not know of this limit, so the kernel has to choose, as when memory runs out between two measurements.
    set_for_all(&host, ["memory.limit_in_bytes", "memory.max"], 420 << 20);
    tell_service("grow");
    host.until("the service has its memory", || sandbox.join("grown").exists());
    tell_service("go");
    assert_eq!(host.end("service").message.unwrap(), "Command exited with status 7");
}
