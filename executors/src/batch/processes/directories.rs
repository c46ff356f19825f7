//! The items' own working directories, in which the sandbox's files appear as symbolic links.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs::{self, DirEntry},
    io::{self, ErrorKind},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    sync::OnceLock,
    time::SystemTime,
};

use mesos_fetcher::{context, paths};

use super::{cannot, patterns::Patterns};
use crate::batch::{collected::inputs_directory, output, protocol::Options};

/// Has a directory for each item, named by its position. Relative to the sandbox.
const DIRECTORY: &str = ".tasks";

enum Node {
    Directory,
    /// A link to the same path in the sandbox.
    Link {
        target_modified: SystemTime,
    },
}

/// What each directory starts with. Parents sort before their entries.
type Template = BTreeMap<PathBuf, Node>;

pub(super) struct Directories {
    sandbox: PathBuf,
    pub(super) patterns: Patterns,
    has_inputs: bool,
    /// Read when the first item starts, because the uploads are complete by then.
    template: OnceLock<Template>,
}

impl Directories {
    pub(super) fn new(sandbox: &Path, options: &Options) -> io::Result<Directories> {
        fs::create_dir_all(sandbox.join(DIRECTORY)).map_err(cannot("create", DIRECTORY))?;
        Ok(Directories {
            sandbox: sandbox.to_owned(),
            patterns: Patterns::new(&options.collect)?,
            has_inputs: !options.item_inputs.is_empty(),
            template: OnceLock::new(),
        })
    }

    pub(super) fn path(&self, position: u32) -> PathBuf {
        self.sandbox.join(format!("{DIRECTORY}/{position}"))
    }

    /// Replaces the directory of an earlier attempt.
    pub(super) fn create(&self, position: u32) -> io::Result<()> {
        let root = self.path(position);
        self.fill(&root, position).map_err(|error| context(format!("cannot create {}", root.display()))(error))
    }

    fn fill(&self, root: &Path, position: u32) -> io::Result<()> {
        let template = self.template()?;
        if fs::create_dir(root).is_err() {
            paths::remove(root)?;
            fs::create_dir(root)?;
        }
        if self.has_inputs
            && let Err(error) = fs::rename(self.sandbox.join(inputs_directory(position)), root)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error);
        }
        for (path, node) in template {
            let created = match node {
                Node::Directory => fs::create_dir(root.join(path)),
                Node::Link { .. } => link(&self.sandbox.join(path), &root.join(path)),
            };
            match created {
                // An input takes precedence.
                Err(error) if matches!(error.kind(), ErrorKind::AlreadyExists | ErrorKind::NotADirectory) => {}
                created => created?,
            }
        }
        Ok(())
    }

    fn template(&self) -> io::Result<&Template> {
        if let Some(template) = self.template.get() {
            return Ok(template);
        }
        let mut template = Template::new();
        let mut pending = vec![(PathBuf::new(), self.patterns.at_root())];
        while let Some((directory, remaining)) = pending.pop() {
            for entry in fs::read_dir(self.sandbox.join(&directory))? {
                let entry = entry?;
                let path = directory.join(entry.file_name());
                if is_executors_own(path.as_os_str()) {
                    continue;
                }
                let remaining = remaining.enter(&entry.file_name());
                let metadata = entry.metadata()?;
                if metadata.is_dir() && remaining.can_match() {
                    template.insert(path.clone(), Node::Directory);
                    pending.push((path, remaining));
                } else {
                    template.insert(path, Node::Link { target_modified: metadata.modified()? });
                }
            }
        }
        for path in self.patterns.leading_directories() {
            if !path.ancestors().any(|above| matches!(template.get(above), Some(Node::Link { .. }))) {
                template.insert(path, Node::Directory);
            }
        }
        Ok(self.template.get_or_init(|| template))
    }

    /// Whether `path` below the item's directory `root` is one of the links that the item started with.
    pub(super) fn is_upload(&self, root: &Path, path: &Path) -> bool {
        fs::read_link(root.join(path)).is_ok_and(|target| target == self.sandbox.join(path))
    }

    /// Whether the target of such a link has changed since the link was created.
    pub(super) fn is_overwritten(&self, root: &Path, path: &Path) -> bool {
        let Some(Node::Link { target_modified }) = self.template.get().and_then(|template| template.get(path)) else {
            return false;
        };
        let modified = |base: &Path| base.join(path).symlink_metadata().and_then(|metadata| metadata.modified()).ok();
        let target = modified(&self.sandbox);
        target != Some(*target_modified) && target >= modified(root)
    }

    pub(super) fn has_own_files(&self, root: &Path) -> bool {
        let is_upload = |path: &Path| path.strip_prefix(root).is_ok_and(|path| self.is_upload(root, path));
        files_below(root, |_| true).any(|entry| !is_upload(&entry.path()))
    }
}

/// Where an input directory has the link's name, links the target's entries into it.
fn link(target: &Path, path: &Path) -> io::Result<()> {
    match symlink(target, path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            if paths::is_dir(target) && paths::is_dir(path) {
                for entry in fs::read_dir(target)? {
                    let name = entry?.file_name();
                    link(&target.join(&name), &path.join(&name))?;
                }
            }
            Ok(())
        }
        linked => linked,
    }
}

/// Whether an entry of the sandbox belongs to the executor. That includes rotated logs, such as `stdout.1`.
pub(super) fn is_executors_own(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    let log = match name.split_once('.') {
        Some((log, number)) if number.parse::<u8>().is_ok() => log,
        _ => &name,
    };
    matches!(log, "stdout" | "stderr") || name == DIRECTORY || name == output::DIRECTORY
}

/// Everything but directories, in and below the entries of `root` that `includes` accepts. Follows no link, and skips what it
/// cannot read.
pub(super) fn files_below(root: &Path, includes: fn(&OsStr) -> bool) -> impl Iterator<Item = DirEntry> {
    let entries = |directory: PathBuf| fs::read_dir(directory).into_iter().flatten().flatten();
    let mut current = entries(root.to_owned());
    let mut is_in_root = true;
    let mut pending = Vec::new();
    std::iter::from_fn(move || {
        loop {
            match current.next() {
                Some(entry) if is_in_root && !includes(&entry.file_name()) => {}
                Some(entry) if entry.file_type().is_ok_and(|kind| kind.is_dir()) => pending.push(entry.path()),
                Some(entry) => return Some(entry),
                None => {
                    current = entries(pending.pop()?);
                    is_in_root = false;
                }
            }
        }
    })
}
