//! A revision keeps to the image that its first task has got. `tests/processes` has deploys that ask the agents.

use mesos_protocol::{
    container::{Image, ImageSource},
    labels::StatusLabel,
    status::Source,
    task::TaskInfo,
};

use super::*;

const STACK: &str = "name: app\nservices: {web: {image: shop, instances: 2}}";

/// The image's name, and whether a cached copy will do.
fn image(task: &TaskInfo) -> (&str, bool) {
    match &task.container.as_ref().unwrap().image {
        Some(Image { source: ImageSource::Docker { name, .. }, cached }) => (name, *cached),
        other => panic!("{other:?}"),
    }
}

fn place(rig: &mut Rig) -> Vec<TaskInfo> {
    rig.0.offer("agent", "cpus:4;mem:4096")
}

fn start(rig: &mut Rig, task: &TaskInfo, digest: &str) {
    let mut status = TaskStatus::new(task.task_id.clone(), TaskState::Running, Source::Executor);
    status.labels = status.labels.with(StatusLabel::ImageDigest.key(), digest);
    rig.0.status(&status);
}

fn is_killed(rig: &Rig, task: &TaskInfo) -> bool {
    rig.0.step().task(&task.task_id).unwrap().is_killing
}

#[test]
fn instance_with_another_image_is_replaced() {
    let mut rig = Rig::new();
    rig.up(STACK).unwrap();
    let tasks = place(&mut rig);
    assert_eq!(Vec::from_iter(tasks.iter().map(image)), [("shop", false); 2]);
    start(&mut rig, &tasks[0], "sha256:1");
    rig.0.fail_over();
    start(&mut rig, &tasks[1], "sha256:2");
    assert!(!is_killed(&rig, &tasks[0]) && is_killed(&rig, &tasks[1]));
    rig.0.update(&tasks[1].task_id, TaskState::Killed);
    assert_eq!(Vec::from_iter(place(&mut rig).iter().map(image)), [("shop@sha256:1", true)]);
}

#[test]
fn instances_get_the_image_of_the_hook_release() {
    let mut rig = Rig::new();
    rig.up("name: app\nservices: {web: {image: shop, command: serve, hooks: {release: migrate}}}").unwrap();
    let hook = place(&mut rig).remove(0);
    start(&mut rig, &hook, "sha256:1");
    rig.0.update(&hook.task_id, TaskState::Finished);
    assert_eq!(Vec::from_iter(place(&mut rig).iter().map(image)), [("shop@sha256:1", true)]);
}

#[test]
fn deploy_is_repeatable_until_a_task_starts() {
    let mut rig = Rig::new();
    rig.up(STACK).unwrap();
    assert_eq!(rig.up(STACK).unwrap(), json!([]));
}

#[test]
fn stored_revisions_keep_their_images() {
    let pinned = format!("shop@sha256:{}", "5e".repeat(32));
    for (revision, expected) in [(1, ("shop", true)), (2, (pinned.as_str(), true)), (3, ("shop", false))] {
        let mut stored: BTreeMap<String, Value> =
            serde_json::from_str(include_str!("../../fixtures/images-1.json")).unwrap();
        stored.get_mut("stack/app").unwrap()["revision"] = revision.into();
        let mut rig = Rig::with(stored);
        assert_eq!(rig.send(json!({ "name": "app" })).unwrap(), json!([]));
        assert_eq!(Vec::from_iter(place(&mut rig).iter().map(image)), [expected; 2]);
    }
}
