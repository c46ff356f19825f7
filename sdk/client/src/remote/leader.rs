//! Finds the leading master for a command, and follows it through elections.

use std::{collections::BTreeMap, future::pending, net::SocketAddr, pin::pin, sync::atomic::Ordering, time::Duration};

use futures_util::{
    FutureExt,
    future::{join_all, select},
};
use libprocess::{
    AskError, Node, Role,
    conditions::Kind,
    http::{Request, Response},
    time::{millis, secs},
};
use mesos_detector::Error;
use mesos_node::login::{Context, Contexts};
use serde::Deserialize;

use super::{ANSWER_MAX, Remote};
use crate::failure::Failure;

/// How long a command waits for an election, or for agents to reregister after one.
pub const FAILOVER_TIMEOUT: Duration = secs(15);

/// How long a command waits for a leader before it settles for a follower, which it can still inspect.
pub(super) const CONNECT_TIMEOUT: Duration = secs(3);

/// How long a failing request is retried at one leader, whose actors may be starting.
const RETRY_TIMEOUT: Duration = secs(2);

const RETRY_DELAY: Duration = millis(50);

/// The reply to `GET /master/masters` of a master that waits.
#[derive(Deserialize)]
struct Group {
    waiting_for: String,
}

/// What keeps a running master from electing a leader, such as a lost state. `None` if it only lacks a majority.
pub async fn why_master_waits(node: &Node, master: SocketAddr) -> Option<Failure> {
    let response = node.fetch(master, Request::get("/master/masters"), ANSWER_MAX).await.ok()?;
    let Group { waiting_for: reason } = serde_json::from_slice(&response.body).ok()?;
    Some(Failure::new(format!("the master at {master} is running, but no leader was found: {reason}")))
}

impl Remote {
    /// Waits up to `timeout` for an election. Fails at once if no master is running.
    pub async fn find_leader(&self, timeout: Duration) -> Result<SocketAddr, Error> {
        let deadline = self.now() + timeout;
        loop {
            match self.detector.find(&self.node).await {
                Err(Error::NoLeader(_)) if self.now() < deadline => self.node.sleep(RETRY_DELAY).await,
                // Commands can inspect any node.
                Ok(leader) | Err(Error::NotAMaster(leader)) => {
                    *self.leader() = leader;
                    self.update_context();
                    return Ok(leader);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns whether one of them was new.
    pub fn add_masters_to(&self, context: &mut Context) -> bool {
        context.follow(self.detector.members_with_addresses())
    }

    /// Lets the saved login follow the masters as they are added and replaced.
    fn update_context(&self) {
        let Some(mut context) = self.key.context().cloned() else { return };
        let has_changed = self.add_masters_to(&mut context);
        if has_changed && !self.has_updated_context.swap(true, Ordering::Relaxed) {
            // The next command tries again, and the file may be read-only.
            let _ = Contexts::edit(|contexts| {
                let stored = contexts.get(&context.name)?.clone();
                if stored.authority == context.authority {
                    contexts.insert(Context { masters: context.masters, ..stored });
                }
                Ok(())
            });
        }
    }

    /// The leader, or else any running master.
    pub(super) async fn find_any_master(&self, timeout: Duration) -> Result<SocketAddr, Failure> {
        match self.find_leader(timeout).await {
            Ok(master) | Err(Error::NoLeader(master)) => Ok(master),
            Err(error) => {
                // A master whose actors are stuck does not reply to the search, and is the one most worth inspecting.
                let stuck = self.node.connections().into_iter().find(|connection| connection.linked);
                stuck.map(|connection| connection.peer).ok_or_else(|| self.no_leader(&error))
            }
        }
    }

    /// Sends a `GET` to all remote masters of the saved login during the search. Returns the master that was found, and its
    /// response if that is a success.
    pub(super) async fn find_any_master_and_get(&self, path: &str) -> Result<(SocketAddr, Option<Response>), Failure> {
        let saved = self.key.context().map(|context| context.masters.as_slice()).unwrap_or_default();
        let addresses = saved.iter().filter_map(|master| master.parse::<SocketAddr>().ok());
        let mut requests = BTreeMap::new();
        for master in addresses.filter(|master| !master.ip().is_loopback()) {
            self.node.require_cluster_key(master);
            requests.insert(master, self.node.fetch(master, Request::get(path), ANSWER_MAX).shared());
        }
        // Only the search ends the wait, because a master may be gone.
        let sending = join_all(requests.values().cloned()).then(|_| pending());
        let master = select(pin!(self.find_any_master(CONNECT_TIMEOUT)), pin!(sending)).await.factor_first().0?;
        let Some(request) = requests.remove(&master) else { return Ok((master, None)) };
        Ok((master, request.await.ok().filter(Response::is_success)))
    }

    pub fn no_leader(&self, error: &Error) -> Failure {
        match error {
            Error::Refused(master) => self.unreached(*master, AskError::Refused),
            Error::Unreachable { .. } if self.is_local() => {
                Failure::new(format!("{error}; `mesos local` starts a cluster on this machine"))
            }
            error => Failure::new(error),
        }
    }

    /// Like [`no_leader`](Self::no_leader), but names a condition that keeps a running master from leading.
    pub async fn explain_no_leader(&self, error: &Error) -> Failure {
        if let Error::NoLeader(master) = error
            && let Ok(response) = self.node.fetch(*master, Request::get("/ready"), ANSWER_MAX).await
            && let Some(kind) = Kind::ALL.iter().find(|kind| response.body.starts_with(kind.to_string().as_bytes()))
        {
            return Failure::new(format!(
                "no master leads, and the one at {master} reports \"{kind}\"; its log has the remedy"
            ));
        }
        if let Error::NoLeader(master) = error
            && let Some(failure) = why_master_waits(&self.node, *master).await
        {
            return failure;
        }
        self.no_leader(error)
    }

    /// Refuses an agent or a framework that `--master` names. Such a node can only be inspected.
    pub(super) fn check_is_master(&self, address: SocketAddr) -> Result<(), Failure> {
        let connection = self.node.connections().into_iter().find(|connection| connection.peer == address);
        let found = match connection.map(|connection| connection.role) {
            Some(Role::Agent) => "an agent",
            Some(Role::Framework) => "a framework",
            _ => return Ok(()),
        };
        Err(Failure::new(format!("{address} is {found}, not a master; give --master a master's port, by default 5050")))
    }

    /// Sends a request to whichever master leads.
    pub(super) async fn fetch_from_leader(&self, request: Request) -> Result<Response, Failure> {
        let (leader, answer) = self.ask_leader(&request).await?;
        self.diagnosed(leader, &request.path, answer).await
    }

    /// The leader's response to a `GET`, or `None` for 404.
    pub async fn get_optional(&self, path: &str) -> Result<Option<Response>, Failure> {
        match self.ask_leader(&Request::get(path)).await? {
            (_, Ok(response)) if response.status == 404 => Ok(None),
            (leader, answer) => self.diagnosed(leader, path, answer).await.map(Some),
        }
    }

    /// Sends a `GET` to the leader. `None` if the caller lacks the right.
    pub(crate) async fn get_if_allowed(&self, path: &str) -> Result<Option<Response>, Failure> {
        match self.ask_leader(&Request::get(path)).await? {
            (_, Ok(response)) if matches!(response.status, 401 | 403) => Ok(None),
            (leader, answer) => self.diagnosed(leader, path, answer).await.map(Some),
        }
    }

    /// Returns the master that was asked last, and its reply.
    async fn ask_leader(&self, request: &Request) -> Result<(SocketAddr, Result<Response, AskError>), Failure> {
        let idempotent = request.method == "GET" || request.path == "/master/kill";
        let (mut leader, mut leader_since) = (*self.leader(), self.now());
        let deadline = leader_since + FAILOVER_TIMEOUT;
        loop {
            let answer = self.node.fetch(leader, request.clone(), ANSWER_MAX).await;
            if answer.as_ref().is_ok_and(|response| !response.is_success()) {
                self.check_is_master(leader)?;
            }
            let retry = answer.as_ref().map_or(idempotent, |response| matches!(response.status, 307 | 503));
            if !retry || self.now() >= deadline {
                return Ok((leader, answer));
            }
            let expired = self.now() >= leader_since + RETRY_TIMEOUT;
            self.node.sleep(RETRY_DELAY).await;
            match self.find_leader(deadline.saturating_sub(self.now())).await {
                Ok(found) if found != leader => {
                    leader = found;
                    leader_since = self.now();
                }
                Ok(_) if expired => return Ok((leader, answer)),
                Ok(_) => {}
                Err(error @ Error::Unreachable { cause: AskError::TimedOut | AskError::Unanswered, .. }) => {
                    let explained = self.explain_timeout(leader, &request.path).await;
                    return Err(explained.unwrap_or_else(|| self.no_leader(&error)));
                }
                Err(error) => return Err(self.explain_no_leader(&error).await),
            }
        }
    }

    /// Like [`checked`](Self::checked), but a timeout names the master's stuck actors.
    async fn diagnosed(
        &self,
        master: SocketAddr,
        path: &str,
        answer: Result<Response, AskError>,
    ) -> Result<Response, Failure> {
        // The master drops a request at its deadline, and that can arrive before the local timeout.
        if matches!(answer, Err(AskError::TimedOut | AskError::Unanswered))
            && let Some(failure) = self.explain_timeout(master, path).await
        {
            return Err(failure);
        }
        self.checked(master, path, answer)
    }

    /// Ids of the agents that have not reregistered with a new leader. It does not know their tasks yet.
    pub async fn recovering_agents(&self) -> Result<Vec<String>, Failure> {
        Ok(self.agents().await?.recovered.into_iter().map(|agent| agent.id).collect())
    }

    /// Waits while a task is unknown to the leader and an agent may still report it.
    pub async fn await_task(&self, task: &str) -> Result<(), Failure> {
        let deadline = self.now() + FAILOVER_TIMEOUT;
        while self.tasks(&[("task_id", task)]).await?.is_empty()
            && self.now() < deadline
            && !self.recovering_agents().await?.is_empty()
        {
            self.node.sleep(5 * RETRY_DELAY).await;
        }
        Ok(())
    }

    fn now(&self) -> Duration {
        self.node.clock().now()
    }
}
