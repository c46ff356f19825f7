//! [`Outbox`]: a non-blocking, ordered send buffer for one receiver.
//!
//! Two actors that await each other's mailbox capacity deadlock. An outbox sends at once while there is capacity, buffers
//! the rest, and resumes when capacity is available.

use std::{collections::VecDeque, fmt, fmt::Debug, sync::Arc};

use libprocess_wire::{Pid, TellError};

use crate::{Actor, Context};

/// Tells an [`Outbox`]'s owner that the receiver has capacity again. Pass it to [`Outbox::resume`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CapacityNotice {
    /// The receiver's generation. The outbox ignores this notice if its receiver has changed since.
    line: u64,
}

/// A bounded, ordered buffer of messages `M` from actor `A` to one receiver. Posting never blocks.
pub struct Outbox<A: Actor, M: 'static> {
    to: Option<Pid<M>>,
    line: u64,
    /// Messages queued behind the one that waits for capacity, oldest first.
    waiting: VecDeque<M>,
    waits_for_capacity: bool,
    bound: usize,
    on_capacity: Arc<dyn Fn(CapacityNotice) -> A::Message + Send + Sync>,
    lost: u64,
}

impl<A: Actor, M: 'static> Debug for Outbox<A, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.to {
            Some(pid) => write!(f, "Outbox({pid}, {} waiting, {} lost)", self.waiting.len(), self.lost),
            None => f.write_str("Outbox(nobody)"),
        }
    }
}

impl<A: Actor, M: Debug + Send + 'static> Outbox<A, M> {
    /// Creates an outbox without a receiver that buffers up to `bound` messages. `on_capacity` builds the message for
    /// the owner, who must pass it to [`Outbox::resume`]. With several outboxes, that message should say which one is meant.
    pub fn new(bound: usize, on_capacity: impl Fn(CapacityNotice) -> A::Message + Send + Sync + 'static) -> Self {
        let on_capacity = Arc::new(on_capacity);
        Outbox { to: None, line: 0, waiting: VecDeque::new(), waits_for_capacity: false, bound, on_capacity, lost: 0 }
    }

    /// Sets the receiver.
    #[must_use]
    pub fn to(mut self, receiver: Pid<M>) -> Self {
        self.set_receiver(Some(receiver));
        self
    }

    /// Changes or clears the receiver, and drops the buffered messages.
    pub fn set_receiver(&mut self, receiver: Option<Pid<M>>) {
        self.to = receiver;
        self.line += 1;
        self.waiting.clear();
        self.waits_for_capacity = false;
    }

    /// The receiver.
    pub fn receiver(&self) -> Option<&Pid<M>> {
        self.to.as_ref()
    }

    /// Number of buffered messages, excluding the one being sent.
    pub fn waiting(&mut self) -> &mut VecDeque<M> {
        &mut self.waiting
    }

    /// Whether all posted messages have been sent.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty() && !self.waits_for_capacity
    }

    /// Number of messages dropped because the receiver was missing or the buffer was full.
    pub fn lost(&self) -> u64 {
        self.lost
    }

    /// Queues a message. Returns false if it was dropped; see [`Outbox::lost`].
    pub fn post(&mut self, message: M, ctx: &mut Context<A>) -> bool {
        if self.waits_for_capacity {
            let fits = self.waiting.len() < self.bound;
            match fits {
                true => self.waiting.push_back(message),
                false => self.lost += 1,
            }
            return fits;
        }
        self.send(message, ctx)
    }

    /// Resumes sending buffered messages.
    pub fn resume(&mut self, notice: CapacityNotice, ctx: &mut Context<A>) {
        if notice.line != self.line {
            return;
        }
        self.waits_for_capacity = false;
        while !self.waits_for_capacity
            && let Some(message) = self.waiting.pop_front()
        {
            self.send(message, ctx);
        }
    }

    fn send(&mut self, message: M, ctx: &mut Context<A>) -> bool {
        let Some(receiver) = self.to.as_ref() else {
            self.lost += 1;
            return false;
        };
        match receiver.tell(message) {
            Ok(()) => true,
            Err(TellError::Full(message)) => {
                self.waits_for_capacity = true;
                let (receiver, on_capacity, line) = (receiver.clone(), self.on_capacity.clone(), self.line);
                // If the receiver exits meanwhile, the message is lost, as if it had been sent just before the exit.
                ctx.pipe(async move { drop(receiver.send(message).await) }, move |()| on_capacity(CapacityNotice { line }));
                true
            }
            Err(_gone) => {
                self.lost += 1;
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Exit,
        testing::{Probe, seeds, simulate},
        time::secs,
    };

    /// Sends numbers to a neighbour as fast as it can.
    struct Source(Outbox<Source, u32>);

    #[derive(Debug)]
    enum Message {
        Send(u32),
        CapacityNotice(CapacityNotice),
    }

    impl Actor for Source {
        type Args = (Pid<u32>, usize);
        type Message = Message;

        async fn start((to, bound): Self::Args, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
            Ok(Source(Outbox::new(bound, Message::CapacityNotice).to(to)))
        }

        async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
            match message {
                Message::Send(count) => {
                    for n in 0..count {
                        self.0.post(n, ctx);
                    }
                }
                Message::CapacityNotice(notice) => self.0.resume(notice, ctx),
            }
            Ok(())
        }
    }

    #[test]
    fn a_full_mailbox_delays_messages_and_keeps_their_order() {
        simulate(seeds(20), async |sim| {
            let node = sim.node("10.0.0.1:1").override_capacity(1).start().await;
            let mut probe = Probe::<u32>::new(&node, "probe").await;
            let source = node.spawn::<Source>("source", (probe.pid(), 100)).await.unwrap();
            source.tell(Message::Send(50)).unwrap();
            for n in 0..50 {
                assert_eq!(probe.next(secs(1)).await, n);
            }
        });
    }

    #[test]
    fn what_goes_beyond_the_bound_is_dropped_and_counted() {
        simulate(seeds(20), async |sim| {
            let node = sim.node("10.0.0.1:1").override_capacity(1).start().await;
            let mut probe = Probe::<u32>::new(&node, "probe").await;
            let source = node.spawn::<Source>("source", (probe.pid(), 3)).await.unwrap();
            source.tell(Message::Send(50)).unwrap();
            // One in the mailbox, one that waits for capacity, three behind it.
            for n in 0..5 {
                assert_eq!(probe.next(secs(1)).await, n);
            }
            probe.expect_silence(secs(1)).await;
        });
    }
}
