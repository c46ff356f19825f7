//! A framework's list of task types, in a form that the rest of the library can use without knowing them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use libprocess::{SpawnError, prelude::*};
use mesos_node::values::{Encoded, ValueError};

use super::{Assignment, TaskError, TypedTask, assignment::Link, runner::Runner};
use crate::{Step, offers::Demand};

/// The [typed tasks](super) of a framework `F`, each with its callbacks.
#[must_use]
pub struct TaskTypes<F> {
    pub(super) types: BTreeMap<&'static str, TaskType>,
    results: BTreeMap<&'static str, Decoder<F, Result<Encoded, TaskError>>>,
    progress: BTreeMap<&'static str, Decoder<F, Encoded>>,
}

/// A callback with its decoded argument. It takes the task's name.
pub(super) type Bound<F> = Box<dyn FnOnce(&mut F, &str, &mut Step)>;
type Decoder<F, V> = Box<dyn Fn(V) -> Result<Bound<F>, ValueError> + Send + Sync>;

impl<F> Default for TaskTypes<F> {
    fn default() -> Self {
        TaskTypes { types: BTreeMap::new(), results: BTreeMap::new(), progress: BTreeMap::new() }
    }
}

impl<F: 'static> TaskTypes<F> {
    /// No types.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a type. `on_result` gets the name and the result of each of its tasks. The name is free again by then.
    ///
    /// # Panics
    /// The list has a type with the same [`NAME`](TypedTask::NAME).
    pub fn with<T: TypedTask>(mut self, on_result: fn(&mut F, &str, Result<T::Output, TaskError>, &mut Step)) -> Self {
        let earlier = self.types.insert(T::NAME, TaskType::of::<T>());
        assert!(earlier.is_none(), "two task types have the name {:?}; give each its own NAME", T::NAME);
        let decode = move |result: Result<Encoded, TaskError>| -> Result<Bound<F>, ValueError> {
            let result = match result {
                Ok(output) => Ok(output.decode()?),
                Err(error) => Err(error),
            };
            Ok(Box::new(move |framework, name, step| on_result(framework, name, result, step)))
        };
        self.results.insert(T::NAME, Box::new(decode));
        self
    }

    /// Passes what the tasks of a type [report](Assignment::report) to `on_progress`, with their names.
    ///
    /// # Panics
    /// The type has not been added with [`with`](Self::with).
    pub fn with_progress<T: TypedTask>(mut self, on_progress: fn(&mut F, &str, T::Progress, &mut Step)) -> Self {
        assert!(self.types.contains_key(T::NAME), "add the task type {:?} with `with` first", T::NAME);
        let decode = move |progress: Encoded| -> Result<Bound<F>, ValueError> {
            let progress = progress.decode()?;
            Ok(Box::new(move |framework, name, step| on_progress(framework, name, progress, step)))
        };
        self.progress.insert(T::NAME, Box::new(decode));
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.types.is_empty()
    }

    /// Each request has a listed type, because the library refuses to make or load any other.
    pub(super) fn bind_result(&self, task_type: &str, result: Result<Encoded, TaskError>) -> Result<Bound<F>, ValueError> {
        self.results[task_type](result)
    }

    pub(super) fn bind_progress(&self, task_type: &str, progress: Encoded) -> Option<Result<Bound<F>, ValueError>> {
        self.progress.get(task_type).map(|decode| decode(progress))
    }
}

/// How the scheduler runs one task, according to this build.
pub(super) struct Plan {
    pub(super) demand: Demand,
    pub(super) needs_own_process: bool,
    pub(super) retries: u32,
    pub(super) kill_grace: Duration,
    pub(super) message_version: u16,
}

impl Plan {
    pub(super) fn new<T: TypedTask>(input: &T::Input) -> Plan {
        Plan {
            demand: T::demand(input),
            needs_own_process: T::needs_own_process(input),
            retries: T::RETRIES,
            kill_grace: T::KILL_GRACE,
            message_version: <T::Message as Wire>::VERSION,
        }
    }
}

pub(super) type Starting = futures_util::future::BoxFuture<'static, Result<(), SpawnError>>;

type Spawn = fn(&Encoded, Arc<Link>, &mut Context<Runner>) -> Result<Starting, ValueError>;

/// Why a message has not reached a task.
#[derive(Debug, thiserror::Error)]
pub(super) enum Undelivered {
    #[error(transparent)]
    Unreadable(#[from] ValueError),
    #[error("the task has ended, or its mailbox is full")]
    Refused,
}

/// The functions that are generic in a [`TypedTask`]. The last three run in the executor.
#[derive(Clone, Copy)]
pub(super) struct TaskType {
    pub(super) plan: fn(&Encoded) -> Result<Plan, ValueError>,
    pub(super) spawn: Spawn,
    pub(super) find: fn(&Node, &str) -> Option<Pid>,
    pub(super) tell: fn(&Node, &str, &Encoded) -> Result<(), Undelivered>,
}

impl TaskType {
    fn of<T: TypedTask>() -> TaskType {
        TaskType {
            plan: |input| Ok(Plan::new::<T>(&input.decode()?)),
            spawn: |input, link, ctx| {
                let name = link.id.to_string();
                let starting = ctx.spawn::<T>(name, Assignment::new(input.decode()?, link)).blocking().into_future();
                Ok(Box::pin(async move { starting.await.map(drop) }))
            },
            find: |node, name| Some(node.find::<T::Message>(name)?.erase()),
            tell: |node, name, message| {
                let actor = node.find::<T::Message>(name).ok_or(Undelivered::Refused)?;
                actor.tell(message.decode()?).map_err(|_| Undelivered::Refused)
            },
        }
    }
}
