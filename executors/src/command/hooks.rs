//! Runs the hooks of a task's [`Lifecycle`] around its start and its SIGTERM.

use futures_util::future::{Either, ready, select};
use libprocess::Node;

use super::{
    Executor,
    checks::{FOREVER, Outcome},
};
use crate::{
    kill_mode,
    lifecycle::{Hook, Lifecycle},
    runner::{Boxed, Started, TaskCommand},
};

impl Executor {
    /// The future runs the hook, and returns why it has failed.
    fn hook(&self, choose: fn(Lifecycle) -> Option<Hook>, node: Node) -> Option<Boxed<Option<String>>> {
        let task = &self.task.as_ref()?.info;
        Some(match choose(Lifecycle::of(task).ok()??)? {
            Hook::Sleep(pause) => Box::pin(async move {
                node.sleep(pause.min(FOREVER)).await;
                None
            }),
            Hook::Probe(probe, headers) => {
                let run = self.probe(task, probe, headers, FOREVER);
                Box::pin(async move {
                    match run.await.unwrap_or_else(Outcome::Failed) {
                        Outcome::Responded(_) => None,
                        outcome => outcome.failure(),
                    }
                })
            }
        })
    }

    pub(super) fn start_with_hook(&self, command: TaskCommand, node: Node) -> Boxed<Result<Started, String>> {
        let start = self.runner.start(command);
        let Some(hook) = self.hook(|lifecycle| lifecycle.post_start, node) else { return start };
        let runner = self.runner.clone();
        Box::pin(async move {
            let Started { pid, ended } = start.await?;
            match select(ended, hook).await {
                Either::Left((status, _)) => Ok(Started { pid, ended: Box::pin(ready(status)) }),
                Either::Right((None, ended)) => Ok(Started { pid, ended }),
                Either::Right((Some(cause), ended)) => {
                    runner.kill().await;
                    let _killed = ended.await;
                    Err(format!("its postStart hook has failed: {cause}"))
                }
            }
        })
    }

    pub(super) fn terminate_after_hook(&self, node: Node) -> Boxed<()> {
        let hook = self.hook(|lifecycle| lifecycle.pre_stop, node.clone());
        let runner = self.runner.clone();
        let main_pid = self.task.as_ref().and_then(|task| task.main_pid);
        let is_main_only = self.task.as_ref().is_some_and(|task| kill_mode::is_main(&task.info));
        let terminate = move || if is_main_only { runner.terminate_main(main_pid, node) } else { runner.terminate() };
        let Some(hook) = hook else { return terminate() };
        Box::pin(async move {
            if let Some(cause) = hook.await {
                tracing::warn!("the preStop hook has failed: {cause}");
            }
            terminate().await;
        })
    }
}
