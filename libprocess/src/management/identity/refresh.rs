//! Keeps an identity current: rereads the key file, polls a master, and renews an enrolled node's certificate.

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use libprocess_wire::{Address, AskError, Reply};
use serde::{Deserialize, Serialize};

use super::{Identity, Revocations};
use crate::{
    Wire,
    management::conditions::{Condition, Kind},
    network::{
        FETCHER,
        keys::ClusterKey,
        transport::{
            carrier::PeerIdentity,
            frame::Control,
            network::Network,
            peer::Peer,
            renewal::pause,
            tls::{
                Trust,
                enrolment::{Grant, PublicKey},
            },
        },
    },
    node::{Node, NodeCore, within},
    runtime::{engine::Job, os::blocking, role::Role},
};

const TICK: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Longer than the timeouts of a TLS handshake and of the hellos together.
const HANDSHAKES_ENDED: Duration = Duration::from_secs(11);
/// Delay after a failed renewal.
const RETRY_DELAY: Duration = Duration::from_secs(15);

/// Asks a master what it accepts. The reply is `None` if nothing has changed since the version `known`.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.identity", version = 1)]
pub(crate) struct Poll {
    known: Option<u64>,
    reply: Reply<Option<Update>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Update {
    version: u64,
    authorities: Vec<PublicKey>,
    revoked: Revocations,
}

impl Poll {
    pub(crate) fn answer(self, core: &NodeCore) {
        let Some(identity) = core.identity.get() else { return };
        let version = identity.version.load(Ordering::SeqCst);
        self.reply.send((self.known != Some(version)).then(|| {
            let revoked = identity.admission.lock().revoked.clone();
            Update { version, authorities: identity.authorities(), revoked }
        }));
    }
}

struct Refresher {
    identity: Arc<Identity>,
    /// The version of the last update.
    known: Option<u64>,
    /// The master's actor that replied to the last poll.
    polled: Option<Address>,
    next_poll: Duration,
    /// The heartbeat interval that the polled master has announced, or zero.
    master_interval: Duration,
    /// On a master, the last version that it has reported to its agents.
    reported: u64,
    next_renewal: Duration,
    /// The node's count of refused connections at the last renewal.
    refusals: u64,
    /// The renewed certificate is not on disk yet.
    is_unsaved: bool,
    /// The last error about the key file, which is logged once.
    key_error: Option<String>,
}

impl Identity {
    /// Starts refreshing, for as long as the node runs.
    pub(crate) fn refresh(self: &Arc<Self>, core: &NodeCore, network: &Arc<Network>) {
        self.network.get_or_init(|| Arc::downgrade(network));
        if !matches!(*self.trust.lock(), Trust::Cluster(_) | Trust::Enrolled(_)) {
            return;
        }
        let (weak, zero) = (self.core.clone(), Duration::ZERO);
        let mut refresher = Refresher {
            identity: self.clone(),
            known: None,
            polled: None,
            next_poll: zero,
            master_interval: zero,
            reported: self.version.load(Ordering::SeqCst),
            next_renewal: zero,
            refusals: 0,
            is_unsaved: false,
            key_error: None,
        };
        let heartbeat = network.settings.heartbeat;
        Job::start(core.engine.main_worker(), async move {
            while pause(&weak, heartbeat.max(refresher.master_interval).clamp(TICK, POLL_INTERVAL)).await {
                let Some(core) = weak.upgrade() else { return };
                refresher.tick(&core).await;
            }
        });
    }

    /// Closes connections, so that both sides verify each other again. The next connection resends what was in flight.
    fn reconnect(&self, selects: fn(&PeerIdentity) -> bool) {
        self.close_links(selects);
        let (Ok(core), weak) = (self.core(), self.core.clone()) else { return };
        // A handshake that is in progress still uses the old settings, and has no link to close yet.
        Job::start(core.engine.main_worker(), async move {
            if pause(&weak, HANDSHAKES_ENDED).await
                && let Some(identity) = weak.upgrade().and_then(|core| core.identity.get().cloned())
            {
                identity.close_links(selects);
            }
        });
    }

    fn close_links(&self, selects: fn(&PeerIdentity) -> bool) {
        for (_, link) in self.links().into_iter().filter(|(_, link)| selects(link.identity())) {
            link.close("the cluster key has changed");
        }
    }

    /// If one of the authorities `before` is no longer accepted, no connection may rely on it.
    fn drop_retired(&self, before: &[PublicKey]) {
        let accepted = self.authorities();
        if before.iter().any(|authority| !accepted.contains(authority)) {
            self.reconnect(|_| true);
        }
    }

    async fn reload_key(&self) -> io::Result<()> {
        let Some(old) = self.cluster_key() else { return Ok(()) };
        let Some(file) = old.file().map(ToOwned::to_owned) else { return Ok(()) };
        let new = blocking::run(move || ClusterKey::load(file)).await?;
        if new == old {
            return Ok(());
        }
        if !new.accepted().any(|key| old.accepted().any(|known| known == key)) {
            return Err(io::Error::other("it holds an unrelated key; restart the node to use that key"));
        }
        let (before, switched) = (self.authorities(), new.bytes() != old.bytes());
        self.present(Some(Trust::Cluster(new)))?;
        self.version.fetch_add(1, Ordering::SeqCst);
        let keys: Vec<_> = self.authorities().iter().map(PublicKey::id).collect();
        tracing::info!(?keys, "reloaded the cluster key");
        // Enrolled peers may not know the new key yet. They reconnect after their renewal.
        if switched {
            self.reconnect(|peer| peer.claims().is_none());
        }
        self.drop_retired(&before);
        Ok(())
    }

    async fn apply(&self, update: Update) -> io::Result<()> {
        let mut changed = self.revoke(&update.revoked);
        if let Some((grant, _)) = self.grant().filter(|(grant, _)| grant.authorities != update.authorities) {
            self.present(Some(Trust::Enrolled(Some(Grant { authorities: update.authorities, ..grant.clone() }))))?;
            self.drop_retired(&grant.authorities);
            changed = true;
        }
        if changed { self.save().await } else { Ok(()) }
    }
}

impl Refresher {
    async fn tick(&mut self, core: &Arc<NodeCore>) {
        let error = self.identity.reload_key().await.err().map(|error| error.to_string());
        if let Some(error) = error.as_ref().filter(|_| error != self.key_error) {
            tracing::warn!(%error, "cannot reload the cluster key file; keeping the current key");
        }
        self.key_error = error;
        if core.role == Role::Master {
            return self.report_changes();
        }
        let peer =
            self.identity.links().into_iter().find(|(_, link)| link.identity().role == Role::Master).map(|(peer, _)| peer);
        self.master_interval = peer.as_deref().and_then(Peer::announced_interval).unwrap_or_default();
        let master = peer.map(|peer| peer.address);
        if let Some(master) = master
            && self.take_due_poll(core, master)
        {
            self.next_poll = core.clock.now() + POLL_INTERVAL;
            self.poll(core, master).await;
        }
        if core.clock.now() >= self.next_renewal {
            self.renew_if_due(core, master).await;
        }
        if self.is_unsaved {
            self.save(core).await;
        }
    }

    /// Tells the agents that there is something to poll for.
    fn report_changes(&mut self) {
        let version = self.identity.version.load(Ordering::SeqCst);
        if std::mem::replace(&mut self.reported, version) == version {
            return;
        }
        let peers = self.identity.network().map(|network| network.all()).unwrap_or_default();
        for peer in peers.iter().filter(|peer| peer.announced_interval().is_some()) {
            peer.tell(&Control::IdentityChanged);
        }
    }

    /// Whether to poll now. A master that has stretched its heartbeats has too many agents for periodic polls, so after one
    /// successful poll, the next waits for its report of a change.
    fn take_due_poll(&self, core: &NodeCore, master: SocketAddr) -> bool {
        let is_reported =
            self.identity.network().is_some_and(|network| network.identity_changed.swap(false, Ordering::Relaxed));
        let waits_for_report =
            self.master_interval > TICK && self.polled.as_ref().is_some_and(|polled| polled.node == master);
        is_reported || !waits_for_report && core.clock.now() >= self.next_poll
    }

    async fn poll(&mut self, core: &Arc<NodeCore>, master: SocketAddr) {
        let (node, known) = (Node::from_core(core.clone()), self.known);
        let polled = self.polled.take().filter(|polled| polled.node == master);
        let ask = async move {
            let pid = match polled {
                Some(address) => node.pid::<Poll>(&address),
                // Connecting first spares a released master a dead letter.
                None => node.connect(Address::new(FETCHER, master).to_string()).await.map_err(|_| AskError::NoSuchActor)?,
            };
            Ok((pid.address(), pid.ask(|reply| Poll { known, reply }, POLL_INTERVAL).await?))
        };
        let Ok((polled, update)) = within(core, POLL_INTERVAL, ask).await else { return };
        self.polled = Some(polled);
        if let Some(update) = update {
            self.known = Some(update.version);
            if let Err(error) = self.identity.apply(update).await {
                tracing::error!(%error, "cannot update the node's identity");
            }
        }
    }

    async fn renew_if_due(&mut self, core: &Arc<NodeCore>, master: Option<SocketAddr>) {
        let Some((old, certificate)) = self.identity.grant() else { return };
        let aged =
            core.clock.since_epoch() >= certificate.expires - certificate.expires.saturating_sub(certificate.issued) / 3;
        let switched = old.authorities.first() != Some(&old.issuer);
        // The node may have missed a step of a key rotation. If it was revoked, the error says so.
        let locked_out = master.is_none() && core.refusals.count() > self.refusals;
        if !(aged || switched || locked_out) {
            return core.conditions().set("certificate", None);
        }
        let renewed = self.identity.renew(master).await;
        self.refusals = core.refusals.count();
        if locked_out || renewed.is_err() {
            self.next_renewal = core.clock.now() + RETRY_DELAY;
        }
        if let Err(error) = renewed {
            let hours = certificate.expires.saturating_sub(core.clock.since_epoch()).as_secs() / 3600;
            let message = format!("its certificate is valid for {hours} more hours, and cannot be renewed: {error}");
            core.conditions().set("certificate", aged.then(|| Condition::new(Kind::CertificateExpiring, message)));
            return tracing::error!(%error, "cannot renew the node's certificate");
        }
        core.conditions().set("certificate", None);
        core.metrics.counter("transport/certificates_renewed").increment();
        if switched {
            self.identity.reconnect(|peer| peer.role == Role::Master);
        }
        self.identity.drop_retired(&old.authorities);
        self.is_unsaved = true;
    }

    async fn save(&mut self, core: &NodeCore) {
        let condition = self.identity.save().await.err().map(|error| {
            let message =
                format!("its renewed certificate would be lost at a restart: {error}; make the directory writable");
            Condition::new(Kind::CertificateExpiring, message)
        });
        self.is_unsaved = condition.is_some();
        core.conditions().set("stored certificate", condition);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{SharedThread, management::http::Request, time::millis};

    async fn until(node: &Node, holds: impl Fn() -> bool) {
        let waiting = async {
            while !holds() {
                node.sleep(millis(20)).await;
            }
            Ok(())
        };
        within(&node.core, Duration::from_secs(60), waiting).await.unwrap();
    }

    #[tokio::test]
    async fn revocations_reach_agents_that_no_longer_poll() {
        let (key, thread) = (ClusterKey::generate(), SharedThread::start().unwrap());
        let start = |role| Node::builder().bind("127.0.0.1:0").key(key.clone()).role(role).shared_thread(&thread).start();
        let master = start(Role::Master).await.unwrap();
        master.limit_heartbeats(1);
        let agents = [start(Role::Agent).await.unwrap(), start(Role::Agent).await.unwrap()];
        for agent in &agents {
            agent.fetch(master.address(), Request::get("/health"), Duration::from_secs(60)).await.unwrap();
        }
        until(&master, || agents[0].announced_heartbeats().iter().any(|(_, interval)| *interval > TICK)).await;

        // The first may arrive with the poll that follows an announcement.
        for principal in ["first", "second"] {
            master.revoke(&Revocations::from([(principal.to_owned(), 1)]));
            let identity = agents[0].core.identity.get().unwrap();
            until(&master, || identity.admission.lock().revoked.contains_key(principal)).await;
        }
        for node in agents.iter().chain([&master]) {
            node.shut_down(Duration::ZERO).await;
        }
    }

    #[test]
    fn protocol_has_a_layout() {
        crate::WireType::of::<Poll>().layout().unwrap();
    }
}
