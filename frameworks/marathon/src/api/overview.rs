//! `GET /framework`: the queue, the tasks and the workloads of a user, in the form that all frameworks have.

use libprocess::{collections::Collect, http::Response};
use mesos_framework::{http::Overview, tasks::Task};
use serde_json::json;

use super::{Call, ask, ok};
use crate::{
    DESCRIPTOR,
    access::Rights,
    catalog::{Catalog, Edit},
    error::{Error, Result},
    model::Id,
    scheduler,
};

impl Call {
    /// The apps and pods with instances whose configuration a user submitted. Stopping scales them to 0.
    pub(super) async fn workloads(&self, stop: bool) -> Result<Response> {
        self.rights.check_administers()?;
        let missing = || Error::Status(400, "The query parameter 'author' must name a user.".into());
        let user = self.request.query.get("author").ok_or_else(missing)?;
        let mut own = self.members(&Id::root());
        own.retain(|definition| definition.author.as_ref() == Some(user) && definition.spec.instances() > 0);
        let ids = Vec::from_iter(own.iter().map(|definition| definition.id.clone()));
        if stop && !ids.is_empty() {
            let ids = ids.clone();
            let scale_to_zero = move |catalog: &Catalog, _: &Rights| {
                let current = ids.iter().filter_map(|id| catalog.get(id));
                Ok(current.map(|one| (one.id.clone(), Edit::put(one.spec.with_instances(0)))).collect_map())
            };
            self.change_with(true, false, scale_to_zero).await?;
        }
        ok(json!({ "workloads": ids }))
    }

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
                let reason = why.reasons.first().map(String::as_str);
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
