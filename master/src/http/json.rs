//! The JSON of the legacy read endpoints. Lists are serialised one element at a time.

#![allow(non_camel_case_types, reason = "`with_lists!` names its type parameters after the members")]

mod ui;

use std::cell::Cell;
use std::sync::Arc;

use imbl::OrdMap;
use libprocess::http::Response;
use mesos_http::daemon;
use mesos_http::legacy::{self, TaskJson, merge};
use mesos_http::model::Detail;
use mesos_protocol::agent::AgentInfo;
use mesos_protocol::ids::{AgentId, OfferId, TaskId};
use mesos_protocol::status::TaskState;
use mesos_protocol::task::Task;
use mesos_v1::Enumeration;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::paths::Endpoint;
use super::query::{Legacy, Process};
use super::v1::CAPABILITIES;
use crate::registrar::registry::Absent;
use crate::scheduler_api::stream;
use crate::state::Offer;
use crate::view::{AgentView, FrameworkView, List, RankedSet, Snapshot, Sums, TaskCounts, TaskEntry, View};

/// Serialises an iterator as a list, once.
struct Lazy<I>(Cell<Option<I>>);

impl<I: Iterator<Item: Serialize>> Serialize for Lazy<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.take().into_iter().flatten())
    }
}

/// An object with the members of `$base`, followed by one list for each iterator.
macro_rules! with_lists {
    ($base:expr, $($name:ident: $items:expr),+ $(,)?) => {{
        #[derive(Serialize)]
        struct Object<Base, $($name),+> {
            #[serde(flatten)]
            base: Base,
            $($name: $name),+
        }
        Object { base: $base, $($name: Lazy(Cell::new(Some($items)))),+ }
    }};
}

#[derive(Clone, Copy)]
struct Renderer<'a> {
    query: &'a Legacy,
    view: &'a View,
    detail: Detail,
}

pub(super) fn render(query: &Legacy, process: &Process, snapshot: &Snapshot, detail: Detail) -> Response {
    let view = &snapshot.view;
    let renderer = Renderer { query, view, detail };
    match query.endpoint {
        Endpoint::State => Response::json(&renderer.frameworks(renderer.agents(renderer.master(process, snapshot)))),
        Endpoint::StateSummary => Response::json(&with_lists!(
            merge(json!({ "hostname": process.hostname }), json!({ "cluster": process.cluster })),
            slaves: view.agents.values().map(|agent| renderer.agent(agent)),
            frameworks: view.live_frameworks().map(|framework| renderer.framework_with_counts(framework)),
        )),
        Endpoint::Tasks => {
            let tasks = renderer.matching_tasks();
            let page = tasks.page(query.offset, query.limit, query.ascending);
            Response::json(&with_lists!((), tasks: page.map(|entry| renderer.task(&entry.task))))
        }
        Endpoint::Slaves if query.extended => {
            let region = process.domain.as_ref().map(|domain| &domain.region);
            let unreachable = select(&view.unreachable, query.agent.as_deref());
            Response::json(&with_lists!(
                renderer.agents(merge(json!({}), json!({ "master_region": region }))),
                unreachable_agents: unreachable.into_iter().map(|(id, agent)| unreachable_agent(id, agent)),
            ))
        }
        Endpoint::Slaves => Response::json(&renderer.agents(())),
        Endpoint::Frameworks => Response::json(&renderer.frameworks(())),
        Endpoint::Ui => ui::render(renderer, process, snapshot),
        Endpoint::Offers => Response::json(&with_lists!((), offers: view.offers.iter().map(|(id, known)| offer(id, known)))),
    }
}

/// The entry with this id, or all entries if no id is given.
fn select<'a, K: Ord + std::str::FromStr, V>(map: &'a OrdMap<K, V>, id: Option<&str>) -> Vec<(&'a K, &'a V)> {
    match id {
        Some(id) => id.parse::<K>().ok().and_then(|id| map.get_key_value(&id)).into_iter().collect(),
        None => map.iter().collect(),
    }
}

impl<'a> Renderer<'a> {
    fn master(self, process: &Process, snapshot: &Snapshot) -> Value {
        let (pid, totals, extended) = (format!("master@{}", process.address), &self.view.totals, self.query.extended);
        let flags = (self.detail == Detail::Full && snapshot.shows_flags).then_some(&process.flags);
        let started_at = if self.query.has_own_values { snapshot.elected_at } else { process.started_at };
        let (id, hostname) = (&snapshot.master_id, &process.hostname);
        let domain = process.domain.as_ref().map(legacy::domain);
        let leader_info = json!({ "id": id, "pid": pid, "port": process.address.port(), "hostname": hostname });
        let members = json!({
            "start_time": started_at.as_secs_f64(),
            "elected_time": snapshot.elected_at.as_secs_f64(),
            "id": id,
            "pid": pid,
            "hostname": hostname,
            "capabilities": CAPABILITIES.map(Enumeration::name),
            "leader": pid,
            "leader_info": merge(leader_info, json!({ "domain": domain })),
            "domain": domain,
            "activated_slaves": totals.active_agents,
            "deactivated_slaves": totals.agents - totals.active_agents,
            "unreachable_slaves": totals.unreachable_agents,
            "cluster": process.cluster,
            "log_dir": flags.and_then(|flags| flags.get("log_dir")),
            "flags": flags,
            "orphan_tasks": [],
            "cluster_id": extended.then_some(&snapshot.cluster_id),
            "term": extended.then_some(snapshot.term),
        });
        merge(legacy::message(&daemon::version()), members)
    }

    fn agents(self, base: impl Serialize) -> impl Serialize {
        let id = self.query.agent.as_deref();
        with_lists!(
            base,
            slaves: select(&self.view.agents, id).into_iter().map(move |(_, agent)| self.agent(agent)),
            recovered_slaves: select(&self.view.recovered, id).into_iter().map(|(id, info)| agent_info(id, info)),
        )
    }

    fn agent(self, agent: &AgentView) -> Value {
        let usage = self.view.usage_on(&agent.id);
        let (Sums { used, offered, tasks }, unreserved) = (agent.sums(&usage), agent.info.resources.unreserved());
        let common = json!({
            "pid": agent.mesos_pid(),
            "registered_time": agent.registered_at.as_secs_f64(),
            "reregistered_time": agent.reregistered_at.map(|time| time.as_secs_f64()),
            "resources": legacy::resources(&agent.info.resources),
            "used_resources": legacy::resources(&used),
            "offered_resources": legacy::resources(&offered),
            "reserved_resources": legacy::reserved(&agent.info.resources),
            "unreserved_resources": legacy::resources(&unreserved),
            "active": agent.is_active(),
            "deactivated": agent.deactivated,
            "drain_info": agent.drain.map(|drain| legacy::message(&crate::operator::reads::drain_info(drain))),
            "estimated_drain_start_time_seconds": agent.drain.map(|drain| drain.started_at.as_secs_f64()),
            "version": &*agent.version,
            "capabilities": agent.info.capabilities.iter().map(|capability| capability.name()).collect::<Value>(),
        });
        let of_endpoint = match self.query.endpoint {
            Endpoint::StateSummary => {
                let is_live = |id| self.view.frameworks.get(id).is_some_and(|framework| !framework.is_completed());
                let frameworks = usage.iter().filter(|&(id, usage)| !usage.tasks.is_empty() && is_live(id));
                merge(counts(&tasks), json!({ "framework_ids": frameworks.map(|(id, _)| id.as_str()).collect::<Value>() }))
            }
            Endpoint::Slaves => json!({
                "reserved_resources_full": legacy::reserved_full(&agent.info.resources),
                "unreserved_resources_full": legacy::resources_full(&unreserved),
                "used_resources_full": legacy::resources_full(&used),
                "offered_resources_full": legacy::resources_full(&offered),
            }),
            _ => Value::Null,
        };
        let extended = self.query.extended.then(|| {
            json!({
                "agent_address": agent.address.node,
                "unhealthy": agent.health.is_excluded().then_some(true),
                "connected": agent.connected,
            })
        });
        let pid =
            self.query.has_own_values.then(|| json!({ "pid": agent.address.clone().with_incarnation(None).to_string() }));
        [common, of_endpoint].into_iter().chain(extended).chain(pid).fold(agent_info(&agent.id, &agent.info), merge)
    }

    fn frameworks(self, base: impl Serialize) -> impl Serialize {
        let selected = select(&self.view.frameworks, self.query.framework.as_deref()).into_iter();
        let (mut completed, live): (Vec<&FrameworkView>, _) =
            selected.map(|(_, framework)| Arc::as_ref(framework)).partition(|framework| framework.is_completed());
        completed.sort_by_key(|framework| framework.unregistered_at);
        with_lists!(
            base,
            frameworks: live.into_iter().map(move |framework| self.framework(framework)),
            completed_frameworks: completed.into_iter().map(move |framework| self.framework(framework)),
            unregistered_frameworks: std::iter::empty::<()>(),
        )
    }

    fn framework_summary(self, framework: &FrameworkView) -> (Value, Sums) {
        let (info, sums): (_, Sums) = (&framework.info, self.view.usage_of(framework).map(|(_, usage)| usage).collect());
        // Tools recognise an HTTP scheduler by its missing pid.
        let address = framework.address.clone().filter(|address| !address.name.starts_with(stream::NAME));
        let members = json!({
            "name": info.name,
            "pid": address.map(|address| address.with_incarnation(None).to_string()),
            "used_resources": legacy::resources(&sums.used),
            "offered_resources": legacy::resources(&sums.offered),
            "capabilities": info.capabilities.iter().map(|capability| capability.name()).collect::<Value>(),
            "hostname": info.hostname.as_deref().unwrap_or(""),
            "webui_url": info.webui_url.as_deref().unwrap_or(""),
            "active": framework.connected,
            "connected": framework.connected,
            "recovered": framework.is_recovered(),
        });
        (merge(json!({ "id": framework.id }), members), sums)
    }

    fn framework_with_counts(self, framework: &FrameworkView) -> Value {
        let (mut summary, sums) = self.framework_summary(framework);
        let agents = self.view.usage_of(framework).filter(|(_, usage)| !usage.tasks.is_empty());
        summary["slave_ids"] = agents.map(|(id, _)| id.as_str()).collect();
        merge(summary, counts(&sums.tasks))
    }

    fn matching_tasks(self) -> RankedSet<TaskEntry> {
        let frameworks = || select(&self.view.frameworks, self.query.framework.as_deref());
        match (&self.query.framework, self.query.task.as_deref().map(str::parse::<TaskId>)) {
            (None, None) => self.view.tasks.clone(),
            (Some(_), None) => frameworks().first().map(|(_, framework)| framework.tasks.clone()).unwrap_or_default(),
            (_, Some(Err(_))) => RankedSet::default(),
            (_, Some(Ok(id))) => {
                let mut found = RankedSet::default();
                for (_, framework) in frameworks() {
                    let entry = |list| Some(TaskEntry::new(list, framework.task(list, &id)?.clone()));
                    List::ALL.into_iter().filter_map(entry).for_each(|entry| found.insert(entry));
                }
                found
            }
        }
    }

    fn task(self, task: &Task) -> TaskJson<'_> {
        let mut json = legacy::task(task, self.detail);
        if self.query.has_own_values {
            json = json.with_command_executor();
        }
        match self.query.extended {
            true => json.extended(&task.labels, self.view.agents.get(&task.agent_id).map(|agent| agent.address.node)),
            false => json,
        }
    }

    fn framework(self, framework: &'a FrameworkView) -> impl Serialize {
        let (info, (summary, sums)) = (&framework.info, self.framework_summary(framework));
        let constraints = mesos_v1::scheduler::OfferConstraints::from(&*framework.constraints);
        let members = json!({
            "registered_time": framework.registered_at.as_secs_f64(),
            "reregistered_time": framework.reregistered_at.map(|time| time.as_secs_f64()),
            "unregistered_time": framework.unregistered_at.unwrap_or_default().as_secs_f64(),
            "resources": legacy::resources(&(sums.used + &sums.offered)),
            "labels": legacy::labels(&info.labels),
            "offer_constraints": legacy::message(&constraints),
        });
        let extended = self.query.extended.then(|| json!({ "roles": info.roles, "labels": info.labels.iter().as_slice() }));
        let tasks = |list| framework.list(list).map(move |task| self.task(task));
        let executors = self.view.usage_of(framework).flat_map(move |(agent, usage)| {
            usage
                .executors
                .values()
                .map(move |info| merge(legacy::executor(info, self.detail), json!({ "slave_id": agent })))
        });
        with_lists!(
            [summary, members].into_iter().chain(extended).fold(legacy::framework(info), merge),
            tasks: tasks(List::Active),
            unreachable_tasks: tasks(List::Unreachable),
            completed_tasks: tasks(List::Completed),
            offers: self.view.usage_of(framework).flat_map(|(_, usage)| &usage.offers).map(|(id, known)| offer(id, known)),
            executors: executors,
        )
    }
}

fn agent_info(id: &AgentId, info: &AgentInfo) -> Value {
    merge(
        json!({ "id": id, "hostname": info.hostname, "port": info.port, "attributes": legacy::attributes(&info.attributes) }),
        json!({ "domain": info.domain.as_ref().map(legacy::domain) }),
    )
}

fn unreachable_agent(id: &AgentId, agent: &Absent) -> Value {
    merge(agent_info(id, &agent.info), json!({ "unreachable_time": agent.since.as_secs_f64() }))
}

fn counts(tasks: &TaskCounts) -> Value {
    use TaskState::*;
    let states = [Staging, Starting, Running, Killing, Finished, Killed, Failed, Lost, Error, Unreachable];
    states.into_iter().map(|state| (state.name(), tasks.get(state))).collect()
}

fn offer(id: &OfferId, offer: &Offer) -> Value {
    json!({
        "id": id,
        "framework_id": offer.framework,
        "slave_id": offer.agent,
        "allocation_info": { "role": offer.role },
        "resources": legacy::resources(&offer.resources),
    })
}
