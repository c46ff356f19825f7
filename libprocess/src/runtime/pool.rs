//! Resizable pools of supervised workers behind one PID.
//!
//! Messages go directly to a worker's mailbox. A failed worker is restarted and loses its current and queued messages. A
//! worker removed by shrinking drains first, as with [`Node::finish`]. A worker that exits normally is not replaced.
//!
//! ```
//! use libprocess::prelude::*;
//!
//! /// Counts the letters of texts.
//! struct Counter;
//!
//! #[derive(Debug)]
//! struct Count(String, Reply<usize>);
//!
//! impl Actor for Counter {
//!     type Args = ();
//!     type Message = Count;
//!
//!     async fn start(_: (), _ctx: &mut Context<Self>) -> Result<Self, Exit> { Ok(Counter) }
//!
//!     async fn handle(&mut self, Count(text, reply): Count, _ctx: &mut Context<Self>) -> Result<(), Exit> {
//!         reply.send(text.chars().filter(|c| c.is_alphabetic()).count());
//!         Ok(())
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::builder().start().await?;
//! let mut pool = node.pool::<Counter>("counters", (), 4).start().await?;
//! let counters: Pid<Count> = pool.pid();
//! assert_eq!(counters.ask(|reply| Count("one, two".into(), reply), secs(5)).await?, 6);
//! pool.resize(8).await?;                    // grows the pool
//! pool.resize(1).await?;                    // returns when the removed workers have drained
//! # node.shut_down(secs(1)).await;
//! # Ok(()) }
//! ```

use std::{fmt, ops::RangeInclusive, sync::Arc, time::Duration};

use libprocess_wire::{Name, Pid};

use crate::{
    Actor, Context, Exit, Node, Restart, SpawnError, Supervisor,
    node::NodeCore,
    runtime::{
        mailbox::{Mark, Parent},
        router::{Router, Routing},
        supervisor::SupervisorBuilder,
    },
};

/// A builder for a pool.
#[must_use = "call start"]
pub struct PoolBuilder<A: Actor> {
    core: Arc<NodeCore>,
    name: Name,
    args: A::Args,
    workers: usize,
    supervising: SupervisorBuilder,
    routing: Routing<A::Message>,
    capacity: Option<usize>,
}

impl<A: Actor> PoolBuilder<A> {
    fn new(core: &Arc<NodeCore>, name: Name, args: A::Args, workers: usize, parent: Option<Arc<Parent>>) -> Self {
        let supervising = SupervisorBuilder::new(core.clone(), name.clone(), parent);
        PoolBuilder { core: core.clone(), name, args, workers, supervising, routing: Routing::LeastBusy, capacity: None }
    }

    /// Sets the routing strategy. Default: [`Routing::LeastBusy`].
    pub fn routing(mut self, routing: Routing<A::Message>) -> Self {
        self.routing = routing;
        self
    }

    /// Sets how many restarts are allowed within a period before the supervisor fails. Default: 3 per minute.
    pub fn intensity(mut self, restarts: u32, within: Duration) -> Self {
        self.supervising = self.supervising.intensity(restarts, within);
        self
    }

    /// Waits before each restart of a worker, see [`SupervisorBuilder::backoff`].
    pub fn backoff(mut self, times: RangeInclusive<Duration>) -> Self {
        self.supervising = self.supervising.backoff(times);
        self
    }

    /// Sets each worker's mailbox capacity.
    pub fn capacity(mut self, messages: usize) -> Self {
        self.capacity = Some(messages);
        self
    }

    /// Starts the supervisor and the workers `NAME-1`, `NAME-2` and so on, spread over the node's threads.
    ///
    /// # Errors
    /// A name is taken or a worker fails to start. Workers that had started are stopped.
    pub async fn start(self) -> Result<Pool<A>, SpawnError> {
        let PoolBuilder { core, name, args, workers, supervising, routing, capacity } = self;
        let supervisor = supervising.start().await?;
        let router = Router::of_set(core, name.clone(), routing, Some(supervisor.pid()));
        let mut pool = Pool { name, args, supervisor, router, capacity, started: 0, names: Vec::new() };
        if let Err(error) = pool.resize(workers).await {
            pool.shut_down(Duration::from_secs(5)).await;
            return Err(error);
        }
        Ok(pool)
    }
}

/// A handle to a pool. Dropping it has no effect: the pool stops with its parent or on [`Pool::shut_down`].
pub struct Pool<A: Actor> {
    name: Name,
    args: A::Args,
    supervisor: Supervisor,
    router: Router<A::Message>,
    capacity: Option<usize>,
    /// Total number of workers started, so that no name is reused.
    started: u64,
    names: Vec<Name>,
}

impl<A: Actor> fmt::Debug for Pool<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pool({}, {} workers)", self.name, self.names.len())
    }
}

impl<A: Actor> Pool<A> {
    /// A PID that routes messages to workers. Monitors and links on it refer to the supervisor.
    pub fn pid(&self) -> Pid<A::Message> {
        self.router.pid()
    }

    /// The pool's router.
    pub fn router(&self) -> &Router<A::Message> {
        &self.router
    }

    /// How many workers there are.
    pub fn size(&self) -> usize {
        self.names.len()
    }

    /// Changes the number of workers. Removed workers get no new messages, and this returns when they have drained. Do not
    /// await it in an actor that the workers send requests to, or those requests will time out.
    ///
    /// # Errors
    /// A worker failed to start. Earlier ones keep running.
    pub async fn resize(&mut self, workers: usize) -> Result<(), SpawnError> {
        while self.names.len() < workers {
            self.started += 1;
            let name: Name = format!("{}-{}", self.name, self.started).into();
            let child = self.supervisor.child::<A>(name.clone(), self.args.clone());
            let child = child.restart(Restart::Transient).spread();
            let child = if let Some(capacity) = self.capacity { child.capacity(capacity) } else { child };
            self.router.add(child.start().await?);
            self.names.push(name);
        }
        let retiring = self.router.cut_to(workers);
        let names = self.names.split_off(workers);
        let node = Node::from_core(self.router.core().clone());
        // Ask all of them to stop before waiting for any.
        let incarnations: Vec<Pid<A::Message>> = retiring.iter().map(Pid::pin).collect();
        for incarnation in &incarnations {
            if let Some((slot, counter)) = crate::runtime::actor::context::local(&incarnation.erase()) {
                // An error means that the worker has already exited.
                let _over = slot.mark(counter, Mark::Stop(Exit::Normal));
            }
        }
        for (incarnation, name) in incarnations.iter().zip(names) {
            if incarnation.incarnation().is_some() {
                node.wait_for_exit(incarnation).await;
            }
            // Remove the child, or it would be restarted if it failed meanwhile.
            let _ = self.supervisor.stop_child(name).await;
        }
        Ok(())
    }

    /// Drains and stops all workers, and kills those that exceed `timeout`.
    pub async fn shut_down(mut self, timeout: Duration) {
        let node = Node::from_core(self.router.core().clone());
        let supervisor = self.supervisor.pid();
        let core = node.core.clone();
        let drained = async {
            let _ = self.resize(0).await;
            Ok(())
        };
        let _ = crate::node::within(&core, timeout, drained).await;
        node.stop(&supervisor, Duration::ZERO).await;
    }
}

/// # Pools, routers and topics
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(node: Node) -> Result<(), Exit> {
/// let pool = node.pool::<Shop>("tills", (), 4).start().await?;
/// node.topic("orders").publish(Order);
/// # Ok(()) }
/// ```
impl Node {
    /// A pool of `workers` at the top of the tree.
    pub fn pool<A: Actor>(&self, name: impl Into<Name>, args: A::Args, workers: usize) -> PoolBuilder<A> {
        PoolBuilder::new(&self.core, name.into(), args, workers, None)
    }
}

/// # Pools and topics
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(ctx: &mut Context<Shop>) -> Result<(), Exit> {
/// let pool = ctx.pool::<Shop>("tills", (), 4).start().await?;
/// # Ok(()) }
/// ```
impl<A: Actor> Context<A> {
    /// A pool of `workers` that ends with this actor.
    pub fn pool<W: Actor>(&mut self, name: impl Into<Name>, args: W::Args, workers: usize) -> PoolBuilder<W> {
        let core = self.node().core;
        let parent = self.as_parent();
        PoolBuilder::new(&core, name.into(), args, workers, Some(parent))
    }
}

#[cfg(test)]
mod tests;
