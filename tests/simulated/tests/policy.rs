//! Agents and frameworks follow the masters' access policy.

use std::path::Path;

use libprocess::{
    http::{Request, Response},
    prelude::*,
    testing::{Sim, seeds, simulate},
};
use mesos_access::security::Security;
use mesos_kit::Cluster;
use serde_json::{Value, json};

/// `bob:long enough`.
const BOB: &str = "Basic Ym9iOmxvbmcgZW5vdWdo";

fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures").join(name)).unwrap()
}

/// Calls `/master/users/CHANGE` with the cluster key, on whichever of these masters leads.
pub(crate) async fn edit(cluster: &Cluster, masters: &[Node], change: &str, body: Value) {
    let request = Request { role: Some(Role::Operator), ..Request::post(&format!("/master/users/{change}"), &body) };
    let is_accepted = async |_: &Cluster| {
        for master in masters {
            if master.handle_request(request.clone()).await.is_success() {
                return true;
            }
        }
        false
    };
    cluster.until("a master accepts the change", is_accepted).await;
}

fn viewer(name: &str) -> Value {
    json!({ "name": name, "grants": [{ "level": "viewer" }] })
}

fn users(node: &Node) -> Vec<String> {
    Security::of(node).policy().users.keys().cloned().collect()
}

async fn assert_users_after(sim: &Sim, seconds: u64, nodes: &[Node], expected: &[&str]) {
    sim.clock().advance(secs(seconds)).await;
    for node in nodes {
        assert_eq!(users(node), expected, "on {}", node.address());
    }
}

pub(crate) fn as_bob(mut request: Request) -> Request {
    let headers = [("authorization", BOB), ("content-type", "application/json"), ("accept", "application/json")];
    request.headers.extend(headers.map(|(name, value)| (name.to_owned(), value.to_owned())));
    request
}

#[test]
fn changes_survive_failover_and_partitions() {
    simulate(seeds(20).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).masters(3).start().await;
        cluster.install_gates();
        let nodes = [cluster.add_agent().await.node, cluster.add_agent().await.node, cluster.shop("shop").await.node];
        let mut masters = cluster.masters().to_vec();
        sim.clock().advance(secs(5)).await;
        for name in ["ada", "bob"] {
            edit(&cluster, &masters, "add", viewer(name)).await;
        }
        assert_users_after(&sim, 2, &nodes, &["ada", "bob"]).await;

        cluster.cut(cluster.agent(0));
        edit(&cluster, &masters, "remove", json!({ "name": "bob" })).await;
        assert_users_after(&sim, 2, &nodes[1..], &["ada"]).await;
        assert_users_after(&sim, 20, &nodes[..1], &["ada", "bob"]).await;
        cluster.heal();
        assert_users_after(&sim, 15, &nodes, &["ada"]).await;

        // The old leader stays up, but nobody reaches it.
        let deposed = masters.remove(cluster.leader().await.unwrap());
        sim.network().cut(&deposed);
        edit(&cluster, &masters, "add", viewer("carl")).await;
        assert_users_after(&sim, 15, &nodes, &["ada", "carl"]).await;
        cluster.heal();
        masters.push(deposed);
        assert_users_after(&sim, 15, &masters, &["ada", "carl"]).await;

        sim.kill(
            &masters
                .remove(masters.iter().position(|master| master.metrics().gauge("master/elected").value() > 0.0).unwrap()),
        );
        edit(&cluster, &masters, "add", viewer("dora")).await;
        assert_users_after(&sim, 15, &nodes, &["ada", "carl", "dora"]).await;

        // Without a leader the last policy stays, on an agent also across a restart.
        sim.kill(&masters[0]);
        cluster.kill_agent(0);
        cluster.restart_agent(0).await;
        let nodes = [cluster.agent(0).node.clone(), nodes[1].clone(), nodes[2].clone()];
        assert_users_after(&sim, 120, &nodes, &["ada", "carl", "dora"]).await;
        assert_eq!(nodes[0].handle_request(Request::get("/state")).await.status, 401);
    });
}

#[test]
fn agents_follow_a_restored_policy() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).start().await;
        cluster.install_gates();
        let agent = [cluster.add_agent().await.node];
        let without_users = cluster.backup().await;
        edit(&cluster, cluster.masters(), "add", viewer("ada")).await;
        let with_ada = cluster.backup().await;
        for name in ["bob", "carl"] {
            edit(&cluster, cluster.masters(), "add", viewer(name)).await;
        }
        assert_users_after(&sim, 2, &agent, &["ada", "bob", "carl"]).await;

        // The restored masters reach the number of edits that the agent knows before it returns.
        cluster.cut(cluster.agent(0));
        cluster.restore_master(&with_ada).await;
        for name in ["dora", "emil"] {
            edit(&cluster, cluster.masters(), "add", viewer(name)).await;
        }
        cluster.heal();
        assert_users_after(&sim, 15, &agent, &["ada", "dora", "emil"]).await;
        cluster.restore_master(&with_ada).await;
        assert_users_after(&sim, 15, &agent, &["ada"]).await;
        cluster.restore_master(&without_users).await;
        assert_users_after(&sim, 20, &agent, &["restored-policy"]).await;
        assert_eq!(agent[0].handle_request(Request::get("/state")).await.status, 401);
        edit(&cluster, cluster.masters(), "remove", json!({ "name": "restored-policy", "disable_policy": true })).await;
        assert_users_after(&sim, 2, &agent, &[]).await;
        assert_eq!(agent[0].handle_request(Request::get("/state")).await.status, 200);
    });
}

async fn set_bobs_password(cluster: &Cluster, password: &str) {
    let request = Request::post("/master/auth/password", &json!({ "name": "bob", "password": password }));
    assert!(cluster.master().handle_request(Request { role: Some(Role::Operator), ..request }).await.is_success());
}

/// Adds three users and takes a backup. Then removes one, changes another's password, and revokes a grant of the third.
async fn back_up_and_withdraw(cluster: &Cluster) -> Vec<u8> {
    let grants = json!([{ "level": "administrator" }, { "level": "viewer" }]);
    for (name, password) in [("ada", None), ("bob", Some("long enough")), ("carl", None)] {
        edit(cluster, cluster.masters(), "add", json!({ "name": name, "password": password, "grants": grants })).await;
    }
    let backup = cluster.backup().await;
    edit(cluster, cluster.masters(), "remove", json!({ "name": "ada" })).await;
    set_bobs_password(cluster, "another password").await;
    edit(cluster, cluster.masters(), "revoke", json!({ "name": "carl", "grants": [grants[0]] })).await;
    cluster.sim().clock().advance(secs(3)).await;
    backup
}

async fn assert_withdrawn(cluster: &Cluster) {
    let bobs_status = async || cluster.master().handle_request(as_bob(Request::get("/master/auth/whoami"))).await.status;
    assert_eq!(users(cluster.master()), ["bob", "carl"]);
    let listed = cluster.read("/master/users").await["users"].take();
    assert_eq!([&listed[0]["locked"], &listed[1]["grants"]], [&json!(true), &json!([{ "level": "viewer" }])]);
    assert_eq!(bobs_status().await, 401);
    set_bobs_password(cluster, "long enough").await;
    cluster.sim().clock().advance(secs(3)).await;
    assert_eq!(bobs_status().await, 200);
}

#[test]
fn agent_brings_withdrawals_back_after_an_empty_master_and_a_restore() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).start().await;
        cluster.install_gates();
        let agent = [cluster.add_agent().await.node];
        cluster.until("the agent has registered", async |cluster| cluster.agents_registered().await == 1).await;
        let backup = back_up_and_withdraw(&cluster).await;

        cluster.kill_master();
        cluster.found_another().await;
        cluster.until("the idle agent has joined", async |cluster| cluster.agents_registered().await == 1).await;
        sim.clock().advance(secs(3)).await;
        cluster.restore_master(&backup).await;
        cluster.until("the agent has returned", async |cluster| cluster.agents_registered().await == 1).await;
        assert_users_after(&sim, 15, &agent, &["bob", "carl"]).await;
        assert_withdrawn(&cluster).await;
    });
}

#[test]
fn restored_master_starts_with_the_withdrawals_in_its_old_directory() {
    simulate(seeds(2).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).start().await;
        let backup = back_up_and_withdraw(&cluster).await;
        let (disk, old) = (cluster.master().disk(), Path::new("/var/lib/mesos-master.old"));
        let record = disk.read(Path::new("/var/lib/mesos-master/withdrawn-access")).await.unwrap();
        disk.create_dir_all(old).await.unwrap();
        disk.write_atomic(&old.join("withdrawn-access"), record).await.unwrap();
        cluster.restore_master(&backup).await;
        assert_withdrawn(&cluster).await;
    });
}

async fn ask_as_bob(cluster: &Cluster) -> Response {
    cluster.master().handle_request(as_bob(Request::get("/master/auth/whoami"))).await
}

async fn assert_users_held(cluster: &Cluster) {
    let refusal = ask_as_bob(cluster).await;
    assert_eq!(refusal.status, 503);
    assert!(String::from_utf8_lossy(&refusal.body).contains("mesos drain mark-gone"));
    assert!(cluster.read("/master/auth/whoami").await["users_held"].is_string());
}

async fn mark_missing_agents_gone(cluster: &Cluster) {
    cluster.sim().clock().advance(secs(2)).await;
    let state = cluster.read("/master/state").await;
    for agent in state["recovered_slaves"].as_array().unwrap() {
        let call = json!({ "type": "MARK_AGENT_GONE", "mark_agent_gone": { "agent_id": { "value": agent["id"] } } });
        let mut request = Request { role: Some(Role::Operator), ..Request::post("/api/v1", &call) };
        request.headers.insert("content-type".to_owned(), "application/json".to_owned());
        assert!(cluster.master().handle_request(request).await.is_success());
    }
}

/// Restores a backup without a local record, while the only agent is cut off.
async fn restore_without_agent(cluster: &mut Cluster) {
    cluster.until("the agent has registered", async |cluster| cluster.agents_registered().await == 1).await;
    let backup = back_up_and_withdraw(cluster).await;
    cluster.cut(cluster.agent(0));
    cluster.restore_master(&backup).await;
    cluster.sim().clock().advance(secs(30)).await;
    assert_users_held(cluster).await;
}

#[test]
fn restored_master_holds_users_until_an_agent_returns() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).start().await;
        cluster.install_gates();
        cluster.add_agent().await;
        let scheduler = [cluster.shop("shop").await.node];
        restore_without_agent(&mut cluster).await;
        // The scheduler keeps the policy from before the restore, which lacks the removed user.
        assert_users_after(&sim, 1, &scheduler, &["bob", "carl"]).await;
        cluster.heal();
        cluster.until("users are admitted", async |cluster| ask_as_bob(cluster).await.status != 503).await;
        assert_users_after(&sim, 2, &scheduler, &["bob", "carl"]).await;
        assert_withdrawn(&cluster).await;
    });
}

#[test]
fn agent_without_a_record_ends_the_hold() {
    simulate(seeds(2).quick(1), async |sim| {
        // Like an agent of release 0.6.0, an agent without a gate keeps no record.
        let mut cluster = Cluster::new(&sim).agents(1).start().await;
        restore_without_agent(&mut cluster).await;
        cluster.heal();
        cluster.until("users are admitted", async |cluster| ask_as_bob(cluster).await.status == 200).await;
    });
}

#[test]
fn marking_agents_gone_ends_the_hold() {
    simulate(seeds(2).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).agents(1).start().await;
        restore_without_agent(&mut cluster).await;
        mark_missing_agents_gone(&cluster).await;
        cluster.until("users are admitted", async |cluster| ask_as_bob(cluster).await.status == 200).await;
    });
}

#[test]
fn members_use_only_agents_that_enforce_the_policy() {
    simulate(seeds(5).quick(1), async |sim| {
        // Like an agent of an older release, the first one never asks for the policy.
        let mut cluster = Cluster::new(&sim).agents(1).start().await;
        cluster.install_gates();
        cluster.add_agent().await;
        cluster.until("both agents have registered", async |cluster| cluster.agents_registered().await == 2).await;
        let [old, new] = [cluster.id_of(cluster.agent(0)).await.unwrap(), cluster.id_of(cluster.agent(1)).await.unwrap()];
        let grant = json!({ "level": "member", "role": "eng", "run_as": ["www"] });
        edit(&cluster, cluster.masters(), "add", json!({ "name": "bob", "password": "long enough", "grants": [grant] }))
            .await;

        let info = json!({ "name": "member", "user": "www", "role": "eng" });
        let subscribe = json!({ "type": "SUBSCRIBE", "subscribe": { "framework_info": info } });
        let _stream = cluster.master().handle_request(as_bob(Request::post("/api/v1/scheduler", &subscribe))).await;
        sim.clock().advance(secs(10)).await;
        let offers = cluster.read("/master/offers").await["offers"].take();
        assert_eq!(Vec::from_iter(offers.as_array().unwrap().iter().map(|offer| &offer["slave_id"])), [new.as_str()]);

        for (agent, status) in [(&old, 403), (&new, 200)] {
            let response =
                cluster.master().handle_request(as_bob(Request::get(&format!("/master/agent/{agent}/containers")))).await;
            assert_eq!(response.status, status, "{}", String::from_utf8_lossy(&response.body));
        }
        let holder = cluster.shop("holder").await;
        let is_offered = async |_: &Cluster| holder.journal.offers().iter().any(|(_, offer)| offer.agent_id == old);
        cluster.until("a key holder is offered the old agent", is_offered).await;
    });
}

#[test]
fn snapshot_format_6_opens() {
    simulate(seeds(1), async |sim| {
        let mut cluster = Cluster::new(&sim).start().await;
        cluster.restore_master(&fixture("registry-6.backup")).await;
        assert_eq!(users(cluster.master()), ["ada", "bob", "marathon"]);
        mark_missing_agents_gone(&cluster).await;
        cluster.until("users are admitted", async |cluster| ask_as_bob(cluster).await.status == 200).await;
        let whoami = cluster.master().handle_request(as_bob(Request::get("/master/auth/whoami"))).await;
        let whoami: Value = serde_json::from_slice(&whoami.body).unwrap();
        assert_eq!(whoami["user"]["grants"], json!([{ "level": "member", "role": "eng", "run_as": ["nobody"] }]));
        let again = String::from_utf8_lossy(&cluster.backup().await).into_owned();
        for kept in
            [r#""old-0000":{"principal":"ada","holds_key":false,"verified":true}"#, r#""member_namespaces":{"bobs":"bob"}"#]
        {
            assert!(again.contains(kept), "{kept}");
        }
    });
}

#[test]
fn agents_policy_file_1_opens() {
    simulate(seeds(1), async |sim| {
        let mut cluster = Cluster::new(&sim).agents(1).start().await;
        let (disk, file) = (cluster.agent(0).node.disk(), Path::new("/var/lib/mesos/access-policy.json"));
        disk.write_atomic(file, fixture("access-policy-1.json")).await.unwrap();
        cluster.kill_master();
        cluster.kill_agent(0);
        cluster.install_gates();
        cluster.restart_agent(0).await;
        let agent = &cluster.agent(0).node;
        assert_eq!(users(agent), ["ada", "bob", "kim", "marathon"]);
        let policy = Security::of(agent).policy();
        assert!(policy.enforced && policy.forbids_root && policy.master_acls.is_some());
        assert!(policy.users["ada"].is_administrator() && policy.users["marathon"].serves_all_roles());
        assert_eq!(policy.users["bob"].grants()[0].to_string(), "member --role eng --run-as nobody");
    });
}
