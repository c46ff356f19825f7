//! `/master/framework/ID/...`: a trusted framework's web UI and API, at the master's address. Its name works for `ID` too.
//!
//! The master authenticates the caller, and the framework decides what that caller may do. Credentials and cookies pass in
//! neither direction.
//!
//! `/master/framework?workloads=true` reads `/framework/list` of them all, which saves a distant command a round trip.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use libprocess::Node;
use libprocess::http::{Request, Response};
use libprocess::wire::address::escape;
use mesos_access::Caller;
use serde::Deserialize;
use serde_json::{Value, json};

use super::ui;

pub(crate) const PATH: &str = "/master/framework";

/// Longer than a framework waits for its leader, and shorter than the HTTP server waits for this route.
const TIMEOUT: Duration = Duration::from_secs(25);

/// A command asks a slower framework itself.
const WORKLOADS_TIMEOUT: Duration = Duration::from_millis(500);

const POLICY: &str = "content-security-policy";
const REQUEST_HEADERS: [&str; 7] =
    [":local-user", ":query", "accept", "content-type", "if-match", "if-none-match", "sec-fetch-site"];
const RESPONSE_HEADERS: [&str; 7] =
    ["allow", "cache-control", "content-disposition", "content-length", "etag", "referrer-policy", "retry-after"];
const RESPONSE_HEADER_PREFIXES: [&str; 4] = ["marathon-", "x-accel-buffering", "x-chronos-", "x-marathon-"];

/// An element of `/master/trusted-frameworks` that the master serves.
#[derive(Deserialize)]
struct Framework {
    id: String,
    address: SocketAddr,
    /// Where the master serves it, with a final slash.
    path: String,
    webui_url: String,
}

pub(super) async fn serve(node: Node, mut request: Request) -> Result<Response, Response> {
    if !matches!(request.method.as_str(), "GET" | "HEAD") {
        node.require_write(&mut request).await?;
    }
    let body = std::mem::take(&mut request.body);
    let rest = request.rest.trim_start_matches('/');
    if rest.is_empty() && request.method == "GET" && request.query.contains_key("workloads") {
        return workloads(&node, &request).await;
    }
    let (id, path) = rest.split_once('/').unwrap_or((rest, ""));
    let framework = find(&node, &request, id).await.map_err(|mut error| {
        // A browser then reloads the page until the framework is back.
        if error.status == 503 && path.is_empty() {
            error.headers.insert("refresh".into(), "2".into());
        }
        error
    })?;

    let inner = for_framework(&request, path, body);
    // The reads of `/inspect/watch` have no address and take no streams, so they need no actor to receive one.
    let response = match request.asker {
        Some(_) => node.fetch_stream(framework.address, inner, TIMEOUT).await,
        None => node.fetch(framework.address, inner, TIMEOUT).await,
    };
    let unreachable =
        |error| Response::error(502, &format!("the framework at {} did not respond: {error}", framework.address));
    let response = confined(response.map_err(unreachable)?, &framework);
    Ok(if path.is_empty() { page(&node, &request, response, &framework).await } else { response })
}

fn for_framework(request: &Request, path: &str, body: Vec<u8>) -> Request {
    let mut inner = Request { path: format!("/{path}"), rest: String::new(), body, ..request.clone() };
    inner.headers.retain(|name, _| REQUEST_HEADERS.contains(&name.as_str()));
    inner.query.remove("jsonp");
    Caller::relay(request, inner)
}

/// The list of trusted frameworks, and by their ids the pages of those that the master serves and that have replied with one.
async fn workloads(node: &Node, caller: &Request) -> Result<Response, Response> {
    let trusted = ui::read(node, caller, "/master/trusted-frameworks").await?;
    let served = Vec::from_iter(ui::list(&trusted["frameworks"]).filter_map(|listed| Framework::deserialize(listed).ok()));
    let request = for_framework(caller, "framework/list", Vec::new());
    let replies = join_all(served.iter().map(|framework| node.fetch(framework.address, request.clone(), WORKLOADS_TIMEOUT)));
    let mut pages = BTreeMap::new();
    for (framework, reply) in served.iter().zip(replies.await) {
        if let Ok(response) = reply
            && response.is_success()
            && let Ok(page) = String::from_utf8(response.body)
        {
            pages.insert(&framework.id, page);
        }
    }
    Ok(Response::json(&json!({ "trusted": trusted, "pages": pages })))
}

async fn find(node: &Node, caller: &Request, id: &str) -> Result<Framework, Response> {
    let listed = ui::read(node, caller, &format!("/master/trusted-frameworks?framework_id={}", escape(id))).await?;
    let listed = if listed["frameworks"][0].is_null() && listed["disconnected"][0].is_null() {
        named(node, caller, id).await?
    } else {
        listed
    };
    if listed["disconnected"][0].is_string() {
        return Err(Response::error(503, "the framework is disconnected from the master; retry later"));
    }
    Framework::deserialize(&listed["frameworks"][0]).map_err(|_| {
        Response::error(
            404,
            "the master serves no framework with this id or name; /master/trusted-frameworks lists their paths",
        )
    })
}

/// The master's list of trusted frameworks, narrowed to a name.
async fn named(node: &Node, caller: &Request, name: &str) -> Result<Value, Response> {
    let listed = ui::read(node, caller, "/master/trusted-frameworks").await?;
    let all = |key: &str| listed[key].as_array().into_iter().flatten();
    match Vec::from_iter(all("frameworks").filter(|framework| framework["name"] == name))[..] {
        [] => Ok(json!({ "disconnected": Vec::from_iter(all("disconnected").filter(|other| *other == name)) })),
        [only] => Ok(json!({ "frameworks": [only] })),
        _ => Err(Response::error(409, "several frameworks have this name; use the id from /master/trusted-frameworks")),
    }
}

/// A response can hold a task's files, so a browser must not run it as a page of the master.
fn confined(mut response: Response, framework: &Framework) -> Response {
    let location = response.headers.remove("location");
    response.headers.retain(|name, _| {
        let name = name.to_ascii_lowercase();
        RESPONSE_HEADERS.contains(&name.as_str()) || RESPONSE_HEADER_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    });
    if let Some(path) = location.as_deref().and_then(|location| location.strip_prefix('/')) {
        response.headers.insert("location".into(), format!("{}{path}", framework.path));
    }
    response.headers.insert("x-content-type-options".into(), "nosniff".into());
    response.headers.insert(POLICY.into(), "sandbox; default-src 'none'".into());
    response
}

/// The framework's page, with its files below the framework's path, and under the policy of the master's own page.
async fn page(node: &Node, caller: &Request, mut response: Response, framework: &Framework) -> Response {
    let url = &framework.webui_url;
    let is_web_address = ["http://", "https://"].iter().any(|scheme| url.starts_with(scheme))
        && url.bytes().all(|byte| byte.is_ascii_graphic());
    // The framework has its own credentials, or its page is on another server.
    if matches!(response.status, 403 | 404) && is_web_address {
        response.status = 302;
        response.headers.insert("location".into(), url.clone());
        return response;
    }
    let html = String::from_utf8_lossy(&response.body).replace("=\"/ui/", &format!("=\"{}ui/", framework.path));
    response.body = html.into_bytes();
    response.headers.extend(node.read_as(caller, "/ui").await.headers.remove_entry(POLICY));
    response
}
