//! Upgrades of a running cluster from the last release. `tests/released` builds the old programs.

use std::{fs, path::PathBuf};

use mesos_conformance::skip::needs_full_run;
use mesos_conformance::{Program, TIMEOUT, Testbed, ports, workspace};
use nix::sys::signal::Signal;
use serde_json::json;

use super::{shell, until};

/// Up to three masters, numbered from 0, and the agent with the number 3. Each may run the old or the new program.
struct Site {
    testbed: Testbed,
    released: PathBuf,
    old: String,
    new: String,
    ports: [u16; 4],
}

impl Site {
    fn new() -> Option<Site> {
        if !needs_full_run() {
            return None;
        }
        let testbed = Testbed::default();
        let release = fs::read_to_string(workspace::root().join("tests/last-release")).unwrap();
        let (version, _commit) = release.split_once(' ').unwrap();
        let released = workspace::root().join("target").join(version);
        assert!(released.join("hello").exists(), "run tests/released first, as tests/run --full does");
        let old = released.join("mesos").display().to_string();
        Some(Site { new: testbed.mesos(), old, testbed, released, ports: [(); 4].map(|()| ports::free()) })
    }

    fn address(&self, n: usize) -> String {
        format!("127.0.0.1:{}", self.ports[n])
    }

    fn masters(&self) -> String {
        [0, 1, 2].map(|n| self.address(n)).join(",")
    }

    fn launch(&self, program: &str, words: &[&str]) -> Program {
        self.testbed.launch(self.testbed.command_at(program, words))
    }

    fn daemon(&self, program: &str, n: usize, words: &[&str]) -> Program {
        let port = format!("--port={}", self.ports[n]);
        let work_dir = format!("--work_dir={}", self.testbed.path(&n.to_string()).display());
        self.launch(program, &[words, &[port.as_str(), work_dir.as_str()]].concat())
    }

    fn assert_old_clients_work(&self, master: &str) {
        assert_eq!(until(&self.testbed, &format!("{} run --master {master} 'echo hello'", self.old)), "hello\n");
        shell(&self.testbed, &format!("{} --master {master}", self.released.join("hello").display()));
    }

    fn cluster_id(&self) -> String {
        let state = until(&self.testbed, &format!("curl -fsSL --noproxy '*' {}/master/state", self.address(0)));
        serde_json::from_str::<serde_json::Value>(&state).unwrap()["cluster_id"].as_str().unwrap().to_owned()
    }

    /// The response of a master to a request for the first user.
    fn add_user(&self, n: usize) -> String {
        let user = r#"{"name": "ada", "password": "long enough", "grants": [{"level": "administrator"}]}"#;
        shell(&self.testbed, &format!("curl -sS --noproxy '*' -d '{user}' {}/master/users/add", self.address(n)))
    }

    /// A command that appends its pid to the file `starts`, and runs until the file `finish` exists.
    fn long_command(&self, starts: &str) -> String {
        let directory = self.testbed.path("");
        format!("cd {}; echo $$ >>{starts}; until [ -e finish ]; do sleep 0.2; done; echo done", directory.display())
    }

    /// Starts a task through the old `mesos run`.
    fn start_long_task(&self, master: &str) -> Program {
        let task = self.launch(&self.old, &["run", "--master", master, &self.long_command("starts")]);
        until(&self.testbed, "cat starts");
        task
    }

    /// Lets the task finish, and checks that it ran only once.
    fn finish_long_task(&self, task: Program) {
        fs::write(self.testbed.path("finish"), "").unwrap();
        let ended = task.wait(TIMEOUT);
        assert_eq!((ended.status, ended.stdout.as_str()), (0, "done\n"), "{}", ended.stderr);
        assert_eq!(shell(&self.testbed, "wc -l <starts"), "1\n");
    }
}

fn stop(daemon: Program) {
    daemon.signal(Signal::SIGTERM);
    assert_eq!(daemon.wait(TIMEOUT).status, 0);
}

/// A rolling upgrade: one master at a time, then the agent under its running tasks, then Marathon and Chronos.
#[test]
fn masters_one_at_a_time() {
    let Some(site) = &Site::new() else { return };
    let Site { old, new, testbed, .. } = site;
    let list = &site.masters();
    let [marathon_port, chronos_port] = [(); 2].map(|()| ports::free());
    let master = |program, n| site.daemon(program, n, &["master", "--masters", list]);
    let agent =
        |program| site.daemon(program, 3, &["agent", "--master", list, "--resources=cpus:4;mem:2048", "--keep_tasks"]);
    let frameworks = |program| {
        [("marathon", marathon_port), ("chronos", chronos_port)]
            .map(|(name, port)| site.launch(program, &[name, "--master", list, &format!("--http_port={port}")]))
    };
    let app = |words: &str| until(testbed, &format!("{old} app {words} --marathon 127.0.0.1:{marathon_port}"));
    let job = |words: &str| until(testbed, &format!("{old} job {words} --chronos 127.0.0.1:{chronos_port}"));

    let old_masters = [0, 1, 2].map(|n| master(old, n));
    let old_agent = agent(old);
    let old_frameworks = frameworks(old);
    site.assert_old_clients_work(list);
    let id = site.cluster_id();
    let task = site.start_long_task(list);
    let web = json!({ "id": "web", "cpus": 0.1, "mem": 32, "cmd": site.long_command("web-starts") });
    fs::write(testbed.path("web.json"), web.to_string()).unwrap();
    app("deploy web.json");
    let touch = format!("touch {}", testbed.path("reported").display());
    let report = json!({ "name": "report", "schedule": "R0//P1D", "disk": 0, "command": touch });
    fs::write(testbed.path("report.json"), report.to_string()).unwrap();
    job("add report.json");

    // Each upgraded master leads once, so that old followers, agents and frameworks meet a new leader.
    let mut new_masters = Vec::new();
    for (n, old_master) in old_masters.into_iter().enumerate() {
        stop(old_master);
        new_masters.push(master(new, n));
        until(testbed, &format!("{new} masters transfer {} --master {list}", site.address(n)));
        site.assert_old_clients_work(list);
    }

    stop(old_agent);
    let _new_agent = agent(new);
    site.assert_old_clients_work(list);

    old_frameworks.into_iter().for_each(stop);
    let _new_frameworks = frameworks(new);
    app("scale web 2");
    until(testbed, "[ $(wc -l <web-starts) -ge 2 ]");
    job("run report");
    until(testbed, "[ -e reported ]");

    // The first instance was never replaced.
    assert_eq!(shell(testbed, "kill -0 $(head -1 web-starts); wc -l <web-starts"), "2\n");
    assert_eq!(site.cluster_id(), id);

    // Holders of the key keep working under the policy, with the framework ids of the old release.
    until(testbed, &format!("{new} masters transfer {} --master {list}", site.address(0)));
    let added = site.add_user(0);
    assert!(added.contains(r#""enforced":true"#), "{added}");
    until(testbed, &format!("curl -s --noproxy '*' {}/state | grep 'user name and password'", site.address(3)));
    until(testbed, &format!("{new} masters transfer {} --master {list}", site.address(1)));
    site.assert_old_clients_work(list);
    app("scale web 3");
    until(testbed, "[ $(wc -l <web-starts) -ge 3 ]");
    app("remove web");
    site.finish_long_task(task);
}

/// Upgrades a cluster that has a user and a secret, under the running tasks of services, batch and Singularity.
#[test]
fn frameworks_and_users() {
    let Some(site) = &Site::new() else { return };
    let Site { old, new, testbed, .. } = site;
    let master = &site.address(0);
    let [services_port, batch_port, singularity_port] = [(); 3].map(|()| ports::free());
    let agent =
        |program| site.daemon(program, 3, &["agent", "--master", master, "--resources=cpus:4;mem:2048", "--keep_tasks"]);
    let frameworks = |program| {
        [("services", services_port), ("batch", batch_port), ("singularity", singularity_port)]
            .map(|(name, port)| site.launch(program, &["start", name, "--master", master, &format!("--port={port}")]))
    };
    let client = |words: &str| until(testbed, &format!("{old} {words} --master {master}"));
    let singularity = |path: &str, body: serde_json::Value| {
        let curl = "curl -fsS --noproxy '*' -u 'ada:long enough' -H 'Content-Type: application/json'";
        until(testbed, &format!("{curl} -d '{body}' 127.0.0.1:{singularity_port}/singularity/api/{path}"))
    };

    let old_master = site.daemon(old, 0, &["master"]);
    let old_agent = agent(old);
    let old_frameworks = frameworks(old);
    fs::write(testbed.path("city"), "Bern").unwrap();
    client("secret put services/city --file city");
    let added = site.add_user(0);
    assert!(added.contains(r#""enforced":true"#), "{added}");

    // The secret is part of the file's name.
    let web = json!({ "mem": 32, "secrets": { "CITY": "services/city" }, "command": site.long_command("web-$CITY") });
    fs::write(testbed.path("shop.json"), json!({ "name": "shop", "services": { "web": web } }).to_string()).unwrap();
    client("service up shop.json --wait");
    until(testbed, &format!("{old} batch submit --master {master} --name long '{}'", site.long_command("job")));
    singularity("requests", json!({ "id": "worker", "requestType": "WORKER", "instances": 1 }));
    let resources = json!({ "cpus": 0.1, "memoryMb": 32 });
    let deploy =
        json!({ "requestId": "worker", "id": "one", "resources": resources, "command": site.long_command("worker") });
    singularity("deploys", json!({ "deploy": deploy }));
    until(testbed, "cat web-Bern job worker");
    let call_token = client("auth token shop --as ada");

    stop(old_master);
    let _new_master = site.daemon(new, 0, &["master"]);
    // The stack has no actors, which only the bearer of a valid token learns.
    let curl = format!("curl -sS --noproxy '*' -d {{}} -H 'Authorization: Bearer {}'", call_token.trim());
    until(testbed, &format!("{curl} {master}/call/shop/cart/Total | grep 'no actor node'"));
    site.assert_old_clients_work(master);
    stop(old_agent);
    let _new_agent = agent(new);
    site.assert_old_clients_work(master);
    old_frameworks.into_iter().for_each(stop);
    let _new_frameworks = frameworks(new);

    client("service scale shop 2");
    singularity("requests", json!({ "id": "worker", "requestType": "WORKER", "instances": 2 }));
    for starts in ["web-Bern", "worker"] {
        until(testbed, &format!("[ $(wc -l <{starts}) -ge 2 ]"));
        // The first instance was never replaced.
        assert_eq!(shell(testbed, &format!("kill -0 $(head -1 {starts}); wc -l <{starts}")), "2\n");
    }
    // The new command finds nothing to change in the file that the old one has deployed.
    client("service scale shop 2 --wait");
    shell(testbed, &format!("{new} deploy shop.json --master {master}"));
    assert_eq!(shell(testbed, "kill -0 $(head -1 web-Bern); wc -l <web-Bern"), "2\n");

    fs::write(testbed.path("finish"), "").unwrap();
    client("batch wait long");
    assert_eq!(shell(testbed, "wc -l <job"), "1\n");
}
