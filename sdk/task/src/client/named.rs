//! An actor behind a stable name: chooses a ready copy for each request.

use std::{fmt::Debug, marker::PhantomData, net::SocketAddr, sync::Arc, time::Duration};

use libprocess::{ConnectError, Name, collections::LookupMap, prelude::*};
use mesos_node::until;
use mesos_protocol::messages::task_nodes::Refusal;
use parking_lot::Mutex;

use super::{CACHE_TIME, Client, Error, RETRY_DELAY};

/// A request waits this long for fresh addresses, and then uses the old ones.
const REFRESH_TIMEOUT: Duration = millis(500);

/// A request waits this long for a connection to one copy, and then tries the next.
const CONNECT_TIMEOUT: Duration = secs(1);

/// How long the other copies are preferred to one that has failed.
const AVOIDANCE_TIME: Duration = secs(10);

/// An actor that runs on one or several nodes, whose addresses change with each task. Cheap to clone.
///
/// While no master answers, it keeps using the last addresses.
pub struct Named<M> {
    client: Client,
    target: Target,
    actor: Name,
    cache: Arc<Mutex<Cache>>,
    message: PhantomData<fn(M)>,
}

impl<M> Clone for Named<M> {
    fn clone(&self) -> Self {
        let Named { client, target, actor, cache, message } = self;
        Named {
            client: client.clone(),
            target: target.clone(),
            actor: actor.clone(),
            cache: cache.clone(),
            message: *message,
        }
    }
}

/// The nodes that have the actor, by their stable name.
#[derive(Clone)]
pub(super) enum Target {
    Tasks(Arc<str>),
    Scheduler(Arc<str>),
}

impl Target {
    fn name(&self) -> &str {
        let (Target::Tasks(name) | Target::Scheduler(name)) = self;
        name
    }
}

struct Cache {
    addresses: Vec<SocketAddr>,
    expires: Duration,
    /// Why the last lookup failed.
    refusal: Option<Refusal>,
    /// Until when each copy is avoided.
    failed: LookupMap<SocketAddr, Duration>,
    turn: usize,
}

impl Cache {
    /// The next copy in turn that has not failed lately, or else any.
    fn next(&mut self, now: Duration) -> Option<SocketAddr> {
        self.failed.retain(|_, until| now < *until);
        // One more than all, so that the turn moves on even if every copy has failed.
        for _ in 0..=self.addresses.len() {
            self.turn = (self.turn + 1).checked_rem(self.addresses.len())?;
            if !self.failed.contains_key(&self.addresses[self.turn]) {
                break;
            }
        }
        Some(self.addresses[self.turn])
    }
}

impl<M: Wire + Debug> Named<M> {
    pub(super) fn new(client: Client, target: Target, actor: &str, addresses: Vec<SocketAddr>) -> Named<M> {
        // Clients that send one request each must not all choose the same copy.
        let turn = client.node.random().below(addresses.len().max(1) as u64) as usize;
        let cache = Cache { addresses, expires: client.now() + CACHE_TIME, refusal: None, failed: LookupMap::new(), turn };
        Named { client, target, actor: actor.to_owned().into(), cache: Arc::new(cache.into()), message: PhantomData }
    }

    /// Sends a request to one ready copy, and waits for the reply. The copies take turns.
    ///
    /// A request that certainly was not delivered is built again and goes to another copy, until the timeout. Any other is sent
    /// only once.
    ///
    /// # Errors
    /// No copy took the request in time, or the one that took it did not reply.
    pub async fn ask<T: Send + 'static>(
        &self,
        mut request: impl FnMut(Reply<T>) -> M,
        timeout: Duration,
    ) -> Result<T, Error> {
        let deadline = self.client.now().saturating_add(timeout);
        let time_left = || deadline.saturating_sub(self.client.now());
        loop {
            let pid = self.pid(time_left()).await?.pin();
            let mut cause = match pid.ask(&mut request, time_left()).await {
                Ok(reply) => return Ok(reply),
                Err(cause) => cause,
            };
            if cause == AskError::NoSuchActor && self.probe(&pid.unpin(), CONNECT_TIMEOUT.min(time_left())).await.is_ok() {
                let has_restarted = pid.incarnation().is_some() && pid.unpin().pin().incarnation() != pid.incarnation();
                if has_restarted {
                    continue;
                }
                // The actor exists, so the error is about another one, to which its handler has passed the reply.
                cause = AskError::HandlerFailed;
            }
            if matches!(cause, AskError::NoSuchActor | AskError::ConnectionLost | AskError::TimedOut | AskError::Full) {
                self.avoid(pid.address().node);
            }
            if cause != AskError::NoSuchActor {
                return Err(Error::Failed { name: self.name(), cause });
            }
            if time_left() <= RETRY_DELAY {
                return Err(self.not_delivered(cause));
            }
            self.client.node.sleep(RETRY_DELAY).await;
        }
    }

    /// The PID of one ready copy. It stops working when that copy's task ends.
    ///
    /// # Errors
    /// No copy could be reached in time.
    pub async fn pid(&self, timeout: Duration) -> Result<Pid<M>, Error> {
        let deadline = self.client.now().saturating_add(timeout);
        let time_left = || deadline.saturating_sub(self.client.now());
        let mut earlier = None;
        loop {
            self.refresh(REFRESH_TIMEOUT.min(time_left() / 2)).await;
            let next = self.cache.lock().next(self.client.now());
            let error = match next {
                Some(node) => match self.connect(node, CONNECT_TIMEOUT.min(time_left())).await {
                    Ok(pid) => return Ok(pid),
                    Err(cause) => {
                        self.avoid(node);
                        self.not_delivered(match cause {
                            AskError::TimedOut => {
                                format!("{node} does not answer; check the route and firewall for UDP and TCP")
                            }
                            cause => format!("{cause} (at {node})"),
                        })
                    }
                },
                None => self.not_delivered("no copy is ready"),
            };
            if time_left() <= RETRY_DELAY {
                // The deadline may have cut the last attempt short, and then its error says nothing about the cause.
                return Err(earlier.unwrap_or(error));
            }
            earlier = Some(error);
            self.client.node.sleep(RETRY_DELAY).await;
        }
    }

    /// The PIDs of all ready copies, without contacting them.
    pub async fn pids(&self) -> Vec<Pid<M>> {
        self.refresh(REFRESH_TIMEOUT).await;
        let addresses = self.cache.lock().addresses.clone();
        addresses.into_iter().map(|node| self.client.node.pid(&Address::new(self.actor.clone(), node))).collect()
    }

    /// Connects before anything is sent, because only then does a failure prove that nothing was delivered.
    async fn connect(&self, to: SocketAddr, timeout: Duration) -> Result<Pid<M>, AskError> {
        let node = &self.client.node;
        let pid = node.pid::<M>(&Address::new(self.actor.clone(), to));
        let is_connected = node.is_connected(to);
        if is_connected && pid.pin().incarnation().is_some() {
            return Ok(pid);
        }
        match self.probe(&pid, timeout).await {
            Ok(()) => Ok(pid),
            // The request fails with these at once, where another attempt would only wait for its timeout.
            Err(AskError::Refused | AskError::NotUnderstood) if is_connected => Ok(pid),
            Err(cause) => Err(cause),
        }
    }

    /// Checks that the actor runs. This node then knows its incarnation, which [`Pid::pin`] uses.
    async fn probe(&self, pid: &Pid<M>, timeout: Duration) -> Result<(), AskError> {
        let node = &self.client.node;
        match until(node.sleep(timeout), node.connect::<M>(pid.address().to_string())).await {
            Some(Ok(_)) => Ok(()),
            Some(Err(ConnectError::Failed { cause, .. })) => Err(cause),
            Some(Err(ConnectError::Address(_))) => Err(AskError::NoSuchActor),
            None => Err(AskError::TimedOut),
        }
    }

    async fn refresh(&self, timeout: Duration) {
        let now = self.client.now();
        {
            let mut cache = self.cache.lock();
            if now < cache.expires {
                return;
            }
            // Concurrent requests use the old addresses meanwhile, unless those are too old to be safe.
            if now < cache.expires + CACHE_TIME {
                cache.expires = now + CACHE_TIME;
            }
        }
        let found = match &self.target {
            Target::Tasks(name) => self.client.look_up(name, timeout).await,
            Target::Scheduler(name) => self.client.locate_scheduler(name, timeout).await.map(|leader| vec![leader.address]),
        };
        let mut cache = self.cache.lock();
        cache.expires = self.client.now() + CACHE_TIME;
        cache.refusal = found.as_ref().err().cloned();
        // Even an unknown name keeps its addresses, since a new leader may not have heard of the nodes yet.
        if let Ok(addresses) = found {
            cache.addresses = addresses;
        }
    }

    fn avoid(&self, node: SocketAddr) {
        self.cache.lock().failed.insert(node, self.client.now() + AVOIDANCE_TIME);
    }

    fn name(&self) -> String {
        format!("{}/{}", self.target.name(), self.actor)
    }

    fn not_delivered(&self, cause: impl std::fmt::Display) -> Error {
        let advice = match &self.cache.lock().refusal {
            Some(refusal) => refusal.to_string(),
            None => format!("`mesos tree {}` shows the nodes and their actors", self.target.name()),
        };
        Error::NotDelivered(format!("cannot reach {}: {cause}; {advice}", self.name()))
    }
}
