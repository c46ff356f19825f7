//! A job keeps to the image that its first executor has got.

use mesos_protocol::{
    container::{Image, ImageSource},
    labels::StatusLabel,
    status::Source,
};

use super::*;

/// The image's name, and whether a cached copy will do.
fn image(slot: &TaskInfo) -> (&str, bool) {
    match &slot.executor.as_ref().unwrap().container.as_ref().unwrap().image {
        Some(Image { source: ImageSource::Docker { name, .. }, cached }) => (name, *cached),
        other => panic!("{other:?}"),
    }
}

fn place(rig: &mut Rig, host: &str) -> TaskInfo {
    rig.0.offer(host, "cpus:1;mem:8192;ports:[31000-31009]").remove(0)
}

fn start(rig: &mut Rig, slot: &TaskInfo, digest: &str) {
    let mut status = TaskStatus::new(slot.task_id.clone(), TaskState::Running, Source::Executor);
    status.labels = status.labels.with(StatusLabel::ImageDigest.key(), digest);
    rig.0.status(&status);
}

fn is_killed(rig: &Rig, slot: &TaskInfo) -> bool {
    rig.0.step().task(&slot.task_id).unwrap().is_killing
}

#[test]
fn later_executors_name_the_first_digest() {
    let mut rig = Rig::new();
    rig.submit(json!({ "image": "app", "array": "1-9" }));
    let first = place(&mut rig, "a");
    assert_eq!(image(&first), ("app", false));
    start(&mut rig, &first, "sha256:1");
    rig.0.fail_over();
    assert_eq!(rig.take(&first, 1).len(), 1);
    assert_eq!(place(&mut rig, "a").executor, first.executor);
    assert_eq!(image(&place(&mut rig, "b")), ("app@sha256:1", true));
}

#[test]
fn retry_keeps_the_digest() {
    let mut rig = Rig::new();
    rig.submit(json!({ "image": "app" }));
    let slot = place(&mut rig, "a");
    start(&mut rig, &slot, "sha256:1");
    assert_eq!(rig.call("POST", "1/cancel", Value::Null).0, 200);
    rig.end(&[slot], TaskState::Killed);
    assert_eq!(rig.call("POST", "1/retry", Value::Null).0, 200);
    assert_eq!(image(&place(&mut rig, "a")), ("app@sha256:1", true));
}

#[test]
fn executor_with_another_image_gets_no_task() {
    let mut rig = Rig::new();
    rig.submit(json!({ "image": "app", "array": "1-9" }));
    let [first, same, other] = ["a", "b", "c"].map(|host| place(&mut rig, host));
    assert_eq!(rig.take(&other, 1).len(), 0);
    for (slot, digest) in [(&first, "sha256:1"), (&same, "sha256:1"), (&other, "sha256:2")] {
        start(&mut rig, slot, digest);
    }
    assert_eq!([&first, &same, &other].map(|slot| is_killed(&rig, slot)), [false, false, true]);
    assert_eq!([&first, &same, &other].map(|slot| rig.take(slot, 1).len()), [1, 1, 0]);
    rig.end(&[other], TaskState::Killed);
    assert_eq!(image(&place(&mut rig, "c")), ("app@sha256:1", true));
}

#[test]
fn gang_with_two_images_starts_again() {
    let mut rig = Rig::new();
    rig.submit(json!({ "image": "app", "gang": 2 }));
    let place_gang = |rig: &mut Rig| {
        let offers = ["a", "b"].map(|host| rig.0.offer(host, "cpus:1;mem:8192;ports:[31000-31009]"));
        offers.concat()
    };
    let slots = place_gang(&mut rig);
    for (slot, digest) in slots.iter().zip(["sha256:1", "sha256:2"]) {
        assert_eq!(rig.take(slot, 1).len(), 0);
        start(&mut rig, slot, digest);
    }
    assert_eq!(rig.take(&slots[0], 1).len(), 0);
    rig.end(&slots, TaskState::Killed);
    assert_eq!(Vec::from_iter(place_gang(&mut rig).iter().map(image)), [("app@sha256:1", true); 2]);
}

#[test]
fn archives_and_older_agents_resolve_the_tag_each_time() {
    for digests in [None, Some(["archive:sha256:1", "archive:sha256:2"])] {
        let mut rig = Rig::new();
        rig.submit(json!({ "image": "app", "array": "1-9" }));
        for (number, host) in ["a", "b"].into_iter().enumerate() {
            let slot = place(&mut rig, host);
            assert_eq!(image(&slot), ("app", false));
            match digests {
                Some(digests) => start(&mut rig, &slot, digests[number]),
                None => rig.0.update(&slot.task_id, TaskState::Running),
            }
            assert_eq!(rig.take(&slot, 1).len(), 1);
        }
    }
}

#[test]
fn stored_jobs_keep_their_images() {
    let stored: BTreeMap<String, Value> = serde_json::from_str(include_str!("../../fixtures/images-3.json")).unwrap();
    let entries = stored.into_iter().map(|(key, value)| Entry::new(key, value.to_string().into_bytes().into(), 1));
    let settings: Settings = mesos_protocol::flags::unsaid();
    let mut rig = Rig(Harness::load(settings, Config::default(), entries.collect()).unwrap());
    assert_eq!(image(&place(&mut rig, "a")), ("app", true));
    assert_eq!(image(&place(&mut rig, "b")), (format!("app@sha256:{}", "5e".repeat(32)).as_str(), true));
}
