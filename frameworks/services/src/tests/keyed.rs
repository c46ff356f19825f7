//! Services with `keyed: true`. `tests/systems/keyed` runs one.

use mesos_executors::{
    backups::{Action, Manifest},
    command::requests::{Reply, Request},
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
        backups::Backups,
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
    use mesos_protocol::messages::task_nodes::keyed::Needs;
    let needs = Needs { mem: vec![208, 208, 208, 178], volume: vec![75, 75, 75, 57] };
    let fixture = include_str!("../../../../tests/fixtures/keyed-needs-1.json");
    assert_eq!(serde_json::from_str::<Needs>(fixture).unwrap(), needs);
    assert_eq!(json!(needs).to_string(), fixture.trim());
}

/// The names of requests to the executors.
const BACKUP: &str = "hooks.backup";
const RESTORE: &str = "hooks.restore";

/// A keyed service, and an agent for each instance.
struct Deployed {
    rig: Rig,
    /// All that each agent has, with the reservations.
    resources: Vec<Resources>,
    offers: u32,
}

impl Deployed {
    fn new(instances: usize, members: &str) -> Deployed {
        let mut resources: Resources = "cpus:4;mem:4096;disk:4096;ports:[31000-31010]".parse().unwrap();
        resources.allocate(&Role::new("eng").unwrap());
        let mut deployed = Deployed { rig: Rig::new(), resources: vec![resources; instances], offers: 0 };
        deployed.rig.up(&keyed(&format!("instances: {instances}\n    {members}"))).unwrap();
        deployed.offer();
        deployed.launch();
        deployed
    }

    fn offer(&mut self) {
        for (number, resources) in self.resources.iter_mut().enumerate() {
            self.offers += 1;
            let id = OfferId::new(format!("offer-{}", self.offers)).unwrap();
            let hostname = format!("host-{number}");
            let offer =
                Offer::of(id, FrameworkId::new("framework").unwrap(), AgentId::new(&hostname).unwrap(), resources.clone());
            self.rig.0.offers(vec![Offer { hostname, role: Role::new("eng").unwrap(), ..offer }]);
            for operation in std::mem::take(&mut self.rig.0.operations) {
                resources.apply(&operation).unwrap();
            }
        }
    }

    fn launch(&mut self) {
        let before = self.rig.0.launched.len();
        self.offer();
        assert_eq!(self.rig.0.launched.len(), before + self.resources.len());
        self.set_ready(true);
        self.rig.0.advance(secs(30));
    }

    /// Ends the tasks, which the scheduler has killed, and starts their successors.
    fn relaunch(&mut self) {
        for task in self.tasks() {
            assert!(self.rig.0.killed.contains(&task.task_id));
            self.rig.0.update(&task.task_id, TaskState::Killed);
        }
        self.launch();
    }

    /// The last one of each instance.
    fn tasks(&self) -> Vec<TaskInfo> {
        let last = |index| self.rig.0.launched.iter().rfind(|task| task.name == format!("app.web-{index}")).unwrap().clone();
        (0..self.resources.len()).map(last).collect()
    }

    fn set_ready(&mut self, is_ready: bool) {
        for task in self.tasks() {
            let mut status = TaskStatus::new(task.task_id, TaskState::Running, Source::Executor);
            status.check_status = Some(CheckStatus::Command(Some(if is_ready { 0 } else { 1 })));
            self.rig.0.status(&status);
        }
    }

    /// Answers the open requests of this name, and returns their transfers by instance.
    fn answer(&mut self, name: &str, result: Result<String, &str>) -> BTreeMap<usize, Action> {
        let decode = |data: &[u8]| serde_json::from_slice::<Request>(data).unwrap();
        let sent = Vec::from_iter(self.rig.0.sent.extract_if(.., |(_, data)| decode(data).name == name));
        let mut actions = BTreeMap::new();
        for (index, task) in self.tasks().into_iter().enumerate() {
            let executor = task.task_id.into();
            let Some((_, data)) = sent.iter().rfind(|(to, _)| *to == executor) else { continue };
            let Request { name, run, transfer, .. } = decode(data);
            let reply = match result.clone() {
                Ok(output) => Reply { name, run, failure: None, output },
                Err(why) => Reply { name, run, failure: Some(why.to_owned()), output: String::new() },
            };
            self.rig.0.message(&task.agent_id, &executor, &serde_json::to_vec(&reply).unwrap());
            actions.extend(transfer.map(|transfer| (index, transfer.action)));
        }
        self.rig.0.advance(secs(1));
        actions
    }

    fn succeed(&mut self, name: &str) -> BTreeMap<usize, Action> {
        self.answer(name, Ok(String::new()))
    }

    /// As a program of release 0.6.0 or later does.
    fn report_needs(&mut self, volume: u64) {
        self.rig.0.advance(secs(30));
        self.answer("keyed.needs", Ok(json!({ "mem": [128], "volume": [volume] }).to_string()));
    }

    /// Starts the restore of a backup whose parts have these MiB.
    fn begin_restore(&mut self, parts: &[u64]) {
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
            sizes: parts.iter().map(|mebibytes| mebibytes << 20).collect(),
        };
        self.answer(RESTORE, Ok(json!(manifest).to_string()));
    }

    fn last_result(&mut self) -> Value {
        self.rig.get("stacks/app")["services"][0]["backups"].as_array().unwrap().last().unwrap().clone()
    }
}

#[test]
fn backup_that_the_program_cannot_read_is_refused_before_anything_stops() {
    for is_ready in [true, false] {
        let mut deployed = Deployed::new(1, "");
        deployed.set_ready(is_ready);
        deployed.report_needs(100);
        deployed.begin_restore(&[1]);
        deployed.succeed(RESTORE);
        let action = &deployed.answer(RESTORE, Err("run the newer program"))[&0];
        assert!(
            matches!(action, Action::Load { script, .. } if script.contains(".keyed-1.check") && !script.contains(".mesos-restore"))
        );
        let failure = deployed.last_result()["failure"].to_string();
        assert!(failure.contains("run the newer program. The data is unchanged"), "{failure}");
        assert!(deployed.rig.0.killed.is_empty());

        deployed.begin_restore(&[1]);
        deployed.succeed(RESTORE);
        deployed.succeed(RESTORE);
        assert_eq!(deployed.rig.0.killed.len(), 1);
    }
}

#[test]
fn program_of_release_0_5_0_restores_one_part_without_a_check() {
    let mut deployed = Deployed::new(1, "");
    deployed.succeed("keyed.needs");
    deployed.begin_restore(&[1, 1]);
    assert!(deployed.last_result()["failure"].to_string().contains("a program of release 0.6.0"));
    deployed.begin_restore(&[1]);
    deployed.succeed(RESTORE);
    assert_eq!(deployed.rig.0.killed.len(), 1);
}

#[test]
fn backup_has_several_parts_once_no_single_volume_holds_it() {
    let mut deployed = Deployed::new(4, "");
    for (needed, parts) in [(1024, 1), (1025, 4)] {
        deployed.report_needs(needed);
        assert_eq!(deployed.rig.0.call("POST", "/v1/stacks/app/services/web/backup", json!({ "to": "/backups" })).0, 200);
        deployed.rig.0.advance(secs(1));
        deployed.succeed(BACKUP);
        deployed.succeed(BACKUP);
        let saves = deployed.succeed(BACKUP);
        assert_eq!(saves.len(), parts);
        for (index, action) in saves {
            let Action::Save { part, script } = action else { panic!("{action:?}") };
            assert_eq!((part as usize, script.contains(&format!("\n{index} 4 "))), (index, parts == 4));
        }
        assert!(matches!(&deployed.succeed(BACKUP)[&0], Action::Commit { manifest, .. } if manifest.sizes.len() == parts));
    }
}

#[test]
fn parts_go_to_the_instances_in_turn() {
    // Each round has the part of each instance.
    for (instances, parts, rounds) in [(2, 5, vec![vec![0, 1], vec![2, 3], vec![4]]), (3, 2, vec![vec![0, 1, 0]])] {
        let mut deployed = Deployed::new(instances, "");
        deployed.report_needs(100);
        deployed.begin_restore(&vec![1; parts as usize]);
        for expected in 0..parts {
            assert!(matches!(deployed.succeed(RESTORE)[&0], Action::Verify { part } if part == expected));
        }
        for expected in 0..parts {
            assert!(deployed.rig.0.killed.is_empty());
            assert!(matches!(deployed.succeed(RESTORE)[&0], Action::Load { part, .. } if part == expected));
        }
        deployed.relaunch();
        for (round, expected) in rounds.into_iter().enumerate() {
            let mut loaded = Vec::new();
            for action in deployed.succeed(RESTORE).into_values() {
                let Action::Load { part, script } = action else { panic!("{action:?}") };
                assert_eq!(script.contains("mkdir data/.mesos-restore"), round == 0);
                loaded.push(part);
            }
            assert_eq!(loaded, expected);
        }
        // The switch to the new data follows the last round, and is no transfer.
        assert!(deployed.last_result()["progress"].is_string());
        assert!(deployed.succeed(RESTORE).is_empty());
        let result = deployed.last_result();
        assert!(result["progress"].is_null() && result["failure"].is_null(), "{result}");
    }
}

#[test]
fn parts_fit_the_volumes_that_have_made_them() {
    // Twelve instances have used their capacity, a third of 1,024 MiB, for three replicas of eight partitions.
    let sizes = [170 << 20; 8];
    let service = &spec("").service;
    assert_eq!(service.check_keyed_parts(&sizes, 12), Ok(()));
    assert!(service.check_keyed_parts(&sizes, 6).unwrap_err().contains("at least 1360 MiB on 6 instances"));
}

#[test]
fn operations_with_parts_open_whole() {
    let all: Vec<Value> = serde_json::from_str(include_str!("../../fixtures/backups-parts-1.json")).unwrap();
    for stored in all {
        assert_eq!(json!(serde_json::from_value::<Backups>(stored.clone()).unwrap()), stored);
    }
}

#[test]
fn port_is_added_to_a_running_service() {
    let mut deployed = Deployed::new(1, "ports: [metrics]");
    let update = |deployed: &mut Deployed, ports: &str| {
        deployed.rig.up(&keyed(ports)).unwrap();
        deployed.rig.0.advance(secs(5));
        deployed.succeed("ping");
        deployed.relaunch();
        deployed.tasks().remove(0)
    };
    let ports_of = |task: &TaskInfo| Vec::from_iter(task.discovery.as_ref().unwrap().ports.iter().map(|port| port.number));
    let first = deployed.tasks().remove(0);
    let without_port = deployed.resources.clone();

    let second = update(&mut deployed, "ports: [metrics, call]");
    let [metrics, call] = ports_of(&second)[..] else { panic!("{second:?}") };
    assert!(ports_of(&first) == [metrics] && call != metrics);
    assert_eq!(second.resources.persistent_volumes(), first.resources.persistent_volumes());
    assert!(deployed.resources[0].contains(&second.resources));

    assert_eq!(ports_of(&update(&mut deployed, "ports: [metrics]")), [metrics]);
    // As if the agent had never heard of the new port.
    deployed.resources = without_port;
    let fourth = update(&mut deployed, "ports: [metrics, call]");
    assert_eq!(fourth.resources, second.resources);
    assert!(deployed.resources[0].contains(&fourth.resources));
    assert!(deployed.rig.up(&keyed("ports: [call, metrics]")).unwrap_err().contains("at the end of the list"));
}
