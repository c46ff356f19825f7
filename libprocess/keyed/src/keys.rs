//! The PID of a key. It encodes a message, counts it against the node's limits, and passes it to the router.

use std::{
    any::Any,
    fmt,
    marker::PhantomData,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    task::{self, Poll, Waker},
    time::Duration,
};

use futures_util::FutureExt;
use libprocess::{
    Incarnation, WireType, codec,
    collections::LookupMap,
    hosted,
    prelude::*,
    wire::{AnyRoute, Route, Runtime, Term},
};
use parking_lot::Mutex;

use crate::{
    Site,
    config::{MAX_KEY_BYTES, MAX_VALUE_BYTES, check_name},
    context::Storage,
    formats::Encoded,
    protocol::{Envelope, Purpose, actor_name},
    router::{self, Call, Extension, Router},
    state::mail::Fingerprint,
};

/// The limits for calls in flight from one router. Each counts as at least `MIN_WEIGHT` bytes.
const MAX_WEIGHT: usize = 64 << 20;
const MAX_KEY_WEIGHT: usize = 4 << 20;
const MIN_WEIGHT: usize = 4 << 10;
pub(crate) const MAX_CALLS: usize = MAX_WEIGHT / MIN_WEIGHT;

/// Gives the PIDs of a keyed type whose actors take `M`. Cheap to clone.
pub struct Keys<M> {
    pub(crate) gateway: Arc<Gateway>,
    message: PhantomData<fn(M)>,
}

impl<M> Clone for Keys<M> {
    fn clone(&self) -> Self {
        Keys { gateway: self.gateway.clone(), message: PhantomData }
    }
}

impl<M: Wire> Keys<M> {
    pub(crate) fn new(gateway: Arc<Gateway>) -> Self {
        Keys { gateway, message: PhantomData }
    }

    /// A client of the type `name`, which finds the instances through any of `seeds`. It contacts them at its first call.
    pub async fn connect(node: &Node, name: &str, seeds: Vec<SocketAddr>) -> Result<Self, Exit> {
        Self::connect_with(node, name, move || std::future::ready(seeds.clone())).await
    }

    /// Like [`Keys::connect`], but calls `look_up` for new seeds whenever a partition cannot be found.
    pub async fn connect_with<F>(
        node: &Node,
        name: &str,
        look_up: impl Fn() -> F + Send + Sync + 'static,
    ) -> Result<Self, Exit>
    where
        F: Future<Output = Vec<SocketAddr>> + Send + 'static,
    {
        check_name(name)?;
        let args =
            router::Args { name: name.into(), wire: WireType::of::<M>(), look_up: Arc::new(move || look_up().boxed()) };
        Ok(Keys::new(Gateway::new(node, name, Router::spawn(node, args).await?)))
    }

    /// The type `name` that was started on this node. An actor uses this to call other keys.
    pub async fn local(node: &Node, name: &str) -> Result<Self, Exit> {
        match Site::of(node).await?.started.lock().get(name) {
            Some(started) if std::ptr::eq(started.keyed.types.message, WireType::of::<M>()) => {
                Ok(Keys::new(started.gateway.clone()))
            }
            Some(started) => Err(Exit::failed(format!("{name} takes {:?}; use that type", started.keyed.types.message))),
            None => Err(Exit::failed(format!("this node has no keyed type {name}; call Keyed::start for it first"))),
        }
    }

    /// The PID of the actor for `key`, wherever it runs. It is only for sending from this node, so give other nodes the key.
    ///
    /// Sending fails with `TooLarge` if the key has more than 128 bytes, or the message more than 1 MiB.
    pub fn pid(&self, key: impl AsRef<str>) -> Pid<M> {
        Pid::from_route(Arc::new(KeyRoute { keys: self.clone(), key: key.as_ref().into(), once: None }))
    }

    /// Like `ask`, for a call that takes effect at most once, however often it is made with this `idempotency_key`.
    ///
    /// The handler's first write also stores that key, and each repeat gets the same reply. The call is repeated by itself if
    /// its leader is lost, so it has no order with the caller's other calls in flight. An idempotency key has up to 128 bytes,
    /// belongs to the caller's principal and to the actor, and is kept for
    /// [`Config::keep_idempotency_keys`](crate::Config::keep_idempotency_keys).
    pub async fn call<T: Send + 'static>(
        &self,
        key: impl AsRef<str>,
        idempotency_key: &str,
        request: impl FnOnce(Reply<T>) -> M,
        timeout: Duration,
    ) -> Result<T, CallError> {
        let (pid, error) = self.pid_for_call(key.as_ref(), idempotency_key, "");
        pid.ask(request, timeout).await.map_err(|cause| error().unwrap_or(CallError::Failed(cause)))
    }

    /// The PID for one call with an idempotency key, and a function that returns an error which its reply cannot carry.
    pub(crate) fn pid_for_call(
        &self,
        key: &str,
        idempotency_key: &str,
        on_behalf_of: &str,
    ) -> (Pid<M>, impl FnOnce() -> Option<CallError> + use<M>) {
        let once = Once { id: idempotency_key.into(), on_behalf_of: on_behalf_of.to_owned(), extension: OnceLock::new() };
        let route = Arc::new(KeyRoute { keys: self.clone(), key: key.into(), once: Some(once) });
        (Pid::from_route(route.clone()), move || route.once.as_ref()?.extension.get()?.error.get().cloned())
    }
}

/// Why a [call with an idempotency key](Keys::call) has no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CallError {
    /// The call has taken effect, but its reply was not stored. [`Commit::reply`](crate::Commit::reply) prevents that.
    ///
    /// Do not repeat the call. It never gets a reply, and would take effect again once its idempotency key has expired.
    ReplyLost,
    /// The idempotency key belongs to another message. This one was not handled.
    KeyReused,
    /// The call may have taken effect. It is safe to repeat with the same idempotency key, until that expires.
    Failed(AskError),
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallError::ReplyLost => f.write_str(
                "the call was applied, but its reply is lost; do not repeat it, because it would be applied again once its \
                 idempotency key has expired; read the actor's state instead",
            ),
            CallError::KeyReused => f.write_str("the idempotency key was used for another message; use a new one"),
            CallError::Failed(cause) => cause.fmt(f),
        }
    }
}

impl std::error::Error for CallError {}

/// The way into a router, which stops when the last handle and call are gone.
pub(crate) struct Gateway {
    pub(crate) node: Node,
    pub(crate) name: Arc<str>,
    router: Pid<router::Message>,
    usage: Mutex<Usage>,
    /// Reads of streams have their own limits, so that waiting followers cannot keep calls out.
    read_usage: Mutex<Usage>,
}

impl Gateway {
    pub(crate) fn new(node: &Node, name: &str, router: Pid<router::Message>) -> Arc<Gateway> {
        Arc::new(Gateway {
            node: node.clone(),
            name: name.into(),
            router,
            usage: Mutex::default(),
            read_usage: Mutex::default(),
        })
    }

    fn usage_of(&self, traffic: Traffic) -> &Mutex<Usage> {
        match traffic {
            Traffic::Calls => &self.usage,
            Traffic::StreamReads => &self.read_usage,
        }
    }

    /// Sends a request that has no message, and returns its encoded reply.
    pub(crate) async fn request(
        self: &Arc<Self>,
        key: &str,
        purpose: Purpose,
        on_behalf_of: &str,
        timeout: Duration,
    ) -> Result<Vec<u8>, AskError> {
        if key.len() > MAX_KEY_BYTES {
            return Err(AskError::TooLarge);
        }
        let traffic = if matches!(purpose, Purpose::Read(_)) { Traffic::StreamReads } else { Traffic::Calls };
        if self.usage_of(traffic).lock().exhausted(key).is_some() {
            return Err(AskError::Full);
        }
        let key: Arc<str> = key.into();
        let permit = Permit::new(self, traffic, &key, MIN_WEIGHT);
        let envelope = Envelope { key, message: Encoded::new(0, Vec::new()), has_reply: true, is_nested: false };
        let extension = Some(Arc::new(Extension { purpose, on_behalf_of: on_behalf_of.to_owned(), error: OnceLock::new() }));
        let deadline = Some(self.node.clock().now() + timeout);
        let call = |reply| router::Message::Call(Call::new(envelope, Some(reply), deadline, extension, permit));
        self.router.ask(call, timeout).await
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.node.finish(&self.router);
    }
}

#[derive(Clone, Copy)]
enum Traffic {
    Calls,
    StreamReads,
}

#[derive(Default)]
struct Usage {
    total: Budget,
    by_key: LookupMap<Arc<str>, Budget>,
}

#[derive(Default)]
struct Budget {
    used: usize,
    waiters: Vec<Waker>,
}

impl Budget {
    fn release(&mut self, weight: usize) -> Vec<Waker> {
        self.used -= weight;
        std::mem::take(&mut self.waiters)
    }
}

impl Usage {
    fn exhausted(&mut self, key: &str) -> Option<&mut Budget> {
        if self.total.used >= MAX_WEIGHT {
            return Some(&mut self.total);
        }
        self.by_key.get_mut(key).filter(|budget| budget.used >= MAX_KEY_WEIGHT)
    }
}

/// A call's share of the limits.
pub(crate) struct Permit {
    gateway: Arc<Gateway>,
    traffic: Traffic,
    key: Arc<str>,
    weight: usize,
}

impl Permit {
    fn new(gateway: &Arc<Gateway>, traffic: Traffic, key: &Arc<str>, weight: usize) -> Permit {
        let mut usage = gateway.usage_of(traffic).lock();
        usage.total.used += weight;
        usage.by_key.entry(key.clone()).or_default().used += weight;
        Permit { gateway: gateway.clone(), traffic, key: key.clone(), weight }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut usage = self.gateway.usage_of(self.traffic).lock();
        let mut waiters = usage.total.release(self.weight);
        if let Some(budget) = usage.by_key.get_mut(&self.key) {
            waiters.extend(budget.release(self.weight));
            if budget.used == 0 {
                usage.by_key.remove(&self.key);
            }
        }
        drop(usage);
        for waiter in waiters {
            waiter.wake();
        }
    }
}

struct KeyRoute<M> {
    keys: Keys<M>,
    key: Arc<str>,
    once: Option<Once>,
}

/// The idempotency key of a route that serves one call.
struct Once {
    id: Arc<str>,
    on_behalf_of: String,
    /// Set when the call is submitted.
    extension: OnceLock<Arc<Extension>>,
}

impl Once {
    fn extension(&self, version: u16, bytes: &[u8]) -> Arc<Extension> {
        let fingerprint = Fingerprint::of(version, bytes);
        let purpose = Purpose::Once { id: self.id.clone(), fingerprint };
        let on_behalf_of = self.on_behalf_of.clone();
        self.extension.get_or_init(|| Arc::new(Extension { purpose, on_behalf_of, error: OnceLock::new() })).clone()
    }
}

impl<M: Wire> KeyRoute<M> {
    fn submit(&self, message: &mut Option<M>, deadline: Option<Duration>) -> Result<(), AskError> {
        let gateway = &self.keys.gateway;
        let Some(held) = message.as_ref() else { return Ok(()) };
        if self.key.len() > MAX_KEY_BYTES || self.once.as_ref().is_some_and(|once| once.id.len() > MAX_KEY_BYTES) {
            return Err(AskError::TooLarge);
        }
        // Before encoding, which takes the reply out of the message.
        if gateway.usage.lock().exhausted(&self.key).is_some() {
            return Err(AskError::Full);
        }
        let (encoded, reply) = libprocess::wire::relay(None, || codec::encode(held));
        let bytes = match encoded {
            Ok(bytes) if bytes.len() <= MAX_VALUE_BYTES => bytes,
            Ok(_) | Err(codec::CodecError::TooLarge) => return Err(router::refuse(reply, AskError::TooLarge)),
            Err(error) => {
                tracing::error!("cannot send to {}: {error}", gateway.name);
                return Err(router::refuse(reply, AskError::NotUnderstood));
            }
        };
        if self.once.is_some() && reply.is_none() {
            tracing::error!("cannot call {}: the message must hold the Reply", gateway.name);
            return Err(AskError::NotUnderstood);
        }
        let extension = self.once.as_ref().map(|once| once.extension(M::VERSION, &bytes));
        let permit = Permit::new(gateway, Traffic::Calls, &self.key, bytes.len().max(MIN_WEIGHT));
        let sender = Storage::current();
        let envelope = Envelope {
            key: self.key.clone(),
            message: Encoded::new(M::VERSION, bytes),
            has_reply: reply.is_some(),
            is_nested: sender.is_some(),
        };
        let call = router::Message::Call(Call::new(envelope, reply, deadline, extension, permit));
        match sender.filter(|sender| !sender.awake.gate.is_open()) {
            Some(sender) => {
                let router = gateway.router.clone();
                // A call that the router does not take fails when it is dropped.
                sender.awake.gate.hold(move || _ = router.tell(call));
            }
            None => gateway.router.tell(call).map_err(|_| AskError::NoSuchActor)?,
        }
        *message = None;
        Ok(())
    }
}

impl<M: Wire> AnyRoute for KeyRoute<M> {
    fn address(&self) -> Address {
        let Gateway { node, name, .. } = &*self.keys.gateway;
        Address::new(actor_name(name, &self.key), node.address())
    }

    fn life(&self) -> Option<Incarnation> {
        None
    }

    fn runtime(&self) -> &dyn Runtime {
        self.keys.gateway.router.route().runtime()
    }

    fn runs_now(&self) -> bool {
        let node = &self.keys.gateway.node;
        hosted::is_running() && node.find::<M>(&self.address().name).is_some_and(|actor| actor.route().runs_now())
    }

    fn into_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync> {
        self
    }
}

impl<M: Wire> Route<M> for KeyRoute<M> {
    fn offer(&self, _: Option<Incarnation>, message: &mut Option<M>) -> Result<(), AskError> {
        self.submit(message, None)
    }

    fn ask(&self, _: Option<Incarnation>, message: &mut Option<M>, term: Term) -> Result<(), AskError> {
        self.submit(message, Some(term.ends))
    }

    fn poll_room(&self, _: Option<Incarnation>, _: Option<&M>, cx: &mut task::Context<'_>) -> Poll<()> {
        let mut usage = self.keys.gateway.usage.lock();
        let Some(budget) = usage.exhausted(&self.key) else { return Poll::Ready(()) };
        if !budget.waiters.iter().any(|waiter| waiter.will_wake(cx.waker())) {
            budget.waiters.push(cx.waker().clone());
        }
        Poll::Pending
    }
}
