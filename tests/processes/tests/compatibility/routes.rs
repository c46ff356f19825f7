//! The daemons still serve the released HTTP routes. `tests/fixtures/README.md` describes the lists.

use std::fs;

use mesos_conformance::{Program, TIMEOUT, Testbed, http, ports};
use serde_json::Value;

use super::fixture;

/// How the routers refuse a route that they lack. The status alone could also mean a missing object.
const UNKNOWN_ROUTE: [&str; 6] =
    ["no endpoint", "no such endpoint", "no such call", "URI not found", "is not allowed for", "unknown or not supported"];

struct Daemon<'a> {
    testbed: &'a Testbed,
    address: String,
    program: Program,
}

impl<'a> Daemon<'a> {
    fn start(testbed: &'a Testbed, name: &str, master_port: u16) -> Daemon<'a> {
        let port = if name == "master" { master_port } else { ports::free() };
        // The routes work without the outside systems, so nothing listens here.
        let absent = format!("127.0.0.1:{}", ports::free());
        let line = match name {
            "master" | "agent" => format!("{name} --port={port} --work_dir={name}"),
            "marathon" | "chronos" => format!("{name} --http_port={port}"),
            "dns" => format!("dns --http_port={port} --port={}", ports::free()),
            "events" => format!("events api --port={port} --backends={absent} --payload_key={}", "k".repeat(32)),
            "myriad" => format!("start myriad --port={port} --resource_manager=http://{absent}"),
            "kubernetes" => {
                let identity = rcgen::generate_simple_self_signed(["bridge".to_owned()]).unwrap();
                fs::write(testbed.path("pem"), identity.cert.pem() + &identity.signing_key.serialize_pem()).unwrap();
                format!(
                    "start kubernetes --port={port} --api_servers=https://{absent} --api_ca_file=pem --api_cert_file=pem"
                )
            }
            _ => format!("start {name} --port={port}"),
        };
        let mut command = testbed.command(&Vec::from_iter(line.split(' ')));
        command.env("MESOS_MASTER", format!("127.0.0.1:{master_port}"));
        Daemon { testbed, address: format!("127.0.0.1:{port}"), program: testbed.launch(command) }
    }

    /// Waits for `/help` to list these paths, because actors add their routes as they start. Returns the missing ones.
    fn unlisted<'p>(&self, mut paths: Vec<&'p str>) -> Vec<&'p str> {
        self.testbed.eventually(TIMEOUT, || {
            let help = self.request("GET", "/help?format=json", "");
            let listed: Vec<Value> = serde_json::from_str(&help.body).unwrap();
            paths.retain(|path| !listed.iter().any(|route| route["path"] == *path));
            paths.is_empty()
        });
        paths
    }

    /// Repeats a request until the daemon listens and has recovered.
    fn request(&self, method: &str, path: &str, body: &str) -> http::Answer {
        let mut answer = None;
        self.testbed.eventually(TIMEOUT, || {
            answer = http::request(&self.address, method, path, body, TIMEOUT).ok();
            answer.as_ref().is_some_and(|answer| answer.status != 503)
        });
        answer.unwrap_or_else(|| panic!("{method} {path} got no response: {}", self.program.stderr()))
    }

    /// Sends the request of a line `METHOD PATH STATUS [BODY]`. The error is the unexpected response.
    fn check(&self, line: &str) -> Result<(), http::Answer> {
        let mut words = line.splitn(4, ' ');
        let [method, path, expected, body] = [(); 4].map(|()| words.next().unwrap_or_default());
        let answer = self.request(method, path, body);
        let is_unknown = answer.status >= 400 && UNKNOWN_ROUTE.iter().any(|text| answer.body.contains(text));
        let found = if is_unknown { "unknown".to_owned() } else { answer.status.to_string() };
        if found == expected { Ok(()) } else { Err(answer) }
    }
}

#[test]
fn routes_of_0_4_0_are_served() {
    assert_served("0.4.0");
}

#[test]
fn routes_of_0_5_0_are_served() {
    assert_served("0.5.0");
}

fn assert_served(release: &str) {
    let list = fs::read_to_string(fixture(release).join("routes.txt")).unwrap();
    let testbed = Testbed::default();
    let master_port = ports::free();
    let mut daemons = Vec::new();
    let mut broken = Vec::new();
    for section in list.split("\n\n") {
        let (heading, lines) = section.split_once('\n').unwrap();
        let name = heading.trim_matches(['[', ']']);
        let (paths, requests): (Vec<_>, Vec<_>) = lines.lines().partition(|line| line.starts_with('/'));
        let daemon = Daemon::start(&testbed, name, master_port);
        for path in daemon.unlisted(paths) {
            broken.push(format!("{name}: /help lacks {path}"));
        }
        for line in requests {
            if let Err(answer) = daemon.check(line) {
                broken.push(format!("{name}: {line}: got {} {:.200}", answer.status, answer.body));
            }
        }
        daemons.push(daemon);
    }
    assert!(broken.is_empty(), "released routes must keep working:\n{}", broken.join("\n"));
}
