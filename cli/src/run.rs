//! `mesos run`: a command as a task, on an embedded or an existing cluster.
//!
//! | File | Question |
//! |---|---|
//! | `run/inherited.rs` | Which flags of the daemons does an embedded cluster take? |
//! | `run/like.rs` | How does a command get the setting of a service? |
//! | `run/framework.rs` | What happens when: offers, updates, output, Ctrl-C, the end? |
//! | `run/verdict.rs` | Which exit status follows from how tasks ended? |
//! | `run/progress.rs` | How far is the image pull? |
//! | `run/explain.rs` | Why does nothing run? |

mod explain;
mod framework;
mod inherited;
mod like;
mod networks;
mod progress;
pub(crate) mod secrets;
mod verdict;

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::mpsc,
    time::Duration,
};

use clap::{Args, builder::ArgPredicate::IsPresent};
use framework::{Order, Outcome, Run};
use libprocess::{
    Exit,
    keys::ClusterKey,
    os::blocking,
    time::{millis, secs},
};
use mesos_client::{
    stdin::Stdin,
    values::{parse_cpus, parse_size, parse_variable},
};
use mesos_driver::Flags;
use mesos_executors::kill_mode;
use mesos_framework::container::with_image;
use mesos_protocol::{
    framework::{FrameworkCapability, FrameworkInfo},
    images::is_tag,
    labels::TaskLabel,
    resources::Resources,
    roles::Role,
    task::{CommandInfo, TaskDraft},
    values::{MiB, Scalar},
};

use crate::{
    embedded::{Embedded, Plan},
    failure::Failure,
    node_flags::KeyFlags,
    output::{GivenUp, Printer, Stream},
    remote::{Remote, RemoteFlags, all},
    signals::{self, Inbox},
    upload::{self, LocalFile, UploadFlags},
};
pub(crate) use inherited::Inherited;

/// The exit status of a task that was not started or was lost.
pub(crate) const NOT_RUN: u8 = 125;

/// What is reserved for a task without `--mem`.
const DEFAULT_MEM: MiB = MiB(32);

/// Timeout for the master to confirm the teardown. Without a teardown, tasks end after the failover timeout.
const FAREWELL_MAX: Duration = millis(300);

/// The fail-over time: tasks of a command that is gone end after it.
const FAILOVER: Duration = secs(10);
/// The same for a user outside the cluster's network, whose own may be away for a while.
const REMOTE_FAILOVER: Duration = secs(120);

/// Timeouts for shutting down the command's node: normally, and when a peer is unresponsive.
const NODE_ENDS_WITHIN: [Duration; 2] = [secs(2), millis(200)];

pub(crate) const EXAMPLES: &str = "\
The exit status is the task's, or the highest of several instances. It is 128+n after signal n, 127 if the command was not
found, 125 if the task was lost or not started, 130 after Ctrl-C, and 141 if stdout was closed.

Examples:
  mesos run 'echo hello from $(hostname)'
  mesos run --cpus 0.5 --mem 64 --instances 3 --env GREETING=hi 'echo $GREETING'
  mesos run -- sh -c 'echo one two'
  mesos run --upload target/release/report ./report
  mesos run --image alpine cat /etc/os-release
  mesos run --like shop.web ./manage.py createsuperuser
  mesos run --master m1,m2,m3 --name web -- python3 -m http.server 8000";

/// What to run, and where.
#[derive(Args, Clone, Debug)]
pub(crate) struct RunArgs {
    /// The masters, separated by commas, or any one of them [default: the context's, this host's cluster, or a temporary
    /// cluster].
    #[arg(long, env = "MESOS_MASTER", value_name = "HOST:PORT")]
    pub(crate) master: Option<String>,
    /// The context of `mesos login` to use, or `none` [default: the one that has --master, or else the current one].
    #[arg(long, env = "MESOS_CONTEXT", value_name = "NAME")]
    pub(crate) context: Option<String>,
    /// Run with the current code, secrets, addresses and size of a stack's service, and with this terminal or standard input.
    /// Without COMMAND, it starts a shell. Several words reach the program as they are, options too.
    #[arg(long, value_name = "STACK.SERVICE", conflicts_with_all = like::conflicts())]
    like: Option<String>,
    /// Display name of the framework and its tasks.
    #[arg(long, default_value = "run")]
    pub(crate) name: String,
    /// Give the command's actor nodes an identity in this group.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// CPUs per instance.
    #[arg(long, default_value = "0.1", default_value_if("like", IsPresent, None), value_parser = parse_cpus)]
    cpus: Option<Scalar>,
    /// Memory limit of each instance, in MB or with a unit: 32, 512MB, 2GB [default: 32 are reserved, and it may use free memory].
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    mem: Option<MiB>,
    /// Disk space of each instance, in MB or with a unit.
    #[arg(long, default_value = "0", default_value_if("like", IsPresent, None), value_name = "SIZE", value_parser = parse_size)]
    disk: Option<MiB>,
    /// GPUs of each instance.
    #[arg(long, default_value_t = 0, value_name = "NUMBER")]
    pub(crate) gpus: u32,
    /// Number of instances.
    #[arg(long, default_value_t = 1, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) instances: u32,
    /// Set an environment variable for the command. Can be repeated.
    #[arg(long = "env", value_name = "NAME=VALUE", value_parser = parse_variable)]
    pub(crate) variables: Vec<(String, String)>,
    /// Add a label to the task. Can be repeated.
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = parse_label)]
    pub(crate) labels: Vec<(String, String)>,
    #[command(flatten)]
    pub(crate) secrets: secrets::SecretFlags,
    #[command(flatten)]
    pub(crate) uploads: UploadFlags,
    /// Run in this Docker or OCI image. Without COMMAND, the image's own command runs. The agent needs root.
    #[arg(long, value_name = "NAME")]
    pub(crate) image: Option<String>,
    /// Check the registry even if the agent has the image cached. For a name without a digest, this is the default.
    #[arg(long, requires = "image")]
    pub(crate) pull: bool,
    #[command(flatten)]
    pub(crate) networks: networks::NetworkFlags,
    /// Role to use resources from [default: a member's only role, or else *].
    #[arg(long)]
    pub(crate) role: Option<Role>,
    /// User to run the command as [default: a member's only run-as user, or else the current user].
    #[arg(long)]
    pub(crate) user: Option<String>,
    /// With --master, exit with 125 instead of waiting for resources.
    #[arg(long = "no-wait")]
    pub(crate) no_wait: bool,
    /// Run even a COMMAND of one word as a program, without `sh -c`.
    #[arg(long = "no-shell")]
    pub(crate) no_shell: bool,
    /// With --master, end the tasks if their agent crashes. By default they survive an agent restart.
    #[arg(long = "no-checkpoint")]
    pub(crate) no_checkpoint: bool,
    #[command(flatten)]
    pub(crate) key: KeyFlags,
    #[command(flatten)]
    pub(crate) daemons: Inherited,
    /// One argument is a shell command. Several are a program and its arguments; put `--` before them if it has options.
    #[arg(required_unless_present_any = ["image", "like"], trailing_var_arg = true, value_name = "COMMAND")]
    pub(crate) command: Vec<String>,
}

impl RunArgs {
    fn remote(&self) -> RemoteFlags {
        RemoteFlags {
            master: self.master.clone(),
            context: self.context.clone(),
            key: self.key.clone(),
            only_node: None,
            only_tasks: None,
            has_found_scheduler: false,
        }
    }

    /// Each instance, without what it takes of the offer.
    fn task(&self, uploads: &[LocalFile]) -> TaskDraft {
        let mut command = match self.command.split_first() {
            Some((script, [])) if !self.no_shell => CommandInfo::shell(script),
            Some((program, arguments)) => CommandInfo::program(program, arguments),
            None => CommandInfo { value: None, shell: false, ..CommandInfo::shell("") },
        };
        command.uris.extend(uploads.iter().map(|file| file.upload.uri()));
        let mut container = self.image.as_ref().map(|name| with_image(name.clone(), self.pull || is_tag(name), None));
        self.secrets.add_to(&mut command, &mut container);
        self.networks.add_to(&mut container);
        let mut task = TaskDraft::new(command).name(self.name.clone()).label(kill_mode::LABEL, kill_mode::MAIN);
        if self.mem.is_none() {
            task = task.label(TaskLabel::DefaultMem.key(), "true");
        }
        if let Some(group) = &self.group {
            task = task.label(TaskLabel::Group.key(), group);
        }
        if let Some(container) = container {
            task = task.container(container);
        }
        let task = self.variables.iter().fold(task, |task, (name, value)| task.env(name, value));
        let task = self.labels.iter().fold(task, |task, (name, value)| task.label(name, value));
        match &self.user {
            Some(user) => task.user(user),
            None => task,
        }
    }

    /// What each instance needs.
    fn needs(&self) -> Resources {
        let (Some(cpus), Some(disk)) = (self.cpus, self.disk) else {
            unreachable!("only --like leaves them without defaults");
        };
        let mem = self.mem.unwrap_or(DEFAULT_MEM);
        let needs = Resources::none().cpus(cpus).mem(mem).gpus(self.gpus).ports(self.networks.host_ports());
        if disk == MiB(0) { needs } else { needs.disk(disk) }
    }

    fn info(&self) -> FrameworkInfo {
        let info =
            FrameworkInfo::named(self.name.clone()).role(self.role.clone().unwrap_or_default()).failover_timeout(FAILOVER);
        let info = if self.gpus > 0 { info.capability(FrameworkCapability::GpuResources) } else { info };
        // An embedded agent never restarts, so its tasks must end with it.
        FrameworkInfo { checkpoint: self.master.is_some() && !self.no_checkpoint, ..info }
    }
}

/// How the command is to be run, beside its own flags.
struct Asked {
    as_json: bool,
    signals: Inbox,
}

/// Runs the command to its end.
pub(crate) fn run(mut args: RunArgs, as_json: bool) -> Result<(), Failure> {
    if let Some(service) = &args.like {
        return like::run(&args, service, as_json);
    }
    if Stdin::is_redirected() {
        let why = "the task would not get this standard input; upload the file and redirect it inside the command, as in \
                   `mesos run --upload data 'wc -l <data'`, or use `mesos batch submit`";
        return Err(Failure::new(why).with_code(NOT_RUN));
    }
    signals::hold_back()?;
    let signals = Inbox::watch()?;
    let asked = Asked { as_json, signals: signals.clone() };
    args.master = args.remote().select().map_err(|failure| failure.with_code(NOT_RUN))?.masters;
    let done = match args.master {
        Some(_) => blocking::wait(elsewhere(args, asked)),
        None => blocking::wait(here(args, asked)),
    };
    match (done, signals.first()) {
        (Ok(Outcome { code: 0, .. }), _) => Ok(()),
        (Ok(Outcome { code, why, .. }), _) => Err(Failure { code, why }),
        // A signal arrived before anything ran, so the error is irrelevant.
        (Err(_), Some(signal)) => Err(Failure::silent(signals::exit_code(signal))),
        (Err(failure), None) => Err(failure.with_code(NOT_RUN)),
    }
}

/// On a cluster of its own: only cached images are left afterwards.
async fn here(mut args: RunArgs, asked: Asked) -> Result<Outcome, Failure> {
    if !args.secrets.is_empty() {
        return Err(Failure::new("a temporary cluster has no secrets; name the cluster that stores them with --master"));
    }
    if args.image.is_some() {
        args.daemons.containers.images_mut().enable(image_cache());
    }
    if let Some(name) = args.daemons.containers.isolator_modules().first() {
        let why = format!("--isolation: {name:?} is not a built-in isolator; for a module, use `mesos local --modules`");
        return Err(Failure::new(why).with_code(2));
    }
    let plan = Plan {
        bind: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        key: Some(ClusterKey::generate()),
        masters: 1,
        master: args.daemons.master.clone().into(),
        agent: args.daemons.agent.clone().into(),
        shown_by_agents: Default::default(),
        containers: args.daemons.containers.clone(),
        agents: 1,
        splits_ports: false,
        loopback: Default::default(),
        work_dir: None,
    };
    let cluster = Embedded::start(plan).await?;
    let remote = Remote::new(cluster.master.clone(), &cluster.master.address().to_string(), args.key.clone());
    let outcome = async { on(&remote?, args, asked).await }.await;
    cluster.end().await;
    outcome
}

/// Where embedded clusters keep images between runs.
fn image_cache() -> Option<PathBuf> {
    let directory = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    Some(directory("XDG_CACHE_HOME").or_else(|| Some(directory("HOME")?.join(".cache")))?.join("mesos/images"))
}

/// Runs on an existing cluster.
async fn elsewhere(args: RunArgs, asked: Asked) -> Result<Outcome, Failure> {
    let remote = args.remote().open().await?;
    let outcome = match asked.signals.unless_signalled(remote.require_leader()).await {
        Some(Ok(_)) => on(&remote, args, asked).await,
        None => return Err(Failure::new("interrupted before a master replied")),
        Some(Err(failure)) => Err(failure),
    };
    // A second shutdown request stops waiting for unresponsive peers.
    let times = 1 + usize::from(outcome.as_ref().is_ok_and(|outcome| outcome.gave_up));
    all(NODE_ENDS_WITHIN.iter().take(times).map(|timeout| remote.node.shut_down(*timeout))).await;
    outcome
}

/// Runs the framework on a node until it has ended.
async fn on(remote: &Remote, mut args: RunArgs, asked: Asked) -> Result<Outcome, Failure> {
    crate::identity::apply_member_defaults(remote, &mut args.role, &mut args.user).await;
    let uploading = async {
        let files = args.uploads.read().await?;
        let sent = upload::send(remote, &args.role.clone().unwrap_or_default(), &files).await?;
        Ok::<_, Failure>((args.task(&files), sent))
    };
    let Some(uploaded) = asked.signals.unless_signalled(uploading).await else {
        return Err(Failure::new("interrupted during the upload"));
    };
    let (task, uploads) = uploaded?;
    let node = &remote.node;
    let (outcomes, outcome) = mpsc::channel();
    let given_up = GivenUp::default();
    let stdout = node.spawn::<Printer>("stdout", (Stream::Out, given_up.clone())).blocking().await;
    let stderr = node.spawn::<Printer>("stderr", (Stream::Err, given_up.clone())).blocking().await;
    let mut order = Order {
        info: args.info(),
        task,
        needs: args.needs(),
        instances: args.instances,
        has_image: args.image.is_some(),
        json: asked.as_json,
        signals: asked.signals,
        waits: args.master.is_some() && !args.no_wait,
        elsewhere: args.master.is_some(),
        remote: remote.clone(),
        stdout: stdout.map_err(Failure::new)?,
        stderr: stderr.map_err(Failure::new)?,
        outcome: outcomes,
    };
    if libprocess::is_virtual(node.address()) {
        order.info.failover_timeout = order.info.failover_timeout.max(REMOTE_FAILOVER);
    }
    let flags = Flags { user: args.user, ..Flags::of_master(remote.master_list()) };
    let ended =
        uploads.keep_during(remote, mesos_driver::run_with_teardown_timeout::<Run>(node, flags, order, FAREWELL_MAX)).await;
    given_up.give_up();
    match (outcome.try_recv(), ended) {
        (Ok(outcome), _) => Ok(outcome),
        (Err(_), Exit::Failed(why)) => Err(Failure::new(why)),
        (Err(_), other) => Err(Failure::new(format!("the framework exited unexpectedly: {other}"))),
    }
}

fn parse_label(text: &str) -> Result<(String, String), &'static str> {
    parse_variable(text).map_err(|_| "write NAME=VALUE")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_megabytes_unless_they_say_otherwise() {
        assert_eq!(parse_size("32"), Ok(MiB(32)));
        assert_eq!(parse_size("2GB"), Ok(MiB(2048)));
        assert!(parse_size("lots").unwrap_err().contains("a number of MB"));
    }

    #[test]
    fn variables_and_processors_are_checked() {
        assert_eq!(parse_variable("A=b=c"), Ok(("A".into(), "b=c".into())));
        assert_eq!(parse_variable("A="), Ok(("A".into(), String::new())));
        assert!(parse_variable("=x").is_err() && parse_variable("A").is_err());
        assert_eq!(parse_cpus("0.5"), Ok(Scalar::from(0.5)));
        for text in ["0", "-1", "nan", "inf", "many"] {
            assert!(parse_cpus(text).is_err(), "{text}");
        }
    }
}
