//! A client for the REST API of a framework. It calls over QUIC, with the cluster key or the user's login.

mod files;
mod locate;
mod trusted;
mod wait;

use std::{cell::Cell, net::SocketAddr, time::Duration};

use libprocess::{
    AskError, Node,
    http::{Request, Response},
    os::blocking,
    time::{millis, secs},
};
use mesos_daemon::KeyFlags;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

pub use self::{
    files::{peek_text, read_text},
    locate::locate,
    trusted::{Framework, Trusted},
    wait::Wait,
};
use crate::{
    advice::{runs_locally, start_command},
    failure::Failure,
    remote::{ANSWER_MAX, Remote, RemoteFlags, node_at},
    table::printable,
};

/// How long a request is repeated while no scheduler answers.
pub const TIMEOUT: Duration = secs(35);
/// The same, for a command that waits for a change.
pub const LONG_TIMEOUT: Duration = secs(300);
const RETRY_DELAY: Duration = millis(250);

/// A connection to whichever instance of a framework answers. It follows restarts and leader changes.
pub struct Rest {
    pub node: Node,
    /// The masters, over the same node.
    pub cluster: Remote,
    /// The name of the framework.
    name: String,
    /// The flag that locates it.
    flag: &'static str,
    /// Without any, the master names the leader.
    instances: Vec<SocketAddr>,
    /// The instance that answered last.
    current: Cell<Option<SocketAddr>>,
    key: KeyFlags,
    /// Whether `cluster` is the framework's. Otherwise only the framework's address was given.
    pub knows_masters: bool,
}

impl Rest {
    /// Runs `act` with a client. `instances` is a comma-separated list of `[http://]host[:port]`. Without it, the selected
    /// master names the instance.
    pub fn with<T>(
        name: &'static str,
        instances: Option<&str>,
        default_port: u16,
        remote: &RemoteFlags,
        act: impl AsyncFnOnce(&Rest) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        Rest::with_flag(name, name, instances, default_port, remote, act)
    }

    /// Like [`with`](Self::with), where `instances` is the value of a flag that does not have the framework's name.
    pub fn with_flag<T>(
        name: &str,
        flag: &'static str,
        instances: Option<&str>,
        default_port: u16,
        remote: &RemoteFlags,
        act: impl AsyncFnOnce(&Rest) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        blocking::wait(async {
            let rest = Rest::open(name, flag, instances, default_port, remote).await?;
            rest.run(act(&rest)).await
        })
    }

    /// Starts the command's node without contacting the framework.
    pub async fn open(
        name: &str,
        flag: &'static str,
        instances: Option<&str>,
        default_port: u16,
        remote: &RemoteFlags,
    ) -> Result<Rest, Failure> {
        let instances = match instances {
            Some(instances) => resolve(flag, instances, default_port)?,
            None => Vec::new(),
        };
        let selected = remote.select()?;
        let masters = selected.masters_or_default();
        let peer = match instances.first() {
            Some(instance) => *instance,
            None => node_at(masters)?,
        };
        let node = selected.key.operator(peer).await?;
        let cluster = Remote::new(node.clone(), masters, selected.key.clone())?;
        let knows_masters = selected.masters.is_some() || instances.is_empty() || remote.has_found_scheduler;
        let name = name.to_owned();
        Ok(Rest { node, cluster, name, flag, instances, key: selected.key, current: Cell::new(None), knows_masters })
    }

    /// Other masters than the selected ones, over the same node.
    pub fn cluster_at(&self, masters: &str) -> Result<Remote, Failure> {
        Remote::new(self.node.clone(), masters, self.key.clone())
    }

    /// Connects, runs `work`, and disconnects.
    pub async fn run<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        let done = match self.connect().await {
            Ok(_) => work.await,
            Err(failure) => Err(failure),
        };
        self.cluster.disconnect().await;
        done
    }

    /// Reads a JSON response; an empty one is `()`. An error status becomes the scheduler's message, which may quote other
    /// users' text.
    pub fn decode<T: DeserializeOwned>(&self, response: &Response) -> Result<T, Failure> {
        decode(response)
    }

    /// Passes on the result of asking for a plan. If that has failed because the scheduler is too old for plans, it says so.
    pub async fn planned<T>(&self, result: Result<T, Failure>) -> Result<T, Failure> {
        #[derive(Deserialize)]
        struct Release {
            version: String,
        }

        if result.is_err()
            && let Some(at) = self.current.get()
            && let Ok(response) = self.node.fetch(at, Request::get("/version"), ANSWER_MAX).await
            && let Ok(Release { version }) = decode(&response)
            && lacks_plans(&version)
        {
            return Err(Failure::new(format!(
                "nothing was changed, because {} is of a release before 0.7.0, and cannot tell the effects of a change; \
                 upgrade it, or use the `mesos` of its release",
                self.name
            )));
        }
        result
    }

    /// Finds an instance that answers, or says why there is none.
    async fn connect(&self) -> Result<SocketAddr, Failure> {
        let at = if self.instances.is_empty() {
            self.cluster.require_leader().await?;
            locate::locate_in(&self.name, self.flag, &self.cluster).await?
        } else {
            self.first_to_answer(&self.instances).await?
        };
        self.current.set(Some(at));
        Ok(at)
    }

    /// Sends a request, and repeats it for up to `timeout` while no leader answers. After an error, the framework may or may
    /// not have applied it.
    pub async fn send_within(&self, request: &Request, timeout: Duration) -> Result<Response, Failure> {
        let node = &self.node;
        let deadline = node.clock().now() + timeout;
        loop {
            let found = match self.current.get() {
                Some(at) => Ok(at),
                None => self.connect().await,
            };
            let failure = match found {
                Err(failure) => failure,
                Ok(at) => match node.fetch(at, request.clone(), TIMEOUT).await {
                    Ok(response) if is_unavailable(&response) => json_of(&response).expect_err("it has an error status"),
                    Ok(response) => return Ok(response),
                    Err(error @ (AskError::Refused | AskError::TooLarge)) => return Err(self.unreachable(at, error)),
                    Err(error) => self.unreachable(at, error),
                },
            };
            self.current.set(None);
            if node.clock().now() >= deadline {
                return Err(failure);
            }
            node.sleep(RETRY_DELAY).await;
        }
    }

    /// Like [`get`](Self::get), for a reply of a known type.
    pub async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.decode(&self.send(Request::get(path)).await?)
    }

    /// A `GET` of a percent-encoded path and query.
    pub async fn get(&self, path: &str) -> Result<Value, Failure> {
        self.call("GET", path, None).await
    }

    /// Returns the JSON of a successful response, or null if it has none. Other responses become the server's message.
    pub async fn call(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value, Failure> {
        let request = body.map_or_else(|| Request::get(path), |body| Request::post(path, body));
        let response = self.send(Request { method: method.to_owned(), ..request }).await?;
        json_of(&response)
    }

    /// Returns any response of a leader. A `GET` is repeated while no leader answers; other requests are sent once.
    pub async fn send(&self, request: Request) -> Result<Response, Failure> {
        self.send_within(&request, if request.method == "GET" { TIMEOUT } else { Duration::ZERO }).await
    }

    async fn first_to_answer(&self, instances: &[SocketAddr]) -> Result<SocketAddr, Failure> {
        let ping = |&at: &SocketAddr| {
            Box::pin(async move {
                match self.node.fetch(at, Request::get("/health"), ANSWER_MAX).await {
                    Ok(_) => Ok(at),
                    Err(error) => Err(self.unreachable(at, error)),
                }
            })
        };
        Ok(futures_util::future::select_ok(instances.iter().map(ping)).await?.0)
    }

    fn unreachable(&self, at: SocketAddr, error: AskError) -> Failure {
        let Rest { name, flag, .. } = self;
        Failure::new(match error {
            AskError::Refused => format!("{name} at {at} refused the connection: {}", self.key.refusal(&self.node, at)),
            _ if at.ip().is_loopback() && runs_locally(name) => format!(
                "nothing answers at {at}: {error}; start `mesos local` with `--with {name}`, or check --{flag} \
                 and that `{}` is running",
                start_command(name)
            ),
            _ => format!("nothing answers at {at}: {error}; check --{flag} and that `{}` is running", start_command(name)),
        })
    }
}

/// The body of a response with an error status.
#[derive(Default, Deserialize)]
struct Refusal {
    message: Option<String>,
    details: Option<Vec<Detail>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Detail {
    path: String,
    errors: Vec<String>,
}

/// Like [`Rest::decode`], for a response that has come in another way.
pub fn decode<T: DeserializeOwned>(response: &Response) -> Result<T, Failure> {
    if !response.is_success() {
        return Err(refusal(response, printable));
    }
    let body = if response.body.is_empty() { b"null" } else { &response.body[..] };
    mesos_driver::json::exact_from_slice(body).map_err(unreadable)
}

/// The result of [`Rest::call`] for this response.
pub fn json_of(response: &Response) -> Result<Value, Failure> {
    if !response.is_success() {
        return Err(refusal(response, str::to_owned));
    }
    Ok(serde_json::from_slice(&response.body).unwrap_or(Value::Null))
}

/// The server's message, and a line for each detail. Each of them passes through `clean`.
fn refusal(response: &Response, clean: fn(&str) -> String) -> Failure {
    let Refusal { message, details } = serde_json::from_slice(&response.body).unwrap_or_default();
    let mut why = clean(&message.unwrap_or_else(|| String::from_utf8_lossy(&response.body).trim().to_owned()));
    // Marathon says this of a value of the wrong type too, and the user may have written YAML.
    if why == "Invalid JSON" {
        why = "a member has an invalid value".to_owned();
    }
    for Detail { path, errors } in details.into_iter().flatten() {
        why += &format!("\n  {}", clean(&format!("{path}: {}", errors.join("; "))));
    }
    Failure::new(why)
}

/// Resolves the value of the flag `name` to at least one address.
fn resolve(name: &str, instances: &str, default_port: u16) -> Result<Vec<SocketAddr>, Failure> {
    if instances.trim_start().starts_with("https://") {
        return Err(Failure::new(format!(
            "--{name} takes HOST:PORT; for a cluster's URL, leave it out and run `mesos login https://HOST`"
        )));
    }
    let one = |instance: &str| {
        let host = instance.trim().trim_start_matches("http://").trim_end_matches('/');
        let has_port = host.contains(':') && !host.ends_with(']');
        node_at(&if has_port { host.to_owned() } else { format!("{host}:{default_port}") }).ok()
    };
    let found: Vec<_> = instances.split(',').filter_map(one).collect();
    if found.is_empty() {
        return Err(Failure::new(format!("--{name}: cannot resolve {instances:?}; write HOST:PORT or http://HOST:PORT")));
    }
    Ok(found)
}

/// Adds a sentence to a failure.
pub fn advise(failure: &Failure, advice: &str) -> Failure {
    Failure::new(format!("{}. {advice}", failure.why))
}

fn lacks_plans(version: &str) -> bool {
    let minor = version.strip_prefix("0.").and_then(|rest| rest.split('.').next()?.parse::<u32>().ok());
    minor.is_some_and(|minor| minor < 7)
}

fn is_unavailable(response: &Response) -> bool {
    matches!(response.status, 502..=504)
}

/// Gives a type to a reply that `--json` prints as it is.
pub fn typed<T: DeserializeOwned>(reply: &Value) -> Result<T, Failure> {
    mesos_driver::json::exact_from_value(reply).map_err(unreadable)
}

fn unreadable(error: mesos_driver::json::Error) -> Failure {
    Failure::new(printable(&format!(
        "the scheduler seems to be of another release; upgrade the scheduler, or use a `mesos` of its version (its reply: {error})"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_earlier_releases_lack_plans() {
        assert!(lacks_plans("0.6.0"));
        for version in [env!("CARGO_PKG_VERSION"), "0.10.0", "1.0.0", ""] {
            assert!(!lacks_plans(version), "{version}");
        }
    }
}
