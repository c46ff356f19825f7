//! `mesos exec`: runs a command in a task's container, as a session of the agent's operator API.

pub(crate) mod input;

use std::io::{self, IsTerminal};

use clap::Args;
use mesos_client::session::{Session, executor_container};
use mesos_framework::workloads::State;
use mesos_http::session::task_container;
use mesos_protocol::{container::TtyInfo, task::CommandInfo};

use super::{logs, on, workload::details::summary};
use crate::{
    failure::Failure,
    output::Stream,
    remote::{Remote, RemoteFlags, replies::Task},
    run::NOT_RUN,
    table::printable,
    workloads::{Target, Workloads},
};

pub(crate) const EXAMPLES: &str = "\
The exit status is the command's, 128+n after signal n, or 125 if the command was not started or the agent was lost.

Examples:
  mesos exec web
  mesos exec web -- ls -l
  mesos exec -i shop.db-0 -- psql <dump.sql";

#[derive(Args, Debug)]
pub(crate) struct ExecArgs {
    #[command(flatten)]
    remote: RemoteFlags,
    /// Pass standard input to the command.
    #[arg(long, short)]
    interactive: bool,
    /// Give the command a terminal.
    #[arg(long, short)]
    tty: bool,
    /// User to run the command as [default: the task's user].
    #[arg(long)]
    user: Option<String>,
    /// The framework's id or name, needed if several frameworks have such a task.
    #[arg(long, value_name = "ID")]
    framework: Option<String>,
    /// A workload, an instance or a task. Of several instances, the first running one is used.
    #[arg(value_name = "NAME")]
    task: String,
    /// The program and its arguments. Put `--` before it if it has options [default: an interactive sh].
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<String>,
}

pub(super) fn run(mut args: ExecArgs) -> Result<(), Failure> {
    if args.command.is_empty() {
        args.command.push("sh".to_owned());
        args.interactive = true;
        args.tty |= io::stdin().is_terminal() && io::stdout().is_terminal();
    }
    let terminal = input::Terminal::prepare()?;
    let outcome = on(&args.remote, async |cluster| {
        let session = session_in_task(cluster, &args).await?;
        let command = CommandInfo { user: args.user.clone(), ..CommandInfo::program(&args.command[0], &args.command[1..]) };
        match run_in(&session, command, &terminal, args.interactive, args.tty).await? {
            0 => Ok(()),
            code => Err(Failure::silent(code)),
        }
    });
    outcome.map_err(|failure| if failure.why.is_empty() { failure } else { failure.with_code(NOT_RUN) })
}

/// Returns the command's exit status.
pub(crate) async fn run_in(
    session: &Session,
    mut command: CommandInfo,
    terminal: &input::Terminal,
    interactive: bool,
    tty: bool,
) -> Result<u8, Failure> {
    if tty {
        command = command.env("TERM", std::env::var("TERM").unwrap_or_else(|_| "xterm".into()));
    }
    let output = session.launch(&command, tty.then(|| TtyInfo { window: input::window() })).await?;
    terminal.forward(session, interactive, tty)?;
    output.copy(Stream::write).await?;
    session.exit_code().await
}

/// The active task that has the name, or else an instance of the workload that has it.
async fn choose_task(cluster: &Remote, args: &ExecArgs) -> Result<Task, Failure> {
    let framework = args.framework.as_deref();
    let mut target = Target::find(cluster, &args.task, framework).await?;
    if target.workload.is_some() {
        target.task.take_if(|task| task.is_over());
    }
    target.note_hidden_workload(&args.task);
    let workload = match (target.task, target.workload) {
        (Some(task), _) => return Ok(task),
        (None, Some(workload)) => workload,
        (None, None) => return Err(Workloads::open(cluster, framework).await?.unknown("exec", &args.task, &[]).await),
    };
    let instances = &workload.view.instances;
    // An instance that fails its health check is still worth a look.
    for state in [State::Running, State::Degraded, State::Deploying] {
        if let Some(instance) = instances.iter().find(|one| one.state == state)
            && let Some(task) = &instance.task
        {
            if instances.len() > 1 {
                eprintln!("mesos: using the instance {}", printable(&instance.name));
            }
            return logs::find(cluster, task.as_str(), Some(&workload.framework_id)).await;
        }
    }
    Err(Failure::new(format!("{} is not running\n{}", args.task, summary(&workload))))
}

async fn session_in_task(cluster: &Remote, args: &ExecArgs) -> Result<Session, Failure> {
    let task = choose_task(cluster, args).await?;
    if args.framework.is_none()
        && cluster.tasks(&[("task_id", &task.id)]).await?.iter().filter(|task| !task.is_over()).count() > 1
    {
        return Err(Failure::new(format!("several frameworks run a task {}; set --framework", args.task)));
    }
    session_in(cluster, &task, &args.task).await
}

/// `name` is what the user calls the task.
pub(crate) async fn session_in(cluster: &Remote, task: &Task, name: &str) -> Result<Session, Failure> {
    let not_running = || Failure::new(format!("task {name} is not running; it is {}", task.state));
    if task.is_over() {
        return Err(not_running());
    }
    let agent = task.agent_address.ok_or_else(not_running)?;
    let executor = executor_container(cluster, agent, &task.framework_id, &task.executor_id).await?;
    Session::new(cluster, agent, &task_container(&task.json, executor.ok_or_else(not_running)?))
}
