//! One search for the leader.

use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use libprocess::{Address, AskError, Node, Role};
use mesos_protocol::messages::{
    ResolveMasters,
    leadership::{ACTOR, Leadership, Request},
};

use crate::{Detector, Endpoint, Error, MAX_LEARNED, ROUND_TIMEOUT};

enum Step {
    Resolved(Result<Vec<SocketAddr>, Error>),
    Replied(SocketAddr, Result<Leadership, AskError>),
    AskAgain(SocketAddr),
    Timeout,
}

pub(crate) struct Round<'a> {
    detector: &'a Detector,
    node: &'a Node,
    interval: Duration,
    steps: FuturesUnordered<BoxFuture<'a, Step>>,
    /// Lookups and requests in flight. The round ends when there are none.
    pending: usize,
    endpoints: BTreeSet<Endpoint>,
    asked: BTreeSet<SocketAddr>,
    errors: Vec<Error>,
}

impl<'a> Round<'a> {
    pub(crate) fn new(detector: &'a Detector, node: &'a Node, interval: Duration) -> Round<'a> {
        Round {
            detector,
            node,
            interval,
            steps: FuturesUnordered::new(),
            pending: 0,
            endpoints: BTreeSet::new(),
            asked: BTreeSet::new(),
            errors: Vec::new(),
        }
    }

    pub(crate) async fn run(mut self) -> Result<SocketAddr, Error> {
        let learned = self.detector.memory.lock().learned.clone();
        self.detector.configured.iter().cloned().chain(learned).for_each(|endpoint| self.add(endpoint));
        let resolved = self.detector.memory.lock().resolved.clone();
        for address in resolved {
            self.add(Endpoint::Address(address));
        }
        self.after(ROUND_TIMEOUT, Step::Timeout);
        while self.pending > 0 {
            match self.steps.next().await {
                Some(Step::Resolved(result)) => self.on_resolved(result),
                Some(Step::Replied(master, Ok(view))) if view.leading => {
                    self.detector.learn(&members(&view), true);
                    learn_addresses(self.detector, self.node, master, &members(&view)).await;
                    return Ok(master);
                }
                Some(Step::Replied(master, reply)) => self.on_not_leading(master, reply),
                Some(Step::AskAgain(master)) => self.ask(master),
                Some(Step::Timeout) | None => break,
            }
        }
        Err(self.most_useful_error())
    }

    fn add(&mut self, endpoint: Endpoint) {
        if self.endpoints.insert(endpoint.clone()) {
            self.pending += 1;
            let lookup = match endpoint {
                Endpoint::Url(_) => {
                    self.node.relay_masters().map(|found| found.map_err(|error| Error::Relay(error.to_string()))).boxed()
                }
                _ => self.detector.lookup(&endpoint),
            };
            self.steps.push(lookup.map(Step::Resolved).boxed());
        }
    }

    fn ask(&mut self, master: SocketAddr) {
        self.pending += 1;
        self.node.require_cluster_key(master);
        let reply = self.node.pid(&Address::new(ACTOR, master)).ask(|reply| Request::Status { reply }, ROUND_TIMEOUT);
        self.steps.push(reply.map(move |reply| Step::Replied(master, reply)).boxed());
    }

    fn after(&mut self, delay: Duration, step: Step) {
        self.steps.push(self.node.sleep(delay).map(|()| step).boxed());
    }

    fn on_resolved(&mut self, result: Result<Vec<SocketAddr>, Error>) {
        self.pending -= 1;
        let mut addresses = match result {
            Ok(addresses) => addresses,
            Err(error) => return self.errors.push(error),
        };
        // An IPv4 socket would wait in vain for the IPv6 addresses of a dual-stack name.
        if self.node.address().is_ipv4() && addresses.iter().any(SocketAddr::is_ipv4) {
            addresses.retain(SocketAddr::is_ipv4);
        }
        for address in addresses {
            if self.asked.insert(address) {
                self.ask(address);
            }
        }
    }

    fn on_not_leading(&mut self, master: SocketAddr, reply: Result<Leadership, AskError>) {
        self.pending -= 1;
        match reply {
            Ok(view) => {
                let members = members(&view);
                self.detector.learn(&members, false);
                view.leader.map(Endpoint::Address).into_iter().chain(members).for_each(|endpoint| self.add(endpoint));
                self.errors.push(Error::NoLeader(master));
                // It may win an election while the round waits for a silent master.
                self.after(self.interval, Step::AskAgain(master));
            }
            Err(AskError::NoSuchActor) => {
                self.errors.push(Error::NotAMaster(master));
                // A master that is starting lacks the actor too.
                self.after(self.interval, Step::AskAgain(master));
            }
            Err(AskError::Refused) => self.errors.push(Error::refusal(self.node, master)),
            Err(cause) => self.errors.push(self.unreachable(cause)),
        }
    }

    fn unreachable(&self, cause: AskError) -> Error {
        Error::Unreachable { masters: self.detector.to_string(), cause }
    }

    fn most_useful_error(&self) -> Error {
        let best = self.errors.iter().min_by_key(|error| match error {
            Error::NoLeader(_) => 0,
            Error::NotAMaster(_) | Error::Refused(_) | Error::WrongDates(_) | Error::Relay(_) => 1,
            Error::Unreachable { .. } => 2,
            _ => 3,
        });
        best.cloned().unwrap_or_else(|| self.unreachable(AskError::TimedOut))
    }
}

/// Asks the leader for the addresses of the members that it lists by name, because this host may be unable to resolve them.
async fn learn_addresses(detector: &Detector, node: &Node, leader: SocketAddr, members: &[Endpoint]) {
    let has_names = members.iter().any(|member| matches!(member, Endpoint::Host(..)));
    let knows_all = !detector.urls().is_empty() || members.iter().all(|member| detector.configured.contains(member));
    // A command saves that round trip if it can.
    if !has_names || (knows_all && node.role() == Role::Operator) {
        return;
    }
    if let Ok(mut addresses) = node.pid(&Address::new(ACTOR, leader)).ask(ResolveMasters, ROUND_TIMEOUT / 4).await {
        addresses.truncate(MAX_LEARNED);
        detector.memory.lock().resolved = addresses;
    }
}

fn members(view: &Leadership) -> Vec<Endpoint> {
    view.masters.iter().take(MAX_LEARNED).filter_map(|master| master.parse().ok()).collect()
}
