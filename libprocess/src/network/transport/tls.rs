//! Peer authentication with certificates derived from the cluster key.
//!
//! ```text
//!   cluster key ──hkdf──▶ authority of the cluster ──signs──▶ this node's certificate: role, address, 30 days, renewed
//!        └───────hkdf(address)──▶ authority for executors of this node ──signs──▶ one per executor run, 30 days,
//!                                                                                 renewed by presenting the last one
//! ```
//!
//! All nodes trust the cluster CA, but only a node itself trusts its executor CA. A node with a key of its own uses that
//! key as the executor CA, and its executors recognise it by that key. Without a cluster key, certificates are not verified,
//! and a different ALPN keeps such nodes from joining authenticated ones.

pub(crate) mod certificate;
pub(crate) mod enrolment;
mod task;

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use hkdf::Hkdf;
use libprocess_wire::codec;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer as Signer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType,
};
use rustls::{
    DigitallySignedStruct, DistinguishedName as Subject, Error as TlsError, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, UnixTime},
    server::{
        WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use self::enrolment::{Grant, PublicKey};
use super::carrier::PeerIdentity;
use crate::{
    network::keys::{ClusterKey, ExecutorCredential},
    runtime::{actor::certificate::Certificate, role::Role},
};

/// The ALPN ids with and without a cluster key.
const ALPN: (&[u8], &[u8]) = (b"libprocess/1", b"libprocess/1-insecure");

/// The DNS name in every certificate. A node's identity is in the subject, because an address is not a name.
pub(crate) const SERVER_NAME: &str = "node.libprocess";

const CLUSTER_NAME: &str = "libprocess cluster";

/// How long a certificate is valid, unless a node's builder says otherwise: 30 days.
pub(crate) const VALID: Duration = Duration::from_secs(30 * 24 * 3600);

/// How much the clocks of two machines may differ.
const SKEW: Duration = Duration::from_secs(24 * 3600);

/// Maximum length of an executor run's id in a certificate.
const EXECUTOR_MAX: usize = 1024;

/// How a node authenticates.
#[derive(Clone)]
pub(crate) enum Trust {
    /// With the cluster key.
    Cluster(ClusterKey),
    /// With a certificate from a master. `None` before enrolment.
    Enrolled(Option<Grant>),
    /// Peer authentication is disabled.
    Nobody,
    /// As an executor, with the credential from its agent.
    Executor(ExecutorCredential),
}

/// An executor's certificate, key and trust anchor.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ExecutorCredentials {
    certificate: Vec<u8>,
    key: Vec<u8>,
    /// The cluster CA's certificate, which does not reveal the cluster key.
    authority: Vec<u8>,
}

/// The configurations of both sides of a connection.
pub(crate) struct Configs {
    pub(crate) server: rustls::ServerConfig,
    pub(crate) client: rustls::ClientConfig,
    /// Replaces `client` when the node of a task dials its agent.
    pub(crate) to_agent: Option<(SocketAddr, rustls::ClientConfig)>,
    pub(crate) reader: IdentityReader,
}

/// Signs the certificates of executors.
pub(crate) struct Issuer(Option<Executors>);

struct Executors {
    authority: Authority,
    valid: Duration,
    /// What executors verify this node with, if they do not pin its key. Released executors never do.
    cluster: CertificateDer<'static>,
    /// `authority` is the node's own key.
    pinned: bool,
}

impl Issuer {
    /// Issues credentials for an executor run. Returns `None` if peer authentication is disabled.
    pub(crate) fn executor(&self, executor: &str, now: Duration) -> io::Result<Option<ExecutorCredentials>> {
        self.executor_with_lifetime(executor, now, None)
    }

    /// The default `lifetime` is that of the node's own certificates.
    pub(crate) fn executor_with_lifetime(
        &self,
        executor: &str,
        now: Duration,
        lifetime: Option<Duration>,
    ) -> io::Result<Option<ExecutorCredentials>> {
        let Some(executors) = &self.0 else { return Ok(None) };
        if executor.len() > EXECUTOR_MAX || executor.chars().any(char::is_control) {
            return Err(io::Error::other("the name of an executor run is too long, or holds control characters"));
        }
        let (key, signer) = (generate_key()?, &executors.authority);
        let pin = executors.pinned.then(|| format!("{}{}", certificate::AGENT_KEY, certificate::digest(&signer.public.0)));
        let lifetime = lifetime.unwrap_or(executors.valid);
        let certificate = signer.sign(&format!("executor {executor}"), pin.as_slice(), &key, now, lifetime)?;
        let (certificate, authority) = (certificate.to_vec(), executors.cluster.to_vec());
        Ok(Some(ExecutorCredentials { certificate, key: key.serialize_der(), authority }))
    }
}

impl ExecutorCredentials {
    /// The expiry time since the Unix epoch, or `None` if the certificate cannot be parsed.
    pub(crate) fn ends(&self) -> Option<Duration> {
        let (_, parsed) = x509_parser::parse_x509_certificate(&self.certificate).ok()?;
        u64::try_from(parsed.validity().not_after.timestamp()).ok().map(Duration::from_secs)
    }

    pub(crate) fn to_bytes(&self) -> io::Result<Vec<u8>> {
        codec::encode(self).map_err(io::Error::other)
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> io::Result<ExecutorCredentials> {
        codec::decode(bytes).map_err(|error| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the renewed certificate of the executor is damaged: {error}"),
            )
        })
    }
}

#[cfg(test)]
impl Issuer {
    /// Whether the issuing node would accept these credentials at time `at`.
    pub(crate) fn is_valid(&self, proof: &ExecutorCredentials, at: Duration) -> bool {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.as_ref().unwrap().authority.certificate.clone()).unwrap();
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider()).build().unwrap();
        let shown = CertificateDer::from(proof.certificate.clone());
        verifier.verify_client_cert(&shown, &[], UnixTime::since_unix_epoch(at)).is_ok()
    }
}

fn failed(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("cannot create a certificate: {error}"))
}

/// rcgen's default is P-384, which would slow down the start of each task.
fn generate_key() -> io::Result<KeyPair> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)
}

/// The crypto provider for all authentication and encryption between nodes.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    let mut provider = crate::keys::crypto_provider();
    // A server of rustls picks P-384 whenever both sides have it. That takes many times as long, and each task makes a handshake.
    provider.kx_groups.retain(|group| group.name() != rustls::NamedGroup::secp384r1);
    Arc::new(provider)
}

/// A key that signs certificates.
struct Authority {
    signer: Signer<'static, KeyPair>,
    certificate: CertificateDer<'static>,
    public: PublicKey,
    private: PrivatePkcs8KeyDer<'static>,
}

impl Authority {
    fn of_cluster(secret: &[u8; 32]) -> io::Result<Authority> {
        Authority::derive(secret, "authority of the cluster", CLUSTER_NAME)
    }

    /// A node's own key.
    fn of_node(secret: &[u8; 32]) -> io::Result<Authority> {
        Authority::derive(secret, "key of a node", "libprocess node")
    }

    fn private(&self) -> PrivatePkcs8KeyDer<'static> {
        self.private.clone_key()
    }

    /// Names this authority in the certificates that it signs.
    fn uri(&self) -> String {
        format!("{}{}", certificate::ISSUER, self.public.id())
    }

    /// Derives an authority deterministically from a secret and a purpose.
    fn derive(secret: &[u8; 32], purpose: &str, name: &str) -> io::Result<Authority> {
        let mut seed = [0; 32];
        let expanded = Hkdf::<Sha256>::new(Some(b"libprocess/1"), secret).expand(purpose.as_bytes(), &mut seed);
        expanded.map_err(failed)?;
        // The fixed frame around the seed of an Ed25519 key in PKCS #8 (RFC 8410).
        const FRAME: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
        let pkcs8 = PrivatePkcs8KeyDer::from([FRAME.as_slice(), &seed].concat());
        let key = KeyPair::try_from(&pkcs8).map_err(failed)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = subject(name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let certificate = params.self_signed(&key).map_err(failed)?.der().clone();
        let public = PublicKey(key.public_key_raw().try_into().map_err(failed)?);
        Ok(Authority { signer: Signer::new(params, key), certificate, public, private: pkcs8 })
    }

    /// Issues a certificate with the subject `says`, and a new key for it.
    fn issue(&self, says: &str, now: Duration, valid: Duration) -> io::Result<Shown> {
        let key = generate_key()?;
        Ok((self.sign(says, &[self.uri()], &key, now, valid)?, PrivatePkcs8KeyDer::from(key.serialize_der())))
    }

    /// Like `issue`, but certifies the node's own key if it has one.
    fn issue_for(&self, own: Option<&Authority>, says: &str, now: Duration, valid: Duration) -> io::Result<Shown> {
        match own {
            Some(own) => Ok((self.sign(says, &[self.uri()], &own.public, now, valid)?, own.private())),
            None => self.issue(says, now, valid),
        }
    }

    fn sign(
        &self,
        says: &str,
        uris: &[String],
        key: &impl PublicKeyData,
        now: Duration,
        valid: Duration,
    ) -> io::Result<CertificateDer<'static>> {
        let mut params = CertificateParams::new([SERVER_NAME.to_owned(), self.public.server_name()]).map_err(failed)?;
        for uri in uris {
            params.subject_alt_names.push(SanType::URI(uri.as_str().try_into().map_err(failed)?));
        }
        params.distinguished_name = subject(says);
        let epoch = rcgen::date_time_ymd(1970, 1, 1);
        params.not_before = epoch + now.saturating_sub(SKEW);
        params.not_after = epoch + now.saturating_add(valid);
        Ok(params.signed_by(key, &self.signer).map_err(failed)?.der().clone())
    }
}

fn subject(says: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, says);
    name
}

/// Extracts a peer's identity from its certificate.
#[derive(Clone, Debug)]
pub(crate) struct IdentityReader {
    proves: bool,
    /// The only node that an executor accepts.
    only: Option<SocketAddr>,
}

/// Why a verified certificate gives no identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum IdentityError {
    #[error("peer presented no certificate")]
    NoCertificate,
    #[error("malformed peer certificate")]
    Malformed,
    #[error("peer certificate has no role")]
    NoRole,
    #[error("peer certificate has an unknown role")]
    UnknownRole,
    #[error("peer certificate has no address")]
    NoAddress,
    #[error("an executor may connect only to its own agent at {0}")]
    NotOwnAgent(SocketAddr),
}

impl IdentityReader {
    /// The authenticated identity of a peer whose datagrams come from `seen_at`.
    ///
    /// # Errors
    /// This version cannot interpret the certificate, or this node does not accept the peer.
    pub(crate) fn read(
        &self,
        certificate: Option<&CertificateDer<'_>>,
        seen_at: SocketAddr,
    ) -> Result<PeerIdentity, IdentityError> {
        if !self.proves {
            return Ok(PeerIdentity { role: Role::Anyone, node: None, seen_at: None, executor: None, certificate: None });
        }
        let certificate = certificate.ok_or(IdentityError::NoCertificate)?;
        let parsed = Arc::new(Certificate::parse(certificate).ok_or(IdentityError::Malformed)?);
        let (role, who) = parsed.common_name.split_once(' ').ok_or(IdentityError::NoRole)?;
        let is_task = role == task::TASK && parsed.task.is_some();
        let role = if is_task { Some(Role::Executor) } else { Role::from_word(role) };
        let role = role.ok_or(IdentityError::UnknownRole)?;
        let proof = if role == Role::Executor {
            // An executor picks its port after its certificate is issued, so it may claim only its source address.
            let certificate = is_task.then(|| parsed.clone());
            PeerIdentity { role, node: None, seen_at: Some(seen_at), executor: Some(who.into()), certificate }
        } else {
            let node = who.parse().map_err(|_| IdentityError::NoAddress)?;
            PeerIdentity { role, node: Some(node), seen_at: None, executor: None, certificate: Some(parsed.clone()) }
        };
        match self.only {
            Some(only) if proof.node != Some(only) => Err(IdentityError::NotOwnAgent(only)),
            _ => Ok(proof),
        }
    }
}

/// The configurations of a node with that role at that advertised address, and the issuer of its executors' certificates.
/// `secret` gives the node's own key.
pub(crate) fn configs(
    trust: &Trust,
    secret: Option<&[u8; 32]>,
    role: Role,
    node: SocketAddr,
    now: Duration,
    valid: Duration,
) -> io::Result<(Configs, Issuer)> {
    let (own, says) = (secret.map(Authority::of_node).transpose()?, format!("{role} {node}"));
    match trust {
        Trust::Cluster(key) => {
            let (purpose, name) = (format!("authority for executors of {node}"), format!("libprocess executors of {node}"));
            let cluster = key.accepted().map(|key| Authority::of_cluster(&key)).collect::<io::Result<Vec<_>>>()?;
            // Also with a key of its own, for the executors that an earlier release has started.
            let mut derived =
                key.accepted().map(|key| Authority::derive(&key, &purpose, &name)).collect::<io::Result<Vec<_>>>()?;
            let trusted: Vec<_> = cluster.iter().chain(&derived).chain(&own).map(|one| one.certificate.clone()).collect();
            let issue = |authority: &Authority| authority.issue_for(own.as_ref(), &says, now, valid);
            let accepts_logins = role == Role::Master;
            let mut configs = Configs::with_roots(&trusted, issue(&cluster[0])?, None, accepts_logins)?;
            if role == Role::Master {
                let certificates = cluster.iter().map(|authority| issue(authority).map(|shown| (authority.public, shown)));
                enrolment::offer(&mut configs.server, certificates.collect::<io::Result<_>>()?)?;
            }
            let (pinned, authority) = (own.is_some(), own.unwrap_or_else(|| derived.remove(0)));
            Ok((configs, Issuer(Some(Executors { authority, valid, cluster: cluster[0].certificate.clone(), pinned }))))
        }
        Trust::Enrolled(grant) => {
            let own = own.ok_or_else(|| failed("the node has no key"))?;
            // Before its enrolment, only the node's executors accept it.
            let (shown, cluster) = match grant {
                Some(grant) => ((grant.certificate.clone().into(), own.private()), grant.issuer.anchor(&own)?),
                None => (own.issue_for(Some(&own), &says, now, valid)?, own.certificate.clone()),
            };
            let anchors = grant.iter().flat_map(|grant| &grant.authorities).map(|authority| authority.anchor(&own));
            let trusted = anchors.chain([Ok(own.certificate.clone())]).collect::<io::Result<Vec<_>>>()?;
            let configs = Configs::believing(&trusted, shown, None)?;
            Ok((configs, Issuer(Some(Executors { authority: own, valid, cluster, pinned: true }))))
        }
        Trust::Executor(ExecutorCredential { proof: Some(proof), node: agent, .. }) => {
            let shown = (CertificateDer::from(proof.certificate.clone()), PrivatePkcs8KeyDer::from(proof.key.clone()));
            let configs = match Certificate::parse(&proof.certificate).and_then(|parsed| parsed.agent_key) {
                Some(pin) => Configs::by_key(Some(pin), shown, ALPN.0, IdentityReader { proves: true, only: Some(*agent) })?,
                None => Configs::believing(&[proof.authority.clone().into()], shown, Some(*agent))?,
            };
            Ok((configs, Issuer(None)))
        }
        Trust::Nobody | Trust::Executor(ExecutorCredential { proof: None, .. }) => {
            let shown = Authority::of_cluster(ClusterKey::generate().bytes())?.issue("anyone", now, valid)?;
            Ok((Configs::by_key(None, shown, ALPN.1, IdentityReader { proves: false, only: None })?, Issuer(None)))
        }
    }
}

type Shown = (CertificateDer<'static>, PrivatePkcs8KeyDer<'static>);

fn root_store(trusted: &[CertificateDer<'static>]) -> io::Result<Arc<RootCertStore>> {
    let mut roots = RootCertStore::empty();
    for authority in trusted {
        roots.add(authority.clone()).map_err(failed)?;
    }
    Ok(Arc::new(roots))
}

impl Configs {
    fn believing(trusted: &[CertificateDer<'static>], shown: Shown, only: Option<SocketAddr>) -> io::Result<Configs> {
        Configs::with_roots(trusted, shown, only, false)
    }

    /// With `accepts_logins`, a client may present no certificate. It can then only log in: [`IdentityReader::read`] refuses
    /// it on an ordinary connection.
    fn with_roots(
        trusted: &[CertificateDer<'static>],
        shown: Shown,
        only: Option<SocketAddr>,
        accepts_logins: bool,
    ) -> io::Result<Configs> {
        let roots = root_store(trusted)?;
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider());
        let clients = if accepts_logins { clients.allow_unauthenticated() } else { clients };
        let clients = clients.build().map_err(failed)?;
        let servers = WebPkiServerVerifier::builder_with_provider(roots, provider()).build().map_err(failed)?;
        Configs::new(clients, servers, shown, ALPN.0, IdentityReader { proves: true, only })
    }

    fn by_key(pin: Option<String>, shown: Shown, alpn: &[u8], reader: IdentityReader) -> io::Result<Configs> {
        let verifier = Arc::new(KeyVerifier(provider(), pin));
        Configs::new(verifier.clone(), verifier, shown, alpn, reader)
    }

    fn new(
        clients: Arc<dyn ClientCertVerifier>,
        servers: Arc<dyn ServerCertVerifier>,
        (certificate, key): Shown,
        alpn: &[u8],
        reader: IdentityReader,
    ) -> io::Result<Configs> {
        let (chain, key) = (vec![certificate], PrivateKeyDer::Pkcs8(key));
        let versions = [&rustls::version::TLS13];
        let server = rustls::ServerConfig::builder_with_provider(provider());
        let server = server.with_protocol_versions(&versions).map_err(failed)?;
        let server = server.with_client_cert_verifier(clients).with_single_cert(chain.clone(), key.clone_key());
        let mut server = server.map_err(failed)?;
        let client = rustls::ClientConfig::builder_with_provider(provider());
        let client = client.with_protocol_versions(&versions).map_err(failed)?;
        let client = client.dangerous().with_custom_certificate_verifier(servers).with_client_auth_cert(chain, key);
        let mut client = client.map_err(failed)?;
        server.alpn_protocols = vec![alpn.to_vec()];
        client.alpn_protocols = vec![alpn.to_vec()];
        // A resumed session would skip the certificate of the client.
        server.send_tls13_tickets = 0;
        client.resumption = rustls::client::Resumption::disabled();
        Ok(Configs { server, client, to_agent: None, reader })
    }
}

/// Ignores who signed a certificate, but checks that its key signs the handshake. With a digest, it accepts only that key.
/// Without one, it gives encryption without authentication.
#[derive(Debug)]
struct KeyVerifier(Arc<CryptoProvider>, Option<String>);

/// For a connection that only carries QUIC.
pub(crate) fn unverified_client() -> io::Result<rustls::ClientConfig> {
    // A reverse proxy may accept only groups that nodes do not use.
    let all_groups = Arc::new(crate::keys::crypto_provider());
    let builder = rustls::ClientConfig::builder_with_provider(all_groups).with_safe_default_protocol_versions();
    let verifier = Arc::new(KeyVerifier(provider(), None));
    Ok(builder.map_err(io::Error::other)?.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

impl KeyVerifier {
    fn check(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        let is_pinned = |pin: &String| Certificate::parse(certificate).is_some_and(|parsed| parsed.key_digest == *pin);
        if !self.1.as_ref().is_none_or(is_pinned) {
            return Err(rustls::CertificateError::UnknownIssuer.into());
        }
        rustls::crypto::verify_tls13_signature(message, certificate, signed, &self.0.signature_verification_algorithms)
    }
}

/// The signature checks shared by server and client verifiers, with the certificate's key. QUIC has TLS 1.3 only.
macro_rules! any_signature_of_its_key {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, TlsError> {
            if self.1.is_some() {
                return Err(TlsError::General("only TLS 1.3 is supported".to_owned()));
            }
            rustls::crypto::verify_tls12_signature(message, certificate, signed, &self.0.signature_verification_algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, TlsError> {
            self.check(message, certificate, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.0.signature_verification_algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for KeyVerifier {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        Ok(ServerCertVerified::assertion())
    }

    any_signature_of_its_key!();
}

impl ClientCertVerifier for KeyVerifier {
    fn root_hint_subjects(&self) -> &[Subject] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, TlsError> {
        Ok(ClientCertVerified::assertion())
    }

    any_signature_of_its_key!();
}

/// Stored credentials with an executor's and an agent's certificate.
#[cfg(test)]
pub(crate) fn kept_proofs() -> Vec<ExecutorCredentials> {
    let kept = crate::mutations::from_hex(include_str!("tls/proofs.txt"));
    kept.iter().map(|bytes| ExecutorCredentials::from_bytes(bytes).unwrap()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutations;

    fn at(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    const NOW: Duration = Duration::from_secs(1_767_225_600);

    fn proof(trust: &Trust, role: Role, node: &str) -> PeerIdentity {
        let (configs, _) = configs(trust, None, role, at(node), NOW, VALID).unwrap();
        let Trust::Cluster(key) = trust else { panic!("only nodes with a key prove anything") };
        let authority = Authority::derive(key.bytes(), "authority of the cluster", "libprocess cluster").unwrap();
        let (certificate, _) = authority.issue(&format!("{role} {node}"), NOW, VALID).unwrap();
        configs.reader.read(Some(&certificate), at("10.0.0.9:9")).unwrap()
    }

    #[test]
    fn handshakes_use_the_fast_curves() {
        let trust = Trust::Cluster(ClusterKey::generate());
        let (configs, _) = configs(&trust, None, Role::Agent, at("10.0.0.7:5050"), NOW, VALID).unwrap();
        let mut client = rustls::ClientConnection::new(Arc::new(configs.client), "node".try_into().unwrap()).unwrap();
        let mut server = rustls::ServerConnection::new(Arc::new(configs.server)).unwrap();
        let mut hello = Vec::new();
        client.write_tls(&mut hello).unwrap();
        server.read_tls(&mut hello.as_slice()).unwrap();
        server.process_new_packets().unwrap();
        assert_eq!(server.handshake_kind(), Some(rustls::HandshakeKind::Full));
        assert_eq!(server.negotiated_key_exchange_group().unwrap().name(), rustls::NamedGroup::X25519);

        let authority = Authority::derive(ClusterKey::generate().bytes(), "authority of the cluster", "test").unwrap();
        let (_, key) = authority.issue("agent 10.0.0.7:5050", NOW, VALID).unwrap();
        assert_eq!(KeyPair::try_from(&key).unwrap().algorithm(), &PKCS_ECDSA_P256_SHA256);
    }

    #[test]
    fn a_certificate_proves_role_and_address() {
        let trust = Trust::Cluster(ClusterKey::generate());
        for role in [Role::Master, Role::Agent, Role::Framework, Role::Operator, Role::Anyone] {
            let proof = proof(&trust, role, "10.0.0.7:5050");
            assert_eq!((proof.role, proof.node), (role, Some(at("10.0.0.7:5050"))));
            assert!(proof.admits(at("10.0.0.7:5050")) && !proof.admits(at("10.0.0.8:5050")));
        }
    }

    #[test]
    fn an_executor_may_claim_only_the_address_it_sends_from() {
        let trust = Trust::Cluster(ClusterKey::generate());
        let (agent, issuer) = configs(&trust, None, Role::Agent, at("10.0.0.7:5051"), NOW, VALID).unwrap();
        let given = issuer.executor("e1/run-1", NOW).unwrap().unwrap();
        let certificate = CertificateDer::from(given.certificate);
        let proof = agent.reader.read(Some(&certificate), at("10.0.0.7:40000")).unwrap();
        assert_eq!((proof.role, proof.executor.as_deref()), (Role::Executor, Some("e1/run-1")));
        assert!(proof.admits(at("10.0.0.7:40000")) && !proof.admits(at("10.0.0.7:5051")));
    }

    #[test]
    fn a_key_always_gives_the_same_authority_and_another_key_another() {
        let key = ClusterKey::generate();
        let spki = |key: &ClusterKey| {
            let authority = Authority::derive(key.bytes(), "authority of the cluster", "libprocess cluster").unwrap();
            let (_, parsed) = x509_parser::parse_x509_certificate(&authority.certificate).unwrap();
            parsed.public_key().raw.to_vec()
        };
        assert_eq!(spki(&key), spki(&key));
        assert_ne!(spki(&key), spki(&ClusterKey::generate()));
    }

    #[test]
    fn an_executor_believes_its_own_agent_only() {
        let trust = Trust::Cluster(ClusterKey::generate());
        let reader = IdentityReader { proves: true, only: Some(at("10.0.0.7:5051")) };
        let Trust::Cluster(key) = &trust else { panic!("a key was given") };
        let authority = Authority::derive(key.bytes(), "authority of the cluster", "libprocess cluster").unwrap();
        let read = |says: &str| {
            let (certificate, _) = authority.issue(says, NOW, VALID).unwrap();
            reader.read(Some(&certificate), at("10.0.0.9:9"))
        };
        assert!(read("agent 10.0.0.7:5051").is_ok());
        assert!(read("master 10.0.0.1:5050").unwrap_err().to_string().contains("own agent"));
        assert!(read("executor e2").unwrap_err().to_string().contains("own agent"));
    }

    #[test]
    fn a_certificate_that_says_nothing_is_refused() {
        let reader = IdentityReader { proves: true, only: None };
        let authority = Authority::derive(ClusterKey::generate().bytes(), "x", "y").unwrap();
        for says in ["", "agent", "cook 10.0.0.7:5051", "agent nowhere"] {
            let (certificate, _) = authority.issue(says, NOW, VALID).unwrap();
            assert!(reader.read(Some(&certificate), at("10.0.0.9:9")).is_err(), "{says}");
        }
        assert!(reader.read(None, at("10.0.0.9:9")).is_err());
        assert!(reader.read(Some(&CertificateDer::from(vec![1, 2, 3])), at("10.0.0.9:9")).is_err());
    }

    #[test]
    fn mutated_proofs_are_read_or_refused() {
        let corpus: Vec<Vec<u8>> = kept_proofs().iter().map(|proof| proof.to_bytes().unwrap()).collect();
        mutations::mutate(&corpus, |bytes| {
            let Ok(proof) = ExecutorCredentials::from_bytes(bytes) else { return false };
            let _ = proof.ends();
            mutations::reads::<ExecutorCredentials>(bytes)
        });
    }

    #[test]
    fn mutated_certificates_prove_something_or_are_refused() {
        let reader = IdentityReader { proves: true, only: None };
        let corpus: Vec<Vec<u8>> = kept_proofs().into_iter().map(|proof| proof.certificate).collect();
        mutations::mutate(&corpus, |bytes| {
            let read = reader.read(Some(&CertificateDer::from(bytes)), at("10.0.0.9:9"));
            read.is_ok_and(|proof| {
                assert_eq!(proof.role == Role::Executor, proof.node.is_none());
                true
            })
        });
    }
}
