//! Constraints, ports, and the reasons for instances that do not run.

use super::*;

/// Adds an agent with these flags.
async fn add_agent(m: &mut Marathon, flags: &str) {
    m.cluster.add_agent_with(flags).await;
    m.cluster
        .until("all agents are registered", async |all| all.agents_registered().await == all.agents().len() as u64)
        .await;
}

#[test]
fn constraints_select_agents() {
    scenario(0, "", async |m| {
        for host in ["a1", "a2", "b1"] {
            add_agent(m, &format!("--hostname={host} --attributes=rack:{}", &host[..1])).await;
        }
        for (constraint, instances, racks) in [
            (json!(["hostname", "UNIQUE"]), 4, "aab"),
            (json!(["rack", "MAX_PER", "1"]), 3, "ab"),
            (json!(["rack", "CLUSTER", "b"]), 2, "bb"),
            (json!(["hostname", "LIKE", "a[12]"]), 3, "aaa"),
            (json!(["rack", "UNLIKE", "a"]), 2, "bb"),
            (json!(["rack", "IS", "a"]), 3, "aaa"),
            (json!(["rack", "GROUP_BY", "2"]), 6, "aaabbb"),
            (json!(["rack", "GROUP_BY", "2"]), 2, "ab"),
        ] {
            m.begin("PUT", "apps/web?force=true", app(json!({ "instances": instances, "constraints": [constraint], "upgradeStrategy": { "minimumHealthCapacity": 0 } }))).await;
            m.wait(6).await;
            assert_eq!(m.tasks("web", "host").await.concat().replace(['1', '2'], ""), racks, "{constraint}");
        }
    });
}

#[test]
fn why_names_the_nearest_agent() {
    scenario(0, "", async |m| {
        m.begin("PUT", "apps/big", app(json!({ "cpus": 8, "ports": [31005, 0], "requirePorts": true }))).await;
        m.explains("big", "no agent has offered").await;
        for cpus in [2, 6, 3] {
            add_agent(m, &format!("--hostname=has{cpus} --resources=cpus:{cpus}")).await;
        }
        m.wait(3).await;
        let why = m.explains("big", "the nearest agent is has6").await;
        assert_eq!(why["nearestAgent"]["missing"], json!(["cpus: needs 8, offered 6"]));
        let entry = &m.get("queue?embed=lastUnusedOffers").await["queue"][0];
        let summary = json!([{ "reason": "InsufficientCpus", "declined": 3, "processed": 3 }]);
        assert_eq!(entry["processedOffersSummary"]["rejectSummaryLastOffers"], summary);
        assert_eq!(entry["lastUnusedOffers"][0]["offer"]["hostname"], "has6");

        m.begin("PUT", "apps/big?force=true", json!({ "cpus": 1, "instances": 4 })).await;
        assert_eq!(m.explains("big", "port 31005 is not offered").await["tasks"][0]["ports"][0], 31005);
    });
}

#[test]
fn announces_itself_and_lists_its_queue_like_other_frameworks() {
    scenario(1, "", async |m| {
        m.change("PUT", "apps/web", app(json!({}))).await;
        m.begin("PUT", "apps/big", app(json!({ "cpus": 999, "instances": 2 }))).await;
        let why = m.explains("big", "cpus: needs 999").await;
        let read = async |path| serde_json::from_slice::<Value>(&m.serve(Request::get(path)).await.body).unwrap();
        let overview = read("/framework").await;
        assert_eq!(overview["queue"], json!([{ "owner": "/big", "count": 2, "role": "*", "reason": why["reasons"][0] }]));
        assert_eq!(column(&overview["tasks"], "id"), m.live_tasks().await);
        assert_eq!(overview["tasks"][0]["state"], "running");
        assert_eq!(read("/framework?owner=/big").await["tasks"], json!([]));
        assert_eq!(m.serve(Request::get("/framework/apps")).await.status, 404);

        let framework = m.cluster.read("/master/frameworks").await["frameworks"][0].take();
        assert_eq!(framework["id"], overview["id"]);
        let labels = json!([{ "key": "mesos.framework", "value": "marathon" }, { "key": "mesos.marks_default_mem", "value": "true" }, { "key": "mesos.namespace", "value": "/marathon" }, { "key": "mesos.ui.title", "value": "Apps" }]);
        assert_eq!(framework["labels"], labels);
    });
}

#[test]
fn one_instance_on_every_agent() {
    scenario(2, "", async |m| {
        let spread = async |m: &Marathon, agents: usize| {
            m.until("why/log", |why| why["ready"] == agents && why["outdated"] == 0).await;
            m.wait(5).await;
            let hosts = m.tasks("log", "slaveId").await;
            assert_eq!((hosts.len(), BTreeSet::from_iter(&hosts).len()), (agents, agents));
        };
        m.change(
            "PUT",
            "apps/log",
            app(json!({ "labels": { "MARATHON_EVERY_AGENT": "true" }, "healthChecks": check("/") })),
        )
        .await;
        spread(m, 2).await;
        m.cluster.add_agent().await;
        spread(m, 3).await;
        for (min, fewest) in [(1.0, 3), (0.5, 2)] {
            m.begin(
                "PUT",
                "apps/log",
                json!({ "upgradeStrategy": { "minimumHealthCapacity": min, "maximumOverCapacity": 0 } }),
            )
            .await;
            let is_done = |body: &Value| {
                assert!(body["app"]["tasksHealthy"].as_u64() >= Some(fewest), "{body}");
                body["app"]["deployments"] == json!([])
            };
            assert_eq!(m.until("apps/log", is_done).await["app"]["tasksHealthy"], 3);
            spread(m, 3).await;
        }
        m.cluster.cut(m.cluster.agent(0));
        spread(m, 2).await;
    });
}

#[test]
fn unreachable_strategies() {
    scenario(1, "", async |m| {
        let patient = json!({ "inactiveAfterSeconds": 40, "expungeAfterSeconds": 3000 });
        for (id, strategy) in [("eager", Value::Null), ("patient", patient), ("never", json!("disabled"))] {
            m.change("POST", "apps", app(json!({ "id": id, "unreachableStrategy": strategy }))).await;
        }
        let old = m.live_tasks().await;
        m.cluster.add_agent().await;
        m.cluster.cut(m.cluster.agent(0));
        m.explains("never", "1 unreachable").await;
        m.wait(5).await;
        assert_eq!(m.tasks("eager", "state").await, ["TASK_RUNNING", "TASK_UNREACHABLE"]);
        m.wait(15).await;
        assert_eq!(m.tasks("eager", "state").await, ["TASK_RUNNING"]);
        assert_eq!(m.tasks("patient", "state").await, ["TASK_UNREACHABLE"]);
        m.wait(25).await;
        assert_eq!(m.tasks("patient", "state").await, ["TASK_RUNNING", "TASK_UNREACHABLE"]);
        assert_eq!(m.tasks("never", "state").await, ["TASK_UNREACHABLE"]);
        m.cluster.heal();
        m.until("tasks", |all| column(&all["tasks"], "state") == ["TASK_RUNNING"; 3]).await;
        m.wait(5).await;
        let new = m.live_tasks().await;
        assert!(new[0] != old[0] && new[1..] == old[1..], "{old:?} became {new:?}");
    });
}

#[test]
fn roles_and_maintenance_exclude_agents() {
    scenario(0, "--mesos_role=web", async |m| {
        add_agent(m, "--hostname=reserved --resources=cpus(web):1;mem(web):512").await;
        add_agent(m, "--hostname=shared").await;
        for (role, host) in [("web", "reserved"), ("*", "shared")] {
            m.change("PUT", "apps/web", app(json!({ "instances": 2, "ports": [], "acceptedResourceRoles": [role] }))).await;
            assert_eq!(m.tasks("web", "host").await, [host; 2]);
        }
        let window = json!({ "machine_ids": [{ "hostname": "shared", "ip": "10.0.1.2" }], "unavailability": { "start": { "nanoseconds": 1 } } });
        assert!(
            m.cluster
                .master()
                .handle_request(Request::post("/master/maintenance/schedule", &json!({ "windows": [window] })))
                .await
                .is_success()
        );
        m.begin("PUT", "apps/web", json!({ "instances": 3 })).await;
        m.until("queue", |queue| queue.to_string().contains("AgentMaintenance")).await;
    });
}

#[test]
fn other_regions_need_a_constraint() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut m = Marathon::start(&sim, crate::domains::two_regions(&sim), "").await;
        crate::domains::place_agents(&mut m.cluster).await;
        for (id, constraint, agents) in [
            ("local", json!(["hostname", "UNIQUE"]), &[0, 1][..]),
            ("remote", json!(["@region", "IS", "us"]), &[2]),
            ("zones", json!(["@zone", "GROUP_BY", "3"]), &[0, 1, 2]),
        ] {
            m.begin("PUT", &format!("apps/{id}"), app(json!({ "instances": 3, "constraints": [constraint] }))).await;
            m.wait(20).await;
            assert_eq!(Vec::from_iter(crate::domains::agents_of(&m.cluster, id)), agents, "{id}");
        }
    });
}
