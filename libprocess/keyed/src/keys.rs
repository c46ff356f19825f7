//! The PID of a key. It encodes a message, counts it against the node's limits, and passes it to the router.

use std::{
    any::Any,
    marker::PhantomData,
    net::SocketAddr,
    sync::Arc,
    task::{self, Poll, Waker},
    time::Duration,
};

use futures_util::FutureExt;
use libprocess::{
    Incarnation, WireType, codec,
    internal::{collections::LookupMap, hosted},
    prelude::*,
    wire::{AnyRoute, Route, Runtime, Term},
};
use parking_lot::Mutex;

use crate::{
    Site,
    config::{MAX_KEY_BYTES, MAX_VALUE_BYTES, check_name},
    formats::Encoded,
    protocol::{Envelope, actor_name},
    router::{self, Call, Router},
};

/// The limits for calls in flight from one router. Each counts as at least `MIN_WEIGHT` bytes.
const MAX_WEIGHT: usize = 64 << 20;
const MAX_KEY_WEIGHT: usize = 4 << 20;
const MIN_WEIGHT: usize = 4 << 10;
pub(crate) const MAX_CALLS: usize = MAX_WEIGHT / MIN_WEIGHT;

/// Gives the PIDs of a keyed type whose actors take `M`. Cheap to clone.
pub struct Keys<M> {
    gateway: Arc<Gateway>,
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
        Pid::from_route(Arc::new(KeyRoute { keys: self.clone(), key: key.as_ref().into() }))
    }
}

/// The way into a router, which stops when the last handle and call are gone.
pub(crate) struct Gateway {
    node: Node,
    name: Arc<str>,
    router: Pid<router::Message>,
    usage: Mutex<Usage>,
}

impl Gateway {
    pub(crate) fn new(node: &Node, name: &str, router: Pid<router::Message>) -> Arc<Gateway> {
        Arc::new(Gateway { node: node.clone(), name: name.into(), router, usage: Mutex::default() })
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.node.finish(&self.router);
    }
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
    key: Arc<str>,
    weight: usize,
}

impl Permit {
    fn new(gateway: &Arc<Gateway>, key: &Arc<str>, weight: usize) -> Permit {
        let mut usage = gateway.usage.lock();
        usage.total.used += weight;
        usage.by_key.entry(key.clone()).or_default().used += weight;
        Permit { gateway: gateway.clone(), key: key.clone(), weight }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut usage = self.gateway.usage.lock();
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
}

impl<M: Wire> KeyRoute<M> {
    fn submit(&self, message: &mut Option<M>, deadline: Option<Duration>) -> Result<(), AskError> {
        let gateway = &self.keys.gateway;
        let Some(held) = message.as_ref() else { return Ok(()) };
        if self.key.len() > MAX_KEY_BYTES {
            return Err(AskError::TooLarge);
        }
        // Before encoding, which takes the reply out of the message.
        if gateway.usage.lock().exhausted(&self.key).is_some() {
            return Err(AskError::Full);
        }
        let (encoded, reply) = libprocess::wire::internal::relay(None, || codec::encode(held));
        let bytes = match encoded {
            Ok(bytes) if bytes.len() <= MAX_VALUE_BYTES => bytes,
            Ok(_) | Err(codec::CodecError::TooLarge) => return Err(router::refuse(reply, AskError::TooLarge)),
            Err(error) => {
                tracing::error!("cannot send to {}: {error}", gateway.name);
                return Err(router::refuse(reply, AskError::NotUnderstood));
            }
        };
        let permit = Permit::new(gateway, &self.key, bytes.len().max(MIN_WEIGHT));
        let envelope = Envelope {
            key: self.key.clone(),
            message: Encoded::new(M::VERSION, bytes),
            has_reply: reply.is_some(),
            is_nested: hosted::is_running(),
        };
        let call = Call::new(envelope, reply, deadline, permit);
        gateway.router.tell(router::Message::Call(call)).map_err(|_| AskError::NoSuchActor)?;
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
