//! Sends heartbeats, and announces their interval; see [`super::super::interval`].

use std::{sync::atomic::Ordering, time::Duration};

use super::{
    super::{
        frame::{Control, INTERVALS},
        interval::{DELAY_MAX, DORMANT, INTERVAL_MAX, IntervalRole},
        network::{Network, Settings},
    },
    Peer, State,
};
use crate::node::NodeCore;

/// Stretched heartbeats are due at this many moments per interval, so that one wake-up serves many peers.
const SLOTS: u128 = 128;

/// On a dormant link, a write or the peer's heartbeat causes a heartbeat, unless the last one is younger than this.
const DORMANT_PAUSE: Duration = Duration::from_secs(10);

/// The value of [`Peer::early_beat`] while the interval is not stretched.
pub(super) const NEVER: u64 = u64::MAX;

/// The intervals that the two sides have announced in this association.
#[derive(Clone, Copy, Default)]
pub(super) struct Announced {
    ours: Option<Duration>,
    pub(super) theirs: Option<Duration>,
    last_beat: Duration,
    /// When a heartbeat on the dormant link last needed a reply.
    asked_at: Duration,
}

impl Announced {
    /// The silence after which the peer is lost: up to three of its intervals, but at least the configured time.
    pub(super) fn silence(self, settings: &Settings) -> Duration {
        let interval = self.theirs.unwrap_or_default();
        settings.silence.max(interval + DELAY_MAX.min(2 * interval))
    }

    /// When a linked peer is lost, unless it is heard again.
    pub(super) fn deadline(self, heard: Duration, settings: &Settings) -> Duration {
        if heard < self.asked_at { self.asked_at + DELAY_MAX.max(settings.silence) } else { heard + self.silence(settings) }
    }

    fn record_beat(&mut self, now: Duration, heard: Duration) {
        self.last_beat = now;
        // A peer that was heard more recently may be in its pause, and would not reply.
        let needs_reply = self.ours == Some(DORMANT) && self.theirs == Some(DORMANT) && now >= heard + 2 * DORMANT_PAUSE;
        if needs_reply && heard >= self.asked_at {
            self.asked_at = now;
        }
    }
}

impl Peer {
    /// The interval that this node should announce, or `None` if it exchanges none with this peer.
    fn wanted_interval(&self, state: &State, network: &Network) -> Option<Duration> {
        let Settings { heartbeat, interval_role, .. } = network.settings;
        if !interval_role.applies_to(state.role?) {
            return None;
        }
        let stretched = match (interval_role, state.announced.theirs) {
            (IntervalRole::Chooses, Some(_)) => match network.announced_links.interval() {
                interval if interval.is_zero() || self.relations.lock().has_watches() => interval,
                _ => DORMANT,
            },
            (IntervalRole::Follows, Some(theirs)) => theirs,
            (IntervalRole::Follows, None) if self.outbox.speaks(INTERVALS) => Duration::ZERO,
            _ => return None,
        };
        Some(heartbeat.max(stretched))
    }

    /// Sends a heartbeat, and returns when the next is due.
    pub(super) fn beat(&self, network: &Network, now: Duration) -> Duration {
        let mut state = self.state.lock();
        let wanted = self.wanted_interval(&state, network);
        if let Some(interval) = wanted.filter(|_| wanted != state.announced.ours) {
            state.announced.ours = wanted;
            // Under the lock, so that the frame cannot end up in the next association.
            let _ = self.outbox.control(&Control::Interval { millis: interval.as_millis() as u64 });
        }
        let interval = wanted.unwrap_or(network.settings.heartbeat);
        let mut next = now + interval;
        let mut early = NEVER;
        if interval > network.settings.heartbeat {
            next -= Duration::from_nanos((next.as_nanos() % (interval.as_nanos() / SLOTS).max(1)) as u64);
            early = if interval == DORMANT { 0 } else { (now + interval / 2).as_nanos() as u64 };
        }
        self.early_beat.store(early, Ordering::Relaxed);
        state.announced.record_beat(now, self.heard());
        state.next_beat = next;
        state.beats += 1;
        let number = state.beats;
        drop(state);
        let (bulk, control) = self.inbox.positions();
        let _ = self.outbox.control(&Control::Heartbeat { number, bulk, control });
        self.outbox.rest_a_while();
        self.outbox.return_credit();
        self.outbox.ask_waiting();
        network.oversized.look(now);
        next
    }

    /// Whether heartbeats are further apart than configured, because this peer is one of thousands on either side.
    #[inline]
    pub(crate) fn is_stretched(&self) -> bool {
        self.early_beat.load(Ordering::Relaxed) != NEVER
    }

    /// Called before a write, and after the peer's heartbeat, which QUIC has to acknowledge. In the second half of a
    /// stretched interval, the heartbeat shares that packet.
    #[inline]
    pub(crate) fn beat_with_traffic(&self) {
        if self.is_stretched()
            && let (Some(core), Some(network)) = (self.core(), self.network())
            && core.clock.now_nanos() >= self.early_beat.load(Ordering::Relaxed)
        {
            self.beat_early(&network, core.clock.now());
        }
    }

    fn beat_early(&self, network: &Network, now: Duration) {
        let state = self.state.lock();
        let was_dormant = state.announced.ours == Some(DORMANT);
        let is_pausing = was_dormant && now < state.announced.last_beat + DORMANT_PAUSE;
        if is_pausing && self.wanted_interval(&state, network) == Some(DORMANT) {
            return;
        }
        drop(state);
        self.beat(network, now);
        // The keepalive job may be sleeping beyond the next heartbeat, or beyond the deadline for the reply.
        if was_dormant {
            self.ring();
        }
    }

    /// Handles the peer's announcement.
    pub(crate) fn on_interval(&self, core: &NodeCore, interval: Duration) {
        let Some(network) = self.network() else { return };
        let mut state = self.state.lock();
        if !state.role.is_some_and(|role| network.settings.interval_role.applies_to(role)) {
            return;
        }
        let interval = if interval == DORMANT { interval } else { interval.min(INTERVAL_MAX) };
        if state.announced.theirs.replace(interval).is_none() {
            // Changes before the first announcement were not reported.
            network.identity_changed.store(true, Ordering::Relaxed);
        }
        if let Some(session) = &mut state.session {
            session.counted = Some(network.announced_links.count());
        }
        if self.wanted_interval(&state, &network) != state.announced.ours {
            state.next_beat = core.clock.now();
        }
        drop(state);
        self.ring();
    }

    /// The interval that the peer has announced, if any.
    pub(crate) fn announced_interval(&self) -> Option<Duration> {
        self.state.lock().announced.theirs
    }
}
