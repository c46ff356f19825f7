//! A custom executor that uses `/api/v1/executor`.

use futures_util::FutureExt;
use libprocess::{
    http::{Reader, Response},
    testing::Sim,
};
use mesos_containerizer::ExecutorProgram;
use mesos_protocol::{
    executor::ExecutorInfo,
    messages::executors::{Launch, RunId},
    resources::Resources,
    task::{CommandInfo, TaskDraft, Uri},
};
use mesos_v1::{
    Encoding,
    executor::{Call, Event, event::Type},
    record_io::Decoder,
};
use serde_json::{Value, json};

use super::*;
use crate::state::PENDING_UPDATES_MAX;

const UUID: &str = "AQEBAQEBAQEBAQEBAQEBAQ==";

fn executor() -> ExecutorInfo {
    let uri = Uri { value: "/e.tgz".into(), executable: false, extract: true, cache: false, output_file: None };
    let command = Some(CommandInfo { uris: vec![uri], ..CommandInfo::shell("./e") });
    ExecutorInfo { command, resources: Resources::none().cpus(1), ..ExecutorInfo::new(ExecutorId::new("e").unwrap()) }
}

fn request(mut call: Value) -> Request {
    for (field, id) in [("framework_id", "c-0001"), ("executor_id", "e")] {
        call.as_object_mut().unwrap().entry(field).or_insert(json!({ "value": id }));
    }
    Request::post("/api/v1/executor", &call)
}

fn update(task: &str, state: &str, uuid: &str) -> Value {
    let status = json!({ "task_id": { "value": task }, "state": state, "source": "SOURCE_EXECUTOR", "uuid": uuid });
    json!({ "type": "UPDATE", "update": { "status": status } })
}

struct Scene {
    bench: Bench,
    container: Container,
    encoding: Encoding,
}

async fn launch(bench: &Bench, sequence: u64, starts_executor: bool, tasks: &[&str]) {
    let run = RunId { framework_id: framework_id(), executor_id: executor().executor_id, term: Term(1), sequence };
    let is_group = tasks.len() > 1;
    let tasks = tasks.iter().map(|task| TaskDraft::by(executor()).cpus(0.5).on(agent_id(1), task_id(task))).collect();
    bench
        .master
        .launch(Launch {
            after_ping: 0,
            framework: framework(),
            run,
            starts_executor,
            executor: executor(),
            tasks,
            is_group,
        })
        .await;
    bench.sim.settle().await;
}

impl Scene {
    /// The task `a` waits for its executor. The seed chooses the encoding.
    async fn start(sim: &Sim) -> Scene {
        let bench = Bench::registered(sim, 100).await;
        launch(&bench, 1, true, &["a"]).await;
        Scene {
            container: bench.container(),
            bench,
            encoding: [Encoding::Json, Encoding::Protobuf][sim.seed() as usize % 2],
        }
    }

    async fn call(&self, call: Value) -> Response {
        let mut request = request(call);
        request.body = self.encoding.encode(&Encoding::Json.decode::<Call>(&request.body).unwrap());
        request.headers.extend(["content-type", "accept"].map(|name| (name.into(), self.encoding.media_type().into())));
        self.bench.node.handle_request(request).await
    }

    async fn subscribe(&self, unacknowledged: Value) -> Reader {
        self.call(json!({ "type": "SUBSCRIBE", "subscribe": unacknowledged })).await.stream.unwrap()
    }

    /// Checks the types of all events that are ready.
    async fn expect(&self, stream: &Reader, types: &[Type]) -> Vec<Event> {
        let (mut decoder, mut events) = (Decoder::new(1 << 20), Vec::<Event>::new());
        self.bench.sim.settle().await;
        while let Some(Ok(Some(chunk))) = stream.read().now_or_never() {
            decoder.push(&chunk);
            self.bench.sim.settle().await;
        }
        while let Some(record) = decoder.next_record().unwrap() {
            events.push(self.encoding.decode(record).unwrap());
        }
        assert_eq!(events.iter().map(|event| event.r#type.unwrap()).collect::<Vec<_>>(), types);
        events
    }
}

#[test]
fn every_call_and_event_in_both_encodings() {
    simulate(seeds(2), async |sim| {
        let mut scene = Scene::start(&sim).await;
        let (spec, command) = (scene.bench.machines.last_spec.lock().clone(), executor().command.unwrap());
        assert_eq!((&spec.uris, spec.resources.to_string().as_str()), (&command.uris, "cpus:1.5"));
        assert_eq!(spec.executor, ExecutorProgram::Custom(command));
        let stream = scene.subscribe(json!({})).await;
        let subscribed = scene.expect(&stream, &[Type::Subscribed, Type::Launch]).await.remove(0).subscribed.unwrap();
        let agent = subscribed.agent_info.unwrap();
        assert!(subscribed.framework_info.unwrap().id.is_some() && agent.id.is_some() && !agent.resources.is_empty());

        scene.bench.master.ear.drain();
        for call in [
            json!({ "type": "HEARTBEAT" }),
            json!({ "type": "MESSAGE", "message": { "data": "aGk=" } }),
            update("a", "TASK_RUNNING", UUID),
        ] {
            assert_eq!(scene.call(call).await.status, 202);
        }
        let ToMaster::ExecutorMessage { framework_id, executor_id, data, .. } = scene.bench.master.next().await else {
            panic!()
        };
        assert_eq!(scene.bench.update(SOON).await.container_status.unwrap().executor_pid, Some(4711));
        launch(&scene.bench, 1, false, &["b", "c"]).await;
        scene.bench.kill("a").await;
        scene.bench.master.say(FromMaster::FrameworkMessage { term: Term(1), framework_id, executor_id, data }).await;
        let mut events = scene.expect(&stream, &[Type::Acknowledged, Type::LaunchGroup, Type::Kill, Type::Message]).await;
        assert_eq!(events.remove(3).message.unwrap().data.unwrap(), b"hi");

        sim.clock().advance(mins(31)).await;
        crate::wind_down(&scene.bench.node).await;
        scene.expect(&stream, &[Type::Heartbeat, Type::Shutdown]).await;
        assert_eq!(stream.read().await, Ok(None));
    });
}

#[test]
fn resubscribing_replaces_the_stream_and_repeats_only_what_was_lost() {
    simulate(seeds(2), async |sim| {
        let mut scene = Scene::start(&sim).await;
        launch(&scene.bench, 1, false, &["b"]).await;
        launch(&scene.bench, 1, false, &["c"]).await;
        let old = scene.subscribe(json!({})).await;
        scene.expect(&old, &[Type::Subscribed, Type::Launch, Type::Launch, Type::Launch]).await;
        let b = json!({ "name": "b", "task_id": { "value": "b" }, "agent_id": { "value": "c-S1" } });
        let new = scene.subscribe(json!({ "unacknowledged_tasks": [b], "unacknowledged_updates": [update("a", "TASK_RUNNING", UUID)["update"]] })).await;
        let launch =
            scene.expect(&new, &[Type::Subscribed, Type::Acknowledged, Type::Launch]).await.remove(2).launch.unwrap();
        assert_eq!(launch.task.unwrap().name.unwrap(), "c");
        assert_eq!(old.read().await, Ok(None));
        assert_eq!(scene.bench.update(SOON).await.state, TaskState::Running);

        drop(new);
        scene.bench.kill("a").await;
        assert_eq!(scene.bench.update(secs(70)).await.reason, Some(Reason::ExecutorReregistrationTimeout));
        assert!(scene.container.has_ended());
    });
}

#[test]
fn bad_calls_are_refused_with_their_cause() {
    simulate(seeds(1), async |sim| {
        let scene = Scene::start(&sim).await;
        scene.bench.run("command", 0, framework()).await;
        let subscribe = || request(json!({ "type": "SUBSCRIBE", "subscribe": {} }));
        let header = |name: &str, value: &str| {
            let mut request = subscribe();
            request.headers.insert(name.into(), value.into());
            request
        };
        let status = |field: &str, value: Value| {
            let mut call = update("a", "TASK_RUNNING", UUID);
            call["update"]["status"][field] = value;
            request(call)
        };
        let caller = |field: &str, id: &str| request(json!({ "type": "HEARTBEAT", field: { "value": id } }));
        for (request, code, cause) in [
            (Request::get("/api/v1/executor"), 405, "POST"),
            (header("content-type", "text/plain"), 415, "Content-Type"),
            (header("accept", "text/plain"), 406, "Accept"),
            (header("origin", "http://localhost"), 403, "not authorised"),
            (Request { asker: Some("10.0.0.2:1".into()), ..subscribe() }, 403, "not authorised"),
            (Request { body: b"{".into(), ..subscribe() }, 400, "parse"),
            (request(json!({ "type": "UNKNOWN" })), 501, "UNKNOWN"),
            (caller("framework_id", "x"), 400, "Framework cannot be found"),
            (caller("executor_id", "x"), 400, "Executor cannot be found"),
            (caller("executor_id", "command"), 403, "built in"),
            (status("message", json!("valid")), 403, "not subscribed"),
            (status("uuid", json!("AQ==")), 400, "uuid"),
            (status("state", json!("TASK_STAGING")), 400, "TASK_STAGING"),
            (status("state", json!("TASK_UNKNOWN")), 400, "TASK_UNKNOWN"),
            (status("source", json!("SOURCE_MASTER")), 400, "SOURCE_EXECUTOR"),
            (status("executor_id", json!({ "value": "x" })), 400, "executor_id"),
        ] {
            let response = scene.bench.node.handle_request(request).await;
            let text = String::from_utf8(response.body).unwrap();
            assert!(response.status == code && text.contains(cause), "{cause}: {} {text}", response.status);
        }
    });
}

#[test]
fn unacknowledged_updates_are_bounded() {
    simulate(seeds(1), async |sim| {
        let mut scene = Scene::start(&sim).await;
        let _stream = scene.subscribe(json!({})).await;
        let numbered = |state, number: usize| update("a", state, &format!("{number:021}A=="));
        for number in 0..PENDING_UPDATES_MAX {
            assert_eq!(scene.call(numbered("TASK_RUNNING", number)).await.status, 202);
        }
        assert_eq!(scene.call(numbered("TASK_RUNNING", 5000)).await.status, 503);
        scene.bench.update(SOON).await;
        assert_eq!(scene.call(numbered("TASK_RUNNING", 5000)).await.status, 202);
        assert_eq!(scene.call(numbered("TASK_FAILED", 5001)).await.status, 202);
    });
}

#[test]
fn a_failed_resize_destroys_the_container() {
    simulate(seeds(2), async |sim| {
        let mut scene = Scene::start(&sim).await;
        let stream = scene.subscribe(json!({})).await;
        *scene.bench.machines.fails.lock() = Some("no such volume".into());
        launch(&scene.bench, 1, false, &["b"]).await;
        scene.expect(&stream, &[Type::Subscribed, Type::Launch]).await;
        assert_eq!(scene.bench.update(SOON).await.reason, Some(Reason::ContainerUpdateFailed));
    });
}

#[test]
fn an_executor_id_is_free_as_soon_as_its_run_exits() {
    simulate(seeds(2), async |sim| {
        let mut scene = Scene::start(&sim).await;
        scene.container.end(9);
        let unacknowledged = scene.bench.heard(SOON).await.status;
        launch(&scene.bench, 1, false, &["late"]).await;
        assert_eq!(scene.bench.update(SOON).await.state, TaskState::Lost);
        launch(&scene.bench, 2, true, &["b"]).await;
        scene.bench.acknowledge(&unacknowledged).await;
        scene.expect(&scene.subscribe(json!({})).await, &[Type::Subscribed, Type::Launch]).await;
        assert_ne!(scene.bench.container().config.container_id, scene.container.config.container_id);
        assert_eq!(scene.bench.ping(1, true).await, [(framework_id(), task_id("b"))]);
    });
}
