//! The network side of the health and readiness checks that the leader runs.

use std::{
    fmt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::BoxFuture;
use tokio::{net::TcpStream, sync::Semaphore};

const MAX_BODY_BYTES: usize = 4096;

/// One run of a check against a task.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Probe {
    /// The agent's host name, or the container's IP address.
    pub host: String,
    /// The port.
    pub port: u16,
    /// `http` or `https`, or `None` to only open a TCP connection.
    pub scheme: Option<&'static str>,
    /// The HTTP path, starting with `/`.
    pub path: String,
    /// The probe fails after this time.
    pub timeout: Duration,
}

#[derive(Clone, Debug, Default, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ProbeResponse {
    /// 200 for an accepted TCP connection.
    pub(crate) status: u16,
    pub(crate) content_type: String,
    pub(crate) body: String,
}

pub(crate) type ProbeResult = Result<ProbeResponse, String>;

#[derive(Clone)]
pub(crate) struct Prober(pub(crate) Arc<dyn Fn(Probe) -> BoxFuture<'static, ProbeResult> + Send + Sync>);

impl fmt::Debug for Prober {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Prober")
    }
}

impl Prober {
    #[allow(clippy::disallowed_methods, reason = "real sockets time out on the real clock")]
    pub(crate) fn network(max_concurrent: u16) -> Prober {
        let permits = Arc::new(Semaphore::new(max_concurrent.into()));
        Prober(Arc::new(move |probe| {
            let permits = permits.clone();
            Box::pin(async move {
                // Waiting for a permit does not count against the timeout.
                let _permit = permits.acquire().await;
                let finished = tokio::time::timeout(probe.timeout, run(&probe)).await;
                finished.unwrap_or_else(|_| Err(format!("no response within {} s", probe.timeout.as_secs())))
            })
        }))
    }
}

async fn run(Probe { host, port, scheme, path, .. }: &Probe) -> ProbeResult {
    let Some(scheme) = scheme else {
        TcpStream::connect((host.as_str(), *port)).await.map_err(root_cause)?;
        return Ok(ProbeResponse { status: 200, ..ProbeResponse::default() });
    };
    let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
    let mut response = client()?.get(format!("{scheme}://{host}:{port}{path}")).send().await.map_err(root_cause)?;
    let content_type =
        response.headers().get("content-type").and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned();
    let mut body = Vec::new();
    while body.len() < MAX_BODY_BYTES
        && let Ok(Some(chunk)) = response.chunk().await
    {
        body.extend(chunk.iter().take(MAX_BODY_BYTES - body.len()));
    }
    Ok(ProbeResponse { status: response.status().as_u16(), content_type, body: String::from_utf8_lossy(&body).into() })
}

/// As in Marathon, checks verify no certificates and follow no redirects.
fn client() -> Result<reqwest::Client, String> {
    static CLIENT: OnceLock<Result<reqwest::Client, String>> = OnceLock::new();
    let build = || {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let builder =
            reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none()).pool_max_idle_per_host(0);
        builder.tls_danger_accept_invalid_certs(true).build().map_err(root_cause)
    };
    CLIENT.get_or_init(build).clone()
}

fn root_cause(error: impl std::error::Error) -> String {
    let mut cause: &dyn std::error::Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}
