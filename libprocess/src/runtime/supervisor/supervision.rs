//! The actor behind a [`Supervisor`](super::Supervisor). It fails when restarts exceed its intensity or a child cannot be
//! restarted.
//!
//! Invariant: children are kept in start order and stopped in reverse.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use libprocess_wire::{Incarnation, Name, Reply};

use super::{
    children::{Child, Children},
    policy::{Restart, Settings, Shutdown, Strategy},
    terminate::end_and_wait,
};
use crate::{
    Context,
    node::restarts::ExitedChild,
    runtime::{
        actor::{
            Actor, Exit, ExitNotice, Inspection, Relation,
            lifecycle::{StopCause, set_stop_cause},
            spawn::{SpawnError, Starting},
        },
        mailbox::AnySlot,
    },
};

/// Maximum number of children starting concurrently in a bulk start.
const BEGUN_MAX: usize = 256;

/// The kind of the restart timers, which are keyed by child name. A group restart uses the empty name.
const RESTART: &str = "restart";

/// A request to the supervising actor, built by [`Supervisor`](super::Supervisor).
pub(crate) struct Request(pub(super) Asked);

pub(super) enum Asked {
    Start {
        child: Box<Child>,
        reply: Reply<Result<Arc<dyn AnySlot>, SpawnError>>,
    },
    StartMany {
        children: Box<dyn Iterator<Item = Child> + Send>,
        reply: Reply<Result<(), SpawnError>>,
    },
    Stop {
        name: Name,
        reply: Reply<bool>,
    },
    List {
        reply: Reply<Vec<ChildInfo>>,
    },
    /// The restart delay of one child or of a group has elapsed.
    Restart {
        child: Option<(Name, u64)>,
    },
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Asked::Start { child, .. } => write!(f, "StartChild({})", child.name),
            Asked::StartMany { children, .. } => write!(f, "StartChildren({:?})", children.size_hint().0),
            Asked::Stop { name, .. } => write!(f, "StopChild({name})"),
            Asked::List { .. } => f.write_str("ListChildren"),
            Asked::Restart { child: Some((name, _)) } => write!(f, "RestartChild({name})"),
            Asked::Restart { child: None } => f.write_str("RestartChildren"),
        }
    }
}

/// A child as its supervisor sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChildInfo {
    /// The child's name.
    pub name: Name,
    /// Its current incarnation; `None` while it waits for its restart.
    pub life: Option<Incarnation>,
    /// The child's restart policy.
    pub restart: Restart,
}

/// A child's consecutive failures, for its backoff.
#[derive(Default)]
struct FailureStreak {
    failures: u32,
    /// When the child was restarted after its last failure.
    started: Option<Duration>,
}

/// The supervising actor.
pub(crate) struct Supervision {
    settings: Settings,
    children: Children,
    restarts: VecDeque<Duration>,
    /// The backoff state of failed children, if backoff is enabled.
    setbacks: BTreeMap<Name, FailureStreak>,
    /// The children that wait for their restart.
    exited: BTreeMap<Name, ExitedChild>,
}

impl Actor for Supervision {
    type Args = Settings;
    type Message = Request;

    async fn start(settings: Settings, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.slot.head.family.lock().relations.get_or_insert_default().strategy = Some(settings.strategy);
        let first = settings.first.iter().map(|(name, recipe)| (name.clone(), recipe.again())).collect::<Vec<_>>();
        let mut supervision = Supervision {
            settings,
            children: Children::default(),
            restarts: VecDeque::new(),
            setbacks: BTreeMap::new(),
            exited: BTreeMap::new(),
        };
        for (name, recipe) in first {
            let child = Child::new(name, recipe);
            let starting = start(&child, ctx);
            match starting.await {
                Ok(running) => supervision.children.push(child, running),
                Err(error) => {
                    let why = Exit::failed(format_args!("{} did not start: {error}", child.name));
                    supervision.stop(&why, ctx).await;
                    return Err(why);
                }
            }
        }
        Ok(supervision)
    }

    async fn handle(&mut self, request: Request, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match request.0 {
            Asked::Start { child, reply } => self.on_start(*child, reply, ctx).await,
            Asked::StartMany { children, reply } => self.on_start_many(children, reply, ctx).await,
            Asked::Stop { name, reply } => self.on_stop(&name, reply, ctx).await,
            Asked::List { reply } => self.on_list(reply, ctx),
            Asked::Restart { child } => return self.on_restart(child.map(|(_, place)| place), ctx).await,
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Some(incarnation) = notice.pid.incarnation().filter(|_| notice.relation == Relation::Child) else {
            return Ok(());
        };
        // Ignore incarnations that this supervisor stopped itself, which are no longer listed.
        let Some(at) = self.children.of_incarnation(incarnation.counter) else { return Ok(()) };
        let Some((slot, _)) = self.children.take_incarnation(at) else { return Ok(()) };
        let Some(child) = self.children.get(at) else { return Ok(()) };
        let again = match child.recipe.policy().restart {
            Restart::Permanent => true,
            Restart::Transient => !notice.reason.is_orderly(),
            Restart::Temporary => false,
        };
        if !again {
            if let Some(child) = self.children.remove(at) {
                self.setbacks.remove(&child.name);
            }
            return Ok(());
        }
        self.exited.insert(child.name.clone(), ExitedChild(slot));
        self.restart(at, &notice.reason, ctx).await
    }

    async fn stop(&mut self, why: &Exit, ctx: &mut Context<Self>) {
        self.exited.clear();
        self.end_from(0, ctx.slot.head.cause_for_children(why), ctx).await;
    }

    fn inspect(&self) -> Inspection {
        let names: Vec<_> = self.children.iter().take(1000).map(|(_, child)| child.name.to_string()).collect();
        Inspection(serde_json::json!({
            "strategy": self.settings.strategy,
            "children": names,
            "waiting": self.children.iter().filter(|(_, child)| !child.runs()).count(),
            "restarts_in_window": self.restarts.len(),
        }))
    }
}

/// A supervisor that is killed or panics still stops its children. Each gets its own shutdown timeout, unless the whole
/// subtree is being killed.
impl Drop for Supervision {
    fn drop(&mut self) {
        for at in 0..self.children.end() {
            let running = self.children.take_incarnation(at);
            let shutdown = self.children.get(at).map(|child| child.recipe.policy().shutdown);
            if let (Some((slot, incarnation)), Some(shutdown)) = (running, shutdown) {
                crate::runtime::actor::lifecycle::adopt(&slot, incarnation, shutdown);
            }
        }
    }
}

impl Supervision {
    async fn on_start(&mut self, child: Child, reply: Reply<Result<Arc<dyn AnySlot>, SpawnError>>, ctx: &mut Context<Self>) {
        let starting = self.start_new(&child, ctx);
        match starting.await {
            Ok(running) => {
                let slot = running.0.clone();
                self.children.push(child, running);
                reply.send(Ok(slot));
            }
            Err(error) => reply.send(Err(error)),
        }
    }

    /// Starts the children in order, without waiting for each. If one fails, stops those that started.
    async fn on_start_many(
        &mut self,
        mut children: Box<dyn Iterator<Item = Child> + Send>,
        reply: Reply<Result<(), SpawnError>>,
        ctx: &mut Context<Self>,
    ) {
        let first = self.children.end();
        self.children.reserve(children.size_hint().0);
        ctx.slot.head.node.registry.reserve(children.size_hint().0);
        let mut failed = None;
        let mut begun: VecDeque<(Child, Starting)> = VecDeque::with_capacity(BEGUN_MAX);
        loop {
            while begun.len() < BEGUN_MAX && failed.is_none() {
                let Some(child) = children.next() else { break };
                let starting = self.start_new(&child, ctx);
                begun.push_back((child, starting));
            }
            let Some((child, starting)) = begun.pop_front() else { break };
            match starting.await {
                Ok(running) => self.children.push(child, running),
                Err(error) => drop(failed.get_or_insert((child.name, error))),
            }
        }
        match failed {
            None => reply.send(Ok(())),
            Some((name, error)) => {
                self.end_from(first, Arc::new(StopCause::SiblingExited(name, Exit::failed(&error))), ctx).await;
                self.children.truncate(first);
                reply.send(Err(error));
            }
        }
    }

    async fn on_stop(&mut self, name: &Name, reply: Reply<bool>, ctx: &mut Context<Self>) {
        let found = self.named(name, ctx);
        if let Some(at) = found {
            let running = self.children.take_incarnation(at);
            self.setbacks.remove(name);
            self.exited.remove(name);
            ctx.cancel((RESTART, name));
            if let Some(child) = self.children.remove(at) {
                end(running, child.recipe.policy().shutdown, &Arc::new(StopCause::Requested), ctx).await;
            }
        }
        reply.send(found.is_some());
    }

    fn on_list(&self, reply: Reply<Vec<ChildInfo>>, ctx: &Context<Self>) {
        let node = ctx.incarnation().node;
        let info = |(at, child): (usize, &Child)| ChildInfo {
            name: child.name.clone(),
            life: self.children.incarnation(at).map(|counter| Incarnation { node, counter }),
            restart: child.recipe.policy().restart,
        };
        reply.send(self.children.iter().map(info).collect());
    }

    async fn on_restart(&mut self, place: Option<u64>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let first = match place {
            Some(place) => self.children.at_place(place),
            None => self.children.iter().find(|(_, child)| !child.runs()).map(|(at, _)| at),
        };
        match first {
            Some(at) => self.start_from(at, ctx).await,
            None => Ok(()),
        }
    }

    /// Finds a child through the incarnation that holds its name, or by a scan if it awaits its restart.
    fn named(&self, name: &Name, ctx: &Context<Self>) -> Option<usize> {
        let holder = ctx.slot.head.node.registry.get(name).and_then(|slot| self.children.of_incarnation(slot.counter()));
        holder.or_else(|| self.children.iter().find(|(_, child)| child.name == *name).map(|(at, _)| at))
    }

    /// Starts a new child. Fails if a child of that name awaits its restart.
    fn start_new(&self, child: &Child, ctx: &mut Context<Self>) -> Starting {
        let is_it = |(_, other): (usize, &Child)| !other.runs() && other.name == child.name;
        if ctx.is_armed((RESTART, &child.name)) || ctx.is_armed((RESTART, "")) && self.children.iter().any(is_it) {
            return Starting::refused(SpawnError::WaitsForRestart(child.name.clone()));
        }
        start(child, ctx)
    }

    /// Counts the failure and schedules restarts according to the strategy, or escalates. Even an immediate restart is a
    /// separate message, so a child that keeps failing to start does not starve other requests.
    async fn restart(&mut self, at: usize, why: &Exit, ctx: &mut Context<Self>) -> Result<(), Exit> {
        // During node shutdown, restart nothing and let the siblings stop in order, since later ones may need them.
        if ctx.slot.head.node.is_down() {
            return Ok(());
        }
        let now = ctx.clock().now();
        let (strategy, within) = (self.settings.strategy, self.settings.within);
        while self.restarts.front().is_some_and(|then| now.saturating_sub(*then) > within) {
            self.restarts.pop_front();
        }
        self.restarts.push_back(now);
        let Some(name) = self.children.get(at).map(|child| child.name.clone()) else { return Ok(()) };
        if self.restarts.len() as u64 > u64::from(self.settings.restarts_max) {
            let failures = self.restarts.len();
            return Err(Exit::failed(format_args!("{name} ended {failures} times within {within:?}, last reason: {why}")));
        }
        tracing::warn!(supervisor = %ctx.name(), child = %name, %why, "restarting child");
        let group = strategy != Strategy::OneForOne;
        if group {
            let first = if strategy == Strategy::OneForAll { 0 } else { at + 1 };
            self.hold_siblings(first);
            self.end_from(first, Arc::new(StopCause::SiblingExited(name.clone(), why.clone())), ctx).await;
            // Temporary siblings that were just stopped are not restarted.
            self.children.retain(|child| child.runs() || child.recipe.policy().restart != Restart::Temporary);
        }
        let wait = self.wait_of(&name, now).unwrap_or_default();
        // Jitter, so that children do not restart in step.
        let delay = wait / 2 + ctx.random().duration(wait / 2);
        if !delay.is_zero() {
            self.list_restart(&name, delay, ctx);
        }
        let child = self.children.place(at).filter(|_| !group).map(|place| (name, place));
        let timer = (RESTART, child.as_ref().map_or("", |(name, _)| name)).into();
        ctx.arm(delay, timer, Request(Asked::Restart { child }));
        Ok(())
    }

    /// Keeps the mailboxes of the children from `first` on, which are about to be restarted.
    fn hold_siblings(&mut self, first: usize) {
        for child in (first..self.children.end()).filter_map(|at| self.children.get(at)) {
            if let Some(slot) = child.slot().filter(|_| child.recipe.policy().restart != Restart::Temporary) {
                self.exited.insert(child.name.clone(), ExitedChild(slot.clone()));
            }
        }
    }

    /// Makes a failed child, and the siblings that restart with it, visible to inspection.
    fn list_restart(&self, failed: &Name, delay: Duration, ctx: &Context<Self>) {
        let due = ctx.clock().now().saturating_add(delay);
        if self.settings.strategy != Strategy::OneForOne {
            for sibling in self.exited.values() {
                sibling.list(ctx.name().clone(), 0, due);
            }
        }
        if let (Some(child), Some(streak)) = (self.exited.get(failed), self.setbacks.get(failed)) {
            child.list(ctx.name().clone(), streak.failures, due);
        }
    }

    /// The restart delay for a child that has just failed. It doubles with each failure soon after a restart.
    fn wait_of(&mut self, name: &Name, now: Duration) -> Option<Duration> {
        let backoff = self.settings.backoff()?;
        let setback = self.setbacks.entry(name.clone()).or_default();
        if setback.started.take().is_some_and(|then| now.saturating_sub(then) >= backoff.stable) {
            setback.failures = 0;
        }
        setback.failures = setback.failures.saturating_add(1);
        Some(backoff.after(setback.failures))
    }

    /// Restarts stopped children in order: only `first` for one-for-one, otherwise all from `first` on.
    async fn start_from(&mut self, first: usize, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let last = if self.settings.strategy == Strategy::OneForOne { first + 1 } else { self.children.end() };
        for at in first..last {
            let Some(child) = self.children.get(at).filter(|child| !child.runs()) else { continue };
            if let Some(ExitedChild(slot)) = self.exited.get(&child.name) {
                ctx.slot.head.node.type_totals.on_restart(slot.head());
            }
            let (name, starting) = (child.name.clone(), start(child, ctx));
            match starting.await {
                Ok(running) => {
                    running.0.head().restarts.fetch_add(1, Ordering::Relaxed);
                    if let Some(setback) = self.setbacks.get_mut(&name) {
                        setback.started = Some(ctx.clock().now());
                    }
                    self.exited.remove(&name);
                    self.children.runs_again(at, running);
                }
                // A failed start, including a name conflict, counts as a failure and is retried.
                Err(SpawnError::Failed(why)) => return self.restart(at, &why, ctx).await,
                Err(error) => return self.restart(at, &Exit::failed(error), ctx).await,
            }
        }
        Ok(())
    }

    /// Ends the children from `first` on, in reverse order.
    async fn end_from(&mut self, first: usize, cause: Arc<StopCause>, ctx: &mut Context<Self>) {
        for at in (first..self.children.end()).rev() {
            let running = self.children.take_incarnation(at);
            let Some(shutdown) = self.children.get(at).map(|child| child.recipe.policy().shutdown) else { continue };
            end(running, shutdown, &cause, ctx).await;
        }
    }
}

fn start(child: &Child, ctx: &mut Context<Supervision>) -> Starting {
    let parent = ctx.as_parent();
    child.recipe.start(&ctx.slot.head.node, &child.name, parent)
}

/// Guards an unlisted child whose exit the supervisor awaits, so that it is still stopped if the supervisor exits first.
struct TerminatingChild<'a>(Option<(&'a Arc<dyn AnySlot>, u64, Shutdown)>);

impl Drop for TerminatingChild<'_> {
    fn drop(&mut self) {
        if let Some((slot, incarnation, shutdown)) = self.0 {
            crate::runtime::actor::lifecycle::adopt(slot, incarnation, shutdown);
        }
    }
}

/// Stops one child and waits for its exit.
async fn end(
    running: Option<(Arc<dyn AnySlot>, u64)>,
    shutdown: Shutdown,
    cause: &Arc<StopCause>,
    ctx: &Context<Supervision>,
) {
    let Some((slot, counter)) = running else { return };
    let mut ending = TerminatingChild(Some((&slot, counter, shutdown)));
    set_stop_cause(&*slot, counter, cause);
    crate::runtime::actor::lifecycle::await_end(&slot, counter);
    let _ = end_and_wait(&ctx.slot.head.node, &slot, counter, shutdown).await;
    ending.0 = None;
}
