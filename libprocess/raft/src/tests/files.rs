//! Stored files: the released format, and files that must be refused.

use std::fs;

use libprocess::{journal::batches, os::blocking};

use super::*;

/// A cleanly closed group of one at 10.0.0.1:5050, with the seed `[1, 2]` in its snapshot and 3, 4 and 5 in its log.
fn fixture(name: &str) -> Vec<u8> {
    fs::read(format!("{}/fixtures/v1/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn copy_of_fixture() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    for name in ["log", "snapshot"] {
        fs::write(directory.path().join(name), fixture(name)).unwrap();
    }
    directory
}

/// Starts a replica, appends 6, and returns the list.
fn open<const VERSION: u16>(directory: &Path) -> Result<Vec<u64>, Exit> {
    blocking::wait(async {
        let node = Node::builder().threads(1).start().await?;
        let append = async {
            let replica = start_as::<List<VERSION>>(&node, Config::new().directory(directory.to_owned())).await?;
            replica.propose(Edit::Push(6)).await?;
            Ok(replica.read(|list| list.values.clone()))
        };
        let result = append.await;
        node.shut_down(secs(20)).await;
        result
    })
}

fn open_with(name: &str, bytes: &[u8]) -> Result<Vec<u64>, Exit> {
    let directory = copy_of_fixture();
    fs::write(directory.path().join(name), bytes).unwrap();
    open::<1>(directory.path())
}

#[test]
fn opens_version_1() {
    assert_eq!(open::<1>(copy_of_fixture().path()), Ok(vec![1, 2, 3, 4, 5, 6]));
}

#[test]
fn refuses_other_and_newer_commands() {
    let directory = copy_of_fixture();
    assert_mentions(open::<0>(directory.path()), "/log holds test.list data, not test.other");
    open::<2>(directory.path()).unwrap();
    assert_mentions(open::<1>(directory.path()), "/log was written by a newer release (test.list version 2");
    assert_eq!(open::<2>(directory.path()), Ok(vec![1, 2, 3, 4, 5, 6, 6]));
}

#[test]
fn refuses_newer_formats() {
    let mut snapshot = fixture("snapshot");
    snapshot[12] = 2;
    snapshot.truncate(snapshot.len() - 4);
    snapshot.extend(crc32fast::hash(&snapshot).to_le_bytes());
    assert_mentions(open_with("snapshot", &snapshot), "/snapshot was written by a newer release (format version 2");

    let directory = copy_of_fixture();
    let database = redb::Database::open(directory.path().join("log")).unwrap();
    let write = database.begin_write().unwrap();
    write.open_table(redb::TableDefinition::<u64, &[u8]>::new("log")).unwrap().insert(u64::MAX, &[3, 0][..]).unwrap();
    write.commit().unwrap();
    drop(database);
    assert_mentions(open::<1>(directory.path()), "/log was written by a newer release (format version 3");
}

#[test]
fn refuses_missing_and_truncated_files() {
    for name in ["log", "snapshot"] {
        let (directory, bytes) = (copy_of_fixture(), fixture(name));
        fs::remove_file(directory.path().join(name)).unwrap();
        assert_mentions(open::<1>(directory.path()), &format!("/{name} is missing; move its directory away"));
        for damaged in [&[], &bytes[..20], &bytes[..bytes.len() / 2], &vec![0; bytes.len()]] {
            assert_mentions(open_with(name, damaged), &format!("/{name} is damaged"));
        }
    }
}

#[test]
fn flipped_byte_is_refused_or_harmless() {
    for name in ["log", "snapshot"] {
        let (bytes, mut refused) = (fixture(name), 0);
        let used: Vec<usize> = (0..bytes.len()).filter(|at| ![0, 0xff].contains(&bytes[*at])).collect();
        // The first bytes are the file's header.
        let sample = used.iter().step_by(used.len().div_ceil(if full() { 500 } else { 15 }));
        for at in used.iter().take(40).chain(sample) {
            let mut damaged = bytes.clone();
            damaged[*at] ^= 0x55;
            match open_with(name, &damaged) {
                Ok(values) => assert_eq!(values, [1, 2, 3, 4, 5, 6], "byte {at} of {name}"),
                Err(error) => {
                    assert_mentions(error, &format!("/{name} is damaged"));
                    refused += 1;
                }
            }
        }
        assert!(refused > 1);
    }
}

/// The same group, killed after it has appended 10, 11 and 12, which are only in its `wal`.
fn killed_with(change_wal: impl FnOnce(&mut Vec<u8>)) -> tempfile::TempDir {
    let directory = copy_of_fixture();
    let mut wal = fixture("../v2/wal");
    // The fixture ends with the last batch.
    wal.resize(1 << 20, 0);
    change_wal(&mut wal);
    fs::write(directory.path().join("wal"), wal).unwrap();
    fs::write(directory.path().join("log"), fixture("../v2/log")).unwrap();
    directory
}

#[test]
fn opens_version_2_and_closes_as_version_1() {
    let directory = killed_with(|_| ());
    assert_eq!(open::<1>(directory.path()), Ok(vec![1, 2, 3, 4, 5, 10, 11, 12, 6]));
    fs::remove_file(directory.path().join("wal")).unwrap();
    assert_eq!(open::<1>(directory.path()), Ok(vec![1, 2, 3, 4, 5, 10, 11, 12, 6, 6]));
}

#[test]
fn refuses_missing_and_damaged_wal() {
    let damages: [fn(&mut Vec<u8>); 4] = [Vec::clear, |wal| wal.truncate(4096), |wal| wal.fill(0), |wal| wal[200] ^= 1];
    for damage in damages {
        assert_mentions(open::<1>(killed_with(damage).path()), "/wal is damaged");
    }
    let directory = killed_with(|_| ());
    fs::remove_file(directory.path().join("wal")).unwrap();
    assert_mentions(open::<1>(directory.path()), "/wal is missing");
}

#[test]
fn drops_torn_end_of_wal() {
    let directory = killed_with(|wal| wal[fixture("../v2/wal").len() - 1] ^= 1);
    assert_eq!(open::<1>(directory.path()), Ok(vec![1, 2, 3, 4, 5, 10, 11, 6]));
}

/// Moves the last batch to the second segment, as if a checkpoint of the first had begun. Returns the first one's new end.
fn rotate(wal: &mut [u8]) -> usize {
    const SECOND: usize = 512 << 10;
    let last = batches::encode(2, SECOND as u64, batches::decode(1, 8, wal).unwrap().last().unwrap());
    let end = fixture("../v2/wal").len() - last.len();
    wal[end..].fill(0);
    wal[SECOND..][..last.len()].copy_from_slice(&last);
    end
}

#[test]
fn replays_both_segments() {
    let directory = killed_with(|wal| _ = rotate(wal));
    assert_eq!(open::<1>(directory.path()), Ok(vec![1, 2, 3, 4, 5, 10, 11, 12, 6]));
}

#[test]
fn refuses_gap_between_segments() {
    let damages: [fn(&mut [u8]); 2] = [|batches| *batches.last_mut().unwrap() ^= 1, |batches| batches.fill(0)];
    for damage in damages {
        let directory = killed_with(|wal| {
            let end = rotate(wal);
            damage(&mut wal[8..end]);
        });
        assert_mentions(open::<1>(directory.path()), "/wal is damaged (a batch is missing)");
    }
}
