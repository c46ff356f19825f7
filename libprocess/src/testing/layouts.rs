//! Pins the layout of a type in a file, so that a test fails before an incompatible change is deployed.

use std::{fs, path::Path};

use libprocess_wire::{Wire, WireType};

use crate::storage::journal::layouts;

/// Checks `M` and the older types in its [`Wire::conversions`] against the layouts in a file. Commit that file.
///
/// A new version or a compatible change is added to the file, which is created if missing. Give each type its own file,
/// because tests run in parallel. Under `cargo test`, a relative path starts at the crate's directory.
///
/// # Panics
/// A pinned version has changed incompatibly, the type cannot be traced, or the file would change while the environment
/// variable `CI` is set.
#[track_caller]
pub fn pin_layout<M: Wire>(file: impl AsRef<Path>) {
    let update = if std::env::var_os("CI").is_some() { Update::Refuse } else { Update::Write };
    if let Err(error) = pin(WireType::of::<M>(), file.as_ref(), update) {
        panic!("{}: {error}", file.as_ref().display());
    }
}

/// What to do if the file lacks the current layout.
#[derive(Clone, Copy)]
enum Update {
    Write,
    Refuse,
}

fn pin(wire: &WireType, file: &Path, update: Update) -> Result<(), Box<dyn std::error::Error>> {
    let mut pinned = layouts::parse(file, fs::read(file))?;
    let layout = wire.layout().map_err(Clone::clone)?;
    let hint = |error| format!("{error}. If that version was never deployed, remove it from this file.");
    for version in pinned.versions(wire.name()).filter(|version| wire.accepts(*version)) {
        wire.check_stored(version, &pinned).map_err(hint)?;
    }
    for down in wire.downs() {
        down.older.check_stored(down.older.version(), &pinned).map_err(hint)?;
    }
    if !pinned.insert(layout) {
        return Ok(());
    }
    if let Update::Refuse = update {
        return Err(format!(
            "the layout of {} is not pinned; run this test without CI set, and commit the file",
            wire.name()
        )
        .into());
    }
    if let Some(directory) = file.parent() {
        fs::create_dir_all(directory)?;
    }
    Ok(fs::write(file, pinned.to_string())?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::changed_types::{Converted, Counted, Miscopied, Swapped};

    #[test]
    fn pinned_versions_may_not_change() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("layouts/counted.layout");
        let error = |wire, update| pin(wire, &file, update).unwrap_err().to_string();
        assert!(error(WireType::of::<Counted>(), Update::Refuse).contains("is not pinned"));
        pin(WireType::of::<Counted>(), &file, Update::Write).unwrap();
        pin(WireType::of::<Counted>(), &file, Update::Refuse).unwrap();
        assert!(error(WireType::of::<Swapped<1>>(), Update::Write).contains("written as `count`, but is `micros`"));
        assert!(error(WireType::of::<Miscopied>(), Update::Write).contains("to what it was in version 1"));
        pin(WireType::of::<Converted>(), &file, Update::Write).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), include_str!("../storage/journal/layouts.txt"));
    }
}
