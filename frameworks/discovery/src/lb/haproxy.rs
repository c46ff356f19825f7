//! Writes HAProxy's configuration file, and starts and stops its processes.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::{fs::OpenOptionsExt, net::UnixStream},
    path::{Path, PathBuf},
    process::Command,
};

use libprocess::time::secs;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use super::{Config, render::HEADER};

/// HAProxy's limit for the path of a Unix socket.
const MAX_SOCKET_PATH: usize = 97;

fn haproxy() -> Command {
    // Debian installs it outside the PATH of ordinary users.
    let mut command = Command::new("haproxy");
    command.env("PATH", format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_else(|_| "/usr/bin".into())));
    command
}

/// Reports at start what would make every reload fail.
pub(super) fn check_setup(config: &Config) -> Result<(), String> {
    if config.command.is_none() || !config.skip_validation {
        run(haproxy().arg("-v")).map_err(|why| format!("{why}; install the package haproxy"))?;
    }
    if config.socket().as_os_str().len() > MAX_SOCKET_PATH {
        return Err("--haproxy-config is too long for the socket beside it; use a path of at most 92 bytes".into());
    }
    let file = &config.haproxy_config;
    if fs::read(file).is_ok_and(|text| !text.starts_with(HEADER.as_bytes())) {
        fs::copy(file, file.with_added_extension("orig")).map_err(|error| unwritable(file, &error))?;
    }
    write_candidate(file, "").and_then(fs::remove_file).map_err(|error| unwritable(file, &error))
}

/// The configuration that an earlier run has loaded.
pub(super) fn previous(config: &Config) -> Option<String> {
    fs::read_to_string(&config.haproxy_config).ok().filter(|text| text.starts_with(HEADER))
}

fn unwritable(file: &Path, error: &io::Error) -> String {
    format!("cannot write {}: {error}; set --haproxy-config to a file in a writable directory", file.display())
}

fn write_candidate(file: &Path, text: &str) -> io::Result<PathBuf> {
    let candidate = file.with_added_extension("new");
    // A leftover may be a link, or have other permissions.
    let _ = fs::remove_file(&candidate);
    File::options().write(true).create_new(true).mode(0o640).open(&candidate)?.write_all(text.as_bytes())?;
    Ok(candidate)
}

/// Makes HAProxy use `text`. If it is invalid, the file and the running process stay as they are.
pub(super) fn load(config: &Config, text: &str) -> Result<(), String> {
    let file = &config.haproxy_config;
    let candidate = write_candidate(file, text).map_err(|error| unwritable(file, &error))?;
    match config.command {
        None => replace_process(config, &candidate)?,
        Some(_) if config.skip_validation => {}
        Some(_) => run(haproxy().args(["-c", "-f"]).arg(&candidate))?,
    }
    fs::rename(&candidate, file).map_err(|error| unwritable(file, &error))?;
    let Some(command) = &config.command else { return Ok(()) };
    let status = Command::new("/bin/sh").args(["-c", command]).status().map_err(|error| format!("--command: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("--command failed ({status})")) }
}

/// Avoids `-sf`, which pauses the old process's listeners when the new one cannot bind a port.
fn replace_process(config: &Config, file: &Path) -> Result<(), String> {
    let old =
        running(config).map_err(|error| format!("HAProxy does not answer at {}: {error}", config.socket().display()))?;
    let mut command = haproxy();
    if old.is_some() {
        command.arg("-x").arg(config.socket());
    }
    run(command.args(["-D", "-f"]).arg(file))?;
    if let Some(old) = old {
        drain(old);
    }
    Ok(())
}

/// The process behind the control socket. Unlike a pid file, the socket cannot be stale.
pub(super) fn running(config: &Config) -> io::Result<Option<Pid>> {
    // Just after a reload, the old process may still take a connection.
    for _ in 0..10 {
        let Ok(mut socket) = UnixStream::connect(config.socket()) else { return Ok(None) };
        let mut info = String::new();
        socket.set_read_timeout(Some(secs(10)))?;
        socket.write_all(b"show info\n")?;
        socket.read_to_string(&mut info)?;
        let pid = info.lines().find_map(|line| line.strip_prefix("Pid: ")?.parse().ok());
        if let Some(pid @ 2..) = pid
            && !info.contains("\nStopping: 1")
        {
            return Ok(Some(Pid::from_raw(pid)));
        }
    }
    Err(io::Error::other("it is stopping"))
}

/// Tells a process to stop listening, and to exit when its connections have ended.
pub(super) fn drain(process: Pid) {
    if let Err(error) = kill(process, Signal::SIGUSR1) {
        tracing::warn!(%error, %process, "cannot stop HAProxy");
    }
}

fn run(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| format!("cannot run haproxy: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let alert = stderr.lines().find_map(|line| Some(line.strip_prefix("[ALERT]")?.split_once(" : ")?.1));
    Err(alert.map_or_else(|| format!("haproxy failed ({}): {}", output.status, stderr.trim()), str::to_owned))
}

/// The line number in an alert such as `parsing [haproxy.cfg.new:12] : unknown keyword`.
pub(super) fn rejected_line(alert: &str) -> Option<usize> {
    alert.split_once(".new:")?.1.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}
