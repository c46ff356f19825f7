//! The actor for one run of a process. It starts the process, tells the executor how it ended, and exits.

use std::{process::ExitStatus, sync::Arc};

use libprocess::prelude::*;

use super::{Host, Logs, executor::Message};
use crate::runner::TaskCommand;

#[derive(Clone)]
pub(super) struct Args {
    pub(super) executor: Pid<Message>,
    /// The position of the process in the plan.
    pub(super) position: usize,
    pub(super) host: Arc<dyn Host>,
    pub(super) command: TaskCommand,
    pub(super) logs: Logs,
}

pub(super) struct Run {
    args: Args,
    pid: Option<i32>,
}

impl Actor for Run {
    type Args = Args;
    type Message = Result<ExitStatus, String>;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        // The executor waits for this, so a later signal to all processes cannot miss this one.
        let started = args.host.start(args.command.clone(), args.logs.clone()).await;
        let pid = started.as_ref().ok().and_then(|started| started.pid);
        ctx.pipe(async move { started?.ended.await }, |ended| ended);
        Ok(Run { args, pid })
    }

    async fn handle(&mut self, ended: Self::Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.args.executor.send(Message::Ended(self.args.position, ended)).await?;
        ctx.exit(Exit::Normal);
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({ "pid": self.pid, "logs": self.args.logs.directory }))
    }
}
