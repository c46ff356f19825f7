//! Revisions with uploaded files.

use mesos_protocol::uploads::{Content, Files, REFERENCES_PREFIX};

use super::*;
use crate::revision::Record;

fn request(members: &str, build: u8) -> Value {
    let upload = json!({ "name": "serve", "kind": "executable", "content": Content::new([build; 32], 6) });
    json!({ "source": with_members(members), "uploads": { "bin/serve": upload, "other/serve": upload } })
}

fn references(rig: &Rig) -> BTreeMap<String, Value> {
    rig.0.stored().list(REFERENCES_PREFIX).unwrap()
}

#[test]
fn changed_file_is_a_revision_and_an_omitted_one_stays() {
    let mut rig = Rig::new();
    rig.send(request("upload: [bin/serve]", 1)).unwrap();
    assert_eq!(rig.send(request("upload: [bin/serve]", 1)), Ok(json!([])));
    assert_eq!(rig.send(request("upload: [bin/serve]", 2)), Ok(json!(["update the instances of web, for upload serve"])));
    rig.0.fail_over();
    assert_eq!(
        rig.up(&with_members("upload: [bin/serve]\n    mem: 64")),
        Ok(json!(["update the instances of web, for mem"]))
    );
    let files: Files = serde_json::from_value(references(&rig)["app/3"].clone()).unwrap();
    assert!(files.files.contains(&Content::new([2; 32], 6)));
}

#[test]
fn references_last_as_long_as_their_revisions() {
    let mut rig = Rig::new();
    for build in 0..15 {
        rig.send(request("upload: [bin/serve]", build)).unwrap();
    }
    let revisions = rig.0.stored().list::<Record>("revision/").unwrap();
    let mut stored = references(&rig);
    assert_eq!(stored.remove("app/current"), Some(json!(15)));
    assert!(revisions.len() < 15 && stored.keys().eq(revisions.keys()));
    rig.0.call("DELETE", "/v1/stacks/app", Value::Null);
    rig.0.advance(secs(10));
    assert!(references(&rig).is_empty());
}

#[test]
fn missing_and_colliding_uploads_are_refused() {
    for (members, expected) in [
        ("upload: [absent]", r#""absent" has not been uploaded"#),
        ("upload: [bin/serve, other/serve]", "services.web.upload: two uploads have the name"),
        ("upload: [bin/serve]\n    files: {serve: x}", r#"has the name "serve" too"#),
    ] {
        let error = Rig::new().send(request(members, 1)).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn stored_revision_keeps_its_format() {
    let stored: Value = serde_json::from_str(include_str!("../../../../tests/fixtures/uploads-1/revision.json")).unwrap();
    let record: Record = serde_json::from_value(stored.clone()).unwrap();
    assert!(record.uploads["bin/serve"].uri().executable);
    assert_eq!(json!(record), stored);
}
