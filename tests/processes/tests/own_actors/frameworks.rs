//! Nodes in tasks that share an executor: gangs, pods and Thermos processes.

use super::*;

fn start(flags: &[&str]) -> (Local, String) {
    let cluster = Local::start(1, &[flags, &["--resources=cpus:4;mem:2048;disk:1024"]].concat());
    let ping = example(&cluster.testbed, "ping").display().to_string();
    (cluster, ping)
}

/// Waits until each node has been answered by a peer, and can be inspected by its name.
fn expect_peers(cluster: &Local, nodes: [&str; 2]) {
    for node in nodes {
        let state = || cluster.start_command(&format!("state {node}/pinger")).wait(TIMEOUT);
        assert!(cluster.testbed.eventually(TIMEOUT, || state().stdout.contains("\"127.0.0.1:")), "{:?}", state());
        cluster.expect(&format!("mailbox {node}/counter"), 0, &["counter@"]);
        cluster.expect("tree", 0, &[&format!("({node} on ")]);
    }
}

#[test]
fn gang_members_share_a_sandbox() {
    let (cluster, ping) = start(&["--with=batch", "--batch_port=0"]);
    // With a second role, the master cannot take the executor's role from its framework.
    let submit = "batch submit --role=eng --mem=256";
    cluster.expect(&format!("{submit} --gang=2 --group=train {ping}"), 0, &[]);
    expect_peers(&cluster, ["train.0", "train.1"]);
    cluster.expect(&format!("{submit} --wait --group=train.client {ping} eng:train.1/counter"), 0, &[]);
    cluster.expect(&format!("{submit} --wait {ping}"), 1, &["this task has no identity"]);
    cluster.expect(&format!("{submit} --group=a/b {ping}"), 1, &["not the name of a group"]);
    cluster.expect("batch cancel 1", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || !cluster.expect("tree", 0, &[]).contains("(train.")));
}

#[test]
fn containers_of_a_marathon_pod() {
    let (cluster, ping) = start(&["--with=marathon", "--marathon_port=0"]);
    let deploy = |definition: &Value, status, texts: &[&str]| {
        fs::write(cluster.testbed.path("app.json"), definition.to_string()).unwrap();
        cluster.expect("app deploy app.json", status, texts);
    };
    let container = |name: &str| json!({ "name": name, "resources": { "cpus": 0.5, "mem": 256 }, "exec": { "command": { "shell": ping } } });
    let mut pod =
        json!({ "id": "/pod", "labels": { "mesos.group": "shop" }, "containers": [container("a"), container("b")] });
    deploy(&pod, 0, &[]);
    expect_peers(&cluster, ["shop.a", "shop.b"]);

    pod["containers"][0]["labels"] = json!({ "mesos.group": "other" });
    deploy(&pod, 1, &["move the mesos.group labels to the pod"]);
    let app = json!({ "id": "/app", "cmd": ping, "labels": { "mesos.group": "two words" } });
    deploy(&app, 1, &["/labels", "not the name of a group"]);
}

#[test]
fn processes_of_an_aurora_task() {
    let port = ports::free();
    let (cluster, ping) = start(&["--with=aurora", &format!("--aurora_port={port}")]);
    let client = http::Client::start().unwrap();
    let user = nix::unistd::User::from_uid(nix::unistd::getuid()).unwrap().unwrap().name;
    let create_job = |group: &str| {
        let key = json!({ "rec": { "1": { "str": user }, "2": { "str": "prod" }, "3": { "str": "ping" } } });
        let data = json!({ "task": { "processes": [{ "name": "a", "cmdline": ping }, { "name": "b", "cmdline": ping }] } });
        let task = json!({ "rec": {
            "25": { "rec": { "1": { "str": "AuroraExecutor" }, "2": { "str": data.to_string() } } },
            "27": { "set": ["rec", 1, { "1": { "str": "mesos.group" }, "2": { "str": group } }] },
            "32": { "set": ["rec", 3, { "1": { "dbl": 1 } }, { "2": { "i64": 512 } }, { "3": { "i64": 256 } }] },
        } });
        let call = json!([1, "createJob", 1, 0, { "1": { "rec": { "6": task, "8": { "i32": 1 }, "9": key } } }]);
        let response =
            wait(client.request(&format!("http://127.0.0.1:{port}"), http::Request::post("/api", &call), TIMEOUT));
        response.map(|response| String::from_utf8_lossy(&response.body).into_owned()).unwrap_or_default()
    };
    assert!(cluster.testbed.eventually(TIMEOUT, || create_job("two words").contains("not the name of a group")));
    create_job("shop");
    expect_peers(&cluster, ["shop.0.a", "shop.0.b"]);
    cluster.expect("tree shop.0", 0, &["(shop.0.a on ", "(shop.0.b on "]);
}
