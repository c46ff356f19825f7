//! Node identities without the cluster key: join tokens, renewal, revocation and key rotation.
//!
//! ```text
//!   cluster key ──signs──▶ join token ──presented to a master──▶ certificate: role, principal, address
//!                                                                  └─ renewed at a master, with itself as the credential
//! ```
//!
//! A master is a node with the cluster key and [`Role::Master`]. Every other node polls a master that it is connected to
//! for the accepted authorities and the revocations. The simulator has no certificates, and so no identities.

mod admission;
pub(crate) mod enrolment;
pub(crate) mod login;
mod refresh;
mod store;
#[doc(hidden)]
pub mod tasks;
mod token;

use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, OnceLock, Weak, atomic::AtomicU64},
    time::Duration,
};

use parking_lot::Mutex;
use serde::Serialize;

#[doc(hidden)]
pub use self::enrolment::EnrolmentError;
pub use self::{
    admission::{LOGOUT_RETENTION, is_outdated_logout, login_name, revoked_principal},
    login::{ClusterAuthority, LOGIN_LIFETIME, LoginError},
    token::{JoinToken, check_principal},
};
pub(crate) use self::{refresh::Poll, store::Stored};
use crate::{
    network::{
        keys::ClusterKey,
        transport::{
            network::Network,
            quic::Quic,
            tls::{self, Trust, enrolment::PublicKey},
        },
    },
    node::{Node, NodeCore},
    runtime::{actor::certificate::Certificate, os::random::random_u64, role::Role},
};

/// By principal, the time of its revocation in milliseconds since the Unix epoch. It covers the principal's earlier tokens,
/// and all certificates that descend from them. An entry with a [`login_name`] covers only that login.
pub type Revocations = BTreeMap<String, u64>;

/// Returns the addresses of the masters. It may block.
pub(crate) type Masters = Arc<dyn Fn() -> Result<Vec<SocketAddr>, String> + Send + Sync>;

/// What the builder was told.
#[derive(Clone, Default)]
pub(crate) struct Options {
    pub(crate) token: Option<JoinToken>,
    pub(crate) masters: Option<Masters>,
    pub(crate) directory: Option<PathBuf>,
    /// The node is an executor's that can get a task certificate.
    pub(crate) is_task: bool,
    /// The node accepts a virtual address.
    pub(crate) is_client: bool,
}

/// The credentials of a bound node, and whom it admits.
pub(crate) struct Identity {
    core: Weak<NodeCore>,
    role: Role,
    /// The first enrolment may replace it.
    pub(crate) address: Mutex<SocketAddr>,
    /// The lifetime of the certificates that this node signs.
    valid: Duration,
    options: Options,
    /// The secret of the node's own key. A holder of the cluster key has one only if it is stored.
    secret: Option<[u8; 32]>,
    trust: Mutex<Trust>,
    task_grant: Mutex<Option<tls::enrolment::Grant>>,
    admission: Mutex<admission::Admission>,
    /// Changes with the authorities and the revocations.
    version: AtomicU64,
    check_password: OnceLock<login::CheckPassword>,
    pub(crate) quic: OnceLock<Arc<Quic>>,
    network: OnceLock<Weak<Network>>,
}

impl Identity {
    pub(crate) fn new(
        core: &Arc<NodeCore>,
        address: SocketAddr,
        trust: Trust,
        stored: Option<Stored>,
        options: Options,
        valid: Duration,
    ) -> Arc<Identity> {
        let needs_key = options.is_task || matches!(trust, Trust::Enrolled(_));
        let generated = || needs_key.then(|| *ClusterKey::generate().bytes());
        Arc::new(Identity {
            core: Arc::downgrade(core),
            role: core.role,
            address: Mutex::new(address),
            valid,
            options: Options { directory: options.directory.filter(|_| stored.is_some()), ..options },
            secret: stored.as_ref().map(|stored| stored.secret).or_else(generated),
            trust: Mutex::new(trust),
            task_grant: Mutex::default(),
            admission: Mutex::new(admission::Admission::new(stored.map(|stored| stored.revoked).unwrap_or_default())),
            version: AtomicU64::new(random_u64()),
            check_password: OnceLock::new(),
            quic: OnceLock::new(),
            network: OnceLock::new(),
        })
    }

    fn core(&self) -> io::Result<Arc<NodeCore>> {
        self.core.upgrade().ok_or_else(|| io::Error::other("the node is gone"))
    }

    fn network(&self) -> Option<Arc<Network>> {
        self.network.get()?.upgrade()
    }

    /// The TLS settings for `trust`. Executors' certificates are signed to match them from now on.
    pub(crate) fn configure(&self, trust: &Trust) -> io::Result<tls::Configs> {
        let core = self.core()?;
        let now = core.clock.since_epoch();
        let (configs, issuer) = tls::configs(trust, self.secret.as_ref(), self.role, *self.address.lock(), now, self.valid)?;
        *core.issuer.lock() = Some(Arc::new(issuer));
        match &self.secret {
            Some(secret) if self.options.is_task => configs.for_task(self.task_grant.lock().as_ref(), secret),
            _ => Ok(configs),
        }
    }

    /// Uses other credentials for new connections, or with `None` a new certificate from the same key.
    pub(crate) fn present(&self, new: Option<Trust>) -> io::Result<()> {
        let mut trust = self.trust.lock();
        let new = new.unwrap_or_else(|| trust.clone());
        let configs = self.configure(&new)?;
        self.quic.get().map_or(Ok(()), |quic| quic.show(configs))?;
        *trust = new;
        Ok(())
    }

    fn cluster_key(&self) -> Option<ClusterKey> {
        match &*self.trust.lock() {
            Trust::Cluster(key) => Some(key.clone()),
            _ => None,
        }
    }

    fn grant(&self) -> Option<(tls::enrolment::Grant, Certificate)> {
        match &*self.trust.lock() {
            Trust::Enrolled(Some(grant)) => Some((grant.clone(), Certificate::parse(&grant.certificate)?)),
            _ => None,
        }
    }

    pub(crate) fn principal(&self) -> Option<String> {
        Some(self.grant()?.1.claims?.principal)
    }

    /// The accepted authorities. The first one signs.
    fn authorities(&self) -> Vec<PublicKey> {
        match self.cluster_key() {
            Some(key) => PublicKey::of_cluster(&key).unwrap_or_default(),
            None => self.grant().map(|(grant, _)| grant.authorities).unwrap_or_default(),
        }
    }
}

/// A connected node, as its certificate describes it.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct PeerCertificate {
    /// Its advertised address.
    pub address: SocketAddr,
    /// Its role.
    pub role: Role,
    /// `None` for a holder of the cluster key.
    pub principal: Option<String>,
    /// The id of the cluster key that signed the certificate. Released nodes do not tell it.
    pub cluster_key: Option<String>,
}

impl Node {
    /// The principal in this node's certificate. `None` for a holder of the cluster key.
    pub fn principal(&self) -> Option<String> {
        self.core.identity.get()?.principal()
    }

    /// The cluster key as this node last read it, if it holds the key.
    pub fn cluster_key(&self) -> Option<ClusterKey> {
        self.core.identity.get()?.cluster_key()
    }

    /// The ids of the cluster keys that this node accepts, starting with the one that signs. Empty if peers are not
    /// authenticated.
    pub fn cluster_key_ids(&self) -> Vec<String> {
        self.core.identity.get().iter().flat_map(|identity| identity.authorities()).map(|key| key.id()).collect()
    }

    /// The connected nodes, without executors.
    pub fn peer_certificates(&self) -> Vec<PeerCertificate> {
        let links = self.core.identity.get().map(|identity| identity.links()).unwrap_or_default();
        let certificates = links.iter().filter_map(|(peer, link)| {
            let proof = link.identity();
            Some(PeerCertificate {
                address: peer.address,
                role: proof.role,
                principal: proof.claims().map(|claims| claims.principal.clone()),
                cluster_key: proof.certificate.as_ref()?.issuer.clone(),
            })
        });
        certificates.collect()
    }

    /// Adds revocations, and disconnects the nodes that they cover. A master passes them on to its peers, but does not
    /// store them.
    pub fn revoke(&self, revocations: &Revocations) {
        if let Some(identity) = self.core.identity.get() {
            identity.revoke(revocations);
        }
    }

    /// From now on, only a holder of the cluster key can be the node at this address. Call it before sending to a master:
    /// an enrolled node on the same host could otherwise take the port of a master that is down.
    pub fn require_cluster_key(&self, address: SocketAddr) {
        if let Some(identity) = self.core.identity.get() {
            identity.reserve(address);
        }
    }
}
