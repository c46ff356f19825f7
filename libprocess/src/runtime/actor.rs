//! The [`Actor`] trait and exit reasons. Submodules implement an actor's context, life cycle and ports.

pub(crate) mod awaited;
pub(crate) mod certificate;
pub(crate) mod context;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub(crate) mod history;
pub(crate) mod lifecycle;
pub(crate) mod message_context;
pub(crate) mod outbox;
pub(crate) mod port;
pub(crate) mod recent_messages;
pub(crate) mod spawn;
pub(crate) mod states;

use std::{fmt, future::Future, sync::Arc};

use libprocess_wire::Pid;
use serde::{Deserialize, Serialize};

use crate::{
    Context,
    runtime::observers::preview::{Variant, VariantNames},
};

/// State that handles one message at a time, and is addressed by a [`Pid`].
///
/// Implement it on the struct that holds the state. [`start`](Actor::start) builds that struct, and [`handle`](Actor::handle)
/// gets each message. This counter keeps its total in memory; see [`Durable`](crate::Durable) for one that survives a restart.
///
/// ```
/// use libprocess::prelude::*;
///
/// struct Counter {
///     total: u64,
/// }
///
/// #[derive(Debug)]
/// enum Message {
///     Add(u64),
///     /// A request is a message that holds a `Reply`.
///     Total(Reply<u64>),
/// }
///
/// impl Actor for Counter {
///     type Args = u64;
///     type Message = Message;
///
///     async fn start(first: u64, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
///         Ok(Counter { total: first })
///     }
///
///     async fn handle(&mut self, message: Message, _ctx: &mut Context<Self>) -> Result<(), Exit> {
///         match message {
///             Message::Add(amount) => self.total += amount,
///             Message::Total(reply) => reply.send(self.total),
///         }
///         Ok(())
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Exit> {
/// let node = Node::builder().start().await?;
/// let counter = node.spawn::<Counter>("counter", 40).await?;
/// counter.tell(Message::Add(2))?;
/// assert_eq!(counter.ask(Message::Total, secs(1)).await?, 42);
/// # Ok(()) }
/// ```
///
/// # Life cycle
///
/// ```text
///   spawn ──▶ start ──▶ handle, handle, … ──▶ stop ──▶ its parent, links and monitors get an ExitNotice
///               ▲                                                    │
///               └──────────── a supervisor restarts it ──────────────┘
/// ```
///
/// An actor runs until a handler fails, it calls [`Context::exit`], or something stops it. Unlike a channel's receiver, it does
/// not end when its last `Pid` is dropped, because it can still be found by its name.
///
/// A supervisor restarts an actor by calling `start` with a clone of the same [`Args`](Actor::Args). So put into `Args` what
/// every incarnation needs, such as settings and the PIDs of other actors.
///
/// # Errors
///
/// `?` works on any error in a handler, and ends the actor. That suits a fault which a restart may cure. An outcome that the
/// caller must handle, such as a balance that is too low, belongs in the reply: use `Reply<Result<T, E>>`.
///
/// # Slow work
///
/// While a handler awaits, its actor takes no other message. That keeps the state consistent across the `await`, but it makes
/// callers wait, and two actors that await each other both time out. To stay responsive, pass the future to [`Context::pipe`],
/// and get its result as another message. Actors share threads, so give blocking calls to
/// [`Node::offload`](crate::Node::offload).
pub trait Actor: Sized + Send + 'static {
    /// Arguments for starting and restarting the actor. PIDs in them should be name-bound.
    type Args: Clone + Send + 'static;
    /// The actor's message type, usually an enum. Its PID accepts this type:
    ///
    /// ```
    /// # use libprocess::prelude::*;
    /// fn add_two(counter: &Pid<u64>) -> bool {
    ///     counter.tell(2).is_ok()
    /// }
    /// ```
    ///
    /// Sending any other type does not compile:
    ///
    /// ```compile_fail,E0308
    /// # use libprocess::prelude::*;
    /// fn add_two(counter: &Pid<u64>) -> bool {
    ///     counter.tell("two").is_ok()
    /// }
    /// ```
    type Message: fmt::Debug + Send + 'static;

    /// Creates the actor, before its first message. An `Err` is its exit reason, and is returned to the caller of `spawn`.
    fn start(args: Self::Args, ctx: &mut Context<Self>) -> impl Future<Output = Result<Self, Exit>> + Send;

    /// Handles one message. The next one waits until this returns. `Err` ends the actor.
    fn handle(&mut self, message: Self::Message, ctx: &mut Context<Self>) -> impl Future<Output = Result<(), Exit>> + Send;

    /// Called when a child, or a linked or monitored actor, exits. By default a linked actor's exit ends this actor too,
    /// unless the reason is [`Exit::Normal`] or this actor traps exits. Other notices are logged.
    fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> impl Future<Output = Result<(), Exit>> + Send {
        std::future::ready(default_exit_outcome(notice, ctx.name(), ctx.traps_exits()))
    }

    /// Called once before the actor exits, unless it panicked or was killed. [`Context::stop_cause`] says what led to an
    /// [`Exit::Shutdown`].
    fn stop(&mut self, _why: &Exit, _ctx: &mut Context<Self>) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    /// Returns the state that `/inspect/state` shows.
    fn inspect(&self) -> Inspection {
        Inspection::opaque()
    }

    /// The variant to record for a message that only wraps one of another type.
    #[doc(hidden)]
    #[inline]
    fn __wrapped_variant(_message: &Self::Message, _names: &VariantNames) -> Option<Variant> {
        None
    }
}

fn default_exit_outcome(notice: ExitNotice, actor: &str, traps_exits: bool) -> Result<(), Exit> {
    if matches!(notice.relation, Relation::Link) && notice.reason != Exit::Normal && !traps_exits {
        return Err(notice.reason);
    }
    tracing::debug!(%actor, ended = %notice.pid, reason = %notice.reason, "actor exited");
    Ok(())
}

/// An actor's exit reason.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Exit {
    /// The actor finished its work.
    Normal,
    /// Its supervisor, parent or node stopped it.
    Shutdown,
    /// It was killed, without its `stop` being called.
    Killed,
    /// Its code panicked with this text.
    Panic(Arc<str>),
    /// The actor failed with this error.
    Failed(Arc<str>),
    /// The monitored or linked actor did not exist.
    NoSuchActor,
    /// The actor's node was lost.
    NodeLost,
}

impl Exit {
    /// Creates an [`Exit::Failed`].
    pub fn failed(why: impl fmt::Display) -> Exit {
        Exit::Failed(why.to_string().into())
    }

    /// True for [`Exit::Normal`] and [`Exit::Shutdown`]: nothing went wrong.
    pub fn is_orderly(&self) -> bool {
        matches!(self, Exit::Normal | Exit::Shutdown)
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Exit::Normal => f.write_str("normal"),
            Exit::Shutdown => f.write_str("shutdown"),
            Exit::Killed => f.write_str("killed"),
            Exit::Panic(text) => write!(f, "panic: {text}"),
            Exit::Failed(why) => write!(f, "failed: {why}"),
            Exit::NoSuchActor => f.write_str("no such actor"),
            Exit::NodeLost => f.write_str("node lost"),
        }
    }
}

impl<E: std::error::Error> From<E> for Exit {
    fn from(error: E) -> Exit {
        let mut text = error.to_string();
        let mut source = error.source();
        while let Some(cause) = source {
            text = format!("{text}: {cause}");
            source = cause.source();
        }
        Exit::Failed(text.into())
    }
}

/// The receiver's relation to the actor that exited.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Relation {
    /// A two-way link, which propagates failure.
    Link,
    /// A one-way monitor, with the id that [`Context::monitor`] returned.
    Monitor(u64),
    /// The receiver spawned it.
    Child,
}

/// Reports an actor's exit. It arrives after all messages from that actor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExitNotice {
    /// The incarnation that ended.
    pub pid: Pid,
    /// The exit reason.
    pub reason: Exit,
    /// The receiver's relation to the actor that exited.
    pub relation: Relation,
}

/// An actor's state as JSON, returned by [`Actor::inspect`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Inspection(pub serde_json::Value);

impl Inspection {
    /// Exposes no state.
    pub fn opaque() -> Self {
        Inspection(serde_json::Value::Null)
    }

    /// Serialises a value.
    pub fn of(value: &impl Serialize) -> Self {
        Inspection(serde_json::to_value(value).unwrap_or_else(|error| serde_json::json!({ "error": error.to_string() })))
    }
}
