//! Interns remote senders, so that an envelope identifies its sender in eight bytes.
//!
//! Local actors use their incarnation counter, and remote senders use the upper half of the range. An entry lasts as long
//! as its connection.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use libprocess_wire::Pid;
use parking_lot::Mutex;

use crate::node::NodeCore;

/// The first id of a remote sender.
pub(super) const ELSEWHERE: u64 = 1 << 63;

/// Capacity of the name lookup cache.
const SEARCHED_MAX: usize = 4096;

/// A node's known remote senders.
#[derive(Default)]
pub(crate) struct RemoteSenders {
    next: AtomicU64,
    names: Mutex<BTreeMap<u64, String>>,
    /// Cached results of full scans for local senders. A trace looks up the same ones repeatedly.
    searched: Mutex<BTreeMap<u64, Option<String>>>,
}

/// A remote sender's id. Dropping this removes its entry.
pub(crate) struct Origin {
    number: u64,
    core: Weak<NodeCore>,
}

impl Origin {
    pub(crate) fn number(&self) -> u64 {
        self.number
    }
}

impl Drop for Origin {
    fn drop(&mut self) {
        if let Some(core) = self.core.upgrade() {
            core.remote_senders.names.lock().remove(&self.number);
        }
    }
}

impl RemoteSenders {
    /// Registers a remote sender: an actor, or code outside actors on that node.
    pub(crate) fn enter(&self, core: &NodeCore, pid: Option<&Pid>, node: SocketAddr) -> Origin {
        let number = ELSEWHERE | self.next.fetch_add(1, Ordering::Relaxed);
        let name = match pid {
            Some(pid) => pid.address().with_incarnation(None).to_string(),
            None => format!("(outside of actors)@{node}"),
        };
        self.names.lock().insert(number, name);
        Origin { number, core: core.me.clone() }
    }
}

impl NodeCore {
    /// A sender's name: `name` if local, `name@ip:port` if remote.
    pub(crate) fn sender_name(&self, from: u64) -> String {
        self.sender_among(from, |from| self.name_of_incarnation(from))
    }

    fn name_of_incarnation(&self, counter: u64) -> Option<String> {
        if let Some(known) = self.remote_senders.searched.lock().get(&counter) {
            return known.clone();
        }
        let name = self.registry.by_counter(counter).map(|slot| slot.head().name.to_string());
        let mut searched = self.remote_senders.searched.lock();
        if searched.len() >= SEARCHED_MAX {
            searched.clear();
        }
        searched.insert(counter, name.clone());
        name
    }

    /// Like `sender_name`, for bulk lookups where a scan for each is too slow. `here` resolves local actors.
    pub(crate) fn sender_among(&self, from: u64, here: impl FnOnce(u64) -> Option<String>) -> String {
        match from {
            0 => "(outside of actors)".to_owned(),
            ELSEWHERE.. => {
                let known = self.remote_senders.names.lock().get(&from).cloned();
                known.unwrap_or_else(|| "(another node)".to_owned())
            }
            from => here(from).unwrap_or_else(|| format!("#{from}")),
        }
    }
}
