//! `POST /master/kill`: kills a task. A restricted local user may kill only their own tasks.

use libprocess::http::{Request, Response};
use mesos_http::acl::Action;
use mesos_protocol::ids::{FrameworkId, TaskId};
use serde::Deserialize;

use crate::master::Master;

#[derive(Deserialize)]
struct Kill {
    task_id: TaskId,
    /// Needed only if several frameworks have a task of that id.
    framework_id: Option<FrameworkId>,
}

/// Kills a task, if it is clear which one is meant.
pub(crate) fn answer(master: &mut Master, request: &Request) -> Response {
    if request.method != "POST" {
        return Response::error(405, "use POST to kill a task");
    }
    let kill: Kill = match serde_json::from_slice(&request.body) {
        Ok(kill) => kill,
        Err(error) => {
            let why = format!("the body is not {{\"task_id\": ..., \"framework_id\": ...}}: {error}");
            return Response::error(400, &why);
        }
    };
    match which(master, &kill) {
        Ok(framework) => {
            if let Some(caller) = request.restricted_user()
                && caller.name().is_none_or(|name| user_of(master, &framework, &kill.task_id) != Some(name))
            {
                return caller.refuse("kill another user's task");
            }
            let owner = master.state.frameworks.get(&framework).and_then(|known| known.info.principal.as_deref());
            if let Err(denied) = master.approver_of(request).check_owner(Action::TeardownFrameworks, owner) {
                return denied.into();
            }
            mesos_http::security::audit(request, "killing a task", &kill.task_id);
            master.kill((framework.clone(), kill.task_id.clone()), None, None);
            Response::json(&serde_json::json!({ "framework_id": framework, "task_id": kill.task_id }))
        }
        Err(refused) => refused,
    }
}

fn user_of<'a>(master: &'a Master, framework: &FrameworkId, task: &TaskId) -> Option<&'a str> {
    let framework = master.state.frameworks.get(framework)?;
    Some(framework.tasks.get(task)?.task.user.as_deref().unwrap_or(&framework.info.user))
}

fn which(master: &Master, kill: &Kill) -> Result<FrameworkId, Response> {
    let task = &kill.task_id;
    let wanted = |id: &FrameworkId| kill.framework_id.as_ref().is_none_or(|wanted| wanted == id);
    let frameworks =
        master.state.frameworks.iter().filter(|(id, framework)| wanted(id) && framework.tasks.contains_key(task));
    let mut found = frameworks.map(|(id, _)| id.clone());
    match (found.next(), found.next()) {
        (Some(framework), None) => Ok(framework),
        (Some(_), Some(_)) => {
            Err(Response::error(409, &format!("several frameworks have a task {task}; set framework_id to choose one")))
        }
        (None, _) => Err(Response::error(404, &format!("no task {task} runs; `mesos tasks` shows those that do"))),
    }
}
