//! Fair share, backfill, estimated starts and borrowed resources.

use super::*;

impl Rig {
    async fn pass(&self, seconds: u64) {
        self.cluster.sim().clock().advance(secs(seconds)).await;
    }

    /// Submits a job, and gives the scheduler time to place it.
    async fn queue(&self, spec: Value) -> u64 {
        let job = self.submit(spec).await;
        self.pass(2).await;
        job
    }

    async fn assert_message(&self, job: u64, start: &str) {
        let view = self.get(&job.to_string()).await;
        assert!(view["message"].as_str().is_some_and(|message| message.starts_with(start)), "{view}");
    }

    async fn estimate(&self, job: u64) -> Option<f64> {
        self.get(&job.to_string()).await["estimated_start"].as_f64()
    }

    fn start_of(&self, job: u64) -> Duration {
        self.items(job)[0].at
    }
}

/// Tasks that use almost all of their time limit.
fn timed(seconds: u64, mut spec: Value) -> Value {
    spec["command"] = json!(format!("sleep {}ms", seconds * 1000 - 100));
    spec["time_limit"] = json!(seconds);
    spec["grace_period"] = json!(0);
    spec
}

#[test]
fn past_use_orders_jobs_across_a_failover() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        let whole = |user: &str, seconds: u64| json!({"command": format!("sleep {seconds}"), "cpus": 4, "user": user});
        rig.ends(rig.submit(whole("ann", 30)).await, "succeeded").await;
        sim.crash(&rig.leader);
        rig.pass(15).await;
        rig.queue(whole("carl", 60)).await;
        rig.pass(40).await;
        let first = rig.queue(whole("ann", 1)).await;
        let second = rig.queue(whole("ann", 1)).await;
        let newcomer = rig.queue(whole("bob", 1)).await;
        rig.assert_message(first, "behind job 5 (fair share: ann has used 2.0 CPU minutes, bob nothing)").await;
        rig.assert_message(second, "behind job 3 (submitted earlier)").await;
        rig.ends(second, "succeeded").await;
        assert!([newcomer, first, second].map(|job| rig.start_of(job)).is_sorted());
    });
}

#[test]
fn even_users_do_not_trade_slots() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        for user in ["ann", "bob"] {
            rig.queue(json!({"array": "1-1000", "command": "sleep 1", "cpus": 0.8, "user": user})).await;
        }
        rig.pass(60).await;
        assert_eq!(rig.cluster.tasks().await.len(), 5 + 2);
    });
}

#[test]
fn backfill_does_not_delay_a_gang() {
    for (user, fails_over) in [("ann", false), ("ann", true), ("bob", false), ("bob", true)] {
        simulate(seeds(10).quick(1), async |sim| {
            let rig = Rig::new(&sim, 2).await;
            sim.network().delay(millis(1)..=millis(10));
            let running = rig.queue(timed(90, json!({"cpus": 3, "user": "ann"}))).await;
            let gang = rig.queue(json!({"gang": 8, "command": "sleep 1", "user": user})).await;
            let unlimited = rig.queue(json!({"command": "sleep 1", "user": "ann"})).await;
            let long = rig.queue(timed(86, json!({"user": "ann"}))).await;
            let short_gang = rig.queue(timed(10, json!({"gang": 2, "user": "ann"}))).await;
            let short = rig.queue(timed(12, json!({"array": "1-100", "user": "ann"}))).await;
            if fails_over {
                rig.pass(sim.random().below(30)).await;
                sim.crash(&rig.leader);
            }
            rig.ends(gang, "succeeded").await;
            let start = rig.start_of(gang);
            let waited = start - rig.start_of(running);
            assert!(waited < secs(92), "{waited:?}");
            let before = |job| rig.items(job).iter().filter(|item| item.at < start).count();
            assert_eq!([unlimited, long, short_gang].map(before), [0, 0, 2]);
            assert!(before(short) >= 18, "{} tasks ran in the gap", before(short));
        });
    }
}

#[test]
fn gang_waits_for_the_agents_that_are_free_first() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        rig.queue(timed(500, json!({"cpus": 4}))).await;
        let early = rig.queue(timed(30, json!({"cpus": 4}))).await;
        let gang = rig.queue(json!({"gang": 2, "cpus": 4, "command": "true"})).await;
        rig.queue(timed(100, json!({}))).await;
        rig.ends(gang, "succeeded").await;
        assert!(rig.start_of(gang) < rig.start_of(early) + secs(32));
    });
}

#[test]
fn without_a_time_limit_there_is_no_gap_and_no_estimate() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        rig.queue(json!({"command": "sleep 20"})).await;
        let gang = rig.queue(timed(1, json!({"gang": 4}))).await;
        let short = rig.queue(timed(1, json!({}))).await;
        assert_eq!([rig.estimate(gang).await, rig.estimate(short).await], [None, None]);
        rig.ends(short, "succeeded").await;
        assert!(rig.start_of(gang) < rig.start_of(short));
    });
}

#[test]
fn job_that_exceeds_the_cluster_says_so() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 2).await;
        for spec in [json!({"cpus": 5}), json!({"gang": 9})] {
            let job = rig.queue(timed(1, spec)).await;
            rig.assert_message(job, "it is too large even for the idle cluster").await;
        }
    });
}

#[test]
fn gangs_that_exceed_the_cluster_starve_no_other() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        for size in 5..15 {
            rig.queue(timed(1, json!({"gang": size}))).await;
        }
        rig.queue(json!({"command": "sleep 20"})).await;
        let gang = rig.queue(timed(1, json!({"gang": 4}))).await;
        let later = rig.queue(json!({"command": "sleep 30"})).await;
        rig.ends(later, "succeeded").await;
        assert!(rig.start_of(gang) < rig.start_of(later));
    });
}

#[test]
fn jobs_start_when_estimated() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 2).await;
        rig.queue(timed(30, json!({"array": "1-8", "cpus": 2}))).await;
        let too_large = rig.queue(timed(10, json!({"cpus": 5}))).await;
        let mut estimates = Vec::new();
        for spec in [json!({"gang": 8}), json!({"array": "1-4", "cpus": 4})] {
            let job = rig.queue(timed(20, spec)).await;
            estimates.push((job, rig.estimate(job).await.unwrap()));
        }
        let small = rig.queue(timed(20, json!({}))).await;
        let latest_start = rig.estimate(small).await.unwrap();
        assert_eq!(rig.estimate(too_large).await, None);
        for (job, estimate) in estimates {
            let error = rig.ends(job, "succeeded").await["started"].as_f64().unwrap() - estimate;
            assert!(error.abs() < 4.0, "job {job} started {error} s late");
        }
        // The array holds only one agent, so this job may start early on the other.
        assert!(rig.ends(small, "succeeded").await["started"].as_f64().unwrap() < latest_start + 4.0);
    });
}

#[test]
fn evictions_use_no_retry_and_spare_regular_slots() {
    for gang in [false, true] {
        simulate(seeds(5).quick(1), async |sim| {
            let resources = "cpus:4;mem:4000";
            let cluster = Cluster::new(&sim).agents(1).agent_flags(|flags| flags.resources = Some(resources.into()));
            let mut rig = Rig::on(&sim, cluster).await;
            rig.cluster.kill_agent(0);
            let lending = "--isolation=cgroups/cpu,cgroups/mem --resource_estimator=usage --qos_controller=usage";
            rig.cluster.restart_agent_with(0, &format!("--resources={resources} {lending}")).await.unwrap();
            let owner = rig.queue(json!({"command": "sleep 10000", "cpus": 3})).await;
            rig.started(owner, 1).await;
            let set_load = |cpus| rig.cluster.agent(0).machine.set_load(rig.items(owner)[0].executor_id.as_str(), cpus, 10);
            let regular = rig.queue(json!({"command": "true", "cpus": 2})).await;
            rig.pass(30).await;
            assert_eq!(rig.items(regular), []);
            call(&rig.standby, "POST", &format!("/v1/jobs/{regular}/cancel"), Value::Null).await;

            let mut spec = if gang { json!({"gang": 3, "command": "sleep 20"}) } else { array(3, "sleep 20") };
            spec["revocable"] = json!(true);
            let job = rig.queue(spec).await;
            rig.started(job, 3).await;
            assert_eq!(concurrency(&rig.items(job)), 3);
            set_load(3.0);
            rig.pass(10).await;
            set_load(0.0);
            assert_eq!(rig.ends(job, "succeeded").await["evictions"], 2);
            assert_eq!(rig.items(job).len(), if gang { 6 } else { 5 });
            assert!(rig.items(job).iter().all(|item| item.environment["MESOS_TASK_ATTEMPT"] == "0"));
        });
    }
}
