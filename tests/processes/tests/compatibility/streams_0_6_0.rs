//! Opens `chat.tar.xz`, which `tests/fixtures/0.6.0/README.md` describes. The system `chat` checks its projection.

use std::collections::BTreeMap;

use mesos_conformance::{TIMEOUT, clusters::Local};
use serde_json::{Value, json};

use super::bank::{Bank, Sample};

const CHAT: Sample = Sample {
    archive: "0.6.0/chat.tar.xz",
    program: "examples/keyed-chat",
    stack: "chat",
    env: &[("CHAT_ORIGIN", "http://chat.test")],
};

type Streams = BTreeMap<String, Vec<Value>>;

fn streams(cluster: &Local) -> Streams {
    let mut streams = Streams::new();
    for line in cluster.expect("keys export chat/conversation", 0, &[]).lines() {
        let line: Value = serde_json::from_str(line).unwrap();
        if let Some(items) = line["items"].as_array() {
            let stream = streams.entry(line["key"].as_str().unwrap().to_owned()).or_default();
            stream.extend(items.iter().map(|numbered| numbered["item"].clone()));
        }
    }
    streams
}

/// The items of these questions and their whole answers.
fn conversation(questions: &[&str]) -> Vec<Value> {
    let mut items = Vec::new();
    for question in questions {
        items.push(json!({ "Question": question }));
        items.extend(format!("You said: {question}").split(' ').map(|word| json!({ "Word": word })));
        items.push(json!({ "End": { "was_stopped": false } }));
    }
    items
}

#[test]
fn volumes_and_backup_open() {
    let chat = Bank::from_volumes(&CHAT);
    let cluster = &chat.cluster;
    let await_streams = |expected: &Streams| {
        assert!(cluster.testbed.eventually(TIMEOUT, || streams(cluster) == *expected), "{:?}", streams(cluster));
    };
    let mut in_backup =
        Streams::from([("ann".into(), conversation(&["Bern?", "Zürich?"])), ("zoë/x".into(), conversation(&["Hello"]))]);

    // The stored reminder wakes cy, whose events say where its answer goes on.
    let long_question = Vec::from_iter((0..100).map(|number| format!("w{number}"))).join(" ");
    let mut on_volumes = in_backup.clone();
    on_volumes.insert("cy".into(), conversation(&[&long_question]));
    await_streams(&on_volumes);

    chat.restore_backup();
    await_streams(&in_backup);
    cluster.expect("call chat/conversation/ann Say text=Basel?", 0, &[]);
    in_backup.insert("ann".into(), conversation(&["Bern?", "Zürich?", "Basel?"]));
    await_streams(&in_backup);
}
