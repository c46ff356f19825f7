//! Ports: an actor's entry points for remote messages, one per wire protocol.

use std::{
    any::{Any, TypeId},
    fmt::Debug,
    mem,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Weak, atomic::Ordering},
    task::{Context as TaskContext, Poll},
};

use libprocess_wire::{Address, AnyRoute, AskError, Incarnation, Pid, Route, Runtime, Term, Wire, WireType, codec};

use crate::{
    node::NodeCore,
    runtime::{
        actor::{
            Exit,
            certificate::Certificate,
            message_context::{MessageContext, with_context},
        },
        mailbox::{AnySlot, LocalActor, Slot, WhenFull},
        role::Role,
    },
};

/// The authenticated sender of a message.
#[derive(Clone)]
pub struct Sender {
    /// The sending incarnation, or `None` if the sender is not an actor.
    pub pid: Option<Pid>,
    /// The role in the sending node's certificate.
    pub role: Role,
    /// The executor run in the sender's certificate, if it is an authenticated executor.
    pub executor: Option<Arc<str>>,
    /// Address of the sending node.
    pub address: Option<std::net::SocketAddr>,
    pub(crate) certificate: Option<Arc<Certificate>>,
    pub(crate) node: Option<Arc<NodeCore>>,
}

impl std::fmt::Debug for Sender {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.pid {
            Some(pid) => write!(f, "{pid} ({})", self.role),
            None => write!(f, "({})", self.role),
        }
    }
}

impl Sender {
    /// The principal in the sending node's certificate. `None` for holders of the cluster key and for local senders.
    pub fn principal(&self) -> Option<&str> {
        Some(&self.certificate.as_ref()?.claims.as_ref()?.principal)
    }

    /// Whether the sending node has its certificate from a login.
    #[doc(hidden)]
    pub fn is_login(&self) -> bool {
        self.certificate.as_ref().and_then(|certificate| certificate.claims.as_ref()).is_some_and(|claims| claims.is_login)
    }

    /// When the sending node's join token or login was issued, in milliseconds since the Unix epoch.
    pub(crate) fn token_issued(&self) -> Option<u64> {
        Some(self.certificate.as_ref()?.claims.as_ref()?.token_issued)
    }

    /// Identifies an enrolled node's own key. Unlike the principal, it differs between nodes that share a join token.
    pub fn key_id(&self) -> Option<&str> {
        self.principal().and(Some(self.certificate.as_ref()?.key_id.as_str()))
    }

    /// The sender as a pinned `Pid<M>`.
    pub fn as_pid<M: Wire + Debug>(&self) -> Option<Pid<M>> {
        let (pid, node) = (self.pid.as_ref()?, self.node.as_ref()?);
        Some(node.typed::<M>(&pid.address()))
    }
}

/// A message in a version that its port accepts.
#[derive(Clone, Copy)]
pub(crate) struct Encoded<'a> {
    pub(crate) version: u16,
    pub(crate) bytes: &'a [u8],
}

/// The transport's interface to a port.
pub(crate) trait Inlet: Send + Sync {
    /// Reserves a mailbox slot, or wakes the task when one is free.
    fn poll_reserve(&self, incarnation: Option<Incarnation>, cx: &mut TaskContext<'_>) -> Poll<Result<(), AskError>>;
    /// Reserves a mailbox slot without waiting.
    fn try_reserve(&self, incarnation: Option<Incarnation>) -> Result<(), AskError>;
    /// Decodes a message and delivers it, with its context, into the slot reserved for that incarnation.
    fn deliver(
        &self,
        incarnation: Option<Incarnation>,
        encoded: Encoded<'_>,
        from: (u64, &Sender),
        msg_context: Option<MessageContext>,
    ) -> Result<(), AskError>;
    /// Decodes without delivering; for [`Inlet::put`], on any thread.
    fn decode(&self, encoded: Encoded<'_>, msg_context: Option<MessageContext>) -> Result<Box<dyn Any + Send>, AskError>;
    /// Delivers a decoded message and its context into the slot reserved for that incarnation.
    fn put(
        &self,
        incarnation: Option<Incarnation>,
        decoded: Box<dyn Any + Send>,
        from: (u64, &Sender),
        msg_context: Option<MessageContext>,
    ) -> Result<(), AskError>;
    /// How many messages were handled, in all incarnations.
    fn handled(&self) -> u64;
    /// Releases a reserved slot.
    fn give_back(&self);
    /// How many messages wait in the mailbox.
    fn waiting(&self) -> usize;
    /// Ready when the handled count reaches `until` or the mailbox is empty. The task may be woken early.
    fn poll_handled(&self, until: u64, cx: &mut TaskContext<'_>) -> Poll<()>;
    /// The in-process route, as `Arc<dyn Route<D>>`.
    fn route(&self) -> Option<Box<dyn Any>>;
}

/// A port's entry in the node's table.
#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) wire: &'static WireType,
    pub(crate) message: TypeId,
    /// The roles admitted from remote nodes; `None` for every role but [`Role::Executor`].
    pub(crate) roles: Option<Arc<[Role]>>,
    pub(crate) inlet: Arc<dyn Inlet>,
}

impl Entry {
    /// Whether the port admits nodes with this authenticated role. Without authentication, it admits all.
    pub(crate) fn admits(&self, role: Role) -> bool {
        match &self.roles {
            _ if role == Role::Anyone => true,
            None => role != Role::Executor,
            Some(roles) => roles.contains(&role),
        }
    }
}

struct Port<M, D> {
    me: Weak<Port<M, D>>,
    /// A strong reference, so that a port's PID survives restarts of the actor.
    slot: Arc<Slot<M>>,
    map: Box<dyn Fn(Sender, D) -> M + Send + Sync>,
}

/// Opens a port of an actor; an earlier one for the same protocol is replaced.
pub(crate) fn open<M: Debug + Send + 'static, D: Wire + Debug>(
    slot: &Arc<Slot<M>>,
    roles: Option<&[Role]>,
    map: impl Fn(Sender, D) -> M + Send + Sync + 'static,
) -> Pid<D> {
    let core = slot.head.node.clone();
    let port = Arc::new_cyclic(|me| Port { me: me.clone(), slot: slot.clone(), map: Box::new(map) });
    let (message, roles) = (TypeId::of::<D>(), roles.map(Arc::from));
    let entry = Entry { wire: WireType::of::<D>(), message, roles, inlet: port.clone() };
    core.ports.open(&slot.head.name, entry);
    Pid::from_route(port as Arc<dyn Route<D>>)
}

/// Opens an actor's own message type to other nodes.
pub(crate) fn serve<M: Wire + Debug>(slot: &Arc<Slot<M>>) {
    let inlet = Arc::new(Own(slot.clone()));
    let entry = Entry { wire: WireType::of::<M>(), message: TypeId::of::<M>(), roles: None, inlet };
    slot.head.node.ports.open(&slot.head.name, entry);
}

/// Decodes a message, and passes the caller's deadline to the replies in it.
fn decode<D: Wire>(encoded: Encoded<'_>, msg_context: Option<MessageContext>) -> Result<D, AskError> {
    let decoded = match msg_context {
        Some(msg_context) => with_context(msg_context, || libprocess_wire::WireType::decode(encoded.version, encoded.bytes)),
        None => libprocess_wire::WireType::decode(encoded.version, encoded.bytes),
    };
    decoded.map_err(|error| match error {
        codec::CodecError::TooLarge => AskError::TooLarge,
        codec::CodecError::Malformed(_) => AskError::NotUnderstood,
    })
}

/// The port-specific part of delivery: the target mailbox and the message conversion.
trait Adapter: Send + Sync {
    type Wired: Wire;
    type Held: Debug + Send + 'static;

    fn slot(&self) -> &Slot<Self::Held>;
    fn map(&self, sender: &Sender, message: Self::Wired) -> Self::Held;
    fn route(&self) -> Option<Arc<dyn Route<Self::Wired>>>;
}

/// The port for an actor's own message type.
struct Own<M>(Arc<Slot<M>>);

impl<M: Wire + Debug> Adapter for Own<M> {
    type Wired = M;
    type Held = M;

    fn slot(&self) -> &Slot<M> {
        &self.0
    }

    fn map(&self, _sender: &Sender, message: M) -> M {
        message
    }

    fn route(&self) -> Option<Arc<dyn Route<M>>> {
        Some(self.0.clone())
    }
}

impl<M: Debug + Send + 'static, D: Wire + Debug> Adapter for Port<M, D> {
    type Wired = D;
    type Held = M;

    fn slot(&self) -> &Slot<M> {
        &self.slot
    }

    fn map(&self, sender: &Sender, message: D) -> M {
        (self.map)(sender.clone(), message)
    }

    fn route(&self) -> Option<Arc<dyn Route<D>>> {
        self.me.upgrade().map(|port| port as Arc<dyn Route<D>>)
    }
}

/// A reserved mailbox slot, released on drop.
struct Reservation<'a, W: Adapter>(&'a W);

impl<W: Adapter> Drop for Reservation<'_, W> {
    fn drop(&mut self) {
        self.0.slot().give_back();
    }
}

/// Delivers a decoded message into the reserved slot, or releases the slot on failure. The conversion is user code; a panic
/// in it loses only this message.
#[inline]
fn enter<W: Adapter>(
    way: &W,
    incarnation: Option<Incarnation>,
    read: impl FnOnce() -> Result<W::Wired, AskError>,
    (from, sender): (u64, &Sender),
    msg_context: Option<MessageContext>,
) -> Result<(), AskError> {
    let entered = catch_unwind(AssertUnwindSafe(|| {
        let place = Reservation(way);
        let message = way.map(sender, read()?);
        mem::forget(place);
        way.slot().deliver_into_reserve(incarnation, message, from, msg_context);
        Ok(())
    }));
    entered.unwrap_or(Err(AskError::HandlerFailed))
}

impl<W: Adapter> Inlet for W {
    fn try_reserve(&self, incarnation: Option<Incarnation>) -> Result<(), AskError> {
        self.slot().reserve(incarnation, WhenFull::Waits)
    }

    fn poll_reserve(&self, incarnation: Option<Incarnation>, cx: &mut TaskContext<'_>) -> Poll<Result<(), AskError>> {
        self.slot().poll_reserve(incarnation, cx)
    }

    fn deliver(
        &self,
        incarnation: Option<Incarnation>,
        encoded: Encoded<'_>,
        from: (u64, &Sender),
        msg_context: Option<MessageContext>,
    ) -> Result<(), AskError> {
        enter(self, incarnation, || decode(encoded, msg_context), from, msg_context)
    }

    fn give_back(&self) {
        self.slot().give_back();
    }

    fn decode(&self, encoded: Encoded<'_>, msg_context: Option<MessageContext>) -> Result<Box<dyn Any + Send>, AskError> {
        decode::<W::Wired>(encoded, msg_context).map(|message| Box::new(message) as Box<dyn Any + Send>)
    }

    fn put(
        &self,
        incarnation: Option<Incarnation>,
        decoded: Box<dyn Any + Send>,
        from: (u64, &Sender),
        msg_context: Option<MessageContext>,
    ) -> Result<(), AskError> {
        let message = || decoded.downcast::<W::Wired>().map(|message| *message).map_err(|_| AskError::NotUnderstood);
        enter(self, incarnation, message, from, msg_context)
    }

    fn handled(&self) -> u64 {
        self.slot().head.handled.load(Ordering::Relaxed)
    }

    fn waiting(&self) -> usize {
        self.slot().waiting()
    }

    fn poll_handled(&self, until: u64, cx: &mut TaskContext<'_>) -> Poll<()> {
        self.slot().poll_handled(until, cx)
    }

    fn route(&self) -> Option<Box<dyn Any>> {
        Adapter::route(self).map(|route| Box::new(route) as Box<dyn Any>)
    }
}

impl<M: Debug + Send + 'static, D: Wire + Debug> AnyRoute for Port<M, D> {
    fn address(&self) -> Address {
        self.slot.address()
    }

    fn life(&self) -> Option<Incarnation> {
        self.slot.life()
    }

    fn runtime(&self) -> &dyn Runtime {
        self.slot.runtime()
    }

    fn runs_now(&self) -> bool {
        self.slot.runs_now()
    }

    fn into_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync> {
        Arc::new(LocalActor(self.slot.clone() as Arc<dyn AnySlot>))
    }
}

impl<M: Debug + Send + 'static, D: Wire + Debug> Port<M, D> {
    fn take(
        &self,
        incarnation: Option<Incarnation>,
        message: &mut Option<D>,
        sender: WhenFull,
        msg_context: Option<MessageContext>,
    ) -> Result<(), AskError> {
        // Reserve first, because a converted message cannot be returned to the sender.
        self.slot.reserve(incarnation, sender)?;
        match message.take() {
            Some(message) => {
                let node = &self.slot.head.node;
                let (from, sender) = crate::runtime::current::local_sender(node);
                if let Err(cause) = enter(self, incarnation, || Ok(message), (from, &sender), msg_context) {
                    // The message is consumed and the sender is not at fault, so record a dead letter.
                    let (name, message) = (&self.slot.head.name, format_args!("{}", D::NAME));
                    node.dead_letters.note(name, from, Exit::failed(cause), &message);
                }
            }
            None => self.slot.give_back(),
        }
        Ok(())
    }
}

impl<M: Debug + Send + 'static, D: Wire + Debug> Route<D> for Port<M, D> {
    fn offer(&self, incarnation: Option<Incarnation>, message: &mut Option<D>) -> Result<(), AskError> {
        self.take(incarnation, message, WhenFull::None, MessageContext::going(None))
    }

    fn offer_or_wait(&self, incarnation: Option<Incarnation>, message: &mut Option<D>) -> Result<(), AskError> {
        self.take(incarnation, message, WhenFull::Waits, MessageContext::going(None))
    }

    fn ask(&self, incarnation: Option<Incarnation>, message: &mut Option<D>, term: Term) -> Result<(), AskError> {
        self.take(incarnation, message, WhenFull::None, MessageContext::going(Some(term.ends)))
    }

    fn poll_room(&self, _incarnation: Option<Incarnation>, _message: Option<&D>, cx: &mut TaskContext<'_>) -> Poll<()> {
        self.slot.poll_room(cx)
    }
}
