//! How a framework's own actors, its tasks and its clients reach the leading actor.

use std::{
    any::{Any, type_name},
    fmt::{self, Debug},
    marker::PhantomData,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use libprocess::{Variant, VariantNames, http::calls, prelude::*};
use mesos_access::{Approver, security::Security};

use super::{Host, Message};
use crate::{Framework, Origin, Step, messages::Refusal};

/// What [`ActorInfo::current`](libprocess::ActorInfo::current) says of an actor in its `start`.
const STARTING: &str = "(starting)";

/// A callback that waits in the host's mailbox. It hides the framework's type, so that all hosts have one type of message.
pub trait Change: Debug + Send {
    fn run(self: Box<Self>, framework: &mut dyn Any, step: &mut Step);

    /// What traces and handler times show for the user's message, if there is one.
    fn variant(&self, _names: &VariantNames) -> Option<Variant> {
        None
    }
}

struct Call<F, M> {
    message: M,
    admitted: Result<Origin, Refusal>,
    callback: fn(&mut F, &Origin, M, &mut Step),
}

impl<F, M: Debug> Debug for Call<F, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message.fmt(f)
    }
}

impl<F: 'static, M: Wire + Debug> Change for Call<F, M> {
    fn run(self: Box<Self>, framework: &mut dyn Any, step: &mut Step) {
        match self.admitted {
            Ok(origin) => (self.callback)(downcast(framework), &origin, self.message, step),
            Err(why) => tracing::info!(target: "audit", protocol = M::NAME, why = why.to_string(), "denied"),
        }
    }

    fn variant(&self, names: &VariantNames) -> Option<Variant> {
        Some(names.of(&self.message))
    }
}

struct Closure<F, C, T: Send + 'static> {
    callback: C,
    reply: Reply<T>,
    framework: PhantomData<fn(F)>,
}

impl<F, C, T: Send> Debug for Closure<F, C, T> {
    /// Names the function that has the closure.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(type_name::<C>().trim_end_matches("::{{closure}}"))
    }
}

impl<F: 'static, C: FnOnce(&mut F, &mut Step) -> T + Send, T: Send> Change for Closure<F, C, T> {
    fn run(self: Box<Self>, framework: &mut dyn Any, step: &mut Step) {
        let Closure { callback, reply, .. } = *self;
        let value = callback(downcast(framework), step);
        step.after_commit(move || reply.send(value));
    }
}

fn downcast<F: 'static>(framework: &mut dyn Any) -> &mut F {
    framework.downcast_mut().expect("a handle has the type of its host")
}

/// Lets a framework's own actors run callbacks on its state. It is valid for one leader.
pub struct Handle<F> {
    host: Pid<Message>,
    node: Node,
    /// The host has been seen past its start.
    has_started: Arc<AtomicBool>,
    framework: PhantomData<fn(F)>,
}

impl<F> Clone for Handle<F> {
    fn clone(&self) -> Self {
        let Handle { host, node, has_started, framework } = self;
        Handle { host: host.clone(), node: node.clone(), has_started: has_started.clone(), framework: *framework }
    }
}

impl<F: Framework> Handle<F> {
    /// A handle to this leader. Call it in [`Framework::start_actors`].
    pub fn new(ctx: &Context<Host<F>>) -> Handle<F> {
        Handle { host: ctx.me(), node: ctx.node(), has_started: Arc::default(), framework: PhantomData }
    }

    /// Accepts messages of type `M` at the leading actor, and runs `callback` for each. Call it in [`Framework::start_actors`].
    ///
    /// They may come from the framework's own executors and tasks, and from callers that may write to its routes. Other
    /// messages are dropped. Send a reply that depends on stored state from [`Step::after_commit`].
    pub fn serve<M: Wire + Debug>(ctx: &mut Context<Host<F>>, callback: fn(&mut F, &Origin, M, &mut Step)) -> Pid<M> {
        ctx.after(secs(0), "admit", Message::AdmitTasks);
        let node = ctx.node();
        ctx.port_for(&Role::ALL, move |sender, message| {
            let admitted = Origin::admit(&node, &F::DESCRIPTOR, sender);
            Message::Call(Box::new(Call { message, admitted, callback }))
        })
    }

    /// Like [`serve`](Self::serve), and also takes `M` as JSON, as `mesos call` sends it. Call it for at most one type.
    ///
    /// # Errors
    /// `M` has no variant with one `Reply`, or a part of it cannot be described.
    pub fn serve_with_json<M: Wire + Debug>(
        ctx: &mut Context<Host<F>>,
        callback: fn(&mut F, &Origin, M, &mut Step),
    ) -> Result<Pid<M>, Exit> {
        let node = ctx.node();
        calls::add_wrapped(&node, F::DESCRIPTOR.name, ctx.me(), move |node, request, message| {
            // The route's gate has applied the same rule as `Origin::admit`.
            let admitted = Ok(Origin { pid: None, executor: None, approver: Approver::of(node, request) });
            Message::Call(Box::new(Call { message, admitted, callback }))
        })?;
        if F::DESCRIPTOR.authorises_requests {
            Security::of(&node).trust_handler(calls::ROUTE);
        }
        Ok(Handle::serve(ctx, callback))
    }

    /// Runs a callback, and returns its result after the commit.
    ///
    /// # Errors
    /// The leader has stepped down. Or an actor awaits this in its `start`, while the leader waits for its actors to start.
    pub async fn apply<T: Send + 'static>(
        &self,
        callback: impl FnOnce(&mut F, &mut Step) -> T + Send + 'static,
    ) -> Result<T, Exit> {
        if self.would_deadlock() {
            return Err(Exit::failed(
                "Handle::apply cannot be awaited in the start of a framework's actor, because the framework waits for that \
                 start; pass the data in the actor's arguments, or give the call to ctx.pipe",
            ));
        }
        let (reply, result) = Reply::pair();
        self.host.send(Message::Apply(Box::new(Closure { callback, reply, framework: PhantomData::<fn(F)> }))).await?;
        result.await.map_err(Exit::failed)
    }

    /// Whether both the host and the calling actor are in their `start`. A future that an actor has piped does not count.
    fn would_deadlock(&self) -> bool {
        if self.has_started.load(Ordering::Relaxed) {
            return false;
        }
        let mut starting = self.node.list_actors();
        starting.retain(|actor| actor.current.as_deref() == Some(STARTING));
        let host = self.host.address();
        if !starting.iter().any(|actor| *actor.id == *host.name) {
            self.has_started.store(true, Ordering::Relaxed);
            return false;
        }
        starting.into_iter().any(|actor| self.node.untyped(&Address::new(actor.id, host.node)).route().runs_now())
    }
}
