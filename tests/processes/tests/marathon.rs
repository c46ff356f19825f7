//! Marathon and `mesos app` on real processes.

mod changes;
mod commands;
mod containers;
mod definitions;
mod failures;
mod recovery;

use std::{fs, time::Duration};

use libprocess::{
    http::{Client, Request},
    keys::ClusterKey,
    os::blocking::wait,
};
use mesos_conformance::{Ended, Program, TIMEOUT, Testbed, clusters::Masters, http, ports};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

const SERVER: &str = "exec python3 -m http.server --bind 127.0.0.1 $PORT0";

struct Site {
    /// The masters, then the other daemons in the order of their start.
    daemons: Vec<Program>,
    masters: Vec<String>,
    /// The address of the Marathon that was started last.
    marathon: String,
    client: Client,
    testbed: Testbed,
}

impl Site {
    fn with_masters(count: usize) -> Site {
        let testbed = Testbed::default();
        ClusterKey::generate().write(testbed.path("key")).unwrap();
        let Masters { programs, addresses, .. } = testbed.masters((0..count).map(|_| ports::free()), &[]);
        Site { daemons: programs, masters: addresses, marathon: String::new(), client: Client::start().unwrap(), testbed }
    }

    fn new(marathon_flags: &[&str]) -> Site {
        let mut site = Site::with_masters(1);
        site.add_agent(&[]);
        site.add_marathon(ports::free(), marathon_flags);
        site
    }

    fn start(&self, words: &[&str]) -> Program {
        let mut command = self.testbed.command(words);
        command.env("MESOS_CLUSTER_KEY", self.testbed.path("key")).env("MESOS_MARATHON", &self.marathon);
        self.testbed.launch(command)
    }

    fn add_daemon(&mut self, port: u16, words: &[&str]) {
        self.daemons.push(self.testbed.daemon(port, words));
    }

    fn add_agent(&mut self, flags: &[&str]) {
        let offered: Vec<_> = (0..8).map(|_| ports::free()).map(|port| format!("{port}-{port}")).collect();
        let (resources, masters) =
            (format!("--resources=cpus:4;mem:2048;disk:1024;ports:[{}]", offered.join(",")), self.masters.join(","));
        let words =
            ["agent", "--master", &masters, &resources, "--hostname=127.0.0.1", "--registration_backoff_factor=10ms"];
        self.add_daemon(ports::free(), &[&words, flags].concat());
    }

    fn add_marathon(&mut self, port: u16, flags: &[&str]) {
        let (masters, http_port) = (self.masters.join(","), format!("--http_port={port}"));
        self.daemons.push(self.start(&[&["marathon", "--master", &masters, &http_port], flags].concat()));
        self.marathon = format!("127.0.0.1:{port}");
        self.get("leader");
    }

    fn path(&self, name: &str) -> String {
        self.testbed.path(name).display().to_string()
    }

    fn lines(&self, name: &str) -> Vec<String> {
        fs::read_to_string(self.testbed.path(name)).unwrap_or_default().lines().map(String::from).collect()
    }

    #[track_caller]
    fn await_lines(&self, name: &str, count: usize) -> Vec<String> {
        assert!(self.testbed.eventually(TIMEOUT, || self.lines(name).len() >= count), "{name} has {:?}", self.lines(name));
        self.lines(name)
    }

    /// The status is 0 if Marathon is unreachable.
    fn send(&self, request: Request) -> (u16, Value) {
        let response = wait(self.client.request(&format!("http://{}", self.marathon), request, TIMEOUT));
        response.map_or((0, Value::Null), |response| {
            (response.status, serde_json::from_slice(&response.body).unwrap_or_default())
        })
    }

    #[track_caller]
    fn call(&self, method: &str, path: &str, body: Value) -> Value {
        let (status, body) = self.send(Request { method: method.into(), ..Request::post(&format!("/v2/{path}"), &body) });
        assert!((200..300).contains(&status), "{method} {path}: {status} {body}");
        body
    }

    #[track_caller]
    fn get(&self, path: &str) -> Value {
        self.until(path, |_| true)
    }

    #[track_caller]
    fn until(&self, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let mut last = (0, Value::Null);
        let held = self.testbed.eventually(TIMEOUT, || {
            std::thread::sleep(Duration::from_millis(50));
            last = self.send(Request::get(&format!("/v2/{path}")));
            last.0 == 200 && holds(&last.1)
        });
        assert!(held, "{path}: {} {}\n{}", last.0, last.1, self.daemons.last().unwrap().stderr());
        last.1
    }

    #[track_caller]
    fn mesos(&self, words: &[&str]) -> String {
        succeeded(self.start(words).wait(TIMEOUT))
    }

    fn deploy(&self, definition: &Value, flags: &[&str]) -> Ended {
        fs::write(self.testbed.path("app.json"), format!("\n{definition:#}")).unwrap();
        self.start(&[&["app", "deploy", &self.path("app.json")], flags].concat()).wait(TIMEOUT)
    }
}

#[track_caller]
fn succeeded(ended: Ended) -> String {
    assert_eq!(ended.status, 0, "{}{}", ended.stdout, ended.stderr);
    ended.stdout
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing from:\n{text}");
}
