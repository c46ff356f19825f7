//! The fetcher unpacks generated archives exactly as GNU tar, bsdtar and unzip do. `MESOS_SEED` replays a failure.

use std::{
    collections::BTreeMap,
    fs::File,
    os::unix::fs::{FileExt, MetadataExt, symlink},
    path::Path,
};

use mesos_conformance::{image::digest, skip};
use nix::{
    fcntl::AT_FDCWD,
    sys::{
        stat::{Mode, UtimensatFlags, utimensat},
        time::TimeSpec,
    },
};
use proptest::{
    prelude::RngExt,
    test_runner::{RngAlgorithm, TestRng},
};

use super::{
    fetcher::{fetching, uri},
    *,
};

/// A zip file has local times.
const ENVIRONMENT: &str = "TZ=TEST-3 LC_ALL=C.UTF-8";

const TAR: &str = "tar -xpf";
const BSDTAR: &str = "bsdtar -xpf";
const UNZIP: &str = "unzip -q";

/// The archive's extension, the command that writes it to `$A`, and the command that unpacks it.
const ARCHIVES: [(&str, &str, &str); 18] = [
    ("tar", "tar -cSf $A tree", TAR),
    ("tar", "tar -cSf $A --format=posix tree", TAR),
    ("tar", "tar -cSf $A --format=posix --sparse-version=0.0 tree", TAR),
    ("tar", "tar -cSf $A --format=posix --sparse-version=0.1 tree", TAR),
    ("tar", "tar -cf $A --format=posix --pax-option=comment=global ./tree", TAR),
    ("tar", "tar -cf $A --incremental --label=name tree", TAR),
    ("tar", "tar -cf $A --format=ustar plain", TAR),
    ("tar", "tar -cf $A --format=v7 plain", TAR),
    ("tgz", "tar -czSf $A tree tree plain plain/run", TAR),
    ("tgz", "bsdtar -czf $A tree", BSDTAR),
    ("tgz", "bsdtar -czf - tree | cat >$A", BSDTAR),
    ("tbz2", "bsdtar -cjf - plain | cat >$A", BSDTAR),
    ("txz", "bsdtar -cJf - plain | cat >$A", BSDTAR),
    ("tar", "bsdtar -cf $A --format=pax tree", BSDTAR),
    ("tar", "bsdtar -cf $A --format=gnutar tree", BSDTAR),
    ("zip", "zip -qry $A tree", UNZIP),
    ("zip", "zip -qryX $A tree", UNZIP),
    ("zip", "bsdtar -cf $A --format=zip plain", UNZIP),
];

struct Generator {
    rng: TestRng,
    /// The regular files so far, for hard links.
    files: Vec<PathBuf>,
}

impl Generator {
    fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.rng.random_range(0..values.len())]
    }

    fn name(&mut self, index: usize) -> String {
        let length = self.pick(&[1, 3, 8, 60]);
        let letters = String::from_iter((0..length).map(|_| self.pick(&['a', 'Z', '.', '-', ' ', '=', 'é', '語'])));
        format!("{letters}{index}")
    }

    fn bytes(&mut self, length: usize) -> Vec<u8> {
        (0..length).map(|_| self.rng.random()).collect()
    }

    /// Each directory gets a random selection of entries. The top one has every kind as well.
    fn directory(&mut self, directory: &Path, depth: u32) {
        fs::create_dir(directory).unwrap();
        let mut kinds = if depth == 0 { vec![0, 1, 2, 3, 4, 5] } else { Vec::new() };
        for _ in 0..self.rng.random_range(0..5) {
            kinds.push(self.rng.random_range(0..6));
        }
        for (index, kind) in kinds.into_iter().enumerate() {
            let path = directory.join(self.name(index));
            match kind {
                1 => self.sparse_file(&path),
                2 => symlink(self.pick(&["", "../", "/missing/"]).to_owned() + &self.name(0), &path).unwrap(),
                3 => fs::hard_link(&self.files[self.rng.random_range(0..self.files.len())], &path).unwrap(),
                4 => nix::unistd::mkfifo(&path, Mode::S_IRWXU).unwrap(),
                5 if depth < 3 => self.directory(&path, depth + 1),
                _ => {
                    let length = self.pick(&[0, 1, 511, 512, 513, 20_000]);
                    fs::write(&path, self.bytes(length)).unwrap();
                    self.files.push(path.clone());
                }
            }
            self.set_attributes(&path);
        }
    }

    /// The file may start or end with a hole, or be nothing else. The map of 50 extents takes several blocks.
    fn sparse_file(&mut self, path: &Path) {
        let file = File::create(path).unwrap();
        let mut offset = self.pick(&[0, 8192]);
        for _ in 0..self.pick(&[0, 1, 2, 6, 50]) {
            file.write_all_at(&self.bytes(100), offset).unwrap();
            offset += self.pick(&[8192, 12_345]);
        }
        if self.rng.random() {
            file.set_len(offset + 5000).unwrap();
        }
        self.files.push(path.to_owned());
    }

    fn set_attributes(&mut self, path: &Path) {
        if !path.is_symlink() {
            // Only root can remove a read-only directory afterwards.
            let read_only = if nix::unistd::geteuid().is_root() { 0o555 } else { 0o755 };
            let modes = if path.is_dir() { [0o700, 0o750, 0o777, read_only] } else { [0o400, 0o644, 0o666, 0o755] };
            fs::set_permissions(path, fs::Permissions::from_mode(self.pick(&modes))).unwrap();
        }
        let time = TimeSpec::new(self.rng.random_range(400_000_000..1_700_000_000), self.rng.random_range(0..1_000_000_000));
        utimensat(AT_FDCWD, path, &time, &time, UtimensatFlags::NoFollowSymlink).unwrap();
    }
}

/// Describes everything below `root` except the top-level files.
fn describe(root: &Path, has_link_times: bool) -> BTreeMap<PathBuf, String> {
    let list = |directory: &Path| fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut pending: Vec<_> = list(root).filter(|path| path.is_dir()).collect();
    let mut found = BTreeMap::new();
    while let Some(path) = pending.pop() {
        let metadata = path.symlink_metadata().unwrap();
        let mut text = format!("mode {:o}, {} links", metadata.mode(), metadata.nlink());
        if has_link_times || !metadata.is_symlink() {
            text += &format!(", time {}.{:09}", metadata.mtime(), metadata.mtime_nsec());
        }
        if metadata.is_dir() {
            pending.extend(list(&path));
        } else if metadata.is_symlink() {
            text += &format!(", to {:?}", fs::read_link(&path).unwrap());
        } else if metadata.is_file() {
            text += &format!(", {} bytes, {}", metadata.len(), digest(fs::read(&path).unwrap()));
        }
        found.insert(path.strip_prefix(root).unwrap().to_owned(), text);
    }
    found
}

fn compare(site: &Site, seed: u64) {
    let source = site.testbed.path(&seed.to_string());
    site.put(&format!("{seed}/plain/run"), "echo");
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
    Generator { rng, files: Vec::new() }.directory(&source.join("tree"), 0);
    for (index, (extension, pack, unpack)) in ARCHIVES.iter().enumerate() {
        let archive = format!("{index}.{extension}");
        site.shell(&format!(
            "export {ENVIRONMENT} A={archive}; cd {seed}; {pack}; mkdir {index}; cd {index}; {unpack} ../$A"
        ));
        site.submit(&format!("{seed}-{index}"), fetching("true", [uri(source.join(archive).display())]));
    }
    for (index, (_, pack, unpack)) in ARCHIVES.iter().enumerate() {
        let id = format!("{seed}-{index}");
        let end = site.end(&id);
        assert_eq!(end.state, TaskState::Finished, "MESOS_SEED={seed}, {pack}: {:?}", end.message);
        let expected = describe(&source.join(index.to_string()), *unpack != UNZIP);
        let actual = describe(&site.sandbox(&id), *unpack != UNZIP);
        assert!(!expected.is_empty());
        for path in expected.keys().chain(actual.keys()) {
            assert_eq!(actual.get(path), expected.get(path), "MESOS_SEED={seed}, {pack}: {path:?}");
        }
    }
}

#[test]
fn results_equal_those_of_tar_and_unzip() {
    let has_programs = ["tar", "bsdtar", "zip", "unzip"].into_iter().all(|name| skip::needs_program(name).is_some());
    let Some(site) = has_programs.then(|| Site::new(&[])) else { return };
    let _agent = site.agent_by(&format!("{ENVIRONMENT} {EXEC}"), "");
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    if let Some(seed) = number("MESOS_SEED") {
        return compare(&site, seed);
    }
    // Here, tar cuts the placeholder name of a sparse file off after a slash.
    compare(&site, 185_161_695_982_279);
    let count = if std::env::var_os("MESOS_TEST_FULL").is_some() { 20 } else { 1 };
    for offset in 0..count {
        compare(&site, number("MESOS_SEED_BASE").unwrap_or(0).wrapping_add(offset));
    }
}
