//! A member deploys a local program with nothing but a login.

use super::*;

const STACK: &str = "
name: ping
services:
  node:
    upload: [target/ping]
    command: exec ./ping
    ready: {command: test -e started, interval: 100ms}
    update: {watch: 200ms}
";

#[test]
fn member_uploads_updates_and_rolls_back() {
    let Some(site) = Site::new() else { return };
    let testbed = &site.testbed;
    let first = site.init();
    let printed = first.stdout();
    let _others = [MASTERS[1], MASTERS[2]].map(|host| site.join(host, "master", &printed, &[]));
    site.await_masters(3);
    let _agent = site.join(AGENTS[1], "agent", &printed, &[]);
    let _services = site.join(MASTERS[1], "services", &printed, &[]);
    let login = printed.lines().map(str::trim).find(|line| line.starts_with("mesos login")).unwrap();
    site.log_in_and_add_member(login);
    let login = login.replace("--user admin", "--user bob --password-file=password");
    site.run_as_user(&Vec::from_iter(login.split(' ').skip(1)));
    until(testbed, "HOME=$PWD/administrator $MESOS service list");

    shell(testbed, &format!("chmod a+x . {}; mkdir -p ping/target", AGENTS[1]));
    fs::write(testbed.path("ping/ping.yaml"), STACK).unwrap();
    let build = |version: &str| {
        shell(
            testbed,
            &format!("cd ping/target; echo 'echo {version} $(id -un); touch started; sleep 1000' >ping; chmod +x ping"),
        );
    };
    let expect = |text: &str| {
        let logs = site.run_as_user(&["service", "logs", "ping"]);
        assert!(logs.contains(text), "{logs}");
    };
    build("first");
    site.run_as_user(&["service", "up", "ping/ping.yaml", "--dry-run"]);
    assert!(!testbed.path("10.70.0.10/master/uploads").exists());
    site.run_as_user(&["service", "up", "ping/ping.yaml", "--wait"]);
    expect("first nobody");
    assert!(site.run_as_user(&["service", "up", "ping/ping.yaml"]).contains("no changes"));

    // The master that took the first upload is not needed any more.
    stop(first);
    build("second");
    site.run_as_user(&["service", "up", "ping/ping.yaml", "--wait"]);
    expect("second nobody");
    site.run_as_user(&["service", "rollback", "ping", "--wait"]);
    expect("first nobody");
    assert_eq!(site.run_as_user(&["run", "--upload=ping", "cat ping/ping.yaml"]), STACK);
}
