//! The task in which `mesos run --like` runs its command. It lasts while this client renews its lease.

use std::{convert::Infallible, pin::pin, time::Duration};

use futures_util::future::{Either, select};
use libprocess::time::{millis, secs};
use mesos_client::{
    commands::{LikeCommand, LikeRequest},
    failure::Failure,
    rest::Wait,
    table::printable,
};
use mesos_protocol::ids::TaskId;

use super::{
    client::{Client, SchedulerFlags},
    runs::{failure_of, start},
};
use crate::model::{EndRequest, RunRequest, RunView, Size, StartedRun};

const RENEWAL_INTERVAL: Duration = secs(10);
/// The exit status after SIGKILL.
const KILLED: u8 = 137;

pub(crate) fn run(request: &LikeRequest<'_>, command: &dyn LikeCommand) -> Result<u8, Failure> {
    let LikeRequest { service, cpus, mem, disk, waits, .. } = *request;
    Client::with(&SchedulerFlags { services: None, remote: request.remote.clone() }, async |client| {
        let request = RunRequest { job: None, size: Size { cpus, mem, disk } };
        let (stack, StartedRun { run, prologue }) = start(client, service, &request).await?;
        let task = CommandTask { client, path: format!("stacks/{stack}/runs/{}", run.id), stack };
        let prologue = prologue.unwrap_or_default();
        let (exit_code, result) = match select(command.interrupted(), pin!(task.run(command, &prologue, waits))).await {
            Either::Left((code, _)) => (None, Ok(code)),
            Either::Right((result, _)) => (result.clone().ok(), result),
        };
        task.end(exit_code).await;
        result
    })
}

struct CommandTask<'a> {
    client: &'a Client,
    stack: String,
    path: String,
}

impl CommandTask<'_> {
    async fn run(&self, command: &dyn LikeCommand, prologue: &str, waits: bool) -> Result<u8, Failure> {
        let cluster = self.client.cluster();
        let task = self.until_running(waits).await?;
        let result = match select(command.run(cluster, task.as_str(), prologue), pin!(self.keep())).await {
            Either::Left((result, _)) => result,
            Either::Right((never, _)) => match never {},
        };
        // The end of the task kills the command, as when the hook `init` fails or the memory runs out.
        if result == Ok(KILLED) || result.as_ref().is_err_and(|failure| !failure.why.is_empty()) {
            cluster.node.sleep(secs(2)).await;
            if let Ok(run) = self.renew().await {
                self.check(&run).await?;
            }
        }
        result
    }

    async fn renew(&self) -> Result<RunView, Failure> {
        self.client.send_repeatable(&format!("{}/renew", self.path), &()).await
    }

    async fn until_running(&self, waits: bool) -> Result<TaskId, Failure> {
        let node = &self.client.cluster().node;
        let wait = Wait::new(node, Some(secs(3)));
        let mut has_explained = false;
        loop {
            let run = self.renew().await?;
            self.check(&run).await?;
            match run.task {
                Some(task) if run.started.is_some() => return Ok(task),
                None if wait.is_over() && !has_explained => {
                    let line = printable(&format!("the task is {}", run.progress.unwrap_or_default()));
                    if !waits {
                        return Err(Failure::new(line));
                    }
                    eprintln!("mesos: {line}");
                    has_explained = true;
                }
                _ => {}
            }
            node.sleep(millis(200)).await;
        }
    }

    /// A scheduler that is away grants a new lease when it returns.
    async fn keep(&self) -> Infallible {
        loop {
            self.client.cluster().node.sleep(RENEWAL_INTERVAL).await;
            let _ = self.renew().await;
        }
    }

    async fn check(&self, run: &RunView) -> Result<(), Failure> {
        match &run.failure {
            Some(why) => {
                Err(failure_of(self.client, &self.stack, run, &format!("the command's task has ended: {why}")).await)
            }
            None => Ok(()),
        }
    }

    /// Without the scheduler, the task ends with its lease.
    async fn end(&self, exit_code: Option<u8>) {
        let path = format!("{}/end", self.path);
        let request = EndRequest { exit_code };
        self.client.cluster().node.within(secs(3), self.client.send_repeatable::<RunView>(&path, &request)).await;
    }
}
