//! The member `kill_mode`. `tests/processes` has its effect on signals.

use std::process::Command;

use mesos_executors::internal::kill_mode;
use mesos_protocol::task::TaskInfo;

use super::*;

fn task(members: &str) -> TaskInfo {
    let mut rig = Rig::new();
    rig.up(&with_members(members).replace("serve", "echo started")).unwrap();
    rig.0.offer("a", "cpus:1;mem:1024").remove(0)
}

#[test]
fn only_a_change_updates_the_instances() {
    let mut rig = Rig::new();
    rig.up(&with_members("")).unwrap();
    assert_eq!(rig.up(&with_members("kill_mode: all")), Ok(json!(["store the revision, which restarts no instance"])));
    assert_eq!(rig.up(&with_members("kill_mode: main")), Ok(json!(["update the instances of web, for kill_mode"])));
    assert_eq!(task("").labels.get(kill_mode::LABEL), None);
}

#[test]
fn main_is_refused_where_it_could_be_ignored() {
    let refusal = Rig::new().up("name: app\nservices: {web: {image: nginx, kill_mode: main}}").unwrap_err();
    assert!(refusal.contains("kill_mode: main needs a command"), "{refusal}");

    let script = task("kill_mode: main").command.unwrap().value.unwrap();
    let on_old_agent = Command::new("/bin/sh").args(["-c", &script]).env("MESOS_SANDBOX", "/").output().unwrap();
    assert_eq!((on_old_agent.status.code(), &on_old_agent.stdout[..]), (Some(127), &b""[..]));
    assert!(String::from_utf8_lossy(&on_old_agent.stderr).contains("upgrade the agent"));
}
