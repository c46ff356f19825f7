//! Plays the master, the agents and the operator for a [`Service`], and checks the invariants of its replicas.

use std::{collections::BTreeMap, mem::take};

use mesos_protocol::{
    agent::Unavailability,
    ids::{FrameworkId, OfferId},
    offer::Offer,
    operation::Operation,
    resources::Resources,
    status::Source,
    task::TaskInfo,
};
use serde_json::Value;

use super::service::{GROUP, Options, Service, Wish};
use crate::{Settings, prelude::*, replicas::Replica, table::Budget, testing::Harness};

const AGENTS: usize = 4;

/// A number selects one of the tasks or agents.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// All that is waiting succeeds, and a second passes.
    Progress,
    Offers,
    Start(usize),
    Wait(u64),
    Deploy,
    RollBack,
    Scale(u32),
    Hold(bool),
    Resume,
    Replace(u32),
    MakeStale(usize),
    Drain(usize),
    Fail(usize),
    Lose(usize),
    FailHealthCheck(usize),
    FailOver,
}

struct Agent {
    free: Resources,
    is_offered: bool,
}

/// A replica that was ready after the previous callback.
struct Ready {
    index: u32,
    had_two_tasks: bool,
}

pub(super) struct World {
    pub(super) harness: Harness<Service>,
    options: Options,
    role: Role,
    agents: BTreeMap<AgentId, Agent>,
    tasks: BTreeMap<TaskId, TaskInfo>,
    offers: u64,
    /// By the task that was up.
    ready: BTreeMap<TaskId, Ready>,
    /// The number of the harness's kills that have been checked.
    checked_kills: usize,
}

impl World {
    pub(super) fn new(options: Options) -> World {
        let role = Role::new("team").unwrap();
        let agent = |number| {
            let mut free: Resources = "cpus:8;disk:10000".parse().unwrap();
            free.allocate(&role);
            (AgentId::new(format!("agent{number}")).unwrap(), Agent { free, is_offered: false })
        };
        let agents = (0..AGENTS).map(agent).collect();
        let settings = Settings { role: role.clone(), ..Settings::default() };
        let harness = Harness::load(settings, (), Snapshot::default()).unwrap();
        let mut world = World {
            harness,
            options,
            role,
            agents,
            tasks: BTreeMap::new(),
            offers: 0,
            ready: BTreeMap::new(),
            checked_kills: 0,
        };
        world.wish(|wish| *wish = Wish { options, version: 1, count: 3, ..Wish::default() });
        world
    }

    fn service(&self) -> &Service {
        self.harness.framework()
    }

    pub(super) fn apply(&mut self, event: Event) {
        match event {
            Event::Progress => self.progress(),
            Event::Offers => self.offer(),
            Event::Start(number) => self.report_for(number, TaskState::Running, Some(true)),
            Event::Wait(seconds) => self.wait(seconds),
            Event::Deploy => self.wish(|wish| wish.version += 1),
            Event::RollBack => self.wish(|wish| wish.version = (wish.version - 1).max(1)),
            Event::Scale(count) => self.wish(|wish| wish.count = count),
            Event::Hold(is_held) => self.wish(|wish| wish.is_held = is_held),
            Event::Resume => self.call(|service, step| service.replicas.resume(step)),
            Event::Replace(index) => {
                // The operator asks for these kills.
                self.ready.retain(|_, ready| ready.index != index);
                self.call(|service, step| service.replicas.replace(index, false, step));
            }
            // An ordered update restarts no stale task.
            Event::MakeStale(_) if self.options.updates_in_order => {}
            Event::MakeStale(number) => {
                let task = self.task(number);
                self.wish(|wish| wish.stale.extend(task));
            }
            Event::Drain(number) => {
                let agent = self.agents.keys().nth(number % AGENTS).unwrap().clone();
                self.call(|_, step| {
                    let window = Unavailability { start: step.now, duration: None };
                    step.maintenance.on_inverse_offer(&agent, window, step.now);
                });
            }
            Event::Fail(number) => self.report_for(number, TaskState::Failed, None),
            Event::Lose(number) => self.report_for(number, TaskState::Gone, None),
            Event::FailHealthCheck(number) => self.report_for(number, TaskState::Running, Some(false)),
            Event::FailOver => {
                for agent in self.agents.values_mut() {
                    agent.is_offered = false;
                }
                self.harness.fail_over();
                self.check();
            }
        }
    }

    /// Without further faults, a new version reaches every replica.
    pub(super) fn converge(&mut self) {
        self.wish(|wish| {
            wish.is_held = false;
            wish.version += 100;
        });
        for round in 0..400 {
            if self.service().has_converged {
                assert_eq!(self.tasks.len(), self.service().wish.count as usize);
                return;
            }
            self.apply(Event::Resume);
            self.progress();
            // A back-off can last minutes.
            if round % 20 == 19 {
                self.wait(300);
            }
        }
        panic!("the group has not converged: {:#?}", self.service().replicas.all());
    }

    fn call(&mut self, callback: impl FnOnce(&mut Service, &mut Step)) {
        self.harness.apply(callback);
        self.check();
    }

    fn wish(&mut self, change: impl FnOnce(&mut Wish)) {
        self.call(|service, step| {
            change(&mut service.wish);
            step.put("wish", &service.wish, Budget::NewWork).unwrap();
        });
    }

    fn wait(&mut self, seconds: u64) {
        self.harness.advance(secs(seconds));
        self.check();
    }

    fn task(&self, number: usize) -> Option<TaskId> {
        self.tasks.keys().nth(number.checked_rem(self.tasks.len())?).cloned()
    }

    fn report_for(&mut self, number: usize, state: TaskState, healthy: Option<bool>) {
        if let Some(task) = self.task(number) {
            self.report(&task, state, healthy);
        }
    }

    fn report(&mut self, task: &TaskId, state: TaskState, healthy: Option<bool>) {
        if state != TaskState::Running {
            let ended = self.tasks.remove(task).unwrap();
            self.agents.get_mut(&ended.agent_id).unwrap().free.add(&ended.resources);
        }
        if healthy != Some(true) {
            self.ready.remove(task);
        }
        let mut status = TaskStatus::new(task.clone(), state, Source::Executor);
        status.healthy = healthy;
        self.harness.status(&status);
        self.check();
    }

    fn offer(&mut self) {
        let mut offers = Vec::new();
        for (id, agent) in self.agents.iter_mut().filter(|(_, agent)| !agent.is_offered) {
            agent.is_offered = true;
            self.offers += 1;
            let offer_id = OfferId::new(format!("offer-{}", self.offers)).unwrap();
            let offer = Offer::of(offer_id, FrameworkId::new("framework").unwrap(), id.clone(), agent.free.clone());
            offers.push(Offer { hostname: id.to_string(), role: self.role.clone(), ..offer });
        }
        self.harness.offers(offers);
        self.check();
    }

    fn progress(&mut self) {
        self.offer();
        for id in Vec::from_iter(self.tasks.keys().cloned()) {
            let task = self.harness.step().task(&id).unwrap().clone();
            if task.is_killing {
                self.report(&id, TaskState::Killed, None);
            } else {
                self.report(&id, TaskState::Running, Some(true));
                self.call(|service, step| service.replicas.approve(&task, step));
            }
        }
        self.call(|Service { replicas, .. }, step| {
            if let Some(index) = replicas.joining() {
                replicas.joined(index, step);
            }
            if let Some(index) = replicas.leaving() {
                replicas.left(index, step);
            }
            for index in Vec::from_iter(replicas.all().keys().copied()) {
                replicas.confirm(index, step);
            }
        });
        self.wait(1);
    }

    fn check(&mut self) {
        self.apply_replies();
        self.check_records();
        self.check_kills();
        self.ready.clear();
        for (&index, replica) in self.harness.framework().replicas.all() {
            // One that is wanted again while it leaves is restarted at once.
            if replica.is_ready() && !replica.is_leaving {
                for run in replica.runs().filter(|run| run.is_up()) {
                    self.ready.insert(run.task.clone(), Ready { index, had_two_tasks: replica.runs().count() == 2 });
                }
            }
        }
    }

    /// No volume is destroyed without a request, and no resource is used twice.
    fn apply_replies(&mut self) {
        for reply in take(&mut self.harness.replies) {
            let agent = self.agents.get_mut(&reply.offers[0].agent_id).unwrap();
            agent.is_offered = false;
            for operation in &reply.operations {
                assert!(!matches!(operation, Operation::Destroy { .. }), "{operation:?}");
                agent.free.apply(operation).unwrap();
            }
            for task in reply.tasks {
                agent.free.subtract(&task.resources).unwrap();
                self.tasks.insert(task.task_id.clone(), task);
            }
        }
    }

    /// Each task has one replica, each change is committed, and a replica with a volume runs only on that.
    fn check_records(&self) {
        let replicas = self.service().replicas.all();
        let mut runs = Vec::from_iter(replicas.values().flat_map(Replica::runs).map(|run| &run.task));
        runs.sort();
        assert_eq!(runs, Vec::from_iter(self.tasks.keys()));
        for (index, replica) in replicas {
            match self.harness.stored().get::<Value>(&format!("mesos/replica/{GROUP}/{index}")).unwrap() {
                Some(stored) => assert_eq!(stored, serde_json::to_value(replica).unwrap()),
                None => assert!(replica.run.is_none() && replica.home.is_none(), "{replica:?}"),
            }
            assert!(replica.has_joined || !replica.is_leaving, "{replica:?}");
            assert!(replica.old.is_none() || self.options.is_surging(), "{replica:?}");
            if let Some(home) = replica.home.as_ref().filter(|home| home.volume.is_some())
                && let Some(run) = replica.run.as_ref().filter(|run| !run.is_stopping)
            {
                let volumes = self.tasks[&run.task].resources.persistent_volumes();
                assert!(volumes.to_string().contains(&home.id), "{volumes} is not {}", home.id);
            }
        }
    }

    /// A wanted replica that is ready loses its task only as far as its strategy allows.
    fn check_kills(&mut self) {
        let first = std::mem::replace(&mut self.checked_kills, self.harness.killed.len());
        let Service { wish, replicas, .. } = self.service();
        for task in &self.harness.killed[first..] {
            let Some(ready) = self.ready.get(task).filter(|ready| ready.index < wish.count) else { continue };
            if self.options.is_surging() {
                assert!(ready.had_two_tasks, "{task} was stopped before its replacement started");
            } else if !self.options.updates_in_order {
                // New replicas do not hold up the restart of a stale task.
                let counts = |replica: &&Replica| !replica.is_ready() && (wish.stale.is_empty() || !replica.is_new);
                let unavailable = replicas.all().range(..wish.count).map(|(_, replica)| replica).filter(counts).count();
                assert!(unavailable <= self.options.max_unavailable as usize, "{task} was stopped: {:#?}", replicas.all());
            }
        }
    }
}
