//! Erasing a key, judged by the bytes of all files.

use std::path::PathBuf;

use serde_json::Value;

use super::{
    account::Step,
    repairs::{operate, problems},
    *,
};

const KEY: &str = "private-key";
const TEXT: &str = "private-text";

/// Repeats a step of an erasure for up to a minute. The error is what it has last waited for.
async fn complete(program: &Program, step: &str) -> Result<Value, String> {
    let mut last = String::new();
    for _ in 0..120 {
        match operate(program, step, "").await {
            Ok(response) if response["waiting_for"][0].is_null() => return Ok(response),
            Ok(response) => last = response["waiting_for"].to_string(),
            Err(error) => last = error,
        }
        program.wait(millis(500)).await;
    }
    Err(last)
}

pub(super) async fn erase(program: &Program, key: &str) -> Result<(), String> {
    let index = complete(program, &format!("erase?key={key}")).await?["index"].take();
    complete(program, &format!("rewrite?key={key}&index={index}")).await.map(drop)
}

/// The files of an instance that have this text.
pub(super) async fn files_with(program: &Program, instance: u32, text: &str) -> Vec<PathBuf> {
    let disk = program.node(instance).disk();
    let mut found = Vec::new();
    let mut directories = vec![PathBuf::from("/data")];
    while let Some(directory) = directories.pop() {
        for entry in disk.list(&directory).await.unwrap_or_default() {
            let path = directory.join(entry.name);
            if entry.is_dir {
                directories.push(path);
            } else if String::from_utf8_lossy(&disk.read(&path).await.unwrap_or_default()).contains(text) {
                found.push(path);
            }
        }
    }
    found
}

/// Gives the key events, a reminder, a stored reply, and a parked message with others behind it.
async fn fill(program: &Program, keys: &Keys<Request>) {
    let to_itself = |action| Step::Send("account".into(), KEY.into(), action);
    let steps = vec![
        Step::Add(0),
        Step::Remind(TEXT.into(), mins(600), Action::Read),
        to_itself(Action::AddUnlessEmpty(1)),
        to_itself(Action::Cancel(TEXT.into())),
    ];
    call_once(keys, KEY, TEXT, Action::Commit(steps)).await.unwrap();
    for number in 0..40 {
        assert_eq!(call(keys, &format!("other-{number}"), Action::Add(7)).await, Ok(7));
    }
    program.wait(secs(10)).await;
}

async fn assert_erased(program: &Program, keys: &Keys<Request>) {
    for instance in 0..program.count.get() {
        assert_eq!(files_with(program, instance, "private-").await, [""; 0].map(PathBuf::from));
    }
    for instance in 0..program.count.get() {
        program.crash(instance);
    }
    program.start_all().await;
    for number in 0..40 {
        assert_eq!(call(keys, &format!("other-{number}"), Action::Add(1)).await, Ok(8));
    }
    assert_eq!(call(keys, KEY, Action::Read).await, Ok(0));
    assert_eq!(problems(program), [""; 0]);
}

#[test]
fn no_file_keeps_an_erased_key() {
    for instances in [1, 3] {
        simulate(few_seeds(), async |sim| {
            let (program, keys) = Program::running(&sim, instances, two_partitions()).await;
            fill(&program, &keys).await;
            assert_eq!(keys.delete(KEY, secs(5)).await, Ok(true));
            assert!(!files_with(&program, 0, TEXT).await.is_empty());
            erase(&program, KEY).await.unwrap();
            assert_erased(&program, &keys).await;
        });
    }
}

#[test]
fn erasure_names_an_instance_that_is_down() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, two_partitions()).await;
        fill(&program, &keys).await;
        program.crash(2);
        assert_mentions(erase(&program, KEY).await, "instance 2 does not answer");
        assert!(files_with(&program, 1, TEXT).await.is_empty());
        program.start(2).await.unwrap();
        erase(&program, KEY).await.unwrap();
        assert_erased(&program, &keys).await;
    });
}

#[test]
fn power_cut_during_an_erasure_loses_nothing_else() {
    simulate(seeds(100).quick(3).once(), async |sim| {
        let (program, keys) = Program::running(&sim, 1, Config::new().partitions(1)).await;
        fill(&program, &keys).await;
        let index = complete(&program, &format!("erase?key={KEY}")).await.unwrap()["index"].take();
        // The replica's status may lag, and the first request must start the rewrite.
        program.wait(millis(100)).await;
        operate(&program, &format!("rewrite?key={KEY}&index={index}"), "").await.unwrap();
        let draft = std::path::Path::new("/data/account/0/log-draft");
        while !program.node(0).disk().exists(draft).await.unwrap() {
            program.wait(Duration::from_micros(500)).await;
        }
        program.wait(sim.random().duration(millis(30))).await;
        program.crash(0);
        program.start_all().await;
        erase(&program, KEY).await.unwrap();
        assert_erased(&program, &keys).await;
    });
}
