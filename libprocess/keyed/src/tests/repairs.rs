//! What an operator does about a failing key: seeing its failure, retrying it, and importing its data.

use libprocess::{conditions::Kind, http::Request as HttpRequest};
use serde_json::{Value, json};

use super::{
    account::{POISON, Step},
    browsing::{describe, serve},
    commits::await_balance,
    storage::put,
    *,
};
use crate::protocol::Parking;

const PARKED_MANIFEST: &[u8] = include_bytes!("../../fixtures/v2/parked-manifest.json");

pub(super) async fn operate(program: &Program, action: &str, body: &str) -> Result<Value, String> {
    let path = format!("/operate/keys/account/{action}");
    let request = HttpRequest { method: "POST".to_owned(), body: body.into(), ..HttpRequest::get(&path) };
    let response = program.node(0).handle_request(request).await;
    serde_json::from_slice(&response.body).map_err(|_| String::from_utf8_lossy(&response.body).into_owned())
}

async fn exported(keys: &Keys<Request>, key: &str) -> String {
    keys.export(key, None, secs(5)).await.unwrap().lines.remove(0)
}

pub(super) fn problems(program: &Program) -> Vec<String> {
    let conditions = (0..program.count.get()).flat_map(|instance| program.node(instance).conditions().list());
    conditions.filter(|condition| condition.kind == Kind::MessagesStuck).map(|condition| condition.message).collect()
}

#[test]
fn import_repairs_a_key_that_cannot_start() {
    simulate(few_seeds(), async |sim| {
        sim.expect_panics("a bad account");
        let (program, keys) = Program::running(&sim, 3, two_partitions()).await;
        let steps = vec![Step::Add(5), Step::Remind("fee".into(), secs(30), Action::Add(1))];
        call(&keys, "ann", Action::Commit(steps)).await.unwrap();
        for action in [Action::Add(POISON), Action::Read, Action::Read, Action::Read] {
            assert_eq!(call(&keys, "ann", action).await, Err(AskError::HandlerFailed));
            program.wait(millis(200)).await;
        }
        program.wait(secs(1)).await;
        assert_mentions(problems(&program), "has failed 3 times to start");
        program.restart(program.leader_of("ann").await).await;
        program.wait(secs(1)).await;
        assert_mentions(problems(&program), "has failed 3 times to start");
        assert_mentions(&describe(&keys, "ann").await["last_failure"]["reason"], "a bad account");
        assert_eq!(keys.retry_parked("ann", secs(5)).await, Ok(true));

        let line = exported(&keys, "ann").await.replace(&POISON.to_string(), "10");
        assert_mentions(operate(&program, "import?key=ann", &line).await, "add --destroy-data");
        assert_mentions(operate(&program, "replace?key=ann", &line.replace(":10", ":1.5")).await, "event 2 does not fit");
        assert_mentions(operate(&program, "replace?key=ann", "{}").await, "missing field `events`");
        for (action, is_changed) in [("replace?key=ann", true), ("import?key=ann", false), ("import?key=bob", true)] {
            assert_eq!(operate(&program, action, &line).await, Ok(json!({ "found": is_changed })));
        }
        assert_eq!(exported(&keys, "ann").await, line);
        assert_eq!(call(&keys, "ann", Action::Read).await, Ok(15));

        program.crash(program.leader_of("ann").await);
        for key in ["ann", "bob"] {
            await_balance(&program, &keys, key, 16).await;
        }
    });
}

#[test]
fn import_leaves_nothing_of_the_earlier_data() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, two_partitions()).await;
        call(&keys, "ann", Action::Commit(vec![Step::Add(5), Step::Remind("fee".into(), secs(5), Action::Add(1))]))
            .await
            .unwrap();
        let line = json!({ "events": [], "reminders": [] }).to_string();
        assert_eq!(operate(&program, "replace?key=ann", &line).await, Ok(json!({ "found": true })));
        program.wait(secs(10)).await;
        assert_eq!(call(&keys, "ann", Action::Read).await, Ok(0));
        assert_eq!(program.total("bytes"), 0);
    });
}

#[test]
fn parked_key_stays_parked_through_restarts_and_can_be_repaired() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, two_partitions()).await;
        let steps = vec![Step::Add(5), Step::Remind("fee".into(), secs(5), Action::Add(10))];
        for key in ["ann", "bob"] {
            call(&keys, key, Action::Commit(steps.clone())).await.unwrap();
            for host in program.site(0).types()[0].hosts(&program.node(0)) {
                host.ask(|reply| Parking::Park(key.into(), reply), secs(1)).await.unwrap();
            }
        }
        program.wait(secs(1)).await;
        for instance in 0..3 {
            program.crash(instance);
        }
        program.start_all().await;
        let credit = vec![Step::Send("account".into(), "ann".into(), Action::Add(100))];
        call(&keys, "eve", Action::Commit(credit)).await.unwrap();
        program.wait(secs(60)).await;
        assert_eq!(call(&keys, "ann", Action::Read).await, Err(AskError::HandlerFailed));
        assert_mentions(problems(&program), "is parked, because it has blocked its thread");
        assert_eq!(keys.delete("bob", secs(5)).await, Ok(true));

        assert_eq!(operate(&program, "retry-all", "").await, Ok(json!({ "keys": 1 })));
        await_balance(&program, &keys, "ann", 115).await;
        for instance in 0..3 {
            program.restart(instance).await;
        }
        assert_eq!(call(&keys, "bob", Action::Read).await, Ok(0));
        assert_eq!(program.total("keys"), 1);
        assert_eq!(problems(&program), [""; 0]);
    });
}

#[test]
fn instance_that_was_away_learns_of_a_parked_key() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, two_partitions()).await;
        call(&keys, "ann", Action::Add(5)).await.unwrap();
        let crash_in_ann = async || {
            program.crash(0);
            program.crashed_actor.set(Some("account/ann".into()));
            program.start(0).await.unwrap();
        };
        let is_parked_on = |instance| program.site(instance).types()[0].parked.lock().contains("ann");
        crash_in_ann().await;
        program.ready().await;

        program.crash(2);
        crash_in_ann().await;
        program.until("the first announcement", || is_parked_on(1)).await;
        program.wait(secs(20)).await;
        program.start(2).await.unwrap();
        program.until("the repeated announcement", || is_parked_on(2)).await;
    });
}

#[test]
fn second_crash_parks_a_key_until_its_reminder_is_dropped() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, two_partitions()).await;
        let steps = vec![Step::Add(5), Step::Remind("fee".into(), secs(40), Action::Add(10))];
        call(&keys, "ann", Action::Commit(steps)).await.unwrap();
        // With balanced leaders, the key stays awake through the crashes.
        program.wait(secs(10)).await;
        let follower = (program.leader_of("ann").await + 1) % 3;
        for expected in [Ok(5), Err(AskError::HandlerFailed)] {
            program.crash(follower);
            program.crashed_actor.set(Some("account/ann".to_owned()));
            program.start(follower).await.unwrap();
            program.wait(secs(10)).await;
            assert_eq!(call(&keys, "ann", Action::Read).await, expected);
        }
        let manifest = program.node(follower).disk().read("/data/account/manifest.json".as_ref()).await.unwrap();
        let written: Value = serde_json::from_slice(&manifest).unwrap();
        let stored: Value = serde_json::from_slice(PARKED_MANIFEST).unwrap();
        assert_eq!([&written["parked"], &written["suspects"]], [&stored["parked"], &stored["suspects"]]);
        assert!(keys.list("ann", None, secs(5)).await.unwrap().keys[0].is_parked);
        assert_mentions(&describe(&keys, "ann").await["state_error"], "is parked");

        program.wait(secs(25)).await;
        assert_eq!(keys.drop_parked("ann", secs(5)).await, Ok(true));
        program.wait(secs(60)).await;
        assert_eq!(call(&keys, "ann", Action::Read).await, Ok(5));
        assert_eq!(problems(&program), [""; 0]);
    });
}

#[test]
fn stored_manifest_parks_its_key() {
    simulate(seeds(1).once(), async |sim| {
        let (program, keys) = Program::running(&sim, 1, Config::new().partitions(1)).await;
        program.stop(0).await;
        put(&program.node(0), "/data/account/manifest.json".into(), PARKED_MANIFEST.to_vec()).await;
        program.start_all().await;
        assert_eq!(call(&keys, "bob", Action::Read).await, Ok(0));
        assert_eq!(call(&keys, "ann", Action::Read).await, Err(AskError::HandlerFailed));
    });
}

#[test]
fn failing_reminders_and_messages_of_all_keys_are_retried() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, two_partitions()).await;
        program.wait(secs(10)).await;
        let names = ["a", "b", "c", "d"];
        for key in names {
            let steps = vec![
                Step::Remind("fee".into(), secs(1), Action::AddUnlessEmpty(10)),
                Step::Send("account".into(), key.into(), Action::AddUnlessEmpty(100)),
            ];
            call(&keys, key, Action::Commit(steps)).await.unwrap();
        }
        program.wait(secs(80)).await;
        assert_eq!(describe(&keys, "a").await["reminders"][0]["failures"], 4);
        for key in names {
            assert_eq!(call(&keys, key, Action::Add(1)).await, Ok(1));
        }
        assert_eq!(keys.retry_parked("a", secs(5)).await, Ok(true));
        assert_eq!(operate(&program, "retry-all", "").await, Ok(json!({ "keys": 3 })));
        program.wait(secs(2)).await;
        for key in names {
            assert_eq!(call(&keys, key, Action::Read).await, Ok(111));
        }
        assert_eq!(problems(&program), [""; 0]);
    });
}

#[test]
fn idempotency_keys_are_named_and_a_lower_lifetime_applies_at_once() {
    simulate(few_seeds(), async |sim| {
        let mut program = Program::new(&sim, 1, Config::new().partitions(1));
        program.max_state_bytes = 80_000;
        program.start_all().await;
        let keys = program.connect("account").await;
        let count = async |program: &Program| {
            serve(&program.node(0), HttpRequest::get("/metrics/snapshot")).await.1["keyed/idempotency_keys"].as_f64()
        };
        let add = async |number: i64| call_once(&keys, "a", &number.to_string(), Action::Commit(vec![Step::Add(1)])).await;
        for number in 1..=300 {
            assert_eq!(add(number).await, Ok(number));
        }
        program.wait(secs(40)).await;
        let mut last = 300;
        while add(last + 1).await.is_ok() {
            last += 1;
        }
        program.wait(secs(1)).await;
        assert_eq!(count(&program).await, Some(last as f64));
        assert_mentions(describe(&keys, "a").await["last_failure"].take(), "keep_idempotency_keys");
        assert_mentions(program.node(0).conditions().list(), "keep_idempotency_keys");

        program.config = program.config.clone().keep_idempotency_keys(secs(30));
        program.restart(0).await;
        program.wait(secs(3)).await;
        assert_eq!(count(&program).await, Some((last - 300) as f64));
        assert_eq!(add(last).await, Ok(last));
        program.wait(secs(40)).await;
        assert_eq!(count(&program).await, Some(0.0));
    });
}
