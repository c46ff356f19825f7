//! `mesos service` and `mesos package` against `mesos local`. `tests/systems/catalogue` has the real programs.

mod consent;
mod data;
mod removal;
mod runs;
mod stopping;

use std::{
    collections::BTreeSet,
    fs,
    net::{TcpListener, TcpStream},
};

use mesos_conformance::{TIMEOUT, clusters::Local, docker, image::digest, ports, skip};
use serde_json::Value;

use crate::chronos;

pub(crate) struct Cluster(Local);

impl std::ops::Deref for Cluster {
    type Target = Local;

    fn deref(&self) -> &Local {
        &self.0
    }
}

impl Cluster {
    fn start(agents: usize) -> Cluster {
        Cluster::with("services", agents)
    }

    pub(crate) fn with(framework: &str, agents: usize) -> Cluster {
        let (with, port) = (format!("--with={framework}"), format!("--{framework}_port=0"));
        Cluster(Local::start(agents, &[&with, &port, "--resources=cpus:4;mem:2048;disk:1024"]))
    }

    /// One member of each instance.
    fn column(&self, pattern: &str, member: &str) -> Vec<Value> {
        let instances: Vec<Value> =
            serde_json::from_str(&self.expect(&format!("service ps {pattern} --json"), 0, &[])).unwrap();
        instances.iter().map(|instance| instance[member].clone()).collect()
    }

    /// `$DIR` in the text becomes the test's directory.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let path = self.testbed.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text.replace("$DIR", self.testbed.path("").to_str().unwrap())).unwrap();
    }

    fn read(&self, name: &str) -> String {
        chronos::read(&self.testbed, name)
    }
}

#[test]
fn manual_works() {
    let Some(testbed) = chronos::testbed().filter(|_| docker::isolate()) else { return };
    let mut local = testbed.start(&["local", "--with=services", chronos::RESOURCES]);
    local.wait_for("Ctrl-C", TIMEOUT);
    let output = chronos::follow(&testbed, "docs/services.md");
    assert!(output.contains("2/2 ready\nhello\nremoving hello with 2 instances\nhello is removed"), "{output}");
}

#[test]
fn settings_are_not_below_the_file_etc_services() {
    let Some(testbed) = chronos::testbed() else { return };
    fs::create_dir_all(testbed.path("etc/mesos-services/conf")).unwrap();
    fs::write(testbed.path("etc/services"), "ssh 22/tcp\n").unwrap();
    fs::write(testbed.path("etc/mesos-services/conf/port"), "eighty").unwrap();
    let ended = testbed.run(&["start", "services", "--master=127.0.0.1:1"], TIMEOUT);
    assert!(ended.status != 0 && ended.stderr.contains("eighty"), "{ended:?}");
}

const DATABASE: &str = r#"
name: shop
options:
  greeting: {type: string, default: "it's `me` $(id)"}
  broken: {type: boolean, default: false}
services:
  db:
    stateful: true
    instances: 2
    volume: 10
    settle: 200ms
    update: {watch: 1s}
    ports: [client]
    files:
      conf/peers: "{{ peers | map(attribute='name') | join(' ') }}"
    hooks:
      init: echo {{ options.greeting }} >> data/born
      join: echo "join $SERVICE_INDEX" >> $DIR/events
      leave: echo "leave $SERVICE_INDEX" >> $DIR/events
      reload: cp conf/peers $DIR/peers-$SERVICE_INDEX
    role_probe: {command: "echo noise; echo {{ 'leader' if instance.index == 0 else 'follower' }}", interval: 200ms}
    ready: {command: test -e data/up && test -e started, interval: 100ms}
    command: |
      {% if options.broken %}
      echo no such table >&2; exit 3
      {% endif %}
      cat "$SERVICE_DATA/born"; touch data/up started; exec sleep 1000
  web:
    depends_on: [db]
    command: echo "uses $DB_ADDRESSES"; touch started; exec sleep 1000
    ready: {command: test -e started, interval: 100ms}
"#;

#[test]
fn stack_with_hooks_from_up_to_down() {
    let cluster = Cluster::start(2);
    cluster.write("typo.yaml", &DATABASE.replace("volume:", "volme:"));
    cluster.expect("service up typo.yaml", 1, &[r#"typo.yaml: line 10: unknown member "volme"; did you mean "volume"?"#]);
    cluster.write("shop.yaml", DATABASE);
    cluster.expect("service plan shop.yaml", 0, &["start db with 2 instances"]);
    cluster.expect("service show shop", 1, &["there is no stack"]);
    cluster.expect("service up shop.yaml --wait", 0, &["shop is running: 3/3 ready"]);
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.column("shop.d*", "role") == ["leader", "follower"]));
    let endpoints = cluster.expect("service endpoints shop.db", 0, &[]);
    assert_eq!(BTreeSet::from_iter(endpoints.trim().split(',')).len(), 2);
    cluster.expect("service logs shop", 0, &["shop.db-1 | it's `me` $(id)\n", &format!("shop.web-0 | uses {endpoints}")]);

    // Only a file shows the members, so the instances reload it instead of restarting.
    let tasks = cluster.column("shop.db", "task");
    cluster.expect("service scale shop 3", 1, &["use one of shop.db, shop.web"]);
    cluster.expect("service scale shop.db 3 --wait", 0, &["4/4 ready"]);
    assert_eq!([cluster.read("peers-0"), cluster.read("peers-1")], ["db-0 db-1 db-2"; 2]);
    cluster.expect("service scale shop.db 2 --wait", 0, &["3/3 ready"]);
    assert_eq!((cluster.read("peers-0").as_str(), cluster.column("shop.db", "task")), ("db-0 db-1", tasks));
    assert_eq!(cluster.read("events"), "join 0\njoin 1\njoin 2\nleave 2\n");

    cluster.expect(
        "service up --name shop --set broken=true --wait",
        1,
        &["back at revision 1", "status 3", "no such table"],
    );
    cluster.expect("service replace shop.db-1", 1, &["add --force"]);
    cluster.expect("service down shop --wait", 0, &["keeps its volumes"]);
    assert_eq!(cluster.expect("service volumes", 0, &[]).matches("kept").count(), 3);
    cluster.expect("service up --name shop --set greeting=later --wait", 0, &["2 on their kept volumes"]);
    assert_eq!(cluster.expect("service logs shop.db-0", 0, &[]), "shop.db-0 | it's `me` $(id)\n");
    assert_eq!(cluster.expect("service endpoints shop.db", 0, &[]), endpoints);
    cluster.expect("service down shop --destroy-data --wait", 0, &["shop is removed"]);
    assert!(cluster.testbed.eventually(TIMEOUT, || !cluster.expect("volumes list", 0, &[]).contains("shop.db")));
}

#[test]
fn count_follows_a_command_and_cpu_use() {
    let cluster = Cluster::start(1);
    let source = "
name: auto
services:
  queue:
    command: exec sleep 1000
    autoscale: {min: 1, max: 4, command: cat $DIR/length, target: 10, interval: 200ms, cooldown: 1s}
  busy:
    command: while [ $SERVICE_INDEX = 0 ] && [ ! -e $DIR/calm ]; do true; done; exec sleep 1000
    cpus: 0.01
    autoscale: {min: 1, max: 2, cpu: 0.5, interval: 1s, cooldown: 1s}
";
    cluster.write("auto.yaml", source);
    cluster.write("length", "many");
    cluster.expect("service up auto.yaml --detach", 0, &[]);
    let has = |service: &str, count: usize| {
        cluster.testbed.eventually(TIMEOUT, || cluster.column(service, "state") == vec!["ready"; count])
    };
    assert!(has("auto.busy", 2));
    cluster.write("calm", "");
    assert!(
        cluster.testbed.eventually(TIMEOUT, || cluster.column("auto.queue", "message")
            == ["autoscale.command printed no number: many"])
    );
    for (length, count) in [("25", 3), ("1000", 4), ("0", 1)] {
        cluster.write("length", length);
        assert!(has("auto.queue", count));
    }
    assert!(has("auto.busy", 1));
    cluster.expect("service scale auto.queue 2", 1, &["scales by itself"]);
}

#[test]
fn package_comes_from_a_repository_and_its_program_from_an_archive() {
    let cluster = Cluster::start(1);
    let package = |version: &str| {
        format!(
            "name: greeter\npackage: {{version: '{version}', description: Greets, notes: Be nice}}\nprogram: {{needs: [greet]}}\n\
             services: {{main: {{command: 'greet {version} && touch up && exec sleep 1000', ready: {{command: test -e up}}, \
             update: {{watch: 100ms}}}}}}"
        )
    };
    cluster.write("repo/greeter.yaml", &package("1"));
    cluster.write("greeter-1/bin/greet", "#!/bin/sh\necho hello from version $1\n");
    let pack = "chmod +x greeter-1/bin/greet && tar czf program.tgz greeter-1 && tar czf repo.tgz repo";
    assert!(
        cluster
            .testbed
            .command_at("/bin/sh", &["-c", pack])
            .current_dir(cluster.testbed.path(""))
            .status()
            .unwrap()
            .success()
    );
    cluster.expect("package repo add mine repo.tgz", 0, &["mine"]);
    cluster.expect("package search greet", 0, &["greeter  1"]);
    cluster.expect("package describe greeter", 0, &["sha256", "Be nice"]);
    cluster.expect("package install greter", 1, &[r#"did you mean "greeter"?"#]);
    for flag in ["--dry-run", "--wait"] {
        cluster.expect(
            &format!("package install greeter {flag}"),
            1,
            &["checked agents", "greet is not on PATH; install it"],
        );
    }
    cluster.expect("service show greeter", 1, &["there is no stack"]);
    cluster.expect("package install greeter --set path=/none --wait", 1, &["greet is not on PATH; install it"]);
    cluster.expect("package install greeter --set path=/other --detach", 0, &["revision 2"]);

    let archive = cluster.testbed.path("program.tgz");
    let checksum = digest(fs::read(&archive).unwrap()).replace("sha256:", "");
    let upgrade = format!("package upgrade greeter --set url={} --set path=greeter-1 --set sha256", archive.display());
    cluster.expect(&format!("{upgrade}={} --detach", "0".repeat(64)), 0, &["for program"]);
    let names_checksum = || cluster.column("greeter", "message")[0].as_str().is_some_and(|text| text.contains(&checksum));
    assert!(cluster.testbed.eventually(TIMEOUT, names_checksum));
    cluster.expect(&format!("{upgrade}={checksum} --wait"), 0, &["1/1 ready"]);

    cluster.write("repo/greeter-2.yaml", &package("2"));
    cluster.expect("package repo add mine repo", 0, &[]);
    cluster.expect("package upgrade greeter --wait", 0, &["for command"]);
    cluster.expect("package list", 0, &["greeter 2"]);
    cluster.expect("service logs greeter", 0, &["hello from version 2"]);
    cluster.expect("service rollback greeter --wait", 0, &["1/1 ready"]);
    cluster.expect("service logs greeter", 0, &["hello from version 1"]);
    cluster.expect("package uninstall greeter --wait", 0, &["removed"]);
}

#[test]
fn load_balancer_and_dns_serve_a_service() {
    // The instances listen on ports of the default range.
    if skip::needs_program("haproxy").is_none() || !docker::isolate() {
        return;
    }
    let cluster = Cluster::start(1);
    let [port, dns_port, stats, by_id] = [(); 4].map(|()| ports::free());
    let source = format!(
        "name: shop\noptions: {{text: {{type: string, default: one}}}}\nservices:\n  web:\n    instances: 2\n    \
         ports: [{{name: http, service_port: {port}}}]\n    labels: {{HAPROXY_GROUP: external, HAPROXY_0_MODE: http, HAPROXY_0_TIMEOUT_SERVER: 120s}}\n    \
         files: {{index.html: '{{{{ options.text }}}}'}}\n    ready: {{http: /, interval: 200ms}}\n    \
         update: {{batch: 2, watch: 1s}}\n    command: exec python3 -m http.server $PORT\n"
    );
    cluster.write("shop.yaml", &source);
    cluster.expect("service up shop.yaml --wait", 0, &[]);
    let announced = cluster.program.stdout();
    let scheduler = announced.lines().find_map(|line| line.strip_prefix("services at ")).unwrap();
    let flags = format!("--bind-addr 127.0.0.1 --dont-bind-http-https --stats-port {stats} --app-id-port {by_id}");
    // The load balancer cannot have the port at first.
    let rival = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let mut lb =
        cluster.start_command(&format!("lb --services {scheduler} --group external --haproxy-config haproxy.cfg {flags}"));
    let _dns = cluster.start_command(&format!("dns --port {} --http_port {dns_port}", ports::free()));
    let get = |port: u16, path: &str| {
        let url = format!("http://127.0.0.1:{port}{path}");
        cluster.testbed.launch(cluster.testbed.command_at("curl", &["-s", "--noproxy", "*", &url])).wait(TIMEOUT).stdout
    };
    let is_reported = || cluster.expect("status", 0, &[]).contains("web: port 0 is not exposed");
    assert!(cluster.testbed.eventually(TIMEOUT, is_reported), "{}", lb.stderr());
    for line in ["status shop", "why shop", "why service shop.web"] {
        cluster.expect(line, 0, &["load balancer 127.0.0.1: web: port 0 is not exposed", "cannot bind"]);
    }
    drop(rival);
    // A changed snapshot makes the load balancer try again at once.
    cluster.expect("service restart shop --wait", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || get(port, "/") == "one" && !is_reported()), "{}", lb.stderr());
    cluster.write("invalid.yaml", &source.replace("TIMEOUT_SERVER", "BACKEND_NETWORK_ALLOWED_ACL"));
    cluster.expect("service up invalid.yaml", 1, &["services.web.labels", "must list IP addresses"]);
    let lists_both = || get(dns_port, "/v1/services/_http._web-shop._tcp.services.mesos").matches("\"port\"").count() == 2;
    assert!(cluster.testbed.eventually(TIMEOUT, lists_both));

    cluster.expect("service up --name shop --set text=two --wait", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || get(port, "/") == "two"));
    cluster.expect("stop shop", 0, &[]);
    let has_no_backend = || !fs::read_to_string(cluster.testbed.path("haproxy.cfg")).unwrap().contains("\n  server ");
    assert!(cluster.testbed.eventually(TIMEOUT, has_no_backend));
    assert!(get(port, "/").contains("503"), "the stopped stack keeps its port");
    cluster.expect("service down shop --wait", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || TcpStream::connect(("127.0.0.1", port)).is_err()));
    lb.interrupt();
    lb.wait_until("it exits", TIMEOUT, |lb| !lb.runs());
}
