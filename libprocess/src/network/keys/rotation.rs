//! Replaces the cluster key in three steps. In between, the key file has a second line with a key that is also accepted.

use std::{fs, io, os::unix::fs::MetadataExt, path::Path};

use super::{ClusterKey, trouble};
use crate::runtime::os::files::{self, Durability, FileAccess};

/// A step of a key rotation. Every holder of the key must have one step before any holder gets the next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RotationStep {
    /// Generates the next key, and accepts its certificates.
    Prepare,
    /// Signs with the next key, and still accepts the previous one.
    Switch,
    /// Removes the previous key.
    Finish,
}

/// A key whose certificates are accepted, but which signs none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Second {
    Next([u8; 32]),
    Previous([u8; 32]),
}

impl ClusterKey {
    /// Applies a rotation step to a key file, atomically. Returns false if the file already had that step.
    ///
    /// # Errors
    /// The file cannot be read or replaced, or the step is out of order.
    pub fn rotate(path: impl AsRef<Path>, step: RotationStep) -> io::Result<bool> {
        let path = path.as_ref();
        let mut key = ClusterKey::load(path)?;
        let out_of_order = |first| Err(io::Error::other(format!("{} needs the step `{first}` first", path.display())));
        (key.signing, key.second) = match (step, key.second) {
            (RotationStep::Prepare, None) => (key.signing, Some(Second::Next(ClusterKey::generate().signing))),
            (RotationStep::Switch, Some(Second::Next(next))) => (next, Some(Second::Previous(key.signing))),
            (RotationStep::Finish, Some(Second::Previous(_))) => (key.signing, None),
            (RotationStep::Prepare, Some(Second::Previous(_))) => return out_of_order("finish"),
            (RotationStep::Switch, None) => return out_of_order("prepare"),
            (RotationStep::Finish, Some(Second::Next(_))) => return out_of_order("switch"),
            _ => return Ok(false),
        };
        key.replace(path).map(|()| true).map_err(|error| trouble(path, "cannot be replaced", &error))
    }

    /// Keeps the file's owner, and a symbolic link to it.
    fn replace(&self, path: &Path) -> io::Result<()> {
        let path = fs::canonicalize(path)?;
        let old = fs::metadata(&path)?;
        files::replace(&path, self.to_text().as_bytes(), FileAccess::PrivateTo(old.uid(), old.gid()), Durability::Synced)
    }

    /// The signing key, and the second one during a rotation.
    pub(crate) fn accepted(&self) -> impl Iterator<Item = [u8; 32]> + use<> {
        std::iter::once(self.signing).chain(self.second.map(|(Second::Next(key) | Second::Previous(key))| key))
    }

    /// The file that it was loaded from.
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }
}

#[cfg(test)]
mod tests {
    use super::{RotationStep::*, *};

    #[test]
    fn steps_are_ordered_and_repeatable() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        let old = ClusterKey::generate();
        old.write(&path).unwrap();
        let mut accepted = Vec::new();
        for (too_early, step) in [(Switch, Prepare), (Finish, Switch), (Prepare, Finish)] {
            assert!(ClusterKey::rotate(&path, too_early).unwrap_err().to_string().contains("first"));
            assert!(ClusterKey::rotate(&path, step).unwrap());
            assert!(!ClusterKey::rotate(&path, step).unwrap());
            accepted.push(ClusterKey::load(&path).unwrap().accepted().collect::<Vec<_>>());
        }
        let (old, new) = (old.signing, accepted[0][1]);
        assert_eq!(accepted, [vec![old, new], vec![new, old], vec![new]]);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn second_line_is_parsed() {
        let (one, two) = ("01".repeat(32), "02".repeat(32));
        for label in ["next", "previous"] {
            let key = ClusterKey::parse(&format!("{one}\r\n{label} {two}")).unwrap();
            assert_eq!(key.accepted().collect::<Vec<_>>(), [[1; 32], [2; 32]]);
        }
        assert_eq!(ClusterKey::parse(&format!("{one}\n{two}")), None);
    }
}
