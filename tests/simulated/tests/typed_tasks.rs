//! Generated stories about a framework with typed tasks, under faults, upgrades and rollbacks.
//!
//! A seed chooses the [`steps`]. They submit scripts, which the tasks of a [`program`] interpret. Once all has ended, the
//! [`model`] judges the rows that the scheduler has stored.

mod contract;
mod model;
mod program;
mod steps;

use std::{net::SocketAddr, time::Duration};

use libprocess::{
    codec,
    http::{Request, Response},
    prelude::*,
    testing::{
        Sim,
        stories::{explore, story_seeds},
    },
};
use mesos_kit::Cluster;
use mesos_protocol::ids::TaskId;
use serde_json::json;

use self::{
    model::Model,
    program::{Build, Bulk, Listing, OUTSIDE},
    steps::Step,
};

const SCHEDULERS: [&str; 2] = ["10.0.3.1:7000", "10.0.3.2:7000"];
const POLL_INTERVAL: Duration = secs(1);
/// Longer than the wait for a result whose agent was lost.
const TIMEOUT: Duration = mins(20);

struct Story {
    sim: Sim,
    cluster: Cluster,
    schedulers: Vec<Node>,
    build: Build,
    model: Model,
}

impl Story {
    async fn begin(sim: &Sim, agents: u8) -> Story {
        sim.expect_panics(program::PANIC);
        OUTSIDE.take();
        let cluster =
            Cluster::new(sim).agents(agents).master_flags(|flags| flags.agent_ping_timeout = secs(2)).start().await;
        program::install(&cluster);
        let mut schedulers = Vec::new();
        for address in SCHEDULERS {
            let node = sim.node(address).role(Role::Framework).start().await;
            Build::First.start(&node, cluster.master_list()).await.unwrap();
            schedulers.push(node);
        }
        Story { sim: sim.clone(), cluster, schedulers, build: Build::First, model: Model::default() }
    }

    async fn wait(&self, time: Duration) {
        self.sim.test_node().sleep(time).await;
    }

    /// Repeats the request until a leader has answered it.
    async fn call(&self, request: Request) -> Vec<u8> {
        self.call_until(request, Response::is_success).await.body
    }

    async fn call_until(&self, request: Request, is_final: fn(&Response) -> bool) -> Response {
        let deadline = self.sim.clock().now() + TIMEOUT;
        for address in self.schedulers.iter().map(Node::address).cycle() {
            match self.sim.test_node().fetch(address, request.clone(), secs(20)).await {
                Ok(response) if is_final(&response) => return response,
                Ok(response) if response.status < 500 => panic!("a request is refused; {response:?}"),
                failure => assert!(self.sim.clock().now() < deadline, "no leader starts; {failure:?}"),
            }
            self.wait(POLL_INTERVAL).await;
        }
        unreachable!("there are schedulers")
    }

    async fn listing(&self) -> Listing {
        codec::decode(&self.call(Request::get("/jobs")).await).unwrap()
    }

    async fn restart_scheduler(&mut self, index: usize, outage: Duration) {
        self.sim.crash(&self.schedulers[index]);
        self.wait(outage).await;
        self.schedulers[index] = self.sim.restart(&self.schedulers[index]).await;
        self.build.start(&self.schedulers[index], self.cluster.master_list()).await.unwrap();
    }

    async fn cancel(&mut self, job: usize) {
        self.model.on_cancel(job);
        self.call(Request { method: "DELETE".to_owned(), ..Request::get(&format!("/jobs/{job}")) }).await;
    }

    async fn write(&mut self, bulk: Bulk) {
        let request = Request::post(&format!("/jobs/bulk/{}", self.model.bulks.len()), &json!(bulk));
        self.model.bulks.push(bulk);
        let is_final = |response: &Response| {
            response.is_success() || String::from_utf8_lossy(&response.body).contains("end_transaction")
        };
        let response = self.call_until(request, is_final).await;
        assert_eq!(response.is_success(), model::is_accepted(&bulk), "a transaction gets the wrong response; {bulk:?}");
    }

    /// One of the attempts that have started, if there is any.
    fn attempt(&self, choice: usize) -> Option<(usize, TaskId, SocketAddr)> {
        OUTSIDE.with_borrow(|outside| {
            let attempt = outside.attempts.iter().rev().nth(choice % outside.attempts.len().max(1))?;
            Some((attempt.job, attempt.task.clone(), attempt.node))
        })
    }

    async fn apply(&mut self, step: &Step) {
        let agents = self.cluster.agents().len();
        if step.is_fault() {
            self.model.has_faults = true;
        }
        match *step {
            Step::Submit(ref script, count) => {
                for _ in 0..count {
                    let job = self.model.on_submit(script);
                    let body = codec::encode(script).unwrap();
                    self.call(Request { method: "PUT".to_owned(), body, ..Request::get(&format!("/jobs/{job}")) }).await;
                }
            }
            Step::Write(bulk) => self.write(bulk).await,
            Step::Cancel(choice) if self.model.len() > 0 => self.cancel(choice % self.model.len()).await,
            Step::Cancel(_) => {}
            Step::Kill(choice) => {
                let Some((job, task, _)) = self.attempt(choice) else { return };
                self.model.on_kill(job);
                let request = Request::post("/master/kill", &json!({ "task_id": task }));
                // The task may have ended.
                let _ = self.sim.test_node().fetch(self.cluster.master().address(), request, secs(5)).await;
            }
            Step::Abort(choice) => {
                let Some((_, _, node)) = self.attempt(choice) else { return };
                self.model.aborts += 1;
                for agent in self.cluster.agents() {
                    agent.machine.kill_executor_at(node);
                }
            }
            Step::Wait(time) => self.wait(time).await,
            Step::Deploy(build, pause) => {
                self.build = build;
                self.restart_scheduler(0, Duration::ZERO).await;
                self.wait(pause).await;
                self.restart_scheduler(1, Duration::ZERO).await;
            }
            Step::CrashScheduler(index, outage) => self.restart_scheduler(index, outage).await,
            Step::RestartMaster(outage) => {
                self.cluster.kill_master();
                self.wait(outage).await;
                self.cluster.restart_master().await;
            }
            Step::RestartAgent(number, outage) => {
                self.cluster.kill_agent(number % agents);
                self.wait(outage).await;
                self.cluster.restart_agent(number % agents).await;
            }
            Step::RebootAgent(number, outage) => {
                self.model.aborts += 1;
                self.cluster.reboot_agent(number % agents);
                self.wait(outage).await;
                self.cluster.restart_agent(number % agents).await;
            }
            Step::CutOff(number, outage) => {
                self.cluster.cut(self.cluster.agent(number % agents));
                self.wait(outage).await;
                self.cluster.heal();
            }
        }
    }

    async fn finish(&mut self) {
        for job in self.model.endless_jobs() {
            self.cancel(job).await;
        }
        let deadline = self.sim.clock().now() + TIMEOUT;
        while let Some(leftover) = self.leftover().await {
            assert!(self.sim.clock().now() < deadline, "{leftover}");
            self.wait(5 * POLL_INTERVAL).await;
        }
        // What counts is what the next leader loads.
        for index in 0..SCHEDULERS.len() {
            self.restart_scheduler(index, Duration::ZERO).await;
        }
        let listing = self.listing().await;
        assert_eq!(listing.library_bytes, 0, "the library keeps records of tasks that have ended");
        OUTSIDE.with_borrow(|outside| self.model.check(&listing, outside));
    }

    async fn leftover(&self) -> Option<String> {
        if let Some(agent) = self.cluster.agents().iter().find(|agent| !agent.machine.executors().is_empty()) {
            return Some(format!("an executor is leaked; on {agent:?}"));
        }
        if let Some(task) = self.cluster.tasks().await.iter().find(|task| !task.is_over()) {
            return Some(format!("a task is leaked; {task:?}"));
        }
        let listing = self.listing().await;
        let open = listing.rows.iter().find(|(_, row)| row.endings.is_empty());
        open.map(|(job, _)| format!("accepted work does not finish; job {job}"))
    }
}

async fn tell(sim: &Sim, agents: u8, steps: &[Step]) {
    if std::env::var_os("RUST_LOG").is_some() {
        libprocess::logging::init();
    }
    let mut story = Story::begin(sim, agents).await;
    for step in steps {
        story.apply(step).await;
    }
    story.finish().await;
}

#[test]
fn generated_frameworks() {
    explore(story_seeds(1001..=1010, 100), steps::generate, tell);
}
