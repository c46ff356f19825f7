//! `/agents`, its older name `/slaves`, and `/racks`.

use mesos_driver::access::Action;
use mesos_framework::prelude::*;
use serde_json::{Value, json};

use super::{Reply, by, unsupported};
use crate::{
    Singularity,
    machines::{Kind, Machine},
    model::{MachineChange, MachineState, check_duration, conflict, ensure, read},
    views,
};

pub(super) fn respond(scheduler: &mut Singularity, call: &Call<'_>, kind: Kind, path: &[&str], step: &mut Step) -> Reply {
    if call.method != "GET" {
        call.approver.check_all(Action::Administer)?;
    }
    let machines = &mut scheduler.shared.machines;
    let all = machines.of(kind);
    let (id, verb) = match (call.method, path) {
        ("GET", []) => {
            let is_listed = |machine: &Machine| call.query("state").is_none_or(|state| machine.state().to_string() == state);
            return Ok(all
                .iter()
                .filter(|(_, one)| is_listed(one))
                .map(|(id, one)| views::machine(kind, id, one))
                .collect());
        }
        ("GET", ["expiring"]) => return Ok(all.iter().filter_map(|(id, one)| expiring(id, one)).collect()),
        ("DELETE", ["dead"]) => {
            let dead =
                Vec::from_iter(all.iter().filter(|(_, one)| one.state() == MachineState::Dead).map(|(id, _)| id.clone()));
            for id in &dead {
                machines.remove(kind, id, step);
            }
            return Ok(Value::Null);
        }
        (_, ["agent" | "slave" | "rack", id, verb @ ..]) => (*id, verb),
        _ => return Err(unsupported(call)),
    };
    let machine =
        all.get(id).ok_or_else(|| ApiError::not_found(format!("{id:.200?} has not been offered to Singularity")))?;
    match (call.method, verb) {
        ("GET", []) => {
            return Ok(machine.earlier.iter().chain([&machine.current]).map(|one| views::machine_change(id, one)).collect());
        }
        ("GET", ["details"]) => return Ok(views::machine(kind, id, machine)),
        ("DELETE", []) => {
            if !matches!(machine.state(), MachineState::Dead | MachineState::Decommissioned) {
                return Err(conflict(format!("it is {}; decommission it first", machine.state())));
            }
            machines.remove(kind, id, step);
        }
        ("DELETE", ["expiring"]) => machines.cancel_expiry(kind, id, step),
        ("POST", ["decommission"]) => change(scheduler, call, kind, id, MachineState::Decommissioning, step)?,
        ("POST", ["freeze"]) => change(scheduler, call, kind, id, MachineState::Frozen, step)?,
        ("POST", ["activate"]) => change(scheduler, call, kind, id, MachineState::Active, step)?,
        _ => return Err(unsupported(call)),
    }
    Ok(Value::Null)
}

fn expiring(id: &str, machine: &Machine) -> Option<Value> {
    let mut change = machine.expiring.clone()?;
    change.kill_tasks_on_decommission_timeout.get_or_insert(false);
    let (user, start) = (&machine.current.by.user, machine.current.timestamp);
    Some(views::with(
        json!(change),
        json!({ "machineId": id, "user": user, "startMillis": start, "expiringAPIRequestObject": change }),
    ))
}

fn change(
    scheduler: &mut Singularity,
    call: &Call<'_>,
    kind: Kind,
    id: &str,
    state: MachineState,
    step: &mut Step,
) -> Result<(), ApiError> {
    let mut change: MachineChange = read(&call.request.body)?;
    check_duration("durationMillis", change.duration_millis)?;
    ensure(
        change.duration_millis.is_some() == change.revert_to_state.is_some(),
        "set both durationMillis and revertToState, or neither",
    )?;
    change.revert_to_state = match change.revert_to_state {
        Some(MachineState::StartingDecommission | MachineState::Decommissioned) => Some(MachineState::Decommissioning),
        Some(MachineState::Dead | MachineState::MissingOnStartup) => {
            return Err(ApiError::bad_request("revertToState: write ACTIVE, FROZEN or DECOMMISSIONED"));
        }
        other => other,
    };
    let can_time_out = state == MachineState::Decommissioning && change.duration_millis.is_some();
    let advice = "killTasksOnDecommissionTimeout: only for a decommission with durationMillis";
    ensure(can_time_out || change.kill_tasks_on_decommission_timeout != Some(true), advice)?;

    let all = scheduler.shared.machines.of(kind);
    let current = all[id].state();
    if current == state || (current, state) == (MachineState::Decommissioned, MachineState::Decommissioning) {
        return Err(conflict(format!("it is already {current}")));
    }
    let limit = scheduler.shared.config.max_decommissioning_agents;
    if (kind, state) == (Kind::Agent, MachineState::Decommissioning)
        && all.values().filter(|one| one.state() == state).count() >= limit
    {
        return Err(conflict(format!("{limit} agents are decommissioning; wait, or raise --max_decommissioning_agents")));
    }
    change.action_id.get_or_insert_with(|| step.new_id());
    let by = by(call, &change.message);
    scheduler.set_machine_state(kind, id, state, by, Some(change).filter(|change| change.duration_millis.is_some()), step);
    Ok(())
}
