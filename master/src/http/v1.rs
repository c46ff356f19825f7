//! The cluster view and its events as messages of the v1 operator API.

use mesos_http::daemon::API_VERSION;
use mesos_http::model::{self, Detail};
use mesos_protocol::ids::OfferId;
use mesos_protocol::master::MasterInfo;
use mesos_protocol::offer::Offer;
use mesos_protocol::status::{Source, TaskStatus};
use mesos_v1::master::response::{self, get_agents, get_executors, get_frameworks};
use mesos_v1::master::{self, event};
use mesos_v1::master_info::{Capability, capability};

use super::events::HEARTBEAT;
use super::query::Process;
use crate::operator::reads::drain_info;
use crate::state;
use crate::view::{AgentUsage, AgentView, Event, FrameworkView, List, Snapshot, Sums, View};

pub(super) const CAPABILITIES: [capability::Type; 3] =
    [capability::Type::AgentUpdate, capability::Type::AgentDraining, capability::Type::QuotaV2];

pub(super) fn response(kind: response::Type, process: &Process, snapshot: &Snapshot, detail: Detail) -> master::Response {
    let view = &snapshot.view;
    master::Response {
        r#type: Some(kind),
        get_state: (kind == response::Type::GetState).then(|| state(view, detail)),
        get_agents: (kind == response::Type::GetAgents).then(|| agents(view)),
        get_frameworks: (kind == response::Type::GetFrameworks).then(|| frameworks(view)),
        get_executors: (kind == response::Type::GetExecutors).then(|| executors(view, detail)),
        get_tasks: (kind == response::Type::GetTasks).then(|| tasks(view, detail)),
        get_master: (kind == response::Type::GetMaster).then(|| leader(process, snapshot)),
        ..Default::default()
    }
}

pub(super) fn subscribed(view: &View, detail: Detail) -> master::Event {
    let subscribed = event::Subscribed {
        get_state: Some(state(view, detail)),
        heartbeat_interval_seconds: Some(HEARTBEAT.as_secs_f64()),
    };
    master::Event { r#type: Some(event::Type::Subscribed), subscribed: Some(subscribed), ..Default::default() }
}

pub(super) fn event(change: &Event, detail: Detail) -> master::Event {
    let mut message = master::Event::default();
    message.r#type = Some(match change {
        Event::TaskAdded(task, _) => {
            message.task_added = Some(event::TaskAdded { task: Some(Box::new(model::task(task, detail))) });
            event::Type::TaskAdded
        }
        Event::TaskUpdated(task, _) => {
            // An agent that reregisters can report a new state before the first status update arrives.
            let reported = TaskStatus::new(task.task_id.clone(), task.state, Source::Master).agent(task.agent_id.clone());
            message.task_updated = Some(event::TaskUpdated {
                framework_id: Some((&task.framework_id).into()),
                status: Some(Box::new(task.statuses.last().unwrap_or(&reported).into())),
                state: Some((&task.state).into()),
            });
            event::Type::TaskUpdated
        }
        Event::AgentAdded(added, usage) => {
            message.agent_added = Some(event::AgentAdded { agent: Some(Box::new(agent(added, usage))) });
            event::Type::AgentAdded
        }
        Event::AgentRemoved(id) => {
            message.agent_removed = Some(event::AgentRemoved { agent_id: Some(id.into()) });
            event::Type::AgentRemoved
        }
        Event::FrameworkAdded(added, view) => {
            message.framework_added = Some(event::FrameworkAdded { framework: Some(Box::new(framework(view, added))) });
            event::Type::FrameworkAdded
        }
        Event::FrameworkUpdated(updated, view) => {
            message.framework_updated =
                Some(event::FrameworkUpdated { framework: Some(Box::new(framework(view, updated))) });
            event::Type::FrameworkUpdated
        }
        Event::FrameworkRemoved(info) => {
            message.framework_removed = Some(event::FrameworkRemoved { framework_info: Some(Box::new((&**info).into())) });
            event::Type::FrameworkRemoved
        }
    });
    message
}

fn leader(process: &Process, snapshot: &Snapshot) -> response::GetMaster {
    let mut info = mesos_v1::MasterInfo::from(&MasterInfo {
        id: snapshot.master_id.clone(),
        address: process.address,
        hostname: Some(process.hostname.clone()),
        version: API_VERSION.to_owned(),
        domain: process.domain.clone(),
    });
    info.capabilities = CAPABILITIES.map(|kind| Capability { r#type: Some(kind) }).into();
    response::GetMaster {
        master_info: Some(Box::new(info)),
        start_time: Some(process.started_at.as_secs_f64()),
        elected_time: Some(snapshot.elected_at.as_secs_f64()),
    }
}

fn state(view: &View, detail: Detail) -> Box<response::GetState> {
    Box::new(response::GetState {
        get_tasks: Some(tasks(view, detail)),
        get_executors: Some(executors(view, detail)),
        get_frameworks: Some(frameworks(view)),
        get_agents: Some(agents(view)),
    })
}

fn tasks(view: &View, detail: Detail) -> Box<response::GetTasks> {
    let [tasks, unreachable_tasks, completed_tasks] = List::ALL.map(|list| {
        view.frameworks.values().flat_map(|framework| framework.list(list)).map(|task| model::task(task, detail)).collect()
    });
    Box::new(response::GetTasks { tasks, unreachable_tasks, completed_tasks, ..Default::default() })
}

fn executors(view: &View, detail: Detail) -> response::GetExecutors {
    let executors = view.live_frameworks().flat_map(|framework| view.usage_of(framework)).flat_map(|(agent, usage)| {
        usage.executors.values().map(move |info| get_executors::Executor {
            executor_info: Some(Box::new(model::executor(info, detail))),
            agent_id: Some(agent.into()),
        })
    });
    response::GetExecutors { executors: executors.collect(), ..Default::default() }
}

fn agents(view: &View) -> response::GetAgents {
    response::GetAgents {
        agents: view.agents.values().map(|known| agent(known, &view.usage_on(&known.id))).collect(),
        recovered_agents: view.recovered.values().map(|info| model::agent_info(info)).collect(),
    }
}

fn agent(agent: &AgentView, usage: &AgentUsage) -> get_agents::Agent {
    let sums = agent.sums(usage);
    let capabilities = agent.info.capabilities.iter();
    get_agents::Agent {
        agent_info: Some(Box::new(model::agent_info(&agent.info))),
        active: Some(agent.is_active()),
        deactivated: Some(agent.deactivated),
        drain_info: agent.drain.map(drain_info),
        estimated_drain_start_time: agent.drain.map(|drain| (&drain.started_at).into()),
        version: Some(agent.version.to_string()),
        pid: Some(agent.mesos_pid()),
        registered_time: Some((&agent.registered_at).into()),
        reregistered_time: agent.reregistered_at.as_ref().map(Into::into),
        total_resources: model::resources(&agent.info.resources),
        allocated_resources: model::resources(&sums.used),
        offered_resources: model::resources(&sums.offered),
        capabilities: capabilities.map(|kind| mesos_v1::agent_info::Capability { r#type: Some(kind.into()) }).collect(),
        ..Default::default()
    }
}

fn frameworks(view: &View) -> Box<response::GetFrameworks> {
    Box::new(response::GetFrameworks {
        frameworks: view.live_frameworks().map(|known| framework(view, known)).collect(),
        completed_frameworks: view.completed_frameworks().map(|known| framework(view, known)).collect(),
        ..Default::default()
    })
}

fn framework(view: &View, framework: &FrameworkView) -> get_frameworks::Framework {
    let usage = || view.usage_of(framework).map(|(_, usage)| usage);
    let sums: Sums = usage().collect();
    let inverse_offers =
        view.usage_of(framework).filter_map(|(id, _)| view.agents.get(id)).flat_map(|agent| &agent.inverse_offers);
    get_frameworks::Framework {
        framework_info: Some(Box::new((&*framework.info).into())),
        active: Some(framework.connected),
        connected: Some(framework.connected),
        recovered: Some(framework.is_recovered()),
        registered_time: Some((&framework.registered_at).into()),
        reregistered_time: framework.reregistered_at.as_ref().map(Into::into),
        unregistered_time: framework.unregistered_at.as_ref().map(Into::into),
        offers: usage().flat_map(|usage| &usage.offers).filter_map(|(id, known)| offer(view, id, known)).collect(),
        inverse_offers: inverse_offers.filter(|offer| offer.framework_id == framework.id).map(Into::into).collect(),
        allocated_resources: model::resources(&sums.used),
        offered_resources: model::resources(&sums.offered),
        offer_constraints: Some((&*framework.constraints).into()),
    }
}

fn offer(view: &View, id: &OfferId, offer: &state::Offer) -> Option<mesos_v1::Offer> {
    let agent = view.agents.get(&offer.agent)?;
    Some(mesos_v1::Offer::from(&Offer {
        id: id.clone(),
        framework_id: offer.framework.clone(),
        agent_id: offer.agent.clone(),
        hostname: agent.info.hostname.clone(),
        address: Some(agent.address.node.to_string()),
        resources: offer.resources.clone(),
        attributes: agent.info.attributes.clone(),
        role: offer.role.clone(),
        executor_ids: view.usage_on(&offer.agent).get(&offer.framework)?.executors.keys().cloned().collect(),
        domain: agent.info.domain.clone(),
        unavailability: agent.unavailability,
    }))
}
