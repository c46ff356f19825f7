//! What only the other crates of this workspace may use. It can change in any release.

use std::{io, net::SocketAddr, path::Path, time::Duration};

use libprocess_wire::expose_methods;

use crate::{
    Sender,
    cluster::membership::ClusterError,
    management::{
        conditions::Conditions,
        http::{Jwt, Principal, Request, Response, tls::Https},
        identity::tasks::Candidate,
    },
    network::{
        keys::{ClusterKey, ExecutorCredential},
        transport::quic::ProbeSockets,
    },
    node::{Node, builder::Builder, exits::Exits},
    runtime::{
        actor::{Actor, Exit, certificate::TaskClaims},
        role::Role,
        supervisor::{NewChild, SupervisorBuilder},
    },
    testing::disk::DiskFaults,
};
pub use crate::{
    management::{http::gateway::Gateway, identity::enrolment::EnrolmentError, inspect::types::TypeStats},
    network::{
        relay::{MasterAddress, RelayUrl},
        transport::{
            quic::relayed::ClientPath,
            virtual_address::{RELAYING_MASTER, is_virtual},
        },
    },
    runtime::{
        engine::threads::SharedThread,
        observers::preview::{Variant, VariantNames},
        os::files::replacement::{Durability, FileAccess, replace as replace_file, replace_via as replace_file_via},
        panics::quietly as without_panic_messages,
    },
    storage::durable::round_trip::{RoundTripError, check as check_round_trip},
};

/// The algorithms of all TLS connections. They include no post-quantum key exchange.
#[allow(deprecated, reason = "rustls prefers a provider that takes more to build")]
pub fn crypto_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}

pub mod tasks {
    pub use crate::management::identity::tasks::*;
}

pub mod waits {
    pub use crate::management::inspect::waits::*;
}

pub mod batches {
    pub use crate::storage::journal::batches::*;
}

/// Like [`Node::offload`], on the threads of journals and Raft stores, which the program's work cannot occupy.
pub fn offload_for_store<T: Send + 'static>(
    node: &Node,
    work: impl FnOnce() -> T + Send + 'static,
) -> crate::runtime::os::files::Io<T> {
    node.offload_for_store(work)
}

pub mod layouts {
    pub use crate::storage::journal::layouts::*;
}

pub mod watermark {
    pub use crate::storage::journal::watermark::*;
}

pub mod advice {
    pub use crate::runtime::advice::*;
}

pub mod backoff {
    pub use crate::runtime::backoff::*;
}

pub mod calls {
    pub use crate::management::http::calls::*;
}

pub mod collections {
    pub use crate::runtime::collections::*;
}

pub mod conditions {
    pub use crate::management::conditions::*;
}

pub mod hosted {
    pub use crate::storage::hosted::*;
}

pub mod proxy {
    pub use crate::network::proxy::*;
}

pub mod stories {
    pub use crate::testing::stories::*;
}

pub mod subscriber {
    pub use crate::runtime::logging::subscriber::*;
}

pub mod checked_json {
    pub use crate::runtime::os::files::checked_json::*;
}

pub fn lasting_executor_credential(node: &Node, executor: &str) -> io::Result<ExecutorCredential> {
    crate::network::keys::lasting_executor_credential(node, executor)
}

/// The result of `work`, unless it takes longer than `timeout` on the node's clock.
pub async fn within<T>(node: &Node, timeout: Duration, work: impl Future<Output = T>) -> Option<T> {
    node.core.within(timeout, work).await
}

/// How long our tests on the real clock wait for a condition. Only a hang reaches it, even on a slow and busy machine.
pub const HANG_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(240);

expose_methods! {
    pub trait SenderInternal for Sender {
        fn is_login(&self) -> bool;
        fn task_claims(&self) -> Option<&TaskClaims>;
    }

    pub trait NodeInternal for Node {
        fn conditions(&self) -> Conditions<'_>;
        fn admit_key_holders(&self, path: &str, role: Role);
        fn replace_https_certificate(&self, renewed: &Https);
        fn filter_peers(&self, filter: impl Fn(Candidate<'_>) -> Result<(), String> + Send + Sync + 'static);
        fn recheck_peers(&self);
        fn trust_tasks(&self);
        fn task_key(&self) -> Option<[u8; 32]>;
        fn issue_task_certificate(&self, holder: &str, claims: &TaskClaims, key: [u8; 32], lifetime: Duration) -> io::Result<Option<Vec<u8>>>;
        fn use_task_certificate(&self, issued: &[u8]) -> io::Result<Duration>;
        fn inspectable_daemons(&self) -> Vec<SocketAddr>;
        fn relay_inspection(&self, to: SocketAddr, view: &str, request: Request) -> impl Future<Output = Response> + Send;
        fn remove_member(&self, member: SocketAddr) -> impl Future<Output = Result<(), ClusterError>> + Send;
        fn peer_role(&self, peer: std::net::SocketAddr) -> Option<crate::Role>;
        fn redial_if_silent(&self, peer: std::net::SocketAddr);
        fn unsent_bytes(&self, peer: std::net::SocketAddr) -> usize;
        fn blocking_actors(&self, min: Duration) -> Vec<(String, Duration)>;
        fn is_connected(&self, peer: std::net::SocketAddr) -> bool;
        fn announced_heartbeats(&self) -> Vec<(std::net::SocketAddr, Duration)>;
        fn limit_heartbeats(&self, per_second: usize);
        fn set_gateway(&self, gateway: impl Gateway);
        fn relay_masters(&self) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + Send;
        fn is_relayed(&self, peer: SocketAddr) -> bool;
        fn drain_all_at_shutdown(&self);
        fn skip_confirmations_at_shutdown(&self);
    }

    pub trait RequestInternal for Request {
        fn is_proxied(&self) -> bool;
        fn is_from_login(&self) -> bool;
        fn is_over_http(&self) -> bool;
        fn peer_token_issued(&self) -> Option<u64>;
        fn for_administrator(self, caller: &Self) -> Self;
    }

    pub trait JwtInternal for Jwt {
        fn verify(&self, token: &str) -> Result<Principal, &'static str>;
        fn complete(&self, unsigned: &str) -> String;
    }

    pub trait ClusterKeyInternal for ClusterKey {
        fn id(&self) -> io::Result<String>;
    }

    pub trait ExecutorCredentialInternal for ExecutorCredential {
        fn to_text(&self) -> io::Result<String>;
        fn from_text(text: &str) -> io::Result<Self>;
    }

    pub trait BuilderInternal for Builder {
        fn client(self, path: ClientPath) -> Self;
        fn port_flag(self, flag: impl Into<String>) -> Self;
        fn socket(self, socket: std::net::UdpSocket) -> Self;
        fn probe_sockets(self, create: ProbeSockets) -> Self;
        fn task(self, credential: ExecutorCredential) -> Self;
        fn shared_thread(self, thread: &SharedThread) -> Self;
    }

    pub trait ExitsInternal for Exits {
        fn last_reason(&self, name: &str) -> Option<Exit>;
    }

    pub trait SupervisorBuilderInternal for SupervisorBuilder {
        fn on_runtime_thread(self) -> Self;
    }

    pub trait NewChildInternal for NewChild<A> where [A: Actor] {
        fn on_network_thread(self) -> Self;
    }

    pub trait DiskFaultsInternal for DiskFaults {
        fn damage(&self, path: &Path) -> String;
    }
}
