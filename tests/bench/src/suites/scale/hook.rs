//! The hook of `hook_cost`, which accepts every task. The masters start this program as their module.

use std::process::ExitCode;

use libprocess::prelude::*;
use mesos_module::hook::{Changes, Request};

use crate::suites::ha::daemons::Outcome;

/// A module gets no arguments, so the masters start this program through a link with this name.
const PROGRAM: &str = "accept-all";

struct AcceptAll;

impl Actor for AcceptAll {
    type Args = ();
    type Message = Request;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(AcceptAll)
    }

    async fn handle(&mut self, request: Request, _: &mut Context<Self>) -> Result<(), Exit> {
        request.reply.send(Ok(Changes::new()));
        Ok(())
    }
}

/// Returns `None` unless this process was started as the hook.
pub(crate) fn run_if_started() -> Option<ExitCode> {
    if !std::path::Path::new(&std::env::args_os().next()?).ends_with(PROGRAM) {
        return None;
    }
    Some(mesos_module::main(async |module| {
        module.actor::<AcceptAll>(()).start().await?;
        Ok(())
    }))
}

/// Creates the link in `directory`, and returns the masters' flags.
pub(super) fn install(directory: &std::path::Path) -> Outcome<Vec<String>> {
    let file = directory.join(PROGRAM);
    std::os::unix::fs::symlink(std::env::current_exe()?, &file)?;
    let modules = serde_json::json!({ "libraries": [{ "file": file, "modules": [{ "name": "accept" }] }] });
    Ok(vec![format!("--modules={modules}"), "--hooks=accept".to_owned()])
}
