//! The four `Future` classes of `AbstractState`.

use std::time::Duration;

use jni::{Env, JValue, objects::JObject};
use parking_lot::{Condvar, Mutex};

use super::worker::Outcome;
use crate::{
    handles::Handles,
    java::{self, Error, Result, native},
};

const FIELD: &str = "future";

pub(super) static FUTURES: Handles<Future> = Handles::new();

#[derive(Default)]
pub(super) struct Future {
    progress: Mutex<Progress>,
    done: Condvar,
}

#[derive(Clone, Default)]
enum Progress {
    #[default]
    Waiting,
    Running,
    Cancelled,
    Done(std::result::Result<Outcome, String>),
}

impl Progress {
    fn is_pending(&self) -> bool {
        matches!(self, Progress::Waiting | Progress::Running)
    }
}

impl Future {
    /// Returns false if the operation was cancelled.
    pub(super) fn begin(&self) -> bool {
        self.leave_queue(Progress::Running)
    }

    pub(super) fn complete(&self, result: std::result::Result<Outcome, String>) {
        *self.progress.lock() = Progress::Done(result);
        self.done.notify_all();
    }

    fn leave_queue(&self, next: Progress) -> bool {
        let mut progress = self.progress.lock();
        let was_waiting = matches!(*progress, Progress::Waiting);
        if was_waiting {
            *progress = next;
            self.done.notify_all();
        }
        was_waiting
    }

    fn wait(&self, timeout: Duration) -> Result<Outcome> {
        let mut progress = self.progress.lock();
        self.done.wait_while_for(&mut progress, |progress| progress.is_pending(), timeout);
        let (class, message) = match progress.clone() {
            Progress::Done(Ok(outcome)) => return Ok(outcome),
            Progress::Done(Err(why)) => ("java/util/concurrent/ExecutionException", why),
            Progress::Cancelled => ("java/util/concurrent/CancellationException", "the operation was cancelled".to_owned()),
            Progress::Waiting | Progress::Running => {
                ("java/util/concurrent/TimeoutException", format!("the masters have not replied within {timeout:?}"))
            }
        };
        Err(Error::Throw(class, message))
    }
}

fn get<'a>(env: &mut Env<'a>, this: &JObject<'_>, timeout: Duration) -> Result<JObject<'a>> {
    match FUTURES.get(env, this, FIELD)?.wait(timeout)? {
        Outcome::Variable(Some(variable)) => super::write_variable(env, variable),
        Outcome::Variable(None) => Ok(JObject::null()),
        Outcome::Expunged(is_gone) => java::call_factory(env, "java/lang/Boolean", "valueOf", "Z", JValue::Bool(is_gone)),
        Outcome::Names(names) => {
            let list = java::write_all(env, &names, |env, name| Ok(env.new_string(name)?.into()))?;
            Ok(java::call(env, &list, "iterator", "()Ljava/util/Iterator;", &[])?.l()?)
        }
    }
}

macro_rules! future_class {
    ($class:literal) => {
        // Only an operation that has not begun can be cancelled, because a write that was sent may be committed.
        native!($class "_cancel", |env, this, _may_interrupt: bool| -> bool {
            Ok(FUTURES.get(env, &this, FIELD)?.leave_queue(Progress::Cancelled))
        });
        native!($class "_isCancelled", |env, this| -> bool {
            Ok(matches!(*FUTURES.get(env, &this, FIELD)?.progress.lock(), Progress::Cancelled))
        });
        native!($class "_isDone", |env, this| -> bool { Ok(!FUTURES.get(env, &this, FIELD)?.progress.lock().is_pending()) });
        native!($class "_get__", |env, this| -> JObject<'a> { get(env, &this, Duration::MAX) });
        native!($class "_get__JLjava_util_concurrent_TimeUnit_2", |env, this, amount: i64, unit: JObject<'a>| -> JObject<'a> {
            let timeout = java::read_duration(env, amount, &unit)?;
            get(env, &this, timeout)
        });
        native!($class "_finalize", |env, this| -> () { FUTURES.remove(env, &this, FIELD).map(drop) });
    };
}

future_class!("state_AbstractState_00024FetchFuture");
future_class!("state_AbstractState_00024StoreFuture");
future_class!("state_AbstractState_00024ExpungeFuture");
future_class!("state_AbstractState_00024NamesFuture");
