//! The writes and effects of a framework's callbacks.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    time::Duration,
};

use libprocess::{
    collections::{Collect, LookupMap},
    time::mins,
};
use mesos_driver::{
    access::{Approver, Capacity},
    state::Write,
};
use mesos_protocol::{
    ids::{AgentId, ExecutorId, FrameworkId, TaskId},
    messages::state::MAX_NAMESPACE_BYTES,
    roles::Role,
    values::Blob,
};
use serde::Serialize;

use crate::{
    Descriptor, Settings,
    agents::AgentList,
    fetch::{Fetch, Fetches},
    http::ApiError,
    maintenance::Maintenance,
    offers::{Demand, Queue, Spread, recent::RecentOffers},
    table::{self, Batches, Budget, Snapshot, batches},
    tasks::{self, Task, Tasks},
    timers::Timers,
    typed::Requests,
    volumes::Claims,
    workloads::owners::EndedTasks,
};

/// What the store charges for a key, besides its name and value.
const KEY_OVERHEAD: usize = 64;
/// Users' data may fill the namespace up to here. The rest is for tasks and results.
const MAX_ADMITTED_BYTES: usize = MAX_NAMESPACE_BYTES - (8 << 20);
/// The end of the namespace, which is left for the library's own records.
const RESERVED_BYTES: usize = 1 << 20;
/// An estimate, with what a framework stores about a task.
const TASK_RECORD_BYTES: usize = 2048;
/// Replicas leave an agent this long before its maintenance window.
const MAINTENANCE_LEAD: Duration = mins(5);

/// Records what a callback wants to store and to do.
///
/// # Flow
/// 1. A callback changes the framework's memory, and calls methods of the step.
/// 2. The host commits the writes. Callbacks for messages that were already queued share that commit.
/// 3. The host runs the effects: launches, kills, messages, responses and acknowledgements of status updates.
///
/// # Guarantees
/// - No effect runs before the writes of its callback, and of all earlier ones, are committed.
/// - A callback's writes are one transaction, which is committed whole or not at all. The step fails if a transaction has more
///   than 1,024 keys or 1 MiB, so call [`end_transaction`](Step::end_transaction) between independent changes. The library's
///   records of tasks, replicas and volumes do not count.
/// - If a step or a commit fails, the leader exits without running the effects, and the next one loads what was committed.
///
/// # Assumptions
/// A leader can die between steps 2 and 3. The library then repeats kills, and reports the launches as
/// [never started](crate::tasks::Outcome::NeverStarted). Messages and [`after_commit`](Step::after_commit) run at most once.
pub struct Step {
    pub(crate) now: Duration,
    pub(crate) settings: Settings,
    pub(crate) framework_id: Option<FrameworkId>,
    pub(crate) tasks: Tasks,
    pub(crate) ended: EndedTasks,
    /// False if the framework has task records of its own.
    pub(crate) stores_tasks: bool,
    pub(crate) requests: Requests,
    pub(crate) queue: Queue,
    /// For each group of replicas that waits for a place.
    pub(crate) spreads: LookupMap<String, Spread>,
    /// The groups of replicas that keep their unreachable tasks.
    pub(crate) keeping_groups: BTreeSet<String>,
    pub(crate) recent_offers: RecentOffers,
    pub(crate) claims: Claims,
    pub(crate) maintenance: Maintenance,
    pub(crate) agents: AgentList,
    pub(crate) timers: Timers,
    pub(crate) fetches: Fetches,
    pub(crate) writes: Batches,
    pub(crate) effects: Vec<Effect>,
    /// What each key counts towards the namespace's limit.
    sizes: BTreeMap<String, usize>,
    pub(crate) stored_bytes: usize,
    /// Random for each leader.
    id_prefix: u64,
    ids: u64,
}

pub(crate) enum Effect {
    Kill(TaskId),
    KillWithin(TaskId, Duration),
    Reconcile(TaskId, AgentId),
    Send(AgentId, ExecutorId, Blob),
    ShutDown(AgentId, ExecutorId),
    Run(Box<dyn FnOnce() + Send>),
}

impl Step {
    pub(crate) fn new(descriptor: &Descriptor, settings: Settings, stored: &Snapshot, now: Duration, random: u64) -> Step {
        let sizes = stored.0.iter().map(|(key, value)| (key.clone(), stored_size(key, value))).collect_map();
        Step {
            now,
            queue: Queue::new(settings.role.clone()),
            settings,
            framework_id: None,
            tasks: Tasks::default(),
            ended: EndedTasks::default(),
            stores_tasks: true,
            requests: Requests::default(),
            spreads: LookupMap::new(),
            keeping_groups: BTreeSet::new(),
            recent_offers: RecentOffers::default(),
            claims: Claims::new(descriptor.name),
            maintenance: Maintenance::new(MAINTENANCE_LEAD),
            agents: AgentList::default(),
            timers: Timers::default(),
            fetches: Fetches::default(),
            writes: Batches::default(),
            effects: Vec::new(),
            stored_bytes: sizes.values().sum(),
            sizes,
            id_prefix: random >> 16,
            ids: 0,
        }
    }

    /// The time since the Unix epoch.
    pub fn now(&self) -> Duration {
        self.now
    }

    /// The flags that every framework has. [`Settings::user`] has its default filled in.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The framework's id in Mesos, once this leader has subscribed.
    pub fn framework_id(&self) -> Option<&FrameworkId> {
        self.framework_id.as_ref()
    }

    /// A short id of digits, letters and `-`, which no leader generates again.
    pub fn new_id(&mut self) -> String {
        self.ids += 1;
        format!("{:012x}-{}", self.id_prefix, self.ids)
    }

    /// Stores a value as JSON.
    ///
    /// # Errors
    /// JSON cannot keep the value, as with NaN or `Some(None)` (400), or [`put_bytes`](Self::put_bytes) refuses it. Nothing changes
    /// then.
    pub fn put(&mut self, key: impl Into<String>, value: &impl Serialize, budget: Budget) -> Result<(), ApiError> {
        self.admit(table::encode(key.into(), value)?, budget)
    }

    /// Stores bytes.
    ///
    /// # Errors
    /// The key is longer than 1,024 bytes (400), or the value (413) or the stored state (507) would exceed the budget. Nothing
    /// changes then.
    pub fn put_bytes(&mut self, key: impl Into<String>, value: &[u8], budget: Budget) -> Result<(), ApiError> {
        self.admit(Write::put(key, value), budget)
    }

    /// Makes a write, if it is within the budget.
    pub(crate) fn admit(&mut self, write: Write, budget: Budget) -> Result<(), ApiError> {
        let key = &write.key;
        let value = write.value.as_deref().unwrap_or_default();
        budget.check_size(key, value)?;
        let growth = stored_size(key, value).saturating_sub(self.sizes.get(key).copied().unwrap_or(0));
        if budget == Budget::NewWork {
            self.check_capacity(growth)?;
        } else if growth > 0 && self.stored_bytes + growth > MAX_NAMESPACE_BYTES - RESERVED_BYTES {
            return Err(ApiError::new(507, format!("{key} cannot grow, because the stored state is full; remove old work")));
        }
        self.write(write);
        Ok(())
    }

    /// Checks that the stored state can grow by `bytes` of users' data and stay within 56 MiB. Each key counts 64 bytes extra.
    pub fn check_capacity(&self, bytes: usize) -> Result<(), ApiError> {
        if bytes > 0 && self.stored_bytes.saturating_add(bytes) > MAX_ADMITTED_BYTES {
            let stored = self.stored_bytes;
            let why = format!("{bytes} bytes do not fit: the framework stores {stored} of at most 56 MiB; remove old work");
            return Err(ApiError::new(507, why));
        }
        Ok(())
    }

    /// The size of the stored state, with the writes so far.
    pub fn stored_bytes(&self) -> usize {
        self.stored_bytes
    }

    /// The limit that [`check_capacity`](Self::check_capacity) applies to the [stored state](Self::stored_bytes).
    pub fn max_stored_bytes(&self) -> usize {
        MAX_ADMITTED_BYTES
    }

    /// Checks that `bytes` more for a role leave capacity for the other teams. A team is a top-level role with those below it.
    ///
    /// `items` lists the name and [size](Self::stored_size) of everything that the role's team stores, and is called only if
    /// capacity is scarce. Leave out the names that the caller may not see.
    ///
    /// # Errors
    /// Status 507, with the team's largest items. A caller that may act for all roles is never refused.
    pub fn check_share<N: Display>(
        &self,
        approver: &Approver,
        role: &Role,
        bytes: usize,
        items: impl FnOnce() -> Vec<(Option<N>, usize)>,
    ) -> Result<(), ApiError> {
        if approver.serves_all_roles() {
            return Ok(());
        }
        let capacity =
            Capacity { unit: "bytes of state", limit: MAX_ADMITTED_BYTES, used: self.stored_bytes, requested: bytes };
        let checked = capacity.check_share(format_args!("role {}", role.top_level()), items);
        checked.map_err(|why| ApiError::new(507, why))
    }

    /// What a key, and those below `KEY/`, count towards the capacity.
    pub fn stored_size(&self, key: &str) -> usize {
        // `0` follows `/`.
        let below = self.sizes.range(format!("{key}/")..format!("{key}0")).map(|(_, size)| size);
        below.chain(self.sizes.get(key)).sum()
    }

    /// Deletes a key, if it exists.
    pub fn delete(&mut self, key: impl Into<String>) {
        self.write(Write::delete(key));
    }

    /// Lets the writes so far be committed without the callback's later ones. Call it between independent changes.
    pub fn end_transaction(&mut self) {
        self.writes.end_transaction();
    }

    /// Adds a write to the transaction, without any check.
    pub(crate) fn write(&mut self, write: Write) {
        self.count_size(&write);
        self.writes.push(write);
    }

    /// Writes one of the library's records, of which one call may change thousands. So that this cannot fail the step, they
    /// get commits of their own if the transaction has no capacity for them.
    pub(crate) fn write_record(&mut self, write: Write) {
        self.count_size(&write);
        self.writes.push_record(write);
    }

    pub(crate) fn put_record(&mut self, key: String, value: &impl Serialize) {
        self.write_record(batches::put(key, value));
    }

    pub(crate) fn remove_record(&mut self, key: String) {
        self.write_record(Write::delete(key));
    }

    fn count_size(&mut self, write: &Write) {
        let replaced = match &write.value {
            Some(value) => {
                let size = stored_size(&write.key, value);
                self.stored_bytes += size;
                self.sizes.insert(write.key.clone(), size)
            }
            None => self.sizes.remove(&write.key),
        };
        self.stored_bytes -= replaced.unwrap_or(0);
    }

    /// Queues launches for an owner, in place of those that it has queued. Each match calls
    /// [`on_placed`](crate::Framework::on_placed).
    pub fn want(&mut self, owner: &str, demand: Demand) {
        self.queue.insert(owner, demand, self.now);
    }

    /// Removes an owner's queued launches.
    pub fn withdraw(&mut self, owner: &str) {
        self.queue.withdraw(owner);
    }

    /// The number of tasks that an owner has queued.
    pub fn wanted(&self, owner: &str) -> u32 {
        self.queue.count(owner)
    }

    /// Why the last offers did not fit an owner's demand, if any have arrived.
    pub fn why_waiting(&self, owner: &str) -> Option<&str> {
        self.requests.obstacle(owner).or_else(|| self.queue.reason(owner))
    }

    /// An active task.
    pub fn task(&self, id: &TaskId) -> Option<&Task> {
        self.tasks.get(id)
    }

    /// An owner's active tasks.
    pub fn tasks_of<'a>(&'a self, owner: &str) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.tasks.of_owner(owner)
    }

    /// The active tasks on an agent.
    pub fn tasks_on<'a>(&'a self, agent: &AgentId) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.tasks.on_agent(agent)
    }

    /// Kills a task. It stays active until [`on_task`](crate::Framework::on_task) reports its end.
    pub fn kill(&mut self, id: &TaskId) {
        if let Some(task) = self.tasks.get(id).filter(|task| !task.is_killing) {
            self.record(Task { is_killing: true, ..task.clone() });
        }
        if !self.tasks.get(id).is_some_and(|task| task.is_kill_held) {
            self.effects.push(Effect::Kill(id.clone()));
        }
    }

    /// Like [`kill`](Self::kill), with this grace period. If the library has to repeat the kill, it uses the task's own.
    pub fn kill_within(&mut self, id: &TaskId, grace: Duration) {
        if let Some(task) = self.tasks.get(id) {
            self.record(Task { is_killing: true, ..task.clone() });
            self.effects.push(Effect::KillWithin(id.clone(), grace));
        }
    }

    /// Makes [`kill`](Self::kill) only mark a task, so that the framework can first take it out of a load balancer.
    pub fn hold_kill(&mut self, id: &TaskId) {
        if let Some(task) = self.tasks.get(id).filter(|task| !task.is_kill_held) {
            self.record(Task { is_kill_held: true, ..task.clone() });
        }
    }

    /// [Holds](Self::hold_kill) a kill that was requested since the last commit.
    pub fn hold_new_kill(&mut self, id: &TaskId) {
        self.effects.retain(|effect| !matches!(effect, Effect::Kill(killed) if killed == id));
        self.hold_kill(id);
    }

    /// Ends a [hold](Self::hold_kill), and kills the task if it is marked.
    pub fn release_kill(&mut self, id: &TaskId) {
        let Some(task) = self.tasks.get(id).filter(|task| task.is_kill_held).cloned() else { return };
        if task.is_killing {
            self.effects.push(Effect::Kill(id.clone()));
        }
        self.record(Task { is_kill_held: false, ..task });
    }

    /// Sends an HTTP request after the commit, unless one with this key is in progress, and passes the result to
    /// [`on_fetched`](crate::Framework::on_fetched). A new leader does not repeat it.
    pub fn fetch(&mut self, key: impl Into<String>, fetch: Fetch) {
        self.fetches.add(key.into(), fetch);
    }

    /// Whether a [request](Self::fetch) with this key is in progress.
    pub fn is_fetching(&self, key: &str) -> bool {
        self.fetches.contains(key)
    }

    /// Removes an owner's queued launches, and kills its tasks. A [typed task](crate::typed) then ends with
    /// [`Cancelled`](crate::typed::TaskError::Cancelled), unless its result was on the way.
    pub fn cancel(&mut self, owner: &str) {
        self.withdraw(owner);
        self.cancel_request(owner);
        self.ended.forget(owner);
        let ids: Vec<_> = self.tasks_of(owner).map(|task| task.id.clone()).collect();
        for id in &ids {
            self.kill(id);
        }
    }

    /// Asks the master for a task's state, which arrives as a status update.
    pub fn reconcile(&mut self, id: &TaskId) {
        if let Some(task) = self.task(id) {
            self.effects.push(Effect::Reconcile(id.clone(), task.agent.clone()));
        }
    }

    /// Sends a message to an executor. Delivery is best-effort.
    pub fn send(&mut self, agent: &AgentId, executor: &ExecutorId, data: impl Into<Blob>) {
        self.effects.push(Effect::Send(agent.clone(), executor.clone(), data.into()));
    }

    /// Asks an executor to end its tasks and exit.
    pub fn shut_down_executor(&mut self, agent: &AgentId, executor: &ExecutorId) {
        self.effects.push(Effect::ShutDown(agent.clone(), executor.clone()));
    }

    /// Runs a function after the commit, for example to tell one of the framework's actors. It must not block.
    pub fn after_commit(&mut self, effect: impl FnOnce() + Send + 'static) {
        self.effects.push(Effect::Run(Box::new(effect)));
    }

    /// Calls [`on_timer`](crate::Framework::on_timer) at a time since the Unix epoch. It replaces the timer with this key.
    pub fn wake_at(&mut self, key: impl Into<String>, time: Duration) {
        self.timers.set(key.into(), time);
    }

    /// Removes a timer, if it exists.
    pub fn cancel_timer(&mut self, key: &str) {
        self.timers.cancel(key);
    }

    /// Whether the namespace has the capacity for the records of this many more tasks.
    pub(crate) fn can_record(&self, tasks: u32) -> bool {
        !self.stores_tasks || self.stored_bytes + tasks as usize * TASK_RECORD_BYTES <= MAX_NAMESPACE_BYTES - (2 << 20)
    }

    pub(crate) fn record(&mut self, task: Task) {
        if self.stores_tasks {
            self.put_record(format!("{}{}", tasks::KEY_PREFIX, task.id), &task);
        }
        self.tasks.insert(task);
    }

    /// Deletes the stored record of a task that has been removed from `tasks`.
    pub(crate) fn delete_record(&mut self, id: &TaskId) {
        if self.stores_tasks {
            self.delete(format!("{}{id}", tasks::KEY_PREFIX));
        }
    }
}

fn stored_size(key: &str, value: &[u8]) -> usize {
    key.len() + value.len() + KEY_OVERHEAD
}
