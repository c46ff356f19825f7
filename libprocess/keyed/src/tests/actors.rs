//! The life cycle of a key's actor, and what its callers see.

use futures_util::future::{join, join_all};
use libprocess::Conversions;

use super::{
    account::{POISON, STORAGE_FULL},
    *,
};

fn remind(name: &str, seconds: u64, action: Action) -> Action {
    Action::Remind(name.into(), secs(seconds), action.into())
}

#[test]
fn unused_actors_stop_and_recover() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 1, two_partitions().max_active(10).idle_after(secs(5))).await;
        for round in 1..=30 {
            let replies = join_all((0..40).map(|key| call(&keys, &format!("a/{key} é"), Action::Add(1)))).await;
            assert_eq!(replies, [Ok(round); 40]);
        }
        program.wait(secs(1)).await;
        assert_eq!((program.total("keys"), program.total("active")), (40, 10));
        assert!(program.total("bytes") < 40 * 450, "the histories were not compacted");
        program.wait(secs(6)).await;
        assert_eq!(program.total("active"), 0);
        assert_eq!(call(&keys, "a/7 é", Action::Read).await, Ok(30));
        assert!(program.node(0).find::<Request>("account/a/7 é").is_some());
    });
}

#[test]
fn hot_key_pushes_back_and_stalls_no_other() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 1, Config::new().partitions(1).capacity(4)).await;
        let slow = call(&keys, "hot", Action::Sleep(secs(5)));
        program.wait(secs(1)).await;
        let queued = join_all((0..4).map(|_| call(&keys, "hot", Action::Read)));
        assert_eq!(call(&keys, "hot", Action::Read).await, Err(AskError::Full));
        let hot = keys.pid("hot");
        let follow = |balance| Request { action: Action::Follow(balance), reply: None };
        let accepted = (0..).take_while(|balance| hot.tell(follow(*balance)).is_ok()).count() as i64;
        assert!((1000..=1024).contains(&accepted), "{accepted}");

        let began = sim.clock().now();
        assert_eq!(call(&keys, "cold", Action::Add(1)).await, Ok(1));
        assert!(sim.clock().now() - began < millis(200));
        hot.send(follow(accepted)).await.unwrap();
        assert_eq!(join(slow, queued).await, (Ok(0), vec![Ok(0); 4]));
        program.wait(secs(30)).await;
        assert_eq!(call(&keys, "hot", Action::Read).await, Ok(accepted + 1), "a message was lost or overtaken");
    });
}

#[test]
fn failing_actor_fails_alone_and_keeps_its_mailbox() {
    simulate(few_seeds(), async |sim| {
        sim.expect_panics("a bad account");
        let (_program, keys) = Program::running(&sim, 1, Config::new().partitions(1)).await;
        let actions = [Action::PanicIfEmpty, Action::Add(1), Action::Exit, Action::Add(1), Action::Forget, Action::Read];
        let replies = join_all(actions.map(|action| call(&keys, "a", action))).await;
        assert_eq!(replies, [Err(AskError::HandlerFailed), Ok(1), Ok(1), Ok(2), Ok(2), Ok(0)]);
        for round in 1..=20 {
            assert_eq!(call(&keys, "bad", Action::Add(POISON)).await, Err(AskError::HandlerFailed));
            assert_eq!(call(&keys, "a", Action::Add(1)).await, Ok(round));
        }
        let calls_itself = Action::Forward("a".into(), Action::Read.into());
        assert_eq!(call(&keys, "a", calls_itself).await, Err(AskError::HandlerFailed));
    });
}

#[test]
fn reminders_are_replaced_cancelled_and_retried() {
    simulate(few_seeds(), async |sim| {
        sim.expect_panics("a bad account: failing");
        let (program, keys) = Program::running(&sim, 1, two_partitions().idle_after(millis(200))).await;
        for (key, action) in [
            ("a", remind("replaced", 1, Action::Add(100))),
            ("a", remind("replaced", 2, Action::Add(1))),
            ("a", remind("cancelled", 1, Action::Add(100))),
            ("a", Action::Cancel("cancelled".into())),
            ("a", remind("repeats", 1, remind("repeats", 1, Action::Add(2)))),
            ("a", remind("exits", 1, Action::Exit)),
            ("forgotten", remind("later", 1000, Action::Read)),
            ("forgotten", Action::Forget),
            ("failing", remind("retried", 1, Action::PanicIfEmpty)),
        ] {
            assert_eq!(call(&keys, key, action).await, Ok(0));
        }
        program.wait(secs(5)).await;
        assert_eq!(program.total("reminders"), 1);
        call(&keys, "failing", Action::Add(1)).await.unwrap();
        program.wait(secs(10)).await;
        assert_eq!(program.total("reminders"), 0);
        assert_eq!(call(&keys, "a", Action::Read).await, Ok(3));
    });
}

#[test]
fn due_reminder_can_be_cancelled_and_is_not_starved() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 1, two_partitions()).await;
        for undo in [Action::Cancel("due".into()), remind("due", 1000, Action::Read), Action::Forget] {
            join_all(
                [remind("due", 0, Action::Add(1)), Action::Sleep(secs(1)), undo].map(|action| call(&keys, "a", action)),
            )
            .await;
            program.wait(secs(1)).await;
            assert_eq!(call(&keys, "a", Action::Read).await, Ok(0));
        }
        call(&keys, "a", remind("due", 1, Action::Add(1))).await.unwrap();
        let began = sim.clock().now();
        join_all((0..3).map(async |_| while call(&keys, "a", Action::Sleep(millis(100))).await.unwrap() == 0 {})).await;
        assert!(sim.clock().now() - began < secs(3));
    });
}

#[test]
fn handover_keeps_order_and_completes_nested_calls() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, two_partitions()).await;
        let is_done = Cell::new(false);
        let nested = async |caller: u32| {
            for balance in (1..).take_while(|_| !is_done.get()) {
                let forward = Action::Forward(format!("to-{caller}"), Action::Add(1).into());
                assert_eq!(call(&keys, &format!("from-{caller}"), forward).await, Ok(balance));
            }
        };
        let pipelined = async {
            let mut calls = Vec::new();
            while !is_done.get() {
                calls.push(call(&keys, "ordered", Action::Add(1)));
                program.wait(millis(50)).await;
            }
            assert!(join_all(calls).await.into_iter().zip(1..).all(|(reply, balance)| reply == Ok(balance)));
        };
        let restart = async {
            program.wait(millis(500)).await;
            program.restart(program.leader_of("ordered").await).await;
            is_done.set(true);
        };
        join(restart, join(pipelined, join_all((0..8).map(nested)))).await;
    });
}

#[test]
fn limits_are_refused() {
    for stays_in_memory in [true, false] {
        STAYS_IN_MEMORY.set(stays_in_memory);
        check_limits();
    }
}

fn check_limits() {
    simulate(seeds(1).once(), async |sim| {
        let mut program = Program::new(&sim, 1, Config::new().partitions(1));
        program.max_state_bytes = 5_200_000;
        program.start_all().await;
        let keys = Keys::local(&program.node(0), "account").await.unwrap();
        assert_eq!(call(&keys, &"k".repeat(128), Action::Read).await, Ok(0));
        assert_eq!(call(&keys, &"k".repeat(129), Action::Read).await, Err(AskError::TooLarge));
        assert_eq!(call(&keys, "a", Action::Cancel("x".repeat(1 << 20))).await, Err(AskError::TooLarge));
        assert_eq!(call(&keys, "a", Action::Pad(1 << 20)).await, Ok(-1));
        for number in 0..=64 {
            let expected = if number < 64 { 0 } else { -1 };
            assert_eq!(call(&keys, "a", remind(&number.to_string(), 1000, Action::Read)).await, Ok(expected));
        }
        for (key, expected) in [("a", 0), ("a", 0), ("a", 0), ("a", 0), ("a", -1), ("b", 0), ("c", STORAGE_FULL)] {
            assert_eq!(call(&keys, key, Action::Pad(1_000_000)).await, Ok(expected));
        }
        program.wait(secs(1)).await;
        assert_mentions(&program.partitions()[0]["problem"], "limit of 5200000 bytes");
        call(&keys, "b", Action::Forget).await.unwrap();
        assert_eq!(call(&keys, "c", Action::Pad(1_000_000)).await, Ok(0));
        call(&keys, "a", Action::AllowCompaction).await.unwrap();
        assert_eq!(call(&keys, "a", Action::Pad(1_000_000)).await, Ok(0));
    });
}

/// A later request, with another type of reply. Version 2 converts down, unless the amount is 0.
#[derive(Debug, Serialize, Deserialize)]
struct Deposit<const VERSION: u16>(i64, Reply<String>);

impl Wire for Deposit<1> {
    const NAME: &'static str = Request::NAME;
    const VERSION: u16 = 1;
}

impl Wire for Deposit<2> {
    const NAME: &'static str = Request::NAME;
    const VERSION: u16 = 2;

    fn conversions() -> Conversions<Self> {
        Conversions::new().down(|deposit| match deposit {
            Deposit(0, _) => Err(deposit),
            Deposit(amount, reply) => {
                Ok(Request { action: Action::Add(amount), reply: Some(reply.adapt(|balance: i64| balance.to_string())) })
            }
        })
    }
}

#[test]
fn changed_message_is_converted_or_refused() {
    simulate(few_seeds(), async |sim| {
        let _running = Program::running(&sim, 1, two_partitions()).await;
        let changed = Keys::connect(sim.test_node(), "account", program::addresses()).await.unwrap();
        assert_eq!(changed.pid("a").ask(|reply| Deposit::<1>(5, reply), secs(5)).await, Err(AskError::NotUnderstood));
        let converted = Keys::connect(sim.test_node(), "account", program::addresses()).await.unwrap();
        assert_eq!(converted.pid("a").ask(|reply| Deposit::<2>(5, reply), secs(5)).await, Ok("5".to_owned()));
        assert_eq!(converted.pid("a").ask(|reply| Deposit::<2>(0, reply), secs(5)).await, Err(AskError::NotUnderstood));
    });
}

#[test]
fn misspelt_type_is_no_actor() {
    simulate(few_seeds(), async |sim| {
        let _running = Program::running(&sim, 1, two_partitions()).await;
        let keys = Keys::connect(sim.test_node(), "acount", program::addresses()[..1].to_vec()).await.unwrap();
        assert_eq!(call(&keys, "a", Action::Read).await, Err(AskError::NoSuchActor));
    });
}
