//! The configuration loader, through the real program. Each test has its own `etc`.

use std::{fs, os::unix::fs::PermissionsExt};

use mesos_conformance::{Ended, Program, Room, TIMEOUT, http, ports, workspace};
use serde_json::{Value, json};

const AGENT: &str = "agent --master=127.0.0.1:1 --port=0 --work_dir=work";

/// Writes a file in the room, and returns its `file://` URL.
fn write(room: &Room, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = room.path(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, content).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    format!("file://{}", path.display())
}

/// Starts `mesos` with a line of the form `VARIABLE=value … command --flag …`.
fn start(room: &Room, line: &str) -> Program {
    let (variables, words): (Vec<_>, Vec<_>) = line.split(' ').partition(|word| word.starts_with(char::is_uppercase));
    let mut command = room.command(&words);
    command.envs(variables.iter().map(|variable| variable.split_once('=').unwrap()));
    room.launch(command)
}

fn succeeds(room: &Room, line: &str) -> Ended {
    let ended = start(room, line).wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{line}: {}", ended.stderr);
    ended
}

fn config(room: &Room, line: &str) -> Value {
    serde_json::from_str(&succeeds(room, &format!("--json config {line}")).stdout).unwrap()
}

fn refuses(room: &Room, line: &str, cause: &str) {
    let ended = start(room, line).wait(TIMEOUT);
    assert!(matches!(ended.status, 1 | 2) && ended.stderr.contains(cause), "{line}: {}: {}", ended.status, ended.stderr);
}

fn master(room: &Room, flags: &str) -> (Program, String) {
    let port = ports::free();
    let mut master = start(room, &format!("master --registry=in_memory --port={port} {flags}"));
    master.wait_for("master at", TIMEOUT);
    (master, format!("127.0.0.1:{port}"))
}

#[test]
fn reference_is_current() {
    let room = Room::default();
    let committed = fs::read_to_string(workspace::root().join("docs/configuration.md")).unwrap();
    let current = succeeds(&room, "config reference").stdout;
    assert!(committed == current, "run: cargo run -q -- config reference > docs/configuration.md");
}

#[test]
fn old_variables_enable_authentication() {
    let room = Room::default();
    let credentials = r#"{"credentials":[{"principal":"ops","secret":"s3cret"}]}"#;
    for value in [write(&room, "credentials", format!("\u{feff}{credentials}\r\n")), credentials.to_owned()] {
        let (_master, address) = master(&room, &format!("MESOS_AUTHENTICATE_HTTP=true MESOS_CREDENTIALS={value}"));
        assert_eq!(http::get(&address, "/logging/toggle", TIMEOUT).unwrap().status, 401);
        let flags = http::get(&address, "/flags", TIMEOUT).unwrap().body;
        assert!(flags.contains("http_credentials") && !flags.contains("s3cret"), "{flags}");
    }
}

#[test]
fn each_source_overrides_the_weaker_ones() {
    let room = Room::default();
    let expect = |line: &str, value: &str, source: &str| {
        let setting = &config(&room, line)["max_agent_ping_timeouts"];
        assert!(setting["value"] == value && setting["source"].as_str().unwrap().ends_with(source), "{setting}");
    };
    expect("master", "5", "default");
    write(&room, "etc/default/mesos", "\u{feff}# shared\r\nBASE=6\r\nexport MESOS_MAX_AGENT_PING_TIMEOUTS=$BASE\r\n");
    expect("master", "6", "etc/default/mesos");
    write(&room, "etc/default/mesos-master", "MESOS_MAX_SLAVE_PING_TIMEOUTS=`expr $BASE + 1`");
    expect("master", "7", "etc/default/mesos-master");
    write(&room, "etc/mesos-master/max-slave-ping-timeouts", "8\n");
    expect("master", "8", "etc/mesos-master/max-slave-ping-timeouts");
    let variable = format!("MESOS_MAX_SLAVE_PING_TIMEOUTS={}", write(&room, "count", "20\r\n"));
    expect(&format!("master {variable}"), "20", "variable MESOS_MAX_SLAVE_PING_TIMEOUTS");
    expect(&format!("master {variable} --max_slave_ping_timeouts 21"), "21", "command line");
    refuses(&room, &format!("config master {variable} MESOS_MAX_AGENT_PING_TIMEOUTS=3"), "different values");
}

#[test]
fn switches_work_from_every_source() {
    let room = Room::default();
    write(&room, "etc/mesos-slave/?no-switch_user", "");
    write(&room, "etc/mesos-slave/?quiet", "");
    let all = config(&room, "slave MESOS_INSECURE=1 --no-insecure --trust_loopback=1 MESOS_NO_HOSTNAME_LOOKUP=");
    let values = ["switch_user", "quiet", "insecure", "trust_loopback", "hostname_lookup"].map(|name| &all[name]["value"]);
    assert_eq!(values, ["false", "true", "false", "true", "false"]);
}

#[test]
fn agent_configured_by_files_runs_a_task() {
    let room = Room::default();
    let discovery = write(&room, "discovery", "echo 127.0.0.1");
    let (_master, address) = master(&room, &format!("--ip_discovery_command={discovery}"));
    let masters = write(&room, "etc/mesos/zk", format!("{address}\r\n"));
    write(&room, "etc/default/mesos-slave", "PORT=0\nLOGS=logs\nCLUSTER=unused\n");
    write(&room, "etc/mesos-slave/work_dir", "work\r");
    write(&room, "etc/mesos-slave/attributes/rack", "\u{feff}r2\r\n");
    write(&room, "etc/mesos-slave/attributes/rack~", "r1");
    let resources = r#"[{"name":"cpus","type":"SCALAR","scalar":{"value":"3"}},
        {"name":"ports","type":"RANGES","ranges":{"range":[{"begin":"7","end":"9"}]}}]"#;
    let utf16: Vec<_> = format!("\u{feff}{resources}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let agent =
        start(&room, &format!("agent --quiet --perf_events cycles --resources={}", write(&room, "resources", utf16)));
    let sandbox = succeeds(&room, &format!("run --master={masters} pwd")).stdout;
    assert!(sandbox.starts_with(room.path("work").canonicalize().unwrap().to_str().unwrap()), "{sandbox}");
    let seen = &room.json(&["agents", "--master", &masters]).unwrap()["slaves"][0];
    assert_eq!(seen["attributes"], json!({ "rack": "r2" }));
    assert_eq!((seen["resources"]["cpus"].as_f64(), seen["resources"]["ports"].as_str()), (Some(3.0), Some("[7-9]")));
    let [info, warnings] =
        ["INFO", "WARNING"].map(|level| fs::read_to_string(room.path(&format!("logs/mesos-agent.{level}"))).unwrap());
    assert!(info.contains(" INFO ") && info.contains("--perf_events"), "{info}");
    assert!(!warnings.contains(" INFO ") && warnings.contains("--perf_events"), "{warnings}");
    assert_eq!(agent.stderr(), "");
}

#[test]
fn lists_may_have_one_item_per_line() {
    let room = Room::default();
    let resources = write(&room, "resources", "\u{feff}cpus:3\r# mem:1\rmem:64\rports:[1-2,\r5-6]\r");
    let attributes = write(&room, "attributes", "\"rack:r2\ros:linux\"\r");
    let (_local, address) = room.local(1, &["--resources", &resources, "--attributes", &attributes]);
    let seen = &room.json(&["agents", "--master", &address]).unwrap()["slaves"][0];
    assert_eq!(seen["attributes"], json!({ "rack": "r2", "os": "linux" }));
    assert_eq!(["cpus", "mem"].map(|name| seen["resources"][name].as_f64()), [Some(3.0), Some(64.0)]);
}

#[test]
fn full_log_file_is_rotated() {
    let room = Room::default();
    fs::File::create(room.path("mesos-master.INFO")).unwrap().set_len(100 << 20).unwrap();
    let _master = master(&room, "--log_dir=. --logbufsecs=0");
    let size = |name| fs::metadata(room.path(name)).unwrap().len();
    assert!(size("mesos-master.INFO.1") > 100 << 20 && size("mesos-master.INFO") < 1 << 20);
}

#[test]
fn settings_without_effect_warn_once() {
    let room = Room::default();
    let flags = "--no-systemd_enable_support MESOS_PERF_EVENTS=a --perf_events=b --appc_store_dir /s MESOS_WORKDIR=/w MESOS_CLUSTER=c";
    let stderr = succeeds(&room, &format!("config {AGENT} {flags}")).stderr;
    for name in ["--systemd_enable_support", "--perf_events", "--appc_store_dir", "unknown variable MESOS_WORKDIR"] {
        assert_eq!(stderr.matches(name).count(), 1, "{name}: {stderr}");
    }
    assert_eq!(stderr.lines().count(), 4, "{stderr}");
    let stderr = succeeds(&room, &format!("config {AGENT} --resources={}", write(&room, "empty", ""))).stderr;
    assert!(stderr.contains("--resources (command line): the file is empty"), "{stderr}");
}

#[test]
fn unenforced_security_is_refused() {
    let room = Room::default();
    for (line, cause) in [
        ("local --acls=file:///acls", "no access control"),
        ("local --authenticate", "no access control"),
        ("local MESOS_AUTHENTICATE_SLAVES=1", "variable MESOS_AUTHENTICATE_SLAVES"),
        ("master MESOS_AUTHENTICATE_HTTP_READ_ONLY=1", "security setting"),
        ("local LIBPROCESS_SSL_ENABLED=true", "no access control or HTTPS"),
        ("master --registry_strict", "only false"),
        ("agent --isolation=posix/cpu,network/ports", "\"network/ports\" is not supported"),
        ("agent --containerizers=external", "not implemented"),
        ("run true MESOS_ISOLATION=network/ports", "variable MESOS_ISOLATION"),
        ("local --port=0 MESOS_AUTHENTICATE_HTTP=true", "no HTTP authentication"),
    ] {
        refuses(&room, line, cause);
    }
    let run = start(&room, "run true MESOS_CGROUPS_ENABLE_CFS=1").wait(TIMEOUT);
    assert!(run.status == 125 && run.stderr.contains("without cgroups/cpu"), "{}", run.stderr);
    write(&room, "etc/mesos-slave/?xfs_kill_containers", "");
    refuses(&room, AGENT, "etc/mesos-slave/?xfs_kill_containers");
    succeeds(&room, "agent --help");
}

#[test]
fn bad_values_are_refused_with_the_cause() {
    let room = Room::default();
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
        refuses(&room, &format!("{AGENT} {flag}"), cause);
    }
    refuses(&room, "master --registry=in_memory --port=0 --hostname=", "--hostname");
    write(&room, "etc/mesos-master/port", "http");
    refuses(&room, "master", "etc/mesos-master/port");
    write(&room, "etc/default/mesos", "MESOS_RESOURCES=cpus:4;mem:1024");
    refuses(&room, AGENT, "NAME='value'");
    fs::set_permissions(room.path("etc/default/mesos"), fs::Permissions::from_mode(0o666)).unwrap();
    refuses(&room, AGENT, "other users can change");
}
