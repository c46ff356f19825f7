//! Pages of the legacy endpoints' objects, with the names and states that the web UI shows.

mod attention;
mod capacity;
mod reservations;
mod volumes;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use libprocess::ui::Listing;
use libprocess::{collections::Collect, http::Response};
use mesos_http::legacy::{self, merge};
use mesos_protocol::agent::{AgentInfo, Domain};
use mesos_protocol::labels::FrameworkLabel;
use mesos_protocol::resources::{Name, Resource, Resources};
use mesos_protocol::status::TaskState;
use mesos_protocol::task::Task;
use mesos_protocol::values::Scalar;
use serde_json::{Value, json};

use super::{Renderer, agent_info, offer, select, unreachable_agent};
use crate::http::query::Process;
use crate::http::ui::{Page, label};
use crate::view::{AgentView, FrameworkView, SCALARS, Snapshot, TaskCounts};

/// Tasks that the map shows on one agent.
const BLOCKS_MAX: usize = 100;

/// Frameworks with a web UI that the summary lists.
const LINKS_MAX: usize = 100;

pub(super) fn render(renderer: Renderer<'_>, process: &Process, snapshot: &Snapshot) -> Response {
    let (view, query) = (renderer.view, renderer.query);
    let Some((page, listing)) = &query.ui else { return Response::error(404, "no such page") };
    let agent_id = query.agent.as_deref();
    Response::json(&match page {
        Page::Summary => renderer.summary(process, snapshot),
        Page::Sections => view.live_frameworks().filter_map(section).take(LINKS_MAX).collect(),
        Page::History => snapshot.history.to_json(),
        Page::Attention(minutes) => listing.page(attention::rows(renderer, Duration::from_mins(*minutes))),
        Page::Volumes => listing.page(volumes::rows(view)),
        Page::Capacity(wanted) => capacity::page(wanted, view, process),
        Page::Reservations(wanted) => reservations::page(wanted, query.framework.as_deref(), process, snapshot),
        Page::Map => renderer.map(listing),
        Page::Agents(filter) => {
            let registered = select(&view.agents, agent_id)
                .into_iter()
                .filter(|(_, agent)| filter.matches(agent.info.domain.as_ref()))
                .map(|(_, agent)| renderer.agent_row(agent));
            let recovered = select(&view.recovered, agent_id)
                .into_iter()
                .filter(|(_, info)| filter.matches(info.domain.as_ref()))
                .map(|(id, info)| merge(agent_info(id, info), agent_members(info, "recovered")));
            let unreachable = select(&view.unreachable, agent_id)
                .into_iter()
                .filter(|(_, agent)| filter.matches(agent.info.domain.as_ref()))
                .map(|(id, agent)| merge(unreachable_agent(id, agent), agent_members(&agent.info, "unreachable")));
            listing.page(registered.chain(recovered).chain(unreachable))
        }
        Page::Domains => listing.page(renderer.domain_rows()),
        Page::Executors => listing.page(renderer.executor_rows()),
        Page::Frameworks => {
            let frameworks = select(&view.frameworks, query.framework.as_deref());
            listing.page(frameworks.into_iter().map(|(_, framework)| renderer.framework_row(framework)))
        }
        Page::Offers => listing.page(view.offers.iter().map(|(id, known)| {
            let hostname = view.agents.get(&known.agent).map(|agent| &agent.info.hostname);
            let framework = view.frameworks.get(&known.framework).map(|framework| &framework.info.name);
            merge(offer(id, known), json!({ "hostname": hostname, "framework_name": framework }))
        })),
        Page::Tasks => match renderer.task_page(listing) {
            Ok(page) => page,
            Err(refusal) => return refusal,
        },
    })
}

impl<'a> Renderer<'a> {
    fn summary(self, process: &Process, snapshot: &Snapshot) -> Value {
        let totals = &self.view.totals;
        let resources = SCALARS.iter().enumerate().map(|(index, name)| {
            let offered: f64 = self.view.offers.values().map(|offer| amount(&offer.resources, name)).sum();
            let (total, used) = (totals.capacity.get(index, false), totals.used.get(index, false));
            (name.as_str(), json!({ "total": total, "used": used, "offered": offered }))
        });
        let links = self.view.live_frameworks().filter_map(link);
        let members = json!({
            "product_version": env!("CARGO_PKG_VERSION"),
            "resources": resources.collect::<Value>(),
            "tasks": by_state(&totals.tasks),
            "frameworks": totals.frameworks,
            "connected_frameworks": totals.connected_frameworks,
            "links": links.take(LINKS_MAX).collect::<Value>(),
            "unlimited_agents": self.unlimited_agents(),
        });
        merge(self.master(process, snapshot), members)
    }

    /// The number of agents that enforce no memory limits, and one of them with its cause.
    fn unlimited_agents(self) -> Option<Value> {
        let mut agents = self.view.agents.values().filter(|agent| agent.why_unlimited.is_some());
        let first = agents.next()?;
        let why = first.why_unlimited.as_deref();
        Some(json!({ "count": 1 + agents.count(), "hostname": first.info.hostname, "why": why }))
    }

    fn agent_row(self, agent: &AgentView) -> Value {
        let tasks = agent.sums(&self.view.usage_on(&agent.id)).tasks;
        let counts = json!({ "tasks": by_state(&tasks), "active_tasks": active(&tasks) });
        [agent_members(&agent.info, agent_state(agent)), counts].into_iter().fold(self.agent(agent), merge)
    }

    fn has_domains(self) -> bool {
        self.view.agents.values().any(|agent| agent.info.domain.is_some())
            || self.absent_agents().any(|info| info.domain.is_some())
    }

    /// The recovered and the unreachable agents.
    fn absent_agents(self) -> impl Iterator<Item = &'a AgentInfo> {
        let unreachable = self.view.unreachable.values().map(|agent| &agent.info);
        self.view.recovered.values().chain(unreachable).map(|info| &**info)
    }

    /// Each region followed by its zones, then the agents without a domain. Empty if no agent has a domain.
    fn domain_rows(self) -> Vec<Value> {
        if !self.has_domains() {
            return Vec::new();
        }
        let mut zones = BTreeMap::<Option<&Domain>, DomainTotals>::new();
        for agent in self.view.agents.values() {
            let used = agent.sums(&self.view.usage_on(&agent.id)).used;
            zones.entry(agent.info.domain.as_ref()).or_default().add(&DomainTotals::of_agent(&agent.info, &used));
        }
        // The agent list shows these too, without resources.
        for info in self.absent_agents() {
            zones.entry(info.domain.as_ref()).or_default().agents += 1;
        }
        let mut groups = BTreeMap::<(&str, Option<&str>), DomainTotals>::new();
        let mut without_domain = None;
        for (domain, totals) in zones {
            match domain {
                Some(domain) => {
                    groups.entry((domain.region.as_str(), None)).or_default().add(&totals);
                    groups.insert((domain.region.as_str(), Some(domain.zone.as_str())), totals);
                }
                None => without_domain = Some(totals.row(None, None)),
            }
        }
        groups.into_iter().map(|((region, zone), totals)| totals.row(Some(region), zone)).chain(without_domain).collect()
    }

    fn framework_row(self, framework: &FrameworkView) -> Value {
        let (summary, sums) = self.framework_summary(framework);
        let state = match () {
            () if framework.is_completed() => "completed",
            () if framework.connected => "active",
            () => "inactive",
        };
        let shares =
            SCALARS.iter().enumerate().map(|(at, name)| amount(&sums.used, name) / self.view.totals.capacity.get(at, false));
        let members = json!({
            "state": state,
            "roles": framework.info.roles,
            "tasks": by_state(&sums.tasks),
            "active_tasks": active(&sums.tasks),
            "max_share": shares.filter(|share| share.is_finite()).fold(0.0, f64::max),
            "registered_time": framework.registered_at.as_secs_f64(),
            "reregistered_time": framework.reregistered_at.map(|time| time.as_secs_f64()),
            "unregistered_time": framework.unregistered_at.map(|time| time.as_secs_f64()),
        });
        [summary, members].into_iter().fold(legacy::framework(&framework.info), merge)
    }

    fn executor_rows(self) -> Vec<Value> {
        let mut rows = Vec::new();
        for (agent, _) in select(&self.view.agents, self.query.agent.as_deref()) {
            for (framework, usage) in self.view.usage_on(agent).iter() {
                let Some(framework) = self.view.frameworks.get(framework) else { continue };
                let names =
                    json!({ "slave_id": agent, "framework_id": framework.id, "framework_name": framework.info.name });
                rows.extend(usage.executors.values().map(|info| merge(legacy::executor(info, self.detail), names.clone())));
            }
        }
        rows
    }

    fn hostname(self, task: &Task) -> &'a str {
        match self.view.agents.get(&task.agent_id) {
            Some(agent) => &agent.info.hostname,
            None => self.view.unreachable.get(&task.agent_id).map_or("", |agent| &agent.info.hostname),
        }
    }

    /// Whether the task or its executor holds a persistent volume.
    fn has_volume(self, task: &Task) -> bool {
        let has_one = |resources: &Resources| resources.iter().any(Resource::is_persistent_volume);
        let usage = self.view.usage_on(&task.agent_id);
        let executor = task.executor_id.as_ref().and_then(|id| usage.get(&task.framework_id)?.executors.get(id));
        has_one(&task.resources) || executor.is_some_and(|executor| has_one(&executor.resources))
    }

    fn framework_name(self, task: &Task) -> &'a str {
        self.view.frameworks.get(&task.framework_id).map_or("", |framework| &framework.info.name)
    }

    /// Unless the request filters or sorts, the cost depends only on the size of the page.
    fn task_page(self, listing: &Listing) -> Result<Value, Response> {
        let row = |task: &Task| {
            let agent = self.view.agents.get(&task.agent_id);
            let volumes = task.resources.iter().filter_map(|resource| resource.disk()?.persistence.as_ref());
            let names = json!({
                "hostname": self.hostname(task),
                "agent_name": agent.and_then(|agent| agent.info.attributes.get("name")?.text()),
                "framework_name": self.framework_name(task),
                "has_volume": self.has_volume(task),
                "volume_ids": Vec::from_iter(volumes.map(|volume| &volume.id)),
            });
            merge(json!(self.task(task)), names)
        };
        let all = self.matching_tasks();
        if self.query.is_indexed() {
            let ascending = listing.sort.is_some() && !listing.descending;
            let rows: Value = all.page(listing.offset, listing.limit, ascending).map(|entry| row(&entry.task)).collect();
            return Ok(json!({ "rows": rows, "total": all.len() }));
        }
        let mut tasks = Vec::new();
        all.for_each(&mut |entry| {
            let task = &*entry.task;
            let found = || {
                let texts = [task.task_id.as_str(), &task.name, self.hostname(task), self.framework_name(task)];
                texts.into_iter().chain([legacy::role(&task.resources)]).any(|text| listing.matches(text))
            };
            if self.query.agent.as_ref().is_none_or(|id| task.agent_id.as_str() == id)
                && listing.state.as_ref().is_none_or(|state| state == group(task.state))
                && (listing.search.is_empty() || found())
            {
                tasks.push(task);
            }
        });
        let updated = |task: &Task| task.statuses.last().and_then(|status| status.timestamp);
        let by_amount = |a: &Task, b: &Task, name: &Name| amount(&a.resources, name).total_cmp(&amount(&b.resources, name));
        let compare: &dyn Fn(&Task, &Task) -> Ordering = match listing.sort.as_deref().unwrap_or("started") {
            "started" => &|_, _| Ordering::Equal,
            "updated" => &|a, b| updated(a).cmp(&updated(b)),
            "name" => &|a, b| a.name.cmp(&b.name),
            "state" => &|a, b| a.state.name().cmp(b.state.name()),
            "hostname" => &|a, b| self.hostname(a).cmp(self.hostname(b)),
            "framework_name" => &|a, b| self.framework_name(a).cmp(self.framework_name(b)),
            "cpus" => &|a, b| by_amount(a, b, &Name::CPUS),
            "mem" => &|a, b| by_amount(a, b, &Name::MEM),
            other => {
                let known = "started, updated, name, state, hostname, framework_name, cpus or mem";
                return Err(Response::error(400, &format!("sort={other} is unknown; use {known}")));
            }
        };
        tasks.sort_by(|a, b| compare(a, b));
        if listing.descending || listing.sort.is_none() {
            tasks.reverse();
        }
        let rows: Value = tasks.iter().skip(listing.offset).take(listing.limit).map(|task| row(task)).collect();
        Ok(json!({ "rows": rows, "total": tasks.len() }))
    }

    /// A page of agents, each with its active tasks. `sort=region` and `sort=zone` keep each group's agents together.
    fn map(self, listing: &Listing) -> Value {
        let mut agents: Vec<_> = self.view.agents.values().filter(|agent| listing.matches(&agent.info.hostname)).collect();
        agents.sort_by_key(|agent| &agent.info.hostname);
        // The sort is stable, so each group stays ordered by hostname. Agents without a domain come last.
        if let Some(level @ ("region" | "zone")) = listing.sort.as_deref() {
            agents.sort_by_key(|agent| match &agent.info.domain {
                Some(domain) if level == "zone" => (false, domain.region.as_str(), domain.zone.as_str()),
                Some(domain) => (false, domain.region.as_str(), ""),
                None => (true, "", ""),
            });
        }
        let shown = || agents.iter().skip(listing.offset).take(listing.limit);
        let mut blocks: BTreeMap<_, Vec<Value>> = shown().map(|agent| (&agent.id, Vec::new())).collect_map();
        self.matching_tasks().for_each(&mut |entry| {
            let task = &*entry.task;
            if let Some(blocks) = blocks.get_mut(&task.agent_id)
                && group(task.state) == "active"
                && blocks.len() < BLOCKS_MAX
            {
                blocks.push(json!({
                    "id": task.task_id,
                    "name": task.name,
                    "framework_id": task.framework_id,
                    "state": task.state.name(),
                    "healthy": task.statuses.last().and_then(|status| status.healthy),
                    "cpus": amount(&task.resources, &Name::CPUS),
                    "mem": amount(&task.resources, &Name::MEM),
                }));
            }
        });
        let rows: Value =
            shown().map(|agent| merge(self.agent_row(agent), json!({ "blocks": blocks[&agent.id] }))).collect();
        json!({ "rows": rows, "total": agents.len(), "has_domains": self.has_domains() })
    }
}

/// Sums over the agents of a region or zone.
#[derive(Default)]
struct DomainTotals {
    agents: usize,
    cpus: f64,
    mem: f64,
    used_cpus: f64,
    used_mem: f64,
}

impl DomainTotals {
    fn of_agent(info: &AgentInfo, used: &Resources) -> DomainTotals {
        // Like an agent's row, this leaves out revocable resources.
        let regular = |resources: &Resources, name: &Name| -> f64 {
            let matching = resources.iter().filter(|resource| resource.name() == name && !resource.is_revocable());
            matching.filter_map(Resource::scalar).map(Scalar::as_f64).sum()
        };
        DomainTotals {
            agents: 1,
            cpus: regular(&info.resources, &Name::CPUS),
            mem: regular(&info.resources, &Name::MEM),
            used_cpus: regular(used, &Name::CPUS),
            used_mem: regular(used, &Name::MEM),
        }
    }

    fn add(&mut self, other: &DomainTotals) {
        self.agents += other.agents;
        self.cpus += other.cpus;
        self.mem += other.mem;
        self.used_cpus += other.used_cpus;
        self.used_mem += other.used_mem;
    }

    fn row(&self, region: Option<&str>, zone: Option<&str>) -> Value {
        let totals = json!({
            "agents": self.agents,
            "resources": { "cpus": self.cpus, "mem": self.mem },
            "used_resources": { "cpus": self.used_cpus, "mem": self.used_mem },
        });
        merge(totals, json!({ "region": region, "zone": zone }))
    }
}

/// What the rows of all agents add. `domain_name` is the sort key for region and zone.
fn agent_members(info: &AgentInfo, state: &str) -> Value {
    let domain_name = info.domain.as_ref().map(|domain| format!("{}/{}", domain.region, domain.zone));
    json!({ "state": state, "domain_name": domain_name })
}

/// A framework's web UI.
fn link(framework: &FrameworkView) -> Option<Value> {
    let info = &framework.info;
    Some(json!({
        "id": framework.id,
        "name": info.name,
        "user": info.user,
        "url": info.webui_url.as_ref()?,
        "connected": framework.connected,
        "kind": label(info, FrameworkLabel::Kind.key()),
        "title": label(info, FrameworkLabel::Title.key()),
    }))
}

/// The section that a framework announces. The framework that asks filters by `user` and `roles` for its own callers.
fn section(framework: &FrameworkView) -> Option<Value> {
    let info = &framework.info;
    if !framework.connected || info.webui_url.is_none() {
        return None;
    }
    let (kind, title) = (label(info, FrameworkLabel::Kind.key())?, label(info, FrameworkLabel::Title.key())?);
    Some(json!({ "kind": kind, "title": title, "user": info.user, "roles": info.roles }))
}

fn amount(resources: &Resources, name: &Name) -> f64 {
    resources.scalar(name).unwrap_or_default().as_f64()
}

fn agent_state(agent: &AgentView) -> &'static str {
    match agent.drain {
        _ if !agent.connected => "disconnected",
        Some(drain) if drain.drained => "drained",
        Some(_) => "draining",
        None if agent.deactivated => "deactivated",
        None if agent.health.is_excluded() => "unhealthy",
        None => "active",
    }
}

/// The values of `?state=`.
fn group(state: TaskState) -> &'static str {
    match state {
        TaskState::Staging | TaskState::Starting | TaskState::Running | TaskState::Killing => "active",
        TaskState::Unreachable => "unreachable",
        TaskState::Finished => "finished",
        TaskState::Killed => "killed",
        _ => "failed",
    }
}

fn active(tasks: &TaskCounts) -> i32 {
    TaskState::ALL.iter().filter(|state| group(**state) == "active").map(|state| tasks.get(*state)).sum()
}

fn by_state(tasks: &TaskCounts) -> Value {
    TaskState::ALL.iter().filter(|state| tasks.get(**state) > 0).map(|state| (state.name(), tasks.get(*state))).collect()
}
