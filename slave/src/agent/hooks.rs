//! Holds launches while the hooks review them. Pongs list their tasks, and kills overtake them.

use libprocess::prelude::*;
use mesos_access::secrets::{HasSecrets, Values};
use mesos_module::{Launch, Queue, Refusal, Verdict, Waiting};
use mesos_protocol::messages::executors::RunId;

use super::{Agent, Message};
use crate::status_updates::TaskKey;

#[derive(Default)]
pub(super) struct Reviews {
    queue: Queue<()>,
    last_ticket: u64,
}

impl Reviews {
    /// The master learns at the next registration that these tasks are not here.
    pub(super) fn drop_all(&mut self) {
        self.queue = Queue::default();
    }

    pub(super) fn tasks(&self) -> impl Iterator<Item = TaskKey> {
        self.queue.launches().flat_map(|launch| {
            launch.tasks().iter().filter_map(|task| Some((launch.framework().id.clone()?, task.task_id.clone())))
        })
    }

    pub(super) fn will_start(&self, run: &RunId) -> bool {
        self.queue.launches().any(|launch| launch.started_run() == Some(run))
    }
}

impl Agent {
    /// Starts a launch once the hooks, if there are any, have accepted it.
    pub(super) fn review(&mut self, launch: Launch, values: &Values, ctx: &mut Context<Self>) {
        let Some(hooks) = &self.args.hooks else { return self.start_launch(launch, values, ctx) };
        self.reviews.last_ticket += 1;
        let ticket = self.reviews.last_ticket;
        ctx.pipe(hooks.review(&launch), move |verdict| Message::Reviewed(ticket, verdict));
        self.reviews.queue.push(ticket, Waiting { launch, values: values.clone(), extra: () });
    }

    pub(super) fn on_reviewed(&mut self, ticket: u64, verdict: Verdict, ctx: &mut Context<Self>) {
        self.reviews.queue.decide(ticket, verdict);
        self.release_reviewed(ctx);
    }

    /// Kills the waiting launches that match, each with all its tasks.
    pub(super) fn kill_waiting(&mut self, matches: impl Fn(&Launch) -> bool, ctx: &mut Context<Self>) {
        while let Some(waiting) = self.reviews.queue.remove(|waiting| matches(&waiting.launch)) {
            self.refuse_waiting(waiting, &Refusal::killed(), ctx);
        }
        self.release_reviewed(ctx);
    }

    fn release_reviewed(&mut self, ctx: &mut Context<Self>) {
        while let Some((mut waiting, verdict)) = self.reviews.queue.pop_decided() {
            match verdict {
                Ok(changes) => {
                    waiting.launch.apply(&changes);
                    self.start_launch(waiting.launch, &waiting.values, ctx);
                }
                Err(refusal) => self.refuse_waiting(waiting, &refusal, ctx),
            }
        }
    }

    fn start_launch(&mut self, launch: Launch, values: &Values, ctx: &mut Context<Self>) {
        match launch {
            Launch::Command { after_ping, framework, task } => self.on_run_task(after_ping, *framework, *task, values, ctx),
            Launch::Executor(launch) => self.on_launch(*launch, values, ctx),
        }
    }

    fn refuse_waiting(&mut self, waiting: Waiting<()>, refusal: &Refusal, ctx: &mut Context<Self>) {
        let unneeded = self.reviews.queue.pass_on_executor(&waiting);
        let (after_ping, framework, tasks) = match waiting.launch {
            Launch::Command { after_ping, framework, task } => (after_ping, *framework, vec![*task]),
            Launch::Executor(mut launch) => {
                launch.executor.conceal();
                for task in &mut launch.tasks {
                    task.executor = Some(Box::new(launch.executor.clone()));
                }
                (launch.after_ping, launch.framework, launch.tasks)
            }
        };
        if let Some(admitted) = self.admit(after_ping, framework, tasks, &Values::new(), ctx) {
            self.refuse_tasks(&admitted, refusal.state, refusal.reason, &refusal.why, ctx);
        }
        if let Some(run) = unneeded {
            self.report_if_exited(run, None, ctx);
        }
    }
}
