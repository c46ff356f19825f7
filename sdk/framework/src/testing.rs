//! Runs a framework without a cluster, for unit tests of its policy, or on a simulated one.
//!
//! # Example
//! ```
//! use mesos_framework::{prelude::*, testing::Harness};
//!
//! struct Worker;
//!
//! impl Framework for Worker {
//! #     type Config = ();
//! #     const DESCRIPTOR: Descriptor = Descriptor::new("worker", "", 7100);
//! #     fn load(_: &(), _: &Snapshot, _: &mut Step) -> Result<Self, LoadError> { Ok(Worker) }
//! #     fn on_request(&mut self, call: &Call<'_>, _: &mut Step) -> Result<Response, ApiError> { Err(call.no_route()) }
//!     fn on_placed(&mut self, _placement: &Placement, _step: &mut Step) -> Option<TaskDraft> {
//!         Some(TaskDraft::new(CommandInfo::shell("./work")))
//!     }
//! #     fn on_task(&mut self, _: &Task, _: Outcome, _: &TaskStatus, _: &mut Step) {}
//! }
//!
//! let mut worker = Harness::<Worker>::new(());
//! worker.apply(|_, step| step.want("job", Demand::new(Needs::new(1.0, 128.0, 0.0))));
//! let task = worker.offer("host1", "cpus:1;mem:128").remove(0);
//! worker.update(&task.task_id, TaskState::Running);
//! worker.fail_over();
//! worker.apply(|_, step| step.cancel("job"));
//! assert_eq!(worker.killed, [task.task_id]);
//! ```

use std::{collections::BTreeMap, iter::from_fn, mem::take, time::Duration};

use libprocess::{
    Exit, Node, Pid, Wire,
    http::{Request, Response},
    time::secs,
};
use mesos_driver::{access::Approver, state::Write};
use mesos_node::{results, values::Encoded};
use mesos_protocol::{
    ids::{AgentId, ExecutorId, FrameworkId, OfferId, TaskId},
    offer::Offer,
    operation::Operation,
    status::{Source, TaskState, TaskStatus},
    task::TaskInfo,
    values::Blob,
};
use serde_json::Value;

use crate::{
    Framework, Origin, Settings, Step, capacity,
    fetch::{Fetch, Fetched},
    instance::Instance,
    step::Effect,
    table::{LoadError, Snapshot},
    typed::{
        TypedTask,
        formats::{Launch, MAX_NOTE_BYTES, Note},
        program::Program,
    },
    volumes::inventory::Listing,
};

/// 2026-01-01T00:00:00Z.
const START: Duration = secs(1_767_225_600);

/// Like [`start`](crate::start), for a framework with typed tasks on a simulated cluster. Nothing is uploaded, so install the
/// tasks on the agents with `mesos_kit::Cluster::install_tasks`.
pub async fn start<F: Framework>(node: &Node, masters: &str, settings: Settings, config: F::Config) -> Result<Pid, Exit> {
    crate::start::<F>(node, masters, simulated::<F>(settings), config).await
}

fn simulated<F: Framework>(settings: Settings) -> Settings {
    Settings { program: Some(Program::simulated::<F>()), ..settings }
}

/// A leader with a store in memory. Each method commits, and collects the effects in the public fields.
///
/// Its methods panic on invalid arguments, and if a [step](Step) fails.
pub struct Harness<F: Framework> {
    /// The tasks that were launched.
    pub launched: Vec<TaskInfo>,
    /// The tasks that were killed.
    pub killed: Vec<TaskId>,
    /// The messages to executors.
    pub sent: Vec<(ExecutorId, Blob)>,
    /// The executors that were asked to shut down.
    pub shut_down: Vec<ExecutorId>,
    /// The offers that were declined.
    pub declined: Vec<Offer>,
    /// The requests that have been sent and not [answered](Self::fetched), by key.
    pub fetches: BTreeMap<String, Fetch>,
    /// The states that a failover could have left behind during the last step that needed several commits. A framework that
    /// [orders its writes](crate::Descriptor::orders_writes) must be able to [load](Self::load) each of them.
    pub interrupted: Vec<Snapshot>,
    /// The tasks whose state the framework has asked for.
    #[doc(hidden)]
    pub reconciled: Vec<TaskId>,
    /// The operations on offered resources, apart from launches.
    #[doc(hidden)]
    pub operations: Vec<Operation>,
    /// The answers to offers, with their operations.
    #[cfg(test)]
    pub(crate) replies: Vec<crate::offers::Reply>,
    instance: Instance<F>,
    config: F::Config,
    stored: Snapshot,
    /// Counts leaders and offers.
    sequence: u64,
}

impl<F: Framework> Harness<F> {
    /// Starts with an empty store, at 2026-01-01T00:00:00Z.
    pub fn new(config: F::Config) -> Harness<F> {
        Harness::load(Settings::default(), config, Snapshot::default()).expect("an empty store loads")
    }

    /// Starts with stored state, such as a fixture.
    pub fn load(settings: Settings, config: F::Config, stored: Snapshot) -> Result<Harness<F>, LoadError> {
        Harness::load_at(settings, config, stored, START, 0)
    }

    fn load_at(
        settings: Settings,
        config: F::Config,
        stored: Snapshot,
        now: Duration,
        sequence: u64,
    ) -> Result<Harness<F>, LoadError> {
        let mut harness = Harness {
            launched: Vec::new(),
            killed: Vec::new(),
            sent: Vec::new(),
            shut_down: Vec::new(),
            declined: Vec::new(),
            fetches: BTreeMap::new(),
            interrupted: Vec::new(),
            reconciled: Vec::new(),
            operations: Vec::new(),
            #[cfg(test)]
            replies: Vec::new(),
            instance: Instance::load(simulated::<F>(settings), &config, &stored, now, sequence << 16)?,
            config,
            stored,
            sequence,
        };
        harness.subscribe();
        Ok(harness)
    }

    /// Replaces the leader with one that loads the committed state.
    pub fn fail_over(&mut self) {
        self.sequence += 1;
        self.fetches.clear();
        let step = &self.instance.step;
        let loaded = Instance::load(step.settings.clone(), &self.config, &self.stored, step.now, self.sequence << 16);
        self.instance = loaded.expect("the framework loads what it has stored");
        self.subscribe();
    }

    /// Replaces the leader with another build of the framework, whose type is `G`. The tasks keep running.
    ///
    /// # Errors
    /// That build cannot load the committed state.
    pub fn upgrade<G: Framework>(&self, config: G::Config) -> Result<Harness<G>, LoadError> {
        let step = &self.instance.step;
        Harness::load_at(step.settings.clone(), config, self.stored.clone(), step.now, self.sequence + 1)
    }

    /// The framework's state.
    pub fn framework(&self) -> &F {
        &self.instance.framework
    }

    /// The library's state: tasks, demands and the time.
    pub fn step(&self) -> &Step {
        &self.instance.step
    }

    /// The committed state.
    pub fn stored(&self) -> &Snapshot {
        &self.stored
    }

    /// Runs a function as if it were a callback.
    pub fn apply<T>(&mut self, callback: impl FnOnce(&mut F, &mut Step) -> T) -> T {
        let result = self.instance.apply(callback);
        self.commit();
        result
    }

    /// Sends JSON as a caller without restrictions. Returns the status, and the body as JSON or else as a JSON string.
    pub fn call(&mut self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let request = Request { method: method.into(), ..Request::post(path, &body) };
        let Response { status, body, .. } = self.request(&request, &Approver::default());
        (status, serde_json::from_slice(&body).unwrap_or_else(|_| String::from_utf8_lossy(&body).into()))
    }

    /// Sends the requests for 0, 1, … until one is refused, to test a limit. Returns its number and the body of the refusal.
    ///
    /// The caller is the user `member`, who belongs to the role with that name and may run tasks as `www`.
    #[doc(hidden)]
    pub fn post_until_refused(&mut self, member: &str, mut request: impl FnMut(usize) -> Request) -> (usize, String) {
        let approver = Approver::of_member(member);
        let responses = (0..).map(|number| (number, self.request(&request(number), &approver)));
        let (number, refusal) = { responses }.find(|(_, response)| !response.is_success()).expect("the numbers never end");
        (number, String::from_utf8_lossy(&refusal.body).into_owned())
    }

    /// Uses up so many bytes of the stored state, to test a limit.
    #[doc(hidden)]
    pub fn fill(&mut self, bytes: usize) {
        self.apply(|_, step| step.write_record(Write::put("filler", vec![0; bytes])));
    }

    /// Sends any request as any caller.
    pub fn request(&mut self, request: &Request, approver: &Approver) -> Response {
        let answer = self.instance.on_request(request, approver, &format!("leader:{}", F::DESCRIPTOR.port), None);
        self.commit();
        match answer {
            crate::http::Answer::Now(response) => response,
            crate::http::Answer::Later(_) => Response::error(501, "this request needs I/O; test it with a cluster"),
        }
    }

    /// Offers resources such as `cpus:2;mem:1024` in the default role. `host` is also the agent's id. Returns the new tasks.
    pub fn offer(&mut self, host: &str, resources: &str) -> Vec<TaskInfo> {
        self.sequence += 1;
        let id = OfferId::new(format!("offer-{}", self.sequence)).expect("the id is valid");
        let agent = AgentId::new(host).expect("a host name is a valid id");
        let offer = Offer::of(id, framework_id(), agent, resources.parse().expect("valid resources"));
        let role = self.instance.step.settings.role.clone();
        self.offers(vec![Offer { hostname: host.into(), address: Some(format!("{host}:5051")), role, ..offer }])
    }

    /// Makes any offers. Returns the new tasks.
    pub fn offers(&mut self, offers: Vec<Offer>) -> Vec<TaskInfo> {
        let before = self.launched.len();
        self.instance.on_offers(offers);
        self.commit();
        self.launched[before..].to_vec()
    }

    /// Delivers the master's list of agents to the replicas that already run [on every
    /// agent](crate::replicas::Target::is_on_every_agent). Each host is also its agent's id.
    pub fn list_agents(&mut self, hosts: &[&str]) {
        let agent = |host: &&str| capacity::Agent {
            id: AgentId::new(host).expect("a host name is a valid id"),
            hostname: (*host).to_owned(),
            address: ([127, 0, 0, 1], 5051).into(),
            attributes: Default::default(),
            domain: None,
            is_connected: true,
            is_active: true,
            skips_gpu_filter: false,
            unavailability: None,
            total: "cpus:1".parse().expect("valid resources"),
            unused: Default::default(),
        };
        self.instance.on_agents(Ok(hosts.iter().map(agent).collect()));
        self.commit();
    }

    /// Reports a task's state.
    pub fn update(&mut self, task: &TaskId, state: TaskState) {
        self.status(&TaskStatus::new(task.clone(), state, Source::Executor));
    }

    /// Delivers any status update.
    pub fn status(&mut self, status: &TaskStatus) {
        self.instance.on_update(status);
        self.commit();
    }

    /// Delivers a message from an executor.
    pub fn message(&mut self, agent: &AgentId, executor: &ExecutorId, data: &[u8]) {
        self.instance.on_message(agent, executor, data);
        self.commit();
    }

    /// Passes a typed message to the callback that [serves](crate::Handle::serve) it, from a caller without restrictions.
    pub fn send<M: Wire>(&mut self, callback: fn(&mut F, &Origin, M, &mut Step), message: M) {
        let origin = Origin { pid: None, executor: None, approver: Approver::default() };
        self.apply(|framework, step| callback(framework, &origin, message, step));
    }

    /// The input of a typed task that was launched.
    pub fn input_of<T: TypedTask>(&self, task: &TaskInfo) -> T::Input {
        launch_of(task).input.decode().expect("the task has this type")
    }

    /// The checkpoint with which a typed task was launched.
    pub fn checkpoint_of<C: Wire>(&self, task: &TaskInfo) -> Option<C> {
        launch_of(task).checkpoint.map(|checkpoint| checkpoint.decode().expect("the checkpoint has this type"))
    }

    /// The messages that were [sent](Step::tell_task) to a typed task.
    pub fn messages_to<T: TypedTask>(&self, task: &TaskId) -> Vec<T::Message> {
        let notes = self.sent.iter().filter_map(|(_, data)| Note::decode(data).ok());
        let messages = notes.filter(|(receiver, _)| receiver == task);
        messages.map(|(_, message)| message.decode().expect("the task has this type")).collect()
    }

    /// Delivers the progress of an active typed task.
    pub fn report<T: TypedTask>(&mut self, task: &TaskId, progress: &T::Progress) {
        let active = self.instance.step.task(task).expect("the task is active").clone();
        let attempt = active.attempt.expect("the task is typed");
        self.message(&active.agent, &attempt.executor, &note(task, progress));
    }

    /// Delivers a checkpoint of a typed task.
    pub fn save_checkpoint<C: Wire>(&mut self, task: &TaskId, checkpoint: &C) {
        let running = TaskStatus::new(task.clone(), TaskState::Running, Source::Executor);
        self.status(&TaskStatus { data: Some(note(task, checkpoint)), ..running });
    }

    /// Delivers the result of a typed task. For a failure, use [`update`](Self::update).
    pub fn finish<T: TypedTask>(&mut self, task: &TaskId, output: &T::Output) {
        let finished = TaskStatus::new(task.clone(), TaskState::Finished, Source::Executor);
        self.status(&results::attach(finished, output).expect("the result can be returned"));
    }

    /// Delivers the result of one of the framework's [HTTP requests](Step::fetch).
    pub fn fetched(&mut self, key: &str, result: Result<Fetched, String>) {
        self.fetches.remove(key).expect("the request was sent");
        self.instance.on_fetched(key, result);
        self.commit();
    }

    /// Moves the clock forward in one jump, and runs the timers that are due.
    pub fn advance(&mut self, time: Duration) {
        self.instance.advance_to(self.instance.step.now + time);
        self.commit();
    }

    fn subscribe(&mut self) {
        self.instance.on_subscribed(framework_id());
        self.commit();
    }

    fn commit(&mut self) {
        for reply in self.instance.prepare_commit(self.sequence) {
            #[cfg(test)]
            self.replies.push(reply.clone());
            self.operations.extend(reply.operations.iter().cloned());
            if reply.tasks.is_empty() && reply.operations.is_empty() {
                self.declined.extend(reply.offers);
            }
            self.launched.extend(reply.tasks);
            for operation in reply.operations {
                if let Operation::LaunchGroup { tasks, .. } = operation {
                    self.launched.extend(tasks);
                }
            }
        }
        let batches = self.instance.step.writes.take().unwrap_or_else(|cause| panic!("the step has failed: {cause}"));
        if batches.len() > 1 {
            self.interrupted.clear();
        }
        for (number, batch) in batches.into_iter().enumerate() {
            if number > 0 {
                self.interrupted.push(self.stored.clone());
            }
            for write in batch {
                match write.value {
                    Some(value) => self.stored.0.insert(write.key, value),
                    None => self.stored.0.remove(&write.key),
                };
            }
        }
        self.fetches.extend(from_fn(|| self.instance.step.fetches.start()));
        for effect in take(&mut self.instance.step.effects) {
            match effect {
                Effect::Kill(task) | Effect::KillWithin(task, _) => self.killed.push(task),
                Effect::Reconcile(task, _) => self.reconciled.push(task),
                Effect::Send(_, executor, data) => self.sent.push((executor, data)),
                Effect::ShutDown(_, executor) => self.shut_down.push(executor),
                Effect::Run(function) => function(),
            }
        }
        // There is no master, so the list of volumes is empty and takes no time.
        let inventory = &mut self.instance.step.claims.lost.inventory;
        if inventory.next_start().is_some_and(|time| inventory.start(time)) {
            self.instance.on_listing(Ok(Listing::default()));
            self.commit();
        }
    }
}

fn launch_of(task: &TaskInfo) -> Launch {
    Launch::from_data(task.data.as_deref()).expect("the task is typed")
}

fn note(task: &TaskId, value: &impl Wire) -> Blob {
    Note::encode(task, Encoded::new(value, MAX_NOTE_BYTES).expect("the value can be sent"))
}

fn framework_id() -> FrameworkId {
    FrameworkId::new("framework").expect("the id is valid")
}
