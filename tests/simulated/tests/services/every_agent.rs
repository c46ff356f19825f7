//! Services with one instance on every agent.

use super::*;

fn on_every_agent(constraints: Value) -> Value {
    service(json!({"instances": "every_agent", "placement": {"constraints": constraints}}))
}

impl Rig {
    async fn has_instances(&self, count: usize) {
        self.until("stacks/app", |stack| stack["state"] == "ready" && stack["services"][0]["wanted"] == count).await;
    }
}

#[test]
fn instances_follow_new_drained_and_lost_agents() {
    // With `max_unavailable`, the scheduler stops a drained task. Without it, the agent does.
    for max_unavailable in [None, Some(1)] {
        simulate(seeds(10).quick(1), async |sim| {
            let mut rig = Rig::new(&sim, 2).await;
            rig.up(json!({"web": service(json!({"instances": "every_agent", "max_unavailable": max_unavailable}))})).await;
            rig.has_instances(2).await;
            rig.cluster.add_agent().await;
            rig.pass(secs(15)).await;
            assert_eq!(rig.tasks_per_agent(), [1, 1, 1]);

            let drained = rig.agent_of("web-0");
            rig.operate("DRAIN_AGENT", drained).await;
            rig.cluster.until("the agent is drained", async |_| rig.drained_agents().await == 1).await;
            rig.has_instances(2).await;
            assert_eq!(rig.column("index").await, [1, 2]);
            rig.operate("REACTIVATE_AGENT", drained).await;
            rig.pass(secs(15)).await;
            assert_eq!(rig.tasks_per_agent(), [1, 1, 1]);
            rig.has_instances(3).await;

            rig.cluster.reboot_agent(2);
            rig.has_instances(2).await;
            assert_eq!((rig.tasks_per_agent(), rig.starts("web").len()), (vec![1, 1, 0], 4));
            rig.down(false).await;
            rig.until("stacks", |listing| listing["stacks"] == json!([])).await;
        });
    }
}

#[test]
fn update_survives_failovers_and_a_broken_one_goes_back() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 3).await;
        let mut web = on_every_agent(json!([]));
        web["env"] = json!({"SEEDS": "{{ peers | map(attribute='addresses.main') | join(',') }}"});
        rig.up(json!({"web": web})).await;
        rig.has_instances(3).await;
        let agents = rig.column("agent").await;
        let begun = rig.now();
        rig.set_tag("two").await;
        rig.pass(secs(5)).await;
        rig.fail_over().await;
        rig.cluster.kill_master();
        rig.cluster.restart_master().await;
        assert_eq!(rig.becomes("ready").await["revision"], 2);
        assert_eq!((rig.starts("web").len(), rig.range_up("web", begun).0), (6, 3));
        assert_eq!(rig.column("agent").await, agents);

        let tasks = rig.column("task").await;
        rig.set_tag("broken").await;
        assert_eq!(rig.becomes("ready").await["revision"], 2);
        assert_eq!(rig.column("task").await, tasks);
    });
}

#[test]
fn deactivated_agent_keeps_its_task_and_is_updated_later() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 2).await;
        rig.up(json!({"web": on_every_agent(json!([]))})).await;
        rig.has_instances(2).await;
        let deactivated = rig.agent_of("web-0");
        rig.operate("DEACTIVATE_AGENT", deactivated).await;
        rig.set_tag("two").await;
        assert_eq!(rig.becomes("ready").await["revision"], 2);
        assert_eq!(["web-0", "web-1"].map(|name| rig.starts(name).len()), [1, 2]);
        assert_eq!(rig.tasks_per_agent(), [1, 1]);

        rig.operate("REACTIVATE_AGENT", deactivated).await;
        rig.until("stacks/app", |stack| stack["state"] == "ready" && stack["services"][0]["current"] == 2).await;
        assert_eq!((rig.starts("web-0").len(), rig.tasks_per_agent()), (2, vec![1, 1]));
    });
}

#[test]
fn excluded_instances_serve_until_the_others_are_ready() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut cluster = crate::domains::two_regions(&sim).start().await;
        crate::domains::place_agents(&mut cluster).await;
        let rig = Rig::on(cluster).await;
        rig.up(json!({"web": on_every_agent(json!([]))})).await;
        rig.has_instances(2).await;
        assert!(rig.cluster.read("/master/slaves").await["master_region"].is_string());
        let begun = rig.now();

        rig.up(json!({"web": on_every_agent(json!([["@zone", "IS", "mistyped"]]))})).await;
        rig.pass(secs(30)).await;
        let stack = rig.becomes("updating").await;
        assert!(stack["services"][0]["message"].as_str().unwrap().starts_with("no active agent satisfies"), "{stack}");
        assert_eq!(rig.tasks_per_agent(), [1, 1, 0]);

        rig.up(json!({"web": on_every_agent(json!([["@zone", "IS", "c"]]))})).await;
        rig.has_instances(1).await;
        assert_eq!((rig.tasks_per_agent(), rig.range_up("web", begun)), (vec![0, 0, 1], (1, 3)));
    });
}

#[test]
fn agents_that_are_never_offered_hold_nothing_up() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).agents(1).start().await;
        cluster.add_agent_with("--resources=cpus(ops):2;mem(ops):1024").await;
        cluster.until("all have registered", async |cluster| cluster.agents_registered().await == 2).await;
        let rig = Rig::on(cluster).await;
        rig.up(json!({"web": on_every_agent(json!([]))})).await;
        rig.has_instances(1).await;
        assert_eq!(rig.tasks_per_agent(), [1, 0]);
    });
}

/// The second agent has 300 MiB of memory.
async fn with_small_agent(sim: &Sim) -> Rig {
    let mut cluster = Cluster::new(sim).agents(1).start().await;
    cluster.add_agent_with("--resources=cpus:2;mem:300").await;
    cluster.add_agent().await;
    cluster.until("all have registered", async |cluster| cluster.agents_registered().await == 3).await;
    Rig::on(cluster).await
}

fn sized(mem: u32, surges: bool) -> Value {
    json!({"web": service(json!({"instances": "every_agent", "mem": mem, "update": {"surge": surges}}))})
}

#[test]
fn full_agent_holds_up_neither_start_nor_update() {
    for surges in [true, false] {
        simulate(seeds(5).quick(1), async |sim| {
            let mut rig = with_small_agent(&sim).await;
            rig.up(sized(400, surges)).await;
            rig.has_instances(3).await;
            rig.set_tag("two").await;
            rig.fail_over().await;
            let stack = rig.becomes("ready").await;
            assert_eq!([&stack["revision"], &stack["services"][0]["current"]], [2, 2]);
            assert!(stack["services"][0]["warnings"][0].as_str().unwrap().contains("does not fit on"));
            assert_eq!(rig.tasks_per_agent(), [1, 0, 1]);

            rig.up(sized(100, surges)).await;
            assert_eq!(rig.becomes("ready").await["services"][0]["current"], 3);
            assert_eq!(rig.tasks_per_agent(), [1, 1, 1]);
        });
    }
}

#[test]
fn old_instance_serves_on_a_full_agent() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = with_small_agent(&sim).await;
        rig.up(sized(200, true)).await;
        rig.has_instances(3).await;
        let begun = rig.now();
        rig.set_tag("two").await;
        let stack = rig.becomes("ready").await;
        assert_eq!([&stack["revision"], &stack["services"][0]["current"]], [2, 2]);
        assert!(stack["services"][0]["warnings"][0].as_str().unwrap().contains("set update.surge to false"));
        assert_eq!(rig.range_up("web", begun).0, 3);

        rig.up(sized(200, false)).await;
        assert_eq!(rig.becomes("ready").await["services"][0]["current"], 3);
        assert_eq!(rig.tasks_per_agent(), [1, 1, 1]);
    });
}

#[test]
fn revision_that_fits_nowhere_goes_back() {
    for (surges, fewest_up) in [(true, 3), (false, 2)] {
        simulate(seeds(5).quick(1), async |sim| {
            let rig = Rig::new(&sim, 3).await;
            rig.up(sized(100, surges)).await;
            rig.has_instances(3).await;
            let begun = rig.now();
            let mut oversized = sized(100_000, surges);
            oversized["web"]["update"]["timeout"] = json!("60s");
            rig.up(oversized).await;
            assert_eq!(rig.becomes("ready").await["revision"], 1);
            assert_eq!((rig.tasks_per_agent(), rig.range_up("web", begun).0), (vec![1, 1, 1], fewest_up));
        });
    }
}

#[test]
fn gpu_agent_gets_an_instance_and_other_services_obey_the_filter() {
    for (is_filtered, expected) in [(true, [3, 1]), (false, [2, 2])] {
        simulate(seeds(5).quick(1), async |sim| {
            let flag = format!("--filter_gpu_resources={is_filtered}");
            let mut cluster = Cluster::new(&sim).agents(1).master_args(&flag).start().await;
            cluster.add_agent_with("--resources=cpus:2;mem:1024;gpus:1").await;
            cluster.until("all have registered", async |cluster| cluster.agents_registered().await == 2).await;
            let mut rig = Rig::on(cluster).await;
            rig.up(json!({"web": on_every_agent(json!([]))})).await;
            rig.has_instances(2).await;
            rig.up(json!({"web": on_every_agent(json!([])), "worker": service(json!({"instances": 2}))})).await;
            rig.becomes("ready").await;
            assert_eq!(rig.tasks_per_agent(), expected);

            rig.fail_over().await;
            rig.set_tag("two").await;
            assert_eq!(rig.becomes("ready").await["services"][0]["current"], 2);
        });
    }
}
