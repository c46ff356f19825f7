//! `mesos new framework`, and the guide that shows its files. The cluster tests compile and run the same two source files, and
//! `tests/new-framework` builds a generated crate.

use std::{env, fs, os::unix::fs::symlink, path::Path, process::Command};

use mesos_conformance::{Ended, TIMEOUT, Testbed, workspace};
use serde_json::Value;

const EXAMPLE: &str = "examples/queue.rs";
const EXAMPLE_TESTS: &str = "tests/simulated/tests/contract/queue.rs";

fn read(path: &str) -> String {
    fs::read_to_string(workspace::root().join(path)).unwrap()
}

/// Runs the command in the directory `crates`.
fn new_framework(testbed: &Testbed, words: &[&str]) -> Ended {
    fs::create_dir_all(testbed.path("crates")).unwrap();
    let mut command = testbed.command(&["new", "framework"]);
    command.args(words).current_dir(testbed.path("crates"));
    testbed.launch(command).wait(TIMEOUT)
}

/// Runs `mesos new` in a directory, with the Cargo and the downloaded crates of this build.
fn new_with_cargo(testbed: &Testbed, directory: &Path, words: &[&str]) {
    let mut command = testbed.command(&["new"]);
    command.args(words).current_dir(directory).env("CARGO", env!("CARGO")).env("HOME", env::var_os("HOME").unwrap());
    let ended = testbed.launch(command).wait(TIMEOUT);
    assert!(ended.status == 0 && ended.stderr.is_empty(), "{ended:?}");
}

/// The output of a command of Cargo that must succeed.
#[track_caller]
fn cargo(directory: &Path, words: &[&str]) -> String {
    let output = Command::new(env!("CARGO")).args(words).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn crate_has_the_tested_sources() {
    let testbed = Testbed::default();
    let ended = new_framework(&testbed, &["render-2", "--queue"]);
    assert_eq!(ended.status, 0, "{}", ended.stderr);
    let generated = |path: &str| fs::read_to_string(testbed.path("crates/render-2").join(path)).unwrap();
    let main = generated("src/main.rs");
    assert!(main.contains(r#"Descriptor::new("render-2""#), "{main}");
    assert_eq!(main.replace("render-2", "queue"), read(EXAMPLE) + "\n#[cfg(test)]\nmod tests;\n");
    assert_eq!(generated("src/tests.rs"), read(EXAMPLE_TESTS));
    let tested = read("Cargo.lock");
    let lock = generated("Cargo.lock");
    assert!(lock.contains("checksum = "), "{lock}");
    assert!(lock.lines().filter(|line| line.starts_with("checksum = ")).all(|line| tested.contains(line)), "{lock}");
    assert!(generated("README.md").contains("mesos start render-2"));
}

#[test]
fn default_crate_is_the_search_of_its_guide() {
    let testbed = Testbed::default();
    assert_eq!(new_framework(&testbed, &["tune"]).status, 0);
    let generated = |path: &str| fs::read_to_string(testbed.path("crates/tune").join(path)).unwrap();
    let example = read("examples/search/main.rs");
    assert!(generated("src/main.rs").contains(r#"#[wire(name = "tune.request""#));
    assert_eq!(generated("src/main.rs").replace("tune", "search"), example);
    assert_eq!(generated("src/tests.rs"), read("examples/search/tests.rs"));
    assert!(read("docs/typed-tasks.md").contains(example.split("\n#[cfg(test)]").next().unwrap()));
}

#[test]
fn cargo_reads_the_manifest_with_any_source_path() {
    let testbed = Testbed::default();
    let source = testbed.path(r#"my "mesos" \ {kit} é"#);
    fs::create_dir(&source).unwrap();
    for entry in fs::read_dir(workspace::root()).unwrap().map(Result::unwrap) {
        symlink(entry.path(), source.join(entry.file_name())).unwrap();
    }
    let ended = new_framework(&testbed, &["render", "--source", source.to_str().unwrap()]);
    assert_eq!(ended.status, 0, "{}", ended.stderr);

    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--no-deps", "--offline", "--format-version=1"]).current_dir(testbed.path("crates/render"));
    let output = cargo.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let package = &serde_json::from_slice::<Value>(&output.stdout).unwrap()["packages"][0];
    assert_eq!(package["targets"][0]["name"], "mesos-render");
    let mut found = 0;
    for dependency in package["dependencies"].as_array().unwrap() {
        let Some(path) = dependency["path"].as_str() else { continue };
        let manifest = fs::read_to_string(format!("{path}/Cargo.toml")).unwrap();
        assert!(manifest.contains(&format!("name = {}", dependency["name"])), "{path}");
        found += 1;
    }
    assert_eq!(found, 3);
}

#[test]
fn moved_crates_have_their_libraries_and_actors_are_light() {
    let testbed = Testbed::default();
    for (words, is_light) in
        [(&["actors", "ping"][..], true), (&["actors", "bank", "--keyed"], true), (&["framework", "jobs"], false)]
    {
        new_with_cargo(&testbed, &testbed.path(""), words);
        let moved = testbed.path(&format!("moved-{}", words[1]));
        fs::rename(testbed.path(words[1]), &moved).unwrap();
        let tree = cargo(&moved, &["tree", "--locked", "--offline", "--prefix=none"]);
        assert!(tree.lines().filter(|line| line.contains("(/")).all(|line| line.contains("/moved-")), "{tree}");
        for heavy in ["clap", "mesos-driver", "zookeeper-client"] {
            assert_eq!(tree.contains(heavy), !is_light, "{heavy} in {words:?}");
        }
    }
}

#[test]
fn formatting_and_upgrading_keep_a_crate_locked() {
    let testbed = Testbed::default();
    new_with_cargo(&testbed, &testbed.path(""), &["module", "site"]);
    let site = testbed.path("site");
    fs::write(site.join(".rustfmt.toml"), "hard_tabs = true\n").unwrap();
    cargo(&site, &["fmt", "--all"]);
    assert!(fs::read_to_string(site.join("src/policy.rs")).unwrap().contains('\t'));

    // As an earlier release has left it.
    let lock = fs::read_to_string(site.join("Cargo.lock")).unwrap();
    let entry = format!("name = \"libprocess\"\nversion = \"{}\"", env!("CARGO_PKG_VERSION"));
    assert!(lock.contains(&entry), "{lock}");
    fs::write(site.join("Cargo.lock"), lock.replace(&entry, "name = \"libprocess\"\nversion = \"0.5.0\"")).unwrap();
    new_with_cargo(&testbed, &site, &["libraries"]);
    assert_eq!(fs::read_to_string(site.join("Cargo.lock")).unwrap(), lock);
    cargo(&site, &["tree", "--locked", "--offline"]);
}

#[test]
fn crate_is_created_without_cargo() {
    let testbed = Testbed::default();
    let mut command = testbed.command(&["new", "actors", "ping"]);
    command.env("CARGO", testbed.path("missing"));
    let ended = testbed.launch(command).wait(TIMEOUT);
    assert!(ended.status == 0 && ended.stderr.contains("run `cargo update --workspace`"), "{ended:?}");
    assert_eq!(fs::read_to_string(testbed.path("ping/Cargo.lock")).unwrap(), read("Cargo.lock"));
}

#[test]
fn libraries_are_upgraded_unless_edited() {
    let testbed = Testbed::default();
    let upgrade = |status: i32, text: &str| {
        let ended = testbed.run(&["new", "libraries"], TIMEOUT);
        assert!(ended.status == status && ended.stderr.contains(text), "{ended:?}");
    };
    upgrade(1, "top directory of your project");
    fs::write(testbed.path("Cargo.toml"), r#"libprocess = { path = "third_party/mesos/libprocess" }"#).unwrap();
    let copy = testbed.path("third_party/mesos");
    fs::create_dir_all(&copy).unwrap();
    // It lists one empty file.
    let record = read("tests/fixtures/libraries-1.json");
    fs::write(copy.join("checksums.json"), record.replace("0.5.0", "10.0.0")).unwrap();
    upgrade(1, "newer than this program");
    fs::write(copy.join("checksums.json"), record).unwrap();
    fs::write(copy.join("old.rs"), "edited").unwrap();
    upgrade(1, "old.rs");
    fs::write(copy.join("old.rs"), "").unwrap();
    upgrade(0, "");
    assert!(!copy.join("old.rs").exists() && !copy.join("master").exists());
    assert_eq!(fs::read_to_string(copy.join("libprocess/wire/src/lib.rs")).unwrap(), read("libprocess/wire/src/lib.rs"));
    upgrade(0, "");
    fs::write(copy.join("libprocess/added.rs"), "").unwrap();
    upgrade(1, "added.rs");
}

#[test]
fn bad_input_is_refused_and_creates_nothing() {
    let testbed = Testbed::default();
    fs::create_dir_all(testbed.path("crates/taken/src")).unwrap();
    let refused = |words: &[&str], cause: &str| {
        let ended = new_framework(&testbed, words);
        assert!(ended.status != 0 && ended.stderr.contains(cause), "{words:?}: {}", ended.stderr);
    };
    for name in ["", "Render", "a/b", "..", "2d", "a_b", "a--b", "a-", "é", &"a".repeat(41)] {
        refused(&[name], "invalid framework name");
    }
    for name in ["batch", "kit", "agent", "election"] {
        refused(&[name], "Mesos itself uses the name");
    }
    refused(&["taken"], "taken exists already");
    refused(&["render", "--source", "missing"], "set --source");
    refused(&["render", "--source", "taken"], "set --source");
    refused(&["render", "--git", "host:mesos"], "start it with https://");
    refused(&["render", "--git", "file:///missing"], "cannot clone");
    assert_eq!(fs::read_dir(testbed.path("crates")).unwrap().count(), 1);
    assert_eq!(fs::read_dir(testbed.path("crates/taken")).unwrap().count(), 1);

    fs::create_dir_all(testbed.path("crates/cloned/.git")).unwrap();
    assert_eq!(new_framework(&testbed, &["cloned"]).status, 0);
    assert!(testbed.path("crates/cloned/Cargo.toml").exists());
}

/// Doc tests cannot run the guide's tests, since the library does not depend on the simulated cluster.
#[test]
fn guide_shows_the_tested_sources() {
    let guide = read("docs/writing-a-framework.md");
    let blocks =
        |language: &'static str| guide.split("```").skip(1).step_by(2).filter_map(move |b| b.strip_prefix(language));
    assert!(blocks("rust,no_run\n").any(|block| block == read(EXAMPLE)));
    let excerpts: Vec<_> = blocks("rust,ignore\n").collect();
    assert!(!excerpts.is_empty());
    for excerpt in excerpts {
        assert!(read(EXAMPLE_TESTS).contains(excerpt), "{excerpt}");
    }
}
