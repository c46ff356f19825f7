//! [`Driver`]: a framework's handle to its driver.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use libprocess::{Actor, Context, Exit, Name, Node, Pid, SpawnError, time::secs};
use mesos_protocol::{
    constraints::OfferConstraints,
    executor::ExecutorInfo,
    framework::FrameworkInfo,
    ids::{AgentId, ExecutorId, TaskId},
    offer::{Filters, InverseOffer, Offer, ResourceRequest},
    operation::{AskedOperation, Operation, Tracked},
    roles::Role,
    task::{KillPolicy, TaskDraft},
    values::Blob,
};

use crate::{
    binding::Subscription,
    cluster::{self, Identity, Membership},
    desk::{Call, Desk},
    event::Event,
    scheduler::{Args, Message, Scheduler},
};

/// A framework's handle to the cluster. Calls return immediately, and their results arrive as [`Event`]s.
#[derive(Clone)]
pub struct Driver {
    pub(crate) desk: Arc<Desk>,
    tasks: Arc<TaskIds>,
}

/// Generates task ids that are unique across incarnations of the framework.
struct TaskIds {
    prefix: String,
    next: AtomicU64,
}

impl Driver {
    /// Subscribes the calling actor as a framework, in the cluster given to [`crate::join`]. It then receives [`Event`]s.
    ///
    /// The driver is linked to the actor: if the master rejects the framework, both exit with the reason. Exiting with
    /// [`Exit::Normal`] tears the framework down. After any other exit it can resubscribe within its failover timeout.
    ///
    /// # Errors
    /// The node has not joined a cluster, or is shutting down.
    pub async fn subscribe<A>(info: FrameworkInfo, ctx: &mut Context<A>) -> Result<Driver, Exit>
    where
        A: Actor,
        A::Message: From<Event>,
    {
        Driver::open(ctx, |membership| (Subscription::of(membership.flags.complete(info)), membership.known.clone())).await
    }

    /// Like [`subscribe`](Driver::subscribe), for a framework that keeps its own id and takes no flags.
    #[doc(hidden)]
    pub async fn subscribe_as<A>(subscription: Subscription, ctx: &mut Context<A>) -> Result<Driver, Exit>
    where
        A: Actor,
        A::Message: From<Event>,
    {
        Driver::open(ctx, |_| (subscription, None)).await
    }

    async fn open<A>(
        ctx: &mut Context<A>,
        describe: impl FnOnce(&Membership) -> (Subscription, Option<Identity>),
    ) -> Result<Driver, Exit>
    where
        A: Actor,
        A::Message: From<Event>,
    {
        let node = ctx.node();
        let cluster = node.find::<cluster::Message>(cluster::NAME).ok_or_else(|| {
            Exit::failed("this node has not joined a cluster; call mesos_driver::join before the framework starts")
        })?;
        let framework = ctx.name().clone();
        let membership = cluster.ask(|reply| cluster::Message::Join { framework, reply }, secs(5)).await?;
        let (subscription, known) = describe(&membership);
        let prefix = format!("{}.{:08x}", id_part(&subscription.info.name), ctx.random().bits() as u32);
        let desk = Arc::new(Desk::default());
        let args = Args {
            framework: ctx.me().pin(),
            name: ctx.name().clone(),
            incarnation: ctx.incarnation(),
            subscription,
            known,
            detector: membership.detector.clone(),
            cluster,
            desk: desk.clone(),
            planted: membership.flags.planted,
        };
        let driver = start::<A>(&node, args).await?;
        ctx.link(&driver);
        Ok(Driver { desk, tasks: Arc::new(TaskIds { prefix, next: AtomicU64::new(1) }) })
    }

    /// Launches tasks and returns their ids. The rest of the offer is declined for 5 s.
    ///
    /// A launch that cannot reach the master is reported as TASK_DROPPED, or as TASK_LOST if the framework is not
    /// partition-aware.
    pub fn launch(&self, offer: Offer, tasks: impl IntoIterator<Item = TaskDraft>) -> Vec<TaskId> {
        self.launch_filtered(offer, tasks, Filters::default())
    }

    /// Like [`launch`](Driver::launch), with filters for the rest of the offer.
    pub fn launch_filtered(
        &self,
        offer: Offer,
        tasks: impl IntoIterator<Item = TaskDraft>,
        filters: Filters,
    ) -> Vec<TaskId> {
        let tasks: Vec<_> = tasks.into_iter().map(|task| task.on(offer.agent_id.clone(), self.new_task_id())).collect();
        let ids = tasks.iter().map(|task| task.task_id.clone()).collect();
        self.accept([offer], [Operation::launch(tasks)], filters);
        ids
    }

    /// Launches tasks as a group, all or none, and returns their ids. The rest of the offer is declined for 5 s.
    ///
    /// `executor` needs a `kind`, at least 0.01 cpus and 32 MB. Its resources come out of the offer unless it already runs.
    pub fn launch_group(
        &self,
        offer: Offer,
        executor: ExecutorInfo,
        tasks: impl IntoIterator<Item = TaskDraft>,
    ) -> Vec<TaskId> {
        let tasks: Vec<_> = tasks.into_iter().map(|task| task.on(offer.agent_id.clone(), self.new_task_id())).collect();
        let ids = tasks.iter().map(|task| task.task_id.clone()).collect();
        self.accept([offer], [Operation::LaunchGroup { executor: Box::new(executor), tasks }], Filters::default());
        ids
    }

    /// Accepts offers from one agent and applies the operations in order. The filters apply to the unused resources.
    pub fn accept(
        &self,
        offers: impl IntoIterator<Item = Offer>,
        operations: impl IntoIterator<Item = Operation>,
        filters: Filters,
    ) {
        let operations = operations.into_iter().map(|operation| Tracked { id: None, operation });
        self.accept_tracked(offers, operations, filters);
    }

    /// Like [`accept`](Driver::accept). Each operation with an id reports its status as [`Event::Operation`].
    pub fn accept_tracked(
        &self,
        offers: impl IntoIterator<Item = Offer>,
        operations: impl IntoIterator<Item = Tracked>,
        filters: Filters,
    ) {
        let offer_ids = offers.into_iter().map(|offer| offer.id).collect();
        self.desk.call(Call::Accept { offer_ids, operations: operations.into_iter().collect(), filters });
    }

    /// Declines an offer. The filters set how long its resources are withheld from this framework.
    pub fn decline(&self, offer: Offer, filters: Filters) {
        self.desk.call(Call::Decline { offer_id: offer.id, filters });
    }

    /// Agrees to vacate an agent before its maintenance. The filters set when the master may ask again.
    pub fn accept_inverse(&self, offer: InverseOffer, filters: Filters) {
        self.desk.call(Call::AnswerInverse { offer_id: offer.id, accept: true, filters });
    }

    /// Tells operators that the framework cannot vacate an agent in time. The filters set when the master may ask again.
    pub fn decline_inverse(&self, offer: InverseOffer, filters: Filters) {
        self.desk.call(Call::AnswerInverse { offer_id: offer.id, accept: false, filters });
    }

    /// Kills a task with its own kill policy. The driver retries until the task ends.
    pub fn kill(&self, task_id: &TaskId) {
        self.desk.call(Call::Kill { task_id: task_id.clone(), kill_policy: None });
    }

    /// Kills a task with this policy, overriding a kill in progress.
    pub fn kill_with(&self, task_id: &TaskId, kill_policy: KillPolicy) {
        self.desk.call(Call::Kill { task_id: task_id.clone(), kill_policy: Some(kill_policy) });
    }

    /// Requests the current state of tasks; the answers are updates without a uuid. Named tasks are retried until the
    /// master answers. An empty list means all of the framework's tasks that the master knows.
    pub fn reconcile(&self, tasks: impl IntoIterator<Item = (TaskId, Option<AgentId>)>) {
        self.desk.call(Call::Reconcile { tasks: tasks.into_iter().collect() });
    }

    /// Clears filters and resumes offers for these roles, or for all roles if the list is empty.
    pub fn revive(&self, roles: impl IntoIterator<Item = Role>) {
        self.desk.call(Call::Revive { roles: roles.into_iter().collect() });
    }

    /// Stops offers for these roles until they are revived, or for all roles if the list is empty.
    pub fn suppress(&self, roles: impl IntoIterator<Item = Role>) {
        self.desk.call(Call::Suppress { roles: roles.into_iter().collect() });
    }

    /// Replaces the framework's info, suppressed roles and offer constraints. The id, user, principal and `checkpoint`
    /// cannot change: an attempt yields [`Event::Refused`] and has no effect.
    pub fn update_framework(
        &self,
        info: FrameworkInfo,
        suppressed: impl IntoIterator<Item = Role>,
        constraints: OfferConstraints,
    ) {
        let (info, suppressed) = (Box::new(info), suppressed.into_iter().collect());
        self.desk.call(Call::UpdateFramework { info, suppressed, constraints: Box::new(constraints) });
    }

    /// Sends opaque data to an executor. Delivery is best-effort.
    pub fn send_message(&self, agent_id: &AgentId, executor_id: &ExecutorId, data: impl Into<Blob>) {
        let (agent_id, executor_id) = (agent_id.clone(), executor_id.clone());
        self.desk.call(Call::Message { agent_id, executor_id, data: data.into() });
    }

    /// Shuts down an executor and its tasks. [`Event::Failure`] reports its exit.
    pub fn shut_down_executor(&self, agent_id: &AgentId, executor_id: &ExecutorId) {
        self.desk.call(Call::Shutdown { agent_id: agent_id.clone(), executor_id: executor_id.clone() });
    }

    /// Sends a resource request to the allocator. The built-in allocators ignore it.
    pub fn request(&self, requests: impl IntoIterator<Item = ResourceRequest>) {
        self.desk.call(Call::Request { requests: requests.into_iter().collect() });
    }

    /// Requests the current state of operations. The answers arrive as [`Event::Operation`].
    pub fn reconcile_operations(&self, operations: impl IntoIterator<Item = AskedOperation>) {
        self.desk.call(Call::ReconcileOperations { operations: operations.into_iter().collect() });
    }

    /// Removes the framework and kills all its tasks, as exiting with [`Exit::Normal`] does.
    pub fn teardown(&self) {
        self.desk.call(Call::Teardown);
    }

    /// Generates a task id that is unique within the framework.
    pub fn new_task_id(&self) -> TaskId {
        let number = self.tasks.next.fetch_add(1, Ordering::Relaxed);
        let text = format!("{}.{number}", self.tasks.prefix);
        // The prefix is made of characters that ids may hold, and short.
        TaskId::new(&text).unwrap_or_else(|error| unreachable!("{error}"))
    }
}

/// Turns a name into an id prefix of at most 80 ASCII characters. It never starts with `-`, which would look like a flag.
fn id_part(name: &str) -> String {
    let allowed = |c: char| if c.is_ascii_alphanumeric() || matches!(c, '-' | '_') { c } else { '-' };
    let part: String = name.chars().take(80).map(allowed).collect();
    match part.trim_start_matches('-') {
        "" => "task".into(),
        part => part.into(),
    }
}

/// Starts the driver under the first free name: a node may have several frameworks.
async fn start<A>(node: &Node, args: Args<A::Message>) -> Result<Pid<Message>, Exit>
where
    A: Actor,
    A::Message: From<Event>,
{
    for number in 0u32.. {
        let name: Name = if number == 0 { "driver".into() } else { format!("driver-{number}").into() };
        match node.spawn::<Scheduler<A::Message>>(name, args.clone()).await {
            Err(SpawnError::NameTaken(_)) => {}
            started => return Ok(started?),
        }
    }
    Err(Exit::failed("this node has too many drivers"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_gives_valid_task_ids() {
        for (name, part) in
            [("hello", "hello"), ("", "task"), ("a/b c\u{7}.", "a-b-c--"), ("äö", "task"), ("Übung", "bung"), ("--x", "x")]
        {
            assert_eq!(id_part(name), part);
            assert!(TaskId::new(format!("{}.0000ffff.{}", id_part(name), u64::MAX)).is_ok());
        }
        assert_eq!(id_part(&"x".repeat(500)).len(), 80);
    }
}
