//! [`Cluster`]: a test's handle for partitioning, killing, restarting and inspecting nodes.

use std::{cmp::Ordering, collections::VecDeque, fmt, path::Path, sync::Arc, time::Duration};

use libprocess::{http::Request, prelude::*, testing::Sim};
use mesos_access::security::Security;
use mesos_driver::Event;
use mesos_protocol::{
    framework::FrameworkInfo,
    ids::{AgentId, TaskId},
};
use parking_lot::Mutex;
use serde_json::Value;

use crate::{
    builder::{Builder, Options, agent_address},
    journal::Journal,
    ledger::Ledger,
    machine::Machine,
    shop::{self, Order, Shop},
};

/// The master's address.
pub(crate) const MASTER: &str = "10.0.0.1:5050";

/// Where agents listen on their machines.
pub(crate) const AGENT_PORT: u16 = 5051;

/// Timeout for waits, in virtual time: 20 minutes.
const TIMEOUT: Duration = Duration::from_secs(1200);

/// The polling interval of waits.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// An agent of the cluster, with its machine.
#[derive(Clone)]
pub struct Agent {
    /// Counted from 0.
    pub number: usize,
    /// The node of its current incarnation.
    pub node: Node,
    /// Its machine.
    pub machine: Machine,
}

impl Agent {
    /// How many updates it keeps that were not acknowledged by their frameworks.
    pub async fn unacknowledged(&self) -> Option<u64> {
        let keeper = self.node.untyped(&Address::new("status_updates", self.node.address()));
        self.node.inspect(&keeper, Duration::from_secs(1)).await.ok()?.0["waiting"].as_u64()
    }
}

impl PartialEq for Agent {
    fn eq(&self, other: &Agent) -> bool {
        self.number == other.number
    }
}

impl fmt::Debug for Agent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Agent({} at {})", self.number, self.node.address())
    }
}

/// A task as the master sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskView {
    /// The task's id.
    pub id: TaskId,
    /// The task's agent.
    pub agent_id: AgentId,
    /// The state's name in Mesos.
    pub state: String,
}

impl TaskView {
    /// Whether the task is terminal.
    pub fn is_over(&self) -> bool {
        !matches!(&*self.state, "TASK_STAGING" | "TASK_STARTING" | "TASK_RUNNING" | "TASK_KILLING" | "TASK_UNREACHABLE")
    }
}

/// A cluster on simulated nodes.
pub struct Cluster {
    sim: Sim,
    options: Options,
    masters: Vec<Node>,
    agents: Vec<Agent>,
    frameworks: usize,
    ledger: Ledger,
}

/// A framework that runs in the cluster.
pub struct Running<F: Actor> {
    /// Its node.
    pub node: Node,
    /// The framework.
    pub pid: Pid<F::Message>,
    /// The recorded events, if the framework is a [`Shop`].
    pub journal: Journal,
}

impl Cluster {
    /// Returns a cluster builder.
    #[allow(clippy::new_ret_no_self)] // as people write it: Cluster::new(&sim).agents(2).start().await
    pub fn new(sim: &Sim) -> Builder {
        Builder::new(sim)
    }

    pub(crate) async fn with_master(sim: Sim, options: Options) -> Cluster {
        let mut masters = Vec::new();
        for address in options.masters.split(',') {
            let master = options.node(&sim, address, Role::Master).await;
            start_master(&master, &options).await;
            masters.push(master);
        }
        Cluster { sim, options, masters, agents: Vec::new(), frameworks: 0, ledger: Ledger::default() }
    }

    // --- what there is ----------------------------------------------------------------------------------------------

    /// The simulation that the cluster runs in.
    pub fn sim(&self) -> &Sim {
        &self.sim
    }

    /// The first master's node.
    pub fn master(&self) -> &Node {
        &self.masters[0]
    }

    /// The nodes of all masters.
    pub fn masters(&self) -> &[Node] {
        &self.masters
    }

    /// The masters in the syntax of `--master`.
    pub fn master_list(&self) -> &str {
        &self.options.masters
    }

    /// The index of the leader. All masters must be running.
    pub async fn leader(&self) -> Option<usize> {
        for (index, master) in self.masters.iter().enumerate() {
            if !read(master, "/master/offers").await.is_null() {
                return Some(index);
            }
        }
        None
    }

    /// An agent, counted from 0.
    ///
    /// # Panics
    /// If there are fewer.
    pub fn agent(&self, number: usize) -> &Agent {
        &self.agents[number]
    }

    /// All agents.
    pub fn agents(&self) -> &[Agent] {
        &self.agents
    }

    /// The record of the commands that ran.
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// The agent that has this id now, as the master says.
    pub async fn agent_with_id(&self, id: &AgentId) -> Option<&Agent> {
        let state = self.read("/master/slaves").await;
        let slaves = state["slaves"].as_array()?;
        let address = slaves.iter().find(|slave| slave["id"] == id.as_str())?["agent_address"].as_str()?.to_owned();
        self.agents.iter().find(|agent| agent.node.address().to_string() == address)
    }

    /// The id that an agent has now, as the master says, if it is registered.
    pub async fn id_of(&self, agent: &Agent) -> Option<AgentId> {
        let state = self.read("/master/slaves").await;
        let address = agent.node.address().to_string();
        let slave = state["slaves"].as_array()?.iter().find(|slave| slave["agent_address"] == address.as_str())?.clone();
        AgentId::new(slave["id"].as_str()?).ok()
    }

    /// The number of active agents at the master.
    pub async fn agents_registered(&self) -> u64 {
        self.read("/master/state").await["activated_slaves"].as_u64().unwrap_or_default()
    }

    /// What the master's node answers at `path`; null while there is no master.
    pub async fn read(&self, path: &str) -> Value {
        let leader = if self.masters.len() > 1 { self.leader().await } else { None };
        read(&self.masters[leader.unwrap_or(0)], path).await
    }

    /// All tasks that the master remembers.
    pub async fn tasks(&self) -> Vec<TaskView> {
        tasks(&self.read("/master/tasks?limit=100000").await)
    }

    /// Makes the agents and frameworks that start from now on follow the access policy. Simulated nodes have no cluster key,
    /// so they do not by themselves.
    pub fn install_gates(&mut self) {
        self.options.has_gates = true;
    }

    /// Lets the present agents run the typed tasks of `F`. Start its schedulers with [`mesos_framework::testing::start`].
    pub fn install_tasks<F: mesos_framework::Framework>(&self) {
        for agent in self.agents() {
            agent.machine.install_tasks::<F>();
        }
    }

    /// Waits until something holds.
    ///
    /// # Panics
    /// If it does not within 20 virtual minutes.
    pub async fn until(&self, what: &str, mut holds: impl AsyncFnMut(&Cluster) -> bool) {
        let begun = self.sim.clock().now();
        while !holds(self).await {
            let waited = self.sim.clock().now() - begun;
            assert!(waited < TIMEOUT, "not within {waited:?}: {what}");
            self.sim.clock().advance(LOOK_EVERY).await;
        }
    }

    // --- agents -----------------------------------------------------------------------------------------------------

    /// Starts one more agent, on a machine of its own.
    ///
    /// # Panics
    /// If it does not start.
    pub async fn add_agent(&mut self) -> Agent {
        let node = self.options.node(&self.sim, &agent_address(self.agents.len()), Role::Agent).await;
        self.add_agent_on(node).await
    }

    /// Cuts the power of an agent's machine, and starts a new agent at another address with its reservations and volumes.
    ///
    /// # Panics
    /// If a disk fails.
    pub async fn move_agent(&mut self, number: usize) -> Agent {
        self.reboot_agent(number);
        let node = self.options.node(&self.sim, &agent_address(self.agents.len()), Role::Agent).await;
        let work_dir = self.options.agent.work_dir.clone().unwrap_or_default();
        for part in ["meta/resources.json", "volumes"] {
            copy(&self.agents[number].node, &node, &work_dir.join(part)).await.unwrap();
        }
        self.add_agent_on(node).await
    }

    async fn add_agent_on(&mut self, node: Node) -> Agent {
        let number = self.agents.len();
        let machine = Machine::new(&self.sim, node.address(), self.options.capacity, &self.ledger);
        start_agent(&node, &self.options, &machine).await;
        self.agents.push(Agent { number, node, machine });
        self.agents[number].clone()
    }

    /// Like [`add_agent`](Self::add_agent), with these flags instead of the cluster's.
    ///
    /// # Panics
    /// If the flags are invalid.
    pub async fn add_agent_with(&mut self, flags: &str) -> Agent {
        let mut own: mesos_slave::Flags = mesos_protocol::flags::read(flags).unwrap_or_else(|why| panic!("{why}"));
        (own.master, own.work_dir) = (self.options.agent.master.clone(), self.options.agent.work_dir.clone());
        let usual = std::mem::replace(&mut self.options.agent, own);
        let agent = self.add_agent().await;
        self.options.agent = usual;
        agent
    }

    /// Partitions an agent's machine from all others. Traffic within the machine still passes.
    pub fn cut(&self, agent: &Agent) {
        let mut nodes = agent.machine.executors();
        nodes.push(agent.node.clone());
        self.sim.network().partition(&nodes.iter().collect::<Vec<_>>());
    }

    /// Heals all partitions.
    pub fn heal(&self) {
        self.sim.network().heal();
    }

    /// Kills the process of an agent; only tasks of checkpointing frameworks keep running.
    pub fn kill_agent(&self, number: usize) {
        let agent = &self.agents[number];
        self.sim.kill(&agent.node);
        agent.machine.agent_exited();
    }

    /// Crashes an agent at its disk's `step`th operation from now. Unsynced writes are lost, but checkpointed tasks run on.
    pub async fn crash_agent_at_step(&self, number: usize, step: u64) {
        let agent = &self.agents[number];
        self.sim.crash_at_step(&agent.node, step).await;
        agent.machine.agent_exited();
    }

    /// Cuts the power of an agent's machine, which ends all its tasks.
    pub fn reboot_agent(&self, number: usize) {
        let agent = &self.agents[number];
        self.sim.crash(&agent.node);
        agent.machine.reboot();
    }

    /// Starts a stopped agent again, with this command line besides its master and work directory.
    ///
    /// # Errors
    /// Why the agent refuses to start. It is stopped again then.
    pub async fn restart_agent_with(&mut self, number: usize, flags: &str) -> Result<(), Exit> {
        let mut config: mesos_slave::Config = mesos_protocol::flags::read(flags)?;
        config.flags.master.clone_from(&self.options.agent.master);
        config.flags.work_dir.clone_from(&self.options.agent.work_dir);
        config.simulate_modules(self.options.modules.clone());
        let agent = &mut self.agents[number];
        agent.node = self.sim.restart(&agent.node).await;
        let started = mesos_slave::start(&agent.node, config, Arc::new(agent.machine.clone())).await;
        started.map(drop).inspect_err(|_| self.sim.end(&agent.node))
    }

    /// Starts an agent again that was killed.
    ///
    /// # Panics
    /// If it still runs.
    pub async fn restart_agent(&mut self, number: usize) {
        let node = self.sim.restart(&self.agents[number].node).await;
        start_agent(&node, &self.options, &self.agents[number].machine).await;
        self.agents[number].node = node;
    }

    // --- the master -------------------------------------------------------------------------------------------------

    /// Sets the command line of masters that start from now on.
    pub fn set_master_args(&mut self, line: &str) {
        self.options.master_args = Some(line.into());
    }

    /// Kills the process of the master.
    pub fn kill_master(&self) {
        self.sim.kill(self.master());
    }

    /// Starts a master where one was killed, on the same disk.
    ///
    /// # Panics
    /// If it still runs, or does not start.
    pub async fn restart_master(&mut self) {
        self.restart_member(0).await;
    }

    /// Like [`restart_master`](Self::restart_master), for any master of a group.
    pub async fn restart_member(&mut self, index: usize) {
        self.masters[index] = self.sim.restart(&self.masters[index]).await;
        start_master(&self.masters[index], &self.options).await;
    }

    /// Starts a master of another cluster where one was killed: its registry lies elsewhere, and is empty.
    ///
    /// # Panics
    /// If it still runs, or does not start.
    pub async fn found_another(&mut self) {
        self.options.master.work_dir = Some("/var/lib/another-master".into());
        self.restart_master().await;
    }

    /// What `mesos registry backup` would write.
    ///
    /// # Panics
    /// If no master leads.
    pub async fn backup(&self) -> Vec<u8> {
        let leader = if self.masters.len() > 1 { self.leader().await } else { None };
        let request = Request { method: "POST".into(), ..with_key("/master/registry/backup") };
        self.masters[leader.unwrap_or(0)].handle_request(request).await.stream.unwrap().read_all(usize::MAX).await.unwrap()
    }

    /// Kills all masters and wipes their work directories, restores a backup on the first, and starts them again.
    ///
    /// # Panics
    /// If the backup is refused.
    pub async fn restore_master(&mut self, backup: &[u8]) {
        let work_dir = self.options.master.work_dir.clone().unwrap_or_default();
        for master in &self.masters {
            self.sim.kill(master);
        }
        for master in &mut self.masters {
            *master = self.sim.restart(master).await;
            master.disk().remove(&work_dir).await.unwrap();
        }
        mesos_master::restore(self.master(), &work_dir, backup).await.unwrap();
        for master in &self.masters {
            start_master(master, &self.options).await;
        }
    }

    /// Kills an actor of the master's node, wherever it is in its work.
    pub fn kill_actor(&self, name: &str) {
        self.master().kill(&self.master().untyped(&Address::new(name, self.master().address())));
    }

    /// Makes an actor of the master's node panic in the handler of its next message, as a bug there would.
    pub fn panic_actor(&self, name: &str) {
        self.sim.panic(&self.master().untyped(&Address::new(name, self.master().address())), "a planted bug");
    }

    /// Cuts the power of the master's machine: what was not synced to its disk is lost.
    pub fn crash_master(&self) {
        self.sim.crash(self.master());
    }

    // --- frameworks -------------------------------------------------------------------------------------------------

    /// Starts a scripted test framework and waits until it is subscribed.
    ///
    /// # Panics
    /// If it does not start.
    pub async fn shop(&mut self, name: &str) -> Running<Shop> {
        self.shop_as(FrameworkInfo::named(name)).await
    }

    /// Like `shop`, with the given description.
    ///
    /// # Panics
    /// If it does not start.
    pub async fn shop_as(&mut self, info: FrameworkInfo) -> Running<Shop> {
        let journal = Journal::default();
        let args = shop::Args { info, journal: journal.clone(), orders: Arc::new(Mutex::new(VecDeque::new())) };
        let shop = self.start_framework::<Shop>(args, journal).await;
        self.until("the framework is subscribed", async |_| shop.journal.framework_id().is_some()).await;
        shop
    }

    /// Runs any framework.
    ///
    /// # Panics
    /// If it does not start.
    pub async fn run<F>(&mut self, args: F::Args) -> Running<F>
    where
        F: Actor,
        F::Message: From<Event>,
    {
        self.start_framework::<F>(args, Journal::default()).await
    }

    async fn start_framework<F>(&mut self, args: F::Args, journal: Journal) -> Running<F>
    where
        F: Actor,
        F::Message: From<Event>,
    {
        self.frameworks += 1;
        let address = format!("10.0.2.{}:5060", self.frameworks);
        let node = self.options.node(&self.sim, &address, Role::Framework).await;
        if self.options.has_gates {
            node.set_gate(Security::for_client());
        }
        let joined = mesos_driver::join(&node, self.options.driver.clone()).await;
        joined.unwrap_or_else(|why| panic!("the framework's node did not join: {why}"));
        let supervisor = node.supervisor("frameworks").intensity(10, Duration::from_secs(60)).start().await;
        let supervisor = supervisor.unwrap_or_else(|why| panic!("{why}"));
        // A framework that exited normally or was rejected is not restarted.
        let pid = supervisor.child::<F>("framework", args).restart(Restart::Transient).start().await;
        let pid = pid.unwrap_or_else(|why| panic!("the framework did not start: {why}"));
        Running { node, pid, journal }
    }
}

impl<F: Actor> Running<F> {
    /// All tasks of this framework that the master remembers, in the order of their numbers.
    pub async fn tasks(&self, cluster: &Cluster) -> Vec<TaskView> {
        let state = cluster.read("/master/frameworks").await;
        let end = format!("@{}", self.node.address());
        let all = ["frameworks", "completed_frameworks"].map(|field| state[field].as_array().cloned().unwrap_or_default());
        let own =
            all.into_iter().flatten().filter(|framework| framework["pid"].as_str().is_some_and(|pid| pid.ends_with(&end)));
        let lists = own.flat_map(|framework| {
            ["tasks", "unreachable_tasks", "completed_tasks"]
                .map(|field| tasks(&serde_json::json!({ "tasks": framework[field] })))
        });
        let mut found: Vec<TaskView> = lists.flatten().collect();
        found.sort_by(|one, other| by_number(&one.id, &other.id));
        found
    }

    /// The agent of the task with that index among the running tasks.
    ///
    /// # Panics
    /// If it does not run within 20 virtual minutes.
    pub async fn agent_of_task(&self, cluster: &Cluster, number: usize) -> Agent {
        let mut found = None;
        let look = async |cluster: &Cluster| {
            let running: Vec<_> =
                self.tasks(cluster).await.into_iter().filter(|task| task.state == "TASK_RUNNING").collect();
            if let Some(task) = running.get(number) {
                found = cluster.agent_with_id(&task.agent_id).await.cloned();
            }
            found.is_some()
        };
        cluster.until("the task runs", look).await;
        // The wait ends with an agent, or with a panic.
        found.unwrap_or_else(|| unreachable!())
    }
}

impl Running<Shop> {
    /// Queues these tasks for launch.
    ///
    /// # Panics
    /// If the framework has ended.
    pub async fn order(&self, orders: impl IntoIterator<Item = Order>) {
        self.say(shop::Message::Order(orders.into_iter().collect())).await;
    }

    /// Ends a task.
    ///
    /// # Panics
    /// If the framework has ended.
    pub async fn kill(&self, task: &TaskId) {
        self.say(shop::Message::Kill(task.clone())).await;
    }

    /// Sets whether offers are held. On release, the held offers are used.
    ///
    /// # Panics
    /// If the framework has ended.
    pub async fn hold(&self, holds: bool) {
        self.say(shop::Message::Hold(holds)).await;
    }

    async fn say(&self, message: shop::Message) {
        self.pid.send(message).await.unwrap_or_else(|why| panic!("the framework takes no messages: {why}"));
    }

    /// Waits until this many tasks are reported as running or terminal. Returns their ids in launch order.
    ///
    /// # Panics
    /// If they are not within 20 virtual minutes.
    pub async fn running(&self, cluster: &Cluster, tasks: usize) -> Vec<TaskId> {
        let journal = &self.journal;
        let runs =
            |id: &TaskId| journal.states(id).iter().any(|state| state.name() == "TASK_RUNNING" || state.is_terminal());
        let count = || journal.launched().iter().filter(|(id, _)| runs(id)).count();
        cluster.until("the tasks run", async |_| count() >= tasks).await;
        journal.launched().into_iter().map(|(id, _)| id).collect()
    }

    /// Waits until all launched tasks are terminal.
    ///
    /// # Panics
    /// If it is not within 20 virtual minutes.
    pub async fn finished(&self, cluster: &Cluster, tasks: usize) {
        let journal = &self.journal;
        let over = async |_: &Cluster| journal.launched().len() >= tasks && journal.unfinished().is_empty();
        cluster.until("all tasks are over", over).await;
    }
}

fn by_number(one: &TaskId, other: &TaskId) -> Ordering {
    let number = |id: &TaskId| id.as_str().rsplit('.').next().and_then(|number| number.parse::<u64>().ok());
    number(one).cmp(&number(other))
}

fn tasks(view: &Value) -> Vec<TaskView> {
    let one = |task: &Value| {
        Some(TaskView {
            id: TaskId::new(task["id"].as_str()?).ok()?,
            agent_id: AgentId::new(task["slave_id"].as_str()?).ok()?,
            state: task["state"].as_str()?.to_owned(),
        })
    };
    view["tasks"].as_array().into_iter().flatten().filter_map(one).collect()
}

/// A request from a holder of the cluster key, whom no policy restricts.
fn with_key(path: &str) -> Request {
    Request { role: Some(Role::Operator), ..Request::get(path) }
}

async fn read(node: &Node, path: &str) -> Value {
    let mut response = node.handle_request(with_key(path)).await;
    // A mailbox of capacity 1 may still hold a message of the previous request.
    while response.status == 503 && response.body.starts_with(AskError::Full.to_string().as_bytes()) {
        node.sleep(millis(1)).await;
        response = node.handle_request(with_key(path)).await;
    }
    if response.is_success() { serde_json::from_slice(&response.body).unwrap_or_default() } else { Value::Null }
}

/// Copies a file or a directory tree, if it exists.
async fn copy(from: &Node, to: &Node, path: &Path) -> std::io::Result<()> {
    let (from, to) = (from.disk(), to.disk());
    let mut pending = vec![path.to_owned()];
    while let Some(path) = pending.pop() {
        if let Ok(entries) = from.list(&path).await {
            to.create_dir_all(&path).await?;
            pending.extend(entries.iter().map(|entry| path.join(&entry.name)));
        } else if let (Ok(bytes), Some(parent)) = (from.read(&path).await, path.parent()) {
            to.create_dir_all(parent).await?;
            to.write_atomic(&path, bytes).await?;
        }
    }
    Ok(())
}

async fn start_master(node: &Node, options: &Options) {
    let config = match options.master_args.as_ref().zip(options.master.work_dir.as_ref()) {
        Some((line, work_dir)) => mesos_protocol::flags::read(&format!("--work_dir={} {line}", work_dir.display())).unwrap(),
        None => mesos_master::Config::from(options.master.clone()),
    };
    let mut config = if options.masters == MASTER { config } else { config.masters(&options.masters) };
    config.simulate_modules(options.modules.clone());
    let started = mesos_master::start(node, config).await;
    started.map(drop).unwrap_or_else(|why| panic!("the master did not start: {why}"));
}

async fn start_agent(node: &Node, options: &Options, machine: &Machine) {
    if options.has_gates {
        node.set_gate(Security::default());
    }
    let started = mesos_slave::start(node, options.agent.clone().into(), Arc::new(machine.clone())).await;
    started.map(drop).unwrap_or_else(|why| panic!("the agent did not start: {why}"));
}
