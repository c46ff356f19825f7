//! `mesos status`: what the web UI's overview shows, in a few lines.

mod uploads;

use futures_util::future::{join, join3};
use libprocess::http::Request;
use serde_json::{Value, json};

use super::{amount, list, text, why, workload::details::title};
use crate::{
    failure::Failure,
    frameworks, output,
    remote::{ActorFindings, Remote, StuckActor, parsed},
    rest::{Trusted, json_of},
    table::{self, Table, printable, shorten},
    workloads::{Listed, Workload, Workloads},
};

pub(super) const ATTENTION: &str = "/master/ui/attention?limit=500";
/// For each framework, and for the master.
const MAX_ROWS: usize = 20;

/// What `--check` reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Good,
    NeedsAttention,
}

impl Health {
    pub(super) fn require_good(self) -> Result<(), Failure> {
        match self {
            Health::Good => Ok(()),
            Health::NeedsAttention => Err(Failure::new("something needs attention")),
        }
    }
}

pub(super) async fn print(cluster: &Remote, as_json: bool) -> Result<Health, Failure> {
    let findings = ActorFindings::read(&cluster.node, cluster.master);
    let (status, actors, stuck) =
        join3(read(cluster, as_json), findings, StuckActor::find(&cluster.node, cluster.master)).await;
    let mut status = status?;
    let actors = actors.unwrap_or_default();
    if let Some(rows) = status["attention"].as_array_mut() {
        let is_explained = |actor: &StuckActor| actors.findings.iter().any(|finding| actor.is_in(finding));
        rows.splice(..0, actors.conditions.iter().cloned());
        rows.splice(..0, stuck.iter().flatten().filter(|actor| !is_explained(actor)).map(actor_row));
    }
    let has_rows = list(&status, "attention").any(|row| row["explained"] != true && row["state"] != "open");
    let health = if has_rows || !actors.findings.is_empty() { Health::NeedsAttention } else { Health::Good };
    if as_json {
        status["actors"] = json!(actors);
        output::json(&status)?;
    } else {
        print_text(&status, &actors)?;
    }
    Ok(health)
}

fn print_text(status: &Value, actors: &ActorFindings) -> Result<(), Failure> {
    for (name, value) in summary(status) {
        output::line(format!("{name:12}{}", printable(&value)))?;
    }
    for gap in actors.gaps() {
        output::line(format!("{:12}{}", "Actors", printable(&gap)))?;
    }
    for finding in &actors.findings {
        output::line(format!("\n{}", why::actor::text(finding)))?;
    }
    let table = attention(status);
    if table.is_empty() {
        return if actors.findings.is_empty() { output::line("\nNothing needs attention.") } else { Ok(()) };
    }
    output::line(format!("\nNeeds attention:\n{}", table.text(table::colours())))?;
    match status["attention_omitted"].as_u64() {
        Some(more @ 1..) => output::line(format!("There are {more} more; see `mesos list --attention` and the web UI.")),
        _ => Ok(()),
    }
}

async fn read(cluster: &Remote, as_json: bool) -> Result<Value, Failure> {
    let get = async |path| cluster.json(cluster.master, path).await;
    let Some(response) = cluster.get_optional(ATTENTION).await? else {
        return Err(Failure::new(format!("{} has no route {ATTENTION}; check --master", cluster.master)));
    };
    let problems = parsed(cluster.master, ATTENTION, &response)?;
    let summary = get("/master/ui/summary").await?;
    let agents = get("/master/ui/agents?limit=0").await?;
    let group = get("/master/masters").await?;

    let mut attention = master_rows(&group);
    if let Some(message) = cluster.login_warning() {
        attention
            .push(json!({ "kind": "login", "name": cluster.node.principal(), "state": "expiring", "message": message }));
    }
    if let Ok(caller) = get("/master/auth/whoami").await
        && let Some(message) = caller["users_held"].as_str()
    {
        attention.push(json!({ "kind": "login", "name": "all users", "state": "refused", "message": message }));
    }
    attention.extend(uploads::rows(cluster, &group).await);
    let mut rows = Vec::from_iter(list(&problems, "rows").cloned());
    // The master names only the latest unreachable agents.
    let named = rows.iter().take(MAX_ROWS).filter(|row| row["kind"] == "agent" && row["state"] == "unreachable").count();
    if let Some(count) = summary["unreachable_slaves"].as_f64().filter(|count| *count > named as f64) {
        attention.push(json!({ "kind": "agent", "name": format!("{count} in all"), "state": "unreachable" }));
    }
    let mut omitted = problems["total"].as_u64().unwrap_or(0).saturating_sub(rows.len() as u64);
    // ACLs may hide the frameworks from a caller that sees the rest.
    if let Ok(workloads) = Workloads::open(cluster, None).await {
        let (listed, volumes) =
            join(workloads.list("attention=true", MAX_ROWS), lost_volumes(cluster, &workloads.trusted)).await;
        omitted += listed.omitted as u64;
        attention.extend(workload_rows(&listed));
        attention.extend(volumes);
        let secrets = super::secret::users::attention_rows(cluster, &workloads).await;
        omitted += secrets.len().saturating_sub(MAX_ROWS) as u64;
        attention.extend(secrets.into_iter().take(MAX_ROWS));
        // A framework that describes its workloads has said which failures matter.
        for row in &mut rows {
            if row["state"] != "unreachable" && listed.described.contains(&text(row, "framework_id")) {
                row["explained"] = true.into();
            }
        }
        // Scripts rely on all rows. The explained ones go last, so that the limit does not cut the others off.
        rows.sort_by_key(|row| row["explained"] == true);
        if !as_json {
            rows.retain(|row| row["explained"] != true);
        }
    }
    omitted += rows.len().saturating_sub(MAX_ROWS) as u64;
    attention.extend(rows.into_iter().take(MAX_ROWS));
    Ok(json!({
        "leader": group["leader"],
        "masters": list(&group, "masters").count(),
        "agents": agents["states"],
        "frameworks": summary["connected_frameworks"],
        "tasks": summary["tasks"],
        "resources": summary["resources"],
        "unlimited_agents": summary["unlimited_agents"],
        "attention": attention,
        "attention_omitted": omitted,
    }))
}

fn master_rows(group: &Value) -> Vec<Value> {
    let mut rows = Vec::new();
    for master in list(group, "masters") {
        let mut problems = super::masters::conditions(master);
        if master["reachable"] == false {
            rows.push(json!({ "kind": "master", "name": master["address"], "state": "unreachable" }));
        }
        // A large write can lack space before the disk counts as full.
        if problems.is_empty() && master["role"] == "leader" && group["disk_full"].is_string() {
            problems.push(("disk full".to_owned(), text(group, "disk_full")));
        }
        for (state, message) in problems {
            rows.push(json!({ "kind": "master", "name": master["address"], "state": state, "message": message }));
        }
    }
    rows
}

fn actor_row(actor: &StuckActor) -> Value {
    let state = if actor.is_suspended() { "suspended" } else { "stuck" };
    json!({ "kind": "actor", "name": actor.id, "state": state, "message": actor.fix() })
}

fn workload_rows(listed: &Listed) -> Vec<Value> {
    let mut rows = Vec::new();
    for (framework, why) in &listed.failures {
        rows.push(json!({ "kind": "framework", "name": framework, "state": "not answering", "message": why }));
    }
    // A broken service matters more than a job that has ended.
    let (active, ended): (Vec<_>, Vec<_>) = listed.workloads.iter().partition(|workload| workload.view.wanted > 0);
    for Workload { framework_id, view, .. } in active.into_iter().chain(ended) {
        rows.push(json!({
            "kind": view.kind,
            "id": view.id,
            "name": title(view),
            "state": view.problem,
            "message": view.reasons.first(),
            "framework_id": framework_id,
        }));
    }
    rows
}

/// The volumes that their frameworks do not know, as after a restore. A framework that does not answer is left out.
async fn lost_volumes(cluster: &Remote, trusted: &Trusted) -> Vec<Value> {
    let mut rows = Vec::new();
    for framework in &trusted.frameworks {
        let built_in = framework.kind.as_deref().and_then(frameworks::named);
        let Some(path) = built_in.and_then(|one| one.commands.lost_volumes) else { continue };
        let Ok(listed) = framework.send(cluster, Request::get(path)).await.and_then(|reply| json_of(&reply)) else {
            continue;
        };
        for volume in list(&listed, "volumes").take(MAX_ROWS) {
            let state = if list(volume, "tasks").next().is_some() { "unknown, in use" } else { "unknown" };
            rows.push(json!({ "kind": "volume", "name": volume["id"], "state": state, "message": volume["advice"] }));
        }
    }
    rows
}

fn summary(status: &Value) -> Vec<(&'static str, String)> {
    let mut lines = vec![
        ("Masters", format!("{}, led by {}", status["masters"], text(status, "leader"))),
        ("Agents", counts(&status["agents"])),
        ("Frameworks", format!("{} connected", status["frameworks"])),
        ("Tasks", counts(&status["tasks"])),
    ];
    for (title, name, unit) in
        [("CPUs", "cpus", ""), ("Memory", "mem", " MiB"), ("Disk", "disk", " MiB"), ("GPUs", "gpus", "")]
    {
        let [used, total] = ["used", "total"].map(|part| amount(&status["resources"], name, part));
        if total != "0" {
            lines.push((title, format!("{used} of {total}{unit} used")));
        }
    }
    // This needs no attention, because a cluster without root can do no better.
    let unlimited = &status["unlimited_agents"];
    if let Some(count) = unlimited["count"].as_u64() {
        let agents = if count == 1 { String::new() } else { format!("{count} agents, such as ") };
        lines.push((
            "Limits",
            format!("not enforced on {agents}{}: {}", text(unlimited, "hostname"), text(unlimited, "why")),
        ));
    }
    lines
}

fn counts(by_state: &Value) -> String {
    let states = by_state.as_object().into_iter().flatten();
    let parts =
        Vec::from_iter(states.map(|(state, count)| format!("{count} {}", state.replace("TASK_", "").to_lowercase())));
    if parts.is_empty() { "none".to_owned() } else { parts.join(", ") }
}

fn attention(status: &Value) -> Table {
    let mut table = Table::new(&["NAME", "KIND", "PROBLEM", "LAST MESSAGE"]);
    for row in list(status, "attention") {
        let problem = match row["count"].as_u64() {
            Some(count @ 2..) => format!("{} {count} times", text(row, "state")),
            _ => text(row, "state"),
        };
        table.row([text(row, "name"), text(row, "kind"), problem, shorten(&text(row, "message"), 600)]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreachable_master_keeps_its_last_condition() {
        let conditions = json!([{ "kind": "disk_full", "message": "free some space" }]);
        let rows = master_rows(&json!({ "masters": [{ "address": "m:1", "reachable": false, "conditions": conditions }] }));
        assert_eq!(Vec::from_iter(rows.iter().map(|row| text(row, "state"))), ["unreachable", "disk full"]);
    }
}
