//! Dispatches the commands that inspect or control a cluster, each in its own file.

pub(crate) mod access;
pub(crate) mod accounting;
pub(crate) mod actor;
mod agents;
pub(crate) mod call;
pub(crate) mod cluster;
mod completion;
mod config;
pub(crate) mod connections;
pub(crate) mod context;
mod dead_letters;
pub(crate) mod discovery;
pub(crate) mod doctor;
pub(crate) mod exec;
pub(crate) mod execute;
mod exits;
pub(crate) mod framework_state;
mod frameworks;
mod journal;
pub(crate) mod keys;
mod kill;
pub(crate) mod local;
pub(crate) mod login;
mod mailbox;
pub(crate) mod masters;
pub(crate) mod new;
pub(crate) mod operator;
pub(crate) mod outcome;
mod partitions;
pub(crate) mod ps;
pub(crate) mod registry;
pub(crate) mod resolve;
pub(crate) mod secret;
mod start;
mod state;
mod status;
mod tasks;
pub(crate) mod trace;
pub(crate) mod tree;
mod usage;
mod version;
pub(crate) mod why;
pub(crate) mod workload;

use std::process::ExitCode;

use clap::FromArgMatches;
use mesos_client::{deploy, logs};
pub(crate) use mesos_client::{
    json::{list, list_of, text},
    output::{complain, show},
    remote::on,
};
use serde_json::Value;

use crate::{
    args::{self, Cli, Command, RunCommand},
    config::Loaded,
    daemons,
    failure::Failure,
    frameworks::{LegacyCommand, StartCommand},
    run, top, watch,
};

/// Runs the command and returns its exit status.
pub(crate) fn run(cli: Cli) -> ExitCode {
    let as_json = cli.common.json;
    let carried = crate::logging::start(&cli).map_err(Failure::new).and_then(|()| {
        let carried = match &cli.watched {
            Some(matches) => watch::repeat(as_json, || {
                carry(Command::from_arg_matches(matches).map_err(Failure::new)?, &cli.config, as_json)
            }),
            None => carry(cli.command, &cli.config, as_json),
        };
        mesos_driver::logging::flush();
        carried
    });
    match carried {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure { code, why }) => {
            if !why.is_empty() {
                complain(&why, as_json);
            }
            ExitCode::from(code)
        }
    }
}

fn carry(command: Command, loaded: &Loaded, as_json: bool) -> Result<(), Failure> {
    let shown = loaded.values();
    match command {
        Command::Run(RunCommand::Run(args)) => run::run(args, as_json),
        Command::Local(args) => local::run(args, as_json),
        Command::Master(args) => daemons::master(args, shown, as_json),
        Command::Agent(args) => daemons::agent(args, shown, as_json),
        Command::Start(StartCommand::BuiltIn(args)) | Command::Legacy(LegacyCommand(args)) => {
            start::run(args, shown, as_json)
        }
        Command::Start(StartCommand::Separate(words)) => start::run_separate(&words),
        Command::Framework(command) => command.0.run(shown, as_json),
        Command::Tasks(args) => on(&args.remote.clone(), async |cluster| tasks::list(cluster, &args, as_json).await),
        Command::Deploy { file } => {
            let cli = workload::deploy::command_for(&file)?;
            carry(cli.command, &cli.config, as_json)
        }
        Command::List(args) => workload::list::run(&args, as_json),
        Command::Status { name, check, remote } => on(&remote, async |cluster| {
            let health = match &name {
                Some(name) => workload::details::status(cluster, name, as_json).await?,
                None => status::print(cluster, as_json).await?,
            };
            if check { health.require_good() } else { Ok(()) }
        }),
        Command::Agents(remote) => on(&remote, async |cluster| agents::list(cluster, as_json).await),
        Command::Lb(args) => discovery::lb(args, loaded, as_json),
        Command::Dns(args) => discovery::dns(args, as_json),
        Command::Masters(args) => masters::run(args, as_json),
        Command::FrameworkState(command) => framework_state::run(command, as_json),
        Command::Secret(command) => secret::run(command, as_json),
        Command::Registry(command) => registry::run(&command, as_json),
        Command::Frameworks(remote) => on(&remote, async |cluster| frameworks::list(cluster, as_json).await),
        Command::Usage(args) => on(&args.remote, async |cluster| accounting::print(cluster, &args, as_json).await),
        Command::Operator(command) => operator::run(command, as_json),
        Command::Access(command) => access::run(command, as_json),
        Command::Why(command) => why::run(command, as_json),
        Command::Kill(args) => on(&args.remote.clone(), async |cluster| kill::kill(cluster, args, as_json).await),
        Command::Change(command) => workload::change::run(command, as_json),
        Command::Logs(args) => workload::logs::run(&args, as_json),
        Command::Exec(args) => exec::run(args),
        Command::Execute(args) => execute::run(&args, as_json),
        Command::Resolve(args) => resolve::run(&args, as_json),
        Command::Ps(args) => on(&args.remote, async |cluster| ps::print(cluster, &args, as_json).await),
        Command::Cat(args) => on(&args.remote, async |cluster| logs::print_file(cluster, &args, false, as_json).await),
        Command::Tail(args) => on(&args.remote, async |cluster| logs::print_file(cluster, &args, true, as_json).await),
        Command::Tree(args) => on(&args.remote(), async |cluster| tree::show(cluster, as_json).await),
        Command::Top(args) => top::run(&args, as_json),
        Command::State(args) => on(&args.remote(), async |cluster| state::show(cluster, &args).await),
        Command::Trace(args) => on(&args.remote(), async |cluster| trace::show(cluster, &args, as_json).await),
        Command::Exits(args) => on(&args.nodes.remote(), async |cluster| exits::show(cluster, &args, as_json).await),
        Command::Connections(args) => on(&args.remote(), async |cluster| connections::show(cluster, as_json).await),
        Command::Partitions(args) => on(&args.remote(), async |cluster| partitions::show(cluster, as_json).await),
        Command::Call(args) => call::run(&args, as_json),
        Command::Keys(command) => keys::run(command, as_json),
        Command::Actor(command) => {
            on(&command.target().remote(), async |cluster| actor::run(cluster, &command, as_json).await)
        }
        Command::Mailbox(args) => on(&args.remote(), async |cluster| mailbox::show(cluster, &args, as_json).await),
        Command::DeadLetters(args) => {
            on(&args.nodes.remote(), async |cluster| dead_letters::show(cluster, &args, as_json).await)
        }
        Command::Config(command) => config::print(&command, loaded, as_json),
        Command::Doctor(args) => doctor::run(args, as_json),
        Command::Version(args) => version::print(args, as_json),
        Command::Journal(args) => journal::print(&args, as_json),
        Command::Cluster(command) => cluster::run(&command, as_json),
        Command::Login(args) => login::run(&args, as_json),
        Command::Logout(which) => context::log_out(&which, as_json),
        Command::Context(command) => context::run(&command, as_json),
        Command::New(command) => new::run(command, as_json),
        Command::Completion { shell } => completion::print_script(shell),
        Command::CompleteNames { words } => completion::print_names(&words),
        Command::Man { directory } => clap_mangen::generate_to(args::command(), &directory)
            .map_err(|error| Failure::new(format!("cannot write to {}: {error}", directory.display()))),
        // Handled before argument parsing.
        Command::Starter => Err(Failure::new("this command is internal to the agent")),
    }
}

/// What an actor does now, and for how long.
pub(crate) fn doing(actor: &Value) -> String {
    lasting(actor["current"].as_str().unwrap_or("idle"), actor["current_ms"].as_f64())
}

/// As [`doing`], as part of a sentence.
pub(crate) fn handles(actor: &Value) -> String {
    let is_message = actor["current"].as_str().is_some_and(|what| !what.starts_with('('));
    format!("{}{}", if is_message { "handles " } else { "" }, doing(actor))
}

/// Formats an activity with its duration, unless that is negligible.
pub(crate) fn lasting(what: &str, ms: Option<f64>) -> String {
    match ms {
        Some(ms) if ms >= 10_000.0 => format!("{what} {}", crate::table::since(ms / 1000.0)),
        Some(ms) if ms >= 0.95 => format!("{what} {ms:.0} ms"),
        Some(ms) if ms >= 0.05 => format!("{what} {ms:.1} ms"),
        _ => what.to_owned(),
    }
}

/// An amount of a resource, in thousandths at most.
fn amount(of: &Value, field: &str, resource: &str) -> String {
    rounded(of[field][resource].as_f64().unwrap_or(0.0))
}

/// Like [`amount`], with the revocable part.
fn amount_held(of: &Value, field: &str, resource: &str) -> String {
    let part = |name: &str| of[field][name].as_f64().unwrap_or(0.0);
    rounded(part(resource) + part(&format!("{resource}_revocable")))
}

fn rounded(amount: f64) -> String {
    ((amount * 1000.0).round() / 1000.0).to_string()
}
