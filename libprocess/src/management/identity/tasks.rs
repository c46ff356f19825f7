//! Task certificates, with which an executor's node reaches more than its agent. This is not a stable interface.
//!
//! The node makes a key, and a holder of the cluster key certifies it for a group. The node keeps its executor credential for
//! its agent, and presents the task certificate to all other nodes. They refuse it unless their [filter](Node::filter_peers)
//! accepts it. Releases up to 0.3.0 refuse it for its unknown role.

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::RwLock;

use super::Identity;
use super::admission::PeerRefusal;
pub use crate::runtime::actor::certificate::TaskClaims;
use crate::{
    Sender,
    network::transport::{
        carrier::PeerIdentity,
        tls::{
            certificate::key_id,
            enrolment::{Grant, PublicKey},
        },
    },
    node::{Node, NodeCore},
    runtime::{actor::certificate::Certificate, role::Role},
};

/// A node that is connecting, or is being connected to.
#[derive(Clone, Copy, Debug)]
pub enum Candidate<'a> {
    /// A node that has its certificate from a join token or a login.
    Enrolled {
        /// Its address.
        address: SocketAddr,
        /// Its role.
        role: Role,
        /// Its principal.
        principal: &'a str,
        /// Whether the token was exchanged for a password.
        is_login: bool,
    },
    /// A node with a task certificate.
    Task {
        /// Its groups.
        claims: &'a TaskClaims,
        /// Its [`node_id`].
        id: &'a str,
        /// When the certificate was issued, in whole seconds since the Unix epoch.
        issued: Duration,
    },
}

/// Identifies a node. It covers the holder, because any task can ask for a certificate for another's public key.
pub fn node_id(holder: &str, key: &[u8; 32]) -> String {
    id_of(holder, &key_id(key))
}

fn id_of(holder: &str, key: &str) -> String {
    key_id(format!("{holder} {key}").as_bytes())
}

type Filter = Box<dyn Fn(Candidate<'_>) -> Result<(), String> + Send + Sync>;

/// How a node treats peers with a task certificate.
#[derive(Default)]
pub(crate) struct TaskPeers {
    filter: RwLock<Option<Filter>>,
    are_trusted: AtomicBool,
}

impl TaskPeers {
    pub(super) fn check(&self, peer: &PeerIdentity, address: SocketAddr) -> Result<(), PeerRefusal> {
        let Some(certificate) = &peer.certificate else { return Ok(()) };
        let id = peer.executor.as_deref().map(|holder| id_of(holder, &certificate.key_id)).unwrap_or_default();
        let candidate = match (&certificate.task, &certificate.claims) {
            (Some(claims), _) => Candidate::Task { claims, id: &id, issued: certificate.issued },
            (None, Some(claims)) => {
                Candidate::Enrolled { address, role: peer.role, principal: &claims.principal, is_login: claims.is_login }
            }
            (None, None) => return Ok(()),
        };
        match &*self.filter.read() {
            Some(filter) => filter(candidate).map_err(PeerRefusal::Filtered),
            None if peer.is_task() => Err(PeerRefusal::NoTasks),
            None => Ok(()),
        }
    }
}

impl NodeCore {
    /// Whether a peer with this role is limited to the ports that name the role, and to requests and replies of its own.
    pub(crate) fn confines(&self, role: Role) -> bool {
        role == Role::Executor && !self.trusts_tasks()
    }

    pub(crate) fn trusts_tasks(&self) -> bool {
        self.task_peers.are_trusted.load(Ordering::Relaxed)
    }
}

impl Sender {
    /// The groups in the sender's task certificate.
    #[doc(hidden)]
    pub fn task_claims(&self) -> Option<&TaskClaims> {
        self.certificate.as_ref()?.task.as_ref()
    }
}

impl Node {
    /// Decides on all connections with tasks and enrolled nodes from now on. The filter must not call the node.
    #[doc(hidden)]
    pub fn filter_peers(&self, filter: impl Fn(Candidate<'_>) -> Result<(), String> + Send + Sync + 'static) {
        *self.core.task_peers.filter.write() = Some(Box::new(filter));
    }

    /// Disconnects the peers that the filter now refuses.
    #[doc(hidden)]
    pub fn recheck_peers(&self) {
        if let Some(identity) = self.core.identity.get() {
            identity.disconnect_refused();
        }
    }

    /// Lets the tasks that the filter accepts use ordinary ports, link to actors and forward requests. Call it before the first
    /// connection, and never on a node that starts executors.
    #[doc(hidden)]
    pub fn trust_tasks(&self) {
        self.core.task_peers.are_trusted.store(true, Ordering::Relaxed);
    }

    /// The public key of a node that was started with [`Builder::task`](crate::Builder::task).
    #[doc(hidden)]
    pub fn task_key(&self) -> Option<[u8; 32]> {
        let secret = self.core.identity.get()?.secret?;
        PublicKey::of_node(&secret).ok().map(|key| key.0)
    }

    /// Certifies a task's key. Peers see `holder` as [`Sender::executor`]. Returns `None` without a cluster key.
    ///
    /// # Errors
    /// A group's name is not ASCII.
    #[doc(hidden)]
    pub fn issue_task_certificate(
        &self,
        holder: &str,
        claims: &TaskClaims,
        key: [u8; 32],
        lifetime: Duration,
    ) -> io::Result<Option<Vec<u8>>> {
        let Some(cluster_key) = self.cluster_key() else { return Ok(None) };
        let now = self.core.clock.since_epoch();
        let grant = Grant::for_task(&cluster_key, holder, claims, &PublicKey(key), now, lifetime)?;
        Ok(Some(serde_json::to_vec(&grant)?))
    }

    /// Presents this certificate on new connections, and returns its lifetime. Established connections stay.
    ///
    /// # Errors
    /// The certificate is malformed, or is for another key.
    #[doc(hidden)]
    pub fn use_task_certificate(&self, issued: &[u8]) -> io::Result<Duration> {
        let identity: &Arc<Identity> = self.core.identity.get().ok_or_else(|| io::Error::other("the node is not bound"))?;
        let grant: Grant = serde_json::from_slice(issued)?;
        let certificate = Certificate::parse(&grant.certificate).ok_or_else(|| io::Error::other("malformed certificate"))?;
        *identity.task_grant.lock() = Some(grant);
        identity.present(None)?;
        Ok(certificate.expires.saturating_sub(certificate.issued))
    }
}

#[cfg(test)]
mod tests;
