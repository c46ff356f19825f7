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

use crate::runtime::os::files::Disk;

/// The checksum has the form of a layout, which release 0.4.0 accepts.
const CHECKSUM: &str = "layout 1 of libprocess.crc32 version 0 is ";
/// Release 0.4.0 drops these leading empty lines when it rewrites the file, which shows that the checksum is outdated.
const CHECKED: &str = "\n\n";

/// The contents of the file.
pub fn encode(layouts: &Layouts) -> Vec<u8> {
    with_checksum(&layouts.to_string()).into_bytes()
}

fn with_checksum(text: &str) -> String {
    format!("{CHECKED}{CHECKSUM}x{:08x}\n\n{text}", crc32fast::hash(text.as_bytes()))
}

#[derive(Debug, PartialEq, thiserror::Error)]
enum Cause {
    #[error("it is damaged")]
    Damaged,
    #[error("{0}")]
    Unreadable(LayoutError),
}

#[derive(Debug, thiserror::Error)]
#[error("cannot use {}: {cause}; restore the file, or delete it if no stored type has changed", path.display())]
struct Unusable {
    path: PathBuf,
    cause: Cause,
}

/// The file, if this is the error of one that has failed its checksum.
pub fn damaged_file(error: &io::Error) -> Option<&Path> {
    match error.get_ref()?.downcast_ref()? {
        Unusable { path, cause: Cause::Damaged } => Some(path),
        Unusable { cause: Cause::Unreadable(_), .. } => None,
    }
}

fn decode(file: &str) -> Result<Layouts, Cause> {
    let paragraphs = Vec::from_iter(file.split("\n\n").filter(|text| !text.is_empty() && !text.starts_with(CHECKSUM)));
    let text = paragraphs.join("\n\n");
    let is_intact = if file.starts_with(CHECKED) { file == with_checksum(&text) } else { file.starts_with("layout ") };
    if !is_intact {
        return Err(Cause::Damaged);
    }
    text.parse().map_err(Cause::Unreadable)
}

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
    decode(&String::from_utf8_lossy(&bytes))
        .map_err(|cause| io::Error::new(io::ErrorKind::InvalidData, Unusable { path: path.to_owned(), cause }))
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
        Some(NewLayouts { path: path(directory), bytes: encode(&self.all) })
    }
}

pub(super) struct NewLayouts {
    path: PathBuf,
    bytes: Vec<u8>,
}

impl NewLayouts {
    pub(super) async fn save(&self, disk: &dyn Disk) -> io::Result<()> {
        disk.write_atomic(&self.path, self.bytes.clone()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = include_str!("layouts.txt");

    #[test]
    fn every_flip_and_cut_is_damage() {
        let bytes = encode(&TEXT.parse().unwrap());
        let read = |bytes: &[u8]| decode(&String::from_utf8_lossy(bytes)).map(|layouts| layouts.to_string());
        assert_eq!(read(&bytes).unwrap(), TEXT);
        for bit in 0..8 * bytes.len() {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(read(&damaged).unwrap_err(), Cause::Damaged);
            assert_eq!(read(&bytes[..bit / 8]).unwrap_err(), Cause::Damaged);
        }
    }

    #[test]
    fn reads_what_release_0_4_writes() {
        assert_eq!(decode(TEXT).unwrap().to_string(), TEXT);
        let rewritten = with_checksum(TEXT).parse::<Layouts>().unwrap().to_string();
        assert_eq!(decode(&rewritten).unwrap().to_string(), TEXT);
    }
}
