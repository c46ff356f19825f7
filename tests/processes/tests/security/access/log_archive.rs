//! Who may read archived logs, on an agent that never ran the task.

use super::{callers::*, *};

const READ: &str = "/files/archive?task_id=job&file=stdout";

#[test]
fn archived_logs_belong_to_their_role() {
    let site = Site::new(&[]);
    let (first, address) = site.agent(&["--log_archive=."]);
    for role in ["eng", "sales"] {
        let command = format!("--command=echo {role}");
        assert_eq!(site.command("execute", &["--name=job", "--role", role, &command]).status, 0);
        let read = || site.http(&address, None, Request::get(READ)).1;
        assert!(site.testbed.eventually(TIMEOUT, || read() == format!("{role}\n")), "{}", read());
    }
    drop(first);
    let (_second, agent) = site.agent(&["--log_archive=."]);
    site.add_user("ada", &[json!({ "level": "administrator" })]);
    for (name, role) in [("bob", "eng"), ("kim", "other")] {
        site.add_user(name, &[member(role, &user())]);
    }
    site.add_user("vic", &[json!({ "level": "viewer" })]);
    site.await_status(&agent, "", "/flags", 401);
    site.await_status(&agent, "vic", "/metrics/snapshot", 200);

    let read = |name, path| site.http(&agent, None, as_user(name, Request::get(path)));
    assert_eq!(read("ada", READ), (200, "sales\n".into()), "the newest run");
    assert_eq!(read("bob", READ), (200, "eng\n".into()), "the newest run of its own role");
    assert_eq!(["kim", "vic"].map(|name| read(name, READ).0), [403, 403]);
    // This principal has the role, but the task's framework had none.
    assert_eq!(site.enrolled("framework", "bob").send(&agent, Request::get(READ)).0, 403);

    let summary: Value = serde_json::from_str(&read("bob", "/files/archive?task_id=job").1).unwrap();
    let container = site.testbed.path("containers").join(summary["manifest"]["container_id"].as_str().unwrap());
    fs::write(container.join("several-roles"), "").unwrap();
    assert_eq!(read("bob", READ).0, 403);
}
