//! Placement, updates and dependencies.

use super::*;

#[test]
fn update_goes_by_canary_and_batches_and_survives_a_failover() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 2).await;
        rig.up(json!({"web": service(json!({"instances": 5, "update": {"canary": 1, "canary_watch": "60s", "batch": 2}}))}))
            .await;
        rig.becomes("ready").await;
        let begun = rig.now();
        rig.set_tag("two").await;
        rig.pass(secs(20)).await;
        rig.fail_over().await;
        assert_eq!(rig.becomes("ready").await["revision"], 2);

        let starts = rig.starts("web");
        assert_eq!(starts.len(), 10);
        assert!(starts[6].at >= starts[5].at + secs(63), "{starts:?}");
        assert_eq!(rig.range_up("web", begun), (5, 7));
    });
}

#[test]
fn failed_update_goes_back_without_stopping_an_instance() {
    for (tag, cause) in [("broken", "exited with status 3"), ("stuck", "was not ready within 1mins")] {
        simulate(seeds(5).quick(1), async |sim| {
            let rig = Rig::new(&sim, 2).await;
            rig.up(json!({"web": service(json!({"instances": 3, "update": {"timeout": "1mins"}}))})).await;
            rig.becomes("ready").await;
            let tasks = rig.column("task").await;
            rig.set_tag(tag).await;
            let stack = rig.becomes("ready").await;
            assert_eq!((&stack["revision"], &stack["options"]["tag"]), (&json!(1), &json!("one")));
            assert!(stack["failure"].as_str().unwrap().contains(cause), "{stack}");
            assert_eq!(rig.column("task").await, tasks);
            assert_eq!(rig.cluster.ledger().running().len(), 3);
        });
    }
}

#[test]
fn paused_update_waits_for_a_rollback() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        rig.up(json!({"web": service(json!({"instances": 3, "update": {"rollback": false, "surge": false}}))})).await;
        rig.becomes("ready").await;
        let begun = rig.now();
        rig.set_tag("broken").await;
        rig.becomes("paused").await;
        rig.pass(secs(120)).await;
        assert_eq!([rig.starts("web-1").len(), rig.starts("web-2").len()], [1, 1]);
        // The delay doubles from 1 s, and each task runs for 3 s.
        assert!((5..=9).contains(&rig.starts("web-0").len()), "{:?}", rig.starts("web-0"));

        rig.post("stacks/app/rollback", json!({})).await;
        assert_eq!(rig.becomes("ready").await["revision"], 1);
        assert_eq!(rig.range_up("web", begun).0, 2);
    });
}

#[test]
fn dependencies_start_and_update_first_and_stop_last() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        let services = json!({
            "api": service(json!({"depends_on": ["db"]})),
            "db": service(json!({"instances": 2, "start": "ordered"})),
            "idle": {"command": "sleep 999999"},
        });
        rig.up(services).await;
        rig.becomes("ready").await;
        rig.set_tag("two").await;
        rig.becomes("ready").await;
        rig.down(false).await;
        rig.until("stacks", |listing| listing["stacks"] == json!([])).await;

        let (api, db) = (rig.starts("api"), rig.starts("db"));
        assert_eq!((api.len(), db.len(), rig.starts("idle").len()), (2, 4, 1));
        assert!(db[1].at >= db[0].at + secs(3) && api[0].at >= db[1].at + secs(3) && api[1].at >= db[3].at + secs(3));
        assert!(api[1].ended.unwrap() < db[2].ended.unwrap());
    });
}

#[test]
fn instances_spread_over_racks_and_leave_lost_and_drained_agents() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).agents(0).start().await;
        for rack in ["a", "a", "a", "b", "c"] {
            cluster.add_agent_with(&format!("--attributes=rack:{rack}")).await;
        }
        cluster.until("all have registered", async |cluster| cluster.agents_registered().await == 5).await;
        let rig = Rig::on(cluster).await;
        rig.up(json!({"web": service(json!({"instances": 9, "max_unavailable": 1, "placement": {"spread": ["rack"]}}))}))
            .await;
        rig.becomes("ready").await;
        assert_eq!(rig.tasks_per_agent(), [1, 1, 1, 3, 3]);

        let begun = rig.now();
        rig.operate("DRAIN_AGENT", 4).await;
        rig.cluster.until("the agent is drained", async |_| rig.drained_agents().await == 1).await;
        assert_eq!((rig.range_up("web", begun).0, rig.tasks_per_agent()[4]), (9, 0));

        rig.cluster.reboot_agent(3);
        rig.becomes("degraded").await;
        rig.becomes("ready").await;
        assert_eq!(rig.tasks_per_agent(), [3, 3, 3, 0, 0]);
    });
}

#[test]
fn restart_replaces_each_instance_once() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 1).await;
        rig.up(json!({"web": service(json!({"instances": 4}))})).await;
        rig.becomes("ready").await;
        let begun = rig.now();
        rig.post("stacks/app/services/web/restart", json!({})).await;
        rig.pass(secs(12)).await;
        rig.fail_over().await;
        rig.becomes("ready").await;
        assert_eq!((rig.starts("web").len(), rig.range_up("web", begun)), (8, (4, 5)));
    });
}

#[test]
fn instances_leave_the_masters_region_only_on_request() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut cluster = crate::domains::two_regions(&sim).start().await;
        crate::domains::place_agents(&mut cluster).await;
        let rig = Rig::on(cluster).await;
        let placed = |placement: Value| service(json!({"instances": 4, "placement": placement}));
        rig.up(json!({
            "zones": placed(json!({"spread": ["@zone"]})),
            "regions": placed(json!({"spread": ["@region"]})),
            "remote": placed(json!({"constraints": [["@zone", "IS", "c"]]})),
        }))
        .await;
        rig.becomes("ready").await;
        let agents = |name: &str| Vec::from_iter(crate::domains::agents_of(&rig.cluster, &format!("app-{name}")));
        assert_eq!(["zones", "regions", "remote"].map(agents), [&[0, 1][..], &[0, 1, 2], &[2]]);
    });
}
