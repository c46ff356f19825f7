//! Runs the instances of a keyed service in the simulator.

use libprocess::{prelude::*, testing::Sim};
use libprocess_keyed::{Site, SiteConfig};
pub use mesos_task::testing::stop;

/// Starts `count` instances, and waits until they are ready. `start` is the function that the program passes to
/// [`main`](crate::main). Call it once in a simulation.
///
/// # Panics
/// If `start` fails, or the instances are not ready within a simulated minute.
pub async fn group(sim: &Sim, count: u8, start: impl AsyncFn(&Node) -> Result<(), Exit>) -> Vec<Node> {
    let nodes = mesos_task::testing::group(sim, count, async |_| Ok(())).await;
    let mut sites = Vec::new();
    for (instance, node) in (0..).zip(&nodes) {
        let config = SiteConfig::new(instance, count.into(), "/keyed");
        sites.push(Site::open(node, config).await.expect("cannot open the site"));
        start(node).await.expect("the program failed to start");
    }
    let deadline = sim.clock().now() + mins(1);
    while let Some(cause) = sites.iter().find_map(Site::waiting_for) {
        assert!(sim.clock().now() < deadline, "the instances are not ready: {cause}");
        sim.clock().advance(millis(100)).await;
    }
    nodes
}
