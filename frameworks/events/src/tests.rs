//! Both layers and the client in the simulator.

mod faults;
mod formats;
mod memory;

use std::sync::Arc;

use libprocess::{
    http::Request,
    prelude::*,
    testing::{Sim, seeds, simulate},
};
use mesos_access::security::Security;
use parking_lot::Mutex;
use serde_json::{Value, json};

use self::memory::{Memory, Store};
use crate::{
    MAX_EVENT_BYTES, Payload, api, backend,
    client::{Client, Quic, Start},
};

const KEY: &str = "the-first-key-of-the-tests-0123456789";
const BACKENDS: [&str; 2] = ["10.0.1.1:7000", "10.0.1.2:7000"];
const APIS: [&str; 2] = ["10.0.2.1:7000", "10.0.2.2:7000"];

struct Rig {
    sim: Sim,
    store: Arc<Mutex<Store>>,
    backends: Vec<Node>,
    apis: Vec<Node>,
    operator: Node,
}

impl Rig {
    async fn start(sim: &Sim) -> Rig {
        let operator = sim.node("10.0.3.1:7000").role(Role::Operator).start().await;
        let mut rig = Rig { sim: sim.clone(), store: Arc::default(), backends: Vec::new(), apis: Vec::new(), operator };
        for (backend, api) in BACKENDS.into_iter().zip(APIS) {
            rig.backends.push(sim.node(backend).role(Role::Framework).start().await);
            rig.start_backend(&rig.backends[rig.apis.len()]).await;
            rig.apis.push(sim.node(api).role(Role::Framework).start().await);
        }
        for node in &rig.apis {
            start_api(node, KEY, None).await;
        }
        sim.clock().advance(secs(3)).await;
        rig
    }

    async fn start_backend(&self, node: &Node) {
        let config = backend::Config {
            name: "events".into(),
            kafka: Vec::new(),
            kafka_user: String::new(),
            kafka_password: None,
            partitions: 1,
            max_sessions: 30,
            buffer_memory: 16,
            session_timeout_secs: 60,
        };
        let log = Memory { store: self.store.clone(), node: node.clone(), broker: self.operator.clone() };
        backend::start_on(node, config, Arc::new(log)).await.unwrap();
    }

    fn client(&self) -> Client<Quic> {
        Client::new(Quic::new(self.operator.clone(), self.apis.iter().map(Node::address).collect()))
    }

    /// One attempt, on the first API node.
    async fn call(&self, name: &str, body: Value) -> (u16, Value) {
        let request = Request::post(&format!("/events/v1/{name}"), &body);
        let response = self.operator.fetch(self.apis[0].address(), request, secs(35)).await.unwrap();
        (response.status, serde_json::from_slice(&response.body).unwrap())
    }

    async fn ok(&self, name: &str, body: Value) -> Value {
        let (status, response) = self.call(name, body).await;
        assert_eq!(status, 200, "{response}");
        response
    }

    async fn allocate(&self, mode: &str) -> Value {
        self.ok("allocate", json!({ "topic": "orders", "mode": mode })).await["cookie"].take()
    }

    /// The values of the back ends' metrics whose names contain `part`.
    async fn metrics(&self, part: &str) -> Vec<f64> {
        let mut values = Vec::new();
        for node in &self.backends {
            let all = node.metrics().snapshot_until(node.sleep(secs(1))).await;
            values.extend(all.into_iter().filter(|(name, _)| name.contains(part)).map(|(_, value)| value));
        }
        values
    }

    fn stored(&self) -> usize {
        self.store.lock().records.values().map(Vec::len).sum()
    }

    async fn read_all(&self) -> Vec<String> {
        let client = self.client();
        let (mut reader, end) = client.readers("orders", Start::Oldest).await.unwrap().remove(0);
        let mut texts = Vec::new();
        while reader.offset().is_none_or(|offset| offset < end) {
            texts.extend(
                reader.read(secs(0)).await.unwrap().into_iter().map(|event| String::from_utf8(event.data.0).unwrap()),
            );
        }
        texts
    }
}

async fn start_api(node: &Node, key: &str, other: Option<&str>) {
    let config = api::Config {
        name: "events".into(),
        backends: BACKENDS.iter().map(|address| address.parse().unwrap()).collect(),
        backends_file: None,
        payload_key: key.into(),
        other_payload_keys: other.map(Into::into),
    };
    let mut keys = crate::keys::Keys::parse(key, other.unwrap_or_default()).unwrap();
    let random = node.random();
    keys.new_salt = Box::new(move || random.bytes());
    api::start_on(node, config, keys, 2).await.unwrap();
}

fn events(texts: &[&str]) -> Vec<Payload> {
    texts.iter().map(|text| Payload(text.as_bytes().to_vec())).collect()
}

#[test]
fn every_call_can_be_repeated() {
    simulate(seeds(3), async |sim| {
        let rig = Rig::start(&sim).await;
        let twice = async |name, body: Value| {
            let first = rig.ok(name, body.clone()).await;
            assert_eq!(rig.ok(name, body).await["events"], first["events"]);
            first
        };
        let mut cookie = rig.allocate("write").await;
        for batch in [["secret one", "two"], ["three", "four"]] {
            cookie = twice("write", json!({ "cookie": cookie, "events": events(&batch) })).await["cookie"].take();
        }
        twice("acknowledge", json!({ "cookie": cookie })).await;
        assert_eq!(rig.stored(), 4);
        assert!(rig.store.lock().records.values().flatten().all(|record| !record.windows(6).any(|part| part == b"secret")));
        twice("dispose", json!({ "cookie": cookie })).await;

        let first = twice("read", json!({ "cookie": rig.allocate("read").await, "max": 3 })).await;
        assert_eq!((&first["events"][2]["data"], &first["next"]), (&json!("dGhyZWU="), &json!(3)));
        twice("acknowledge", json!({ "cookie": first["cookie"] })).await;
        sim.clock().advance(secs(1)).await;
        assert_eq!(rig.metrics("/reader-").await, [1.0]);
        let second = twice("read", json!({ "cookie": first["cookie"] })).await;
        assert_eq!(second["events"], json!([{ "offset": 3, "data": "Zm91cg==" }]));
    });
}

#[test]
fn waiting_reader_gets_a_new_event_at_once() {
    simulate(seeds(3), async |sim| {
        let rig = Rig::start(&sim).await;
        let client = rig.client();
        let mut writer = client.writer("orders", None).await.unwrap();
        writer.publish(events(&["old"])).await.unwrap();
        let mut reader = client.reader("orders", 0, Start::Last(0)).await.unwrap();
        let begun = sim.clock().now();
        let publish = async {
            rig.operator.sleep(secs(2)).await;
            writer.publish(events(&["new"])).await.unwrap();
        };
        let (read, ()) = futures_util::future::join(reader.read(secs(10)), publish).await;
        assert_eq!(read.unwrap()[0].data, events(&["new"])[0]);
        assert!(sim.clock().now() - begun < secs(4));
    });
}

#[test]
fn idle_sessions_expire_and_their_cookies_stay_valid() {
    simulate(seeds(3), async |sim| {
        let rig = Rig::start(&sim).await;
        let client = rig.client();
        let actors = || rig.backends.iter().map(Node::actors).sum::<usize>();
        let before = actors();
        let mut writer = client.writer("orders", None).await.unwrap();
        let mut reader = client.reader("orders", 0, Start::Oldest).await.unwrap();
        for text in ["one", "two"] {
            writer.publish(events(&[text])).await.unwrap();
            assert_eq!(
                Vec::from_iter(reader.read(secs(0)).await.unwrap().into_iter().map(|event| event.data)),
                events(&[text])
            );
            assert_eq!(actors(), before + 3);
            sim.clock().advance(secs(61)).await;
            assert_eq!((actors(), rig.metrics("events/sessions").await), (before, vec![0.0, 0.0]));
            assert_eq!(rig.metrics("buffer_free_bytes").await, [f64::from(8 << 20); 4]);
        }
    });
}

#[test]
fn full_buffer_and_too_many_sessions_name_a_time_to_retry() {
    simulate(seeds(1), async |sim| {
        let rig = Rig::start(&sim).await;
        let mut cookie = rig.allocate("write").await;
        rig.store.lock().response_delay = secs(10);
        let large = [Payload(vec![0; MAX_EVENT_BYTES])];
        for _ in 0..7 {
            cookie = rig.ok("write", json!({ "cookie": cookie, "events": large })).await["cookie"].take();
        }
        let (status, error) = rig.call("write", json!({ "cookie": cookie, "events": large })).await;
        assert_eq!((status, &error["retry_after_ms"]), (429, &json!(100)));
        assert_eq!(rig.metrics("/writer-").await, [7.0]);

        let mut statuses = Vec::new();
        for _ in 0..61 {
            statuses.push(rig.call("allocate", json!({ "topic": "orders", "mode": "write" })).await.0);
        }
        assert!(statuses.contains(&429) && rig.metrics("events/sessions").await.iter().all(|count| *count <= 30.0));
    });
}

#[test]
fn bad_calls_are_refused_with_their_cause() {
    simulate(seeds(1), async |sim| {
        let rig = Rig::start(&sim).await;
        let (writer, reader) = (rig.allocate("write").await, rig.allocate("read").await);
        let forged = format!("{}AAAA", writer.as_str().unwrap());
        for (name, body, status, cause) in [
            ("allocate", json!({ "topic": "__consumer_offsets", "mode": "read" }), 400, "starts with a letter"),
            ("allocate", json!({ "topic": "orders", "mode": "read", "partiton": 1 }), 400, "partiton"),
            ("allocate", json!({ "topic": "orders", "mode": "write", "last": 1 }), 400, "for readers"),
            ("allocate", json!({ "topic": "orders", "mode": "read", "partition": 1 }), 404, "0 to 0"),
            ("allocate", json!({ "topic": "orders", "mode": "read", "from": 5 }), 410, "0 to 0"),
            ("allocate", json!({ "topic": "order", "mode": "read" }), 404, "no such topic"),
            ("read", json!({ "cookie": writer }), 400, "other mode"),
            ("read", json!({ "cookie": reader, "wait_ms": 10_001 }), 400, "wait_ms"),
            ("write", json!({ "cookie": forged, "events": [] }), 400, "damaged"),
            ("write", json!({ "cookie": writer, "events": ["text!"] }), 400, "Base64"),
            ("write", json!({ "cookie": writer, "events": vec![""; 1001] }), 413, "split"),
            ("write", json!({ "cookie": writer, "events": [Payload(vec![0; MAX_EVENT_BYTES + 1])] }), 413, "256 KiB"),
            ("publish", json!({}), 404, "openapi.json"),
        ] {
            let response = rig.call(name, body).await;
            assert!(
                response.0 == status && response.1["message"].as_str().unwrap().contains(cause),
                "{cause}: {response:?}"
            );
        }
        assert_eq!(rig.stored(), 0);
    });
}

#[test]
fn key_is_rotated_and_a_missing_one_skips_nothing() {
    const NEW_KEY: &str = "the-second-key-of-the-tests-0123456789";
    simulate(seeds(1), async |sim| {
        let mut rig = Rig::start(&sim).await;
        let cookie = rig.allocate("write").await;
        let mut written =
            rig.ok("write", json!({ "cookie": cookie, "events": events(&["old"]), "acknowledge": true })).await;
        let restart = async |rig: &mut Rig, key, other| {
            sim.crash(&rig.apis[0]);
            rig.apis[0] = sim.restart(&rig.apis[0]).await;
            start_api(&rig.apis[0], key, other).await;
            sim.clock().advance(secs(20)).await;
        };
        restart(&mut rig, NEW_KEY, Some(KEY)).await;
        rig.ok("write", json!({ "cookie": written["cookie"].take(), "events": events(&["new"]), "acknowledge": true }))
            .await;
        assert_eq!(rig.read_all().await, ["old", "new"]);

        restart(&mut rig, KEY, None).await;
        let batch = rig.ok("read", json!({ "cookie": rig.allocate("read").await })).await;
        assert_eq!(batch["events"].as_array().unwrap().len(), 1);
        let (status, error) = rig.call("read", json!({ "cookie": batch["cookie"] })).await;
        assert!(status == 422 && error["message"].as_str().unwrap().contains("record 1 of orders-0 needs a key"), "{error}");
    });
}

#[test]
fn only_key_holders_are_served_before_the_policy() {
    simulate(seeds(1), async |sim| {
        let rig = Rig::start(&sim).await;
        let node = &rig.apis[0];
        node.set_gate(Security::for_client());
        let allocate = || Request::post("/events/v1/allocate", &json!({ "topic": "orders", "mode": "write" }));
        assert_eq!(node.handle_request(allocate()).await.status, 503);
        assert_eq!(node.handle_request(Request::get("/events/ready")).await.status, 503);
        rig.allocate("write").await;

        Security::of(node).set_policy(Default::default());
        assert_eq!(node.handle_request(allocate()).await.status, 200);
        assert_eq!(node.handle_request(Request::get("/events/ready")).await.status, 200);
    });
}
