//! An incoming channel: its receiver, port and authenticated sender.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize},
    },
};

use libprocess_wire::{AskError, Incarnation, Name, layout::LayoutError};
use parking_lot::Mutex;

use super::{super::credit::Account, delivery::Item, layouts::PeerLayout};
use crate::{
    node::{NodeCore, cancellations::asking_for_itself, remote_senders::Origin},
    runtime::{
        actor::port::{Encoded, Entry, Sender},
        role::Role,
    },
};

/// One receiver's backlog and credit account.
pub(super) struct Receiver {
    pub(super) name: Name,
    pub(super) queue: Mutex<VecDeque<Item>>,
    /// The backlog's length. New messages must queue behind it.
    pub(super) backlog: AtomicUsize,
    /// Number of messages queued behind ones that are being decoded.
    pub(super) behind: AtomicUsize,
    pub(super) account: Mutex<Account>,
    /// A job is tracking the receiver's progress.
    pub(super) watched: AtomicBool,
}

/// A channel of the peer.
pub(super) struct Channel {
    pub(super) receiver: Arc<Receiver>,
    pub(super) incarnation: Option<Incarnation>,
    pub(super) protocol: String,
    pub(super) version: u16,
    pub(super) layout: Option<Arc<PeerLayout>>,
    pub(super) sender: Sender,
    /// The sender is an executor or a restricted enrolled node.
    pub(super) asks_for_itself: bool,
    /// The sender's id in the node's table of remote senders.
    pub(super) origin: Origin,
    /// The cached port, with the port table's change counter at the lookup.
    pub(super) port: Mutex<(u64, Result<Entry, AskError>)>,
}

impl Channel {
    /// Runs `f` with the port, looked up again if any port changed meanwhile.
    pub(super) fn with_port<R>(&self, core: &NodeCore, f: impl FnOnce(Result<&Entry, AskError>) -> R) -> R {
        let mut port = self.port.lock();
        let changes = core.ports.changes();
        if port.0 != changes {
            *port = (changes, self.find_port(core));
        }
        f(port.1.as_ref().map_err(|error| *error))
    }

    fn find_port(&self, core: &NodeCore) -> Result<Entry, AskError> {
        let port = find_port(core, &self.receiver.name, &self.protocol, self.sender.role)?;
        self.check_type(&port).map_err(|_| AskError::NotUnderstood)?;
        Ok(port)
    }

    fn check_type(&self, port: &Entry) -> Result<(), LayoutError> {
        match &self.layout {
            Some(layout) => layout.check(port.wire),
            None => port.wire.check_sent(self.version, None),
        }
    }

    /// Why a message of this channel was not understood, for its dead letter.
    pub(super) fn explain_not_understood(&self, core: &NodeCore) -> String {
        let cause = AskError::NotUnderstood;
        let Some(port) = core.ports.by_protocol(&self.receiver.name, &self.protocol) else { return cause.to_string() };
        match self.check_type(&port) {
            Err(error) => format!("{cause}: {error}"),
            Ok(()) => format!(
                "{cause}: it has version {}, and version {} here cannot decode it; if its variant is new, upgrade this node",
                self.version,
                port.wire.version(),
            ),
        }
    }

    #[inline]
    pub(super) fn encoded<'a>(&self, bytes: &'a [u8]) -> Encoded<'a> {
        Encoded { version: self.version, bytes }
    }

    /// The sender's id and authenticated identity.
    pub(super) fn from(&self) -> (u64, &Sender) {
        (self.origin.number(), &self.sender)
    }

    /// Whether both channels have the same sender, receiver and protocol, so that their messages must stay in order.
    pub(super) fn goes_on_from(&self, closed: &Channel) -> bool {
        let way = |it: &Channel| (it.incarnation, it.version, Arc::as_ptr(&it.receiver));
        way(self) == way(closed) && self.protocol == closed.protocol && self.sender.pid == closed.sender.pid
    }

    /// Runs `read`, which decodes a message of this channel. Executors and enrolled nodes may not make requests on behalf of
    /// others.
    #[inline]
    pub(super) fn reads<R>(&self, read: impl FnOnce() -> R) -> R {
        match self.sender.address {
            Some(node) if self.asks_for_itself => asking_for_itself(node, read),
            _ => read(),
        }
    }
}

/// The port of an actor for a protocol, if the role may use it. The caller checks the version.
pub(crate) fn find_port(core: &NodeCore, name: &str, protocol: &str, role: Role) -> Result<Entry, AskError> {
    let Some(port) = core.ports.by_protocol(name, protocol) else {
        let there = core.registry.get(name).is_some();
        return Err(if there { AskError::NotUnderstood } else { AskError::NoSuchActor });
    };
    let is_open_to_all = port.roles.is_none() && core.trusts_tasks();
    if !is_open_to_all && !port.admits(role) {
        return Err(AskError::Refused);
    }
    Ok(port)
}
