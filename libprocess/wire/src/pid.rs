//! [`Pid`]: an actor's address and the route to it.

mod visitor;

use std::{
    any::{Any, TypeId},
    fmt,
    future::Future,
    marker::PhantomData,
    mem::ManuallyDrop,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, Waker},
    time::Duration,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{
    Address, Answer, AskError, Incarnation, Reply, TellError, Wire, WireType, codec,
    oneshot::{Dropped, dropping_because},
    waits::{self, Need, Record},
};

/// The message type of an untyped [`Pid`], which supports everything except sending.
#[derive(Debug, Clone, Copy)]
pub enum Untyped {}

/// A timer that can be disarmed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimerKey {
    /// Index of the worker that owns the timer.
    #[doc(alias = "worker")]
    pub home: u32,
    /// Its slot in that worker's table.
    pub slot: u32,
    /// Distinguishes reuses of the slot.
    pub generation: u32,
}

/// The clock and the timers of a node.
pub trait Runtime: std::marker::Send + Sync {
    /// Time since the node started.
    fn now(&self) -> Duration;
    /// Wakes `waker` at that time.
    fn arm(&self, at: Duration, waker: Waker) -> TimerKey;
    /// Cancels a timer. Does nothing if it has fired.
    fn disarm(&self, key: TimerKey);
    /// The term of a new request: until `timeout` or the inherited deadline, whichever is earlier.
    fn term(&self, timeout: Duration) -> Term {
        let asked = self.now();
        Term { asked, ends: asked.saturating_add(timeout) }
    }
}

/// A request's start and deadline, on the local node's clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Term {
    /// When the request was made.
    pub asked: Duration,
    /// The deadline.
    pub ends: Duration,
}

/// The part of a route that is independent of the message type.
pub trait AnyRoute: std::marker::Send + Sync + 'static {
    /// The name-bound address.
    fn address(&self) -> Address;
    /// The current incarnation, where it is known.
    fn life(&self) -> Option<Incarnation>;
    /// Clock and timers of the node that holds this route.
    fn runtime(&self) -> &dyn Runtime;
    /// Whether the caller is the target's own handler, so that awaiting a reply would deadlock.
    fn runs_now(&self) -> bool {
        false
    }
    /// Runs the target within the caller's turn, if they share a thread.
    fn lend_turn(&self) {}
    /// Lets the runtime downcast the route.
    fn into_any(self: Arc<Self>) -> Arc<dyn Any + std::marker::Send + Sync>;
}

/// A route to an actor that accepts `M`.
pub trait Route<M>: AnyRoute {
    /// Delivers without waiting. `incarnation` restricts delivery to one incarnation. The message is taken only on success, which
    /// avoids copying it through results.
    ///
    /// # Errors
    /// Why delivery failed.
    fn offer(&self, incarnation: Option<Incarnation>, message: &mut Option<M>) -> Result<(), AskError>;
    /// Like [`Route::offer`], for a sender that will wait. Such senders get most of the freed capacity, so they do not
    /// starve.
    ///
    /// # Errors
    /// See [`Route::offer`].
    #[inline]
    fn offer_or_wait(&self, incarnation: Option<Incarnation>, message: &mut Option<M>) -> Result<(), AskError> {
        self.offer(incarnation, message)
    }
    /// Like [`Route::offer`], for a message with a deadline.
    ///
    /// # Errors
    /// See [`Route::offer`].
    fn ask(&self, incarnation: Option<Incarnation>, message: &mut Option<M>, _term: Term) -> Result<(), AskError> {
        self.offer(incarnation, message)
    }
    /// After a `Full` error, becomes ready when a retry may succeed or the receiver is gone.
    fn poll_room(&self, incarnation: Option<Incarnation>, message: Option<&M>, cx: &mut Context<'_>) -> Poll<()>;
}

/// A handle for sending messages to a local or remote actor. Cheap to clone.
///
/// A PID is normally bound to the actor's name and follows restarts. [`Pid::pin`] binds it to the current incarnation. An
/// untyped `Pid` can be printed, compared, linked, monitored and inspected.
pub struct Pid<M = Untyped> {
    route: Arc<dyn Route<M>>,
    incarnation: Option<Incarnation>,
}

impl<M: 'static> Pid<M> {
    /// A name-bound PID over a route; for runtimes.
    pub fn from_route(route: Arc<dyn Route<M>>) -> Self {
        Pid { route, incarnation: None }
    }

    /// The underlying route; for runtimes.
    pub fn route(&self) -> &Arc<dyn Route<M>> {
        &self.route
    }

    /// Name, node, and incarnation if bound to one.
    pub fn address(&self) -> Address {
        self.route.address().with_incarnation(self.incarnation)
    }

    /// The incarnation it is bound to; `None` when bound to the name.
    pub fn incarnation(&self) -> Option<Incarnation> {
        self.incarnation
    }

    /// Pins the PID to the current incarnation. Has no effect if that is unknown, as for a remote actor not yet heard from.
    pub fn pin(&self) -> Self {
        Pid { route: self.route.clone(), incarnation: self.incarnation.or_else(|| self.route.life()) }
    }

    /// Pins it to the given incarnation.
    pub fn with_incarnation(&self, incarnation: Option<Incarnation>) -> Self {
        Pid { route: self.route.clone(), incarnation }
    }

    /// Returns a name-bound PID.
    pub fn unpin(&self) -> Self {
        self.with_incarnation(None)
    }

    /// The same address without its message type.
    pub fn erase(&self) -> Pid
    where
        M: 'static,
    {
        Pid { route: Arc::new(Erased(self.route.clone())), incarnation: self.incarnation }
    }

    /// Sends a message without waiting.
    ///
    /// # Errors
    /// Returns the message if the mailbox is full or the actor is gone. While senders wait in [`Pid::send`], `tell` gets
    /// only a quarter of the freed capacity.
    #[inline]
    pub fn tell(&self, message: M) -> Result<(), TellError<M>> {
        let mut message = Some(message);
        match self.route.offer(self.incarnation, &mut message) {
            Ok(()) => Ok(()),
            Err(cause) => refused(cause, message),
        }
    }

    /// Sends a message, waiting for mailbox capacity if necessary. A handler that would wait for its own mailbox gets
    /// [`TellError::Refused`] at once.
    #[inline]
    pub fn send(&self, message: M) -> Send<'_, M> {
        Send { pid: self, unsent: Unsent { message: ManuallyDrop::new(Some(message)), wait: ManuallyDrop::new(None) } }
    }

    /// Sends the request that `question` builds from a [`Reply`], and waits up to `timeout`. Dropping the future cancels
    /// the request. An actor that awaits its own reply gets an [`AskError`] at once.
    ///
    /// The deadline travels with the request. An expired request is not handled, and nested requests inherit the deadline.
    #[inline]
    pub fn ask<T: std::marker::Send + 'static>(&self, question: impl FnOnce(Reply<T>) -> M, timeout: Duration) -> Ask<M, T> {
        let put =
            |message: &mut Option<M>, term| self.route.ask(self.incarnation, message, term).map(|()| self.route.clone());
        self.ask_by(question, timeout, put)
    }

    /// Like [`Pid::ask`], but `put` delivers the message and returns the route used. For runtimes.
    #[inline]
    pub fn ask_by<T: std::marker::Send + 'static>(
        &self,
        question: impl FnOnce(Reply<T>) -> M,
        timeout: Duration,
        put: impl FnOnce(&mut Option<M>, Term) -> Result<Arc<dyn Route<M>>, AskError>,
    ) -> Ask<M, T> {
        let term = self.route.runtime().term(timeout);
        let (reply, answer) = Reply::pair_until(Some(term.ends));
        let mut message = Some(question(reply));
        let (route, failed) = match put(&mut message, term) {
            Ok(route) => (route, None),
            Err(cause) => (self.route.clone(), Some(cause)),
        };
        if failed.is_some() {
            // This request's caller gets `failed`. Any other reply in the message belongs to a request that has been handled.
            dropping_because(Dropped::HandlerFailed, || drop(message));
        }
        Ask { answer, failed, ends: term.ends, timer: None, route, wait: None }
    }
}

/// The error for a message that a route rejected.
#[cold]
fn refused<M>(cause: AskError, message: Option<M>) -> Result<(), TellError<M>> {
    // A route takes the message only on success, so it is still here.
    message.map_or(Ok(()), |message| Err(TellError::new(cause, message)))
}

impl<M> Clone for Pid<M> {
    fn clone(&self) -> Self {
        Pid { route: self.route.clone(), incarnation: self.incarnation }
    }
}

impl<M: 'static> PartialEq for Pid<M> {
    fn eq(&self, other: &Self) -> bool {
        self.incarnation == other.incarnation
            && (Arc::ptr_eq(&self.route, &other.route) || self.route.address() == other.route.address())
    }
}

impl<M: 'static> Eq for Pid<M> {}

impl<M: 'static> PartialOrd for Pid<M> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl<M: 'static> Ord for Pid<M> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.address().cmp(&other.address())
    }
}

impl<M: 'static> std::hash::Hash for Pid<M> {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.address().hash(state);
    }
}

impl<M: 'static> fmt::Display for Pid<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.address(), f)
    }
}

impl<M: 'static> fmt::Debug for Pid<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.address(), f)
    }
}

/// A route with its message type erased.
struct Erased<M>(Arc<dyn Route<M>>);

impl<M: 'static> AnyRoute for Erased<M> {
    fn address(&self) -> Address {
        self.0.address()
    }
    fn life(&self) -> Option<Incarnation> {
        self.0.life()
    }
    fn runtime(&self) -> &dyn Runtime {
        self.0.runtime()
    }
    fn runs_now(&self) -> bool {
        self.0.runs_now()
    }
    fn into_any(self: Arc<Self>) -> Arc<dyn Any + std::marker::Send + Sync> {
        self.0.clone().into_any()
    }
}

impl<M: 'static> Route<Untyped> for Erased<M> {
    fn offer(&self, _incarnation: Option<Incarnation>, message: &mut Option<Untyped>) -> Result<(), AskError> {
        match *message {
            Some(message) => match message {},
            None => Ok(()),
        }
    }
    fn poll_room(&self, _incarnation: Option<Incarnation>, _message: Option<&Untyped>, _cx: &mut Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }
}

/// The future of [`Pid::send`].
pub struct Send<'a, M> {
    pid: &'a Pid<M>,
    unsent: Unsent<M>,
}

/// Dropped by hand, so that the usual case, in which both are empty, is inlined.
struct Unsent<M> {
    message: ManuallyDrop<Option<M>>,
    wait: ManuallyDrop<Option<Record>>,
}

impl<M> Unsent<M> {
    #[cold]
    #[inline(never)]
    fn clear(&mut self) {
        *self.wait = None;
        *self.message = None;
    }
}

impl<M> Drop for Unsent<M> {
    #[inline]
    fn drop(&mut self) {
        if self.message.is_some() || self.wait.is_some() {
            self.clear();
        }
    }
}

impl<M: 'static> Send<'_, M> {
    #[cold]
    fn wait_for_capacity(&mut self) -> Poll<Result<(), TellError<M>>> {
        if self.unsent.wait.is_none() {
            *self.unsent.wait = waits::record(Need::Capacity, &*self.pid.route);
        }
        if self.pid.route.runs_now() {
            return Poll::Ready(refused(AskError::Refused, self.unsent.message.take()));
        }
        Poll::Pending
    }
}

impl<M> Unpin for Send<'_, M> {}

impl<M: 'static> Future for Send<'_, M> {
    type Output = Result<(), TellError<M>>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        loop {
            match this.pid.route.offer_or_wait(this.pid.incarnation, &mut this.unsent.message) {
                Ok(()) => return Poll::Ready(Ok(())),
                Err(AskError::Full) => {
                    match this.pid.route.poll_room(this.pid.incarnation, this.unsent.message.as_ref(), cx) {
                        Poll::Ready(()) => {}
                        Poll::Pending => return this.wait_for_capacity(),
                    }
                }
                Err(cause) => return Poll::Ready(refused(cause, this.unsent.message.take())),
            }
        }
    }
}

/// The future of [`Pid::ask`].
pub struct Ask<M: 'static, T> {
    answer: Answer<T>,
    failed: Option<AskError>,
    ends: Duration,
    timer: Option<TimerKey>,
    route: Arc<dyn Route<M>>,
    wait: Option<Record>,
}

impl<M: 'static, T> Unpin for Ask<M, T> {}

impl<M: 'static, T> Ask<M, T> {
    fn disarm(&mut self) {
        if let Some(key) = self.timer.take() {
            self.route.runtime().disarm(key);
        }
    }

    fn fail(&mut self, cause: AskError) -> Poll<Result<T, AskError>> {
        self.failed = Some(cause);
        self.wait = None;
        self.answer.give_up();
        Poll::Ready(Err(cause))
    }
}

impl<M: 'static, T> Future for Ask<M, T> {
    type Output = Result<T, AskError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        if let Some(error) = this.failed {
            return Poll::Ready(Err(error));
        }
        if this.timer.is_none() {
            this.route.lend_turn();
        }
        if let Poll::Ready(result) = Pin::new(&mut this.answer).poll(cx) {
            this.disarm();
            this.wait = None;
            return Poll::Ready(result);
        }
        if this.timer.is_some() {
            // The future may have moved to another task.
            this.disarm();
            if this.route.runtime().now() >= this.ends {
                return this.fail(AskError::TimedOut);
            }
        } else {
            this.wait = waits::record(Need::Reply, &*this.route);
            if this.route.runs_now() {
                return this.fail(AskError::Refused);
            }
        }
        this.timer = Some(this.route.runtime().arm(this.ends, cx.waker().clone()));
        Poll::Pending
    }
}

impl<M: 'static, T> Drop for Ask<M, T> {
    fn drop(&mut self) {
        self.disarm();
    }
}

/// Encodes one message. Called at most once.
pub type Encode<'a> = &'a mut dyn FnMut(&mut Vec<u8>) -> Result<(), codec::CodecError>;

/// Name and version of a wire protocol.
pub type Protocol = (&'static str, u16);

/// The runtime's transport to one node, used by [`Far`].
pub trait Path: std::marker::Send + Sync + 'static {
    /// Queues one message, whose bytes `encode` appends. `ends` is its deadline on this node's clock.
    ///
    /// # Errors
    /// Why nothing was sent.
    fn tell(&self, to: &Address, protocol: Protocol, ends: Option<Duration>, encode: Encode<'_>) -> Result<(), AskError>;
    /// Like [`Path::tell`], with the layout and conversions of the message's type.
    #[doc(hidden)]
    fn tell_typed(
        &self,
        to: &Address,
        wire: &'static WireType,
        ends: Option<Duration>,
        encode: Encode<'_>,
    ) -> Result<(), AskError> {
        self.tell(to, wire.protocol(), ends, encode)
    }
    /// Wakes the task when there may be capacity again for such messages to that receiver.
    fn poll_room(&self, to: &Address, protocol: Protocol, cx: &mut Context<'_>) -> Poll<()>;
    /// The last known incarnation of the named actor.
    fn life(&self, to: &Address) -> Option<Incarnation>;
    /// Clock and timers of this node.
    fn runtime(&self) -> &dyn Runtime;
}

/// A route to a remote actor.
pub struct Far<M> {
    address: Address,
    path: Arc<dyn Path>,
    /// Looked up at the first message.
    wire: OnceLock<&'static WireType>,
    message: PhantomData<fn(M)>,
}

impl<M: Wire> Far<M> {
    /// Creates a name-bound route.
    pub fn new(address: Address, path: Arc<dyn Path>) -> Self {
        Far { address: address.with_incarnation(None), path, wire: OnceLock::new(), message: PhantomData }
    }
}

impl<M: Wire> Far<M> {
    fn put(
        &self,
        incarnation: Option<Incarnation>,
        message: &mut Option<M>,
        ends: Option<Duration>,
    ) -> Result<(), AskError> {
        let Some(held) = message.as_ref() else { return Ok(()) };
        let to = self.address.clone().with_incarnation(incarnation);
        let wire = self.wire.get_or_init(|| {
            let wire = WireType::of::<M>();
            // Tracing runs user code, so do it before the transport needs the layout under its locks.
            let _ = wire.layout();
            wire
        });
        self.path.tell_typed(&to, wire, ends, &mut |out| held.__encode(out))?;
        *message = None;
        Ok(())
    }
}

/// The address and path behind a [`Far`] route, as the runtime finds them in `into_any`.
pub struct FarAway {
    /// The name-bound address.
    pub address: Address,
}

impl<M: 'static> AnyRoute for Far<M> {
    fn address(&self) -> Address {
        self.address.clone()
    }
    fn life(&self) -> Option<Incarnation> {
        self.path.life(&self.address)
    }
    fn runtime(&self) -> &dyn Runtime {
        self.path.runtime()
    }
    fn into_any(self: Arc<Self>) -> Arc<dyn Any + std::marker::Send + Sync> {
        Arc::new(FarAway { address: self.address.clone() })
    }
}

impl<M: Wire> Route<M> for Far<M> {
    fn offer(&self, incarnation: Option<Incarnation>, message: &mut Option<M>) -> Result<(), AskError> {
        self.put(incarnation, message, None)
    }

    fn ask(&self, incarnation: Option<Incarnation>, message: &mut Option<M>, term: Term) -> Result<(), AskError> {
        self.put(incarnation, message, Some(term.ends))
    }

    fn poll_room(&self, incarnation: Option<Incarnation>, _message: Option<&M>, cx: &mut Context<'_>) -> Poll<()> {
        self.path.poll_room(&self.address.clone().with_incarnation(incarnation), (M::NAME, M::VERSION), cx)
    }
}

impl<M: 'static> Serialize for Pid<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.address().serialize(serializer)
    }
}

impl<'de, M: Wire> Deserialize<'de> for Pid<M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        visitor::deserialize(deserializer, |scope, address| {
            let incarnation = address.life;
            let local = scope.local(&address, TypeId::of::<M>()).and_then(|any| any.downcast::<Arc<dyn Route<M>>>().ok());
            let route = match local {
                Some(route) => *route,
                None => Arc::new(Far::<M>::new(address.clone(), scope.path(&address))) as Arc<dyn Route<M>>,
            };
            Pid { route, incarnation }
        })
    }
}

/// An untyped route to a remote address.
struct Foreign(Address, Arc<dyn Path>);

impl AnyRoute for Foreign {
    fn address(&self) -> Address {
        self.0.clone()
    }
    fn life(&self) -> Option<Incarnation> {
        self.1.life(&self.0)
    }
    fn runtime(&self) -> &dyn Runtime {
        self.1.runtime()
    }
    fn into_any(self: Arc<Self>) -> Arc<dyn Any + std::marker::Send + Sync> {
        Arc::new(FarAway { address: self.0.clone() })
    }
}

impl Route<Untyped> for Foreign {
    fn offer(&self, _incarnation: Option<Incarnation>, message: &mut Option<Untyped>) -> Result<(), AskError> {
        match *message {
            Some(message) => match message {},
            None => Ok(()),
        }
    }
    fn poll_room(&self, _incarnation: Option<Incarnation>, _message: Option<&Untyped>, _cx: &mut Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }
}

impl Pid {
    /// The PID of an address over a path; for runtimes.
    pub fn foreign(address: Address, path: Arc<dyn Path>) -> Pid {
        let incarnation = address.life;
        Pid { route: Arc::new(Foreign(address.with_incarnation(None), path)), incarnation }
    }
}

impl<'de> Deserialize<'de> for Pid {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        visitor::deserialize(deserializer, |scope, address| scope.untyped(&address))
    }
}
