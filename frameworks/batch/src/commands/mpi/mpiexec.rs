//! mpiexec's command line. Runs it on this machine, and collects the commands that it would send to its hosts.
//!
//! mpiexec starts a daemon with `REMOTE_SHELL HOST COMMAND`. Here the remote shell is `sh`, and each placeholder host is also
//! the name of a script in mpiexec's working directory. That script saves the command.

use std::{
    env,
    ffi::OsString,
    fs,
    io::{self, IsTerminal},
    net::{IpAddr, Ipv4Addr},
    os::{
        fd::{AsFd, OwnedFd},
        unix::process::ExitStatusExt,
    },
    path::{Path, PathBuf},
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{LocalBoxFuture, Shared},
};
use libprocess::{
    Node,
    os::{
        process::{self, Launch, Output, ProcessId, Signal},
        signals,
    },
    time::{millis, secs},
};
use mesos_client::failure::Failure;

use super::{
    FAILED,
    flags::MpiArgs,
    gang::RANK_SCRIPT,
    installation::{Installation, Runtime},
    prrte,
};
use crate::model::MAX_GANG;

/// Placeholders are reserved addresses, which nothing contacts. Host names would cause DNS queries.
const FIRST_HOST: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 1);
pub(super) const SAVE_COMMAND: &str = "printf %s \"$*\" >\"$0.part\" && mv \"$0.part\" \"$0.command\"\n";
/// How long mpiexec may take for the command of each host.
pub(super) const COMMAND_TIMEOUT: Duration = secs(60);
const POLL_INTERVAL: Duration = millis(10);
/// mpiexec sends its environment to the daemons without encryption, so it gets only what it needs.
pub(super) const VARIABLES: [&str; 3] = ["PATH", "HOME", "LD_LIBRARY_PATH"];
const VARIABLE_PREFIXES: [&str; 5] = ["HYDRA_", "OMPI_", "OPAL_", "PMIX_", "PRTE_"];
/// Daemons stay in the foreground and talk only to mpiexec. Each believes that it has its host to itself, so binding would put all
/// ranks of an agent on one core. The cluster's policy decides whether ranks may run as root.
const OPEN_MPI_OPTIONS: &str = "--leave-session-attached --bind-to none --allow-run-as-root --host";
const ORTE_OPTIONS: &str = "--mca plm rsh --mca plm_rsh_agent sh --mca plm_rsh_no_tree_spawn 1 --mca routed direct";
const PRRTE_OPTIONS: &str = "--prtemca plm ssh --prtemca plm_ssh_agent sh --prtemca plm_ssh_no_tree_spawn 1";

const ADVICE: &str = "check its messages and --mpiexec-arg";

/// How to start mpiexec.
pub(super) struct Invocation {
    pub(super) program: PathBuf,
    pub(super) arguments: Vec<String>,
    /// MPI's own variables. Later entries override earlier ones.
    pub(super) settings: Vec<(OsString, OsString)>,
    pub(super) hosts: Vec<String>,
    runtime: Runtime,
}

impl Invocation {
    /// `address` is that of mpiexec's machine in the cluster's network.
    pub(super) fn new(installation: &Installation, args: &MpiArgs, address: IpAddr) -> Result<Invocation, Failure> {
        let runtime = installation.runtime;
        let hosts: Vec<_> =
            (0..args.ranks).map(|rank| Ipv4Addr::from_bits(FIRST_HOST.to_bits() + rank).to_string()).collect();
        let mut arguments: Vec<_> = options(runtime, args, address)?.split(' ').map(str::to_owned).collect();
        arguments.push(hosts.join(","));
        arguments.extend_from_slice(&args.mpiexec_arguments);
        // The ranks start in their daemon's working directory, which is the sandbox.
        arguments
            .extend(["-n", &args.ranks.to_string(), "-wdir", "/proc/self/cwd", "/bin/sh", RANK_SCRIPT].map(str::to_owned));
        Ok(Invocation {
            program: installation.mpiexec.clone(),
            arguments,
            settings: settings(runtime, address),
            hosts,
            runtime,
        })
    }

    /// Turns the command that mpiexec has saved into the one that a member runs.
    pub(super) fn adapt(&self, command: &str) -> Result<String, Failure> {
        if self.runtime == Runtime::Prrte { prrte::adapt(command) } else { Ok(command.to_owned()) }
    }
}

pub(super) fn ended_early(status: u8) -> Failure {
    Failure::new(format!("mpiexec exited with status {status} before it started a rank; {ADVICE}"))
}

pub(super) fn stalled(rank: usize) -> Failure {
    Failure::new(format!("mpiexec does not start rank {rank}; {ADVICE}"))
}

/// A running mpiexec. It is killed when this is dropped, and its daemons then kill their ranks.
pub(super) struct Mpiexec {
    id: ProcessId,
    status: Shared<LocalBoxFuture<'static, u8>>,
    directory: PathBuf,
    invocation: Invocation,
}

impl Mpiexec {
    /// `directory` is private and empty.
    pub(super) fn start(invocation: Invocation, directory: &Path) -> Result<Mpiexec, Failure> {
        let failed = |error: io::Error| Failure::new(format!("cannot start mpiexec in {}: {error}", directory.display()));
        for host in &invocation.hosts {
            fs::write(directory.join(host), SAVE_COMMAND).map_err(failed)?;
        }
        let child = Launch::new(&invocation.program)
            .args(&invocation.arguments)
            .envs(VARIABLES.into_iter().filter_map(|name| Some((name, env::var_os(name)?))))
            .envs(invocation.settings.clone())
            .env("TMPDIR", directory)
            .dir(directory)
            .stdin(input().map_err(failed)?)
            .stdout(Output::Inherit)
            .stderr(Output::Inherit)
            .dies_with_parent(Signal::SIGKILL)
            .spawn()
            .map_err(failed)?;
        let id = child.id();
        let status = child.wait().map(|status| {
            let code = status.ok().and_then(|status| status.code().or(status.signal().map(|signal| 128 + signal)));
            code.and_then(|code| u8::try_from(code).ok()).unwrap_or(FAILED)
        });
        Ok(Mpiexec { id, status: status.boxed_local().shared(), directory: directory.to_owned(), invocation })
    }

    /// The shell command that starts the daemon of each rank.
    pub(super) async fn daemon_commands(&self, node: &Node) -> Result<Vec<String>, Failure> {
        let mut commands = Vec::new();
        for host in &self.invocation.hosts {
            let path = self.directory.join(format!("{host}.command"));
            let deadline = node.clock().now() + COMMAND_TIMEOUT;
            while !path.exists() {
                if let Some(status) = node.within(POLL_INTERVAL, self.wait()).await {
                    return Err(ended_early(status));
                }
                if node.clock().now() > deadline {
                    return Err(stalled(commands.len()));
                }
            }
            let command = fs::read_to_string(&path).map_err(|error| Failure::new(format!("{}: {error}", path.display())))?;
            commands.push(self.invocation.adapt(&command)?);
        }
        Ok(commands)
    }

    /// The exit status as a shell reports it.
    pub(super) async fn wait(&self) -> u8 {
        self.status.clone().await
    }
}

impl Drop for Mpiexec {
    fn drop(&mut self) {
        let _ = process::signal(self.id, Signal::SIGKILL);
    }
}

/// Options separated by spaces. The last one takes the hosts.
fn options(runtime: Runtime, args: &MpiArgs, address: IpAddr) -> Result<String, Failure> {
    match (runtime, args.client_address.map(IpAddr::V4)) {
        (Runtime::Hydra, None) if address.is_ipv6() => {
            Err(Failure::new("MPICH needs an IPv4 address at which agents reach this machine; set --client-address"))
        }
        (Runtime::Hydra, chosen) => {
            Ok(format!("-launcher rsh -launcher-exec /bin/sh -localhost {} -genvnone -hosts", chosen.unwrap_or(address)))
        }
        (Runtime::Orte | Runtime::Prrte, Some(_)) => Err(Failure::new(
            "--client-address is for MPICH. Open MPI tries all addresses of this machine; to select a network, \
             set OMPI_MCA_oob_tcp_if_include=SUBNET, or for version 5 PRTE_MCA_prte_if_include=SUBNET",
        )),
        (Runtime::Orte, None) => Ok(format!("{ORTE_OPTIONS} {OPEN_MPI_OPTIONS}")),
        (Runtime::Prrte, None) => Ok(format!("{PRRTE_OPTIONS} --prtemca rml_base_radix {MAX_GANG} {OPEN_MPI_OPTIONS}")),
    }
}

fn settings(runtime: Runtime, address: IpAddr) -> Vec<(OsString, OsString)> {
    // Open MPI ignores the loopback interface unless it is selected.
    let selectors: &[&str] = match runtime {
        Runtime::Orte if address.is_loopback() => &["OMPI_MCA_btl_tcp_if_", "OMPI_MCA_oob_tcp_if_"],
        Runtime::Prrte if address.is_loopback() => &["OMPI_MCA_btl_tcp_if_"],
        _ => &[],
    };
    let defaults = selectors.iter().filter(|prefix| env::var_os(format!("{prefix}exclude")).is_none());
    let defaults = defaults.map(|prefix| (OsString::from(format!("{prefix}include")), OsString::from("127.0.0.1/32")));
    let is_needed = |name: &str| VARIABLE_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    defaults.chain(env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_needed))).collect()
}

/// mpiexec has its own session, so that Ctrl-C reaches only this process. A terminal's input must therefore be relayed.
pub(super) fn input() -> io::Result<OwnedFd> {
    if !io::stdin().is_terminal() {
        return io::stdin().as_fd().try_clone_to_owned();
    }
    let (reader, mut writer) = io::pipe()?;
    std::thread::Builder::new().name("stdin".into()).spawn(move || {
        // In a background job, the read then fails instead of stopping the process.
        let _ = signals::block(&[Signal::SIGTTIN]);
        let _ = io::copy(&mut io::stdin(), &mut writer);
    })?;
    Ok(reader.into())
}
