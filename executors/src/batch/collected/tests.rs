use std::{
    cell::Cell,
    fs,
    os::unix::fs::{MetadataExt, symlink},
    path::Path,
};

use libprocess::os::blocking;
use proptest::prelude::*;

use super::*;

#[derive(Default)]
struct Sandbox {
    parts: BTreeMap<Part, Vec<u8>>,
    /// Reads from this offset on fail.
    breaks_at: Option<u64>,
    served: Cell<usize>,
}

impl Source for &Sandbox {
    async fn read(&self, part: Part, offset: u64, length: u64) -> Result<Vec<u8>, String> {
        if self.breaks_at.is_some_and(|limit| offset >= limit) {
            return Err("the agent is gone".to_owned());
        }
        let rest = self.parts.get(&part).ok_or("no such file")?.get(offset as usize..).unwrap_or_default();
        let bytes = rest[..rest.len().min(length as usize)].to_vec();
        self.served.set(self.served.get() + bytes.len());
        Ok(bytes)
    }
}

impl Sandbox {
    /// Adds a task with one file.
    fn with(mut self, path: &str, contents: &[u8]) -> Sandbox {
        let size = contents.len() as u64;
        let file = (size > MAX_INLINE_BYTES).then_some(self.parts.len() as u64);
        let entry = Entry { path: path.to_owned(), size, executable: false, private: false, modified: 5_000_000_000, file };
        let bundles = self.parts.entry(Part::Bundles).or_default();
        let start = bundles.len() as u64;
        bundles.extend(format!("{}\n", serde_json::json!(entry)).bytes());
        self.parts.entry(file.map_or(Part::Bundles, Part::File)).or_default().extend(contents);
        let end = self.parts[&Part::Bundles].len() as u64;
        self.parts.entry(Part::Index).or_default().extend(encode_range(start..end));
        self
    }

    fn copy_to(&self, root: &Path) -> Result<Target, DownloadError> {
        let mut target = Target::open(root).unwrap();
        target.expect(1, &["./out/".to_owned()]).unwrap();
        let mut download = Download::new(self);
        for position in 0..self.parts[&Part::Index].len() as u64 / RANGE_BYTES {
            blocking::wait(download.copy(position as u32, position + 1, &mut target))?;
        }
        Ok(target)
    }
}

#[test]
fn version_1_is_read() {
    let bundle = b"{\"path\":\"out/a\",\"size\":2,\"executable\":true,\"modified\":7,\"file\":null}\nhi";
    let mut index = vec![0; 16];
    index[8] = bundle.len() as u8;
    let sandbox = Sandbox { parts: [(Part::Index, index), (Part::Bundles, bundle.into())].into(), ..Sandbox::default() };
    let root = tempfile::tempdir().unwrap();
    sandbox.copy_to(root.path()).unwrap();
    assert_eq!(fs::read(root.path().join("out/a")).unwrap(), b"hi");
}

#[test]
fn private_files_of_version_1_are_read() {
    let bundle = b"{\"path\":\"out/a\",\"size\":0,\"executable\":false,\"private\":true,\"modified\":7,\"file\":null}\n";
    let mut index = vec![0; 16];
    index[8] = bundle.len() as u8;
    let sandbox = Sandbox { parts: [(Part::Index, index), (Part::Bundles, bundle.into())].into(), ..Sandbox::default() };
    let root = tempfile::tempdir().unwrap();
    sandbox.copy_to(root.path()).unwrap();
    assert_eq!(root.path().join("out/a").metadata().unwrap().mode() & 0o777, 0o600);
}

#[test]
fn omissions_of_version_1_are_read() {
    let line = b"{\"warnings\":[\"a\"],\"discarded\":2}\n";
    let parts = [(Part::Index, encode_range(0..line.len() as u64).into()), (Part::Bundles, line.into())].into();
    let omissions = blocking::wait(Download::new(&Sandbox { parts, ..Sandbox::default() }).omissions(0)).unwrap();
    assert_eq!(omissions, Omissions { warnings: vec!["a".to_owned()], discarded: 2 });
}

#[test]
fn interrupted_copy_resumes() {
    let contents: Vec<u8> = (0..1_000_000).map(|offset| (offset % 251) as u8).collect();
    let mut sandbox = Sandbox::default().with("out/small", b"x").with("out/large", &contents);
    let root = tempfile::tempdir().unwrap();
    sandbox.breaks_at = Some(600_000);
    assert!(sandbox.copy_to(root.path()).is_err() && !root.path().join("out/large").exists());
    sandbox.breaks_at = None;
    assert_eq!(sandbox.copy_to(root.path()).unwrap().copied, 1);
    assert_eq!(sandbox.copy_to(root.path()).unwrap().unchanged, 2);
    assert!(fs::read(root.path().join("out/large")).unwrap() == contents);
    assert!(sandbox.served.get() < contents.len() + 1000);
    assert_eq!(fs::read_dir(root.path().join("out")).unwrap().count(), 2);
}

#[test]
fn only_copies_of_the_same_task_are_replaced() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("out/a");
    let copy = |job: &str, index, contents: &[u8], other_files| {
        let mut target = Target::open(root.path()).unwrap();
        target.expect(1, &["out".to_owned()]).unwrap();
        target.record_origin(job.to_owned(), other_files);
        blocking::wait(Download::new(&Sandbox::default().with("out/a", contents)).copy(0, index, &mut target)).unwrap();
        (target.kept.len(), fs::read(&path).unwrap().len())
    };
    assert_eq!(copy("1", 1, b"1", OtherFiles::Keep), (0, 1));
    assert_eq!(copy("1", 1, b"22", OtherFiles::Keep), (0, 2), "a later attempt");
    assert_eq!(copy("1", 2, b"333", OtherFiles::Keep), (0, 2), "another task");
    assert_eq!(fs::read(root.path().join("out/a.task-2")).unwrap(), b"333");
    assert_eq!(copy("2", 1, b"22", OtherFiles::Keep), (0, 2), "another job with the same result");
    assert_eq!(copy("2", 1, &[0; 100_000], OtherFiles::Keep), (1, 2), "another job");
    fs::write(&path, b"edited").unwrap();
    assert_eq!(copy("1", 1, b"22", OtherFiles::Keep), (1, 6));
    assert_eq!(copy("1", 1, b"22", OtherFiles::Replace), (0, 2));
}

#[test]
fn origin_of_version_1_is_read() {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_modified(std::time::UNIX_EPOCH + std::time::Duration::new(5, 7)).unwrap();
    let value = b"3 7@100 0 5.000000007";
    rustix::fs::fsetxattr(&file, "user.mesos.origin-1", value, rustix::fs::XattrFlags::empty()).unwrap();
    assert_eq!([origin::task_of(file.path(), "7@100"), origin::task_of(file.path(), "7@101")], [Some(3), None]);
}

#[test]
fn files_of_one_name_are_all_kept() {
    let root = tempfile::tempdir().unwrap();
    let target = Sandbox::default().with("out/a", b"1").with("out/a", b"2").copy_to(root.path()).unwrap();
    let collision = Collision { path: "out/a".into(), first: 1, second: 2, saved_as: "out/a.task-2".into() };
    assert_eq!(target.collisions, [collision]);
    assert_eq!(["out/a", "out/a.task-2"].map(|path| fs::read(root.path().join(path)).unwrap()), [b"1", b"2"]);
}

#[test]
fn nothing_is_written_outside_the_target_or_the_patterns() {
    let outside = tempfile::tempdir().unwrap();
    let root = outside.path().join("target");
    fs::create_dir_all(root.join("out")).unwrap();
    symlink(outside.path(), root.join("out/link")).unwrap();
    symlink(outside.path().join("x"), root.join("out/file")).unwrap();
    for path in ["out/../../x", "out/link/x", ".profile", "", outside.path().join("x").to_str().unwrap()] {
        assert!(Sandbox::default().with(path, b"1").copy_to(&root).is_err(), "{path}");
    }
    Sandbox::default().with("out/file", b"1").copy_to(&root).unwrap();
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 1);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn files_cross_blocks(sizes in prop::collection::vec(0..80_000usize, 1..8)) {
        let mut sandbox = Sandbox::default();
        for (number, size) in sizes.iter().enumerate() {
            sandbox = sandbox.with(&format!("out/{number}"), &vec![number as u8 + 8; *size]);
        }
        let root = tempfile::tempdir().unwrap();
        sandbox.copy_to(root.path()).unwrap();
        for (number, size) in sizes.iter().enumerate() {
            let copied = fs::read(root.path().join(format!("out/{number}"))).unwrap();
            prop_assert!(copied == vec![number as u8 + 8; *size]);
        }
    }

    #[test]
    fn truncated_bundle_leaves_no_file(kept in 0..80usize) {
        let mut sandbox = Sandbox::default().with("out/a", b"some contents");
        sandbox.parts.get_mut(&Part::Bundles).unwrap().truncate(kept);
        let root = tempfile::tempdir().unwrap();
        prop_assert!(sandbox.copy_to(root.path()).is_err() && !root.path().join("out/a").exists());
    }

    #[test]
    fn runs_list_their_tasks(steps in prop::collection::vec((0..2u32, 1..3u32, 1..3u64), 0..40)) {
        let mut listing = Listing::default();
        let mut tasks = Vec::new();
        for (executor, gap, step) in steps {
            let (_, (position, index)) = tasks.last().copied().unwrap_or((0, (0, 0)));
            listing.push(executor, position + gap, index + step);
            tasks.push((executor, (position + gap, index + step)));
        }
        let listed = listing.runs.iter().flat_map(|run| run.tasks().map(|task| (run.executor, task)));
        prop_assert_eq!(Vec::from_iter(listed), tasks);
    }
}
