//! The faults that a keyed program must survive.

use std::cell::Cell;

use futures_util::future::{join, join_all};
use libprocess::prelude::*;

use super::{INSTANCES, Program, await_readiness, stop};

const CLIENTS: usize = 3;

#[derive(Clone, Copy, Debug)]
enum Fault {
    CrashDuringWrite,
    Wipe,
    Freeze,
    Cut,
    CutClient,
    PowerCut,
    Update,
    Backup,
}

impl<S: AsyncFn(&Node) -> Result<(), Exit>> Program<S> {
    /// Runs `work` again and again in three clients, while each of these happens once, in an order that the seed decides:
    ///
    /// - An instance crashes during a write, loses its disk, freezes, or is cut off.
    /// - The clients are cut off.
    /// - All instances lose power at once.
    /// - The instances are restarted one at a time, as in an update.
    /// - A backup is taken, for [`Program::restore`].
    ///
    /// A call with an idempotency key and a timeout of a minute gets its reply through all of them. When this returns, all
    /// stored messages are handled.
    ///
    /// # Panics
    /// If the program fails to start, to recover, or to handle its stored messages within ten minutes.
    pub async fn with_faults(&self, work: impl AsyncFn()) {
        let random = self.sim.random();
        let clients = self.sim.test_node();
        let is_over = Cell::new(false);
        let client = async |_| {
            while !is_over.get() {
                work().await;
                clients.sleep(random.duration(secs(1))).await;
            }
        };
        let schedule = async {
            use Fault::*;
            let mut faults = vec![CrashDuringWrite, Wipe, Freeze, Cut, CutClient, PowerCut, Update, Backup];
            while !faults.is_empty() {
                clients.sleep(random.duration(secs(1))).await;
                self.inject(faults.swap_remove(random.below(faults.len() as u64) as usize)).await;
            }
            is_over.set(true);
        };
        join(schedule, join_all((0..CLIENTS).map(client))).await;
        self.await_stored_messages().await;
    }

    async fn inject(&self, fault: Fault) {
        let sim = &self.sim;
        let victim = sim.random().below(INSTANCES.into()) as usize;
        let node = self.nodes().swap_remove(victim);
        // Shorter or longer than an election.
        let outage = || sim.test_node().sleep(sim.random().duration(secs(6)));
        tracing::info!(?fault, victim, "injecting a fault");
        match fault {
            Fault::CrashDuringWrite => {
                // A program that writes nothing crashes all the same.
                let step = sim.crash_at_step(&node, 1 + sim.random().below(200));
                futures_util::future::select(Box::pin(step), Box::pin(sim.test_node().sleep(secs(5)))).await;
                sim.crash(&node);
                outage().await;
                self.restart([victim]).await;
            }
            Fault::Wipe => {
                self.wipe(&node).await;
                outage().await;
                self.restart([victim]).await;
            }
            Fault::Freeze => {
                sim.pause(&node);
                outage().await;
                sim.resume(&node);
            }
            Fault::Cut | Fault::CutClient => {
                sim.network().cut(if matches!(fault, Fault::Cut) { &node } else { sim.test_node() });
                outage().await;
                sim.network().heal();
            }
            Fault::PowerCut => {
                for node in self.nodes() {
                    sim.crash(&node);
                }
                self.restart(0..INSTANCES.into()).await;
            }
            Fault::Update => {
                for (instance, node) in self.nodes().iter().enumerate() {
                    stop(node).await;
                    self.restart([instance]).await;
                }
            }
            Fault::Backup => self.back_up(&node).await,
        }
        // An instance that was away takes a moment to notice it.
        sim.test_node().sleep(secs(1)).await;
        await_readiness(sim, &self.nodes()).await;
    }
}
