//! `mesos secret` and `mesos status` know which workloads use a secret.

use mesos_conformance::{TIMEOUT, clusters::Local};
use serde_json::Value;

const APP: &str = "
id: eng/web
role: eng
cmd: exec sleep 600
cpus: 0.1
secrets: {db: {source: eng/password}, spare: {source: eng/unused}}
env: {PASSWORD: {secret: db}}";
const JOB: &str = "
name: report
role: eng
command: date
schedule: R1/2999-01-01T00:00:00Z/PT1H
secrets: [{source: eng/password, variable: PASSWORD}]";
const STACK: &str = "
name: shop
role: eng
services:
  api: {command: exec sleep 600, secrets: {PASSWORD: eng/password}, update: {watch: 1ms}}
  web: {command: exec sleep 600, update: {watch: 1ms}}";
const USERS: [&str; 3] = ["job report of chronos", "app /eng/web of marathon", "stack shop.api of services"];

#[test]
fn users_of_a_secret_are_named_and_need_attention() {
    let ports = ["--marathon_port=0", "--chronos_port=0", "--services_port=0"];
    let cluster = Local::start(1, &[&["--with=marathon,chronos,services"][..], &ports].concat());
    let write = |name: &str, text: &str| std::fs::write(cluster.testbed.path(name), text).unwrap();
    let problems = || {
        let status: Value = serde_json::from_str(&cluster.expect("status --json", 0, &[])).unwrap();
        let rows = status["attention"].as_array().unwrap().iter();
        let rows = rows.map(|row| format!("{}: {}", row["name"], row["state"]).replace('"', ""));
        Vec::from_iter(rows.filter(|row| row.contains("secret")))
    };
    write("value", "first");
    cluster.expect("secret put eng/password --file value", 0, &[]);
    for (definition, flags) in [(APP, " --min-uptime 0secs"), (JOB, ""), (STACK, " --wait --min-uptime 2secs")] {
        write("file.yaml", definition);
        cluster.expect(&format!("deploy file.yaml{flags}"), 0, &[]);
    }
    cluster.expect("secret put eng/password --file value", 0, &USERS);
    assert_eq!(problems(), [""; 0]);

    write("value", "second");
    cluster.expect("secret put eng/password --file value", 0, &["`mesos restart NAME`"]);
    assert_eq!(problems(), ["/eng/web: secret outdated", "shop: secret outdated"]);
    cluster.expect("status shop", 0, &["earlier value of the secret eng/password; run `mesos restart shop.api`"]);
    cluster.expect("restart shop.api --detach", 0, &[]);
    cluster.expect("restart eng/web --detach", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || problems().is_empty()));

    // `script` gives the command a terminal.
    let mut command =
        cluster.testbed.command_at("/bin/sh", &["-c", "echo n | script -qec '$MESOS secret remove eng/password' /dev/null"]);
    command.env("MESOS", cluster.testbed.mesos()).env("MESOS_MASTER", &cluster.master);
    let ended = cluster.testbed.launch(command).wait(TIMEOUT);
    assert!(ended.status == 1 && ended.stdout.contains("Continue?"), "{ended:?}");

    cluster.expect("secret remove eng/password", 1, &USERS);
    assert_eq!(problems(), [""; 0]);

    let removed: Value = serde_json::from_str(&cluster.expect("secret remove eng/password --yes --json", 0, &[])).unwrap();
    assert_eq!(removed["users"].as_array().unwrap().len(), 3);
    assert_eq!(problems(), ["report: secret missing", "/eng/web: secret missing", "shop: secret missing"]);
}
