//! Services with `keyed: true`. `tests/systems/keyed` runs one.

use super::*;
use crate::{
    revision::Spec,
    service::{
        launch::Rendered,
        members::{Dependencies, Member, Surroundings},
    },
};

fn keyed(members: &str) -> String {
    with_members(&format!("keyed: true\n    volume: 1024\n    {members}"))
}

fn spec(members: &str) -> std::sync::Arc<Spec> {
    let mut rig = Rig::new();
    rig.up(&keyed(members)).unwrap();
    rig.0.framework().stacks["app"].current().services["web"].clone()
}

#[test]
fn defaults_can_be_overridden() {
    let implied = spec("");
    assert!(implied.service.actors && implied.policy.is_stateful && implied.policy.is_one_per_agent);
    assert!(implied.policy.leaves && implied.holds_up_drains() && !implied.service.copies_volumes());
    assert_eq!(implied.policy.spread, ["@zone"]);
    assert_eq!(implied.service.kill_grace(), secs(30));

    let own = spec("kill_grace: 1mins\n    placement: {one_per_agent: false, spread: [rack]}");
    assert!(!own.policy.is_one_per_agent);
    assert_eq!(own.policy.spread, ["rack"]);
    assert_eq!(own.service.kill_grace(), secs(60));
}

#[test]
fn restore_needs_space_for_the_backup_and_its_tables() {
    let service = &spec("").service;
    assert_eq!(service.check_keyed_restore(409), Ok(()));
    assert!(service.check_keyed_restore(410).unwrap_err().contains("at least 1025 MiB"));
}

#[test]
fn conflicts_are_refused() {
    for (source, expected) in [
        (with_members("keyed: true"), "add `volume: 1024`"),
        (keyed("instances: 0"), "1 to 64"),
        (keyed("instances: 65"), "1 to 64"),
        (keyed("instances: every_agent"), "1 to 64"),
        (keyed("autoscale: {min: 3, max: 65, cpu: 0.5}"), "max <= 64"),
        (keyed("max_unavailable: 2"), "web.max_unavailable: two stopped"),
        (keyed("update: {batch: 2}"), "web.update.batch: two stopped"),
        (keyed("start: ordered"), "remove `start: ordered`"),
        (keyed("kill_grace: 10s"), "at least 20s"),
        (keyed("ready: {command: check}"), "web.ready: keyed: true provides"),
        (keyed("hooks: {leave: bye}"), "web.hooks.leave: keyed: true provides"),
        (keyed("hooks: {backup: dump}"), "web.hooks.backup: keyed: true provides"),
        (keyed("") + "  other: {command: serve, keyed: true, volume: 5}", "already has the keyed service"),
    ] {
        let error = Rig::new().up(&source).unwrap_err();
        assert!(error.contains(expected), "{source}: {error}");
    }
}

#[test]
fn running_service_keeps_its_replicas() {
    let mut rig = Rig::new();
    rig.up(&keyed("")).unwrap();
    assert!(rig.up(&keyed("").replace("keyed", "stateful")).unwrap_err().contains("web.keyed: cannot change"));
    assert!(rig.up(&keyed("").replace("web", "renamed")).unwrap_err().contains("already has the keyed service web"));
    assert!(rig.up(&keyed("ports: [call]")).unwrap_err().contains("restore the backup into a new stack"));
    for (instances, status) in [(0, 409), (65, 400), (64, 200)] {
        assert_eq!(rig.0.call("POST", "/v1/stacks/app/services/web/scale", json!({ "instances": instances })).0, status);
    }
}

/// Programs that are already built read these settings.
#[test]
fn settings_count_unplaced_instances_and_need_no_restart() {
    let spec = spec("mem: 256");
    let placed = [Member::example(&spec, 2)];
    let render = |count| {
        let context = Surroundings::new(&spec, count, &placed, &Dependencies::new()).context(&placed[0], None);
        Rendered::new(&spec, &context).unwrap()
    };
    let (_, contents) = render(3).write_files();
    let settings: Value = serde_json::from_str(&contents[0].1).unwrap();
    let resources = json!({ "memory_bytes": 256 << 20, "volume_bytes": 1 << 30 });
    let expected = json!({ "instance": 2, "instances": 3, "domain": null, "max_state_bytes": 64 << 20, "resources": resources, "revision": 1 });
    assert_eq!(settings, expected);

    let [before, after] = [3, 5].map(|count| render(count).configuration(0));
    assert_eq!(before.process, after.process);
    assert_ne!(before.files, after.files);
    assert!(spec.follows_members() && spec.service.hooks.reload.is_some());
}

#[test]
fn format_1_of_the_needs_is_unchanged() {
    use mesos_protocol::internal::task_nodes::keyed::Needs;
    let needs = Needs { mem: vec![208, 208, 208, 178], volume: vec![75, 75, 75, 57] };
    let fixture = include_str!("../../../../tests/fixtures/keyed-needs-1.json");
    assert_eq!(serde_json::from_str::<Needs>(fixture).unwrap(), needs);
    assert_eq!(json!(needs).to_string(), fixture.trim());
}
