//! The scheduler: workers with run queues and timers, on threads or in the simulator.
//!
//! ```text
//!   tell ──▶ Slot (mailbox) ──▶ run queue ───▶ host: swaps the list out whole, runs each, then the due timers
//!                                              threads.rs: one host per actix arbiter
//!                                              sim.rs:     one loop for all workers, order drawn from a seed
//!   ask  ──▶ handoff.rs: a callee on the same thread may run within the caller's turn
//! ```
//!
//! Only this module and the I/O modules use actix, real clocks or unseeded randomness.

mod clock;
pub(crate) mod faults;
pub(crate) mod handles;
mod handoff;
mod job;
pub(crate) mod notify;
mod polling;
mod rng;
pub(crate) mod sim;
pub(crate) mod threads;
pub(crate) mod time_slice;
mod timers;
mod trace;
mod worker;

use std::{
    future::Future,
    pin::Pin,
    sync::{Arc, Weak},
};

pub(crate) use clock::ClockSource;
pub(crate) use job::Job;
pub(crate) use rng::Rng;
pub(crate) use timers::Fire;
pub(crate) use trace::Trace;
pub(crate) use worker::{Runnable, Worker};

use crate::node::NodeCore;

/// Where an actor runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Placement {
    /// On the thread of its parent.
    #[default]
    Beside,
    /// On the next of the node's shared threads.
    Spread,
    /// On a thread of its own.
    Pinned,
    /// On a thread where it may block.
    Blocking,
    /// On the thread that serves inspection, which the program's actors cannot block.
    Runtime,
    /// On the I/O thread that receives the node's datagrams. Like `Pinned` if the node has no such thread.
    Network,
}

/// The workers of a node: threads, or the simulator.
pub(crate) trait Engine: Send + Sync + 'static {
    /// The worker for a new actor whose parent lives on `parent`.
    fn worker(&self, placement: Placement, parent: &Arc<Worker>) -> Arc<Worker>;
    /// The worker that timers and futures from outside of actors use.
    fn main_worker(&self) -> &Arc<Worker>;
    /// The worker with that index, if it still exists.
    fn by_index(&self, index: u32) -> Option<Arc<Worker>>;
    /// 64 random bits: from the operating system, or from the seed.
    fn random(&self) -> u64;
    /// Attaches the engine to its node. Called once.
    fn adopt(&self, node: Weak<NodeCore>);
    /// Stops the threads after the node is gone.
    fn shut_down(&self);
    /// Visits each worker whose actors must not block. Returns `None` if the engine has no threads.
    fn scan_workers(&self, _look: &mut dyn FnMut(&Worker)) {}
    /// Runs long work off the threads of actors and sockets.
    fn offload(&self, work: Box<dyn FnOnce() + Send>) {
        Job::start(self.main_worker(), async move { work() });
    }
    /// Like [`Engine::offload`], on threads that only the program's own work uses.
    fn offload_for_program(&self, work: Box<dyn FnOnce() + Send>) {
        self.offload(work);
    }
    /// Like [`Engine::offload`], on the threads of journals and Raft stores.
    fn offload_for_store(&self, work: Box<dyn FnOnce() + Send>) {
        self.offload(work);
    }
    /// Runs a scan of many actors off their threads. Scans run one at a time, even while the disk hangs.
    fn offload_look(&self, work: Box<dyn FnOnce() + Send>) {
        self.offload(work);
    }
    /// Runs a future that must make progress even if actors block their threads.
    fn run_apart(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        Job::start(self.main_worker(), work);
    }
    /// How busy each worker is: index and share of the time since the node started, 0 to 1.
    fn loads(&self) -> Vec<(u32, f64)>;
}
