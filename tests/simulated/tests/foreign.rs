//! A master without the cluster's state takes over the master's address.

use libprocess::{
    http::Request,
    testing::{Verdict, seeds, simulate},
    time::{mins, secs},
};
use mesos_kit::{Cluster, Order, Running, Shop, filters};
use mesos_master::RegistryKind;
use mesos_protocol::messages::master_agent::ToAgent;
use serde_json::{Value, json};

use crate::CAPACITIES;

/// A small mailbox may refuse the first attempts.
async fn post(cluster: &Cluster, path: &str, body: Value) {
    let mut request = Request::post(path, &body);
    request.headers.insert("content-type".into(), "application/json".into());
    cluster.until(path, async |cluster| cluster.master().handle_request(request.clone()).await.is_success()).await;
}

/// Of three agents, the first gets a reservation, and another one a task.
async fn occupy(cluster: &mut Cluster) -> Running<Shop> {
    let agent = cluster.id_of(cluster.agent(0)).await.unwrap();
    let reservation = json!({ "type": "DYNAMIC", "role": "db" });
    let cpu = json!({ "name": "cpus", "type": "SCALAR", "scalar": { "value": 1 }, "reservations": [reservation] });
    let reserve = json!({ "agent_id": { "value": agent }, "resources": [cpu] });
    post(cluster, "/api/v1", json!({ "type": "RESERVE_RESOURCES", "reserve_resources": reserve })).await;
    let shop = cluster.shop("shop").await;
    shop.order([Order::of("sleep 100000").cpus(4.0)]).await;
    shop.running(cluster, 1).await;
    shop
}

/// Returns the ids of the agents that wait.
async fn assert_only_the_idle_agent_joins(cluster: &Cluster) -> Vec<Value> {
    // Longer than the master lists an agent that does not ask again.
    cluster.sim().clock().advance(mins(4)).await;
    assert_eq!((cluster.agents_registered().await, cluster.ledger().running().len()), (1, 1));
    assert_eq!(attention(cluster).await, 2);
    let waiting = cluster.read("/master/foreign-agents").await;
    waiting["agents"].as_array().unwrap().iter().map(|agent| agent["id"].clone()).collect()
}

/// The number of agents that `mesos status` shows as in another cluster.
async fn attention(cluster: &Cluster) -> usize {
    let page = cluster.read("/master/ui/attention").await;
    page["rows"].as_array().unwrap().iter().filter(|row| row["state"] == "in another cluster").count()
}

async fn admit(cluster: &Cluster, agents: &[Value]) {
    let is_admission = |message: &ToAgent| matches!(message, ToAgent::Refused { shutdown: true, .. });
    cluster.sim().network().filter(filters::first(1, Verdict::Drop, is_admission));
    post(cluster, "/master/foreign-agents/admit", json!({ "agents": agents })).await;
    cluster.until("all agents have registered", async |cluster| cluster.agents_registered().await == 3).await;
    assert!(cluster.ledger().running().is_empty(), "what ran belongs to the other cluster");
    assert_eq!(attention(cluster).await, 0);
    let registered = cluster.read("/master/slaves").await;
    assert!(registered["slaves"].as_array().unwrap().iter().any(|agent| agent["reserved_resources"]["db"].is_object()));
}

#[test]
fn tasks_run_until_their_agents_are_admitted_and_drivers_are_told() {
    for capacity in CAPACITIES {
        simulate(seeds(20).quick(1), async |sim| {
            let mut cluster = Cluster::new(&sim).agents(3).capacity(capacity).start().await;
            let shop = occupy(&mut cluster).await;
            cluster.kill_master();
            sim.clock().advance(secs(2)).await;
            cluster.found_another().await;
            let waiting = assert_only_the_idle_agent_joins(&cluster).await;
            let errors = shop.journal.errors();
            assert!(
                errors.first().is_some_and(|why| why.contains("but this framework subscribed in the cluster")),
                "{errors:?}"
            );

            admit(&cluster, &waiting).await;
            // A new framework can subscribe.
            let other = cluster.shop("other").await;
            other.order([Order::of("true").cpus(4.0)]).await;
            other.finished(&cluster, 1).await;
        });
    }
}

#[test]
fn master_without_a_work_directory_admits_agents_too() {
    simulate(seeds(5).quick(1), async |sim| {
        let builder = Cluster::new(&sim).agents(3).master_flags(|flags| {
            flags.work_dir = None;
            flags.registry = RegistryKind::InMemory;
        });
        let mut cluster = builder.start().await;
        let _shop = occupy(&mut cluster).await;
        cluster.kill_master();
        cluster.restart_master().await;
        let waiting = assert_only_the_idle_agent_joins(&cluster).await;
        admit(&cluster, &waiting).await;
    });
}

#[test]
fn restore_takes_the_agents_back_with_their_tasks() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).agents(3).start().await;
        let _shop = occupy(&mut cluster).await;
        let backup = cluster.backup().await;
        cluster.kill_master();
        cluster.found_another().await;
        assert_only_the_idle_agent_joins(&cluster).await;

        cluster.restore_master(&backup).await;
        cluster.until("all agents have registered", async |cluster| cluster.agents_registered().await == 3).await;
        sim.clock().advance(secs(30)).await;
        assert_eq!((cluster.ledger().starts().len(), cluster.ledger().running().len()), (1, 1));
    });
}
