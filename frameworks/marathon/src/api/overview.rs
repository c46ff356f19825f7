//! `GET /framework`: the queue and the tasks, in the form that all frameworks have.

use libprocess::http::Response;
use mesos_framework::{http::Overview, tasks::Task};
use serde_json::Value;

use super::{Call, ask};
use crate::{DESCRIPTOR, error::Result, model::Id, scheduler};

impl Call {
    /// An owner is the id of an app or pod.
    pub(super) async fn overview(&self) -> Result<Response> {
        let config = &self.shared.config;
        let mut overview = Overview::default();
        for definition in self.members(&Id::root()) {
            let owner = definition.id.as_str();
            if self.request.query.get("owner").is_some_and(|wanted| wanted != owner) {
                continue;
            }
            let role = definition.spec.effective_role(config);
            let status = self.status(&definition.id).await?;
            if status.queued > 0 {
                let why = self.explain(&definition, &status);
                let reason = why["reasons"].get(0).and_then(Value::as_str);
                overview.add_demand(owner, status.queued as u32, &role, reason);
            }
            for instance in &status.instances {
                for live in instance.live_tasks() {
                    let mut task = Task::new(live.id.clone(), owner, instance.agent_id.clone(), role.clone());
                    task.location = instance.location.clone();
                    task.has_started = live.started_at.is_some();
                    task.is_killing = instance.kill_at.is_some();
                    overview.add_task(&task);
                }
            }
        }
        let id = ask(&self.shared.scheduler, scheduler::Message::FrameworkId).await?;
        Ok(overview.response(&DESCRIPTOR, &config.framework_name, id.as_ref(), &config.address(&self.shared.node)))
    }
}
