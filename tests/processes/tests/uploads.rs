//! `mesos run --upload`. `security/setup/uploads.rs` has a stack with uploads.

use std::fs;

use mesos_conformance::{TIMEOUT, Testbed, clusters::Local, http};
use serde_json::{Value, json};

use crate::deploy::shell;

#[test]
fn files_and_directories_arrive_unchanged() {
    let testbed = Testbed::default();
    shell(
        &testbed,
        "mkdir -p in/site/empty in/site/bin; cd in; echo 'echo ran' >tool; chmod +x tool; cp tool site/bin
        ln -s bin/tool site/link; : >nothing; head -c 1500000 /dev/urandom >not-unpacked.tgz",
    );
    let uploads = ["--upload=in/tool", "--upload=in/site/", "--upload=in/nothing", "--upload=in/not-unpacked.tgz"];
    let script = format!(
        "./tool && site/link && test -L site/link -a ! -x nothing && diff -r -x 'std*' -x '.*' . {}",
        testbed.path("in").display()
    );
    let ended = testbed.run(&[&["run"], &uploads[..], &[&script]].concat(), TIMEOUT);
    assert_eq!((ended.status, ended.stdout.as_str()), (0, "ran\nran\n"), "{ended:?}");
}

#[test]
fn owner_can_write_and_only_private_files_stay_private() {
    let cluster = Local::start(1, &[]);
    let prepare =
        "umask 027; mkdir -p site/closed; cd site; touch shared readonly tool key; chmod 444 readonly; chmod 550 tool
        chmod 400 key; chmod 700 closed; cp -p shared key ..";
    shell(&cluster.testbed, prepare);
    let list = "stat -c %n=%a site site/* shared key | xargs";
    let expected =
        "site=755 site/closed=700 site/key=600 site/readonly=644 site/shared=644 site/tool=755 shared=644 key=600\n";
    let run = ["run", "--master", &cluster.master, "--upload=site", "--upload=shared", "--upload=key", list];
    let ended = cluster.testbed.run(&run, TIMEOUT);
    assert_eq!(ended.stdout, expected, "{ended:?}");

    // A framework stores an archive and extracts it.
    let extract = |time: &str| {
        shell(&cluster.testbed, &format!("tar -cf packed --mtime=@{time} site shared key; sha256sum packed >sum"));
        cluster.expect("run --upload packed true", 0, &[]);
        let sum = fs::read_to_string(cluster.testbed.path("sum")).unwrap();
        let size = cluster.testbed.path("packed").metadata().unwrap().len();
        let uri = json!({ "value": format!("upload://{}-{size}", &sum[..64]), "extract": true, "output_file": "site.tar" });
        let task = json!({
            "name": "t", "task_id": { "value": "t" }, "agent_id": { "value": "" },
            "resources": [{ "name": "cpus", "type": "SCALAR", "scalar": { "value": 0.1 } }],
            "command": { "value": format!("{list} >{}", cluster.testbed.path("modes").display()), "uris": [uri] },
        });
        fs::write(cluster.testbed.path("task.json"), task.to_string()).unwrap();
        let execute = format!("execute --task=file://{}", cluster.testbed.path("task.json").display());
        cluster.expect(&execute, 0, &["TASK_FINISHED"]);
        fs::read_to_string(cluster.testbed.path("modes")).unwrap()
    };
    // Release 0.5.0 packed its archives with this time, and with the files' own modes.
    assert_eq!(extract("1153704088"), expected);
    assert!(extract("1000").contains("site/readonly=444 site/shared=640"));
}

#[test]
fn store_keeps_one_copy_and_refuses_early() {
    let cluster = Local::start(1, &["--upload_limit=1MB", "--fetcher_cache_size=0B"]);
    shell(
        &cluster.testbed,
        "mkdir site; echo hello >site/page; mkfifo pipe; : >stdout; truncate -s 1M big; truncate -s 3G huge",
    );
    cluster.expect("run --upload site cat site/page", 0, &["hello"]);
    shell(&cluster.testbed, "touch -d 2020-01-01 site site/page");
    cluster.expect("run --upload site cat site/page", 0, &["hello"]);
    for (path, cause) in [
        ("big", "--upload_limit is 1MB"),
        ("huge", "larger than 2 GiB"),
        ("absent", "absent: it does not exist"),
        ("pipe", "neither a regular file nor a directory"),
        ("stdout", "cannot have the name"),
    ] {
        cluster.expect(&format!("run --upload {path} true"), 125, &[cause]);
    }
    assert_eq!(stored(&cluster).len(), 1);
}

#[test]
fn cached_file_is_not_given_to_another_role() {
    let cluster = Local::start(1, &[]);
    fs::write(cluster.testbed.path("page"), "hello").unwrap();
    cluster.expect("run --role eng --upload page cat page", 0, &["hello"]);
    let sha256 = stored(&cluster)[0]["sha256"].as_str().unwrap().to_owned();
    let upload = json!({ "value": format!("upload://{sha256}-5"), "cache": true, "output_file": "page" });
    let task = json!({
        "name": "t", "task_id": { "value": "t" }, "agent_id": { "value": "" },
        "resources": [{ "name": "cpus", "type": "SCALAR", "scalar": { "value": 0.1 } }],
        "command": { "value": "cat page", "uris": [upload] },
    });
    fs::write(cluster.testbed.path("task.json"), task.to_string()).unwrap();
    let execute = format!("execute --task=file://{}", cluster.testbed.path("task.json").display());
    cluster.expect(&format!("{execute} --role=eng"), 0, &["TASK_FINISHED"]);
    cluster.expect(&format!("{execute} --role=ops"), 1, &["the masters have no upload", "of role ops"]);
}

fn stored(cluster: &Local) -> Vec<Value> {
    let listing: Value =
        serde_json::from_str(&http::get(&cluster.master, "/master/uploads", TIMEOUT).unwrap().body).unwrap();
    listing["uploads"].as_array().unwrap().clone()
}
