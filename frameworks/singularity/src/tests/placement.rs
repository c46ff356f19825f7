use mesos_protocol::{
    ids::{FrameworkId, OfferId},
    offer::Offer,
};

use super::*;

/// Offers agents, each given as its id and one attribute, and starts the tasks. Returns the agent of each.
fn offer(rig: &mut Rig, agents: &[(&str, &str)]) -> String {
    let one = |(id, attribute): &(&str, &str)| {
        let (offer_id, framework) = (OfferId::new(*id).unwrap(), FrameworkId::new("framework").unwrap());
        let offer = Offer::of(offer_id, framework, AgentId::new(*id).unwrap(), PLENTY.parse().unwrap());
        Offer { hostname: (*id).into(), attributes: attribute.parse().unwrap(), role: Role::any(), ..offer }
    };
    let tasks = rig.0.offers(agents.iter().map(one).collect());
    for task in &tasks {
        rig.0.update(&task.task_id, TaskState::Running);
    }
    let mut agents = Vec::from_iter(tasks.iter().map(|task| task.agent_id.as_str()));
    agents.sort_unstable();
    agents.concat()
}

#[test]
fn constraints_choose_the_agents() {
    let agents = [("a", "rackid:r.1"), ("b", "rackid:rx1"), ("c", "pool:gpu"), ("d", "")];
    for (request, expected) in [
        (json!({ "instances": 5, "slavePlacement": "SEPARATE" }), "abd"),
        (json!({ "instances": 5, "agentPlacement": "SEPARATE", "allowedSlaveAttributes": { "pool": "gpu" } }), "abcd"),
        (json!({ "instances": 2, "requiredAgentAttributes": { "pool": "gpu" } }), "cc"),
        (json!({ "instances": 2, "rackAffinity": ["r.1"] }), "aa"),
        (json!({ "instances": 2, "rackAffinity": ["r.1", "DEFAULT"] }), "ad"),
        (json!({ "instances": 4, "agentAttributeMinimums": { "rackid": { "r.1": 75, "rx1": 25 } } }), "aaab"),
    ] {
        let mut rig = Rig::new("--reserve_agents_with_attributes pool:gpu");
        rig.request(request.clone());
        rig.deploy("v1", json!({}));
        assert_eq!(offer(&mut rig, &agents), expected, "{request}");
    }
}

#[test]
fn rack_sensitive_request_waits_for_a_rack_until_that_is_dead() {
    let mut rig = Rig::new("");
    let (first, second) = (("a", "rackid:one"), ("b", "rackid:two"));
    offer(&mut rig, &[first, second]);
    rig.request(json!({ "instances": 4, "rackSensitive": true }));
    rig.deploy("v1", json!({}));
    assert_eq!(offer(&mut rig, &[first]), "aa");
    rig.0.apply(|scheduler, step| scheduler.on_agent_lost(&AgentId::new("b").unwrap(), step));
    assert_eq!(rig.get("racks?state=DEAD")[0]["id"], "two");
    assert_eq!(offer(&mut rig, &[first]), "aa");
    rig.0.advance(secs(7 * 24 * 3600));
    assert_eq!((rig.get("racks").as_array().unwrap().len(), rig.get("slaves").as_array().unwrap().len()), (1, 1));
}

#[test]
fn separate_by_request_keeps_deploys_apart() {
    let mut rig = Rig::new("");
    rig.service(json!({ "agentPlacement": "SEPARATE_BY_REQUEST" }), json!({}));
    assert_eq!(rig.call("POST", "requests/request/app/bounce", Value::Null).0, 400);
    rig.deploy("v2", json!({}));
    assert_eq!((rig.launch("a").len(), rig.launch("b").len()), (0, 1));
}

#[test]
fn decommission_replaces_tasks_before_it_kills_them() {
    for machine in ["agents/agent/a", "racks/rack/one"] {
        let mut rig = Rig::new("");
        rig.request(json!({}));
        rig.deploy("v1", json!({}));
        offer(&mut rig, &[("a", "rackid:one")]);
        let state = |rig: &mut Rig| rig.get(&format!("{machine}/details"))["currentState"]["state"].take();
        rig.ok("POST", &format!("{machine}/decommission"), json!({ "durationMillis": 60_000, "revertToState": "ACTIVE" }));
        rig.0.fail_over();
        assert_eq!((rig.launch("a"), rig.reap(), state(&mut rig)), (vec![], vec![], json!("DECOMMISSIONING")));
        rig.start("b");
        assert_eq!((rig.reap().len(), state(&mut rig)), (1, json!("DECOMMISSIONED")));
        rig.0.advance(secs(60));
        rig.act("PUT", "scale", json!({ "instances": 2 }));
        assert_eq!((rig.launch("a").len(), state(&mut rig)), (1, json!("ACTIVE")));
    }
}

#[test]
fn docker_ports_come_from_the_offer_or_are_literal() {
    let mut rig = Rig::new("");
    rig.request(json!({}));
    let mappings = json!([{ "containerPort": 80, "hostPortType": "FROM_OFFER", "hostPort": 0 }, { "containerPort": 81, "hostPort": 31001 }]);
    rig.deploy("v1", json!({ "containerInfo": { "type": "DOCKER", "docker": { "image": "web", "network": "BRIDGE", "portMappings": mappings } } }));
    let task = rig.0.offer("a", "cpus:1;mem:32;ports:[31000-31001]").remove(0);
    let mapped = task.container.unwrap().docker.unwrap().port_mappings;
    assert_eq!(Vec::from_iter(mapped.iter().map(|one| (one.host_port, one.container_port))), [(31000, 80), (31001, 81)]);
}
