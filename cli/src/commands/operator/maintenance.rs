//! `mesos maintenance`.

use std::{net::IpAddr, time::Duration};

use clap::{Args, Subcommand};
use jiff::Timestamp;
use mesos_client::{
    identity::decode,
    plan::{ConsentFlags, Plan, YesFlag},
    remote::replies::Agent,
};
use mesos_protocol::units::{display_duration, parse_duration};
use serde_json::{Value, json};

use super::{Operator, effects::Occupants};
use crate::{
    commands::{list, text},
    failure::Failure,
};

#[derive(Args, Debug)]
pub(crate) struct Machines {
    /// Machines, each as HOSTNAME, IP or HOSTNAME@IP.
    #[arg(required = true, value_name = "MACHINE", value_parser = machine)]
    machines: Vec<Value>,
}

#[derive(Subcommand, Debug, Default)]
pub(crate) enum Maintenance {
    /// List scheduled machines, with the frameworks' responses to inverse offers (the default).
    #[default]
    List,
    /// Add machines to the schedule, or move their window. Frameworks get inverse offers.
    #[command(after_help = "Example:\n  mesos maintenance schedule db-7 db-8 --start 2hrs --duration 30mins")]
    Schedule {
        #[command(flatten)]
        machines: Machines,
        /// A time such as 2030-01-31T22:00Z, or a delay such as 2hrs [default: now].
        #[arg(long, value_name = "TIME")]
        start: Option<String>,
        /// The length of the window [default: indefinite].
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        duration: Option<Duration>,
    },
    /// Remove machines from the schedule before their maintenance starts.
    Cancel(Machines),
    /// Start maintenance: kill the machines' tasks and refuse their agents.
    Down {
        #[command(flatten)]
        machines: Machines,
        #[command(flatten)]
        consent: YesFlag,
    },
    /// End maintenance: admit the machines' agents again.
    Up(Machines),
}

fn machine(text: &str) -> Result<Value, std::net::AddrParseError> {
    let text = text.to_lowercase();
    Ok(match (text.split_once('@'), text.parse::<IpAddr>()) {
        (Some((hostname, ip)), _) => json!({ "hostname": hostname, "ip": ip.parse::<IpAddr>()? }),
        (None, Ok(ip)) => json!({ "ip": ip }),
        (None, Err(_)) => json!({ "hostname": text }),
    })
}

fn name(machine: &Value) -> String {
    ["hostname", "ip"].iter().filter_map(|field| machine[*field].as_str()).collect::<Vec<_>>().join("@")
}

fn names(machines: &[Value]) -> String {
    machines.iter().map(name).collect::<Vec<_>>().join(", ")
}

fn nanoseconds(time: Duration) -> Result<Value, Failure> {
    let count = i64::try_from(time.as_nanos()).map_err(|_| Failure::new("the window must end before the year 2262"))?;
    Ok(json!({ "nanoseconds": count }))
}

/// The schedule's windows without these machines.
fn without(schedule: &Value, machines: &[Value]) -> Vec<Value> {
    let windows = list(schedule, "windows").filter_map(|window| {
        let kept: Vec<_> = list(window, "machine_ids").filter(|machine| !machines.contains(machine)).collect();
        (!kept.is_empty()).then(|| json!({ "machine_ids": kept, "unavailability": window["unavailability"] }))
    });
    windows.collect()
}

pub(super) async fn run(operator: &Operator, action: Maintenance) -> Result<(), Failure> {
    let schedule = operator.get("maintenance/schedule").await?;
    let (windows, done) = match action {
        Maintenance::List => return show(operator, &schedule).await,
        Maintenance::Down { machines: Machines { machines }, consent } => {
            ConsentFlags::from(consent).require(&plan_shutdown(operator, &machines).await?)?;
            return operator
                .call("start_maintenance", json!({ "machines": machines }), format!("down: {}", names(&machines)))
                .await;
        }
        Maintenance::Up(Machines { machines }) => {
            return operator
                .call("stop_maintenance", json!({ "machines": machines }), format!("up: {}", names(&machines)))
                .await;
        }
        Maintenance::Cancel(Machines { machines }) => {
            let scheduled: Vec<_> = list(&schedule, "windows").flat_map(|window| list(window, "machine_ids")).collect();
            if let Some(machine) = machines.iter().find(|machine| !scheduled.contains(machine)) {
                return Err(Failure::new(format!(
                    "{} is not scheduled; `mesos maintenance` lists the machines",
                    name(machine)
                )));
            }
            (without(&schedule, &machines), format!("cancelled: {}", names(&machines)))
        }
        Maintenance::Schedule { machines: Machines { machines }, start, duration } => {
            let start = start.unwrap_or_else(|| "0secs".to_owned());
            let delayed =
                parse_duration(&start).map(|delay| operator.cluster.node.clock().since_epoch().saturating_add(delay));
            let start = delayed.ok().or_else(|| start.parse::<Timestamp>().ok()?.as_duration().try_into().ok());
            let start = start
                .ok_or_else(|| Failure::new("--start must be a time such as 2030-01-31T22:00Z, or a delay such as 2hrs"))?;
            let mut unavailability = json!({ "start": nanoseconds(start)? });
            if let Some(duration) = duration {
                unavailability["duration"] = nanoseconds(duration)?;
            }
            let mut windows = without(&schedule, &machines);
            windows.push(json!({ "machine_ids": machines, "unavailability": unavailability }));
            (windows, format!("scheduled: {}", names(&machines)))
        }
    };
    operator.call("update_maintenance_schedule", json!({ "schedule": { "windows": windows } }), done).await
}

async fn plan_shutdown(operator: &Operator, machines: &[Value]) -> Result<Plan, Failure> {
    let (agents, mut plan) = (operator.get("slaves").await?, Plan::default());
    for listed in list(&agents, "slaves").chain(list(&agents, "recovered_slaves")) {
        let agent: Agent = decode(listed.clone())?;
        if machines.iter().any(|machine| may_run(machine, &agent)) {
            let occupants = Occupants::read(operator, &agents, listed, agent.name()).await?;
            plan.extend(occupants.unknown());
            plan.extend(occupants.killed());
        }
    }
    Ok(plan)
}

/// An agent that has not reregistered has no address yet.
fn may_run(machine: &Value, agent: &Agent) -> bool {
    let has_name = machine["hostname"].as_str().is_none_or(|name| name.eq_ignore_ascii_case(&agent.hostname));
    let has_address = match (machine["ip"].as_str(), agent.address) {
        (Some(ip), Some(address)) => ip == address.ip().to_string(),
        _ => true,
    };
    has_name && has_address
}

async fn show(operator: &Operator, schedule: &Value) -> Result<(), Failure> {
    let (status, mut rows) = (operator.get("maintenance/status").await?, Vec::new());
    for window in list(schedule, "windows") {
        let time = |field: &str| window["unavailability"][field]["nanoseconds"].as_u64().map(Duration::from_nanos);
        let start = time("start").and_then(|start| Timestamp::from_second(start.as_secs().try_into().ok()?).ok());
        for machine in list(window, "machine_ids") {
            let draining = list(&status, "draining_machines").find(|draining| draining["id"] == *machine);
            let responses = draining.into_iter().flat_map(|draining| list(draining, "statuses"));
            let responses: Value =
                responses.map(|one| (text(&one["framework_id"], "value"), one["status"].clone())).collect();
            rows.push(json!({
                "machine": name(machine), "mode": if draining.is_some() { "DRAINING" } else { "DOWN" },
                "start": start, "duration": time("duration").map(display_duration), "responses": responses,
            }));
        }
    }
    operator.table(&["MACHINE", "MODE", "START", "DURATION", "RESPONSES"], rows, "no maintenance is scheduled")
}
