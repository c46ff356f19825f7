//! The fetcher: sources, archives, the cache and bad input.

use std::time::Instant;

use mesos_conformance::{
    image::{Tar, gzip},
    mock_server::MockServer,
    skip,
};
use mesos_protocol::{
    status::Reason,
    task::{CommandInfo, Uri},
};

use super::*;

pub(super) fn uri(value: impl ToString) -> Uri {
    Uri { value: value.to_string(), executable: false, extract: true, cache: false, output_file: None }
}

pub(super) fn fetching(command: &str, uris: impl IntoIterator<Item = Uri>) -> TaskDraft {
    TaskDraft::new(CommandInfo { uris: uris.into_iter().collect(), ..CommandInfo::shell(command) })
}

impl Site {
    /// Runs a task that must finish, and returns the words of its output.
    pub(super) fn words_of(&self, id: &str, task: TaskDraft) -> String {
        self.submit(id, task);
        self.words_at_end(id)
    }

    pub(super) fn words_at_end(&self, id: &str) -> String {
        let end = self.end(id);
        let stderr = || fs::read_to_string(self.sandbox(id).join("stderr"));
        assert_eq!(end.state, TaskState::Finished, "{id}: {:?} {:?}", end.message, stderr());
        self.file(id, "stdout").split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// Checks that each task fails to launch, with its cause and without a password in the message.
    pub(super) fn launches_fail<'a>(&self, prefix: &str, cases: impl IntoIterator<Item = (TaskDraft, &'a str)>) {
        let mut expected = Vec::new();
        for (index, (task, cause)) in cases.into_iter().enumerate() {
            self.submit(&format!("{prefix}-{index}"), task);
            expected.push((format!("{prefix}-{index}"), cause));
        }
        for (id, cause) in expected {
            let TaskStatus { state, reason, message, .. } = self.end(&id);
            let message = message.unwrap_or_default();
            assert!(message.contains(cause) && !message.contains("s3cret"), "{id}: expected {cause:?} in {message}");
            assert_eq!((state, reason), (TaskState::Failed, Some(Reason::ContainerLaunchFailed)), "{id}: {message}");
        }
    }

    pub(super) fn put(&self, name: &str, content: impl AsRef<[u8]>) -> Uri {
        let path = self.testbed.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        uri(path.display())
    }

    /// Runs a script in the test directory. It stops at the first command that fails.
    pub(super) fn shell(&self, script: &str) {
        let ended = self.testbed.launch(self.testbed.command_at("/bin/sh", &["-ec", script])).wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{script}: {}{}", ended.stdout, ended.stderr);
    }

    fn run_python(&self, script: &str) -> Option<()> {
        let ended =
            self.testbed.launch(self.testbed.command_at(skip::needs_program("python3")?, &["-c", script])).wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{}", ended.stderr);
        Some(())
    }
}

/// Serves the test's files over TLS, with a certificate for 127.0.0.1 in `cert.pem`.
pub(super) fn tls_server(testbed: &Testbed) -> Option<(Program, String)> {
    let script = "
import http.server as http, ssl, subprocess, sys
subprocess.run([sys.argv[1], *'''req -x509 -newkey ed25519 -nodes -keyout key.pem -out cert.pem -subj /CN=test
    -addext subjectAltName=IP:127.0.0.1'''.split()], check=True)
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain('cert.pem', 'key.pem')
server = http.ThreadingHTTPServer(('127.0.0.1', 0), http.SimpleHTTPRequestHandler)
server.socket = tls.wrap_socket(server.socket, server_side=True)
print(f'127.0.0.1:{server.server_port}', flush=True)
server.serve_forever()";
    let (python, openssl) = (skip::needs_program("python3")?, skip::needs_program("openssl")?);
    let mut server = testbed.launch(testbed.command_at(python, &["-c", script, openssl.to_str()?]));
    server.wait_for("127.0.0.1:", TIMEOUT);
    let address = server.stdout().trim().to_owned();
    Some((server, address))
}

#[test]
fn fetches_every_source_and_format() {
    let site = Site::new(&[]);
    let archives = "
import os, shutil, zipfile
for kind in ['tar', 'gztar', 'bztar', 'xztar', 'zip']:
    os.makedirs(kind + '/bin')
    with open(f'{kind}/bin/{kind}', 'w') as file: file.write('echo ' + kind)
    os.chmod(file.name, 0o755)
    shutil.make_archive('a', kind, kind)
with zipfile.ZipFile('windows.zip', 'w') as archive:
    for name, content in [('win/empty/', ''), ('win/dir/file', 'windows ')]:
        entry = zipfile.ZipInfo(name.replace('/', chr(92)))
        entry.create_system = 0
        archive.writestr(entry, content)";
    let (Some(()), Some((_tls, secure))) = (site.run_python(archives), tls_server(&site.testbed)) else { return };
    site.put("hadoop/bin/hadoop", "#!/bin/sh\necho $1 $2 $3 $AWS_REGION $AWS_SECRET_ACCESS_KEY $AWS_SESSION_TOKEN > \"$4\"");
    let server = MockServer::start(|request| match request.path.as_str() {
        "/moved" => request.reply("302 Found\r\nLocation: /script", ""),
        "/signed.tgz?sv=1&sig=s3cret/a" => request.reply("302 Found\r\nLocation: /storage", ""),
        "/storage" if request.head.contains("s3cret") => request.reply("400 Bad Request", ""),
        "/storage" => request.reply("200 OK", gzip(&Tar::default().file("bin/signed", "echo signed").bytes())),
        _ => request.reply("200 OK", "echo http"),
    });
    let start = format!("SSL_CERT_FILE=cert.pem AWS_REGION=here AWS_SECRET_ACCESS_KEY=agents {EXEC}");
    let _agent = site.agent_by(&start, "--frameworks_home=. --hadoop_home=hadoop");
    let with_token = fetching("cat data", [uri("s3a://bucket/data")]).env("AWS_SESSION_TOKEN", "own");
    let uris = [
        uri(format!("file://{}", site.testbed.path("a.tar").display())),
        uri(format!("https://{secure}/a.tar.gz")),
        uri("a.tar.bz2"),
        uri("a.tar.xz"),
        uri("a.zip"),
        uri("windows.zip"),
        uri(format!("http://{}/signed.tgz?sv=1&sig=s3cret/a#part", server.address)),
        uri("hdfs://cluster/$(x)/data"),
        site.put("text.gz", gzip(b"gunzipped")),
        Uri { extract: false, ..site.put("kept.tar", " kept") },
        Uri { executable: true, output_file: Some("bin/http".into()), ..uri(format!(" http://{}/moved", server.address)) },
    ];
    let script = "set -e; for p in bin/*; do $p; done; cat data win/dir/file text kept.tar; ls a.zip signed.tgz text.gz win/empty >&2";
    let output = site.words_of("all", fetching(script, uris));
    assert_eq!(site.words_of("s3", with_token), "fs -copyToLocal s3a://bucket/data here own");
    assert_eq!(
        output,
        "bztar gztar http signed tar xztar zip fs -copyToLocal hdfs://cluster/$(x)/data here windows gunzipped kept"
    );
    let wrong_name = uri(format!("https://{}/a.tar", secure.replace("127.0.0.1", "localhost")));
    site.launches_fail("tls", [(fetching("true", [wrong_name]), "certificate")]);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "checks that a real process waits")]
fn downloads_are_retried() {
    let site = Site::new(&[]);
    let times = Arc::new(Mutex::new(Vec::new()));
    let server = MockServer::start({
        let times = times.clone();
        move |mut request| match request.path.as_str() {
            "/busy" => request.reply("503 Service Unavailable", ""),
            "/later" => request.reply("429 Too Many Requests\r\nRetry-After: 3600", ""),
            "/missing" => request.reply("404 Not Found", ""),
            _ => {
                let mut times = times.lock();
                times.push(Instant::now());
                match times.len() {
                    1 => request.reply("429 Too Many Requests\r\nRetry-After: 2", ""),
                    2 => drop(request),
                    3 => request.send("200 OK", 100, b"a longer part"),
                    _ => request.reply("200 OK", "whole"),
                }
            }
        }
    });
    let _agent = site.agent("");
    let task = |name: &str| fetching("cat file", [uri(format!("http://{}/{name}", server.address))]);
    site.submit("flaky", task("file"));
    let cases = [("busy", "503 Service Unavailable (4 attempts)"), ("later", "asks to wait 3600"), ("missing", "404")];
    site.launches_fail("bad", cases.map(|(name, cause)| (task(name), cause)));
    assert_eq!(cases.map(|(name, _)| server.requests(name)), [4, 1, 1]);
    assert_eq!(site.words_at_end("flaky"), "whole");
    let times = times.lock();
    assert!(times[1] - times[0] >= Duration::from_secs(2));
}

#[test]
fn runs_as_the_user_and_caches_per_user() {
    let Some(site) = skip::needs_root().then(|| Site::new(&[])) else { return };
    let server = MockServer::start(|request| match request.path.as_str() {
        "/large" => request.reply("200 OK", [0; 20_000]),
        _ => request.reply("200 OK", Tar::default().directory("app", 0o555).file("app/run", "").bytes()),
    });
    let _agent = site.agent("--fetcher_cache_size=16KB");
    let uris = ["app.tar", "large"].map(|name| Uri { cache: true, ..uri(format!("http://{}/{name}", server.address)) });
    let task = fetching("stat -c %U:%s app/run large; test ! -e app.tar", uris);
    let ids = ["a", "b", "c"];
    ids.iter().for_each(|id| site.submit(id, task.clone().user("nobody")));
    assert_eq!(ids.map(|id| site.words_at_end(id)), ["nobody:0 nobody:20000"; 3]);
    assert_eq!((server.requests("app.tar"), server.requests("large")), (1, 3));

    let private = Uri { cache: true, ..site.put("private", "root's") };
    fs::set_permissions(&private.value, fs::Permissions::from_mode(0o600)).unwrap();
    let task = fetching("cat private", [private]);
    assert_eq!(site.words_of("root", task.clone()), "root's");
    site.launches_fail("nobody", [(task.user("nobody"), "Permission denied")]);
    let metrics = site.get("/metrics/snapshot");
    let names = ["cache_size_used_bytes", "task_fetches_succeeded", "task_fetches_failed"];
    assert_eq!(names.map(|name| metrics[format!("containerizer/fetcher/{name}")].as_f64()), [2054.0, 4.0, 1.0].map(Some));
}

#[test]
fn bad_uris_fail_only_their_task() {
    let site = Site::new(&[]);
    let zip = "import zipfile\nwith zipfile.ZipFile('up.zip', 'w') as z: z.writestr('../file', 'new')";
    let Some(()) = site.run_python(zip) else { return };
    let server = MockServer::start(|mut request| match request.path.as_str() {
        "/cut" => request.send("200 OK", 100, b"half"),
        "/stalled" => {
            request.send("200 OK", 100, b"half");
            request.stall();
        }
        _ => request.reply("404 Not Found", ""),
    });
    let _agent = site.agent("--fetcher_stall_timeout=4secs --hadoop_home=none");
    let (file, outside) = (site.put("outside/file", "old").value, site.testbed.path("outside").display().to_string());
    let link = || Tar::default().symlink("link", &outside);
    let remote = |path: &str| uri(format!("http://user:s3cret@{}/{path}", server.address));
    let cases = [
        (remote("missing?signature=s3cret"), "404 Not Found"),
        (remote("cut"), "the download failed"),
        (remote("stalled"), "--fetcher_stall_timeout"),
        (remote(""), "set output_file"),
        (uri("hdfs://cluster/a"), "--hadoop_home"),
        (uri(&outside), "not a regular file"),
        (Uri { output_file: Some("../file".into()), ..uri(&file) }, "contains \"..\""),
        (uri(site.testbed.path("up.zip").display()), "contains \"..\""),
        (site.put("up.tar", Tar::default().file("../file", "new").bytes()), "contains \"..\""),
        (site.put("link.tar", link().file("link/file", "new").bytes()), "escapes"),
        (site.put("hard.tar", link().hard_link("hard", "link/file").bytes()), "escapes"),
        (site.put("log.tar", Tar::default().symlink("stdout", &file).bytes()), "reserved"),
        (site.put("cut.tgz", &gzip(&link().bytes())[..1200]), "cannot unpack"),
    ];
    site.launches_fail("bad", cases.map(|(uri, cause)| (fetching("true", [uri]), cause)));
    let over_a_link = [site.put("first.tar", Tar::default().symlink("second", &file).bytes()), site.put("second", "new")];
    assert_eq!(site.words_of("good", fetching("cat second", over_a_link)), "new");
    assert_eq!(fs::read_to_string(file).unwrap(), "old");
}

#[test]
fn kill_or_stall_stops_a_download() {
    let site = Site::new(&[]);
    let (closed, disconnects) = std::sync::mpsc::channel();
    let server = MockServer::start(move |request| {
        request.stall();
        closed.send(()).unwrap();
    });
    let agent = site.agent("--fetcher_stall_timeout=1hrs");
    let task = fetching("true", [uri(format!("http://{}/slow", server.address))]);
    site.submit("slow", task);
    site.until("the download starts", || server.requests("slow") == 1);
    site.kill("slow");
    disconnects.recv_timeout(TIMEOUT).unwrap();
    stop(agent, Signal::SIGKILL);
    site.put("hadoop/bin/hadoop", "#!/bin/sh\necho half >\"$4._COPYING_\"; exec sleep 1000");
    let _agent = site.agent("--fetcher_stall_timeout=500ms --hadoop_home=hadoop");
    site.launches_fail("stalled", [(fetching("true", [uri("hdfs://cluster/a")]), "no data for 500ms")]);
}

#[test]
fn a_stuck_download_is_an_actor() {
    let site = Site::new(&[]);
    let server = MockServer::start(|mut exchange| {
        exchange.send("200 OK", 4 << 20, &vec![0; 1 << 20]);
        exchange.stall();
    });
    let _agent = site.agent("");
    site.submit("stuck", fetching("true", [uri(format!("http://user:s3cret@{}/big?key=s3cret", server.address))]));
    let agent = format!("127.0.0.1:{}", site.port);
    let state = || site.testbed.run(&["state", &format!("download(1)@{agent}")], TIMEOUT).stdout;
    let has_progress = |state: &str| ["0.9 of 4.0 MB", "1.0 of 4.0 MB"].iter().any(|progress| state.contains(progress));
    site.until("the download shows its progress", || has_progress(&state()));
    assert!(state().contains(&format!("\"http://{}/big\"", server.address)) && state().contains("age_secs"), "{}", state());
    assert!(site.get("/inspect/tree").to_string().contains("download(1)"));
    site.kill("stuck");
    site.until("the download ends", || !site.get("/inspect/tree").to_string().contains("download(1)"));
}
