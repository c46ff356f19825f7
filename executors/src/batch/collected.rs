//! Where the files that items have produced are in their executor's sandbox.
//!
//! When an item ends, its executor appends a *bundle* to [`Part::Bundles`], and then writes the bundle's range to
//! [`Part::Index`]. A bundle has a line of JSON with an [`Entry`] for each file. The contents of a small file follow its line,
//! so one request returns the files of many items. A larger file is stored as a [`Part::File`].

mod download;
mod origin;
mod target;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, ffi::OsStr, ops::Range};

use serde::{Deserialize, Serialize};

pub use self::{
    download::{Download, DownloadError, Source},
    target::{Collision, OtherFiles, Target},
};

/// Relative to the sandbox. The number is the version of the format.
pub const DIRECTORY: &str = ".batch/collected-1";
/// Like [`Part::Index`], for the bundles of the files that no pattern matches. Executors of release 0.4.0 lack it.
pub const UNMATCHED_INDEX: &str = ".batch/collected-1/unmatched";
/// Like [`UNMATCHED_INDEX`], for a line with the item's [`Omissions`].
pub const OMISSIONS_INDEX: &str = ".batch/collected-1/omissions";
/// Has a directory for each item that has one of its own, named by its position. Relative to the sandbox.
pub const ITEM_DIRECTORIES: &str = ".tasks";
/// A file of up to this size may be in its bundle.
pub const MAX_INLINE_BYTES: u64 = 64 << 10;
/// Files of one item.
pub const MAX_FILES: usize = 100_000;
/// The size of one range in the index.
pub const RANGE_BYTES: u64 = 16;
/// The start of a warning in [`Omissions`] about a match that the item's bundle lacks.
pub const NOT_COLLECTING: &str = "not collecting";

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
    /// Whether only its owner may read it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub private: bool,
    /// Its modification time, in nanoseconds since the Unix epoch.
    pub modified: u64,
    /// The number of its [`Part::File`], unless its contents follow.
    pub file: Option<u64>,
}

/// What an item's inputs or bundles lack.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Omissions {
    /// The first few of the lines that its stderr has got.
    pub warnings: Vec<String>,
    /// The number of unmatched files for which there was no space.
    pub discarded: u64,
}

/// The start and the end in little-endian order. An item without files has an empty range.
pub fn encode_range(range: Range<u64>) -> [u8; RANGE_BYTES as usize] {
    (u128::from(range.end) << 64 | u128::from(range.start)).to_le_bytes()
}

fn decode_range(bytes: [u8; RANGE_BYTES as usize]) -> Range<u64> {
    let both = u128::from_le_bytes(bytes);
    both as u64..(both >> 64) as u64
}

/// Consecutive tasks whose last attempts have ended in one executor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The executor's number in its job.
    pub executor: u32,
    /// That of the first task.
    pub position: u32,
    /// That of the first task.
    pub index: u64,
    /// The distance between the tasks' indexes.
    pub step: u64,
    /// The number of tasks.
    pub count: u32,
}

impl Run {
    /// The position and the index of each task.
    pub fn tasks(self) -> impl Iterator<Item = (u32, u64)> {
        (0..self.count).map(move |number| (self.position + number, self.index + self.step * u64::from(number)))
    }
}

/// Where the files of some of a job's tasks are.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Listing {
    /// In order of position.
    pub runs: Vec<Run>,
    /// The position at which the next listing starts.
    pub next: Option<u32>,
}

impl Listing {
    /// Appends a task.
    pub fn push(&mut self, executor: u32, position: u32, index: u64) {
        if let Some(run) = self.runs.last_mut()
            && run.executor == executor
            && run.position + run.count == position
        {
            if run.count == 1 {
                run.step = index - run.index;
            }
            if run.index + run.step * u64::from(run.count) == index {
                run.count += 1;
                return;
            }
        }
        self.runs.push(Run { executor, position, index, step: 1, count: 1 });
    }

    /// The runs of each executor.
    pub fn by_executor(&self) -> BTreeMap<u32, Vec<Run>> {
        let mut groups = BTreeMap::<u32, Vec<Run>>::new();
        for run in &self.runs {
            groups.entry(run.executor).or_default().push(*run);
        }
        groups
    }
}

/// Where the files from other jobs wait for the item at `position`, relative to the sandbox.
pub fn inputs_directory(position: u32) -> String {
    format!(".batch/inputs/{position}")
}

/// Has a warning on each line about the files from other jobs, for one item or for all.
pub(super) fn input_warnings(position: Option<u32>) -> String {
    format!(".batch/inputs/{}.warnings", position.map_or("all".to_owned(), |position| position.to_string()))
}

/// Whether an entry of the sandbox belongs to the executor. That includes rotated logs, such as `stdout.1`.
pub fn is_executors_own(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    let log = match name.split_once('.') {
        Some((log, number)) if number.parse::<u8>().is_ok() => log,
        _ => &name,
    };
    matches!(log, "stdout" | "stderr") || name == ITEM_DIRECTORIES || name == super::output::DIRECTORY
}
