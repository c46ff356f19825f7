//! Logins: a master exchanges a user's password for a join token.
//!
//! The client has no certificate yet. It verifies the master against the cluster's authority before it sends the password.

use std::{
    fmt, io,
    net::{IpAddr, SocketAddr},
    str::FromStr,
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Identity, JoinToken, check_principal};
use crate::{
    management::http::{BoxedFuture, Credential},
    network::{
        keys::ClusterKey,
        relay::MasterAddress,
        transport::{quic::enrolment::ask_anonymously, tls::enrolment::PublicKey},
    },
    node::Node,
    runtime::{actor::certificate::Claims, os::blocking, role::Role},
};

/// How long the token of a login can be used.
pub const LOGIN_LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);

/// Names the format: after it, the public key in base64url.
const PREFIX: &str = "ca1.";

pub(super) type CheckPassword = Box<dyn Fn(Node, Credential, IpAddr) -> BoxedFuture<Result<(), LoginError>> + Send + Sync>;

/// Sent as JSON. The replies are a `Result` of a public key, and of a token's text.
#[derive(Serialize, Deserialize)]
enum Request {
    Authority,
    Login { name: String, password: String, role: Role },
}

/// Why a login failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum LoginError {
    /// The master refused the password, or could not be verified. Do not retry automatically.
    #[error("{0}")]
    Refused(String),
    /// The master is unreachable or cannot check passwords at the moment. Retry, or try another master.
    #[error("{0}")]
    Unavailable(String),
}

/// The public key of a cluster's certificate authority. It is not secret. `Display` and `FromStr` store it as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterAuthority(PublicKey);

impl ClusterAuthority {
    /// The authority that signs with this key.
    ///
    /// # Errors
    /// The key pair cannot be derived.
    pub fn of_key(key: &ClusterKey) -> io::Result<ClusterAuthority> {
        Ok(ClusterAuthority(PublicKey::of_cluster(key)?[0]))
    }

    /// The authority that signed a token.
    pub fn of_token(token: &JoinToken) -> ClusterAuthority {
        ClusterAuthority(token.grant.issuer)
    }

    /// Asks a master for its authority. Anyone on the network can forge the reply, so compare its
    /// [fingerprint](Self::fingerprint) with a trusted one.
    ///
    /// # Errors
    /// No master of this release answers at the address.
    pub async fn fetch(master: SocketAddr) -> Result<ClusterAuthority, LoginError> {
        MasterAddress::Direct(master).authority().await
    }

    /// `sha256:` and the digest of the public key.
    pub fn fingerprint(&self) -> String {
        format!("sha256:{}", self.0.digest())
    }

    /// Gets a token for the credential's principal, with the role operator or framework. The password is sent only to a
    /// master whose certificate this authority has signed.
    ///
    /// # Errors
    /// The master is unreachable, cannot be verified, or refuses the password.
    pub async fn log_in(&self, master: SocketAddr, credential: &Credential, role: Role) -> Result<JoinToken, LoginError> {
        MasterAddress::Direct(master).log_in(self, credential, role).await
    }
}

impl MasterAddress {
    /// See [`ClusterAuthority::fetch`].
    pub async fn authority(&self) -> Result<ClusterAuthority, LoginError> {
        ask(self, None, &Request::Authority).await.map(ClusterAuthority)
    }

    /// See [`ClusterAuthority::log_in`].
    pub async fn log_in(
        &self,
        authority: &ClusterAuthority,
        credential: &Credential,
        role: Role,
    ) -> Result<JoinToken, LoginError> {
        let request = Request::Login { name: credential.principal().into(), password: credential.secret().into(), role };
        let token: String = ask(self, Some(authority.0), &request).await?;
        JoinToken::decode(&token).ok_or_else(|| LoginError::Unavailable(format!("{self} sent a malformed token")))
    }
}

async fn ask<T: DeserializeOwned>(
    master: &MasterAddress,
    authority: Option<PublicKey>,
    request: &Request,
) -> Result<T, LoginError> {
    let describe = |cause: &dyn fmt::Display| format!("cannot log in at {master}: {cause}");
    let request = serde_json::to_vec(request).map_err(|error| LoginError::Refused(describe(&error)))?;
    let master = master.clone();
    match blocking::run(move || Ok(ask_anonymously(master, authority.as_ref(), &request))).await {
        Ok(Ok(reply)) => {
            serde_json::from_slice(&reply).map_err(|_| LoginError::Unavailable(describe(&"malformed reply")))?
        }
        Ok(Err(broken)) if broken.denied => Err(LoginError::Refused(describe(&broken))),
        Ok(Err(broken)) => Err(LoginError::Unavailable(describe(&broken))),
        Err(error) => Err(LoginError::Unavailable(describe(&error))),
    }
}

impl fmt::Display for ClusterAuthority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", URL_SAFE_NO_PAD.encode(self.0.0))
    }
}

impl FromStr for ClusterAuthority {
    type Err = io::Error;

    fn from_str(text: &str) -> io::Result<ClusterAuthority> {
        let encoded = text.trim_start_matches('\u{feff}').trim().strip_prefix(PREFIX);
        let key = encoded.and_then(|encoded| URL_SAFE_NO_PAD.decode(encoded).ok()?.try_into().ok());
        key.map(|key| ClusterAuthority(PublicKey(key)))
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "the cluster authority is malformed or cut off"))
    }
}

impl Identity {
    /// On a master, replies to a client that has no certificate.
    pub(crate) async fn answer_login(&self, from: SocketAddr, request: &[u8]) -> Vec<u8> {
        let reply = match serde_json::from_slice(request) {
            Ok(Request::Authority) => {
                let authority = self.authorities().first().copied();
                serde_json::to_vec(&authority.ok_or_else(|| LoginError::Refused("this node has no cluster key".into())))
            }
            Ok(Request::Login { name, password, role }) => {
                let session = self.core().ok().and_then(|core| core.http().relay.find(from));
                let token = self.log_in(&name, &password, role, session.map_or(from.ip(), |(_, client)| client)).await;
                serde_json::to_vec(&token.map(|token| token.to_string()))
            }
            Err(_) => serde_json::to_vec(&Err::<(), _>(LoginError::Refused("malformed login request".into()))),
        };
        reply.unwrap_or_default()
    }

    async fn log_in(&self, name: &str, password: &str, role: Role, source: IpAddr) -> Result<JoinToken, LoginError> {
        let unavailable = |error: io::Error| LoginError::Unavailable(error.to_string());
        check_principal(name).map_err(|error| LoginError::Refused(error.to_string()))?;
        let credential = Credential::new(name, password).map_err(LoginError::Refused)?;
        if !matches!(role, Role::Operator | Role::Framework) {
            return Err(LoginError::Refused(format!("a login cannot have the role {role}")));
        }
        let Some((key, check)) = self.cluster_key().zip(self.check_password.get()) else {
            return Err(LoginError::Unavailable("the master does not accept logins yet".into()));
        };
        let core = self.core().map_err(unavailable)?;
        // The token is dated before the check, so that a password change during the check revokes it. It is dated after the
        // known revocation, whose time came from another master's clock.
        let now = core.clock.since_epoch();
        let revoked = self.admission.lock().revoked.get(name).map_or(0, |time| time + 1);
        let token_issued = revoked.max(now.as_millis() as u64);
        let claims = Claims { principal: name.to_owned(), token_issued, address: None, is_login: true };
        check(Node::from_core(core), credential, source).await?;
        JoinToken::with_claims(&key, role, claims, now, LOGIN_LIFETIME).map_err(unavailable)
    }
}

/// # Certificates and logins
/// ```
/// # use libprocess::prelude::*;
/// # async fn example(node: Node) -> Result<(), Exit> {
/// for peer in node.peer_certificates() {
///     println!("{} is {:?}", peer.address, peer.principal);
/// }
/// # Ok(()) }
/// ```
impl Node {
    /// Makes a master accept [logins](ClusterAuthority::log_in). `check` gets the credential and the client's address, and
    /// must limit failed attempts. Only the first call has an effect.
    pub fn accept_logins(
        &self,
        check: impl Fn(Node, Credential, IpAddr) -> BoxedFuture<Result<(), LoginError>> + Send + Sync + 'static,
    ) {
        if let Some(identity) = self.core.identity.get() {
            identity.check_password.get_or_init(|| Box::new(check));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    };

    use super::*;

    #[test]
    fn mutated_authorities_round_trip_or_are_refused() {
        let text = ClusterAuthority(PublicKey([7; 32])).to_string();
        crate::mutations::mutate_text(&[text], |text| {
            let Ok(authority) = text.parse::<ClusterAuthority>() else { return false };
            assert!(text.contains(&authority.to_string()));
            true
        });
    }

    #[test]
    fn password_reaches_only_a_verified_master() {
        let directory = tempfile::tempdir().unwrap();
        let (key, file) = (ClusterKey::generate(), directory.path().join("key"));
        key.write(&file).unwrap();
        blocking::wait(async {
            let master = Node::builder().bind("127.0.0.1:0").role(Role::Master).cluster_key(&file).start().await.unwrap();
            let checks = Arc::new(AtomicUsize::new(0));
            let counter = checks.clone();
            master.accept_logins(move |_, credential, _| {
                counter.fetch_add(1, Ordering::SeqCst);
                let verdict = if credential.secret() == "right" { Ok(()) } else { Err(LoginError::Refused("wrong".into())) };
                Box::pin(std::future::ready(verdict))
            });
            let (address, ada) = (master.address(), Credential::new("ada", "right").unwrap());

            let other = ClusterAuthority::of_key(&ClusterKey::generate()).unwrap();
            let error = other.log_in(address, &ada, Role::Operator).await.unwrap_err();
            assert!(matches!(&error, LoginError::Refused(why) if why.contains("was not sent")), "{error}");
            let authority = ClusterAuthority::fetch(address).await.unwrap();
            assert_eq!(authority, ClusterAuthority::of_key(&key).unwrap());
            assert!(authority.log_in(address, &ada, Role::Agent).await.is_err());
            assert_eq!(checks.load(Ordering::SeqCst), 0);

            let guess = Credential::new("ada", "guess").unwrap();
            let error = authority.log_in(address, &guess, Role::Operator).await.unwrap_err();
            assert_eq!(error, LoginError::Refused("wrong".into()));
            let token = authority.log_in(address, &ada, Role::Operator).await.unwrap();
            let builder = Node::builder().bind("127.0.0.1:0").role(Role::Operator).join_token(token);
            let client = builder.enrol_at(move || Ok(vec![address])).start().await.unwrap();
            assert_eq!(client.principal().as_deref(), Some("ada"));
            for node in [client, master] {
                node.shut_down(Duration::from_secs(1)).await;
            }
        });
    }
}
