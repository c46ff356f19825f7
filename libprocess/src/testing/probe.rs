//! Test probes.

use std::{
    collections::VecDeque,
    fmt::Debug,
    future::poll_fn,
    sync::Arc,
    task::{Poll, Waker},
    time::Duration,
};

use libprocess_wire::{AskError, Name, Pid, Wire};
use parking_lot::Mutex;

use crate::{Actor, Context, Exit, Node, Sender, node::within};

/// A message that a probe received.
#[derive(Debug)]
pub struct Heard<M> {
    /// The sender, if the message came through a port.
    pub from: Option<Sender>,
    /// The message.
    pub message: M,
}

struct Queue<M> {
    heard: VecDeque<Heard<M>>,
    waiting: Option<Waker>,
}

struct Ear<M>(Arc<Mutex<Queue<M>>>);

impl<M> Clone for Ear<M> {
    fn clone(&self) -> Self {
        Ear(self.0.clone())
    }
}

impl<M> Ear<M> {
    fn new() -> Self {
        Ear(Arc::new(Mutex::new(Queue { heard: VecDeque::new(), waiting: None })))
    }

    fn hear(&self, heard: Heard<M>) {
        let mut queue = self.0.lock();
        queue.heard.push_back(heard);
        let waiting = queue.waiting.take();
        drop(queue);
        if let Some(waker) = waiting {
            waker.wake();
        }
    }
}

/// The probe actor for local messages.
struct Stand<M>(Ear<M>);

impl<M: Debug + Send + 'static> Actor for Stand<M> {
    type Args = Ear<M>;
    type Message = M;

    async fn start(ear: Ear<M>, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Stand(ear))
    }

    async fn handle(&mut self, message: M, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.0.hear(Heard { from: None, message });
        Ok(())
    }
}

/// The probe actor with a port, for local and remote messages.
struct Porter<M>(Ear<M>);

impl<M: Wire + Debug> Actor for Porter<M> {
    type Args = Ear<M>;
    type Message = Heard<M>;

    async fn start(ear: Ear<M>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|from, message: M| Heard { from: Some(from), message });
        Ok(Porter(ear))
    }

    async fn handle(&mut self, heard: Heard<M>, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.0.hear(heard);
        Ok(())
    }
}

/// A test actor that records its messages. Works in the simulator and on threads.
pub struct Probe<M: 'static> {
    node: Node,
    pid: Pid<M>,
    ear: Ear<M>,
}

impl<M: Debug + Send + 'static> Probe<M> {
    /// Starts a probe for local senders.
    ///
    /// # Panics
    /// If the name is taken.
    pub async fn new(node: &Node, name: impl Into<Name>) -> Probe<M> {
        Probe::small(node, name, crate::CAPACITY).await
    }

    /// Like [`Probe::new`] with this mailbox capacity. Suspend the probe to simulate a slow receiver.
    ///
    /// # Panics
    /// If the name is taken.
    pub async fn small(node: &Node, name: impl Into<Name>, capacity: usize) -> Probe<M> {
        let ear = Ear::new();
        let pid = node.spawn::<Stand<M>>(name, ear.clone()).capacity(capacity).await;
        let pid = pid.unwrap_or_else(|error| panic!("the probe did not start: {error}"));
        Probe { node: node.clone(), pid, ear }
    }

    /// The probe's PID.
    pub fn pid(&self) -> Pid<M> {
        self.pid.clone()
    }

    /// The probe's node.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Waits for the next message. Returns `None` on timeout.
    pub async fn try_next(&mut self, timeout: Duration) -> Option<Heard<M>> {
        let ear = self.ear.clone();
        let next = poll_fn(|cx| {
            let mut queue = ear.0.lock();
            match queue.heard.pop_front() {
                Some(heard) => Poll::Ready(Ok::<_, AskError>(heard)),
                None => {
                    queue.waiting = Some(cx.waker().clone());
                    Poll::Pending
                }
            }
        });
        within(&self.node.core, timeout, next).await.ok()
    }

    /// Waits for the next message and its sender.
    ///
    /// # Panics
    /// On timeout.
    pub async fn next_with_sender(&mut self, timeout: Duration) -> Heard<M> {
        let heard = self.try_next(timeout).await;
        heard.unwrap_or_else(|| panic!("{} received no message within {timeout:?}", self.pid))
    }

    /// Waits for the next message.
    ///
    /// # Panics
    /// On timeout.
    pub async fn next(&mut self, timeout: Duration) -> M {
        self.next_with_sender(timeout).await.message
    }

    /// Asserts that no message arrives for this long.
    ///
    /// # Panics
    /// If a message arrives or is already buffered.
    pub async fn expect_silence(&mut self, time: Duration) {
        if let Some(heard) = self.try_next(time).await {
            panic!("{} received {:?} where silence was expected", self.pid, heard.message);
        }
    }

    /// Takes all buffered messages.
    pub fn drain(&mut self) -> Vec<M> {
        self.ear.0.lock().heard.drain(..).map(|heard| heard.message).collect()
    }
}

impl<M: Wire + Debug> Probe<M> {
    /// Starts a probe with a port, which accepts remote messages and records their senders.
    ///
    /// # Panics
    /// If the name is taken.
    pub async fn with_port(node: &Node, name: impl Into<Name>) -> Probe<M> {
        let ear = Ear::new();
        let porter = node.spawn::<Porter<M>>(name, ear.clone()).await;
        let porter = porter.unwrap_or_else(|error| panic!("the probe did not start: {error}"));
        Probe { node: node.clone(), pid: node.pid(&porter.address()), ear }
    }
}
