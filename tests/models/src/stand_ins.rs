//! Minimal stubs of a mailbox's dependencies, under their names in libprocess.
//!
//! State kept only for assertions is behind the standard library's locks: loom does not see them, so they add no steps and
//! no order that could hide a race.

pub(crate) mod actor {
    pub(crate) use super::{lifecycle, message_context};

    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub(crate) enum Exit {
        Normal,
        Killed,
        NoSuchActor,
        Failed,
    }

    impl Exit {
        pub(crate) fn failed(_why: &str) -> Exit {
            Exit::Failed
        }
    }

    pub(crate) struct ExitNotice;
    pub(crate) struct Inspection;
}

pub(crate) mod message_context {
    use std::time::Duration;

    #[derive(Default)]
    #[allow(dead_code, reason = "a mailbox only writes it")]
    pub(crate) struct MessageContext {
        pub(crate) deadline: Option<Duration>,
        pub(crate) asked: bool,
        pub(crate) tag: u32,
    }

    impl MessageContext {
        pub(crate) fn going(_ends: Option<Duration>) -> Option<MessageContext> {
            None
        }
    }

    pub(crate) struct WithContext<M> {
        #[allow(dead_code, reason = "a mailbox only writes it")]
        pub(crate) msg_context: MessageContext,
        pub(crate) message: M,
    }

    pub(crate) fn current() -> Option<MessageContext> {
        None
    }

    pub(crate) fn sender() -> (u64, Option<MessageContext>) {
        (0, None)
    }

    pub(crate) fn with_context(_carried: MessageContext, f: impl FnOnce()) {
        f();
    }
}

pub(crate) mod engine {
    use std::{
        sync::{Arc, Mutex},
        time::Duration,
    };

    use crate::primitives::Signal;

    pub(crate) trait Runnable: Send + Sync {
        fn run(self: Arc<Self>);
    }

    /// The worker of one actor.
    pub(crate) struct Worker {
        pub(crate) clock: Clock,
        pub(crate) ready: Mutex<Option<Arc<dyn Runnable>>>,
        enqueued: Signal,
    }

    impl Worker {
        pub(crate) fn new() -> Self {
            Worker { clock: Clock, ready: Mutex::new(None), enqueued: Signal::new() }
        }

        pub(crate) fn enqueue(&self, actor: Arc<dyn Runnable>) {
            let before = self.ready.lock().unwrap().replace(actor);
            assert!(before.is_none(), "an actor is in the queue at most once");
            self.enqueued.raise();
        }

        /// Waits until the actor is in the queue, and gives it a turn.
        pub(crate) fn run_next(&self) {
            self.enqueued.wait();
            let actor = self.ready.lock().unwrap().take();
            actor.unwrap().run();
        }

        pub(crate) fn now(&self) -> Duration {
            self.clock.lately()
        }

        pub(crate) fn lull(&self) {}

        pub(crate) fn lend_turn(&self, _slot: *const ()) {}
    }

    /// A frozen clock.
    pub(crate) struct Clock;

    impl Clock {
        pub(crate) fn lately(&self) -> Duration {
            Duration::ZERO
        }
    }
}

pub(crate) mod lifecycle {
    use std::{
        fmt::Debug,
        pin::Pin,
        sync::Arc,
        task::{Context, Poll},
        time::Duration,
    };

    use futures_util::task::waker_ref;

    use crate::{
        actor::Exit,
        libprocess::mailbox::{AnySlot, Head, Slot},
    };

    pub(crate) type IncarnationFuture = Pin<Box<dyn Future<Output = Exit> + Send>>;

    pub(crate) struct Relations;

    /// Polls the incarnation once, unless it was killed. What it leaves at its end becomes dead letters.
    pub(crate) fn turn<M: Debug + Send + 'static>(slot: &Arc<Slot<M>>) {
        let mut held = slot.future.lock();
        let Some(future) = held.as_mut() else { return };
        let polled = match slot.head.is_killed() {
            true => Poll::Ready(Exit::Killed),
            false => future.as_mut().poll(&mut Context::from_waker(&waker_ref(slot))),
        };
        let Poll::Ready(exit) = polled else { return };
        *held = None;
        drop(held);
        slot.discard(&exit);
        *slot.head.node.exit.lock().unwrap() = Some(exit);
    }

    pub(crate) fn hurry(_head: &Head, _counter: u64) {}

    impl Head {
        pub(crate) fn begin(&self, _now: Duration) {}
    }
}

pub(crate) mod node {
    use std::{
        any::Any,
        net::SocketAddr,
        sync::{Mutex, atomic::AtomicU64},
        task::Waker,
        time::Duration,
    };

    use libprocess_wire::{Name, NodeIncarnation, Runtime, TimerKey};

    use crate::{actor::Exit, engine::Worker, rig::Message};

    #[derive(Default)]
    pub(crate) struct NodeCore {
        pub(crate) incarnation: NodeIncarnation,
        pub(crate) dead_letters: DeadLetters,
        pub(crate) observers: Observers,
        pub(crate) given_up: AtomicU64,
        pub(crate) displaced: AtomicU64,
        /// Why the last incarnation ended.
        pub(crate) exit: Mutex<Option<Exit>>,
    }

    impl NodeCore {
        pub(crate) fn address(&self) -> SocketAddr {
            ([127, 0, 0, 1], 0).into()
        }

        pub(crate) fn left(&self, _home: &Worker) {}
    }

    impl Runtime for NodeCore {
        fn now(&self) -> Duration {
            Duration::ZERO
        }

        fn arm(&self, _at: Duration, _waker: Waker) -> TimerKey {
            unreachable!("no model waits for a time")
        }

        fn disarm(&self, _key: TimerKey) {}
    }

    #[derive(Default)]
    pub(crate) struct DeadLetters(pub(crate) Mutex<Vec<(u32, Exit)>>);

    impl DeadLetters {
        pub(crate) fn note(&self, _to: &Name, _from: u64, why: Exit, message: &dyn Any) {
            self.0.lock().unwrap().push((**message.downcast_ref::<Message>().unwrap(), why));
        }
    }

    #[derive(Default)]
    pub(crate) struct Observers;

    impl Observers {
        pub(crate) fn look(&self) -> bool {
            false
        }
    }
}

pub(crate) mod current {
    use crate::engine::Worker;

    pub(crate) fn current_sender() -> u64 {
        0
    }

    pub(crate) fn has_turn(_slot: *const ()) -> bool {
        false
    }

    pub(crate) fn works_at(_home: &Worker) -> bool {
        false
    }
}

pub(crate) mod observers {
    pub(crate) use super::preview;
}

pub(crate) mod preview {
    use crate::libprocess::mailbox::Envelope;

    pub(crate) struct QueuedMessage;

    pub(crate) fn waiting<M>(_envelope: &Envelope<M>, _now_ms: u32) -> QueuedMessage {
        QueuedMessage
    }
}
