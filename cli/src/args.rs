//! The commands and their flags. Each daemon's own flags are defined in its crate.

use std::{collections::BTreeMap, ffi::OsString};

use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use mesos_daemon::{CommonFlags, LogFlags, LoopbackFlags};

use crate::{
    command_words::CommandWords,
    commands::{
        why::{self, WhyCommand},
        workload::deploy,
    },
    config::{self, Loaded},
    empty_names, help,
    node_flags::BindFlags,
    remote::RemoteFlags,
    run::RunArgs,
    spelling, variables, watch,
};

const EXAMPLES: &str = "\
Examples:
  mesos run 'echo hello from $(hostname)'         run a task on a temporary cluster
  mesos local --agents 3                          run a cluster on this machine until Ctrl-C
  mesos run --master 127.0.0.1:5050 'sleep 10'    run a task on an existing cluster
  mesos tasks                                     list tasks";

/// Runs tasks on many machines as if they were one.
#[derive(Parser, Debug)]
#[command(name = "mesos", version, propagate_version = true, after_help = EXAMPLES, max_term_width = 110)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) common: CommonFlags,
    #[command(subcommand)]
    pub(crate) command: Command,
    /// The value and source of each flag.
    #[arg(skip)]
    pub(crate) config: Loaded,
    /// With `--watch`, the parsed command line, from which each run gets its own [`Command`].
    #[arg(skip)]
    pub(crate) watched: Option<ArgMatches>,
}

/// The part of [`Cli`] that `mesos run` needs. Defining the flags of all other commands would delay each task's start.
#[derive(Parser)]
#[command(name = "mesos", version, propagate_version = true, max_term_width = 110)]
struct RunOnly {
    #[command(flatten)]
    common: CommonFlags,
    #[command(subcommand)]
    command: RunCommand,
}

#[derive(Subcommand, Debug)]
pub(crate) enum RunCommand {
    /// Run a command as a task, and show its output until it ends.
    #[command(after_help = crate::run::EXAMPLES)]
    Run(RunArgs),
}

/// Flags and their values as they may be shown.
pub(crate) type ShownFlags = BTreeMap<String, String>;

/// What to do.
#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    #[command(flatten)]
    Run(RunCommand),
    /// Run a master and agents on this machine until Ctrl-C.
    #[command(after_help = "It also takes most flags of `mesos master` and `mesos agent`.\n\n\
        Examples:\n  mesos local\n  mesos local --with all\n  mesos local --with batch,marathon --work_dir state\n  mesos local --agents 3 --resources 'cpus:2;mem:1024'")]
    Local(LocalArgs),
    /// Run a master.
    #[command(
        after_help = "Signals: SIGTERM shuts the master down gracefully within 5 s: it stops making offers, forwards \
        accepted tasks and saves the registry. Tasks keep running. A second SIGTERM exits immediately.\n\n\
        Examples:\n  mesos master --work_dir=/var/lib/mesos\n  \
                            mesos master --ip=10.0.0.1 --cluster-key=/etc/mesos/cluster-key --work_dir=/var/lib/mesos"
    )]
    Master(MasterArgs),
    /// Run an agent, which offers this machine's resources and runs tasks.
    #[command(
        visible_alias = "slave",
        after_help = "Signals: SIGTERM stops the agent within 2 s. Tasks of checkpointing frameworks keep running, and \
            the others are killed (TASK_LOST). SIGUSR1 gives every task its grace period (TASK_KILLED), then stops the agent. \
            A further SIGTERM exits immediately.\n\n\
            Examples:\n  mesos agent --master=127.0.0.1:5050 --work_dir=/var/lib/mesos\n  \
                            mesos agent --master=10.0.0.1:5050 --ip=10.0.0.7 --work_dir=/var/lib/mesos --resources='cpus:4;mem:8192'"
    )]
    Agent(AgentArgs),
    /// Log in to a cluster, and make it the current context.
    #[command(after_help = crate::commands::login::EXAMPLES)]
    Login(crate::commands::login::LoginArgs),
    /// End a context's login at the masters, and delete it from this machine.
    #[command(after_help = "Example:\n  mesos logout --context prod")]
    Logout(crate::commands::context::WhichContext),
    /// List the saved logins, and choose the cluster that commands use.
    #[command(subcommand)]
    Context(crate::commands::context::ContextCommand),
    /// Run a framework's scheduler. Further instances are standbys.
    #[command(subcommand, after_help = crate::frameworks::START_HELP)]
    Start(crate::frameworks::StartCommand),
    #[command(flatten)]
    Legacy(crate::frameworks::LegacyCommand),
    #[command(flatten)]
    Framework(crate::frameworks::MainCommand),
    /// Create or update an app, a job or a stack from its file.
    #[command(after_help = deploy::HELP)]
    Deploy {
        /// The definition, in YAML or JSON; - reads stdin.
        file: std::path::PathBuf,
    },
    /// List all apps, jobs, stacks and other workloads.
    #[command(after_help = "Examples:\n  mesos list\n  mesos list --attention\n  mesos list shop --state running")]
    List(crate::commands::workload::list::ListArgs),
    /// Show what needs attention in the cluster, or show one workload.
    #[command(after_help = "Examples:\n  mesos status\n  mesos status web --watch\n  mesos status --check")]
    Status {
        /// A workload, an instance or a task [default: the whole cluster].
        name: Option<String>,
        /// Exit with status 1 if something needs attention.
        #[arg(long)]
        check: bool,
        #[command(flatten)]
        remote: RemoteFlags,
    },
    #[command(flatten)]
    Change(crate::commands::workload::change::Command),
    /// List tasks.
    #[command(after_help = "Examples:\n  mesos tasks\n  mesos tasks --all --json")]
    Tasks(TasksArgs),
    /// Run HAProxy as a load balancer for apps and the services of stacks.
    #[command(after_help = "Example:\n  mesos lb --marathon 127.0.0.1:8080 --group external")]
    Lb(crate::commands::discovery::LbArgs),
    /// Run a DNS server with records for the cluster's tasks.
    #[command(after_help = "Example:\n  mesos dns --master m1,m2,m3 --port 8053")]
    Dns(crate::commands::discovery::DnsArgs),
    /// List agents with their total and used resources.
    #[command(after_help = "Example:\n  mesos agents --master 10.0.0.1:5050")]
    Agents(RemoteFlags),
    /// List the masters, add, remove or move one, or transfer leadership.
    #[command(after_help = "Examples:\n  mesos masters\n  mesos masters transfer --master a,b,c")]
    Masters(crate::commands::masters::MastersArgs),
    /// Store, list or remove the secrets that tasks use.
    #[command(subcommand)]
    Secret(crate::commands::secret::SecretCommand),
    /// Back up, restore or recover the registry and all framework state.
    #[command(subcommand)]
    Registry(crate::commands::registry::RegistryCommand),
    /// List frameworks.
    #[command(after_help = "Example:\n  mesos frameworks --json")]
    Frameworks(RemoteFlags),
    /// Inspect or repair the stored state of a framework, or remove the framework.
    #[command(subcommand, name = "framework")]
    FrameworkState(crate::commands::framework_state::FrameworkCommand),
    /// Show what was allocated and used over time.
    #[command(after_help = "Examples:\n  mesos usage --by user --since 30days --csv\n  mesos usage --oversized")]
    Usage(crate::commands::accounting::UsageArgs),
    #[command(flatten)]
    Operator(crate::commands::operator::Command),
    #[command(flatten)]
    Access(crate::commands::access::Command),
    /// Explain why a workload waits or fails, or an actor is stuck.
    // The derive allows external subcommands only when the command is built, which is after the loader has read it.
    #[command(subcommand, allow_external_subcommands = true, override_usage = why::USAGE, after_help = why::HELP)]
    Why(WhyCommand),
    /// Kill a task and wait for its end: send SIGTERM, then SIGKILL after the grace period.
    #[command(after_help = "Example:\n  mesos kill web.1f2e3d4c.1")]
    Kill(KillArgs),
    /// Print the output of a workload or task.
    #[command(after_help = "Examples:\n  mesos logs web\n  mesos logs -f --stderr web.1f2e3d4c.1")]
    Logs(crate::commands::workload::logs::Flags),
    /// Open a shell, or run a command, in a workload or task.
    #[command(after_help = crate::commands::exec::EXAMPLES)]
    Exec(crate::commands::exec::ExecArgs),
    /// Run a task or task group, and print its status updates (mesos-execute).
    #[command(after_help = crate::commands::execute::EXAMPLES)]
    Execute(crate::commands::execute::ExecuteArgs),
    /// Print the leading master's address (mesos-resolve).
    #[command(after_help = "Example:\n  mesos resolve m1,m2,m3")]
    Resolve(crate::commands::resolve::ResolveArgs),
    /// List active tasks with their user, memory and CPU time (mesos-ps).
    #[command(after_help = "Example:\n  mesos ps --master=10.0.0.1:5050")]
    Ps(crate::commands::ps::PsArgs),
    /// Print a file from a task's sandbox (mesos-cat).
    #[command(after_help = "Example:\n  mesos cat --task=web.1f2e3d4c.1 --file=logs/access.log")]
    Cat(mesos_client::logs::FileArgs),
    /// Print a file from a task's sandbox, and follow it until the task ends (mesos-tail).
    #[command(after_help = "Example:\n  mesos tail --task=web.1f2e3d4c.1 --file=logs/access.log")]
    Tail(mesos_client::logs::FileArgs),
    /// Show each node's supervision tree.
    #[command(after_help = "Examples:\n  mesos tree\n  mesos tree --node 127.0.0.1:5051")]
    Tree(NodesArgs),
    /// Show each node's busiest actors. Interactive on a terminal (press h for help), otherwise a one-second sample.
    #[command(
        after_help = "Examples:\n  mesos top\n  mesos top --sort busy --node 127.0.0.1:5051\n  mesos top --plain\n  mesos top --by type"
    )]
    Top(TopArgs),
    /// Show the messages in an actor's mailbox, even if the actor is stuck.
    #[command(
        after_help = "Examples:\n  mesos mailbox allocator\n  mesos mailbox bank/account/17\n  mesos mailbox agent@127.0.0.1:5051"
    )]
    Mailbox(ActorArgs),
    /// Print an actor's state as JSON.
    #[command(after_help = "Examples:\n  mesos state registrar\n  mesos state agent@127.0.0.1:5051")]
    State(ActorArgs),
    /// Trace the messages that an actor handles, with sender, duration and outcome.
    #[command(after_help = "Examples:\n  mesos trace master\n  mesos trace master --type Agent --limit 100\n  \
                      mesos trace allocator --from master --sample 64 --json")]
    Trace(TraceArgs),
    /// List actors that failed, with their exit reasons.
    #[command(after_help = "Examples:\n  mesos exits\n  mesos exits --within 10mins --all")]
    Exits(ExitsArgs),
    /// Show each node's connections: round-trip time, traffic, packet loss and queues.
    #[command(after_help = "Example:\n  mesos connections")]
    Connections(NodesArgs),
    /// Show the partitions of keyed actors: leaders, replicas, sizes and lag.
    #[command(after_help = "Examples:\n  mesos partitions bank\n  mesos partitions --node 127.0.0.1:7000 --json")]
    #[command(mut_arg("name", |name| {
        name.required_unless_present("node").value_name("STACK").help("The stack, or one instance as in bank.node-0")
    }))]
    #[command(mut_arg("node", |flag| flag.help("Query this node and its cluster members instead of a stack")))]
    Partitions(NodesArgs),
    /// Call an actor with JSON, or list the messages that a stack takes.
    #[command(after_help = crate::commands::call::EXAMPLES)]
    Call(crate::commands::call::CallArgs),
    /// List, show, export and delete the data of keyed actors.
    #[command(subcommand)]
    Keys(crate::commands::keys::KeysCommand),
    /// Control an actor. Its node logs each action.
    #[command(subcommand)]
    Actor(ActorCommand),
    /// List undeliverable messages by recipient and reason.
    #[command(name = "deadletters", after_help = "Examples:\n  mesos deadletters\n  mesos deadletters --follow")]
    DeadLetters(DeadLettersArgs),
    /// Print this program's version, and with --master or --context the master's version.
    #[command(after_help = "Example:\n  mesos version --master 127.0.0.1:5050")]
    Version(VersionArgs),
    /// Inspect a journal of durable actors.
    #[command(after_help = "Examples:\n  mesos journal /var/lib/bank\n  mesos journal /var/lib/bank --actor bank")]
    Journal(JournalArgs),
    /// Check this host and its connections to the cluster, and say how to fix problems.
    #[command(after_help = crate::commands::doctor::EXAMPLES)]
    Doctor(crate::commands::doctor::DoctorArgs),
    /// Print a daemon's configuration: each flag, its value and the value's source.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Set up a cluster, add hosts, and manage the cluster key, join tokens and revocations.
    #[command(subcommand)]
    Cluster(crate::commands::cluster::ClusterCommand),
    /// Create a project of your own.
    #[command(subcommand)]
    New(crate::commands::new::NewCommand),
    /// Print a shell completion script.
    #[command(after_help = "Example:\n  mesos completion bash > /etc/bash_completion.d/mesos")]
    Completion {
        /// The shell to generate the script for.
        shell: Shell,
    },
    /// Print the names that may follow these words; run by the completion scripts.
    #[command(hide = true)]
    CompleteNames { words: Vec<String> },
    /// Write the man pages into a directory.
    #[command(hide = true)]
    Man {
        /// An existing directory.
        directory: std::path::PathBuf,
    },
    /// Starts containers; started by agents.
    #[command(hide = true)]
    Starter,
}

/// A cluster on this machine.
#[derive(Args, Debug)]
pub(crate) struct LocalArgs {
    /// Number of agents.
    #[arg(long, visible_alias = "num_slaves", default_value_t = 1, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) agents: u32,
    /// Number of masters.
    #[arg(id = "master_count", long = "masters", env = "MESOS_LOCAL_MASTERS", default_value_t = 1, value_name = "NUMBER",
          value_parser = clap::value_parser!(u32).range(1..=9))]
    pub(crate) masters: u32,
    /// The first master's port; 0 picks a free port.
    #[arg(long, env = "MESOS_PORT", default_value_t = mesos_driver::MASTER_PORT)]
    pub(crate) port: u16,
    /// Directory that keeps apps, jobs and sandboxes between runs [default: a temporary one].
    #[arg(long = "work_dir", env = "MESOS_LOCAL_WORK_DIR", value_name = "DIR")]
    pub(crate) work_dir: Option<std::path::PathBuf>,
    #[command(flatten)]
    pub(crate) frameworks: crate::commands::local::framework_flags::FrameworkFlags,
    #[command(flatten)]
    pub(crate) log: LogFlags,
    #[command(flatten)]
    pub(crate) loopback: LoopbackFlags,
    #[command(flatten)]
    pub(crate) daemons: crate::commands::local::daemon_flags::DaemonFlags,
}

/// A master.
#[derive(Args, Debug)]
pub(crate) struct MasterArgs {
    #[command(flatten)]
    pub(crate) security: crate::security_flags::MasterSecurityFlags,
    #[command(flatten)]
    pub(crate) bind: BindFlags,
    #[command(flatten)]
    pub(crate) master: mesos_master::Config,
    #[command(flatten)]
    pub(crate) issuer: crate::setup::issuer::IssuerFlags,
}

/// An agent.
#[derive(Args, Debug)]
pub(crate) struct AgentArgs {
    #[command(flatten)]
    pub(crate) security: crate::security_flags::AgentSecurityFlags,
    #[command(flatten)]
    pub(crate) bind: BindFlags,
    #[command(flatten)]
    pub(crate) agent: mesos_slave::Config,
}

#[derive(Subcommand, Debug)]
pub(crate) enum ConfigCommand {
    /// Print the configuration that `mesos master` would use with these flags.
    #[command(after_help = "Example:\n  mesos config master --work_dir=/var/lib/mesos")]
    Master(MasterArgs),
    /// Print the configuration that `mesos agent` would use with these flags.
    #[command(visible_alias = "slave", after_help = "Example:\n  mesos config agent --json")]
    Agent(AgentArgs),
    /// Check that the daemon of a systemd unit accepts its settings. The packages do so before they restart it.
    #[command(after_help = "Examples:\n  mesos config check mesos-master\n  mesos config check mesos-framework@batch")]
    Check {
        /// The unit, such as mesos-master, mesos-slave or marathon.
        unit: String,
        #[command(flatten)]
        config: crate::config::ConfigFlags,
    },
    /// Print the reference of all daemon flags as Markdown.
    Reference,
}

/// Which tasks.
#[derive(Args, Debug)]
pub(crate) struct TasksArgs {
    #[command(flatten)]
    pub(crate) remote: RemoteFlags,
    /// Include completed tasks.
    #[arg(long, short)]
    pub(crate) all: bool,
    /// List only this framework's tasks.
    #[arg(long, value_name = "ID")]
    pub(crate) framework: Option<String>,
}

/// Which task to kill.
#[derive(Args, Debug)]
pub(crate) struct KillArgs {
    #[command(flatten)]
    pub(crate) remote: RemoteFlags,
    /// The task's id or name, or a unique start of its id that has the whole name.
    pub(crate) task: String,
    /// The framework's id or name, needed if several frameworks have such a task.
    #[arg(long, value_name = "ID")]
    pub(crate) framework: Option<String>,
    #[command(flatten)]
    pub(crate) outcome: crate::commands::outcome::OutcomeFlags,
}

/// Which journal.
#[derive(Args, Debug)]
pub(crate) struct JournalArgs {
    /// The journal's directory. It is not modified.
    pub(crate) folder: std::path::PathBuf,
    /// Print the events that this actor replays on its next start.
    #[arg(long, value_name = "NAME")]
    pub(crate) actor: Option<String>,
}

/// Which nodes.
#[derive(Args, Clone, Debug)]
pub(crate) struct NodesArgs {
    #[command(flatten)]
    pub(crate) remote: RemoteFlags,
    /// Query this node and its cluster members instead of the master, agents and frameworks.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) node: Option<String>,
    /// Query only the actor nodes of this stack, STACK.SERVICE, task or framework.
    #[arg(conflicts_with = "node")]
    pub(crate) name: Option<String>,
}

impl NodesArgs {
    /// The node to query first: `--node`, or else the master.
    pub(crate) fn remote(&self) -> RemoteFlags {
        match &self.node {
            Some(node) => self.remote.clone().of_node(node),
            None => RemoteFlags { only_tasks: self.name.clone(), ..self.remote.clone() },
        }
    }
}

/// How to show the busiest actors.
#[derive(Args, Debug)]
pub(crate) struct TopArgs {
    #[command(flatten)]
    pub(crate) nodes: NodesArgs,
    /// Print one table, even on a terminal.
    #[arg(long)]
    pub(crate) plain: bool,
    /// Column to sort by.
    #[arg(long, value_enum, default_value_t, value_name = "COLUMN")]
    pub(crate) sort: crate::top::Sort,
    /// What a row stands for.
    #[arg(long, value_enum, default_value_t, value_name = "UNIT")]
    pub(crate) by: crate::top::Unit,
}

/// Which messages.
#[derive(Args, Debug)]
pub(crate) struct TraceArgs {
    #[command(flatten)]
    pub(crate) remote: RemoteFlags,
    /// Name of an actor on the master, TASK/name as in ping.node-0/counter, or name@host:port for any node.
    pub(crate) actor: String,
    /// Show only messages that have or wrap this type, such as Register or Accept.
    #[arg(long = "type", value_name = "TYPE")]
    pub(crate) message: Option<String>,
    /// Show only messages from this actor; use name@host:port for a remote actor.
    #[arg(long, value_name = "ACTOR")]
    pub(crate) from: Option<String>,
    /// Show one in every NUMBER matching messages.
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) sample: u64,
    /// Stop after this many messages.
    #[arg(long, value_name = "NUMBER")]
    pub(crate) limit: Option<u64>,
}

impl TraceArgs {
    /// The node to query: the actor's, if its address was given, or else the master.
    pub(crate) fn remote(&self) -> RemoteFlags {
        self.remote.clone().of_actor(&self.actor)
    }
}

/// Which exits.
#[derive(Args, Debug)]
pub(crate) struct ExitsArgs {
    #[command(flatten)]
    pub(crate) nodes: NodesArgs,
    /// How far to look back.
    #[arg(long, value_name = "DURATION", default_value = "1hrs", value_parser = mesos_protocol::units::parse_duration)]
    pub(crate) within: std::time::Duration,
    /// Include normal exits and shutdowns.
    #[arg(long)]
    pub(crate) all: bool,
}

/// Which dead letters.
#[derive(Args, Debug)]
pub(crate) struct DeadLettersArgs {
    #[command(flatten)]
    pub(crate) nodes: NodesArgs,
    /// Print new dead letters until Ctrl-C.
    #[arg(long, short)]
    pub(crate) follow: bool,
}

/// What to do to an actor.
#[derive(Subcommand, Debug)]
pub(crate) enum ActorCommand {
    /// Suspend an actor. Its messages stay queued.
    #[command(after_help = "Example:\n  mesos actor suspend allocator")]
    Suspend(ActorArgs),
    /// Resume a suspended actor.
    #[command(after_help = "Example:\n  mesos actor resume allocator")]
    Resume(ActorArgs),
    /// Stop an actor gracefully, and kill it after its shutdown time. Its supervisor may restart it.
    #[command(after_help = "Example:\n  mesos actor stop allocator")]
    Stop(EndActorArgs),
    /// End an actor at once, even in the middle of a handler. Its supervisor may restart it.
    #[command(after_help = "Example:\n  mesos actor kill ping.node-0/counter")]
    Kill(EndActorArgs),
    /// Change an actor's log level temporarily.
    #[command(
        after_help = "Examples:\n  mesos actor log-level allocator debug --for 5mins\n  mesos actor log-level allocator default"
    )]
    LogLevel(LogLevelArgs),
}

/// Which actor is to end.
#[derive(Args, Debug)]
pub(crate) struct EndActorArgs {
    #[command(flatten)]
    pub(crate) target: ActorArgs,
    #[command(flatten)]
    pub(crate) outcome: crate::commands::outcome::OutcomeFlags,
}

/// What an actor is to log.
#[derive(Args, Debug)]
pub(crate) struct LogLevelArgs {
    #[command(flatten)]
    pub(crate) target: ActorArgs,
    /// The new level; `default` restores the program's level.
    #[arg(value_parser = ["error", "warn", "info", "debug", "trace", "default"])]
    pub(crate) level: String,
    /// How long the level applies.
    #[arg(long = "for", value_name = "DURATION", default_value = "10mins", value_parser = mesos_protocol::units::parse_duration)]
    pub(crate) duration: std::time::Duration,
}

/// Which actor.
#[derive(Args, Debug)]
pub(crate) struct ActorArgs {
    #[command(flatten)]
    pub(crate) remote: RemoteFlags,
    /// Name of an actor on the master, TASK/name as in ping.node-0/counter, or name@host:port for any node.
    pub(crate) actor: String,
}

impl ActorArgs {
    /// The node to query: the actor's, if its address was given, or else the master.
    pub(crate) fn remote(&self) -> RemoteFlags {
        self.remote.clone().of_actor(&self.actor)
    }
}

/// Whose version.
#[derive(Args, Debug)]
#[command(mut_arg("master", |flag| flag.help("Also print this master's version")))]
#[command(mut_arg("context", |flag| flag.help("Also print the version of this context's master")))]
pub(crate) struct VersionArgs {
    #[command(flatten)]
    pub(crate) remote: RemoteFlags,
}

/// Reads a command line; the first word is the program's name.
pub(crate) fn read(mut line: Vec<OsString>) -> Result<Cli, clap::Error> {
    if matches!(&line[..], [_, help, all] if (help == "help" || help == "--help") && all == "--all") {
        help::grouped(command()).try_get_matches_from(["mesos", "--help"])?;
    }
    let cli = parse(line.clone())?;
    let Command::Why(WhyCommand::Unparsed(words)) = &cli.command else { return Ok(cli) };
    line.insert(line.len().saturating_sub(words.len()), why::IMPLIED_SUBCOMMAND.into());
    parse(line)
}

fn parse(line: Vec<OsString>) -> Result<Cli, clap::Error> {
    let mut definition = match line.get(1).and_then(|word| word.to_str()) {
        Some("run") => variables::restrict(spelling::as_in_mesos(RunOnly::command()), None),
        first_word => command_for(first_word),
    };
    if line.iter().any(|word| word == "-h") {
        definition = help::short(definition);
    }
    let (matches, config) = config::load(definition, line.clone())?;
    if let Some(words) = CommandWords::find(&matches, &line) {
        if let Some(reordered) = words.with_options_first() {
            return parse(reordered);
        }
        words.check()?;
    }
    variables::check_dry_run(&matches, std::env::var_os(variables::DRY_RUN).as_deref())?;
    empty_names::check(&matches)?;
    let cli = Cli::from_arg_matches(&matches)?;
    Ok(Cli { config, watched: Some(matches).filter(watch::is_requested), ..cli })
}

/// The clap definition of the whole program.
pub(crate) fn command() -> clap::Command {
    command_for(None)
}

/// If `first_word` is a command, the other commands' flags get no further spellings, since adding those slows down the start.
fn command_for(first_word: Option<&str>) -> clap::Command {
    let root = help::common(watch::add_flag(deploy::add_flags(Cli::command())));
    match first_word {
        Some(name) if root.get_subcommands().any(|command| command.get_name() == name) => {
            variables::restrict(spelling::only_for(root, name), Some(name))
        }
        _ => variables::restrict(spelling::as_in_mesos(root), None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Cli, String> {
        let words = std::iter::once("mesos").chain(line.split_whitespace()).map(Into::into);
        read(words.collect()).map_err(|error| error.to_string())
    }

    #[test]
    fn the_definition_of_all_flags_is_sound() {
        command().debug_assert();
    }

    #[test]
    fn every_command_shows_examples_in_its_help() {
        for command in command().get_subcommands().filter(|command| !command.is_hide_set()) {
            let shown = command.clone().render_help().to_string();
            assert!(shown.contains("Example") || command.has_subcommands(), "{}", command.get_name());
        }
    }

    #[test]
    fn flags_of_daemons_are_those_of_mesos_with_either_dash() {
        let Command::Master(args) = parse("master --work-dir=/m --allocation-interval=50ms").unwrap().command else {
            panic!("another command")
        };
        assert_eq!(args.master.flags.allocation_interval, std::time::Duration::from_millis(50));
        let Command::Agent(args) = parse("agent --master=h:1 --work_dir=/a --advertise-ip 10.0.0.7").unwrap().command else {
            panic!("another command")
        };
        assert_eq!(args.agent.flags.master.as_deref(), Some("h:1"));
        assert!(parse("--log_level debug --json tasks").is_ok());
        assert!(parse("slave --master=h:1 --work_dir=/a").is_ok());
    }

    #[test]
    fn flags_are_shown_with_their_defaults_and_without_secrets() {
        let shown = parse(r#"agent --master=h:1 --work_dir=/a --executor_environment_variables={"K":"s3cret"}"#)
            .unwrap()
            .config
            .values();
        assert_eq!(shown["master"], "h:1");
        assert_eq!(shown["registration_backoff_factor"], "1secs");
        assert_eq!(shown["executor_environment_variables"], "(hidden)");
        assert!(!shown.contains_key("Flags"), "{shown:?}");
        let shown =
            parse("master --work-dir=/m --authenticate_http_readonly --http_credentials=/c").unwrap().config.values();
        for (name, value) in [("work_dir", "/m"), ("authenticate_http_readonly", "true"), ("http_credentials", "/c")] {
            assert_eq!(shown.get(name).map(String::as_str), Some(value), "{name} in {shown:?}");
        }
        let command = command();
        let names = command.find_subcommand("master").unwrap().get_arguments().filter_map(|flag| flag.get_long());
        let names: Vec<_> = names.chain(["json", "log-level", "log-json"]).collect();
        assert!(shown.keys().all(|name| names.contains(&name.as_str())), "{shown:?}");
    }

    #[test]
    fn run_has_the_same_help_without_the_other_commands() {
        let whole = command().try_get_matches_from(["mesos", "run", "--help"]).unwrap_err();
        assert_eq!(parse("run --help").unwrap_err(), whole.to_string());
    }

    #[test]
    fn bad_mail_server_is_refused_at_the_start() {
        let error = parse("start singularity --master h:1 --mail_from a@example.org --mail_server h:port").unwrap_err();
        assert!(error.contains("--mail_server") && error.contains("port number"), "{error}");
    }

    #[test]
    fn every_daemon_tells_its_version() {
        for line in ["--version", "master --version", "agent -V"] {
            let said = parse(line).unwrap_err();
            assert!(said.trim().ends_with(env!("CARGO_PKG_VERSION")), "{line}: {said}");
        }
    }

    #[test]
    fn what_cannot_be_read_is_refused_with_a_hint() {
        assert!(parse("agent --worc_dir=/a").unwrap_err().contains("--work_dir"));
        assert!(parse("master --allocation_interval=soon").unwrap_err().contains("5secs"));
        assert!(parse("tasks --colour").is_err());
        assert!(parse("local --agents 0").is_err());
    }
}
