//! Framework ids, and what the policy lets members see and do on the master.

use std::sync::Arc;

use libprocess::http::{Authentication, Authenticator, BoxedFuture, Credential, Principal, Request, Response};
use libprocess::prelude::{Node, secs};
use libprocess::testing::{Sim, seeds, simulate};
use mesos_access::security::Security;
use mesos_protocol::container::Volume;
use mesos_protocol::framework::FrameworkCapability;
use mesos_protocol::prelude::*;
use mesos_protocol::resources::{DiskInfo, Reservation, Resource};
use mesos_protocol::roles::Role;
use serde_json::{Value, json};

use super::kit::*;
use super::scheduler_api::{Client, accept, assert_refused, signed, subscription_of, task};
use crate::Flags;
use crate::replicated::Replicated;

/// Takes the `Authorization` header as the principal.
struct ByName;

impl Authenticator for ByName {
    fn scheme(&self) -> String {
        "Name".into()
    }

    fn authenticate(&self, request: &Request) -> BoxedFuture<Authentication> {
        Box::pin(std::future::ready(match request.headers.get("authorization") {
            Some(name) => Authentication::Principal(Principal { value: Some(name.clone()), ..Principal::default() }),
            None => Authentication::Unauthorized("Name".into()),
        }))
    }
}

async fn start_on(node: Node, has_credentials: bool) -> Stage {
    let mut security = Security::default();
    security.own_authenticator = Some(Arc::new(ByName));
    if has_credentials {
        security.credentials.insert("marathon".into(), Credential::new("marathon", "secret").unwrap());
        security.optional_authenticator = Some(Arc::new(ByName));
    }
    node.set_gate(security);
    Stage::on(node, Flags { work_dir: Some("/m".into()), ..Flags::default() }).await
}

async fn start(sim: &Sim, has_credentials: bool) -> Stage {
    start_on(sim.node("10.0.0.1:5050").start().await, has_credentials).await
}

/// Gives the leader time to store its bindings first.
async fn restart(sim: &Sim, stage: Stage, has_credentials: bool) -> Stage {
    sim.clock().advance(secs(3)).await;
    sim.kill(&stage.node);
    start_on(sim.restart(&stage.node).await, has_credentials).await
}

async fn as_key_holder(stage: &Stage, request: Request) -> Response {
    let response = stage.node.handle_request(Request { role: Some(libprocess::Role::Operator), ..request }).await;
    assert!(response.is_success(), "{}", String::from_utf8_lossy(&response.body));
    response
}

async fn edit_user(stage: &Stage, change: &str, name: &str, grant: Value) {
    as_key_holder(stage, Request::post(&format!("/master/users/{change}"), &json!({ "name": name, "grants": [grant] })))
        .await;
}

fn member(role: &str) -> Value {
    json!({ "level": "member", "role": role, "run_as": ["web"] })
}

async fn replicated(stage: &Stage) -> Replicated {
    let response = as_key_holder(stage, Request::post("/master/registry/backup", &json!({}))).await;
    Replicated::from_file(&response.stream.unwrap().read_all(usize::MAX).await.unwrap()).unwrap()
}

async fn serve(stage: &Stage, user: &str, request: Request) -> Response {
    stage.node.handle_request(signed(request, Some(user))).await
}

async fn read(stage: &Stage, user: &str, request: Request) -> String {
    let response = serve(stage, user, request).await;
    assert_eq!(response.status, 200, "{}", String::from_utf8_lossy(&response.body));
    String::from_utf8(response.body).unwrap()
}

fn http_info(id: Option<&str>, principal: Option<&str>, roles: &[&str]) -> Value {
    json!({
        "name": "http", "user": "web", "failover_timeout": 600, "principal": principal,
        "id": id.map(|id| json!({ "value": id })), "roles": roles, "capabilities": [{ "type": "MULTI_ROLE" }],
    })
}

/// The subscription, or the master's error.
async fn subscribe_as(stage: &Stage, user: Option<&str>, info: Value) -> Result<Client, String> {
    let request = signed(Request::post("/api/v1/scheduler", &subscription_of(info)), user);
    let mut client = Client::send(stage, mesos_v1::Encoding::Json, with_json(request)).await;
    let mut event = client.read().await.unwrap();
    if let Some(error) = event["error"]["message"].as_str() {
        return Err(error.to_owned());
    }
    client.id = event["subscribed"]["framework_id"].take();
    Ok(client)
}

fn with_json(mut request: Request) -> Request {
    request.headers.extend(["content-type", "accept"].map(|name| (name.to_owned(), "application/json".to_owned())));
    request
}

/// Subscribes in the role `eng`, and returns the error, if any.
async fn take(stage: &Stage, id: &FrameworkId, user: Option<&str>, claimed: Option<&str>) -> String {
    subscribe_as(stage, user, http_info(Some(id.as_str()), claimed, &["eng"])).await.err().unwrap_or_default()
}

fn driver_info(name: &str) -> FrameworkInfo {
    FrameworkInfo::named(name).user("web").failover_timeout(secs(600))
}

fn role(name: &str) -> Role {
    Role::new(name).unwrap()
}

fn teardown(id: &FrameworkId) -> Request {
    with_json(Request::post("/api/v1", &json!({ "type": "TEARDOWN", "teardown": { "framework_id": { "value": id } } })))
}

#[test]
fn id_keeps_its_owner_across_restarts() {
    simulate(seeds(2), async |sim| {
        let mut stage = start(&sim, true).await;
        let owner = subscribe_as(&stage, Some("marathon"), http_info(None, None, &["eng"])).await.unwrap();
        let (_holder, holders_id) = stage.subscribed(driver_info("holder")).await;
        let id = owner.framework();
        for _ in 0..2 {
            assert!(take(&stage, &id, Some("eve"), None).await.contains("may not change its principal"));
            assert!(take(&stage, &id, None, None).await.contains("may not change its principal"));
            assert!(take(&stage, &id, None, Some("marathon")).await.contains("authenticate"));
            assert!(take(&stage, &holders_id, Some("eve"), None).await.contains("may not change its principal"));
            assert!(take(&stage, &holders_id, None, None).await.contains("holder of the cluster key"));
            let mut claimant = stage.scheduler("claimant").await;
            claimant.say(subscribe(driver_info("claimant").id(id.clone()).principal("marathon"))).await;
            claimant.next("Error", |event| matches!(event, ToScheduler::Error { .. }).then_some(())).await;
            stage = restart(&sim, stage, true).await;
        }
        assert_eq!(take(&stage, &id, Some("marathon"), None).await, "");
        stage.subscribed(driver_info("holder").id(holders_id)).await;
        assert!(!replicated(&stage).await.access.is_used());
    });
}

#[test]
fn open_cluster_binds_nothing() {
    simulate(seeds(1), async |sim| {
        let stage = start(&sim, false).await;
        let (_holder, id) = stage.subscribed(driver_info("holder")).await;
        let (_old, old_id) = stage.subscribed(driver_info("old").id("old-0000".parse().unwrap())).await;
        assert_eq!(take(&stage, &id, None, None).await, "");
        let stage = restart(&sim, stage, false).await;
        for id in [id, old_id] {
            assert_eq!(take(&stage, &id, None, Some("another")).await, "");
        }
        sim.clock().advance(secs(3)).await;
        assert!(!replicated(&stage).await.access.is_used());
    });
}

#[test]
fn earlier_ids_are_bound_until_teardown() {
    simulate(seeds(2), async |sim| {
        let stage = start(&sim, true).await;
        let [subscribed, reported] = ["old-0000", "old-0001"].map(|id| FrameworkId::new(id).unwrap());
        assert_eq!(take(&stage, &subscribed, Some("marathon"), None).await, "");
        let (mut agent, agent_id) = stage.admitted("a").await;
        let reregister = FromAgent::Reregister {
            agent_id,
            cluster_id: replicated(&stage).await.registry.unwrap().cluster_id,
            info: Box::new(info("a")),
            version: "1.11.0".into(),
            tasks: Vec::new(),
            frameworks: vec![driver_info("chronos").id(reported.clone()).principal("chronos")],
        };
        agent.say(reregister).await;
        agent.next("Reregistered", |message| matches!(message, ToAgent::Reregistered { .. }).then_some(())).await;

        let stage = restart(&sim, stage, true).await;
        for (id, owner) in [(&subscribed, "marathon"), (&reported, "chronos")] {
            assert!(take(&stage, id, Some("eve"), None).await.contains("may not change its principal"));
            assert_eq!(take(&stage, id, Some(owner), None).await, "");
        }
        as_key_holder(&stage, teardown(&subscribed)).await;
        sim.clock().advance(secs(3)).await;
        assert_eq!(Vec::from_iter(replicated(&stage).await.access.framework_ids.0.into_keys()), [reported]);
    });
}

#[test]
fn member_gets_only_its_own_ids() {
    simulate(seeds(2), async |sim| {
        let mut stage = start(&sim, false).await;
        edit_user(&stage, "add", "bob", member("eng")).await;
        edit_user(&stage, "add", "marathon", json!({ "level": "framework" })).await;
        let own = subscribe_as(&stage, Some("bob"), http_info(None, None, &["eng"])).await.unwrap().framework();
        let (_claimant, claimed) = stage.subscribed(driver_info("claimant").principal("bob")).await;
        let (_moving, moving) = stage.subscribed(driver_info("moving").principal("marathon")).await;
        assert_refused(&serve(&stage, "bob", teardown(&claimed)).await, 403, "mesos grant bob administrator");
        let unknown = FrameworkId::new("old-0000").unwrap();
        for _ in 0..2 {
            for id in [&claimed, &unknown] {
                assert!(take(&stage, id, Some("bob"), None).await.contains("mesos grant bob framework"));
            }
            stage = restart(&sim, stage, false).await;
        }
        for (id, user) in [(&own, "bob"), (&moving, "marathon"), (&unknown, "marathon")] {
            assert_eq!(take(&stage, id, Some(user), None).await, "");
        }
        assert_eq!(serve(&stage, "bob", teardown(&own)).await.status, 200);
    });
}

#[test]
fn revoked_framework_is_disconnected() {
    simulate(seeds(2), async |sim| {
        let stage = start(&sim, false).await;
        edit_user(&stage, "add", "bob", member("eng")).await;
        let (mut agent, _) = stage.admitted("a").await;
        let client = subscribe_as(&stage, Some("bob"), http_info(None, None, &["eng"])).await.unwrap();
        let offer = client.next("OFFERS").await["offers"][0].take();
        assert_eq!(client.call("ACCEPT", accept(&offer, &[task("t", &offer, 1.0)])).await, 202);
        agent.next("RunTask", run_task).await;
        client.next("OFFERS").await;

        edit_user(&stage, "revoke", "bob", json!({ "level": "member", "role": "eng" })).await;
        sim.clock().advance(secs(3)).await;
        let state: Value = serde_json::from_slice(&as_key_holder(&stage, Request::get("/master/state")).await.body).unwrap();
        let framework = &state["frameworks"][0];
        assert_eq!([&framework["connected"], &framework["offers"]], [&json!(false), &json!([])]);
        assert_eq!(framework["tasks"][0]["id"], "t");
        assert!(client.next("ERROR").await["message"].as_str().unwrap().contains("mesos grant bob member --role eng"));
        let is_shutdown = |message: &ToAgent| matches!(message, ToAgent::ShutdownFramework { .. }).then_some(());
        agent.within(secs(610), "ShutdownFramework", is_shutdown).await;
    });
}

#[test]
fn member_mounts_no_volume_of_a_parent_role() {
    simulate(seeds(1), async |sim| {
        let stage = start(&sim, false).await;
        edit_user(&stage, "add", "bob", member("eng/sub")).await;
        let disk = Resource::disk_space(MiB(10)).push_reservation(Reservation::fixed(role("eng"))).unwrap();
        let mut with_volume = info("a");
        with_volume.resources.add_one(disk.with_disk(DiskInfo::persistent("data", None, Volume::at("data"))).unwrap());
        let mut agent = stage.agent("a").await;
        agent.say(FromAgent::Register { info: Box::new(with_volume), version: "1.11.0".into() }).await;
        let client = subscribe_as(&stage, Some("bob"), http_info(None, None, &["eng/sub"])).await.unwrap();
        let launch = async || {
            let offer = client.next("OFFERS").await["offers"][0].take();
            let mut task = task("t", &offer, 1.0);
            task["resources"] = offer["resources"].clone();
            assert_eq!(client.call("ACCEPT", accept(&offer, &[task])).await, 202);
        };
        launch().await;
        let status = client.next("UPDATE").await["status"].take();
        assert!(status["message"].as_str().unwrap().contains("mounting a volume of role \"eng\""), "{status}");
        edit_user(&stage, "grant", "bob", member("eng")).await;
        launch().await;
        assert_eq!(agent.next("RunTask", run_task).await.resources.persistent_volumes().len(), 1);
    });
}

#[test]
fn member_sees_and_kills_its_part_of_a_shared_framework() {
    simulate(seeds(2), async |sim| {
        let stage = start(&sim, false).await;
        edit_user(&stage, "add", "bob", member("eng")).await;
        edit_user(&stage, "add", "vera", json!({ "level": "viewer" })).await;
        let events = serve(&stage, "bob", with_json(Request::post("/api/v1", &json!({ "type": "SUBSCRIBE" })))).await;
        let (mut agent, _) = stage.admitted("a").await;
        let shared = driver_info("shared").roles([role("classified"), role("eng")]);
        let (mut scheduler, id) = stage.subscribed(shared.capability(FrameworkCapability::MultiRole)).await;
        // Each role gets a task, and the hidden one holds the last offer.
        let mut launched = Vec::new();
        loop {
            let offer = scheduler.next("Offers", offers).await.remove(0);
            if launched.len() == 2 && offer.role == role("classified") {
                break;
            }
            if launched.contains(&offer.role) {
                let (framework_id, filters) = (id.clone(), Filters::refuse(secs(600)));
                scheduler.say(FromScheduler::Decline { framework_id, offer_ids: vec![offer.id], filters }).await;
            } else {
                scheduler.say(launch(&id, &offer, &format!("{}-task", offer.role))).await;
                launched.push(offer.role);
            }
        }

        let paths = "state state-summary frameworks tasks slaves offers roles quota why?framework=shared why?role=eng \
                     ui/frameworks ui/offers ui/tasks ui/map ui/roles";
        let calls = ["GET_STATE", "GET_ROLES"].map(|kind| with_json(Request::post("/api/v1", &json!({ "type": kind }))));
        for request in paths.split(' ').map(|path| Request::get(&format!("/master/{path}"))).chain(calls) {
            let body = read(&stage, "bob", request).await;
            assert!(!body.contains("classified"), "{body}");
        }
        let summary: Value =
            serde_json::from_str(&read(&stage, "bob", Request::get("/master/state-summary")).await).unwrap();
        let (framework, on_agent) = (&summary["frameworks"][0], &summary["slaves"][0]);
        assert_eq!([&framework["TASK_STAGING"], &framework["used_resources"]["cpus"]], [&json!(1), &json!(1.0)]);
        assert_eq!([&on_agent["used_resources"]["cpus"], &on_agent["offered_resources"]["cpus"]], [2.0, 2.0]);
        assert!(read(&stage, "bob", Request::get("/master/why?framework=shared")).await.contains("in role eng"));
        assert_refused(&serve(&stage, "bob", Request::get("/master/why?role=classified")).await, 403, "mesos grant bob");
        assert!(read(&stage, "vera", Request::get("/master/state")).await.contains("classified-task"));

        let kill = |task: &str| Request::post("/master/kill", &json!({ "task_id": task }));
        assert_refused(&serve(&stage, "bob", kill("classified-task")).await, 403, "member --role classified");
        assert_refused(&serve(&stage, "vera", kill("eng-task")).await, 403, "mesos grant vera member --role eng");
        assert_refused(&serve(&stage, "bob", teardown(&id)).await, 403, "administrator");
        read(&stage, "bob", kill("eng-task")).await;
        let killed = |message: &ToAgent| match message {
            ToAgent::KillTask { task_id, .. } => Some(task_id.clone()),
            _ => None,
        };
        assert_eq!(agent.next("KillTask", killed).await.as_str(), "eng-task");

        as_key_holder(&stage, teardown(&id)).await;
        let (stream, mut text) = (events.stream.unwrap(), String::new());
        while !text.contains("framework_removed") {
            text.push_str(&String::from_utf8_lossy(&stream.read().await.unwrap().unwrap()));
        }
        text.push_str(&read(&stage, "bob", Request::get("/master/frameworks")).await);
        assert!(text.contains("eng-task") && !text.contains("classified"), "{text}");
    });
}
