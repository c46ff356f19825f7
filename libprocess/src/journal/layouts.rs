//! The file `layouts` of a journal or a Raft store.
//!
//! Invariant: a layout is on disk before the first record written with it. Reading adds no layout, so the records of
//! an earlier release are never given the layout of a program that only opened them. Earlier releases ignore the file.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use libprocess_wire::{
    WireType,
    layout::{LayoutError, Layouts},
};

use crate::os::files::Disk;

/// The file in a store's directory.
pub fn path(directory: &Path) -> PathBuf {
    directory.join("layouts")
}

/// Reads the file. A store of an earlier release has none.
pub async fn load(disk: &dyn Disk, directory: &Path) -> io::Result<Layouts> {
    let path = path(directory);
    parse(&path, disk.read(&path).await)
}

/// Interprets the result of reading the file.
pub(crate) fn parse(path: &Path, read: io::Result<Vec<u8>>) -> io::Result<Layouts> {
    let bytes = match read {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Layouts::default()),
        read => read?,
    };
    String::from_utf8_lossy(&bytes).parse().map_err(|cause| {
        let fix = "restore the file, or delete it if no stored type has changed";
        io::Error::new(io::ErrorKind::InvalidData, format!("cannot use {}: {cause}; {fix}", path.display()))
    })
}

/// The layouts of a journal's event types.
pub(super) struct EventLayouts {
    pub(super) all: Arc<Layouts>,
    is_saved: bool,
}

impl EventLayouts {
    pub(super) fn new(stored: Layouts) -> Self {
        EventLayouts { all: Arc::new(stored), is_saved: true }
    }

    /// Adds the layout of an event that is about to be written, unless it contradicts one of the same version.
    pub(super) fn record(&mut self, wire: &WireType) -> Result<(), LayoutError> {
        wire.check_stored(wire.version(), &self.all)?;
        if let Ok(layout) = wire.layout()
            && Arc::make_mut(&mut self.all).insert(layout)
        {
            self.is_saved = false;
        }
        Ok(())
    }

    /// The file to write before the next batch, if it has changed.
    pub(super) fn take_unsaved(&mut self, directory: &Path) -> Option<NewLayouts> {
        if self.is_saved {
            return None;
        }
        self.is_saved = true;
        Some(NewLayouts { path: path(directory), text: self.all.to_string() })
    }
}

pub(super) struct NewLayouts {
    path: PathBuf,
    text: String,
}

impl NewLayouts {
    pub(super) async fn save(&self, disk: &dyn Disk) -> io::Result<()> {
        disk.write_atomic(&self.path, self.text.clone().into_bytes()).await
    }
}
