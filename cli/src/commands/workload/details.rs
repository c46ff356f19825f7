//! `mesos status NAME` and `mesos why NAME`.

use mesos_framework::workloads::Problem;
use serde_json::json;

pub(crate) use crate::workloads::title;
use crate::{
    commands::{
        list,
        logs::excerpt,
        secret,
        status::{ATTENTION, Health},
        text,
    },
    failure::Failure,
    output,
    remote::{Remote, escaped},
    table::{self, Table, printable},
    workloads::{Workload, Workloads},
};

/// An explanation names this many unhealthy agents.
const MAX_AGENTS: usize = 5;

/// One line for the state, and one for each reason.
pub(crate) fn summary(Workload { framework, view, .. }: &Workload) -> String {
    let mut head = format!("{} {} of {framework}: {}", view.kind, title(view), view.condition());
    if view.wanted > 0 {
        head += &format!(", {} of {} ready", view.ready, view.wanted);
    }
    view.reasons.iter().fold(printable(&head), |lines, reason| lines + "\n  " + &printable(reason))
}

pub(crate) async fn status(cluster: &Remote, name: &str, as_json: bool) -> Result<Health, Failure> {
    let workloads = Workloads::open(cluster, None).await?;
    let Some(mut workload) = workloads.find_any(name).await? else {
        return Err(workloads.unknown("status", name, &[]).await);
    };
    secret::users::add_reasons(cluster, &mut workload.view).await;
    let health = if workload.view.problem > Some(Problem::Open) { Health::NeedsAttention } else { Health::Good };
    if as_json {
        output::json(&json!(workload))?;
    } else {
        print_instances(cluster, workload).await?;
    }
    Ok(health)
}

async fn print_instances(cluster: &Remote, workload: Workload) -> Result<(), Failure> {
    output::line(summary(&workload))?;
    if workload.view.instances.is_empty() {
        return Ok(());
    }
    let agents = cluster.agent_names().await;
    let mut table = Table::new(&["INSTANCE", "STATE", "AGENT", "ADDRESS", "TASK?"]);
    for instance in workload.view.instances {
        table.row([
            instance.name,
            instance.state.to_string(),
            instance.agent.map(|id| agents.of(id.as_str())).unwrap_or_default(),
            instance.address.unwrap_or_default(),
            instance.task.map(|id| id.to_string()).unwrap_or_default(),
        ]);
    }
    output::line(format!("\n{}", table.text(table::colours())))
}

/// Prints the reasons, the end of a failed task's output, and why the master makes no offers.
pub(crate) async fn explain(cluster: &Remote, workload: &Workload, as_json: bool) -> Result<(), Failure> {
    let mut shown = json!(workload);
    let mut lines = summary(workload);
    if let Some(task) = &workload.view.failed_task {
        let output = excerpt::read(cluster, task.as_str()).await;
        if let Some(output) = &output {
            lines += &excerpt::describe(task.as_str(), output);
        }
        shown["failure"] = json!({ "task": task, "output": output });
    }
    if workload.view.lacks_offers {
        let path = format!("/master/why?framework={}", escaped(&workload.framework_id));
        // A member may not see a shared framework, and the master names a stuck allocator in its error.
        match cluster.json(cluster.master, &path).await {
            Ok(explanation) => {
                lines += &format!("\n\nThe master explains:\n{}", text(&explanation, "text").trim_end());
                shown["master"] = explanation;
            }
            Err(failure) => eprintln!("warning: the master has not explained its offers: {}", failure.why),
        }
    }
    if workload.view.ready < workload.view.wanted {
        let attention = cluster.json(cluster.master, ATTENTION).await.unwrap_or_default();
        let excluded = Vec::from_iter(list(&attention, "rows").filter(|row| row["excluded"] == true).take(MAX_AGENTS));
        for row in &excluded {
            let line = format!("agent {}: {}: {}", text(row, "name"), text(row, "state"), text(row, "message"));
            lines += &format!("\n{}", printable(&line));
        }
        shown["unhealthy_agents"] = json!(excluded);
    }
    if as_json { output::json(&shown) } else { output::line(lines) }
}
