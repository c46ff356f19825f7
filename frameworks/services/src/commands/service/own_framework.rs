//! What the removal of a stack does to the work of a framework that it runs, such as the apps of a Marathon.
//!
//! Only the masters know whether that framework has tasks, so the command adds this effect to the scheduler's plan.

use mesos_client::{
    changes::counted,
    failure::Failure,
    plan::{Action, Effect},
    remote::escaped,
};
use serde::Deserialize;

use super::client::Client;
use crate::model::StackView;

#[derive(Deserialize)]
struct Page {
    rows: Vec<Framework>,
}

#[derive(Deserialize)]
struct Framework {
    name: String,
    state: String,
    active_tasks: u32,
}

/// With `scheduler: true`, the tasks are the stack's own work, which its name covers.
pub(super) async fn effect_of_removal(client: &Client, stack: &StackView) -> Option<Effect> {
    if !stack.services.iter().any(|service| service.framework) {
        return None;
    }
    let tears_down = stack.services.iter().any(|service| service.teardown);
    effect(&stack.name, tears_down, active_tasks(client, &stack.name).await)
}

/// The masters tear a framework down only if it has the stack's principal, which one with a join token of its own has not.
pub(super) async fn require_teardown(client: &Client, stack: &StackView) -> Result<(), Failure> {
    let name = &stack.name;
    if stack.services.iter().any(|service| service.teardown)
        && let Some(count @ 1..) = active_tasks(client, name).await
    {
        return Err(Failure::new(format!(
            "the stack {name} is removed, but its framework has another principal, and still has {}; to kill them, run \
             `mesos framework remove {name}`",
            counted(count, "task")
        )));
    }
    Ok(())
}

/// `None` unless the masters show the caller a framework with this name.
async fn active_tasks(client: &Client, name: &str) -> Option<u32> {
    if !client.rest().knows_masters {
        return None;
    }
    let cluster = client.cluster();
    let path = format!("/master/ui/frameworks?limit=500&search={}", escaped(name));
    let page: Page = cluster.read(cluster.require_leader().await.ok()?, &path).await.ok()?;
    let own = page.rows.iter().filter(|framework| framework.name == name && framework.state != "completed");
    own.map(|framework| framework.active_tasks).reduce(u32::saturating_add)
}

fn effect(name: &str, tears_down: bool, tasks: Option<u32>) -> Option<Effect> {
    let (action, description) = match tasks {
        Some(0) => return None,
        Some(count) if tears_down => (Action::Stop, format!("kill {} of the framework {name}", counted(count, "task"))),
        None if tears_down => (Action::Stop, format!("kill all tasks that the framework {name} may have")),
        Some(count) => {
            let tasks = counted(count, "task");
            let advice = format!("afterwards, `mesos framework remove {name}` kills them");
            (Action::Break, format!("leave {tasks} of the framework {name} running without a scheduler; {advice}"))
        }
        // Many programs enrol only to keep state in the masters.
        None => return None,
    };
    Some(Effect::implied(action, name, description))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_of_the_framework_need_consent() {
        let action = |tears_down, tasks| effect("marathon", tears_down, tasks).map(|effect| effect.action);
        assert_eq!(
            [Some(2), None, Some(0)].map(|tasks| action(true, tasks)),
            [Some(Action::Stop), Some(Action::Stop), None]
        );
        assert_eq!([Some(2), None, Some(0)].map(|tasks| action(false, tasks)), [Some(Action::Break), None, None]);
        assert!(effect("marathon", true, Some(2)).unwrap().consent().is_some());
    }
}
