//! `mesos doctor` finds the faults that are set up for it.

use std::{fs, io::Write};

use libprocess::keys::ClusterKey;
use mesos_conformance::{TIMEOUT, Testbed, mock_server::MockServer, ports, skip};
use serde_json::Value;

/// The exit status, and one line for each check. `prefix` is shell code that runs first.
fn doctor(testbed: &Testbed, prefix: &str, flags: &str) -> (i32, Vec<String>) {
    let script = format!("{prefix} exec \"$0\" doctor --json {flags}");
    let ended = testbed.launch(testbed.command_at("/bin/sh", &["-c", &script, &testbed.mesos()])).wait(TIMEOUT);
    let report: Value = serde_json::from_str(&ended.stdout).unwrap_or_else(|_| panic!("{ended:?}"));
    let line = |check: &Value| ["verdict", "check", "message", "fix"].map(|key| check[key].as_str().unwrap_or("")).join(" ");
    (ended.status, report["checks"].as_array().unwrap().iter().map(line).collect())
}

#[track_caller]
fn assert_finds(lines: &[String], start: &str, text: &str) {
    assert!(lines.iter().any(|line| line.starts_with(start) && line.contains(text)), "{start}, {text}: {lines:#?}");
}

fn configure(testbed: &Testbed, name: &str, value: &str) {
    fs::create_dir_all(testbed.path("etc/mesos-slave")).unwrap();
    fs::write(testbed.path("etc/mesos-slave").join(name), value).unwrap();
}

#[test]
fn healthy_cluster_passes_and_another_key_does_not() {
    let testbed = Testbed::default();
    let (_master, address) = testbed.master();
    let _agent = testbed.agent(&address, "cpus:1;mem:64", 1);
    configure(&testbed, "master", &address);
    let (status, lines) = doctor(&testbed, "", "");
    assert_eq!(status, 0, "{lines:#?}");
    assert_finds(&lines, "ok network", &address);
    assert_finds(&lines, "ok clock", &address);
    assert_finds(&lines, "ok agents", "1 without problems");

    ClusterKey::generate().write(testbed.path("other")).unwrap();
    let (status, lines) = doctor(&testbed, "", "--cluster-key=other");
    assert_eq!(status, 1);
    assert_finds(&lines, "failed key", "another key");
}

#[test]
fn blocked_udp_and_a_wrong_clock() {
    let testbed = Testbed::default();
    let tcp_only = MockServer::start(|mut exchange| {
        let _ = exchange.stream.write_all(b"HTTP/1.1 200 OK\r\ndate: Thu, 01 Jan 2015 00:00:00 GMT\r\n\r\n");
    });
    let (_, lines) = doctor(&testbed, "", &format!("--master={}", tcp_only.address));
    assert_finds(&lines, "failed network", "open UDP port");
    assert_finds(&lines, "warning clock", "NTP");
}

#[test]
fn wrong_advertised_address() {
    let testbed = Testbed::default();
    let advertised = ports::free();
    let (_master, address) = testbed.master_with(&["--work_dir=m", &format!("--advertise_port={advertised}")]);
    let (_, lines) = doctor(&testbed, "", &format!("--master={address}"));
    assert_finds(&lines, "failed address", &format!("advertises 127.0.0.1:{advertised}"));
}

#[test]
fn faults_of_the_host() {
    let Some(cc) = skip::needs_program("cc") else { return };
    let testbed = Testbed::default();
    let (_master, address) = testbed.master();
    fs::write(testbed.path("slow.c"), "#include <unistd.h>\nint fdatasync(int fd) { return usleep(60000); }\n").unwrap();
    assert_eq!(
        testbed.launch(testbed.command_at(cc, &["-shared", "-fPIC", "-o", "slow.so", "slow.c"])).wait(TIMEOUT).status,
        0
    );
    for (name, value) in [
        ("master", address.as_str()),
        ("work_dir", "work"),
        ("isolation", "cgroups/mem"),
        ("cgroups_hierarchy", "home"),
        ("containerizers", "docker"),
        ("docker", "/bin/sh"),
        ("docker_socket", "no-socket"),
    ] {
        configure(&testbed, name, value);
    }
    let (status, lines) = doctor(&testbed, "ulimit -n 512; export LD_PRELOAD=./slow.so;", "");
    assert_eq!(status, 1);
    assert_finds(&lines, "warning descriptors", "only 512");
    assert_finds(&lines, "failed cgroups", "lacks the controller cpu and memory");
    assert_finds(&lines, "failed docker", "no-socket");
    assert_finds(&lines, "warning disk", "SSD");

    configure(&testbed, "port", "many");
    assert_finds(&doctor(&testbed, "", &format!("--master={address}")).1, "failed configuration", "mesos-slave/port");
}
