//! Callers that may see a part of the cluster.

use std::os::unix::fs::PermissionsExt;

use mesos_conformance::skip;

use super::*;

fn names(list: &Value, member: &str) -> Vec<String> {
    list.as_array().unwrap().iter().map(|item| item[member].as_str().unwrap().to_owned()).collect()
}

#[test]
fn views_and_events_show_only_permitted_tasks_and_roles() {
    if !skip::needs_root() {
        return;
    }
    let acls = json!({
        "view_tasks": [grant("eve", "users", &["nobody"]), deny("eve", "users")],
        "view_executors": [grant("eve", "users", &["nobody"]), deny("eve", "users")],
        "access_sandboxes": [grant("eve", "users", &["nobody"]), deny("eve", "users")],
        "view_roles": [grant("eve", "roles", &["eng/%"]), deny("eve", "roles")],
        "view_flags": [deny("eve", "flags")],
    });
    let acls = format!("--acls={acls}");
    let site = Site::new(&[&acls, "--weights=eng=2,eng/web=3,engine=4"]);
    fs::set_permissions(site.testbed.path(""), fs::Permissions::from_mode(0o755)).unwrap();
    let resources = "--resources=cpus:2;mem:512;cpus(eng):1;cpus(eng/web):1";
    let (_agent, agent) = site.agent(&[&acls, "--credentials=credentials", resources]);
    let url = format!("{}/api/v1", site.master);
    let mut events = site.curl(&["-u", "eve:pw", "-d", r#"{"type":"SUBSCRIBE"}"#, &url]);
    events.wait_for("SUBSCRIBED", TIMEOUT);
    let _tasks = [("private", user()), ("public", "nobody".to_owned())].map(|(name, user)| {
        let resources = [("cpus", 0.1), ("mem", 32.0)].map(|(name, value)| json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } }));
        let command = json!({ "value": "sleep 1000", "user": user });
        let task = json!({ "name": name, "task_id": { "value": name }, "agent_id": { "value": "" }, "resources": resources, "command": command });
        let mut task = site.start_command("execute", &[&format!("--task={task}")]);
        task.wait_for("TASK_RUNNING", TIMEOUT);
        task
    });
    events.wait_for("TASK_RUNNING", TIMEOUT);
    assert!(events.stdout().contains("public") && !events.stdout().contains("private"), "{}", events.stdout());

    assert_eq!(names(&site.json(&site.master, "eve", "/tasks")["tasks"], "id"), ["public"]);
    assert_eq!(names(&site.json(&site.master, "ops", "/tasks?order=asc")["tasks"], "id"), ["private", "public"]);
    assert_eq!(names(&site.json(&site.master, "eve", "/weights"), "role"), ["eng/web"]);
    let (on_master, on_agent) = (site.json(&site.master, "eve", "/state"), site.json(&agent, "eve", "/state"));
    for (state, agent) in [(&on_master, &on_master["slaves"][0]), (&on_agent, &on_agent)] {
        assert!(state.get("flags").is_none() && !state.to_string().contains("private"), "{state}");
        assert_eq!(Vec::from_iter(agent["reserved_resources"].as_object().unwrap().keys()), ["eng/web"]);
        assert_eq!(agent["resources"]["cpus"], 4.0);
    }
    for task in site.json(&site.master, "ops", "/tasks")["tasks"].as_array().unwrap() {
        let [framework, id] = ["framework_id", "id"].map(|name| task[name].as_str().unwrap());
        let read = Request::get(&format!("/files/read?path=/frameworks/{framework}/executors/{id}/runs/latest/stdout"));
        assert_eq!(site.http(&agent, Some("eve"), read).0, if id == "public" { 200 } else { 403 });
    }
    // These would show the hidden task, so a permissive default does not open them.
    assert_eq!(site.http(&site.master, Some("ops"), Request::get("/inspect/state/master")).0, 403);
}
