//! Asks a daemon's hooks about a launch, one after the other.

use std::sync::Arc;

use libprocess::Exit;
use mesos_protocol::status::{Reason, TaskState};
use tokio::sync::Semaphore;

use super::{flags::ModuleSpec, handle::Handle, host::Modules, launch::Launch};
use crate::hook::{Changes, Request, Task};

/// Further launches are dropped while so many wait for replies.
const MAX_REVIEWS: usize = 50_000;

/// The changes, each with the index of its task.
pub type Verdict = Result<Vec<(usize, Changes)>, Refusal>;

/// The status for all tasks of a launch that does not start.
#[derive(Clone, Debug)]
pub struct Refusal {
    pub state: TaskState,
    pub reason: Reason,
    pub why: String,
}

impl Refusal {
    /// The framework may launch the tasks again.
    pub fn dropped(why: String) -> Refusal {
        Refusal { state: TaskState::Dropped, reason: Reason::ContainerLaunchFailed, why }
    }

    pub fn killed() -> Refusal {
        let why = "Task killed while it waited for hooks".to_owned();
        Refusal { state: TaskState::Killed, reason: Reason::TaskKilledDuringLaunch, why }
    }
}

#[derive(Clone)]
pub struct Hooks {
    modules: Arc<[Handle<Request>]>,
    reviews: Arc<Semaphore>,
}

impl Hooks {
    /// Returns `None` if there are no hooks.
    pub async fn start(modules: &Modules, specs: Vec<ModuleSpec>) -> Result<Option<Hooks>, Exit> {
        let mut handles = Vec::new();
        for spec in specs {
            handles.push(modules.start(spec).await?);
        }
        if handles.is_empty() {
            return Ok(None);
        }
        Ok(Some(Hooks { modules: handles.into(), reviews: Arc::new(Semaphore::new(MAX_REVIEWS)) }))
    }

    pub fn review(&self, launch: &Launch) -> impl Future<Output = Verdict> + Send + use<> {
        let (modules, permit) = (self.modules.clone(), self.reviews.clone().try_acquire_owned());
        let mut tasks = launch.for_hooks();
        let reason = if launch.is_group() { Reason::TaskGroupUnauthorized } else { Reason::TaskUnauthorized };
        Box::pin(async move {
            let Ok(_permit) = permit else {
                return Err(Refusal::dropped(format!("{MAX_REVIEWS} launches are waiting for hooks; retry later")));
            };
            let mut changes = Vec::new();
            for hook in modules.iter() {
                changes.extend(ask(hook, &mut tasks, reason).await?);
            }
            Ok(changes)
        })
    }
}

/// Also applies the changes to `tasks`, for the next hook. `reason` is that of a refusal.
async fn ask(hook: &Handle<Request>, tasks: &mut [Arc<Task>], reason: Reason) -> Verdict {
    let (name, deadline) = (&hook.spec().name, hook.deadline());
    let refusal = |why| Refusal { state: TaskState::Error, reason, why };
    let mut all = Vec::new();
    for (index, task) in tasks.iter_mut().enumerate() {
        let id = &task.info.task_id;
        let changes = match hook.ask(deadline, |reply| Request { task: task.clone(), reply }).await {
            Ok(Ok(changes)) => changes,
            Ok(Err(why)) if reason == Reason::TaskGroupUnauthorized => {
                return Err(refusal(format!("the hook {name} refused the group's task {id}: {why:.1000}")));
            }
            Ok(Err(why)) => return Err(refusal(format!("the hook {name} refused the task: {why:.1000}"))),
            Err(_) if hook.spec().passes_on_timeout => continue,
            Err(why) => {
                return Err(Refusal::dropped(format!(
                    "the hook {name} has failed: {why}; administrators see more in `mesos status`"
                )));
            }
        };
        changes.check().map_err(|why| refusal(format!("the hook {name} made invalid changes: {why}; correct the hook")))?;
        if changes != Changes::new() {
            changes.apply_to(&mut Arc::make_mut(task).info);
            all.push((index, changes));
        }
    }
    Ok(all)
}
