//! Requests to a task's agent, for frameworks that show sandboxes to their users.

pub(crate) mod tail;

use std::net::SocketAddr;

use libprocess::{
    AskError, Node,
    http::{Request, Response},
    time::secs,
};
use mesos_protocol::task::{CommandInfo, SERVICE_OUTPUT_VARIABLE};
use serde_json::Value;

pub use self::tail::directory;
pub use self::tail::{Excerpt, File, LastLines};
use crate::http::ApiError;

/// Makes the agent rotate a command's `stdout` and `stderr` like those of a service. It is for a long-running task that the
/// agent does not recognise as a service by its `DiscoveryInfo`.
#[must_use]
pub fn with_rotated_output(command: CommandInfo) -> CommandInfo {
    command.env(SERVICE_OUTPUT_VARIABLE, "true")
}

/// The size of a file. `path` is one of the agent's virtual paths.
pub async fn size(node: &Node, agent: SocketAddr, path: &str) -> Result<u64, ApiError> {
    let mut request = Request::get("/files/read?offset=-1");
    request.query.insert("path".into(), path.into());
    Ok(json(node.clone(), agent, request).await?["offset"].as_u64().unwrap_or(0))
}

/// Reads up to `length` bytes of a file. The agent may return fewer. If a rotation has dropped the output at `offset`, these are
/// the oldest bytes that are left.
pub async fn read(node: &Node, agent: SocketAddr, path: &str, offset: u64, length: u64) -> Result<Vec<u8>, ApiError> {
    Ok(read_raw(node, agent, path, offset, length).await?.body)
}

async fn read_raw(node: &Node, agent: SocketAddr, path: &str, offset: u64, length: u64) -> Result<Response, ApiError> {
    let mut request = Request::get(&format!("/files/read?format=raw&offset={offset}&length={length}"));
    request.query.insert("path".into(), path.into());
    check(agent, node.fetch(agent, request, secs(10)).await)
}

/// Sends a request whose response is JSON.
pub async fn json(node: Node, agent: SocketAddr, request: Request) -> Result<Value, ApiError> {
    let response = check(agent, node.fetch(agent, request, secs(10)).await)?;
    serde_json::from_slice(&response.body).map_err(|error| ApiError::new(502, format!("the agent sent no JSON: {error}")))
}

/// Sends a request whose response may be streamed.
pub async fn stream(node: Node, agent: SocketAddr, request: Request) -> Result<Response, ApiError> {
    check(agent, node.fetch_stream(agent, request, secs(10)).await)
}

fn check(agent: SocketAddr, response: Result<Response, AskError>) -> Result<Response, ApiError> {
    let response = response.map_err(|error| ApiError::new(502, format!("the agent at {agent} did not respond: {error}")))?;
    match response.status {
        200 => Ok(response),
        404 => Err(ApiError::not_found(
            "there is no such file, or the sandbox is gone; `mesos logs` also reads archived output",
        )),
        status => {
            Err(ApiError::new(status, format!("the agent answered: {:.500}", String::from_utf8_lossy(&response.body))))
        }
    }
}
