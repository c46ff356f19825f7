//! Asks every route of every daemon and of actor nodes as each kind of caller that the access policy tells apart.

use std::{io::Write, os::unix::fs::OpenOptionsExt, thread};

use super::{super::callers::*, *};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Caller {
    Anonymous,
    WithoutGrants,
    OtherMember,
    Viewer,
    /// For the hidden role.
    Deployer,
    Removed,
    AgentIdentity,
    /// The bearer of an administrator's call token.
    TokenBearer,
    Administrator,
}

const CALLERS: [(Caller, &str); 9] = [
    (Caller::Anonymous, ""),
    (Caller::WithoutGrants, "nil"),
    (Caller::OtherMember, "bob"),
    (Caller::Viewer, "vic"),
    (Caller::Deployer, "dep"),
    (Caller::Removed, "zed"),
    (Caller::AgentIdentity, "rack"),
    (Caller::TokenBearer, ""),
    (Caller::Administrator, "ada"),
];

struct Outcome {
    /// `None` if the daemon refused the caller's certificate.
    status: Option<u16>,
    body: String,
}

impl Outcome {
    fn is_refusal(&self) -> bool {
        // Repeated logins of the removed user are throttled.
        matches!(self.status, None | Some(401 | 403 | 429))
    }

    fn obeys(&self, rule: Rule, caller: Caller, over_quic: bool, is_framework: bool) -> bool {
        use {Caller::*, Rule::*};
        let (refused, succeeded) = (self.is_refusal(), self.status.is_some_and(|status| status < 300));
        // Every user with a grant may see the maintenance schedule.
        let hides = !self.body.replace("classified-host", "").contains(HIDDEN);
        match (rule, caller) {
            (Internal, _) => !succeeded,
            (Changes(_), _) => succeeded == (caller == Administrator),
            // It may see its role, and the tests of stacks cover what else it may do.
            (Open | Authenticated | Granted, Deployer) => !refused,
            (Listing(_) | Shows(_), Deployer) => true,
            // Myriad as a whole runs in that role.
            (Viewing("view_tasks"), Deployer) if is_framework => true,
            (Scoped(action), Deployer) => action.starts_with("view_") || action.starts_with("get_") || refused || hides,
            (Shows(_), _) => succeeded == matches!(caller, Administrator | Viewer),
            (Open, Removed | AgentIdentity) => hides,
            (Open, _) => !refused && hides,
            // A node that does not know of the revocation takes the certificate for that of a principal without grants.
            (Authenticated, Removed) if over_quic => hides,
            (_, Anonymous | Removed | AgentIdentity | TokenBearer) => refused && hides,
            (Authenticated, _) => !refused && hides,
            (_, WithoutGrants) => refused && hides,
            (Granted, _) => !refused && hides,
            (Operates, _) => refused != (caller == Administrator && over_quic),
            (Listing(_), Administrator | Viewer) => succeeded && self.body.contains(HIDDEN),
            (Listing(_), _) => hides && (succeeded || is_framework && refused),
            (_, Administrator) | (Viewing(_), Viewer) => !refused,
            (Scoped(_), _) => hides || caller == Viewer,
            (Viewing(_) | Needs(_), _) => refused,
        }
    }
}

/// One request to one daemon.
#[derive(Clone, Copy)]
struct Probe<'a> {
    site: &'a Site,
    kind: &'a str,
    daemon: &'a str,
    name: &'a str,
    request: &'a Request,
    rule: Rule,
    /// The `Authorization` header of [`Caller::TokenBearer`].
    bearer: &'a str,
}

impl Probe<'_> {
    fn over_quic(&self, node: &Operator) -> Outcome {
        match wait(node.0.fetch_stream(self.daemon.parse::<SocketAddr>().unwrap(), self.request.clone(), TIMEOUT)) {
            Ok(response) => Outcome { status: Some(response.status), body: String::from_utf8_lossy(&response.body).into() },
            Err(error) => Outcome { status: None, body: error.to_string() },
        }
    }

    fn over_http(&self, authorization: Option<&str>) -> Outcome {
        let mut request = self.request.clone();
        request.headers.extend(authorization.map(|value| ("authorization".to_owned(), value.to_owned())));
        let (status, body) = match may_stream(self.request, self.rule) {
            true => (stream_status(self.daemon, authorization, &request.path), String::new()),
            false => self.site.http(self.daemon, None, request),
        };
        Outcome { status: Some(status), body }
    }

    /// Describes the outcomes for one caller that break the rule.
    fn violations(&self, (caller, user): (Caller, &str), node: Option<&Operator>) -> Vec<String> {
        let Probe { kind, name, request: Request { method, path, .. }, rule, .. } = *self;
        let authorization = if caller == Caller::TokenBearer { Some(self.bearer) } else { authorization(user) };
        // An agent has no password.
        let http = (caller != Caller::AgentIdentity).then(|| ("HTTP", self.over_http(authorization)));
        let quic = node.map(|node| ("QUIC", self.over_quic(node)));
        let is_framework = ["marathon", "chronos", "batch", "services", "aurora", "singularity", "myriad"].contains(&kind);
        let outcomes = http.into_iter().chain(quic).map(|(transport, outcome)| {
            (transport, Outcome { status: aurora::status_of(&outcome.body).or(outcome.status), ..outcome })
        });
        let wrong = outcomes.filter(|(transport, outcome)| !outcome.obeys(rule, caller, *transport == "QUIC", is_framework));
        let describe = |(transport, Outcome { status, body }): (&str, Outcome)| {
            let body = &body[body.floor_char_boundary(body.find(HIDDEN).unwrap_or(0).saturating_sub(100))..];
            format!("{kind}: {method} {path} ({name}, {rule:?}) as {caller:?} over {transport}: {status:?} {body:.200}")
        };
        wrong.map(describe).collect()
    }
}

/// Starts a daemon with the cluster key, and returns it with its address.
fn daemon(site: &Site, words: &[&str]) -> (Program, String) {
    let mut command = site.testbed.command(words);
    command.env("MESOS_CLUSTER_KEY", site.testbed.path("key")).env("MESOS_MASTER", &site.master);
    let mut daemon = site.testbed.launch(command);
    let announcement = match words[0] {
        "start" => format!("{} at ", words[1]),
        "events" => format!("events-{} at ", words[1]),
        name => format!("{name} at "),
    };
    let address =
        |daemon: &Program| daemon.stdout().lines().find_map(|line| Some(line.strip_prefix(&announcement)?.to_owned()));
    daemon.wait_until("it listens", TIMEOUT, |daemon| address(daemon).is_some());
    let address = address(&daemon).unwrap();
    (daemon, address)
}

/// Its routes need no API server, so it gets the address of none.
fn kubernetes_bridge(site: &Site) -> (Program, String) {
    let identity = rcgen::generate_simple_self_signed(["bridge".to_owned()]).unwrap();
    let file = site.testbed.path("bridge.pem");
    let mut writer = fs::File::options().write(true).create_new(true).mode(0o600).open(&file).unwrap();
    writer.write_all((identity.cert.pem() + &identity.signing_key.serialize_pem()).as_bytes()).unwrap();
    let [ca, cert] = ["ca", "cert"].map(|name| format!("--api_{name}_file={}", file.display()));
    let servers = format!("--api_servers=https://127.0.0.1:{}", ports::free());
    daemon(
        site,
        &["start", "kubernetes", "--port=0", "--hostname=127.0.0.1", "--role=classified-role", &servers, &ca, &cert],
    )
}

#[test]
fn every_route_of_every_daemon_obeys_the_policy() {
    let site = Site::new(&["--log_dir=logs", "--weights=classified-role=2"]);
    let resources = "--resources=cpus:1;mem:512;disk:1024;cpus(classified-role):1";
    let (_agent, agent) = site.agent(&["--log_dir=logs", "--log_archive=.", resources]);
    let framework = |name| daemon(&site, &[name, "--http_port=0", "--hostname=127.0.0.1", "--mesos_role=classified-role"]);
    let [(_marathon, marathon), (_chronos, chronos)] = ["marathon", "chronos"].map(framework);
    let (_batch, batch) = daemon(&site, &["start", "batch", "--port=0", "--hostname=127.0.0.1"]);
    let (_services, services) = daemon(&site, &["start", "services", "--port=0", "--hostname=127.0.0.1"]);
    let singularity_flags = ["--port=0", "--hostname=127.0.0.1", "--role=classified-role"];
    let (_singularity, singularity) = daemon(&site, &[&["start", "singularity"], &singularity_flags[..]].concat());
    // It fits no agent, so it stays pending.
    let deploy = json!({
        "requestId": "classified-request", "id": "v1", "command": "true", "resources": { "cpus": 64, "memoryMb": 1 },
        "deployHealthTimeoutSeconds": 86400,
    });
    let (_aurora, aurora) = daemon(&site, &["start", "aurora", "--port=0", "--hostname=127.0.0.1"]);
    let (_kubernetes, kubernetes) = kubernetes_bridge(&site);
    let (_myriad, myriad) =
        daemon(&site, &["start", "myriad", "--port=0", "--hostname=127.0.0.1", "--role=classified-role"]);
    let lb_flags = ["--group=*", "--haproxy-config=haproxy.cfg", "--skip-validation", "--command=true"];
    let (_lb, lb) = daemon(&site, &[&["lb", "--marathon", &marathon], &lb_flags[..]].concat());
    let [port, resolver] = [format!("--port={}", ports::free()), format!("--resolvers=127.0.0.1:{}", ports::free())];
    let (_dns, dns) = daemon(&site, &["dns", "--listener=127.0.0.1", "--http_port=0", &port, &resolver]);
    let (_backend, backend) =
        daemon(&site, &["events", "backend", "--port=0", &format!("--kafka=127.0.0.1:{}", ports::free())]);
    // Its service has no back end, so allowed calls fail at once.
    let api_flags = ["events", "api", "--port=0", "--name=other", "--backends", &backend, "--payload_key", &"k".repeat(32)];
    let (_events, events) = daemon(&site, &api_flags);
    let keyed = actor_nodes::Keyed::start(&site);
    let _task = site.task("classified-task", &["--role=classified-role"]);
    let quota = json!({ "quota_configs": [{ "role": "classified-role", "limits": { "cpus": { "value": 9 } } }] });
    let job = json!({ "name": "classified-job", "command": "true", "schedule": "R1/2999-01-01T00:00:00Z/PT1H" });
    for (daemon, setup) in [
        (&site.master, call("UPDATE_QUOTA", quota)),
        (&site.master, Request::post("/maintenance/schedule", &schedule())),
        (&marathon, Request::post("/v2/apps", &json!({ "id": "classified-app", "cmd": "true", "instances": 0 }))),
        (&chronos, Request::post("/scheduler/iso8601", &job)),
        (&batch, Request::post("/v1/jobs", &batch_job())),
        (&services, Request::post("/v1/stacks", &stack())),
        (&services, Request::post("/v1/stacks", &keyed.stack())),
        (
            &singularity,
            Request::post("/singularity/api/requests", &json!({ "id": "classified-request", "requestType": "WORKER" })),
        ),
        (&singularity, Request::post("/singularity/api/deploys", &json!({ "deploy": deploy }))),
    ] {
        let (status, body) = site.http(daemon, None, setup);
        assert!(status < 300, "{status} {body}");
    }
    for setup in aurora::setup() {
        let (_, body) = site.http(&aurora, None, setup);
        assert_eq!(aurora::status_of(&body), Some(200), "{body}");
    }

    let administrator = [json!({ "level": "administrator" })];
    site.add_user("ada", &administrator);
    site.add_user("zed", &administrator);
    site.add_user("nil", &[]);
    site.add_user("bob", &[member("eng", "root")]);
    site.add_user("dep", &[json!({ "level": "deployer", "role": "classified-role", "run_as": ["root"] })]);
    let nodes = CALLERS.map(|(caller, name)| match caller {
        // Over QUIC, only holders of the cluster key have no name.
        Caller::Anonymous | Caller::TokenBearer => None,
        Caller::AgentIdentity => Some(site.enrolled("agent", name)),
        _ => Some(site.enrolled("operator", name)),
    });
    site.edit_user("remove", json!({ "name": "zed" }));
    site.add_user("vic", &[json!({ "level": "viewer" })]);
    // The master comes last, because one of its routes kills the task.
    let daemons = [
        ("agent", &agent),
        ("marathon", &marathon),
        ("chronos", &chronos),
        ("batch", &batch),
        ("services", &services),
        ("singularity", &singularity),
        ("aurora", &aurora),
        ("myriad", &myriad),
        ("lb", &lb),
        ("kubernetes", &kubernetes),
        ("dns", &dns),
        ("events-backend", &backend),
        ("events-api", &events),
        ("master", &site.master),
    ];
    for (_, daemon) in daemons {
        site.await_status(daemon, "", "/flags", 401);
        site.await_status(daemon, "vic", "/metrics/snapshot", 200);
    }

    site.await_status(&agent, "ada", "/files/archive?task_id=classified-task", 200);

    let json = |daemon: &str, path: &str| {
        let (status, body) = site.http(daemon, None, as_user("ada", Request::get(path)));
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str::<Value>(&body).unwrap()
    };
    for action in table::actions() {
        assert_eq!(json(&site.master, &format!("/master/auth/can-i?action={action}"))["allowed"], true);
    }
    let state = json(&agent, "/state");
    let sandbox = state["frameworks"][0]["executors"][0]["directory"].as_str().unwrap();
    let bearer = format!("Bearer {}", site.call_token("ada", "classified-stack"));
    let mut wrong = keyed.violations(&site, &agent);
    for (kind, daemon) in daemons {
        let mut listed = json(daemon, "/help?format=json");
        let own = if kind == "aurora" { aurora::take_requests(&mut listed) } else { Vec::new() };
        let mut probes = Vec::from_iter(
            own.into_iter()
                .map(|(rule, request)| (format!("{:.40}", String::from_utf8_lossy(&request.body)), rule, request)),
        );
        for (name, request) in requests(&listed, sandbox) {
            match Rule::of(&request.method, &name) {
                Ok(rule) => probes.push((name, rule, request)),
                Err(undeclared) => wrong.push(undeclared),
            }
        }
        for (name, rule, request) in probes {
            let probe = Probe { site: &site, kind, daemon, name: &name, request: &request, rule, bearer: &bearer };
            let mut callers: Vec<_> = CALLERS.into_iter().zip(&nodes).collect();
            // The administrator's requests change things, so they come last.
            let (administrator, node) = callers.pop().unwrap();
            thread::scope(|scope| {
                let threads =
                    callers.into_iter().map(|(caller, node)| scope.spawn(move || probe.violations(caller, node.as_ref())));
                wrong.extend(Vec::from_iter(threads).into_iter().flat_map(|thread| thread.join().unwrap()));
            });
            wrong.extend(probe.violations(administrator, node.as_ref()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
