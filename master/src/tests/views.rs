//! The operator API's reads and event stream, and the legacy read endpoints.

use std::sync::Arc;

use libprocess::http::{DisabledEndpoints, Reader, Request, Response};
use libprocess::testing::{Sim, seeds, simulate};
use libprocess::time::{millis, secs};
use libprocess::{Actor, Address, Context, Exit};
use mesos_http::legacy;
use mesos_protocol::messages::{executors, operations};
use mesos_protocol::prelude::*;
use mesos_v1::{Encoding, Message, master};
use serde_json::{Value, json};

use super::kit::*;

async fn post(stage: &Stage, encoding: Encoding, call: Value) -> Response {
    let mut request = Request::post("/api/v1", &call);
    request.body = encoding.encode(&Encoding::Json.decode::<master::Call>(&request.body).unwrap());
    request.headers.extend(["content-type", "accept"].map(|name| (name.into(), encoding.media_type().into())));
    stage.node.handle_request(request).await
}

fn decode<M: Message + Default>(encoding: Encoding, bytes: &[u8]) -> Value {
    let message: M = encoding.decode(bytes).unwrap();
    message.check().unwrap();
    legacy::message(&message)
}

async fn get(stage: &Stage, encoding: Encoding, kind: &str) -> Value {
    let response = post(stage, encoding, json!({ "type": kind, "get_metrics": {} })).await;
    assert_eq!((response.status, response.content_type.as_str()), (200, encoding.media_type()), "{kind}");
    let mut response = decode::<master::Response>(encoding, &response.body);
    assert_eq!(response["type"], kind);
    response[kind.to_lowercase()].take()
}

struct Events(Encoding, Reader);

impl Events {
    /// Returns the stream and its initial state.
    async fn open(stage: &Stage, encoding: Encoding) -> (Events, Value) {
        let events = Events(encoding, post(stage, encoding, json!({ "type": "SUBSCRIBE" })).await.stream.unwrap());
        let state = events.expect("SUBSCRIBED").await["get_state"].take();
        events.expect("HEARTBEAT").await;
        (events, state)
    }

    async fn next(&self) -> Option<Value> {
        let chunk = self.1.read().await.unwrap()?;
        let (length, record) = chunk.split_at(chunk.iter().position(|byte| *byte == b'\n').unwrap() + 1);
        assert_eq!(length, format!("{}\n", record.len()).as_bytes());
        Some(decode::<master::Event>(self.0, record))
    }

    async fn expect(&self, kind: &str) -> Value {
        let mut event = self.next().await.unwrap();
        assert_eq!(event["type"], kind, "{event}");
        event[kind.to_lowercase()].take()
    }
}

struct Shop {
    agent: Agent,
    agent_id: AgentId,
    scheduler: Scheduler,
    id: FrameworkId,
}

impl Shop {
    async fn join(stage: &Stage) -> Shop {
        let (agent, agent_id) = stage.admitted("db-7").await;
        let info = FrameworkInfo::named("shop").capability(mesos_protocol::framework::FrameworkCapability::PartitionAware);
        let (scheduler, id) = stage.subscribed(info).await;
        Shop { agent, agent_id, scheduler, id }
    }

    async fn launch(&mut self, task: &str) {
        let offer = self.scheduler.next("Offers", offers).await.remove(0);
        self.scheduler.say(launch(&self.id, &offer, task)).await;
        self.agent.next("RunTask", run_task).await;
    }

    async fn report(&self, task: &str, state: TaskState, uuid: u8, change: impl FnOnce(&mut TaskStatus)) {
        let mut message = news(&self.agent_id, &self.id, task, state, uuid);
        if let FromAgent::StatusUpdate { update, .. } = &mut message {
            update.status.timestamp = Some(secs(uuid.into()));
            change(&mut update.status);
        }
        self.agent.say(message).await;
    }
}

/// Tasks `c` and `a` run, and `b` has finished. They started in that order.
async fn three_tasks(sim: &Sim) -> (Stage, Shop) {
    let stage = Stage::new(sim, flags()).await;
    let mut shop = Shop::join(&stage).await;
    for (uuid, task, state) in [(1, "c", TaskState::Running), (2, "a", TaskState::Running), (3, "b", TaskState::Finished)] {
        shop.launch(task).await;
        shop.report(task, state, uuid, |_| ()).await;
    }
    sim.clock().advance(secs(1)).await;
    shop.scheduler.say(acknowledge(&shop.agent_id, &shop.id, "b", 3)).await;
    sim.clock().advance(secs(2)).await;
    (stage, shop)
}

#[test]
fn read_calls_answer_in_both_encodings() {
    simulate(seeds(1), async |sim| {
        let (stage, shop) = three_tasks(&sim).await;
        for encoding in [Encoding::Json, Encoding::Protobuf] {
            for (kind, pointer, expected) in [
                ("GET_HEALTH", "/healthy", json!(true)),
                ("GET_FLAGS", "", json!({})),
                ("GET_VERSION", "/version_info/version", json!("1.11.0")),
                ("GET_LOGGING_LEVEL", "/level", json!(0)),
                ("GET_MASTER", "/master_info/pid", json!("master@10.0.0.1:5050")),
                ("GET_AGENTS", "/agents/0/allocated_resources/0/scalar/value", json!(2.0)),
                ("GET_AGENTS", "/agents/0/pid", json!("slave(1)@10.0.0.1:5050")),
                ("GET_FRAMEWORKS", "/frameworks/0/offers/0/hostname", json!("db-7")),
                ("GET_EXECUTORS", "", json!({})),
                ("GET_TASKS", "/completed_tasks/0/task_id/value", json!("b")),
                ("GET_STATE", "/get_tasks/tasks/1/framework_id/value", json!(shop.id)),
            ] {
                assert_eq!(get(&stage, encoding, kind).await.pointer(pointer), Some(&expected), "{kind}");
            }
            let metrics = get(&stage, encoding, "GET_METRICS").await;
            let value = |name: &str| {
                let mut all = metrics["metrics"].as_array().unwrap().iter();
                all.find(|metric| metric["name"] == format!("master/{name}")).expect(name)["value"].as_f64().unwrap()
            };
            let names =
                ["cpus_total", "cpus_used", "cpus_percent", "mem_used", "gpus_percent", "disk_total", "tasks_running"];
            assert_eq!(names.map(value), [4.0, 2.0, 0.5, 128.0, 0.0, 0.0, 2.0]);
            assert!(value("uptime_secs") >= 3.0);
        }
    });
}

#[test]
fn bad_requests_are_refused() {
    simulate(seeds(1), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let call = |kind: &str| Request::post("/api/v1", &json!({ "type": kind }));
        let with = |name: &str| {
            let mut request = call("GET_HEALTH");
            request.headers.insert(name.into(), "text/plain".into());
            request
        };
        for (request, status) in [
            (Request::get("/api/v1"), 405),
            (Request::get("/api/v1/other"), 404),
            (with("content-type"), 415),
            (with("accept"), 406),
            (call("UNKNOWN"), 501),
            (call("GET_NOTHING"), 400),
            (call("READ_FILE"), 400),
            (Request::get("/tasks?offset=-3"), 400),
            (Request::get("/tasks?order=up"), 400),
            (Request::get("/state?jsonp=a()"), 400),
            (Request::get("/state/other"), 404),
            (Request::get("/files/read?path=/master/log"), 404),
        ] {
            assert_eq!(stage.node.handle_request(request.clone()).await.status, status, "{request:?}");
        }
    });
}

#[test]
fn spellings_share_values_and_firewall_rules() {
    simulate(seeds(1), async |sim| {
        let (stage, shop) = three_tasks(&sim).await;
        for name in ["state", "state-summary", "tasks", "slaves", "frameworks"] {
            let expected = stage.read(&format!("/{name}")).await;
            assert_eq!(stage.read(&format!("/{name}.json")).await, expected);
            assert_eq!(stage.read(&format!("/master/{name}.json")).await, expected);
        }
        for (path, pointer, expected) in [
            ("/state", "/frameworks/0/tasks/0/executor_id", json!("")),
            ("/master/state", "/frameworks/0/tasks/0/executor_id", json!("a")),
            ("/state", "/slaves/0/pid", json!("slave(1)@10.0.0.1:5050")),
            ("/master/state", "/slaves/0/pid", json!("db-7@10.0.0.1:5050")),
            ("/master/state", "/version", json!("1.11.0")),
            ("/state", "/flags", json!({})),
            ("/master/flags", "/flags", json!({})),
            ("/version", "/product_version", json!(env!("CARGO_PKG_VERSION"))),
            ("/tasks?task_id=a", "/tasks/0/statuses", json!([{ "state": "TASK_RUNNING", "timestamp": 2.0 }])),
            ("/slaves", "/slaves/0/used_resources_full/0/scalar/value", json!(2.0)),
            ("/slaves?slave_id=other", "/slaves", json!([])),
            ("/frameworks", "/frameworks/0/resources/cpus", json!(4.0)),
            ("/state-summary", "/slaves/0/TASK_FINISHED", json!(1)),
            ("/state-summary", "/slaves/0/framework_ids", json!([shop.id])),
            ("/state-summary", "/frameworks/0/TASK_RUNNING", json!(2)),
            ("/state-summary", "/frameworks/0/slave_ids", json!([shop.agent_id])),
        ] {
            assert_eq!(stage.read(path).await.pointer(pointer), Some(&expected), "{path} {pointer}");
        }
        assert!(stage.node.handle_request(Request::get("/state?jsonp=show")).await.body.starts_with(b"show({"));
        stage.node.install_firewall(vec![Arc::new(DisabledEndpoints::new(["/master/state"]))]);
        for path in ["/state", "/state.json", "/master/state.json"] {
            assert_eq!(stage.node.handle_request(Request::get(path)).await.status, 403, "{path}");
        }
    });
}

#[test]
fn tasks_are_paged_by_start_time() {
    simulate(seeds(1), async |sim| {
        let (stage, shop) = three_tasks(&sim).await;
        for (query, expected) in [
            ("", "bac"),
            ("order=desc&limit=2", "ba"),
            ("order=asc&offset=1&limit=-1", "ab"),
            ("offset=3", ""),
            (&format!("framework_id={}&offset=2", shop.id), "c"),
            ("framework_id=other", ""),
            ("task_id=b", "b"),
            ("task_id=..", ""),
        ] {
            let page = stage.read(&format!("/tasks?{query}")).await;
            let ids: String = page["tasks"].as_array().unwrap().iter().filter_map(|task| task["id"].as_str()).collect();
            assert_eq!(ids, expected, "{query}");
        }
    });
}

#[test]
fn subscribers_get_every_kind_of_event() {
    simulate(seeds(20).quick(3), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let streams = [Events::open(&stage, Encoding::Json).await.0, Events::open(&stage, Encoding::Protobuf).await.0];
        let mut shop = Shop::join(&stage).await;
        shop.launch("t").await;
        for (uuid, reason) in [(1, None), (1, None), (2, Some(Reason::TaskHealthCheckStatusUpdated))] {
            shop.report("t", TaskState::Running, uuid, |status| status.reason = reason).await;
            shop.scheduler.next("Update", update).await;
        }
        shop.scheduler.say(subscribe(FrameworkInfo::named("store").id(shop.id.clone()))).await;
        shop.scheduler.say(FromScheduler::Teardown { framework_id: shop.id.clone() }).await;
        sim.clock().advance(secs(1)).await;
        shop.agent.say(FromAgent::Unregister { agent_id: shop.agent_id.clone() }).await;
        for events in streams {
            for (kind, pointer, expected) in [
                ("AGENT_ADDED", "/agent/agent_info/hostname", "db-7"),
                ("FRAMEWORK_ADDED", "/framework/framework_info/name", "shop"),
                ("TASK_ADDED", "/task/state", "TASK_STAGING"),
                ("TASK_UPDATED", "/state", "TASK_RUNNING"),
                ("TASK_UPDATED", "/status/reason", "REASON_TASK_HEALTH_CHECK_STATUS_UPDATED"),
                ("FRAMEWORK_UPDATED", "/framework/framework_info/name", "store"),
                ("TASK_UPDATED", "/state", "TASK_KILLED"),
                ("FRAMEWORK_REMOVED", "/framework_info/id/value", shop.id.as_str()),
                ("AGENT_REMOVED", "/agent_id/value", shop.agent_id.as_str()),
            ] {
                assert_eq!(events.expect(kind).await.pointer(pointer), Some(&json!(expected)), "{kind}");
            }
            events.expect("HEARTBEAT").await;
        }
    });
}

#[test]
fn a_change_is_in_the_snapshot_or_in_an_event() {
    simulate(seeds(100).quick(8), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let mut streams = Vec::new();
        for name in ["a", "b", "c", "d"] {
            stage.scheduler(name).await.say(subscribe(FrameworkInfo::named(name))).await;
            streams.push(Events::open(&stage, Encoding::Json).await);
        }
        for (events, state) in streams {
            for _ in state["get_frameworks"]["frameworks"].as_array().map_or(0, Vec::len)..4 {
                events.expect("FRAMEWORK_ADDED").await;
            }
            events.expect("HEARTBEAT").await;
        }
    });
}

#[test]
fn unreachable_tasks_are_reported() {
    simulate(seeds(1), async |sim| {
        let (stage, shop) = three_tasks(&sim).await;
        let (events, _) = Events::open(&stage, Encoding::Json).await;
        shop.agent.mute(true).await;
        sim.clock().advance(secs(120)).await;
        assert_eq!(stage.read("/metrics/snapshot").await["master/tasks_unreachable"], 2.0);
        assert_eq!(get(&stage, Encoding::Json, "GET_TASKS").await["unreachable_tasks"][1]["task_id"]["value"], "c");
        while events.next().await.unwrap()["type"] == "HEARTBEAT" {}
        assert_eq!(events.expect("TASK_UPDATED").await["state"], "TASK_UNREACHABLE");
        events.expect("AGENT_REMOVED").await;
    });
}

#[test]
fn a_slow_subscriber_is_dropped_and_delays_nobody() {
    simulate(seeds(2), async |sim| {
        let (stage, shop) = three_tasks(&sim).await;
        let (slow, _) = Events::open(&stage, Encoding::Protobuf).await;
        let (fast, _) = Events::open(&stage, Encoding::Protobuf).await;
        let started = sim.clock().now();
        for uuid in 10..20 {
            let large = (Some(Reason::TaskCheckStatusUpdated), Some("x".repeat(50_000)));
            shop.report("a", TaskState::Running, uuid, |status| (status.reason, status.message) = large).await;
            assert_eq!(fast.expect("TASK_UPDATED").await["status"]["timestamp"], f64::from(uuid));
        }
        assert!(slow.1.read_all(100_000).await.is_ok());
        assert!(sim.clock().now() - started < secs(2));
        assert_eq!(stage.read("/metrics/snapshot").await["master/operator_event_stream_subscribers"], 1.0);
        drop(fast);
        sim.clock().advance(millis(100)).await;
        assert_eq!(stage.read("/metrics/snapshot").await["master/operator_event_stream_subscribers"], 0.0);
    });
}

#[test]
fn streams_end_at_the_limit_and_with_the_master() {
    simulate(seeds(3), async |sim| {
        let stage = Stage { node: sim.node("10.0.0.1:5050").start().await };
        let config = mesos_protocol::flags::read("--registry=in_memory --max_operator_event_stream_subscribers=1");
        crate::start(&stage.node, config.unwrap()).await.unwrap();
        let (first, _) = Events::open(&stage, Encoding::Json).await;
        let (second, _) = Events::open(&stage, Encoding::Json).await;
        assert_eq!(first.next().await, None);
        stage.kill("master");
        assert_eq!(second.next().await, None);
        sim.clock().advance(secs(2)).await;
        let (third, _) = Events::open(&stage, Encoding::Json).await;
        stage.admitted("db-7").await;
        third.expect("AGENT_ADDED").await;
    });
}

/// Registers with support for executors, then ignores every message, including pings.
struct SilentAgent;

impl Actor for SilentAgent {
    type Args = ();
    type Message = ();

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, _: ToAgent| ());
        ctx.port(|_, _: executors::ToAgent| ());
        ctx.port(|_, _: operations::ToAgent| ());
        let master = ctx.node().pid(&Address::new("master", ctx.node().address()));
        master.send(FromAgent::Register { info: Box::new(info("db-7")), version: "1.11.0".into() }).await?;
        Ok(SilentAgent)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

#[test]
fn executors_are_shown_until_their_agent_leaves() {
    simulate(seeds(1), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        stage.node.spawn::<SilentAgent>("agent", ()).await.unwrap();
        let (mut scheduler, id) = stage.subscribed(FrameworkInfo::named("shop")).await;
        let offer = scheduler.next("Offers", offers).await.remove(0);
        let mut accept = launch(&id, &offer, "t");
        if let FromScheduler::Accept { operations, .. } = &mut accept
            && let Operation::Launch { tasks } = &mut operations[0]
        {
            let mut executor = mesos_protocol::executor::ExecutorInfo::new("e".parse().unwrap());
            (executor.command, executor.resources) = (tasks[0].command.take(), "cpus:0.5;mem:32".parse().unwrap());
            tasks[0].executor = Some(Box::new(executor));
        }
        scheduler.say(accept).await;
        sim.clock().advance(secs(1)).await;
        let framework = &stage.read("/state").await["frameworks"][0];
        assert_eq!(framework["executors"][0]["command"]["value"], "sleep 1");
        assert_eq!(framework["used_resources"]["cpus"], 1.5);
        let listed = get(&stage, Encoding::Protobuf, "GET_EXECUTORS").await;
        assert_eq!(listed["executors"][0]["agent_id"]["value"], offer.agent_id.as_str());
        sim.clock().advance(secs(120)).await;
        assert_eq!(get(&stage, Encoding::Json, "GET_EXECUTORS").await, json!({}));
        assert_eq!(stage.read("/metrics/snapshot").await["master/cpus_used"], 0.0);
    });
}
