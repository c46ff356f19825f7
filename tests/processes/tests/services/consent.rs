//! A stack's commands wait for their outcome, and do nothing beyond their words without consent.

use super::*;

fn shop(database: &str) -> String {
    format!(
        "name: shop\nservices:\n  {database}: {{stateful: true, volume: 5, settle: 1ms, update: {{watch: 1ms}}, command: exec sleep 600}}"
    )
}

fn start() -> Cluster {
    let cluster = Cluster::start(1);
    cluster.write("shop.yaml", &shop("db"));
    cluster.write("renamed.yaml", &shop("database"));
    cluster.expect("deploy shop.yaml --min-uptime 0s", 0, &["1/1 ready"]);
    cluster
}

#[test]
fn renamed_service_needs_consent() {
    let cluster = start();
    let tasks = cluster.column("shop", "task");
    let effect = "stop db, and leave its volumes unused";
    cluster.expect("deploy renamed.yaml --dry-run", 0, &[&format!("{effect} (needs --yes)")]);
    cluster.expect("deploy renamed.yaml", 1, &["nothing was changed", effect, "add --yes"]);
    assert_eq!(cluster.column("shop", "task"), tasks);

    cluster.expect("stop shop", 0, &[]);
    cluster.expect("deploy renamed.yaml", 1, &["leave the volumes of db unused"]);
    cluster.expect("deploy renamed.yaml --yes --min-uptime 0s", 0, &["start database"]);
    cluster.expect("rollback shop", 1, &["stop database, and leave its volumes unused"]);
    assert_eq!(cluster.column("shop", "service"), ["database"]);
}

#[test]
fn terminal_is_asked() {
    let cluster = start();
    for (answer, status, running) in [("", 1, "db"), ("y", 0, "database")] {
        // `script` gives the command a terminal.
        let line = format!("echo {answer} | script -qec '$MESOS deploy renamed.yaml --min-uptime 0s' /dev/null");
        let mut command = cluster.testbed.command_at("/bin/sh", &["-c", &line]);
        command.env("MESOS", cluster.testbed.mesos()).env("MESOS_MASTER", &cluster.master);
        command.current_dir(cluster.testbed.path(""));
        let ended = cluster.testbed.launch(command).wait(TIMEOUT);
        assert!(ended.status == status && ended.stdout.contains("Continue? [y/N]"), "{ended:?}");
        assert_eq!(cluster.column("shop", "service"), [running]);
    }
}

#[test]
fn scaling_a_dependency_away_needs_consent() {
    let cluster = start();
    cluster.write("site.yaml", "name: site\nservices: {web: {command: exec sleep 600, depends_on: [shop.db]}}");
    cluster.expect("deploy site.yaml --min-uptime 0s", 0, &[]);
    cluster.expect("scale shop.db 0", 1, &["leave site.web without its dependency shop.db"]);
    assert_eq!(cluster.column("shop", "state"), ["ready"]);
    cluster.expect("scale shop.db 0 --yes", 0, &[]);
    assert!(cluster.column("shop", "state").is_empty());
}

#[test]
fn deploy_that_cannot_start_fails() {
    let cluster = Cluster::start(1);
    cluster.write("broken.yaml", "name: broken\nservices: {web: {command: exit 1, update: {watch: 1ms}}}");
    cluster.expect("deploy broken.yaml --min-uptime 5mins", 1, &["the scheduler keeps trying"]);
    cluster.write("huge.yaml", "name: huge\nservices: {web: {command: date, cpus: 64, update: {timeout: 1s, watch: 1ms}}}");
    cluster.expect("deploy huge.yaml --detach", 0, &["start web"]);
    cluster.expect("deploy huge.yaml", 1, &["the change has stalled", "cpus: needs 64"]);
}

#[test]
fn unexpanded_variable_is_refused() {
    let cluster = Cluster::start(1);
    let stack = |value: &str| {
        format!("name: shop\nservices:\n  web:\n    env: {{A: \"{value}\"}}\n    command: printenv A; exec sleep 600")
    };
    cluster.write("shop.yaml", &stack("${PASSWORD}"));
    cluster.expect("deploy shop.yaml", 1, &["services.web.env.A", "write {{ '$' }}{...}"]);
    cluster.write("shop.yaml", &stack("{{ '$' }}{PASSWORD}"));
    cluster.expect("deploy shop.yaml --min-uptime 0s", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.expect("logs shop", 0, &[]).contains("${PASSWORD}\n")));
}
