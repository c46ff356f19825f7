//! `mesos kill`: ends a task.

use serde_json::json;

use crate::{args::KillArgs, failure::Failure, output, remote::Remote, table::printable, workloads::Target};

pub(super) async fn kill(cluster: &Remote, mut args: KillArgs, as_json: bool) -> Result<(), Failure> {
    if let Target { task: None, workload: Some(workload), .. } =
        Target::find(cluster, &args.task, args.framework.as_deref()).await?
        && workload.scheduler.is_some()
    {
        let (name, kind, id) = (&args.task, &workload.view.kind, &workload.view.id);
        return Err(Failure::new(printable(&format!(
            "{name} does not name one task; `mesos status {name}` lists its tasks, and `mesos stop {id}` stops the {kind}"
        ))));
    }
    cluster.resolve_task(&mut args.task, &mut args.framework).await?;
    let mut body = json!({ "task_id": args.task });
    if let Some(framework) = &args.framework {
        body["framework_id"] = json!(framework);
    }
    let killed = cluster.post("/master/kill", &body).await?;
    match as_json {
        true => output::json(&killed),
        false => output::line(format!("killing {}", args.task)),
    }
}
