//! A background future on a worker. It is in the run queue at most once, however often it is woken.

use std::{
    future::Future,
    mem,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Wake, Waker},
};

use super::{Runnable, Worker};
use crate::{lock::Lock, runtime::sync::run_state::RunState};

type JobFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A background future of `pipe`, `request` or the runtime.
pub(crate) struct Job {
    worker: Weak<Worker>,
    run_state: RunState,
    work: Lock<Work>,
}

enum Work {
    Waits(JobFuture),
    Runs,
    /// Finished or cancelled.
    Over,
}

impl Job {
    /// Starts `future` on `worker`. Dropping the handle does not stop it; [`Job::cancel`] does.
    pub(crate) fn start(worker: &Arc<Worker>, future: impl Future<Output = ()> + Send + 'static) -> Arc<Job> {
        let work = Lock::new(Work::Waits(Box::pin(future)));
        let job = Arc::new(Job { worker: Arc::downgrade(worker), run_state: RunState::idle(), work });
        job.clone().wake();
        job
    }

    /// Drops the future, or has it dropped when its current turn ends; it does not run again.
    pub(crate) fn cancel(&self) {
        // Dropped outside of the lock: its destructor may wake this very job.
        let work = mem::replace(&mut *self.work.lock(), Work::Over);
        drop(work);
    }

    pub(crate) fn is_done(&self) -> bool {
        matches!(*self.work.lock(), Work::Over)
    }

    /// Stores the future again, unless the job was cancelled meanwhile.
    fn put_back(&self, future: JobFuture) {
        let mut work = self.work.lock();
        if matches!(*work, Work::Runs) {
            *work = Work::Waits(future);
            return;
        }
        drop(work);
        drop(future);
    }
}

impl Wake for Job {
    fn wake(self: Arc<Self>) {
        if !self.run_state.schedule() {
            return;
        }
        match self.worker.upgrade() {
            Some(worker) => worker.enqueue(self),
            None => self.cancel(),
        }
    }
}

impl Runnable for Job {
    fn run(self: Arc<Self>) {
        self.run_state.begin();
        let mut work = self.work.lock();
        let mut future = match mem::replace(&mut *work, Work::Runs) {
            Work::Waits(future) => future,
            Work::Runs | Work::Over => {
                *work = Work::Over;
                return;
            }
        };
        drop(work);
        let waker = Waker::from(self.clone());
        let mut cx = Context::from_waker(&waker);
        match catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(&mut cx).is_pending())) {
            Ok(true) => self.put_back(future),
            Ok(false) => self.cancel(),
            Err(payload) => {
                self.cancel();
                let text = crate::runtime::actor::lifecycle::panic_text(&*payload);
                tracing::error!(%text, "a background task panicked");
                if let Some(trace) = self.worker.upgrade().as_ref().and_then(|worker| worker.trace.as_ref()) {
                    trace.panicked(format!("a background task panicked: {text}"));
                }
            }
        }
        if self.run_state.finish()
            && let Some(worker) = self.worker.upgrade()
        {
            worker.enqueue(self);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        future::poll_fn,
        sync::atomic::{AtomicU32, Ordering},
        task::Poll,
    };

    use super::*;
    use crate::runtime::engine::ClockSource;

    fn worker() -> Arc<Worker> {
        Worker::new(0, Arc::new(ClockSource::simulated()))
    }

    /// Runs only the entries that are ready at the time of the call.
    fn pass(worker: &Worker) {
        let mut batch = Vec::new();
        worker.take_ready(&mut batch);
        batch.into_iter().for_each(|entry| worker.run(entry));
    }

    #[test]
    fn one_that_wakes_itself_has_one_turn_in_each_pass() {
        let (worker, turns) = (worker(), Arc::new(AtomicU32::new(0)));
        let counted = turns.clone();
        let job = Job::start(
            &worker,
            poll_fn(move |cx| {
                cx.waker().wake_by_ref();
                cx.waker().wake_by_ref();
                if counted.fetch_add(1, Ordering::Relaxed) < 9 { Poll::Pending } else { Poll::Ready(()) }
            }),
        );
        for turn in 1..=10 {
            assert!(!job.is_done());
            pass(&worker);
            assert_eq!(turns.load(Ordering::Relaxed), turn);
        }
        assert!(job.is_done());
        pass(&worker);
        assert_eq!((turns.load(Ordering::Relaxed), worker.ready_len()), (10, 0));
    }

    #[test]
    fn one_that_is_called_off_while_it_runs_has_no_other_turn() {
        let (worker, turns) = (worker(), Arc::new(AtomicU32::new(0)));
        let (counted, me) = (turns.clone(), Arc::new(Lock::new(None::<Arc<Job>>)));
        let own = me.clone();
        let job = Job::start(
            &worker,
            poll_fn(move |cx| {
                counted.fetch_add(1, Ordering::Relaxed);
                cx.waker().wake_by_ref();
                own.lock().take().inspect(|job| job.cancel());
                Poll::Pending
            }),
        );
        *me.lock() = Some(job.clone());
        pass(&worker);
        assert!(job.is_done());
        pass(&worker);
        assert_eq!((turns.load(Ordering::Relaxed), worker.ready_len()), (1, 0));
    }
}
