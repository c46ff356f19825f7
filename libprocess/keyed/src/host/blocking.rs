//! Finds a key whose actor blocks its thread, and with it the other actors and the partitions on that thread.
//!
//! Nothing can interrupt it. So all instances [park](super::parking) the key, which keeps it from blocking the next leader, and this one gives
//! its partitions away.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use libprocess::{
    conditions::{Condition, Kind},
    prelude::*,
};

use super::{Host, Message};
use crate::protocol::{POLL_INTERVAL, POLL_TIMEOUT, Parking, actor_name};

/// A shorter turn is not looked at.
const MIN_TURN: Duration = secs(1);
/// The time for handing the partitions over, before the process may exit.
const HANDOVER_TIME: Duration = secs(5);

pub(super) struct Blocker {
    key: Arc<str>,
    /// The length of its turn at the last tick.
    turn: Duration,
    /// It is counted in ticks, so that a process that was paused does not blame the handler that it was running.
    observed: Duration,
    stage: Stage,
}

enum Stage {
    Watched,
    /// The other instances are being told.
    Parking,
    ParkedAt(Duration),
}

impl Host {
    pub(super) fn check_blocking(&mut self, ctx: &mut Context<Self>) {
        let node = ctx.node();
        let prefix = actor_name(&self.keyed.public_name, "");
        let blocking = node.blocking_actors(MIN_TURN);
        let keys = blocking.iter().filter_map(|(name, turn)| Some((name.strip_prefix(&prefix)?, *turn)));
        let earlier = self.blocker.take();
        self.blocker = keys.max_by_key(|(_, turn)| *turn).map(|(key, turn)| match earlier {
            Some(earlier) if *earlier.key == *key && earlier.turn <= turn => {
                Blocker { turn, observed: earlier.observed + POLL_INTERVAL, ..earlier }
            }
            _ => Blocker { key: key.into(), turn, observed: MIN_TURN, stage: Stage::Watched },
        });

        let limit = self.keyed.config.limits.block_time;
        let mut condition = None;
        if let Some(blocker) = &mut self.blocker {
            match blocker.stage {
                Stage::Watched if blocker.observed >= limit => {
                    blocker.stage = Stage::Parking;
                    let key = blocker.key.clone();
                    let park = |host: Pid<Parking>| host.ask(|reply| Parking::Park(key.clone(), reply), POLL_TIMEOUT);
                    let replies = join_all(self.keyed.hosts(&node).into_iter().map(park));
                    ctx.pipe(replies, |_| Message::Parked);
                }
                Stage::Watched | Stage::Parking => {}
                Stage::ParkedAt(time) => {
                    let actor = actor_name(&self.keyed.public_name, &blocker.key);
                    let exit = self.keyed.site.lock().exit_when_blocked;
                    let remedy = if exit.is_some() { "this instance restarts" } else { "restart this instance" };
                    let message = format!("{actor:?} has blocked a thread for {limit:?}, and is parked; {remedy}");
                    if let Some(exit) = exit
                        && ctx.clock().now() >= time + HANDOVER_TIME
                    {
                        exit(&actor);
                    }
                    condition = Some(Condition::new(Kind::ActorStuck, message));
                }
            }
        }
        // The replicas of an unhealthy node hand their leadership over.
        node.conditions().set(&format!("{} thread", self.keyed.name), condition);
    }

    pub(super) fn on_parked(&mut self, now: Duration) {
        if let Some(Blocker { stage: stage @ Stage::Parking, .. }) = &mut self.blocker {
            *stage = Stage::ParkedAt(now);
        }
    }
}
