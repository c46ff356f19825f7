//! Finds a full, failing or stalled disk, and stuck actors.
//!
//! Time is counted in ticks, so a process that was paused or starved of CPU does not blame its disk or its actors.

use std::{
    io,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::FutureExt;

use super::{Condition, Kind};
use crate::{
    Node,
    runtime::{advice::Tool, engine::Job, observers::preview::STARTING, os::files::Io},
    time::secs,
};

/// The pause between two calls of [`Monitor::tick`].
pub const TICK: Duration = secs(1);

const PROBE_INTERVAL_TICKS: u32 = 2;
const SLOW_TICKS: u32 = 2;
const STALLED_TICKS: u32 = 5;
/// A stall ends after this many quick probes in a row.
const RECOVERY_PROBES: u32 = 5;
const STUCK_TICKS: u32 = 8;

/// Watches one directory and some actors. It should not share a thread with them. Dropping it clears its conditions.
pub struct Monitor {
    node: Node,
    disk: Option<DiskWatch>,
    actors: Vec<ActorWatch>,
}

impl Monitor {
    /// An actor that does not exist is not stuck.
    pub fn new(node: Node, directory: Option<PathBuf>, actors: &[&str]) -> Monitor {
        node.conditions().register_metrics();
        let disk = directory.map(|directory| DiskWatch {
            source: directory.display().to_string(),
            probe: Some(node.disk().probe(&directory)),
            directory,
            ticks: 0,
            probes_until_recovery: 0,
        });
        let actors = actors
            .iter()
            .map(|name| ActorWatch { name: (*name).to_owned(), handled: 0, ticks: 0, limit: STUCK_TICKS })
            .collect();
        Monitor { node, disk, actors }
    }

    /// Gives the actors this much more time, for which they may have to wait for another node.
    pub fn allow_wait(mut self, wait: Duration) -> Monitor {
        for actor in &mut self.actors {
            actor.limit = STUCK_TICKS.saturating_add(wait.as_secs() as u32);
        }
        self
    }

    /// Ticks on the thread that serves inspections, which no user's actor can block.
    pub fn spawn(mut self) -> MonitorGuard {
        let worker = self.node.core.inspection_worker();
        MonitorGuard(Job::start(&worker, async move {
            loop {
                self.node.sleep(TICK).await;
                self.tick();
            }
        }))
    }

    pub fn tick(&mut self) {
        if let Some(disk) = &mut self.disk {
            disk.tick(&self.node);
        }
        for actor in &mut self.actors {
            actor.tick(&self.node);
        }
    }

    /// For how long the current probe has waited, if that is a stall.
    pub fn current_stall(&self) -> Option<Duration> {
        let disk = self.disk.as_ref()?;
        (disk.probe.is_some() && disk.ticks >= STALLED_TICKS).then(|| TICK * disk.ticks)
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        let conditions = self.node.conditions();
        if let Some(disk) = &self.disk {
            conditions.set(&disk.source, None);
            conditions.set_slow(&disk.source, false);
        }
        for actor in &self.actors {
            conditions.set(&actor.name, None);
        }
    }
}

/// Stops a [spawned](Monitor::spawn) monitor when it is dropped.
pub struct MonitorGuard(Arc<Job>);

impl Drop for MonitorGuard {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

struct DiskWatch {
    directory: PathBuf,
    source: String,
    /// There is at most one, so a hung disk occupies one thread.
    probe: Option<Io<()>>,
    /// Since the last probe began.
    ticks: u32,
    probes_until_recovery: u32,
}

impl DiskWatch {
    fn tick(&mut self, node: &Node) {
        self.ticks += 1;
        if let Some(probe) = &mut self.probe {
            match probe.now_or_never() {
                Some(result) => self.on_finished(result, node),
                None => return self.on_pending(node),
            }
        }
        if self.ticks >= PROBE_INTERVAL_TICKS {
            self.ticks = 0;
            self.probe = Some(node.disk().probe(&self.directory));
        }
    }

    fn on_pending(&mut self, node: &Node) {
        if self.ticks == SLOW_TICKS {
            node.conditions().set_slow(&self.source, true);
        }
        if self.ticks == STALLED_TICKS {
            self.probes_until_recovery = RECOVERY_PROBES;
            let message =
                format!("a write to {} has taken over {STALLED_TICKS} s; check the disk and its load", self.source);
            node.conditions().set(&self.source, Some(Condition::new(Kind::DiskStalled, message)));
        }
    }

    fn on_finished(&mut self, result: io::Result<()>, node: &Node) {
        self.probe = None;
        let was_slow = self.ticks > SLOW_TICKS;
        node.conditions().set_slow(&self.source, was_slow);
        if self.probes_until_recovery > 0 {
            self.probes_until_recovery = if was_slow { RECOVERY_PROBES } else { self.probes_until_recovery - 1 };
        }
        match result {
            Ok(()) if self.probes_until_recovery > 0 => {}
            Ok(()) => node.conditions().set(&self.source, None),
            Err(error) => {
                let (kind, remedy) = match error.kind() {
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                        (Kind::DiskFull, "free some space or inodes")
                    }
                    _ => (Kind::DiskFailing, "see the kernel log, and repair or remount the file system"),
                };
                node.conditions().set(&self.source, Some(Condition::new(kind, format!("{error}; {remedy}"))));
            }
        }
    }
}

struct ActorWatch {
    name: String,
    handled: u64,
    /// For how long it has had work and finished none.
    ticks: u32,
    limit: u32,
}

impl ActorWatch {
    fn tick(&mut self, node: &Node) {
        let mut lacks_progress = false;
        if let Some(slot) = node.core.registry.get(&self.name) {
            let (queued, handled) = slot.progress();
            let current = slot.head().current.load(Ordering::Relaxed);
            // A recovery may take long, and a suspension is what an operator asked for.
            let is_excused = current == STARTING || slot.head().is_suspended();
            lacks_progress = (queued > 0 || current != 0) && handled == self.handled && !is_excused;
            self.handled = handled;
        }
        self.ticks = if lacks_progress { self.ticks + 1 } else { 0 };
        let condition = (self.ticks >= self.limit).then(|| {
            let message = format!(
                "the actor {} has finished no message for over {} s; see {}, or restart the daemon",
                self.name,
                self.limit,
                Tool::Why(&format!("{}@{}", self.name, node.address()))
            );
            Condition::new(Kind::ActorStuck, message)
        });
        node.conditions().set(&self.name, condition);
    }
}
