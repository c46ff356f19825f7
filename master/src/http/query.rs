//! A read of the cluster view. Equal queries have equal responses.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use libprocess::Node;
use libprocess::http::{Request, Response};
use libprocess::ui::Listing;
use mesos_http::model::Detail;
use mesos_protocol::agent::Domain;
use mesos_v1::Encoding;
use mesos_v1::master::response;

use super::paths::Endpoint;
use super::ui::Page;
use super::{json, redirect, v1};
use crate::Flags;
use crate::view::Snapshot;

const DEFAULT_LIMIT: usize = 100;

/// Longer pages queue with the reads of the whole cluster.
const SMALL_PAGE_MAX: usize = 1_000;

/// What responses say about this master's process.
pub(super) struct Process {
    pub(super) address: SocketAddr,
    pub(super) hostname: String,
    pub(super) cluster: Option<String>,
    pub(super) domain: Option<Domain>,
    /// `--filter_gpu_resources`.
    pub(super) filters_gpus: bool,
    /// Since the Unix epoch.
    pub(super) started_at: Duration,
    /// The time of the latest restore or recovery, since the Unix epoch.
    pub(super) restored_at: Option<Duration>,
    pub(super) flags: BTreeMap<String, String>,
}

impl Process {
    pub(super) fn new(
        node: &Node,
        flags: Flags,
        domain: Option<Domain>,
        filters_gpus: bool,
        restored_at: Option<Duration>,
    ) -> Process {
        Process {
            address: node.address(),
            hostname: flags.hostname.unwrap_or_else(|| node.address().ip().to_string()),
            cluster: flags.cluster,
            domain,
            filters_gpus,
            started_at: node.clock().since_epoch().saturating_sub(node.clock().now()),
            restored_at,
            flags: node.flags(),
        }
    }
}

#[derive(Debug, PartialEq)]
pub(crate) enum Query {
    Legacy(Legacy),
    Call(response::Type, Encoding),
    /// The first record of an event stream.
    Subscribed(Encoding),
}

#[derive(Debug, PartialEq)]
pub(crate) struct Legacy {
    pub(super) endpoint: Endpoint,
    /// Whether to add the members that Apache Mesos lacks.
    pub(super) extended: bool,
    /// Whether to give the values that our nodes and web UI read, where they differ from those of Apache Mesos.
    pub(super) has_own_values: bool,
    pub(super) agent: Option<String>,
    pub(super) framework: Option<String>,
    pub(super) task: Option<String>,
    pub(super) offset: usize,
    pub(super) limit: usize,
    pub(super) ascending: bool,
    pub(super) ui: Option<(Page, Listing)>,
    jsonp: Option<String>,
}

impl Legacy {
    /// Whether this is a page of the web UI's task list that the view's index serves without a scan.
    pub(super) fn is_indexed(&self) -> bool {
        let Some((Page::Tasks, listing)) = &self.ui else { return false };
        let unfiltered = self.agent.is_none() && listing.search.is_empty() && listing.state.is_none();
        unfiltered && listing.sort.as_ref().is_none_or(|sort| sort == "started")
    }
}

impl Query {
    pub(super) fn parse(endpoint: Endpoint, request: &Request) -> Result<Query, Response> {
        let extended = request.original_path() == request.path && endpoint != Endpoint::StateSummary;
        if !extended && !request.rest.is_empty() {
            return Err(redirect::unserved(request));
        }
        let parameter = |name: &str, of: &[Endpoint]| request.query.get(name).filter(|_| of.contains(&endpoint)).cloned();
        let number = |name: &str, default: usize| match parameter(name, &[Endpoint::Tasks]) {
            None => Ok(default),
            // Mesos clients ask for all tasks in this way.
            Some(text) if name == "limit" && text == "-1" => Ok(usize::MAX),
            Some(text) => {
                text.parse().map_err(|_| Response::error(400, &format!("{name}={text} is not a non-negative integer")))
            }
        };
        let ascending = match parameter("order", &[Endpoint::Tasks]).as_deref() {
            None | Some("des" | "desc") => false,
            Some("asc") => true,
            Some(other) => return Err(Response::error(400, &format!("order={other} is unknown; use asc or desc"))),
        };
        Ok(Query::Legacy(Legacy {
            endpoint,
            extended,
            has_own_values: extended && (endpoint == Endpoint::Ui || !request.is_over_http()),
            agent: parameter("slave_id", &[Endpoint::Slaves, Endpoint::Ui]),
            framework: parameter("framework_id", &[Endpoint::Frameworks, Endpoint::Tasks, Endpoint::Ui]),
            task: parameter("task_id", &[Endpoint::Tasks, Endpoint::Ui]),
            offset: number("offset", 0)?,
            limit: number("limit", DEFAULT_LIMIT)?,
            ascending,
            ui: None,
            jsonp: mesos_http::legacy::jsonp_function(request)?.map(str::to_owned),
        }))
    }

    /// Whether the response grows with the cluster.
    pub(super) fn is_large(&self) -> bool {
        match self {
            Query::Legacy(Legacy { endpoint: Endpoint::Tasks, task, limit, .. }) => {
                task.is_none() && *limit > SMALL_PAGE_MAX
            }
            Query::Legacy(query @ Legacy { ui: Some((Page::Tasks, _)), .. }) => !query.is_indexed(),
            Query::Legacy(Legacy { ui: Some((Page::Summary | Page::Sections | Page::History, _)), .. }) => false,
            Query::Legacy(query) => query.agent.is_none(),
            Query::Call(kind, _) => *kind != response::Type::GetMaster,
            Query::Subscribed(_) => true,
        }
    }

    pub(super) fn render(&self, process: &Process, snapshot: &Snapshot, detail: Detail) -> Response {
        match self {
            Query::Legacy(query) => {
                mesos_http::legacy::wrap_jsonp(query.jsonp.as_deref(), json::render(query, process, snapshot, detail))
            }
            Query::Call(kind, encoding) => mesos_http::reply(*encoding, &v1::response(*kind, process, snapshot, detail)),
            Query::Subscribed(encoding) => Response::bytes(
                encoding.media_type(),
                mesos_http::record(*encoding, &v1::subscribed(&snapshot.view, detail)),
            ),
        }
    }
}
