//! How fast do durable actors write, beside a loop that does nothing but write and sync?

use std::{
    io::Write,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use libprocess::{Durable, prelude::*};

use super::{OURSELVES, Plan};
use crate::figure::Goal;

/// Actors, each with one event on its way to the disk.
const ACTORS: u64 = 64;

/// A sync that is faster than this reaches no disk, so that sharing one saves nothing.
const SYNC_MIN: Duration = Duration::from_micros(100);

const LONG: Duration = Duration::from_secs(600);

pub(super) fn plans(quick: bool) -> Vec<Plan> {
    let n: u64 = if quick { 20_000 } else { 200_000 };
    let bare = [OURSELVES, "bare_sync", &(n / 40).to_string()].map(str::to_owned).to_vec();
    // Lives as long as the program, like the names of all peers.
    let peer: &'static str = format!("write+fdatasync on {}", disk()).leak();
    vec![Plan {
        name: "durable",
        unit: "/s",
        ours: vec!["durable".to_owned(), n.to_string()],
        part: 0,
        peers: vec![(peer, bare)],
        higher: true,
        goals: vec![Goal::TimesPeer(20.0)],
        published: None,
    }]
}

pub(super) async fn round(name: &str, n: u64) -> Option<Result<f64, String>> {
    Some(match name {
        "durable" => durable(n).await,
        "bare_sync" => bare(n),
        _ => return None,
    })
}

/// Where it is measured, on a real disk: MESOS_BENCH_FOLDER, else the system's folder for temporary files.
fn parent() -> PathBuf {
    std::env::var_os("MESOS_BENCH_FOLDER").map_or_else(std::env::temp_dir, PathBuf::from)
}

/// The disk on which it is measured: `/dev/vda ext4`.
pub(super) fn disk() -> String {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").ok();
    let found = mounts.and_then(|mounts| disk_below(&std::fs::canonicalize(parent()).ok()?, &mounts));
    found.unwrap_or_else(|| "an unknown disk".to_owned())
}

/// Device and file system below a folder, by the kernel's list of mounts.
fn disk_below(folder: &Path, mounts: &str) -> Option<String> {
    let holding = mounts.lines().filter_map(|line| {
        let (place, disk) = line.split_once(" - ")?;
        // The mount table escapes spaces, which separate its fields.
        let point = PathBuf::from(place.split(' ').nth(4)?.replace("\\040", " "));
        let (kind, rest) = disk.split_once(' ')?;
        let device = rest.split(' ').next()?;
        folder.starts_with(&point).then(|| (point.components().count(), format!("{device} {kind}")))
    });
    // The innermost; of several at one place the last one covers the others.
    holding.max_by_key(|(depth, _)| *depth).map(|(_, disk)| disk)
}

/// A folder of its own there.
pub(super) fn folder() -> Result<tempfile::TempDir, String> {
    let parent = parent();
    tempfile::tempdir_in(&parent).map_err(|error| format!("no folder in {}: {error}", parent.display()))
}

/// Writes and syncs per second, one after the other, of as many bytes as an event takes.
pub(super) fn bare(n: u64) -> Result<f64, String> {
    let folder = folder()?;
    let place = folder.path().join("bare");
    let mut file = std::fs::File::create(&place).map_err(fail)?;
    let begun = Instant::now();
    for _ in 0..n {
        file.write_all(&[7; 64]).map_err(fail)?;
        file.sync_data().map_err(fail)?;
    }
    let elapsed = begun.elapsed();
    let each = elapsed / u32::try_from(n.max(1)).unwrap_or(u32::MAX);
    if each < SYNC_MIN {
        let place = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).unwrap_or(place);
        return Err(format!(
            "a sync at {} takes {each:?}, so it reaches no disk; name a folder on one with MESOS_BENCH_FOLDER",
            place.display()
        ));
    }
    Ok(n as f64 / elapsed.as_secs_f64())
}

fn fail(error: impl std::fmt::Display) -> String {
    error.to_string()
}

/// A durable counter.
#[derive(Default)]
struct Counter {
    total: u64,
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "bench.added", version = 1)]
struct Added(u64);

impl Durable for Counter {
    type Event = Added;

    fn apply(&mut self, Added(n): &Added) {
        self.total += n;
    }

    fn compact(&self) -> Option<Vec<Added>> {
        Some(vec![Added(self.total)])
    }
}

/// Increments repeatedly, waiting for the disk each time, then replies with the total.
#[derive(Debug)]
struct Add {
    times: u64,
    done: Reply<u64>,
}

impl Actor for Counter {
    type Args = ();
    type Message = Add;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Counter::default()).await
    }

    async fn handle(&mut self, Add { times, done }: Add, ctx: &mut Context<Self>) -> Result<(), Exit> {
        for _ in 0..times {
            ctx.persist(self, Added(1)).await?;
        }
        done.send(self.total);
        Ok(())
    }
}

/// Events per second that are on the disk.
async fn durable(n: u64) -> Result<f64, String> {
    let folder = folder()?;
    let node = Node::builder().threads(1).start().await.map_err(fail)?;
    node.open_journal(folder.path()).await.map_err(fail)?;
    let mut counters = Vec::new();
    for at in 0..ACTORS {
        counters.push(node.spawn::<Counter>(format!("counter-{at}"), ()).await.map_err(fail)?);
    }
    let times = n / ACTORS;
    let begun = Instant::now();
    let adding: Vec<_> = counters.iter().map(|counter| counter.ask(|done| Add { times, done }, LONG)).collect();
    for added in adding {
        let total = added.await.map_err(fail)?;
        assert_eq!(total, times, "an event was lost");
    }
    let elapsed = begun.elapsed();
    node.shut_down(Duration::from_secs(1)).await;
    Ok((times * ACTORS) as f64 / elapsed.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_below_a_folder_is_that_of_its_innermost_and_last_mount() {
        let mounts = "28 1 254:0 / / rw - ext4 /dev/vda rw,discard\n\
                      40 28 0:30 / /tmp rw shared:5 - tmpfs tmpfs rw,size=4k\n\
                      41 28 259:1 / /tmp rw shared:6 master:1 - xfs /dev/nvme0n1 rw\n\
                      42 28 8:1 / /my\\040disk rw - btrfs /dev/sda1 rw\n";
        let below = |folder: &str| disk_below(Path::new(folder), mounts).unwrap();
        assert_eq!(below("/var/tmp"), "/dev/vda ext4");
        assert_eq!(below("/tmp/here"), "/dev/nvme0n1 xfs");
        assert_eq!(below("/tmpfiles"), "/dev/vda ext4");
        assert_eq!(below("/my disk/here"), "/dev/sda1 btrfs");
    }
}
