//! Sends state requests to the leader, and retries them across leader changes.

use std::{net::SocketAddr, time::Duration};

use futures_util::future::{BoxFuture, FutureExt, Shared};
use libprocess::{
    Address, AskError, Node, Pid, Reply,
    time::{millis, secs},
};
use mesos_detector::{Detector, Error as SearchError};
use mesos_node::until;
use mesos_protocol::messages::authentication::Authenticated;
use mesos_protocol::messages::state::{ACTOR, MAX_BATCH_BYTES, Request, StateError};
use parking_lot::Mutex;

use super::Error;

/// A request without a reply is sent again after this time.
const ATTEMPT_TIMEOUT: Duration = secs(3);

/// After this time without a reply, the client checks whether another master has been elected.
const SUSPECT_AFTER: Duration = millis(250);

/// The delay between retries is 2% of the time spent so far, within these bounds.
const MIN_DELAY: Duration = millis(10);
const MAX_DELAY: Duration = secs(1);

/// Yields `None` if the node shuts down.
type Search = Shared<BoxFuture<'static, Option<Result<SocketAddr, SearchError>>>>;

pub(super) struct Client {
    pub(super) node: Node,
    detector: Detector,
    leader: Mutex<Option<Pid<Request>>>,
    /// Concurrent requests share one search.
    search: Mutex<Option<Search>>,
}

/// The final result of a request, or the reason to retry it.
type Attempt<T> = Result<Result<T, Error>, String>;

impl Client {
    pub(super) fn new(node: Node, detector: Detector) -> Client {
        Client { node, detector, leader: Mutex::default(), search: Mutex::default() }
    }

    pub(super) fn now(&self) -> Duration {
        self.node.clock().now()
    }

    /// Retries until `deadline` on the node's clock. Calls `request` just before each send.
    pub(super) async fn call<T: Send + 'static>(
        &self,
        deadline: Duration,
        mut request: impl FnMut(Reply<Result<T, StateError>>) -> Request,
    ) -> Result<T, Error> {
        let (start, mut cause) = (self.now(), None);
        let retries = async {
            loop {
                match self.attempt(&mut request).await {
                    Ok(result) => return result,
                    Err(reason) => cause = Some(reason),
                }
                self.node.sleep((self.now().saturating_sub(start) / 50).clamp(MIN_DELAY, MAX_DELAY)).await;
            }
        };
        let result = until(self.node.sleep(deadline.saturating_sub(start)), retries).await;
        result.unwrap_or_else(|| Err(Error::TimedOut(cause.unwrap_or_else(|| "no leader replied".into()))))
    }

    async fn attempt<T: Send + 'static>(&self, request: impl FnOnce(Reply<Result<T, StateError>>) -> Request) -> Attempt<T> {
        let cached = self.leader.lock().clone();
        let leader = match cached {
            Some(leader) => leader,
            None => match self.search().await {
                Some(Ok(address)) => self.leader.lock().insert(self.node.pid(&Address::new(ACTOR, address))).clone(),
                Some(Err(error)) if error.is_refusal() => return Ok(Err(error.into())),
                Some(Err(error)) => return Err(error.to_string()),
                None => return Ok(Err(Error::TimedOut("the node has shut down".into()))),
            },
        };
        let (address, sent) = (leader.address().node, self.now());
        let asked = async {
            let Some(proof) = self.node.credential_proof() else { return leader.ask(request, ATTEMPT_TIMEOUT).await };
            let leader = self.node.pid::<Authenticated<Request>>(&leader.address());
            leader.ask(|reply| Authenticated::new(proof, request(reply)), ATTEMPT_TIMEOUT).await
        };
        let reason = match until(self.replaced(address), asked).await {
            Some(Ok(Err(StateError::Busy)) | Err(AskError::Full)) => return Err(StateError::Busy.to_string()),
            Some(Ok(Err(StateError::Unavailable(cause)))) => cause,
            Some(Ok(Err(StateError::NotLeader))) | None => format!("the master at {address} is no longer the leader"),
            Some(Ok(result)) => return Ok(result.map_err(Error::Rejected)),
            Some(Err(AskError::Refused)) => return Ok(Err(SearchError::refusal(&self.node, address).into())),
            Some(Err(AskError::TooLarge)) => {
                let why = format!("the request is too large; a batch holds at most {MAX_BATCH_BYTES} bytes");
                return Ok(Err(StateError::Invalid(why).into()));
            }
            // An ask inherits the deadline of the message that its actor is handling, so a retry would fail at once.
            Some(Err(AskError::TimedOut)) if self.now() < sent + ATTEMPT_TIMEOUT / 2 => {
                return Ok(Err(Error::TimedOut("the deadline of the message being handled has passed".into())));
            }
            Some(Err(AskError::NoSuchActor)) => {
                format!("the master at {address} serves no framework state; it is not the leader, or needs an upgrade")
            }
            Some(Err(cause)) => format!("the master at {address} did not reply: {cause}"),
        };
        self.leader.lock().take_if(|cached| cached.address().node == address);
        Err(reason)
    }

    /// Completes when another master leads. A frozen or partitioned leader produces no error for many seconds.
    async fn replaced(&self, leader: SocketAddr) {
        loop {
            self.node.sleep(SUSPECT_AFTER).await;
            if matches!(self.search().await, Some(Ok(found)) if found != leader) {
                return;
            }
        }
    }

    fn search(&self) -> Search {
        let mut search = self.search.lock();
        if let Some(running) = search.as_ref().filter(|search| Search::clone(search).now_or_never().is_none()) {
            return running.clone();
        }
        let (node, detector) = (self.node.clone(), self.detector.clone());
        let (reply, found) = Reply::pair();
        self.node.spawn_future(async move { reply.send(detector.find_polling(&node, 2 * MIN_DELAY).await) });
        search.insert(found.map(Result::ok).boxed().shared()).clone()
    }
}
