//! The protocol and the client of the masters' actor `issuer`, which signs HTTPS certificates and hands out the cluster key.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use libprocess::{
    Address, Node, Reply, Wire,
    time::{hours, secs},
};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use serde::{Deserialize, Serialize};

pub const ACTOR: &str = "issuer";
const REPLY_TIMEOUT: Duration = secs(30);
/// The lifetime of a host's certificate. Apple's clients accept at most 825 days.
pub const CERTIFICATE_LIFETIME: Duration = hours(730 * 24);
/// The file with the cluster's authority, in the same directory as the certificates.
pub const CLUSTER_AUTHORITY: &str = "cluster-authority";

/// Sent by position, like the replies: add variants at the end, and change none.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    Certificate { public_key: Vec<u8>, hostname: Option<String>, reply: Reply<Result<Signed, String>> },
    MasterKeys { reply: Reply<Result<MasterKeys, String>> },
}

impl Wire for Request {
    const NAME: &'static str = "mesos.issuer";
    const VERSION: u16 = 1;
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Signed {
    /// As PEM.
    pub certificate: String,
    pub trust: Trust,
}

/// What a host verifies the cluster with.
#[derive(Debug, Serialize, Deserialize)]
pub struct Trust {
    /// The certificate of the HTTPS authority, as PEM.
    pub ca: String,
    /// A `ClusterAuthority` as text.
    pub cluster_authority: String,
    /// The id of that authority's cluster key.
    pub key_id: String,
}

/// The contents of the two files that only masters have. `Debug` hides them.
#[derive(Serialize, Deserialize)]
pub struct MasterKeys {
    pub cluster_key: String,
    pub https_authority: String,
}

impl fmt::Debug for MasterKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MasterKeys(hidden)")
    }
}

pub struct HostCertificate {
    /// The private key and the certificate.
    pub pem: String,
    pub trust: Trust,
}

fn unanswered(master: SocketAddr, error: impl fmt::Display) -> String {
    format!("the master {master} did not answer: {error}; check that it runs with --https_authority")
}

/// Gets a certificate for the node's IP address. The private key stays on this host.
pub async fn request_certificate(
    node: &Node,
    master: SocketAddr,
    hostname: Option<String>,
) -> Result<HostCertificate, String> {
    let key = generate_key()?;
    let public_key = key.public_key_raw().to_vec();
    let issuer = node.pid::<Request>(&Address::new(ACTOR, master));
    let reply = issuer.ask(|reply| Request::Certificate { public_key, hostname, reply }, REPLY_TIMEOUT).await;
    let Signed { certificate, trust } = reply.map_err(|error| unanswered(master, error))??;
    Ok(HostCertificate { pem: key.serialize_pem() + &certificate, trust })
}

pub async fn request_master_keys(node: &Node, master: SocketAddr) -> Result<MasterKeys, String> {
    let issuer = node.pid::<Request>(&Address::new(ACTOR, master));
    issuer.ask(|reply| Request::MasterKeys { reply }, REPLY_TIMEOUT).await.map_err(|error| unanswered(master, error))?
}

pub fn generate_key() -> Result<KeyPair, String> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|error| format!("cannot generate a key for HTTPS: {error}"))
}

/// A certificate names the IP address anyway.
pub fn dns_name(hostname: Option<&String>) -> Option<String> {
    hostname.filter(|name| name.parse::<IpAddr>().is_err()).cloned()
}
