//! Sets up a task of a group as a kubelet sets up a container of a pod.
//!
//! The options come from a task's label, which the masters do not check. So none may give more than the task's user has.

pub(crate) mod files;
pub(crate) mod input;
pub(crate) mod log;
pub(crate) mod user;
pub(crate) mod volumes;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::atomic::AtomicBool,
};

use serde::{Deserialize, Serialize};

/// Unknown members are refused, so that an older agent does not ignore a setting.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Options {
    /// Replaces the image's user. The task's user must be root, or have this uid.
    uid: Option<u32>,
    /// The image's user replaces root, and must not be root too.
    non_root: bool,
    gid: Option<u32>,
    /// Further groups of the process.
    groups: Vec<u32>,
    /// The group of the volumes.
    fs_group: Option<u32>,
    pub(crate) capabilities: CapabilityChanges,
    pub(crate) no_new_privileges: bool,
    pub(crate) read_only_root: bool,
    /// Standard input stays open for clients that attach.
    pub(crate) stdin: bool,
    /// The mount points of the parent's directories that every user may write to.
    scratch: BTreeSet<PathBuf>,
    /// What the host volumes must be, by their mount points.
    host_paths: BTreeMap<String, volumes::HostPathType>,
    /// Their paths may have no symbolic links, which a pod could have made to leave the directories of its grant.
    confines_host_paths: bool,
    termination_log: Option<PathBuf>,
}

/// Relative to the default set of container runtimes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CapabilityChanges {
    pub(crate) add: Vec<String>,
    pub(crate) drop: Vec<String>,
}

/// The part of an order for such a container.
#[derive(Deserialize)]
pub(crate) struct Request {
    pub(crate) options: Options,
    pub(crate) files: files::Volumes,
    /// Tells the caller that the launch has failed for lack of the image.
    #[serde(skip)]
    pub(crate) has_pull_failed: AtomicBool,
}

/// The part of its layout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PodLayout {
    /// They apply to its sessions too.
    pub(crate) capabilities: CapabilityChanges,
    pub(crate) read_only_root: bool,
    pub(crate) stdin: bool,
    pub(crate) stop_signal: Option<i32>,
    pub(crate) files: Option<files::Store>,
}

impl PodLayout {
    pub(crate) fn new(options: &Options, stop_signal: Option<i32>) -> PodLayout {
        PodLayout {
            capabilities: options.capabilities.clone(),
            read_only_root: options.read_only_root,
            stdin: options.stdin,
            stop_signal,
            files: None,
        }
    }
}
