//! Dependencies point one way, each big library is named in one place, and control flow is written plainly.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;

use mesos_conformance::source;
use mesos_conformance::workspace::{self, Package};

/// The top-level folders, from the bottom. Each uses only those before it.
const ORDER: [&str; 9] = ["libprocess", "protocol", "common", "executors", "slave", "master", "sdk", "frameworks", "cli"];

/// Which folder may use which others of ours; a folder that is not here is not part of the architecture.
const EDGES: &[(&str, &[&str])] = &[
    ("libprocess/wire", &[]),
    ("libprocess/derive", &[]),
    ("libprocess", &["libprocess/derive", "libprocess/wire"]),
    ("libprocess/raft", &["libprocess"]),
    ("libprocess/keyed", &["libprocess/raft", "libprocess"]),
    ("protocol", &["libprocess/wire"]),
    ("common/detector", &["protocol", "libprocess"]),
    ("common/access", &["common/detector", "protocol", "libprocess"]),
    ("common/node", &["common/access", "common/detector", "protocol", "libprocess"]),
    ("common/module", &["common/access", "protocol", "libprocess"]),
    ("common/http-client", &["libprocess"]),
    ("protocol/v1", &["protocol"]),
    ("master/allocator", &["protocol"]),
    ("slave/containerizer", &["common/download", "common/os", "slave/images", "common/module", "protocol", "libprocess"]),
    (
        "executors",
        &["common/node", "common/download", "common/os", "protocol/v1", "common/http-client", "protocol", "libprocess"],
    ),
    (
        "slave",
        &[
            "common/download",
            "common/os",
            "slave/images",
            "common/access",
            "common/http",
            "common/module",
            "slave/containerizer",
            "common/detector",
            "protocol/v1",
            "protocol",
            "libprocess",
        ],
    ),
    (
        "master",
        &[
            "common/access",
            "common/detector",
            "common/http",
            "common/module",
            "master/allocator",
            "libprocess/raft",
            "protocol/v1",
            "protocol",
            "libprocess",
        ],
    ),
    ("sdk/driver", &["common/node", "common/access", "common/detector", "protocol/v1", "protocol", "libprocess"]),
    ("sdk/task", &["common/node", "common/detector", "protocol", "libprocess"]),
    ("sdk/keyed", &["sdk/task", "libprocess/keyed", "protocol", "libprocess"]),
    ("common/daemon", &["common/node", "common/access", "common/detector", "libprocess"]),
    (
        "sdk/framework",
        &[
            "executors",
            "common/access",
            "common/node",
            "common/daemon",
            "sdk/driver",
            "common/http-client",
            "protocol",
            "libprocess",
        ],
    ),
    (
        "sdk/client",
        &[
            "common/node",
            "libprocess",
            "common/access",
            "common/daemon",
            "common/detector",
            "sdk/driver",
            "common/download",
            "common/os",
            "sdk/framework",
            "protocol",
            "common/http",
            "protocol/v1",
        ],
    ),
    (
        "frameworks/marathon",
        &["sdk/client", "frameworks/discovery", "sdk/framework", "sdk/driver", "libprocess/raft", "protocol", "libprocess"],
    ),
    (
        "frameworks/batch",
        &[
            "common/access",
            "sdk/client",
            "common/daemon",
            "common/detector",
            "sdk/framework",
            "sdk/driver",
            "executors",
            "protocol",
            "libprocess",
        ],
    ),
    (
        "frameworks/services",
        &[
            "sdk/client",
            "frameworks/discovery",
            "sdk/framework",
            "sdk/driver",
            "executors",
            "common/download",
            "common/os",
            "protocol",
            "libprocess",
        ],
    ),
    (
        "frameworks/kubernetes",
        &[
            "common/http",
            "protocol/v1",
            "sdk/client",
            "frameworks/discovery",
            "common/download",
            "common/os",
            "sdk/framework",
            "common/daemon",
            "sdk/driver",
            "executors",
            "protocol",
            "libprocess",
        ],
    ),
    ("frameworks/singularity", &["sdk/framework", "sdk/driver", "protocol", "libprocess"]),
    ("frameworks/aurora", &["sdk/framework", "sdk/driver", "executors", "protocol", "libprocess"]),
    ("frameworks/myriad", &["sdk/client", "sdk/framework", "sdk/driver", "protocol", "libprocess"]),
    (
        "sdk/java",
        &[
            "common/workspace-hack",
            "common/node",
            "sdk/driver",
            "executors",
            "common/detector",
            "protocol/v1",
            "protocol",
            "libprocess",
        ],
    ),
    (
        "frameworks/chronos",
        &["sdk/client", "sdk/framework", "sdk/driver", "libprocess/raft", "common/http-client", "protocol", "libprocess"],
    ),
    ("common/http", &["common/access", "protocol/v1", "protocol", "libprocess"]),
    ("common/download", &["common/os", "common/http-client", "protocol", "libprocess"]),
    ("slave/images", &["common/download", "common/os", "protocol", "libprocess"]),
    (
        "frameworks/discovery",
        &["sdk/driver", "common/access", "common/detector", "common/http-client", "protocol", "libprocess"],
    ),
    (
        "frameworks/events",
        &[
            "sdk/client",
            "common/daemon",
            "frameworks/services",
            "common/http",
            "sdk/framework",
            "sdk/driver",
            "common/access",
            "protocol",
            "libprocess",
        ],
    ),
    ("common/workspace-hack", &[]),
    ("common/os", &["libprocess"]),
    (
        "sdk/kit",
        &[
            "sdk/framework",
            "sdk/driver",
            "master",
            "slave",
            "slave/containerizer",
            "executors",
            "common/access",
            "common/module",
            "protocol",
            "libprocess",
        ],
    ),
    ("cli/memory", &["libprocess"]),
    ("cli/sources", &[]),
    ("cli", EVERYTHING),
];

/// Every crate; `tests/` may use them all too.
const EVERYTHING: &[&str] = &[
    "sdk/kit",
    "libprocess/wire",
    "libprocess",
    "libprocess/raft",
    "libprocess/keyed",
    "protocol",
    "common/detector",
    "protocol/v1",
    "master/allocator",
    "slave/containerizer",
    "executors",
    "sdk/task",
    "sdk/keyed",
    "slave",
    "master",
    "sdk/driver",
    "common/daemon",
    "sdk/framework",
    "frameworks/marathon",
    "frameworks/batch",
    "frameworks/chronos",
    "sdk/client",
    "frameworks/services",
    "frameworks/kubernetes",
    "frameworks/singularity",
    "frameworks/aurora",
    "frameworks/myriad",
    "frameworks/discovery",
    "frameworks/events",
    "slave/images",
    "common/download",
    "common/os",
    "common/http",
    "common/http-client",
    "common/access",
    "common/workspace-hack",
    "cli/memory",
    "cli/sources",
    "common/node",
    "common/module",
];

/// Libraries that may be named in one place: their crates, the folders whose manifests name them, and the sources.
struct Single {
    crates: &'static [&'static str],
    manifest: &'static str,
    sources: &'static [&'static str],
    why: &'static str,
}

const SINGLES: [Single; 5] = [
    Single {
        crates: &["zookeeper-client"],
        manifest: "common/detector",
        sources: &["common/detector/src/zookeeper/"],
        why: "ZooKeeper serves discovery only",
    },
    Single {
        crates: &["actix", "actix-rt", "actix-web", "actix-http", "actix-codec", "actix-server", "actix-service"],
        manifest: "libprocess",
        sources: &[
            "libprocess/src/runtime/engine.rs",
            "libprocess/src/runtime/engine/",
            "libprocess/src/network/relay.rs",
            "libprocess/src/network/relay/",
            "libprocess/src/management/http.rs",
            "libprocess/src/management/http/",
        ],
        why: "the engine hosts actors, and the HTTP server and the relay speak HTTP; all else knows only the actor trait",
    },
    Single {
        crates: &["quinn", "quinn-proto", "quinn-udp"],
        manifest: "libprocess",
        sources: &["libprocess/src/network/transport.rs", "libprocess/src/network/transport/"],
        why: "what crosses the network goes through the transport, so that it can be simulated",
    },
    Single {
        crates: &["openraft"],
        manifest: "libprocess/raft",
        sources: &["libprocess/raft/"],
        why: "consensus is behind the actor trait",
    },
    Single {
        crates: &["bincode"],
        manifest: "libprocess/wire",
        sources: &["libprocess/wire/src/codec.rs"],
        why: "there is one codec, so that it can be replaced in one file",
    },
];

/// Crates of plain data and pure logic, and the dependencies that they may not use.
const PURE: [&str; 4] = ["libprocess/wire", "protocol", "protocol/v1", "master/allocator"];
const IMPURE: [&str; 8] = ["tokio", "futures-util", "async-trait", "libc", "nix", "socket2", "tracing", "quinn"];

fn allowed(folder: &str) -> Option<&'static [&'static str]> {
    if folder.starts_with("tests/") {
        return Some(EVERYTHING);
    }
    EDGES.iter().find(|(testbed, _)| *testbed == folder).map(|(_, edges)| *edges)
}

fn wrong_edges(packages: &[Package]) -> Vec<String> {
    let mut wrong = Vec::new();
    for package in packages {
        let manifest = format!("{}/Cargo.toml", package.folder);
        let Some(allowed) = allowed(&package.folder) else {
            wrong.push(format!("{manifest}: package {} lies in a folder that is not drawn as a room", package.name));
            continue;
        };
        for dependency in &package.dependencies {
            let name = &dependency.name;
            match dependency.folder.as_deref() {
                Some(folder) if folder == package.folder => {}
                Some(folder) if folder.starts_with("tests/") && package.folder.starts_with("tests/") => {}
                Some(folder) if !allowed.contains(&folder) => wrong.push(format!(
                    "{manifest}: {name} = … — {} may use {allowed:?}, not {folder}: rooms share messages, and dependencies point one way",
                    package.folder
                )),
                Some(_) => {}
                None => {
                    if !dependency.dev && PURE.contains(&package.folder.as_str()) && IMPURE.contains(&name.as_str()) {
                        wrong.push(format!(
                            "{manifest}: {name} = … — {} is plain data and decisions, without tasks, clocks and sockets",
                            package.folder
                        ));
                    }
                    for single in SINGLES.iter().filter(|single| single.crates.contains(&name.as_str())) {
                        if package.folder != single.manifest {
                            wrong.push(format!("{manifest}: {name} = … — only {} may name it: {}", single.manifest, single.why));
                        }
                    }
                }
            }
        }
    }
    wrong
}

/// What is wrong in one source file, given by its path below the workspace.
fn wrong_names(path: &str, text: &str) -> Vec<String> {
    let mut forbidden = BTreeMap::new();
    for single in SINGLES.iter().filter(|single| !single.sources.iter().any(|place| path.starts_with(place))) {
        forbidden.extend(single.crates.iter().map(|name| (name.replace('-', "_"), single)));
    }
    // Splitting a file into identifiers is slow, and most files have none of the names.
    if !forbidden.keys().any(|name| text.contains(name)) {
        return Vec::new();
    }
    let mut wrong = Vec::new();
    for (line, name) in source::identifiers(text) {
        if let Some(Single { sources, why, .. }) = forbidden.get(&name) {
            let shown = text.lines().nth(line - 1).unwrap_or_default().trim();
            wrong.push(format!("{path}:{line}: {shown} — {name} may be named in {sources:?} only: {why}"));
        }
    }
    wrong
}

#[test]
fn dependencies_point_one_way() {
    let packages = workspace::packages().unwrap();
    assert!(packages.len() >= 12, "only {} packages were found", packages.len());
    let wrong = wrong_edges(&packages);
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn each_big_library_is_named_in_one_place() {
    let root = workspace::root();
    let files = source::files(&root).unwrap();
    assert!(files.len() > 100, "only {} files were found", files.len());
    let mut wrong = Vec::new();
    for file in files {
        let path = file.strip_prefix(&root).unwrap().to_string_lossy().into_owned();
        wrong.extend(wrong_names(&path, &fs::read_to_string(&file).unwrap()));
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// How to rewrite `line`, if it hides control flow or assigns a tuple literal. `next` is the following line; both are trimmed.
fn plain_alternative(line: &str, next: &str) -> Option<&'static str> {
    let is_declaration = line.split_whitespace().any(|word| ["let", "const", "static", "type"].contains(&word));
    let assigns_tuple = line.contains(") = (") || (line.ends_with(") =") && next.starts_with('('));
    if line.starts_with("//") {
        None
    } else if line.contains(".filter(|_| ") {
        Some("use `if` or `match`")
    } else if [".into_iter().for_each(", ".iter().for_each(", ".iter_mut().for_each("].iter().any(|call| line.contains(call))
    {
        Some("use `for` or `if let`")
    } else if assigns_tuple && !is_declaration {
        Some("write one assignment per statement")
    } else {
        None
    }
}

#[test]
fn frameworks_and_cli_use_plain_statements() {
    let root = workspace::root();
    let libraries = ["sdk/client", "sdk/driver", "sdk/framework", "sdk/java", "sdk/keyed", "sdk/task", "common/daemon"];
    let folders = [&["frameworks", "examples", "cli"][..], &libraries].concat();
    let files = Vec::from_iter(folders.iter().map(|folder| source::files(&root.join(folder)).unwrap())).concat();
    assert!(files.len() > 100, "only {} files were found", files.len());
    let mut wrong = Vec::new();
    for file in files {
        let path = file.strip_prefix(&root).unwrap().to_string_lossy().into_owned();
        // Another test limits this example to 40 lines.
        if path == "sdk/driver/examples/hello.rs" {
            continue;
        }
        let text = fs::read_to_string(&file).unwrap();
        let lines = Vec::from_iter(text.lines().map(str::trim));
        for (index, line) in lines.iter().enumerate() {
            let next = lines.get(index + 1).copied().unwrap_or_default();
            if let Some(advice) = plain_alternative(line, next) {
                wrong.push(format!("{path}:{}: {line} — {advice}", index + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// The texts of the Rust files below a folder, by path.
fn sources(folder: &str) -> BTreeMap<String, String> {
    let files = source::files(&workspace::root().join(folder)).unwrap();
    files.iter().map(|file| (file.display().to_string(), fs::read_to_string(file).unwrap())).collect()
}

fn words(text: &str) -> Vec<&str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty()).collect()
}

/// The lines below a folder that are neither comments nor tests, each with its path in the workspace.
fn code_lines(folder: &str) -> Vec<(String, String)> {
    let root = format!("{}/", workspace::root().display());
    let mut lines = Vec::new();
    for (path, text) in sources(folder).iter().filter(|(path, _)| !path.ends_with("/tests.rs")) {
        let code = text.lines().map(str::trim).take_while(|line| !line.ends_with("mod tests {"));
        let path = path.strip_prefix(&root).unwrap();
        lines.extend(code.filter(|line| !line.starts_with("//")).map(|line| (path.to_owned(), line.to_owned())));
    }
    assert!(lines.len() > 1000, "only {} lines were found in {folder}", lines.len());
    lines
}

/// The directories of `libprocess/src`, with their layers from the bottom. `node` assembles them, so it may use all of them and
/// all may use it. `testing` is above them all.
const LAYERS: [(&str, u8); 6] =
    [("runtime", 1), ("network", 2), ("cluster", 3), ("storage", 3), ("management", 4), ("testing", 5)];

fn layer_of(directory: &str) -> Option<u8> {
    LAYERS.iter().find(|(name, _)| *name == directory).map(|(_, layer)| *layer)
}

/// The first segment of each path that starts with `crate::`, also inside the braces of an import.
fn names_from_crate_root(code: &str) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for rest in code.split("crate::").skip(1) {
        let mut depth = 0;
        let mut starts_path = true;
        for piece in rest.split_inclusive(['{', '}', ',']) {
            if starts_path && let Some(name) = words(piece).first() {
                names.insert(*name);
            }
            depth += i32::from(piece.ends_with('{')) - i32::from(piece.ends_with('}'));
            starts_path = depth == 1 && (piece == "{" || piece.ends_with(','));
            if depth <= 0 || !rest.starts_with('{') {
                break;
            }
        }
    }
    names
}

#[test]
fn layers_of_libprocess_use_only_lower_ones() {
    let import = "use crate::{a::{b, c::{d, e}}, F, g::H};\nfn i() { crate::j::k(l, m); }";
    assert_eq!(Vec::from_iter(names_from_crate_root(import)), ["F", "a", "g", "j"]);

    let mut code_by_file = BTreeMap::<String, String>::new();
    for (path, line) in code_lines("libprocess/src").into_iter().filter(|(path, _)| !path.contains("/tests/")) {
        code_by_file.entry(path).or_default().extend([&*line, "\n"]);
    }
    // An import from the crate's root counts for the directory that the root exports it from.
    let mut directories = BTreeMap::from(LAYERS.map(|(name, _)| (name, name)));
    for export in code_by_file["libprocess/src/lib.rs"].split("pub use ").skip(1) {
        let (path, _) = export.split_once(';').unwrap();
        let directory = words(path)[0];
        let items = path.split_once('{').map_or(path.rsplit("::").next().unwrap(), |(_, items)| items);
        directories.extend(words(items).into_iter().map(|item| (item, directory)));
    }
    assert_eq!([directories["http"], directories["Durable"]], ["management", "storage"]);

    let mut wrong = Vec::new();
    for (path, code) in &code_by_file {
        let own = words(path)[2];
        let Some(own_layer) = layer_of(own) else {
            let is_known = ["changed_types", "lib", "node"].contains(&own);
            assert!(is_known, "{path} is in no layer; move it into one of {LAYERS:?}");
            continue;
        };
        for name in names_from_crate_root(code) {
            let Some(used) = directories.get(name).filter(|used| **used != own) else { continue };
            if layer_of(used).is_some_and(|layer| layer >= own_layer) {
                wrong.push(format!("{path} uses crate::{name}, of the layer {used}"));
            }
        }
    }
    assert!(wrong.is_empty(), "move the shared type down to the lower layer: {wrong:#?}");
}

#[test]
fn only_the_table_names_frameworks() {
    const TABLE: &str = "cli/src/frameworks.rs";
    // These have the original programs' flags, the balancer's --marathon, and the member `services` of a stack's file.
    let exempt = [TABLE, "cli/src/frameworks/legacy.rs", "cli/src/commands/discovery.rs", "sdk/client/src/deploy/kind.rs"];
    let table = fs::read_to_string(workspace::root().join(TABLE)).unwrap();
    let mut names = BTreeSet::from_iter(words(&table).into_iter().filter_map(|word| word.strip_prefix("mesos_")));
    names.retain(|name| !["client", "framework", "protocol"].contains(name));
    assert!(names.contains("myriad") && names.contains("events"), "{names:?}");

    let mut wrong = [code_lines("cli/src"), code_lines("sdk/client/src")].concat();
    wrong.retain(|(path, line)| {
        // Elsewhere, examples and messages may mention a framework.
        let is_derived = ["/help.rs", "/completion.rs", "/advice.rs"].iter().any(|file| path.ends_with(file));
        let has = |name: &&str| {
            line.contains(&format!("\"{name}\""))
                || line.contains(&format!("mesos_{name}::"))
                || (is_derived && words(line).contains(name))
        };
        !exempt.contains(&path.as_str()) && names.iter().any(has)
    });
    assert!(wrong.is_empty(), "declare this in the framework's Commands or Descriptor: {wrong:#?}");
}

/// Whether a line reads a member of untyped JSON. Setting one for `--json` is allowed.
fn reads_untyped_json(line: &str) -> bool {
    let read = line.rsplit("\"] = ").next().unwrap_or(line);
    let is_indexed =
        read.match_indices("[\"").any(|(at, _)| read[..at].ends_with(|c: char| c.is_alphanumeric() || ")]?".contains(c)));
    is_indexed || ["json::list", "json::text,", "json::{list", "json::{text"].iter().any(|import| line.contains(import))
}

#[test]
fn commands_of_frameworks_read_typed_replies() {
    assert!(reads_untyped_json(r#"shown["id"] = reply["id"];"#) && !reads_untyped_json(r#"shown["id"] = json!(["a"]);"#));
    let mut wrong = [code_lines("frameworks"), code_lines("sdk/client")].concat();
    wrong.retain(|(path, line)| {
        let is_command = path.contains("/src/commands") || path.starts_with("sdk/client/");
        is_command && path != "sdk/client/src/json.rs" && reads_untyped_json(line)
    });
    assert!(wrong.is_empty(), "give the reply a type; Verbatim keeps its JSON for --json: {wrong:#?}");
}

/// The packages that a build compiles, each with its version and features.
fn compiled_packages(selection: &str, edges: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--locked", "--prefix=none", "--format={p} {f}", selection, "--edges", edges]);
    let output = cargo.current_dir(workspace::root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn folders_use_only_those_below() {
    let level = |folder: &str| ORDER.iter().position(|top| folder.split('/').next() == Some(top)).expect(folder);
    for (folder, used) in EDGES {
        assert!(folder.matches('/').count() <= 1, "{folder} is more than one level down");
        for other in *used {
            assert!(level(other) <= level(folder), "{folder} may not use {other}, which is above it in {ORDER:?}");
        }
    }
}

#[test]
fn builds_share_their_libraries() {
    // A library can have other features in a procedural macro than in the program.
    for edges in ["normal,build", "normal,no-proc-macro"] {
        let tested = compiled_packages("--workspace", &format!("{edges},dev"));
        for selection in ["--package=mesos-cli", "--package=libmesos"] {
            let built = compiled_packages(selection, edges);
            assert!(built.len() > 100, "{built:?}");
            let different = Vec::from_iter(built.difference(&tested));
            let name = |line: &str| line.split(' ').next().map(str::to_owned);
            let wanted = tested.iter().filter(|line| different.iter().any(|other| name(other) == name(line)));
            assert!(
                different.is_empty(),
                "{selection} compiles {different:#?}, but the tests {:#?}; add the features to common/workspace-hack/Cargo.toml",
                Vec::from_iter(wanted)
            );
        }
    }
}

#[test]
fn a_wrong_edge_is_found_with_its_reason() {
    let mut packages = workspace::packages().unwrap();
    let master = packages.iter().find(|package| package.folder == "master").unwrap().name.clone();
    let slave = packages.iter_mut().find(|package| package.folder == "slave").unwrap();
    let own = slave.dependencies.len();
    slave.dependencies.extend([
        workspace::Dependency { name: master, folder: Some("master".into()), dev: true },
        workspace::Dependency { name: "quinn".into(), folder: None, dev: false },
    ]);
    packages.retain(|package| package.folder == "slave");
    let wrong = wrong_edges(&packages);
    assert_eq!(wrong.len(), 2, "beside {own} good ones: {wrong:?}");
    assert!(wrong[0].starts_with("slave/Cargo.toml: mesos-master") && wrong[0].contains("not master"), "{}", wrong[0]);
    assert!(wrong[1].contains("only libprocess may name it"), "{}", wrong[1]);
}

#[test]
fn a_wrong_name_is_found_with_its_line() {
    let text = "//! bincode in words is fine\nfn f() {\n    let bytes = bincode::serialize(&1);\n}\n";
    let wrong = wrong_names("master/src/registrar.rs", text);
    assert_eq!(wrong.len(), 1);
    assert!(wrong[0].starts_with("master/src/registrar.rs:3: let bytes = bincode::serialize(&1);"), "{}", wrong[0]);
    assert!(wrong_names("libprocess/wire/src/codec.rs", text).is_empty());
    assert_eq!(wrong_names("libprocess/src/node.rs", "use quinn::Endpoint;\n").len(), 1);
    assert!(wrong_names("libprocess/src/network/transport/quic.rs", "use quinn::Endpoint;\n").is_empty());
}
