//! The scheduler stores the source of each stack, so the stack files of each release must still be accepted.
//! `tests/fixtures/README.md` describes the files.

use std::{fs, path::Path};

use mesos_protocol::uploads::Content;

use super::*;

const RELEASES: [&str; 4] = ["0.3.0", "0.4.0", "0.5.0", "0.6.0"];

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
