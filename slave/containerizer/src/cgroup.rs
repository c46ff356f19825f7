//! Control groups, v1 and v2.
//!
//! A container has `<root>/<id>`, and a nested one with its own limits `<parent>/mesos/<name>`. In v2 that directory holds
//! the limits and its child `leaf` the processes, because a cgroup that passes controllers on cannot have processes.
//! `leaf` repeats the limits, because runtimes such as the JVM and Go size themselves by their process's own cgroup.

use std::{
    collections::BTreeSet,
    fmt::Display,
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

use libprocess::collections::Collect;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde::{Deserialize, Serialize};

use crate::record::cannot;

const LEAF: &str = "leaf";
/// The child of a [subdivided](Cgroup::subdivide) leaf that has its processes.
const MAIN: &str = "main";

/// Attempts to remove a busy cgroup, and the milliseconds between them.
const DESTROY_ROUNDS: (usize, u16) = (2000, 5);
const PROTECTION_ROUNDS: usize = 4;
const CREATE_ROUNDS: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cgroup {
    /// Whether this is cgroup v2.
    pub(crate) unified: bool,
    hierarchy: PathBuf,
    controllers: BTreeSet<String>,
    /// Relative to each controller's mount point.
    path: PathBuf,
    /// Whether `leaf` repeats the limits. It does not in v1, or in a container of release 0.2.0, whose supervisor would miss
    /// an out-of-memory event there.
    #[serde(default)]
    limits_leaf: bool,
}

impl Cgroup {
    /// The parent of all containers' cgroups, which may not exist yet. `controllers` are v1 names.
    pub(crate) fn root(hierarchy: &Path, path: &Path, controllers: &[&str]) -> io::Result<Cgroup> {
        let available = fs::read_to_string(hierarchy.join("cgroup.controllers")).ok();
        let unified = available.is_some();
        let needed = controllers.iter().filter(|name| !(unified && ["cpuacct", "devices", "freezer"].contains(name)));
        let controllers = needed.map(|name| (*name).to_owned()).collect_set();
        let exists = |name: &str| match &available {
            Some(available) => available.split_whitespace().any(|known| known == name),
            None => hierarchy.join(name).join("cgroup.procs").exists(),
        };
        if let Some(name) = controllers.iter().find(|name| !exists(name)) {
            return Err(io::Error::other(format!(
                "the cgroup controller {name} is not available in {}; check --cgroups_hierarchy, or change --isolation",
                hierarchy.display()
            )));
        }
        let hierarchy = std::path::absolute(hierarchy)?;
        Ok(Cgroup { unified, hierarchy, controllers, path: path.to_owned(), limits_leaf: unified })
    }

    /// The CPU and memory cgroup that somebody else has made at `path`.
    pub(crate) fn foreign(hierarchy: &Path, path: &str) -> Cgroup {
        let (unified, controllers) = (hierarchy.join("cgroup.controllers").exists(), ["cpu".into(), "memory".into()].into());
        Cgroup {
            unified,
            hierarchy: hierarchy.into(),
            controllers,
            path: path.trim_start_matches('/').into(),
            limits_leaf: false,
        }
    }

    pub(crate) fn child(&self, name: &str) -> Cgroup {
        Cgroup { path: self.path.join(name), ..self.clone() }
    }

    /// The child that has the processes and repeats the limits, if there is one.
    pub(crate) fn limited_leaf(&self) -> Option<Cgroup> {
        self.limits_leaf.then(|| Cgroup { limits_leaf: false, ..self.child(LEAF) })
    }

    /// Whether limits of this controller can be set. An agent with other isolators may have created the cgroup.
    pub(crate) fn has(&self, controller: &str) -> bool {
        self.controllers.contains(controller)
    }

    pub(crate) fn directory(&self, controller: &str) -> PathBuf {
        self.hierarchy.join(if self.unified { "" } else { controller }).join(&self.path)
    }

    /// The directories by controller. In v2 there is one, with an empty name.
    pub(crate) fn directories(&self) -> Vec<(&str, PathBuf)> {
        let names = if self.unified { vec![""] } else { self.controllers.iter().map(String::as_str).collect() };
        names.into_iter().map(|name| (name, self.directory(name))).collect()
    }

    /// A control file, whose name starts with that of its controller.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.directory(name.split('.').next().unwrap_or_default()).join(name)
    }

    pub(crate) fn set(&self, file: &str, value: impl Display) -> io::Result<()> {
        write(&self.file(file), &value.to_string())
    }

    /// Sets a limit, where `None` is unlimited.
    pub(crate) fn set_limit(&self, file: &str, limit: Option<u64>) -> io::Result<()> {
        let value = limit.map_or_else(|| self.by_version("-1", "max").to_owned(), |limit| limit.to_string());
        self.set(file, &value)?;
        self.limited_leaf().map_or(Ok(()), |leaf| leaf.set(file, &value))
    }

    /// In v2, a cgroup is protected from reclaim only as far as its parent is. So this sets the parent's `memory.low` to the sum
    /// of its children's. With `max`, the mount option `memory_recursiveprot` would protect all their memory.
    pub(crate) fn update_parent_protection(&self) -> io::Result<()> {
        let Some(path) = self.path.parent() else { return Ok(()) };
        let parent = Cgroup { path: path.to_owned(), ..self.clone() };
        if !self.has("memory") || !parent.file("memory.low").exists() {
            return Ok(());
        }
        let directory = parent.directory("memory");
        // Other containers start and end meanwhile, so the sum is checked again after a write.
        for _ in 0..PROTECTION_ROUNDS {
            let mut sum = 0_u64;
            for entry in fs::read_dir(&directory).map_err(cannot("read", &directory))?.flatten() {
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    let child = parent.child(&entry.file_name().to_string_lossy());
                    sum = sum.saturating_add(child.number("memory.low").unwrap_or(0));
                }
            }
            if parent.number("memory.low") == Some(sum) {
                break;
            }
            parent.set("memory.low", sum)?;
        }
        Ok(())
    }

    pub(crate) fn number(&self, file: &str) -> Option<u64> {
        fs::read_to_string(self.file(file)).ok()?.trim().parse().ok()
    }

    pub(crate) fn table(&self, file: &str) -> Table {
        Table(fs::read_to_string(self.file(file)).unwrap_or_default())
    }

    /// Picks the value for this cgroup's version.
    pub(crate) fn by_version<T>(&self, v1: T, v2: T) -> T {
        if self.unified { v2 } else { v1 }
    }

    pub(crate) fn create(&self) -> io::Result<()> {
        if let Some(leaf) = self.limited_leaf() {
            return leaf.create_directories();
        }
        self.create_directories()?;
        let leaf = self.directory("").join(LEAF);
        if self.unified { fs::create_dir(&leaf).map_err(cannot("create the cgroup", &leaf)) } else { Ok(()) }
    }

    /// Returns the cgroup that `process`, its only member, has joined, and lets it have children with `controllers`.
    pub(crate) fn subdivide(&self, process: i32, controllers: &[&str]) -> io::Result<Cgroup> {
        let mut parent = self.limited_leaf().unwrap_or_else(|| self.clone());
        parent.controllers.retain(|name| controllers.contains(&name.as_str()));
        if parent.unified {
            let main = parent.directory("").join(MAIN);
            fs::create_dir(&main).map_err(cannot("create the cgroup", &main))?;
            write(&main.join("cgroup.procs"), &process.to_string())?;
        } else if parent.number("memory.use_hierarchy") == Some(0) {
            parent.set("memory.use_hierarchy", 1)?;
        }
        Ok(parent)
    }

    pub(crate) fn create_directories(&self) -> io::Result<()> {
        for (_, directory) in self.directories() {
            create_with_ancestors(&directory).map_err(cannot("create the cgroup", &directory))?;
        }
        let mut ancestor = self.hierarchy.clone();
        for name in self.path.iter().filter(|_| self.unified) {
            let file = ancestor.join("cgroup.subtree_control");
            // Reading avoids the kernel's global cgroup lock.
            let enabled = fs::read_to_string(&file).map_err(cannot("read", &file))?;
            let missing = self.controllers.iter().filter(|name| !enabled.split_whitespace().any(|on| on == *name));
            let missing = Vec::from_iter(missing.map(|name| format!("+{name}")));
            // In one write, because `+cpu` alone succeeds in a cgroup with processes, and makes its children unusable.
            if !missing.is_empty() {
                write(&file, &missing.join(" ")).map_err(|error| {
                    io::Error::other(format!("{error}; --cgroups_root and the cgroups above it must have no processes"))
                })?;
            }
            ancestor.push(name);
        }
        Ok(())
    }

    /// Moves this process, which must have one thread, into the cgroup.
    pub(crate) fn join(&self) -> io::Result<()> {
        if self.unified {
            let leaf = self.directory("").join(LEAF);
            let main = leaf.join(MAIN);
            let directory = if main.exists() { main } else { leaf };
            return write(&directory.join("cgroup.procs"), "0");
        }
        // Moving just the calling thread skips a lock that waits for an RCU grace period.
        self.directories().iter().try_for_each(|(_, directory)| write(&directory.join("tasks"), "0"))
    }

    pub(crate) fn exists(&self) -> bool {
        self.directories().iter().any(|(_, directory)| directory.exists())
    }

    /// The kernel refuses this while the cgroup has processes or children.
    pub(crate) fn remove_if_unused(&self) {
        for (_, directory) in self.directories() {
            let _ = fs::remove_dir(directory);
        }
    }

    /// Kills all members, and removes the cgroup with its descendants if it exists. Blocks.
    pub(crate) fn destroy(&self) -> io::Result<()> {
        let attempt = || self.directories().iter().map(|(_, directory)| remove(directory)).fold(Ok(()), Result::and);
        for _ in 0..DESTROY_ROUNDS.0 {
            match attempt() {
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => nix::poll::poll(&mut [], DESTROY_ROUNDS.1).ok(),
                done => return done,
            };
        }
        attempt()
    }
}

/// Another agent of this host may [remove](Cgroup::remove_if_unused) the root between two steps.
fn create_with_ancestors(directory: &Path) -> io::Result<()> {
    for _ in 1..CREATE_ROUNDS {
        match fs::create_dir_all(directory) {
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENODEV)) => {}
            created => return created,
        }
    }
    fs::create_dir_all(directory)
}

/// Removes a cgroup tree. If it has processes, they are killed and the call must be repeated.
fn remove(directory: &Path) -> io::Result<()> {
    let rmdir = || match fs::remove_dir(directory) {
        // ENODEV: somebody else is removing it.
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENODEV)) => Ok(()),
        removed => removed.map_err(cannot("remove the cgroup", directory)),
    };
    if rmdir().is_ok() {
        return Ok(());
    }
    // The final rmdir reports whatever fails here.
    if write(&directory.join("cgroup.kill"), "1").is_err() {
        let _ = write(&directory.join("freezer.state"), "FROZEN");
        let members = fs::read_to_string(directory.join("cgroup.procs")).unwrap_or_default();
        for pid in members.lines().filter_map(|pid| pid.parse::<i32>().ok()).filter(|pid| *pid > 0) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
        let _ = write(&directory.join("freezer.state"), "THAWED");
    }
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            let _ = remove(&entry.path());
        }
    }
    rmdir()
}

pub(crate) fn write(path: &Path, value: &str) -> io::Result<()> {
    let written = File::options().write(true).open(path).and_then(|mut file| file.write_all(value.as_bytes()));
    written.map_err(|error| cannot(&format!("write {value:?} to"), path)(error))
}

/// Lines of a key and a number.
pub(crate) struct Table(pub(crate) String);

impl Table {
    pub(crate) fn get(&self, key: &str) -> Option<u64> {
        self.0.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' ')?.parse().ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parent_protects_the_sum_of_its_children() {
        let hierarchy = tempfile::tempdir().unwrap();
        let path = |name: &str| hierarchy.path().join(name);
        fs::write(path("cgroup.controllers"), "memory").unwrap();
        for (directory, low) in [("mesos", "0"), ("mesos/a", "100"), ("mesos/b", "200"), ("mesos/borrower", "0")] {
            fs::create_dir(path(directory)).unwrap();
            fs::write(path(directory).join("memory.low"), low).unwrap();
        }
        let root = Cgroup::foreign(hierarchy.path(), "mesos");
        root.child("a").update_parent_protection().unwrap();
        assert_eq!(root.number("memory.low"), Some(300));

        fs::remove_dir_all(path("mesos/a")).unwrap();
        root.child("a").update_parent_protection().unwrap();
        assert_eq!(root.number("memory.low"), Some(200));
    }

    /// Plain files stand in for those that the kernel creates.
    #[test]
    fn leaf_repeats_the_limits_in_v2() {
        let hierarchy = tempfile::tempdir().unwrap();
        let path = |name: &str| hierarchy.path().join(name);
        fs::create_dir_all(path("mesos/c1/leaf")).unwrap();
        fs::write(path("cgroup.controllers"), "cpu memory").unwrap();
        for directory in ["", "mesos", "mesos/c1", "mesos/c1/leaf"] {
            for file in ["cgroup.subtree_control", "memory.max"] {
                fs::write(path(directory).join(file), "").unwrap();
            }
        }
        let read = |file: &str| ["mesos/c1", "mesos/c1/leaf"].map(|at| fs::read_to_string(path(at).join(file)).unwrap());
        let cgroup = Cgroup::root(hierarchy.path(), Path::new("mesos"), &["memory"]).unwrap().child("c1");
        cgroup.create().unwrap();
        cgroup.set_limit("memory.max", Some(100)).unwrap();
        assert_eq!(read("cgroup.subtree_control"), ["+memory", ""]);
        assert_eq!(read("memory.max"), ["100", "100"]);

        let mut stored = serde_json::to_value(&cgroup).unwrap();
        stored.as_object_mut().unwrap().remove("limits_leaf");
        serde_json::from_value::<Cgroup>(stored).unwrap().set_limit("memory.max", None).unwrap();
        assert_eq!(read("memory.max"), ["max", "100"]);
    }
}
