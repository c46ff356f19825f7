//! The v1 scheduler API.

use libprocess::http::{Basic, Reader, Request, Response};
use libprocess::prelude::*;
use libprocess::testing::{seeds, simulate};
use mesos_protocol::prelude::*;
use mesos_v1::scheduler::{Call, Event};
use mesos_v1::{Encoding, record_io};
use serde_json::{Value, json};

use super::kit::*;

fn request(encoding: Encoding, call: &Value) -> Request {
    let mut request = Request::post("/api/v1/scheduler", call);
    if encoding == Encoding::Protobuf {
        request.body = encoding.encode(&Encoding::Json.decode::<Call>(&request.body).unwrap());
    }
    with(with(request, "content-type", encoding.media_type()), "accept", encoding.media_type())
}

fn with(mut request: Request, header: &str, value: &str) -> Request {
    request.headers.insert(header.into(), value.into());
    request
}

pub(super) fn signed(mut request: Request, authorization: Option<&str>) -> Request {
    request.headers.extend(authorization.map(|value| ("authorization".to_owned(), value.to_owned())));
    request
}

fn subscription(id: &Value) -> Value {
    subscription_of(json!({ "user": "web", "name": "http", "id": id, "failover_timeout": 600 }))
}

pub(super) fn subscription_of(info: Value) -> Value {
    json!({ "type": "SUBSCRIBE", "framework_id": info["id"], "subscribe": { "framework_info": info } })
}

pub(super) fn task(id: &str, offer: &Value, cpus: f64) -> Value {
    let resources = json!([{ "name": "cpus", "type": "SCALAR", "scalar": { "value": cpus } }]);
    json!({ "name": id, "task_id": { "value": id }, "agent_id": offer["agent_id"], "resources": resources, "command": { "value": "true" } })
}

pub(super) fn accept(offer: &Value, tasks: &[Value]) -> Value {
    json!({ "offer_ids": [offer["id"]], "operations": [{ "type": "LAUNCH", "launch": { "task_infos": tasks } }] })
}

pub(super) struct Client {
    node: Node,
    encoding: Encoding,
    body: Option<Reader>,
    stream_id: String,
    authorization: Option<String>,
    pub(super) id: Value,
}

impl Client {
    async fn open(stage: &Stage, encoding: Encoding, id: &Value) -> Client {
        Client { id: id.clone(), ..Client::send(stage, encoding, request(encoding, &subscription(id))).await }
    }

    pub(super) async fn send(stage: &Stage, encoding: Encoding, subscription: Request) -> Client {
        let authorization = subscription.headers.get("authorization").cloned();
        let response = stage.node.handle_request(subscription).await;
        assert_eq!((response.status, &*response.content_type), (200, encoding.media_type()));
        let stream_id = response.headers["mesos-stream-id"].clone();
        Client { node: stage.node.clone(), encoding, body: response.stream, stream_id, authorization, id: Value::Null }
    }

    async fn subscribe(stage: &Stage, encoding: Encoding, id: &Value) -> Client {
        let mut client = Client::open(stage, encoding, id).await;
        let subscribed = client.read().await.unwrap()["subscribed"].take();
        assert_eq!(subscribed["master_info"]["version"], "1.11.0");
        assert_eq!(client.read().await.unwrap()["type"], "HEARTBEAT");
        client.id = subscribed["framework_id"].clone();
        client
    }

    pub(super) async fn read(&self) -> Option<Value> {
        let mut decoder = record_io::Decoder::new(1 << 20);
        decoder.push(&self.body.as_ref().unwrap().read().await.unwrap()?);
        let event: Event = self.encoding.decode(decoder.next_record().unwrap().unwrap()).unwrap();
        serde_json::from_slice(&Encoding::Json.encode(&event)).ok()
    }

    pub(super) async fn next(&self, kind: &str) -> Value {
        for _ in 0..20 {
            let mut event = self.read().await.expect(kind);
            if event["type"] == kind {
                return event[kind.to_lowercase()].take();
            }
        }
        panic!("no {kind}");
    }

    fn request(&self, kind: &str, member: Value) -> Request {
        let call = json!({ "type": kind, "framework_id": self.id, kind.to_lowercase(): member });
        signed(with(request(self.encoding, &call), "mesos-stream-id", &self.stream_id), self.authorization.as_deref())
    }

    pub(super) async fn call(&self, kind: &str, member: Value) -> u16 {
        self.node.handle_request(self.request(kind, member)).await.status
    }

    pub(super) fn framework(&self) -> FrameworkId {
        self.id["value"].as_str().unwrap().parse().unwrap()
    }
}

#[track_caller]
pub(super) fn assert_refused(response: &Response, status: u16, text: &str) {
    let body = String::from_utf8_lossy(&response.body);
    assert!(response.status == status && body.contains(text), "expected {status} {text}: {} {body}", response.status);
}

#[test]
fn runs_a_task_in_both_encodings() {
    for encoding in [Encoding::Json, Encoding::Protobuf] {
        simulate(seeds(3), async move |sim| {
            let stage = Stage::new(&sim, flags()).await;
            let (mut agent, agent_id) = stage.admitted("a").await;
            let client = Client::subscribe(&stage, encoding, &Value::Null).await;
            let offer = client.next("OFFERS").await["offers"][0].take();
            assert_eq!(offer["resources"][0]["role"], "*");
            assert_eq!(
                client.call("DECLINE", json!({ "offer_ids": [offer["id"]], "filters": { "refuse_seconds": 1e6 } })).await,
                202
            );
            assert_eq!(client.call("SUPPRESS", Value::Null).await, 202);
            assert_eq!(client.read().await.unwrap()["type"], "HEARTBEAT");
            assert_eq!(client.call("REVIVE", Value::Null).await, 202);
            let offer = client.next("OFFERS").await["offers"][0].take();
            let tasks = [task("bad/id", &offer, 1.0), task("negative", &offer, -1.0), task("t", &offer, 1.0)];
            assert_eq!(client.call("ACCEPT", accept(&offer, &tasks)).await, 202);
            for invalid in &tasks[..2] {
                let status = client.next("UPDATE").await["status"].take();
                assert_eq!((&status["task_id"], &status["state"]), (&invalid["task_id"], &json!("TASK_ERROR")));
            }
            assert_eq!(agent.next("RunTask", run_task).await.name, "t");
            agent.say(news(&agent_id, &client.framework(), "t", TaskState::Running, 1)).await;
            let mut status = client.next("UPDATE").await["status"].take();
            status["executor_id"] = json!({ "value": "t" });
            status["data"] = json!("AA==");
            for kind in ["ACKNOWLEDGE", "MESSAGE", "KILL", "SHUTDOWN"] {
                assert_eq!(client.call(kind, status.clone()).await, 202, "{kind}");
                agent.next(kind, |message| format!("{message:?}").to_uppercase().contains(kind).then_some(())).await;
            }
            assert_eq!(client.call("RECONCILE", json!({})).await, 202);
            assert_eq!(client.next("UPDATE").await["status"]["reason"], "REASON_RECONCILIATION");
            assert_eq!(
                client.call("RECONCILE_OPERATIONS", json!({ "operations": [{ "operation_id": { "value": "o" } }] })).await,
                202
            );
            assert_eq!(client.next("UPDATE_OPERATION_STATUS").await["status"]["state"], "OPERATION_UNKNOWN");
            assert_eq!(client.call("TEARDOWN", Value::Null).await, 202);
            while let Some(event) = client.read().await {
                assert_ne!(event["type"], "ERROR");
            }
            let removed = Client::open(&stage, encoding, &client.id).await;
            assert!(removed.next("ERROR").await["message"].as_str().unwrap().starts_with("Framework has been removed"));
            assert_eq!(removed.read().await, None);
        });
    }
}

#[test]
fn a_new_subscription_replaces_the_stream() {
    simulate(seeds(5), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let old = Client::subscribe(&stage, Encoding::Json, &Value::Null).await;
        let mut new = Client::subscribe(&stage, Encoding::Json, &old.id).await;
        assert!(old.next("ERROR").await["message"].as_str().unwrap().starts_with("Framework failed over"));
        assert_eq!(old.read().await, None);
        sim.clock().advance(mins(2)).await;
        assert_eq!((old.call("TEARDOWN", Value::Null).await, new.call("REVIVE", Value::Null).await), (400, 202));
        new.body = None;
        sim.clock().advance(secs(1)).await;
        assert_eq!(new.call("REVIVE", Value::Null).await, 403);
        let last = Client::subscribe(&stage, Encoding::Json, &old.id).await;
        stage.kill("master");
        assert_eq!(last.read().await, None);
    });
}

#[test]
fn update_framework_reports_its_result() {
    simulate(seeds(1), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let client = Client::subscribe(&stage, Encoding::Json, &Value::Null).await;
        let update = |user| {
            let capabilities = json!([{ "type": "MULTI_ROLE" }]);
            json!({ "framework_info": { "id": client.id, "user": user, "name": "x", "roles": ["a"], "capabilities": capabilities } })
        };
        assert_refused(&stage.node.handle_request(client.request("UPDATE_FRAMEWORK", update("other"))).await, 400, "user");
        assert_eq!(client.call("UPDATE_FRAMEWORK", update("web")).await, 200);
        stage.admitted("a").await;
        assert_eq!(client.next("OFFERS").await["offers"][0]["allocation_info"]["role"], "a");
    });
}

#[test]
fn refuses_bad_requests() {
    simulate(seeds(1), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let client = Client::subscribe(&stage, Encoding::Json, &Value::Null).await;
        let post = |call: Value| request(Encoding::Json, &call);
        let subscribe = || post(subscription(&Value::Null));
        for (request, status, text) in [
            (Request::get("/api/v1/scheduler"), 405, "POST"),
            (with(subscribe(), "content-type", "text/plain"), 415, "Content-Type"),
            (with(subscribe(), "accept", "text/plain"), 406, "Accept"),
            (with(subscribe(), "mesos-stream-id", "1"), 400, "should not include"),
            (Request { body: "{\"x\":".repeat(100_000).into(), ..subscribe() }, 400, "Failed to parse"),
            (post(json!({ "type": "NEW" })), 400, "'type'"),
            (post(json!({ "type": "UNKNOWN" })), 501, "UNKNOWN"),
            (post(json!({ "type": "REVIVE" })), 400, "framework_id"),
            (post(json!({ "type": "REVIVE", "framework_id": { "value": "x" } })), 400, "cannot be found"),
            (post(json!({ "type": "REVIVE", "framework_id": client.id })), 400, "should include"),
            (client.request("KILL", json!({})), 400, "task_id"),
        ] {
            assert_refused(&stage.node.handle_request(request).await, status, text);
        }
    });
}

#[test]
fn a_framework_belongs_to_its_principal() {
    simulate(seeds(1), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let anonymous = Client::subscribe(&stage, Encoding::Json, &Value::Null).await;
        stage.node.set_authenticator("libprocess-readwrite", Basic::new("test", [("a".into(), "b".into())]));
        let signed = |request| stage.node.handle_request(with(request, "authorization", "Basic YTpi"));
        assert_eq!(anonymous.call("REVIVE", Value::Null).await, 401);
        assert_refused(&signed(anonymous.request("REVIVE", Value::Null)).await, 400, "principal");
        let mut call = subscription(&Value::Null);
        assert_eq!(signed(request(Encoding::Json, &call)).await.status, 200);
        call["subscribe"]["framework_info"]["principal"] = json!("other");
        assert_refused(&signed(request(Encoding::Json, &call)).await, 400, "does not match");
    });
}

#[test]
fn a_stalled_client_is_disconnected_and_delays_nobody() {
    simulate(seeds(1), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let stalled = Client::subscribe(&stage, Encoding::Json, &Value::Null).await;
        stalled.call("SUPPRESS", Value::Null).await;
        let tasks: Vec<_> = (0..8_000).map(|n| json!({ "task_id": { "value": n.to_string() } })).collect();
        assert_eq!(stalled.call("RECONCILE", json!({ "tasks": tasks })).await, 202);
        let begun = sim.clock().now();
        let other = Client::subscribe(&stage, Encoding::Json, &Value::Null).await;
        stage.admitted("a").await;
        other.next("OFFERS").await;
        assert!(sim.clock().now() - begun < secs(2));
        sim.clock().advance(secs(35)).await;
        assert_eq!((stalled.call("REVIVE", Value::Null).await, other.call("REVIVE", Value::Null).await), (403, 202));
    });
}
