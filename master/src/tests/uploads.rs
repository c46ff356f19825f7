//! The upload store: transfers, limits, replication and expiry.

use std::path::{Path, PathBuf};

use libprocess::http::{Request, Response};
use libprocess::prelude::*;
use libprocess::testing::{Sim, seeds, simulate};
use mesos_protocol::framework::FrameworkInfo;
use mesos_protocol::messages::state::{self, CommitId, Write};
use mesos_protocol::uploads::{ACTOR, Begun, CHUNK_BYTES, Content, Download, DownloadError, FileId, REFERENCES_PREFIX};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::kit::{Stage, launch, offers, run_task};
use crate::access::log::{AccessState, Encoded};
use crate::restore;

const ADDRESSES: [&str; 3] = ["10.0.0.1:5050", "10.0.0.2:5050", "10.0.0.3:5050"];
const IN_GROUP: &str = "--masters=10.0.0.1:5050,10.0.0.2:5050,10.0.0.3:5050";
const DIRECTORY: &str = "/m/uploads/v1";

async fn boot(sim: &Sim, index: usize) -> Node {
    sim.node(ADDRESSES[index]).role(Role::Master).start().await
}

async fn start(node: Node, flags: &str) -> Node {
    let config = mesos_protocol::flags::read(&format!("--work_dir=/m --upload_retention=1mins {flags}")).unwrap();
    crate::start(&node, config).await.unwrap();
    node
}

/// The leader comes first.
async fn group(sim: &Sim) -> Vec<Node> {
    let mut nodes = Vec::new();
    for index in 0..3 {
        nodes.push(start(boot(sim, index).await, IN_GROUP).await);
    }
    sim.clock().advance(secs(10)).await;
    nodes.sort_by_key(|node| node.metrics().gauge("master/elected").value() == 0.0);
    nodes
}

fn content(bytes: &[u8]) -> Content {
    Content::new(Sha256::digest(bytes).into(), bytes.len() as u64)
}

async fn call(node: &Node, step: &str, role: &str, bytes: &[u8]) -> Response {
    node.handle_request(Request::post(
        &format!("/master/uploads/{step}"),
        &json!({ "role": role, "files": [content(bytes)] }),
    ))
    .await
}

/// The offset at which to resume, or `None` if nothing needs to be sent.
async fn begin(node: &Node, role: &str, bytes: &[u8]) -> Option<u64> {
    let response = call(node, "begin", role, bytes).await;
    assert_eq!(response.status, 200, "{}", String::from_utf8_lossy(&response.body));
    serde_json::from_slice::<Begun>(&response.body).unwrap().incomplete.first().map(|file| file.offset)
}

async fn append(node: &Node, role: &str, bytes: &[u8], offset: usize, chunk: &[u8]) -> u16 {
    let path = format!("/master/uploads/append?role={role}&file={}&offset={offset}", content(bytes));
    node.handle_request(Request { method: "POST".into(), body: chunk.to_vec(), ..Request::get(&path) }).await.status
}

/// Returns the status of the commit.
async fn upload(node: &Node, role: &str, bytes: &[u8]) -> u16 {
    begin(node, role, bytes).await;
    for (index, chunk) in bytes.chunks(CHUNK_BYTES).enumerate() {
        assert_eq!(append(node, role, bytes, index * CHUNK_BYTES, chunk).await, 200);
    }
    call(node, "commit", role, bytes).await.status
}

async fn paths(node: &Node) -> Vec<PathBuf> {
    let entries = node.disk().list(Path::new(DIRECTORY)).await.unwrap_or_default();
    entries.iter().map(|entry| Path::new(DIRECTORY).join(&entry.name)).collect()
}

async fn has(node: &Node, bytes: &[u8]) -> bool {
    for path in paths(node).await {
        if node.disk().read(&path).await.unwrap() == bytes {
            return true;
        }
    }
    false
}

async fn listed(node: &Node) -> Value {
    Stage { node: node.clone() }.read("/master/uploads").await["uploads"].take()
}

async fn write_state(node: &Node, session: u128, write: Write) {
    let server: Pid<state::Request> = node.pid(&Address::new(state::ACTOR, node.address()));
    let (id, writes) = (CommitId::new(session, 0, 0), vec![write]);
    let commit = |reply| state::Request::Commit { namespace: "n".into(), id, token: None, writes, reply };
    server.ask(commit, secs(5)).await.unwrap().unwrap();
}

/// Stores a revision of the workload `app` that has this file.
async fn refer(node: &Node, revision: u128, bytes: &[u8]) {
    let files = json!({ "role": "eng", "files": [content(bytes)] });
    write_state(node, revision, Write::put(format!("{REFERENCES_PREFIX}app/{revision}"), files.to_string())).await;
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/uploads-1").join(name)
}

#[test]
fn upload_resumes_and_is_sent_once_per_role() {
    simulate(seeds(3), async |sim| {
        let node = start(boot(&sim, 0).await, "").await;
        assert_eq!(append(&node, "eng", b"hello", 0, b"he").await, 412);
        assert_eq!(begin(&node, "eng", b"hello").await, Some(0));
        for _ in 0..2 {
            assert_eq!(append(&node, "eng", b"hello", 0, b"he").await, 200);
        }
        assert_eq!(append(&node, "eng", b"hello", 2, b"too long").await, 400);
        assert_eq!(call(&node, "commit", "eng", b"hello").await.status, 412);

        sim.kill(&node);
        let node = start(sim.restart(&node).await, "").await;
        assert_eq!(begin(&node, "eng", b"hello").await, Some(2));
        append(&node, "eng", b"hello", 2, b"llo").await;
        assert_eq!(call(&node, "commit", "eng", b"hello").await.status, 200);

        sim.crash(&node);
        let node = start(sim.restart(&node).await, "").await;
        assert!(has(&node, b"hello").await);
        assert_eq!(begin(&node, "eng", b"hello").await, None);
        assert_eq!(begin(&node, "ops", b"hello").await, Some(0));
        append(&node, "ops", b"hello", 0, b"wrong").await;
        assert_eq!(call(&node, "commit", "ops", b"hello").await.status, 412);
        assert_eq!(begin(&node, "ops", b"hello").await, Some(0));
    });
}

#[test]
fn checksum_covers_chunks_of_any_size_and_a_restart() {
    simulate(seeds(1), async |sim| {
        let node = start(boot(&sim, 0).await, "").await;
        let bytes = vec![7; 2 * CHUNK_BYTES + 10];
        let whole = &bytes[..CHUNK_BYTES];

        begin(&node, "wrong", &bytes).await;
        append(&node, "wrong", &bytes, 0, &vec![8; CHUNK_BYTES]).await;
        append(&node, "wrong", &bytes, CHUNK_BYTES, whole).await;
        append(&node, "wrong", &bytes, 2 * CHUNK_BYTES, &bytes[..10]).await;
        assert_eq!(call(&node, "commit", "wrong", &bytes).await.status, 412);
        assert_eq!(upload(&node, "wrong", &bytes).await, 200);

        begin(&node, "uneven", &bytes).await;
        append(&node, "uneven", &bytes, 0, whole).await;
        append(&node, "uneven", &bytes, CHUNK_BYTES, &bytes[..10]).await;
        append(&node, "uneven", &bytes, CHUNK_BYTES + 10, whole).await;
        assert_eq!(call(&node, "commit", "uneven", &bytes).await.status, 200);

        begin(&node, "resumed", &bytes).await;
        append(&node, "resumed", &bytes, 0, whole).await;
        sim.kill(&node);
        let node = start(sim.restart(&node).await, "").await;
        assert_eq!(upload(&node, "resumed", &bytes).await, 200);
    });
}

#[test]
fn reservations_count_against_the_share_until_they_expire() {
    simulate(seeds(1), async |sim| {
        let node = start(boot(&sim, 0).await, "--upload_limit=80KB").await;
        let (large, small) = (vec![1; 70 << 10], vec![2; 8 << 10]);
        begin(&node, "eng", &large).await;
        append(&node, "eng", &large, 0, &large[..10]).await;
        let refusal = call(&node, "begin", "eng/web", &small).await;
        assert_eq!(refusal.status, 413);
        assert!(String::from_utf8_lossy(&refusal.body).contains("role eng holds 70 KB of uploads and needs 8 more"));
        begin(&node, "ops", &small).await;
        assert_eq!(call(&node, "begin", "third", &small).await.status, 413);
        assert_eq!(begin(&node, "eng", &large).await, Some(10));

        sim.clock().advance(secs(80)).await;
        assert!(paths(&node).await.is_empty());
        begin(&node, "eng/web", &large).await;
    });
}

#[test]
fn commit_needs_the_file_on_a_majority() {
    simulate(seeds(3), async |sim| {
        let nodes = group(&sim).await;
        let bytes = vec![7; CHUNK_BYTES + 10];
        assert_eq!(call(&nodes[1], "begin", "eng", &bytes).await.status, 307);
        // A file in the directory's place stops uploads, but not the Raft log.
        for node in &nodes[1..] {
            node.disk().write_atomic(Path::new("/m/uploads"), Vec::new()).await.unwrap();
        }
        assert_eq!(upload(&nodes[0], "eng", &bytes).await, 503);
        assert_eq!(listed(&nodes[0]).await[0]["committed"], false);

        nodes[1].disk().remove(Path::new("/m/uploads")).await.unwrap();
        assert_eq!(call(&nodes[0], "commit", "eng", &bytes).await.status, 200);
        sim.crash(&nodes[1]);
        assert!(has(&sim.restart(&nodes[1]).await, &bytes).await);

        sim.kill(&nodes[1]);
        nodes[2].disk().remove(Path::new("/m/uploads")).await.unwrap();
        assert_eq!(upload(&nodes[0], "eng", b"").await, 200);
    });
}

#[test]
fn wiped_and_damaged_masters_copy_what_they_lack() {
    simulate(seeds(3), async |sim| {
        let mut nodes = group(&sim).await;
        assert_eq!(upload(&nodes[0], "eng", b"hello").await, 200);

        sim.kill(&nodes[0]);
        let wiped = sim.restart(&nodes[0]).await;
        wiped.disk().remove(Path::new("/m")).await.unwrap();
        nodes[0] = start(wiped, IN_GROUP).await;
        sim.clock().advance(secs(25)).await;
        assert!(has(&nodes[0], b"hello").await);

        sim.kill(&nodes[1]);
        let damaged = sim.restart(&nodes[1]).await;
        damaged.disk().write_atomic(&paths(&damaged).await[0], b"jello".to_vec()).await.unwrap();
        nodes[1] = start(damaged, IN_GROUP).await;
        sim.clock().advance(secs(15)).await;
        assert!(has(&nodes[1], b"hello").await);

        // A running master notices damage when it reads the file.
        let node = &nodes[2];
        node.disk().write_atomic(&paths(node).await[0], b"jello".to_vec()).await.unwrap();
        let file = FileId { role: "eng".parse().unwrap(), content: content(b"hello") };
        let read = |reply| crate::uploads::PeerRequest::Read { file, offset: 0, reply };
        let refusal = nodes[0].pid(&Address::new(ACTOR, node.address())).ask(read, secs(5)).await.unwrap().unwrap_err();
        assert!(refusal.contains("is damaged"), "{refusal}");
        sim.clock().advance(secs(15)).await;
        assert!(has(node, b"hello").await);

        while call(&nodes[0], "begin", "eng", b"hello").await.status == 307 {
            nodes.rotate_left(1);
        }
        // No master has an intact copy of a file that is needed.
        assert_eq!(upload(&nodes[0], "eng", b"hello").await, 200);
        refer(&nodes[0], 1, b"hello").await;
        for node in &nodes {
            node.disk().write_atomic(&paths(node).await[0], b"jello".to_vec()).await.unwrap();
        }
        for node in &nodes {
            let file = FileId { role: "eng".parse().unwrap(), content: content(b"hello") };
            let read = |reply| crate::uploads::PeerRequest::Read { file, offset: 0, reply };
            node.pid(&Address::new(ACTOR, node.address())).ask(read, secs(5)).await.unwrap().unwrap_err();
        }
        sim.clock().advance(secs(15)).await;
        let messages = Vec::from_iter(nodes[0].conditions().list().into_iter().map(|condition| condition.message));
        assert_eq!(
            messages,
            ["it lacks 1 of the uploaded files; `mesos status` names their workloads, and its log says why"]
        );
        assert_eq!(upload(&nodes[0], "eng", b"hello").await, 200);
        sim.clock().advance(secs(15)).await;
        assert!(has(&nodes[0], b"hello").await && nodes[0].conditions().list().is_empty());
    });
}

#[test]
fn file_is_deleted_everywhere_after_its_last_reference() {
    simulate(seeds(1), async |sim| {
        let nodes = group(&sim).await;
        let key = format!("{REFERENCES_PREFIX}app/1");
        upload(&nodes[0], "eng/web-1", b"hello\n").await;
        upload(&nodes[0], "eng/web-1", b"unused").await;
        write_state(&nodes[0], 1, Write::put(&key, std::fs::read(fixture("references.json")).unwrap())).await;
        sim.clock().advance(secs(100)).await;
        write_state(&nodes[0], 2, Write::delete(&key)).await;
        sim.clock().advance(secs(40)).await;
        for node in &nodes {
            assert!(has(node, b"hello\n").await && !has(node, b"unused").await);
        }
        sim.clock().advance(secs(45)).await;
        for node in &nodes {
            assert!(paths(node).await.is_empty());
        }
        assert_eq!(listed(&nodes[0]).await, json!([]));
    });
}

#[test]
fn restored_fixture_deletes_nothing_for_a_day() {
    simulate(seeds(1), async |sim| {
        let node = boot(&sim, 0).await;
        restore(&node, Path::new("/m"), &std::fs::read(fixture("registry-7.backup")).unwrap()).await.unwrap();
        let node = start(node, "").await;
        assert_eq!(listed(&node).await[0]["committed"], true);
        assert_eq!(begin(&node, "eng/web-1", b"hello\n").await, Some(0), "a backup has no content");
        upload(&node, "eng", b"unused").await;
        for file in std::fs::read_dir(fixture("uploads/v1")).unwrap().map(Result::unwrap) {
            let bytes = std::fs::read(file.path()).unwrap();
            node.disk().write_atomic(&Path::new(DIRECTORY).join(file.file_name()), bytes).await.unwrap();
        }
        assert_eq!(call(&node, "commit", "eng/web-1", b"hello\n").await.status, 200);
        sim.clock().advance(mins(5)).await;

        // The day passes while the master is down, which is quicker to simulate.
        sim.kill(&node);
        sim.clock().advance(mins(24 * 60 - 10)).await;
        let node = start(sim.restart(&node).await, "").await;
        sim.clock().advance(mins(4)).await;
        assert!(has(&node, b"unused").await);
        sim.clock().advance(mins(3)).await;
        assert!(has(&node, b"hello\n").await && !has(&node, b"unused").await);
    });
}

#[test]
fn restore_reports_only_the_lost_files_that_are_needed() {
    simulate(seeds(2), async |sim| {
        let node = start(boot(&sim, 0).await, "").await;
        for (revision, bytes) in [(1, &b"earlier"[..]), (2, b"current"), (3, b"rejected")] {
            upload(&node, "eng", bytes).await;
            refer(&node, revision, bytes).await;
        }
        upload(&node, "eng", b"of a finished run").await;
        let current = format!("{REFERENCES_PREFIX}app/current");
        write_state(&node, 10, Write::put(&current, std::fs::read(fixture("current.json")).unwrap())).await;
        let request = Request { method: "POST".into(), ..Request::get("/master/registry/backup") };
        let backup = node.handle_request(request).await.stream.unwrap().read_all(1 << 20).await.unwrap();
        sim.kill(&node);

        let node = boot(&sim, 1).await;
        restore(&node, Path::new("/m"), &backup).await.unwrap();
        let node = start(node, "").await;
        sim.clock().advance(secs(15)).await;
        assert!(node.conditions().list()[0].message.starts_with("it lacks 1 of"));
        let uploads = listed(&node).await;
        let needed = Vec::from_iter(uploads.as_array().unwrap().iter().filter(|file| file["needed_by"] != json!([])));
        let [file] = needed[..] else { panic!("{uploads}") };
        assert_eq!(json!([file["sha256"], file["missing"]]), json!([content(b"current").sha256(), true]));
        assert_eq!(file["needed_by"], json!(["n/app"]));

        // The program was built again, so the lost file never returns.
        upload(&node, "eng", b"rebuilt").await;
        refer(&node, 4, b"rebuilt").await;
        write_state(&node, 11, Write::put(&current, "4")).await;
        sim.clock().advance(secs(15)).await;
        assert_eq!(node.conditions().list(), []);
    });
}

#[test]
fn log_entries_of_the_fixture_apply() {
    let mut state = AccessState::default();
    let mut counts = Vec::new();
    for line in std::fs::read_to_string(fixture("entries.jsonl")).unwrap().lines() {
        state.apply(&Encoded::new(&serde_json::from_str(line).unwrap()), &mut Default::default()).unwrap();
        counts.push(state.uploads.len());
    }
    assert_eq!(counts, [1, 0]);
}

#[test]
fn agent_reads_only_the_roles_of_its_tasks() {
    simulate(seeds(1), async |sim| {
        let stage = Stage { node: start(boot(&sim, 0).await, "").await };
        let role = |name| mesos_protocol::roles::Role::new(name).unwrap();
        let store: Pid<Download> = stage.node.pid(&Address::new(ACTOR, stage.node.address()));
        let download = async |name, bytes: &[u8]| {
            let file = FileId { role: role(name), content: content(bytes) };
            store.ask(|reply| Download { file, offset: 0, reply }, secs(5)).await.unwrap()
        };
        upload(&stage.node, "eng", b"ours").await;
        upload(&stage.node, "ops", b"theirs").await;
        let (mut agent, _) = stage.admitted("agent").await;
        assert!(download("eng", b"ours").await.is_err());

        let (mut scheduler, id) = stage.subscribed(FrameworkInfo::named("f").role(role("eng"))).await;
        let offer = scheduler.next("Offers", offers).await.remove(0);
        scheduler.say(launch(&id, &offer, "t")).await;
        agent.next("RunTask", run_task).await;
        assert_eq!(&*download("eng", b"ours").await.unwrap(), b"ours");
        assert!(matches!(download("eng", b"theirs").await, Err(DownloadError::Failed(_))));
        assert_eq!(download("ops", b"theirs").await, download("ops", b"absent").await);
    });
}
