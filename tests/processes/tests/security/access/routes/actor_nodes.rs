//! The routes of a keyed program, in a task and outside Mesos, through each way in which a caller can reach it.

use std::io::{Read, Write};

use super::{super::callers::*, *};
use crate::own_actors::example;

const STACK: &str = "bank";
const EXPORT: &str = "/inspect/keys/account/export";

/// Whether a caller gets a route, by its path and its rule.
type Admits = fn(&str, Rule) -> bool;

const EVERYTHING: Admits = |_, _| true;
const NOTHING: Admits = |_, _| false;
const ONLY_OPEN: Admits = |_, rule| rule == Rule::Open;
const NO_OPERATING: Admits = |_, rule| rule != Rule::Operates;
const CALLS: Admits = |path, rule| rule == Rule::Open || path == "/call";
/// The master relays only these.
const RELAYED: Admits = |path, _| path == "/metrics" || path.starts_with("/inspect/") || path.starts_with("/operate/");
const ONLY_METRICS: Admits = |path, _| path == "/metrics";

/// One kind of caller, on one way to a node.
struct Caller<'a> {
    name: String,
    admits: Admits,
    /// Returns whether the request was served.
    send: Box<dyn Fn(Request) -> bool + 'a>,
}

fn caller<'a>(name: &str, admits: Admits, send: impl Fn(Request) -> bool + 'a) -> Caller<'a> {
    Caller { name: name.to_owned(), admits, send: Box::new(send) }
}

/// A request that shows or destroys the account `classified-key` if the route can do that.
fn sample(route: &str) -> Request {
    let post = |path: &str| Request::post(path, &json!({}));
    match route {
        "/call" => post("/call/account/classified-key/Balance"),
        "/inspect/keys" => Request::get(EXPORT),
        "/operate/keys" => post("/operate/keys/account/delete?key=classified-key"),
        _ if route.starts_with("/operate/") => post(&format!("{route}/no-such-actor")),
        _ => Request::get(route),
    }
}

/// Reads only the start of the response, which may be a stream.
fn over_http(address: &str, header: &str, request: &Request) -> String {
    let Request { method, path, body, .. } = request;
    let query = Vec::from_iter(request.query.iter().map(|(name, value)| format!("{name}={value}"))).join("&");
    let head =
        format!("{method} {path}?{query} HTTP/1.1\r\nHost: {address}\r\n{header}Content-Length: {}\r\n\r\n", body.len());
    let mut stream = http::connect(address, TIMEOUT).unwrap();
    stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
    let mut start = [0; 4096];
    let length = stream.read(&mut start).unwrap();
    String::from_utf8_lossy(&start[..length]).into_owned()
}

fn is_served(response: &str) -> bool {
    response.split(' ').nth(1).is_some_and(|status| !["401", "403"].contains(&status))
}

fn http_caller<'a>(name: &str, admits: Admits, address: &'a str, header: String) -> Caller<'a> {
    caller(name, admits, move |request| is_served(&over_http(address, &header, &request)))
}

fn quic_caller<'a>(name: &str, admits: Admits, address: &str, node: Operator) -> Caller<'a> {
    let address: SocketAddr = address.parse().unwrap();
    caller(name, admits, move |request| {
        let response = wait(node.0.fetch_stream(address, request, TIMEOUT));
        response.is_ok_and(|response| !matches!(response.status, 401 | 403))
    })
}

/// Asks each listed route as each caller. `balance` reads the account, which only the last caller may delete.
fn violations(node: &str, listed: &str, callers: &[Caller], balance: impl Fn() -> String) -> Vec<String> {
    let listed: Vec<Value> = serde_json::from_str(listed).unwrap();
    let paths = Vec::from_iter(listed.iter().map(|route| route["path"].as_str().unwrap()));
    assert!(paths.len() > 20 && paths.contains(&"/operate/keys"), "{paths:?}");
    let mut wrong = Vec::new();
    for Caller { name, admits, send } in callers {
        assert_eq!(balance(), "7", "{node}: the account was changed before {name}; {wrong:#?}");
        for path in &paths {
            let request = sample(path);
            match Rule::of(&request.method, path) {
                Ok(rule) if send(request) == admits(path, rule) => {}
                Ok(rule) => {
                    wrong.push(format!("{node}: {path} ({rule:?}) as {name}: served must be {}", admits(path, rule)))
                }
                Err(undeclared) => wrong.push(undeclared),
            }
        }
    }
    assert_eq!(balance(), "0", "{node}: the last caller could not delete the account; {wrong:#?}");
    wrong
}

/// The example `keyed-bank`, alone and as a stack.
pub(super) struct Keyed {
    alone: Program,
    command: String,
    call_port: u16,
}

impl Keyed {
    pub(super) fn start(site: &Site) -> Keyed {
        let testbed = &site.testbed;
        let program = example(testbed, "keyed-bank");
        fs::create_dir(testbed.path("alone")).unwrap();
        let mut command = testbed.command_at(&program, &[]);
        command.current_dir(testbed.path("alone")).env("MESOS_CLUSTER_KEY", testbed.path("key"));
        let call_port = ports::free();
        Keyed { alone: testbed.launch(command), command: format!("PORT_CALL={call_port} exec {program:?}"), call_port }
    }

    /// The request that deploys the stack.
    pub(super) fn stack(&self) -> Value {
        let node = json!({ "command": self.command, "keyed": true, "mem": 256, "volume": 256 });
        json!({ "source": json!({ "name": STACK, "role": "classified-role", "services": { "node": node } }).to_string() })
    }

    /// The site must have the users of the policy test.
    pub(super) fn violations(&self, site: &Site, agent: &str) -> Vec<String> {
        [self.violations_alone(site), self.violations_in_task(site, agent)].concat()
    }

    fn violations_alone(&self, site: &Site) -> Vec<String> {
        let announced = || Some(self.alone.stderr().split_once("--node ")?.1.split_once('`')?.0.to_owned());
        assert!(site.testbed.eventually(TIMEOUT, || announced().is_some()), "{}", self.alone.stderr());
        let address = &announced().unwrap();
        let call = |message: &str, body: Value| {
            site.http(address, None, Request::post(&format!("/call/account/classified-key/{message}"), &body))
        };
        assert!(site.testbed.eventually(TIMEOUT, || call("Balance", json!({})).0 == 200));
        assert_eq!(call("Deposit", json!({ "amount": 7 })).0, 200);

        let mut wrong = Vec::new();
        // This route reads others with the caller's rights.
        let mut watch = site.curl(&[&format!("http://{address}/inspect/watch?path={EXPORT}")]);
        watch.wait_until("it sends an update", TIMEOUT, |watch| watch.stdout().contains("\"status\":"));
        if watch.stdout().contains(HIDDEN) {
            wrong.push(format!("alone: /inspect/watch shows the keys: {}", watch.stdout()));
        }

        let callers = [
            // It does not tell the users of its host apart.
            http_caller("a local HTTP client", NO_OPERATING, address, String::new()),
            http_caller("a client of a proxy", ONLY_OPEN, address, "X-Forwarded-For: 192.0.2.7\r\n".to_owned()),
            quic_caller("an agent", ONLY_OPEN, address, site.key_holder(Role::Agent, None)),
            quic_caller("a framework", ONLY_OPEN, address, site.key_holder(Role::Framework, None)),
            quic_caller("an operator", EVERYTHING, address, site.operator(None)),
        ];
        let listed = site.http(address, None, Request::get("/help?format=json")).1;
        wrong.extend(violations("alone", &listed, &callers, || call("Balance", json!({})).1.trim().to_owned()));
        wrong
    }

    fn violations_in_task(&self, site: &Site, agent: &str) -> Vec<String> {
        site.add_user("kim", &[member("classified-role", "root")]);
        let call = |message: &str, body: Value| {
            let request = Request::post(&format!("/call/{STACK}/account/classified-key/{message}"), &body);
            site.http(&site.master, None, as_user("ada", request))
        };
        let is_up = site.testbed.eventually(TIMEOUT, || call("Balance", json!({})).0 == 200);
        assert!(is_up, "{:?}", call("Balance", json!({})));
        assert_eq!(call("Deposit", json!({ "amount": 7 })).0, 200);

        let nodes = site.http(&site.master, None, as_user("ada", Request::get("/master/task-nodes"))).1;
        let node = serde_json::from_str::<Value>(&nodes).unwrap()["nodes"][0].take();
        let [id, address] = ["id", "address"].map(|field| node[field].as_str().unwrap());
        let direct = http::get(address, "/health", Duration::from_millis(500));
        assert!(direct.is_err(), "the node's own port must not serve HTTP: {direct:?}");
        // The agent relays every path for a master, which itself passes only some on.
        let help = Request::get(&format!("/task-nodes/{id}/help?format=json"));
        let listed = site.key_holder(Role::Master, None).send(agent, help).1;

        let through_master = |name: &str, admits, user: &'static str| {
            caller(&format!("{name} through the master"), admits, move |request| {
                let request = Request { path: format!("/master/task-nodes/{id}{}", request.path), ..request };
                let header = authorization(user).map(|value| format!("Authorization: {value}\r\n")).unwrap_or_default();
                let response = over_http(&site.master, &header, &request);
                is_served(&response) && !response.contains("use /master/task-nodes/ID")
            })
        };
        let call_port = &format!("127.0.0.1:{}", self.call_port);
        let bearer = |user, stack| format!("Authorization: Bearer {}\r\n", site.call_token(user, stack));
        let password = format!("Authorization: {}\r\n", authorization("ada").unwrap());
        let derive = |user, key| {
            let token = mesos_task::UserToken::new("ann").keys("account", [key]);
            token.sign(&site.call_token(user, STACK), Duration::from_hours(1)).unwrap()
        };
        let end_user = |user, key| format!("Authorization: Bearer {}\r\n", derive(user, key));
        let relayed = Request::post(&format!("/call/{STACK}/account/classified-key/Balance"), &json!({}));
        let refusal = over_http(&site.master, &end_user("kim", "classified-key"), &relayed);
        assert!(refusal.starts_with("HTTP/1.1 403"), "{refusal}");
        let callers = [
            http_caller("a client of the call port", ONLY_OPEN, call_port, String::new()),
            http_caller("an administrator's password on the call port", ONLY_OPEN, call_port, password),
            http_caller("a token for another stack", ONLY_OPEN, call_port, bearer("ada", "other")),
            http_caller("the token of another role's member", ONLY_OPEN, call_port, bearer("bob", STACK)),
            http_caller("a member's token", CALLS, call_port, bearer("kim", STACK)),
            http_caller("a user token", CALLS, call_port, end_user("kim", "classified-key")),
            http_caller("a user token for another key", ONLY_OPEN, call_port, end_user("kim", "other")),
            http_caller("a user token from another role's member", ONLY_OPEN, call_port, end_user("bob", "classified-key")),
            quic_caller("another agent", NOTHING, address, site.enrolled("agent", "rack")),
            quic_caller("another role's member", NOTHING, address, site.enrolled("operator", "bob")),
            quic_caller("a viewer", NOTHING, address, site.enrolled("operator", "vic")),
            through_master("an anonymous client", NOTHING, ""),
            through_master("a user without grants", NOTHING, "nil"),
            through_master("another role's member", NOTHING, "bob"),
            through_master("a viewer", ONLY_METRICS, "vic"),
            through_master("a member", RELAYED, "kim"),
        ];
        violations("task", &listed, &callers, || call("Balance", json!({})).1.trim().to_owned())
    }
}
