//! Finds the owner of each partition by polling the instances. Only an instance's word about itself counts.
//!
//! A reply to a call renews all routes to its instance, which refuses the calls for a partition that has moved. So a router polls
//! only while a call has no route, or waits at an instance that has not replied lately.

use std::{collections::BTreeMap, iter, net::SocketAddr, sync::Arc, time::Duration};

use libprocess::{collections::LookupMap, prelude::*};

use super::{Args, Message, RETRY_INTERVAL, Router};
use crate::{
    formats::Format,
    keyed::GetStoredName,
    protocol::{
        Deliver, DeliverExtended, Location, POLL_INTERVAL, POLL_TIMEOUT, ROUTE_LIFETIME, ToHost, owner_name, partition_of,
    },
};

/// Longer than an election.
const WARN_AFTER: Duration = secs(4);
const WARNING_INTERVAL: Duration = secs(30);

pub(super) struct Destination {
    pub(super) owner: Pid<Deliver>,
    pub(super) extended: Pid<DeliverExtended>,
    pub(super) node: SocketAddr,
    pub(super) epoch: u64,
    /// The version of messages that it reads.
    pub(super) version: Result<u16, AskError>,
}

#[derive(Default)]
struct Instance {
    is_asked: bool,
    has_answered: bool,
    /// When the last request was sent that it has answered.
    confirmed: Option<Duration>,
}

fn is_confirmed(instances: &BTreeMap<SocketAddr, Instance>, node: SocketAddr, within: Duration, now: Duration) -> bool {
    instances.get(&node).and_then(|instance| instance.confirmed).is_some_and(|at| now < at + within)
}

pub(super) struct Routes {
    args: Args,
    formats: Vec<Format>,
    /// 0 until an instance has answered.
    partitions: u32,
    destinations: LookupMap<u32, Destination>,
    /// One that fails a poll is dropped, until another instance or a lookup names it again.
    instances: BTreeMap<SocketAddr, Instance>,
    last_failure: Option<(SocketAddr, AskError)>,
    next_search: Duration,
    next_lookup: Duration,
    next_warning: Duration,
}

impl Routes {
    pub(super) fn new(args: Args) -> Routes {
        let older = args.wire.downs().iter().map(|down| down.older);
        Routes {
            formats: iter::once(args.wire).chain(older).map(Format::of).collect(),
            args,
            partitions: 0,
            destinations: LookupMap::new(),
            instances: BTreeMap::new(),
            last_failure: None,
            next_search: Duration::ZERO,
            next_lookup: Duration::ZERO,
            next_warning: Duration::ZERO,
        }
    }

    pub(super) fn find(&self, key: &str, now: Duration) -> Option<&Destination> {
        let destination = self.destinations.get(&partition_of(key, self.partitions))?;
        is_confirmed(&self.instances, destination.node, ROUTE_LIFETIME, now).then_some(destination)
    }

    /// Notes that an owner on `node` has accepted a call.
    pub(super) fn confirm(&mut self, node: SocketAddr, sent_at: Duration) {
        if let Some(instance) = self.instances.get_mut(&node) {
            instance.confirmed = instance.confirmed.max(Some(sent_at));
        }
    }

    pub(super) fn is_quiet(&self, node: SocketAddr, now: Duration) -> bool {
        !is_confirmed(&self.instances, node, POLL_INTERVAL, now)
    }

    pub(super) fn invalidate(&mut self, key: &str, failed: Option<(SocketAddr, u64)>) {
        let partition = partition_of(key, self.partitions);
        if let Some(destination) = self.destinations.get(&partition)
            && failed == Some((destination.node, destination.epoch))
        {
            self.destinations.remove(&partition);
        }
    }

    /// Whether `node` is silent, and another one owns the key now.
    pub(super) fn is_superseded(&self, key: &str, node: SocketAddr, now: Duration) -> bool {
        let answers = self.instances.get(&node).is_some_and(|instance| instance.has_answered);
        !answers && self.find(key, now).is_some_and(|destination| destination.node != node)
    }

    /// Whether the nodes lack the type, although they have had time to start it.
    pub(super) fn is_unknown_type(&self, waited: Duration) -> bool {
        self.partitions == 0 && waited >= POLL_TIMEOUT && matches!(self.last_failure, Some((_, AskError::NoSuchActor)))
    }

    /// Looks for an owner that a call has `waited` for, less often as time passes.
    pub(super) fn search(&mut self, waited: Duration, ctx: &mut Context<Router>) {
        let now = ctx.clock().now();
        if now >= self.next_search {
            self.next_search = now + (waited / 4).clamp(RETRY_INTERVAL, POLL_INTERVAL);
            self.poll(ctx);
        }
        // Most routes have only expired, and the known instances renew them at once.
        if waited >= RETRY_INTERVAL {
            self.look_up(ctx);
        }
        if waited >= WARN_AFTER && now >= self.next_warning {
            let cause = match self.last_failure {
                Some((node, cause)) => {
                    format!("a partition has no reachable leader; the last error, at {node}, was: {cause}")
                }
                None => "a partition has no leader".to_owned(),
            };
            self.warn(&cause, now);
        }
    }

    fn look_up(&mut self, ctx: &mut Context<Router>) {
        if ctx.clock().now() >= self.next_lookup {
            self.next_lookup = Duration::MAX;
            ctx.pipe((self.args.look_up)(), Message::Seeds);
        }
    }

    fn warn(&mut self, cause: &str, now: Duration) {
        if now >= self.next_warning {
            self.next_warning = now + WARNING_INTERVAL;
            tracing::warn!("cannot call {}: {cause}", self.args.name);
        }
    }

    pub(super) fn poll(&mut self, ctx: &mut Context<Router>) {
        // Calls that wait at a silent owner do not search, but need another instance to name its successor.
        if !self.instances.values().any(|instance| instance.has_answered) {
            self.look_up(ctx);
        }
        let nodes: Vec<SocketAddr> = self.instances.keys().copied().collect();
        for node in nodes {
            self.ask(node, ctx);
        }
    }

    fn ask(&mut self, node: SocketAddr, ctx: &mut Context<Router>) {
        ctx.node().redial_if_silent(node);
        let instance = self.instances.entry(node).or_default();
        if instance.is_asked {
            return;
        }
        instance.is_asked = true;
        let asked_at = ctx.clock().now();
        let host = ctx.node().pid(&Address::new(self.args.name.clone(), node));
        let answer = host.ask(|reply| ToHost::Locate(self.formats.clone(), reply), POLL_TIMEOUT);
        ctx.pipe(answer, move |result| Message::Located { node, asked_at, result });
    }

    fn add(&mut self, nodes: Vec<SocketAddr>, ctx: &mut Context<Router>) {
        for node in nodes {
            if !self.instances.contains_key(&node) {
                self.ask(node, ctx);
            }
        }
    }

    pub(super) fn on_seeds(&mut self, seeds: Vec<SocketAddr>, ctx: &mut Context<Router>) {
        self.next_lookup = ctx.clock().now() + 2 * POLL_INTERVAL;
        self.add(seeds, ctx);
    }

    /// A renamed type's actors are found under its stored name, also on instances that do not know the new one yet.
    pub(super) fn on_stored_name(&mut self, node: SocketAddr, name: Result<Arc<str>, AskError>, ctx: &mut Context<Router>) {
        if let Ok(name) = name {
            self.args.name = name;
            self.ask(node, ctx);
        }
    }

    pub(super) fn on_location(
        &mut self,
        node: SocketAddr,
        asked_at: Duration,
        result: Result<Location, AskError>,
        ctx: &mut Context<Router>,
    ) {
        let now = ctx.clock().now();
        self.destinations.retain(|_, destination| {
            destination.node != node && is_confirmed(&self.instances, destination.node, ROUTE_LIFETIME, now)
        });
        let Location { partitions, owned, version, nodes } = match result {
            Ok(location) => location,
            Err(cause) => {
                self.instances.remove(&node);
                self.last_failure = Some((node, cause));
                if cause == AskError::NotUnderstood {
                    let alias = ctx.node().pid(&Address::new(self.args.name.clone(), node));
                    ctx.pipe(alias.ask(GetStoredName, POLL_TIMEOUT), move |name| Message::StoredName(node, name));
                }
                return;
            }
        };
        self.instances.insert(node, Instance { is_asked: false, has_answered: true, confirmed: Some(asked_at) });
        self.add(nodes, ctx);
        if let Err(cause) = &version {
            self.warn(cause, now);
        }
        let version = version.map_err(|_| AskError::NotUnderstood);
        // A restore can change the number.
        if self.partitions == 0 || (partitions != self.partitions && !owned.is_empty()) {
            self.partitions = partitions;
            self.destinations.clear();
        }
        for (partition, epoch) in owned {
            if self.destinations.get(&partition).is_none_or(|known| known.epoch < epoch) {
                let address = Address::new(owner_name(&self.args.name, partition), node);
                let (owner, extended) = (ctx.node().pid(&address), ctx.node().pid(&address));
                self.destinations.insert(partition, Destination { owner, extended, node, epoch, version });
            }
        }
    }
}
