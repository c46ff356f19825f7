//! Runs sandbox garbage collection at an interval.

use std::{sync::Arc, time::Duration};

use libprocess::prelude::*;
use mesos_containerizer::{
    Collected,
    host::{ResultRetention, Sandboxes},
};

use crate::config::GcFlags;

const MAX_AGE_METRIC: &str = "slave/executor_directory_max_allowed_age_secs";

#[derive(Clone)]
pub(crate) struct GarbageCollector {
    pub(crate) sandboxes: Arc<dyn Sandboxes>,
    pub(crate) flags: GcFlags,
}

#[derive(Debug)]
pub(crate) enum Message {
    Collect,
    Collected(Collected),
}

impl Actor for GarbageCollector {
    type Args = GarbageCollector;
    type Message = Message;

    async fn start(collector: GarbageCollector, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.node().metrics().gauge(MAX_AGE_METRIC).set(max_age(collector.flags, 0.0).as_secs_f64());
        collector.on_collected(Collected::default(), ctx);
        Ok(collector)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Collect => {
                let flags = self.flags;
                let gauge = ctx.node().metrics().gauge(MAX_AGE_METRIC);
                // A wrong clock can make every sandbox look old. Lack of space is a reason on any clock.
                let trusts_clock = ctx.node().conditions().confirmed_time().is_some();
                let max_usage = 1.0 - flags.gc_disk_headroom;
                let results =
                    ResultRetention { max_age: if trusts_clock { flags.gc_delay } else { Duration::MAX }, max_usage };
                let max_age = Box::new(move |usage| {
                    if !trusts_clock && usage < max_usage {
                        return Duration::MAX;
                    }
                    let age = max_age(flags, usage);
                    gauge.set(age.as_secs_f64());
                    age
                });
                ctx.pipe(self.sandboxes.clone().collect_garbage(max_age, results), Message::Collected);
            }
            Message::Collected(collected) => self.on_collected(collected, ctx),
        }
        Ok(())
    }
}

impl GarbageCollector {
    fn on_collected(&self, collected: Collected, ctx: &mut Context<Self>) {
        let node = ctx.node();
        node.metrics().counter("gc/path_removals_succeeded").add(collected.removed);
        node.metrics().counter("gc/path_removals_failed").add(collected.failed);
        node.metrics().gauge("gc/path_removals_pending").set(collected.pending as f64);
        ctx.after(self.flags.disk_watch_interval.min(self.flags.gc_delay.max(secs(1))), "collect", Message::Collect);
    }
}

fn max_age(flags: GcFlags, usage: f64) -> Duration {
    let age = flags.gc_delay.mul_f64((1.0 - flags.gc_disk_headroom - usage).clamp(0.0, 1.0));
    // Even on a full disk, clients get time to read the end of a task's output.
    age.max(flags.disk_watch_interval.min(flags.gc_delay))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_shrinks_as_the_disk_fills() {
        let flags = GcFlags { gc_delay: secs(1000), gc_disk_headroom: 0.25, disk_watch_interval: secs(60) };
        assert_eq!([0.0, 0.5, 0.75, 1.0].map(|usage| max_age(flags, usage).as_secs()), [750, 250, 60, 60]);
    }
}
