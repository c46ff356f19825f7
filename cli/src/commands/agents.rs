//! `mesos agents`: total and used resources per agent.

use serde_json::Value;

use super::{amount, list as entries, show, text};
use crate::{failure::Failure, remote::Remote, table::Table};

pub(super) async fn list(cluster: &Remote, as_json: bool) -> Result<(), Failure> {
    let agents = cluster.json(cluster.master, "/master/slaves").await?;
    show(as_json, &agents, || table(&agents), "no agents; start one with `mesos agent --master=… --work_dir=…`")
}

/// Each agent with its state. The master knows neither the address nor the resources of one that is not registered.
fn all(agents: &Value) -> impl Iterator<Item = (&Value, &'static str)> {
    let registered = entries(agents, "slaves").map(|agent| (agent, state_of(agent)));
    let recovered = entries(agents, "recovered_slaves").map(|agent| (agent, "disconnected"));
    let unreachable = entries(agents, "unreachable_agents").map(|agent| (agent, "unreachable"));
    registered.chain(recovered).chain(unreachable)
}

fn state_of(agent: &Value) -> &'static str {
    if agent["active"] == false {
        "inactive"
    } else if agent["unhealthy"] == true {
        "unhealthy"
    } else {
        "active"
    }
}

fn table(agents: &Value) -> Table {
    let mut columns = vec!["ID", "STATE", "HOST", "ADDRESS", ">CPUS", ">MEM", ">DISK?"];
    let mut kinds = vec!["cpus", "mem", "disk"];
    let lent = ["cpus_revocable", "mem_revocable"];
    if entries(agents, "slaves").any(|agent| lent.iter().any(|kind| agent["resources"][kind].is_number())) {
        columns.extend([">LENT_CPUS", ">LENT_MEM?"]);
        kinds.extend(lent);
    }
    if all(agents).any(|(agent, _)| !agent["attributes"]["name"].is_null()) {
        columns.push("NAME");
    }
    let mut table = Table::new(&columns);
    let share = |agent: &Value, kind: &str| {
        if agent["resources"].is_null() {
            return String::new();
        }
        format!("{}/{}", amount(agent, "used_resources", kind), amount(agent, "resources", kind))
    };
    for (agent, state) in all(agents) {
        let mut cells = vec![text(agent, "id"), state.to_owned(), text(agent, "hostname"), text(agent, "agent_address")];
        cells.extend(kinds.iter().map(|kind| share(agent, kind)));
        cells.push(text(&agent["attributes"], "name"));
        table.row(cells);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn shows_lent_resources() {
        let agent = json!({ "resources": { "cpus_revocable": 1.8 }, "used_resources": { "cpus_revocable": 0.5 } });
        let text = table(&json!({ "slaves": [agent] })).text(false);
        assert!(text.contains("LENT_CPUS") && text.contains("0.5/1.8"), "{text}");
    }

    #[test]
    fn an_agent_shows_what_is_used_of_what_it_has() {
        let agents = json!({ "slaves": [{ "id": "c-S0", "hostname": "db-7", "agent_address": "10.0.0.7:5051", "active": true,
            "resources": { "cpus": 4.0, "mem": 1024.0, "disk": 10.0 }, "used_resources": { "cpus": 0.1 } }] });
        let text = table(&agents).text(false);
        assert_eq!(text.lines().nth(1).unwrap(), "c-S0  active  db-7  10.0.0.7:5051  0.1/4  0/1024  0/10");
    }
}
