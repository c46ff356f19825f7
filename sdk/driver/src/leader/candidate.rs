//! The actor that competes for the lease, supervises the leading actor and routes requests to it.

use std::{collections::VecDeque, iter, marker::PhantomData, net::SocketAddr, pin::Pin, sync::Arc, time::Duration};

use libprocess::{
    Actor, Context, Exit, ExitNotice, Inspection, Node, Pid, SpawnError,
    conditions::{Monitor, MonitorGuard},
    http::Access,
    time::{millis, secs},
};
use mesos_access::security::{Security, awaits_policy};
use parking_lot::Mutex;
use serde_json::json;

use super::{Election, HttpCall, Leadership, proxy, sections};
use crate::{
    Backoff, cluster,
    state::{Error, Lease, StateError, Store},
};
use mesos_node::until;

const CAMPAIGN: &str = "campaign";
const CAMPAIGN_INTERVAL: Duration = millis(250);
/// Gives the other nodes time to take the lease.
const ABDICATION_PAUSE: Duration = secs(2);
const MAX_FAILURES: u32 = 8;
const MAX_WAITING: usize = 256;
const MAX_WAIT: Duration = secs(15);

#[derive(Debug)]
pub(super) enum Message {
    Campaign,
    Outcome(Result<Lease, Error>),
    LeaseLost {
        token: u64,
    },
    Request(HttpCall),
    /// The leading actor authorises it.
    ByRole(HttpCall),
    Forwarded(HttpCall),
    Ping(HttpCall),
    Sections(HttpCall),
    ExpireWaiting,
}

enum State {
    NoLeader,
    Following(SocketAddr),
    Leading { lease: Lease, actor: Pid, deliver: proxy::Deliver },
}

/// The node that admitted a request.
enum Source {
    ThisNode { by_role: bool },
    OtherNode,
}

/// A request that waits for a leader, or for the access policy.
struct Waiting {
    call: HttpCall,
    source: Source,
    deadline: Duration,
}

impl Waiting {
    /// Returns the call, or refuses it if the current policy does not allow it.
    fn authorized(self, node: &Node) -> Option<HttpCall> {
        if let Source::ThisNode { by_role } = self.source
            && let Err(refusal) = proxy::check_policy(node, &self.call.request, by_role)
        {
            self.call.reply.send(refusal);
            return None;
        }
        Some(self.call)
    }
}

/// Hides the type of the leading actor, so that [`Candidate`] is compiled only once.
pub(super) trait Spawner: Send + Sync {
    fn spawn(&self, name: String, leadership: Leadership, ctx: &mut Context<Candidate>) -> Starting;
    fn kill(&self, name: &str, node: &Node);
}

type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;
type Starting = Boxed<Result<(Pid, proxy::Deliver), SpawnError>>;

pub(super) struct TypedSpawner<A, C> {
    /// Locked, because `C` need not be `Sync`.
    pub(super) config: Mutex<C>,
    pub(super) actor: PhantomData<fn() -> A>,
}

impl<A, C> Spawner for TypedSpawner<A, C>
where
    A: Actor<Args = (C, Leadership)>,
    A::Message: From<HttpCall>,
    C: Clone + Send + 'static,
{
    fn spawn(&self, name: String, leadership: Leadership, ctx: &mut Context<Candidate>) -> Starting {
        let starting = ctx.spawn::<A>(name, (self.config.lock().clone(), leadership)).into_future();
        Box::pin(async move {
            let actor = starting.await?.pin();
            let erased = actor.erase();
            let deliver: proxy::Deliver = Box::new(move |call| actor.tell(call.into()).is_ok());
            Ok((erased, deliver))
        })
    }

    fn kill(&self, name: &str, node: &Node) {
        if let Some(actor) = node.find::<A::Message>(name) {
            node.kill(&actor);
        }
    }
}

pub(super) struct Candidate {
    election: Election,
    store: Store,
    spawner: Arc<dyn Spawner>,
    _monitor: MonitorGuard,
    state: State,
    restarts: Backoff,
    waiting: VecDeque<Waiting>,
}

/// Boxed, because an `async fn` is compiled in every crate that awaits it.
pub(super) fn start(node: &Node, args: <Candidate as Actor>::Args) -> Boxed<Result<Pid, Exit>> {
    let starting = node.spawn::<Candidate>("election", args);
    Box::pin(async move { Ok(starting.await?.erase()) })
}

impl Actor for Candidate {
    type Args = (Election, Store, Arc<dyn Spawner>);
    type Message = Message;

    async fn start((election, store, spawner): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let security = Security::of(&ctx.node());
        let mut route = |path: &str, access, help, wrap: fn(HttpCall) -> Message| {
            ctx.route(path, access, help, move |request, reply| wrap(HttpCall { request, reply }));
        };
        for declared in &election.routes {
            security.trust_handler(&declared.path);
            route(
                &declared.path,
                Access::Read,
                declared.help,
                if declared.by_role { Message::ByRole } else { Message::Request },
            );
        }
        route("/ping", Access::Open, "Answers pong, on followers too.", Message::Ping);
        route(proxy::ROUTE, Access::Open, "Takes requests from followers; needs a node certificate.", Message::Forwarded);
        security.trust_handler(sections::ROUTE);
        route(sections::ROUTE, Access::Read, "The frameworks in the web UI's sidebar.", Message::Sections);
        ctx.after(Duration::ZERO, CAMPAIGN, Message::Campaign);
        ctx.every(secs(1), "expire", || Message::ExpireWaiting);
        let restarts = Backoff::new(millis(100), 2.0, secs(5));
        let node = ctx.node();
        let serves_all_paths = election.routes.iter().any(|route| route.path == "/");
        if !serves_all_paths && !node.endpoints().iter().any(|endpoint| endpoint.path == "/ready") {
            node.conditions().serve_ready();
        }
        // A leader that only waits for absent masters loses its lease before it counts as stuck.
        let _monitor = Monitor::new(node, None, &[&election.name]).allow_wait(election.ttl).spawn();
        Ok(Candidate { election, store, spawner, _monitor, state: State::NoLeader, restarts, waiting: VecDeque::new() })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Campaign => {
                let (store, holder, ttl) = (self.store.clone(), ctx.node().address().to_string(), self.election.ttl);
                ctx.pipe(async move { store.try_acquire(&holder, ttl).await }, Message::Outcome);
            }
            Message::Outcome(Ok(lease)) => self.lead(lease, ctx).await?,
            Message::Outcome(Err(error)) => self.follow(error, ctx)?,
            Message::LeaseLost { token } => match &self.state {
                State::Leading { lease, actor, .. } if lease.token() == token => ctx.node().kill(actor),
                _ => {}
            },
            Message::Request(call) => self.admit(call, false, ctx).await,
            Message::ByRole(call) => self.admit(call, true, ctx).await,
            Message::Forwarded(mut call) => match proxy::unwrap(&ctx.node(), &mut call.request) {
                Ok(()) if matches!(self.state, State::Leading { .. }) => self.enqueue(call, Source::OtherNode, ctx),
                Ok(()) => call.reply.send(proxy::error(503, "the leader is changing; retry shortly")),
                Err(refusal) => call.reply.send(refusal),
            },
            Message::Ping(call) => call.reply.send(proxy::pong(&call.request)),
            Message::Sections(call) => sections::serve(&ctx.node(), call),
            Message::ExpireWaiting => {
                while let Some(Waiting { call, .. }) = self.waiting.pop_front_if(|first| first.deadline <= ctx.clock().now())
                {
                    call.reply.send(proxy::error(503, "no leader is elected; check that the Mesos masters are reachable"));
                }
            }
        }
        self.dispatch(ctx);
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match &self.state {
            State::Leading { actor, .. }
                if actor.incarnation().is_none() || actor.incarnation() == notice.pid.incarnation() =>
            {
                self.step_down(notice.reason, ctx)
            }
            _ => Ok(()),
        }
    }

    async fn stop(&mut self, _why: &Exit, ctx: &mut Context<Self>) {
        if let State::Leading { lease, actor, .. } = std::mem::replace(&mut self.state, State::NoLeader) {
            let node = ctx.node();
            node.stop(&actor, secs(1)).await;
            until(node.sleep(secs(1)), lease.release()).await;
        }
    }

    fn inspect(&self) -> Inspection {
        let state = match &self.state {
            State::NoLeader => "no leader".to_owned(),
            State::Following(leader) => format!("following {leader}"),
            State::Leading { .. } => "leading".to_owned(),
        };
        Inspection(json!({ "namespace": self.election.namespace, "state": state, "waiting": self.waiting.len() }))
    }
}

impl Candidate {
    async fn lead(&mut self, lease: Lease, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let (name, token) = (self.election.name.clone(), lease.token());
        tracing::info!(framework = %name, token, "elected as the leader");
        // The stored framework id counts, not the one that this node remembers from an earlier term.
        if let Some(cluster) = ctx.node().find::<cluster::Message>(cluster::NAME) {
            cluster.tell(cluster::Message::Left { framework: name.clone().into() })?;
        }
        let starting = self.spawner.spawn(name.clone(), Leadership { store: lease.store().clone() }, ctx);
        match until(lease.lost(), starting).await {
            Some(Ok((actor, deliver))) => {
                ctx.pipe(lease.lost(), move |()| Message::LeaseLost { token });
                self.state = State::Leading { lease, actor, deliver };
                Ok(())
            }
            Some(Err(SpawnError::Failed(why))) => self.step_down(why, ctx),
            Some(Err(error)) => self.step_down(error.into(), ctx),
            None => {
                self.spawner.kill(&name, &ctx.node());
                self.step_down(Exit::Killed, ctx)
            }
        }
    }

    fn follow(&mut self, error: Error, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.state = match error {
            // This node's own address stands for an earlier process, whose lease has yet to expire.
            Error::Rejected(StateError::LeaseHeld { holder }) => holder
                .parse()
                .ok()
                .filter(|leader| *leader != ctx.node().address())
                .map_or(State::NoLeader, State::Following),
            Error::TimedOut(cause) => {
                tracing::warn!(%cause, "cannot reach the Mesos masters; retrying");
                State::NoLeader
            }
            fatal => return Err(Exit::failed(fatal)),
        };
        ctx.after(CAMPAIGN_INTERVAL, CAMPAIGN, Message::Campaign);
        Ok(())
    }

    fn step_down(&mut self, why: Exit, ctx: &mut Context<Self>) -> Result<(), Exit> {
        tracing::warn!(framework = %self.election.name, %why, "no longer the leader");
        self.state = State::NoLeader;
        let pause = match why {
            Exit::Normal => return Err(why),
            Exit::Shutdown => ABDICATION_PAUSE,
            Exit::Killed => CAMPAIGN_INTERVAL,
            _ => self.restarts.fail(ctx.clock().now()),
        };
        if self.restarts.failures() >= MAX_FAILURES {
            return Err(why);
        }
        ctx.after(pause, CAMPAIGN, Message::Campaign);
        Ok(())
    }

    async fn admit(&mut self, mut call: HttpCall, by_role: bool, ctx: &mut Context<Self>) {
        match proxy::authorize(&ctx.node(), &mut call.request, by_role).await {
            Ok(()) => self.enqueue(call, Source::ThisNode { by_role }, ctx),
            Err(refusal) => call.reply.send(refusal),
        }
    }

    fn enqueue(&mut self, call: HttpCall, source: Source, ctx: &Context<Self>) {
        if self.waiting.len() >= MAX_WAITING {
            return call.reply.send(proxy::error(503, "too many requests are waiting for a leader; retry later"));
        }
        self.waiting.push_back(Waiting { call, source, deadline: ctx.clock().now() + MAX_WAIT });
    }

    fn dispatch(&mut self, ctx: &Context<Self>) {
        let node = ctx.node();
        if awaits_policy(&node) {
            return;
        }
        let calls = iter::from_fn(|| self.waiting.pop_front()).filter_map(|waiting| waiting.authorized(&node));
        match &self.state {
            State::NoLeader => {}
            State::Following(leader) => {
                for call in calls {
                    proxy::forward(&node, *leader, call);
                }
            }
            State::Leading { deliver, .. } => {
                for call in calls {
                    proxy::deliver(&node, deliver, call);
                }
            }
        }
    }
}
