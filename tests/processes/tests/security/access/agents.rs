//! What members may do on an agent, and who may be root there.

use std::os::unix::fs::PermissionsExt;

use mesos_conformance::{processes, skip, workspace};
use nix::sys::signal::Signal;

use super::{
    callers::*,
    frameworks::{Scheduler, scalar},
    *,
};

const RESOURCES: &str = "--resources=cpus:4;mem:1024;disk:1024";

/// A site whose sandboxes other users can reach.
fn site(flags: &[&str]) -> Option<Site> {
    let site = skip::needs_root().then(|| Site::new(flags))?;
    fs::set_permissions(site.testbed.path(""), fs::Permissions::from_mode(0o711)).unwrap();
    Some(site)
}

fn start_agent_at(site: &Site, address: &str) -> Program {
    let port = format!("--port={}", address.rsplit(':').next().unwrap());
    let flags = [&port, "--work_dir=work", RESOURCES, "--registration_backoff_factor=10ms", "--isolation=filesystem/linux"];
    let mut agent = site.start_command("agent", &flags);
    agent.wait_for("agent at", TIMEOUT);
    agent
}

fn task(id: &str, user: &str, script: &str) -> Value {
    let resources = [scalar("cpus", 0.1), scalar("mem", 32.0)];
    json!({
        "name": id, "task_id": { "value": id }, "agent_id": { "value": "" }, "resources": resources,
        "command": { "value": script, "user": user },
    })
}

fn host_volume() -> Value {
    json!({ "type": "MESOS", "volumes": [{ "host_path": "/etc", "container_path": "etc", "mode": "RO" }] })
}

/// `flag` is `--task` or `--task_group`.
fn execute(site: &Site, role: &str, flag: &str, definition: &Value, state: &str) -> Program {
    let mut framework = site.start_command("execute", &["--role", role, flag, &definition.to_string()]);
    framework.wait_for(state, TIMEOUT);
    framework
}

/// Launches a task in the role `eng`, from a framework that has two roles and the user nobody.
fn launch_in_eng<'a>(site: &'a Site, mut task: Value, update: &str) -> Scheduler<'a> {
    let capabilities = [json!({ "type": "MULTI_ROLE" })];
    let info = json!({ "name": "shared", "user": "nobody", "roles": ["eng", "sales"], "capabilities": capabilities });
    let mut scheduler =
        Scheduler::subscribe_with(site, "ops", json!({ "framework_info": info, "suppressed_roles": ["sales"] }));
    scheduler.accept(|agent| {
        task["agent_id"] = agent.clone();
        json!({ "type": "LAUNCH", "launch": { "task_infos": [task] } })
    });
    scheduler.events.wait_for(update, TIMEOUT);
    scheduler
}

/// The container id and the sandbox of a running command task.
fn locate(site: &Site, agent: &str, task: &str) -> (Value, String) {
    let state: Value = serde_json::from_str(&site.operator(None).send(agent, Request::get("/state")).1).unwrap();
    let frameworks = state["frameworks"].as_array().unwrap().iter();
    let mut executors = frameworks.flat_map(|framework| framework["executors"].as_array().unwrap());
    let executor = executors.find(|executor| executor["id"] == task).unwrap();
    (json!({ "value": executor["container"] }), executor["directory"].as_str().unwrap().to_owned())
}

fn child(parent: &Value, name: &str) -> Value {
    json!({ "value": name, "parent": parent })
}

fn launch(id: &Value, user: Option<&str>, container: Value) -> Request {
    let command = json!({ "value": "sleep 1000", "user": user });
    call("LAUNCH_CONTAINER", json!({ "container_id": id, "command": command, "container": container }))
}

fn on(kind: &str, id: &Value) -> Request {
    call(kind, json!({ "container_id": id }))
}

fn attach_input(id: &Value) -> Request {
    let first = json!({ "type": "CONTAINER_ID", "container_id": id });
    let record = json!({ "type": "ATTACH_CONTAINER_INPUT", "attach_container_input": first }).to_string();
    let headers = [("content-type", "application/recordio"), ("message-content-type", "application/json")];
    Request {
        headers: headers.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        body: format!("{}\n{record}", record.len()).into_bytes(),
        ..Request::post("/api/v1", &Value::Null)
    }
}

#[track_caller]
fn assert_response((status, body): (u16, String), expected: u16, text: &str) {
    assert!(status == expected && body.contains(text), "{status} {body}");
}

#[track_caller]
fn assert_prints(program: Program, stdout: &str) {
    let ended = program.wait(TIMEOUT);
    assert_eq!((ended.status, ended.stdout.as_str()), (0, stdout), "{}", ended.stderr);
}

#[track_caller]
fn assert_fails(program: Program, cause: &str) {
    let ended = program.wait(TIMEOUT);
    assert!(ended.status != 0 && ended.stderr.contains(cause), "{ended:?}");
}

#[test]
fn members_use_only_their_role_and_users() {
    let Some(site) = site(&[]) else { return };
    let agent = format!("127.0.0.1:{}", ports::free());
    let _agent = start_agent_at(&site, &agent);
    site.add_user("ada", &[json!({ "level": "administrator" })]);
    site.add_user("kim", &[member("sales", "nobody")]);
    site.add_user("ops", &[json!({ "level": "framework" })]);
    site.add_user("bob", &[member("eng", "nobody")]);
    site.await_status(&agent, "bob", "/state", 200);
    let script = "echo begun; sleep 1000";
    let mut mounted = task("mounted", "nobody", script);
    mounted["container"] = host_volume();
    let _tasks = [
        ("--task", task("web", "nobody", script)),
        ("--task", task("system", "root", script)),
        ("--task", mounted),
        // Its executor runs as root.
        ("--task_group", json!({ "tasks": [task("pod", "nobody", script)] })),
    ]
    .map(|(flag, definition)| execute(&site, "eng/web", flag, &definition, "TASK_RUNNING"));
    let _done = execute(&site, "eng", "--task", &task("done", "nobody", "echo ended"), "TASK_FINISHED");
    let _shared = launch_in_eng(&site, task("shared", "nobody", script), "TASK_STARTING");

    let token = site.token("operator", "bob");
    let bob = |command: &str, flags: &[&str]| site.start_with_token(&token, command, flags);
    assert_prints(bob("logs", &["done"]), "ended\n");
    assert!(site.testbed.eventually(TIMEOUT, || bob("logs", &["shared"]).wait(TIMEOUT).stdout == "begun\n"));
    for task in ["web", "pod", "shared"] {
        assert_prints(bob("exec", &[task, "whoami"]), "nobody\n");
    }
    assert_fails(bob("exec", &["--user=daemon", "web", "true"]), "member --role eng/web --run-as daemon");
    assert_fails(bob("exec", &["--user=nobody", "system", "true"]), "--run-as root");
    assert_fails(bob("exec", &["mounted", "true"]), "a host volume");

    let send = |name: &str, request: Request| site.http(&agent, None, as_user(name, request));
    let (web, sandbox) = locate(&site, &agent, "web");
    let read = Request::get(&format!("/files/read?offset=0&path={sandbox}/stdout"));
    assert_response(send("bob", read.clone()), 200, "begun");
    assert_response(send("kim", read), 403, "member --role eng/web");
    for path in ["/state", "/containers", "/monitor/statistics"] {
        let shows = |name| ["Task: web", "Task: shared"].map(|task| send(name, Request::get(path)).1.contains(task));
        assert_eq!([shows("bob"), shows("kim")], [[true; 2], [false; 2]], "{path}");
    }

    let [own, shell, privileged] = ["own", "shell", "privileged"].map(|name| child(&web, name));
    let terminal = || json!({ "type": "MESOS", "tty_info": {} });
    assert_response(send("bob", launch(&own, Some("root"), Value::Null)), 403, "--run-as root");
    assert_response(send("bob", launch(&own, Some("0"), Value::Null)), 403, "--run-as 0");
    assert_response(send("bob", launch(&own, None, host_volume())), 403, "a host volume");
    assert_response(send("bob", launch(&json!({ "value": "alone" }), Some("nobody"), Value::Null)), 403, "administrator");
    assert_response(send("kim", launch(&own, None, Value::Null)), 403, "eng/web");
    assert_response(send("bob", launch(&own, None, terminal())), 200, "");
    assert_response(send("ada", launch(&shell, Some("root"), terminal())), 200, "");
    assert_response(send("ada", launch(&privileged, None, host_volume())), 200, "");
    let entries = |id: &Value| {
        [attach_input(id), launch(&child(id, "a"), None, Value::Null), launch(&child(id, "b"), Some("nobody"), Value::Null)]
    };
    let uses = |id: &Value| ["KILL_CONTAINER", "WAIT_CONTAINER", "REMOVE_CONTAINER"].map(|kind| on(kind, id));
    for request in entries(&shell).into_iter().chain(uses(&shell)).chain([on("ATTACH_CONTAINER_OUTPUT", &shell)]) {
        assert_response(send("bob", request), 403, "--run-as root");
    }
    for request in entries(&privileged) {
        assert_response(send("bob", request), 403, "launched with privileges");
    }
    for request in entries(&own).into_iter().chain(uses(&own)) {
        assert_response(send("kim", request.clone()), 403, "eng/web");
        assert_response(send("bob", request), 200, "");
    }

    let marker = format!("{}-session", site.testbed.tag());
    let mut session = bob("exec", &["web", "--", "sh", "-c", "echo inside; sleep 1000; true", &marker]);
    session.wait_for("inside", TIMEOUT);
    let command = json!({ "value": format!("echo inside; sleep 1000; true {marker}") });
    let body =
        call("LAUNCH_NESTED_CONTAINER_SESSION", json!({ "container_id": child(&web, "http"), "command": command })).body;
    let mut curl = site.curl(&["-u", "bob:password", "-d", str::from_utf8(&body).unwrap(), &format!("{agent}/api/v1")]);
    curl.wait_for("STDOUT", TIMEOUT);
    site.edit_user("remove", json!({ "name": "bob" }));
    for client in [session, curl] {
        assert_ne!(client.wait(TIMEOUT).status, 0);
    }
    assert!(site.testbed.eventually(TIMEOUT, || processes::with(&marker).is_empty()));
}

#[test]
fn policy_and_sandbox_roles_outlast_the_masters_and_a_restart() {
    let Some(mut site) = site(&[]) else { return };
    let address = format!("127.0.0.1:{}", ports::free());
    let mut agent = start_agent_at(&site, &address);
    site.add_user("ada", &[json!({ "level": "administrator" })]);
    site.add_user("kim", &[member("sales", "nobody")]);
    site.add_user("bob", &[member("eng", "nobody")]);
    let running = execute(&site, "eng", "--task", &task("web", "nobody", "echo begun; sleep 1000"), "TASK_RUNNING");
    let (_, sandbox) = locate(&site, &address, "web");
    let read = Request::get(&format!("/files/read?offset=0&path={sandbox}/stdout"));
    let [bob, kim] = ["bob", "kim"].map(|name| site.enrolled("operator", name));
    let file = site.testbed.path("work/access-policy.json");
    assert!(site.testbed.eventually(TIMEOUT, || fs::read_to_string(&file).is_ok_and(|text| text.contains("bob"))));
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!fs::read_to_string(&file).unwrap().contains("argon"));
    let assert_enforced = |site: &Site| {
        let shows_output = || {
            let response = wait(bob.0.fetch(address.parse::<SocketAddr>().unwrap(), read.clone(), TIMEOUT));
            response.is_ok_and(|response| String::from_utf8_lossy(&response.body).contains("begun"))
        };
        assert!(site.testbed.eventually(TIMEOUT, shows_output), "{:?}", bob.send(&address, read.clone()));
        let refusal = || wait(kim.0.fetch(address.parse::<SocketAddr>().unwrap(), read.clone(), TIMEOUT));
        assert!(site.testbed.eventually(TIMEOUT, || refusal().is_ok_and(|response| response.status == 403)));
        assert_eq!(site.http(&address, None, read.clone()).0, 401);
    };
    let kill = |daemon: &mut Program| {
        daemon.signal(Signal::SIGKILL);
        daemon.wait_until("it has exited", TIMEOUT, |daemon| !daemon.runs());
    };
    kill(&mut site.daemon);
    drop(running);
    assert_enforced(&site);

    // The task is not checkpointed, so the agent forgets it.
    kill(&mut agent);
    let mut agent = start_agent_at(&site, &address);
    assert_enforced(&site);

    kill(&mut agent);
    fs::copy(workspace::root().join("tests/fixtures/access-policy-1.json"), &file).unwrap();
    let _agent = start_agent_at(&site, &address);
    assert_enforced(&site);
}

#[test]
fn masters_acls_decide_who_is_root_in_a_task() {
    let acls = json!({ "run_tasks": [grant("eve", "users", &["nobody"]), deny("eve", "users")] });
    let Some(site) = site(&[&format!("--acls={acls}")]) else { return };
    let agent = format!("127.0.0.1:{}", ports::free());
    let _agent = start_agent_at(&site, &agent);
    let _task = execute(&site, "*", "--task", &task("web", "nobody", "sleep 1000"), "TASK_RUNNING");
    let (web, _) = locate(&site, &agent, "web");
    let [eve, ops] = ["eve", "ops"].map(|name| site.enrolled("operator", name));
    let (own, shell, alone) = (child(&web, "own"), child(&web, "shell"), json!({ "value": "alone" }));
    assert_response(ops.send(&agent, launch(&shell, Some("root"), json!({ "type": "MESOS", "tty_info": {} }))), 200, "");
    for request in [
        launch(&own, Some("root"), Value::Null),
        launch(&own, Some("daemon"), Value::Null),
        launch(&own, None, host_volume()),
        launch(&alone, None, Value::Null),
        launch(&alone, Some(""), Value::Null),
        launch(&child(&shell, "inner"), None, Value::Null),
        attach_input(&shell),
    ] {
        assert_response(eve.send(&agent, request), 403, "the masters' --acls does not grant it run_tasks");
    }
    assert_response(eve.send(&agent, launch(&own, None, Value::Null)), 200, "");
}

#[test]
fn no_root_submissions_holds_on_agents() {
    let Some(site) = site(&["--no-root_submissions"]) else { return };
    let agent = format!("127.0.0.1:{}", ports::free());
    let _agent = start_agent_at(&site, &agent);
    assert!(site.testbed.eventually(TIMEOUT, || site.testbed.path("work/access-policy.json").exists()));
    let (operator, alone, id) = (site.operator(None), json!({ "value": "alone" }), "web");
    let _scheduler = launch_in_eng(&site, task(id, "nobody", "sleep 1000"), "TASK_STARTING");
    assert_fails(site.start_command("exec", &["--user=root", id, "true"]), "--no-root_submissions");
    assert_prints(site.start_command("exec", &["--user=daemon", id, "whoami"]), "daemon\n");
    let own = child(&locate(&site, &agent, id).0, "own");
    assert_response(operator.send(&agent, launch(&own, None, host_volume())), 403, "may not use a host volume");
    assert_response(operator.send(&agent, launch(&own, Some("0"), Value::Null)), 400, "there is no user 0");
    assert_response(operator.send(&agent, launch(&alone, None, Value::Null)), 403, "may not run as root");
}

#[test]
fn no_root_submissions_refuses_another_name_for_uid_0() {
    if !mesos_conformance::docker::isolate() {
        return;
    }
    let Some(site) = site(&["--no-root_submissions"]) else { return };
    // Only the test's mount namespace sees the account.
    crate::deploy::shell(
        &site.testbed,
        "(cat /etc/passwd; echo toor:x:0:0::/:/bin/sh) >passwd; mount --bind passwd /etc/passwd",
    );
    let _agent = start_agent_at(&site, &format!("127.0.0.1:{}", ports::free()));
    assert!(site.testbed.eventually(TIMEOUT, || site.testbed.path("work/access-policy.json").exists()));
    launch_in_eng(&site, task("web", "toor", "true"), "user toor has uid 0");
}

#[test]
fn no_root_submissions_stops_a_root_agent_that_does_not_switch_users() {
    let Some(site) = site(&["--no-root_submissions"]) else { return };
    let (_agent, agent) = site.agent(&["--no-switch_user", RESOURCES]);
    let file = site.testbed.path(&format!("agent-{}/access-policy.json", agent.rsplit(':').next().unwrap()));
    assert!(site.testbed.eventually(TIMEOUT, || file.exists()));
    let standalone = launch(&json!({ "value": "alone" }), Some("nobody"), Value::Null);
    assert_response(site.operator(None).send(&agent, standalone), 403, "may not run as root");
    launch_in_eng(&site, task("web", "nobody", "true"), "remove the agent's --no-switch_user");
}

#[test]
fn agent_that_does_not_switch_users_refuses_members_tasks() {
    let site = Site::new(&[]);
    let (_agent, agent) = site.agent(&["--no-switch_user", RESOURCES]);
    site.add_user("ada", &[json!({ "level": "administrator" })]);
    site.await_status(&agent, "", "/state", 401);
    let refused = execute(&site, "eng", "--task", &task("other", "daemon", "true"), "TASK_FAILED").wait(TIMEOUT);
    assert!(format!("{refused:?}").contains("this agent runs all tasks as"), "{refused:?}");
    execute(&site, "eng", "--task", &task("own", &user(), "true"), "TASK_FINISHED");
}
