//! Starts a configured daemon: through systemd if it has the unit, and otherwise in place of this process.

use std::{
    os::unix::process::CommandExt,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use libprocess::time::{millis, secs};

use super::{Daemon, host::Host};

/// How long the command waits for a service to become a member of the group of masters.
const MEMBERSHIP_TIMEOUT: Duration = secs(60);
const START_TIMEOUT: Duration = secs(10);
const POLL_INTERVAL: Duration = millis(200);

/// These would override the files that were just written.
const OVERRIDING_VARIABLES: [&str; 8] = [
    "MESOS_CLUSTER_KEY",
    "MESOS_HOSTNAME",
    "MESOS_IP",
    "MESOS_JOIN_TOKEN",
    "MESOS_MASTER",
    "MESOS_MASTERS",
    "MESOS_PORT",
    "MESOS_WORK_DIR",
];

/// Starts the daemon of `host`, and then the `frameworks` beside it. In the foreground, it returns only an error.
pub(super) fn start(host: &Host, frameworks: &[Host], no_start: bool, as_json: bool) -> Result<(), String> {
    let all = || std::iter::once(host).chain(frameworks);
    for host in all() {
        super::host::configured(&host.root, host.daemon)?;
    }
    if no_start {
        for host in all() {
            print_start_command(host);
        }
        return Ok(());
    }
    if !is_service(host) {
        for framework in frameworks {
            print_start_command(framework);
        }
        return run_in_foreground(host, as_json);
    }
    start_service(host)?;
    for framework in frameworks {
        if is_service(framework) {
            start_service(framework)?;
        } else {
            print_start_command(framework);
        }
    }
    if host.daemon == Daemon::Master { await_membership(host) } else { Ok(()) }
}

fn print_start_command(host: &Host) {
    let daemon = host.daemon;
    let command = match is_service(host) {
        true => format!("systemctl enable --now {}", daemon.service()),
        false => format!("mesos {} --config_root={}", daemon.subcommand().join(" "), host.root.display()),
    };
    eprintln!("configured the {daemon} daemon for {}; start it with `{command}`", host.address);
}

fn start_service(host: &Host) -> Result<(), String> {
    let unit = host.daemon.service();
    systemctl("enable", &unit)?;
    systemctl("restart", &unit)?;
    eprintln!("started the service {unit} at {}; `journalctl -u {unit}` shows its log", host.address);
    Ok(())
}

fn run_in_foreground(host: &Host, as_json: bool) -> Result<(), String> {
    let words = host.daemon.subcommand();
    let daemon = words.join(" ");
    eprintln!("running `mesos {daemon}` in the foreground, because there is no systemd unit for this configuration");
    let program = std::env::current_exe().map_err(|error| format!("cannot find this program: {error}"))?;
    let mut command = Command::new(program);
    command.arg0("mesos").args(words).arg("--config_root").arg(&host.root).args(as_json.then_some("--json"));
    for variable in OVERRIDING_VARIABLES {
        command.env_remove(variable);
    }
    Err(format!("cannot run `mesos {daemon}`: {}", command.exec()))
}

/// The units read only `/etc`.
fn is_service(host: &Host) -> bool {
    if host.root != Path::new("/etc") || !Path::new("/run/systemd/system").is_dir() {
        return false;
    }
    let mut command = Command::new("systemctl");
    command.args(["cat", &host.daemon.service()]).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

fn systemctl(action: &str, unit: &str) -> Result<(), String> {
    let cause = match Command::new("systemctl").args([action, unit]).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    Err(format!("`systemctl {action} {unit}` failed: {cause}"))
}

/// A master writes its own address into its list once the group has added it.
#[allow(clippy::disallowed_methods, reason = "the command runs without a node")]
fn await_membership(host: &Host) -> Result<(), String> {
    let own = host.address.to_string();
    for _ in 0..MEMBERSHIP_TIMEOUT.as_millis() / POLL_INTERVAL.as_millis() {
        if host.masters().is_some_and(|masters| masters.split(',').any(|master| master == own)) {
            await_port(host);
            return Ok(());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Err(format!(
        "the master has not joined the group yet, and keeps trying; open port {} for UDP and TCP, and see `journalctl -u {}`",
        host.address.port(),
        host.daemon.service()
    ))
}

/// The first master is in its list before it has started, and the user's next command must find it. A failed start is left to
/// that command to report.
#[allow(clippy::disallowed_methods, reason = "the command runs without a node")]
fn await_port(host: &Host) {
    for _ in 0..START_TIMEOUT.as_millis() / POLL_INTERVAL.as_millis() {
        if std::net::TcpStream::connect_timeout(&host.address, POLL_INTERVAL).is_ok() {
            return;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
