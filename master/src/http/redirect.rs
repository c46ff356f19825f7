//! Responses to requests that this master cannot serve itself.

use std::fmt::Display;

use libprocess::http::{Request, Response};
use libprocess::wire::address::escape;
use libprocess_raft::Status;

/// `/redirect`: 307 to the leader, which may be this master.
pub(crate) fn to_leader_root(status: &Status, request: &Request) -> Response {
    match status.leader {
        _ if !request.rest.is_empty() => unserved(request),
        Some(_) if request.is_proxied() => redirect(request.headers.get("host").map_or("", String::as_str), ""),
        Some(leader) => redirect(leader, ""),
        None => Response::error(503, "No leader elected"),
    }
}

/// 307 to the same path and query on the leader, or 503 if no leader is ready.
pub(crate) fn to_leader(status: &Status, request: &Request) -> Response {
    match (status.leader, &status.waiting_for) {
        _ if status.leading => recovering(),
        (Some(_), _) if request.is_proxied() => Response::error(503, "the leader has just changed; retry"),
        (Some(leader), _) => redirect(leader, &target(request)),
        (None, Some(reason)) => Response::error(503, &format!("No leader elected: {reason}")),
        (None, None) => Response::error(503, "No leader elected; a majority of the masters must be running and connected"),
    }
}

/// The leader's response for a path without an actor: the path is unknown, or its actor is restarting.
pub(crate) fn unserved(request: &Request) -> Response {
    match super::paths::is_known(&request.path) {
        true => recovering(),
        false => Response::error(404, &format!("no endpoint at {}; /help lists the endpoints", request.original_path())),
    }
}

fn recovering() -> Response {
    Response::error(503, "Master has not finished recovery")
}

/// The location has no scheme, as in Mesos, so the client keeps its own.
fn redirect(leader: impl Display, target: &str) -> Response {
    let mut response = Response::error(307, &format!("the leading master is {leader}"));
    response.headers.insert("location".to_owned(), format!("//{leader}{target}"));
    response
}

/// The request's path and query, percent-encoded again.
fn target(request: &Request) -> String {
    let path: Vec<String> = request.original_path().split('/').map(|segment| escape(segment).to_string()).collect();
    let query: Vec<String> = request.query.iter().map(|(key, value)| format!("{}={}", escape(key), escape(value))).collect();
    format!("{}{}{}", path.join("/"), if query.is_empty() { "" } else { "?" }, query.join("&"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_round_trips_any_text() {
        let request = Request::get("/master/a%0D%0Ab%3F?id=x%26y%3D%2B%25%23+%C3%BC&limit=3");
        let target = target(&request);
        assert!(target.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#'), "{target}");
        assert_eq!(Request::get(&target), request);
    }
}
