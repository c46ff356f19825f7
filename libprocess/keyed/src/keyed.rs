//! Starts a keyed type. The rest of the crate does not depend on the actor's type, so it is compiled once.

use std::{path::PathBuf, sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use libprocess::{
    Durable, WireType,
    internal::hosted::{History, Hosted},
    prelude::*,
    wire::{self, Dropped, Term, internal::EncodedReply},
};
use parking_lot::Mutex;
use serde_json::json;

use crate::{
    Config, Keys, Site, SiteConfig,
    config::{MAX_PARTITION_BYTES, check_name},
    formats::{Encoded, Types},
    host::{Host, Overview},
    keys::Gateway,
    owner::Owner,
    router::{self, Router},
    site::Started,
};

/// How long an actor may take to stop after its owner was deposed.
const STOP_TIMEOUT: Duration = millis(100);

/// The actors of type `A`, one for each key. Cheap to clone. They keep running when it is dropped.
pub struct Keyed<A: Actor>(Keys<A::Message>);

impl<A: Actor> Clone for Keyed<A> {
    fn clone(&self) -> Self {
        Keyed(self.0.clone())
    }
}

impl<A: Durable<Message: Wire>> Keyed<A> {
    /// Starts this node's share of the type `name`, with the default settings. It does not wait for the other instances.
    ///
    /// # Errors
    /// The node has no [`Site`], or this program cannot read the stored data.
    pub async fn start(node: &Node, name: &str) -> Result<Self, Exit>
    where
        A: Actor<Args = ()>,
    {
        Self::start_with(node, name, (), Config::new()).await
    }

    /// Like [`Keyed::start`], with settings, and with arguments that each actor gets a clone of.
    pub async fn start_with(node: &Node, name: &str, args: A::Args, config: Config) -> Result<Self, Exit> {
        let types = Types { event: WireType::of::<A::Event>(), message: WireType::of::<A::Message>() };
        let factory = Box::new(Typed::<A> { args: Mutex::new(args), capacity: config.capacity });
        Ok(Keyed(Keys::new(start(node, name, config, types, factory).await?)))
    }

    /// See [`Keys::pid`].
    pub fn pid(&self, key: impl AsRef<str>) -> Pid<A::Message> {
        self.0.pid(key)
    }

    /// A handle that names only the message type.
    pub fn keys(&self) -> Keys<A::Message> {
        self.0.clone()
    }
}

fn start<'a>(
    node: &'a Node,
    name: &'a str,
    config: Config,
    types: Types,
    factory: Box<dyn Factory>,
) -> BoxFuture<'a, Result<Arc<Gateway>, Exit>> {
    Box::pin(async move {
        check_name(name)?;
        config.validate()?;
        let site = Site::of(node).await?;
        let overview = Mutex::new(Overview::starting());
        let keyed = Arc::new(KeyedType { name: name.into(), config, site: site.config.clone(), types, factory, overview });
        let supervisor = node.supervisor(format!("{name}.supervisor")).start().await?;

        let own = node.address();
        let args = router::Args {
            name: name.into(),
            wire: types.message,
            look_up: Arc::new(move || async move { vec![own] }.boxed()),
        };
        let router = supervisor.child::<Router>(format!("{name}.router"), args).restart(Restart::Transient);
        let gateway = Gateway::new(node, name, router.capacity(router::CAPACITY).start().await?);
        // Before the host starts, since a reminder may start an actor that calls `Keys::local`.
        site.started.lock().insert(name.to_owned(), Started { keyed: keyed.clone(), gateway: gateway.clone() });

        // The host and its replicas have their own thread, so that busy actors cannot make the instance look dead.
        let Err(error) = supervisor.child::<Host>(name, keyed).pinned().start().await else { return Ok(gateway) };
        site.started.lock().remove(name);
        node.stop(&supervisor.pid(), secs(5)).await;
        Err(match error {
            SpawnError::Failed(Exit::Failed(cause)) => Exit::failed(format!("cannot start the keyed type {name}: {cause}")),
            error => error.into(),
        })
    })
}

/// What the actors of one type on a node share.
pub(crate) struct KeyedType {
    pub(crate) name: Arc<str>,
    pub(crate) config: Config,
    pub(crate) site: Arc<Mutex<SiteConfig>>,
    pub(crate) types: Types,
    pub(crate) factory: Box<dyn Factory>,
    pub(crate) overview: Mutex<Overview>,
}

impl KeyedType {
    pub(crate) fn directory(&self) -> PathBuf {
        self.site.lock().directory.join(&*self.name)
    }

    pub(crate) fn max_partition_bytes(&self) -> u64 {
        MAX_PARTITION_BYTES.min(self.site.lock().max_state_bytes / u64::from(self.config.partitions))
    }

    pub(crate) fn explain_full(&self) -> String {
        let limit = self.max_partition_bytes();
        let fix = match limit {
            MAX_PARTITION_BYTES => "restore a backup into a program with more partitions",
            _ => "raise the service's mem and volume (without Mesos, max_state_bytes)",
        };
        format!("the partition is at or near its limit of {limit} bytes; delete keys with ctx.forget, or {fix}")
    }

    pub(crate) fn describe(&self) -> serde_json::Value {
        let limit = self.max_partition_bytes();
        let Overview { waiting_for, partitions, .. } = &*self.overview.lock();
        json!({ "name": self.name, "waiting_for": waiting_for, "max_partition_bytes": limit, "partitions": partitions })
    }
}

pub(crate) trait Factory: Send + Sync {
    fn spawn(&self, ctx: &mut Context<Owner>, name: String, history: Arc<dyn History>) -> Result<Hosted, SpawnError>;
    fn deliver(
        &self,
        to: &Hosted,
        message: &Encoded,
        reply: Option<EncodedReply>,
        term: Option<Term>,
    ) -> Result<(), AskError>;
}

struct Typed<A: Actor> {
    args: Mutex<A::Args>,
    capacity: usize,
}

impl<A: Actor<Message: Wire>> Factory for Typed<A> {
    fn spawn(&self, ctx: &mut Context<Owner>, name: String, history: Arc<dyn History>) -> Result<Hosted, SpawnError> {
        let args = self.args.lock().clone();
        Hosted::spawn(ctx.spawn::<A>(name, args).capacity(self.capacity).shutdown(STOP_TIMEOUT), history)
    }

    fn deliver(
        &self,
        to: &Hosted,
        message: &Encoded,
        reply: Option<EncodedReply>,
        term: Option<Term>,
    ) -> Result<(), AskError> {
        wire::dropping_because(Dropped::TakenBack, || {
            let (decoded, _) = libprocess::wire::internal::relay(reply, || {
                libprocess::wire::internal::decode::<A::Message>(message.version, &message.bytes)
            });
            let mut message = Some(decoded.map_err(|_| AskError::NotUnderstood)?);
            match term {
                Some(term) => to.pid().route().ask(None, &mut message, term),
                None => to.pid().route().offer(None, &mut message),
            }
        })
    }
}
