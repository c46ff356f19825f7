//! Usage, the container calls of the operator API, and `mesos exec`.

use std::io::{Read, Write};

use mesos_conformance::{
    image::{Image, Tar},
    skip,
};
use serde_json::json;

use super::{
    api::{Curl, DAEMON, JSON, NOBODY, call_body},
    *,
};

/// The id of a container inside the only task's container.
fn nested(site: &Site, name: &str) -> Value {
    json!({ "value": name, "parent": site.get("/containers")[0]["status"]["container_id"] })
}

fn launch(id: &Value, command: &str) -> Value {
    json!({ "container_id": id, "command": { "value": command } })
}

fn record(input: &Value) -> String {
    let call = call_body("ATTACH_CONTAINER_INPUT", input);
    format!("{}\n{call}", call.len())
}

const RECORDS: [&str; 2] = ["Content-Type: application/recordio", "Message-Content-Type: application/json"];

/// Attaches to a container's input, and sends nothing.
fn probe(curl: &Curl<'_>, id: &Value) -> u16 {
    let first = record(&json!({ "type": "CONTAINER_ID", "container_id": id }));
    curl.send("/api/v1", &["-H", RECORDS[0], "-H", RECORDS[1], "-d", &first]).0
}

#[test]
fn reports_usage() {
    let site = Site::new(&[]);
    let _agent = site.agent("--isolation=posix/cpu,posix/mem");
    site.start("big", &format!("x=$(head -c 20000000 /dev/zero | tr '\\0' x); {WAITS}"));
    let listed = || site.testbed.json(&["tasks", "--master", &site.master]).unwrap()["tasks"][0]["statistics"].take();
    site.until("`mesos tasks` has statistics", || listed()["mem_rss_bytes"].as_u64() > Some(20_000_000));
    for usage in [
        &site.get("/monitor/statistics")[0]["statistics"],
        &site.get("/containers")[0]["statistics"],
        &Curl(&site, None).ok("GET_CONTAINERS", &Value::Null)["containers"][0]["resource_statistics"],
    ] {
        assert!(usage["mem_rss_bytes"].as_u64() > Some(20_000_000) && usage["mem_limit_bytes"] == 64 << 20, "{usage}");
    }
    let table = site.testbed.run(&["ps", "--master", &site.master, "--timeout=30"], TIMEOUT).stdout;
    let row: Vec<_> = table.lines().nth(1).unwrap().split_whitespace().collect();
    assert!(row[1..4] == ["test", "big", "host-1"] && row[4].parse::<f64>().unwrap() > 19.0, "{table}");
}

#[test]
fn nested_and_standalone_containers_survive_a_restart() {
    let site = Site::new(&[]);
    let (agent, curl) = (site.agent(""), Curl(&site, None));
    site.start("web", WAITS);
    let kinds = [
        ("NESTED_CONTAINER", nested(&site, "old")),
        ("CONTAINER", nested(&site, "new")),
        ("CONTAINER", json!({ "value": "alone" })),
    ];
    for (kind, id) in &kinds {
        curl.ok(&format!("LAUNCH_{kind}"), &launch(id, "exec sleep 600"));
        assert_eq!(curl.call(&format!("LAUNCH_{kind}"), &launch(id, "true")).0, 202);
    }
    stop(agent, Signal::SIGKILL);
    let _agent = site.agent("");
    for (nested, standalone, count) in [(false, false, 1), (false, true, 2), (true, false, 3), (true, true, 4)] {
        let listed = curl.ok("GET_CONTAINERS", &json!({ "show_nested": nested, "show_standalone": standalone }));
        assert_eq!(listed["containers"].as_array().unwrap().len(), count, "{listed}");
    }
    for ((kind, id), signal) in kinds.iter().zip([None, Some(15), Some(15)]) {
        let [wait, kill, remove] = ["WAIT", "KILL", "REMOVE"].map(|verb| format!("{verb}_{kind}"));
        let member = json!({ "container_id": id, "signal": signal });
        let mut waiter = curl.start("/api/v1", &[JSON, "-d", &call_body(&wait, &member)]);
        assert!(curl.call(&remove, &member).0 == 409 && waiter.runs());
        curl.ok(&kill, &member);
        assert_eq!(curl.ok(&wait, &member)["exit_status"], signal.unwrap_or(9));
        assert_eq!(waiter.wait(TIMEOUT).stdout, curl.call(&wait, &member).1);
        curl.ok(&remove, &member);
        assert_eq!([curl.call(&wait, &member).0, curl.call(&kill, &member).0], [404, 404]);
    }
    for (kind, member, status) in [
        ("LAUNCH_CONTAINER", launch(&json!({ "value": "a", "parent": { "value": "none" } }), "true"), 404),
        ("LAUNCH_CONTAINER", launch(&json!({ "value": "a/b" }), "true"), 400),
        ("LAUNCH_CONTAINER", json!({ "container_id": { "value": "a" } }), 400),
        ("LAUNCH_NESTED_CONTAINER", launch(&json!({ "value": "a" }), "true"), 400),
        ("KILL_CONTAINER", json!({ "container_id": { "value": "a" }, "signal": -1 }), 400),
        ("ATTACH_CONTAINER_OUTPUT", json!({ "container_id": { "value": "a" } }), 404),
        ("PRUNE_IMAGES", json!({}), 200),
    ] {
        assert_eq!(curl.call(kind, &member).0, status, "{kind} {member}");
    }
    site.finish("web");
}

#[test]
fn streams_over_http() {
    let site = Site::new(&[]);
    let (_agent, curl) = (site.agent("--http_heartbeat_interval=100ms"), Curl(&site, None));
    site.start("web", WAITS);
    let open = |kind: &str, member: &Value| {
        let mut stream = curl.start("/api/v1", &[JSON, "-HAccept: application/recordio", "-d", &call_body(kind, member)]);
        stream.wait_for("HEARTBEAT", TIMEOUT);
        stream
    };
    let exit_status = |id: &Value| curl.ok("WAIT_CONTAINER", &json!({ "container_id": id }))["exit_status"].take();

    let id = nested(&site, "cat");
    let mut session = open("LAUNCH_NESTED_CONTAINER_SESSION", &launch(&id, "cat; exit 3"));
    assert_eq!(probe(&curl, &id), 200);
    let mut input = http::connect(&format!("127.0.0.1:{}", site.port), TIMEOUT).unwrap();
    write!(
        input,
        "POST /api/v1 HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n{}\r\n\r\n",
        RECORDS.join("\r\n")
    )
    .unwrap();
    let mut send = |member: Value| {
        input.write_all(format!("{:x}\r\n{}\r\n", record(&member).len(), record(&member)).as_bytes()).unwrap()
    };
    let stdin =
        |data| json!({ "type": "PROCESS_IO", "process_io": { "type": "DATA", "data": { "type": "STDIN", "data": data } } });
    send(json!({ "type": "CONTAINER_ID", "container_id": id }));
    send(stdin("aGkK"));
    session.wait_for(r#"{"type":"STDOUT","data":"aGkK"}"#, TIMEOUT);
    assert_eq!(probe(&curl, &id), 409);
    send(stdin(""));
    let mut status = [0; 12];
    input.read_exact(&mut status).unwrap();
    assert_eq!((&status, session.wait(TIMEOUT).status, exit_status(&id)), (b"HTTP/1.1 200", 0, json!(3 << 8)));

    let id = nested(&site, "abandoned");
    drop(open("LAUNCH_NESTED_CONTAINER_SESSION", &launch(&id, "sleep 600")));
    assert_eq!(exit_status(&id), 9);

    let output = open("ATTACH_CONTAINER_OUTPUT", &json!({ "container_id": id["parent"] }));
    site.finish("web");
    let output = output.wait(TIMEOUT);
    assert!(output.status == 0 && output.stdout.contains("ZG9uZQ"), "{output:?}");
}

#[test]
fn users_enter_only_their_own_containers() {
    let Some(site) = skip::needs_root().then(|| Site::new(&[])) else { return };
    let _agent = site.agent("--http_heartbeat_interval=100ms");
    site.submit("web", TaskInfo::command(WAITS).user("daemon"));
    site.reaches("web", TaskState::Running);
    let [root, owner, other] = [None, Some(DAEMON), Some(NOBODY)].map(|uid| Curl(&site, uid));
    let session = |curl: &Curl<'_>, name: &str, user: &str| {
        let member = json!({ "container_id": nested(&site, name), "command": { "value": "cat", "user": user } });
        let mut session = curl.start("/api/v1", &[JSON, "-d", &call_body("LAUNCH_NESTED_CONTAINER_SESSION", &member)]);
        session.wait_for("HEARTBEAT", TIMEOUT);
        (session, nested(&site, name))
    };
    let ((_own, own), (_shell, shell)) = (session(&owner, "own", "daemon"), session(&root, "shell", "root"));
    assert_eq!([probe(&owner, &own), probe(&other, &own), probe(&owner, &shell)], [200, 403, 403]);
    for kind in ["LAUNCH_CONTAINER", "WAIT_CONTAINER", "KILL_CONTAINER", "REMOVE_CONTAINER", "ATTACH_CONTAINER_OUTPUT"] {
        assert_eq!(other.call(kind, &launch(&own, "true")).0, 403, "{kind}");
    }
    let id = nested(&site, "new");
    let volumes = json!([{ "host_path": site.testbed.path("etc"), "container_path": "etc", "mode": "RO" }]);
    for member in [
        launch(&json!({ "value": "alone" }), "true"),
        launch(&json!({ "value": "inner", "parent": shell }), "true"),
        json!({ "container_id": id, "command": { "value": "true", "user": "root" } }),
        json!({ "container_id": id, "command": { "value": "true" }, "container": { "type": "MESOS", "volumes": volumes } }),
    ] {
        assert_eq!(owner.call("LAUNCH_CONTAINER", &member).0, 403, "{member}");
    }
    owner.ok("LAUNCH_CONTAINER", &launch(&id, "exit $(id -u)"));
    assert_eq!(owner.ok("WAIT_CONTAINER", &json!({ "container_id": id }))["exit_status"], DAEMON << 8);
}

#[test]
fn changes_need_write_credentials() {
    let site = Site::new(&[]);
    let _agent = site
        .agent(r#"--authenticate_http_readwrite '--http_credentials={"credentials":[{"principal":"ops","secret":"pw"}]}'"#);
    let (curl, member) = (Curl(&site, None), launch(&json!({ "value": "a" }), "true"));
    for kind in ["LAUNCH_CONTAINER", "LAUNCH_NESTED_CONTAINER_SESSION", "KILL_CONTAINER", "REMOVE_CONTAINER", "PRUNE_IMAGES"]
    {
        assert_eq!(curl.call(kind, &member).0, 401, "{kind}");
    }
    assert_eq!(probe(&curl, &member["container_id"]), 401);
    assert_eq!(curl.send("/api/v1", &["-uops:pw", JSON, "-d", &call_body("LAUNCH_CONTAINER", &member)]).0, 200);
}

/// Runs its arguments on a terminal, and types into it.
const TYPIST: &str = r#"
import fcntl, os, pty, struct, sys, termios
def resize(fd, rows, columns): fcntl.ioctl(fd, termios.TIOCSWINSZ, struct.pack('4H', rows, columns, 0, 0))
pid, fd = pty.fork()
if pid == 0:
    resize(0, 31, 97)
    os.execv(sys.argv[1], sys.argv[1:])
def expect(text):
    seen = b''
    while text not in seen:
        seen += os.read(fd, 4096)
        print(seen[-80:], flush=True)
expect(b'31 97')
os.write(fd, b'typed\r')
expect(b'<typed>')
resize(fd, 40, 120)
expect(b'40 120')
os.write(fd, b'\x03')
status = os.waitpid(pid, 0)[1]
assert termios.tcgetattr(fd)[3] & termios.ECHO, 'the terminal is still raw'
sys.exit(os.WEXITSTATUS(status))
"#;

#[test]
fn exec_passes_streams_status_and_terminal() {
    let site = Site::new(&[]);
    let agent = site.agent("");
    site.submit("web", TaskInfo::command(WAITS).env("COLOUR", "red"));
    site.reaches("web", TaskState::Running);
    let shell = |script: &str| {
        let mut command = site.testbed.command_at("sh", &["-c", script, &site.testbed.mesos(), TYPIST]);
        command.env("MESOS_MASTER", &site.master);
        site.testbed.launch(command)
    };
    for (script, status, stdout, stderr) in [
        ("$0 exec web -- sh -c 'cat; ls stdout; echo $COLOUR >&2; exit 3'", 3, "stdout\n", "red\n"),
        ("$0 exec web -- echo 'a  $b'", 0, "a  $b\n", ""),
        ("$0 exec web -- sh -c 'exec >&- 2>&-; sleep 0.3; kill $$'", 143, "", ""),
        ("head -c 1000000 /dev/urandom >in; $0 exec -i web cat <in | cmp - in", 0, "", ""),
        ("yes | $0 exec -i web -- head -n 1", 0, "y\n", ""),
        ("$0 exec none true", 125, "", "there is no task none"),
    ] {
        let ended = shell(script).wait(TIMEOUT);
        assert!(ended.status == status && ended.stdout == stdout && ended.stderr.contains(stderr), "{script}: {ended:?}");
    }
    let missing = shell("$0 exec web no-such-program").wait(TIMEOUT);
    assert!(missing.status >= 125 && missing.stderr.contains("no-such-program"), "{missing:?}");
    let script = r#"python3 -c "$1" $0 exec -it web -- sh -c \
        'trap "exit 42" INT; stty size; read x; echo "<$x>"; while :; do stty size; sleep 0.1; done'"#;
    let typed = shell(script).wait(TIMEOUT);
    assert_eq!(typed.status, 42, "{typed:?}");

    let sleeper = || {
        let mut client = shell("exec $0 exec web -- sh -c 'echo $$; exec sleep 600'");
        client.wait_for("\n", TIMEOUT);
        (client.stdout().trim().parse::<i32>().unwrap(), client)
    };
    let (pid, client) = sleeper();
    assert_eq!(stop(client, Signal::SIGINT), 130);
    site.until("the command ends with its client", || !runs(pid));
    let (pid, client) = sleeper();
    stop(agent, Signal::SIGKILL);
    assert_eq!(client.wait(TIMEOUT).status, 125);
    site.until("the command ends with the agent", || !runs(pid));
}

#[test]
fn exec_in_an_image_and_prune() {
    let Some(image) = Image::busybox().filter(|_| skip::needs_root()) else { return };
    let site = Site::new(&[]);
    image.layer(&Tar::default().file("marker", "inside\n")).save(&site.testbed.path("home"), "app");
    let flags =
        "--image_providers=docker --docker_registry=$HOME --docker_store_dir=store --isolation=namespaces/pid,posix/rlimits";
    let (_agent, curl) = (site.agent(flags), Curl(&site, None));
    let rlimits = r#"--rlimits={"rlimits": [{"type": "RLMT_NOFILE", "soft": 99, "hard": 99}]}"#;
    let command = "--command=until [ -e go ]; do sleep 0.1; done; [ -t 0 ] && [ $(ulimit -n) = 99 ]";
    let mut task = site.testbed.start(&[
        "execute",
        "--master",
        &site.master,
        "--name=a",
        "--docker_image=app",
        "--tty",
        rlimits,
        command,
    ]);
    task.wait_for("TASK_RUNNING", TIMEOUT);
    curl.ok("PRUNE_IMAGES", &json!({}));
    let ended = site.testbed.run(&["exec", "--master", &site.master, "a", "--", "sh", "-c", "cat /marker; ps"], TIMEOUT);
    assert!(ended.stdout.starts_with("inside\n") && ended.stdout.contains("until"), "{ended:?}");
    assert!(!ended.stdout.contains("--registry=in_memory"), "the host's processes are visible: {ended:?}");
    site.go("a");
    let ended = task.wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{ended:?}");
    site.until("the container is gone", || site.get("/state")["frameworks"] == json!([]));
    let kept = |member: Value| {
        curl.ok("PRUNE_IMAGES", &member);
        !site.testbed.launch(site.testbed.command_at("find", &["store", "-name", "marker"])).wait(TIMEOUT).stdout.is_empty()
    };
    assert!(kept(json!({ "excluded_images": [{ "type": "DOCKER", "docker": { "name": "app" } }] })));
    site.until("the image is removed", || !kept(json!({})));
}

/// Runs in a new network namespace, with the client in a second one.
const TWO_HOSTS: &str = r#"
set -e
unshare --net sleep 600 & other=$!
until [ "$(readlink /proc/$other/ns/net)" != "$(readlink /proc/$$/ns/net)" ]; do sleep 0.05; done
there() { nsenter -t $other --net "$@"; }
ip link add name one type veth peer name two netns $other
ip link set lo up; ip address add 192.0.2.1/24 dev one; ip link set one up
there sh -c 'ip link set lo up; ip address add 192.0.2.2/24 dev two; ip link set two up'
$0 cluster new-key key; $0 cluster new-key wrong
export MESOS_CLUSTER_KEY=$PWD/key MESOS_MASTER=192.0.2.1
$0 master --ip=192.0.2.1 --hostname=one --registry=in_memory --quiet &
$0 agent --ip=192.0.2.1 --hostname=one --work_dir=work '--resources=cpus:1;mem:128' --quiet &
$0 resolve --timeout=1mins 192.0.2.1
$0 execute --name=web --command='sleep 600' >updates &
until grep -q TASK_RUNNING updates; do sleep 0.1; done
echo remote | there $0 exec -i web -- sh -c 'tr a-z A-Z; exit 5' || echo "right key: $?"
there $0 exec --cluster-key=wrong web true || echo "wrong key: $?"
"#;

#[test]
fn exec_from_another_host() {
    let testbed = Testbed::default();
    if testbed.launch(testbed.command_at("unshare", &["--net", "ip", "link", "add", "type", "veth"])).wait(TIMEOUT).status
        != 0
    {
        return skip::skip("needs network namespaces and iproute2");
    }
    let ended =
        testbed.launch(testbed.command_at("unshare", &["--net", "sh", "-c", TWO_HOSTS, &testbed.mesos()])).wait(TIMEOUT);
    assert!(ended.stdout.ends_with("REMOTE\nright key: 5\nwrong key: 125\n"), "{ended:?}");
}
