//! The table of open ports, by actor and protocol.

use std::{
    any::TypeId,
    sync::atomic::{AtomicU64, Ordering},
};

use dashmap::DashMap;
use libprocess_wire::Name;

use crate::runtime::{actor::port::Entry, role::Role};

/// The ports of a node's actors, by name of the actor.
#[derive(Default)]
pub(crate) struct Ports {
    by_name: DashMap<Name, Vec<Entry>>,
    /// Incremented on every change, to invalidate cached lookups.
    changes: AtomicU64,
}

impl Ports {
    /// A counter that changes whenever a port is opened or closed.
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Whether any port of the actor admits remote senders with this role.
    pub(crate) fn admit(&self, name: &str, role: Role) -> bool {
        self.by_name.get(name).is_some_and(|ports| ports.iter().any(|port| port.admits(role)))
    }

    pub(crate) fn open(&self, name: &Name, entry: Entry) {
        let mut ports = self.by_name.entry(name.clone()).or_default();
        ports.retain(|known| known.wire.name() != entry.wire.name());
        ports.push(entry);
        drop(ports);
        self.changes.fetch_add(1, Ordering::Release);
    }

    pub(crate) fn by_protocol(&self, name: &str, protocol: &str) -> Option<Entry> {
        self.by_name.get(name)?.iter().find(|entry| entry.wire.name() == protocol).cloned()
    }

    pub(crate) fn by_message(&self, name: &str, message: TypeId) -> Option<Entry> {
        self.by_name.get(name)?.iter().find(|entry| entry.message == message).cloned()
    }

    pub(crate) fn close(&self, name: &str) {
        if self.by_name.remove(name).is_some() {
            self.changes.fetch_add(1, Ordering::Release);
        }
    }

    pub(crate) fn protocols(&self, name: &str) -> Vec<&'static str> {
        self.by_name.get(name).map(|ports| ports.iter().map(|port| port.wire.name()).collect()).unwrap_or_default()
    }
}
