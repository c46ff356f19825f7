//! Responses about roles, quota, weights, operations and maintenance.

use std::collections::BTreeMap;
use std::time::Duration;

use libprocess::{
    collections::Collect,
    http::{Request, Response},
};
use mesos_allocator::{Allocator, InverseAnswer, Question};
use mesos_http::acl::{Action, Approver};
use mesos_protocol::ids::FrameworkId;
use mesos_protocol::operation::Tracked;
use mesos_protocol::resources::{Name, Resource, ResourceQuantities, Resources};
use mesos_protocol::roles::Role;
use mesos_protocol::values::Scalar;
use mesos_v1 as v1;
use mesos_v1::allocator::{InverseOfferStatus, inverse_offer_status::Status};
use mesos_v1::maintenance::{ClusterStatus, Schedule, Window, cluster_status::DrainingMachine};
use mesos_v1::master::{call, response};
use serde_json::{Value, json};

use super::Refusal;
use crate::config::AllowedRoles;
use crate::registrar::policy::{Drain, Machine, Policy, Quota};
use crate::state::{Stage, State};

/// The quotas, weights and maintenance schedule that the caller may read.
pub(crate) fn visible(policy: &Policy, approver: &Approver) -> Policy {
    let (mut quotas, mut weights) = (policy.quotas.clone(), policy.weights.clone());
    quotas.retain(|role, _| approver.allows(Action::GetQuotas, role.as_str()));
    weights.retain(|role, _| approver.sees_role(role));
    let schedule = if approver.allows_all(Action::GetMaintenanceSchedules) { policy.schedule.clone() } else { Vec::new() };
    Policy { quotas, weights, schedule, ..Policy::default() }
}

/// The response to a call that the master can answer without the allocator.
pub(crate) fn response(kind: call::Type, state: &State, approver: &Approver) -> Option<v1::master::Response> {
    let policy = || visible(&state.policy, approver);
    let mut reply = v1::master::Response::default();
    reply.r#type = Some(match kind {
        call::Type::GetQuota => {
            reply.get_quota = Some(response::GetQuota { status: Some(quota(&policy())) });
            response::Type::GetQuota
        }
        call::Type::GetWeights => {
            let info =
                |(role, weight): (&Role, &f64)| v1::WeightInfo { role: Some(role.to_string()), weight: Some(*weight) };
            reply.get_weights = Some(response::GetWeights { weight_infos: policy().weights.iter().map(info).collect() });
            response::Type::GetWeights
        }
        call::Type::GetOperations => {
            reply.get_operations = Some(response::GetOperations { operations: operations(state, approver) });
            response::Type::GetOperations
        }
        call::Type::GetMaintenanceSchedule => {
            reply.get_maintenance_schedule = Some(response::GetMaintenanceSchedule { schedule: Some(schedule(&policy())) });
            response::Type::GetMaintenanceSchedule
        }
        call::Type::GetMaintenanceStatus => {
            reply.get_maintenance_status =
                Some(response::GetMaintenanceStatus { status: Some(maintenance_status(state, approver)) });
            response::Type::GetMaintenanceStatus
        }
        _ => return None,
    });
    Some(reply)
}

pub(super) fn scalars<'a>(amounts: impl Iterator<Item = (&'a Name, Scalar)>) -> BTreeMap<String, v1::value::Scalar> {
    amounts.map(|(name, amount)| (name.to_string(), (&amount).into())).collect_map()
}

fn numbers<'a>(amounts: impl Iterator<Item = (&'a Name, Scalar)>) -> Value {
    amounts.map(|(name, amount)| (name.to_string(), amount.as_f64())).collect()
}

fn resources(amounts: &ResourceQuantities) -> Vec<v1::Resource> {
    amounts.iter().filter_map(|(name, amount)| Resource::new(name, amount).ok()).map(|one| (&one).into()).collect()
}

pub(crate) fn quota(policy: &Policy) -> v1::quota::QuotaStatus {
    let entries = policy.quotas.iter().map(|(role, Quota { guarantees, limits })| {
        let role = Some(role.to_string());
        let info = v1::quota::QuotaInfo { role: role.clone(), principal: None, guarantee: resources(guarantees) };
        (info, v1::quota::QuotaConfig { role, guarantees: scalars(guarantees.iter()), limits: scalars(limits.iter()) })
    });
    let (infos, configs) = entries.unzip();
    v1::quota::QuotaStatus { infos, configs }
}

pub(crate) fn weights(policy: &Policy) -> Value {
    policy.weights.iter().map(|(role, weight)| json!({ "role": role, "weight": weight })).collect()
}

fn operations(state: &State, approver: &Approver) -> Vec<v1::Operation> {
    let all = state.agents.iter().flat_map(|(id, agent)| agent.operations.tracked.values().map(move |one| (id, one)));
    let all = all.filter(|(_, tracked)| approver.sees_operation(&tracked.record.operation));
    let listed = all.filter(|(_, tracked)| tracked.stage != Stage::Acknowledged).map(|(agent, tracked)| {
        let (record, status) = (&tracked.record, v1::OperationStatus::from(&tracked.status(agent)));
        v1::Operation {
            framework_id: record.framework_id.as_ref().map(Into::into),
            agent_id: Some(agent.into()),
            info: Some(Box::new((&Tracked { id: record.id.clone(), operation: record.operation.clone() }).into())),
            latest_status: Some(Box::new(status.clone())),
            statuses: vec![status],
            uuid: Some(v1::Uuid { value: Some(record.uuid.0.to_vec()) }),
        }
    });
    listed.collect()
}

pub(crate) fn drain_info(drain: Drain) -> v1::DrainInfo {
    let max_grace_period = drain.max_grace_period.as_ref().map(Into::into);
    v1::DrainInfo {
        state: Some(if drain.drained { v1::DrainState::Drained } else { v1::DrainState::Draining }),
        config: Some(v1::DrainConfig { max_grace_period, mark_gone: Some(drain.mark_gone) }),
    }
}

fn machine_id(machine: &Machine) -> v1::MachineId {
    v1::MachineId { hostname: machine.hostname.clone(), ip: machine.ip.map(|ip| ip.to_string()) }
}

pub(crate) fn schedule(policy: &Policy) -> Schedule {
    let windows = policy.schedule.iter().map(|window| Window {
        machine_ids: window.machines.iter().map(machine_id).collect(),
        unavailability: Some((&window.unavailability).into()),
    });
    Schedule { windows: windows.collect() }
}

pub(crate) fn maintenance_status(state: &State, approver: &Approver) -> ClusterStatus {
    if !approver.allows_all(Action::GetMaintenanceStatuses) {
        return ClusterStatus::default();
    }
    let is_shown = |id: &FrameworkId| {
        state
            .frameworks
            .get(id)
            .is_some_and(|framework| !approver.is_under_policy() || approver.sees_framework(&framework.info))
    };
    let mut statuses: BTreeMap<Machine, Vec<InverseOfferStatus>> = BTreeMap::new();
    for agent in state.agents.values().filter(|agent| agent.unavailability.is_some()) {
        let Some(machine) = agent.machines().into_iter().find(|id| state.machines.contains_key(id)) else { continue };
        let answered = agent.inverse_answers.iter().filter(|(id, _)| is_shown(id));
        statuses.entry(machine).or_default().extend(answered.map(|(id, last)| InverseOfferStatus {
            status: Some(if last.answer == InverseAnswer::Accept { Status::Accept } else { Status::Decline }),
            framework_id: Some(id.into()),
            timestamp: Some((&last.at).into()),
        }));
    }
    let draining = state.machines.keys().filter(|id| !state.policy.down.contains(id));
    let draining =
        draining.map(|id| DrainingMachine { id: Some(machine_id(id)), statuses: statuses.remove(id).unwrap_or_default() });
    ClusterStatus {
        draining_machines: draining.collect(),
        down_machines: state.policy.down.iter().map(machine_id).collect(),
    }
}

fn weight_of(allocator: &Allocator, role: &Role) -> f64 {
    allocator.weights().get(role.as_str()).copied().unwrap_or(1.0)
}

/// The roles that are in use, and those of `--roles`.
fn summaries(allocator: &Allocator, allowed: &AllowedRoles) -> BTreeMap<Role, mesos_allocator::RoleSummary> {
    let mut summaries = allocator.role_summaries();
    for role in allowed.listed() {
        summaries.entry(role.clone()).or_default();
    }
    summaries
}

/// GET_ROLES.
pub(crate) fn get_roles(allocator: &Allocator, allowed: &AllowedRoles, approver: &Approver) -> v1::master::Response {
    let roles =
        summaries(allocator, allowed).into_iter().filter(|(role, _)| approver.sees_role(role)).map(|(role, mut summary)| {
            summary.allocated.add(&summary.offered);
            v1::Role {
                name: Some(role.to_string()),
                weight: Some(weight_of(allocator, &role)),
                frameworks: summary.frameworks.iter().map(Into::into).collect(),
                resources: resources(&summary.allocated),
            }
        });
    let get_roles = Some(response::GetRoles { roles: roles.collect() });
    v1::master::Response { r#type: Some(response::Type::GetRoles), get_roles, ..Default::default() }
}

/// `/roles`.
pub(crate) fn roles(
    allocator: &Allocator,
    allowed: &AllowedRoles,
    quotas: &BTreeMap<Role, Quota>,
    approver: &Approver,
) -> Value {
    let roles =
        summaries(allocator, allowed).into_iter().filter(|(role, _)| approver.sees_role(role)).map(|(role, summary)| {
            let (quota, mut held) = (quotas.get(&role).cloned().unwrap_or_default(), summary.allocated.clone());
            held.add(&summary.offered);
            let standard = [Name::CPUS, Name::MEM, Name::DISK, Name::GPUS];
            json!({
                "name": role,
                "weight": weight_of(allocator, &role),
                "quota": {
                    "role": role,
                    "guarantee": numbers(quota.guarantees.iter()),
                    "limit": numbers(quota.limits.iter()),
                    "consumed": numbers(summary.consumed.iter()),
                },
                "resources": numbers(standard.iter().map(|name| (name, Scalar::ZERO)).chain(held.iter())),
                "allocated": numbers(summary.allocated.iter()),
                "offered": numbers(summary.offered.iter()),
                "reserved": numbers(summary.reserved.iter()),
                "frameworks": summary.frameworks,
            })
        });
    json!({ "roles": roles.collect::<Value>() })
}

/// Reads the query of `/why`.
pub(crate) fn question(request: &Request, state: &State, approver: &Approver) -> Result<Question, Refusal> {
    let mut question = Question::default();
    if let Some(name) = request.query.get("framework") {
        let named = state.frameworks.iter().filter(|(id, framework)| id.as_str() == name || framework.info.name == *name);
        let named = named.filter(|(_, framework)| approver.sees_framework(&framework.info));
        question.framework = Some(match named.map(|(id, _)| id).collect::<Vec<&FrameworkId>>()[..] {
            [id] => id.clone(),
            [] => return Err(Refusal::new(404, format!("no framework is called {name:?}; `mesos frameworks` lists them"))),
            _ => return Err(format!("several frameworks are called {name:?}; use the id").into()),
        });
    }
    question.role = request.query.get("role").map(Role::new).transpose().map_err(|error| error.to_string())?;
    if let Some(role) = &question.role {
        approver.check(Action::ViewRoles, role.as_str()).map_err(|denied| Refusal::new(403, denied.to_string()))?;
    }
    if let Some(wanted) = request.query.get("resources") {
        question.wanted = wanted.parse::<Resources>().map_err(|error| error.to_string())?.quantities();
    }
    if question == Question::default() {
        Err("set the query parameter framework, role or resources".into())
    } else {
        Ok(question)
    }
}

/// `/why`.
pub(crate) fn why(allocator: &Allocator, question: &Question, now: Duration, approver: &Approver) -> Response {
    let mut explanation = match allocator.explain(question, now) {
        Ok(explanation) => explanation,
        Err(error) => return Response::error(404, &error.to_string()),
    };
    explanation.parts.retain(|part| part.role.as_ref().is_none_or(|role| approver.sees_role(role)));
    let is_outranked = explanation.parts.iter().flat_map(|part| &part.before).any(|other| !approver.sees_role(&other.role));
    for part in &mut explanation.parts {
        part.before.retain(|competitor| approver.sees_role(&competitor.role));
        part.kept_for.retain(|(role, _)| approver.sees_role(role));
    }
    // The allocator's times count from the master's start, so they mean nothing to a reader.
    let examples = explanation.parts.iter_mut().flat_map(|part| &mut part.groups).flat_map(|group| &mut group.examples);
    let mut filters = String::new();
    for (agent, answer) in examples {
        if let Some(until) = answer.until.take() {
            filters +=
                &format!("  the decline filter for {agent} ends in {:.1} s\n", until.saturating_sub(now).as_secs_f64());
        }
    }
    let roles = explanation.parts.iter().map(|part| {
        let reasons = part.groups.iter().map(|group| {
            let examples: Vec<_> = group.examples.iter().map(|(agent, _)| agent).collect();
            json!({ "reason": format!("{:?}", group.reason), "agents": group.agents, "examples": examples })
        });
        let blocked = part.standstill.map(|cause| format!("{cause:?}"));
        json!({ "role": part.role, "share": part.share, "blocked": blocked, "reasons": reasons.collect::<Value>() })
    });
    let mut text = explanation.to_string() + &filters;
    if is_outranked {
        text.push_str("  roles that your grants do not show rank higher\n");
    }
    if let Some(role) = question.role.as_ref().filter(|role| allocator.role_share(role).is_none()) {
        text = format!("no framework is subscribed to role {role}; `mesos roles` lists the roles\n");
    } else if allocator.agents() == 0 {
        text.push_str("no agent is registered\n");
    }
    Response::json(&json!({ "text": text, "paused": explanation.paused, "roles": roles.collect::<Value>() }))
}
