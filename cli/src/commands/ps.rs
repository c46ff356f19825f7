//! `mesos-ps`: active tasks with their resource usage.

use std::{collections::BTreeMap, time::Duration};

use clap::Args;
use mesos_protocol::units::parse_duration;
use serde_json::{Value, json};

use super::{amount_held, list, show, text, usage};
use crate::{
    failure::Failure,
    remote::{Remote, RemoteFlags},
    table::Table,
};

#[derive(Args, Debug)]
pub(crate) struct PsArgs {
    #[command(flatten)]
    pub(super) remote: RemoteFlags,
    /// How long to wait for the agents' statistics, in seconds or with a unit.
    #[arg(long, value_name = "DURATION", default_value = "5secs", value_parser = parse_timeout)]
    timeout: Duration,
    /// Name the tasks without statistics on stderr.
    #[arg(long)]
    verbose: bool,
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    parse_duration(&format!("{text}secs")).or_else(|_| parse_duration(text)).map_err(|error| error.to_string())
}

pub(super) async fn print(cluster: &Remote, args: &PsArgs, as_json: bool) -> Result<(), Failure> {
    let mut tasks = cluster.tasks(&[]).await?;
    tasks.retain(|task| !task.is_over());
    let (frameworks, agents) = (by_id(cluster, "frameworks").await?, by_id(cluster, "slaves").await?);
    let tasks = usage::add(cluster, tasks, args.timeout).await;
    cluster.disconnect().await;
    let mut table = Table::new(&["USER", "FRAMEWORK", "TASK", "AGENT", ">MEM", ">TIME", ">CPU (allocated)"]);
    for task in &tasks {
        let framework = frameworks.get(&text(task, "framework_id")).unwrap_or_default();
        let agent = text(agents.get(&text(task, "slave_id")).unwrap_or_default(), "hostname");
        if args.verbose && task["statistics"].is_null() {
            eprintln!("no statistics for task {:?} from {agent:?}", text(task, "id"));
        }
        table.row([
            text(if task["user"].is_string() { task } else { framework }, "user"),
            text(framework, "name"),
            text(task, "name"),
            agent,
            format!("{} MB/{} MB", usage::memory(task), amount_held(task, "resources", "mem")),
            usage::cpu_time(task),
            amount_held(task, "resources", "cpus"),
        ]);
    }
    show(as_json, &json!({ "tasks": tasks }), || table, "no active tasks")
}

async fn by_id(cluster: &Remote, kind: &str) -> Result<BTreeMap<String, Value>, Failure> {
    let all = cluster.json(cluster.master, &format!("/master/{kind}")).await?;
    Ok(list(&all, kind).map(|one| (text(one, "id"), one.clone())).collect())
}
