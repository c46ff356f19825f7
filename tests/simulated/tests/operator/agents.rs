//! Maintenance, drains, gone agents, partitions and removal limits.

use futures_util::FutureExt;
use mesos_protocol::messages::{master_agent::ToAgent, master_scheduler::ToMaster};

use super::*;

async fn drain_state(cluster: &Cluster) -> Value {
    get(cluster, "get_agents").await["agents"][0]["drain_info"]["state"].take()
}

async fn metric(cluster: &Cluster, name: &str) -> Value {
    cluster.read("/metrics/snapshot").await[format!("master/{name}")].take()
}

fn has_exited(cluster: &Cluster) -> bool {
    cluster.agent(0).node.wait_for_shutdown().now_or_never().is_some()
}

/// A cluster whose only agent is unreachable with the task `t`.
async fn partitioned(sim: &Sim) -> (Cluster, Framework, AgentId) {
    let (cluster, db) = one_agent(sim, "").await;
    let agent = db.run(&cluster, task("t", FOREVER, res("cpus:1"))).await;
    cluster.cut(cluster.agent(0));
    assert!(db.status(&cluster, "t", TaskState::Unreachable).await.unreachable_time.is_some());
    (cluster, db, agent)
}

#[test]
fn maintenance_from_schedule_to_up() {
    simulate(seeds(10).quick(1), async |sim| {
        let (mut cluster, db) = one_agent(&sim, "").await;
        let agent = db.run(&cluster, task("t", FOREVER, res("cpus:1"))).await;
        let machine = json!({ "hostname": "HOST-10.0.1.1", "ip": "10.0.1.1" });
        let window = |ids| json!({ "machine_ids": ids, "unavailability": { "start": { "nanoseconds": 7_000_000_000u64 } } });
        let post = async |cluster: &Cluster, path, body: Value| http(cluster, "POST", path, body).await.0;
        let schedule =
            async |cluster: &Cluster, ids| post(cluster, "/maintenance/schedule", json!({ "windows": [window(ids)] })).await;
        for invalid in [json!([]), json!([{}]), json!([{ "ip": "x" }]), json!([machine, machine])] {
            assert_eq!(schedule(&cluster, invalid).await, 400);
        }
        assert_eq!(post(&cluster, "/machine/down", json!([machine])).await, 400);
        sim.clock().advance(secs(2)).await;
        assert_eq!(schedule(&cluster, json!([machine])).await, 200);
        let inverse = db.wait(&cluster, "an inverse offer", |log| log.inverse_offers.pop()).await;
        assert_eq!((&inverse.agent_id, inverse.unavailability.start), (&Some(agent.clone()), secs(7)));
        assert_eq!(db.offer(&cluster, &res("cpus:3")).await.unavailability, Some(inverse.unavailability));
        db.driver().decline_inverse(inverse, Filters::forever());
        sim.clock().advance(secs(10)).await;
        assert!(db.log().inverse_offers.is_empty());
        assert_eq!(cluster.read("/maintenance/status").await["draining_machines"][0]["statuses"][0]["status"], "DECLINE");

        fail_over(&mut cluster).await;
        db.driver()
            .accept_inverse(db.wait(&cluster, "an inverse offer", |log| log.inverse_offers.pop()).await, Filters::default());
        sim.clock().advance(secs(10)).await;
        cluster.kill_actor("allocator");
        sim.clock().advance(secs(3)).await;
        assert_eq!(db.log().inverse_offers.len(), 1);
        let status = get(&cluster, "get_maintenance_status").await;
        assert_eq!(status["status"]["draining_machines"][0]["statuses"][0]["status"], "ACCEPT");
        assert_eq!(post(&cluster, "/machine/up", json!([machine])).await, 400);
        assert_eq!(post(&cluster, "/machine/down", json!([machine])).await, 200);
        db.status(&cluster, "t", TaskState::Lost).await;
        assert!(db.log().inverse_offers.is_empty());
        assert_no_restart(&cluster).await;

        fail_over(&mut cluster).await;
        assert_eq!((cluster.agents_registered().await, cluster.agent(0).machine.executors().len()), (0, 0));
        assert_eq!(post(&cluster, "/maintenance/schedule", json!({})).await, 400);
        assert_eq!(post(&cluster, "/machine/up", json!([machine])).await, 200);
        let offer = db.offer(&cluster, &res("cpus:4")).await;
        assert!(offer.agent_id != agent && offer.unavailability.is_none());
        assert_eq!(get(&cluster, "get_maintenance_schedule").await["schedule"], json!({}));
    });
}

#[test]
fn deactivate_drain_and_reactivate() {
    simulate(seeds(10).quick(1), async |sim| {
        let (mut cluster, db) = one_agent(&sim, "").await;
        let agent = db.run(&cluster, task("t", "trap; sleep 100000", res("cpus:1")).kill_grace(mins(60))).await;
        call(&cluster, "drain_agent", on(&AgentId::new("unknown").unwrap()), 400).await;
        call(&cluster, "reactivate_agent", on(&agent), 400).await;
        call(&cluster, "deactivate_agent", on(&agent), 200).await;
        fail_over(&mut cluster).await;
        cluster.kill_agent(0);
        cluster.restart_agent(0).await;
        sim.clock().advance(secs(15)).await;
        assert!(db.offered().is_empty() && db.ended().is_empty());
        assert_eq!(cluster.read("/slaves").await["slaves"][0]["deactivated"], true);

        sim.network().filter(filters::first(u64::MAX, Verdict::Drop, |call| matches!(call, &ToMaster::Acknowledge { .. })));
        call(&cluster, "drain_agent", json!({ "agent_id": { "value": agent }, "max_grace_period": { "seconds": 10 } }), 200)
            .await;
        let start = sim.clock().now();
        assert_eq!(db.status(&cluster, "t", TaskState::Killed).await.reason, Some(Reason::AgentDraining));
        assert!((secs(9)..secs(12)).contains(&(sim.clock().now() - start)));
        fail_over(&mut cluster).await;
        assert_eq!(drain_state(&cluster).await, "DRAINING");
        call(&cluster, "reactivate_agent", on(&agent), 400).await;
        sim.network().no_filters();
        cluster.until("the agent is drained", async |cluster| drain_state(cluster).await == "DRAINED").await;
        call(&cluster, "reactivate_agent", on(&agent), 200).await;
        db.offer(&cluster, &res("cpus:4")).await;
        call(&cluster, "drain_agent", on(&agent), 200).await;
        sim.clock().advance(secs(1)).await;
        assert_eq!(drain_state(&cluster).await, "DRAINED");
        assert_no_restart(&cluster).await;
    });
}

#[test]
fn a_drain_carries_over_to_the_hosts_next_id() {
    simulate(seeds(10).quick(1), async |sim| {
        let (mut cluster, db) = one_agent(&sim, "").await;
        let mut agent = cluster.id_of(cluster.agent(0)).await.unwrap();
        call(&cluster, "drain_agent", on(&agent), 200).await;
        for (memory, stop) in [(3000, "reboot"), (2999, "failover"), (2998, "graceful")] {
            if stop == "graceful" {
                cluster.agent(0).node.shut_down(secs(5)).await;
                sim.clock().advance(mins(12)).await;
            } else {
                cluster.reboot_agent(0);
            }
            if stop == "failover" {
                fail_over(&mut cluster).await;
            }
            cluster.restart_agent_with(0, &format!("--resources=mem:{memory}")).await.unwrap();
            sim.clock().advance(secs(5)).await;
            let new = cluster.id_of(cluster.agent(0)).await.unwrap();
            assert_ne!(std::mem::replace(&mut agent, new), agent, "{stop}");
            assert_eq!(drain_state(&cluster).await, "DRAINED", "{stop}");
            assert!(db.offered().is_empty(), "{stop}");
        }
        call(&cluster, "reactivate_agent", on(&agent), 200).await;
        cluster.reboot_agent(0);
        fail_over(&mut cluster).await;
        cluster.restart_agent(0).await;
        db.offer(&cluster, &res("cpus:4")).await;
        assert_no_restart(&cluster).await;
    });
}

#[test]
fn unreachable_agent_is_drained_and_gone_on_its_return() {
    simulate(seeds(5).quick(1), async |sim| {
        let (cluster, db, agent) = partitioned(&sim).await;
        call(&cluster, "drain_agent", json!({ "agent_id": { "value": agent }, "mark_gone": true }), 200).await;
        cluster.heal();
        assert_eq!(db.status(&cluster, "t", TaskState::Killed).await.reason, Some(Reason::AgentDraining));
        cluster.until("the agent exits", async |cluster| has_exited(cluster)).await;
        assert!(db.offered().is_empty());
        assert_eq!(cluster.read("/registrar(1)/registry").await["gone"]["slaves"][0]["id"]["value"], agent.as_str());
    });
}

#[test]
fn gone_agent_cannot_return() {
    simulate(seeds(5).quick(1), async |sim| {
        let (mut cluster, db, agent) = partitioned(&sim).await;
        call(&cluster, "mark_agent_gone", on(&AgentId::new("unknown").unwrap()), 404).await;
        call(&cluster, "mark_agent_gone", on(&agent), 200).await;
        assert_eq!(db.status(&cluster, "t", TaskState::GoneByOperator).await.reason, Some(Reason::AgentRemovedByOperator));
        fail_over(&mut cluster).await;
        call(&cluster, "mark_agent_gone", on(&agent), 200).await;
        cluster.heal();
        cluster.until("the agent exits", async |cluster| has_exited(cluster)).await;
        assert!(cluster.agent(0).machine.executors().is_empty());
    });
}

#[test]
fn partitioned_task_survives_a_failover_and_keeps_its_id() {
    simulate(seeds(5).quick(1), async |sim| {
        let (mut cluster, db, _) = partitioned(&sim).await;
        fail_over(&mut cluster).await;
        cluster.heal();
        assert_eq!(db.status(&cluster, "t", TaskState::Running).await.reason, Some(Reason::AgentReregistered));
        cluster.cut(cluster.agent(0));
        db.status(&cluster, "t", TaskState::Unreachable).await;
        cluster.add_agent().await;
        db.driver().launch(db.offer(&cluster, &res("cpus:4")).await, [task("t", FOREVER, res("cpus:1"))]);
        db.status(&cluster, "t", TaskState::Error).await;
    });
}

#[test]
fn teardown_reaches_an_agent_that_returns() {
    simulate(seeds(5).quick(1), async |sim| {
        let (cluster, db, _) = partitioned(&sim).await;
        let form = format!("frameworkId={}", db.log().id.clone().unwrap());
        for status in [200, 400] {
            assert_eq!(http(&cluster, "POST", "/teardown", &form).await.0, status);
        }
        cluster.heal();
        cluster.until("the task is killed", async |cluster| cluster.agent(0).machine.executors().is_empty()).await;
        assert_eq!(cluster.tasks().await[0].state, "TASK_KILLED");
    });
}

#[test]
fn launch_lost_before_a_partition_is_gone() {
    simulate(seeds(5).quick(1), async |sim| {
        let (cluster, db) = one_agent(&sim, "").await;
        sim.network().filter(filters::first(1, Verdict::Drop, |sent| matches!(sent, &ToAgent::RunTask { .. })));
        db.driver().launch(db.offer(&cluster, &res("cpus:1")).await, [task("t", FOREVER, res("cpus:1"))]);
        cluster.cut(cluster.agent(0));
        db.status(&cluster, "t", TaskState::Unreachable).await;
        cluster.heal();
        db.status(&cluster, "t", TaskState::Gone).await;
    });
}

#[test]
fn removals_are_rate_limited_and_a_pong_cancels_one() {
    simulate(seeds(5).quick(1), async |sim| {
        use mesos_protocol::messages::master_agent::ToMaster;
        let cluster = Cluster::new(&sim).agents(3).master_args("--agent_removal_rate_limit=1/2mins").start().await;
        let is_alive = |sent: &ToMaster| matches!(sent, ToMaster::Pong { .. } | ToMaster::Reregister { .. });
        sim.network().filter(filters::first(u64::MAX, Verdict::Drop, is_alive));
        for removed in [1.0, 2.0] {
            sim.clock().advance(mins(2)).await;
            assert_eq!(metric(&cluster, "slave_unreachable_completed").await, removed);
        }
        sim.network().no_filters();
        sim.clock().advance(mins(3)).await;
        for (outcome, count) in [("scheduled", 3.0), ("completed", 2.0), ("canceled", 1.0)] {
            assert_eq!(metric(&cluster, &format!("slave_unreachable_{outcome}")).await, count);
        }
    });
}

#[test]
fn recovery_limit_stops_the_master_instead_of_removing_agents() {
    simulate(seeds(2).quick(1), async |sim| {
        let (mut cluster, db) = one_agent(&sim, "--recovery_agent_removal_limit=49%").await;
        db.run(&cluster, task("t", FOREVER, res("cpus:1"))).await;
        cluster.add_agent().await;
        sim.clock().advance(secs(5)).await;
        cluster.reboot_agent(0);
        fail_over(&mut cluster).await;
        db.log().updates.clear();
        db.driver().kill(&id("t"));
        sim.clock().advance(mins(9)).await;
        assert_eq!(cluster.leader().await, Some(0));
        sim.clock().advance(mins(1)).await;
        assert_eq!(cluster.leader().await, None);
        assert!(db.log().updates.is_empty(), "kills and reconciliation get no answer for a recovered agent");
        cluster.set_master_args("--recovery_agent_removal_limit=50%");
        fail_over(&mut cluster).await;
        sim.clock().advance(mins(10)).await;
        db.status(&cluster, "t", TaskState::Unreachable).await;
    });
}
