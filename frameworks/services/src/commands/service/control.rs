//! The commands that change a stack without a new revision: `scale`, `restart`, `replace` and `down`.

use mesos_client::{
    changes::{self, Report},
    failure::Failure,
    output,
    remote::escaped,
    table::printable,
};
use serde::Serialize;
use serde_json::json;

use super::{
    DownArgs,
    client::Client,
    views,
    wait::{self, WaitFlags},
};
use crate::model::{ReplaceRequest, RestartRequest, ScaleRequest, ServiceView, StackView, VolumeView};

/// Changes services. Each change prints its effect, and returns the stack as it is afterwards.
pub(super) struct Control<'a> {
    pub(super) client: &'a Client,
    pub(super) wait: &'a WaitFlags,
    pub(super) as_json: bool,
}

impl Control<'_> {
    pub(super) async fn scale(&self, name: &str, request: ScaleRequest) -> Result<StackView, Failure> {
        let (stack, service, None) = self.client.find_service(name).await? else {
            return Err(Failure::new(format!("{name}: expected a service, not one of its instances")));
        };
        self.confirm_scale(&stack, &service, request.instances).await?;
        let effect = changes::scaling(&format!("{stack}.{}", service.name), service.wanted, request.instances);
        self.apply(&stack, &service, "scale", &request, effect).await
    }

    /// Fewer instances of a keyed service each hold more replicas, for which they may be too small.
    async fn confirm_scale(&self, stack: &str, service: &ServiceView, instances: u32) -> Result<(), Failure> {
        if !service.keyed || instances >= service.wanted {
            return Ok(());
        }
        let path = format!("stacks/{stack}/services/{}/scale?instances={instances}", service.name);
        // A scheduler of release 0.5.0 lacks this route.
        let warnings: Vec<String> = self.client.list(&path).await.unwrap_or_default();
        for warning in &warnings {
            eprintln!("warning: {}", printable(warning));
        }
        if warnings.is_empty() || output::confirm("Scale down anyway?", false) {
            Ok(())
        } else {
            Err(Failure::new(format!("{stack}.{} was not scaled", service.name)))
        }
    }

    pub(super) async fn restart(&self, name: &str) -> Result<StackView, Failure> {
        let (stack, service, index) = self.client.find_service(name).await?;
        let group = format!("{stack}.{}", service.name);
        let effect = match index {
            Some(index) => format!("restarting {group}-{index}"),
            None => changes::restarting(&group, service.wanted),
        };
        self.apply(&stack, &service, "restart", &RestartRequest { index }, effect).await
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
        let effect =
            format!("replacing {name}{} with an empty instance, and {fate} its old data", place.unwrap_or_default());
        self.apply(&stack, &service, "replace", &ReplaceRequest { index, destroy_data, force }, effect).await
    }

    async fn apply(
        &self,
        stack: &str,
        service: &ServiceView,
        action: &str,
        body: &impl Serialize,
        effect: String,
    ) -> Result<StackView, Failure> {
        let path = format!("stacks/{stack}/services/{}/{action}", service.name);
        let view = self.client.send_once("POST", &path, body).await?;
        Report::new(self.as_json).line(effect)?;
        if self.wait.follows_rollout() { wait::until_ready(self.client, stack, None, self.wait).await } else { Ok(view) }
    }

    pub(super) fn print(&self, stack: &StackView) -> Result<(), Failure> {
        if self.as_json { output::json(&json!(stack)) } else { output::line(views::summary(stack)) }
    }
}

/// The volumes of replaced instances no longer belong to the stack, so `down` does not destroy them.
async fn confirm_unowned_volumes(client: &Client, stack: &str) -> Result<(), Failure> {
    let mut volumes: Vec<VolumeView> = client.list("volumes").await?;
    volumes.retain(|volume| volume.state == "unknown" && volume.id.split('.').next() == Some(stack));
    for VolumeView { id, .. } in &volumes {
        let advice =
            format!("`mesos service volumes destroy {id}` destroys it, which needs an administrator once the stack is gone");
        eprintln!("warning: {}", printable(&format!("the volume {id} stays, because no instance owns it; {advice}")));
    }
    if volumes.is_empty() || output::confirm("Remove the stack anyway?", false) {
        return Ok(());
    }
    Err(Failure::new(format!("{stack} was not removed")))
}

pub(crate) fn down(args: &DownArgs, as_json: bool) -> Result<(), Failure> {
    let DownArgs { stack, destroy_data, change } = args;
    Client::with(&change.scheduler, async |client| {
        let before = client.stack(stack).await?;
        if *destroy_data {
            confirm_unowned_volumes(client, stack).await?;
        }
        let () = client.send_once("DELETE", &format!("stacks/{}?destroy_data={destroy_data}", escaped(stack)), &()).await?;
        let instances: u32 = before.services.iter().map(|service| service.wanted).sum();
        let data = if *destroy_data { ", and destroying its volumes" } else { "" };
        Report::new(as_json)
            .line(format_args!("removing {stack} with {}{data}", changes::counted(instances, "instance")))?;
        let result = match change.wait.is_set() {
            false => "stopping",
            true if wait::until_down(client, stack, &change.wait).await? => "down, and keeps its volumes",
            true => "removed",
        };
        if as_json {
            output::json(&json!({ "stack": stack, "result": result }))
        } else {
            output::line(format!("{stack} is {result}"))
        }
    })
}
