//! Stored messages, and calls with an idempotency key.

use std::path::Path;

use futures_util::future::{join, join_all};

use super::{
    account::{FAILED_IDS, Step},
    backups::{TYPES, restore},
    *,
};
use crate::{CallError, protocol::Control};

fn send(type_name: &str, key: &str, action: Action) -> Step {
    Step::Send(type_name.to_owned(), key.to_owned(), action)
}

async fn two_types(sim: &Sim) -> (Program, Keys<Request>, Keys<Request>) {
    let mut program = Program::new(sim, 3, two_partitions());
    program.types = &TYPES;
    program.start_all().await;
    let accounts = program.connect(TYPES[0]).await;
    let loans = program.connect(TYPES[1]).await;
    (program, accounts, loans)
}

pub(super) async fn await_balance(program: &Program, keys: &Keys<Request>, key: &str, expected: i64) {
    let mut balance = None;
    for _ in 0..300 {
        balance = call(keys, key, Action::Read).await.ok();
        if balance == Some(expected) {
            return;
        }
        program.wait(millis(200)).await;
    }
    panic!("{key} has {balance:?}, not {expected}");
}

fn problems(program: &Program) -> Vec<String> {
    program.partitions().iter().filter_map(|view| view["problem"].as_str().map(str::to_owned)).collect()
}

#[test]
fn refused_commit_stores_nothing() {
    simulate(few_seeds(), async |sim| {
        let (program, accounts, loans) = two_types(&sim).await;
        let valid = [Step::Add(1), send("loan", "b", Action::Add(1)), Step::Remind("r".into(), secs(1), Action::Add(1))];
        let reminders = (0..64).map(|number| Step::Remind(number.to_string(), secs(1), Action::Add(1)));
        let mistakes = [
            vec![send("lone", "b", Action::Read)],
            vec![send("loan", &"b".repeat(129), Action::Read)],
            vec![send("loan", "b", Action::Read); 1024],
            reminders.collect(),
        ];
        for mistake in mistakes {
            let commit = Action::Commit([valid.to_vec(), mistake].concat());
            let result = accounts.call("a", "id", |reply| Request { action: commit, reply: Some(reply) }, secs(20)).await;
            assert_eq!(result, Err(CallError::Failed(AskError::HandlerFailed)));
        }
        program.wait(secs(2)).await;
        assert_eq!(program.total("bytes"), 0);
        assert_eq!(call(&loans, "b", Action::Read).await, Ok(0));

        assert_eq!(call_once(&accounts, "a", "id", Action::Commit(valid.to_vec())).await, Ok(1));
        await_balance(&program, &loans, "b", 1).await;
        await_balance(&program, &accounts, "a", 2).await;
    });
}

#[test]
fn reply_before_the_first_write_is_stored_with_it() {
    simulate(few_seeds(), async |sim| {
        let (program, accounts) = Program::running(&sim, 1, two_partitions()).await;
        for _ in 0..2 {
            assert_eq!(call_once(&accounts, "a", "id", Action::ReplyThenAdd(7)).await, Ok(0));
            program.wait(secs(5)).await;
        }
        assert_eq!(call(&accounts, "a", Action::Read).await, Ok(7));
    });
}

#[test]
fn handler_that_fails_after_its_write_takes_effect_once() {
    simulate(few_seeds(), async |sim| {
        let (program, accounts, loans) = two_types(&sim).await;
        let steps = vec![
            send("loan", "b", Action::AddAndFail(1)),
            send("loan", "b", Action::Follow(1)),
            Step::Remind("r".into(), secs(1), Action::AddAndFail(5)),
        ];
        call(&accounts, "a", Action::Commit(steps)).await.unwrap();
        assert_eq!(
            call_once(&accounts, "c", "id", Action::AddAndFail(7)).await,
            Err(CallError::Failed(AskError::HandlerFailed))
        );
        assert_eq!(call_once(&accounts, "c", "id", Action::AddAndFail(7)).await, Err(CallError::ReplyLost));
        program.wait(secs(25)).await;
        assert_eq!(call(&loans, "b", Action::Read).await, Ok(2));
        assert_eq!(call(&accounts, "a", Action::Read).await, Ok(5));
        assert_eq!(call(&accounts, "c", Action::Read).await, Ok(7));
    });
}

#[test]
fn failing_message_is_parked_and_holds_up_only_its_key() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 1, Config::new().partitions(1)).await;
        let mut steps =
            vec![send("account", "free", Action::Add(1)), Step::Remind("r".into(), secs(1), Action::AddUnlessEmpty(1))];
        for key in ["dropped", "retried"] {
            steps.extend([send("account", key, Action::AddUnlessEmpty(10)), send("account", key, Action::Add(100))]);
        }
        FAILED_IDS.take();
        call(&keys, "sender", Action::Commit(steps)).await.unwrap();
        await_balance(&program, &keys, "free", 1).await;
        assert_eq!(keys.drop_parked("free", secs(5)).await, Ok(false));
        program.wait(mins(10)).await;
        assert_mentions(
            problems(&program),
            "has a parked message, whose handler has failed 12 times (2 keys have failing messages)",
        );

        // Each message has kept its id. The reminder has failed after 1, 11, 31, 71, 151 and 311 s.
        let mut attempts = Vec::from_iter(FAILED_IDS.take().into_values());
        attempts.sort_unstable();
        assert_eq!(attempts, [6, 12, 12]);
        assert_eq!(call(&keys, "retried", Action::Add(1)).await, Ok(1));
        assert_eq!(keys.retry_parked("retried", secs(5)).await, Ok(true));
        assert_eq!(keys.drop_parked("dropped", secs(5)).await, Ok(true));
        await_balance(&program, &keys, "retried", 111).await;
        await_balance(&program, &keys, "dropped", 100).await;
        program.wait(secs(1)).await;
        assert_mentions(problems(&program), "has failed 6 times");

        call(&keys, "sender", Action::Add(1)).await.unwrap();
        await_balance(&program, &keys, "sender", 2).await;
        program.restart(0).await;
        program.wait(secs(1)).await;
        assert_eq!(problems(&program), [""; 0]);
        assert_eq!(call(&keys, "dropped", Action::Read).await, Ok(100));
    });
}

/// A message of 500 KB that changes nothing.
fn large_message() -> Action {
    Action::Cancel("y".repeat(500_000))
}

#[test]
fn backlog_of_a_failing_key_leaves_room_for_other_keys() {
    simulate(seeds(10).quick(1).once(), async |sim| {
        let (program, keys) = Program::running(&sim, 1, Config::new().partitions(1)).await;
        let large = Action::Commit(vec![Step::Remind("r".into(), Duration::MAX, large_message())]);
        call(&keys, "a", Action::Commit(vec![send("account", "b", Action::AddUnlessEmpty(1))])).await.unwrap();
        // Three times what the inbox holds. `Follow` adds only in the right order.
        for round in 0..25 {
            let follow = (0..10).map(|number| send("account", "b", Action::Follow(2 + 10 * round + number)));
            let steps = follow.chain([send("account", "b", large.clone()), send("account", "c", Action::Add(1))]);
            call(&keys, "a", Action::Commit(steps.collect())).await.unwrap();
            await_balance(&program, &keys, "c", round + 1).await;
        }
        program.restart(0).await;
        let steps = vec![send("account", "b", Action::Follow(252)), send("account", "c", Action::Add(1))];
        call(&keys, "a", Action::Commit(steps)).await.unwrap();
        await_balance(&program, &keys, "c", 26).await;

        assert_eq!(keys.list("b", None, secs(5)).await.unwrap().keys[0].stored_messages, 277);
        let described: serde_json::Value = serde_json::from_str(&keys.describe("b", secs(5)).await.unwrap()).unwrap();
        assert_eq!((described["inbox"].as_array().unwrap().len(), &described["inbox_length"]), (100, &277.into()));
        call(&keys, "b", Action::Add(1)).await.unwrap();
        await_balance(&program, &keys, "b", 253).await;
        program.wait(secs(1)).await;
        assert_eq!(keys.list("b", None, secs(5)).await.unwrap().keys[0].stored_messages, 0);
    });
}

#[test]
fn slow_key_is_named_and_its_backlog_can_be_dropped() {
    simulate(seeds(5).quick(1).once(), async |sim| {
        let (program, keys) = Program::running(&sim, 1, Config::new().partitions(1)).await;
        let commit = async |steps| call(&keys, "a", Action::Commit(steps)).await.unwrap();
        commit(vec![
            send("account", "slow", Action::Sleep(secs(30))),
            send("account", "failing", Action::AddUnlessEmpty(1)),
        ])
        .await;
        for round in 1..=9 {
            commit(vec![send("account", "slow", Action::Add(1)); 1000]).await;
            commit(vec![send("account", "failing", Action::Add(1)), send("account", "free", Action::Add(1))]).await;
            await_balance(&program, &keys, "free", round).await;
        }
        let drop_all = async |key| keys.browser(secs(5)).ask::<bool>(key, Control::DropAll).await.unwrap();
        assert!(drop_all("failing").await);
        program.wait(secs(11)).await;
        assert_mentions(problems(&program), "9001 stored messages wait in the inbox, 9001 of them for");
        let brief =
            keys.browser(secs(5)).ask::<String>("slow", Control::Describe { with_state: false, is_brief: true }).await;
        let brief: serde_json::Value = serde_json::from_str(&brief.unwrap()).unwrap();
        assert!(brief["inbox"].as_array().unwrap().len() == 64 && brief["inbox_length"] == 9001);
        assert!(brief["inbox_problem"].is_null());
        assert!(drop_all("slow").await && !drop_all("free").await);
        for key in ["slow", "failing"] {
            commit(vec![send("account", key, Action::Add(-5))]).await;
            await_balance(&program, &keys, key, -5).await;
        }
        program.restart(0).await;
        program.wait(secs(1)).await;
        assert_eq!(call(&keys, "slow", Action::Read).await, Ok(-5));
        assert!(program.total("bytes") < 2000);
    });
}

#[test]
fn unknown_type_is_refused_at_once_after_the_start() {
    simulate(seeds(3).quick(1).once(), async |sim| {
        let (program, keys) = Program::running(&sim, 1, Config::new().partitions(1)).await;
        program.wait(secs(11)).await;
        let start = sim.clock().now();
        assert!(call(&keys, "a", Action::Commit(vec![send("acount", "b", Action::Add(1))])).await.is_err());
        assert!(sim.clock().now() - start < secs(1));
    });
}

#[test]
fn full_boxes_refuse_commits_and_drain() {
    simulate(seeds(3).quick(1).once(), async |sim| {
        let mut program = Program::new(&sim, 1, Config::new().partitions(1));
        program.max_state_bytes = 13 << 20;
        program.start_all().await;
        let keys = program.connect("account").await;
        call(&keys, "a", Action::Commit(vec![send("account", "b", Action::Sleep(secs(25)))])).await.unwrap();
        let large = Action::Commit(vec![Step::Remind("x".repeat(100), Duration::MAX, large_message())]);
        // Its handler sends a message too, while the outbox is full.
        let forward = Action::Commit(vec![send("account", "c", Action::Add(1))]);
        let commit = Action::Commit(vec![send("account", "b", large), send("account", "b", forward)]);
        let mut accepted = 0;
        while call(&keys, "a", commit.clone()).await.is_ok() {
            accepted += 1;
            assert!(accepted < 30, "nothing limits the stored messages");
            program.wait(millis(100)).await;
        }
        program.wait(secs(11)).await;
        assert_mentions(keys.describe("a", secs(5)).await, "its inbox or its volume is full");
        assert_mentions(problems(&program), "account/b");
        assert_mentions(keys.describe("c", secs(5)).await, "wait in the full inbox");
        assert_eq!(call(&keys, "other", Action::Pad(500_000)).await, Ok(0));

        // The sender has nothing but its outbox.
        let listed = keys.list("a", None, secs(5)).await.unwrap().keys;
        assert!(listed[0].bytes == 0 && listed[0].stored_messages > 0, "{listed:?}");
        await_balance(&program, &keys, "c", accepted).await;
        call(&keys, "a", commit).await.unwrap();
    });
}

#[test]
fn repeats_get_the_first_reply_until_they_expire() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, two_partitions().keep_idempotency_keys(secs(60))).await;
        for (key, action) in [("committed", Action::Commit(vec![Step::Add(5)])), ("persisted", Action::Add(5))] {
            let busy = call(&keys, key, Action::Sleep(secs(1)));
            let (_, replies) = join(busy, join_all((0..3).map(|_| call_once(&keys, key, "id", action.clone())))).await;
            assert_eq!(replies, [Ok(5), Ok(5), Ok(5)]);
            assert_eq!(call_once(&keys, key, "id", Action::Add(6)).await, Err(CallError::KeyReused));
            assert_eq!(call_once(&keys, key, "other", action.clone()).await, Ok(10));
            call(&keys, key, Action::Forget).await.unwrap();

            let leader = program.leader_of(key).await;
            program.crash(leader);
            assert_eq!(call_once(&keys, key, "id", action).await, Ok(5));
            program.start(leader).await.unwrap();
            program.ready().await;
        }
        let too_long = call_once(&keys, "a", &"i".repeat(129), Action::Read).await;
        assert_eq!(too_long, Err(CallError::Failed(AskError::TooLarge)));
        program.wait(secs(62)).await;
        assert_eq!(program.total("bytes"), 0);
        assert_eq!(call_once(&keys, "persisted", "id", Action::Add(6)).await, Ok(6));
    });
}

#[test]
fn only_a_random_order_is_the_same_message() {
    simulate(seeds(1).once(), async |sim| {
        let (_program, keys) = Program::running(&sim, 1, two_partitions()).await;
        for _ in 0..5 {
            assert_eq!(call_once(&keys, "a", "map", Action::AddAll((1..=5).collect())).await, Ok(15));
        }
        assert_eq!(call_once(&keys, "b", "pair", Action::Once(1, 2)).await, Ok(2));
        assert_eq!(call_once(&keys, "b", "pair", Action::Once(2, 1)).await, Err(CallError::KeyReused));
    });
}

#[test]
fn restore_into_other_partitions_keeps_messages_and_their_order() {
    const CHAINS: usize = 4;
    simulate(seeds(50).quick(1).once(), async |sim| {
        let (mut program, accounts, _) = two_types(&sim).await;
        program.until_on_disk().await;
        let is_done = Cell::new(false);
        // `Follow` adds only in the right order, and `Add` shows a message that is lost or comes twice.
        let step = |chain: usize, number: i64| {
            let sends =
                [send("loan", &format!("order{chain}"), Action::Follow(number)), send("loan", "sum", Action::Add(1))];
            Action::Commit([&[Step::Add(1)], sends.as_slice()].concat())
        };
        let chain = async |chain| {
            let mut number = 0;
            while !is_done.get() {
                let result = call_once(&accounts, &format!("a{chain}"), &number.to_string(), step(chain, number)).await;
                number += 1;
                assert_eq!(result, Ok(number));
            }
        };
        let back_up = async {
            program.wait(millis(20) + sim.random().duration(millis(30))).await;
            program.site(1).back_up(Path::new("/backup")).await.unwrap();
            is_done.set(true);
        };
        join(back_up, join_all((0..CHAINS).map(chain))).await;

        let source = program.node(1);
        restore(&mut program, &source, [1, 2, 3][sim.random().below(3) as usize]).await;
        let accounts = program.connect("account").await;
        let loans = program.connect("loan").await;
        let mut sum = 0;
        for chain in 0..CHAINS {
            let key = format!("a{chain}");
            let count = call(&accounts, &key, Action::Read).await.unwrap();
            assert_eq!(call_once(&accounts, &key, "0", step(chain, 0)).await, Ok(1));
            let next = count.max(1);
            assert_eq!(call(&accounts, &key, step(chain, next)).await, Ok(next + 1));
            await_balance(&program, &loans, &format!("order{chain}"), next + 1).await;
            sum += next + 1;
        }
        await_balance(&program, &loans, "sum", sum).await;
        program.wait(secs(2)).await;
        assert_eq!(call(&loans, "sum", Action::Read).await, Ok(sum));
    });
}

#[test]
fn repeat_that_meets_a_full_mailbox_does_not_claim_to_be_unhandled() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, Config::new().partitions(1).capacity(1)).await;
        let sleep = |id| keys.call("a", id, |reply| Request { action: Action::Sleep(secs(3)), reply: Some(reply) }, mins(1));
        // The first handler has begun when its leader crashes. The new leader then gets more repeats than its mailbox holds.
        let crash = async {
            program.wait(secs(1)).await;
            program.crash(program.leader_of("a").await);
        };
        let late = async |id, delay| {
            program.wait(millis(delay)).await;
            sleep(id).await
        };
        let calls = join_all([late("1", 0), late("2", 500), late("3", 1001), late("4", 1002)]);
        assert_eq!(join(calls, crash).await.0, [Ok(0), Ok(0), Ok(0), Ok(0)]);
    });
}
