//! The members that a database needs: `client_url`, `max_instances`, `refuses_root` and `restores`.

use mesos_protocol::{
    container::Secret,
    ids::{AgentId, FrameworkId, OfferId},
    offer::Offer,
    resources::Resources,
    task::VariableValue,
};

use super::*;
use crate::stack::OptionSpec;

const URL: &str = "sql://app:$PASSWORD@$ADDRESS/app";
const RESOURCES: &str = "cpus:0.1;mem:128;ports:[31000-31000]";

fn database(url: &str) -> String {
    let members = format!("stateful: true, ports: [sql], secrets: {{PASSWORD: eng/password}}, client_url: '{url}'");
    format!("name: db\nservices: {{server: {{command: serve, {members}}}}}")
}

impl Rig {
    fn with_database(url: &str) -> Rig {
        let mut rig = Rig::new();
        rig.up(&database(url)).unwrap();
        let role = Role::new("eng").unwrap();
        let mut resources: Resources = RESOURCES.parse().unwrap();
        resources.allocate(&role);
        for purpose in ["reserve", "launch"] {
            let (id, framework) = (OfferId::new(purpose).unwrap(), FrameworkId::new("framework").unwrap());
            let offer = Offer::of(id, framework, AgentId::new("a").unwrap(), resources.clone());
            rig.0.offers(vec![Offer { hostname: "a".into(), address: Some("a:5051".into()), role: role.clone(), ..offer }]);
            for operation in std::mem::take(&mut rig.0.operations) {
                resources.apply(&operation).unwrap();
            }
        }
        let task = rig.0.launched[0].task_id.clone();
        rig.0.update(&task, TaskState::Running);
        rig.0.advance(secs(10));
        rig
    }

    /// Launches the waiting instance, and returns its variable `DATABASE_URL`.
    fn launch_on(&mut self, host: &str) -> Option<VariableValue> {
        let task = self.0.offer(host, RESOURCES).remove(0);
        self.0.update(&task.task_id, TaskState::Running);
        self.0.advance(secs(10));
        let mut urls = task.command.unwrap().environment;
        urls.retain(|variable| variable.name == "DATABASE_URL");
        assert!(urls.len() <= 1, "{urls:?}");
        urls.pop().map(|variable| variable.value)
    }
}

fn reference(name: &str) -> Option<VariableValue> {
    Some(VariableValue::Secret(Secret::Reference { name: name.to_owned(), key: None }))
}

#[test]
fn dependent_gets_a_reference_even_without_a_command() {
    let mut rig = Rig::with_database(URL);
    rig.up("name: app\nservices: {web: {image: shop, depends_on: {database: db.server}}}").unwrap();
    assert_eq!(rig.launch_on("b"), reference("eng/password in sql://app:{secret}@a:31000/app"));
    let users = rig.0.call("GET", "/framework/list?secret=eng/password", Value::Null).1;
    assert_eq!(users["total"], 2, "{users}");
}

#[test]
fn url_without_a_secret_is_text_and_own_variable_wins() {
    for (members, expected) in [("", "sql://a:31000"), ("\n    env: {DATABASE_URL: mine}", "mine")] {
        let mut rig = Rig::with_database("sql://$ADDRESS");
        rig.up(&with_members(&format!("depends_on: {{database: db.server}}{members}"))).unwrap();
        assert_eq!(rig.launch_on("b"), Some(VariableValue::Plain(expected.into())));
    }
}

#[test]
fn changed_url_restarts_a_dependent_that_reloads_its_files() {
    let mut rig = Rig::with_database(URL);
    let reloads = "files: {hosts: '{{ dependencies.database.dns }}'}\n    hooks: {reload: 'true'}";
    rig.up(&with_members(&format!("depends_on: {{database: db.server}}\n    {reloads}"))).unwrap();
    rig.launch_on("b");
    assert_eq!(rig.0.step().wanted("app.web/0"), 0);
    rig.up(&database(&format!("{URL}?tls=on"))).unwrap();
    rig.0.advance(secs(10));
    assert_eq!(rig.launch_on("c"), reference("eng/password in sql://app:{secret}@a:31000/app?tls=on"));
}

#[test]
fn dependent_in_another_role_needs_consent() {
    let source = with_members("depends_on: {database: db.server}");
    let (_, plan) = Rig::with_database(URL).0.call("POST", "/v1/stacks", json!({ "source": source, "role": "ops" }));
    let effect = &plan["effects"][1];
    assert!(effect["action"] == "break" && effect["is_named"] == false, "{plan}");
    assert!(effect["description"].to_string().contains("start web without the URL of db.server"), "{plan}");
}

#[test]
fn invalid_urls_are_refused() {
    for (source, expected) in [
        (database("sql://host/app"), "write $ADDRESS"),
        (database("sql://$OTHER@$ADDRESS"), "$OTHER is not a secret"),
        (database("sql://$PASSWORD:$PASSWORD@$ADDRESS"), "only one secret"),
        (database("sql://$ADDRESS/{secret}"), "without spaces or braces"),
        (with_members("ports: [sql]\n    client_url: sql://$ADDRESS"), "needs stateful"),
    ] {
        let error = Rig::new().up(&source).unwrap_err();
        assert!(error.contains(expected), "{source}: {error}");
    }
}

#[test]
fn max_instances_limits_the_file_and_scaling() {
    let mut rig = Rig::new();
    assert!(rig.up(&with_members("max_instances: 1\n    instances: 2")).unwrap_err().contains("at most 1"));
    rig.up(&with_members("max_instances: 1")).unwrap();
    let (status, error) = rig.0.call("POST", "/v1/stacks/app/services/web/scale", json!({ "instances": 2 }));
    assert_eq!((status, &error["message"]), (400, &json!("instances: at most 1 are allowed")));
}

#[test]
fn root_is_refused_before_the_stack_exists() {
    let mut rig = Rig::new();
    let source = with_members("refuses_root: true");
    assert!(rig.send(json!({ "source": source, "user": "root" })).unwrap_err().contains("add --user NAME"));
    rig.send(json!({ "source": source, "user": "nobody" })).unwrap();
}

#[test]
fn backup_reaches_a_series_that_an_upgrade_does_not() {
    let spec = json!({ "type": "string", "upgrades": { "17": [], "18": [] }, "restores": { "17": ["18"] } });
    let option: OptionSpec = serde_json::from_value(spec).unwrap();
    assert!(option.can_restore("17.10", "18.6") && option.can_restore("18.6", "18.1"));
    assert!(!option.can_restore("18.6", "17.10"));
    assert!(option.check_upgrade("17.10", "18.6").unwrap_err().contains("run `mesos service restore`"));
    assert!(option.check_upgrade("18.6", "17.10").unwrap_err().contains("choose a version of 18"));
    assert_eq!(json!(option).get("restores"), None);
}
