//! The configuration loader, through the real program. Each test has its own `etc`.

use std::{fs, os::unix::fs::PermissionsExt};

use mesos_conformance::{Ended, Program, TIMEOUT, Testbed, http, ports, workspace};
use serde_json::{Value, json};

const AGENT: &str = "agent --master=127.0.0.1:1 --port=0 --work_dir=work";

/// Writes a file in the testbed, and returns its `file://` URL.
fn write(testbed: &Testbed, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = testbed.path(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, content).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    format!("file://{}", path.display())
}

/// Starts `mesos` with a line of the form `VARIABLE=value … command --flag …`.
fn start(testbed: &Testbed, line: &str) -> Program {
    let (variables, words): (Vec<_>, Vec<_>) = line.split(' ').partition(|word| word.starts_with(char::is_uppercase));
    let mut command = testbed.command(&words);
    command.envs(variables.iter().map(|variable| variable.split_once('=').unwrap()));
    testbed.launch(command)
}

fn succeeds(testbed: &Testbed, line: &str) -> Ended {
    let ended = start(testbed, line).wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{line}: {}", ended.stderr);
    ended
}

fn config(testbed: &Testbed, line: &str) -> Value {
    serde_json::from_str(&succeeds(testbed, &format!("--json config {line}")).stdout).unwrap()
}

fn refuses(testbed: &Testbed, line: &str, cause: &str) {
    let ended = start(testbed, line).wait(TIMEOUT);
    assert!(matches!(ended.status, 1 | 2) && ended.stderr.contains(cause), "{line}: {}: {}", ended.status, ended.stderr);
}

fn master(testbed: &Testbed, flags: &str) -> (Program, String) {
    let port = ports::free();
    let mut master = start(testbed, &format!("master --registry=in_memory --port={port} {flags}"));
    master.wait_for("master at", TIMEOUT);
    (master, format!("127.0.0.1:{port}"))
}

#[test]
fn reference_is_current() {
    let testbed = Testbed::default();
    let committed = fs::read_to_string(workspace::root().join("docs/configuration.md")).unwrap();
    let current = succeeds(&testbed, "config reference").stdout;
    assert!(committed == current, "run: cargo run -q -- config reference > docs/configuration.md");
}

#[test]
fn old_variables_enable_authentication() {
    let testbed = Testbed::default();
    let credentials = r#"{"credentials":[{"principal":"ops","secret":"s3cret"}]}"#;
    for value in [write(&testbed, "credentials", format!("\u{feff}{credentials}\r\n")), credentials.to_owned()] {
        let (_master, address) = master(&testbed, &format!("MESOS_AUTHENTICATE_HTTP=true MESOS_CREDENTIALS={value}"));
        assert_eq!(http::get(&address, "/logging/toggle", TIMEOUT).unwrap().status, 401);
        let flags = http::get(&address, "/flags", TIMEOUT).unwrap().body;
        assert!(flags.contains("http_credentials") && !flags.contains("s3cret"), "{flags}");
    }
}

#[test]
fn each_source_overrides_the_weaker_ones() {
    let testbed = Testbed::default();
    let expect = |line: &str, value: &str, source: &str| {
        let setting = &config(&testbed, line)["max_agent_ping_timeouts"];
        assert!(setting["value"] == value && setting["source"].as_str().unwrap().ends_with(source), "{setting}");
    };
    expect("master", "5", "default");
    write(&testbed, "etc/default/mesos", "\u{feff}# shared\r\nBASE=6\r\nexport MESOS_MAX_AGENT_PING_TIMEOUTS=$BASE\r\n");
    expect("master", "6", "etc/default/mesos");
    write(&testbed, "etc/default/mesos-master", "MESOS_MAX_SLAVE_PING_TIMEOUTS=`expr $BASE + 1`");
    expect("master", "7", "etc/default/mesos-master");
    write(&testbed, "etc/mesos-master/max-slave-ping-timeouts", "8\n");
    expect("master", "8", "etc/mesos-master/max-slave-ping-timeouts");
    let variable = format!("MESOS_MAX_SLAVE_PING_TIMEOUTS={}", write(&testbed, "count", "20\r\n"));
    expect(&format!("master {variable}"), "20", "variable MESOS_MAX_SLAVE_PING_TIMEOUTS");
    expect(&format!("master {variable} --max_slave_ping_timeouts 21"), "21", "command line");
    refuses(&testbed, &format!("config master {variable} MESOS_MAX_AGENT_PING_TIMEOUTS=3"), "different values");
}

#[test]
fn switches_work_from_every_source() {
    let testbed = Testbed::default();
    write(&testbed, "etc/mesos-slave/?no-switch_user", "");
    write(&testbed, "etc/mesos-slave/?quiet", "");
    let all = config(&testbed, "slave MESOS_INSECURE=1 --no-insecure --trust_loopback=1 MESOS_NO_HOSTNAME_LOOKUP=");
    let values = ["switch_user", "quiet", "insecure", "trust_loopback", "hostname_lookup"].map(|name| &all[name]["value"]);
    assert_eq!(values, ["false", "true", "false", "true", "false"]);
}

#[test]
fn agent_configured_by_files_runs_a_task() {
    let testbed = Testbed::default();
    let discovery = write(&testbed, "discovery", "echo 127.0.0.1");
    let (_master, address) = master(&testbed, &format!("--ip_discovery_command={discovery}"));
    let masters = write(&testbed, "etc/mesos/zk", format!("{address}\r\n"));
    write(&testbed, "etc/default/mesos-slave", "PORT=0\nLOGS=logs\nCLUSTER=unused\n");
    write(&testbed, "etc/mesos-slave/work_dir", "work\r");
    write(&testbed, "etc/mesos-slave/attributes/rack", "\u{feff}r2\r\n");
    write(&testbed, "etc/mesos-slave/attributes/rack~", "r1");
    let resources = r#"[{"name":"cpus","type":"SCALAR","scalar":{"value":"3"}},
        {"name":"ports","type":"RANGES","ranges":{"range":[{"begin":"7","end":"9"}]}}]"#;
    let utf16: Vec<_> = format!("\u{feff}{resources}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let agent =
        start(&testbed, &format!("agent --quiet --perf_events cycles --resources={}", write(&testbed, "resources", utf16)));
    let sandbox = succeeds(&testbed, &format!("run --master={masters} pwd")).stdout;
    assert!(sandbox.starts_with(testbed.path("work").canonicalize().unwrap().to_str().unwrap()), "{sandbox}");
    let seen = &testbed.json(&["agents", "--master", &masters]).unwrap()["slaves"][0];
    assert_eq!(seen["attributes"], json!({ "rack": "r2" }));
    assert_eq!((seen["resources"]["cpus"].as_f64(), seen["resources"]["ports"].as_str()), (Some(3.0), Some("[7-9]")));
    let [info, warnings] =
        ["INFO", "WARNING"].map(|level| fs::read_to_string(testbed.path(&format!("logs/mesos-agent.{level}"))).unwrap());
    assert!(info.contains(" INFO ") && info.contains("--perf_events"), "{info}");
    assert!(!warnings.contains(" INFO ") && warnings.contains("--perf_events"), "{warnings}");
    assert_eq!(agent.stderr(), "");
}

#[test]
fn lists_may_have_one_item_per_line() {
    let testbed = Testbed::default();
    let resources = write(&testbed, "resources", "\u{feff}cpus:3\r# mem:1\rmem:64\rports:[1-2,\r5-6]\r");
    let attributes = write(&testbed, "attributes", "\"rack:r2\ros:linux\"\r");
    let (_local, address) = testbed.local(1, &["--resources", &resources, "--attributes", &attributes]);
    let seen = &testbed.json(&["agents", "--master", &address]).unwrap()["slaves"][0];
    assert_eq!(seen["attributes"], json!({ "rack": "r2", "os": "linux" }));
    assert_eq!(["cpus", "mem"].map(|name| seen["resources"][name].as_f64()), [Some(3.0), Some(64.0)]);
}

#[test]
fn full_log_file_is_rotated() {
    let testbed = Testbed::default();
    fs::File::create(testbed.path("mesos-master.INFO")).unwrap().set_len(100 << 20).unwrap();
    let _master = master(&testbed, "--log_dir=. --logbufsecs=0");
    let size = |name| fs::metadata(testbed.path(name)).unwrap().len();
    assert!(size("mesos-master.INFO.1") > 100 << 20 && size("mesos-master.INFO") < 1 << 20);
}

#[test]
fn settings_without_effect_warn_once() {
    let testbed = Testbed::default();
    let flags = "--no-systemd_enable_support MESOS_PERF_EVENTS=a --perf_events=b --appc_store_dir /s MESOS_WORKDIR=/w MESOS_CLUSTER=c";
    let stderr = succeeds(&testbed, &format!("config {AGENT} {flags}")).stderr;
    for name in ["--systemd_enable_support", "--perf_events", "--appc_store_dir", "unknown variable MESOS_WORKDIR"] {
        assert_eq!(stderr.matches(name).count(), 1, "{name}: {stderr}");
    }
    assert_eq!(stderr.lines().count(), 4, "{stderr}");
    let stderr = succeeds(&testbed, &format!("config {AGENT} --resources={}", write(&testbed, "empty", ""))).stderr;
    assert!(stderr.contains("--resources (command line): the file is empty"), "{stderr}");
}

#[test]
fn unenforced_security_is_refused() {
    let testbed = Testbed::default();
    for (line, cause) in [
        ("local --acls=file:///acls", "no access control"),
        ("local --authenticate", "no access control"),
        ("local MESOS_AUTHENTICATE_SLAVES=1", "variable MESOS_AUTHENTICATE_SLAVES"),
        ("master MESOS_AUTHENTICATE_HTTP_READ_ONLY=1", "security setting"),
        ("master MESOS_ACL=file:///acls", "security setting"),
        ("local LIBPROCESS_SSL_ENABLED=true", "no access control or HTTPS"),
        ("master --registry_strict", "only false"),
        ("agent --isolation=posix/cpu,network/ports", "\"network/ports\" is not supported"),
        ("agent --containerizers=external", "not implemented"),
        ("run true MESOS_ISOLATION=network/ports", "variable MESOS_ISOLATION"),
        ("local --port=0 MESOS_AUTHENTICATE_HTTP=true", "no HTTP authentication"),
    ] {
        refuses(&testbed, line, cause);
    }
    let run = start(&testbed, "run true MESOS_ISOLATION=posix/cpu MESOS_CGROUPS_ENABLE_CFS=1").wait(TIMEOUT);
    assert!(run.status == 125 && run.stderr.contains("without cgroups/cpu"), "{}", run.stderr);
    write(&testbed, "etc/mesos-slave/?xfs_kill_containers", "");
    refuses(&testbed, AGENT, "etc/mesos-slave/?xfs_kill_containers");
    succeeds(&testbed, "agent --help");
}

#[test]
fn unknown_file_is_refused_before_a_restart() {
    let testbed = Testbed::default();
    for name in ["acls~", "acls.dpkg-old", "acls.rpmsave", "masters.tmp", "registry_strict"] {
        write(&testbed, &format!("etc/mesos-master/{name}"), "false");
    }
    succeeds(&testbed, "config check mesos-master.service");
    for (unit, directory) in [
        ("mesos-master", "mesos-master"),
        ("mesos-slave", "mesos-slave"),
        ("mesos-lb", "mesos-lb"),
        ("marathon", "marathon/conf"),
        ("chronos", "chronos/conf"),
        ("mesos-framework@batch", "batch/conf"),
    ] {
        write(&testbed, &format!("etc/{directory}/acl"), "{}");
        refuses(&testbed, &format!("config check {unit}"), &format!("{directory}/acl is no setting"));
    }
    refuses(&testbed, "master --registry=in_memory --port=0", "no flag --acl");
    succeeds(&testbed, "config check mesos-framework@queue");
}

#[test]
fn bad_values_are_refused_with_the_cause() {
    let testbed = Testbed::default();
    let disk = |mount: &str| {
        format!(
            r#"--resources=[{{"name":"disk","type":"SCALAR","scalar":{{"value":1}},"disk":{{"source":{{"type":"MOUNT"{mount}}}}}}}]"#
        )
    };
    for (flag, cause) in [
        ("--hostname=", "--hostname: the name is empty"),
        ("--resources=cp\u{7}us:1", "U+0007"),
        ("--attributes=ra\u{1b}ck:r1", "U+001B"),
        ("--attributes=file:///no/such/file", "cannot read /no/such/file"),
        ("--attributes=file:///dev/zero", "larger than 1 MiB"),
        ("--log_dir=/dev/null/logs", "cannot open /dev/null/logs"),
        (&disk(""), "MOUNT disk has no root"),
        (&disk(r#","mount":{"root":"/no/such/disk"}"#), "/no/such/disk"),
    ] {
        refuses(&testbed, &format!("{AGENT} {flag}"), cause);
    }
    refuses(&testbed, "master --registry=in_memory --port=0 --hostname=", "--hostname");
    write(&testbed, "etc/mesos-master/port", "http");
    refuses(&testbed, "master", "etc/mesos-master/port");
    write(&testbed, "etc/default/mesos", "MESOS_RESOURCES=cpus:4;mem:1024");
    refuses(&testbed, AGENT, "NAME='value'");
    fs::set_permissions(testbed.path("etc/default/mesos"), fs::Permissions::from_mode(0o666)).unwrap();
    refuses(&testbed, AGENT, "other users can change");
}
