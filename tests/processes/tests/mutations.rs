//! Malformed requests on every route of every daemon. `MESOS_SEED_BASE` selects other mutations.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
};

use mesos_conformance::{TIMEOUT, Testbed, http};
use mesos_v1::{agent, executor, json, master, pb, scheduler};
use proptest::{
    prelude::RngExt,
    test_runner::{RngAlgorithm, TestRng},
};
use serde_json::{Value, json};

const JSON: &str = "application/json";

/// Valid requests, one a line: daemon, method, path and body. They name no host, and their only command is `true`.
const CORPUS: &str = include_str!("mutations/corpus.txt");

const PARAMETERS: &str = "limit offset order length path slave_id framework_id task_id container_id executor_id jsonp \
    format timeout sort within name id embed force scale version slaveId frameworkId resources volumes role";

const TEXTS: [&str; 12] =
    ["", "0", "-1", "4294967296", "18446744073709551615", "1e999", "NaN", "..", "/", "%00", "%ff%0d%0a", "%e2%82%ac"];

struct Mutator(TestRng);

impl Mutator {
    fn new() -> Mutator {
        let mut seed = [0; 32];
        seed.iter_mut().zip(std::env::var("MESOS_SEED_BASE").unwrap_or_default().bytes()).for_each(|(to, from)| *to = from);
        Mutator(TestRng::from_seed(RngAlgorithm::ChaCha, &seed))
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.0.random_range(0..choices.len())].clone()
    }

    /// Replaces one value, most often a leaf.
    fn value(&mut self, value: &mut Value) {
        let mut children: Vec<&mut Value> = match value {
            Value::Object(members) => members.values_mut().collect(),
            Value::Array(items) => items.iter_mut().collect(),
            _ => Vec::new(),
        };
        if !children.is_empty() && self.0.random_range(0..8) > 0 {
            let child = children.swap_remove(self.0.random_range(0..children.len()));
            return self.value(child);
        }
        let others = json!([
            null,
            true,
            0,
            -1,
            0.5,
            1e300,
            -1e300,
            i64::MAX,
            i64::MIN,
            u64::MAX,
            u32::MAX,
            [],
            {},
            [value, value],
            self.pick(&TEXTS),
            "é\u{0}\r\n😀",
            "€".repeat(400)
        ]);
        *value = self.pick(others.as_array().unwrap());
    }

    fn bytes(&mut self, mut bytes: Vec<u8>) -> Vec<u8> {
        let at = self.0.random_range(0..=bytes.len());
        match bytes.get_mut(at) {
            Some(byte) if self.0.random() => *byte = self.pick(&[0, 1, 0x7f, 0x80, 0xff]),
            _ => bytes.truncate(at),
        }
        bytes
    }

    fn query(&mut self) -> String {
        let names: Vec<_> = PARAMETERS.split(' ').collect();
        (0..4).map(|_| format!("{}={}", self.pick(&names), self.pick(&TEXTS))).collect::<Vec<_>>().join("&")
    }
}

/// Returns the response's head, and the connection for a stream's sake.
fn send(address: &str, line: &str, headers: &str, body: &[u8]) -> (String, BufReader<TcpStream>) {
    let request = format!("{line} at {address} with {}", body.escape_ascii());
    let mut connection = BufReader::new(http::connect(address, TIMEOUT).unwrap());
    let head = format!("{line} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\nContent-Length: {}\r\n\r\n", body.len());
    // The server may respond and close before it has read the body.
    let _ = connection.get_mut().write_all(&[head.as_bytes(), body].concat());
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(connection.read_line(&mut head).is_ok_and(|length| length > 0), "no response to {request}");
    }
    assert!(!head.starts_with("HTTP/1.1 500"), "500 for {request}");
    (head, connection)
}

fn protobuf(daemon: &str, path: &str, call: &[u8]) -> Option<Vec<u8>> {
    match (daemon, path) {
        ("master", "/api/v1") => json::decode::<master::Call>(call).ok().map(|call| pb::encode(&call)),
        ("agent", "/api/v1") => json::decode::<agent::Call>(call).ok().map(|call| pb::encode(&call)),
        (_, "/api/v1/scheduler") => json::decode::<scheduler::Call>(call).ok().map(|call| pb::encode(&call)),
        (_, "/api/v1/executor") => json::decode::<executor::Call>(call).ok().map(|call| pb::encode(&call)),
        _ => None,
    }
}

#[test]
fn no_request_causes_a_panic_or_500() {
    let testbed = Testbed::default();
    let flags = ["--marathon", "--marathon_port=0", "--chronos", "--chronos_port=0", "--resources=cpus:1;mem:256;disk:64"];
    let (mut local, master) = testbed.local(1, &flags);
    let announced = local.stdout();
    let address = |daemon: &str| announced.lines().find_map(|line| line.strip_prefix(daemon)?.strip_prefix(" at ")).unwrap();
    let (mut mutator, rounds) = (Mutator::new(), if std::env::var_os("MESOS_TEST_FULL").is_some() { 500 } else { 25 });

    let subscribe = json!({ "type": "SUBSCRIBE", "subscribe": {
        "framework_info": { "user": "nobody", "name": "mutated", "role": "idle" }, "suppressed_roles": ["idle"] } });
    let content_type = format!("Content-Type: {JSON}");
    let (head, mut events) = send(&master, "POST /api/v1/scheduler", &content_type, subscribe.to_string().as_bytes());
    let stream_id = head.lines().find(|line| line.to_lowercase().starts_with("mesos-stream-id")).unwrap();
    let subscribed = (&mut events).lines().map(Result::unwrap).find(|line| line.contains("SUBSCRIBED")).unwrap();
    let subscribed: Value = serde_json::Deserializer::from_str(&subscribed).into_iter().next().unwrap().unwrap();
    let agents = testbed.json(&["agents", "--master", &master]).unwrap();
    let corpus = CORPUS
        .replace("$FRAMEWORK", subscribed["subscribed"]["framework_id"]["value"].as_str().unwrap())
        .replace("$AGENT", agents["slaves"][0]["id"].as_str().unwrap());

    for entry in corpus.lines() {
        let [daemon, method, path, body] = entry.splitn(4, ' ').collect::<Vec<_>>()[..] else { panic!("{entry}") };
        let post = |content_type: &str, body: &[u8]| {
            let headers = format!("Content-Type: {content_type}\r\n{stream_id}");
            send(address(daemon), &format!("{method} {path}"), &headers, body).0
        };
        let valid: Value = serde_json::from_str(body).unwrap();
        let head = post(JSON, body.as_bytes());
        assert!(daemon == "agent" || head.starts_with("HTTP/1.1 2"), "{entry}: {head}");
        assert!(post(JSON, "[".repeat(100_000).as_bytes()).starts_with("HTTP/1.1 4"), "nesting: {entry}");
        for _ in 0..rounds {
            let mut mutated = valid.clone();
            mutator.value(&mut mutated);
            let mutated = mutated.to_string().into_bytes();
            post(JSON, &mutated);
            match protobuf(daemon, path, &mutated) {
                Some(encoded) => post("application/x-protobuf", &mutator.bytes(encoded)),
                None => post(JSON, &mutator.bytes(mutated)),
            };
        }
    }

    for address in ["master", "agent", "marathon", "chronos"].map(address) {
        let routes: Vec<Value> =
            serde_json::from_str(&http::get(address, "/help?format=json", TIMEOUT).unwrap().body).unwrap();
        assert!(routes.len() > 10, "{routes:?}");
        for path in routes.iter().map(|route| route["path"].as_str().unwrap()) {
            for _ in 0..rounds / 5 {
                let method = mutator.pick(&["GET", "GET", "POST", "PUT", "DELETE"]);
                let below = if mutator.0.random() { format!("/{}", mutator.pick(&TEXTS)) } else { String::new() };
                let content_type = mutator.pick(&[JSON, "application/x-www-form-urlencoded", "application/recordio"]);
                let line = format!("{method} {path}{below}?{}", mutator.query());
                send(address, &line, &format!("Content-Type: {content_type}"), mutator.query().as_bytes());
            }
        }
    }
    assert!(local.runs() && !local.stderr().contains("panic"), "{}", local.stderr());
    assert_eq!(http::get(&master, "/state", TIMEOUT).unwrap().status, 200);
}
