//! Reads Container Device Interface files, which say what a container needs to use a device.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Component, Path, PathBuf},
};

use mesos_os::context;
use serde::Deserialize;

use crate::isolator::{cgroups_devices::Rule, refuse};

const KIND: &str = "nvidia.com/gpu";
const FILE_MAX: u64 = 4 << 20;

/// What is added to a container.
#[derive(Clone, Debug, Default)]
pub(crate) struct Edits {
    pub(crate) variables: BTreeMap<String, String>,
    pub(crate) devices: Vec<Device>,
    pub(crate) mounts: Vec<Mount>,
}

#[derive(Clone, Debug)]
pub(crate) struct Device {
    /// On the host.
    pub(crate) source: PathBuf,
    pub(crate) path: PathBuf,
    /// Some of `rwm`.
    pub(crate) access: String,
    pub(crate) rule: Rule,
}

#[derive(Clone, Debug)]
pub(crate) struct Mount {
    /// On the host.
    pub(crate) source: PathBuf,
    pub(crate) path: PathBuf,
    pub(crate) read_only: bool,
}

impl Device {
    pub(super) fn new(source: PathBuf, path: PathBuf, access: &str) -> io::Result<Device> {
        let rule = Rule::for_node(&source, access.contains('r'), access.contains('w'))?;
        Ok(Device { source, path, access: access.to_owned(), rule })
    }
}

impl Edits {
    /// Keeps the first device or mount for each path.
    pub(super) fn add(&mut self, other: &Edits) {
        self.variables.extend(other.variables.clone());
        for device in &other.devices {
            if self.devices.iter().all(|known| known.path != device.path) {
                self.devices.push(device.clone());
            }
        }
        other.mounts.iter().for_each(|mount| self.add_mount(mount.clone()));
    }

    fn add_mount(&mut self, mount: Mount) {
        if self.mounts.iter().all(|known| known.path != mount.path) {
            self.mounts.push(mount);
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    kind: String,
    #[serde(default)]
    devices: Vec<NamedDevice>,
    #[serde(default)]
    container_edits: SpecEdits,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NamedDevice {
    name: String,
    container_edits: SpecEdits,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SpecEdits {
    env: Vec<String>,
    device_nodes: Vec<SpecNode>,
    mounts: Vec<SpecMount>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SpecNode {
    path: PathBuf,
    host_path: Option<PathBuf>,
    permissions: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SpecMount {
    host_path: PathBuf,
    container_path: PathBuf,
    #[serde(default)]
    options: Vec<String>,
}

/// The GPUs of all files by their names there, in the order of the files. The last description of a name wins. Blocks.
///
/// A file that cannot be used, such as one of an older driver, is skipped if a later directory describes GPUs.
pub(super) fn read(directories: &[PathBuf]) -> io::Result<Vec<(String, Edits)>> {
    let mut devices: Vec<(String, Edits)> = Vec::new();
    for directory in directories.iter().rev() {
        let is_overridden = !devices.is_empty();
        let mut paths: Vec<_> = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "json" || extension == "yaml"));
        paths.sort();
        for path in paths.iter().rev() {
            match read_file(path).map_err(context(format!("cannot use the CDI file {}", path.display()))) {
                Ok(mut found) => {
                    found.retain(|(name, _)| devices.iter().all(|(known, _)| known != name));
                    devices.splice(..0, found);
                }
                Err(error) if is_overridden => tracing::warn!(%error, "skipping a file that a later directory overrides"),
                Err(error) => return Err(error),
            }
        }
    }
    Ok(devices)
}

fn read_file(path: &Path) -> io::Result<Vec<(String, Edits)>> {
    if fs::metadata(path)?.len() > FILE_MAX {
        return refuse("it is larger than 4 MiB");
    }
    let text = fs::read_to_string(path)?;
    // Another vendor's file is none of this agent's business, even if it is damaged.
    if !text.contains(KIND) {
        return Ok(Vec::new());
    }
    let spec: Spec = serde_saphyr::from_str(text.trim_start_matches('\u{feff}')).map_err(io::Error::other)?;
    if spec.kind != KIND {
        return Ok(Vec::new());
    }
    let common = resolve(spec.container_edits)?;
    let complete = |device: NamedDevice| {
        let mut edits = common.clone();
        edits.add(&resolve(device.container_edits)?);
        Ok((device.name, edits))
    };
    spec.devices.into_iter().map(complete).collect()
}

fn resolve(spec: SpecEdits) -> io::Result<Edits> {
    let mut edits = Edits::default();
    for variable in spec.env {
        let Some((name, value)) = variable.split_once('=') else { return refuse(format!("{variable:?} is not NAME=VALUE")) };
        edits.variables.insert(name.into(), value.into());
    }
    for SpecNode { path, host_path, permissions } in spec.device_nodes {
        let access = permissions.filter(|access| !access.is_empty()).unwrap_or_else(|| "rwm".into());
        edits.devices.push(Device::new(host_path.unwrap_or_else(|| path.clone()), absolute(path)?, &access)?);
    }
    for SpecMount { host_path, container_path, options } in spec.mounts {
        if !host_path.exists() {
            return refuse(format!("{} does not exist; generate the file again for this driver", host_path.display()));
        }
        let read_only = options.iter().any(|option| option == "ro");
        let path = absolute(container_path)?;
        for name in library_links(&host_path) {
            edits.add_mount(Mount { source: host_path.clone(), path: path.with_file_name(name), read_only });
        }
        edits.add_mount(Mount { source: host_path, path, read_only });
    }
    Ok(edits)
}

fn absolute(path: PathBuf) -> io::Result<PathBuf> {
    if !path.is_absolute() || path.components().any(|part| part == Component::ParentDir) {
        return refuse(format!("{} is not a plain absolute path", path.display()));
    }
    Ok(path)
}

/// The host's shorter names for a library, such as `libcuda.so.1`. A file's hooks would create them, but hooks are not run.
fn library_links(library: &Path) -> Vec<String> {
    let name = library.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let Some((stem, _)) = name.split_once(".so.") else { return Vec::new() };
    let names = (0..10).map(|version| format!("{stem}.so.{version}")).chain([format!("{stem}.so")]);
    let target = library.canonicalize().ok();
    names.filter(|link| link != name && library.with_file_name(link).canonicalize().ok() == target).collect()
}
