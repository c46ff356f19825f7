//! Copies between two directories, over loopback.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs::{self, File, Permissions},
    io,
    os::unix::{
        ffi::OsStrExt,
        fs::{FileExt, MetadataExt, PermissionsExt, symlink},
    },
    path::{Path, PathBuf},
};

use proptest::prelude::*;
use tempfile::TempDir;

use super::{
    Endpoint, INCOMPLETE_FILE, Listening, connection,
    protocol::{BLOCK_BYTES, Change, Request, Response, bytes_of, digest},
    receiver::Receiver,
    sender,
};

struct Hosts {
    source: TempDir,
    target: TempDir,
    receiver: &'static Receiver,
    endpoint: Endpoint,
}

impl Hosts {
    fn new() -> Hosts {
        let (source, target) = (TempDir::new().unwrap(), TempDir::new().unwrap());
        let receiver = Box::leak(Box::new(Receiver::new()));
        let Listening::At(endpoint) = receiver.listen(target.path().to_owned(), "127.0.0.1".to_owned(), 0).unwrap() else {
            panic!("an empty volume is in use");
        };
        Hosts { source, target, receiver, endpoint }
    }

    fn send(&self, is_final: bool) -> io::Result<()> {
        let (connection, _closer) = connection::connect(&self.endpoint)?;
        sender::send(self.source.path(), connection, is_final)
    }

    fn seal_and_compare(&self) {
        self.receiver.seal(self.target.path()).unwrap();
        assert_eq!(describe(self.target.path()), describe(self.source.path()));
    }
}

/// All that a copy must keep.
fn describe(volume: &Path) -> BTreeMap<PathBuf, String> {
    let mut entries = BTreeMap::new();
    let mut pending = vec![volume.to_owned()];
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            let metadata = fs::symlink_metadata(&path).unwrap();
            let mut text = format!("{:o} {} {:?}", metadata.mode(), metadata.uid(), metadata.modified().unwrap());
            text += &format!(" {:?} {:?}", fs::read_link(&path).ok(), xattr::get(&path, "user.note").ok().flatten());
            if metadata.is_file() {
                text += &format!(" {} {}", metadata.nlink(), hex::encode(digest(&fs::read(&path).unwrap())));
            } else if metadata.is_dir() {
                pending.push(path.clone());
            }
            entries.insert(path.strip_prefix(volume).unwrap().to_owned(), text);
        }
    }
    entries
}

#[derive(Clone, Debug)]
enum Edit {
    Write(u64, u8),
    Truncate(u64),
    Directory,
    Symlink,
    Fifo,
    LinkTo(usize),
    Remove,
    Mode(u32),
    Note(bool),
}

const PATHS: [&[u8]; 7] = [b"a", b"b", b"c", b"a/a", b"a/b", b"a/a/\xff\n", b"b/.incomplete-copy"];

fn edits() -> impl Strategy<Value = Vec<(usize, Edit)>> {
    let size = prop_oneof![0..10_u64, Just(BLOCK_BYTES), BLOCK_BYTES - 2..BLOCK_BYTES + 2];
    let edit = prop_oneof![
        4 => (size.clone(), any::<u8>()).prop_map(|(offset, byte)| Edit::Write(offset, byte)),
        1 => size.prop_map(Edit::Truncate),
        2 => Just(Edit::Directory),
        1 => Just(Edit::Symlink),
        1 => Just(Edit::Fifo),
        3 => (0..PATHS.len()).prop_map(Edit::LinkTo),
        2 => Just(Edit::Remove),
        1 => prop::sample::select(vec![0o500, 0o755, 0o4711]).prop_map(Edit::Mode),
        1 => any::<bool>().prop_map(Edit::Note),
    ];
    prop::collection::vec((0..PATHS.len(), edit), 0..25)
}

/// It fails where it does not fit what is at the path.
fn apply(volume: &Path, position: usize, edit: &Edit) -> io::Result<()> {
    let path_at = |position: usize| volume.join(OsStr::from_bytes(PATHS[position]));
    let path = path_at(position);
    let is_file_or_absent = fs::symlink_metadata(&path).map_or(true, |present| present.is_file());
    let open = || File::options().write(true).create(true).truncate(false).open(&path);
    match edit {
        Edit::Write(offset, byte) if is_file_or_absent => open()?.write_all_at(&[*byte; 3], *offset),
        Edit::Truncate(size) if is_file_or_absent => open()?.set_len(*size),
        Edit::Write(..) | Edit::Truncate(_) => Ok(()),
        Edit::Directory => fs::create_dir(path),
        Edit::Symlink => symlink("/nonexistent/target", path),
        Edit::Fifo => Ok(nix::unistd::mkfifo(&path, nix::sys::stat::Mode::S_IRWXU)?),
        Edit::LinkTo(other) if fs::symlink_metadata(path_at(*other))?.is_file() => fs::hard_link(path_at(*other), path),
        Edit::LinkTo(_) => Ok(()),
        Edit::Remove => fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)),
        Edit::Mode(mode) => fs::set_permissions(path, Permissions::from_mode(*mode)),
        Edit::Note(true) => xattr::set(path, "user.note", b"text"),
        Edit::Note(false) => xattr::remove(path, "user.note"),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("MESOS_TEST_FULL").is_some() { 500 } else { 24 }))]

    #[test]
    fn final_pass_makes_an_equal_copy(earlier in prop::collection::vec((edits(), any::<bool>()), 0..3), last in edits()) {
        let hosts = Hosts::new();
        for (edits, is_final) in earlier.into_iter().chain([(last, true)]) {
            for (position, edit) in edits {
                let _ = apply(hosts.source.path(), position, &edit);
            }
            hosts.send(is_final).unwrap();
        }
        hosts.seal_and_compare();
    }
}

#[test]
fn links_that_have_changed_partners_are_separated() {
    let hosts = Hosts::new();
    let at = |name| hosts.source.path().join(name);
    fs::write(at("a"), "one").unwrap();
    fs::hard_link(at("a"), at("b")).unwrap();
    hosts.send(false).unwrap();
    fs::remove_file(at("b")).unwrap();
    fs::write(at("b"), "two").unwrap();
    hosts.send(true).unwrap();
    hosts.seal_and_compare();
}

#[test]
fn many_files_and_holes_are_copied() {
    let hosts = Hosts::new();
    for number in 0..700 {
        fs::write(hosts.source.path().join(number.to_string()), number.to_string()).unwrap();
    }
    File::create(hosts.source.path().join("sparse")).unwrap().write_all_at(b"end", 16 << 20).unwrap();
    hosts.send(true).unwrap();
    assert!(fs::metadata(hosts.target.path().join("sparse")).unwrap().blocks() < 2048);
    hosts.seal_and_compare();
}

#[test]
fn only_the_sender_writes_and_only_to_an_incomplete_volume() {
    let mut hosts = Hosts::new();
    fs::write(hosts.source.path().join("a"), "one").unwrap();
    let token = std::mem::replace(&mut hosts.endpoint.token, "0".repeat(64));
    assert!(hosts.send(true).is_err());
    hosts.endpoint.token = token;
    let certificate = std::mem::replace(&mut hosts.endpoint.certificate, Hosts::new().endpoint.certificate);
    assert!(hosts.send(true).is_err());
    hosts.endpoint.certificate = certificate;
    assert_eq!(Vec::from_iter(describe(hosts.target.path()).into_keys()), [Path::new(INCOMPLETE_FILE)]);

    let (mut connection, _closer) = connection::connect(&hosts.endpoint).unwrap();
    connection.send(&Request::Change(bytes_of("../outside"), Change::Fifo)).unwrap();
    connection.send(&Request::Sync).unwrap();
    assert!(connection.receive::<Response>().unwrap().unwrap_err().contains("outside the volume"));

    hosts.send(true).unwrap();
    hosts.seal_and_compare();
    fs::write(hosts.source.path().join("a"), "two").unwrap();
    assert!(hosts.send(true).unwrap_err().to_string().contains("sealed"));
    assert_eq!(fs::read(hosts.target.path().join("a")).unwrap(), b"one");
    let listening = hosts.receiver.listen(hosts.target.path().to_owned(), "127.0.0.1".to_owned(), 0);
    assert_eq!(listening.unwrap(), Listening::InUse);
}
