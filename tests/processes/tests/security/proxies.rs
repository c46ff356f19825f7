//! Masters that listen on all addresses and advertise one, in a network namespace of their own.

use mesos_conformance::{Ended, TIMEOUT, Testbed, skip};

/// A connection to one of these addresses also comes from it.
const NETWORK: &str = r#"
set -e
ip link set lo up
for host in 1 2 3; do ip address add 10.0.0.$host/32 dev lo; done
unset http_proxy HTTP_PROXY https_proxy HTTPS_PROXY
"#;

/// `$0` is the program. `None` if the test was skipped.
fn run(script: &str) -> Option<Ended> {
    skip::needs_program("curl")?;
    let testbed = Testbed::default();
    let run = |script: &str| {
        let words = ["--net", "sh", "-c", &format!("{NETWORK}{script}"), &testbed.mesos()];
        testbed.launch(testbed.command_at("unshare", &words)).wait(TIMEOUT)
    };
    if run("").status != 0 {
        skip::skip("needs network namespaces and iproute2");
        return None;
    }
    Some(run(script))
}

const FOLLOWER: &str = r#"
for port in 5051 5052; do
    $0 master --insecure --ip=0.0.0.0 --advertise_ip=10.0.0.1 --port=$port --work_dir=$port \
        --masters=10.0.0.1:5051,10.0.0.1:5052 >$port.log 2>&1 &
done
status() { curl -s -o /dev/null -w '%{http_code}' "$@"; }
until [ "$(status 10.0.0.1:5051/master/slaves) $(status 10.0.0.1:5052/master/slaves)" = "200 307" ] && leader=5051 follower=5052 ||
    { [ "$(status 10.0.0.1:5051/master/slaves) $(status 10.0.0.1:5052/master/slaves)" = "307 200" ] && leader=5052 follower=5051; }
do sleep 0.1; done

ask() {
    origin=$1; shift
    redirect=$(curl -s -o /dev/null -w '%{redirect_url}' "$@" $origin/master/redirect)
    inspected=$(curl -s "$@" $origin/inspect/tree | grep -o '@10.0.0.1:505[12]' | head -1)
    echo "$redirect $inspected $(status "$@" $origin/master/slaves)" | sed "s/$leader/LEADER/g; s/$follower/FOLLOWER/g"
}
ask 10.0.0.1:$follower
ask localhost:$follower
ask localhost:$follower --referer http://localhost:$follower/inspect/ui
ask localhost:$follower --referer http://localhost:$follower/
ask localhost:$follower --connect-to ::10.0.0.1:$follower
ask localhost:8443 --connect-to ::127.0.0.1:$follower
"#;

#[test]
fn follower_tells_its_own_host_from_a_tunnel() {
    let Some(ended) = run(FOLLOWER) else { return };
    // Where /master/redirect points, whose actors /inspect shows, and the status of /master/slaves.
    let expected = [
        "http://10.0.0.1:LEADER/ @10.0.0.1:FOLLOWER 307",
        "http://10.0.0.1:LEADER/ @10.0.0.1:FOLLOWER 200",
        "http://10.0.0.1:LEADER/ @10.0.0.1:FOLLOWER 200",
        "http://10.0.0.1:LEADER/ @10.0.0.1:LEADER 200",
        "http://localhost:FOLLOWER/ @10.0.0.1:LEADER 200",
        "http://localhost:8443/ @10.0.0.1:LEADER 200",
    ];
    assert_eq!(Vec::from_iter(ended.stdout.lines()), expected, "{ended:?}");
}

/// The host gives up the advertised address once the user exists.
const BEHIND_A_ROUTER: &str = r#"
$0 cluster new-key key >/dev/null
echo 'correct horse' >right; echo 'wrong guess' >wrong
$0 master --cluster-key=key --ip=0.0.0.0 --advertise_ip=10.0.0.1 --port=5050 --work_dir=master >log 2>&1 &
until curl -sf -o /dev/null 10.0.0.1:5050/master/redirect; do sleep 0.1; done
$0 user add ada --administrator --password-file=right --cluster-key=key --master=10.0.0.1:5050 >/dev/null
fingerprint=$($0 login 10.0.0.1:5050 --user=ada --password-file=right 2>&1 | grep -o 'sha256:[0-9a-f]*' | head -1)
ip address delete 10.0.0.1/32 dev lo

log_in() { $0 login http://$1:5050 --user=ada --fingerprint=$fingerprint --password-file=$2 2>&1; }
for attempt in $(seq 30); do
    if log_in 10.0.0.2 wrong | grep -o 'too many failed logins'; then break; fi
done
log_in 10.0.0.3 right >&2 && echo 'ada is logged in'
grep -o 'source=[^ ]*' log | uniq
"#;

#[test]
fn relay_behind_a_router_locks_out_only_the_stranger() {
    let Some(ended) = run(BEHIND_A_ROUTER) else { return };
    assert_eq!(ended.stdout, "too many failed logins\nada is logged in\nsource=10.0.0.2\nsource=10.0.0.3\n", "{ended:?}");
}
