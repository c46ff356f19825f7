//! A client for the REST API of a framework. It calls over QUIC, with the cluster key or the user's login.

mod failover;
mod files;
mod locate;
mod trusted;

use std::{net::SocketAddr, time::Duration};

use libprocess::{
    AskError, Node,
    http::{Request, Response},
    os::blocking,
    time::{millis, secs},
};
use serde_json::Value;

pub(crate) use self::{
    failover::{Failover, advise},
    files::{peek_text, read_text},
    locate::locate,
    trusted::{Framework, Trusted},
};
use crate::{
    commands::{list, on, text},
    failure::Failure,
    frameworks::{runs_locally, start_command},
    node_flags::KeyFlags,
    remote::{ANSWER_MAX, RemoteFlags, node_at},
};

const TIMEOUT: Duration = secs(35);

/// A connection to any instance of a framework.
pub(crate) struct Rest {
    pub(crate) node: Node,
    /// The name of the framework.
    name: String,
    /// The flag that locates it.
    flag: &'static str,
    instances: Vec<SocketAddr>,
    key: KeyFlags,
}

impl Rest {
    /// Runs `act` with a client. `instances` is a comma-separated list of `[http://]host[:port]`. Without it, the selected
    /// master names the instance.
    pub(crate) fn with<T>(
        name: &'static str,
        instances: Option<&str>,
        default_port: u16,
        remote: &RemoteFlags,
        act: impl AsyncFnOnce(&Rest) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        Rest::with_flag(name, name, instances, default_port, remote, act)
    }

    /// Like [`with`](Self::with), where `instances` is the value of a flag that does not have the framework's name.
    pub(crate) fn with_flag<T>(
        name: &str,
        flag: &'static str,
        instances: Option<&str>,
        default_port: u16,
        remote: &RemoteFlags,
        act: impl AsyncFnOnce(&Rest) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let instances = match instances {
            Some(instances) => resolve(flag, instances, default_port)?,
            None => vec![on(remote, async |cluster| locate::locate_in(name, flag, cluster).await)?],
        };
        let key = remote.select()?.key;
        blocking::wait(async {
            let rest = Rest { node: key.operator(instances[0]).await?, name: name.to_owned(), flag, instances, key };
            let done = act(&rest).await;
            rest.node.shut_down(secs(1)).await;
            done
        })
    }

    /// A `GET` of a percent-encoded path and query.
    pub(crate) async fn get(&self, path: &str) -> Result<Value, Failure> {
        self.call("GET", path, None).await
    }

    /// Returns the JSON of a successful response, or null if it has none. Other responses become the server's message.
    pub(crate) async fn call(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value, Failure> {
        let request = body.map_or_else(|| Request::get(path), |body| Request::post(path, body));
        let response = self.send(Request { method: method.to_owned(), ..request }).await?;
        json_of(&response)
    }

    /// Returns the response whatever its status. A `GET` is retried during a leader change.
    pub(crate) async fn send(&self, request: Request) -> Result<Response, Failure> {
        let deadline = self.node.clock().now() + TIMEOUT;
        loop {
            let at = self.first_to_answer(&self.instances).await?;
            let response = self.node.fetch(at, request.clone(), TIMEOUT).await;
            let is_final = response.as_ref().is_ok_and(|response| response.status != 503);
            if is_final || request.method != "GET" || self.node.clock().now() > deadline {
                return response.map_err(|error| self.unreachable(at, error));
            }
            self.node.sleep(millis(250)).await;
        }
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

/// The result of [`Rest::call`] for this response.
pub(crate) fn json_of(response: &Response) -> Result<Value, Failure> {
    let body = serde_json::from_slice(&response.body).unwrap_or(Value::Null);
    if response.is_success() {
        return Ok(body);
    }
    let mut why = body["message"].as_str().unwrap_or(String::from_utf8_lossy(&response.body).trim()).to_owned();
    for detail in list(&body, "details") {
        let errors: Vec<_> = list(detail, "errors").filter_map(Value::as_str).collect();
        why += &format!("\n  {}: {}", text(detail, "path"), errors.join("; "));
    }
    Err(Failure::new(why))
}

/// Resolves the value of the flag `name` to at least one address.
fn resolve(name: &str, instances: &str, default_port: u16) -> Result<Vec<SocketAddr>, Failure> {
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
