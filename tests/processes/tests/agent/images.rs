//! Images without a Docker daemon. Each test has a network namespace of its own.

mod tags;

use std::collections::BTreeSet;

use mesos_conformance::{
    docker::isolate,
    image::{self, ARCHITECTURE, Image, Tar},
    mock_server::{Exchange, MockServer},
    registry::{self, Registry},
    skip,
};
use mesos_protocol::{
    container::{self, ContainerInfo, ContainerKind, ImageSource, Secret},
    executor::{ExecutorInfo, ExecutorKind},
    ids::ExecutorId,
    resources::Resources,
    task::CommandInfo,
};
use serde_json::json;

use super::*;

const FROM_ARCHIVES: &str = "--image_providers=docker --docker_registry=$PWD/images";

pub(super) fn setup() -> Option<(Site, Image)> {
    isolate().then_some(())?;
    Some((Site::new(&[]), Image::busybox()?))
}

pub(super) fn entry_point(arguments: &[&str]) -> TaskDraft {
    let arguments = arguments.iter().map(ToString::to_string).collect();
    TaskDraft::new(CommandInfo { value: None, arguments, shell: false, ..CommandInfo::shell("") })
}

fn container(name: &str, cached: bool, config: Option<String>) -> ContainerInfo {
    let config = config.map(|config| Secret::Value(config.as_bytes().into()));
    let image = container::Image { source: ImageSource::Docker { name: name.into(), config }, cached };
    ContainerInfo { image: Some(image), ..ContainerInfo::new(ContainerKind::Mesos) }
}

fn task(name: &str, command: &str) -> TaskDraft {
    TaskInfo::command(command).container(container(name, true, None))
}

pub(super) fn version(base: &Image, text: &str) -> Image {
    base.clone().layer(&Tar::default().file("version", text))
}

fn from_registry(address: &str) -> String {
    format!("--image_providers=docker --docker_registry=http://{address}")
}

pub(super) fn entries(site: &Site, directory: &str) -> usize {
    fs::read_dir(site.testbed.path(directory)).unwrap().count()
}

fn assert_unmounted(site: &Site) {
    site.until("the root file systems are removed", || entries(site, "work/provisioner") == 0);
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    assert!(!mounts.contains(&format!("{}", site.testbed.path("work/provisioner").display())), "{mounts}");
}

/// Answers as a registry that has `image` under every name.
fn serve(image: &Image, request: Exchange) {
    match image.blobs().iter().find(|(digest, _)| request.path.ends_with(digest)) {
        Some((_, blob)) => request.reply("200 OK", blob),
        None => request.reply("200 OK", image.manifest()),
    }
}

/// Saves two images that share a layer which has no entries for its directories. `link` has a link to a directory of the host.
fn save_dependent_images(site: &Site, busybox: &Image, link: &Tar) {
    let tar = Tar::default;
    site.shell("truncate -s 1000000 sparse; printf data >>sparse; tar -cSf sparse.tar --format=posix sparse");
    let base = tar().owned_directory("srv", 0o750, 33).file("run/gone", "").file("run/kept", "kept");
    let base = base.symlink("var/run", "/run").symlink("lib", "run");
    let shared = tar().file("tmp/x", "").file("srv/x", "").file("var/run/pid", "pid ").file("var/run/.wh.gone", "");
    // The directory replaces the link, so its whiteout must not empty the link's target.
    let top = tar().directory("lib", 0o755).file("lib/.wh..wh..opq", "").file("lib/own", "").hard_link("hard", "run/kept");
    let top = top.file("link/new", "new ").file("link/.wh.file", "").file("link/file", "new");
    let image = busybox.clone().layer(&base).layer(link).layer(&shared).layer(&top);
    image.layer(&Tar::from_file(&site.testbed.path("sparse.tar"))).save(&site.testbed.path("images"), "dependent");
    let other = busybox.clone().layer(&tar().owned_directory("srv", 0o700, 7)).layer(&shared);
    other.save(&site.testbed.path("images"), "other-base");
}

#[test]
fn both_backends_apply_layers_and_refuse_bad_ones() {
    let Some((site, busybox)) = setup().filter(|_| skip::needs_program("tar").is_some()) else { return };
    let (directory, tar) = (site.testbed.path("images"), Tar::default);
    let lower = tar().file("d/gone", "").file("d/opaque/old", "").file("d/kept", "old").file("d/was-dir/old", "");
    let upper = tar().file("d/.wh.gone", "").file("d/opaque/new", "").file("d/opaque/.wh..wh..opq", "");
    let upper = upper.file("d/kept", "new").hard_link("d/linked", "d/kept").file("d/was-dir", "");
    busybox.clone().layer(&lower).layer(&tar()).layer(&upper).layer(&tar()).save(&directory, "app");
    // The same changes in a layer that has an entry for each of its directories.
    let complete = tar().directory("d", 0o755).directory("d/opaque", 0o755).file("d/opaque/.wh..wh..opq", "");
    let complete = complete.file("d/.wh.gone", "").file("d/opaque/new", "").file("d/was-dir", "");
    let complete = complete.file("d/kept", "new").hard_link("d/linked", "d/kept");
    busybox.clone().layer(&lower).layer(&complete).save(&directory, "complete");
    let (file, outside) = (site.put("outside/file", "old").value, site.testbed.path("outside").display().to_string());
    let link = || tar().symlink("link", &outside);
    save_dependent_images(&site, &busybox, &link());
    let bad = [
        ("up", tar().file("a/../../file", "new"), "contains \"..\""),
        ("hard", link().hard_link("hard", "link/file"), "not in the image"),
        ("loop", tar().symlink("loop", "loop").file("loop/file", ""), "loop of symbolic links"),
        ("parent", tar().file(".wh...", ""), "invalid whiteout"),
    ];
    bad.iter().for_each(|(name, layer, _)| Image::default().layer(layer).save(&directory, name));
    let mut swapped = Image::default().layer(&lower);
    swapped.layers[0].1 = upper.bytes();
    swapped.save(&directory, "swapped");

    // ramfs lacks the extended attributes that overlayfs needs.
    let ramfs = site.testbed.path("tmp");
    nix::mount::mount(Some("none"), &ramfs, Some("ramfs"), nix::mount::MsFlags::empty(), None::<&str>).unwrap();
    let forced = site.spawn(EXEC, &format!("{FROM_ARCHIVES} --docker_store_dir=tmp --image_provisioner_backend=overlay"));
    assert!(forced.wait(TIMEOUT).stderr.contains("set --image_provisioner_backend=copy"));
    for (backend, flag) in [("default", ""), ("copy", "--docker_store_dir=tmp")] {
        let agent = site.agent(&format!("{FROM_ARCHIVES} {flag}"));
        let others = [("swapped", "wrong digest"), ("missing", "missing:latest.tar"), ("../app", "invalid image name")];
        let cases = bad.iter().map(|(name, _, cause)| (*name, *cause)).chain(others);
        site.launches_fail(backend, cases.map(|(name, cause)| (task(name, "true"), cause)));
        let script = "cd /d; find * | sort; cat linked; echo changed > linked; grep -q ' / .*nosuid,nodev' /proc/mounts";
        for (run, name) in [("first", "app"), ("second", "app"), ("third", "complete")] {
            let output = site.words_of(&format!("{backend}-{run}"), task(name, script));
            assert_eq!(output, "kept linked opaque opaque/new was-dir new");
        }
        let script = "set -e; stat -c %a:%u /tmp /srv; readlink /var/run; ls /run /lib; cat /run/pid /link/new /hard; \
                      stat -c ' %s' /sparse; tr -d '\\0' </sparse";
        let output = site.words_of(&format!("{backend}-dependent"), task("dependent", script));
        assert_eq!(output, "1777:0 750:33 /run /lib: own /run: kept pid pid new kept 1000004 data");
        let output = site.words_of(&format!("{backend}-other"), task("other-base", "stat -c %a:%u /srv /var/run"));
        assert_eq!(output, "700:7 755:0");
        assert_unmounted(&site);
        stop(agent, Signal::SIGKILL);
    }
    nix::mount::umount2(&ramfs, nix::mount::MntFlags::MNT_DETACH).unwrap();
    assert_eq!(entries(&site, "outside"), 1);
    assert_eq!((fs::read_to_string(file).unwrap().as_str(), entries(&site, "work/store/v1/staging")), ("old", 0));
}

#[test]
fn image_settings_apply() {
    let Some((site, busybox)) = setup() else { return };
    let stops = "trap 'echo stopped; exit' USR1; echo ready; while :; do sleep 0.1; done";
    let cleared = busybox.clone().set("Entrypoint", json!([""])).set("Cmd", json!(["sh", "-c", stops]));
    cleared.set("StopSignal", json!("SIGUSR1")).save(&site.testbed.path("images"), "stops");
    let app = busybox.set("Entrypoint", json!(["sh", "-c", "echo $0 $A $B $PWD $(id -u); touch $MESOS_SANDBOX/file"]));
    let app = app.set("Cmd", json!(["cmd"])).set("Env", json!(["PATH=/bin", "A=image", "B=image"]));
    app.set("WorkingDir", json!("/tmp")).set("User", json!("web")).save_layout(&site.testbed.path("images"), "team/app:1");
    let _agent = site.agent(FROM_ARCHIVES);
    let task = |arguments| entry_point(arguments).container(container("team/app:1", true, None));
    assert_eq!(site.words_of("defaults", task(&[])), "cmd image image /tmp 33");
    assert_eq!(site.words_of("own", task(&["own"]).env("B", "task").user("nobody")), "own image task /tmp 65534");

    let stops = entry_point(&[]).container(container("stops", true, None)).kill_grace(TIMEOUT);
    site.submit("alone", stops.clone());
    let executor = ExecutorInfo {
        kind: Some(ExecutorKind::Default),
        resources: Resources::none().cpus(0.1).mem(MiB(32)),
        ..ExecutorInfo::new(ExecutorId::new("pod").unwrap())
    };
    site.log.lock().groups.push((executor, vec![stops.id(TaskId::new("member").unwrap()).cpus(0.1).mem(MiB(32))]));
    for (id, executor, stdout) in [("alone", "alone", "stdout"), ("member", "pod", "tasks/member/stdout")] {
        site.reaches(id, TaskState::Running);
        site.until("the task has set its trap", || site.file(executor, stdout).contains("ready"));
        site.kill(id);
        assert_eq!(site.file(executor, stdout), "ready\nstopped\n");
    }
}

#[test]
fn pulls_from_a_private_registry() {
    let Some((site, busybox)) = setup() else { return };
    let Some(registry) = Registry::with_password(&site.testbed) else { return };
    let [one, two] = ["one", "two"].map(|text| version(&busybox, text));
    registry.push("app", &one);
    registry.push("app:2", &two);
    registry.push_manifest("app:multi", &image::index(&[("s390x", &one), (ARCHITECTURE, &two)]));
    let multi = image::index(&[("s390x", &one), (ARCHITECTURE, &two)]);
    let kind = "application/vnd.oci.image.index.v1+json";
    let inner = json!({ "mediaType": kind, "digest": image::digest(&multi), "size": multi.len() });
    registry
        .push_manifest("app:nested", &json!({ "schemaVersion": 2, "mediaType": kind, "manifests": [inner] }).to_string());
    registry.push_manifest("app:foreign", &image::index(&[("s390x", &one)]));
    let mut corrupt = version(&busybox, "corrupt");
    corrupt.layers[1].1[600] ^= 1;
    registry.push("corrupt", &corrupt);
    let _agent = site.agent(&from_registry(&registry.address));
    let login = registry::docker_config(&registry.address);
    let cat = |name: &str, cached| TaskInfo::command("cat /version").container(container(name, cached, Some(login.clone())));

    assert_eq!(site.words_of("first", cat("app", true)), "one");
    assert_eq!(site.words_of("multi", cat("app:multi", true)), "two");
    assert_eq!(site.words_of("nested", cat("app:nested", true)), "two");
    registry.push("app", &two);
    assert_eq!(site.words_of("cached", cat("app", true)), "one");
    assert_eq!(site.words_of("forced", cat("app", false)), "two");
    let pinned = format!("{}/app@{}", registry.address, image::digest(one.manifest()));
    assert_eq!(site.words_of("pinned", cat(&pinned, true)), "one");
    assert_eq!(registry.process.stdout().matches(&busybox.layers[0].0).count(), 1);
    let cases = [
        (task("app", "true"), "denied access"),
        (cat("app:3", true), "not found in the registry"),
        (cat("app:foreign", true), "no variant for linux/"),
        (cat("corrupt", true), "wrong digest"),
    ];
    site.launches_fail("bad", cases);
    drop(registry);
    site.launches_fail("down", [(cat("app", false), "cannot reach the registry")]);
    assert_eq!(site.words_of("offline", cat("app", true)), "two");
}

#[test]
fn concurrent_launches_pull_once_with_a_token() {
    let Some((site, busybox)) = setup() else { return };
    let server = MockServer::start(move |request| {
        if request.path.starts_with("/token") && request.head.contains(registry::LOGIN) {
            request.reply("200 OK", r#"{"token": "granted"}"#);
        } else if request.head.contains("Bearer granted") {
            serve(&busybox, request);
        } else {
            let realm = format!("http://{}/token", request.stream.local_addr().unwrap());
            request.reply(&format!("401 Unauthorized\r\nWWW-Authenticate: Bearer realm=\"{realm}\",service=\"test\""), "");
        }
    });
    let config = registry::docker_config(&server.address);
    let agent = site.agent(&format!("{} --docker_config='{config}'", from_registry(&server.address)));
    let ids = ["a", "b", "c", "d"];
    ids.iter().for_each(|id| site.submit(id, task("app", "echo ran")));
    assert_eq!(ids.map(|id| site.words_at_end(id)), ["ran"; 4]);
    // The first request for the manifest is challenged.
    assert_eq!(["/token", "/manifests/", "/blobs/"].map(|path| server.requests(path)), [1, 2, 2]);
    assert!(!format!("{} {} {}", site.get("/flags"), site.get("/state"), agent.stderr()).contains(registry::LOGIN));
    site.launches_fail("pinned", [(task(&format!("app@{}", image::digest("other")), "true"), "wrong digest")]);
}

#[test]
fn pulls_answer_challenges_and_retry() {
    let Some((site, busybox)) = setup() else { return };
    let storage = MockServer::start(|request| {
        let status = if request.head.contains("granted") { "400 Bad Request" } else { "401 Unauthorized" };
        let realm = format!("http://{}/token", request.stream.local_addr().unwrap());
        request.reply(&format!("{status}\r\nWWW-Authenticate: Bearer realm=\"{realm}\""), "");
    });
    let redirect = format!("307 Temporary Redirect\r\nLocation: http://{}/blob", storage.address);
    let layer = busybox.layers[0].0.clone();
    let seen = Mutex::new(BTreeSet::new());
    let server = MockServer::start(move |mut request| {
        let path = request.path.clone();
        let is_first = || seen.lock().insert(path.clone());
        let is_refresh = request.body.contains("grant_type=refresh_token&refresh_token=s3cret");
        if path == "/v2/" {
            request.reply("200 OK", "{}");
        } else if path == "/token" && request.body.contains("limited") {
            request.reply("429 Too Many Requests\r\nRetry-After: 3600", "");
        } else if path == "/token" && is_first() {
            request.reply("429 Too Many Requests", "");
        } else if path == "/token" && is_refresh && request.body.contains("%3Apull&service=test") {
            request.reply("200 OK", r#"{"access_token": "granted"}"#);
        } else if !request.head.contains("Bearer granted") {
            let realm = format!("http://{}/token", request.stream.local_addr().unwrap());
            request.reply(&format!("401 Unauthorized\r\nWWW-Authenticate: Bearer realm=\"{realm}\",service=test"), "");
        } else if path.contains("/moved/") {
            request.reply(&redirect, "");
        } else if !is_first() {
            serve(&busybox, request);
        } else if path.contains("/manifests/") {
            request.reply("503 Service Unavailable", "");
        } else if path.ends_with(&layer) {
            request.send("200 OK", 3_000_000, &[0; 1_500_000]);
        }
    });
    let config = json!({ "auths": { &server.address: { "auth": "dXNlcjo=", "identitytoken": "s3cret" } } });
    let _agent = site.agent(&format!("--image_providers=docker --docker_config='{config}'"));
    let task = |name: &str| task(&format!("{}/{name}", server.address), "echo ran");
    assert_eq!(site.words_of("flaky", task("app")), "ran");
    let limited = format!("the token service of the registry {} replied 429", server.address);
    site.launches_fail("bad", [(task("limited"), limited.as_str()), (task("moved"), "denied access")]);
    assert_eq!((storage.requests("/blob"), storage.requests("/token")), (1, 0));
}

#[test]
fn interrupted_pulls_leave_nothing() {
    let Some((site, busybox)) = setup() else { return };
    let (digest, layer) = busybox.layers[0].clone();
    let stalled = format!("/stalls/blobs/{digest}");
    let server = MockServer::start(move |mut request| {
        if request.path.contains("/works/") || !request.path.ends_with(&digest) {
            return serve(&busybox, request);
        }
        request.send("200 OK", layer.len(), &layer[..layer.len() / 2]);
        if request.path.contains("/stalls/") {
            request.stall();
        }
    });
    let _agent = site.agent(&format!("{} --disk_watch_interval=200ms", from_registry(&server.address)));
    site.launches_fail("dies", [(task("dies", "true"), format!("the download from {} failed", server.address).as_str())]);
    site.submit("stalls", task("stalls", "true"));
    site.until("the layer is requested", || server.requests(&stalled) == 1);
    site.kill("stalls");
    site.until("the partial layer is removed", || entries(&site, "work/store/v1/staging") == 0);
    assert_eq!(entries(&site, "work/store/v1/layers"), 0);
    assert_eq!(site.words_of("works", task("works", "echo ran")), "ran");
    assert_unmounted(&site);
}

#[test]
fn damaged_layer_is_pulled_again_while_a_container_uses_it() {
    let Some((site, busybox)) = setup() else { return };
    version(&busybox, "whole").save(&site.testbed.path("images"), "app");
    let agent = site.agent(FROM_ARCHIVES);
    site.submit("long", task("app", "until [ -e go ]; do sleep 0.1; done; ls /version"));
    site.reaches("long", TaskState::Running);
    stop(agent, Signal::SIGKILL);
    site.shell("cd work/store/v1/layers; sed -i s/whole/whale/ $(grep -rlx whole . || grep -l whole *.tar)");
    let _agent = site.agent(FROM_ARCHIVES);
    assert_eq!(site.words_of("new", task("app", "cat /version")), "whole");
    assert!(entries(&site, "work/store/v1/layers") > 2);
    site.go("long");
    assert_eq!(site.words_at_end("long"), "/version");
    assert_unmounted(&site);
}

#[test]
fn layers_in_use_survive_a_restart_and_pruning() {
    let Some((site, busybox)) = setup() else { return };
    ["used", "unused"].iter().for_each(|name| version(&busybox, name).save(&site.testbed.path("images"), name));
    let agent = site.agent(FROM_ARCHIVES);
    site.submit("long", task("used", "until [ -e go ]; do sleep 0.1; done; cat /version"));
    assert_eq!(site.words_of("short", task("unused", "cat /version")), "unused");
    site.reaches("long", TaskState::Running);
    assert_eq!(entries(&site, "work/store/v1/layers"), 3);
    stop(agent, Signal::SIGKILL);
    let full_disk = r#"--disk_watch_interval=200ms --image_gc_config='{"image_disk_headroom": 1}'"#;
    let _agent = site.agent(&format!("{FROM_ARCHIVES} {full_disk}"));
    site.until("the unused layer is pruned", || entries(&site, "work/store/v1/layers") == 2);
    site.go("long");
    assert_eq!(site.words_at_end("long"), "used");
    site.until("all layers are pruned", || entries(&site, "work/store/v1/layers") == 0);
    assert_unmounted(&site);
}

#[test]
fn run_shows_progress_and_keeps_the_image() {
    let Some((site, busybox)) = setup() else { return };
    let Some((server, address)) = fetcher::tls_server(&site.testbed) else { return };
    let app = busybox.set("Cmd", json!(["echo", "default"]));
    site.put("v2/app/manifests/latest", app.manifest());
    app.blobs().iter().for_each(|(digest, blob)| drop(site.put(&format!("v2/app/blobs/{digest}"), blob)));
    let run_in = |image: &str, words: &[&str]| {
        let mut command = site.testbed.command(&["run", "--image", image, &format!("--docker_registry=https://{address}")]);
        command.args(words).env("SSL_CERT_FILE", "cert.pem").env_remove("XDG_CACHE_HOME");
        site.testbed.launch(command).wait(TIMEOUT)
    };
    let run = |words: &[&str]| run_in("app", words);
    let first = run(&[]);
    assert_eq!((first.status, first.stdout.as_str()), (0, "default\n"), "{}", first.stderr);
    let steps = ["pulling app:latest", "layer 1/1: 1.", "unpacking", "pulled app:latest", "TASK_RUNNING"];
    let positions = steps.map(|step| first.stderr.find(step));
    assert!(positions[0].is_some() && positions.is_sorted(), "{}", first.stderr);
    let untrusted = |words: &[&str]| site.testbed.run(&[&["run"], words].concat(), TIMEOUT);
    let on_loopback = untrusted(&[&format!("--image={address}/app"), "--docker_store_dir=store"]);
    assert_eq!((on_loopback.status, on_loopback.stdout.as_str()), (0, "default\n"), "{}", on_loopback.stderr);
    let explicit = untrusted(&["--image=app", &format!("--docker_registry=https://{address}"), "--docker_store_dir=store"]);
    assert!(explicit.status == 125 && explicit.stderr.contains("certificate"), "{}", explicit.stderr);
    drop(server);
    let by_digest = format!("app:latest@{}", image::digest(app.manifest()));
    assert!(first.stderr.contains(&format!("pulled {by_digest}")), "{}", first.stderr);
    let cached = run_in(&by_digest, &["exit 3"]);
    assert!(cached.status == 3 && !cached.stderr.contains("pulling"), "{}", cached.stderr);
    for offline in [run(&[]), run_in(&by_digest, &["--pull"])] {
        assert!(offline.status == 125 && offline.stderr.contains("cannot reach the registry"), "{}", offline.stderr);
    }
    assert_eq!(site.testbed.leftovers(), [""; 0]);
}
