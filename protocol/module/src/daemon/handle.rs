//! Requests to a module, across its restarts.

use std::{fmt::Debug, pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, select};
use libprocess::prelude::*;
use mesos_protocol::units::display_duration;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{flags::ModuleSpec, host::Message};

/// A request that crashes the module must not do so until its timeout.
const MAX_ATTEMPTS: u32 = 3;

/// Further requests wait in the daemon, in order. These fit in a mailbox of the default size.
const MAX_IN_FLIGHT: usize = 256;

/// Gives the host time to notice that the program has exited, or a full mailbox time to drain.
const RETRY_DELAY: Duration = millis(100);

/// What a module's host and its callers share.
pub(super) struct Shared<M> {
    pub(super) spec: ModuleSpec,
    state: Mutex<State<M>>,
    in_flight: Semaphore,
}

struct State<M> {
    /// The module's actor, while its program runs.
    pid: Option<Pid<M>>,
    /// The time of the first failed request since the last reply.
    failing_since: Option<Duration>,
}

impl<M: 'static> Shared<M> {
    pub(super) fn new(spec: ModuleSpec) -> Shared<M> {
        let state = Mutex::new(State { pid: None, failing_since: None });
        Shared { spec, state, in_flight: Semaphore::new(MAX_IN_FLIGHT) }
    }

    pub(super) fn pid(&self) -> Option<Pid<M>> {
        self.state.lock().pid.clone()
    }

    pub(super) fn set_pid(&self, pid: Option<Pid<M>>) {
        *self.state.lock() = State { pid, failing_since: None };
    }

    /// Returns for how long all requests have failed.
    pub(super) fn note_failure(&self, now: Duration) -> Duration {
        now.saturating_sub(*self.state.lock().failing_since.get_or_insert(now))
    }
}

/// A module that serves `M`.
pub struct Handle<M: 'static> {
    pub(super) node: Node,
    pub(super) host: Pid<Message<M>>,
    pub(super) shared: Arc<Shared<M>>,
}

impl<M> Clone for Handle<M> {
    fn clone(&self) -> Self {
        Handle { node: self.node.clone(), host: self.host.clone(), shared: self.shared.clone() }
    }
}

impl<M: Wire + Debug> Handle<M> {
    pub fn spec(&self) -> &ModuleSpec {
        &self.shared.spec
    }

    /// The deadline for requests that begin now.
    pub fn deadline(&self) -> Duration {
        self.node.clock().now() + self.spec().timeout
    }

    /// Waits for the module to run, and repeats the request if the module fails first. The error says why there is no reply.
    pub async fn ask<T: Send + 'static>(&self, deadline: Duration, request: impl Fn(Reply<T>) -> M) -> Result<T, String> {
        let why = match self.ask_repeatedly(deadline, request).await {
            Ok(reply) => {
                self.shared.state.lock().failing_since = None;
                return Ok(reply);
            }
            Err(AskError::TimedOut) => format!("it did not reply within {}", display_duration(self.spec().timeout)),
            Err(error) => error.to_string(),
        };
        // A full mailbox holds other failures.
        let _ = self.host.tell(Message::Failed(why.clone()));
        Err(why)
    }

    fn time_until(&self, deadline: Duration) -> Duration {
        deadline.saturating_sub(self.node.clock().now())
    }

    async fn ask_repeatedly<T: Send + 'static>(
        &self,
        deadline: Duration,
        request: impl Fn(Reply<T>) -> M,
    ) -> Result<T, AskError> {
        let permit = pin!(self.shared.in_flight.acquire());
        let timeout = pin!(self.node.sleep(self.time_until(deadline)));
        let Either::Left((_permit, _)) = select(permit, timeout).await else { return Err(AskError::TimedOut) };
        let mut failures = 0;
        loop {
            match self.ask_once(deadline, &request).await {
                outcome @ (Ok(_) | Err(AskError::TimedOut)) => return outcome,
                // The module has not seen the request, so this is no failed attempt.
                Err(AskError::Full) if self.time_until(deadline) > RETRY_DELAY => {}
                Err(error) => {
                    failures += 1;
                    if failures == MAX_ATTEMPTS {
                        return Err(error);
                    }
                }
            }
            self.node.sleep(RETRY_DELAY).await;
        }
    }

    async fn ask_once<T: Send + 'static>(
        &self,
        deadline: Duration,
        request: impl FnOnce(Reply<T>) -> M,
    ) -> Result<T, AskError> {
        let pid = match self.shared.pid() {
            Some(pid) => pid,
            None => self.host.ask(Message::Locate, self.time_until(deadline)).await?,
        };
        pid.ask(request, self.time_until(deadline)).await
    }
}
