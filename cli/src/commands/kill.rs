//! `mesos kill`: ends a task.

use mesos_client::plan::{self, Progress, STALL_TIMEOUT, unreachable::Unreachable};
use mesos_protocol::status::TaskState;
use serde_json::json;

use crate::{
    args::KillArgs,
    failure::Failure,
    output,
    remote::{Remote, replies::Task},
    table::printable,
    workloads::{Target, Workload},
};

pub(super) async fn kill(cluster: &Remote, args: KillArgs, as_json: bool) -> Result<(), Failure> {
    let name = &args.task;
    let id = match Target::find(cluster, name, args.framework.as_deref()).await? {
        Target { task: Some(task), workload: None, .. } if is_part_of_name(name, &task.id, &task.name) => {
            return Err(Failure::new(printable(&format!(
                "no task or workload is named {name}; to kill the task {}, write its id or its whole name",
                task.id
            ))));
        }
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
    require_reachable(cluster, &before).await?;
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
        require_reachable(cluster, &tasks).await?;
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

/// An id starts with a name. A word that ends within that may be the name of something else, which has ended or is misspelt.
fn is_part_of_name(word: &str, id: &str, name: &str) -> bool {
    let ends_early = name.starts_with(word) || id.split_once('.').is_some_and(|(first, _)| word.len() < first.len());
    word != id && word != name && id.starts_with(word) && ends_early
}

/// The master forgets a kill when the task's agent becomes unreachable.
async fn require_reachable(cluster: &Remote, tasks: &[Task]) -> Result<(), Failure> {
    // Without partition awareness, a framework's unreachable tasks are lost.
    let is_cut_off = |task: &&Task| task.is_unreachable() || task.state == TaskState::Lost.name();
    let is_active = |task: &Task| !task.is_over() && !task.is_unreachable();
    let Some(task) = tasks.iter().find(is_cut_off) else { return Ok(()) };
    if tasks.iter().any(is_active) {
        return Ok(());
    }
    let unreachable = Unreachable::read(cluster).await?;
    let Some(host) = unreachable.host(&task.agent_id) else { return Ok(()) };
    Err(Failure::new(printable(&format!(
        "the task {} may still run, because {host} is unreachable; kill it again when the agent has returned, or if that \
         host is gone for good, run `mesos drain mark-gone {}`",
        task.id, task.agent_id
    ))))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_of_an_id_needs_the_whole_name() {
        let id = "prod_webhook.instance-7f.1";
        for (word, is_part) in [("prod", true), ("prod_web", true), ("prod_webhook", false), ("prod_webhook.ins", false)] {
            assert_eq!(is_part_of_name(word, id, "webhook.prod"), is_part, "{word}");
        }
        assert!(is_part_of_name("web", "web.v2.7f", "web.v2"));
        for word in ["web.v2", "web.v2.7", "w…7f"] {
            assert!(!is_part_of_name(word, "web.v2.7f", "web.v2"), "{word}");
        }
        assert!(!is_part_of_name("1f2e", "1f2e3d4c", "web"));
    }
}
