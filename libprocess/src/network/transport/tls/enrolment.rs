//! Certificates and TLS settings for enrolment.
//!
//! A join token is a client certificate with its key. Its holder connects to a master with a separate ALPN, and asks for a
//! certificate for its own key. An enrolled node renews in the same way, with its current certificate.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use rcgen::{CertificateParams, PublicKeyData, SignatureAlgorithm};
use rustls::{
    client::{WebPkiServerVerifier, danger::ServerCertVerifier},
    pki_types::{CertificateDer, PrivateKeyDer},
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use serde::{Deserialize, Serialize};

use super::{
    Authority, CLUSTER_NAME, Configs, IdentityReader, KeyVerifier, Shown,
    certificate::{digest, key_id},
    failed, provider, root_store, subject,
};
use crate::{
    network::keys::ClusterKey,
    runtime::{
        actor::certificate::{Certificate, Claims},
        role::Role,
    },
};

pub(crate) const ALPN: &[u8] = b"libprocess-enrol/1";

/// The first word of a token's common name. It is not a role, so a token opens no ordinary connection.
pub(crate) const TOKEN: &str = "token";

/// An Ed25519 public key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct PublicKey(pub(crate) [u8; 32]);

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &rcgen::PKCS_ED25519
    }
}

impl PublicKey {
    /// The public key of a node's or a token's secret.
    pub(crate) fn of_node(secret: &[u8; 32]) -> io::Result<PublicKey> {
        Ok(Authority::of_node(secret)?.public)
    }

    /// The public keys of the cluster's authorities. The first one signs.
    pub(crate) fn of_cluster(key: &ClusterKey) -> io::Result<Vec<PublicKey>> {
        key.accepted().map(|secret| Ok(Authority::of_cluster(&secret)?.public)).collect()
    }

    pub(crate) fn id(&self) -> String {
        key_id(&self.0)
    }

    pub(crate) fn digest(&self) -> String {
        digest(&self.0)
    }

    /// The server name that asks a master for a certificate from this authority.
    pub(crate) fn server_name(&self) -> String {
        format!("key-{}.libprocess", self.id())
    }

    /// A trust anchor for this cluster authority. An anchor's signature is never checked, so any signer will do.
    pub(super) fn anchor(&self, signer: &Authority) -> io::Result<CertificateDer<'static>> {
        let mut params = CertificateParams::default();
        params.distinguished_name = subject(CLUSTER_NAME);
        Ok(params.signed_by(self, &signer.signer).map_err(failed)?.der().clone())
    }
}

/// A certificate from the cluster's authority, for a node or a token.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Grant {
    pub(crate) certificate: Vec<u8>,
    pub(crate) issuer: PublicKey,
    /// The authorities that the masters accept. The first one signs new certificates.
    pub(crate) authorities: Vec<PublicKey>,
}

/// What a certificate is for.
pub(crate) enum Holder {
    Token(Role),
    Node(Role, SocketAddr),
}

impl Grant {
    pub(crate) fn issue(
        key: &ClusterKey,
        holder: &Holder,
        claims: &Claims,
        public: &PublicKey,
        now: Duration,
        valid: Duration,
    ) -> io::Result<Grant> {
        let authority = Authority::of_cluster(key.bytes())?;
        let (name, uris) = match holder {
            Holder::Token(role) => (format!("{TOKEN} {role}"), claims.uris()),
            Holder::Node(role, node) => (format!("{role} {node}"), [claims.uris(), vec![authority.uri()]].concat()),
        };
        let certificate = authority.sign(&name, &uris, public, now, valid)?.to_vec();
        Ok(Grant { certificate, issuer: authority.public, authorities: PublicKey::of_cluster(key)? })
    }

    /// The settings for asking a master with this certificate, whose key comes from `secret`. They trust only its issuer.
    pub(crate) fn client(&self, secret: &[u8; 32]) -> io::Result<rustls::ClientConfig> {
        let own = Authority::of_node(secret)?;
        let shown = (CertificateDer::from(self.certificate.clone()), own.private());
        let mut client = Configs::believing(&[self.issuer.anchor(&own)?], shown, None)?.client;
        client.alpn_protocols = vec![ALPN.to_vec()];
        Ok(client)
    }
}

/// The settings for asking a master without a certificate. Without `authority`, the master is not verified.
pub(crate) fn login_client(authority: Option<&PublicKey>) -> io::Result<(rustls::ClientConfig, IdentityReader)> {
    let verifier: Arc<dyn ServerCertVerifier> = match authority {
        Some(authority) => {
            let signer = Authority::of_node(ClusterKey::generate().bytes())?;
            let roots = root_store(&[authority.anchor(&signer)?])?;
            WebPkiServerVerifier::builder_with_provider(roots, provider()).build().map_err(failed)?
        }
        None => Arc::new(KeyVerifier(provider(), None)),
    };
    let client = rustls::ClientConfig::builder_with_provider(provider());
    let client = client.with_protocol_versions(&[&rustls::version::TLS13]).map_err(failed)?;
    let mut client = client.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth();
    client.alpn_protocols = vec![ALPN.to_vec()];
    Ok((client, IdentityReader { proves: true, only: None }))
}

impl Certificate {
    /// The role that an enrolled node has, or that a token grants.
    pub(crate) fn granted_role(&self) -> Option<Role> {
        let (first, second) = self.common_name.split_once(' ')?;
        let role = Role::from_word(if first == TOKEN { second } else { first })?;
        matches!(role, Role::Agent | Role::Framework | Role::Operator).then_some(role)
    }
}

/// A master's certificates, by server name. The first is the default. The second lets tokens and nodes that know only the
/// other key enrol during a rotation.
#[derive(Debug)]
struct ByAuthority(Vec<(String, Arc<CertifiedKey>)>);

impl ResolvesServerCert for ByAuthority {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let named = self.0.iter().find(|(name, _)| hello.server_name() == Some(name.as_str()));
        named.or(self.0.first()).map(|(_, certificate)| certificate.clone())
    }
}

/// Makes a master's server accept enrolment connections.
pub(super) fn offer(server: &mut rustls::ServerConfig, certificates: Vec<(PublicKey, Shown)>) -> io::Result<()> {
    let certified = |(authority, (certificate, key)): (PublicKey, Shown)| -> io::Result<_> {
        let certified = CertifiedKey::from_der(vec![certificate], PrivateKeyDer::Pkcs8(key), &provider());
        Ok((authority.server_name(), Arc::new(certified.map_err(failed)?)))
    };
    server.cert_resolver = Arc::new(ByAuthority(certificates.into_iter().map(certified).collect::<io::Result<_>>()?));
    server.alpn_protocols.push(ALPN.to_vec());
    Ok(())
}
