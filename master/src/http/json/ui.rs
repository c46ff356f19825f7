//! Pages of the legacy endpoints' objects, with the names and states that the web UI shows.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use libprocess::http::Response;
use libprocess::ui::Listing;
use mesos_http::legacy::{self, merge};
use mesos_protocol::resources::{Name, Resources};
use mesos_protocol::status::TaskState;
use mesos_protocol::task::Task;
use serde_json::{Value, json};

use super::{Renderer, agent_info, offer, select};
use crate::http::query::Process;
use crate::http::ui::Page;
use crate::view::{AgentView, FrameworkView, SCALARS, Snapshot, TaskCounts};

/// Tasks that the map shows on one agent.
const BLOCKS_MAX: usize = 100;

/// Frameworks with a web UI that the summary lists.
const LINKS_MAX: usize = 100;

/// The labels with which a framework announces a section of the web UI.
const KIND_LABEL: &str = "mesos.framework";
const TITLE_LABEL: &str = "mesos.ui.title";

/// Characters of such a label that are shown.
const LABEL_MAX: usize = 64;

pub(super) fn render(renderer: Renderer<'_>, process: &Process, snapshot: &Snapshot) -> Response {
    let (view, query) = (renderer.view, renderer.query);
    let Some((page, listing)) = &query.ui else { return Response::error(404, "no such page") };
    let agent_id = query.agent.as_deref();
    Response::json(&match page {
        Page::Summary => renderer.summary(process, snapshot),
        Page::Sections => view.live_frameworks().filter_map(section).take(LINKS_MAX).collect(),
        Page::Map => renderer.map(listing),
        Page::Agents => {
            let registered = select(&view.agents, agent_id).into_iter().map(|(_, agent)| renderer.agent_row(agent));
            let recovered = select(&view.recovered, agent_id).into_iter();
            listing.page(
                registered.chain(recovered.map(|(id, info)| merge(agent_info(id, info), json!({ "state": "recovered" })))),
            )
        }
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
        });
        merge(self.master(process, snapshot), members)
    }

    fn agent_row(self, agent: &AgentView) -> Value {
        let tasks = agent.sums(&self.view.usage_on(&agent.id)).tasks;
        let members = json!({ "state": agent_state(agent), "tasks": by_state(&tasks), "active_tasks": active(&tasks) });
        merge(self.agent(agent), members)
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
        self.view.agents.get(&task.agent_id).map_or("", |agent| &agent.info.hostname)
    }

    fn framework_name(self, task: &Task) -> &'a str {
        self.view.frameworks.get(&task.framework_id).map_or("", |framework| &framework.info.name)
    }

    /// Unless the request filters or sorts, the cost depends only on the size of the page.
    fn task_page(self, listing: &Listing) -> Result<Value, Response> {
        let row = |task: &Task| {
            let names = json!({ "hostname": self.hostname(task), "framework_name": self.framework_name(task) });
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

    /// A page of agents, each with its active tasks.
    fn map(self, listing: &Listing) -> Value {
        let mut agents: Vec<_> = self.view.agents.values().filter(|agent| listing.matches(&agent.info.hostname)).collect();
        agents.sort_by_key(|agent| &agent.info.hostname);
        let shown = || agents.iter().skip(listing.offset).take(listing.limit);
        let mut blocks: BTreeMap<_, Vec<Value>> = shown().map(|agent| (&agent.id, Vec::new())).collect();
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
        json!({ "rows": rows, "total": agents.len() })
    }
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
        "kind": label(framework, KIND_LABEL),
        "title": label(framework, TITLE_LABEL),
    }))
}

/// The section that a framework announces. The framework that asks filters by `user` and `roles` for its own callers.
fn section(framework: &FrameworkView) -> Option<Value> {
    let info = &framework.info;
    if !framework.connected || info.webui_url.is_none() {
        return None;
    }
    let (kind, title) = (label(framework, KIND_LABEL)?, label(framework, TITLE_LABEL)?);
    Some(json!({ "kind": kind, "title": title, "user": info.user, "roles": info.roles }))
}

fn label(framework: &FrameworkView, key: &str) -> Option<String> {
    let text = framework.info.labels.get(key).map(str::trim).filter(|text| !text.is_empty())?;
    Some(text.chars().take(LABEL_MAX).collect())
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
