//! The secrets that stacks report as theirs.

use super::*;

#[test]
fn secrets_are_listed_with_the_oldest_launch() {
    let mut rig = Rig::new();
    rig.up(&with_members("instances: 2\n    secrets: {A: eng/db, B: /eng/db}")).unwrap();
    rig.up("name: plain\nservices: {web: {command: serve, instances: 0}}").unwrap();
    let launched = rig.0.step().now().as_secs();
    assert_eq!(rig.0.offer("a", "cpus:0.1;mem:1024").len(), 1);
    rig.0.advance(secs(30));
    assert_eq!(rig.0.offer("b", "cpus:0.1;mem:1024").len(), 1);
    rig.0.fail_over();

    let mut users = |secret: &str| rig.0.call("GET", &format!("/framework/list?secret={secret}"), Value::Null).1;
    let expected = json!([{ "name": "eng/db", "group": "app.web", "oldest_launch": launched }]);
    assert_eq!(users("eng/db")["rows"][0]["secrets"], expected);
    assert_eq!(json!([users("*")["total"], users("eng/other")["total"]]), json!([1, 0]));
}
