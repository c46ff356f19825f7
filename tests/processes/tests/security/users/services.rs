//! Stacks under the policy.

use std::fs;

use mesos_conformance::{TIMEOUT, ports, skip};

use super::{KEY, Site, expect, words};

#[test]
fn stacks_belong_to_roles() {
    if !skip::needs_root() {
        return;
    }
    let site = Site::new(&[]);
    let _agent = site.agent();
    let mut scheduler = site.start(KEY, &words(&format!("start services --port={}", ports::free())));
    scheduler.wait_for("subscribed", TIMEOUT);
    site.add_user("bob --role eng --run-as nobody");
    site.add_user("eve --role ops --run-as daemon");
    let write = |name: &str, text: &str| {
        fs::write(site.testbed.path(name), text).unwrap();
        site.testbed.path(name).display().to_string()
    };
    let secret = write("secret", "swordfish");
    expect(&site.run("bob", &format!("secret put eng/word --file {secret}")), 0, "");
    let service = "{stateful: true, volume: 1, secrets: {WORD: eng/word}, ready: {command: test -e data/up}, \
                   command: 'echo $(whoami) $WORD; touch data/up; exec sleep 1000'}";
    let file = write("db.yaml", &format!("{{name: db, services: {{main: {service}}}}}"));

    expect(
        &site.run("bob", &format!("service up {file} --user root")),
        1,
        "mesos grant bob member --role eng --run-as root",
    );
    expect(&site.run("bob", &format!("service up {file} --role ops")), 1, "mesos grant bob member --role ops");
    expect(&site.run("eve", &format!("service up {file}")), 1, "the stack's role ops may not use eng/word");
    expect(&site.run("bob", &format!("service up {file} --wait")), 0, "1/1 ready");
    expect(&site.run("bob", "service logs db"), 0, "nobody swordfish\n");

    for line in ["show db", "show db --source", "endpoints db", "scale db 0", "replace db.main-0", "rollback db", "down db"]
    {
        expect(&site.run("eve", &format!("service {line}")), 1, "there is no stack");
    }
    for line in ["list", "ps", "volumes"] {
        assert_eq!(site.run("eve", &format!("service {line} --json")).stdout.trim(), "[]");
    }
    expect(&site.run("eve", &format!("service up {file}")), 1, "the name db is taken");
    let dependent = write("spy.yaml", "{name: spy, services: {main: {command: env, depends_on: [db.main]}}}");
    expect(&site.run("eve", &format!("service up {dependent}")), 1, "there is no running stack");
    expect(&site.run("bob", &format!("package repo add mine {file}")), 1, "mesos grant bob administrator");
    expect(&site.run("bob", "service down db --destroy-data --wait"), 0, "removed");
}

#[test]
fn member_can_neither_read_another_roles_volume_nor_hold_up_a_drain() {
    if !skip::needs_root() {
        return;
    }
    let site = Site::new(&[]);
    // As an earlier release has left them.
    for directory in ["roles/ops/old", "destroyed/99999999999999/old"] {
        fs::create_dir_all(site.testbed.path(&format!("agent/volumes/{directory}"))).unwrap();
        fs::write(site.testbed.path(&format!("agent/volumes/{directory}/rows")), "classified").unwrap();
    }
    site.add_user("bob --role eng --run-as nobody");
    site.add_user("eve --role ops --run-as daemon");
    let _agent = site.agent();
    let mut scheduler = site.start(KEY, &words(&format!("start services --port={}", ports::free())));
    scheduler.wait_for("subscribed", TIMEOUT);
    assert!(site.testbed.eventually(TIMEOUT, || site.testbed.path("agent/access-policy.json").exists()));
    // The second instance is never ready, so the framework does not let the first one go.
    let service = "{stateful: true, instances: 2, volume: 1, ready: {command: 'test $SERVICE_INDEX = 0'}, \
                   command: 'echo classified > data/rows; exec sleep 1000'}";
    fs::write(site.testbed.path("db.yaml"), format!("{{name: db, services: {{main: {service}}}}}")).unwrap();
    expect(&site.run("eve", "service up db.yaml --detach"), 0, "");
    let files = || crate::deploy::shell(&site.testbed, "find \"$PWD/agent/volumes\" -name rows -size +0");
    assert!(site.testbed.eventually(TIMEOUT, || files().lines().count() == 4), "{}", files());

    let files = files();
    let read = |user| site.start(user, &["run", &format!("cat {}", files.replace('\n', " "))]).wait(TIMEOUT);
    let refused = read("bob");
    assert_eq!((refused.stdout.as_str(), refused.stderr.matches("Permission denied").count()), ("", 4), "{refused:?}");
    assert_eq!(read("eve").stdout.matches("classified").count(), 3);
    let file = files.lines().find(|file| file.contains("db.main")).unwrap();
    fs::write(
        site.testbed.path("spy.yaml"),
        format!("{{name: spy, services: {{main: {{command: sleep 1000, fetch: [{file}]}}}}}}"),
    )
    .unwrap();
    expect(&site.run("bob", "service up spy.yaml --detach"), 0, "");
    assert!(site.testbed.eventually(TIMEOUT, || site.run("bob", "service show spy").stdout.contains("denied")));
    expect(&site.run("bob", "service down spy --wait"), 0, "");

    assert!(site.testbed.eventually(TIMEOUT, || site.run("eve", "service list").stdout.contains("1/2")));
    let agents: serde_json::Value = serde_json::from_str(&site.run(KEY, "agents --json").stdout).unwrap();
    let agent = agents["slaves"][0]["id"].as_str().unwrap();
    let mut drain = site.start(KEY, &words(&format!("drain start {agent} --deadline 1secs --max-grace-period 2secs --yes")));
    drain.wait_for("--force kills it", TIMEOUT);
    drain.wait_for("waiting for db", TIMEOUT);
    assert!(site.testbed.eventually(TIMEOUT, || site.run(KEY, "status").stdout.contains("waiting for db")));
    let status = site.run(KEY, "status");
    expect(&status, 0, &format!("mesos drain start {agent} --force"));
    expect(&site.run(KEY, &format!("drain start {agent} --force --wait")), 0, "killing the task db");
    expect(&drain.wait(TIMEOUT), 0, "is drained");
}

#[test]
fn generated_credentials_are_for_members_only() {
    if !skip::needs_root() {
        return;
    }
    let site = Site::new(&[]);
    let _agent = site.agent();
    let mut scheduler = site.start(KEY, &words(&format!("start services --port={}", ports::free())));
    scheduler.wait_for("subscribed", TIMEOUT);
    site.add_user("bob --role eng --run-as nobody");
    site.add_user("eve --viewer");
    let source = "
name: db
security: {auth: true, tls: true, passwords: [OWN, PASSWORD], client: {user: admin, own: $OWN, password: $PASSWORD}}
services:
  main:
    stateful: true
    volume: 1
    backup: {to: /nowhere}
    command: echo $PASSWORD; touch started; exec sleep 1000
    ready:
      command: test -e started && openssl verify -x509_strict -verify_ip $SERVICE_HOST -CAfile private/ca.pem private/cert.pem
";
    fs::write(site.testbed.path("db.yaml"), source).unwrap();
    for password in ["p@ss\"word!", "two\nlines", "\n"] {
        fs::write(site.testbed.path("own"), password).unwrap();
        expect(&site.run("bob", "secret put eng/db.own --file own"), 0, "");
        expect(&site.run("bob", "service up db.yaml"), 1, "digits and ._-; replace it with `mesos secret put eng/db.own`");
    }
    expect(&site.run("bob", "service show db"), 1, "");
    fs::write(site.testbed.path("own"), "swordfish\r\n").unwrap();
    expect(&site.run("bob", "secret put eng/db.own --file own"), 0, "");
    expect(&site.run("bob", "service plan db.yaml"), 0, "");
    assert!(!site.run("bob", "secret list").stdout.contains("db.password"));
    expect(&site.run("bob", "service up db.yaml --wait"), 0, "1/1 ready");

    let password = site.run("bob", "service credentials db password").stdout;
    assert_eq!(password.trim().len(), 32);
    expect(&site.run("bob", "service logs db"), 0, &password);
    expect(&site.run("bob", "service credentials db"), 0, "own: swordfish\npassword");
    expect(&site.run("bob", "service credentials db ca"), 0, "-----END CERTIFICATE-----");
    assert!(!site.run("bob", "service show db --json").stdout.contains(password.trim()));
    for line in ["credentials db", "backup db --stop", "restore db --destroy-data", "backups db --cancel"] {
        expect(&site.run("eve", &format!("service {line}")), 1, "mesos grant eve member");
    }
}
