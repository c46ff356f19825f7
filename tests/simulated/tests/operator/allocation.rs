//! Fair sharing, quota, weights, revocation and the whitelist.

use super::*;

fn quota(role: &str, field: &str, cpus: f64) -> Value {
    json!({ "role": role, field: { "cpus": { "value": cpus } } })
}

async fn set_quota(cluster: &Cluster, configs: Value, force: bool, status: u16) -> String {
    call(cluster, "update_quota", json!({ "force": force, "quota_configs": configs }), status).await
}

fn cpus(framework: &Framework) -> f64 {
    framework.offered().scalar(&Name::CPUS).map_or(0.0, Scalar::as_f64)
}

/// Frameworks in the roles a and b launch one task per offer. Returns whose task started in each turn.
async fn compete(sim: &Sim, master_args: &str, agent: &str, sizes: [&str; 2]) -> String {
    let builder = Cluster::new(sim).master_args(master_args).agent_flags(|flags| flags.resources = Some(agent.into()));
    let mut cluster = builder.start().await;
    let frameworks = [Framework::join(&mut cluster, info("a")).await, Framework::join(&mut cluster, info("b")).await];
    cluster.add_agent().await;
    let mut turns = String::new();
    for _ in 0..200 {
        sim.clock().advance(millis(100)).await;
        for (framework, size) in frameworks.iter().zip(sizes) {
            let Some(offer) = framework.log().offers.pop() else { continue };
            if offer.resources.contains_quantities(&res(size).quantities()) {
                turns.push_str(offer.role.as_str());
                framework.driver().launch_filtered(offer, [task(&turns, FOREVER, res(size))], Filters::none());
            }
        }
    }
    assert_eq!(cluster.tasks().await.iter().filter(|task| task.state == "TASK_RUNNING").count(), turns.len());
    turns
}

#[test]
fn drf_follows_the_table_of_the_paper() {
    simulate(seeds(5).quick(1), async |sim| {
        assert_eq!(compete(&sim, "", "cpus:9;mem:18432", ["cpus:3;mem:1024", "cpus:1;mem:4096"]).await, "abbab");
    });
}

#[test]
fn weights_and_priorities_divide_the_cluster() {
    for (args, share) in [("--weights=b=2", 8), ("--allocator=strict_priority --strict_priority_roles=b=1", 12)] {
        simulate(seeds(3).quick(1), async |sim| {
            let turns = compete(&sim, args, "cpus:12", ["cpus:1"; 2]).await;
            assert_eq!((turns.len(), turns.matches('b').count()), (12, share));
        });
    }
}

#[test]
fn stored_weights_override_the_flag() {
    simulate(seeds(3).quick(1), async |sim| {
        let (mut cluster, db) = one_agent(&sim, "--weights=db=2").await;
        for (role, weight, status, rescinded) in
            [("idle", 3, 200, 0), ("db", 0, 400, 0), ("a b", 1, 400, 0), ("db", 5, 200, 1)]
        {
            assert_eq!(http(&cluster, "PUT", "/weights", json!([{ "role": role, "weight": weight }])).await.0, status);
            sim.clock().advance(secs(2)).await;
            assert_eq!(db.log().rescinded, rescinded);
        }
        fail_over(&mut cluster).await;
        assert_eq!(
            cluster.read("/weights").await,
            json!([{ "role": "db", "weight": 5.0 }, { "role": "idle", "weight": 3.0 }])
        );
        assert_eq!(get(&cluster, "get_weights").await["weight_infos"][0]["weight"], 5.0);
        assert_eq!(get(&cluster, "get_roles").await["roles"][1]["weight"], 3.0);
    });
}

#[test]
fn quota_limits_offers_across_a_leader_change() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).masters(3).agents(1).start().await;
        let db = Framework::join(&mut cluster, info("db")).await;
        db.run(&cluster, task("t", FOREVER, res("cpus:2"))).await;
        sim.clock().advance(secs(2)).await;
        for invalid in [
            quota("db", "limits", 1.0),
            quota("a/b", "limits", 1.0),
            quota("x", "guarantees", 5.0),
            quota("x", "limits", -1.0),
        ] {
            set_quota(&cluster, json!([quota("valid", "limits", 1.0), invalid]), false, 400).await;
        }
        assert_eq!((get(&cluster, "get_quota").await, cpus(&db)), (json!({ "status": {} }), 2.0));
        set_quota(&cluster, json!([quota("db", "limits", 3.0)]), false, 200).await;
        sim.clock().advance(secs(3)).await;
        assert_eq!(db.log().rescinded, 1);
        assert_eq!(cpus(&db), 1.0);

        let leader = cluster.leader().await.unwrap();
        sim.crash(&cluster.masters()[leader]);
        sim.clock().advance(secs(30)).await;
        cluster.restart_member(leader).await;
        assert_eq!(cpus(&db), 1.0);
        let shown = cluster.read("/master/roles.json").await["roles"][0]["quota"].take();
        assert_eq!((&shown["limit"]["cpus"], &shown["consumed"]["cpus"]), (&json!(3.0), &json!(2.0)));
        assert_eq!(cluster.read("/master/why?framework=db").await["roles"][0]["reasons"][0]["reason"], "QuotaLimit");
        set_quota(&cluster, json!([quota("db", "limits", 1.0)]), true, 200).await;
        for status in [200, 400] {
            assert_eq!(http(&cluster, "DELETE", "/quota/db", "").await.0, status);
        }
        sim.clock().advance(secs(3)).await;
        assert_eq!(cpus(&db), 2.0);
        for (amount, status) in [(9, 409), (2, 200), (2, 400)] {
            let guarantee = json!([{ "name": "cpus", "type": "SCALAR", "scalar": { "value": amount } }]);
            assert_eq!(http(&cluster, "POST", "/quota", json!({ "role": "web", "guarantee": guarantee })).await.0, status);
        }
        sim.clock().advance(secs(3)).await;
        assert_eq!(cpus(&db), 0.0, "the rest is held back for the guarantee");
    });
}

#[test]
fn revocation_takes_only_the_excess() {
    let cases: [(_, _, &[&str]); 5] = [
        ("", 0.0, &[]),
        ("--revocation", 0.0, &["t2", "t3"]),
        ("--revocation", 2.5, &["t3"]),
        ("--revocation", 3.0, &["t3"]),
        ("--revocation", 4.0, &[]),
    ];
    for (args, guarantee, expected) in cases {
        simulate(seeds(5).quick(1), async |sim| {
            let (mut cluster, hog) = one_agent(&sim, args).await;
            for name in ["t0", "t1", "t2", "t3"] {
                hog.run(&cluster, task(name, "trap; sleep 100000", res("cpus:1"))).await;
            }
            set_quota(&cluster, json!([quota("db", "guarantees", guarantee), quota("web", "guarantees", 2.0)]), true, 200)
                .await;
            sim.clock().advance(secs(10)).await;
            let web = Framework::join(&mut cluster, info("web")).await;
            sim.clock().advance(secs(4)).await;
            assert!(hog.ended().is_empty(), "the grace period starts when there is demand");
            sim.clock().advance(secs(20)).await;
            let mut ended = hog.ended();
            ended.sort();
            assert_eq!(ended, expected);
            assert_eq!(cpus(&web), expected.len() as f64);
            for name in expected {
                assert_eq!(hog.status(&cluster, name, TaskState::Killed).await.reason, Some(Reason::ContainerPreempted));
            }
            assert_no_restart(&cluster).await;
        });
    }
}

#[test]
fn task_group_is_revoked_whole_or_not_at_all() {
    simulate(seeds(5).quick(1), async |sim| {
        use mesos_protocol::executor::{ExecutorInfo, ExecutorKind};
        let (mut cluster, hog) = one_agent(&sim, "--revocation").await;
        hog.run(&cluster, task("old", FOREVER, res("cpus:1"))).await;
        let executor = ExecutorInfo {
            kind: Some(ExecutorKind::Default),
            resources: res("cpus:1;mem:32;disk:1"),
            ..ExecutorInfo::new(ExecutorId::new("e").unwrap())
        };
        hog.driver().launch_group(
            hog.offer(&cluster, &res("cpus:3")).await,
            executor,
            ["a", "b"].map(|name| task(name, FOREVER, res("cpus:1"))),
        );
        hog.status(&cluster, "b", TaskState::Running).await;
        let web = Framework::join(&mut cluster, info("web")).await;
        for (guarantee, ended, offered) in [(2.0, 1, 1.0), (0.0, 3, 4.0)] {
            set_quota(&cluster, json!([quota("db", "guarantees", guarantee), quota("web", "guarantees", 4.0)]), true, 200)
                .await;
            sim.clock().advance(secs(20)).await;
            assert_eq!((hog.ended()[0].as_str(), hog.ended().len(), cpus(&web)), ("old", ended, offered));
        }
    });
}

#[test]
fn unresponsive_executor_is_destroyed_after_the_grace_period() {
    simulate(seeds(5).quick(1), async |sim| {
        use mesos_protocol::messages::agent_executor::ToExecutor;
        let (mut cluster, hog) = one_agent(&sim, "--revocation").await;
        hog.run(&cluster, task("t", FOREVER, res("cpus:4")).kill_grace(secs(20))).await;
        sim.network().filter(filters::first(u64::MAX, Verdict::Drop, |sent| matches!(sent, &ToExecutor::Kill { .. })));
        let web = Framework::join(&mut cluster, info("web")).await;
        set_quota(&cluster, json!([quota("web", "guarantees", 1.0)]), false, 200).await;
        let start = sim.clock().now();
        assert!(hog.status(&cluster, "t", TaskState::Killed).await.message.unwrap().contains("was destroyed"));
        assert!((secs(20)..secs(25)).contains(&(sim.clock().now() - start)));
        web.run(&cluster, task("w", FOREVER, res("cpus:1"))).await;
    });
}

#[test]
fn oversubscribed_resources_need_the_capability() {
    simulate(seeds(3).quick(1), async |sim| {
        let (mut cluster, db) = one_agent(&sim, "").await;
        db.run(&cluster, task("t", FOREVER, res("cpus:4"))).await;
        cluster.kill_agent(0);
        cluster.restart_agent_with(0, "--oversubscribed_resources=cpus:6").await.unwrap();
        sim.clock().advance(secs(15)).await;
        assert_eq!(cpus(&db), 0.0);
        let batch = Framework::join(&mut cluster, info("batch").capability(Capability::RevocableResources)).await;
        batch.run(&cluster, task("b", FOREVER, Resource::cpus(6).revocable(true).into())).await;
        assert!(db.ended().is_empty());
    });
}

#[test]
fn freed_resources_are_offered_before_the_next_interval() {
    simulate(seeds(5).quick(1), async |sim| {
        let (cluster, db) = one_agent(&sim, "--allocation_interval=1hrs").await;
        let start = sim.clock().now();
        for round in 0..5 {
            db.run(&cluster, task(&format!("t{round}"), "sleep 1", res("cpus:4"))).await;
        }
        assert!(sim.clock().now() - start < secs(10));
    });
}

#[test]
fn whitelist_is_reread() {
    simulate(seeds(3).quick(1), async |sim| {
        let (mut cluster, db) = one_agent(&sim, "").await;
        let host = db.offer(&cluster, &res("cpus:4")).await.hostname;
        let path = std::path::Path::new("/var/lib/hosts");
        cluster.master().disk().write_atomic(path, b"other\n".to_vec()).await.unwrap();
        cluster.set_master_args("--whitelist=file:///var/lib/hosts");
        fail_over(&mut cluster).await;
        assert_eq!(cpus(&db), 0.0);
        assert!(cluster.read("/master/why?role=db").await["text"].as_str().unwrap().contains("whitelist"));
        cluster.master().disk().write_atomic(path, format!("other\r\n{host}\r\n").into()).await.unwrap();
        sim.clock().advance(secs(7)).await;
        assert_eq!(cpus(&db), 4.0);
    });
}

#[test]
fn only_listed_roles_get_weights_and_quota() {
    simulate(seeds(2), async |sim| {
        let (cluster, _framework) = one_agent(&sim, "--roles=db,idle").await;
        let roles = cluster.read("/master/roles").await;
        assert_eq!(Vec::from_iter(roles["roles"].as_array().unwrap().iter().map(|role| &role["name"])), ["db", "idle"]);
        set_quota(&cluster, json!([quota("idle", "limits", 1.0)]), false, 200).await;
        assert!(set_quota(&cluster, json!([quota("other", "limits", 1.0)]), false, 400).await.contains("--roles"));
        call(&cluster, "update_weights", json!({ "weight_infos": [{ "role": "other", "weight": 2 }] }), 400).await;
    });
}
