//! A namespace's lease, for electing one active instance of a framework.

use std::{fmt, sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, FutureExt, Shared};
use libprocess::{Reply, time::millis};
use mesos_protocol::messages::state::{Request, StateError};
use parking_lot::Mutex;

use super::{Error, Store, new_session};
use mesos_node::until;

/// How often a standby asks for the lease.
const STANDBY_INTERVAL: Duration = millis(250);

/// A lease is renewed this many times per time to live.
const RENEWALS_PER_TTL: u32 = 4;

/// The exclusive right to write to a namespace. It renews itself until it is dropped, released or lost.
///
/// Write through [`Lease::store`]. The masters reject all other writes to the namespace, including those of earlier holders.
#[must_use = "dropping a lease releases it"]
pub struct Lease {
    store: Store,
    token: u64,
    /// On the node's clock. The masters expire the lease no earlier.
    expires: Arc<Mutex<Duration>>,
    /// Ends the renewals when it is sent or dropped. The mutex only makes it `Sync`.
    stop: Mutex<Reply<()>>,
    ended: Shared<BoxFuture<'static, ()>>,
}

impl Store {
    /// Waits until this caller holds the namespace's lease, however long another holder or an outage lasts.
    ///
    /// `holder` is shown to other contenders. A crashed holder is replaced after `ttl` (1 s to 1 h).
    ///
    /// # Errors
    /// An argument is out of range, or the masters refuse this node.
    pub async fn acquire(&self, holder: &str, ttl: Duration) -> Result<Lease, Error> {
        let contender = Contender::new(self, holder, ttl);
        loop {
            match contender.request(self.deadline()).await {
                Ok(grant) => return Ok(contender.hold(grant)),
                Err(Error::Rejected(StateError::LeaseHeld { .. })) => {}
                Err(error @ Error::TimedOut(_)) => tracing::warn!(%error, "still waiting for the lease"),
                Err(error) => return Err(error),
            }
            self.client.node.sleep(STANDBY_INTERVAL).await;
        }
    }

    /// Takes the namespace's lease if it is free.
    ///
    /// # Errors
    /// [`StateError::LeaseHeld`] names the current holder.
    pub async fn try_acquire(&self, holder: &str, ttl: Duration) -> Result<Lease, Error> {
        let contender = Contender::new(self, holder, ttl);
        let grant = contender.request(self.deadline()).await?;
        Ok(contender.hold(grant))
    }

    async fn release(&self, token: u64) -> Result<(), Error> {
        let request = |reply| Request::Release { namespace: self.namespace.to_string(), token, reply };
        self.client.call(self.deadline(), request).await
    }
}

impl Lease {
    /// The namespace, with writes fenced by this lease.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The fencing token. Every later holder has a higher one.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Whether the lease is still valid by this node's monotonic clock.
    pub fn is_held(&self) -> bool {
        self.store.client.now() < *self.expires.lock()
    }

    /// Completes when the lease ends: it was not renewed within its time to live, or it was dropped or released.
    ///
    /// In an actor: `ctx.pipe(lease.lost(), |()| Message::LeaseLost)`.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        self.ended.clone()
    }

    /// Frees the lease and waits for the masters to confirm it. Dropping frees it in the background.
    pub async fn release(self) -> Result<(), Error> {
        self.stop.into_inner().send(());
        self.ended.await;
        self.store.release(self.token).await
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Lease").field(&self.store).finish()
    }
}

struct Contender {
    store: Store,
    session: u128,
    holder: String,
    ttl: Duration,
}

struct Grant {
    token: u64,
    /// When the successful request was sent. The time to live counts from here.
    sent: Duration,
}

impl Contender {
    fn new(store: &Store, holder: &str, ttl: Duration) -> Contender {
        Contender { store: store.clone(), session: new_session(&store.client.node), holder: holder.to_owned(), ttl }
    }

    async fn request(&self, deadline: Duration) -> Result<Grant, Error> {
        let (client, mut sent) = (&self.store.client, Duration::ZERO);
        let request = |reply| {
            sent = client.now();
            let (namespace, holder) = (self.store.namespace.to_string(), self.holder.clone());
            Request::Acquire { namespace, session: self.session, holder, ttl: self.ttl, reply }
        };
        let token = client.call(deadline, request).await?;
        Ok(Grant { token, sent })
    }

    fn hold(self, mut grant: Grant) -> Lease {
        let ((stop, stopped), (end, ended)) = (Reply::pair(), Reply::pair());
        let expires = Arc::new(Mutex::new(grant.sent + self.ttl));
        let store = Store { token: Some(grant.token), ..self.store.clone() };
        let ended = ended.map(drop).boxed().shared();
        let lease = Lease { store, token: grant.token, expires: expires.clone(), stop: Mutex::new(stop), ended };
        lease.store.client.node.spawn_future(async move {
            if let Some(error) = until(stopped, self.renew(&mut grant, &expires)).await {
                tracing::warn!(namespace = %self.store.namespace, %error, "lost the lease");
            }
            *expires.lock() = Duration::ZERO;
            end.send(());
            // If this fails, the lease expires by itself.
            let _ = self.store.release(grant.token).await;
        });
        lease
    }

    /// Renews the lease until that fails.
    async fn renew(&self, grant: &mut Grant, expires: &Mutex<Duration>) -> Error {
        let (client, token) = (&self.store.client, grant.token);
        loop {
            client.node.sleep((grant.sent + self.ttl / RENEWALS_PER_TTL).saturating_sub(client.now())).await;
            let deadline = grant.sent + self.ttl;
            if client.now() >= deadline {
                return Error::TimedOut("this process was paused beyond the lease's time to live".into());
            }
            *grant = match self.request(deadline).await {
                Ok(renewed) => renewed,
                Err(error) => return error,
            };
            // A new token means that the lease had expired, and another holder may have written meanwhile.
            if grant.token != token {
                return StateError::Fenced.into();
            }
            *expires.lock() = grant.sent + self.ttl;
        }
    }
}
