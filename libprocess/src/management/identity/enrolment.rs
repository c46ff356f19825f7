//! Requests and issues certificates. Enrolment and renewal differ only in the client's credential.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use serde::{Deserialize, Serialize};

use super::Identity;
use crate::{
    management::http::relay::sessions::Full,
    network::transport::{
        carrier::Broken,
        quic::Quic,
        tls::{
            Trust,
            enrolment::{Grant, Holder, PublicKey},
        },
        virtual_address::{self, RELAYING_MASTER, is_virtual},
    },
    runtime::{actor::certificate::Certificate, advice::Tool, os::blocking, role::Role},
};

/// How long a daemon without a certificate waits for a master.
const FIRST_ENROLMENT: Duration = Duration::from_secs(20);
const SHOW_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Sent as JSON, like its reply, a `Result<Grant, String>`.
#[derive(Serialize, Deserialize)]
struct Request {
    address: SocketAddr,
    key: PublicKey,
    /// The node takes a virtual address if it does not send from `address`.
    #[serde(default)]
    is_client: bool,
}

/// No master has issued a starting node's certificate. It travels inside an [`io::Error`].
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct EnrolmentError {
    why: String,
    /// The node needs another token. Otherwise a later attempt may succeed.
    pub is_refusal: bool,
}

/// Why a master issues no certificate. The node gets it as text.
#[derive(Debug, thiserror::Error)]
enum IssueError {
    #[error("this node is not a master")]
    NotMaster,
    #[error("only a join token or an enrolled node can request a certificate")]
    NotEntitled,
    #[error("malformed enrolment request")]
    Malformed,
    #[error("the token is for {allowed}, but the node advertises {advertised}")]
    OtherAddress { allowed: std::net::IpAddr, advertised: SocketAddr },
    #[error("the node advertises {advertised} but sends from {from}; create a token with --address {}", .advertised.ip())]
    UnprovenAddress { advertised: SocketAddr, from: SocketAddr },
    #[error(transparent)]
    Refused(#[from] super::admission::PeerRefusal),
    #[error(transparent)]
    RelayFull(#[from] Full),
    #[error(transparent)]
    Failed(#[from] io::Error),
}

fn denied(why: impl Into<String>) -> Broken {
    Broken { why: why.into(), denied: true }
}

impl Identity {
    /// On a master, replies to a node that has authenticated with this certificate.
    pub(crate) fn issue(&self, credential: &[u8], from: SocketAddr, request: &[u8]) -> Vec<u8> {
        let reply = self.decide(credential, from, request).map_err(|error| error.to_string());
        if let (Err(why), Ok(core)) = (&reply, self.core()) {
            core.refusals.note(from, why);
        }
        serde_json::to_vec(&reply).unwrap_or_default()
    }

    fn decide(&self, credential: &[u8], from: SocketAddr, request: &[u8]) -> Result<Grant, IssueError> {
        let cluster_key = self.cluster_key().filter(|_| self.role == Role::Master).ok_or(IssueError::NotMaster)?;
        let granted = Certificate::parse(credential).and_then(|parsed| parsed.granted_role().zip(parsed.claims));
        let (role, claims) = granted.ok_or(IssueError::NotEntitled)?;
        let Request { mut address, key, is_client } = serde_json::from_slice(request).map_err(|_| IssueError::Malformed)?;
        self.admission.lock().check(&claims, address)?;
        let core = self.core()?;
        let session = core.http().relay.find(from);
        let is_own_address = from == address && session.is_none();
        match claims.address {
            Some(ip) if ip != address.ip() => {
                return Err(IssueError::OtherAddress { allowed: ip, advertised: address });
            }
            None if !is_own_address && is_client && matches!(role, Role::Operator | Role::Framework) => {
                address = virtual_address::of_key(&key.0)
            }
            None if !is_own_address => return Err(IssueError::UnprovenAddress { advertised: address, from }),
            _ => {}
        }
        if let Some((id, _)) = session {
            core.http().relay.admit(id, &claims.principal)?;
        }
        let grant =
            Grant::issue(&cluster_key, &Holder::Node(role, address), &claims, &key, core.clock.since_epoch(), self.valid);
        core.metrics.counter("transport/certificates_issued").increment();
        tracing::info!(%role, principal = claims.principal, %address, "issuing a certificate");
        Ok(grant?)
    }

    /// Gets a certificate at start-up, unless the stored one will do. With `waits`, it retries while no master replies.
    pub(crate) async fn join(&self, quic: Arc<Quic>, waits: bool) -> io::Result<()> {
        self.quic.get_or_init(|| quic);
        if !matches!(*self.trust.lock(), Trust::Enrolled(_)) {
            return Ok(());
        }
        let core = self.core()?;
        let (now, name) = (core.clock.since_epoch(), format!("{} {}", self.role, self.address.lock()));
        let usable = self.grant().is_some_and(|(_, stored)| now < stored.expires && stored.common_name == name);
        if usable && !self.has_newer_token(now) {
            return Ok(());
        }
        let deadline = core.clock.now() + if waits { FIRST_ENROLMENT } else { Duration::ZERO };
        loop {
            match self.renew(None).await {
                Ok(()) => return self.save().await,
                Err(error) if usable => {
                    tracing::warn!(%error, "cannot use the join token; keeping the stored certificate");
                    return Ok(());
                }
                Err(error) if !error.denied && core.clock.now() < deadline => core.sleep(RETRY_DELAY).await,
                Err(Broken { why, denied }) => {
                    let is_refusal = denied && [Full::OfUser, Full::OfAll].iter().all(|full| full.to_string() != why);
                    return Err(io::Error::other(EnrolmentError { why, is_refusal }));
                }
            }
        }
    }

    fn has_newer_token(&self, now: Duration) -> bool {
        let current = self.grant().and_then(|(_, certificate)| certificate.claims);
        let token = self.options.token.as_ref().filter(|token| now < token.expires());
        token.is_some_and(|token| current.is_none_or(|current| current.token_issued < token.claims.token_issued))
    }

    /// Gets a new certificate from this master, or else from any of the configured ones.
    pub(super) async fn renew(&self, master: Option<SocketAddr>) -> Result<(), Broken> {
        let failed = |error: io::Error| denied(error.to_string());
        let now = self.core().map_err(failed)?.clock.since_epoch();
        let token = self.options.token.as_ref().filter(|token| now < token.expires());
        let own = self.grant().filter(|(_, certificate)| now < certificate.expires);
        let mut credentials =
            [own.map(|(grant, _)| grant).zip(self.secret), token.map(|token| (token.grant.clone(), token.secret))];
        if self.has_newer_token(now) {
            credentials.reverse();
        }
        let mut refusal = None;
        for (credential, secret) in credentials.into_iter().flatten() {
            let masters = match master {
                // The master may be reachable only through the relay.
                Some(master) if is_virtual(*self.address.lock()) => [vec![master], self.find_masters().await?].concat(),
                Some(master) => vec![master],
                None => self.find_masters().await?,
            };
            match self.request(&masters, &credential, &secret).await {
                Ok(grant) => {
                    let certified = Certificate::parse(&grant.certificate)
                        .and_then(|parsed| parsed.common_name.split_once(' ')?.1.parse().ok());
                    if let Some(address) = certified {
                        *self.address.lock() = address;
                    }
                    return self.present(Some(Trust::Enrolled(Some(grant)))).map_err(failed);
                }
                Err(error) if error.denied => refusal = refusal.or(Some(error)),
                Err(error) => return Err(error),
            }
        }
        if refusal.is_none() {
            self.show_expired_certificate().await;
        }
        let expired = if self.options.token.is_some() { "the join token" } else { "this node's certificate" };
        let fix = format!("create a token with {}, or correct this host's clock if it is ahead", Tool::NewToken(None));
        Err(refusal.unwrap_or_else(|| denied(format!("{expired} has expired; {fix}"))))
    }

    /// The masters refuse it, but can then say why this node is missing.
    async fn show_expired_certificate(&self) {
        let (Some((grant, _)), Some(secret), Ok(core)) = (self.grant(), self.secret, self.core()) else { return };
        let Ok(masters) = self.find_masters().await else { return };
        let show = async { Ok(self.request(&masters, &grant, &secret).await) };
        let _refusal = crate::node::within(&core, SHOW_TIMEOUT, show).await;
    }

    async fn find_masters(&self) -> Result<Vec<SocketAddr>, Broken> {
        let masters = self.options.masters.clone().ok_or_else(|| denied("cannot enrol, because no master is named"))?;
        blocking::run(move || masters().map_err(io::Error::other)).await.map_err(|error| Broken::new(error.to_string()))
    }

    /// Asks all masters at once. If none issues a certificate, a refusal says more than a timeout.
    async fn request(&self, masters: &[SocketAddr], credential: &Grant, secret: &[u8; 32]) -> Result<Grant, Broken> {
        let failed = |error: io::Error| denied(error.to_string());
        let (quic, own) = self.quic.get().zip(self.secret).ok_or_else(|| denied("the node is not enrolled"))?;
        let address = *self.address.lock();
        // A running node cannot change its id.
        let is_client = self.options.is_client && (is_virtual(address) || self.network.get().is_none());
        let request = Request { address, key: PublicKey::of_node(&own).map_err(failed)?, is_client };
        let request = serde_json::to_vec(&request).map_err(|error| failed(error.into()))?;
        let tls = credential.client(secret).map_err(failed)?;
        let mut replies = FuturesUnordered::new();
        for &master in masters {
            let reply = quic.enrol(master, credential.issuer.server_name(), tls.clone(), request.clone());
            replies.push(async move { (master, reply.await.and_then(|reply| decode(&reply))) });
        }
        let mut failure = Broken::new("cannot enrol, because no master was found");
        while let Some((master, reply)) = replies.next().await {
            match reply {
                Ok(grant) => return Ok(grant),
                Err(error) if master == RELAYING_MASTER && error.denied => return Err(error),
                Err(error) if master == RELAYING_MASTER => failure = error,
                // In the client's network, the masters' addresses may belong to other hosts.
                Err(_) if masters.contains(&RELAYING_MASTER) => {}
                Err(error) if error.denied => failure = denied(format!("cannot enrol at {master}: {error}")),
                Err(_) if failure.denied => {}
                Err(error) => {
                    let fix = format!("check {}, and that the master is running", Tool::Issuers);
                    failure = Broken::new(format!("cannot enrol at {master}: {error}; {fix}"));
                }
            }
        }
        Err(failure)
    }
}

fn decode(reply: &[u8]) -> Result<Grant, Broken> {
    serde_json::from_slice::<Result<Grant, String>>(reply).map_err(|_| Broken::new("malformed reply"))?.map_err(denied)
}
