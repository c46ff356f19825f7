//! Apps and pods in the form that all frameworks share.

use libprocess::http::Response;
use mesos_driver::access::Approver;
use mesos_framework::workloads::{InstanceView, Problem, SecretUse, State, WorkloadView};
use serde::Serialize;

use super::{Call, queue::Explanation, views};
use crate::{
    app::{Status, instance::Instance},
    error::Result,
    model::{Definition, Id, Spec, Time, app::EVERY_AGENT},
};

/// An instance's name has this many of the last digits of its id.
const NAME_DIGITS: usize = 6;

/// What an app or pod is doing.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Activity {
    Delayed,
    Waiting,
    Deploying,
    Suspended,
    Unhealthy,
    Running,
}

impl Activity {
    pub(super) fn of(why: &Explanation, status: &Status) -> Activity {
        let [staged, running, _, unhealthy] = views::counts(status.instances.iter());
        match () {
            () if status.queued > 0 && !status.delay.is_zero() => Activity::Delayed,
            () if status.queued > 0 && staged == 0 && !why.reasons.is_empty() => Activity::Waiting,
            () if why.deployment.is_some() => Activity::Deploying,
            () if why.wanted == 0 && running == 0 => Activity::Suspended,
            () if unhealthy > 0 => Activity::Unhealthy,
            () => Activity::Running,
        }
    }

    fn state(self) -> State {
        match self {
            Activity::Delayed | Activity::Unhealthy => State::Degraded,
            Activity::Waiting => State::Waiting,
            Activity::Deploying => State::Deploying,
            Activity::Suspended => State::Stopped,
            Activity::Running => State::Running,
        }
    }
}

impl Call {
    pub(super) async fn list_workloads(&self) -> Result<Response> {
        let mut workloads = Vec::new();
        for definition in self.members(&Id::root()) {
            let status = self.status(&definition.id).await?;
            let mut view = self.describe(&definition, &status);
            if let Some(agent) = self.request.query.get("agent")
                && status.instances.iter().any(|instance| instance.agent_id.as_str() == agent)
            {
                let mut rollout = self.rollout(&definition).await?;
                rollout.is_on_every_agent = definition.spec.as_app().has_flag(EVERY_AGENT);
                view.rollouts.push(rollout);
            }
            workloads.push(view);
        }
        self.shared.routes.lock().add_to(&mut workloads, self.shared.node.clock().now());
        Ok(mesos_framework::workloads::list_workloads(workloads, &self.request))
    }

    pub(super) fn record_routes(&self) -> Response {
        let node = &self.shared.node;
        let approver = Approver::of(node, &self.request);
        self.shared.routes.lock().record(&self.request, &approver, node.clock().now()).unwrap_or_else(Response::from)
    }

    pub(super) fn describe(&self, definition: &Definition, status: &Status) -> WorkloadView {
        let id = definition.id.as_str();
        let why = self.explain(definition, status);
        let activity = Activity::of(&why, status);
        let mut view = WorkloadView::new(definition.spec.kind(), id, activity.state());
        view.ready = why.serving as u32;
        view.wanted = why.wanted as u32;
        view.reasons = why.reasons;
        view.last_task = status.failure.as_ref().map(|failure| failure.task_id.clone());
        view.page = format!("services{id}").split('/').map(str::to_owned).collect();
        view.keywords = definition.spec.as_app().labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
        view.instances = status.instances.iter().flat_map(|instance| containers(definition, instance)).collect();
        view.secrets = secrets(definition, status);

        let mut current = status.instances.iter().filter(|one| one.generation == definition.generation);
        let unhealthy = current.find_map(|one| one.unhealthy_task(self.shared.now()));
        if why.is_failing
            && let Some(cause) = view.reasons.pop()
        {
            view.report(Problem::Failing, cause);
            view.failed_task = view.last_task.clone();
        } else if view.state == State::Degraded || unhealthy.is_some() {
            view.failed_task = unhealthy.map(|task| task.id.clone());
            view.problem = Some(Problem::Failing);
        } else if activity == Activity::Waiting {
            view.problem = Some(Problem::Waiting);
            view.lacks_offers = status.offers.as_ref().is_some_and(|log| log.rejections.is_empty());
        }
        if why.outdated > 0 {
            view.reasons.push(format!("instances of another version: {}", why.outdated));
        }
        view
    }
}

fn secrets(definition: &Definition, status: &Status) -> Vec<SecretUse> {
    let oldest_launch = status.instances.iter().filter(|one| one.is_active()).map(|one| one.staged_at).min();
    let mut uses = SecretUse::of_names(&definition.spec.used_secrets());
    for used in &mut uses {
        used.oldest_launch = oldest_launch.map(|time| time.since(Time::default()).as_secs());
    }
    uses
}

/// One view for an instance of an app, and one for each container of a pod.
fn containers(definition: &Definition, instance: &Instance) -> Vec<InstanceView> {
    let digits = instance.id.get(instance.id.len().saturating_sub(NAME_DIGITS)..).unwrap_or_default();
    let name = format!("{}-{digits}", definition.id.as_str().trim_start_matches('/'));
    let state = match () {
        () if instance.kill_at.is_some() => State::Stopping,
        () if instance.is_ready() => State::Running,
        () if instance.unreachable_since.is_some() || instance.is_healthy() == Some(false) => State::Degraded,
        () => State::Deploying,
    };
    let mut views = Vec::new();
    for task in instance.live_tasks() {
        let mut view = InstanceView::new(&name, state);
        // The id of a pod's task ends with the container and the attempt.
        if let (Spec::Pod(_), Some(container)) = (&definition.spec, task.id.as_str().rsplit('.').nth(1)) {
            view.name = format!("{name}.{container}");
            view.group = Some(name.clone());
        }
        view.task = Some(task.id.clone());
        view.agent = Some(instance.agent_id.clone());
        view.address = task.host_ports().first().map(|port| format!("{}:{port}", instance.host()));
        views.push(view);
    }
    views
}
