//! The routes through which commands and the web UI see and change the keys' data. Any instance serves all keys.
//!
//! Only nodes may use them. HTTP clients are refused, because access to `/call` must not include the data of all keys.
//!
//! A key is a parameter, because a path cannot hold every text.

use std::time::Duration;

use libprocess::{
    http::{Request, Response},
    prelude::*,
};
use serde_json::json;

use crate::{
    Site,
    browse::{Browser, MAX_PAGE_KEYS},
    config::MAX_KEY_BYTES,
    erasure,
    owner::check_items,
    protocol::{Cleared, Control, partition_of},
    removed::{self, DeleteTypeError},
    site::Started,
    state::batch::Overwrite,
    stream::http::{Query, read_json},
};

pub(crate) const READ_ROUTE: &str = "/inspect/keys";
pub(crate) const READ_HELP: &str = "the keyed types; over QUIC only, /<type>?prefix=&after=&limit= lists keys, /<type>/export?prefix=&after= their data, /<type>?key=&state=&brief= shows one, /<type>/stream?key=&after=&last=&before=&limit=&wait= a page of its stream";
pub(crate) const WRITE_ROUTE: &str = "/operate/keys";
pub(crate) const WRITE_HELP: &str = "over QUIC only, POST /<type>/<delete, import, replace, retry, drop or drop-all>?key=: changes a key, or settles its failures; /<type>/check-items checks a line with a stream's items before its import; /<type>/retry-all retries all keys; /<type>/erase?key= and then /<type>/rewrite?key=&index= erase a key, each repeated until it waits for nothing; /<type>/delete-type deletes a removed type";

/// A relaying agent waits for 7 s.
const TIMEOUT: Duration = secs(5);

pub(crate) async fn serve(site: Site, request: Request) -> Result<Response, Response> {
    let rest = request.rest.trim_start_matches('/');
    let (name, action) = rest.split_once('/').unwrap_or((rest, ""));
    let is_write = request.path.starts_with(WRITE_ROUTE);
    if request.is_over_http() && (is_write || !name.is_empty()) {
        let why = "only operators may read and change the data of keys; use `mesos keys` with the cluster's key";
        return Err(Response::error(403, why));
    }
    let method = if is_write { "POST" } else { "GET" };
    if request.method != method {
        return Err(Response::error(405, &format!("this endpoint requires {method}")));
    }
    if is_write && action == "delete-type" {
        return delete_type(&site, name, &request).await;
    }
    let names = Vec::from_iter(site.started.lock().keys().cloned());
    if name.is_empty() && !is_write {
        return Ok(Response::json(&json!({ "types": names })));
    }
    let unknown =
        || Response::error(404, &format!("there is no keyed type {name:.100?}; the types are {}", names.join(", ")));
    let Started { gateway, keyed } = site.started.lock().get(name).cloned().ok_or_else(unknown)?;
    let partitions = keyed.config.partitions;
    let on_behalf_of = caller(&request).to_owned();
    let browser = Browser { gateway, on_behalf_of, timeout: TIMEOUT };

    if let Some((name, _)) = request.query.iter().find(|(_, text)| text.len() > MAX_KEY_BYTES) {
        return Err(Response::error(400, &format!("`{name:.100}` is longer than a key can be, {MAX_KEY_BYTES} bytes")));
    }
    let parameter = |name: &str| request.query.get(name).map(String::as_str);
    let prefix = parameter("prefix").unwrap_or_default();
    let flag = |name, default| {
        let value = parameter(name).map_or(Ok(default), str::parse);
        value.map_err(|_| Response::error(400, &format!("`{name}` must be true or false")))
    };
    let change = async |key, control| Ok(Response::json(&json!({ "found": browser.ask::<bool>(key, control).await? })));
    let result: Result<Response, Exit> = match (is_write, action, parameter("key")) {
        (false, "", None) => {
            allow_only(&request, &["prefix", "after", "limit"])?;
            let limit = parameter("limit").map_or(Ok(MAX_PAGE_KEYS), parse_limit)?;
            browser.list(prefix, parameter("after"), limit).await.map(|page| Response::json(&page))
        }
        (false, "export", None) => {
            allow_only(&request, &["prefix", "after"])?;
            browser.export(prefix, parameter("after")).await.map(|page| Response::json(&page))
        }
        (false, "", Some(key)) => {
            allow_only(&request, &["key", "state", "brief"])?;
            let control = Control::Describe { with_state: flag("state", true)?, is_brief: flag("brief", false)? };
            let text = browser.ask::<String>(key, control).await;
            text.map(|text| Response::bytes("application/json", text.into_bytes()))
        }
        (false, "stream", Some(key)) => {
            let streams = keyed.streams().map_err(|error| Response::error(404, &error.to_string()))?;
            let query =
                Query::parse(&request, &["key", "wait"]).map_err(|error| Response::error(400, &error.to_string()))?;
            let page = read_json(&browser.gateway, streams, key, query, flag("wait", false)?).await;
            return page.map_err(|error| Response::error(error.status(), &error.to_string()));
        }
        (true, "delete", Some(key)) => change(key, Control::Delete).await,
        (true, "erase", Some(key)) => browser.ask(key, Control::Erase).await.map(describe_clearing),
        (true, "rewrite", Some(key)) => {
            let index = parameter("index").and_then(|text| text.parse().ok());
            let index = index.ok_or_else(|| Response::error(400, "`index` must be the number that `erase` has returned"))?;
            let waiting_for = erasure::rewrite(&site, &keyed, partition_of(key, partitions), index).await;
            Ok(Response::json(&json!({ "waiting_for": waiting_for })))
        }
        (true, "retry", Some(key)) => change(key, Control::RetryParked).await,
        (true, "retry-all", None) => {
            browser.retry_all(partitions).await.map(|keys| Response::json(&json!({ "keys": keys })))
        }
        (true, "check-items", None) => {
            let line = request.body.clone();
            let checked = site.node.offload(move || check_items(&keyed, &line).map_err(|error| error.to_string())).await;
            let checked = checked.map_err(|_| Response::error(503, "the check was interrupted; try again"))?;
            return checked.map(|()| Response::json(&json!({}))).map_err(|cause| Response::error(422, &cause));
        }
        (true, "import" | "replace", Some(_)) if request.body.is_empty() => {
            return Err(Response::error(400, "the request has no line; send it as the body"));
        }
        (true, "import" | "replace", Some(key)) => {
            let line = str::from_utf8(&request.body).map_err(|_| Response::error(400, "the line is not UTF-8"))?.into();
            let overwrite = if action == "replace" { Overwrite::Replace } else { Overwrite::Refuse };
            change(key, Control::Import { line, overwrite }).await
        }
        (true, "drop", Some(key)) => change(key, Control::DropParked).await,
        (true, "drop-all", Some(key)) => change(key, Control::DropAll).await,
        _ => return Err(Response::error(400, if is_write { WRITE_HELP } else { READ_HELP })),
    };
    result.map_err(|error| match error {
        Exit::Failed(cause) => Response::error(500, &cause),
        error => Response::error(500, &error.to_string()),
    })
}

fn describe_clearing(cleared: Cleared) -> Response {
    let cause = match cleared {
        Cleared::Done { index } => return Response::json(&json!({ "index": index, "waiting_for": [] })),
        Cleared::AwaitsInbox => "its inbox is being dropped, which ends only if other keys stop sending to it",
        Cleared::AwaitsReplies => "its stored replies are being deleted",
        Cleared::AwaitsStream => {
            "its stream is being deleted, once all projections have got it; `mesos status` names any that lag"
        }
        Cleared::AwaitsOutbox => {
            "messages that it has sent are not delivered yet; `mesos partitions` shows what holds them up"
        }
    };
    Response::json(&json!({ "waiting_for": [cause] }))
}

fn caller(request: &Request) -> &str {
    let principal = request.principal.as_ref().and_then(|principal| principal.value.as_deref());
    principal.or(request.peer_principal()).unwrap_or_default()
}

async fn delete_type(site: &Site, name: &str, request: &Request) -> Result<Response, Response> {
    allow_only(request, &[])?;
    let error = match removed::delete(site, name, caller(request)).await {
        Ok(()) => return Ok(Response::json(&json!({ "found": true }))),
        Err(error) => error,
    };
    let status = match error {
        DeleteTypeError::NotFound(_) => 404,
        DeleteTypeError::Running { .. } => 409,
        DeleteTypeError::Silent(_) | DeleteTypeError::Incomplete { .. } => 503,
    };
    Err(Response::error(status, &error.to_string()))
}

fn allow_only(request: &Request, names: &[&str]) -> Result<(), Response> {
    match request.query.keys().find(|name| !names.contains(&name.as_str())) {
        Some(unknown) => Err(Response::error(400, &format!("unknown parameter {unknown:.100?}; use {}", names.join(", ")))),
        None => Ok(()),
    }
}

fn parse_limit(text: &str) -> Result<usize, Response> {
    let limit = text.parse().ok().filter(|limit| (1..=MAX_PAGE_KEYS).contains(limit));
    limit.ok_or_else(|| Response::error(400, &format!("`limit` must be between 1 and {MAX_PAGE_KEYS}")))
}
