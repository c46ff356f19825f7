//! The stored form of task records.

use mesos_driver::state::Entry;
use serde_json::{Value, json};

use super::*;
use crate::{Settings, offers::tests::Plain, prelude::*, testing::Harness};

fn fixture() -> BTreeMap<String, Value> {
    serde_json::from_str(include_str!("../../fixtures/tasks-1.json")).unwrap()
}

fn load(stored: &BTreeMap<String, Value>) -> Result<Harness<Plain>, LoadError> {
    let entries = stored.iter().map(|(key, value)| Entry::new(key.clone(), value.to_string().as_bytes().into(), 1));
    Harness::load(Settings::default(), (), entries.collect())
}

#[test]
fn opens_and_writes_format_1() {
    let stored = fixture();
    let harness = load(&stored).unwrap();
    let task = harness.step().tasks_of("report").next().unwrap();
    let mut resources: Resources = "cpus(eng):1.5;mem:64;ports:[31000-31001]".parse().unwrap();
    resources.allocate(&task.role);
    assert_eq!(task.resources, resources);
    assert_eq!((task.location.hostname(), task.location.get("rack")), ("a1", Some("r1")));
    assert_eq!(json!(task), stored[&format!("{KEY_PREFIX}{}", task.id)]);
    assert_eq!(harness.killed, std::slice::from_ref(&task.id));
}

#[test]
fn refuses_newer_formats() {
    for (key, supported) in [("format", 1), ("mesos/format", 2)] {
        let mut stored = fixture();
        stored.insert(key.into(), json!(3));
        let error = load(&stored).err().unwrap().to_string();
        assert!(
            error.contains(&format!("key {key}: the state has format 3, but this release reads {supported}")),
            "{error}"
        );
    }
}
