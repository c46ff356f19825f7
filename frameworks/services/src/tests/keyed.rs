//! Services with `keyed: true`. `tests/systems/keyed` runs one.

use mesos_executors::internal::{
    backups::{Action, Manifest},
    requests::{Reply, Request},
};
use mesos_protocol::{
    checks::CheckStatus,
    ids::{FrameworkId, OfferId},
    offer::Offer,
    resources::Resources,
    status::Source,
    task::TaskInfo,
};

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
    assert!(rig.up(&keyed("ports: [{name: call, number: 9000}]")).unwrap_err().contains("only ports without a number"));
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

/// A keyed service with one instance, and its agent.
struct Deployed {
    rig: Rig,
    /// All that the agent has, with the reservations.
    resources: Resources,
    offers: u32,
}

impl Deployed {
    fn new(members: &str) -> Deployed {
        let mut resources: Resources = "cpus:4;mem:4096;disk:4096;ports:[31000-31010]".parse().unwrap();
        resources.allocate(&Role::new("eng").unwrap());
        let mut deployed = Deployed { rig: Rig::new(), resources, offers: 0 };
        deployed.rig.up(&keyed(members)).unwrap();
        assert!(deployed.offer().is_none());
        deployed.launch();
        deployed
    }

    fn offer(&mut self) -> Option<TaskInfo> {
        self.offers += 1;
        let id = OfferId::new(format!("offer-{}", self.offers)).unwrap();
        let offer =
            Offer::of(id, FrameworkId::new("framework").unwrap(), AgentId::new("host").unwrap(), self.resources.clone());
        let mut launched =
            self.rig.0.offers(vec![Offer { hostname: "host".into(), role: Role::new("eng").unwrap(), ..offer }]);
        for operation in std::mem::take(&mut self.rig.0.operations) {
            self.resources.apply(&operation).unwrap();
        }
        launched.pop()
    }

    fn launch(&mut self) -> TaskInfo {
        let task = self.offer().expect("a task is launched");
        self.set_ready(true);
        self.rig.0.advance(secs(30));
        task
    }

    fn task(&self) -> TaskInfo {
        self.rig.0.launched.last().unwrap().clone()
    }

    fn set_ready(&mut self, is_ready: bool) {
        let mut status = TaskStatus::new(self.task().task_id, TaskState::Running, Source::Executor);
        status.check_status = Some(CheckStatus::Command(Some(if is_ready { 0 } else { 1 })));
        self.rig.0.status(&status);
    }

    fn last_request(&self, name: &str) -> Request {
        let mut requests = self.rig.0.sent.iter().map(|(_, data)| serde_json::from_slice::<Request>(data).unwrap());
        requests.rfind(|request| request.name == name).unwrap()
    }

    fn answer(&mut self, name: &str, result: Result<String, &str>) {
        let Request { name, run, .. } = self.last_request(name);
        let reply = match result {
            Ok(output) => Reply { name, run, failure: None, output },
            Err(why) => Reply { name, run, failure: Some(why.to_owned()), output: String::new() },
        };
        let task = self.task();
        self.rig.0.message(&task.agent_id, &task.task_id.into(), &serde_json::to_vec(&reply).unwrap());
        self.rig.0.advance(secs(1));
    }

    /// Starts a restore, and lets the backup's checksums be right.
    fn begin_restore(&mut self) {
        let request = json!({ "from": "/backups", "destroy_data": true });
        assert_eq!(self.rig.0.call("POST", "/v1/stacks/app/services/web/restore", request).0, 200);
        self.rig.0.advance(secs(1));
        let manifest = Manifest {
            format: 1,
            name: "app.web-1".to_owned(),
            stack_id: "0".repeat(32),
            data_id: "0".repeat(32),
            package: None,
            versions: BTreeMap::new(),
            has_volumes: false,
            is_scheduled: false,
            sizes: vec![1000],
        };
        self.answer("restore", Ok(json!(manifest).to_string()));
        self.answer("restore", Ok(String::new()));
    }
}

#[test]
fn backup_that_the_program_cannot_read_is_refused_before_anything_stops() {
    for is_ready in [true, false] {
        let mut deployed = Deployed::new("");
        deployed.set_ready(is_ready);
        deployed.answer("keyed.needs", Ok(include_str!("../../../../tests/fixtures/keyed-needs-1.json").to_owned()));
        deployed.begin_restore();
        let action = deployed.last_request("restore").transfer.unwrap().action;
        assert!(
            matches!(&action, Action::Load { script, .. } if script.contains(".keyed-1.check") && !script.contains("-delete"))
        );

        deployed.answer("restore", Err("run the newer program"));
        let failure = deployed.rig.get("stacks/app")["services"][0]["backups"][0]["failure"].to_string();
        assert!(failure.contains("run the newer program. The data is unchanged"), "{failure}");
        assert!(deployed.rig.0.killed.is_empty());

        deployed.begin_restore();
        deployed.answer("restore", Ok(String::new()));
        assert_eq!(deployed.rig.0.killed.len(), 1);
    }
}

#[test]
fn program_of_release_0_5_0_is_restored_without_a_check() {
    let mut deployed = Deployed::new("");
    deployed.answer("keyed.needs", Ok(String::new()));
    deployed.begin_restore();
    assert_eq!(deployed.rig.0.killed.len(), 1);
}

#[test]
fn port_is_added_to_a_running_service() {
    let mut deployed = Deployed::new("ports: [metrics]");
    let update = |deployed: &mut Deployed, ports: &str| {
        deployed.rig.up(&keyed(ports)).unwrap();
        deployed.rig.0.advance(secs(5));
        let old = deployed.task().task_id;
        assert_eq!(deployed.rig.0.killed.last(), Some(&old));
        deployed.rig.0.update(&old, TaskState::Killed);
        deployed.launch()
    };
    let ports_of = |task: &TaskInfo| Vec::from_iter(task.discovery.as_ref().unwrap().ports.iter().map(|port| port.number));
    let first = deployed.task();
    let without_port = deployed.resources.clone();

    let second = update(&mut deployed, "ports: [metrics, call]");
    let [metrics, call] = ports_of(&second)[..] else { panic!("{second:?}") };
    assert!(ports_of(&first) == [metrics] && call != metrics);
    assert_eq!(second.resources.persistent_volumes(), first.resources.persistent_volumes());
    assert!(deployed.resources.contains(&second.resources));

    assert_eq!(ports_of(&update(&mut deployed, "ports: [metrics]")), [metrics]);
    // As if the agent had never heard of the new port.
    deployed.resources = without_port;
    let fourth = update(&mut deployed, "ports: [metrics, call]");
    assert_eq!(fourth.resources, second.resources);
    assert!(deployed.resources.contains(&fourth.resources));
    assert!(deployed.rig.up(&keyed("ports: [call, metrics]")).unwrap_err().contains("at the end of the list"));
}
