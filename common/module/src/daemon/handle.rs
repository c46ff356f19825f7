//! Requests to a module, across its restarts.

use std::{fmt::Debug, pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, select};
use libprocess::prelude::*;
use mesos_protocol::units::display_duration;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

use super::{flags::ModuleSpec, host::Message};

/// A request that crashes the module must not do so until its timeout. The last attempt runs alone, so that it cannot fail
/// because of another request.
const MAX_ATTEMPTS: u32 = 3;

/// Further requests wait in the daemon, in order. These fit in a mailbox of the default size.
const MAX_IN_FLIGHT: u32 = 256;

/// Gives the host time to notice that the program has exited, or a full mailbox time to drain.
const RETRY_DELAY: Duration = millis(100);

/// What a module's host and its callers share.
pub(super) struct Shared<M> {
    pub(super) spec: ModuleSpec,
    state: Mutex<State<M>>,
    in_flight: Semaphore,
    /// The transport takes longer to notice that.
    program_ended: Notify,
}

struct State<M> {
    /// The module's actor, while its program runs.
    pid: Option<Pid<M>>,
    /// The time of its last reply, or else of its start.
    last_active: Duration,
}

impl<M: 'static> Shared<M> {
    pub(super) fn new(spec: ModuleSpec) -> Shared<M> {
        let state = Mutex::new(State { pid: None, last_active: Duration::ZERO });
        Shared { spec, state, in_flight: Semaphore::new(MAX_IN_FLIGHT as usize), program_ended: Notify::new() }
    }

    pub(super) fn pid(&self) -> Option<Pid<M>> {
        self.state.lock().pid.clone()
    }

    pub(super) fn set_pid(&self, pid: Option<Pid<M>>, now: Duration) {
        let has_ended = pid.is_none();
        *self.state.lock() = State { pid, last_active: now };
        if has_ended {
            self.program_ended.notify_waiters();
        }
    }

    /// Whether the module runs, but has not replied to anything for half its timeout.
    pub(super) fn is_silent(&self, now: Duration) -> bool {
        let state = self.state.lock();
        state.pid.is_some() && now >= state.last_active + self.spec.timeout / 2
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
        let error = match self.ask_repeatedly(deadline, request).await {
            Ok(reply) => {
                self.shared.state.lock().last_active = self.node.clock().now();
                return Ok(reply);
            }
            Err(error) => error,
        };
        let is_timeout = error == AskError::TimedOut;
        let timeout = display_duration(self.spec().timeout);
        let why = if is_timeout { format!("it did not reply within {timeout}") } else { error.to_string() };
        // A full mailbox holds other failures.
        let _ = self.host.tell(Message::Failed { why: why.clone(), is_timeout });
        Err(why)
    }

    /// Makes the module need attention for a minute, unless it does so for another reason.
    pub fn report(&self, why: String) {
        // The caller repeats it while the problem lasts.
        let _ = self.host.tell(Message::Problem(why));
    }

    fn time_until(&self, deadline: Duration) -> Duration {
        deadline.saturating_sub(self.node.clock().now())
    }

    async fn ask_repeatedly<T: Send + 'static>(
        &self,
        deadline: Duration,
        request: impl Fn(Reply<T>) -> M,
    ) -> Result<T, AskError> {
        let mut permits = self.acquire(1, deadline).await?;
        let mut failures = 0;
        loop {
            let error = match self.ask_once(deadline, &request).await {
                outcome @ (Ok(_) | Err(AskError::TimedOut)) => return outcome,
                Err(error) => error,
            };
            // Also after the last attempt, so that the next request does not go to the program that has exited.
            Box::pin(self.node.sleep(RETRY_DELAY)).await;
            // The module has not seen the request, so this is no failed attempt.
            if matches!(error, AskError::Full | AskError::NoSuchActor) && !self.time_until(deadline).is_zero() {
                continue;
            }
            failures += 1;
            if failures == MAX_ATTEMPTS {
                return Err(error);
            }
            if failures == MAX_ATTEMPTS - 1 {
                drop(permits);
                permits = self.acquire(MAX_IN_FLIGHT, deadline).await?;
            }
        }
    }

    async fn acquire(&self, count: u32, deadline: Duration) -> Result<SemaphorePermit<'_>, AskError> {
        if let Ok(permits) = self.shared.in_flight.try_acquire_many(count) {
            return Ok(permits);
        }
        // Boxed, as are the other rare waits, because the future of each request is copied several times.
        let permits = Box::pin(self.shared.in_flight.acquire_many(count));
        match select(permits, Box::pin(self.node.sleep(self.time_until(deadline)))).await {
            Either::Left((Ok(permits), _)) => Ok(permits),
            _ => Err(AskError::TimedOut),
        }
    }

    async fn ask_once<T: Send + 'static>(
        &self,
        deadline: Duration,
        request: impl FnOnce(Reply<T>) -> M,
    ) -> Result<T, AskError> {
        let pid = match self.shared.pid() {
            Some(pid) => pid,
            None => Box::pin(self.host.ask(Message::Locate, self.time_until(deadline))).await?,
        };
        let ended = pin!(self.shared.program_ended.notified());
        match select(pin!(pid.ask(request, self.time_until(deadline))), ended).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => Err(AskError::ConnectionLost),
        }
    }
}
