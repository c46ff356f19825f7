//! The protocol and the client of the masters' actor `issuer`, which signs HTTPS certificates and hands out the cluster key.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use libprocess::{
    Address, AskError, Node, Reply, Wire,
    time::{hours, millis, secs},
};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

pub const ACTOR: &str = "issuer";
const REPLY_TIMEOUT: Duration = secs(30);
const START_TIMEOUT: Duration = secs(10);
/// The lifetime of a host's certificate. Apple's clients accept at most 825 days.
pub const CERTIFICATE_LIFETIME: Duration = hours(730 * 24);
/// The file with the cluster's authority, in the same directory as the certificates.
pub const CLUSTER_AUTHORITY: &str = "cluster-authority";

/// Sent by position, like the replies: add variants at the end, and change none.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.issuer", version = 1)]
pub enum Request {
    Certificate { public_key: Vec<u8>, hostname: Option<String>, reply: Reply<Result<Signed, String>> },
    MasterKeys { reply: Reply<Result<MasterKeys, String>> },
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

/// A master that has just started answers other requests before it has its issuer.
async fn ask<T: Serialize + DeserializeOwned + Send + 'static>(
    node: &Node,
    master: SocketAddr,
    request: impl Fn(Reply<Result<T, String>>) -> Request,
) -> Result<T, String> {
    let issuer = node.pid::<Request>(&Address::new(ACTOR, master));
    let deadline = node.clock().now() + START_TIMEOUT;
    loop {
        match issuer.ask(&request, REPLY_TIMEOUT).await {
            Ok(reply) => return reply,
            Err(AskError::NoSuchActor) if node.clock().now() < deadline => node.sleep(millis(200)).await,
            Err(error) => {
                return Err(format!(
                    "the master {master} did not answer: {error}; check that it runs with --https_authority"
                ));
            }
        }
    }
}

/// Gets a certificate for the node's IP address. The private key stays on this host.
pub async fn request_certificate(
    node: &Node,
    master: SocketAddr,
    hostname: Option<String>,
) -> Result<HostCertificate, String> {
    let key = generate_key()?;
    let public_key = key.public_key_raw().to_vec();
    let request = |reply| Request::Certificate { public_key: public_key.clone(), hostname: hostname.clone(), reply };
    let Signed { certificate, trust } = ask(node, master, request).await?;
    Ok(HostCertificate { pem: key.serialize_pem() + &certificate, trust })
}

pub async fn request_master_keys(node: &Node, master: SocketAddr) -> Result<MasterKeys, String> {
    ask(node, master, |reply| Request::MasterKeys { reply }).await
}

pub fn generate_key() -> Result<KeyPair, String> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|error| format!("cannot generate a key for HTTPS: {error}"))
}

/// A certificate names the IP address anyway.
pub fn dns_name(hostname: Option<&String>) -> Option<String> {
    hostname.filter(|name| name.parse::<IpAddr>().is_err()).cloned()
}
