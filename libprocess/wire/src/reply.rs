//! [`Reply`]: the return channel of a local or remote request.

mod adapted;
pub(crate) mod json;
pub(crate) mod relayed;

use std::{
    fmt,
    future::{Future, poll_fn},
    marker::PhantomData,
    net::SocketAddr,
    pin::{Pin, pin},
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{
        DeserializeOwned, MapAccess, SeqAccess,
        value::{MapAccessDeserializer, SeqAccessDeserializer},
    },
    ser::Error as _,
};

use self::adapted::{AdaptedPort, AnyUnwanted};
use crate::{
    AskError, NodeIncarnation, TimerKey, codec,
    layout::tracer,
    oneshot::{Answer, Dropped, OneShot, dropped},
    scope::{self, Asked, Exported, Scope},
};

static OBSERVER: OnceLock<fn(Duration)> = OnceLock::new();

/// From now on, the thread that replies to a request calls `observer` with that request's deadline.
pub fn observe_replies(observer: fn(Duration)) {
    OBSERVER.get_or_init(|| observer);
}

/// Identifies a pending request, for routing its reply.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Token {
    /// Advertised address of the asking node.
    pub node: SocketAddr,
    /// That node's incarnation. A restarted node must not get the reply.
    pub life: NodeIncarnation,
    /// The request's id on that node.
    pub id: u64,
}

enum Port<T> {
    Local(Arc<OneShot<T>>),
    Far(FarPort<T>),
    Adapted(AdaptedPort<T>),
}

/// Holds a [`Port`] in two words. Serialising a reply must take the port out through a shared reference.
enum Slot<T> {
    Empty,
    /// The common case, which needs neither an allocation nor a lock.
    Local {
        shot: Arc<OneShot<T>>,
        is_taken: AtomicBool,
    },
    Boxed(Box<Mutex<Option<Port<T>>>>),
}

impl<T> Slot<T> {
    #[inline]
    fn into_port(self) -> Option<Port<T>> {
        match self {
            Slot::Empty => None,
            Slot::Local { shot, is_taken } => (!is_taken.into_inner()).then_some(Port::Local(shot)),
            Slot::Boxed(port) => port.into_inner().unwrap_or_else(PoisonError::into_inner),
        }
    }

    fn take_shared(&self) -> Option<Port<T>> {
        match self {
            Slot::Empty => None,
            Slot::Local { shot, is_taken } => (!is_taken.swap(true, Ordering::Relaxed)).then(|| Port::Local(shot.clone())),
            Slot::Boxed(port) => lock(port).take(),
        }
    }

    fn with_port<R>(&self, read: impl FnOnce(&Port<T>) -> R) -> Option<R> {
        match self {
            Slot::Local { shot, is_taken } if !is_taken.load(Ordering::Relaxed) => Some(read(&Port::Local(shot.clone()))),
            Slot::Boxed(port) => lock(port).as_ref().map(read),
            Slot::Empty | Slot::Local { .. } => None,
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

struct FarPort<T> {
    asked: Asked,
    /// The caller's deadline, on this node's clock.
    deadline: Option<Duration>,
    scope: Arc<dyn Scope>,
    send: Box<dyn FnOnce(Result<T, AskError>) + Send>,
}

/// Sends the reply to one request. Dropping it unused logs a warning, and the caller gets an error when the handler next
/// awaits or returns.
///
/// It can be sent to other actors and nodes, and still reaches the original caller. It is `Send` and `Sync`, and takes two words.
pub struct Reply<T: Send + 'static> {
    slot: Slot<T>,
}

impl<T> Port<T> {
    fn finish(self, result: Result<T, AskError>) {
        match self {
            Port::Local(shot) => shot.complete(result),
            Port::Far(far) => {
                far.scope.settled(&far.asked);
                (far.send)(result);
            }
            Port::Adapted(adapted) => adapted.0.finish(result),
        }
    }

    /// An adapted reply leaves this to the original.
    fn deadline(&self) -> Option<Duration> {
        match self {
            Port::Local(shot) => shot.deadline,
            Port::Far(far) => far.deadline,
            Port::Adapted(_) => None,
        }
    }

    fn is_wanted(&self) -> bool {
        match self {
            Port::Local(shot) => shot.is_wanted(),
            Port::Far(far) => is_wanted(&far.scope, &far.asked, far.deadline),
            Port::Adapted(adapted) => adapted.0.is_wanted(),
        }
    }
}

impl<T: Send + 'static> Reply<T> {
    /// Creates a reply, and the future that receives its value.
    pub fn pair() -> (Reply<T>, Answer<T>) {
        Reply::pair_until(None)
    }

    /// Like [`Reply::pair`], for a request whose message has this deadline.
    #[doc(hidden)]
    pub fn pair_until(deadline: Option<Duration>) -> (Reply<T>, Answer<T>) {
        let shot = OneShot::new(deadline);
        (Reply::new(Port::Local(shot.clone())), Answer::of(shot))
    }

    /// Sends the reply. Does nothing if the caller has stopped waiting.
    pub fn send(self, answer: T) {
        self.finish(Ok(answer));
    }

    /// Fails the request with this error.
    ///
    /// `NoSuchActor` and `Full` tell the caller that the request had no effect and may be repeated. After an effect, do not pass
    /// them on from a nested request; use `HandlerFailed`.
    pub fn refuse(self, why: AskError) {
        self.finish(Err(why));
    }

    /// Whether the caller is still waiting. False after a timeout, cancellation, the caller's exit or the loss of its node.
    ///
    /// A request forwarded across several nodes detects only the timeout.
    pub fn is_wanted(&self) -> bool {
        self.slot.with_port(Port::is_wanted).unwrap_or(false)
    }

    /// Resolves when [`Reply::is_wanted`] becomes false.
    pub fn unwanted(&self) -> Unwanted<T> {
        let watch = self.slot.with_port(|port| match port {
            Port::Local(shot) => Watch::Local(shot.clone()),
            Port::Far(far) => Watch::Far {
                scope: far.scope.clone(),
                asked: far.asked,
                deadline: far.deadline,
                timer: None,
                attended: None,
            },
            Port::Adapted(adapted) => Watch::Adapted(adapted.0.unwanted()),
        });
        Unwanted(watch.unwrap_or(Watch::Over))
    }

    /// Runs `work`, or cancels it and returns `None` if the caller stops waiting.
    pub fn while_wanted<F: Future>(&self, work: F) -> impl Future<Output = Option<F::Output>> + use<T, F> {
        let mut unwanted = self.unwanted();
        async move {
            let mut work = pin!(work);
            poll_fn(|cx| match work.as_mut().poll(cx) {
                Poll::Ready(done) => Poll::Ready(Some(done)),
                Poll::Pending => Pin::new(&mut unwanted).poll(cx).map(|()| None),
            })
            .await
        }
    }

    #[inline]
    fn new(port: Port<T>) -> Reply<T> {
        let slot = match port {
            Port::Local(shot) => Slot::Local { shot, is_taken: AtomicBool::new(false) },
            port => Slot::Boxed(Box::new(Mutex::new(Some(port)))),
        };
        Reply { slot }
    }

    #[inline]
    fn take_port(&mut self) -> Option<Port<T>> {
        std::mem::replace(&mut self.slot, Slot::Empty).into_port()
    }

    fn finish(mut self, result: Result<T, AskError>) {
        if let Some(port) = self.take_port() {
            if let (Some(deadline), Some(observer)) = (port.deadline(), OBSERVER.get()) {
                observer(deadline);
            }
            port.finish(result);
        }
    }
}

impl<T: Send + 'static> Drop for Reply<T> {
    fn drop(&mut self) {
        let Some(port) = self.take_port() else { return };
        let why = match dropped() {
            Dropped::Unanswered if port.is_wanted() => {
                return scope::let_go(LetGo {
                    answer: std::any::type_name::<T>(),
                    tell: Some(Box::new(|why| port.finish(Err(why)))),
                });
            }
            Dropped::Unanswered => AskError::Unanswered,
            Dropped::HandlerFailed => AskError::HandlerFailed,
            Dropped::NoSuchActor | Dropped::TakenBack => AskError::NoSuchActor,
            Dropped::TooLate => AskError::TimedOut,
            Dropped::Displaced => AskError::Full,
        };
        port.finish(Err(why));
    }
}

/// A request whose reply was dropped. Settling it reports `Unanswered`; dropping it reports `HandlerFailed`.
pub struct LetGo {
    /// The reply's type name.
    pub answer: &'static str,
    tell: Option<Box<dyn FnOnce(AskError) + Send>>,
}

impl LetGo {
    /// Reports [`AskError::Unanswered`] to the caller.
    pub fn settle(mut self) {
        self.tell(AskError::Unanswered);
    }

    fn tell(&mut self, why: AskError) {
        if let Some(tell) = self.tell.take() {
            tell(why);
        }
    }
}

impl Drop for LetGo {
    fn drop(&mut self) {
        self.tell(AskError::HandlerFailed);
    }
}

impl<T: Send + 'static> fmt::Debug for Reply<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reply")
    }
}

/// The future of [`Reply::unwanted`].
pub struct Unwanted<T>(Watch<T>);

enum Watch<T> {
    Local(Arc<OneShot<T>>),
    Far { scope: Arc<dyn Scope>, asked: Asked, deadline: Option<Duration>, timer: Option<TimerKey>, attended: Option<u64> },
    Adapted(AnyUnwanted),
    Over,
}

impl<T> Unpin for Unwanted<T> {}

impl<T> Unwanted<T> {
    fn disarm(&mut self) {
        let Watch::Far { scope, asked, timer, attended, .. } = &mut self.0 else { return };
        if let Some(timer) = timer.take() {
            scope.runtime().disarm(timer);
        }
        if let Some(attended) = attended.take() {
            scope.leave(asked, attended);
        }
    }
}

impl<T> Future for Unwanted<T> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.disarm();
        match &mut self.0 {
            Watch::Local(shot) => shot.poll_unwanted(cx),
            Watch::Adapted(original) => original.as_mut().poll(cx),
            Watch::Over => Poll::Ready(()),
            Watch::Far { scope, asked, deadline, timer, attended } => {
                // Register before checking, so that a cancellation in between is not missed.
                *attended = Some(scope.attend(asked, cx.waker().clone()));
                if !is_wanted(scope, asked, *deadline) {
                    return Poll::Ready(());
                }
                *timer = deadline.map(|at| scope.runtime().arm(at, cx.waker().clone()));
                Poll::Pending
            }
        }
    }
}

impl<T> Drop for Unwanted<T> {
    fn drop(&mut self) {
        self.disarm();
    }
}

/// Whether the remote caller is still waiting, as far as this node knows.
fn is_wanted(scope: &Arc<dyn Scope>, asked: &Asked, deadline: Option<Duration>) -> bool {
    deadline.is_none_or(|at| scope.runtime().now() < at) && scope.is_wanted(asked)
}

fn encode_answer<T: Serialize>(answer: &T) -> Result<Vec<u8>, AskError> {
    codec::encode(answer).map_err(|error| match error {
        codec::CodecError::TooLarge => AskError::TooLarge,
        codec::CodecError::Malformed(_) => AskError::NotUnderstood,
    })
}

fn decode_result<T: DeserializeOwned>(result: Result<&[u8], AskError>) -> Result<T, AskError> {
    codec::decode(result?).map_err(|_| AskError::NotUnderstood)
}

struct Pending<T>(Arc<OneShot<T>>);

impl<T: DeserializeOwned + Send> Exported for Pending<T> {
    fn complete(self: Box<Self>, result: Result<&[u8], AskError>) {
        self.0.complete(decode_result(result));
    }

    fn is_wanted(&self) -> bool {
        self.0.is_wanted()
    }
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Serialize for Reply<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let token = match self.slot.take_shared() {
            Some(port) if relayed::is_active() => relayed::put(Reply::new(port)).map_err(S::Error::custom)?,
            Some(Port::Local(shot)) => {
                let (node, token) = scope::export(Box::new(Pending(shot.clone()))).map_err(S::Error::custom)?;
                shot.goes_away(node, token.id);
                token
            }
            Some(Port::Far(far)) => far.asked.token,
            Some(Port::Adapted(adapted)) => scope::export(Box::new(adapted)).map_err(S::Error::custom)?.1,
            None => return Err(S::Error::custom("a reply can be serialised only once")),
        };
        token.serialize(serializer)
    }
}

impl<'de, T: Serialize + DeserializeOwned + Send + 'static> Deserialize<'de> for Reply<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_newtype_struct(tracer::REPLY, ReplyVisitor(PhantomData))
    }
}

/// See [`tracer::REPLY`].
struct ReplyVisitor<T>(PhantomData<T>);

impl<'de, T: Serialize + DeserializeOwned + Send + 'static> serde::de::Visitor<'de> for ReplyVisitor<T> {
    type Value = Reply<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a reply")
    }

    fn visit_none<E>(self) -> Result<Reply<T>, E> {
        Ok(Reply { slot: Slot::Empty })
    }

    fn visit_some<D: Deserializer<'de>>(self, tracer: D) -> Result<Reply<T>, D::Error> {
        T::deserialize(tracer)?;
        self.visit_none()
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<Reply<T>, D::Error> {
        deserializer.deserialize_struct("Token", &["node", "life", "id"], self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, fields: A) -> Result<Reply<T>, A::Error> {
        Reply::from_token(Token::deserialize(SeqAccessDeserializer::new(fields))?).map_err(serde::de::Error::custom)
    }

    /// The codec never calls this, so the conversion to JSON is compiled only for the types that are called with JSON.
    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<Reply<T>, A::Error> {
        if json::is_active() {
            return json::take().map_err(serde::de::Error::custom);
        }
        Reply::from_token(Token::deserialize(MapAccessDeserializer::new(fields))?).map_err(serde::de::Error::custom)
    }
}

impl<T: Serialize + Send + 'static> Reply<T> {
    fn from_token(token: Token) -> Result<Reply<T>, &'static str> {
        if relayed::is_active() {
            return relayed::take();
        }
        let answers = scope::current()?;
        let asked = answers.asked(token)?;
        let (scope, deadline) = (answers.clone(), answers.deadline());
        let send = move |result: Result<T, AskError>| {
            let bytes = result.and_then(|answer| encode_answer(&answer));
            answers.answer(token, bytes);
        };
        Ok(Reply::new(Port::Far(FarPort { asked, deadline, scope, send: Box::new(send) })))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn reply_is_two_words_and_can_be_shared_by_threads() {
        assert_eq!(size_of::<Reply<[u64; 8]>>(), 2 * size_of::<usize>());
        // Its value need not be `Sync`.
        let (reply, answer) = Reply::<Cell<u8>>::pair();
        std::thread::scope(|scope| assert!(scope.spawn(|| reply.is_wanted()).join().unwrap()));
        drop(answer);
        assert!(!reply.is_wanted());
    }

    #[test]
    fn only_one_of_two_threads_serialises_a_reply() {
        for _ in 0..100 {
            let (reply, _answer) = Reply::<u8>::pair();
            let encode = || relayed::relay(None, || codec::encode(&reply)).1.map(|encoded| encoded.send(vec![7]));
            let sent = std::thread::scope(|scope| [scope.spawn(encode), scope.spawn(encode)].map(|thread| thread.join()));
            assert_eq!(sent.into_iter().filter_map(Result::unwrap).count(), 1);
        }
    }
}
