//! Finds the workloads that a drain takes down. A drain moves no task with a volume, so its workload needs another instance.

use std::collections::BTreeSet;

use mesos_protocol::internal::labels::TaskLabel;
use serde_json::Value;

use super::{MAX_NAMED, Operator, active_tasks};
use crate::{
    commands::{list, text},
    failure::Failure,
    remote::escaped,
    table::printable,
};

/// The most rows that a master returns at once.
const PAGE_SIZE: usize = 500;

/// One sentence for each such workload on the agent with this id, which the user calls `name`.
pub(super) async fn warnings(operator: &Operator, agent: &str, name: &str) -> Result<Vec<String>, Failure> {
    let bound = tasks_with_volumes(operator, agent).await?;
    if bound.is_empty() {
        return Ok(Vec::new());
    }
    let stopped = without_other_instance(&bound, &active_tasks(operator).await?, agent);
    let describe = |workload: &String| {
        let own = bound.iter().filter(|task| workload_of(task).1 == *workload);
        let commands = Vec::from_iter(own.filter_map(move_command));
        let advice = if commands.is_empty() {
            String::new()
        } else {
            format!(". To keep it up, first run {}", commands.join(" and "))
        };
        format!(
            "{workload} runs only on {name}, and its volume is there; the drain stops it at once, and it stays down until \
             `mesos drain reactivate {name}`{advice}"
        )
    };
    for command in
        bound.iter().filter(|task| !stopped.contains(&workload_of(task).1)).filter_map(move_command).take(MAX_NAMED)
    {
        eprintln!(
            "{}",
            printable(&format!("note: a drain stops an instance with a volume; {command} takes it to another host"))
        );
    }
    let mut warnings = Vec::from_iter(stopped.iter().take(MAX_NAMED).map(describe));
    if stopped.len() > MAX_NAMED {
        warnings.push(format!("the same holds for {} more workloads", stopped.len() - MAX_NAMED));
    }
    Ok(warnings)
}

/// For an instance of a stack, whose task has the name `STACK.SERVICE-INDEX`.
fn move_command(task: &Value) -> Option<String> {
    let name = text(task, "name");
    let takes_requests = list(task, "labels").any(|label| label["key"] == TaskLabel::Requests.key());
    let index = name.strip_prefix(&workload_of(task).1)?.strip_prefix('-')?;
    (takes_requests && index.parse::<u32>().is_ok()).then(|| format!("`mesos service move {name}`"))
}

/// A master of release 0.5.0 or earlier marks none.
async fn tasks_with_volumes(operator: &Operator, agent: &str) -> Result<Vec<Value>, Failure> {
    let mut tasks = Vec::new();
    for offset in (0..).step_by(PAGE_SIZE) {
        let path = format!("ui/tasks?slave_id={}&state=active&offset={offset}&limit={PAGE_SIZE}", escaped(agent));
        let page = operator.get(&path).await?;
        tasks.extend(list(&page, "rows").filter(|task| task["has_volume"] == true).cloned());
        if list(&page, "rows").count() < PAGE_SIZE {
            break;
        }
    }
    Ok(tasks)
}

/// The workloads of the `bound` tasks that have no running task on another agent.
fn without_other_instance(bound: &[Value], all: &[Value], agent: &str) -> Vec<String> {
    let elsewhere = all.iter().filter(|task| task["slave_id"] != agent && task["state"] == "TASK_RUNNING");
    let served = BTreeSet::from_iter(elsewhere.map(workload_of));
    let affected = BTreeSet::from_iter(bound.iter().map(workload_of));
    affected.difference(&served).map(|(_, name)| name.clone()).collect()
}

/// The framework's id, and the workload's name.
fn workload_of(task: &Value) -> (String, String) {
    let label = list(task, "labels").find(|label| label["key"] == TaskLabel::Workload.key());
    let name = match label {
        Some(label) => text(label, "value"),
        None => text(task, "name"),
    };
    (text(task, "framework_id"), name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn task(framework: &str, workload: &str, agent: &str, state: &str) -> Value {
        let labels = json!([{ "key": TaskLabel::Workload.key(), "value": workload }]);
        json!({ "framework_id": framework, "labels": labels, "slave_id": agent, "state": state })
    }

    #[test]
    fn only_a_running_instance_on_another_agent_counts() {
        let bound = ["alone", "alone", "namesake", "replicated", "staging"].map(|name| task("f", name, "a", "TASK_RUNNING"));
        let mut all = bound.to_vec();
        all.push(task("other", "namesake", "b", "TASK_RUNNING"));
        all.push(task("f", "replicated", "b", "TASK_RUNNING"));
        all.push(task("f", "staging", "b", "TASK_STAGING"));
        assert_eq!(without_other_instance(&bound, &all, "a"), ["alone", "namesake", "staging"]);
    }
}
