//! The batch scheduler and its executors on a simulated cluster. The ledger shows what really ran.

mod control;
mod scheduling;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use libprocess::{
    Node, Role,
    http::Request,
    testing::{Sim, Verdict, seeds, simulate},
    time::{millis, secs},
};
use mesos_batch::Batch;
use mesos_executors::batch::protocol::{self, ToScheduler};
use mesos_kit::{Builder, Cluster, ItemStart, filters};
use mesos_protocol::messages::agent_executor::{ToAgent, ToExecutor};
use serde_json::{Value, json};

use crate::chronos::call;

/// A leader and a standby. Requests go to the standby.
struct Rig {
    cluster: Cluster,
    leader: Node,
    standby: Node,
}

async fn start_scheduler(sim: &Sim, address: &str, cluster: &Cluster) -> Node {
    let node = sim.node(address).role(Role::Framework).start().await;
    let settings = mesos_protocol::flags::read("--user www").unwrap();
    mesos_framework::start::<Batch>(&node, cluster.master_list(), settings, Default::default()).await.unwrap();
    sim.clock().advance(secs(3)).await;
    node
}

impl Rig {
    /// Each agent has 4 cpus.
    async fn new(sim: &Sim, agents: u8) -> Rig {
        Rig::on(sim, Cluster::new(sim).agents(agents)).await
    }

    async fn on(sim: &Sim, cluster: Builder) -> Rig {
        let cluster = cluster.start().await;
        let leader = start_scheduler(sim, "10.0.3.1:7070", &cluster).await;
        let standby = start_scheduler(sim, "10.0.3.2:7070", &cluster).await;
        Rig { cluster, leader, standby }
    }

    async fn submit(&self, spec: Value) -> u64 {
        call(&self.standby, "POST", "/v1/jobs", spec).await["id"].as_u64().unwrap()
    }

    /// Each line is the script of one task.
    async fn submit_scripts(&self, mut spec: Value, scripts: &[&str]) -> u64 {
        let text = scripts.join("\n") + "\n";
        spec["command"] = json!("$MESOS_ARRAY_LINE");
        spec["input"] = json!({"lines": scripts.len(), "line_bytes": text.len()});
        let job = self.submit(spec).await;
        self.upload(job, text.as_bytes()).await;
        job
    }

    async fn upload(&self, job: u64, bytes: &[u8]) {
        for (number, part) in bytes.chunks(mesos_batch::model::INPUT_PART_BYTES).enumerate() {
            let request = Request::post(&format!("/v1/jobs/{job}/input/{number}"), &Value::Null);
            let response =
                self.standby.handle_request(Request { method: "PUT".into(), body: part.to_vec(), ..request }).await;
            assert!(response.is_success(), "{}", String::from_utf8_lossy(&response.body));
        }
    }

    /// Null while there is no leader.
    async fn get(&self, path: &str) -> Value {
        let response = self.standby.handle_request(Request::get(&format!("/v1/jobs/{path}"))).await;
        serde_json::from_slice(&response.body).ok().filter(|_| response.is_success()).unwrap_or_default()
    }

    /// Waits for the job's end, which must be `state`.
    async fn ends(&self, job: u64, state: &str) -> Value {
        let path = job.to_string();
        let has_ended = async |cluster: &Cluster| {
            // Requests cost more than simulated time does.
            cluster.sim().clock().advance(millis(900)).await;
            self.get(&path).await["ended"].is_number()
        };
        self.cluster.until("the job ends", has_ended).await;
        let view = self.get(&path).await;
        assert_eq!(view["state"], state, "{view}");
        view
    }

    async fn started(&self, job: u64, count: usize) {
        self.cluster.until("items start", async |_| self.items(job).len() >= count).await;
    }

    fn items(&self, job: u64) -> Vec<ItemStart> {
        let job = job.to_string();
        self.cluster.ledger().items().into_iter().filter(|item| item.environment["MESOS_JOB_ID"] == job).collect()
    }

    /// The starts of each index.
    fn runs(&self, job: u64) -> BTreeMap<u64, Vec<ItemStart>> {
        let mut runs = BTreeMap::<u64, Vec<_>>::new();
        for item in self.items(job) {
            runs.entry(item.environment["MESOS_ARRAY_INDEX"].parse().unwrap()).or_default().push(item);
        }
        runs
    }

    /// Waits for an array's success, and checks that each index from 1 to `total` ran once.
    async fn succeeds_once(&self, job: u64, total: u64) {
        assert_eq!(self.ends(job, "succeeded").await["counts"]["succeeded"], total);
        let runs = self.runs(job);
        assert!(runs.keys().copied().eq(1..=total));
        assert_eq!(Vec::from_iter(runs.values().filter(|runs| runs.len() > 1)), Vec::<&Vec<_>>::new());
    }

    /// No executor is left, well before one would exit by itself.
    async fn assert_clean(&self) {
        self.cluster.sim().clock().advance(secs(10)).await;
        assert!(self.cluster.agents().iter().all(|agent| agent.machine.executors().is_empty()));
        assert!(self.cluster.tasks().await.iter().all(mesos_kit::TaskView::is_over));
    }
}

fn array(total: u64, command: &str) -> Value {
    json!({"array": format!("1-{total}"), "command": command})
}

fn duration(item: &ItemStart) -> Duration {
    item.ended.unwrap() - item.at
}

/// The largest number of items that ran at the same time.
fn concurrency(items: &[ItemStart]) -> usize {
    let running_at = |time| items.iter().filter(|item| item.at <= time && item.ended.is_none_or(|end| end > time)).count();
    items.iter().map(|item| running_at(item.at)).max().unwrap_or(0)
}

#[test]
fn array_runs_each_index_once_within_its_slots() {
    for capacity in crate::CAPACITIES {
        simulate(seeds(10).quick(1), async |sim| {
            let rig = Rig::on(&sim, Cluster::new(&sim).agents(2).capacity(capacity)).await;
            let job = rig.submit(json!({"array": "1-200", "command": "sleep 50ms", "env": {"COLOUR": "red"}})).await;
            rig.started(job, 50).await;
            let first = rig.items(job).remove(0);
            let agent = rig.cluster.agents().iter().find(|agent| agent.node.address() == first.agent).unwrap();
            let resources = agent.machine.spec(first.executor_id.as_str()).unwrap().resources;
            assert_eq!(resources.scalar(&mesos_protocol::resources::Name::MEM).unwrap().as_f64(), 4.0 * 128.0);
            assert_eq!((first.environment["COLOUR"].as_str(), first.user.as_deref()), ("red", Some("www")));

            rig.succeeds_once(job, 200).await;
            assert_eq!(concurrency(&rig.items(job)), 8);
            rig.assert_clean().await;
        });
    }
}

#[test]
fn short_items_neither_wait_for_the_scheduler_nor_flood_it() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        sim.network().delay(millis(2)..=millis(5));
        let reports = Arc::new(AtomicUsize::new(0));
        let counter = reports.clone();
        sim.network().filter(filters::of(move |message: &ToAgent, _| {
            counter.fetch_add(matches!(message, ToAgent::Message { .. }).into(), Ordering::Relaxed);
            Verdict::Pass
        }));
        let job = rig.submit(json!({"array": "1-1000", "command": "sleep 10ms", "cpus": 2})).await;
        rig.succeeds_once(job, 1000).await;
        let items = rig.items(job);
        // Each of the two slots starts an item the moment its previous one ends.
        assert!(items[100..900].windows(3).all(|items| items[2].at - items[0].at <= duration(&items[0])));
        assert!(reports.load(Ordering::Relaxed) < 120, "{reports:?} reports");
    });
}

#[test]
fn items_behind_long_ones_go_to_another_executor() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 1).await;
        let mut scripts = vec!["true"; 100];
        scripts[40] = "sleep 60";
        let job = rig.submit_scripts(json!({"cpus": 4}), &scripts).await;
        rig.started(job, 41).await;
        rig.cluster.add_agent().await;
        rig.succeeds_once(job, 100).await;
        let long = rig.runs(job)[&41][0].ended;
        assert!(rig.items(job).iter().all(|item| Some(item.at) < long));
    });
}

#[test]
fn scheduler_failover_reruns_nothing() {
    simulate(seeds(50).quick(2), async |sim| {
        let rig = Rig::new(&sim, 2).await;
        sim.network().delay(millis(1)..=millis(10));
        let job = rig.submit(array(200, "sleep 50ms")).await;
        sim.clock().advance(sim.random().duration(millis(1800))).await;
        sim.crash(&rig.leader);
        rig.succeeds_once(job, 200).await;
        rig.assert_clean().await;
    });
}

#[test]
fn master_failover_reruns_nothing() {
    simulate(seeds(30).quick(1), async |sim| {
        let rig = Rig::on(&sim, Cluster::new(&sim).masters(3).agents(2)).await;
        let leader = rig.cluster.leader().await.unwrap();
        let job = rig.submit(array(200, "sleep 50ms")).await;
        sim.clock().advance(sim.random().duration(millis(1500))).await;
        sim.crash(&rig.cluster.masters()[leader]);
        rig.succeeds_once(job, 200).await;
    });
}

#[test]
fn lost_late_and_repeated_messages_rerun_nothing() {
    simulate(seeds(30).quick(1), async |sim| {
        let rig = Rig::new(&sim, 2).await;
        let verdicts = [Verdict::Drop, Verdict::Double, Verdict::Delay(millis(1500)), Verdict::Pass, Verdict::Pass];
        let random = sim.random();
        let judge = move |is_message: bool| match is_message {
            true => verdicts[random.below(verdicts.len() as u64) as usize],
            false => Verdict::Pass,
        };
        let other = judge.clone();
        sim.network().filter(filters::of(move |message: &ToAgent, _| judge(matches!(message, ToAgent::Message { .. }))));
        sim.network().filter(filters::of(move |message, _| other(matches!(message, &ToExecutor::Message { .. }))));

        // The script is at the end of a file with two parts.
        let script = " ".repeat(270_000) + "sleep 50ms";
        let files = json!([{"name": "empty", "size": 0}, {"name": "script", "size": script.len()}]);
        let job = rig.submit(json!({"command": "cat script", "input": {"files": files}})).await;
        rig.upload(job, script.as_bytes()).await;
        let other = rig.submit(array(60, "sleep 50ms")).await;
        rig.succeeds_once(other, 60).await;
        rig.succeeds_once(job, 1).await;
        assert!(duration(&rig.items(job)[0]) >= millis(50));
    });
}

#[test]
fn executor_works_through_its_queue_without_a_scheduler() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        let job = rig.submit(array(300, "sleep 20ms")).await;
        rig.started(job, 100).await;
        sim.crash(&rig.leader);
        let before = rig.items(job).len();
        sim.clock().advance(secs(3)).await;
        assert!(rig.items(job).len() > before + 4);
        rig.succeeds_once(job, 300).await;
    });
}

#[test]
fn slots_outlast_their_unacknowledged_results() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        let job = rig.submit(array(4, "sleep 1")).await;
        rig.started(job, 4).await;
        sim.network().filter(filters::first(5, Verdict::Drop, |message: &ToAgent| {
            let ToAgent::Message { data } = message else { return false };
            matches!(protocol::decode(data), Ok(ToScheduler::DetailedReport(report, _)) if !report.results.is_empty())
        }));
        rig.succeeds_once(job, 4).await;
    });
}

#[test]
fn agent_restart_reruns_nothing() {
    simulate(seeds(30).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 2).await;
        let job = rig.submit(array(200, "sleep 100ms")).await;
        sim.clock().advance(sim.random().duration(secs(2))).await;
        rig.cluster.kill_agent(0);
        sim.clock().advance(secs(3)).await;
        rig.cluster.restart_agent(0).await;
        rig.succeeds_once(job, 200).await;
        rig.assert_clean().await;
    });
}

#[test]
fn agent_loss_reruns_only_unreported_items() {
    simulate(seeds(10).quick(1), async |sim| {
        let cluster = Cluster::new(&sim).agents(2).master_flags(|flags| flags.agent_ping_timeout = secs(2));
        let rig = Rig::on(&sim, cluster).await;
        let job = rig.submit(array(200, "sleep 100ms")).await;
        rig.started(job, 100).await;
        let lost_at = sim.clock().now();
        rig.cluster.reboot_agent(0);
        assert_eq!(rig.ends(job, "succeeded").await["counts"]["succeeded"], 200);
        let runs = rig.runs(job);
        let repeated: Vec<_> = runs.values().filter(|runs| runs.len() > 1).collect();
        assert!(runs.len() == 200 && !repeated.is_empty());
        for runs in repeated {
            assert_eq!((runs.len(), runs[0].agent), (2, rig.cluster.agent(0).node.address()));
            assert!(runs[0].at + millis(400) > lost_at, "its result was reported long before: {runs:?}");
        }
    });
}

#[test]
fn cancel_kills_running_items_and_starts_no_more() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        let scripts = ["sleep 1000", "trap; sleep 1000", "sleep 1000", "sleep 1000", "true", "true"];
        let job = rig.submit_scripts(json!({}), &scripts).await;
        rig.started(job, 4).await;
        sim.clock().advance(secs(1)).await;
        let cancelled_at = sim.clock().now();
        call(&rig.standby, "POST", &format!("/v1/jobs/{job}/cancel"), Value::Null).await;
        let counts = rig.ends(job, "cancelled").await["counts"].take();
        assert_eq!((&counts["cancelled"], &counts["failed"]), (&json!(6), &json!(0)));
        let delays = Vec::from_iter(rig.runs(job).values().map(|runs| (runs[0].ended.unwrap() - cancelled_at).as_secs()));
        assert_eq!(delays, [0, 3, 0, 0]);
        rig.assert_clean().await;
    });
}

#[test]
fn failures_and_time_limits_are_retried() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        let scripts = ["true", "echo broken; exit 3", "sleep 1000", "trap; sleep 1000"];
        let job = rig.submit_scripts(json!({"retries": 2, "time_limit": 5}), &scripts).await;
        rig.ends(job, "failed").await;
        let runs = rig.runs(job);
        let seconds =
            Vec::from_iter(runs.values().map(|runs| Vec::from_iter(runs.iter().map(|run| duration(run).as_secs()))));
        assert_eq!(seconds, [vec![0], vec![0; 3], vec![5; 3], vec![8; 3]]);
        assert!(runs[&2].iter().map(|run| &run.environment["MESOS_TASK_ATTEMPT"]).eq(["0", "1", "2"]));
        for (index, exit_code, timed_out) in [(2, 3, false), (3, 143, true), (4, 137, true)] {
            let task = rig.get(&format!("{job}/tasks/{index}")).await;
            assert_eq!((&task["exit_code"], &task["timed_out"]), (&json!(exit_code), &json!(timed_out)));
        }
        assert_eq!(rig.get(&format!("{job}/tasks/2")).await["tail"], "broken\n");
    });
}

#[test]
fn two_users_share_the_cluster_but_no_executor() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 2).await;
        let first = rig.submit(json!({"array": "1-120", "command": "sleep 1", "user": "ann"})).await;
        rig.started(first, 16).await;
        let second = rig.submit(json!({"array": "1-16", "command": "sleep 1", "user": "bob"})).await;
        rig.succeeds_once(second, 16).await;
        assert!(rig.items(first).len() < 120, "the second user has waited for the first");
        assert_eq!(concurrency(&rig.items(second)), 4);
        rig.succeeds_once(first, 120).await;

        let (ann, bob) = (rig.items(first), rig.items(second));
        assert!(bob.iter().all(|item| item.user.as_deref() == Some("bob")));
        assert!(ann.iter().all(|one| bob.iter().all(|other| one.executor_id != other.executor_id)));
        assert_eq!(concurrency(&rig.cluster.ledger().items()), 8);
    });
}

#[test]
fn gang_starts_all_members_or_none() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 1).await;
        let job = rig.submit(json!({"gang": 6, "command": "sleep 5"})).await;
        sim.clock().advance(secs(20)).await;
        assert_eq!(rig.items(job), []);
        rig.cluster.add_agent().await;
        rig.ends(job, "succeeded").await;
        let items = rig.items(job);
        assert_eq!((items.len(), concurrency(&items)), (6, 6));
        for (rank, runs) in rig.runs(job) {
            let variables = &runs[0].environment;
            assert_eq!((&variables["RANK"], variables["WORLD_SIZE"].as_str()), (&rank.to_string(), "6"));
            assert_eq!(variables["MASTER_PORT"], items[0].environment["MASTER_PORT"]);
        }
        rig.assert_clean().await;
    });
}

#[test]
fn one_failure_ends_each_attempt_of_a_gang() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 2).await;
        let scripts = ["sleep 1000", "true", "sleep 1000", "sleep 1000", "sleep 2; exit 7", "sleep 1000"];
        let job = rig.submit_scripts(json!({"gang": 6, "retries": 1}), &scripts).await;
        assert_eq!(rig.ends(job, "failed").await["message"], "rank 4 exited with status 7");
        assert!(rig.runs(job).values().map(Vec::len).eq([2; 6]));
        assert!(rig.items(job).iter().all(|item| duration(item) < secs(3)));
        rig.assert_clean().await;
    });
}

#[test]
fn two_large_gangs_run_one_after_the_other() {
    simulate(seeds(20).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        let first = rig.submit(json!({"gang": 9, "command": "sleep 5", "user": "ann"})).await;
        let second = rig.submit(json!({"gang": 9, "command": "sleep 5", "user": "bob"})).await;
        for job in [first, second] {
            rig.ends(job, "succeeded").await;
            assert_eq!((rig.items(job).len(), concurrency(&rig.items(job))), (9, 9));
        }
    });
}

#[test]
fn stream_of_small_jobs_does_not_starve_a_gang() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 2).await;
        let small = json!({"command": "sleep 5", "user": "ann"});
        let mut gang = None;
        for second in 0..20 {
            rig.submit(small.clone()).await;
            if second == 6 {
                gang = Some(rig.submit(json!({"gang": 8, "command": "sleep 1", "user": "bob"})).await);
            }
            sim.clock().advance(secs(1)).await;
        }
        assert_eq!(rig.get(&gang.unwrap().to_string()).await["state"], "succeeded");
    });
}
