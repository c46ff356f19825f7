//! The defaults of `kill_mode` and `mem`. `tests/processes` has their effects.

use mesos_executors::kill_mode;
use mesos_protocol::{labels::TaskLabel, task::TaskInfo};

use super::*;
use crate::revision::Identity;

fn task(members: &str) -> TaskInfo {
    let mut rig = Rig::new();
    rig.up(&with_members(members)).unwrap();
    rig.0.offer("a", "cpus:1;mem:1024").remove(0)
}

#[test]
fn only_a_change_updates_the_instances() {
    let mut rig = Rig::new();
    rig.up(&with_members("")).unwrap();
    assert_eq!(rig.up(&with_members("kill_mode: main")), Ok(json!(["store the revision, which restarts no instance"])));
    assert_eq!(rig.up(&with_members("kill_mode: all")), Ok(json!(["update the instances of web, for kill_mode"])));
}

#[test]
fn main_is_the_default_of_new_stacks() {
    assert_eq!(task("").labels.get(kill_mode::LABEL), Some(kill_mode::MAIN));
    assert_eq!(task("kill_mode: all").labels.get(kill_mode::LABEL), None);
    let stored = json!({ "name": "shop", "id": "0", "role": "eng", "user": "www" });
    assert!(!serde_json::from_value::<Identity>(stored).unwrap().stops_main_first);
}

#[test]
fn only_a_written_mem_is_a_limit() {
    assert_eq!(task("").labels.get(TaskLabel::DefaultMem.key()), Some("true"));
    assert_eq!(task("mem: 128").labels.get(TaskLabel::DefaultMem.key()), None);
}
