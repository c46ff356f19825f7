//! Three masters and two agents in network namespaces. Each host is cut off in turn while a Marathon service answers.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use mesos_conformance::skip::needs_full_run;
use mesos_conformance::{Program, TIMEOUT, Testbed, docker, http, zookeeper};
use serde_json::{Value, json};

use super::{has_programs, shell, until};

pub(crate) const MASTERS: [&str; 3] = ["10.70.0.10", "10.70.0.11", "10.70.0.12"];
pub(crate) const AGENTS: [&str; 2] = ["10.70.0.20", "10.70.0.21"];
const SERVICE_PORT: u16 = 31000;

/// A bridge in the test's own namespace, and a namespace for each host that is named after its address.
pub(crate) const NETWORK: &str = "
    mount -t tmpfs none /run
    ip link add switch type bridge && ip address add 10.70.0.1/24 dev switch && ip link set switch up
    for n in 10 11 12 20 21; do
        host=10.70.0.$n
        ip netns add $host
        ip link add to$host type veth peer name eth0 netns $host
        ip link set to$host master switch up
        ip -n $host address add $host/24 dev eth0 && ip -n $host link set eth0 up && ip -n $host link set lo up
    done
    $MESOS cluster new-key key";

fn start(testbed: &Testbed, host: &str, words: &[&str], variables: &[(&str, &str)]) -> Program {
    let mut command = testbed.command_at("ip", &[&["netns", "exec", host, &testbed.mesos()], words].concat());
    command.env("MESOS_CLUSTER_KEY", testbed.path("key")).envs(variables.iter().copied());
    testbed.launch(command)
}

/// Calls the Marathon on `host` until it succeeds.
#[track_caller]
fn marathon(testbed: &Testbed, host: &str, method: &str, path: &str, body: &Value) -> Value {
    let body = if body.is_null() { String::new() } else { format!("-H 'Content-Type: application/json' -d '{body}'") };
    let curl = format!("curl -fsS --noproxy '*' -m 5 -u ops:secret -X {method} {body} 'http://{host}:8080/v2/{path}'");
    serde_json::from_str(&until(testbed, &curl)).unwrap()
}

/// Waits until an app has `count` running tasks and no others, and returns their ids.
#[track_caller]
fn running(testbed: &Testbed, host: &str, app: &str, count: usize) -> BTreeSet<String> {
    let mut tasks = Vec::new();
    let settled = testbed.eventually(TIMEOUT, || {
        tasks =
            marathon(testbed, host, "GET", &format!("apps/{app}/tasks"), &Value::Null)["tasks"].as_array().unwrap().clone();
        tasks.len() == count && tasks.iter().all(|task| task["state"] == "TASK_RUNNING")
    });
    assert!(settled, "{app}: {tasks:#?}");
    tasks.iter().map(|task| task["id"].to_string()).collect()
}

fn answers(agent: &str) -> bool {
    let answer = http::get(&format!("{agent}:{SERVICE_PORT}"), "/", Duration::from_secs(3));
    answer.is_ok_and(|answer| answer.body == "hello\n")
}

fn survives_each_host(with_zookeeper: bool) {
    if !(needs_full_run()
        && has_programs(&["busybox", "curl"])
        && (!with_zookeeper || zookeeper::is_installed())
        && docker::isolate())
    {
        return;
    }
    let testbed = &Testbed::default();
    shell(testbed, NETWORK);
    let list = |port: u16| MASTERS.map(|host| format!("{host}:{port}")).join(",");
    let masters = if with_zookeeper { format!("zk://{}/mesos", list(2181)) } else { list(5050) };
    let mut daemons = Vec::new();
    for (host, id) in MASTERS.into_iter().zip(1..) {
        let mut variables = vec![("MESOS_IP", host), ("MESOS_HOSTNAME", host), ("MESOS_WORK_DIR", host)];
        if with_zookeeper {
            let address = format!("{host}:2181");
            daemons.push(testbed.launch(zookeeper::server(testbed, &["ip", "netns", "exec", host], &address, id, &MASTERS)));
            variables.extend([("MESOS_ZK", masters.as_str()), ("MESOS_QUORUM", "2"), ("MESOS_REGISTRY", "in_memory")]);
        } else {
            variables.push(("MESOS_MASTERS", &masters));
        }
        daemons.push(start(testbed, host, &["master", "--agent_ping_timeout=2secs"], &variables));
        let words = ["marathon", "--master", &masters, "--http_credentials=ops:secret"];
        daemons.push(start(testbed, host, &words, &[("MARATHON_HTTP_ADDRESS", host), ("MARATHON_HOSTNAME", host)]));
    }
    for host in AGENTS {
        let resources = format!("--resources=cpus:2;mem:1024;ports:[{SERVICE_PORT}-{SERVICE_PORT}]");
        let variables = [("MESOS_IP", host), ("MESOS_HOSTNAME", host), ("MESOS_WORK_DIR", host), ("MESOS_MASTER", &masters)];
        daemons.push(start(testbed, host, &["agent", &resources], &variables));
    }
    let web = json!({ "instances": 2, "cpus": 0.1, "mem": 32, "cmd": "echo hello >index.html; exec busybox httpd -f -p $PORT0",
        "unreachableStrategy": { "inactiveAfterSeconds": 600, "expungeAfterSeconds": 600 } });
    marathon(testbed, MASTERS[0], "PUT", "apps/web?force=true", &web);
    let tasks = running(testbed, MASTERS[0], "web", 2);
    assert!(testbed.eventually(TIMEOUT, || AGENTS.into_iter().all(answers)));

    let mesos = format!("MESOS_CLUSTER_KEY=key MESOS_MASTER={masters} $MESOS");
    let cut_each_host = || {
        for (n, host) in MASTERS.into_iter().enumerate() {
            until(testbed, &format!("[ $({mesos} masters | grep -c ' up ') = 3 ] && {mesos} masters transfer {host}:5050"));
            shell(testbed, &format!("ip link set to{host} nomaster"));
            until(testbed, &format!("{mesos} resolve {masters} | grep -v {host}"));
            // The other hosts can still deploy.
            let (other, app) = (MASTERS[(n + 1) % 3], format!("during-{n}"));
            let idle = json!({ "cpus": 0.1, "mem": 32, "cmd": "sleep 1000", "portDefinitions": [] });
            marathon(testbed, other, "PUT", &format!("apps/{app}?force=true"), &idle);
            running(testbed, other, &app, 1);
            shell(testbed, &format!("ip link set to{host} master switch"));
            assert_eq!(running(testbed, host, "web", 2), tasks);
        }
        for host in AGENTS {
            shell(testbed, &format!("ip link set to{host} nomaster"));
            until(
                testbed,
                &format!(
                    "curl -fsS --noproxy '*' -m 5 -u ops:secret {}:8080/v2/apps/web | grep TASK_UNREACHABLE",
                    MASTERS[0]
                ),
            );
            shell(testbed, &format!("ip link set to{host} master switch"));
            assert_eq!(running(testbed, MASTERS[0], "web", 2), tasks);
        }
    };
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        let client = scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                // One request may wait for a host that comes back, and the next meet the other one being cut off.
                assert!(AGENTS.into_iter().cycle().take(3).any(answers), "no instance of the service answers");
                thread::sleep(Duration::from_millis(100));
            }
        });
        let cut = scope.spawn(cut_each_host).join();
        done.store(true, Ordering::Relaxed);
        assert!(client.join().is_ok() && cut.is_ok());
    });
}

#[test]
fn with_zookeeper() {
    survives_each_host(true);
}

#[test]
fn with_a_list_of_masters() {
    survives_each_host(false);
}
