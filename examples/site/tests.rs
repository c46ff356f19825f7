//! The modules in the simulator, supervised as on a real daemon. Each seed gives another order of events.

use std::fs;

use libprocess::testing::{seeds, simulate};
use mesos_module::{
    isolator::{Container, Setup},
    protocol::{
        container::{ContainerInfo, ContainerKind, Image, ImageSource},
        ids::ContainerId,
        task::{TaskDraft, TaskInfo},
    },
    testing::Program,
};

fn task_with_image(name: &str) -> TaskDraft {
    let image = Image { source: ImageSource::Docker { name: name.to_owned(), config: None }, cached: true };
    TaskInfo::command("true").container(ContainerInfo { image: Some(image), ..ContainerInfo::new(ContainerKind::Mesos) })
}

#[test]
fn policy_allows_one_registry() {
    simulate(seeds(10), async |sim| {
        let program = Program::new(&sim, crate::start);
        let policy = program.hook("policy", &[("registry", "ours.test")]).await;
        let task = policy.review(task_with_image("ours.test/web")).await.unwrap();
        assert_eq!(task.labels.get("launched_by"), Some("test"));

        program.kill();
        let refusal = policy.review(task_with_image("ours.test.other/web")).await.unwrap_err();
        assert!(refusal.contains("is not allowed"), "{refusal}");
    });
}

#[test]
fn scratch_is_limited_and_removed_after_a_crash() {
    // A seed must give the same messages each time, so all runs share the random path.
    let root = tempfile::tempdir().unwrap();
    simulate(seeds(3), async |sim| {
        let program = Program::new(&sim, crate::start);
        let scratch = program.isolator("scratch", &[("root", root.path().to_str().unwrap())]).await;
        let container = Container::new(ContainerId::new("web").unwrap());
        let directory = root.path().join("web");
        let setup = Setup::new().mount(&directory, "/var/tmp").env("TMPDIR", "/var/tmp");
        assert_eq!(scratch.prepare(&container).await, Ok(setup));
        assert_eq!(scratch.check(&container.id).await, Ok(None));

        for number in 0..=1000 {
            fs::write(directory.join(number.to_string()), "").unwrap();
        }
        program.kill();
        assert!(scratch.check(&container.id).await.unwrap().is_some());
        // The agent may repeat any request.
        for _ in 0..2 {
            assert_eq!(scratch.clean_up(&container.id).await, Ok(()));
            assert!(!directory.exists());
        }
    });
}
