//! The stack files and defaults of each release still hold. `tests/fixtures/README.md` describes the files.

use std::{fs, path::Path};

use mesos_protocol::internal::uploads::Content;

use super::*;

const RELEASES: [&str; 3] = ["0.3.0", "0.4.0", "0.5.0"];

fn fixture(release: &str, name: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures").join(release).join(name)).unwrap()
}

#[test]
fn documented_stack_files_are_accepted() {
    for release in RELEASES {
        for source in fixture(release, "stacks.yaml").split("---\n") {
            let file = stack::StackFile::parse(source).unwrap_or_else(|error| panic!("{release}: {error}\n{source}"));
            let upload = |path: String| {
                let name = path.rsplit('/').next().unwrap();
                let upload = json!({ "name": name, "kind": "executable", "content": Content::new([0; 32], 6) });
                (path, upload)
            };
            let uploads = BTreeMap::from_iter(file.upload_paths().into_iter().map(upload));
            let result = Rig::new().send(json!({ "source": source, "uploads": uploads, "dry_run": true }));
            assert!(result.is_ok(), "{release}: {result:?}\n{source}");
        }
    }
}

/// A map may have gained members.
fn includes(current: &Value, released: &Value) -> bool {
    match released.as_object() {
        Some(members) => members.iter().all(|(name, value)| current.get(name).is_some_and(|now| includes(now, value))),
        None => current == released,
    }
}

#[test]
fn defaults_of_a_service_are_unchanged() {
    let service = stack::Service::default();
    let unset = json!(service);
    // These two depend on `keyed`, so only release 0.3.0 has their values in its schema.
    let mut effective = unset.clone();
    effective["kill_grace"] = json!(stack::Time(service.kill_grace()));
    effective["placement"]["one_per_agent"] = json!(service.placement.one_per_agent.as_ref().is_some_and(stack::Param::get));

    for release in RELEASES {
        let current = if release == "0.3.0" { &effective } else { &unset };
        let defaults: BTreeMap<String, Value> = serde_json::from_str(&fixture(release, "service-defaults.json")).unwrap();
        for (member, released) in defaults {
            let now = current.get(&member);
            assert!(now.is_some_and(|now| includes(now, &released)), "{member}: {released} in {release}, now {now:?}");
        }
    }
}
