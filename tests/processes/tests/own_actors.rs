//! The examples `ping`, `deadlock` and `crawler` on `mesos local`. `tests/systems/catalogue/actors.py` has separate hosts and two teams.

mod frameworks;
mod metrics;
mod partitions;
mod related;
mod typed_tasks;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, RwLock},
    time::Duration,
};

use libprocess::{http, os::blocking::wait, prelude::*};
use mesos_conformance::{TIMEOUT, Testbed, clusters::Local, mock_server::MockServer, ports};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::services::Cluster;

pub(crate) fn example(testbed: &Testbed, name: &str) -> PathBuf {
    let path = Path::new(&testbed.mesos()).with_file_name(format!("examples/{name}"));
    assert!(path.exists(), "run `cargo build --workspace --example {name}` first");
    path
}

#[test]
fn generated_stack_runs_on_every_agent() {
    let cluster = Cluster::with("services", 2);
    let testbed = &cluster.testbed;
    cluster.expect("new actors ping", 0, &["cd ping"]);
    // The crate has the example's sources. `tests/new-framework` compiles it.
    fs::create_dir_all(testbed.path("ping/target/release")).unwrap();
    let mut foreign = fs::read("/bin/true").unwrap();
    // The machine in its ELF header.
    foreign[18] = 22;
    fs::write(testbed.path("ping/target/release/ping"), foreign).unwrap();
    cluster.expect("service up ping/ping.yaml", 1, &["2 of 2 agents cannot run ping: it is built for s390x"]);
    fs::copy(example(testbed, "ping"), testbed.path("ping/target/release/ping")).unwrap();
    cluster.expect("service up ping/ping.yaml --wait", 0, &["2/2 ready"]);
    cluster.expect("mailbox ping.node-0/counter", 0, &["counter@"]);
    cluster.expect("tree", 0, &["(ping.node-1 on ", "registrar"]);
    cluster.expect("mailbox pong/counter", 1, &["no actor node", "actors: true"]);
    assert!(testbed.eventually(TIMEOUT, || cluster.expect("state ping.node-1/pinger", 0, &[]).contains("127.0.0.1")));

    let mut client = testbed.command_at(example(testbed, "ping"), &["ping.node/counter"]);
    client.env("MESOS_MASTER", &cluster.master);
    let ended = testbed.launch(client).wait(TIMEOUT);
    assert!(ended.status == 0 && ended.stdout.contains("has counted"), "{ended:?}");

    let run = "run --mem=256 --role=services";
    let ping = example(testbed, "ping").display().to_string();
    cluster.expect(&format!("{run} --group=ping {ping} ping.node/counter"), 0, &["has counted"]);
    cluster.expect(&format!("{run} --group=other {ping} ping.node/counter"), 1, &["no actor node"]);
    cluster.expect(&format!("{run} {ping}"), 1, &["this task has no identity"]);
}

#[test]
fn one_command_builds_and_rolls_out_an_edit() {
    let cluster = Cluster::with("services", 1);
    let testbed = &cluster.testbed;
    cluster.write(
        "Cargo.toml",
        "[package]\nname = 'say'\nedition = '2024'\n[[bin]]\nname = 'say'\npath = 'main.rs'\n[workspace]",
    );
    cluster.write("say.yaml", "{name: say, services: {main: {upload: [target/release/say], command: ./say}}}");
    for (word, status) in [(r#""first""#, 0), ("unquoted", 1), (r#""second""#, 0)] {
        cluster.write("main.rs", &format!("fn main() {{ println!({word}); loop {{ std::thread::park() }} }}"));
        let mut up = cluster.command("service up say.yaml --build --wait");
        up.env("PATH", format!("{}:/usr/bin:/bin", Path::new(env!("CARGO")).parent().unwrap().display()));
        let ended = testbed.launch(up).wait(TIMEOUT);
        assert_eq!(ended.status, status, "{ended:?}");
    }
    assert!(testbed.eventually(TIMEOUT, || cluster.expect("logs say", 0, &[]).contains("second")));
    assert!(!testbed.path("target/release").exists());
}

#[test]
fn deadlock_across_tasks_is_explained_bundled_and_ended() {
    let cluster = Cluster::with("services", 1);
    let testbed = &cluster.testbed;
    let node = json!({ "command": example(testbed, "deadlock"), "actors": true, "instances": 3 });
    fs::write(testbed.path("ring.yaml"), json!({ "name": "ring", "services": { "node": node } }).to_string()).unwrap();
    cluster.expect("service up ring.yaml --wait", 0, &[]);
    let cycle = ["deadlock: 3 actors", "handles Audit and awaits the reply to Balance from ring.node-"];
    assert!(testbed.eventually(TIMEOUT, || cluster.expect("status", 0, &[]).contains(cycle[1])));
    cluster.expect("mailbox ring.node-0/account", 0, &["awaits a reply from account@"]);
    let types = cluster.expect("top --by type", 0, &[]);
    let first_row =
        Vec::from_iter(types.lines().find(|line| line.ends_with("deadlock::Account")).unwrap().split_whitespace());
    assert_eq!(first_row[..2], ["3", "3"]);

    cluster.expect("doctor --bundle report.tar.gz", 1, &cycle);
    cluster.expect("doctor --bundle report.tar.gz", 1, &["report.tar.gz exists"]);
    let unpacked = std::process::Command::new("tar").arg("-xzvOf").arg(testbed.path("report.tar.gz")).output().unwrap();
    let [names, contents] = [unpacked.stderr, unpacked.stdout].map(|bytes| String::from_utf8(bytes).unwrap());
    assert!(
        ["/ring.node-2-", "/master-", "flags.json", "log.txt", "exits.json"].iter().all(|name| names.contains(name)),
        "{names}"
    );
    assert!(contents.contains(r#""kind": "Balance""#) && !contents.contains("open-sesame"));

    let explanation = cluster.expect("why actor ring.node-0/account", 0, &cycle);
    let advice = explanation.split('`').nth(1).unwrap();
    cluster.expect(advice.strip_prefix("mesos ").unwrap(), 0, &["account has ended"]);
    assert!(testbed.eventually(TIMEOUT, || !cluster.expect("status", 0, &[]).contains("deadlock")));
    cluster.expect("exits ring", 0, &["killed", "last: "]);

    cluster.expect("actor suspend ring.node-0/account", 0, &[]);
    cluster.expect("status", 0, &["suspended: ring.node-0/account"]);
}

#[test]
fn program_runs_alone() {
    let testbed = Testbed::default();
    let mut program = testbed.launch(testbed.command_at(example(&testbed, "ping"), &[]));
    program.wait_until("it says how to inspect it", TIMEOUT, |program| program.stderr().ends_with("`\n"));
    let log = program.stderr();
    let command = Vec::from_iter(log.split('`').nth(1).unwrap().split(' ').skip(1));
    assert!(testbed.eventually(TIMEOUT, || testbed.run(&command, TIMEOUT).stdout.contains("counter")));
    program.signal(Signal::SIGTERM);
    assert_eq!(program.wait(TIMEOUT).status, 0);
}

#[test]
fn crawler_keeps_the_results_that_finish_without_a_scheduler() {
    let gate = Arc::new(RwLock::new(()));
    let closed = gate.write().unwrap();
    let site = MockServer::start({
        let gate = gate.clone();
        move |exchange| {
            let page = match exchange.path.strip_prefix("/slow/") {
                Some(number) => {
                    drop(gate.read());
                    format!(r#"<a href="../leaf/{number}#top"> <a href="mailto:nobody">"#)
                }
                None => (1..=4).map(|number| format!(r#"<a href="/slow/{number}">"#)).collect(),
            };
            exchange.reply("200 OK", page);
        }
    });
    // The executor leaves CPUs for three tasks.
    let cluster = Local::start(1, &["--resources=cpus:2;mem:1024"]);
    let testbed = &cluster.testbed;
    let client = http::Client::start().unwrap();
    let start_scheduler = || {
        let port = ports::free().to_string();
        let scheduler =
            testbed.launch(testbed.command_at(example(testbed, "crawler"), &["--master", &cluster.master, "--port", &port]));
        (scheduler, format!("http://127.0.0.1:{port}"))
    };
    let call = |url: &str, request| -> Value {
        let response = wait(client.request(url, request, TIMEOUT));
        response.ok().and_then(|response| serde_json::from_slice(&response.body).ok()).unwrap_or_default()
    };
    let root = format!("http://{}/", site.address);

    let (scheduler, url) = start_scheduler();
    assert!(testbed.eventually(TIMEOUT, || call(&url, http::Request::post("/pages", &root))["pages"].is_object()));
    assert!(testbed.eventually(TIMEOUT, || site.requests("/slow/") == 3), "{}", scheduler.stderr());
    assert!(call(&url, http::Request::get("/pages"))["turns"].as_u64().unwrap() > 0, "no executor reached it by PID");
    cluster.expect("tree crawler", 0, &["(tasks.", "executor", "driver", "-slow-"]);
    cluster.expect("mailbox crawler/executor", 0, &["executor@"]);

    scheduler.signal(Signal::SIGKILL);
    drop(closed);
    assert!(testbed.eventually(TIMEOUT, || cluster.expect("state crawler/driver", 0, &[]).contains("\"tasks\": 0")));
    let (scheduler, url) = start_scheduler();
    let pages = || call(&url, http::Request::get("/pages"))["pages"].as_object().cloned().unwrap_or_default();
    let is_done = || pages().values().filter(|page| page["Ok"].is_array()).count() == 9;
    assert!(testbed.eventually(TIMEOUT, is_done), "{:?}\n{}", pages(), scheduler.stderr());
    assert_eq!(pages()[&format!("{root}slow/2")]["Ok"], json!([format!("{root}leaf/2")]));
    assert_eq!((site.requests("/slow/"), site.requests("/leaf/")), (4, 4));
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "crawler.take_turn", version = 1)]
struct TakeTurn(Reply<Duration>);

#[test]
fn typed_messages_to_a_framework_obey_the_policy() {
    let cluster = Local::start(1, &[]);
    let testbed = &cluster.testbed;
    cluster.expect("user add admin --administrator --no-password", 0, &[]);
    cluster.expect("user add member --role=eng --no-password", 0, &[]);
    let port = ports::free();
    let flags = ["--master", &cluster.master, "--port", &port.to_string()];
    let _scheduler = testbed.launch(testbed.command_at(example(testbed, "crawler"), &flags));
    let [admin, member] = ["admin", "member"].map(|user| {
        let token = cluster.expect(&format!("cluster token --role=operator --principal={user}"), 0, &[]);
        let master = cluster.master.parse().unwrap();
        let builder = Node::builder().bind("127.0.0.1:0").join_token(token.parse().unwrap());
        wait(builder.enrol_at(move || Ok(vec![master])).start()).unwrap()
    });
    let ask = |node: &Node| wait(node.pid(&Address::new("crawler", ([127, 0, 0, 1], port).into())).ask(TakeTurn, TIMEOUT));
    assert!(testbed.eventually(TIMEOUT, || ask(&admin).is_ok()));
    assert_eq!(ask(&member), Err(AskError::Unanswered));
}
