//! HTTPS on every daemon, with curl as the client.

use mesos_conformance::skip;

use super::*;

fn testbed_with_certificate() -> Option<Testbed> {
    let (openssl, testbed) = (skip::needs_program("openssl")?, testbed());
    for name in ["", "other-"] {
        let request = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1 \
             -keyout {name}key.pem -out {name}cert.pem"
        );
        assert_eq!(
            testbed.launch(testbed.command_at(&openssl, &Vec::from_iter(request.split(' ')))).wait(TIMEOUT).status,
            0
        );
    }
    let both = ["key.pem", "cert.pem"].map(|name| fs::read_to_string(testbed.path(name)).unwrap()).concat();
    fs::write(testbed.path("both.pem"), format!("\u{feff}{}", both.replace('\n', "\r\n"))).unwrap();
    Some(testbed)
}

impl Site {
    fn status(&self, url: &str, options: &[&str]) -> String {
        self.curl(&[&["--cacert", "cert.pem", "-o", "/dev/null", "-w", "%{http_code}", url], options].concat())
            .wait(TIMEOUT)
            .stdout
    }
}

const TLS: [&str; 2] = ["--ssl_cert_file=cert.pem", "--ssl_key_file=key.pem"];

#[test]
fn daemons_serve_https_and_keep_working_together() {
    let Some(testbed) = testbed_with_certificate() else { return };
    let site = Site::in_testbed(testbed, &TLS);
    let (_agent, agent) = site.agent(&TLS);
    for daemon in [&site.master, &agent] {
        assert_eq!(site.status(&format!("https://{daemon}/state"), &["--tlsv1.3"]), "200");
        assert_eq!(site.status(&format!("https://{daemon}/state"), &["--tls-max", "1.2"]), "200");
        let (status, body) = site.http(daemon, None, Request::get("/state"));
        assert!(status == 403 && body.contains("https://"), "{body}");
        assert_eq!(site.http(daemon, None, Request::get("/health")).0, 200);
    }
    let mut events =
        site.curl(&["--cacert", "cert.pem", "-d", r#"{"type":"SUBSCRIBE"}"#, &format!("https://{}/api/v1", site.master)]);
    events.wait_for("SUBSCRIBED", TIMEOUT);
    assert_eq!(site.command("run", &["echo hello"]).stdout, "hello\n");
    events.wait_for("TASK_FINISHED", TIMEOUT);

    for (framework, path, flag, plain) in
        [("marathon", "/v2/apps", "--no-disable_http", "200"), ("chronos", "/v1/scheduler/jobs", "--disable_http", "403")]
    {
        let [http, https] = [(); 2].map(|()| ports::free().to_string());
        let mut daemon = site
            .start_command(framework, &["--http_port", &http, "--https_port", &https, "--ssl_keystore_path=both.pem", flag]);
        daemon.wait_for(&format!("{framework} at"), TIMEOUT);
        assert_eq!(site.status(&format!("https://127.0.0.1:{https}{path}"), &[]), "200");
        assert_eq!(site.status(&format!("http://127.0.0.1:{http}{path}"), &[]), plain);
        let link = format!(r#""webui_url":"https://127.0.0.1:{http}""#);
        let get = |url: String| site.curl(&["--cacert", "cert.pem", "-i", &url]).wait(TIMEOUT).stdout;
        assert!(site.testbed.eventually(TIMEOUT, || get(format!("https://{}/frameworks", site.master)).contains(&link)));
        if framework == "marathon" {
            let response = get(format!("https://127.0.0.1:{http}{path}"));
            assert!(response.contains("x-marathon-leader: https://"), "{response}");
        }
    }
}

#[test]
fn libprocess_variables_configure_https() {
    let Some(testbed) = testbed_with_certificate() else { return };
    let (site, port) = (Site::in_testbed(testbed, &[]), ports::free().to_string());
    let master = |name: &str, value: &str| {
        let mut command = site.testbed.command(&["master", "--registry=in_memory", "--port", &port]);
        let variables = [("ENABLED", "1"), ("CERT_FILE", "cert.pem"), ("KEY_FILE", "key.pem"), (name, value)];
        command.envs(variables.map(|(name, value)| (format!("LIBPROCESS_SSL_{name}"), value)));
        site.testbed.launch(command)
    };
    for (name, value, cause) in [
        ("KEY_FILE", "other-key.pem", "cannot be used with the certificate"),
        ("REQUIRE_CERT", "true", "client certificates"),
    ] {
        let ended = master(name, value).wait(TIMEOUT);
        assert!(ended.status != 0 && ended.stderr.contains(cause), "{}", ended.stderr);
    }
    let mut downgrading = master("SUPPORT_DOWNGRADE", "true");
    downgrading.wait_for("master at", TIMEOUT);
    assert_eq!(
        ["http", "https"].map(|scheme| site.status(&format!("{scheme}://127.0.0.1:{port}/state"), &[])),
        ["200", "200"]
    );
}
