//! Three real masters with emulated agents and frameworks, and what can be measured on them.

use std::{
    sync::{Arc, atomic::Ordering},
    thread::sleep,
    time::Duration,
    time::Instant,
};

use libprocess::{identity::JoinToken, keys::ClusterKey, os::blocking::wait, prelude::*};
use mesos_conformance::processes;
use mesos_detector::Detector;
use mesos_protocol::framework::FrameworkInfo;

use super::{
    TASKS_PER_AGENT,
    fleet::{Counts, Fleet, Load, Shape},
    policy,
    scheduler::{Scheduler, Seen},
};
use crate::suites::ha::daemons::{Cluster, Outcome, cpu_seconds, wait_for};

/// Each node has two sockets, and the process needs a hard limit of 16,384 open files.
pub(super) const NODES_PER_FLEET: usize = 5000;

/// Tasks that are being replaced at once when the masters run at full speed.
const WINDOW: usize = 500;

pub(super) struct Site {
    fleets: Vec<Fleet>,
    cluster: Cluster,
    leader: usize,
    agents: u64,
    /// Hosts the frameworks.
    node: Node,
    seen: Arc<Seen>,
}

/// The result of running a load.
#[derive(Debug)]
pub(super) struct Sample {
    pub(super) tasks_per_s: f64,
    /// The leader's CPU seconds per second.
    pub(super) cores: f64,
    pub(super) p99_ms: f64,
}

impl Sample {
    pub(super) fn micros_per_task(&self) -> f64 {
        self.cores * 1e6 / self.tasks_per_s
    }
}

impl Site {
    /// Returns once every agent is full of running tasks. The agents are spread over `nodes` nodes.
    pub(super) fn start(agents: usize, nodes: usize, frameworks: usize) -> Outcome<Site> {
        Site::start_with_flags(agents, nodes, frameworks, Vec::new())
    }

    /// The masters have these further flags.
    pub(super) fn start_with_flags(agents: usize, nodes: usize, frameworks: usize, flags: Vec<String>) -> Outcome<Site> {
        Site::start_with(agents, nodes, frameworks, None, None, flags)
    }

    /// The agents report usage at this interval.
    pub(super) fn start_reporting(agents: usize, nodes: usize, frameworks: usize, interval: Duration) -> Outcome<Site> {
        Site::start_with(agents, nodes, frameworks, None, Some(interval), Vec::new())
    }

    /// The frameworks have a join token instead of the key, and the agents follow the policy, which has this many users.
    pub(super) fn start_enrolled(agents: usize, nodes: usize, frameworks: usize, users: usize) -> Outcome<Site> {
        Site::start_with(agents, nodes, frameworks, Some(users), None, Vec::new())
    }

    fn start_with(
        agents: usize,
        nodes: usize,
        frameworks: usize,
        users: Option<usize>,
        usage_interval: Option<Duration>,
        master_flags: Vec<String>,
    ) -> Outcome<Site> {
        let cluster = Cluster::start_with(3, master_flags)?;
        let seen = Arc::<Seen>::default();
        let (leader, detector) = (cluster.settled_leader()?, Detector::new(cluster.list())?);
        let (builder, info) = (Node::builder().bind("127.0.0.1:0").role(Role::Framework), FrameworkInfo::named(""));
        let (builder, info) = match users {
            None => (builder.cluster_key(cluster.path("key")), info),
            Some(users) => {
                policy::add_users(&cluster, leader, users)?;
                let (key, master) = (ClusterKey::load(cluster.path("key"))?, cluster.master(leader));
                let token = JoinToken::issue(&key, Role::Framework, policy::PRINCIPAL, mins(60), None)?;
                let info = info.role(policy::ROLE.parse()?).user(policy::RUN_AS);
                (builder.join_token(token).enrol_at(move || Ok(vec![master])), info)
            }
        };
        let node = wait(builder.minimal().start())?;
        for n in 0..frameworks {
            wait(
                node.spawn::<Scheduler>(format!("framework-{n}"), (detector.clone(), seen.clone(), info.clone()))
                    .into_future(),
            )?;
        }
        wait_for("the frameworks", || (seen.subscriptions.value() == frameworks as u64).then_some(()))?;
        let mut site = Site { fleets: Vec::new(), cluster, leader, agents: 0, node, seen };
        let fleets = nodes.div_ceil(NODES_PER_FLEET);
        for n in 0..fleets {
            let (ip, follows_policy) = ([127, 0, 1, n as u8 + 1].into(), users.is_some() || nodes == agents);
            let shape = Shape { ip, agents: agents / fleets, nodes: nodes / fleets, follows_policy, usage_interval };
            site.fleets.push(Fleet::start(&site.cluster, shape)?);
            site.agents += (agents / fleets) as u64;
            site.settle()?;
        }
        Ok(site)
    }

    fn tasks(&self) -> u64 {
        self.agents * TASKS_PER_AGENT as u64
    }

    /// Divides a load among the fleets, and sums up their counts.
    fn request(&mut self, load: Option<Load>) -> Outcome<Counts> {
        let fleets = self.fleets.len();
        let share = load.map(|load| match load {
            Load::None => Load::None,
            Load::Paced(rate) => Load::Paced(rate / fleets as f64),
            Load::Window(tasks) => Load::Window(tasks / fleets),
            Load::Burst(tasks) => Load::Burst(tasks / fleets),
        });
        let mut sum = Counts::default();
        for fleet in &mut self.fleets {
            let counts = fleet.request(share)?;
            sum.registrations += counts.registrations;
            sum.disconnections += counts.disconnections;
            sum.started += counts.started;
            sum.finished += counts.finished;
            sum.faults += counts.faults;
        }
        match sum.faults + self.seen.faults.value() {
            0 => Ok(sum),
            faults => Err(format!("{faults} tasks or agents were lost, killed or refused").into()),
        }
    }

    /// Waits for a condition, for as long as the agents make progress.
    fn await_counts(&mut self, what: &str, is_done: impl Fn(&Site, &Counts) -> bool) -> Outcome<Counts> {
        let (mut progress, mut progressed_at) = (0, Instant::now());
        loop {
            let counts = self.request(None)?;
            if is_done(self, &counts) {
                return Ok(counts);
            }
            if std::mem::replace(&mut progress, counts.registrations + counts.started) != progress {
                progressed_at = Instant::now();
            } else if progressed_at.elapsed() > secs(90) {
                return Err(format!("timed out waiting for {what}: {counts:?}").into());
            }
            sleep(millis(20));
        }
    }

    /// Waits until every task that exited was reported to its framework exactly once, and was replaced.
    fn settle(&mut self) -> Outcome<Counts> {
        self.request(Some(Load::None))?;
        self.await_counts("all tasks to run", |site, counts| {
            counts.started == site.tasks() + counts.finished && site.seen.finished.value() == counts.finished
        })
    }

    fn cpu_seconds(&self) -> Outcome<f64> {
        cpu_seconds(self.cluster.master_pid(self.leader))
    }

    fn megabytes(&self, master: usize) -> f64 {
        processes::resident(self.cluster.master_pid(master).cast_signed()) as f64 / 1e6
    }

    pub(super) fn leader_megabytes(&self) -> f64 {
        self.megabytes(self.leader)
    }

    /// A standby holds the connections and the registry, but no tasks.
    pub(super) fn standby_megabytes(&self) -> f64 {
        self.megabytes((self.leader + 1) % 3)
    }

    pub(super) fn full_speed(&mut self, time: Duration) -> Outcome<Sample> {
        self.sample(Load::Window(WINDOW.min(self.agents as usize)), time)
    }

    /// Runs a load for `time`, after a tenth of that to warm up.
    pub(super) fn sample(&mut self, load: Load, time: Duration) -> Outcome<Sample> {
        self.request(Some(load))?;
        sleep(time / 10);
        self.seen.latencies.lock().clear();
        let (begun, cpu, finished) = (Instant::now(), self.cpu_seconds()?, self.seen.finished.value());
        sleep(time);
        let (seconds, mut latencies) = (begun.elapsed().as_secs_f64(), std::mem::take(&mut *self.seen.latencies.lock()));
        let (cpu, finished) = (self.cpu_seconds()? - cpu, self.seen.finished.value() - finished);
        self.settle()?;
        latencies.sort_by(f64::total_cmp);
        let p99_ms = latencies.get(latencies.len() * 99 / 100).copied().unwrap_or(f64::NAN);
        Ok(Sample { tasks_per_s: finished as f64 / seconds, cores: cpu / seconds, p99_ms })
    }

    /// The allocated CPU hours that the masters have stored.
    pub(super) fn accounted_cpu_hours(&self) -> Option<f64> {
        self.cluster.get(self.leader, "/master/usage")?["total"]["cpu_hours_allocated"].as_f64()
    }

    /// Fails unless the frameworks depend on their grant, which it revokes.
    pub(super) fn confirm_policy_applies(&self) -> Outcome<()> {
        self.seen.expects_errors.store(true, Ordering::SeqCst);
        policy::revoke_frameworks(&self.cluster, self.leader)?;
        let is_done = || self.metric(self.leader, "master/frameworks_connected") == Some(0.0);
        wait_for("the frameworks to be disconnected", || is_done().then_some(()))
    }

    /// Seconds to replace all tasks after they exit at once. Fails if an agent or a framework is disconnected.
    pub(super) fn overload(&mut self) -> Outcome<f64> {
        let (before, subscriptions, begun) = (self.settle()?, self.seen.subscriptions.value(), Instant::now());
        self.request(Some(Load::Burst(self.tasks() as usize)))?;
        self.await_counts("all tasks to exit", |site, counts| counts.finished == before.finished + site.tasks())?;
        if (self.settle()?.disconnections, self.seen.subscriptions.value()) != (before.disconnections, subscriptions) {
            return Err("overload disconnected an agent or a framework".into());
        }
        Ok(begun.elapsed().as_secs_f64())
    }

    /// The leader among the masters other than `dead`, and its Raft term. Followers redirect this request.
    fn find_leader(&self, dead: usize) -> Outcome<(usize, u64)> {
        let term = |n| {
            let group = self.cluster.get(n, "/master/masters").filter(|group| group["leader"].is_string())?;
            Some((n, group["raft_term"].as_u64()?))
        };
        wait_for("a leader", || (0..3).filter(|n| *n != dead).find_map(term))
    }

    fn metric(&self, master: usize, name: &str) -> Option<f64> {
        self.cluster.get(master, "/metrics/snapshot")?[name].as_f64()
    }

    /// Seconds from SIGKILL of the leader until every agent has reregistered. Fails after a lost task or a second election.
    pub(super) fn failover(&mut self) -> Outcome<f64> {
        let (before, killed) = (self.settle()?, self.leader);
        let begun = Instant::now();
        self.cluster.kill_master(killed);
        self.await_counts("the first agent", |_, counts| counts.registrations > before.registrations)?;
        let elected = self.find_leader(killed)?;
        self.await_counts("the agents", |site, counts| counts.registrations >= before.registrations + site.agents)?;
        let seconds = begun.elapsed().as_secs_f64();
        self.leader = elected.0;
        let has_all = || self.metric(self.leader, "master/tasks_running") == Some(self.tasks() as f64);
        wait_for("the new leader to know all tasks", || has_all().then_some(()))?;
        if self.find_leader(killed)? != elected || self.settle()?.registrations != before.registrations + self.agents {
            return Err("a second election or disconnection followed the failover".into());
        }
        Ok(seconds)
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        (0..3).for_each(|n| self.cluster.kill_master(n));
        wait(self.node.shut_down(secs(1)));
    }
}
