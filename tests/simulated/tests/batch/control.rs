//! Limits, single tasks, dependencies by index, drains and bad hosts.

use super::*;

impl Rig {
    async fn post(&self, job: u64, action: &str, body: Value) {
        call(&self.standby, "POST", &format!("/v1/jobs/{job}/{action}"), body).await;
    }

    /// One agent for each script, which the command `$WORK` runs there.
    async fn with_scripts(sim: &Sim, scripts: &[&str]) -> Rig {
        let mut rig = Rig::new(sim, 0).await;
        for script in scripts {
            let variables = json!({ "WORK": script }).to_string().replace(' ', "\\u0020");
            rig.cluster.add_agent_with(&format!("--executor_environment_variables={variables}")).await;
        }
        sim.clock().advance(secs(3)).await;
        rig
    }

    fn items_on(&self, job: u64, agent: usize) -> Vec<ItemStart> {
        let address = self.cluster.agent(agent).node.address();
        self.items(job).into_iter().filter(|item| item.agent == address).collect()
    }
}

#[test]
fn limit_holds_across_a_failover_and_can_change() {
    simulate(seeds(20).quick(1), async |sim| {
        let rig = Rig::new(&sim, 2).await;
        let job = rig.submit(json!({"array": "1-80%3", "command": "sleep 1"})).await;
        rig.started(job, 6).await;
        sim.crash(&rig.leader);
        rig.started(job, 20).await;
        assert_eq!(concurrency(&rig.items(job)), 3);
        rig.post(job, "limit", json!({"max_running": 7})).await;
        rig.started(job, 55).await;
        assert_eq!(concurrency(&rig.items(job)), 7);

        rig.post(job, "limit", json!({"max_running": 0})).await;
        sim.clock().advance(millis(100)).await;
        let before = rig.items(job).len();
        sim.clock().advance(secs(5)).await;
        assert_eq!(rig.items(job).len(), before);
        rig.post(job, "limit", json!({"max_running": 2})).await;
        rig.succeeds_once(job, 80).await;
        assert_eq!(concurrency(&rig.items(job)[before..]), 2);
    });
}

#[test]
fn chosen_tasks_are_cancelled_and_run_again() {
    simulate(seeds(20).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        let job = rig.submit(json!({"array": "1-6", "command": "trap; sleep 20", "grace_period": 7})).await;
        rig.started(job, 4).await;
        let cancelled_at = sim.clock().now();
        rig.post(job, "tasks/2,6/cancel", Value::Null).await;
        assert_eq!(rig.ends(job, "cancelled").await["counts"]["succeeded"], 4);
        assert_eq!((rig.runs(job)[&2][0].ended.unwrap() - cancelled_at).as_secs(), 7);

        rig.post(job, "tasks/1,6/retry", Value::Null).await;
        assert_eq!(rig.ends(job, "cancelled").await["counts"]["cancelled"], 1);
        assert_eq!(Vec::from_iter(rig.runs(job).values().map(Vec::len)), [2, 1, 1, 1, 1, 1]);
        assert_eq!(rig.get("1/tasks/6").await["usage"]["seconds"].as_f64().unwrap().round(), 20.0);
        rig.assert_clean().await;
    });
}

#[test]
fn each_task_follows_its_index_across_a_failover() {
    simulate(seeds(30).quick(1), async |sim| {
        let rig = Rig::new(&sim, 2).await;
        let first = rig.submit_scripts(json!({}), &["sleep 60", "sleep 1", "sleep 2", "sleep 3"]).await;
        let second = rig.submit(json!({"array": "1-4", "command": "sleep 1", "after_each": [first]})).await;
        sim.clock().advance(sim.random().duration(secs(5))).await;
        sim.crash(&rig.leader);
        rig.succeeds_once(second, 4).await;
        let ended = |index| rig.runs(first)[&index][0].ended.unwrap();
        assert!(rig.runs(second).iter().all(|(index, runs)| runs[0].at >= ended(*index)));
        assert!(rig.runs(second)[&4][0].at < ended(1));
    });
}

#[test]
fn drain_ends_with_the_last_task() {
    simulate(seeds(20).quick(1), async |sim| {
        let rig = Rig::new(&sim, 2).await;
        let job = rig.submit(array(40, "sleep 4")).await;
        rig.started(job, 8).await;
        let agent = rig.cluster.id_of(rig.cluster.agent(0)).await.unwrap();
        let drain = Request::post("/master/drain?deadline=30mins", &json!({"agent_id": {"value": agent}}));
        assert!(rig.cluster.master().handle_request(drain).await.is_success());
        sim.clock().advance(secs(10)).await;
        assert!(rig.cluster.read("/slaves").await.to_string().contains("DRAINED"));
        rig.succeeds_once(job, 40).await;
        assert_eq!(rig.items_on(job, 0).len(), 4);
    });
}

#[test]
fn agents_that_fail_what_others_finish_get_no_more() {
    simulate(seeds(30).quick(1), async |sim| {
        let rig = Rig::with_scripts(&sim, &["exit 3", "exit 3", "sleep 1"]).await;
        let job = rig.submit(json!({"array": "1-100", "command": "$WORK", "retries": 2})).await;
        rig.started(job, 70).await;
        let avoided = rig.get("1").await["avoided"].to_string();
        assert_eq!(avoided.matches("in a row failed there; the last exited with status 3").count(), 2, "{avoided}");
        rig.ends(job, "succeeded").await;
        assert!(rig.items_on(job, 0).len() < 15, "{} tasks", rig.items_on(job, 0).len());
    });
}

#[test]
fn retry_prefers_another_agent() {
    simulate(seeds(20).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        let job = rig.submit(json!({"command": "exit 1", "retries": 3})).await;
        rig.ends(job, "failed").await;
        let agents = Vec::from_iter(rig.items(job).iter().map(|item| item.agent));
        assert_eq!((agents.len(), std::collections::BTreeSet::from_iter(&agents[..3]).len()), (4, 3), "{agents:?}");
    });
}

#[test]
fn job_that_fails_everywhere_ends_promptly() {
    simulate(seeds(20).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        let job = rig.submit(json!({"array": "1-100", "command": "exit 1", "retries": 1})).await;
        let view = rig.ends(job, "failed").await;
        assert_eq!(rig.items(job).len(), 200);
        assert!(view["ended"].as_f64().unwrap() - view["submitted"].as_f64().unwrap() < 20.0, "{view}");
    });
}
