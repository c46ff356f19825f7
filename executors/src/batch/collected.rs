//! Where the files that items have produced are in their executor's sandbox.
//!
//! When an item ends, its executor appends a *bundle* to [`Part::Bundles`], and then writes the bundle's range to
//! [`Part::Index`]. A bundle has a line of JSON with an [`Entry`] for each file. The contents of a small file follow its line,
//! so one request returns the files of many items. A larger file is moved to [`Part::File`].

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// Relative to the sandbox. The number is the version of the format.
pub const DIRECTORY: &str = ".batch/collected-1";
/// A file of up to this size may be in its bundle.
pub const MAX_INLINE_BYTES: u64 = 64 << 10;
/// Files of one item.
pub const MAX_FILES: usize = 100_000;
/// The size of one range in the index.
pub const RANGE_BYTES: u64 = 16;

/// A file in [`DIRECTORY`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Part {
    /// A sparse file with the [range](encode_range) of each item's latest bundle, at [`RANGE_BYTES`] times its position.
    Index,
    /// The bundles. Bytes that the index has referred to never change.
    Bundles,
    /// A large file. Its number is not used again.
    File(u64),
}

impl Part {
    /// Relative to the sandbox.
    pub fn path(self) -> String {
        match self {
            Part::Index => format!("{DIRECTORY}/index"),
            Part::Bundles => format!("{DIRECTORY}/bundles"),
            Part::File(number) => format!("{DIRECTORY}/{number}"),
        }
    }
}

/// One collected file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Relative to the item's directory.
    pub path: String,
    /// In bytes.
    pub size: u64,
    /// Whether it has the execute permission.
    pub executable: bool,
    /// Its modification time, in nanoseconds since the Unix epoch.
    pub modified: u64,
    /// The number of its [`Part::File`], unless its contents follow.
    pub file: Option<u64>,
}

/// The start and the end in little-endian order. An item without files has an empty range.
pub fn encode_range(range: Range<u64>) -> [u8; RANGE_BYTES as usize] {
    (u128::from(range.end) << 64 | u128::from(range.start)).to_le_bytes()
}

/// Where the files from other jobs wait for the item at `position`, relative to the sandbox.
pub fn inputs_directory(position: u32) -> String {
    format!(".batch/inputs/{position}")
}
