//! The configuration files of the Mesos packages.

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
};

use super::{Daemon, Entry, Scope, Source, Target, values};
use crate::spelling::{BALANCER_DIRECTORY, framework_directory};

pub(super) const ROOT: &str = "/etc";

/// Variables of `/etc/default/mesos*` that have no `MESOS_` prefix, and their flags.
const SHORT_NAMES: [(&str, &str); 8] = [
    ("CLUSTER", "cluster"),
    ("IP", "ip"),
    ("ISOLATION", "isolation"),
    ("LOGS", "log_dir"),
    ("MASTER", "master"),
    ("PORT", "port"),
    ("ULIMIT", "ulimit"),
    ("ZK", "zk"),
];

/// The entries of all files, in layers of falling precedence.
pub(super) fn layers(root: &Path, scope: &Scope<'_>) -> Result<Vec<Vec<Entry>>, String> {
    let (programs, zk_flag): (&[&str], _) = match &scope.daemon {
        Some(Daemon::Master) => (&["mesos-master"], "zk"),
        Some(Daemon::Agent) => (&["mesos-slave", "mesos-agent"], "master"),
        Some(Daemon::Framework(name)) => (std::slice::from_ref(name), "master"),
        Some(Daemon::Balancer) => return Ok(vec![flag_files(&root.join(BALANCER_DIRECTORY), scope)?]),
        Some(Daemon::Local) | None => return Ok(Vec::new()),
    };
    if root != Path::new(ROOT) && !root.is_dir() {
        return Err(format!("--config_root: {root:?} is not a directory"));
    }
    let mut layers = Vec::new();
    let zk = root.join("mesos/zk");
    if zk.exists() {
        layers.push(vec![Entry {
            name: zk_flag.to_owned(),
            value: Some(values::read_value(&zk)?.into()),
            source: Source::File(zk),
        }]);
    }
    let mut variables = BTreeMap::new();
    if scope.framework().is_none() {
        layers.push(script(&root.join("default/mesos"), &mut variables, scope)?);
    }
    for program in programs {
        layers.push(script(&root.join("default").join(program), &mut variables, scope)?);
    }
    for program in programs {
        let directory =
            if scope.framework().is_some() { root.join(framework_directory(program)) } else { root.join(program) };
        layers.push(flag_files(&directory, scope)?);
    }
    layers.reverse();
    Ok(layers)
}

/// The files of a directory, without hidden and temporary files, and the backups of editors and package managers.
fn list(directory: &Path) -> Result<BTreeMap<String, PathBuf>, String> {
    let is_backup = |name: &str| {
        name.starts_with(['.', '#'])
            || [".dpkg-", ".ucf-"].iter().any(|part| name.contains(part))
            || ["~", ".bak", ".orig", ".rpmnew", ".rpmorig", ".rpmsave", ".save", ".swp", ".tmp"]
                .iter()
                .any(|suffix| name.ends_with(suffix))
    };
    let entries: Vec<_> = match fs::read_dir(directory).and_then(Iterator::collect) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        // A framework may have the name of a file in `/etc`.
        Err(_) if directory.parent().is_some_and(Path::is_file) => Vec::new(),
        Err(error) => return Err(format!("cannot read {}: {error}", directory.display())),
    };
    let named = entries.iter().map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path()));
    Ok(named.filter(|(name, _)| !is_backup(name)).collect())
}

fn flag_files(directory: &Path, scope: &Scope<'_>) -> Result<Vec<Entry>, String> {
    list(directory)?.into_iter().map(|(name, path)| flag_file(&name, path, scope)).collect()
}

fn flag_file(name: &str, path: PathBuf, scope: &Scope<'_>) -> Result<Entry, String> {
    let value = match scope.find(name) {
        // A switch (`?name`) has no value, and an unknown file is not read.
        None => None,
        Some((Target::Flag(_), _)) if matches!(name, "attributes" | "resources") && path.is_dir() => {
            let pair = |(key, file): (String, PathBuf)| Ok(format!("{key}:{}", values::read_value(&file)?));
            Some(list(&path)?.into_iter().map(pair).collect::<Result<Vec<_>, String>>()?.join(";"))
        }
        Some(_) => Some(values::read_value(&path)?),
    };
    Ok(Entry { name: name.trim_start_matches('?').to_owned(), value: value.map(Into::into), source: Source::File(path) })
}

/// Sources a script with the `variables` of earlier scripts, and returns the flags that it sets.
fn script(path: &Path, variables: &mut BTreeMap<String, String>, scope: &Scope<'_>) -> Result<Vec<Entry>, String> {
    let failed = |why: String| format!("cannot load {}: {why}", path.display());
    let metadata = match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        found => found.map_err(|error| failed(error.to_string()))?,
    };
    if metadata.mode() & 0o002 != 0 || ![0, nix::unistd::geteuid().as_raw()].contains(&metadata.uid()) {
        return Err(failed("other users can change this script; make root its owner and run chmod o-w".to_owned()));
    }
    let mut entries = Vec::new();
    for (variable, value) in evaluate(&values::read_text(path)?, variables).map_err(failed)? {
        if variables.insert(variable.clone(), value.clone()).as_ref() == Some(&value) || value.is_empty() {
            continue;
        }
        let short = SHORT_NAMES.iter().find(|(short, _)| *short == variable).map(|(_, flag)| (*flag).to_owned());
        if let Some(name) = short.or_else(|| scope.flag_of_variable(&variable)) {
            entries.push(Entry { name, value: Some(value.into()), source: Source::Script(variable, path.to_owned()) });
        }
    }
    Ok(entries)
}

/// Needs a real shell: the packaged scripts contain lines such as ``MASTER=`cat /etc/mesos/zk` ``.
fn evaluate(text: &str, variables: &BTreeMap<String, String>) -> Result<Vec<(String, String)>, String> {
    let shell = if Path::new("/bin/bash").exists() { "/bin/bash" } else { "/bin/sh" };
    let output = Command::new(shell)
        .args(["-a", "-c", "eval \"$_SCRIPT\" >/dev/null; exec /usr/bin/env -0"])
        .env_clear()
        .envs(["PATH", "HOME"].into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))))
        .envs(variables)
        .env("_SCRIPT", text)
        .output()
        .map_err(|error| format!("cannot run {shell}: {error}"))?;
    // The shell carries on after most mistakes, which would silently lose a setting.
    if !output.stderr.is_empty() {
        return Err(format!("{}; write each setting as NAME='value'", String::from_utf8_lossy(&output.stderr).trim()));
    }
    if output.stdout.is_empty() {
        return Err("the script exited; remove its exit command".to_owned());
    }
    let printed = String::from_utf8_lossy(&output.stdout);
    Ok(printed
        .split('\0')
        .filter_map(|pair| pair.split_once('='))
        .map(|(name, value)| (name.into(), value.into()))
        .collect())
}
