//! Working directories and collected files.

use std::io::BufRead;

use super::*;
use crate::batch::collected::{Entry, Part, RANGE_BYTES, inputs_directory};

fn collecting(patterns: &[&str]) -> Sandbox {
    let collect = patterns.iter().map(ToString::to_string).collect();
    let options = Options { directory: Directory::Own, collect, item_inputs: vec![1], ..Options::default() };
    Sandbox::with(EVAL, |processes| processes.options = options)
}

/// The item's files as `PATH=CONTENTS`, sorted.
fn collected(sandbox: &Sandbox, position: usize) -> Vec<String> {
    let read = |part: Part| fs::read(sandbox.directory.path().join(part.path())).unwrap();
    let range = read(Part::Index).split_off(position * RANGE_BYTES as usize);
    let [start, end] = [0, 8].map(|at| u64::from_le_bytes(range[at..at + 8].try_into().unwrap()) as usize);
    let mut bundle = &read(Part::Bundles)[start..end];
    let mut files = Vec::new();
    while let Some(line) = (&mut bundle).lines().next() {
        let entry: Entry = serde_json::from_str(&line.unwrap()).unwrap();
        let contents = match entry.file {
            Some(number) => read(Part::File(number)),
            None => bundle.split_off(..entry.size as usize).unwrap().to_vec(),
        };
        assert_eq!(contents.len() as u64, entry.size);
        files.push(format!("{}={}", entry.path, String::from_utf8(contents).unwrap().trim()));
    }
    files.sort();
    files
}

#[test]
fn missing_directory_is_the_agents_fault() {
    let parent = TempDir::new().unwrap();
    let path = format!("{}/shared", parent.path().display());
    let mut sandbox = Sandbox::with("printenv PWD", |processes| processes.options.directory = Directory::Path(path.clone()));
    assert_eq!(sandbox.outcome(0, "").cause, Some(Cause::Executor));
    assert!(sandbox.output(0, Stream::Stderr).contains(&path));
    fs::create_dir(&path).unwrap();
    assert_eq!(sandbox.run(0, ""), (0, format!("{path}\n")));
    assert_eq!(sandbox.outcome(0, "\0").cause, None);
}

#[test]
fn full_disk_is_the_agents_fault() {
    for file in [Part::Bundles.path(), Part::Index.path(), INDEX.to_owned(), Stream::Stdout.path(0)] {
        let mut sandbox = collecting(&["a"]);
        sandbox.shell(&format!("ln -sf /dev/full {file}"));
        sandbox.processes.prepare(EVAL, Vec::new()).unwrap();
        let outcome = sandbox.outcome(0, "echo; echo >a");
        assert!(outcome.cause == Some(Cause::Executor) && outcome.exit_code != 0, "{file}");
        assert!(String::from_utf8(outcome.tail).unwrap().contains("No space left"), "{file}");
    }
}

#[test]
fn items_collect_only_their_own_files() {
    let mut sandbox = collecting(&["./out/*.csv", "data/*.out", "plots/", "**/*.log"]);
    sandbox.shell("mkdir data; echo in >data/in; touch data/old.out stdout stderr.1 tool");
    let step = "ls -A; cp data/in data/0.out; mkdir -p out/deep plots/a; touch out/deep/no.csv out/deep/x.log
                for name in 1 2 3 4; do printf %60000s $name >plots/a/$name; done; printf %70000s big >out/a.csv
                chmod 500 plots/a";
    assert_eq!(sandbox.run(0, step), (0, "data\nout\ntool\n".into()));
    assert_eq!(sandbox.run(1, "echo 1 >data/1.out").0, 0);
    assert_eq!(sandbox.run(2, "true").0, 0);
    assert_eq!(
        collected(&sandbox, 0).join(" "),
        "data/0.out=in out/a.csv=big out/deep/x.log= plots/a/1=1 plots/a/2=2 plots/a/3=3 plots/a/4=4"
    );
    assert_eq!(collected(&sandbox, 1), ["data/1.out=1"]);
    assert!(collected(&sandbox, 2).is_empty());
    assert_eq!(sandbox.output(0, Stream::Stderr), "");
    assert_eq!(sandbox.shell("ls .tasks; ls data"), "in\nold.out\n");
}

#[test]
fn skipped_matches_are_named() {
    let mut sandbox = collecting(&["*"]);
    sandbox.shell("touch -d 2020-01-01 upload stdout");
    let step = "echo a >a; ln -s a inside; ln -s ../../stdout outside; ln -s .. parent; mkfifo pipe; echo new >upload";
    assert_eq!(sandbox.run(0, step).0, 0);
    assert_eq!(collected(&sandbox, 0), ["a=a", "inside=a", "upload=new"]);
    for name in ["outside", "parent", "pipe"] {
        assert!(sandbox.output(0, Stream::Stderr).contains(&format!("not collecting {name:?}")), "{name}");
    }
    let outcome = sandbox.outcome(0, r"touch good $(printf '\377')");
    assert_eq!((outcome.exit_code, outcome.cause), (1, None));
    assert!(outcome.tail.ends_with(b"not UTF-8; rename it\n") && collected(&sandbox, 0) == ["good="]);
}

#[test]
fn uncollected_files_are_kept_until_the_next_attempt() {
    for (patterns, status) in [(&["out/*"][..], 1), (&[], 0)] {
        let mut sandbox = collecting(patterns);
        sandbox.shell("touch upload");
        sandbox.run(0, &format!("exit {status}"));
        sandbox.run(1, &format!("echo kept >core; exit {status}"));
        assert_eq!(sandbox.shell("ls .tasks; cat .tasks/1/core"), "1\nkept\n");
        assert_eq!(sandbox.run(1, "test ! -e core").0, 0);
    }
}

#[test]
fn inputs_are_merged_with_uploads() {
    let mut sandbox = collecting(&["out/*"]);
    let inputs = inputs_directory(3);
    sandbox.shell(&format!("mkdir -p data {inputs}/data {inputs}/out; echo upload | tee data/a data/b"));
    sandbox.shell(&format!("echo input >{inputs}/data/a"));
    assert_eq!(sandbox.run(3, "cat data/*"), (0, "input\nupload\n".into()));
    assert_eq!(sandbox.run(4, "cat data/*"), (0, "upload\nupload\n".into()));
}

#[test]
fn each_item_sees_real_files_as_they_were_submitted() {
    let mut sandbox = collecting(&["data/out/*"]);
    sandbox.shell("mkdir -p data/out data/empty; echo old >data/out/r; echo a >data/a; echo b >data/b; echo t >top");
    sandbox.shell("chmod 600 data/a; ln -s a data/link; touch -d 2020-01-01 data/a data/b");
    let describe = r"find data top -printf '%p %y %m %l\n' -type f -printf '%p %T@\n' -exec cat {} + | LC_ALL=C sort";
    let submitted = sandbox.shell(describe);
    let changes = [
        "echo new >data/out/r",
        "true",
        "rm -r data top",
        "mv data other; ln -s other data",
        "chmod 600 data/b; cp -p data/b data/a",
        "chmod 500 data/out; mkdir data/new; echo more >>top",
        "ln -sf b data/link; rmdir data/empty; touch data/empty",
        "true",
    ];
    for (position, change) in (0..).zip(changes) {
        assert_eq!(sandbox.run(position, &format!("{describe}; {change}")).0, 0, "{change}");
        assert_eq!(sandbox.output(position, Stream::Stdout), submitted, "before {change}");
    }
    assert_eq!(collected(&sandbox, 0), ["data/out/r=new"]);
    assert!(collected(&sandbox, 1).is_empty());
    assert_eq!(sandbox.shell(describe), submitted);
}

#[test]
fn unchanged_files_are_copied_once() {
    let mut sandbox = collecting(&["data/*.out"]);
    sandbox.shell("mkdir data; echo in >data/in");
    let step = "stat -c '%i %z' data/in; touch data/1.out; sleep 0.02";
    assert_eq!(sandbox.run(0, step), sandbox.run(1, step));
    drop(sandbox.processes);
    assert!(!sandbox.directory.path().join(copies::DIRECTORY).exists());
}

#[test]
fn large_unmatched_files_are_kept_if_a_pattern_has_no_match() {
    let mut sandbox = collecting(&["log", "result"]);
    // A sparse file.
    let size = 4 * disk::spare_bytes(sandbox.directory.path()).unwrap();
    let kept = r#"grep -oE '"path":"(small|scratch|results)"' .batch/collected-1/bundles | cut -d'"' -f4"#;
    assert_eq!(sandbox.run(0, &format!("touch log result small; truncate -s {size} scratch")).0, 0);
    assert!(sandbox.output(0, Stream::Stderr).contains("no space to keep 1 files"));
    assert_eq!(sandbox.shell(kept), "small\n");
    assert_eq!(sandbox.run(1, &format!("touch log; truncate -s {size} results")).0, 0);
    assert_eq!(sandbox.shell(kept).contains("results"), !disk::is_nearly_full(sandbox.directory.path()).unwrap());
}
