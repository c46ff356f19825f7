//! An incoming channel: its receiver, port and authenticated sender.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize},
    },
};

use libprocess_wire::{AskError, Life, Name};
use parking_lot::Mutex;

use super::{super::credit::Account, delivery::Item};
use crate::{
    actor::port::{Entry, Sender},
    node::{NodeCore, cancellations::asking_for_itself, remote_senders::Origin, role::Role},
};

/// Messages that wait for one receiver.
pub(super) struct Receiver {
    pub(super) name: Name,
    pub(super) queue: Mutex<VecDeque<Item>>,
    /// How many wait: what comes now must go behind them.
    pub(super) backlog: AtomicUsize,
    /// How many wait behind messages that are being decoded.
    pub(super) behind: AtomicUsize,
    pub(super) account: Mutex<Account>,
    /// A job looks for what was handled.
    pub(super) watched: AtomicBool,
}

/// A channel of the peer.
pub(super) struct Channel {
    pub(super) receiver: Arc<Receiver>,
    pub(super) life: Option<Life>,
    pub(super) protocol: String,
    pub(super) version: u16,
    pub(super) sender: Sender,
    /// The sender is an executor or a restricted enrolled node.
    pub(super) asks_for_itself: bool,
    /// Number of the sender in the node's table of senders elsewhere.
    pub(super) origin: Origin,
    /// The port, as of that many changes of ports.
    pub(super) port: Mutex<(u64, Result<Entry, AskError>)>,
}

impl Channel {
    /// Runs `f` with the port, looked up again if any port changed meanwhile.
    pub(super) fn at_door<R>(&self, core: &NodeCore, f: impl FnOnce(Result<&Entry, AskError>) -> R) -> R {
        let mut port = self.port.lock();
        let changes = core.ports.changes();
        if port.0 != changes {
            *port = (changes, find_port(core, &self.receiver.name, (&self.protocol, self.version), self.sender.role));
        }
        f(port.1.as_ref().map_err(|error| *error))
    }

    /// The sender, by its number and as it was proved.
    pub(super) fn from(&self) -> (u64, &Sender) {
        (self.origin.number(), &self.sender)
    }

    /// The same sender, receiver and protocol: what it sends here must not overtake what it sent there.
    pub(super) fn goes_on_from(&self, closed: &Channel) -> bool {
        let way = |it: &Channel| (it.life, it.version, Arc::as_ptr(&it.receiver));
        way(self) == way(closed) && self.protocol == closed.protocol && self.sender.pid == closed.sender.pid
    }

    /// Runs what reads a message of this channel. Executors and enrolled nodes ask in no other's name.
    #[inline]
    pub(super) fn reads<R>(&self, read: impl FnOnce() -> R) -> R {
        match self.sender.address {
            Some(node) if self.asks_for_itself => asking_for_itself(node, read),
            _ => read(),
        }
    }
}

/// The port of an actor for a protocol, if the role may use it.
pub(crate) fn find_port(core: &NodeCore, name: &str, protocol: (&str, u16), role: Role) -> Result<Entry, AskError> {
    let Some(port) = core.ports.by_protocol(name, protocol.0) else {
        let there = core.registry.get(name).is_some();
        return Err(if there { AskError::NotUnderstood } else { AskError::NoSuchActor });
    };
    if !port.admits(role) {
        return Err(AskError::Refused);
    }
    if port.version != protocol.1 { Err(AskError::NotUnderstood) } else { Ok(port) }
}
