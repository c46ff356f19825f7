//! `POST /master/kill`: kills a task. A restricted local user may kill only their own tasks.

use libprocess::http::{Request, Response};
use mesos_http::acl::{Approver, Denied};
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
    let approver = master.approver_of(request);
    match which(master, &kill, &approver) {
        Ok(framework) => {
            if let Some(caller) = request.restricted_user()
                && caller.name().is_none_or(|name| user_of(master, &framework, &kill.task_id) != Some(name))
            {
                return caller.refuse("kill another user's task");
            }
            if let Err(denied) = authorize(master, &framework, &kill.task_id, &approver) {
                return denied.into();
            }
            mesos_http::security::audit(request, "killing a task", &kill.task_id);
            master.kill_for_operator((framework.clone(), kill.task_id.clone()));
            Response::json(&serde_json::json!({ "framework_id": framework, "task_id": kill.task_id }))
        }
        Err(refused) => refused,
    }
}

fn user_of<'a>(master: &'a Master, framework: &FrameworkId, task: &TaskId) -> Option<&'a str> {
    let framework = master.state.frameworks.get(framework)?;
    Some(framework.tasks.get(task)?.task.user.as_deref().unwrap_or(&framework.info.user))
}

fn authorize(master: &Master, framework: &FrameworkId, task: &TaskId, approver: &Approver) -> Result<(), Denied> {
    match master.state.frameworks.get(framework).zip(master.state.task(framework, task)) {
        Some((framework, active)) => master.authorize_kill(approver, &active.task, &framework.info),
        None => Ok(()),
    }
}

fn which(master: &Master, kill: &Kill, approver: &Approver) -> Result<FrameworkId, Response> {
    let task = &kill.task_id;
    let wanted = |id: &FrameworkId| kill.framework_id.as_ref().is_none_or(|wanted| wanted == id);
    let frameworks =
        master.state.frameworks.iter().filter(|(id, framework)| wanted(id) && framework.tasks.contains_key(task));
    let found: Vec<&FrameworkId> = frameworks.map(|(id, _)| id).collect();
    // Another role's task with the same id does not make a member's request ambiguous.
    let is_candidate = |id: &&FrameworkId| approver.serves_all_roles() || authorize(master, id, task, approver).is_ok();
    let mut candidates = found.iter().copied().filter(is_candidate);
    match (candidates.next().or(found.first().copied()), candidates.next()) {
        (Some(framework), None) => Ok(framework.clone()),
        (Some(_), Some(_)) => {
            Err(Response::error(409, &format!("several frameworks have a task {task}; set framework_id to choose one")))
        }
        (None, _) => Err(Response::error(404, &format!("no task {task} runs; `mesos tasks` shows those that do"))),
    }
}
