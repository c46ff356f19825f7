//! How a framework's own actors, its tasks and its clients reach the leading actor.

use std::{
    any::{Any, type_name},
    fmt::{self, Debug},
    marker::PhantomData,
};

use libprocess::prelude::*;

use super::{Host, Message};
use crate::{Framework, Origin, Step, messages::Refusal};

/// A callback that waits in the host's mailbox. It hides the framework's type, so that all hosts have one type of message.
pub trait Change: Debug + Send {
    fn run(self: Box<Self>, framework: &mut dyn Any, step: &mut Step);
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
pub struct Handle<F>(Pid<Message>, PhantomData<fn(F)>);

impl<F> Clone for Handle<F> {
    fn clone(&self) -> Self {
        Handle(self.0.clone(), PhantomData)
    }
}

impl<F: Framework> Handle<F> {
    /// A handle to this leader. Call it in [`Framework::start_actors`].
    pub fn new(ctx: &Context<Host<F>>) -> Handle<F> {
        Handle(ctx.me(), PhantomData)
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

    /// Runs a callback, and returns its result after the commit.
    ///
    /// The framework waits for its actors to start, so do not await this in an actor's `start`. Give it to `ctx.pipe` there.
    ///
    /// # Errors
    /// The leader has stepped down.
    pub async fn apply<T: Send + 'static>(
        &self,
        callback: impl FnOnce(&mut F, &mut Step) -> T + Send + 'static,
    ) -> Result<T, Exit> {
        let (reply, result) = Reply::pair();
        self.0.send(Message::Apply(Box::new(Closure { callback, reply, framework: PhantomData::<fn(F)> }))).await?;
        result.await.map_err(Exit::failed)
    }
}
