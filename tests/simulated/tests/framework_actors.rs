//! The actors that a framework on the library starts below its host.

use libprocess::{
    Actor, Context, Exit,
    testing::{seeds, simulate},
};
use mesos_framework::{Host, Settings, prelude::*};
use mesos_kit::Cluster;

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

    fn on_placed(&mut self, _placement: &Placement, _step: &mut Step) -> Option<TaskDraft> {
        None
    }

    fn on_task(&mut self, _task: &Task, _outcome: Outcome, _status: &TaskStatus, _step: &mut Step) {}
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
