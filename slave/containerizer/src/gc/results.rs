//! Sandboxes with the results of batch jobs. They have the only copy, so a full disk does not simply shorten their time.

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use mesos_os::paths;

/// Where the batch executor keeps the output and the collected files of its tasks.
const DIRECTORY: &str = ".batch";

/// On a disk without free space, results go only if they take up this share of it.
const SMALLEST_GAIN: f64 = 0.01;

/// How long results are kept. The default keeps them no longer than other sandboxes.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResultRetention {
    /// Older ones are removed like any other sandbox.
    pub max_age: Duration,
    /// Younger ones may be removed while a larger share of the disk is in use.
    pub max_usage: f64,
}

pub(super) fn has_results(sandbox: &Path) -> bool {
    paths::is_dir(&sandbox.join(DIRECTORY))
}

#[derive(Clone, Copy, Default)]
struct Size {
    bytes: u64,
    files: u64,
}

impl Size {
    /// Leaves out what cannot be read, and follows no links.
    fn of(sandbox: &Path) -> Size {
        let mut size = Size::default();
        let mut directories = vec![sandbox.to_owned()];
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
                let Ok(metadata) = entry.metadata() else { continue };
                size.bytes += metadata.blocks() * 512;
                size.files += 1;
                if metadata.is_dir() {
                    directories.push(entry.path());
                }
            }
        }
        size
    }
}

/// Remembers the sizes, because a disk may stay full for days, and a finished sandbox does not change.
#[derive(Default)]
pub(super) struct Sizes(BTreeMap<PathBuf, Size>);

impl Sizes {
    /// How many of the first `sandboxes` have to go for the disk of `root`. Blocks.
    pub(super) fn count_to_remove(&mut self, root: &Path, sandboxes: &[&Path], max_usage: f64) -> io::Result<usize> {
        let known = std::mem::take(&mut self.0);
        let usage = paths::disk_usage(root)?;
        if usage <= max_usage {
            return Ok(0);
        }
        let disk = nix::sys::statvfs::statvfs(root)?;
        let share = |part: u64, total: u64| part as f64 / total.max(1) as f64;
        // Some file systems have no fixed number of inodes, and report none.
        let lacks_inodes =
            disk.files() > 0 && share(disk.files_available(), disk.files()) < share(disk.blocks_available(), disk.blocks());
        let mut shares = Vec::new();
        for sandbox in sandboxes {
            let size = known.get(*sandbox).copied().unwrap_or_else(|| Size::of(sandbox));
            self.0.insert(sandbox.to_path_buf(), size);
            shares.push(if lacks_inodes {
                share(size.files, disk.files())
            } else {
                share(size.bytes, disk.blocks() * disk.fragment_size())
            });
        }
        Ok(count_that_helps(usage, max_usage, &shares))
    }
}

/// Removing results helps if it brings the usage down to `max_usage`, or at least doubles the free space.
fn count_that_helps(usage: f64, max_usage: f64, shares: &[f64]) -> usize {
    let mut excess = usage - max_usage;
    if shares.iter().sum::<f64>() < excess.min((1.0 - usage).max(SMALLEST_GAIN)) {
        return 0;
    }
    let mut count = 0;
    while excess > 0.0 && count < shares.len() {
        excess -= shares[count];
        count += 1;
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_go_only_as_far_as_that_helps() {
        for (usage, shares, count) in [
            (0.85, [0.3, 0.3, 0.1], 0),
            (0.92, [0.001, 0.005, 0.01], 0),
            (0.92, [0.015, 0.015, 0.3], 2),
            (0.98, [0.01, 0.01, 0.01], 3),
            (1.0, [0.001, 0.001, 0.001], 0),
        ] {
            assert_eq!(count_that_helps(usage, 0.9, &shares), count, "{usage} {shares:?}");
        }
    }
}
