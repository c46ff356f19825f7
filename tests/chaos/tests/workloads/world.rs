//! The simulated cluster with its schedulers and load balancer: what can be done to it, and what can be seen of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use libprocess::{
    Node, Role,
    http::{Request, Response},
    testing::Sim,
    time::secs,
};
use mesos_discovery::lb::Previewer;
use mesos_kit::{Cluster, Ledger, Start, Volumes};
use mesos_protocol::{flags, ids::TaskId, resources::Name, task::VariableValue};
use serde_json::{Value, json};

use super::{
    files::{self, START_SECONDS},
    runs,
    steps::{AGENTS, Absence, Quality, Replicated, Service, Workload},
};

/// As long as the commands wait for a response.
pub(super) const REQUEST_TIMEOUT: Duration = secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scheduler {
    Services,
    Marathon,
    Chronos,
}

impl Scheduler {
    pub(super) fn of(workload: Workload) -> Scheduler {
        if workload == Workload::Shop { Scheduler::Services } else { Scheduler::Marathon }
    }

    fn address(self, instance: usize) -> String {
        format!("10.0.3.{}:{}", instance + 1, 7000 + self as u16)
    }
}

#[derive(Debug)]
pub(super) enum Answer {
    Accepted(Value),
    Refused(u16, String),
    /// The request may or may not take effect.
    Unknown,
}

/// A task as its host saw it.
#[derive(Clone, Debug)]
pub(super) struct Task {
    pub(super) id: TaskId,
    /// The name of its service or job.
    pub(super) program: String,
    pub(super) release: u32,
    pub(super) quality: Quality,
    pub(super) host: String,
    /// `host:port`
    pub(super) address: String,
    pub(super) volume: Option<String>,
    /// It holds its volume for a backup or a move, and does not run its program.
    pub(super) is_idle: bool,
    pub(super) variables: BTreeMap<String, String>,
    pub(super) started: Duration,
    pub(super) ended: Option<Duration>,
}

impl Task {
    fn new(start: &Start, ledger: &Ledger) -> Task {
        let info = ledger.task(&start.task_id).expect("an executor describes its task before it starts it");
        let mut variables = BTreeMap::new();
        for variable in info.command.iter().flat_map(|command| &command.environment) {
            if let VariableValue::Plain(value) = &variable.value {
                variables.insert(variable.name.clone(), value.clone());
            }
        }
        let host = start.agent.ip().to_string();
        let port = info.resources.ranges(&Name::PORTS).numbers().next().unwrap_or(0);
        Task {
            id: start.task_id.clone(),
            program: runs::program_of(&start.task_id).unwrap_or(&variables["PROGRAM"]).to_owned(),
            release: variables["RELEASE"].parse().unwrap(),
            quality: files::quality_in(&variables),
            address: format!("{host}:{port}"),
            host,
            volume: Volumes::id_of(&info),
            is_idle: info.command.iter().flat_map(|command| &command.value).any(|script| script.contains("touch .idle")),
            variables,
            started: start.at,
            ended: start.ended,
        }
    }

    pub(super) fn answers(&self, now: Duration) -> bool {
        self.ended.is_none() && self.quality == Quality::Good && now >= self.started + secs(START_SECONDS)
    }

    /// The index of a stack's instance.
    pub(super) fn index(&self) -> Option<u32> {
        self.variables.get("SERVICE_INDEX")?.parse().ok()
    }
}

/// A `server` line of HAProxy's configuration.
#[derive(Clone, Debug)]
pub(super) struct Backend {
    pub(super) address: String,
    pub(super) is_checked: bool,
}

struct Instance {
    node: Node,
    is_running: bool,
}

pub(super) struct SimulatedCluster {
    sim: Sim,
    cluster: Cluster,
    schedulers: BTreeMap<Scheduler, Vec<Instance>>,
    balancer: Node,
    previewer: Previewer,
    /// The numbers of the cluster's agents whose hosts still exist.
    agents: Vec<usize>,
    absent: BTreeMap<usize, Absence>,
    /// The agents that were marked gone. Their hosts are switched off when the faults are healed.
    doomed: Vec<usize>,
    drained: Vec<Value>,
    gone: Vec<Value>,
    killed_masters: BTreeSet<usize>,
    paused_masters: BTreeSet<usize>,
}

impl SimulatedCluster {
    pub(super) async fn start(sim: &Sim, schedulers: &BTreeSet<Scheduler>) -> SimulatedCluster {
        // An agent is unreachable after half a minute.
        let cluster = Cluster::new(sim).masters(3).master_flags(|flags| flags.agent_ping_timeout = secs(6));
        let mut world = SimulatedCluster {
            sim: sim.clone(),
            cluster: cluster.agents(AGENTS as u8).start().await,
            schedulers: BTreeMap::new(),
            balancer: sim.node("10.0.4.1:9090").role(Role::Operator).start().await,
            previewer: Previewer::default(),
            agents: Vec::from_iter(0..AGENTS),
            absent: BTreeMap::new(),
            doomed: Vec::new(),
            drained: Vec::new(),
            gone: Vec::new(),
            killed_masters: BTreeSet::new(),
            paused_masters: BTreeSet::new(),
        };
        for &scheduler in schedulers {
            for instance in 0..2 {
                let node = sim.node(&scheduler.address(instance)).role(Role::Framework).start().await;
                world.start_scheduler(scheduler, &node).await;
                world.schedulers.entry(scheduler).or_default().push(Instance { node, is_running: true });
            }
        }
        world.pass(secs(5)).await;
        world
    }

    async fn start_scheduler(&self, scheduler: Scheduler, node: &Node) {
        let masters = self.cluster.master_list();
        match scheduler {
            Scheduler::Services => {
                let settings = flags::read("--user www").unwrap();
                mesos_framework::start::<mesos_services::Services>(node, masters, settings, ()).await.unwrap();
            }
            Scheduler::Marathon => {
                let (ledger, clock) = (self.cluster.ledger().clone(), node.clock());
                let config: mesos_marathon::Config = flags::read("--mesos_user=www --mesos_role=apps").unwrap();
                let config = config.with_prober(move |probe| {
                    let address = format!("{}:{}", ip_of(&probe.host), probe.port);
                    let mut running = ledger.running().into_iter().map(|start| Task::new(&start, &ledger));
                    if running.any(|task| task.address == address && task.answers(clock.now())) { 200 } else { 500 }
                });
                mesos_marathon::start(node, masters, config).await.unwrap();
            }
            Scheduler::Chronos => {
                mesos_chronos::start(node, masters, flags::read("--user www").unwrap()).await.unwrap();
            }
        }
    }

    pub(super) fn now(&self) -> Duration {
        self.sim.clock().now()
    }

    pub(super) async fn pass(&self, time: Duration) {
        self.sim.clock().advance(time).await;
    }

    pub(super) fn volumes(&self) -> &Volumes {
        self.cluster.ledger().volumes()
    }

    pub(super) fn read_ledger(&self, tasks: &mut Vec<Task>) {
        let ledger = self.cluster.ledger();
        for (position, start) in ledger.starts().iter().enumerate() {
            match tasks.get_mut(position) {
                Some(task) => task.ended = start.ended,
                None => tasks.push(Task::new(start, ledger)),
            }
        }
    }

    /// What `mesos lb` would write now.
    pub(super) async fn balancer_configuration(&mut self, scheduler: Scheduler) -> Option<String> {
        let address = self.running_instance(scheduler)?.address();
        let flag = if scheduler == Scheduler::Services { "services" } else { "marathon" };
        let line = format!("--group external --haproxy-config /nonexistent/haproxy.cfg --{flag} {address}");
        let mut config: mesos_discovery::lb::Config = flags::read(&line).unwrap();
        config.drop_default_marathon();
        self.sim.test_node().within(secs(1), self.previewer.preview(&self.balancer, &config)).await?.ok()
    }

    fn running_instance(&self, scheduler: Scheduler) -> Option<&Node> {
        let instance = self.schedulers.get(&scheduler)?.iter().rfind(|instance| instance.is_running)?;
        Some(&instance.node)
    }

    pub(super) async fn send(&self, scheduler: Scheduler, method: &str, path: &str, body: Value) -> Answer {
        let Some(node) = self.running_instance(scheduler) else { return Answer::Refused(0, "connection refused".into()) };
        let request = Request { method: method.into(), ..Request::post(path, &body) };
        answer_of(self.sim.test_node().within(REQUEST_TIMEOUT, node.handle_request(request)).await)
    }

    pub(super) async fn get(&self, scheduler: Scheduler, path: &str) -> Option<Value> {
        match self.send(scheduler, "GET", path, Value::Null).await {
            Answer::Accepted(body) => Some(body),
            Answer::Refused(..) | Answer::Unknown => None,
        }
    }

    async fn call_master(&self, call: &str, members: Value) -> Answer {
        self.post_to_master("/api/v1", &json!({ "type": call, call.to_lowercase(): members })).await
    }

    async fn post_to_master(&self, path: &str, body: &Value) -> Answer {
        let Some(leader) = self.leading_master().await else { return Answer::Refused(0, "no master leads".into()) };
        let mut request = Request::post(path, body);
        request.headers.insert("content-type".into(), "application/json".into());
        answer_of(self.sim.test_node().within(REQUEST_TIMEOUT, self.cluster.masters()[leader].handle_request(request)).await)
    }

    async fn leading_master(&self) -> Option<usize> {
        if self.has_all_masters() { self.cluster.leader().await } else { None }
    }

    fn has_all_masters(&self) -> bool {
        self.killed_masters.is_empty() && self.paused_masters.is_empty()
    }

    /// The master's list of agents, with their reservations and volumes, if all that are in the cluster are active.
    pub(super) async fn complete_agent_list(&self) -> Option<String> {
        let listing = self.cluster.read("/master/slaves").await;
        let active = listing["slaves"].as_array()?.iter().filter(|agent| agent["active"] == true);
        let addresses = BTreeSet::from_iter(active.filter_map(|agent| agent["agent_address"].as_str()));
        let is_listed = |number: &usize| addresses.contains(self.cluster.agent(*number).node.address().to_string().as_str());
        self.agents.iter().all(is_listed).then(|| listing.to_string())
    }

    pub(super) fn host(&self, agent: usize) -> String {
        self.cluster.agent(self.agents[agent]).node.address().ip().to_string()
    }

    pub(super) fn absence(&self, agent: usize) -> Option<Absence> {
        self.absent.get(&self.agents[agent]).copied()
    }

    async fn id_of(&self, agent: usize) -> Option<Value> {
        self.leading_master().await?;
        let id = self.cluster.id_of(self.cluster.agent(self.agents[agent])).await?;
        Some(json!({ "agent_id": { "value": id } }))
    }
}

// Faults, and an operator's changes.
impl SimulatedCluster {
    pub(super) async fn take_away(&mut self, agent: usize, absence: Absence) {
        let number = self.agents[agent];
        let node = &self.cluster.agent(number).node;
        match absence {
            Absence::Paused => self.sim.pause(node),
            Absence::Killed => self.cluster.kill_agent(number),
            Absence::PowerCut => self.cluster.reboot_agent(number),
            Absence::CutFromLeader => {
                let leader = self.leading_master().await.unwrap_or(0);
                self.sim.network().cut_between(node, &self.cluster.masters()[leader]);
            }
            Absence::CutFromMasters => {
                for master in self.cluster.masters() {
                    self.sim.network().cut_between(node, master);
                }
            }
        }
        self.absent.insert(number, absence);
    }

    pub(super) fn crash_task(&self, task: &TaskId) {
        self.cluster.agents().iter().any(|agent| agent.machine.kill_executor(task));
    }

    /// Returns whether the drain may have begun.
    pub(super) async fn drain(&mut self, agent: usize) -> bool {
        let Some(id) = self.id_of(agent).await else { return false };
        let is_refused = matches!(self.post_to_master("/master/drain?deadline=1hrs", &id).await, Answer::Refused(..));
        if !is_refused {
            self.drained.push(id);
        }
        !is_refused
    }

    /// Returns whether the agent is gone. Its tasks run on until the faults are healed.
    pub(super) async fn mark_gone(&mut self, agent: usize, unreachable_after: Duration) -> bool {
        let Some(id) = self.id_of(agent).await else { return false };
        self.take_away(agent, Absence::CutFromMasters).await;
        self.pass(unreachable_after).await;
        while !matches!(self.call_master("MARK_AGENT_GONE", id.clone()).await, Answer::Accepted(_)) {
            self.pass(secs(5)).await;
        }
        self.gone.push(id);
        self.absent.remove(&self.agents[agent]);
        self.doomed.push(self.agents[agent]);
        self.agents[agent] = self.cluster.add_agent().await.number;
        true
    }

    pub(super) async fn lose_host(&mut self, agent: usize) {
        self.cluster.reboot_agent(self.agents[agent]);
        self.agents[agent] = self.cluster.add_agent().await.number;
    }

    /// Marks the old agent gone, as an operator would.
    pub(super) async fn move_host(&mut self, agent: usize) -> bool {
        let Some(id) = self.id_of(agent).await else { return false };
        self.agents[agent] = self.cluster.move_agent(self.agents[agent]).await.number;
        self.pass(secs(60)).await;
        self.call_master("MARK_AGENT_GONE", id.clone()).await;
        self.gone.push(id);
        true
    }

    pub(super) async fn kill_schedulers(&mut self, which: Replicated) {
        let mut victims = Vec::new();
        for (&scheduler, instances) in &self.schedulers {
            let path = if scheduler == Scheduler::Marathon { "/v2/leader" } else { "/framework" };
            let status = self.get(scheduler, path).await.unwrap_or_default();
            for (position, instance) in instances.iter().enumerate() {
                if which == Replicated::All || status["leader"] == instance.node.address().to_string() {
                    victims.push((scheduler, position));
                }
            }
        }
        for (scheduler, position) in victims {
            let instance = &mut self.schedulers.get_mut(&scheduler).unwrap()[position];
            if std::mem::take(&mut instance.is_running) {
                self.sim.kill(&instance.node);
            }
        }
    }

    async fn running_masters(&self, which: Replicated) -> Vec<usize> {
        match which {
            Replicated::Leader => Vec::from_iter(self.leading_master().await),
            Replicated::All => {
                let is_running =
                    |index: &usize| !self.killed_masters.contains(index) && !self.paused_masters.contains(index);
                (0..self.cluster.masters().len()).filter(is_running).collect()
            }
        }
    }

    pub(super) async fn kill_masters(&mut self, which: Replicated) {
        for index in self.running_masters(which).await {
            self.sim.crash(&self.cluster.masters()[index]);
            self.killed_masters.insert(index);
        }
    }

    pub(super) async fn pause_masters(&mut self, which: Replicated) {
        for index in self.running_masters(which).await {
            self.sim.pause(&self.cluster.masters()[index]);
            self.paused_masters.insert(index);
        }
    }

    pub(super) async fn back_up_masters(&self) -> Option<Vec<u8>> {
        self.leading_master().await?;
        Some(self.cluster.backup().await)
    }

    pub(super) async fn restore_masters(&mut self, backup: &[u8]) {
        self.resume_masters();
        self.killed_masters.clear();
        self.cluster.restore_master(backup).await;
    }

    fn resume_masters(&mut self) {
        for index in std::mem::take(&mut self.paused_masters) {
            self.sim.resume(&self.cluster.masters()[index]);
        }
    }

    pub(super) async fn heal(&mut self) {
        for number in std::mem::take(&mut self.doomed) {
            self.cluster.reboot_agent(number);
        }
        self.cluster.heal();
        self.resume_masters();
        for index in std::mem::take(&mut self.killed_masters) {
            self.cluster.restart_member(index).await;
        }
        for (number, absence) in std::mem::take(&mut self.absent) {
            match absence {
                Absence::Paused => self.sim.resume(&self.cluster.agent(number).node),
                Absence::Killed | Absence::PowerCut => self.cluster.restart_agent(number).await,
                Absence::CutFromLeader | Absence::CutFromMasters => {}
            }
        }
        let mut schedulers = std::mem::take(&mut self.schedulers);
        for (scheduler, instances) in &mut schedulers {
            for instance in instances.iter_mut().filter(|instance| !instance.is_running) {
                *instance = Instance { node: self.sim.restart(&instance.node).await, is_running: true };
                self.start_scheduler(*scheduler, &instance.node).await;
            }
        }
        self.schedulers = schedulers;
    }

    /// Ends all drains, also those that a restore has brought back. The agents that it has brought back are marked gone again.
    pub(super) async fn reactivate_agents(&self) {
        for id in &self.gone {
            self.call_master("MARK_AGENT_GONE", id.clone()).await;
        }
        for id in &self.drained {
            self.call_master("REACTIVATE_AGENT", id.clone()).await;
        }
    }
}

pub(super) fn answer_of(response: Option<Response>) -> Answer {
    match response {
        Some(response) if response.is_success() => {
            Answer::Accepted(serde_json::from_slice(&response.body).unwrap_or_default())
        }
        Some(response) if response.status < 500 => {
            Answer::Refused(response.status, String::from_utf8_lossy(&response.body).into_owned())
        }
        _ => Answer::Unknown,
    }
}

/// A simulated host's name has its address.
pub(super) fn ip_of(host: &str) -> &str {
    host.strip_prefix("host-").unwrap_or(host)
}

pub(super) fn backends_in(configuration: &str, service: Service) -> Vec<Backend> {
    let suffix = format!("_{}", files::service_port(service));
    let section = configuration.lines().skip_while(|line| !(line.starts_with("backend ") && line.ends_with(&suffix)));
    let mut backends = Vec::new();
    for line in section.take_while(|line| !line.is_empty()) {
        if let ["server", name, address, options @ ..] = &line.split_whitespace().collect::<Vec<_>>()[..]
            && !name.starts_with("last_resort")
        {
            let is_checked = options.contains(&"check") || options.contains(&"backup");
            backends.push(Backend { address: ip_of(address).to_owned(), is_checked });
        }
    }
    backends
}
