//! The items' own working directories, which start with a copy of the sandbox's files.

use std::{
    ffi::OsStr,
    fs::{self, DirEntry},
    io,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use mesos_os::{context, paths};

use super::{
    Failure, cannot,
    copies::{Originals, WorkingCopy},
    patterns::Patterns,
};
use crate::batch::{
    collected::{ITEM_DIRECTORIES, inputs_directory},
    protocol::Options,
};

pub(super) struct Directories {
    sandbox: PathBuf,
    pub(super) patterns: Patterns,
    has_inputs: bool,
    /// Read when the first item starts, because the uploads are complete by then.
    originals: OnceLock<Originals>,
}

impl Directories {
    pub(super) fn new(sandbox: &Path, options: &Options) -> io::Result<Directories> {
        fs::create_dir_all(sandbox.join(ITEM_DIRECTORIES)).map_err(cannot("create", ITEM_DIRECTORIES))?;
        Ok(Directories {
            sandbox: sandbox.to_owned(),
            patterns: Patterns::new(&options.collect)?,
            has_inputs: !options.item_inputs.is_empty(),
            originals: OnceLock::new(),
        })
    }

    pub(super) fn path(&self, position: u32) -> PathBuf {
        self.sandbox.join(format!("{ITEM_DIRECTORIES}/{position}"))
    }

    /// Replaces the directory of an earlier attempt.
    pub(super) fn create(&self, position: u32, runner: u16, copy: &mut Option<WorkingCopy>) -> io::Result<()> {
        let root = self.path(position);
        let Err(error) = self.fill(&root, position, runner, copy) else { return Ok(()) };
        *copy = None;
        // The first error is the one to report.
        let _ = paths::remove(&root);
        Err(context(format!("cannot create {}", root.display()))(error))
    }

    fn fill(&self, root: &Path, position: u32, runner: u16, copy: &mut Option<WorkingCopy>) -> io::Result<()> {
        let originals = self.originals()?;
        if fs::create_dir(root).is_err() {
            paths::remove(root)?;
            fs::create_dir(root)?;
        }
        if copy.is_none() && !originals.is_empty() {
            *copy = Some(WorkingCopy::new(originals, runner)?);
        }
        if let Some(copy) = copy {
            copy.move_into(originals, root)?;
        }
        let inputs = self.sandbox.join(inputs_directory(position));
        if self.has_inputs && inputs.exists() {
            merge(&inputs, root)?;
        }
        for path in self.patterns.leading_directories() {
            if !path.ancestors().skip(1).any(|above| above.file_name().is_some() && !paths::is_dir(&root.join(above)))
                && let Err(error) = fs::create_dir(root.join(path))
                && error.kind() != io::ErrorKind::AlreadyExists
            {
                return Err(error);
            }
        }
        Ok(())
    }

    fn originals(&self) -> io::Result<&Originals> {
        if let Some(originals) = self.originals.get() {
            return Ok(originals);
        }
        let originals = Originals::read(&self.sandbox)?;
        Ok(self.originals.get_or_init(|| originals))
    }

    /// Leaves only what the item has created or changed in its directory.
    pub(super) fn take_copy(&self, root: &Path, copy: &mut Option<WorkingCopy>) -> Result<(), Failure> {
        let Some(mut taken) = copy.take() else { return Ok(()) };
        let originals = self.originals()?;
        taken.take_from(originals, root).map_err(cannot("separate the results from the inputs of", ITEM_DIRECTORIES))?;
        *copy = Some(taken);
        let Some(path) = originals.overwritten.get() else { return Ok(()) };
        let message = format!(
            "a task has changed {path:?}, which the tasks share because this agent has no disk space for more copies; \
             write to a new file"
        );
        Err(Failure { cause: None, message })
    }
}

/// Moves a file or a tree to `target`, where it takes precedence.
fn merge(source: &Path, target: &Path) -> io::Result<()> {
    if !paths::is_dir(source) || !paths::is_dir(target) {
        paths::remove(target)?;
        return fs::rename(source, target);
    }
    for entry in fs::read_dir(source)? {
        let name = entry?.file_name();
        merge(&source.join(&name), &target.join(&name))?;
    }
    fs::remove_dir(source)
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
