//! Labels and HAProxy's life cycle, with a mock in place of Marathon.

use std::{
    fs,
    io::{ErrorKind, Read, Write},
    net::{TcpListener, TcpStream},
    sync::Arc,
    time::Duration,
};

use mesos_conformance::{Program, TIMEOUT, Testbed, mock_server::MockServer, ports, processes, skip};
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::chronos::{curl, read, testbed};

/// Starts a load balancer that listens only on free ports of loopback.
pub(super) fn start_lb(testbed: &Testbed, marathon: &str, flags: &[&str]) -> Program {
    let mut command =
        testbed.command(&["lb", "--marathon", marathon, "--group=*", "--bind-addr=127.0.0.1", "--haproxy-config"]);
    command.arg(testbed.path("haproxy.cfg")).args(flags);
    let unset =
        ["--stats-port", "--app-id-port", "--http-port", "--https-port"].into_iter().filter(|flag| !flags.contains(flag));
    command.args(unset.map(|flag| format!("{flag}={}", ports::free())));
    testbed.launch(command)
}

/// Its event stream ends after one event, so the load balancer keeps refreshing.
fn marathon(apps: Arc<Mutex<Vec<Value>>>) -> MockServer {
    MockServer::start(move |exchange| match exchange.path.as_str() {
        _ if !exchange.head.contains("authorization: Basic YTpi") => exchange.reply("401 Unauthorized", ""),
        "/v2/apps?embed=apps.tasks" => exchange.reply("200 OK", json!({"apps": *apps.lock()}).to_string()),
        _ => exchange.reply("200 OK", "event: api_post_event\r\ndata: {}\r\n\r\n"),
    })
}

fn port_of(address: &str) -> u16 {
    address.split_once(':').unwrap().1.parse().unwrap()
}

fn app(id: &str, port: u16, instance: &MockServer, labels: &[(&str, &str)]) -> Value {
    let labels: Value = labels.iter().map(|(name, value)| (format!("HAPROXY_0_{name}"), *value)).collect();
    let task = json!({"host": "127.0.0.1", "ports": [port_of(&instance.address)], "state": "TASK_RUNNING"});
    json!({"id": id, "labels": labels, "portDefinitions": [{"port": port}], "tasks": [task]})
}

/// Writes `cert.pem` with its key, and returns the hash of the password `s3cret`.
fn create_secrets(testbed: &Testbed) -> String {
    let certificate = "req -x509 -newkey ed25519 -nodes -subj /CN=localhost -out cert.pem -keyout cert.pem.key";
    assert_eq!(
        testbed.launch(testbed.command_at("openssl", &Vec::from_iter(certificate.split(' ')))).wait(TIMEOUT).status,
        0
    );
    testbed.launch(testbed.command_at("openssl", &["passwd", "-5", "s3cret"])).wait(TIMEOUT).stdout
}

#[test]
fn labels_route_requests_and_haproxy_outlives_faults() {
    let Some((testbed, _)) = testbed().zip(skip::needs_program("haproxy").and(skip::needs_program("openssl"))) else {
        return;
    };
    let hash = create_secrets(&testbed);
    let [site, api] = ["the site", "the api"].map(|body| MockServer::start(move |exchange| exchange.reply("200 OK", body)));
    let echo = MockServer::start(|exchange| {
        let head = exchange.head.to_lowercase();
        exchange.reply("200 OK", head);
    });
    let apps = Arc::new(Mutex::new(vec![
        app("/echo", ports::free(), &echo, &[("VHOST", "echo.test")]),
        app("/a/site", ports::free(), &site, &[("VHOST", "shop.test,www.shop.test"), ("STICKY", "true")]),
        app("/api", ports::free(), &api, &[("VHOST", "shop.test"), ("PATH", "/api"), ("AUTH", &format!("ada:{hash}"))]),
        app(
            "/secure",
            ports::free(),
            &site,
            &[("VHOST", "secure.test"), ("REDIRECT_TO_HTTPS", "true"), ("USE_HSTS", "true")],
        ),
    ]));
    let (marathon, [http, https, by_id, stats]) = (marathon(apps.clone()), [(); 4].map(|()| ports::free()));
    let flags = format!(
        "--auth-credentials a:b --ssl-certs cert.pem --http-port {http} --https-port {https} --app-id-port {by_id} --stats-port {stats} \
         --trusted-proxies 127.0.0.2"
    );
    let start = || {
        let mut lb = start_lb(&testbed, &format!("http://{}", marathon.address), &Vec::from_iter(flags.split(' ')));
        lb.wait_for("reloaded HAProxy", TIMEOUT);
        lb
    };
    let mut lb = start();
    for (request, expected) in [
        (format!("-HHost:www.shop.test:80 127.0.0.1:{http}"), "mesosphere_server_id="),
        (format!("-HHost:shop.test 127.0.0.1:{http}/api/x"), "HTTP/1.1 401"),
        (format!("-HHost:shop.test -uada:s3cret 127.0.0.1:{http}/api/x"), "the api"),
        (format!("-HHost:secure.test 127.0.0.1:{http}"), "location: https://secure.test/"),
        (format!("-HHost:secure.test -k https://127.0.0.1:{https}"), "strict-transport-security"),
        (format!("-HX-Marathon-App-Id:/a/site 127.0.0.1:{by_id}"), "the site"),
        (format!("127.0.0.1:{stats}/_haproxy_health_check"), "HTTP/1.1 200"),
    ] {
        let response = curl(&testbed, &Vec::from_iter(request.split(' ')));
        assert!(response.contains(expected), "{request}: {response}");
    }

    let forged = ["X-Forwarded-For", "X-Forwarded-Proto", "X_Forwarded_Host", "Forwarded", "X-Real-IP", "True-Client-IP"];
    let headers = forged.map(|name| format!("-H{name}:forged")).join(" ");
    for (client, passed) in [("127.0.0.1", 0), ("127.0.0.2", forged.len())] {
        let request = format!("--interface {client} {headers} -HHost:echo.test 127.0.0.1:{http}");
        let response = curl(&testbed, &Vec::from_iter(request.split(' ')));
        assert_eq!(response.matches("forged").count(), passed, "{response}");
        assert!(response.contains(&format!("x-forwarded-for: {client}")), "{response}");
    }

    let port = ports::free();
    let serves = || curl(&testbed, &[&format!("127.0.0.1:{port}")]).contains("the api");
    apps.lock().extend([app("/taken", port_of(&site.address), &api, &[]), app("/tcp", port, &api, &[])]);
    lb.wait_for("not exposing taken_", TIMEOUT);
    assert!(serves());

    let haproxies = || processes::with(&testbed.path("haproxy.cfg.new").to_string_lossy());
    haproxies().iter().for_each(processes::Process::kill);
    assert!(testbed.eventually(TIMEOUT, serves), "HAProxy is started again");
    drop(lb);
    assert!(serves(), "HAProxy survives a crash of mesos lb");
    let mut lb = start();
    lb.wait_for("lb at", TIMEOUT);
    lb.signal(Signal::SIGUSR2);
    assert_eq!(lb.wait(TIMEOUT).status, 0);
    assert!(serves(), "HAProxy survives a restart of mesos lb");
    let lb = start();
    lb.signal(Signal::SIGTERM);
    assert_eq!(lb.wait(TIMEOUT).status, 0);
    assert!(testbed.eventually(TIMEOUT, || haproxies().is_empty() && TcpStream::connect(("127.0.0.1", port)).is_err()));
}

#[test]
fn restrictions_hold_and_apps_keep_their_traffic() {
    let Some((testbed, _)) = testbed().zip(skip::needs_program("haproxy").and(skip::needs_program("openssl"))) else {
        return;
    };
    let auth = format!("Staff only:ada:{}", create_secrets(&testbed));
    let [own, rest, rival] = ["own", "rest", "rival"].map(|name| {
        MockServer::start(move |exchange| {
            let body = format!("<{name} {}>", exchange.path);
            exchange.reply("200 OK", body);
        })
    });
    let [http, https, by_id, web, tcp, local, site] = [(); 7].map(|()| ports::free());
    let allowed = ("BACKEND_NETWORK_ALLOWED_ACL", "192.0.2.0/24 127.0.0.2 2001:db8::/32");
    let apps = Arc::new(Mutex::new(vec![
        app("/web", web, &own, &[("VHOST", "a.test,*.b.test"), allowed]),
        app("/path", ports::free(), &own, &[("VHOST", "site.test"), ("PATH", "-i /Admin"), allowed]),
        app("/tcp", tcp, &own, &[("MODE", "tcp"), allowed]),
        app("/local", local, &own, &[("MODE", "http"), ("BIND_ADDR", "127.0.0.2")]),
        app("/site", site, &own, &[("VHOST", "site.test,x.b.test,bad*name")]),
        app("/staff", http, &own, &[("VHOST", "staff.test"), ("AUTH", &auth)]),
        app("/v1", https, &own, &[("VHOST", "site.test"), ("PATH", "/v1.0"), ("HTTP_BACKEND_PROXYPASS_PATH", "/v1.0/")]),
        app("/rest", http, &rest, &[]),
    ]));
    let marathon = marathon(apps.clone());
    let flags =
        format!("--auth-credentials a:b --ssl-certs cert.pem --http-port {http} --https-port {https} --app-id-port {by_id}");
    let start = || start_lb(&testbed, &format!("http://{}", marathon.address), &Vec::from_iter(flags.split(' ')));
    let get = |request: &str| curl(&testbed, &Vec::from_iter(request.split(' ')));
    let mut lb = start();
    lb.wait_for("reloaded HAProxy", TIMEOUT);
    for request in [
        format!("127.0.0.1:{web}"),
        format!("-HHost:a.test 127.0.0.1:{http}"),
        format!("-HHost:deep.y.B.test:1 127.0.0.1:{http}"),
        format!("-HHost:a.test -k https://127.0.0.1:{https}"),
        format!("-HHost:site.test 127.0.0.1:{http}/admin"),
        format!("-HHost:site.test -k https://127.0.0.1:{https}/admin"),
        format!("-HX-Marathon-App-Id:/web -HX-Forwarded-For:127.0.0.2 127.0.0.1:{by_id}"),
        format!("127.0.0.1:{tcp}"),
    ] {
        let refusal = get(&request);
        assert!(
            if request.ends_with(&format!(":{tcp}")) { refusal.is_empty() } else { refusal.contains(" 403") },
            "{request}: {refusal}"
        );
        assert!(get(&format!("--interface 127.0.0.2 {request}")).contains("<own /"), "{request}");
    }

    // The rivals' ids sort first, and a restarted load balancer sees them together with the others.
    drop(lb);
    apps.lock().extend([
        app("/a", site, &rival, &[("VHOST", "SITE.test"), ("PATH", "/")]),
        app("/b", ports::free(), &rival, &[("VHOST", "*.test"), ("PATH", "/long/path")]),
        app("/c", http, &rival, &[]),
    ]);
    let mut lb = start();
    lb.wait_for("reloaded HAProxy", TIMEOUT);
    assert!(testbed.eventually(TIMEOUT, || get(&format!("-HHost:free.test 127.0.0.1:{http}/long/path")).contains("<rival")));
    for (request, expected) in [
        (format!("127.0.0.1:{site}"), "<own />"),
        (format!("-HHost:site.test 127.0.0.1:{http}/long/path"), "<own /long/path>"),
        (format!("-HHost:x.b.test 127.0.0.1:{http}"), "<own />"),
        (format!("-HHost:b.test 127.0.0.1:{http}"), "<rest />"),
        (format!("-HHost:b.test -k https://127.0.0.1:{https}"), " 503"),
        (format!("-HHost:staff.test 127.0.0.1:{http}"), "realm=\"Staff only\""),
        (format!("-HHost:staff.test -uada:s3cret 127.0.0.1:{http}"), "<own />"),
        (format!("-HHost:site.test 127.0.0.1:{http}/v1.0/a/b?c=d"), "<own /a/b?c=d>"),
        (format!("-HHost:site.test 127.0.0.1:{http}/v1.0?c"), "<own /?c>"),
        (format!("127.0.0.2:{local}"), "<own />"),
        (format!("-HX-Marathon-App-Id:/local 127.0.0.1:{by_id}"), " 503"),
    ] {
        let response = get(&request);
        assert!(response.contains(expected), "{request}: {response}");
    }
    lb.signal(Signal::SIGTERM);
    assert_eq!(lb.wait(TIMEOUT).status, 0);
}

#[test]
fn call_ends_when_its_client_leaves() {
    let Some((testbed, _)) = testbed().zip(skip::needs_program("haproxy")) else { return };
    let instance = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = ports::free();
    let task = json!({"host": "127.0.0.1", "ports": [instance.local_addr().unwrap().port()], "state": "TASK_RUNNING"});
    let ports = json!([{"name": "call", "port": port}]);
    let app = json!({"id": "/bank", "labels": {"HAPROXY_0_MODE": "http"}, "portDefinitions": ports, "tasks": [task]});
    let marathon = marathon(Arc::new(Mutex::new(vec![app])));
    let mut lb = start_lb(&testbed, &format!("http://{}", marathon.address), &["--auth-credentials=a:b"]);
    lb.wait_until("it listens", TIMEOUT, |_| TcpStream::connect(("127.0.0.1", port)).is_ok());

    let mut client = TcpStream::connect(("127.0.0.1", port)).unwrap();
    client.write_all(b"POST /call/account/ann/Wait HTTP/1.1\r\nhost: bank\r\ncontent-length: 0\r\n\r\n").unwrap();
    // The connections of health checks send nothing.
    let mut call = instance.incoming().flatten().find(|stream| stream.peek(&mut [0]).is_ok_and(|bytes| bytes > 0)).unwrap();
    drop(client);
    // Sooner than the 30 s after which HAProxy gives up on a silent server.
    call.set_read_timeout(Some(Duration::from_secs(25))).unwrap();
    let closed = call.read_to_end(&mut Vec::new());
    assert!(!closed.is_err_and(|error| error.kind() == ErrorKind::WouldBlock), "the connection stays open");
    lb.signal(Signal::SIGTERM);
    assert_eq!(lb.wait(TIMEOUT).status, 0);
}

#[test]
fn frozen_actor_node_leaves_and_a_stuck_one_stays() {
    let Some((testbed, _)) = testbed().zip(skip::needs_program("haproxy")) else { return };
    // The kernel accepts its connections, as for a stopped process.
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let stuck = MockServer::start(|exchange| exchange.reply("503 Service Unavailable", "actor stuck"));
    let [port, empty_port, stats] = [(); 3].map(|()| ports::free());
    let task = |port: u16| json!({"host": "127.0.0.1", "ports": [port], "state": "TASK_RUNNING"});
    let service = |id: &str, port: u16, tasks: &[Value]| json!({"id": id, "portDefinitions": [{"name": "call", "port": port, "takesCalls": true}], "tasks": tasks});
    let instances = [frozen.local_addr().unwrap().port(), port_of(&stuck.address)];
    let apps = vec![service("/bank", port, &instances.map(task)), service("/empty", empty_port, &[])];
    let marathon = marathon(Arc::new(Mutex::new(apps)));
    let flags = ["--auth-credentials=a:b", "--stats-port", &stats.to_string()];
    let mut lb = start_lb(&testbed, &format!("http://{}", marathon.address), &flags);
    lb.wait_for("reloaded HAProxy", TIMEOUT);

    let has_states = || {
        let table = curl(&testbed, &[&format!("127.0.0.1:{stats}/haproxy?stats;csv")]);
        let has = |port: u16, state: &str, check: &str| {
            table.lines().any(|row| row.contains(&format!("_{port},")) && row.contains(state) && row.contains(check))
        };
        has(instances[0], ",DOWN,", "L7TOUT") && has(instances[1], ",UP,", "L7OK")
    };
    assert!(testbed.eventually(TIMEOUT, has_states));
    let unavailable = curl(&testbed, &[&format!("127.0.0.1:{empty_port}/call")]);
    assert!(unavailable.contains(" 503") && unavailable.contains("access-control-allow-origin: *"), "{unavailable}");
    lb.signal(Signal::SIGTERM);
    assert_eq!(lb.wait(TIMEOUT).status, 0);
}

#[test]
fn reload_command_runs_only_after_a_change() {
    let Some((testbed, _)) = testbed().zip(skip::needs_program("haproxy")) else { return };
    let marathon = marathon(Arc::default());
    let url = format!("http://127.0.0.1:{},http://{}", ports::free(), marathon.address);
    fs::write(testbed.path("haproxy.cfg"), "handwritten").unwrap();
    assert!(start_lb(&testbed, &url, &["--dry"]).wait(TIMEOUT).stderr.contains("--auth-credentials"));
    assert!(start_lb(&testbed, &url, &["--dry", "--auth-credentials=a:b"]).wait(TIMEOUT).stdout.contains("listen stats"));
    let mut lb = start_lb(&testbed, &url, &["--auth-credentials=a:b", "--command", "echo reloaded >> reloads"]);
    lb.wait_until("it has refreshed repeatedly", TIMEOUT, |_| marathon.requests("/v2/apps") >= 5);
    assert_eq!([read(&testbed, "reloads"), read(&testbed, "haproxy.cfg.orig")], ["reloaded\n", "handwritten"]);
}
