//! The API of a service on every agent, and the peers of a stateless service.

use mesos_protocol::task::TaskInfo;

use super::*;

const RESOURCES: &str = "cpus:4;mem:4096;ports:[31000-31009]";

impl Rig {
    /// Offers each host, and lets the new tasks run until they have been watched.
    fn run_on(&mut self, hosts: &[&str]) -> Vec<TaskInfo> {
        let tasks = Vec::from_iter(hosts.iter().flat_map(|host| self.0.offer(host, RESOURCES)));
        for task in &tasks {
            self.0.update(&task.task_id, TaskState::Running);
        }
        self.0.advance(secs(10));
        tasks
    }

    fn service(&mut self) -> Value {
        self.get("stacks/app")["services"][0].take()
    }
}

#[test]
fn replies_count_the_agents_and_name_the_one_that_waits() {
    let mut rig = Rig::new();
    assert_eq!(rig.up(&with_members("instances: every_agent")), Ok(json!(["start web on every agent"])));
    assert_eq!(rig.service()["message"], "waiting for the list of agents");
    rig.0.list_agents(&["a", "b"]);
    assert_eq!(rig.run_on(&["a", "a", "unlisted"]).len(), 1);

    let service = rig.service();
    assert_eq!(json!([service["wanted"], service["ready"], service["instances"][1]["hostname"]]), json!([2, 1, "b"]));
    assert_eq!(service["message"], "instance 1: waiting for b to offer resources");
    assert!(rig.0.offer("b", "cpus:1;mem:64").is_empty());
    assert!(rig.service()["message"].as_str().unwrap().contains("mem"));
    assert_eq!(rig.0.call("POST", "/v1/stacks/app/services/web/scale", json!({"instances": 1})).0, 409);
}

#[test]
fn switch_from_a_number_keeps_one_task_of_each_agent() {
    let mut rig = Rig::new();
    rig.up(&with_members("instances: 2")).unwrap();
    let tasks = rig.run_on(&["a"]);
    let source = with_members("instances: every_agent");
    let (_, plan) = rig.0.call("POST", "/v1/stacks", json!({"source": source, "dry_run": true}));
    let instances = &plan["preview"]["rollouts"][0]["instances"];
    assert_eq!([&instances[0]["effect"], &instances[1]["effect"]], ["keep", "stop"]);

    assert_eq!(rig.up(&source), Ok(json!(["scale web to one instance on every agent"])));
    rig.0.list_agents(&["a", "b", "c"]);
    assert_eq!(rig.run_on(&["a", "b", "c"]).len(), 2);
    assert_eq!(rig.0.killed, [tasks[1].task_id.clone()]);
    assert_eq!(rig.up(&with_members("instances: 2")), Ok(json!(["scale web from 3 to 2 instances"])));
}

#[test]
fn empty_list_stops_no_task_and_ends_no_update() {
    let mut rig = Rig::new();
    rig.up(&with_members("instances: every_agent")).unwrap();
    rig.0.list_agents(&["a", "b"]);
    let tasks = rig.run_on(&["a", "b"]);
    rig.up(&with_members("instances: every_agent\n    mem: 200")).unwrap();
    rig.run_on(&["a"]);
    rig.0.update(&tasks[0].task_id, TaskState::Killed);
    rig.0.fail_over();
    rig.0.list_agents(&[]);
    assert_eq!(rig.0.killed, [tasks[0].task_id.clone()]);
    assert_eq!(rig.get("stacks/app")["state"], "updating");
}

#[test]
fn agents_beyond_the_limit_are_reported() {
    let mut rig = Rig::new();
    rig.up(&with_members("instances: every_agent")).unwrap();
    let hosts = Vec::from_iter((0..1001).map(|number| format!("host{number}")));
    rig.0.list_agents(&Vec::from_iter(hosts.iter().map(String::as_str)));
    let replicas = &rig.0.framework().service("app.web").unwrap().replicas;
    assert_eq!(replicas.wanted(), 1000);
    assert!(replicas.why_incomplete(rig.0.step()).unwrap().contains("limit"));
}

#[test]
fn new_peers_are_reloaded_and_restart_nothing() {
    let hosts = r#""hosts={{ peers | map(attribute='host') | join('+') }}.""#;
    for (hooks, reloads) in [("{}", false), ("{reload: 'true'}", true)] {
        let mut rig = Rig::new();
        let members = format!(
            "instances: every_agent\n    env: {{SEEDS: {hosts}}}\n    files: {{peers: {hosts}}}\n    hooks: {hooks}"
        );
        rig.up(&with_members(&members)).unwrap();
        rig.0.list_agents(&["a", "b"]);
        let tasks = rig.run_on(&["a", "b"]);
        assert!(json!(tasks[0]).to_string().contains("hosts=a."));
        assert!(json!(tasks[1]).to_string().contains("hosts=a+b."));
        let has_new_file = rig.0.sent.iter().any(|(_, request)| String::from_utf8_lossy(request).contains("hosts=a+b."));
        assert_eq!(has_new_file, reloads);

        rig.0.fail_over();
        rig.0.list_agents(&["a", "b"]);
        assert!(rig.run_on(&["a", "b"]).is_empty() && rig.0.killed.is_empty());
    }
}
