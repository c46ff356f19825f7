//! Reads the bulk lane: channel changes, messages and exit notices.
//!
//! Invariant: a message is counted on its lane and channel before it is processed, so that a resent copy is dropped.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use libprocess_wire::{Address, AskError, Incarnation, Name, NodeIncarnation, Pid};
use parking_lot::Mutex;

use super::{
    super::{
        assembly::{Assemblies, What},
        credit::{Account, Budget, MESSAGE_COST, cost},
        frame::{Control, Frame},
        peer::Peer,
    },
    Unexpected,
    channel::{Channel, Receiver},
    credit_return::{look_after, look_after_closed},
    deduplication::Deduplicator,
    delivery::deliver,
    layouts::PeerLayouts,
};
use crate::{
    node::NodeCore,
    runtime::{
        actor::{message_context::MessageContext, port::Sender},
        role::Role,
    },
};

/// Maximum number of open channels per peer. A well-behaved peer closes old ones before it gets here.
pub(super) const CHANNELS_MAX: usize = 128 << 10;

/// A channel, and the number of its next message.
pub(super) struct Open {
    pub(super) channel: Arc<Channel>,
    /// The credit that the peer assumed when it opened its first channel to the receiver.
    granted: i64,
    pub(super) next: u64,
    /// The 1-based index into `Reading::touched`, or 0.
    pub(super) touched: u32,
}

impl Open {
    /// Makes this the receiver's credit channel if it has no open one, and grants any missing credit.
    fn name(&self, peer: &Arc<Peer>, number: u32) {
        let lacks = self.channel.receiver.account.lock().open(number, self.granted);
        if let Some((channel, bytes)) = lacks {
            peer.give_credit(channel, bytes);
        }
    }
}

/// A message that waits for an earlier one on its channel to be decoded.
pub(super) struct Behind {
    pub(super) ask: u64,
    pub(super) body: Box<[u8]>,
    pub(super) msg_context: Option<MessageContext>,
}

/// An oversized message being decoded off the I/O thread, and the messages queued behind it.
pub(super) struct Decoding {
    pub(super) channel: Arc<Channel>,
    pub(super) behind: VecDeque<Behind>,
}

/// The number and cost of a channel's messages since the last `settle`.
pub(super) struct Touched {
    pub(super) number: u32,
    pub(super) channel: Arc<Channel>,
    pub(super) count: u64,
    pub(super) bytes: usize,
}

/// The reading side of the bulk lane.
#[derive(Default)]
pub(crate) struct Reading {
    pub(super) link: u64,
    pub(super) role: Option<Role>,
    pub(super) executor: Option<Arc<str>>,
    pub(super) certificate: Option<Arc<crate::runtime::actor::certificate::Certificate>>,
    pub(super) incarnation: NodeIncarnation,
    pub(super) channels: VecDeque<Open>,
    /// Number of the first channel in `channels`.
    pub(super) channels_from: u32,
    layouts: PeerLayouts,
    pub(super) touched: Vec<Touched>,
    pub(super) assemblies: Assemblies,
    /// Usually empty or short. Exit notices wait for these.
    pub(super) decoding: Vec<Decoding>,
    pub(super) counting: Deduplicator,
    /// Messages not yet added to the statistics.
    pub(super) fresh: u64,
    pub(super) receivers: BTreeMap<Name, Weak<Receiver>>,
    /// Exit notices that are held until all messages below their key have arrived.
    pub(super) held: BTreeMap<u64, Vec<Control>>,
    /// Number of notices in `held`.
    pub(super) held_count: usize,
}

impl Reading {
    /// Handles one frame of the bulk lane.
    pub(crate) fn on_frame(&mut self, peer: &Arc<Peer>, core: &Arc<NodeCore>, frame: Frame<'_>) -> Result<(), Unexpected> {
        match frame {
            Frame::Data { channel, ask, body, number } => self.on_message(peer, core, (channel, number), (ask, None), body),
            Frame::WithContext { channel, ask, rest, number } => {
                let (msg_context, taken) = msg_context(rest, core)?;
                self.on_message(peer, core, (channel, number), (ask, Some(msg_context)), &rest[taken..])
            }
            Frame::Part { part, body } => self.on_part(peer, core, part, body),
            Frame::Control(Control::Large { part, channel, number, ask, bytes, msg_context: contextual }) => {
                let msg_context = if contextual.is_empty() { None } else { Some(msg_context(&contextual, core)?.0) };
                self.on_large(peer, core, part, What::Message { channel, number, ask, msg_context, admitted: 0 }, bytes)
            }
            Frame::Control(Control::LargeAnswer { part, question, life: incarnation, bytes }) => {
                self.on_large(peer, core, part, What::Answer { question, incarnation }, bytes)
            }
            Frame::Control(Control::Open {
                channel,
                from,
                from_counter,
                to,
                life: incarnation,
                protocol,
                version,
                credit,
            }) => {
                let sender = (from, from_counter);
                self.on_open(peer, core, (channel, credit), sender, (to, incarnation), (protocol, version))
            }
            Frame::Control(Control::Layout { protocol, version, text }) => {
                self.layouts.declare(peer.address, protocol, version, text.as_deref())
            }
            Frame::Control(Control::Begin { number, channels_from }) => {
                self.close_below(peer, core, channels_from)?;
                self.counting.begin(number)
            }
            Frame::Control(Control::Forget { below }) => self.close_below(peer, core, below),
            _ => Err(Unexpected("control frame on the bulk lane")),
        }
    }

    fn close_below(&mut self, peer: &Arc<Peer>, core: &Arc<NodeCore>, below: u32) -> Result<(), Unexpected> {
        if peer.inbox.announcements.lock().any_below(below) {
            return Err(Unexpected("channel closed with an oversized message pending"));
        }
        // Account for the closing channels' messages before computing the credit of their successors.
        self.settle(peer, core)?;
        let mut closed = Vec::new();
        while self.channels_from < below
            && let Some(open) = self.channels.pop_front()
        {
            open.channel.receiver.account.lock().close(self.channels_from);
            self.channels_from += 1;
            closed.push(open.channel);
        }
        self.channels_from = self.channels_from.max(below);
        if closed.is_empty() {
            return Ok(());
        }
        // A new link may have declared the successors already.
        for (number, open) in (self.channels_from..).zip(&self.channels) {
            open.name(peer, number);
        }
        look_after_closed(peer, core, &closed);
        Ok(())
    }

    fn on_open(
        &mut self,
        peer: &Arc<Peer>,
        core: &Arc<NodeCore>,
        (number, granted): (u32, i64),
        (from, from_counter): (String, u64),
        (to, incarnation): (String, Option<Incarnation>),
        (protocol, version): (String, u16),
    ) -> Result<(), Unexpected> {
        let Some(at) = number.checked_sub(self.channels_from).map(|at| at as usize).filter(|at| *at >= self.channels.len())
        else {
            // Declared again after a reconnect, and possibly closed since.
            return Ok(());
        };
        if at > self.channels.len() || at >= CHANNELS_MAX {
            return Err(Unexpected("channel opened out of sequence, or too many channels"));
        }
        let name: Name = to.into();
        let receiver = self.receiver(&name, &peer.inbox.budget);
        let pid = (from_counter != 0).then(|| {
            let incarnation = Incarnation { node: self.incarnation, counter: from_counter };
            Pid::foreign(Address::new(from, peer.address).with_incarnation(Some(incarnation)), peer.path(core))
        });
        let role = self.role.ok_or(Unexpected("a channel was opened before the hello"))?;
        let origin = core.remote_senders.enter(core, pid.as_ref(), peer.address);
        let (executor, certificate) = (self.executor.clone(), self.certificate.clone());
        let sender = Sender { pid, role, executor, address: Some(peer.address), certificate, node: Some(core.clone()) };
        // Start with a stale counter, so that the first message looks up the port.
        let port = Mutex::new((core.ports.changes().wrapping_sub(1), Err(AskError::NoSuchActor)));
        let asks_for_itself = core.confines(role) || peer.is_restricted();
        let layout = self.layouts.latest(&protocol, version);
        let channel =
            Arc::new(Channel { receiver, incarnation, protocol, version, layout, sender, asks_for_itself, origin, port });
        let open = Open { channel, granted, next: 0, touched: 0 };
        open.name(peer, number);
        self.channels.push_back(open);
        self.next_announcement(peer, core, number)
    }

    fn receiver(&mut self, name: &Name, budget: &Arc<Budget>) -> Arc<Receiver> {
        if let Some(known) = self.receivers.get(name).and_then(Weak::upgrade) {
            return known;
        }
        if self.receivers.len() >= 64 && self.receivers.len().is_power_of_two() {
            self.receivers.retain(|_, receiver| receiver.strong_count() > 0);
        }
        let receiver = Arc::new(Receiver {
            name: name.clone(),
            queue: Mutex::default(),
            backlog: AtomicUsize::new(0),
            behind: AtomicUsize::new(0),
            account: Mutex::new(Account::new(budget)),
            watched: AtomicBool::new(false),
        });
        self.receivers.insert(name.clone(), Arc::downgrade(&receiver));
        receiver
    }

    #[inline]
    fn on_message(
        &mut self,
        peer: &Arc<Peer>,
        core: &Arc<NodeCore>,
        (channel, number): (u32, u64),
        (ask, msg_context): (u64, Option<MessageContext>),
        body: &[u8],
    ) -> Result<(), Unexpected> {
        if body.len() > crate::network::transport::large::PASSED_MAX {
            self.counting.acknowledge_at_once();
        }
        if !self.counting.is_new(body.len() + MESSAGE_COST)? {
            peer.inbox.doubled.fetch_add(1, Ordering::Relaxed);
            return Ok(());
        }
        let decodes = !self.decoding.is_empty();
        let open = self.arrived((channel, number), cost(body.len()))?;
        if decodes {
            let channel = open.channel.clone();
            self.deliver_behind(peer, core, &channel, (ask, msg_context), body);
        } else {
            deliver(peer, core, &open.channel, (ask, msg_context), body);
        }
        Ok(())
    }

    /// Delivers a message, or queues it behind one between the same actors that is being decoded, even on an earlier
    /// channel.
    #[cold]
    pub(super) fn deliver_behind(
        &mut self,
        peer: &Arc<Peer>,
        core: &Arc<NodeCore>,
        channel: &Arc<Channel>,
        (ask, msg_context): (u64, Option<MessageContext>),
        body: &[u8],
    ) {
        match self.decoding.iter_mut().find(|earlier| channel.goes_on_from(&earlier.channel)) {
            Some(earlier) => {
                channel.receiver.behind.fetch_add(1, Ordering::Relaxed);
                earlier.behind.push_back(Behind { ask, body: body.into(), msg_context });
            }
            None => deliver(peer, core, channel, (ask, msg_context), body),
        }
    }

    /// Counts a complete message, and returns its channel.
    #[inline]
    pub(super) fn arrived(&mut self, (channel, number): (u32, u64), cost: usize) -> Result<&mut Open, Unexpected> {
        self.fresh += 1;
        let at = channel.wrapping_sub(self.channels_from) as usize;
        let open = self.channels.get_mut(at).ok_or(Unexpected("message on a channel that is not open"))?;
        if open.next != number {
            return Err(Unexpected("message out of sequence"));
        }
        open.next += 1;
        if open.touched == 0 {
            let channel = open.channel.clone();
            self.touched.push(Touched { number: self.channels_from + at as u32, channel, count: 0, bytes: 0 });
            open.touched = self.touched.len() as u32;
        }
        let touched = &mut self.touched[open.touched as usize - 1];
        touched.count += 1;
        touched.bytes += cost;
        Ok(open)
    }

    /// Updates the accounts of the receivers that just got messages, and grants credit for handled ones.
    pub(crate) fn settle(&mut self, peer: &Arc<Peer>, core: &Arc<NodeCore>) -> Result<(), Unexpected> {
        while let Some(Touched { number, channel, count, bytes }) = self.touched.pop() {
            let at = number.wrapping_sub(self.channels_from) as usize;
            if let Some(open) = self.channels.get_mut(at) {
                open.touched = 0;
            }
            let mut account = channel.receiver.account.lock();
            if !account.came(count, bytes) {
                return Err(Unexpected("peer exceeded its flow-control credit"));
            }
            let worth = account.is_worth_looking();
            drop(account);
            if worth {
                look_after(peer, core, &channel);
            }
        }
        Ok(())
    }

    /// Takes the held exit notices whose preceding messages have all arrived.
    pub(crate) fn due(&mut self) -> Vec<Control> {
        let Some((first, _)) = self.held.first_key_value() else { return Vec::new() };
        if *first > self.counting.position || !self.decoding.is_empty() {
            return Vec::new();
        }
        let later = self.held.split_off(&(self.counting.position + 1));
        let due: Vec<Control> = std::mem::replace(&mut self.held, later).into_values().flatten().collect();
        self.held_count -= due.len();
        due
    }
}

/// Decodes a frame's message context, and returns its encoded length.
pub(super) fn msg_context(bytes: &[u8], core: &NodeCore) -> Result<(MessageContext, usize), Unexpected> {
    MessageContext::decode(bytes, core.clock.now()).ok_or(Unexpected("malformed message context"))
}
