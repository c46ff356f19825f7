//! The commands that change the instances of a service: `scale`, `restart` and `replace`.

use mesos_client::{
    changes::{self, Report},
    failure::Failure,
    output,
    plan::{self, Action, ApplyError, Consent, Effect, Operation, Plan, Progress, unreachable::OnAgent},
};
use mesos_framework::workloads::Change;
use serde::Serialize;
use serde_json::json;

use super::{ChangeFlags, client::Client, views, wait::Rollout};
use crate::model::{ReplaceRequest, RestartRequest, ScalePlan, ScaleRequest, ServiceView, StackView, VolumeView};

/// Changes services. Each change prints its effect, and returns the stack as it is afterwards.
pub(super) struct Control<'a> {
    pub(super) client: &'a Client,
    pub(super) flags: &'a ChangeFlags,
    pub(super) as_json: bool,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Request {
    Scale(ScaleRequest),
    Restart(RestartRequest),
    Replace(ReplaceRequest),
}

struct ServiceChange<'a> {
    control: &'a Control<'a>,
    /// The service's route.
    path: String,
    /// `STACK.SERVICE`.
    group: String,
    request: Request,
    /// Printed once the change is accepted.
    description: String,
    /// The service has no other instance to get the data from.
    has_one_instance: bool,
    /// The volume of an instance that is replaced.
    old_volumes: Vec<OnAgent>,
    rollout: Rollout,
}

impl Control<'_> {
    pub(super) async fn scale(&self, name: &str, request: ScaleRequest) -> Result<StackView, Failure> {
        let (stack, service, None) = self.client.find_service(name).await? else {
            return Err(Failure::new(format!("{name}: expected a service, not one of its instances")));
        };
        let description = changes::scaling(&format!("{stack}.{}", service.name), service.wanted, request.instances);
        self.run(&stack, &service, Request::Scale(request), description).await
    }

    pub(super) async fn restart(&self, name: &str) -> Result<StackView, Failure> {
        let (stack, service, index) = self.client.find_service(name).await?;
        let group = format!("{stack}.{}", service.name);
        let description = match index {
            Some(index) => format!("restarting {group}-{index}"),
            None => changes::restarting(&group, service.wanted),
        };
        self.run(&stack, &service, Request::Restart(RestartRequest { index }), description).await
    }

    /// Restarts one service after the other.
    pub(super) async fn restart_stack(&self, name: &str) -> Result<StackView, Failure> {
        let mut stack = self.client.stack(name).await?;
        let with_instances = stack.services.iter().filter(|service| service.wanted > 0);
        let groups = Vec::from_iter(with_instances.map(|service| format!("{name}.{}", service.name)));
        if groups.is_empty() {
            Report::new(self.as_json).line(changes::restarting(name, 0u32))?;
        }
        for group in groups {
            stack = self.restart(&group).await?;
        }
        Ok(stack)
    }

    pub(super) async fn replace(&self, name: &str, destroy_data: bool, force: bool) -> Result<StackView, Failure> {
        let (stack, service, Some(index)) = self.client.find_service(name).await? else {
            return Err(Failure::new(format!("{name}: expected an instance, as in STACK.SERVICE-0")));
        };
        let instance = service.instances.iter().find(|instance| instance.index == index);
        let place = instance.and_then(|instance| instance.hostname.as_ref()).map(|host| format!(" on {host}"));
        let fate = if destroy_data { "destroying" } else { "keeping" };
        let description =
            format!("replacing {name}{} with an empty instance, and {fate} its old data", place.unwrap_or_default());
        let request = ReplaceRequest { index, destroy_data, force, start_empty: self.flags.consent.yes };
        self.run(&stack, &service, Request::Replace(request), description).await
    }

    async fn run(
        &self,
        stack: &str,
        service: &ServiceView,
        request: Request,
        description: String,
    ) -> Result<StackView, Failure> {
        let name = &service.name;
        // The dependents of a replaced instance have to learn its new address.
        let rollout = match request {
            Request::Replace(_) => Rollout::of_stack(stack),
            Request::Scale(_) | Request::Restart(_) => Rollout::of_service(stack, name),
        };
        let path = format!("stacks/{stack}/services/{name}");
        let mut change = ServiceChange {
            control: self,
            path,
            group: format!("{stack}.{name}"),
            request,
            description,
            has_one_instance: service.wanted == 1,
            old_volumes: Vec::new(),
            rollout,
        };
        self.flags.run(self.client, &mut change).await?;
        Ok(change.rollout.view.expect("the reply to the change has the stack"))
    }

    pub(super) fn print(&self, stack: &StackView) -> Result<(), Failure> {
        if self.as_json { output::json(&json!(stack)) } else { output::line(views::summary(stack)) }
    }
}

impl Operation for ServiceChange<'_> {
    async fn plan(&mut self) -> Result<Plan, Failure> {
        let client = self.control.client;
        let group = &self.group;
        match self.request {
            Request::Scale(ScaleRequest { instances, .. }) => {
                let planned = client.get::<ScalePlan>(&format!("{}/scale?instances={instances}", self.path)).await;
                Ok(client.rest().planned(planned).await?.effects)
            }
            Request::Restart(_) => Ok(Plan::from_iter([Change::Restart.effect(group)])),
            Request::Replace(ReplaceRequest { index, destroy_data, .. }) => {
                let prefix = format!("{group}.{index}.");
                let is_own = |volume: &VolumeView| volume.state == "used" && volume.id.starts_with(&prefix);
                self.old_volumes = client.volumes(is_own).await?;
                let mut plan = Plan::from_iter([Effect::named(Action::Update, group, &self.description)]);
                if self.has_one_instance && !self.old_volumes.is_empty() && !destroy_data {
                    let description = format!("run {group} without its data, which no other instance has");
                    plan.push(Effect::implied(Action::Break, group, description));
                }
                Ok(plan)
            }
        }
    }

    async fn apply(&mut self, plan: &Plan) -> Result<(), ApplyError> {
        let action = match self.request {
            Request::Scale(_) => "scale",
            Request::Restart(_) => "restart",
            Request::Replace(_) => "replace",
        };
        // The consent may have come from a terminal.
        if let Request::Replace(request) = &mut self.request {
            request.start_empty |= plan.needs(Consent::Yes);
        }
        let path = format!("/v1/{}/{action}", self.path);
        self.rollout.view = Some(self.control.client.apply(&path, &self.request, plan).await?);
        let report = Report::new(self.control.as_json);
        report.line(&self.description)?;
        Ok(report.side_effects(plan)?)
    }

    async fn progress(&mut self) -> Result<Progress, Failure> {
        let client = self.control.client;
        let progress = self.rollout.progress(client).await?;
        let destroys_data = matches!(self.request, Request::Replace(ReplaceRequest { destroy_data: true, .. }));
        if !destroys_data || !client.rest().knows_masters || !matches!(progress, Progress::Up | Progress::Done) {
            return Ok(progress);
        }
        match plan::volumes::destruction(client.cluster(), &self.old_volumes).await? {
            Progress::Done => Ok(progress),
            unfinished => Ok(unfinished),
        }
    }
}
