//! Messages that arrive in an unexpected state, and agents of release 0.1.0.

use libprocess::http::Request;
use serde_json::json;

use super::*;

fn error(message: &ToScheduler) -> Option<String> {
    if let ToScheduler::Error { message, .. } = message { Some(message.clone()) } else { None }
}

#[test]
fn busy_agent_refuses_a_reservation_but_drains() {
    simulate(seeds(1), async |sim| {
        let Running { stage, mut agent, agent_id, .. } = running(&sim, FrameworkInfo::named("shop")).await;
        let cpus = json!({ "name": "cpus", "type": "SCALAR", "scalar": { "value": 1 }, "role": "a", "reservation": {} });
        let member = json!({ "agent_id": { "value": agent_id }, "resources": [cpus] });
        for (name, status, text) in [("reserve_resources", 409, ""), ("drain_agent", 200, "")] {
            let mut request = Request::post("/api/v1", &json!({ "type": name.to_uppercase(), name: member }));
            request.headers.insert("content-type".into(), "application/json".into());
            let response = stage.node.handle_request(request).await;
            assert!(response.status == status && String::from_utf8_lossy(&response.body).contains(text), "{response:?}");
        }
        agent.next("KillTask", killed).await;
    });
}

#[test]
fn unacknowledged_terminal_task_frees_its_resources_and_stays_terminal() {
    simulate(seeds(2), async |sim| {
        let Running { stage, mut agent, agent_id, mut shop, id, .. } = running(&sim, FrameworkInfo::named("shop")).await;
        agent.say(news(&agent_id, &id, "t", TaskState::Finished, 2)).await;
        sim.clock().advance(SOON).await;
        assert_eq!(stage.read("/slaves").await["slaves"][0]["offered_resources"]["cpus"], 4.0);
        shop.drain();
        shop.say(FromScheduler::Reconcile { framework_id: id.clone(), tasks: Vec::new() }).await;
        assert_eq!(shop.next("Update", update).await.state, TaskState::Finished);

        agent.mute(true).await;
        sim.clock().advance(Duration::from_secs(100)).await;
        assert_eq!(stage.read("/frameworks").await["frameworks"][0]["unreachable_tasks"][0]["state"], "TASK_FINISHED");
        let _earlier = (shop.drain(), agent.drain());
        agent.say(news(&agent_id, &id, "t", TaskState::Finished, 2)).await;
        let executor_id = ExecutorId::new("t").unwrap();
        agent.say(FromAgent::ExecutorExited { agent_id, framework_id: id, executor_id, status: 0 }).await;
        sim.settle().await;
        assert_eq!((shop.drain(), agent.drain()), (vec![], vec![]), "an unreachable agent is ignored");
    });
}

#[test]
fn agent_is_marked_unreachable_once_while_the_registry_is_slow() {
    simulate(seeds(2), async |sim| {
        let stage = Stage::new(&sim, crate::Flags { work_dir: Some("/m".into()), ..Default::default() }).await;
        stage.admitted("a").await.0.mute(true).await;
        let master = stage.node.find::<crate::master_actor::Message>("master").unwrap();
        let id = AgentId::new(stage.read("/slaves").await["slaves"][0]["id"].as_str().unwrap()).unwrap();
        for _ in 0..2 {
            master.tell(crate::master_actor::Message::Due(crate::master::Timer::Reregister(id.clone()))).unwrap();
        }
        sim.clock().advance(SOON).await;
        let metrics = stage.read("/metrics/snapshot").await;
        assert_eq!([&metrics["master/slave_unreachable_scheduled"], &metrics["master/slave_removals"]], [1.0; 2]);
    });
}

#[test]
fn reregistration_keeps_tasks_unless_the_host_name_changed() {
    simulate(seeds(2), async |sim| {
        let mut site = running(&sim, FrameworkInfo::named("shop")).await;
        reregister(&site, &site.agent, vec![site.task.clone()]).await;
        assert_eq!(site.agent.next("Reregistered", reregistered).await, []);
        sim.clock().advance(SOON).await;
        assert!(site.agent.drain().iter().all(|message| killed(message).is_none()));

        site.stage.kill("master");
        sim.clock().advance(SOON).await;
        reregister(&site, &site.agent, vec![site.task.clone()]).await;
        site.agent.next("Reregistered", reregistered).await;
        let state = site.stage.read("/master/state").await;
        let framework = &state["frameworks"][0];
        assert_eq!(
            json!([framework["recovered"], framework["active"], framework["tasks"][0]["id"]]),
            json!([true, false, "t"])
        );

        let (cluster_id, info) = (state["cluster_id"].as_str().unwrap().parse().unwrap(), Box::new(info("other")));
        let (agent_id, version) = (site.agent_id, "1.11.0".into());
        site.agent
            .say(FromAgent::Reregister { agent_id, cluster_id, info, version, tasks: vec![], frameworks: vec![] })
            .await;
        site.agent.next("Shutdown", |message| matches!(message, ToAgent::Shutdown { .. }).then_some(())).await;
    });
}

#[test]
fn ping_tells_an_agent_that_it_is_disconnected() {
    simulate(seeds(2), async |sim| {
        let site = running(&sim, FrameworkInfo::named("shop")).await;
        site.stage.kill("a");
        sim.settle().await;
        let is_disconnected = |message: &ToAgent| matches!(message, ToAgent::Ping { connected: false, .. }).then_some(());
        site.stage.rejoin("a", "second ear").await.within(Duration::from_secs(20), "Ping", is_disconnected).await;
    });
}

#[test]
fn forgotten_framework_may_subscribe_again() {
    simulate(seeds(2), async |sim| {
        let stage = Stage::new(&sim, crate::Flags { max_completed_frameworks: 1, ..flags() }).await;
        let mut ids = Vec::new();
        for name in ["old", "new"] {
            let (mut scheduler, id) = stage.subscribed(FrameworkInfo::named(name)).await;
            for call in
                [FromScheduler::Teardown { framework_id: id.clone() }, subscribe(FrameworkInfo::named(name).id(id.clone()))]
            {
                scheduler.say(call).await;
                assert!(scheduler.next("Error", error).await.contains("has been removed"));
            }
            ids.push(id);
        }
        assert_eq!(stage.subscribed(FrameworkInfo::named("again").id(ids[0].clone())).await.1, ids[0]);
    });
}
