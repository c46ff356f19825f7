//! One actor per deployment. It gives the apps of each step their targets and waits until they have converged.
//!
//! Every step is idempotent, so after a restart or a leader change the deployment begins again at its first step.

use std::sync::Arc;

use futures_util::future::join_all;
use libprocess::prelude::*;
use serde_json::{Value, json};

use crate::{
    app,
    catalog::plan::{Step, late_removals},
    model::{Action, Definition, Time},
    registry::{self, Apps},
    shared::Shared,
};

/// The end of the reason of a deployment that Marathon reverts by itself.
pub(crate) const ROLLED_BACK: &str = "is being rolled back";

/// The stored part of a deployment. Its definitions are those of the same version.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Record {
    pub(crate) id: String,
    pub(crate) version: Time,
    /// When it is rolled back.
    pub(crate) deadline: Option<Time>,
    /// It is rolled back when this many new tasks of one app have failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) max_failures: Option<u32>,
    pub(crate) state: State,
    /// Why it failed.
    pub(crate) reason: Option<String>,
    /// The deployment that reverted or overrode it.
    pub(crate) successor: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    Running,
    Succeeded,
    Failed,
}

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) record: Record,
    /// Includes groups.
    pub(crate) changed: Vec<Arc<Definition>>,
    pub(crate) steps: Vec<Step>,
}

impl Plan {
    /// The apps and pods that it locks.
    pub(crate) fn affected(&self) -> impl Iterator<Item = &Arc<Definition>> {
        self.changed.iter().filter(|definition| !definition.spec.is_group())
    }

    /// The omitted apps and pods that keep running until the others are proven.
    pub(crate) fn late_removals(&self) -> &[Arc<Definition>] {
        late_removals(&self.steps)
    }

    /// Whether the late removals have begun at this step. They cannot be undone.
    pub(crate) fn is_final_removal(&self, step: usize) -> bool {
        !self.late_removals().is_empty() && step + 1 >= self.steps.len()
    }

    /// Whether the first step destroys the volumes of this app, which a command has removed.
    pub(crate) fn destroys_volumes_first(&self, made: &Definition) -> bool {
        let destroys_volumes = made.is_removed() && !made.keeps_volumes && made.spec.as_app().is_resident();
        destroys_volumes && made.watch.is_some() && self.late_removals().iter().all(|late| late.id != made.id)
    }

    /// The part that `keeps` accepts. The steps keep their numbers.
    pub(crate) fn filtered(&self, keeps: impl Fn(&Definition) -> bool) -> Plan {
        let kept = |all: &[Arc<Definition>]| all.iter().filter(|one| keeps(one)).cloned().collect::<Vec<_>>();
        let steps = self.steps.iter().map(|step| Step { definitions: kept(&step.definitions), announces: step.announces });
        Plan { record: self.record.clone(), changed: kept(&self.changed), steps: steps.collect() }
    }

    pub(crate) fn to_json(&self) -> Value {
        let steps: Value = self.steps.iter().map(Step::to_json).collect();
        json!({ "id": self.record.id, "version": self.record.version, "steps": steps })
    }

    /// Clients require `original` and `target`. They have no members, so that events do not grow with the number of apps.
    pub(crate) fn in_event(&self) -> Value {
        let mut plan = self.to_json();
        for root in ["original", "target"] {
            plan[root] = json!({ "id": "/" });
        }
        plan
    }

    pub(crate) fn step_event(&self, step: usize) -> Value {
        json!({ "plan": self.in_event(), "currentStep": self.steps.get(step).map(Step::to_json) })
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Progress {
    Step(usize),
    Succeeded,
    TimedOut,
    TasksFailed,
}

#[derive(Debug)]
pub(crate) enum Message {
    Begin(usize),
    TimedOut,
    TasksFailed,
}

#[derive(Clone)]
pub(crate) struct Deployment {
    pub(crate) shared: Arc<Shared>,
    pub(crate) registry: Pid<registry::Message>,
    pub(crate) apps: Apps,
    pub(crate) plan: Arc<Plan>,
    /// Whether the registry has been told of a timeout or of failing tasks.
    pub(crate) has_failed: bool,
}

impl Actor for Deployment {
    type Args = Deployment;
    type Message = Message;

    async fn start(deployment: Deployment, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        if let Some(deadline) = deployment.plan.record.deadline {
            ctx.after(deadline.since(deployment.shared.now()), "deadline", Message::TimedOut);
        }
        ctx.without_deadline(|ctx| ctx.pipe(std::future::ready(0), Message::Begin));
        Ok(deployment)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let progress = match message {
            // The rollback is on its way, and needs the omitted apps as they are.
            Message::Begin(step) if self.has_failed && self.plan.is_final_removal(step) && step < self.plan.steps.len() => {
                return Ok(());
            }
            Message::Begin(step) => self.begin(step, ctx),
            Message::TimedOut => Progress::TimedOut,
            Message::TasksFailed => Progress::TasksFailed,
        };
        self.has_failed |= matches!(progress, Progress::TimedOut | Progress::TasksFailed);
        // The registry awaits this actor's exit, so never wait for it. Failing here repeats the deployment.
        Ok(self.registry.tell(registry::Message::Progress(self.plan.record.version, progress))?)
    }

    fn inspect(&self) -> Inspection {
        Inspection(self.plan.to_json())
    }
}

impl Deployment {
    fn begin(&self, number: usize, ctx: &mut Context<Self>) -> Progress {
        if let Some(done) = number.checked_sub(1) {
            self.shared.publish("deployment_step_success", self.plan.step_event(done));
        }
        let Some(step) = self.plan.steps.get(number) else { return Progress::Succeeded };
        self.shared.publish("deployment_info", self.plan.step_event(number));
        let definitions = if step.announces { &[][..] } else { &step.definitions[..] };
        let converging = definitions.iter().filter_map(|definition| {
            let (shared, definition, app) =
                (self.shared.clone(), definition.clone(), self.apps.get(&definition.id)?.clone());
            // An update proves its instances as it replaces the old ones. A new app has none to replace.
            let needs_proof = definition.action == Action::Start && !self.plan.late_removals().is_empty();
            Some(async move {
                shared.call(&app, |reply| app::Message::Deploy(definition.clone(), reply)).await;
                if needs_proof {
                    shared.call(&app, app::Message::AwaitProof).await;
                }
            })
        });
        ctx.pipe(join_all(converging), move |_| Message::Begin(number + 1));
        for definition in definitions.iter().filter(|definition| definition.runs()) {
            self.await_failures(definition, ctx);
        }
        Progress::Step(number)
    }

    fn await_failures(&self, definition: &Definition, ctx: &mut Context<Self>) {
        let (Some(count), Some(app)) = (self.plan.record.max_failures, self.apps.get(&definition.id)) else { return };
        let (shared, app, version) = (self.shared.clone(), app.clone(), definition.version);
        let failed = async move { shared.call(&app, |reply| app::Message::AwaitFailures { version, count, reply }).await };
        ctx.pipe(failed, |()| Message::TasksFailed);
    }
}
