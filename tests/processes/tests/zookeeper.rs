//! `zk://` addresses, against Debian's ZooKeeper.

use std::{fs, net::TcpStream};

use libprocess::keys::ClusterKey;
use mesos_conformance::{Ended, Program, TIMEOUT, Testbed, binary, http, ports, workspace, zookeeper};
use nix::sys::signal::Signal;
use serde_json::Value;

struct Site {
    server: String,
    testbed: Testbed,
}

impl Site {
    fn new() -> Option<Site> {
        let testbed = Testbed::new(zookeeper::is_installed().then(binary::mesos)?);
        ClusterKey::generate().write(testbed.path("key")).unwrap();
        Some(Site { server: format!("127.0.0.1:{}", ports::free()), testbed })
    }

    /// Each `id` has its own data.
    fn zookeeper(&self, id: usize) -> Program {
        let mut server = self.testbed.launch(zookeeper::server(&self.testbed, &["env"], &self.server, id, &[]));
        server.wait_until("ZooKeeper listens", TIMEOUT, |_| TcpStream::connect(&self.server).is_ok());
        server
    }

    fn run(&self, words: &[&str]) -> Ended {
        self.testbed.start_with_key(words).wait(TIMEOUT)
    }

    #[track_caller]
    fn until(&self, words: &[&str], holds: impl Fn(&str) -> bool) -> String {
        let mut last = None;
        let held = self.testbed.eventually(TIMEOUT, || {
            let ended = last.insert(self.run(words));
            ended.status == 0 && holds(&ended.stdout)
        });
        assert!(held, "{words:?}: {last:?}");
        last.unwrap().stdout
    }

    fn leader(&self, url: &str) -> String {
        self.until(&["resolve", url], |_| true).trim().to_owned()
    }

    fn await_voters(&self, url: &str, count: usize) {
        self.until(&["masters", "--master", url], |table| table.matches("follower").count() + 1 == count);
    }

    fn kazoo(&self, words: &[&str]) -> Ended {
        let python = std::env::var_os("MESOS_TEST_PYTHON").expect("tests/run sets MESOS_TEST_PYTHON");
        let mut command = self.testbed.command_at(python, &[]);
        command.arg(workspace::root().join("tests/clients/zookeeper_nodes.py")).arg(&self.server).args(words);
        self.testbed.launch(command).wait(TIMEOUT)
    }

    /// Waits until a third-party client sees this leader and no other.
    #[track_caller]
    fn await_published(&self, leader: &str) -> Value {
        let mut nodes = Value::Null;
        let published = self.testbed.eventually(TIMEOUT, || {
            nodes = serde_json::from_str(&self.kazoo(&["/mesos"]).stdout).unwrap_or_default();
            nodes[0]["info"]["pid"] == format!("master@{leader}") && nodes[1].is_null()
        });
        assert!(published, "{nodes}");
        nodes[0].take()
    }
}

fn has_python() -> bool {
    let found = std::env::var_os("MESOS_TEST_PYTHON").is_some();
    if !found {
        mesos_conformance::skip::skip("needs MESOS_TEST_PYTHON, a Python with tests/clients/requirements.txt");
    }
    found
}

#[test]
fn cluster_forms_fails_over_and_outlives_zookeeper() {
    let Some(site) = Site::new().filter(|_| has_python()) else { return };
    let (_silent, dead) = ports::silent_host();
    let url = &format!("zk://ops:s3cret@{dead},{}/mesos", site.server);
    fs::create_dir(site.testbed.path("etc/mesos")).unwrap();
    fs::write(site.testbed.path("etc/mesos/zk"), format!("{url}\r\n")).unwrap();

    // Everything may start before ZooKeeper does.
    let ports = [(); 4].map(|()| ports::free());
    let master = |n: usize| site.testbed.daemon(ports[n], &["master", "--quorum=2"]);
    let mut masters = vec![master(0)];
    let mut agent = site.testbed.daemon(ports::free(), &["agent", "--resources=cpus:2;mem:512"]);
    let frameworks = ["marathon", "chronos"].map(|name| site.testbed.start_with_key(&[name, "--http_port=0"]));
    masters[0].wait_for("no server answers", TIMEOUT);
    agent.wait_for("no server answers", TIMEOUT);
    let zookeeper = site.zookeeper(1);
    masters[0].wait_for("1 of the 2 masters", TIMEOUT);
    let unresolved = site.run(&["resolve", url, "--timeout=1secs"]);
    assert!(unresolved.status != 0 && unresolved.stdout.is_empty(), "{unresolved:?}");

    masters.push(master(1));
    let first = site.leader(url);
    masters.push(master(2));
    site.await_voters(url, 3);
    master(3).wait_for("all that --quorum=2 allows", TIMEOUT);
    site.until(&["frameworks", "--master", url], |table| table.contains("marathon") && table.contains("chronos"));
    assert_eq!(site.run(&["run", "--master", url, "echo one"]).stdout, "one\n");

    let node = site.await_published(&first);
    assert!(node["name"].as_str().unwrap().starts_with("json.info_000"), "{node}");
    assert_eq!(format!("{}:{}", node["info"]["hostname"].as_str().unwrap(), node["info"]["address"]["port"]), first);
    assert!(site.kazoo(&["/mesos/json.info_0", "{}"]).stderr.contains("NoAuthError"));
    let mut dns =
        site.testbed.start_with_key(&["dns", "--master", url, &format!("--port={}", ports::free()), "--http_port=0"]);
    dns.wait_for("dns at ", TIMEOUT);
    let address = dns.stdout().trim().replace("dns at ", "");
    let leader_record = || http::get(&address, "/v1/services/_leader._tcp.mesos", TIMEOUT).unwrap().body;
    dns.wait_until("it knows the leader", TIMEOUT, |_| leader_record().contains(first.rsplit(':').next().unwrap()));
    drop(dns);

    let index = |address: &str| ports.iter().position(|port| address.ends_with(&format!(":{port}"))).unwrap();
    masters[index(&first)].signal(Signal::SIGKILL);
    let second = site.until(&["resolve", url], |leader| leader.trim() != first).trim().to_owned();
    site.await_published(&second);

    // Without ZooKeeper, a master restarts from its stored membership, and the agent follows another election.
    drop(zookeeper);
    masters[index(&first)] = master(index(&first));
    masters[index(&second)].signal(Signal::SIGKILL);
    assert_eq!(site.until(&["run", "--master", &first, "echo two"], |_| true), "two\n");

    let _wiped = site.zookeeper(2);
    site.await_published(&site.leader(url));
    for daemon in masters.iter().chain(&frameworks).chain([&agent]) {
        assert!(!daemon.stderr().contains("s3cret"), "{}", daemon.stderr());
    }
}

#[test]
fn a_path_belongs_to_one_cluster() {
    let Some(site) = Site::new().filter(|_| has_python()) else { return };
    let _zookeeper = site.zookeeper(1);
    let url = |path: &str| format!("zk://{}/{path}", site.server);
    let master = |port: u16, path: &str| site.testbed.daemon(port, &["master", "--quorum=1", "--zk", &url(path)]);

    let (old, new) = (ports::free(), ports::free());
    let first = master(old, "a/b");
    assert_eq!(site.leader(&url("a/b")), format!("127.0.0.1:{old}"));
    master(ports::free(), "a/b").wait_for("all that --quorum=1 allows", TIMEOUT);

    // The same cluster takes its path along to another address, once its leader has published the cluster id.
    assert!(site.testbed.eventually(TIMEOUT, || site.kazoo(&["/a/b"]).stdout.contains("json.info_")));
    drop(first);
    fs::rename(site.testbed.path(&old.to_string()), site.testbed.path(&new.to_string())).unwrap();
    let moved = master(new, "a/b");
    assert_eq!(site.leader(&url("a/b")), format!("127.0.0.1:{new}"));
    drop(moved);

    let members = fs::read_to_string(workspace::root().join("tests/fixtures/zookeeper/members-v1.json")).unwrap();
    assert_eq!(site.kazoo(&["/taken/log_replicas/members", &members]).status, 0);
    let mut stranger = master(new, "taken");
    stranger.wait_for("belongs to another cluster, whose masters are 127.0.0.1:1", TIMEOUT);
    assert_eq!(site.kazoo(&["/taken"]).stdout, "[]\n");
}

#[test]
fn recovered_master_replaces_the_published_members() {
    let Some(site) = Site::new() else { return };
    let _zookeeper = site.zookeeper(1);
    let url = &format!("zk://{}/mesos", site.server);
    let master = |port: u16| site.testbed.daemon(port, &["master", "--quorum=2", "--zk", url, "--zk_session_timeout=4secs"]);
    let [survivor, lost, new] = [(); 3].map(|()| ports::free());
    let masters = [survivor, lost].map(master);
    site.leader(url);
    site.until(&["weights", "set", "prod", "2.5", "--master", url], |_| true);
    drop(masters);

    assert_eq!(site.run(&["registry", "recover", &format!("--work_dir={survivor}")]).status, 0);
    let _masters = [survivor, new].map(master);
    site.until(&["weights", "--master", url], |table| table.contains("2.5"));
    let members = site.until(&["masters", "--master", url], |_| true);
    assert!(members.contains(&format!(":{new} ")) && !members.contains(&format!(":{lost} ")), "{members}");
}

#[test]
fn bad_settings_are_refused() {
    let testbed = Testbed::default();
    for (flags, expected) in [
        ("--zk=zk://127.0.0.1:1/mesos", "--quorum"),
        ("--zk=zk://127.0.0.1:1/mesos --quorum=0", "--quorum"),
        ("--zk=zk://u:s3cret@127.0.0.1:1 --quorum=1", "the path is missing"),
        ("--zk=zk://s3cret@127.0.0.1:1/m --quorum=1", "USER:PASSWORD"),
        ("--zk=zk://127.0.0.1:x/m --quorum=1", "is not a port"),
        ("--zk=zk://127.0.0.1:1/a//b --quorum=1", "is not a path"),
        ("--zk=zk:///m --quorum=1", "1 to 32 servers"),
        ("--zk=127.0.0.1:1,127.0.0.1:2,127.0.0.1:3 --quorum=1", "--quorum=2"),
    ] {
        let words: Vec<_> = ["master", "--port=0", "--work_dir=m"].into_iter().chain(flags.split(' ')).collect();
        let ended = testbed.run(&words, TIMEOUT);
        assert!(ended.status != 0 && ended.stderr.contains(expected) && !ended.stderr.contains("s3cret"), "{ended:?}");
    }
}
