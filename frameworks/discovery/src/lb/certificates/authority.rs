//! The requests to the certificate authority (CA).

use std::{
    path::Path,
    pin::Pin,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
use instant_acme::{
    AccountBuilder, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, HttpClient, Identifier, Key, NewOrder,
    Order, OrderStatus, RetryPolicy,
};
use libprocess::{Node, time::secs};
use mesos_http_client::Proxy;
use parking_lot::Mutex;
use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_ECDSA_P256_SHA256};
use reqwest::{StatusCode, Url, header::RETRY_AFTER};
use rustls::pki_types::PrivatePkcs8KeyDer;

use super::{
    Domain, Error,
    records::{Account, Certificate},
};

const REQUEST_TIMEOUT: Duration = secs(30);
const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(secs(90));
const MAX_RESPONSE_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub(super) struct Authority {
    node: Node,
    directory: Url,
    client: reqwest::Client,
    /// From the last response that has told this client to slow down. instant-acme does not pass it on.
    requested_delay: Arc<Mutex<Option<Duration>>>,
}

/// instant-acme takes no other kind for an account, and handshakes with it are much cheaper than with P-384.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

fn read_roots(path: &Path) -> Result<Vec<reqwest::Certificate>, Error> {
    let unusable = |cause: String| Error::CaFile { path: path.to_owned(), cause };
    let pem = std::fs::read(path).map_err(|error| unusable(error.to_string()))?;
    let roots = reqwest::Certificate::from_pem_bundle(&pem).map_err(|error| unusable(error.to_string()))?;
    if roots.is_empty() { Err(unusable("it holds no certificate".to_owned())) } else { Ok(roots) }
}

impl Authority {
    pub(super) fn new(node: &Node, directory: Url, ca_file: Option<&Path>) -> Result<Authority, Error> {
        let mut builder = mesos_http_client::builder(Proxy::FromEnvironment).http1_only().https_only(true);
        if let Some(path) = ca_file {
            builder = builder.tls_certs_only(read_roots(path)?);
        }
        let client = builder.timeout(REQUEST_TIMEOUT).build()?;
        Ok(Authority { node: node.clone(), directory, client, requested_delay: Arc::default() })
    }

    fn builder(&self) -> AccountBuilder {
        instant_acme::Account::builder_with_http(Box::new(self.clone()))
    }

    /// How long the CA has asked this client to wait, since the last call.
    pub(super) fn take_requested_delay(&self) -> Option<Duration> {
        self.requested_delay.lock().take()
    }

    /// Generates an account's key. The first order registers it, so the CA never has an account whose key was not stored.
    pub(super) async fn new_account(&self) -> Result<Account, Error> {
        let key = new_key()?;
        let unregistered = self.builder().from_parts(String::new(), key.serialize_der().into(), self.directory.to_string());
        let thumbprint = unregistered.await?.key_thumbprint().to_owned();
        Ok(Account { key: key.serialize_pem(), thumbprint })
    }

    /// Gets a certificate with a new key. The balancers must be answering the account's challenges.
    pub(super) async fn order(&self, account: &Account, domain: &Domain) -> Result<Certificate, Error> {
        let der = PrivatePkcs8KeyDer::from(KeyPair::from_pem(&account.key)?.serialize_der());
        let account_key = (Key::from_pkcs8_der(der.clone_key())?, der.into());
        // For a key that it knows, the CA returns the existing account.
        let (account, _credentials) = self.builder().create_from_key(account_key, self.directory.to_string()).await?;
        let mut order = account.new_order(&NewOrder::new(&[Identifier::Dns(domain.to_string())])).await?;
        validate(&mut order).await?;

        let key = new_key()?;
        let mut request = CertificateParams::new([domain.to_string()])?;
        request.distinguished_name = DistinguishedName::new();
        order.finalize_csr(request.serialize_request(&key)?.der()).await?;
        let chain = order.poll_certificate(&POLLING).await?;
        Certificate::from_pem(format!("{}\n{}", chain.trim_end(), key.serialize_pem())).ok_or(Error::NoCertificate)
    }

    async fn send(self, request: http::Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, BoxedError> {
        let request = reqwest::Request::try_from(request.map(reqwest::Body::wrap))?;
        mesos_http_client::check_proxy(request.url())?;
        let mut response = self.client.execute(request).await?;
        if matches!(response.status(), StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            let header = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok());
            *self.requested_delay.lock() = header.and_then(|text| retry_after(text, self.node.clock().since_epoch()));
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            body.extend(chunk);
            if body.len() > MAX_RESPONSE_BYTES {
                return Err("its response is larger than 1 MiB".into());
            }
        }
        let (parts, _) = http::Response::from(response).into_parts();
        Ok(BytesResponse { parts, body: Box::new(Bytes::from(body)) })
    }
}

type BoxedError = Box<dyn std::error::Error + Send + Sync>;

impl HttpClient for Authority {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let sending = self.clone().send(request);
        Box::pin(async move { sending.await.map_err(instant_acme::Error::Other) })
    }
}

/// Reads the header `Retry-After`, which has a number of seconds or a date.
pub(super) fn retry_after(header: &str, since_epoch: Duration) -> Option<Duration> {
    if let Ok(seconds) = header.trim().parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(header).ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(date.saturating_sub(since_epoch))
}

/// Has the CA request the challenge, and waits for its decision.
async fn validate(order: &mut Order) -> Result<(), Error> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        // The CA may remember an earlier validation.
        if authorization.status != AuthorizationStatus::Pending {
            continue;
        }
        let mut challenge = authorization.challenge(ChallengeType::Http01).ok_or(Error::NoChallenge)?;
        // It is in progress if a balancer has died during the same order.
        if challenge.status == instant_acme::ChallengeStatus::Pending {
            challenge.set_ready().await?;
        }
    }
    let decision = order.poll_ready(&POLLING).await;
    if order.state().status == OrderStatus::Invalid {
        return Err(Error::Invalid(challenge_error(order).await?));
    }
    Ok(decision.map(drop)?)
}

/// An invalid order may have the cause only in its challenge.
async fn challenge_error(order: &mut Order) -> Result<String, Error> {
    let mut problem = order.state().error.clone();
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        let challenges = &authorization.refresh().await?.challenges;
        problem = challenges.iter().find_map(|challenge| challenge.error.clone()).or(problem);
    }
    Ok(problem.and_then(|problem| problem.detail).unwrap_or_else(|| "it gave no cause".to_owned()))
}
