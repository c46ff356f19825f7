//! The sources of programs, and first installations.

use mesos_protocol::task::{TaskInfo, VariableValue};

use super::*;

const STACK: &str = r#"
name: app
package: {version: "1", description: A database}
options:
  version: {type: string, default: "1.2"}
program:
  provides: ["no-such-command|sh", /bin/sh]
  conda: ["db={{ options.version }}", ""]
services:
  db: {command: 'echo "$SERVICE_SOURCE"'}
"#;

fn launch(rig: &mut Rig, request: Value) -> Vec<TaskInfo> {
    rig.send(request).unwrap();
    rig.0.offer("agent", "cpus:4;mem:4096")
}

fn task_with(options: &Value) -> TaskInfo {
    launch(&mut Rig::new(), json!({ "source": STACK, "options": options })).remove(0)
}

fn request_of(task: &TaskInfo) -> Value {
    let mut variables = task.command.iter().flat_map(|command| &command.environment);
    match variables.find(|variable| variable.name == "SERVICE_INSTALL").map(|variable| &variable.value) {
        Some(VariableValue::Plain(text)) => serde_json::from_str(text).unwrap(),
        _ => Value::Null,
    }
}

#[test]
fn options_choose_the_source() {
    let request = |options| request_of(&task_with(&options));
    assert_eq!(request(json!({})), json!({"conda": ["db=1.2"], "maven": [], "provides": ["no-such-command|sh", "/bin/sh"]}));
    assert_eq!(request(json!({"version": "2"})), json!({"conda": ["db=2"], "maven": [], "provides": []}));
    assert_eq!(request(json!({"path": "/opt/db"})), Value::Null);
    let refusal = Rig::new().send(json!({ "source": STACK, "options": {"version": "2 --channel x"} })).unwrap_err();
    assert!(refusal.starts_with("program: conda: expected NAME"), "{refusal}");
}

#[test]
fn older_agent_runs_its_own_program_but_not_as_a_chosen_version() {
    let run = |options| {
        let script = task_with(&options).command.unwrap().value.unwrap();
        std::process::Command::new("sh").args(["-c", &script]).env("MESOS_SANDBOX", "/").output().unwrap()
    };
    assert_eq!(run(json!({})).stdout, b"host\n");
    let refused = run(json!({"version": "2"}));
    assert!(refused.stdout.is_empty() && String::from_utf8_lossy(&refused.stderr).contains("upgrade the agent"));
}

#[test]
fn overridden_version_is_refused() {
    let request = json!({ "source": STACK, "options": {"version": "2", "path": "/opt/db"} });
    let (status, reply) = Rig::new().0.call("POST", "/v1/stacks?check_programs=true", request);
    assert_eq!(status, 409);
    assert!(reply["message"].to_string().contains("the option version installs nothing while path"), "{reply}");
}

#[test]
fn service_can_leave_the_image() {
    let source = format!("{STACK}  tool: {{command: tool, program: {{image: ''}}}}");
    let mut tasks = launch(&mut Rig::new(), json!({ "source": source, "options": {"image": "db:1"} }));
    tasks.sort_by_key(|task| task.name.clone());
    assert!(tasks[0].container.is_some() && tasks[1].container.is_none());
    assert_eq!(request_of(&tasks[1]), Value::Null);
}

#[test]
fn image_user_replaces_only_a_root_that_nobody_named() {
    let user_of = |scheduler: &str, named: Option<&str>, image: &str| {
        let settings: Settings = mesos_protocol::flags::read(&format!("--role eng --user {scheduler}")).unwrap();
        let mut rig = Rig(Harness::load(settings, (), Default::default()).unwrap());
        let request = json!({ "source": STACK, "user": named, "options": {"image": image} });
        launch(&mut rig, request).remove(0).command.unwrap().user
    };
    assert_eq!(user_of("root", None, "db:1"), None);
    assert_eq!(user_of("root", None, "").unwrap(), "root");
    assert_eq!(user_of("root", Some("root"), "db:1").unwrap(), "root");
    assert_eq!(user_of("www", None, "db:1").unwrap(), "www");
}

#[test]
fn failed_installation_can_be_repeated() {
    let mut rig = Rig::new();
    rig.0.call("PUT", "/v1/repositories/mine", json!({ "origin": "here", "files": {"app.yaml": STACK} }));
    let install = |options: Value| json!({ "package": "app", "only_new": true, "options": options });
    let first = launch(&mut rig, install(json!({"path": "/wrong"}))).remove(0);
    rig.0.update(&first.task_id, TaskState::Failed);
    rig.0.advance(secs(5));
    assert!(rig.send(json!({ "package": "redis", "name": "app", "only_new": true })).unwrap_err().contains("exists"));

    let second = launch(&mut rig, install(json!({}))).remove(0);
    assert_eq!(request_of(&second)["conda"], json!(["db=1.2"]));
    rig.0.update(&second.task_id, TaskState::Running);
    rig.0.advance(secs(60));
    rig.0.update(&second.task_id, TaskState::Failed);
    assert!(rig.send(install(json!({}))).unwrap_err().contains("exists"));
}

#[test]
fn compose_files_are_recognised() {
    let error =
        |members: &str| Rig::new().up(&format!("name: app\nservices:\n  web: {{image: nginx, {members}}}")).unwrap_err();
    assert!(error("restart: always, environment: [A=1]").ends_with("Replace: environment (env), restart (remove it)"));
    assert!(error("ports: ['8080:80']").contains("docs/compose.md"));
    assert!(!error("comand: serve").contains("Compose"));
}
