//! A driver's status, as `start`, `abort`, `stop` and `join` change and report it.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use futures_util::future::{BoxFuture, FutureExt, Shared};
use jni::{Env, JValue, objects::JObject};
use libprocess::{Reply, os::blocking, time::secs};
use mesos_node::until;
use parking_lot::{Condvar, Mutex};

use crate::java::{self, Result};

/// `stop` and `join` wait this long for the last messages to be sent, because the program may exit as soon as they return.
const SHUTDOWN_TIMEOUT: Duration = secs(10);
/// `join` waits this long for the callback `error`. In Spark, that can need a lock which is held until `join` has returned.
const REPORT_TIMEOUT: Duration = secs(10);

/// The numbers are those of `Protos.Status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    NotStarted = 1,
    Running = 2,
    Aborted = 3,
    Stopped = 4,
}

impl Status {
    pub(crate) fn to_java<'a>(self, env: &mut Env<'a>) -> Result<JObject<'a>> {
        java::call_factory(env, "org/apache/mesos/Protos$Status", "valueOf", "I", JValue::Int(self as i32))
    }
}

pub(crate) struct Lifecycle {
    state: Mutex<State>,
    changed: Condvar,
    stopped: Shared<BoxFuture<'static, ()>>,
}

struct State {
    status: Status,
    has_thread: bool,
    /// The callback `error` has not returned.
    is_reporting: bool,
    stop: Option<Reply<()>>,
}

impl Lifecycle {
    pub(crate) fn new() -> Arc<Lifecycle> {
        let (stop, stopped) = Reply::pair();
        let state = State { status: Status::NotStarted, has_thread: false, is_reporting: false, stop: Some(stop) };
        Arc::new(Lifecycle {
            state: Mutex::new(state),
            changed: Condvar::new(),
            stopped: stopped.map(drop).boxed().shared(),
        })
    }

    pub(crate) fn status(&self) -> Status {
        self.state.lock().status
    }

    pub(crate) fn is_running(&self) -> bool {
        self.status() == Status::Running
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state.lock());
        self.changed.notify_all();
        result
    }

    /// Runs the driver on a thread of its own, unless it was started before.
    pub(crate) fn start(self: &Arc<Self>, driver: impl Future<Output = ()> + Send + 'static) -> Status {
        let mut state = self.state.lock();
        if state.status != Status::NotStarted {
            return state.status;
        }
        let lifecycle = self.clone();
        let started = std::thread::Builder::new().name("libmesos".into()).spawn(move || {
            if catch_unwind(AssertUnwindSafe(|| blocking::wait(driver))).is_err() {
                lifecycle.abort();
            }
            mesos_driver::logging::flush();
            lifecycle.change(|state| state.has_thread = false);
        });
        if let Err(error) = &started {
            tracing::error!(%error, "cannot start the driver's thread");
        }
        state.has_thread = started.is_ok();
        state.status = if started.is_ok() { Status::Running } else { Status::Aborted };
        state.status
    }

    pub(crate) fn abort(&self) -> Status {
        self.change(|state| {
            if state.status == Status::Running {
                state.status = Status::Aborted;
            }
            state.status
        })
    }

    /// Aborts a running driver, and then reports why.
    pub(crate) async fn abort_with(&self, report: impl Future) {
        let was_running = self.change(|state| {
            state.is_reporting = state.status == Status::Running;
            state.is_reporting
        });
        if was_running {
            self.abort();
            self.until_stopped(report).await;
            self.change(|state| state.is_reporting = false);
        }
    }

    /// Tells the driver's thread to end. As in Mesos, the result for an aborted driver is `Aborted`.
    pub(crate) fn request_stop(&self) -> Status {
        self.change(|state| {
            let before = state.status;
            if before != Status::NotStarted {
                state.status = Status::Stopped;
                if let Some(stop) = state.stop.take() {
                    stop.send(());
                }
            }
            if before == Status::Running { Status::Stopped } else { before }
        })
    }

    /// Also waits for the driver's thread. That thread never waits for a callback, so a callback may call this.
    pub(crate) fn stop(&self) -> Status {
        let status = self.request_stop();
        self.changed.wait_while_for(&mut self.state.lock(), |state| state.has_thread, SHUTDOWN_TIMEOUT);
        status
    }

    pub(crate) fn join(&self) -> Status {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.status == Status::Running);
        self.changed.wait_while_for(&mut state, |state| state.is_reporting, REPORT_TIMEOUT);
        if state.status == Status::Stopped {
            self.changed.wait_while_for(&mut state, |state| state.has_thread, SHUTDOWN_TIMEOUT);
        }
        state.status
    }

    pub(crate) async fn stopped(&self) {
        self.stopped.clone().await;
    }

    /// Runs `work` until the driver is stopped.
    pub(crate) async fn until_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        until(self.stopped(), work).await
    }
}
