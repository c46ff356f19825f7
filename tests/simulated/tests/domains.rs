//! Regions and zones.

use std::collections::BTreeSet;

use libprocess::{
    prelude::*,
    testing::{Sim, seeds, simulate},
};
use mesos_kit::{Builder, Cluster, Order};
use mesos_protocol::framework::{FrameworkCapability, FrameworkInfo};

/// The masters are in `eu`. Agents 0 and 1 are in its zones `a` and `b`, and agent 2 is in `us`.
pub(crate) fn two_regions(sim: &Sim) -> Builder {
    Cluster::new(sim).agents(3).master_args("--domain=eu/a")
}

/// Gives the agents of [`two_regions`] their domains.
pub(crate) async fn place_agents(cluster: &mut Cluster) {
    let us = r#"{"fault_domain":{"region":{"name":"us"},"zone":{"name":"c"}}}"#;
    for (number, domain) in ["eu/a", "eu/b", us].into_iter().enumerate() {
        cluster.kill_agent(number);
        cluster.restart_agent_with(number, &format!("--domain={domain}")).await.unwrap();
    }
    cluster.sim().clock().advance(secs(10)).await;
}

/// The numbers of the agents on which tasks with this prefix run.
pub(crate) fn agents_of(cluster: &Cluster, prefix: &str) -> BTreeSet<usize> {
    let running = cluster.ledger().running();
    let runs = |agent: &&mesos_kit::Agent| {
        running.iter().any(|start| start.agent == agent.node.address() && start.task_id.as_str().starts_with(prefix))
    };
    cluster.agents().iter().filter(runs).map(|agent| agent.number).collect()
}

#[test]
fn remote_agents_go_only_to_region_aware_frameworks() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut cluster = two_regions(&sim).start().await;
        let id = cluster.id_of(cluster.agent(2)).await;
        place_agents(&mut cluster).await;
        assert_eq!(cluster.id_of(cluster.agent(2)).await, id, "an agent may gain a domain");
        assert_eq!(cluster.read("/state").await["leader_info"]["domain"]["fault_domain"]["region"]["name"], "eu");

        let whole_agent = || Order::of("sleep 100000").cpus(3.0);
        let plain = cluster.shop("plain").await;
        plain.order([whole_agent(), whole_agent(), whole_agent()]).await;
        sim.clock().advance(secs(30)).await;
        assert_eq!(agents_of(&cluster, ""), [0, 1].into());
        let aware = cluster.shop_as(FrameworkInfo::named("aware").capability(FrameworkCapability::RegionAware)).await;
        aware.order([whole_agent()]).await;
        aware.running(&cluster, 1).await;
        assert_eq!(agents_of(&cluster, ""), [0, 1, 2].into());
    });
}

#[test]
fn an_agent_with_tasks_keeps_its_domain() {
    simulate(seeds(10).quick(1), async |sim| {
        // The master has no domain, and so no remote agents.
        let mut cluster = Cluster::new(&sim).agents(1).start().await;
        cluster.kill_agent(0);
        cluster.restart_agent_with(0, "--domain=us/c").await.unwrap();
        let shop = cluster.shop_as(FrameworkInfo { checkpoint: true, ..FrameworkInfo::named("shop") }).await;
        shop.order([Order::of("sleep 100000")]).await;
        shop.running(&cluster, 1).await;
        cluster.kill_agent(0);
        let refused = cluster.restart_agent_with(0, "--domain=us/d").await.unwrap_err().to_string();
        assert!(refused.contains("no longer the zone c of the region us"), "{refused}");
    });
}

#[test]
fn a_master_can_require_domains() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).agents(0).master_args("--require_agent_domain").start().await;
        cluster.add_agent().await;
        sim.clock().advance(secs(30)).await;
        assert_eq!(cluster.agents_registered().await, 0);
        cluster.kill_agent(0);
        cluster.restart_agent_with(0, "--domain=eu/a").await.unwrap();
        cluster.until("the agent registers", async |cluster| cluster.agents_registered().await == 1).await;
    });
}

#[test]
fn domains_are_read_back_or_refused() {
    simulate(seeds(10).quick(1), async |sim| {
        let pieces = ["eu", "a", "/", " ", "{", "\n", "ü", ""];
        for _ in 0..5000 {
            let text: String = (0..sim.random().below(6)).map(|_| pieces[sim.random().below(8) as usize]).collect();
            if let Ok(domain) = mesos_v1::convert::parse_domain(&text) {
                assert!(!domain.region.is_empty() && !domain.zone.is_empty(), "{text:?}");
                assert_eq!(mesos_v1::convert::parse_domain(&format!("{}/{}", domain.region, domain.zone)), Ok(domain));
            }
        }
    });
}
