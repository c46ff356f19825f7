//! `mesos tasks`: what runs, and what ran.

use std::{
    io::{IsTerminal, stdout},
    time::Duration,
};

use serde_json::{Value, json};

use super::{amount_held, show, text, usage};
use crate::{
    args::TasksArgs,
    failure::Failure,
    remote::{Names, Remote},
    table::Table,
};

/// Tasks of slower agents are listed without their usage.
const USAGE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn list(cluster: &Remote, args: &TasksArgs, as_json: bool) -> Result<(), Failure> {
    let framework = match &args.framework {
        Some(word) => Some(cluster.framework_id(word).await?),
        None => None,
    };
    let query: Vec<(&str, &str)> = framework.iter().map(|id| ("framework_id", id.as_str())).collect();
    let mut tasks = cluster.tasks(&query).await?;
    tasks.retain(|task| args.all || !task.is_over());
    let tasks = usage::add(cluster, tasks, USAGE_TIMEOUT).await;
    // Scripts read the ids.
    let (frameworks, agents) = if stdout().is_terminal() && !as_json {
        (cluster.framework_names().await, cluster.agent_names().await)
    } else {
        (Names::default(), Names::default())
    };
    cluster.disconnect().await;
    let nothing = if args.all { "no tasks" } else { "no active tasks; --all includes completed ones" };
    show(as_json, &json!({ "tasks": tasks }), || table(&tasks, &frameworks, &agents), nothing)
}

fn table(tasks: &[Value], frameworks: &Names, agents: &Names) -> Table {
    let mut table = Table::new(&["ID", "STATE", ">CPUS", ">MEM", "NAME", "FRAMEWORK", "AGENT", ">CPU_TIME?", ">MEM_USED?"]);
    for task in tasks {
        table.row([
            text(task, "id"),
            text(task, "state"),
            amount_held(task, "resources", "cpus"),
            amount_held(task, "resources", "mem"),
            text(task, "name"),
            frameworks.of(&text(task, "framework_id")),
            agents.of(&text(task, "slave_id")),
            usage::cpu_time(task),
            usage::memory(task),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_one_line() {
        let task = json!({ "id": "run.1", "state": "TASK_RUNNING", "resources": { "cpus": 0, "cpus_revocable": 0.1, "mem": 32.0 },
            "name": "run", "framework_id": "c-0000", "slave_id": "c-S0",
            "statistics": { "cpus_user_time_secs": 3660.0, "cpus_system_time_secs": 1.5, "mem_rss_bytes": 3 << 19 } });
        let text = table(&[task], &Names::default(), &Names::default()).text(false);
        assert_eq!(
            text.lines().nth(1).unwrap(),
            "run.1  TASK_RUNNING   0.1   32  run   c-0000     c-S0   1:01:01.5       1.5"
        );
    }
}
