//! A stateful service in an image.

use super::*;

const STACK: &str = r#"
name: db
user: nobody
program: {image: box}
services:
  main:
    stateful: true
    volume: 10
    secret_files: {password: services/db}
    files: {conf/name: "{{ instance.name }}"}
    hooks:
      init: echo init >> data/log
      join: test ! -e /usr/bin/dpkg; echo join >> "$SERVICE_DATA/log"
    role_probe: {command: cat conf/name, interval: 200ms}
    ready: {command: test -e started, interval: 200ms}
    update: {watch: 100ms}
    command: echo $(id -u) $PWD $(cat password) $(cat data/log); touch started; exec sleep 1000
"#;

#[test]
fn hooks_files_and_volume_are_in_the_container() {
    let Some(host) = Host::with_image() else { return };
    let _agent = host.agent(&format!("{FULL} --launcher=linux"));
    let _scheduler = host.testbed.start(&["start", "services", "--master", &host.master, "--ip=127.0.0.1", "--port=0"]);
    let run = |line: &str| host.testbed.run(&Vec::from_iter(line.split(' ').chain(["--master", &host.master])), TIMEOUT);
    let output = |line: &str| {
        let ended = run(line);
        assert_eq!(ended.status, 0, "{line}: {ended:?}");
        ended.stdout
    };
    fs::write(host.testbed.path("value"), "hunter2").unwrap();
    fs::write(host.testbed.path("db.yaml"), STACK).unwrap();
    output("secret put services/db --file=value");
    host.until("the scheduler leads", || run("service list").status == 0);

    output("service up db.yaml --wait");
    output("service restart db --wait");
    assert_eq!(output("service logs db"), "db.main-0 | 65534 /mnt/mesos/sandbox hunter2 init join\n");
    host.until("the probe has run", || output("service ps --json").contains(r#""role": "main-0""#));
    output("service down db --destroy-data --wait");
    host.assert_clean();
}
