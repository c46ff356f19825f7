//! Usage is charged exactly once, whatever fails, and is shown only to those who may see it.

use libprocess::{
    http::Request,
    prelude::*,
    testing::{Sim, seeds, simulate},
};
use mesos_kit::{Cluster, Order, Running, Shop};
use mesos_protocol::{
    framework::FrameworkInfo,
    ids::AgentId,
    usage::{ACTOR, Account, Amounts, HOUR, Report, Row, Submit},
};
use serde_json::{Value, json};

fn checkpointing() -> FrameworkInfo {
    FrameworkInfo { checkpoint: true, ..FrameworkInfo::named("shop").failover_timeout(mins(60)) }
}

/// For 400 s, a task holds 2 CPUs and 64 MiB, and uses 0.5 CPUs and 48 MiB.
async fn start_service(cluster: &mut Cluster) -> Running<Shop> {
    let shop = cluster.shop_as(checkpointing()).await;
    shop.order([Order::of("sleep 400").cpus(2.0)]).await;
    let task = shop.running(cluster, 1).await.remove(0);
    cluster.agent(0).machine.set_load(task.as_str(), 0.5, 48);
    shop
}

fn assert_seconds(usage: &Value, field: &str, expected: f64) {
    let seconds = usage["total"][field].as_f64().unwrap() * 3600.0;
    assert!((seconds / expected - 1.0).abs() < 0.04, "{field}: {seconds} s instead of {expected} s");
}

async fn assert_service_is_charged(cluster: &Cluster, shop: &Running<Shop>) {
    shop.finished(cluster, 1).await;
    cluster.sim().clock().advance(secs(130)).await;
    for since in ["1hrs", "7days", "53weeks"] {
        let usage = cluster.read(&format!("/master/usage?since={since}&by=framework&min_runtime=5mins")).await;
        assert_seconds(&usage, "cpu_hours_allocated", 800.0);
        assert_seconds(&usage, "cpu_hours_used", 200.0);
        assert_seconds(&usage, "mem_gib_hours_allocated", 25.0);
        assert_seconds(&usage, "mem_gib_hours_used", 18.75);
        assert_eq!(names(&usage), ["shop"]);
        assert_eq!(usage["oversized"][0]["cpus"]["suggested"], 0.7);
        assert_eq!(usage["oversized"][0]["mem"]["suggested"], Value::Null);
    }
}

fn names(usage: &Value) -> Vec<&str> {
    usage["rows"].as_array().unwrap().iter().map(|row| row["name"].as_str().unwrap()).collect()
}

#[test]
fn survives_a_failover_and_an_agent_crash() {
    simulate(seeds(20).quick(2), async |sim| {
        let capacity = crate::CAPACITIES[sim.seed() as usize % 2];
        let mut cluster = Cluster::new(&sim).masters(3).agents(1).capacity(capacity).start().await;
        let shop = start_service(&mut cluster).await;
        let random = sim.test_node().random();
        sim.clock().advance(secs(55) + random.duration(secs(20))).await;
        let leader = cluster.leader().await.unwrap();
        sim.end(&cluster.masters()[leader]);
        sim.clock().advance(secs(20)).await;
        cluster.restart_member(leader).await;
        sim.clock().advance(secs(30) + random.duration(secs(60))).await;
        cluster.kill_agent(0);
        sim.clock().advance(secs(40)).await;
        cluster.restart_agent(0).await;
        assert_service_is_charged(&cluster, &shop).await;
    });
}

#[test]
fn waits_for_the_leader_and_is_backed_up() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).agents(1).start().await;
        let master = cluster.master().clone();
        assert!(master.suspend(&master.untyped(&Address::new(ACTOR, master.address())), true));
        let shop = start_service(&mut cluster).await;
        sim.clock().advance(secs(200)).await;
        cluster.kill_master();
        cluster.restart_master().await;
        assert_service_is_charged(&cluster, &shop).await;

        let before = cluster.read("/master/usage").await;
        let backup = cluster.backup().await;
        cluster.kill_agent(0);
        cluster.restore_master(&backup).await;
        assert_eq!(cluster.read("/master/usage").await["total"], before["total"]);
    });
}

#[test]
fn short_tasks_share_log_entries() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).agents(2).start().await;
        let shop = cluster.shop("shop").await;
        shop.order((0..40).map(|_| Order::of("sleep 5").cpus(0.5))).await;
        shop.finished(&cluster, 40).await;
        sim.clock().advance(secs(130)).await;
        assert_seconds(&cluster.read("/master/usage").await, "cpu_hours_allocated", 100.0);
        let master = cluster.master();
        let state = master.inspect(&master.untyped(&Address::new(ACTOR, master.address())), secs(1)).await.unwrap().0;
        assert!(matches!(state["log_entries"].as_u64(), Some(2..=4)), "{state}");
    });
}

#[test]
fn can_be_turned_off() {
    simulate(seeds(1), async |sim| {
        let mut cluster = Cluster::new(&sim).agents(1).start().await;
        cluster.kill_agent(0);
        cluster.restart_agent_with(0, "--usage_report_interval=0secs").await.unwrap();
        let _shop = start_service(&mut cluster).await;
        sim.clock().advance(secs(130)).await;
        assert!(names(&cluster.read("/master/usage").await).is_empty());
    });
}

/// Reports one CPU hour for each role, principal and user, and repeats that report.
async fn report(sim: &Sim, master: &Node, accounts: &[[&str; 3]]) {
    let row = |[role, principal, user]: [&str; 3]| Row {
        hour: master.clock().since_epoch().as_secs() / HOUR * HOUR,
        account: Account {
            role: role.parse().unwrap(),
            principal: Some(principal.into()),
            user: user.into(),
            framework: "shop".into(),
            workload: "web".into(),
        },
        amounts: Amounts { instance_seconds: 3600.0, cpus_allocated: 3600.0, mem_peak: 1.0, ..Amounts::default() },
    };
    let report = Report { agent_id: AgentId::new("a").unwrap(), id: 1, rows: accounts.iter().copied().map(row).collect() };
    let agent = sim.node("10.0.9.1:5051").role(Role::Agent).start().await;
    let actor = agent.pid::<Submit>(&Address::new(ACTOR, master.address()));
    for _ in 0..2 {
        actor.ask(|reply| Submit { report: report.clone(), reply: Some(reply) }, secs(30)).await.unwrap();
    }
}

#[test]
fn members_see_their_roles_and_charge_only_themselves() {
    simulate(seeds(1), async |sim| {
        let cluster = Cluster::new(&sim).start().await;
        let master = cluster.master();
        let grant = json!({ "level": "member", "role": "eng", "run_as": ["www"] });
        let bob = json!({ "name": "bob", "password": "long enough", "grants": [grant] });
        crate::policy::edit(&cluster, cluster.masters(), "add", bob).await;
        report(&sim, master, &[["eng", "marathon", "ada"], ["eng", "bob", "eve"], ["ops", "marathon", "zoe"]]).await;
        assert_eq!(names(&cluster.read("/master/usage?by=user").await), ["ada", "bob", "zoe"]);
        assert_eq!(names(&cluster.read("/master/usage?by=user&role=ops").await), ["zoe"]);

        let get = async |query: &str| {
            master.handle_request(crate::policy::as_bob(Request::get(&format!("/master/usage?{query}")))).await
        };
        let own: Value = serde_json::from_slice(&get("by=user").await.body).unwrap();
        assert_eq!(names(&own), ["ada", "bob"]);
        assert_seconds(&own, "cpu_hours_allocated", 7200.0);
        assert_eq!(own["oversized"].as_array().unwrap().len(), 1);
        assert!(names(&serde_json::from_slice(&get("role=ops").await.body).unwrap()).is_empty());
        for query in ["by=agent", "since=soon", "since=54weeks", "role=/"] {
            assert_eq!(get(query).await.status, 400, "{query}");
        }
    });
}

#[test]
fn wrong_clock_erases_nothing() {
    for masters in [1, 3] {
        simulate(seeds(5).quick(1), async |sim| {
            let mut cluster = Cluster::new(&sim).masters(masters).agents(1).start().await;
            let shop = start_service(&mut cluster).await;
            sim.clock().advance(secs(130)).await;
            let leader = &cluster.masters()[cluster.leader().await.unwrap()];
            sim.set_date(leader, leader.clock().since_epoch() + secs(400 * 24 * HOUR));
            sim.clock().advance(secs(130)).await;
            sim.set_date(leader, sim.test_node().clock().since_epoch());
            assert_service_is_charged(&cluster, &shop).await;
        });
    }
}
