//! The wait-for graph of several nodes: its cycles, and where its chains end.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

use futures_util::future::join_all;
use libprocess_wire::Address;

use super::{Cause, DEADLOCK_MS, Explanation, Kind, Report, Step, Wait, report::BusyActor};
use crate::runtime::collections::Collect;

/// The nodes that are asked beyond the first ones, because a wait leads there.
const FOLLOWED_NODES_MAX: usize = 64;
const FINDINGS_MAX: usize = 20;

/// The actors whose chains are followed in a search for findings.
const CANDIDATES_MAX: usize = 200;

/// A handler that holds up messages becomes a finding after this time.
const STUCK_MS: u64 = 5000;

/// This many consecutive failures are a crash loop.
const CRASH_LOOP: u32 = 3;

/// An actor's node and name.
type Id<'a> = (SocketAddr, &'a str);

/// An actor, and the wait that leads to the next actor of a path.
type Edge<'a> = (Id<'a>, &'a Wait);

#[derive(Default)]
pub struct Graph {
    /// Each node's report, or why it could not be asked.
    pub reports: BTreeMap<SocketAddr, Result<Report, String>>,
    /// The nodes of tasks, and their stable names.
    tasks: BTreeSet<SocketAddr>,
    names: BTreeMap<SocketAddr, String>,
}

impl Wait {
    fn target(&self) -> Option<Id<'_>> {
        self.node.zip(self.actor.as_deref())
    }
}

impl Graph {
    /// Names the tasks' nodes. A name that several nodes have is not used, because commands would refuse it.
    pub fn with_names(names: impl IntoIterator<Item = (SocketAddr, String)>) -> Graph {
        let mut by_name: BTreeMap<String, Vec<SocketAddr>> = BTreeMap::new();
        for (node, name) in names {
            by_name.entry(name).or_default().push(node);
        }
        let tasks = by_name.values().flatten().copied().collect_set();
        let unique = by_name.into_iter().filter(|(_, nodes)| nodes.len() == 1);
        Graph { reports: BTreeMap::new(), tasks, names: unique.map(|(name, nodes)| (nodes[0], name)).collect_map() }
    }

    /// Asks `nodes`, and then the nodes that the waits in this graph lead to.
    pub async fn survey<F>(&mut self, mut nodes: Vec<SocketAddr>, ask: impl Fn(SocketAddr) -> F)
    where
        F: Future<Output = Result<Report, String>>,
    {
        let mut budget = FOLLOWED_NODES_MAX;
        loop {
            let reports = join_all(nodes.iter().copied().map(&ask)).await;
            self.reports.extend(nodes.into_iter().zip(reports));
            nodes = self.unasked_targets().into_iter().take(budget).collect();
            if nodes.is_empty() {
                return;
            }
            budget -= nodes.len();
        }
    }

    fn unasked_targets(&self) -> BTreeSet<SocketAddr> {
        let targets = self.actors().flat_map(|(_, actor)| &actor.awaits).filter_map(|wait| wait.node);
        targets.filter(|node| !self.reports.contains_key(node)).collect_set()
    }

    fn actors(&self) -> impl Iterator<Item = (Id<'_>, &BusyActor)> {
        self.reports.iter().flat_map(|(node, report)| {
            report.iter().flat_map(|report| &report.actors).map(|(name, actor)| ((*node, name.as_str()), actor))
        })
    }

    fn actor(&self, (node, name): Id<'_>) -> Option<&BusyActor> {
        self.reports.get(&node)?.as_ref().ok()?.actors.get(name)
    }

    /// The waits of an actor on a blocked thread may be over without its knowledge, so they do not count.
    fn waits(&self, id: Id<'_>) -> &[Wait] {
        self.actor(id).filter(|actor| actor.blocked_by.is_none()).map_or(&[], |actor| &actor.awaits)
    }

    /// Deadlocks, blocked threads that hold up messages, and crash loops. On the tasks' nodes, also suspended actors and
    /// long handlers that hold up messages.
    pub fn findings(&self) -> Vec<Explanation> {
        let mut findings = self.cycles(DEADLOCK_MS);
        let held_up = self.actors().filter(|(_, actor)| actor.queue > 0);
        let blockers: BTreeSet<Id<'_>> =
            held_up.filter_map(|((node, _), actor)| Some((node, actor.blocked_by.as_deref()?))).collect_set();
        let mut candidates = Vec::new();
        for (id, actor) in self.actors() {
            let is_long = actor.current_ms >= STUCK_MS;
            let is_stalled = actor.suspended || (is_long && actor.queue > 0);
            if (is_long && blockers.contains(&id))
                || actor.failures >= Some(CRASH_LOOP)
                || (is_stalled && self.tasks.contains(&id.0))
            {
                candidates.push(id);
            }
        }
        // One finding for each cause, however many actors it holds up.
        let mut causes = BTreeSet::new();
        for (node, name) in candidates.into_iter().take(CANDIDATES_MAX) {
            let explanation = self.explain(node, name);
            if explanation.cycle_from.is_none() && causes.insert(explanation.summary.clone()) {
                findings.push(explanation);
            }
        }
        findings.truncate(FINDINGS_MAX);
        findings
    }

    /// Disjoint cycles whose waits are all at least `min_ms` old.
    pub(crate) fn cycles(&self, min_ms: u64) -> Vec<Explanation> {
        let mut visited = BTreeSet::new();
        let paths = self.actors().filter_map(|(id, _)| self.path_to_cycle(id, min_ms, &mut visited));
        paths.take(FINDINGS_MAX).map(|(path, cycle_from)| self.explain_cycle(&path[cycle_from..], 0)).collect()
    }

    /// A depth-first search. Returns a path whose last wait leads back to the returned index.
    fn path_to_cycle<'a>(
        &'a self,
        start: Id<'a>,
        min_ms: u64,
        visited: &mut BTreeSet<Id<'a>>,
    ) -> Option<(Vec<Edge<'a>>, usize)> {
        if !visited.insert(start) {
            return None;
        }
        // Each actor of the path, with the number of its waits that were tried.
        let mut stack = vec![(start, 0)];
        let mut depths = BTreeMap::from([(start, 0)]);
        while let Some((id, tried)) = stack.last_mut() {
            let Some(wait) = self.waits(*id).get(*tried) else {
                depths.remove(id);
                stack.pop();
                continue;
            };
            *tried += 1;
            let Some(target) = wait.target().filter(|_| wait.ms >= min_ms) else { continue };
            if let Some(cycle_from) = depths.get(&target) {
                let path = stack.into_iter().map(|(id, tried)| (id, &self.waits(id)[tried - 1]));
                return Some((path.collect(), *cycle_from));
            }
            if visited.insert(target) {
                depths.insert(target, stack.len());
                stack.push((target, 0));
            }
        }
        None
    }

    /// Follows an actor's waits to a cycle if one is reachable, and otherwise along the oldest ones to their end.
    pub fn explain(&self, node: SocketAddr, name: &str) -> Explanation {
        let mut id = (node, name);
        if let Some((path, cycle_from)) = self.path_to_cycle(id, 0, &mut BTreeSet::new()) {
            return self.explain_cycle(&path, cycle_from);
        }
        let mut steps = Vec::new();
        loop {
            let wait = self.waits(id).first();
            steps.push(self.step(id, wait));
            match wait.and_then(Wait::target) {
                Some(target) => id = target,
                None => break,
            }
        }
        if let Some(blocker) = self.actor(id).and_then(|actor| actor.blocked_by.as_deref())
            && blocker != id.1
        {
            steps.push(self.step((id.0, blocker), None));
        }
        Explanation::new(self.cause_at(id), steps, None)
    }

    fn cause_at(&self, id: Id<'_>) -> Cause {
        let Some(Ok(report)) = self.reports.get(&id.0) else { return Cause::UnreachableNode };
        let Some(actor) = self.actor(id) else {
            return if report.left_out > 0 { Cause::Unknown } else { Cause::Idle };
        };
        match actor.awaits.first().map(|wait| wait.kind) {
            _ if actor.blocked_by.is_some() => Cause::BlockedThread,
            _ if actor.failures.is_some() => Cause::Restarting,
            _ if actor.suspended => Cause::Suspended,
            Some(Kind::Journal) => Cause::SlowDisk,
            Some(Kind::Timer) => Cause::Timer,
            _ if actor.current_ms >= DEADLOCK_MS => Cause::OtherFuture,
            _ => Cause::Working,
        }
    }

    fn explain_cycle(&self, path: &[Edge<'_>], cycle_from: usize) -> Explanation {
        let cause = if self.is_certain(&path[cycle_from..]) { Cause::Deadlock } else { Cause::PossibleDeadlock };
        Explanation::new(cause, path.iter().map(|(id, wait)| self.step(*id, Some(wait))).collect(), Some(cycle_from))
    }

    /// A cycle may still resolve if a reply is in transit, if a request was forwarded, or if a handler needs only one of
    /// several replies.
    fn is_certain(&self, cycle: &[Edge<'_>]) -> bool {
        let mut any_blocked = false;
        for (id, wait) in cycle {
            let Some(target) = wait.target().and_then(|target| self.actor(target)) else { return false };
            let is_blocked = matches!(wait.kind, Kind::Start | Kind::Exit)
                || target.queue >= target.capacity
                || self.queued_message(*id, target).is_some();
            let mut all_targets = self.waits(*id).iter().filter_map(Wait::target);
            let has_way_out = all_targets.any(|other| self.waits(other).iter().all(|wait| wait.actor.is_none()));
            if has_way_out || !(is_blocked || self.handles_request_of(*id, target)) {
                return false;
            }
            any_blocked |= is_blocked;
        }
        any_blocked
    }

    /// The two forms in which a report names an actor as a sender.
    fn sender_names(&self, id: Id<'_>) -> [String; 2] {
        [Address::new(id.1, id.0).to_string(), format!("#{}", self.actor(id).map_or(0, |actor| actor.counter))]
    }

    fn queued_message<'a>(&self, from: Id<'_>, target: &'a BusyActor) -> Option<&'a String> {
        self.sender_names(from).iter().find_map(|sender| target.queued.get(sender))
    }

    fn handles_request_of(&self, from: Id<'_>, target: &BusyActor) -> bool {
        target.asked_by.as_ref().is_some_and(|sender| self.sender_names(from).contains(sender))
    }

    /// The type of the message whose reply an actor awaits, if its target still has it.
    fn request_of(&self, id: Id<'_>, wait: &Wait) -> Option<String> {
        let target = self.actor(wait.target()?).filter(|_| wait.kind == Kind::Reply)?;
        if self.handles_request_of(id, target) { target.current.clone() } else { self.queued_message(id, target).cloned() }
    }

    /// The name that commands take.
    fn label(&self, (node, name): Id<'_>) -> String {
        match self.names.get(&node) {
            Some(stable) => format!("{stable}/{name}"),
            None => Address::new(name, node).to_string(),
        }
    }

    fn step(&self, id: Id<'_>, wait: Option<&Wait>) -> Step {
        let actor = self.actor(id);
        let request = wait.and_then(|wait| self.request_of(id, wait));
        let mut text = match (self.reports.get(&id.0), actor) {
            (_, Some(actor)) => actor.activity(),
            (Some(Ok(report)), None) if report.left_out == 0 => "is idle".to_owned(),
            (Some(Err(why)), None) => format!("could not be inspected: {why}"),
            (_, None) => "was not inspected".to_owned(),
        };
        if let Some(wait) = wait {
            let target = wait.target().map(|target| self.label(target)).unwrap_or_default();
            text += &format!(" and {}", wait.describe(&target, request.as_deref()));
        }
        Step {
            actor: id.1.to_owned(),
            node: id.0,
            label: self.label(id),
            message: actor.and_then(|actor| actor.current.clone()),
            wait: wait.cloned(),
            request,
            text,
        }
    }
}
