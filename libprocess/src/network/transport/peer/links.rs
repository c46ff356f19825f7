//! Selects the active link: simultaneous dials, association matching and replacement.

use std::{sync::Arc, time::Duration};

use super::{
    super::{
        carrier::{Broken, Link},
        frame::{self, Decoder, Hello},
        network::Network,
        session::Session,
    },
    Loss, Peer,
};
use crate::node::NodeCore;

/// When the peer dials without knowing of an existing link, that link counts as alive if it had traffic within this many
/// heartbeats.
const ALIVE_BEATS: u32 = 3;

/// In a simultaneous dial, this node waits for its own attempt only if that is younger than this.
const OWN_DIAL: Duration = Duration::from_secs(1);

impl Peer {
    /// Accepts an incoming link, unless it resumes an association that this node ended or this node's own link wins. An
    /// association that the peer ended is ended here too.
    pub(crate) fn accept_hello(
        self: &Arc<Self>,
        core: &Arc<NodeCore>,
        network: &Network,
        hello: &Hello,
    ) -> Result<(), frame::Goodbye> {
        if hello.known != 0 && hello.known != self.state.lock().mine {
            return Err(frame::Goodbye::Renewed);
        }
        self.meet(core, hello);
        if self.keeps_own(core, network, hello) { Err(frame::Goodbye::OtherLink) } else { Ok(()) }
    }

    /// Ends the association if the peer's hello names a different one.
    fn meet(self: &Arc<Self>, core: &Arc<NodeCore>, hello: &Hello) {
        let (theirs, incarnation) = {
            let state = self.state.lock();
            (state.theirs, state.incarnation)
        };
        if theirs != 0 && theirs != hello.association {
            self.lost(core, if incarnation == Some(hello.life) { Loss::Renewed } else { Loss::NewIncarnation });
        }
    }

    /// Whether this node's own link, established or being dialled, wins.
    fn keeps_own(&self, core: &NodeCore, network: &Network, hello: &Hello) -> bool {
        let state = self.state.lock();
        let (now, lower) = (core.clock.now(), core.address() < self.address);
        match &state.session {
            Some(session) if state.incarnation == Some(hello.life) => {
                let interval = state.announced.theirs.unwrap_or(network.settings.heartbeat);
                let alive = now.saturating_sub(self.heard()) < interval * ALIVE_BEATS;
                hello.last != session.number && session.dialled && lower && alive
            }
            Some(_) => false,
            None => lower && state.dialling.is_some_and(|began| now.saturating_sub(began) < OWN_DIAL),
        }
    }

    /// Makes this the current link. `local_id` is this side's half of the association id, as sent in its hello.
    pub(crate) fn adopt(
        self: &Arc<Self>,
        link: Arc<dyn Link>,
        decoder: Decoder,
        hello: &Hello,
        local_id: u64,
        dialled: bool,
    ) {
        let (Some(core), Some(network), Some(worker)) = (self.core(), self.network(), self.worker()) else {
            return link.close("the node is gone");
        };
        network.on_authenticated(self.address);
        self.meet(&core, hello);
        self.heard_now(&core);
        self.inbox.link_up(hello.link, link.identity(), hello.life);
        let restricted = core.restricts(link.identity());
        let mut state = self.state.lock();
        // Under the lock, so that a revocation during the handshake is seen here or finds the session.
        if state.ended || state.mine != local_id || core.admit_peer(link.identity(), self.address).is_err() {
            let why = if state.ended { "the node is shutting down" } else { "the association has ended" };
            drop(state);
            link.close(why);
            return self.ring();
        }
        state.incarnation = Some(hello.life);
        state.theirs = hello.association;
        state.role = Some(link.identity().role);
        state.known = state.role;
        state.restricted = restricted;
        state.last_link = hello.link;
        state.since = None;
        state.missed = false;
        state.next_beat = core.clock.now();
        let version = hello.versions.1.min(network.settings.versions.1);
        self.outbox.link_up(hello.link, version, core.clock.now());
        let mut session = Session::start(&network, self, &worker, link, decoder, (hello.link, core.clock.now()), dialled);
        session.counted = state.announced.theirs.map(|_| network.announced_links.count());
        let old = state.session.replace(session);
        drop(state);
        if let Some(old) = old {
            old.end("replaced by another connection");
        }
        tracing::debug!(peer = %self.address, dialled, "linked");
        self.ring();
    }

    /// Handles a broken link.
    pub(crate) fn broke(&self, number: u64, broken: &Broken) {
        let mut state = self.state.lock();
        if state.session.as_ref().is_none_or(|session| session.number != number) {
            return;
        }
        let session = state.session.take();
        state.since = Some(self.heard());
        self.outbox.link_down();
        drop(state);
        tracing::debug!(peer = %self.address, why = %broken, "connection broken");
        if let Some(session) = session {
            session.end(&broken.why);
        }
        self.ring();
    }

    /// Dials now unless the link is alive. A peer that has rebooted, or is back from a partition, may not answer on the old link
    /// before the failure detector's timeout. If it is the same incarnation, the new link resumes without loss.
    pub(crate) fn redial_if_silent(&self, now: Duration, network: &Network) {
        let state = self.state.lock();
        let interval = state.announced.theirs.unwrap_or(network.settings.heartbeat);
        let link = state.session.as_ref().map(|session| session.number);
        drop(state);
        match link {
            Some(_) if now.saturating_sub(self.heard()) < interval * ALIVE_BEATS => {}
            Some(number) => self.broke(number, &Broken::new("the peer is silent on this connection")),
            None => self.ring(),
        }
    }

    /// Whether `number` is the current link.
    pub(crate) fn is_current(&self, number: u64) -> bool {
        self.state.lock().session.as_ref().is_some_and(|session| session.number == number)
    }

    /// The current link.
    pub(crate) fn link(&self) -> Option<Arc<dyn Link>> {
        self.state.lock().session.as_ref().map(|session| session.link.clone())
    }

    pub(crate) fn set_dialling(&self, since: Option<Duration>) {
        let mut state = self.state.lock();
        state.dialling = since;
        state.sought = true;
    }
}
