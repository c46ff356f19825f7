//! `GET /v2/failure/ID`: the last failed task of an app or pod, with the end of its output.

use libprocess::http::Response;
use mesos_framework::sandbox::{self, Excerpt};
use serde_json::{Value, json};

use super::{Call, ask, ok};
use crate::{
    app::{instance::Failure, launch},
    error::{Error, Result},
    model::{Id, Spec},
    scheduler,
};

impl Call {
    pub(super) async fn last_failure(&self, id: &Id) -> Result<Response> {
        self.state.catalog.get(id).filter(|found| found.runs()).ok_or_else(|| Error::not_found("app", id))?;
        let Some(failure) = self.status(id).await?.failure else { return ok(Value::Null) };
        let output = self.output(&failure).await;
        ok(json!({ "task": failure.task_id, "message": failure.message, "output": output }))
    }

    async fn output(&self, failure: &Failure) -> Option<Excerpt> {
        let spec = &self.state.catalog.versions(&failure.app_id).find(|one| one.version == failure.version)?.spec;
        if !self.rights.reads_sandboxes(spec) || self.request.restricted_user().is_some() {
            return None;
        }
        let framework = ask(&self.shared.scheduler, scheduler::Message::FrameworkId).await.ok()??;
        let task = &failure.task_id;
        let directory = match spec {
            Spec::App(app) if app.has_custom_executor() => sandbox::directory(framework, launch::custom_executor_id(task)),
            Spec::App(_) => sandbox::directory(framework, task),
            _ => {
                let (_, instance) = Id::of_task(task.as_str())?;
                let attempt = task.as_str().rsplit('.').next()?.parse().ok()?;
                format!("{}/tasks/{task}", sandbox::directory(framework, launch::pod_executor_id(instance, attempt)))
            }
        };
        Excerpt::read(&self.shared.node, failure.agent_address?, &directory).await
    }
}
