//! Runs baselines that are Python packages. Their servers have no authentication, so they get a network namespace with only
//! loopback.

use std::process::Command;

use super::{durable, ha::daemons::Outcome};

/// Workers and clients reach their server by the host name, which must resolve to loopback.
const ISOLATED: &str = r#"ip link set lo up && hostname localhost && exec python3 -c "$@""#;

/// Returns whether the package is installed, and warns if it is not.
pub(super) fn check_installed(figure: &str, package: &str, version: &str) -> bool {
    let script = format!("import importlib.metadata as m; print(m.version('{package}'))");
    let output = Command::new("python3").args(["-c", &script]).output();
    let is_installed = output.is_ok_and(|output| output.stdout.trim_ascii() == version.as_bytes());
    if !is_installed {
        eprintln!("{figure}: no comparison, because the python3 on PATH lacks the package {package}=={version}");
    }
    is_installed
}

/// Runs a script in a new directory, and returns the last line that it prints.
pub(super) fn run(name: &str, script: &str, arguments: &[u64]) -> Outcome<String> {
    let directory = durable::folder()?;
    let output = Command::new("unshare")
        .args(["--net", "--uts", "--map-root-user", "sh", "-c", ISOLATED, "sh", script])
        .args(arguments.iter().map(u64::to_string))
        .current_dir(&directory)
        .output()?;
    if !output.status.success() {
        return Err(format!("{name} failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(String::from_utf8(output.stdout)?.lines().last().unwrap_or_default().to_owned())
}
