//! The manual matches the repository and the program.

use std::{
    fs,
    os::unix::{fs::symlink, process::CommandExt},
    path::PathBuf,
};

use mesos_conformance::{TIMEOUT, Testbed, binary, docker, skip, workspace};

fn read(path: &str) -> String {
    fs::read_to_string(workspace::root().join(path)).unwrap()
}

fn pages() -> Vec<PathBuf> {
    let entries = fs::read_dir(workspace::root().join("docs")).unwrap();
    entries.map(|entry| entry.unwrap().path()).filter(|path| path.extension().is_some_and(|end| end == "md")).collect()
}

fn code_blocks<'a>(page: &'a str, language: &'a str) -> impl Iterator<Item = &'a str> {
    page.split("```").skip(1).step_by(2).filter_map(move |block| block.strip_prefix(language)?.strip_prefix('\n'))
}

fn prose(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").step_by(2).flat_map(str::lines)
}

fn has_anchor(page: &str, anchor: &str) -> bool {
    prose(page).filter(|line| line.starts_with('#')).any(|heading| {
        let mut slug = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
        slug == anchor
    })
}

#[test]
fn relative_links_resolve() {
    let mut broken = Vec::new();
    for path in pages().into_iter().chain(["README.md", "CHANGELOG.md"].map(|name| workspace::root().join(name))) {
        let page = fs::read_to_string(&path).unwrap();
        let links = prose(&page).flat_map(|line| line.split("](").skip(1)).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { path.clone() } else { path.with_file_name(file) };
            if !(target.exists() && (anchor.is_empty() || has_anchor(&fs::read_to_string(&target).unwrap(), anchor))) {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn summary_lists_every_page() {
    let summary = read("docs/SUMMARY.md");
    for page in pages().into_iter().filter(|page| !page.ends_with("SUMMARY.md")) {
        let link = format!("({})", page.file_name().unwrap().display());
        assert!(summary.contains(&link), "docs/SUMMARY.md has no link {link}");
    }
}

/// Runs the `sh` blocks of a page against a local cluster, and returns the output of each.
fn follow(page: &str) -> Vec<String> {
    let mesos = binary::mesos();
    let testbed = Testbed::new(mesos);
    let (_cluster, master) = testbed.local(1, &[]);
    fs::create_dir(testbed.path("bin")).unwrap();
    symlink(&mesos.path, testbed.path("bin/mesos")).unwrap();
    let path = format!("{}:{}", testbed.path("bin").display(), std::env::var("PATH").unwrap());
    let run = |block: &str| {
        let mut shell = testbed.command_at("/bin/sh", &["-ec", &block.replace("127.0.0.1:5050", &master)]);
        shell.env("PATH", &path).env("MESOS_MASTER", &master);
        let ended = testbed.launch(shell).wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{block}{}", ended.stderr);
        ended.stdout
    };
    code_blocks(&read(page), "sh").map(run).collect()
}

/// Runs the page as typed, with its default ports, as an ordinary user.
#[test]
fn getting_started_works() {
    if skip::needs_program("python3").is_none() || !docker::isolate() {
        return;
    }
    let testbed = Testbed::default();
    // The user may not be able to reach the build directory.
    let install = r#"chown -R 65534:65534 . && mkdir -m 755 bin && { ln "$0" bin/mesos || cp "$0" bin/mesos; }"#;
    assert_eq!(testbed.launch(testbed.command_at("sh", &["-c", install, &testbed.mesos()])).wait(TIMEOUT).status, 0);
    fs::write(testbed.path("keys"), "echo shell of $(id -u) in $MARATHON_APP_ID\n").unwrap();
    let start = |script: &str| {
        let mut shell = testbed.command_at("/bin/sh", &["-ec", script]);
        shell.env("PATH", format!("{}:/usr/bin:/bin", testbed.path("bin").display())).env_remove("USER");
        shell.uid(65534).gid(65534).stdin(fs::File::open(testbed.path("keys")).unwrap());
        testbed.launch(shell)
    };
    let mut clusters = Vec::new();
    let mut output = String::new();
    for block in code_blocks(&read("docs/getting-started.md"), "sh") {
        if block.starts_with("mesos local") {
            let mut cluster = start(block);
            cluster.wait_for("Ctrl-C", TIMEOUT);
            clusters.push(cluster);
            continue;
        }
        let ended = start(&format!("exec 2>&1\n{block}")).wait(TIMEOUT);
        assert_eq!(ended.status, i32::from(block.contains("# fails")), "{block}{ended:#?}");
        output += &ended.stdout;
    }
    let story = [
        "hello from",
        "running, 2 of 2 ready",
        "GET / HTTP/1.1",
        "shell of 65534 in /web",
        "rolled back",
        "No module named http.sever",
        "2 of 2",
        "Dry run: this would",
        "update /web, for mem",
        "succeeded",
        "report for",
        "1\n4\n9\n16\n25\n",
        "batch job",
        "suspended",
        "resumed",
        "To undo this",
        "no workload",
    ];
    let mut rest = output.as_str();
    for text in story {
        rest = rest.split_once(text).unwrap_or_else(|| panic!("{text:?} is missing, or out of order:\n{output}")).1;
    }
}

#[test]
fn stuck_actor_is_found() {
    let output = follow("docs/inspecting-actors.md");
    let (top, mailbox) = (&output[1], &output[2]);
    assert!(top.contains("allocator"), "{top}");
    assert!(mailbox.contains("suspended"), "{mailbox}");
}

/// These pages need several machines, so their commands are compared with `--help` instead of being run.
#[test]
fn cluster_pages_use_existing_flags() {
    let commands = ["master", "agent", "run", "local", "marathon"];
    let testbed = Testbed::default();
    let mut help = commands.map(|command| testbed.run(&[command, "--help"], TIMEOUT).stdout).concat();
    help.extend(
        ["init", "join-commands", "token"].map(|command| testbed.run(&["cluster", command, "--help"], TIMEOUT).stdout),
    );
    help += &testbed.run(&["user", "add", "--help"], TIMEOUT).stdout;
    let pages = read("docs/running-a-cluster.md").replace("systemctl enable --now", "")
        + &read("docs/allocation.md").replace("--example", "");
    let words = pages.split(|c: char| !(c.is_alphanumeric() || c == '-' || c == '_'));
    for flag in words.filter(|word| word.starts_with("--") && !word.ends_with('-')) {
        assert!(help.contains(flag), "no command has {flag}");
    }
}
