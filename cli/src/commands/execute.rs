//! `mesos-execute`: runs one task or task group, and prints its status updates.

mod flags;

use std::{sync::mpsc, time::Duration};

use mesos_driver::{Flags, prelude::*};
use mesos_protocol::executor::ExecutorInfo;

pub(crate) use self::flags::{EXAMPLES, ExecuteArgs};
use super::{complain, on};
use crate::{failure::Failure, identity, output};

/// How long to wait for a matching offer before saying so.
const HINT_AFTER: Duration = secs(10);

const TEARDOWN_TIMEOUT: Duration = secs(2);

const HINT: &str = "hint";
const KILL: &str = "kill";

pub(super) fn run(args: &ExecuteArgs, as_json: bool) -> Result<(), Failure> {
    let mut plan = args.plan(as_json).map_err(Failure::new)?;
    on(&args.authenticated_remote().map_err(Failure::new)?, async |cluster| {
        let (mut role, mut user) = (args.role.clone(), args.user.clone());
        identity::apply_member_defaults(cluster, &mut role, &mut user).await;
        plan.framework.roles = vec![role.unwrap_or_default()];
        let flags = Flags { user, ..Flags::of_master(cluster.master_list()) };
        let (failures, failure) = mpsc::channel();
        match mesos_driver::run_with_teardown_timeout::<Execute>(&cluster.node, flags, (plan, failures), TEARDOWN_TIMEOUT)
            .await
        {
            Exit::Normal => failure.try_recv().map_or(Ok(()), Err),
            other => Err(other.into()),
        }
    })
}

/// What to launch.
#[derive(Clone)]
struct Plan {
    framework: FrameworkInfo,
    /// Set for a task group.
    executor: Option<ExecutorInfo>,
    tasks: Vec<TaskInfo>,
    kill_after: Option<Duration>,
    as_json: bool,
}

impl Plan {
    /// The launch with this offer's reserved or unreserved resources, if they suffice.
    fn operation(&self, offer: &Offer) -> Option<Operation> {
        let (mut executor, mut tasks, mut free) = (self.executor.clone(), self.tasks.clone(), offer.resources.clone());
        free.unallocate();
        let of_executor = executor.iter_mut().map(|executor| &mut executor.resources);
        for wanted in tasks.iter_mut().map(|task| &mut task.resources).chain(of_executor) {
            wanted.unallocate();
            if !free.contains(wanted) {
                *wanted = free.find(wanted)?;
            }
            free.subtract_what_is_there(wanted);
        }
        for task in &mut tasks {
            task.agent_id = offer.agent_id.clone();
        }
        let Some(executor) = executor else { return Some(Operation::Launch { tasks }) };
        let executor = Box::new(ExecutorInfo { framework_id: Some(offer.framework_id.clone()), ..executor });
        Some(Operation::LaunchGroup { executor, tasks })
    }

    fn resources(&self) -> Resources {
        let mut sum = self.executor.as_ref().map_or_else(Resources::none, |executor| executor.resources.clone());
        for task in &self.tasks {
            sum.add(&task.resources);
        }
        sum
    }
}

#[derive(Debug)]
enum Message {
    Event(Event),
    Hint,
    Kill,
}

impl From<Event> for Message {
    fn from(event: Event) -> Message {
        Message::Event(event)
    }
}

struct Execute {
    /// A task is removed from the plan when it ends.
    plan: Plan,
    driver: Driver,
    launched: bool,
    failures: mpsc::Sender<Failure>,
}

impl Actor for Execute {
    type Args = (Plan, mpsc::Sender<Failure>);
    type Message = Message;

    async fn start((plan, failures): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let driver = Driver::subscribe(plan.framework.clone(), ctx).await?;
        ctx.after(HINT_AFTER, HINT, Message::Hint);
        Ok(Execute { plan, driver, launched: false, failures })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Event(Event::Subscribed { framework_id, .. }) => {
                self.print(format!("Subscribed with ID {framework_id}"))
            }
            Message::Event(Event::Offers(offers)) => {
                for offer in offers {
                    self.on_offer(offer, ctx);
                }
            }
            Message::Event(Event::Update(update)) => self.on_update(&update, ctx),
            Message::Event(Event::Error(why) | Event::Refused { why, .. }) => return Err(Exit::failed(why)),
            Message::Event(_) => {}
            Message::Hint => {
                let hint = format!("waiting for an offer of {}; `mesos agents` shows what is free", self.plan.resources());
                complain(&hint, self.plan.as_json);
            }
            Message::Kill => {
                for task in &self.plan.tasks {
                    self.driver.kill(&task.task_id);
                }
            }
        }
        Ok(())
    }
}

impl Execute {
    fn on_offer(&mut self, offer: Offer, ctx: &mut Context<Self>) {
        let operation = if self.launched { None } else { self.plan.operation(&offer) };
        let Some(operation) = operation else {
            return self.driver.decline(offer, Filters::default());
        };
        let ids = self.plan.tasks.iter().map(|task| task.task_id.as_str()).collect::<Vec<_>>().join(", ");
        self.print(match self.plan.executor {
            Some(_) => format!("Submitted task group with tasks {{ {ids} }} to agent '{}'", offer.agent_id),
            None => format!("Submitted task '{ids}' to agent '{}'", offer.agent_id),
        });
        self.driver.accept([offer], [operation], Filters::default());
        self.driver.suppress([]);
        self.launched = true;
        ctx.cancel(HINT);
    }

    fn on_update(&mut self, status: &TaskStatus, ctx: &mut Context<Self>) {
        if self.plan.as_json {
            let _ = output::line(String::from_utf8_lossy(&mesos_v1::json::encode(&mesos_v1::TaskStatus::from(status))));
        }
        self.print(describe(status));
        if let Some(delay) = self.plan.kill_after.take_if(|_| status.state == TaskState::Running) {
            ctx.after(delay, KILL, Message::Kill);
        }
        if !status.state.is_terminal() {
            return;
        }
        if status.state != TaskState::Finished {
            let _ = self.failures.send(Failure::new(format!("task '{}' ended as {}", status.task_id, status.state)));
        }
        self.plan.tasks.retain(|task| task.task_id != status.task_id);
        if self.plan.tasks.is_empty() {
            ctx.exit(Exit::Normal);
        }
    }

    /// A closed stdout does not stop the task.
    fn print(&self, text: String) {
        if !self.plan.as_json {
            let _ = output::line(text);
        }
    }
}

fn describe(status: &TaskStatus) -> String {
    let lines = [
        Some(format!("Received status update {} for task '{}'", status.state, status.task_id)),
        status.message.as_ref().map(|message| format!("message: '{message}'")),
        status.source.map(|source| format!("source: {source}")),
        status.reason.map(|reason| format!("reason: {reason}")),
        status.healthy.map(|healthy| format!("healthy?: {}", u8::from(healthy))),
    ];
    lines.into_iter().flatten().collect::<Vec<_>>().join("\n  ")
}
