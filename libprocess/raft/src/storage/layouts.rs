//! The layouts of the stored commands and snapshots. A layout is on disk before the first data that was written with it.

use std::{collections::BTreeSet, io};

use libprocess::{
    WireType,
    collections::Collect,
    journal::layouts,
    time::millis,
    wire::layout::{LayoutError, Layouts},
};

use super::Store;
use crate::types::Schema;

/// The application's types.
#[derive(Clone, Copy)]
pub(crate) struct StoredTypes {
    pub(crate) command: &'static WireType,
    pub(crate) snapshot: Option<&'static WireType>,
}

impl StoredTypes {
    pub(crate) fn schema(&self) -> Schema {
        Schema { name: self.command.name().to_owned(), version: self.command.version() }
    }

    /// A snapshot's header has only the version of the commands, so both types share it.
    pub(super) fn validate(&self) -> io::Result<()> {
        let (name, version) = self.command.protocol();
        match self.snapshot {
            Some(snapshot) if snapshot.version() != version => Err(io::Error::other(format!(
                "the snapshot type {} has version {}; give it the version of the command type {name}, which is {version}",
                snapshot.name(),
                snapshot.version(),
            ))),
            Some(snapshot) if snapshot.name() == name && !std::ptr::eq(snapshot, self.command) => Err(io::Error::other(
                format!("the snapshot type and the command type are both called {name}; change one NAME"),
            )),
            _ => Ok(()),
        }
    }

    /// The types that this program may write.
    fn written(&self) -> impl Iterator<Item = &'static WireType> {
        let older = self.command.downs().iter().map(|down| down.older);
        [self.command].into_iter().chain(older).chain(self.snapshot)
    }
}

impl Store {
    /// Checks that this program can read what it will apply, and writes nothing that contradicts a stored layout.
    pub(super) fn check_layouts(&self) -> Result<(), LayoutError> {
        let contents = self.contents.lock();
        for wire in self.types.written() {
            wire.check_stored(wire.version(), &contents.layouts)?;
        }
        let Some(header) = &contents.snapshot else { return Ok(()) };
        if let Some(snapshot) = self.types.snapshot {
            snapshot.check_stored(header.schema.version, &contents.layouts)?;
        }
        let unapplied = contents.entries.range(header.last.map_or(0, |last| last.index + 1)..);
        let versions: BTreeSet<u16> = unapplied.filter_map(|(_, entry)| Some(entry.command()?.version)).collect_set();
        versions.into_iter().try_for_each(|version| self.types.command.check_stored(version, &contents.layouts))
    }

    /// Records the layout of data that this node is about to write.
    pub(crate) fn record_layout(&self, wire: &WireType) {
        if let Ok(layout) = wire.layout() {
            let contents = &mut *self.contents.lock();
            contents.has_unsaved_layouts |= contents.layouts.insert(layout);
        }
    }

    pub(crate) fn record_snapshot_layout(&self) {
        if let Some(snapshot) = self.types.snapshot {
            self.record_layout(snapshot);
        }
    }

    /// Checks that `reader` can read another member's data of this version, and records that member's layouts for it.
    pub(crate) fn adopt_layouts(&self, reader: &WireType, version: u16, theirs: &Layouts) -> Result<(), LayoutError> {
        reader.check_stored(version, theirs)?;
        let contents = &mut *self.contents.lock();
        for layout in theirs.of(reader.name(), version) {
            contents.has_unsaved_layouts |= contents.layouts.insert(layout);
        }
        Ok(())
    }

    /// The layouts of everything that another member may get from this node.
    pub(crate) fn offered_layouts(&self) -> Layouts {
        let mut layouts = self.contents.lock().layouts.clone();
        for layout in self.types.written().filter_map(|wire| wire.layout().ok()) {
            layouts.insert(layout);
        }
        layouts
    }

    /// Waits until all recorded layouts are durable.
    pub(super) async fn save_layouts(&self) -> io::Result<()> {
        let Some(directory) = &self.directory else { return Ok(()) };
        let _writer = self.layouts_writer.lock().await;
        if !self.contents.lock().has_unsaved_layouts {
            return Ok(());
        }
        let path = layouts::path(&directory.path);
        let bytes = layouts::encode(&self.contents.lock().layouts);
        self.until_space("layouts", millis(500), || directory.disk.write_atomic(&path, bytes.clone())).await?;
        // Another layout may have been recorded during the write.
        let mut contents = self.contents.lock();
        contents.has_unsaved_layouts = layouts::encode(&contents.layouts) != bytes;
        Ok(())
    }
}
