//! Released names that have better ones now.

use std::{fmt::Debug, io, net::SocketAddr, ops::RangeInclusive, time::Duration};

use crate::{
    Actor, ActorInfo, AuditRecord, Builder, CapacityNotice, Context, Exit, Incarnation, Name, Node, NodeIncarnation, Outbox,
    Pid, TimerName, Wire,
    cluster::membership::{ClusterError, Seed},
    management::http::{Request, Response},
    network::reliable::{Incoming, Numbered, Outgoing, Taken},
    runtime::{
        logging::Change,
        os::process::{ProcessInfo, Signal},
        pool::Pool,
    },
    testing::{Heard, Network, NodeSpec, Probe, Seeds, Sim},
};

#[doc(hidden)]
#[deprecated(since = "0.5.0", note = "use `CapacityNotice`")]
pub type Room = CapacityNotice;

#[doc(hidden)]
#[deprecated(since = "0.5.0", note = "use `ReceiverCredit`")]
pub type ReceiverRoom = crate::ReceiverCredit;

#[doc(hidden)]
#[deprecated(since = "0.5.0", note = "use `SupervisorBuilder`")]
pub type Supervising = crate::SupervisorBuilder;

#[doc(hidden)]
#[deprecated(since = "0.5.0", note = "use `PoolBuilder`")]
pub type Pooling<A> = crate::runtime::pool::PoolBuilder<A>;

#[doc(hidden)]
#[deprecated(since = "0.6.0", note = "use `AuditRecord`")]
pub type Act = AuditRecord;

#[doc(hidden)]
#[deprecated(since = "0.6.0", note = "use `QueuedMessage`")]
pub type Waiting = crate::QueuedMessage;

#[doc(hidden)]
#[deprecated(since = "0.6.0", note = "use `BoxedFuture`")]
pub type Deciding<T> = crate::http::BoxedFuture<T>;

/// The name of a timer.
// It is not hidden, because rustdoc lists no auto traits for a hidden struct, and cargo-semver-checks takes them to be lost.
#[deprecated(since = "0.6.0", note = "name the timer with the string itself")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Key(pub &'static str);

#[allow(deprecated, reason = "released names must keep working")]
impl From<Key> for TimerName {
    fn from(key: Key) -> Self {
        key.0.into()
    }
}

impl Node {
    #[doc(hidden)]
    #[deprecated(since = "0.6.0", note = "use `list_actors`")]
    pub fn top(&self) -> Vec<ActorInfo> {
        self.list_actors()
    }

    #[doc(hidden)]
    #[deprecated(since = "0.6.0", note = "use `whereis_untyped`")]
    pub fn holder(&self, name: &str) -> Option<Pid> {
        self.whereis_untyped(name)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.6.0", note = "use `handle_request`")]
    pub async fn serve(&self, request: Request) -> Response {
        self.handle_request(request).await
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `incarnation`")]
    pub fn life(&self) -> NodeIncarnation {
        self.incarnation()
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `spawn_future`")]
    pub fn run_beside(&self, future: impl Future<Output = ()> + Send + 'static) {
        self.spawn_future(future)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `has_certificate_date_error`")]
    pub fn refused_for_dates(&self, peer: std::net::SocketAddr) -> bool {
        self.has_certificate_date_error(peer)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `wait_for_shutdown`")]
    pub async fn until_ended(&self) -> Result<(), Exit> {
        self.wait_for_shutdown().await
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `run_until_signal`")]
    pub async fn run_until_told<E: From<Exit>>(
        &self,
        timeout: Duration,
        work: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        self.run_until_signal(timeout, work).await
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `audit_log`")]
    pub fn acts(&self) -> Vec<AuditRecord> {
        self.audit_log()
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `wait_for_exit`")]
    pub async fn ended<M: 'static>(&self, pid: &Pid<M>) -> Exit {
        self.wait_for_exit(pid).await
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `join`")]
    pub fn join_cluster(&self, seeds: impl IntoIterator<Item = SocketAddr>) -> Result<(), ClusterError> {
        self.join(seeds)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `join`")]
    pub fn join_cluster_through(&self, seeds: impl IntoIterator<Item = Seed>) -> Result<(), ClusterError> {
        self.join(seeds)
    }
}

impl Builder {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `shut_down_on_failure`")]
    pub fn ends_with_its_top(self, timeout: Duration) -> Self {
        self.shut_down_on_failure(timeout)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `override_capacity`")]
    pub fn every_capacity(self, messages: usize) -> Self {
        self.override_capacity(messages)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `time_slice`")]
    pub fn turn(self, messages: u32, time: Duration) -> Self {
        self.time_slice(messages, time)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `certificate_lifetime`")]
    pub fn certificate_valid(self, time: Duration) -> Self {
        self.certificate_lifetime(time)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `max_message_size`")]
    pub fn message_max(self, bytes: usize) -> Self {
        self.max_message_size(bytes)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `peer_timeout`")]
    pub fn node_lost_after(self, silence: Duration) -> Self {
        self.peer_timeout(silence)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `on_idle`")]
    pub fn when_idle(self, do_this: fn()) -> Self {
        self.on_idle(do_this)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `seeds`")]
    pub fn join(self, seeds: impl IntoIterator<Item = SocketAddr>) -> Self {
        self.seeds(seeds)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `seeds`")]
    pub fn join_through(self, seeds: impl IntoIterator<Item = Seed>) -> Self {
        self.seeds(seeds)
    }
}

impl<A: Actor> Context<A> {
    #[doc(hidden)]
    #[deprecated(since = "0.6.0", note = "use `accept_remote`")]
    pub fn serve(&mut self)
    where
        A::Message: Wire,
    {
        self.accept_remote()
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `incarnation`")]
    pub fn life(&self) -> Incarnation {
        self.incarnation()
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `mailbox_len`")]
    pub fn waiting(&self) -> usize {
        self.mailbox_len()
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `without_deadline`")]
    pub fn on_own_time<R>(&mut self, f: impl FnOnce(&mut Self) -> R) -> R {
        self.without_deadline(f)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `join_group`")]
    pub async fn join(&mut self, group: impl Into<Name>) -> Result<(), ClusterError> {
        self.join_group(group).await
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `leave_group`")]
    pub async fn leave(&mut self, group: impl Into<Name>) -> Result<(), ClusterError> {
        self.leave_group(group).await
    }
}

impl<A: Actor, M: Debug + Send + 'static> Outbox<A, M> {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `set_receiver`")]
    pub fn point_at(&mut self, receiver: Option<Pid<M>>) {
        self.set_receiver(receiver)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `resume`")]
    pub fn go_on(&mut self, notice: CapacityNotice, ctx: &mut Context<A>) {
        self.resume(notice, ctx)
    }
}

impl Request {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `describe_caller`")]
    pub fn asked_by(&self) -> String {
        self.describe_caller()
    }
}

impl<A: Actor> Pool<A> {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `shut_down`")]
    pub async fn end(self, timeout: Duration) {
        self.shut_down(timeout).await
    }
}

impl<M: Clone> Outgoing<M> {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `reset_stream`")]
    pub fn begin_anew(&mut self, stream: u64) {
        self.reset_stream(stream)
    }
}

impl Incoming {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `classify`")]
    pub fn look<M>(&self, message: &Numbered<M>) -> Taken {
        self.classify(message)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `mark_handled`")]
    pub fn took(&mut self, stream: u64, number: u64) {
        self.mark_handled(stream, number)
    }
}

impl<M: Debug + Send + 'static> Probe<M> {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `next_with_sender`")]
    pub async fn next_heard(&mut self, timeout: Duration) -> Heard<M> {
        self.next_with_sender(timeout).await
    }
}

impl<M: Wire + Debug> Probe<M> {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `with_port`")]
    pub async fn at_door(node: &Node, name: impl Into<Name>) -> Probe<M> {
        Self::with_port(node, name).await
    }
}

impl Seeds {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `max_time`")]
    pub fn time_max(self, time: Duration) -> Seeds {
        self.max_time(time)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `max_steps`")]
    pub fn steps_max(self, steps: u64) -> Seeds {
        self.max_steps(steps)
    }
}

impl Network {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `duplicate`")]
    pub fn double(&self, share: f64) {
        self.duplicate(share)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `reorder`")]
    pub fn late(&self, share: f64, by: RangeInclusive<Duration>) {
        self.reorder(share, by)
    }
}

impl Sim {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `resume`")]
    pub fn go_on(&self, node: &Node) {
        self.resume(node)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `should_inject`")]
    pub fn strikes(&self, kind: &'static str) -> bool {
        self.should_inject(kind)
    }
}

impl NodeSpec {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `shut_down_on_failure`")]
    pub fn ends_with_its_top(self, timeout: Duration) -> Self {
        self.shut_down_on_failure(timeout)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `override_capacity`")]
    pub fn every_capacity(self, messages: usize) -> Self {
        self.override_capacity(messages)
    }
}

#[doc(hidden)]
#[deprecated(since = "0.5.0", note = "use `run_all_until_signal`")]
pub async fn run_all_until_told<E: From<Exit>>(
    nodes: &[Node],
    timeout: Duration,
    work: impl Future<Output = Result<(), E>>,
) -> Result<(), E> {
    crate::run_all_until_signal(nodes, timeout, work).await
}

#[doc(hidden)]
#[deprecated(since = "0.5.0", note = "use `revert`")]
pub fn take_back(old: Change) {
    crate::runtime::logging::revert(old)
}

#[doc(hidden)]
#[deprecated(since = "0.5.0", note = "use `block`")]
pub fn hold_back(signals: &[Signal]) -> io::Result<()> {
    crate::runtime::os::signals::block(signals)
}

#[doc(hidden)]
#[deprecated(since = "0.5.0", note = "use `look_up`")]
pub fn look(pid: i32) -> io::Result<Option<ProcessInfo>> {
    crate::runtime::os::process::look_up(pid)
}

/// The modules that release 0.5.0 had at the top of this crate, by their layers.
const MOVED_MODULES: [(&str, &[&str]); 5] = [
    ("runtime", &["actor", "engine", "logging", "mailbox", "metrics", "os", "panics", "pool", "router", "supervisor"]),
    ("network", &["keys", "reliable", "transport"]),
    ("cluster", &["groups", "membership", "names", "topics"]),
    ("storage", &["durable", "hosted", "journal"]),
    ("management", &["conditions", "http", "identity", "inspect", "spans", "ui"]),
];

/// Extends a log filter such as `libprocess::transport=debug` to the module's present path, which is the target of its events.
pub(crate) fn with_moved_targets(filter: &str) -> String {
    let mut extended = filter.to_owned();
    for directive in filter.split(',') {
        let Some(path) = directive.trim().strip_prefix("libprocess::") else { continue };
        let module = path.split([':', '=']).next().unwrap_or(path);
        if let Some((layer, _)) = MOVED_MODULES.iter().find(|(_, modules)| modules.contains(&module))
            && !path.contains('[')
        {
            extended += &format!(",libprocess::{layer}::{path}");
        }
    }
    extended
}

#[cfg(test)]
#[allow(deprecated, reason = "released names must keep working")]
mod tests {
    use super::*;
    use crate::{
        Life, NodeLife, Supervising,
        prelude::*,
        testing::{Probe, seeds, simulate},
    };

    /// Each of these only forwards, so the compiler's check of its path and its signature is the test.
    #[allow(dead_code, reason = "it only has to compile")]
    async fn use_released_names<A: Actor<Message: Wire>>(
        sim: Sim,
        ctx: &mut Context<A>,
        mut outbox: Outbox<A, u8>,
        pool: Pool<A>,
    ) -> Result<(), Exit> {
        let builder = Node::builder().ends_with_its_top(secs(1)).every_capacity(1).turn(1, secs(1)).when_idle(|| {});
        let builder = builder.certificate_valid(secs(1)).message_max(1).node_lost_after(secs(1));
        let node = builder.join([]).join_through([]).start().await?;
        node.run_beside(async {});
        node.run_until_told::<Exit>(secs(1), async { Ok(()) }).await?;
        crate::run_all_until_told::<Exit>(&[], secs(1), async { Ok(()) }).await?;
        let _: (Vec<Act>, bool) = (node.acts(), node.refused_for_dates(node.address()));

        let _: (Life, usize) = (ctx.life(), ctx.on_own_time(|ctx| ctx.waiting()));
        ctx.serve();
        ctx.cancel(Key("timer"));
        let _: (Vec<ActorInfo>, Option<Pid>, Option<Vec<crate::Waiting>>) =
            (node.top(), node.holder("a"), node.mailbox("a"));
        let _response: crate::http::Deciding<Response> = Box::pin(std::future::ready(node.serve(Request::get("/")).await));
        ctx.join("group").await?;
        ctx.leave("group").await?;
        outbox.point_at(None);
        let _ = |notice: crate::Room, _: crate::ReceiverRoom, _: crate::runtime::pool::Pooling<A>| outbox.go_on(notice, ctx);
        pool.end(secs(1)).await;

        let mut probe = Probe::<crate::management::http::Piece>::at_door(&node, "probe").await;
        let _: Heard<_> = probe.next_heard(secs(1)).await;
        let _: Exit = node.ended(&probe.pid()).await;
        let _: crate::Address = probe.pid().address().with_life(None);
        sim.go_on(&node);
        let _: bool = sim.strikes("fault");
        let _: fn(&Network, f64) = Network::double;
        let _: fn(&Network, f64, RangeInclusive<Duration>) = Network::late;
        let _: fn(&Request) -> String = Request::asked_by;
        let _: fn(&mut Outgoing<u8>, u64) = Outgoing::begin_anew;
        let _: fn(&Incoming, &Numbered<u8>) -> Taken = Incoming::look;
        let _: fn(&mut Incoming, u64, u64) = Incoming::took;
        let _: fn(Change) = crate::runtime::logging::take_back;
        let _: Option<ProcessInfo> = crate::runtime::os::process::look(1)?;
        Ok(crate::runtime::os::signals::hold_back(&[])?)
    }

    #[test]
    fn released_log_targets_select_the_moved_modules() {
        let filter = "warn,libprocess::transport::peer=debug,libprocess::node=info,libprocess::journal=off";
        let added = ",libprocess::network::transport::peer=debug,libprocess::storage::journal=off";
        assert_eq!(with_moved_targets(filter), format!("{filter}{added}"));
    }

    #[test]
    fn released_names_work() {
        simulate(seeds(1).time_max(mins(5)).steps_max(1_000_000), async |sim| {
            let one = sim.node("10.0.0.1:1").ends_with_its_top(secs(1)).every_capacity(64).start().await;
            let two = sim.node("10.0.0.2:1").start().await;
            one.join_cluster([]).unwrap();
            two.join_cluster_through(["10.0.0.1:1".parse().unwrap()]).unwrap();
            sim.clock().advance(secs(30)).await;
            assert_eq!(one.members().len(), 2);

            let top: Supervising = one.supervisor("top");
            top.start().await.unwrap();
            let probe = Probe::<u8>::new(&one, "probe").await;
            let node: NodeLife = one.life();
            let life = Some(Life { node, counter: 1 });
            assert_eq!(probe.pid().with_life(life).life(), life);
            one.shut_down(secs(1)).await;
            one.until_ended().await.unwrap();
        });
    }
}
