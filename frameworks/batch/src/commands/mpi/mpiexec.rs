//! Runs mpiexec on this machine, and collects the commands that it would send to its hosts.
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
    prrte, within,
};
use crate::model::MAX_GANG;

/// Placeholders are reserved addresses, which nothing contacts. Host names would cause DNS queries.
const FIRST_HOST: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 1);
const SAVE_COMMAND: &str = "printf %s \"$*\" >\"$0.part\" && mv \"$0.part\" \"$0.command\"\n";
/// How long mpiexec may take for the command of each host.
const COMMAND_TIMEOUT: Duration = secs(60);
const POLL_INTERVAL: Duration = millis(10);
/// mpiexec sends its environment to the daemons without encryption, so it gets only what it needs.
const VARIABLES: [&str; 3] = ["PATH", "HOME", "LD_LIBRARY_PATH"];
const VARIABLE_PREFIXES: [&str; 5] = ["HYDRA_", "OMPI_", "OPAL_", "PMIX_", "PRTE_"];
/// Daemons stay in the foreground and talk only to mpiexec. Each believes that it has its host to itself, so binding would put all
/// ranks of an agent on one core. The cluster's policy decides whether ranks may run as root.
const OPEN_MPI_OPTIONS: &str = "--leave-session-attached --bind-to none --allow-run-as-root --host";
const ORTE_OPTIONS: &str = "--mca plm rsh --mca plm_rsh_agent sh --mca plm_rsh_no_tree_spawn 1 --mca routed direct";
const PRRTE_OPTIONS: &str = "--prtemca plm ssh --prtemca plm_ssh_agent sh --prtemca plm_ssh_no_tree_spawn 1";

/// A running mpiexec. It is killed when this is dropped, and its daemons then kill their ranks.
pub(super) struct Mpiexec {
    id: ProcessId,
    status: Shared<LocalBoxFuture<'static, u8>>,
    directory: PathBuf,
    hosts: Vec<String>,
    runtime: Runtime,
}

impl Mpiexec {
    /// `address` is that of this machine in the cluster's network, and `directory` is private and empty.
    pub(super) fn start(
        installation: &Installation,
        args: &MpiArgs,
        address: IpAddr,
        directory: &Path,
    ) -> Result<Mpiexec, Failure> {
        let failed = |error: io::Error| Failure::new(format!("cannot start mpiexec in {}: {error}", directory.display()));
        let hosts: Vec<_> =
            (0..args.ranks).map(|rank| Ipv4Addr::from_bits(FIRST_HOST.to_bits() + rank).to_string()).collect();
        for host in &hosts {
            fs::write(directory.join(host), SAVE_COMMAND).map_err(failed)?;
        }
        let child = Launch::new(&installation.mpiexec)
            .args(options(installation.runtime, args, address)?.split(' '))
            .arg(hosts.join(","))
            .args(&args.mpiexec_arguments)
            // The ranks start in their daemon's working directory, which is the sandbox.
            .args(["-n", &args.ranks.to_string(), "-wdir", "/proc/self/cwd", "/bin/sh", RANK_SCRIPT])
            .envs(environment(installation.runtime, address))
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
        Ok(Mpiexec {
            id,
            status: status.boxed_local().shared(),
            directory: directory.to_owned(),
            hosts,
            runtime: installation.runtime,
        })
    }

    /// The shell command that starts the daemon of each rank.
    pub(super) async fn daemon_commands(&self, node: &Node) -> Result<Vec<String>, Failure> {
        let advice = "check its messages and --mpiexec-arg";
        let mut commands = Vec::new();
        for host in &self.hosts {
            let path = self.directory.join(format!("{host}.command"));
            let deadline = node.clock().now() + COMMAND_TIMEOUT;
            while !path.exists() {
                if let Some(status) = within(node, POLL_INTERVAL, self.wait()).await {
                    return Err(Failure::new(format!(
                        "mpiexec exited with status {status} before it started a rank; {advice}"
                    )));
                }
                if node.clock().now() > deadline {
                    return Err(Failure::new(format!("mpiexec does not start rank {}; {advice}", commands.len())));
                }
            }
            let command = fs::read_to_string(&path).map_err(|error| Failure::new(format!("{}: {error}", path.display())))?;
            commands.push(if self.runtime == Runtime::Prrte { prrte::adapt(&command)? } else { command });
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

/// Later entries override earlier ones.
fn environment(runtime: Runtime, address: IpAddr) -> Vec<(OsString, OsString)> {
    // Open MPI ignores the loopback interface unless it is selected.
    let selectors: &[&str] = match runtime {
        Runtime::Orte if address.is_loopback() => &["OMPI_MCA_btl_tcp_if_", "OMPI_MCA_oob_tcp_if_"],
        Runtime::Prrte if address.is_loopback() => &["OMPI_MCA_btl_tcp_if_"],
        _ => &[],
    };
    let defaults = selectors.iter().filter(|prefix| env::var_os(format!("{prefix}exclude")).is_none());
    let defaults = defaults.map(|prefix| (OsString::from(format!("{prefix}include")), OsString::from("127.0.0.1/32")));
    let is_needed =
        |name: &str| VARIABLES.contains(&name) || VARIABLE_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    defaults.chain(env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_needed))).collect()
}

/// mpiexec has its own session, so that Ctrl-C reaches only this process. A terminal's input must therefore be relayed.
fn input() -> io::Result<OwnedFd> {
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
