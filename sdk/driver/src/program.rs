//! A program that is one framework: reads its flags, starts a node, runs the framework until it ends.

use std::{future::poll_fn, pin::pin, process::ExitCode, task::Poll, time::Duration};

use clap::{Args, Command, FromArgMatches, error::ErrorKind};
use libprocess::{Actor, Exit, Node, os::blocking, time::secs};

use crate::{
    Event,
    flags::{Flags, same_dashes},
    identity::IdentityFlags,
    logging, scheduler,
};

/// Runs a framework as the whole program. The exit status is 0 after [`Exit::Normal`], 1 after any other exit (with the
/// reason on stderr), and 2 for invalid flags.
///
/// It reads [`Flags`], `--ip`, `--port`, `--cluster_key`, `--join_token`, `--credential`, `--context` and `--log_level`, also
/// from `MESOS_MASTER` and so on, and `--insecure`. After `mesos login` it needs none of them.
pub fn main<F>(args: F::Args) -> ExitCode
where
    F: Actor,
    F::Message: From<Event>,
{
    mesos_node::advice::install();
    let program = match read() {
        Ok(program) => program,
        // Help and version come this way as well, with 0.
        Err(error) => {
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    logging::to_stderr(&program.log_level, false);
    let ended = blocking::wait(live::<F>(program, args));
    logging::flush();
    match ended {
        Exit::Normal => ExitCode::SUCCESS,
        Exit::Failed(why) => fail(&why),
        other => fail(&other.to_string()),
    }
}

fn fail(why: &str) -> ExitCode {
    eprintln!("error: {why}");
    ExitCode::FAILURE
}

/// Flags of a framework's program.
#[derive(Args, Clone, Debug)]
struct Program {
    #[command(flatten)]
    framework: Flags,
    /// IP address to listen on [default: the local address that routes to the master].
    #[arg(long, env = "MESOS_IP")]
    ip: Option<std::net::IpAddr>,
    /// Port to listen on; 0 picks a free one.
    #[arg(long, env = "MESOS_PORT", default_value_t = 0)]
    port: u16,
    #[command(flatten)]
    identity_flags: IdentityFlags,
    /// Set by `read`.
    #[arg(skip)]
    identity: mesos_node::identity::NodeIdentity,
    /// Log level: error, warn, info, debug or trace, or a filter such as `libprocess=debug,warn`.
    #[arg(long = "log_level", env = "MESOS_LOG_LEVEL", default_value = "warn")]
    log_level: logging::Level,
}

fn read() -> Result<Program, clap::Error> {
    let name = std::env::args().next().unwrap_or_default();
    let name = name.rsplit('/').next().unwrap_or_default().to_owned();
    // A context can name the masters instead.
    let optional = |master: clap::Arg| master.required(false).default_value("").hide_default_value(true);
    let mut command = same_dashes(Program::augment_args(Command::new(name)).mut_arg("master", optional));
    let mut program = Program::from_arg_matches(&command.try_get_matches_from_mut(std::env::args_os())?)?;
    let master = Some(program.framework.master.as_str()).filter(|master| !master.is_empty());
    program.identity = program.identity_flags.clone().into();
    let masters = program.identity.select(master).map_err(|why| command.error(ErrorKind::ValueValidation, why))?;
    program.framework.master = masters.ok_or_else(|| {
        command
            .error(ErrorKind::MissingRequiredArgument, "no cluster is selected; set --master, or run `mesos login ADDRESS`")
    })?;
    Ok(program)
}

async fn live<F>(program: Program, args: F::Args) -> Exit
where
    F: Actor,
    F::Message: From<Event>,
{
    let node = match program.identity.start(Node::builder(), &program.framework.master, program.ip, program.port).await {
        Ok(node) => node,
        Err(why) => return Exit::failed(why),
    };
    let ended = run::<F>(&node, program.framework, args).await;
    node.shut_down(secs(5)).await;
    ended
}

/// Runs one framework on a node, until it has exited and its driver has finished any teardown.
///
/// Returns the framework's exit reason, or the reason it failed to start.
pub async fn run<F>(node: &Node, flags: Flags, args: F::Args) -> Exit
where
    F: Actor,
    F::Message: From<Event>,
{
    run_with_teardown_timeout::<F>(node, flags, args, scheduler::FAREWELL_MAX).await
}

/// Like [`run`], but waits at most `teardown_timeout` for the teardown. If the teardown is lost, the master removes the framework
/// after its failover timeout.
pub async fn run_with_teardown_timeout<F>(node: &Node, flags: Flags, args: F::Args, teardown_timeout: Duration) -> Exit
where
    F: Actor,
    F::Message: From<Event>,
{
    if let Err(why) = crate::join(node, flags).await {
        return why;
    }
    let framework = match node.spawn::<F>("framework", args).await {
        Ok(framework) => framework,
        Err(libprocess::SpawnError::Failed(why)) => return why,
        Err(error) => return error.into(),
    };
    let ended = node.exit_reason(&framework).await;
    if let Some(driver) = node.find::<scheduler::Message>("driver") {
        let (mut said, mut over) = (pin!(node.wait_for_exit(&driver)), pin!(node.sleep(teardown_timeout)));
        poll_fn(|cx| match (said.as_mut().poll(cx), over.as_mut().poll(cx)) {
            (Poll::Pending, Poll::Pending) => Poll::Pending,
            _ => Poll::Ready(()),
        })
        .await;
    }
    ended
}

#[cfg(test)]
mod tests {
    use libprocess::{
        Context,
        testing::{seeds, simulate},
    };

    use super::*;

    /// Exits with the reason that it receives.
    struct Quitter;

    impl Actor for Quitter {
        type Args = ();
        type Message = Exit;

        async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
            Ok(Quitter)
        }

        async fn handle(&mut self, reason: Exit, _ctx: &mut Context<Self>) -> Result<(), Exit> {
            Err(reason)
        }
    }

    #[test]
    fn reason_is_known_after_the_exit() {
        simulate(seeds(3), async |sim| {
            let node = sim.node("10.0.0.1:5050").start().await;
            sim.expect_panics("bug");
            for reason in [Exit::failed("refused"), Exit::Panic("bug".into()), Exit::Normal, Exit::Shutdown] {
                let actor = node.spawn::<Quitter>("quitter", ()).await.unwrap();
                actor.tell(reason.clone()).unwrap();
                sim.clock().advance(secs(1)).await;
                assert_eq!(node.exit_reason(&actor).await, reason);
            }
        });
    }
}
