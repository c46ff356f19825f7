//! The actors that a framework on the library starts below its host.

use libprocess::{
    Actor, Context, Exit, Wire,
    testing::{seeds, simulate},
};
use mesos_framework::{Handle, Host, Settings, prelude::*};
use mesos_kit::Cluster;
use serde::{Deserialize, Serialize};

struct Helper;

impl Actor for Helper {
    type Args = ();
    type Message = ();

    async fn start(_args: (), _ctx: &mut Context<Self>) -> Result<Helper, Exit> {
        Ok(Helper)
    }

    async fn handle(&mut self, _message: (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Err(Exit::failed("an injected fault"))
    }
}

struct Idle;

impl Framework for Idle {
    type Config = ();
    const DESCRIPTOR: Descriptor = Descriptor::new("idle", "Runs nothing", 7000);

    fn load(_config: &(), _stored: &Snapshot, _step: &mut Step) -> Result<Idle, LoadError> {
        Ok(Idle)
    }

    async fn start_actors(&mut self, ctx: &mut Context<Host<Idle>>) -> Result<(), Exit> {
        ctx.spawn::<Helper>("helper", ()).await?;
        Ok(())
    }

    fn on_request(&mut self, call: &Call<'_>, _step: &mut Step) -> Result<Response, ApiError> {
        Err(call.no_route())
    }
}

#[test]
fn failed_actor_is_started_again() {
    simulate(seeds(10).quick(1), async |sim| {
        let cluster = Cluster::new(&sim).start().await;
        let node = sim.node("10.0.3.1:7000").role(libprocess::Role::Framework).start().await;
        mesos_framework::start::<Idle>(&node, cluster.master_list(), Settings::default(), ()).await.unwrap();
        sim.clock().advance(secs(2)).await;
        let first = node.find::<()>("helper").unwrap().pin();
        first.tell(()).unwrap();
        sim.clock().advance(secs(3)).await;
        let second = node.find::<()>("helper").expect("a new leader has started it").pin();
        assert_ne!(first.incarnation(), second.incarnation());
    });
}

/// Calls the framework in the background while it starts.
struct Eager;

impl Actor for Eager {
    type Args = Handle<Counter>;
    type Message = Result<(), Exit>;

    async fn start(handle: Handle<Counter>, ctx: &mut Context<Self>) -> Result<Eager, Exit> {
        assert!(handle.apply(|counter, _| counter.0 += 100).await.unwrap_err().to_string().contains("ctx.pipe"));
        ctx.pipe(async move { handle.apply(|counter, _| counter.0 += 1).await }, |result| result);
        ctx.node().sleep(secs(1)).await;
        Ok(Eager)
    }

    async fn handle(&mut self, result: Result<(), Exit>, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        result
    }
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.add", version = 1)]
struct Add(u64);

struct Counter(u64);

#[derive(clap::Args, Clone)]
struct Start {
    #[arg(long)]
    hangs: bool,
}

impl Framework for Counter {
    type Config = Start;
    const DESCRIPTOR: Descriptor = Descriptor::new("counter", "Counts", 7000).routes(&[("/count", "The count.")]);

    fn load(start: &Start, _stored: &Snapshot, _step: &mut Step) -> Result<Counter, LoadError> {
        Ok(Counter(if start.hangs { u64::MAX } else { 0 }))
    }

    async fn start_actors(&mut self, ctx: &mut Context<Host<Counter>>) -> Result<(), Exit> {
        if self.0 == u64::MAX {
            std::future::pending::<()>().await;
        }
        Handle::serve(ctx, |counter: &mut Counter, _, Add(amount), _| counter.0 += amount);
        ctx.spawn::<Eager>("eager", Handle::new(ctx)).await?;
        Ok(())
    }

    fn on_request(&mut self, _call: &Call<'_>, _step: &mut Step) -> Result<Response, ApiError> {
        Ok(Response::json(&self.0))
    }
}

#[test]
fn leader_that_cannot_start_gives_way() {
    simulate(seeds(10).quick(1), async |sim| {
        let cluster = Cluster::new(&sim).start().await;
        let mut nodes = Vec::new();
        for (address, hangs) in [("10.0.3.1:7000", true), ("10.0.3.2:7000", false)] {
            let node = sim.node(address).role(libprocess::Role::Framework).start().await;
            mesos_framework::start::<Counter>(&node, cluster.master_list(), Settings::default(), Start { hangs })
                .await
                .unwrap();
            sim.clock().advance(secs(2)).await;
            nodes.push(node);
        }
        sim.clock().advance(secs(130)).await;
        let count = sim.test_node().fetch(nodes[1].address(), libprocess::http::Request::get("/count"), secs(1)).await;
        assert_eq!(count.unwrap().body.trim_ascii(), b"1");

        let counter = nodes[1].pid::<Add>(&libprocess::Address::new("counter", nodes[1].address()));
        counter.tell(Add(7)).unwrap();
        assert_eq!(nodes[1].mailbox("counter").unwrap().last().unwrap().text, "Add(7)");
        for _ in 0..1000 {
            counter.send(Add(1)).await.unwrap();
            sim.clock().advance(millis(1)).await;
        }
        let mailbox = libprocess::http::Request::get("/inspect/mailbox/counter");
        let mailbox = sim.test_node().fetch(nodes[1].address(), mailbox, secs(1)).await.unwrap().body;
        assert!(String::from_utf8_lossy(&mailbox).contains(r#""message":"Add""#), "{}", mailbox.escape_ascii());
    });
}
