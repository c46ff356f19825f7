use super::*;
use crate::{
    management::http::Request,
    prelude::*,
    testing::{Sim, seeds, simulate},
    time::hours,
};

struct Sleeper;

impl Actor for Sleeper {
    type Args = ();
    type Message = Duration;

    async fn start(_: (), _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Sleeper)
    }

    async fn handle(&mut self, time: Duration, ctx: &mut Context<Self>) -> Result<(), Exit> {
        ctx.node().sleep(time).await;
        Ok(())
    }
}

async fn monitored(sim: &Sim) -> Node {
    let node = sim.node("10.0.0.1:5050").start().await;
    node.conditions().serve_ready();
    let mut monitor = Monitor::new(node.clone(), Some("/".into()), &["central"]);
    let own = node.clone();
    node.spawn_future(async move {
        loop {
            own.sleep(TICK).await;
            monitor.tick();
        }
    });
    node
}

/// The statuses of `/health` and `/ready`, after some seconds.
async fn statuses(sim: &Sim, node: &Node, seconds: u64) -> [u16; 2] {
    sim.clock().advance(secs(seconds)).await;
    [node.handle_request(Request::get("/health")).await.status, node.handle_request(Request::get("/ready")).await.status]
}

#[test]
fn disk_faults_fail_only_ready() {
    simulate(seeds(1), async |sim| {
        let node = monitored(&sim).await;
        let disk = sim.disk(&node);
        disk.limit(Some(0));
        assert_eq!(statuses(&sim, &node, 3).await, [200, 503]);
        assert_eq!(node.metrics().snapshot()["conditions/disk_full"], 1.0);
        disk.limit(None);
        assert_eq!(statuses(&sim, &node, 3).await, [200, 200]);

        disk.stall(true);
        assert_eq!(statuses(&sim, &node, 4).await, [200, 200]);
        assert!(!node.conditions().can_take_over());
        assert_eq!(statuses(&sim, &node, 3).await, [200, 503]);
        disk.stall(false);
        assert_eq!(statuses(&sim, &node, 8).await, [200, 503]);
        assert_eq!(statuses(&sim, &node, 4).await, [200, 200]);
        assert!(node.conditions().can_take_over());
    });
}

#[test]
fn stuck_actor_fails_health_and_busy_one_does_not() {
    simulate(seeds(1), async |sim| {
        let node = monitored(&sim).await;
        let central = node.spawn::<Sleeper>("central", ()).await.unwrap();
        for seconds in [5, 5, 5, 20] {
            central.tell(secs(seconds)).unwrap();
        }
        assert_eq!(statuses(&sim, &node, 15).await, [200, 200]);
        assert_eq!(statuses(&sim, &node, 10).await, [503, 503]);
        assert_eq!(statuses(&sim, &node, 12).await, [200, 200]);
        node.suspend(&central, true);
        central.tell(secs(1)).unwrap();
        assert_eq!(statuses(&sim, &node, 20).await, [200, 200]);
    });
}

#[test]
fn jump_ends_confirmation_at_once() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        node.conditions().confirm_clock(node.clock().since_epoch());
        sim.clock().advance(hours(1)).await;
        let time = node.conditions().confirmed_time().unwrap();
        sim.set_date(&node, time + hours(1));
        assert_eq!(node.conditions().confirmed_time(), None);
    });
}

#[test]
fn kinds_have_one_name() {
    for kind in Kind::ALL {
        assert_eq!(serde_json::json!(kind), kind.name());
        assert_eq!(kind.name().parse(), Ok(kind));
    }
    assert!("full".parse::<Kind>().unwrap_err().contains("disk_full"));
}
