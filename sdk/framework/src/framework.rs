//! The trait that a framework implements.

use std::time::Duration;

use libprocess::{Context, Exit, http::Response};
use mesos_protocol::{
    ids::{AgentId, ExecutorId},
    offer::Offer,
    status::TaskStatus,
    task::TaskDraft,
};
use serde_json::Value;

use crate::{
    Descriptor, Host, Step,
    fetch::Fetched,
    http::{Answer, ApiError, Call},
    offers::{Placement, TaskGroup},
    plan::Effect,
    replicas::Home,
    table::{LoadError, Snapshot},
    tasks::{Outcome, Task},
    typed::TaskTypes,
    workloads::{Change, WorkloadView, owners},
};

/// A framework's state and policy. The callbacks run one at a time, on the leader only, and must not block.
///
/// An *owner* is any string by which the framework identifies a unit of its work, such as a job. Demands and tasks have one.
pub trait Framework: Sized + Send + 'static {
    /// The framework's own flags, besides [`Settings`](crate::Settings). Use `()` for none.
    type Config: clap::Args + Clone + Send + Sync + 'static;

    /// The framework's name, port and routes.
    const DESCRIPTOR: Descriptor;

    /// Builds the state of a new leader from what earlier leaders committed.
    ///
    /// The library has restored the [tasks](Step::tasks_of). Demands and timers are not stored, so declare them again.
    fn load(config: &Self::Config, stored: &Snapshot, step: &mut Step) -> Result<Self, LoadError>;

    /// Handles a request for one of the [routes](Descriptor::routes). The response is sent after the commit.
    ///
    /// An error undoes nothing, so validate the request before changing the state.
    fn on_request(&mut self, call: &Call<'_>, _step: &mut Step) -> Result<Response, ApiError> {
        Err(call.no_route())
    }

    /// Describes the task for resources that match a [demand](Step::want). The library adds the resources and the id.
    ///
    /// It is called for each member of a gang, in order of rank. `None` leaves the resources unused. A framework that
    /// has only [typed tasks](Self::task_types) needs neither this nor [`on_task`](Self::on_task).
    fn on_placed(&mut self, placement: &Placement, _step: &mut Step) -> Option<TaskDraft> {
        tracing::error!(owner = placement.owner, "no task is launched for this demand; implement Framework::on_placed");
        None
    }

    /// A task has changed its state. After an outcome that [is final](Outcome::is_final), the library has forgotten the task.
    fn on_task(&mut self, _task: &Task, _outcome: Outcome, _status: &TaskStatus, _step: &mut Step) {}

    /// The [typed tasks](crate::typed) that the framework [asks for](Step::spawn_task), with the callbacks for their results.
    fn task_types() -> TaskTypes<Self> {
        TaskTypes::new()
    }

    /// Resources were reserved for a stateful replica. Pass them to [`Replicas::on_reserved`](crate::replicas::Replicas::on_reserved).
    fn on_reserved(&mut self, _owner: &str, _home: Home, _step: &mut Step) {}

    /// The drain or maintenance of a task's agent has been announced, has begun, or is over. Advance its replicas.
    fn on_maintenance(&mut self, _task: &Task, _step: &mut Step) {}

    /// A [timer](Step::wake_at) is due.
    fn on_timer(&mut self, _key: &str, _step: &mut Step) {}

    /// An executor has sent a message. Delivery is best-effort.
    fn on_message(&mut self, _agent: &AgentId, _executor: &ExecutorId, _data: &[u8], _step: &mut Step) {}

    /// The framework has subscribed, for the first time or after a master failover. Messages may have been lost.
    fn on_subscribed(&mut self, _step: &mut Step) {}

    /// Work that comes earlier in the launch queue needs the resources of a [preemptible](crate::offers::Demand::preemptible)
    /// task. End the task when that is convenient. A new leader may ask again.
    fn on_preempt(&mut self, task: &Task, step: &mut Step) {
        step.kill(&task.id);
    }

    /// The time by which a task will have ended, if it has a limit. Backfill relies on it.
    fn ends_by(&self, _task: &Task, _step: &Step) -> Option<Duration> {
        None
    }

    /// Runs before each commit, so that state which changes with many messages can be written once.
    fn before_commit(&mut self, _step: &mut Step) {}

    /// Starts the framework's own actors, after [`load`](Self::load). Reach them with [`Step::after_commit`]. They reach
    /// the framework through a [`Handle`](crate::Handle).
    ///
    /// If one fails, or if this takes more than two minutes, the leader steps down. Put an actor that can simply be restarted
    /// below a supervisor.
    fn start_actors(&mut self, _ctx: &mut Context<Host<Self>>) -> impl Future<Output = Result<(), Exit>> + Send {
        async { Ok(()) }
    }

    /// A small JSON object for `mesos actor`. Its numeric members are also metrics.
    fn inspect(&self) -> Value {
        Value::Null
    }

    /// Checks the flags, and reads the files that they name. Every instance calls it once, before the election.
    fn prepare(_config: &mut Self::Config) -> Result<(), String> {
        Ok(())
    }

    /// Replaces [`on_placed`](Self::on_placed) for the demand of a [task group](crate::offers::Demand::task_group).
    fn on_placed_group(&mut self, _placement: &Placement, _step: &mut Step) -> Option<TaskGroup> {
        None
    }

    /// Replaces [`on_request`](Self::on_request) in a framework whose responses may need I/O. See [`Answer::later`].
    fn answer(&mut self, call: &Call<'_>, step: &mut Step) -> Answer<Self> {
        Answer::Now(self.on_request(call, step).unwrap_or_else(Response::from))
    }

    /// A [request](Step::fetch) has ended. A response with any status is `Ok`; an error says why none arrived.
    fn on_fetched(&mut self, _key: &str, _result: Result<Fetched, String>, _step: &mut Step) {}

    /// An offer has arrived, for a framework that lists agents. Offers come only while a demand waits.
    fn on_offer(&mut self, _offer: &Offer, _step: &mut Step) {}

    /// The master has removed an agent, or has marked it unreachable.
    fn on_agent_lost(&mut self, _agent: &AgentId, _step: &mut Step) {}

    /// Whether to keep a task whose agent is unreachable. Its outcome is then [`Outcome::Pending`]. The question is repeated
    /// after each [`Step::reconcile`], and is not asked for a task that is being killed.
    #[doc(hidden)]
    fn keeps_unreachable(&self, _task: &Task, _step: &Step) -> bool {
        false
    }

    /// Shows all of the framework's tasks, if the masters were restored lately. Those that stay unrecorded are killed.
    #[doc(hidden)]
    fn on_restored(&mut self, _tasks: &[crate::volumes::inventory::ActiveTask], _step: &mut Step) {}

    /// Describes the workloads that the [caller](Call::approver) may see, for the generic commands and the web UI.
    ///
    /// By default, each owner is a workload while it has demands or tasks, and for an hour after its last task has ended.
    fn workloads(&self, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
        owners::describe(call, step)
    }

    /// Serves `mesos stop`, `remove`, `restart`, `scale` and `rollback` for one of the [workloads](Self::workloads) that the
    /// caller may see. Returns how to undo the change, such as "submit it again", or an empty text if there is nothing to undo.
    /// For a change that does not fit, return [`Change::refuse`].
    ///
    /// As for other requests, the caller is an administrator unless the descriptor says that the framework authorises them.
    fn change_workload(
        &mut self,
        _id: &str,
        change: Change,
        _call: &Call<'_>,
        _step: &mut Step,
    ) -> Result<String, ApiError> {
        Err(change.refuse("this framework has only its own API for that; `mesos kill TASK` ends one of its tasks"))
    }

    /// The side effects that a change would have, such as those on other workloads. They join its [plan](crate::plan), so a
    /// command asks for consent before [`change_workload`](Self::change_workload) is called. Return an [`Effect`] for each, or
    /// a `String` that continues "this would", which needs `--yes`.
    fn change_warnings(&self, _id: &str, _change: Change, _call: &Call<'_>, _step: &Step) -> Vec<impl Into<Effect>> {
        Vec::<Effect>::new()
    }

    /// The names of the workloads that a user defined last, and that can still start tasks. `mesos user workloads` lists them.
    fn workloads_of(&self, _user: &str) -> Vec<String> {
        Vec::new()
    }

    /// Stops one of a [user's workloads](Self::workloads_of) for an administrator. It must destroy no data.
    fn stop_workload(&mut self, _name: &str, _step: &mut Step) {}

    /// For a framework whose stored format has its own task records: the active tasks after [`load`](Self::load). The library
    /// then stores none.
    fn stored_tasks(&self) -> Option<Vec<Task>> {
        None
    }
}
