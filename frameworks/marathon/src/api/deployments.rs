//! `/v2/deployments`

use libprocess::http::Response;
use serde_json::{Value, json};

use super::{Call, ask, deployed, empty, ok, views::readiness_results};
use crate::{
    deployment::Plan,
    error::{Error, Result},
    registry::Message,
};

impl Call {
    pub(super) async fn deployments(&self, method: &str, path: &[&str]) -> Result<Response> {
        let running: Vec<_> = self.state.running.values().cloned().collect();
        let unknown = |id: &str| Error::Status(404, format!("DeploymentPlan {id} does not exist"));
        let find = |id: &str| running.iter().find(|(plan, _)| plan.record.id == id).ok_or_else(|| unknown(id));
        match (method, path) {
            ("GET", []) => {
                let mut list = Vec::new();
                for (plan, step) in &running {
                    list.push(self.deployment_json(plan, *step).await?);
                }
                ok(list.into())
            }
            ("GET", [id]) => {
                let Ok((plan, step)) = find(id) else {
                    let record = self.state.ended.values().find(|record| record.id == *id);
                    let visible = record.filter(|record| !self.state.catalog.hides_version(record.version));
                    return ok(json!(visible.ok_or_else(|| unknown(id))?));
                };
                let mut value = self.deployment_json(plan, *step).await?;
                value["state"] = json!(plan.record.state);
                value["deadline"] = json!(plan.record.deadline);
                value["maxFailures"] = json!(plan.record.max_failures);
                if !plan.is_final_removal(*step) {
                    value["pendingRemovals"] = plan.late_removals().iter().map(|one| one.id.as_str()).collect();
                }
                ok(value)
            }
            ("DELETE", [id]) => {
                let version = find(id)?.0.record.version;
                let rights = self.rights.clone();
                if self.flag("force", false)? {
                    return ask(&self.registry, |reply| Message::Cancel(version, rights, reply)).await?.map(|()| empty(202));
                }
                Ok(deployed(200, &*ask(&self.registry, |reply| Message::Revert(version, rights, reply)).await??))
            }
            _ => Err(self.no_route()),
        }
    }

    async fn deployment_json(&self, plan: &Plan, step: usize) -> Result<Value> {
        let (mut value, mut actions) = (plan.to_json(), Vec::new());
        if let Some(current) = plan.steps.get(step) {
            for definition in &current.definitions {
                let mut action = current.action(definition);
                action["readinessCheckResults"] = match definition.app() {
                    Some(app) if !app.readiness_checks.is_empty() => {
                        readiness_results(definition, &self.status(&definition.id).await?)
                    }
                    _ => json!([]),
                };
                actions.push(action);
            }
        }
        let affected =
            |pods: bool| plan.affected().filter(|one| one.is_pod() == pods).map(|one| one.id.as_str()).collect::<Value>();
        value["affectedApps"] = affected(false);
        value["affectedPods"] = affected(true);
        value["currentActions"] = actions.into();
        value["currentStep"] = plan.steps.len().min(step + 1).into();
        value["totalSteps"] = plan.steps.len().into();
        Ok(value)
    }
}
