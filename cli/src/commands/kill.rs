//! `mesos kill`: ends a task.

use mesos_client::plan::{self, Progress, STALL_TIMEOUT};
use serde_json::json;

use crate::{
    args::KillArgs,
    failure::Failure,
    output,
    remote::Remote,
    table::printable,
    workloads::{Target, Workload},
};

pub(super) async fn kill(cluster: &Remote, args: KillArgs, as_json: bool) -> Result<(), Failure> {
    let name = &args.task;
    let id = match Target::find(cluster, name, args.framework.as_deref()).await? {
        Target { task: Some(task), .. } => task.id.clone(),
        Target { workload: Some(workload), .. } => return Err(not_one_task(name, &workload)),
        // The caller may be allowed to kill a task that it cannot list.
        _ => name.clone(),
    };
    let mut body = json!({ "task_id": id });
    let framework = match &args.framework {
        Some(name) => Some(cluster.framework_id(name).await?),
        None => None,
    };
    let mut query = vec![("task_id", id.as_str())];
    if let Some(framework) = &framework {
        body["framework_id"] = json!(framework);
        query.push(("framework_id", framework));
    }
    let before = cluster.tasks(&query).await?;
    let killed = cluster.post("/master/kill", &body).await?;
    if as_json {
        output::json(&killed)?;
    } else {
        output::line(format!("killing {id}"))?;
    }
    if args.outcome.detach {
        return Ok(());
    }
    let ended_before = before.iter().filter(|task| task.is_over()).count();
    let progress = async || {
        let tasks = cluster.tasks(&query).await?;
        // Its framework may have launched the same id again.
        let has_ended = tasks.iter().filter(|task| task.is_over()).count() > ended_before;
        let state = match tasks.iter().find(|task| !task.is_over()) {
            _ if has_ended => return Ok(Progress::Done),
            Some(task) => task.state.as_str(),
            None if tasks.is_empty() && !cluster.recovering_agents().await?.is_empty() => "unknown to the new leader",
            None if tasks.is_empty() && before.is_empty() => {
                return Err(Failure::new(
                    "the kill is sent, but you may not see whether the task ends; --detach accepts that",
                ));
            }
            None => return Ok(Progress::Done),
        };
        Ok(Progress::Stalled { summary: printable(&format!("{id} is {state}")), limit: STALL_TIMEOUT })
    };
    plan::wait(&cluster.node, args.outcome.into(), progress).await
}

fn not_one_task(name: &str, Workload { scheduler, view, .. }: &Workload) -> Failure {
    Failure::new(printable(&match scheduler {
        Some(_) => format!(
            "{name} does not name one task; `mesos status {name}` lists its tasks, and `mesos stop {}` stops the {}",
            view.id, view.kind
        ),
        None => format!("several tasks match {name}; use one of their ids, which `mesos status {name}` lists"),
    }))
}
