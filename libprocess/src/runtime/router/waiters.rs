//! Senders blocked on a router. Members wake them when they have capacity, and one shared timer rechecks for new members.

use std::{
    sync::Arc,
    task::{Wake, Waker},
    time::Duration,
};

use parking_lot::Mutex;

use crate::runtime::engine::{Fire, Worker};

/// Interval at which blocked senders recheck for new members.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// The blocked senders. The timer is armed while there are any.
#[derive(Default)]
pub(super) struct Waiting(Mutex<Vec<Waker>>);

impl Waiting {
    pub(super) fn enter(self: &Arc<Self>, task: &Waker, worker: &Worker) {
        let mut tasks = self.0.lock();
        if tasks.is_empty() {
            worker.arm(worker.now() + LOOK_AGAIN, Fire::Wake(self.clone().into()));
        }
        if !tasks.last().is_some_and(|last| last.will_wake(task)) {
            tasks.push(task.clone());
        }
    }
}

impl Wake for Waiting {
    fn wake(self: Arc<Self>) {
        let tasks = std::mem::take(&mut *self.0.lock());
        tasks.into_iter().for_each(Waker::wake);
    }
}
