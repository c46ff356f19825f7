//! openraft's channel traits. All but `watch` are tokio's, whose own `watch` wakes receivers in an order that no seed controls.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
};

use openraft::{
    OptionalSend, OptionalSync,
    rt::{self, watch},
};
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::{Mutex, MutexGuard, Notify, mpsc, oneshot};

pub(crate) struct Channels;

#[derive(Clone)]
pub(crate) struct Tokio<T>(T);

impl rt::Mpsc for Channels {
    type Sender<T: OptionalSend> = Tokio<mpsc::Sender<T>>;
    type Receiver<T: OptionalSend> = Tokio<mpsc::Receiver<T>>;
    type WeakSender<T: OptionalSend> = Tokio<mpsc::WeakSender<T>>;

    fn channel<T: OptionalSend>(capacity: usize) -> (Self::Sender<T>, Self::Receiver<T>) {
        let (sender, receiver) = mpsc::channel(capacity);
        (Tokio(sender), Tokio(receiver))
    }
}

impl<T: OptionalSend> rt::MpscSender<Channels, T> for Tokio<mpsc::Sender<T>> {
    async fn send(&self, message: T) -> Result<(), rt::SendError<T>> {
        self.0.send(message).await.map_err(|error| rt::SendError(error.0))
    }

    fn downgrade(&self) -> Tokio<mpsc::WeakSender<T>> {
        Tokio(self.0.downgrade())
    }
}

impl<T: OptionalSend> rt::MpscWeakSender<Channels, T> for Tokio<mpsc::WeakSender<T>> {
    fn upgrade(&self) -> Option<Tokio<mpsc::Sender<T>>> {
        self.0.upgrade().map(Tokio)
    }
}

impl<T: OptionalSend> rt::MpscReceiver<T> for Tokio<mpsc::Receiver<T>> {
    fn recv(&mut self) -> impl Future<Output = Option<T>> + OptionalSend {
        self.0.recv()
    }

    fn try_recv(&mut self) -> Result<T, rt::TryRecvError> {
        self.0.try_recv().map_err(|error| match error {
            mpsc::error::TryRecvError::Empty => rt::TryRecvError::Empty,
            mpsc::error::TryRecvError::Disconnected => rt::TryRecvError::Disconnected,
        })
    }
}

impl rt::Oneshot for Channels {
    type Sender<T: OptionalSend> = Tokio<oneshot::Sender<T>>;
    type Receiver<T: OptionalSend> = oneshot::Receiver<T>;
    type ReceiverError = oneshot::error::RecvError;

    fn channel<T: OptionalSend>() -> (Self::Sender<T>, Self::Receiver<T>) {
        let (sender, receiver) = oneshot::channel();
        (Tokio(sender), receiver)
    }
}

impl<T: OptionalSend> rt::OneshotSender<T> for Tokio<oneshot::Sender<T>> {
    fn send(self, value: T) -> Result<(), T> {
        self.0.send(value)
    }
}

impl<T: OptionalSend + 'static> rt::Mutex<T> for Tokio<Mutex<T>> {
    type Guard<'a> = MutexGuard<'a, T>;

    fn new(value: T) -> Self {
        Tokio(Mutex::new(value))
    }

    fn lock(&self) -> impl Future<Output = Self::Guard<'_>> + OptionalSend {
        self.0.lock()
    }
}

struct Watched<T> {
    value: RwLock<T>,
    version: AtomicU64,
    closed: AtomicBool,
    changed: Notify,
}

/// Shared by all senders; closes the channel when dropped.
struct Open<T>(Arc<Watched<T>>);

impl<T> Drop for Open<T> {
    fn drop(&mut self) {
        self.0.closed.store(true, SeqCst);
        self.0.changed.notify_waiters();
    }
}

pub(crate) struct WatchSender<T>(Arc<Open<T>>);

pub(crate) struct WatchReceiver<T> {
    watched: Arc<Watched<T>>,
    seen: u64,
}

impl<T> Clone for WatchSender<T> {
    fn clone(&self) -> Self {
        WatchSender(self.0.clone())
    }
}

impl<T> Clone for WatchReceiver<T> {
    fn clone(&self) -> Self {
        WatchReceiver { watched: self.watched.clone(), seen: self.seen }
    }
}

impl rt::Watch for Channels {
    type Sender<T: OptionalSend + OptionalSync> = WatchSender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = WatchReceiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(value: T) -> (WatchSender<T>, WatchReceiver<T>) {
        let watched =
            Arc::new(Watched { value: value.into(), version: 0.into(), closed: false.into(), changed: Notify::new() });
        (WatchSender(Arc::new(Open(watched.clone()))), WatchReceiver { watched, seen: 0 })
    }
}

impl<T: OptionalSend + OptionalSync> rt::WatchSender<Channels, T> for WatchSender<T> {
    fn send(&self, value: T) -> Result<(), watch::SendError<T>> {
        if Arc::strong_count(&self.0.0) == 1 {
            return Err(watch::SendError(value));
        }
        self.send_if_modified(|current| {
            *current = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let watched = &self.0.0;
        let modified = modify(&mut watched.value.write());
        if modified {
            watched.version.fetch_add(1, SeqCst);
            watched.changed.notify_waiters();
        }
        modified
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.0.value.read()
    }

    fn subscribe(&self) -> WatchReceiver<T> {
        WatchReceiver { watched: self.0.0.clone(), seen: self.0.0.version.load(SeqCst) }
    }
}

impl<T: OptionalSend + OptionalSync> rt::WatchReceiver<Channels, T> for WatchReceiver<T> {
    async fn changed(&mut self) -> Result<(), watch::RecvError> {
        loop {
            let changed = self.watched.changed.notified();
            let version = self.watched.version.load(SeqCst);
            if std::mem::replace(&mut self.seen, version) != version {
                return Ok(());
            }
            if self.watched.closed.load(SeqCst) {
                return Err(watch::RecvError(()));
            }
            changed.await;
        }
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.watched.value.read()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        self.seen = self.watched.version.load(SeqCst);
        self.watched.value.read()
    }
}
