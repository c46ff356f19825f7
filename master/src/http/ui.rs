//! The cluster's pages of the web UI, and `/master/ui/*`, which gives them pages of the legacy endpoints' objects.

use std::time::Duration;

use libprocess::http::{Request, Response};
use libprocess::ui::{Asset, Listing, Ui};
use libprocess::{Node, Role, collections::Collect, ui_assets};
use mesos_protocol::agent::Domain;
use mesos_protocol::framework::FrameworkInfo;
use serde_json::{Value, json};

use super::Services;
use super::paths::Endpoint;
use super::query::Query;
use crate::replicated::Replica;

pub(super) const PATH: &str = "/master/ui";
pub(super) const SECTIONS: &str = "/master/ui/sections";
pub(super) const CAPACITY: &str = "/master/capacity";
pub(super) const RESERVATIONS: &str = "/master/reservations";

/// Characters of a framework's kind or title that are shown.
const LABEL_MAX: usize = 64;

const ASSETS: &[Asset] = ui_assets![
    "cluster/accounting.js",
    "cluster/actions.js",
    "cluster/actors.js",
    "cluster/agents.js",
    "cluster/attention.js",
    "cluster/common.js",
    "cluster/domains.js",
    "cluster/files.js",
    "cluster/frameworks.js",
    "cluster/handoff.js",
    "cluster/log.js",
    "cluster/main.js",
    "cluster/maintenance.js",
    "cluster/map.js",
    "cluster/offers.js",
    "cluster/overview.js",
    "cluster/roles.js",
    "cluster/sandbox.js",
    "cluster/search.js",
    "cluster/secrets.js",
    "cluster/stuck.js",
    "cluster/task.js",
    "cluster/tasks.js",
    "cluster/terminal-keys.js",
    "cluster/terminal-screen.js",
    "cluster/terminal.js",
    "cluster/usage.js",
    "cluster/users.js",
    "cluster/volumes.js",
    "cluster/workload-list.js",
    "cluster/workload-verbs.js",
    "cluster/workloads.js",
];

/// Serves the pages on this master, whether or not it leads.
pub(crate) fn serve_pages(node: &Node, replica: Replica) {
    let masters = move |_: &Node| replica.status().members.into_iter().map(|member| member.address).collect();
    let shared = [mesos_protocol::ui::NAVIGATION, mesos_protocol::ui::FAILOVER, mesos_protocol::ui::TASK_NODES];
    Ui::new("cluster/main.js", ASSETS.iter().copied().chain(shared)).peers(masters).serve(node);
}

pub(crate) fn label(framework: &FrameworkInfo, key: &str) -> Option<String> {
    let text = framework.labels.get(key).map(str::trim).filter(|text| !text.is_empty())?;
    Some(text.chars().take(LABEL_MAX).collect())
}

/// What the view is rendered as.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Page {
    Summary,
    Sections,
    History,
    /// With the time since the Unix epoch, in whole minutes, so that reads can share a rendering.
    Attention(u64),
    Volumes,
    Capacity(CapacityQuery),
    Reservations(ReservationQuery),
    Map,
    Agents(DomainFilter),
    Domains,
    Executors,
    Frameworks,
    Offers,
    Tasks,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CapacityQuery {
    /// The id of the last agent of the previous page. Release 0.3.0 sends none, and gets all agents at once.
    pub(super) after: Option<String>,
    pub(super) has_all_regions: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ReservationQuery {
    /// The key of the label that the reservations must have.
    pub(super) label: String,
    /// The id of the last agent of the previous page.
    pub(super) after: String,
    /// Since the Unix epoch.
    pub(super) now: Duration,
}

/// Narrows the agent list by fault domain, with `region=`, `zone=` or `domain=none`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DomainFilter {
    region: Option<String>,
    zone: Option<String>,
    without_domain: bool,
}

impl DomainFilter {
    fn parse(request: &Request) -> Result<DomainFilter, Response> {
        let text = |name: &str| request.query.get(name).filter(|text| !text.is_empty()).cloned();
        let without_domain = match text("domain").as_deref() {
            None => false,
            Some("none") => true,
            Some(other) => return Err(Response::error(400, &format!("domain={other} is unknown; use none"))),
        };
        Ok(DomainFilter { region: text("region"), zone: text("zone"), without_domain })
    }

    pub(super) fn matches(&self, domain: Option<&Domain>) -> bool {
        let Some(domain) = domain else { return self.region.is_none() && self.zone.is_none() };
        !self.without_domain
            && self.region.as_ref().is_none_or(|region| *region == domain.region)
            && self.zone.as_ref().is_none_or(|zone| *zone == domain.zone)
    }
}

pub(super) async fn serve(services: Services, request: Request) -> Result<Response, Response> {
    mesos_http::require_method(&request, &["GET"])?;
    let (listing, node) = (Listing::parse(&request)?, &services.node);
    // A caller who may not read the second path may not read the same data here.
    let (page, shown_by) = match request.rest.as_str() {
        "/summary" => (Page::Summary, "/master/state-summary"),
        "/history" => (Page::History, "/master/state-summary"),
        "/attention" => (Page::Attention(node.clock().since_epoch().as_secs() / 60), "/master/state"),
        "/volumes" => (Page::Volumes, "/master/slaves"),
        "/map" => (Page::Map, "/master/state"),
        "/agents" => (Page::Agents(DomainFilter::parse(&request)?), "/master/slaves"),
        "/domains" => (Page::Domains, "/master/slaves"),
        "/executors" => (Page::Executors, "/master/frameworks"),
        "/frameworks" => (Page::Frameworks, "/master/frameworks"),
        "/offers" => (Page::Offers, "/master/offers"),
        "/tasks" => (Page::Tasks, "/master/tasks"),
        "/roles" => {
            let roles = read(node, &request, "/master/roles").await?;
            let wanted = |role: &&Value| request.query.get("role").is_none_or(|name| role["name"] == *name);
            return Ok(Response::json(&listing.page(list(&roles["roles"]).filter(wanted).cloned())));
        }
        path @ ("/secrets" | "/users") => {
            let all = read(node, &request, &format!("/master{path}")).await?;
            return Ok(Response::json(&listing.page(list(&all[&path[1..]]).cloned())));
        }
        "/maintenance" => return Ok(Response::json(&listing.page(machines(node, &request).await?))),
        _ => return Err(Response::error(404, &format!("no endpoint at {}; /help lists the endpoints", request.path))),
    };
    node.check_read(&request, shown_by).await?;
    render(&services, &request, page, listing).await
}

/// Like any listing, it shows the frameworks that the caller may see.
pub(super) async fn sections(services: Services, request: Request) -> Result<Response, Response> {
    require_framework(&services.node, &request, "/master/ui/summary")?;
    render(&services, &request, Page::Sections, Listing::parse(&request)?).await
}

/// Like any listing, it shows the roles that the caller may see.
pub(super) async fn reservations(services: Services, request: Request) -> Result<Response, Response> {
    // A scheduler can also run on the node of a master or an operator.
    if matches!(request.role, Some(Role::Master | Role::Operator)) && request.query.contains_key("framework_id") {
        mesos_http::require_method(&request, &["GET"])?;
        services.node.check_read(&request, "/master/slaves").await?;
    } else {
        require_framework(&services.node, &request, "/master/slaves")?;
    }
    let text = |name: &str| request.query.get(name).cloned().unwrap_or_default();
    let query = ReservationQuery { label: text("label"), after: text("after"), now: services.node.clock().since_epoch() };
    render(&services, &request, Page::Reservations(query), Listing::parse(&request)?).await
}

/// Admits only a GET from a node with the role framework. Others are sent to `alternative`.
fn require_framework(node: &Node, request: &Request, alternative: &str) -> Result<(), Response> {
    let refusal = format!("this endpoint is for frameworks; use {alternative}");
    match request.role {
        Some(Role::Framework) => {}
        // With --insecure, every node has the role `Anyone`.
        Some(Role::Anyone) if node.role() == Role::Anyone => {}
        Some(_) => return Err(Response::error(403, &refusal)),
        None => return Err(Response::error(404, &refusal)),
    }
    mesos_http::require_method(request, &["GET"])
}

/// For a framework that presents the agents to another scheduler, or runs a task on each of them.
pub(super) async fn capacity(services: Services, request: Request) -> Result<Response, Response> {
    crate::operator::trusted::require_trusted(&services.node, &request)?;
    mesos_http::require_method(&request, &["GET"])?;
    let has_all_regions = request.query.get("regions").is_some_and(|regions| regions == "all");
    let query = CapacityQuery { after: request.query.get("after").cloned(), has_all_regions };
    render(&services, &request, Page::Capacity(query), Listing::parse(&request)?).await
}

async fn render(services: &Services, request: &Request, page: Page, listing: Listing) -> Result<Response, Response> {
    let mut query = Query::parse(Endpoint::Ui, request)?;
    if let Query::Legacy(query) = &mut query {
        query.ui = Some((page, listing));
    }
    services.read(query, request).await
}

pub(super) async fn read(node: &Node, caller: &Request, path: &str) -> Result<Value, Response> {
    match node.read_as(caller, path).await {
        response if response.is_success() => {
            serde_json::from_slice(&response.body).map_err(|error| Response::error(500, &format!("{path}: {error}")))
        }
        refusal => Err(refusal),
    }
}

pub(super) fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// A row for each machine in the maintenance schedule.
async fn machines(node: &Node, caller: &Request) -> Result<Vec<Value>, Response> {
    let schedule = read(node, caller, "/master/maintenance/schedule").await?;
    let status = read(node, caller, "/master/maintenance/status").await?;
    let down: std::collections::BTreeSet<String> = list(&status["down_machines"]).map(Value::to_string).collect_set();
    let mut rows = Vec::new();
    for window in list(&schedule["windows"]) {
        let seconds = |name: &str| window["unavailability"][name]["nanoseconds"].as_f64().map(|nanos| nanos / 1e9);
        rows.extend(list(&window["machine_ids"]).map(|machine| {
            json!({
                "hostname": machine["hostname"],
                "ip": machine["ip"],
                "state": if down.contains(&machine.to_string()) { "down" } else { "scheduled" },
                "start": seconds("start"),
                "duration": seconds("duration"),
            })
        }));
    }
    Ok(rows)
}
