//! Runs commands beside the task at its framework's request, such as the hooks and probes of a service.
//!
//! A task opts in with the label [`LABEL`]. Requests and replies are framework messages in JSON. Either can be lost, so the
//! framework repeats a request until it has the reply. The command runs once for each `run`.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::{AbortHandle, Either, abortable, select};
use libprocess::{os::process::describe_status, prelude::*};
use mesos_protocol::{labels::TaskLabel, messages::agent_executor::ToAgent, task::CommandInfo, units::display_duration};
use serde::{Deserialize, Serialize};

use super::{
    Executor, Message,
    task::{Phase, task_environment},
};
use crate::{backups::Transfer, moves::VolumeCopy, runner::TaskCommand};

/// The key of the label, whose value must be `true`.
pub const LABEL: &str = TaskLabel::Requests.key();

/// The number of names, and so of commands that can run at one time.
const MAX_NAMES: usize = 16;
const MAX_TIMEOUT: Duration = secs(30 * 24 * 3600);

/// A message from the framework.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    /// The purpose, such as `join`. One command runs for each name; a request for another run waits until it has ended.
    pub name: String,
    /// Tells a new request from a repeated one.
    pub run: String,
    /// A script for `sh -c`. Without one, the reply has the task's CPU time, in seconds.
    pub script: Option<String>,
    /// Added to the task's environment.
    pub environment: Vec<(String, String)>,
    /// The command is killed after this time.
    pub timeout: Duration,
    /// Runs in place of `script`, which is then only for executors that lack transfers. It cancels an earlier run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer: Option<Transfer>,
    /// The same holds for this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<VolumeCopy>,
}

/// The result of a request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reply {
    /// That of the request.
    pub name: String,
    /// That of the request.
    pub run: String,
    /// Why the command failed.
    pub failure: Option<String>,
    /// The last 2 KiB of its standard output.
    pub output: String,
}

/// The latest run for each name.
pub(super) type Runs = BTreeMap<String, Run>;

/// Its command is killed when it is dropped.
pub(super) struct Run {
    id: String,
    reply: Arc<OnceLock<Reply>>,
    is_sent: bool,
    abort: AbortHandle,
}

impl Drop for Run {
    fn drop(&mut self) {
        self.abort.abort();
    }
}

impl Executor {
    pub(super) fn on_request(&mut self, data: &[u8], ctx: &mut Context<Self>) {
        let Some(task) = self.task.as_ref().filter(|task| task.info.labels.get(LABEL) == Some("true")) else {
            return tracing::info!(bytes = data.len(), "the command executor ignores framework messages");
        };
        let request: Request = match serde_json::from_slice(data) {
            Ok(request) => request,
            Err(error) => return tracing::warn!(%error, "ignoring an invalid request"),
        };
        let is_full = self.runs.len() >= MAX_NAMES;
        match self.runs.get_mut(&request.name) {
            Some(run) if run.id == request.run => {
                run.is_sent = false;
                return self.send_replies(ctx);
            }
            Some(run) if run.reply.get().is_none() && request.transfer.is_none() && request.copy.is_none() => return,
            None if is_full => return tracing::warn!("ignoring a request: there are at most {MAX_NAMES} names"),
            _ if task.phase != Phase::Running => return,
            _ => {}
        }

        let Request { name, run, script, environment: added, timeout, transfer, copy } = request;
        let own = task.info.command.as_ref();
        let mut environment = own.map(|own| task_environment(&self.environment, own, &task.info)).unwrap_or_default();
        environment.extend(added);
        let command = script.map(|script| TaskCommand {
            command: CommandInfo::shell(script),
            environment,
            sandbox: self.sandbox.clone(),
        });
        let (node, runner) = (ctx.node(), self.runner.clone());
        let own_node = node.clone();
        let work = async move {
            let result = match (command, transfer, copy) {
                (Some(command), Some(transfer), _) => runner.transfer(transfer, own_node, command).await,
                (Some(command), None, Some(copy)) => runner.copy_volume(copy, own_node, command.sandbox).await,
                (Some(command), None, None) => {
                    let (status, output) = runner.capture_command(command).await?;
                    return Ok(((!status.success()).then(|| describe_status(status)), output));
                }
                (None, ..) => return runner.cpu_time().await.map(|time| (None, time.as_secs_f64().to_string())),
            };
            Ok(match result {
                Ok(output) => (None, output),
                Err(error) => (Some(error.to_string()), String::new()),
            })
        };
        let reply = Arc::new(OnceLock::new());
        let (slot, key, id) = (reply.clone(), name.clone(), run.clone());
        let (finished, abort) = abortable(async move {
            let (failure, output) = match select(pin!(work), pin!(node.sleep(timeout.min(MAX_TIMEOUT)))).await {
                Either::Left((Ok(result), _)) => result,
                Either::Left((Err(error), _)) => (Some(format!("could not run: {error}")), String::new()),
                Either::Right(_) => (Some(format!("timed out after {}", display_duration(timeout))), String::new()),
            };
            slot.get_or_init(|| Reply { name, run, failure, output });
        });
        ctx.pipe(finished, |_| Message::Done);
        self.runs.insert(key, Run { id, reply, is_sent: false, abort });
    }

    pub(super) fn send_replies(&mut self, ctx: &mut Context<Self>) {
        for run in self.runs.values_mut().filter(|run| !run.is_sent) {
            let Some(reply) = run.reply.get() else { continue };
            run.is_sent = true;
            let data = serde_json::to_vec(reply).expect("a reply has only text");
            self.session.agent.post(ToAgent::Message { data: data.into() }, ctx);
        }
    }
}
