//! `mesos run --like`: a scheduler starts a task with a service's setting, and the command runs in that task as that of
//! `mesos exec` does.

use std::io::{self, IsTerminal};

use futures_util::future::{LocalBoxFuture, pending};
use mesos_client::{
    commands::{LikeCommand, LikeRequest},
    logs,
};
use mesos_protocol::task::CommandInfo;

use super::{NOT_RUN, RunArgs};
use crate::{
    commands::exec::{self, input::Terminal},
    failure::Failure,
    frameworks::BUILT_IN,
    remote::Remote,
    signals::{self, Inbox},
};

/// The flags for what the service decides.
pub(super) fn conflicts() -> Vec<clap::Id> {
    let of_task = ["name", "group", "gpus", "instances", "labels", "role", "user", "no_checkpoint"];
    let of_container = ["image", "pull", "network", "publish", "upload", "secret_variables", "secret_files", "secret_login"];
    of_task.into_iter().chain(of_container).map(clap::Id::from).chain(super::inherited::ids()).collect()
}

pub(super) fn run(args: &RunArgs, service: &str, as_json: bool) -> Result<(), Failure> {
    if as_json {
        return Err(Failure::new("--like passes the command's output on as it is; omit --json").with_code(2));
    }
    Terminal::hold_back_signals()?;
    let command = Command { args, signals: Inbox::watch()? };
    let request = LikeRequest {
        service,
        remote: args.remote(),
        cpus: args.cpus.map(|cpus| cpus.as_f64()),
        mem: args.mem.map(|mem| mem.0 as f64),
        disk: args.disk.map(|disk| disk.0 as f64),
        waits: !args.no_wait,
    };
    let run_like = BUILT_IN.iter().find_map(|framework| framework.commands.run_like).expect("one framework has services");
    match run_like(&request, &command) {
        Ok(0) => Ok(()),
        Ok(code) => Err(Failure::silent(code)),
        Err(failure) if failure.why.is_empty() => Err(failure),
        Err(failure) => Err(failure.with_code(NOT_RUN)),
    }
}

struct Command<'a> {
    args: &'a RunArgs,
    signals: Inbox,
}

impl Command<'_> {
    fn after(&self, prologue: &str) -> CommandInfo {
        let RunArgs { command, no_shell, variables, .. } = self.args;
        let mut words = vec!["-c".to_owned()];
        if command.is_empty() {
            words.push(format!("{prologue}exec sh"));
        } else if *no_shell || command.len() > 1 {
            words.extend([format!("{prologue}exec \"$@\""), "sh".to_owned()]);
            words.extend(command.iter().cloned());
        } else {
            words.push(format!("{prologue}{}", command[0]));
        }
        variables.iter().fold(CommandInfo::program("/bin/sh", &words), |command, (name, value)| command.env(name, value))
    }
}

impl LikeCommand for Command<'_> {
    fn run<'a>(&'a self, cluster: &'a Remote, task: &'a str, prologue: &'a str) -> LocalBoxFuture<'a, Result<u8, Failure>> {
        Box::pin(async move {
            let session = exec::session_in(cluster, &logs::find(cluster, task, None).await?, task).await?;
            let has_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
            exec::run_in(&session, self.after(prologue), &Terminal::new(), true, has_terminal).await
        })
    }

    fn interrupted(&self) -> LocalBoxFuture<'_, u8> {
        Box::pin(async {
            self.signals.unless_signalled(pending::<()>()).await;
            self.signals.first().map_or(NOT_RUN, signals::exit_code)
        })
    }
}
