//! What a story can do and see, in the simulator and on real processes alike.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use libprocess::testing::Sim;
use mesos_protocol::ids::TaskId;
use serde_json::Value;

use super::{
    files::{self, Release, Releases},
    real::{self, RealCluster},
    steps::{Absence, Job, Quality, Replicated, Service, Shape},
    world::{Answer, Backend, Scheduler, SimulatedCluster, Task, backends_in},
};

pub(super) enum Platform<'a> {
    Simulator(&'a Sim),
    Processes,
}

enum Cluster {
    Simulated(SimulatedCluster),
    Real(RealCluster),
}

/// Calls a method that both clusters have. The real one blocks where the simulated one is awaited.
macro_rules! either {
    ($cluster:expr, $method:ident($($argument:expr),*) $(.$await:tt)?) => {
        match $cluster {
            Cluster::Simulated(cluster) => cluster.$method($($argument),*)$(.$await)?,
            Cluster::Real(cluster) => cluster.$method($($argument),*),
        }
    };
}

/// The records in each volume, by its persistence id.
pub(super) trait Volumes {
    fn read(&self, id: &str) -> Vec<String>;
    fn append(&self, id: &str, record: &str);
}

impl Volumes for mesos_kit::Volumes {
    fn read(&self, id: &str) -> Vec<String> {
        mesos_kit::Volumes::read(self, id)
    }

    fn append(&self, id: &str, record: &str) {
        mesos_kit::Volumes::append(self, id, record);
    }
}

pub(super) struct World {
    cluster: Cluster,
    /// As in `mesos lb`, a service keeps its backends while its scheduler does not answer.
    pub(super) backends: BTreeMap<Service, Vec<Backend>>,
    /// The schedulers that have answered the load balancer's last request.
    answered: BTreeSet<Scheduler>,
    /// In the order of their starts.
    pub(super) tasks: Vec<Task>,
}

impl World {
    pub(super) async fn start(platform: Platform<'_>, schedulers: &BTreeSet<Scheduler>) -> World {
        let cluster = match platform {
            Platform::Simulator(sim) => Cluster::Simulated(SimulatedCluster::start(sim, schedulers).await),
            Platform::Processes => Cluster::Real(RealCluster::start(schedulers)),
        };
        World { cluster, backends: BTreeMap::new(), answered: BTreeSet::new(), tasks: Vec::new() }
    }

    /// For what the simulator lacks: hooks, secrets and HAProxy.
    pub(super) fn real(&self) -> Option<&RealCluster> {
        match &self.cluster {
            Cluster::Simulated(_) => None,
            Cluster::Real(cluster) => Some(cluster),
        }
    }

    pub(super) fn stack_file(&self, shape: &Shape, releases: &Releases) -> Value {
        let mut file = files::stack(shape, releases);
        if let Some(cluster) = self.real() {
            real::files::adapt_stack(&mut file, shape, &cluster.backup_directory());
        }
        file
    }

    pub(super) fn app_file(&self, shape: &Shape, service: Service, release: Release, instances: u32) -> Value {
        let mut file = files::app(shape, service, release, instances);
        if self.real().is_some() {
            real::files::adapt_app(&mut file, shape);
        }
        file
    }

    pub(super) fn job_file(&self, job: Job, quality: Quality) -> Value {
        let mut file = files::job(job, quality);
        if self.real().is_some() {
            real::files::adapt_job(&mut file);
        }
        file
    }

    /// Brings `backends` and `tasks` up to date.
    pub(super) async fn observe(&mut self) {
        self.answered.clear();
        for scheduler in [Scheduler::Services, Scheduler::Marathon] {
            let configuration = match &mut self.cluster {
                Cluster::Simulated(cluster) => cluster.balancer_configuration(scheduler).await,
                Cluster::Real(cluster) => cluster.balancer_configuration(),
            };
            if let Some(configuration) = configuration {
                self.answered.insert(scheduler);
                for service in Service::ALL.into_iter().filter(|service| Scheduler::of(service.workload()) == scheduler) {
                    self.backends.insert(service, backends_in(&configuration, service));
                }
            }
        }
        self.read_ledger();
    }

    pub(super) fn is_balancer_current(&self, scheduler: Scheduler) -> bool {
        self.answered.contains(&scheduler)
    }

    /// The simulator has no HAProxy, so there it succeeds.
    pub(super) fn request_through_balancer(&self, service: Service) -> Result<(), String> {
        self.real().map_or(Ok(()), |cluster| cluster.request_through_balancer(service))
    }

    pub(super) fn volumes(&self) -> &dyn Volumes {
        either!(&self.cluster, volumes())
    }

    pub(super) fn read_ledger(&mut self) {
        either!(&mut self.cluster, read_ledger(&mut self.tasks));
    }

    pub(super) fn now(&self) -> Duration {
        either!(&self.cluster, now())
    }

    pub(super) async fn pass(&self, time: Duration) {
        either!(&self.cluster, pass(time).await);
    }

    pub(super) async fn send(&self, scheduler: Scheduler, method: &str, path: &str, body: Value) -> Answer {
        either!(&self.cluster, send(scheduler, method, path, body).await)
    }

    pub(super) async fn get(&self, scheduler: Scheduler, path: &str) -> Option<Value> {
        either!(&self.cluster, get(scheduler, path).await)
    }

    pub(super) async fn complete_agent_list(&self) -> Option<String> {
        either!(&self.cluster, complete_agent_list().await)
    }

    pub(super) fn host(&self, agent: usize) -> String {
        either!(&self.cluster, host(agent))
    }

    pub(super) fn is_present(&self, agent: usize) -> bool {
        self.absence(agent).is_none()
    }

    pub(super) fn absence(&self, agent: usize) -> Option<Absence> {
        either!(&self.cluster, absence(agent))
    }
}

// Faults, and an operator's changes.
impl World {
    pub(super) async fn take_away(&mut self, agent: usize, absence: Absence) {
        either!(&mut self.cluster, take_away(agent, absence).await);
    }

    pub(super) fn crash_task(&self, task: &TaskId) {
        either!(&self.cluster, crash_task(task));
    }

    pub(super) async fn drain(&mut self, agent: usize) -> bool {
        either!(&mut self.cluster, drain(agent).await)
    }

    pub(super) async fn mark_gone(&mut self, agent: usize, unreachable_after: Duration) -> bool {
        either!(&mut self.cluster, mark_gone(agent, unreachable_after).await)
    }

    pub(super) async fn lose_host(&mut self, agent: usize) {
        either!(&mut self.cluster, lose_host(agent).await);
    }

    pub(super) async fn move_host(&mut self, agent: usize) -> bool {
        either!(&mut self.cluster, move_host(agent).await)
    }

    pub(super) async fn kill_schedulers(&mut self, which: Replicated) {
        either!(&mut self.cluster, kill_schedulers(which).await);
    }

    pub(super) async fn kill_masters(&mut self, which: Replicated) {
        either!(&mut self.cluster, kill_masters(which).await);
    }

    pub(super) async fn pause_masters(&mut self, which: Replicated) {
        either!(&mut self.cluster, pause_masters(which).await);
    }

    pub(super) async fn back_up_masters(&self) -> Option<Vec<u8>> {
        either!(&self.cluster, back_up_masters().await)
    }

    pub(super) async fn restore_masters(&mut self, backup: &[u8]) {
        either!(&mut self.cluster, restore_masters(backup).await);
    }

    pub(super) async fn heal(&mut self) {
        either!(&mut self.cluster, heal().await);
    }

    pub(super) async fn reactivate_agents(&self) {
        either!(&self.cluster, reactivate_agents().await);
    }
}
