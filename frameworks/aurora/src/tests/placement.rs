//! Constraints, quota, preemption and host drains.

use mesos_framework::fetch::Fetched;

use super::*;

fn preferred(name: &str) -> TaskConfig {
    TaskConfig { tier: Some("preferred".into()), ..service(name) }
}

fn values(negated: bool, value: &str) -> TaskConstraint {
    TaskConstraint::Value(ValueConstraint { negated, values: [value.to_owned(), "other".to_owned()].into() })
}

fn one_per_host() -> BTreeSet<Constraint> {
    constraint("host", TaskConstraint::Limit(LimitConstraint { limit: 1 }))
}

fn host(name: &str) -> Field<'static> {
    field(1, Hosts { host_names: [name.to_owned()].into() })
}

impl Rig {
    fn mode(&mut self, name: &str) -> MaintenanceMode {
        let Ok(Some(Payload::MaintenanceStatus(result))) = self.call("maintenanceStatus", [host(name)]) else { panic!() };
        result.statuses.first().unwrap().mode
    }
}

#[test]
fn constraints_choose_hosts() {
    for (constraints, expected) in [
        (constraint("host", values(false, "a.b")), [0, 2]),
        (constraint("host", values(true, "axb")), [0, 2]),
        (one_per_host(), [1, 1]),
    ] {
        let mut rig = Rig::new();
        rig.create(TaskConfig { constraints, ..service("web") }, 2).unwrap();
        assert_eq!(["axb", "a.b"].map(|host| rig.harness.offer(host, AGENT).len()), expected);
    }
}

#[test]
fn pending_reason_names_the_constraint() {
    let mut rig = Rig::new();
    rig.start(TaskConfig { constraints: constraint("rack", values(false, "r1")), ..service("web") }, 1);
    let Ok(Some(Payload::GetPendingReason(result))) = rig.call("getPendingReason", [field(1, TaskQuery::default())]) else {
        panic!()
    };
    assert!(result.reasons.first().unwrap().reason.contains("satisfies rack"), "{result:?}");
}

#[test]
fn production_jobs_stay_within_the_quota() {
    let mut rig = Rig::new();
    assert_refused(rig.create(preferred("web"), 2), "would need 2 CPUs, but the quota is 0");
    rig.set_quota(3.0).unwrap();
    rig.start(preferred("web"), 2);
    rig.start(service("spare"), 5);
    assert_refused(rig.create(preferred("api"), 2), "would need 4 CPUs");
    let more = [field(3, InstanceKey { job_key: key("web"), instance_id: 0 }), field(4, 2u32)];
    assert_refused(rig.call("addInstances", more), "Insufficient resource quota");
    assert_refused(rig.set_quota(1.0), "use 2 CPUs");

    // An instance counts once during an update, with the larger of its configurations.
    let update = |cpus| {
        let task_config = Arc::new(TaskConfig { resources: resources(cpus, 64), ..preferred("web") });
        let settings = JobUpdateSettings { update_group_size: 1, ..JobUpdateSettings::default() };
        [field(1, JobUpdateRequest { task_config, instance_count: 2, settings, ..JobUpdateRequest::default() })]
    };
    assert_refused(rig.call("startJobUpdate", update(2.0)), "would need 4 CPUs");
    rig.call("startJobUpdate", update(1.5)).unwrap();
    let Ok(Some(Payload::GetQuota(used))) = rig.call("getQuota", [field(1, "www".to_owned())]) else { panic!() };
    assert_eq!(used.prod_shared_consumption.resources, resources(3.0, 128));
    assert_eq!(used.non_prod_shared_consumption.resources, resources(5.0, 320));
}

/// Whether a pending task preempts a running one, on an agent that has everything left but CPUs.
fn preempts(candidate: TaskConfig, victim: TaskConfig) -> bool {
    let mut rig = Rig::new();
    rig.set_quota(10.0).unwrap();
    rig.start(victim, 1);
    rig.create(TaskConfig { resources: resources(1.0, 1024), ..candidate }, 1).unwrap();
    for _ in 0..6 {
        assert_eq!(rig.statuses("victim"), [Status::Running]);
        rig.harness.offer("a", "cpus:0.5;mem:2048;disk:2048");
        rig.harness.advance(secs(30));
    }
    if rig.statuses("victim") == [Status::Running] {
        return false;
    }
    assert_eq!(rig.statuses("victim"), [Status::Preempting]);
    rig.confirm_kills();
    rig.harness.offer("a", "cpus:1.5;mem:2048;disk:2048");
    assert_eq!((rig.statuses("candidate"), rig.statuses("victim")), (vec![Status::Assigned], vec![Status::Pending]));
    true
}

#[test]
fn preemption_follows_tier_then_priority_within_a_role() {
    let urgent = |config: TaskConfig| TaskConfig { priority: 5, ..config };
    let foreign = TaskConfig { job: JobKey { role: "ops".into(), ..key("victim") }, ..service("victim") };
    assert!(preempts(preferred("candidate"), urgent(foreign.clone())));
    assert!(preempts(urgent(service("candidate")), service("victim")));
    assert!(preempts(urgent(preferred("candidate")), preferred("victim")));
    assert!(!preempts(service("candidate"), service("victim")));
    assert!(!preempts(urgent(service("candidate")), foreign));
    assert!(!preempts(urgent(service("candidate")), preferred("victim")));
}

#[test]
fn nothing_is_preempted_where_a_constraint_forbids_the_task() {
    let mut rig = Rig::new();
    rig.start(service("victim"), 2);
    rig.start(TaskConfig { priority: 5, constraints: one_per_host(), ..service("candidate") }, 2);
    rig.harness.advance(mins(5));
    assert_eq!(rig.statuses("candidate"), [Status::Running, Status::Pending]);
    assert_eq!(rig.harness.killed, []);
}

#[test]
fn drain_moves_tasks_and_closes_the_host() {
    let mut rig = Rig::new();
    rig.start(service("web"), 2);
    rig.call("startMaintenance", [host("a")]).unwrap();
    assert_eq!((rig.mode("a"), rig.statuses("web")), (MaintenanceMode::Scheduled, vec![Status::Running; 2]));
    rig.call("drainHosts", [host("a")]).unwrap();
    rig.harness.fail_over();
    assert_eq!((rig.mode("a"), rig.statuses("web")), (MaintenanceMode::Draining, vec![Status::Draining; 2]));
    rig.settle("a");
    assert_eq!((rig.mode("a"), rig.statuses("web")), (MaintenanceMode::Drained, vec![Status::Pending; 2]));
    rig.call("endMaintenance", [host("a")]).unwrap();
    rig.settle("a");
    assert_eq!((rig.mode("a"), rig.statuses("web")), (MaintenanceMode::None, vec![Status::Running; 2]));
}

#[test]
fn sla_drain_keeps_the_percentage_until_its_timeout() {
    use Status::{Draining, Running};
    let mut rig = Rig::new();
    rig.set_quota(4.0).unwrap();
    rig.start(preferred("web"), 4);
    rig.harness.advance(secs(60));
    let policy = SlaPolicy::Percentage(PercentageSlaPolicy { percentage: Double(75.0), duration_secs: 60 });
    rig.call("slaDrainHosts", [host("a"), field(2, policy), field(3, 100u64)]).unwrap();
    assert_eq!(rig.statuses("web"), [Draining, Running, Running, Running]);
    rig.settle("b");
    rig.harness.fail_over();
    rig.harness.advance(secs(55));
    assert_eq!(rig.statuses("web"), [Running; 4]);
    rig.harness.advance(secs(5));
    assert_eq!(rig.statuses("web"), [Running, Draining, Running, Running]);
    rig.harness.advance(secs(40));
    assert_eq!(rig.statuses("web"), [Running, Draining, Draining, Draining]);
}

#[test]
fn coordinator_releases_each_task() {
    let mut rig = Rig::new();
    let policy = CoordinatorSlaPolicy { coordinator_url: "http://127.0.0.1/check".into(), status_key: "ok".into() };
    rig.start(TaskConfig { sla_policy: Some(SlaPolicy::Coordinator(policy)), ..service("web") }, 2);
    rig.call("slaDrainHosts", [host("a"), field(3, 3600u64)]).unwrap();
    let group = key("web").group();
    let answer = |rig: &mut Rig, instance: u32, body: &str| {
        assert_eq!(rig.harness.fetches[&group].url, format!("http://127.0.0.1/check?task=www/prod/web/{instance}"));
        rig.harness.fetched(&group, Ok(Fetched::new(200, body)));
    };
    answer(&mut rig, 0, r#"{"drain": true}"#);
    answer(&mut rig, 1, r#"{"ok": true}"#);
    assert_eq!(rig.statuses("web"), [Status::Running, Status::Draining]);
    assert!(rig.harness.fetches.is_empty());
    rig.harness.advance(secs(5));
    answer(&mut rig, 0, r#"{"ok": true}"#);
    assert_eq!(rig.statuses("web"), [Status::Draining; 2]);
}
