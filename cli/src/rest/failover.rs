//! A client that follows a framework through restarts and leader changes, for commands that run for long.

use std::{cell::Cell, net::SocketAddr, time::Duration};

use libprocess::{
    AskError,
    http::{Request, Response},
    time::millis,
};

use serde::de::DeserializeOwned;

use super::{Rest, TIMEOUT, json_of, locate::locate_in, resolve};
use crate::{
    failure::Failure,
    remote::{FAILOVER_TIMEOUT, Remote, RemoteFlags, node_at},
    table::printable,
};

const RETRY_DELAY: Duration = millis(250);

/// A connection to whichever instance of a framework answers.
pub(crate) struct Failover {
    /// Without instances, the master names the leader.
    rest: Rest,
    /// The masters, over the same node.
    pub(crate) cluster: Remote,
    /// The instance that answered last.
    current: Cell<Option<SocketAddr>>,
}

impl Failover {
    /// Starts the command's node without contacting the framework. The arguments are those of [`Rest::with`].
    pub(crate) async fn open(
        name: &'static str,
        instances: Option<&str>,
        default_port: u16,
        remote: &RemoteFlags,
    ) -> Result<Failover, Failure> {
        let instances = match instances {
            Some(instances) => resolve(name, instances, default_port)?,
            None => Vec::new(),
        };
        let selected = remote.select()?;
        let masters = selected.masters_or_default();
        let peer = match instances.first() {
            Some(instance) => *instance,
            None => node_at(masters)?,
        };
        let node = selected.key.operator(peer).await?;
        let cluster = Remote::new(node.clone(), masters, selected.key.clone())?;
        Ok(Failover {
            rest: Rest { node, name: name.to_owned(), flag: name, instances, key: selected.key },
            cluster,
            current: Cell::new(None),
        })
    }

    /// Connects, runs `work`, and disconnects.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        let done = match self.connect().await {
            Ok(_) => work.await,
            Err(failure) => Err(failure),
        };
        self.cluster.disconnect().await;
        done
    }

    /// Reads a JSON response; an empty one is `()`. An error status becomes the scheduler's message, which may quote other
    /// users' text.
    pub(crate) fn decode<T: DeserializeOwned>(&self, response: &Response) -> Result<T, Failure> {
        if !response.is_success() {
            json_of(response).map_err(|failure| Failure::new(printable(&failure.why)))?;
        }
        let body = if response.body.is_empty() { b"null" } else { &response.body[..] };
        serde_json::from_slice(body).map_err(|error| {
            Failure::new(format!(
                "cannot read the {} scheduler's reply: {error}; use a `mesos` of its version",
                self.rest.name
            ))
        })
    }

    /// Finds an instance that answers, or says why there is none.
    pub(crate) async fn connect(&self) -> Result<SocketAddr, Failure> {
        let at = if self.rest.instances.is_empty() {
            self.cluster.find_leader(FAILOVER_TIMEOUT).await.map_err(|error| self.cluster.no_leader(&error))?;
            locate_in(&self.rest.name, self.rest.flag, &self.cluster).await?
        } else {
            self.rest.first_to_answer(&self.rest.instances).await?
        };
        self.current.set(Some(at));
        Ok(at)
    }

    /// Sends a request, and repeats it for up to `timeout` while no leader answers. After an error, the framework may or may
    /// not have applied it.
    pub(crate) async fn send(&self, request: &Request, timeout: Duration) -> Result<Response, Failure> {
        let node = &self.rest.node;
        let deadline = node.clock().now() + timeout;
        loop {
            let found = match self.current.get() {
                Some(at) => Ok(at),
                None => self.connect().await,
            };
            let failure = match found {
                Err(failure) => failure,
                Ok(at) => match node.fetch(at, request.clone(), TIMEOUT).await {
                    Ok(response) if is_unavailable(&response) => json_of(&response).expect_err("it has an error status"),
                    Ok(response) => return Ok(response),
                    Err(error @ (AskError::Refused | AskError::TooLarge)) => return Err(self.rest.unreachable(at, error)),
                    Err(error) => self.rest.unreachable(at, error),
                },
            };
            self.current.set(None);
            if node.clock().now() >= deadline {
                return Err(failure);
            }
            node.sleep(RETRY_DELAY).await;
        }
    }
}

/// Adds a sentence to a failure.
pub(crate) fn advise(failure: &Failure, advice: &str) -> Failure {
    Failure::new(format!("{}. {advice}", failure.why))
}

fn is_unavailable(response: &Response) -> bool {
    matches!(response.status, 502..=504)
}
