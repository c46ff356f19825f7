//! The batch executor in real containers, driven through the batch scheduler's REST API.

mod lending;

use libprocess::http::{Client, Request};
use nix::sys::statfs::{TMPFS_MAGIC, statfs};

use super::*;

struct Scheduler<'a> {
    host: &'a Host,
    url: String,
    client: Client,
    _process: Program,
}

impl Scheduler<'_> {
    fn start(host: &Host) -> Scheduler<'_> {
        let port = ports::free().to_string();
        let process = host.testbed.start(&["start", "batch", "--master", &host.master, "--ip=127.0.0.1", "--port", &port]);
        let url = format!("http://127.0.0.1:{port}");
        let scheduler = Scheduler { host, url, client: Client::start().unwrap(), _process: process };
        host.until("the scheduler leads", || scheduler.call(Request::get("/v1/jobs")).is_ok());
        scheduler
    }

    fn call(&self, request: Request) -> Result<Value, String> {
        let response =
            blocking::wait(self.client.request(&self.url, request, TIMEOUT)).map_err(|error| error.to_string())?;
        let json = serde_json::from_slice(&response.body).ok().filter(|_| response.is_success());
        json.ok_or_else(|| String::from_utf8_lossy(&response.body).into_owned())
    }

    fn get(&self, path: &str) -> Value {
        self.call(Request::get(&format!("/v1/jobs/{path}"))).unwrap()
    }

    fn submit(&self, spec: Value) -> String {
        self.call(Request::post("/v1/jobs", &spec)).unwrap()["id"].to_string()
    }

    fn ends(&self, job: &str, state: &str) {
        self.host.until("the job ends", || self.get(job)["ended"].is_number());
        assert_eq!(self.get(job)["state"], state, "{} {}", self.get(job), self.get(&format!("{job}/tasks")));
    }

    /// Waits for the job, of which only the task `index` must fail, with `explanation`. One executor must have run all tasks.
    fn fails_alone(&self, job: &str, index: u64, explanation: &str) {
        self.ends(job, "failed");
        let tasks = self.get(&format!("{job}/tasks"))["tasks"].take();
        for task in tasks.as_array().unwrap() {
            assert_eq!(task["sandbox"], tasks[0]["sandbox"], "{tasks}");
            if task["index"] == index {
                assert!(task["tail"].as_str().is_some_and(|tail| tail.contains(explanation)), "{tasks}");
            } else {
                assert_eq!(task["state"], "succeeded", "{tasks}");
            }
        }
    }

    /// Reads a task's output from the agent, as docs/formats.md describes it.
    fn stdout(&self, job: &str, index: u64) -> String {
        let task = self.get(&format!("{job}/tasks/{index}"));
        let [agent, framework, executor] =
            ["agent_id", "framework_id", "executor_id"].map(|name| task["sandbox"][name].as_str().unwrap());
        let sandbox = format!("work/slaves/{agent}/frameworks/{framework}/executors/{executor}/runs/latest");
        let directory = self.host.testbed.path(&sandbox).canonicalize().unwrap().join(".batch");
        let read = |file: &str, offset: u64, length: u64| {
            let path = format!("/files/read?path={}/{file}&offset={offset}&length={length}", directory.display());
            self.host.get(&path)["data"].as_str().unwrap().to_owned()
        };
        let record = read("index", 80 * task["position"].as_u64().unwrap(), 80);
        let fields: Vec<u64> = record.split_whitespace().map(|field| field.parse().unwrap()).collect();
        read(&format!("{}.stdout", fields[2]), fields[3], fields[4] - fields[3])
    }
}

#[test]
fn jobs_run_in_their_containers() {
    let Some(host) = Host::with_image() else { return };
    let flags = format!("{FULL} --launcher=linux --cgroups_limit_swap");
    let agent = host.agent(&flags);
    let scheduler = Scheduler::start(&host);
    fs::write(host.testbed.path("value"), "hunter2").unwrap();
    let stored = host.testbed.run(&["secret", "put", "db", "--file=value", "--master", &host.master], TIMEOUT);
    assert_eq!(stored.status, 0, "{}", stored.stderr);

    // The agent restarts while the first task runs. It then has no value for the secret, which the second task still needs.
    let script = "touch started; until [ -e $MESOS_SANDBOX/go ]; do sleep 0.1; done
                  echo $MESOS_ARRAY_INDEX $(id -u) $PASSWORD $(cat fetched) $PWD; test -e /usr/bin/dpkg || echo image
                  ls /proc/$$/fd; cat /proc/$PPID/environ 2>/dev/null; env | grep -e TOKEN -e MESOS_TASK_LAUNCH; true";
    let job = scheduler.submit(json!({
        "command": "./script", "array": "1-2", "cpus": 60, "image": "box", "user": "nobody",
        "secrets": { "PASSWORD": "db" }, "fetch": [host.put("fetched", "text").value],
        "input": { "files": [{ "name": "script", "size": script.len(), "executable": true }] },
    }));
    let upload = Request::post(&format!("/v1/jobs/{job}/input/0"), &Value::Null);
    scheduler.call(Request { method: "PUT".into(), body: script.as_bytes().to_vec(), ..upload }).unwrap();
    host.until("the first task runs", || scheduler.get(&job)["counts"]["running"] == 1);
    let executor = scheduler.get(&format!("{job}/tasks/1"))["sandbox"]["executor_id"].as_str().unwrap().to_owned();
    stop(agent, Signal::SIGKILL);
    let _agent = host.agent(&flags);
    host.go(&executor);
    scheduler.ends(&job, "succeeded");
    for index in [1, 2] {
        let output = scheduler.stdout(&job, index);
        // The shell keeps its script open as descriptor 10.
        assert_eq!(
            output.replace("\n10\n", "\n"),
            format!("{index} 65534 hunter2 text /mnt/mesos/sandbox/.tasks/{}\nimage\n0\n1\n2\n", index - 1)
        );
    }

    // One executor runs all three tasks. The first one leaves a daemon behind.
    let command = format!("case $MESOS_ARRAY_INDEX in 1) setsid sleep 1000 & ;; 2) exec {EATS_MEMORY} ;; esac");
    let job = scheduler.submit(json!({ "command": command, "array": "1-3", "cpus": 60, "mem": 64 }));
    scheduler.ends(&job, "failed");
    let tasks = scheduler.get(&format!("{job}/tasks"))["tasks"].take();
    assert_eq!([0, 1, 2].map(|position| tasks[position]["exit_code"].clone()), [0, 137, 0]);
    assert_eq!(tasks[0]["sandbox"], tasks[2]["sandbox"]);
    host.assert_clean();
}

/// Defines `hold SIZE COMMAND`, which keeps that much memory while the command runs, and `await FILE`. The tasks meet in the
/// sandbox.
const FUNCTIONS: &str = r#"cd $MESOS_SANDBOX
                           hold() { dd if=/dev/zero bs=$1 count=1 | { head -c 1 >/dev/null; eval "$2"; }; }
                           await() { until [ -e $1 ]; do sleep 0.1; done; }"#;

#[test]
fn memory_limit_binds_only_the_greedy_task() {
    let Some(host) = Host::with_image() else { return };
    let flags = format!("{FULL} --cgroups_limit_swap");
    let agent = host.agent(&flags);
    let scheduler = Scheduler::start(&host);
    // Each worker of the greedy task is smaller than the siblings. The last task gets its slot.
    let command = format!(
        "{FUNCTIONS}
         case $MESOS_ARRAY_INDEX in
           1|2|3) hold 48M 'touch $MESOS_ARRAY_INDEX; await 5' ;;
           4) for file in 1 2 3 go; do await $file; done; for n in $(seq 12); do hold 20M 'sleep 1000' & done; sleep 1000 ;;
           5) hold 48M 'touch 5' ;;
         esac"
    );
    let job = scheduler
        .submit(json!({ "command": command, "array": "1-5", "cpus": 25, "mem": 64, "image": "box", "user": "nobody" }));
    host.until("four tasks run", || scheduler.get(&job)["counts"]["running"] == 4);
    let executor = scheduler.get(&format!("{job}/tasks/1"))["sandbox"]["executor_id"].as_str().unwrap().to_owned();
    stop(agent, Signal::SIGKILL);
    let _agent = host.agent(&flags);
    host.go(&executor);
    scheduler.fails_alone(&job, 4, "exceeded its memory limit of 64MB; raise --mem");
    host.assert_clean();
}

#[test]
fn default_agent_limits_only_a_jobs_own_mem() {
    let Some(host) = Host::new() else { return };
    let _agent = host.agent("--cgroups_limit_swap");
    let scheduler = Scheduler::start(&host);
    let command = "dd if=/dev/zero of=/dev/null bs=200M count=1";
    scheduler.ends(&scheduler.submit(json!({ "command": command })), "succeeded");
    let limited = scheduler.submit(json!({ "command": command, "array": "1-1", "mem": 160 }));
    scheduler.fails_alone(&limited, 1, "exceeded its memory limit of 160MB");
    host.assert_clean();
}

#[test]
fn successors_inherit_no_daemon_or_memory() {
    let Some(host) = Host::new() else { return };
    let _agent = host.agent(&format!("{FULL} --cgroups_limit_swap"));
    let scheduler = Scheduler::start(&host);
    let command = format!(
        "{FUNCTIONS}
         case $MESOS_ARRAY_INDEX in
           2) setsid flock lock sh -c 'touch locked; exec sleep 1000' & await locked ;;
           3) flock -w 30 lock true ;;
           4) head -c 12M /dev/zero >/dev/shm/left ;;
           5) hold 54M 'rm /dev/shm/left' ;;
           6) {EATS_MEMORY}; true ;;
         esac"
    );
    let command = command.replace("/dev/shm/left", &format!("/dev/shm/{}", host.testbed.tag()));
    let job = scheduler.submit(json!({ "command": command, "array": "1-7", "cpus": 60, "mem": 64, "user": "nobody" }));
    scheduler.fails_alone(&job, 6, "raise --mem");
    host.assert_clean();
}

#[test]
fn successor_survives_large_files_in_a_tmpfs() {
    let Some(host) = Host::with_image() else { return };
    let _agent = host.agent(&format!("{FULL} --cgroups_limit_swap"));
    let scheduler = Scheduler::start(&host);
    let command = "case $MESOS_ARRAY_INDEX in
                     1) dd if=/dev/zero of=/dev/shm/left bs=1M count=50 ;;
                     2) dd if=/dev/zero of=/dev/null bs=50M count=1 ;;
                   esac";
    let job = scheduler.submit(json!({ "command": command, "array": "1-2", "cpus": 60, "mem": 64, "image": "box" }));
    scheduler.ends(&job, "succeeded");
    host.assert_clean();
}

#[test]
fn each_task_has_a_cpu_quota_that_it_cannot_change() {
    let Some(host) = Host::new() else { return };
    let _agent = host.agent("--isolation=cgroups/cpu --cgroups_enable_cfs");
    let scheduler = Scheduler::start(&host);
    let command = r#"cd /sys/fs/cgroup; own=$(grep -m 1 items /proc/self/cgroup | cut -d: -f3); echo ${own##*/}
                     for file in cpu$own/cpu.cfs_quota_us .$own/cpu.max; do [ -w $file ] || cut -d' ' -f1 $file; done
                     cd $MESOS_SANDBOX; touch $RANK; until [ -e 0 -a -e 1 ]; do sleep 0.1; done"#;
    let job = scheduler.submit(json!({ "command": command, "gang": 2, "cpus": 0.5, "user": "nobody" }));
    scheduler.ends(&job, "succeeded");
    let mut outputs = [0, 1].map(|rank| scheduler.stdout(&job, rank));
    outputs.sort();
    assert_eq!(outputs, ["0\n50000\n", "1\n50000\n"]);
    host.assert_clean();
}

#[test]
fn disk_limit_binds_only_the_greedy_task() {
    let Some(host) = Host::new() else { return };
    if statfs(&host.testbed.path("")).unwrap().filesystem_type() == TMPFS_MAGIC {
        return skip::skip("the kernel does not count writes to a tmpfs; set TMPDIR to a directory on a disk");
    }
    let _agent = host.agent("--isolation=disk/du --enforce_container_disk_quota --container_disk_watch_interval=100ms");
    let scheduler = Scheduler::start(&host);
    let command = format!(
        "{FUNCTIONS}
         head -c 3M /dev/zero >$MESOS_ARRAY_INDEX
         case $MESOS_ARRAY_INDEX in 1) await 6 ;; 2) head -c 40M /dev/zero >large; sleep 1000 ;; esac"
    );
    let job = scheduler.submit(json!({ "command": command, "array": "1-6", "cpus": 50, "disk": 4, "user": "nobody" }));
    scheduler.fails_alone(&job, 2, "exceeded its disk limit of 4MB");
    let unlimited = scheduler.submit(json!({ "command": "head -c 5M /dev/zero >file" }));
    scheduler.ends(&unlimited, "succeeded");
}

#[test]
fn label_gives_no_access_to_the_host() {
    let Some(host) = Host::new() else { return };
    let _agent = host.agent("");
    let docker = br#"{"type": "DOCKER", "docker": {"image": "box"}}"#;
    let container = mesos_v1::json::decode::<mesos_v1::ContainerInfo>(docker).unwrap().try_into().unwrap();
    let mut executor = ExecutorInfo::new("batch".parse().unwrap());
    executor.command = Some(CommandInfo::shell("true"));
    executor.container = Some(Box::new(container));
    executor.labels = executor.labels.with("mesos.executor", "batch");
    host.refuses("docker", TaskDraft::by(executor), "the batch executor cannot use the container type DOCKER");
    // A command task's executor has the task's labels.
    assert_eq!(host.output("command", TaskInfo::command("echo ran").label("mesos.executor", "batch")), "ran\n");
}

#[test]
fn tasks_get_their_own_gpus_and_a_gang_all_of_its() {
    let Some(gpus::GpuHost(host, flags)) = &gpus::GpuHost::new() else { return };
    let _agent = host.agent(flags);
    let scheduler = Scheduler::start(host);
    let meet = format!(
        "cd {}; touch $MESOS_ARRAY_INDEX; until [ -e 1 -a -e 2 ]; do sleep 0.1; done",
        host.testbed.path("dev").display()
    );
    let job = scheduler.submit(
        json!({ "command": format!("echo $CUDA_VISIBLE_DEVICES; {meet}"), "array": "1-2", "gpus": 1, "user": "root" }),
    );
    scheduler.ends(&job, "succeeded");
    let [first, second] = [1, 2].map(|index| scheduler.stdout(&job, index));
    assert!(first != second && [&first, &second].iter().all(|own| own.len() == "GPU-a\n".len()), "{first}{second}");

    let job = scheduler.submit(json!({ "command": "echo /dev/gpu-*", "gang": 3, "gpus": 1, "image": "box" }));
    scheduler.ends(&job, "succeeded");
    assert_eq!([0, 2].map(|rank| scheduler.stdout(&job, rank)), ["/dev/gpu-a /dev/gpu-b /dev/gpu-c\n"; 2]);
    host.assert_clean();
}
