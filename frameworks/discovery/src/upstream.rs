//! Requests to a framework or to the leading master.

use std::{
    fmt,
    net::{SocketAddr, ToSocketAddrs},
    str::FromStr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use libprocess::{
    Exit, Node,
    http::{Reader, Request},
    time::secs,
};
use mesos_access::{Approver, Caller, acl::Action, policy::Grant, security::awaits_policy};
use mesos_detector::Detector;
use mesos_http_client::Proxy;
use reqwest::{Client, Url};
use serde_json::Value;

use crate::located::Located;

const TIMEOUT: Duration = secs(20);
const MAX_SNAPSHOT_BYTES: usize = 512 << 20;
const MAX_CAUSE_CHARS: usize = 500;

/// One instance of a framework.
#[derive(Clone, Debug)]
pub(crate) enum Instance {
    Http(Url),
    /// Reached over QUIC, with the cluster key.
    Node(SocketAddr),
    /// Like `Node`, at the address that the masters name.
    Located(Located),
}

impl FromStr for Instance {
    type Err = String;

    fn from_str(text: &str) -> Result<Instance, String> {
        if text.starts_with("http://") || text.starts_with("https://") {
            return text.parse().map(Instance::Http).map_err(|error| format!("{error}"));
        }
        let addresses = text.to_socket_addrs().map_err(|error| format!("{error}; write HOST:PORT or http://HOST:PORT"))?;
        addresses.min_by_key(SocketAddr::is_ipv6).map(Instance::Node).ok_or_else(|| "the host has no address".into())
    }
}

/// A framework whose workloads the load balancer serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Kind {
    Marathon,
    Services,
    Singularity,
}

impl Kind {
    /// The name under which it subscribes by default.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Marathon => "marathon",
            Kind::Services => "services",
            Kind::Singularity => "singularity",
        }
    }

    /// Whether the framework has no event stream.
    pub(crate) fn is_polled(self) -> bool {
        self != Kind::Marathon
    }

    /// The endpoint that lists the workloads, in the form of Marathon's apps.
    fn apps_path(self) -> &'static str {
        match self {
            Kind::Marathon => "/v2/apps?embed=apps.tasks",
            Kind::Services => "/v1/balancer",
            Kind::Singularity => "/singularity/balancer",
        }
    }
}

#[derive(Clone)]
pub(crate) enum Upstream {
    Masters(Detector),
    /// `current` moves on to the next instance after a failure.
    Framework {
        kind: Kind,
        instances: Vec<Instance>,
        current: Arc<AtomicUsize>,
        /// Only for instances with a URL, because making one reads the system's certificates.
        client: Option<Client>,
        credentials: Option<(String, String)>,
        /// The load balancer exposes apps without labels too.
        balances_all: bool,
    },
}

pub(crate) enum Body {
    Whole(Option<Vec<u8>>),
    Pipe(Reader),
    Http(reqwest::Response),
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Body")
    }
}

impl Body {
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<u8>>, Exit> {
        match self {
            Body::Whole(bytes) => Ok(bytes.take()),
            Body::Pipe(reader) => reader.read().await.map_err(Exit::failed),
            Body::Http(response) => Ok(response.chunk().await?.map(Vec::from)),
        }
    }
}

/// Fails if the response takes longer than `limit`.
pub(crate) async fn response_within<T>(
    node: &Node,
    limit: Duration,
    response: impl Future<Output = Result<T, Exit>>,
) -> Result<T, Exit> {
    node.within(limit, response).await.ok_or_else(|| Exit::failed(format!("no response within {limit:?}")))?
}

impl Upstream {
    pub(crate) fn framework(
        kind: Kind,
        instances: Vec<Instance>,
        credentials: Option<(String, String)>,
        balances_all: bool,
    ) -> Result<Upstream, Exit> {
        let mut client = None;
        if instances.iter().any(|instance| matches!(instance, Instance::Http(_))) {
            client = Some(mesos_http_client::builder(Proxy::None).http1_only().connect_timeout(secs(3)).build()?);
        }
        Ok(Upstream::Framework { kind, instances, current: Arc::default(), client, credentials, balances_all })
    }

    pub(crate) fn kind(&self) -> Option<Kind> {
        if let Upstream::Framework { kind, .. } = self { Some(*kind) } else { None }
    }

    /// Opens a stream that has data whenever the snapshot may have changed.
    pub(crate) async fn subscribe(&self, node: &Node) -> Result<Body, Exit> {
        let request = match self {
            Upstream::Masters(_) => {
                accepting("application/json", Request::post("/api/v1", &serde_json::json!({"type": "SUBSCRIBE"})))
            }
            Upstream::Framework { balances_all, .. } => {
                let mut request = accepting("text/event-stream", Request::get("/v2/events"));
                // Marathon then waits for the reload before it kills an instance of any app.
                request.headers.extend(balances_all.then(|| ("x-marathon-balances-all".into(), "true".into())));
                request
            }
        };
        self.open(node, request).await
    }

    /// With `awaits_agents`, the framework keeps its list of the agents that have returned after a restore up to date.
    pub(crate) async fn snapshot(&self, node: &Node, awaits_agents: bool) -> Result<Value, Exit> {
        let (path, member) = match self {
            Upstream::Masters(_) => ("/master/state", "slaves"),
            Upstream::Framework { kind, .. } => (kind.apps_path(), "apps"),
        };
        let mut request = Request::get(path);
        if awaits_agents {
            request.query.insert("awaitsAgents".into(), "true".into());
        }
        let snapshot = self.read(node, request).await?;
        if let Upstream::Masters(_) = self {
            require_viewer(node)?;
        }
        if !snapshot[member].is_array() {
            return Err(Exit::failed(format!("{path} did not return a list of {member}; check the address")));
        }
        Ok(snapshot)
    }

    /// Null if the response is not JSON.
    pub(crate) async fn get(&self, node: &Node, path: &str) -> Result<Value, Exit> {
        self.read(node, Request::get(path)).await
    }

    pub(crate) async fn post(&self, node: &Node, path: &str, body: &Value) -> Result<(), Exit> {
        let mut request = Request::post(path, body);
        request.headers.insert("content-type".into(), "application/json".into());
        self.open(node, request).await.map(drop)
    }

    async fn read(&self, node: &Node, request: Request) -> Result<Value, Exit> {
        let path = request.path.clone();
        let mut request = accepting("application/json", request);
        if self.kind() == Some(Kind::Marathon) {
            // Marathon then refuses a caller that would get only some of the apps.
            request.headers.insert("x-marathon-require-all".into(), "true".into());
        }
        let (mut body, mut bytes) = (self.open(node, request).await?, Vec::new());
        while let Some(chunk) = response_within(node, TIMEOUT, body.next()).await? {
            bytes.extend(chunk);
            if bytes.len() > MAX_SNAPSHOT_BYTES {
                return Err(Exit::failed(format!("{path} is larger than 512 MiB")));
            }
        }
        Ok(serde_json::from_slice(&bytes).unwrap_or_default())
    }

    async fn open(&self, node: &Node, request: Request) -> Result<Body, Exit> {
        match self {
            Upstream::Masters(detector) => over_quic(node, detector.find(node).await?, request).await,
            Upstream::Framework { instances, current, client, credentials, .. } => {
                let (first, mut result) = (current.load(Ordering::Relaxed), Err(Exit::failed("--marathon is empty")));
                for index in (first..instances.len()).chain(0..first) {
                    result = match &instances[index] {
                        Instance::Node(address) => over_quic(node, *address, request.clone()).await,
                        Instance::Located(located) => located.open(node, request.clone()).await,
                        Instance::Http(url) => {
                            let client = client.as_ref().expect("it is made if an instance has a URL");
                            response_within(node, TIMEOUT, over_http(client, url, credentials.as_ref(), &request)).await
                        }
                    };
                    if result.is_ok() {
                        current.store(index, Ordering::Relaxed);
                        break;
                    }
                }
                result
            }
        }
    }
}

/// The masters would give a member only the tasks of its roles.
fn require_viewer(node: &Node) -> Result<(), Exit> {
    let Some(principal) = node.principal() else { return Ok(()) };
    if awaits_policy(node) {
        return Err(Exit::failed("the masters have not sent the access policy yet"));
    }
    let approver = Approver::on(node).for_caller(&Caller::new(Some(&principal), false));
    let is_viewer = approver.check_grants(Action::ViewTasks, "").is_ok();
    if is_viewer {
        Ok(())
    } else {
        Err(Exit::failed(approver.missing_grant("listing the tasks of all roles", &Grant::Viewer)))
    }
}

fn accepting(media_type: &str, mut request: Request) -> Request {
    request.headers.insert("accept".into(), media_type.into());
    request
}

pub(crate) async fn over_quic(node: &Node, address: SocketAddr, request: Request) -> Result<Body, Exit> {
    let response = node.fetch_stream(address, request, TIMEOUT).await;
    let response = response.map_err(|error| Exit::failed(format!("cannot reach {address}: {error}")))?;
    if !response.is_success() {
        return Err(Exit::failed(format!(
            "{address} answered {}: {}",
            response.status,
            String::from_utf8_lossy(&response.body).trim()
        )));
    }
    Ok(response.stream.map_or(Body::Whole(Some(response.body)), Body::Pipe))
}

async fn over_http(
    client: &Client,
    url: &Url,
    credentials: Option<&(String, String)>,
    request: &Request,
) -> Result<Body, Exit> {
    let target = format!("{}{}", url.as_str().trim_end_matches('/'), request.path);
    let call = if request.method == "POST" { client.post(target).body(request.body.clone()) } else { client.get(target) };
    let mut call = call.query(&request.query);
    for (name, value) in &request.headers {
        call = call.header(name, value);
    }
    if let Some((user, password)) = credentials {
        call = call.basic_auth(user, Some(password));
    }
    let mut response = call.send().await?;
    if matches!(response.status().as_u16(), 401 | 403) {
        let body = response.chunk().await.ok().flatten().unwrap_or_default();
        let cause: String = String::from_utf8_lossy(&body).trim().chars().take(MAX_CAUSE_CHARS).collect();
        let advice = "set --auth-credentials, or omit http:// to use the cluster key";
        return Err(Exit::failed(format!("Marathon denied access; {advice}; it answered: {cause}")));
    }
    Ok(Body::Http(response.error_for_status()?))
}
