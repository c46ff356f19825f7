//! `mesos kill`: ends a task.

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
    if let Some(framework) = &args.framework {
        body["framework_id"] = json!(cluster.framework_id(framework).await?);
    }
    let killed = cluster.post("/master/kill", &body).await?;
    match as_json {
        true => output::json(&killed),
        false => output::line(format!("killing {id}")),
    }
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
