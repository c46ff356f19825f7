//! Dials a peer with backoff, sends heartbeats and detects silence.

use std::{sync::Arc, time::Duration};

use super::{
    super::{carrier::DialError, handshake, interval::IntervalRole, network::Network},
    Loss, Peer,
};
use crate::{node::NodeCore, runtime::backoff};

/// The initial and maximum backoff between dial attempts.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

/// The maximum backoff of a master or an agent while handshakes are at their limit. Thousands may be waiting.
const BUSY_PAUSE_MAX: Duration = Duration::from_secs(8);

fn next_pause(pause: Duration, error: &DialError, role: IntervalRole) -> Duration {
    let longest = if *error == DialError::Busy && role != IntervalRole::Fixed { BUSY_PAUSE_MAX } else { PAUSES.1 };
    backoff::doubled(pause, longest)
}

enum Step {
    End,
    Rest,
    Beat(Duration),
    Lost(Loss),
    /// Dial with this timeout.
    Dial(Duration),
}

impl Peer {
    fn step(&self, core: &NodeCore, network: &Network) -> Step {
        let now = core.clock.now();
        let mut state = self.state.lock();
        let silence = state.announced.silence(&network.settings);
        if state.ended || self.renamed.get().is_some() {
            return Step::End;
        }
        if self.outbox.is_overrun() {
            return Step::Lost(Loss::Renewed);
        }
        if state.session.is_some() {
            let silent_until = state.announced.deadline(self.heard(), &network.settings);
            if now >= silent_until {
                return Step::Lost(Loss::Silent);
            }
            if now < state.next_beat {
                return Step::Beat(state.next_beat.min(silent_until));
            }
            drop(state);
            let next_beat = self.beat(network, now);
            // The heartbeat may have asked for a reply.
            let silent_until = self.state.lock().announced.deadline(self.heard(), &network.settings);
            return Step::Beat(next_beat.min(silent_until));
        }
        if !self.relations.lock().want_link() && !self.outbox.wants_link() && !core.pending.any_towards(self.address) {
            state.since = None;
            return Step::Rest;
        }
        let since = *state.since.get_or_insert(now);
        match silence.checked_sub(now.saturating_sub(since)) {
            None | Some(Duration::ZERO) => Step::Lost(Loss::Silent),
            Some(left) => Step::Dial(left),
        }
    }
}

/// The keepalive job, which runs for the node's lifetime.
pub(super) async fn keep(peer: Arc<Peer>) {
    let mut pause = PAUSES.0;
    loop {
        let (Some(core), Some(network)) = (peer.core(), peer.network()) else { return };
        let begun = core.clock.now();
        match peer.step(&core, &network) {
            Step::End => return,
            Step::Rest => {
                // An idle job must not keep the node alive.
                drop((core, network));
                peer.notify.wait().await;
            }
            Step::Beat(at) => {
                drop(network);
                peer.notify.wait_until(&core, at).await;
            }
            Step::Lost(why) => peer.lost(&core, why),
            // Boxed, so that a connected peer does not hold the memory of a handshake.
            Step::Dial(left) => match Box::pin(handshake::dial(&peer, &core, &network, left)).await {
                Ok(()) => {
                    core.refusals.note_dial(peer.address, None);
                    pause = PAUSES.0;
                }
                Err(DialError::Refused) => {
                    core.refusals.note_dial(peer.address, None);
                    peer.lost(&core, Loss::Refused);
                }
                Err(DialError::Denied(why)) => {
                    core.refusals.note_dial(peer.address, Some(why.as_str()));
                    peer.lost(&core, Loss::Denied);
                }
                Err(DialError::Renewed) => peer.lost(&core, Loss::Renewed),
                Err(error @ (DialError::Unreachable(_) | DialError::Busy)) => {
                    core.refusals.note_dial(peer.address, None);
                    tracing::debug!(peer = %peer.address, ?error, "cannot reach peer");
                    // Jitter of half the pause, so that nodes do not reconnect in step.
                    let spread = (pause / 2).mul_f64((core.engine.random() >> 11) as f64 / (1u64 << 53) as f64);
                    // Never wait beyond the loss timeout.
                    let at = (begun + left).min(core.clock.now() + pause / 2 + spread);
                    pause = next_pause(pause, &error, network.settings.interval_role);
                    drop(network);
                    peer.notify.wait_until(&core, at).await;
                }
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_masters_and_agents_back_off_further_from_a_busy_peer() {
        let longest = |error, role| (0..12).fold(PAUSES.0, |pause, _| next_pause(pause, &error, role)).as_secs();
        assert_eq!(longest(DialError::Busy, IntervalRole::Follows), 8);
        assert_eq!(longest(DialError::Busy, IntervalRole::Chooses), 8);
        assert_eq!(longest(DialError::Busy, IntervalRole::Fixed), 2);
        assert_eq!(longest(DialError::Unreachable("timed out".into()), IntervalRole::Follows), 2);
    }
}
