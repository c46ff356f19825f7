use std::{
    fs::File,
    os::fd::AsRawFd,
    path::Path,
    sync::atomic::{AtomicU32, Ordering},
};

use futures_util::FutureExt;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use super::*;
use crate::{
    testing::{seeds, simulate, skip},
    time::{millis, secs},
};

/// The next holder of a directory lock sees all earlier writes, even those that were not awaited.
async fn keeps_alone(disk: &dyn Disk, folder: &Path) {
    let (lock, file, bytes) = (folder.join("lock"), folder.join("late"), vec![1; 4 << 20]);
    let alone = disk.keep_alone(&lock).await.unwrap().unwrap();
    assert!(disk.keep_alone(&lock).await.unwrap().is_none());
    let late = alone.open_append(&file, 0).await.unwrap();
    drop(alone);
    assert!(disk.keep_alone(&lock).await.unwrap().is_none(), "a file is open");
    drop((late.commit(bytes.clone()), late));
    while disk.keep_alone(&lock).await.unwrap().is_none() {}
    assert!(disk.read(&file).await.unwrap() == bytes, "the last call goes on");
}

#[tokio::test]
async fn a_file_that_is_replaced_again_before_that_is_done_has_what_was_begun_last() {
    let folder = tempfile::tempdir().unwrap();
    let (disk, file) = (RealDisk::default(), |n: u8| folder.path().join(n.to_string()));
    let mut overlaps = 0;
    for n in 0..100 {
        // If this thread is preempted, the first write may finish before it is polled.
        overlaps += usize::from(disk.write_atomic(&file(n), vec![0; 1 << 20]).now_or_never().is_none());
        disk.write_atomic(&file(n), vec![n]).await.unwrap();
    }
    assert!(overlaps > 0);
    for n in 0..100 {
        assert_eq!(disk.read(&file(n)).await.unwrap(), [n]);
    }
}

/// The contract that every `Disk` must meet.
async fn behaves(disk: Arc<dyn Disk>, root: &Path) {
    let (folder, file) = (root.join("a/b"), root.join("a/b/file"));
    let error = disk.write_atomic(&file, b"one".to_vec()).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::NotFound);
    assert!(error.to_string().contains("a/b/file was not written"), "{error}");
    disk.create_dir_all(&folder).await.unwrap();
    disk.create_dir_all(&folder).await.unwrap();
    disk.write_atomic(&file, b"one".to_vec()).await.unwrap();
    disk.write_atomic(&file, b"two".to_vec()).await.unwrap();
    assert_eq!(disk.read(&file).await.unwrap(), b"two");
    let log = disk.open_append(&folder.join("log"), 0).await.unwrap();
    assert_eq!(log.append(b"abc".to_vec()).await.unwrap(), 3);
    assert_eq!(log.append(b"defg".to_vec()).await.unwrap(), 7);
    log.sync().await.unwrap();
    let again = disk.open_append(&folder.join("log"), 0).await.unwrap();
    assert_eq!(again.append(b"h".to_vec()).await.unwrap(), 8);
    assert_eq!(disk.read_at(&folder.join("log"), 2, 3).await.unwrap(), b"cde");
    assert_eq!(disk.read_at(&folder.join("log"), 100, 3).await.unwrap(), b"");
    assert_eq!(disk.len(&folder.join("log")).await.unwrap(), Some(8));
    assert_eq!(disk.len(&folder.join("none")).await.unwrap(), None);
    let names: Vec<_> = disk.list(&folder).await.unwrap().into_iter().map(|e| (e.name, e.is_dir, e.len)).collect();
    assert_eq!(names, [("file".to_owned(), false, 3), ("log".to_owned(), false, 8)]);
    assert!(disk.list(&root.join("a")).await.unwrap()[0].is_dir);
    let large = disk.open_append(&folder.join("large"), 71_000).await.unwrap();
    large.commit(vec![1; 70_000]).await.unwrap();
    assert_eq!(large.commit(vec![2; 10]).await.unwrap(), 70_010);
    let (bytes, written) = (disk.read(&folder.join("large")).await.unwrap(), [vec![1; 70_000], vec![2; 10]].concat());
    assert!(bytes.len() > 70_010 && bytes.starts_with(&written) && bytes[70_010..].iter().all(|byte| *byte == 0));
    assert_eq!(large.commit(vec![3; 1_000]).await.unwrap(), 71_010);
    assert_eq!(disk.len(&folder.join("large")).await.unwrap(), Some(71_010), "a file that is long enough gets no room");
    keeps_alone(&*disk, &folder).await;
    disk.remove(&root.join("a")).await.unwrap();
    disk.remove(&root.join("a")).await.unwrap();
    assert!(!disk.exists(&file).await.unwrap() && !disk.exists(&folder).await.unwrap());
    assert_eq!(disk.read(&file).await.unwrap_err().kind(), io::ErrorKind::NotFound);
}

#[test]
fn the_real_disk_and_the_simulated_one_behave_alike() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(behaves(Arc::new(RealDisk::default()), dir.path()));
    simulate(seeds(10), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        behaves(node.disk(), Path::new("/data")).await;
    });
}

/// The root of a 1 MB file system. It has no mount point, so it disappears with this process.
struct SmallDisk(File);

impl SmallDisk {
    fn mount() -> nix::Result<SmallDisk> {
        let folder = tempfile::tempdir().unwrap();
        mount(Some("tmpfs"), folder.path(), Some("tmpfs"), MsFlags::empty(), Some("size=1m"))?;
        let root = File::open(folder.path());
        umount2(folder.path(), MntFlags::MNT_DETACH)?;
        Ok(SmallDisk(root.unwrap()))
    }

    fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }
}

#[test]
fn a_disk_that_is_almost_full_takes_what_still_fits_though_there_is_no_space_behind_it() {
    let small = match SmallDisk::mount() {
        Ok(small) => small,
        Err(why) => {
            let test = "a_disk_that_is_almost_full_takes_what_still_fits_though_there_is_no_room_behind_it";
            return skip(test, &format!("no disk can be mounted here: {why}"));
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        let (disk, mut written) = (RealDisk::default(), 0);
        // One file after the other, as a journal does.
        let error = 'full: loop {
            let log = disk.open_append(&small.path().join(written.to_string()), 300_000).await.unwrap();
            for _ in 0..6 {
                match log.commit(vec![1; 50_000]).await {
                    Ok(_) => written += 50_000,
                    Err(error) => break 'full error,
                }
            }
        };
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert!(written >= 950_000, "only {written} bytes of a megabyte");
    });
}

#[test]
fn after_a_crash_a_file_is_the_old_one_or_the_new_one_and_never_older_than_promised() {
    let report = simulate(seeds(300), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let (disk, file) = (node.disk(), Path::new("/state"));
        let promised = Arc::new(parking_lot::Mutex::new(0u64));
        let writer = {
            let (disk, promised) = (disk.clone(), promised.clone());
            async move {
                for n in 1u64.. {
                    if disk.write_atomic(file, n.to_string().repeat(100).into_bytes()).await.is_err() {
                        return;
                    }
                    *promised.lock() = n;
                }
            }
        };
        node.spawn_future(writer);
        sim.clock().advance(sim.random().duration(millis(40))).await;
        sim.crash(&node);
        let before = *promised.lock();
        let node = sim.restart(&node).await;
        sim.clock().advance(secs(1)).await;
        assert_eq!(*promised.lock(), before, "a crashed node writes nothing");
        let found = match node.disk().read(file).await {
            Ok(bytes) => String::from_utf8(bytes).unwrap(),
            Err(error) => {
                assert_eq!((error.kind(), before), (io::ErrorKind::NotFound, 0));
                return;
            }
        };
        let next = (before + 1).to_string().repeat(100);
        assert!(found == before.to_string().repeat(100) || found == next, "{before}: {found}");
    });
    assert!(report.faults.of("renames undone by a crash") > 0, "{}", report.faults);
    report.faults.expect_some();
}

#[test]
fn a_crash_tears_only_what_was_not_synced() {
    let report = simulate(seeds(100), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let log = node.disk().open_append(Path::new("/log"), 0).await.unwrap();
        log.append(vec![1; 100]).await.unwrap();
        log.sync().await.unwrap();
        log.append(vec![2; 100]).await.unwrap();
        sim.crash(&node);
        let node = sim.restart(&node).await;
        let bytes = node.disk().read(Path::new("/log")).await.unwrap();
        // Unsynced data is intact, zeroed or truncated.
        assert!(
            bytes.len() >= 100 && bytes[..100].iter().all(|b| *b == 1) && bytes[100..].iter().all(|b| [0, 2].contains(b))
        );
        assert!(log.append(vec![3]).await.is_err(), "a handle of the former life must not write");
    });
    assert!(report.faults.of("writes torn by a crash") > 0, "{}", report.faults);
}

#[test]
fn a_crash_may_take_a_write_and_leave_the_one_after_it() {
    let times = AtomicU32::new(0);
    simulate(seeds(200), async |sim| {
        let (node, file) = (sim.node("10.0.0.1:5050").start().await, Path::new("/log"));
        let log = node.disk().open_append(file, 0).await.unwrap();
        // A sector each.
        log.append(vec![1; 32]).await.unwrap();
        log.append(vec![2; 32]).await.unwrap();
        sim.crash(&node);
        let node = sim.restart(&node).await;
        let is_so = node.disk().read(file).await.unwrap() == [[0u8; 32], [2; 32]].concat();
        times.fetch_add(u32::from(is_so), Ordering::Relaxed);
    });
    assert!(times.into_inner() > 0, "no seed reorders writes");
}

#[test]
fn what_a_sync_failed_to_write_is_read_as_before_until_the_power_goes() {
    simulate(seeds(20), async |sim| {
        let (node, file) = (sim.node("10.0.0.1:5050").start().await, Path::new("/log"));
        let log = node.disk().open_append(file, 0).await.unwrap();
        log.commit(vec![1; 10]).await.unwrap();
        sim.disk(&node).fail_next_sync();
        assert!(log.commit(vec![2; 10]).await.is_err());
        log.commit(vec![3; 10]).await.unwrap();
        assert_eq!(node.disk().read(file).await.unwrap(), [[1u8; 10], [2; 10], [3; 10]].concat());
        sim.crash(&node);
        let node = sim.restart(&node).await;
        assert_eq!(node.disk().read(file).await.unwrap(), [[1u8; 10], [0; 10], [3; 10]].concat());
    });
}

#[test]
fn a_full_disk_keeps_the_part_that_fits() {
    simulate(seeds(20), async |sim| {
        let (node, file) = (sim.node("10.0.0.1:5050").start().await, Path::new("/log"));
        let log = node.disk().open_append(file, 0).await.unwrap();
        log.commit(vec![1; 10]).await.unwrap();
        sim.disk(&node).limit(Some(14));
        assert_eq!(log.commit(vec![2; 10]).await.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(node.disk().read(file).await.unwrap(), [&[1u8; 10][..], &[2; 4]].concat());
    });
}

#[test]
fn failing_syncs_and_a_full_disk_are_told_and_counted() {
    simulate(seeds(20), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let (disk, file) = (node.disk(), Path::new("/f"));
        disk.write_atomic(file, b"old".to_vec()).await.unwrap();
        sim.disk(&node).fail_next_sync();
        let error = disk.write_atomic(file, b"new".to_vec()).await.unwrap_err();
        assert!(error.to_string().contains("failed to sync"), "{error}");
        assert_eq!(disk.read(file).await.unwrap(), b"old");
        sim.disk(&node).limit(Some(10));
        let error = disk.write_atomic(file, vec![0; 11]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        sim.disk(&node).limit(None);
        disk.write_atomic(file, b"new".to_vec()).await.unwrap();
        assert_eq!((sim.faults().of("failed syncs"), sim.faults().of("writes to a full disk")), (1, 1));
    });
}
