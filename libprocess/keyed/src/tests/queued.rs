//! Queued commits, and the output that waits for them.

use std::panic::catch_unwind;

use futures_util::future::{join, join_all, join3, join4};

use super::{
    account::{SHOWN, Step},
    commits::await_balance,
    *,
};
use crate::{owner, protocol::owner_name};

fn queue_add(amount: i64) -> Action {
    Action::Queue(vec![Step::Add(amount)])
}

fn send(key: &str, action: Action) -> Step {
    Step::Send("account".to_owned(), key.to_owned(), action)
}

async fn one_partition(sim: &Sim, instances: u32) -> (Program, Keys<Request>) {
    let (program, keys) = Program::running(sim, instances, Config::new().partitions(1)).await;
    program.until_on_disk().await;
    for key in ["a", "b"] {
        assert_eq!(call(&keys, key, Action::Read).await, Ok(0));
    }
    SHOWN.take();
    (program, keys)
}

async fn rounds_so_far(program: &Program) -> u64 {
    let node = program.node(program.leader_of("a").await);
    let owner = node.find::<owner::Message>(&owner_name("account", 0)).unwrap();
    node.inspect(&owner, secs(1)).await.unwrap().0["rounds"].as_u64().unwrap()
}

#[test]
fn calls_and_stored_messages_of_one_key_share_rounds() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = one_partition(&sim, 3).await;
        let before = rounds_so_far(&program).await;
        let calls = (1..=200).map(async |number: i64| call_once(&keys, "a", &number.to_string(), queue_add(1)).await);
        let mut replies = Vec::from_iter(join_all(calls).await.into_iter().map(Result::unwrap));
        replies.sort_unstable();
        assert_eq!(replies, Vec::from_iter(1..=200));
        call(&keys, "a", Action::Queue(vec![send("b", queue_add(1)); 200])).await.unwrap();
        await_balance(&program, &keys, "b", 200).await;
        let rounds = rounds_so_far(&program).await - before;
        assert!((2..50).contains(&rounds), "400 commits took {rounds} rounds");

        for instance in 0..3 {
            program.crash(instance);
        }
        program.start_all().await;
        for key in ["a", "b"] {
            await_balance(&program, &keys, key, 200).await;
        }
    });
}

/// A handler queues a commit while the disk stalls. Its callers' requests were confirmed by an earlier round.
async fn stall_behind_output(sim: &Sim, ends_with_crash: bool) {
    let (program, keys) = one_partition(sim, 1).await;
    let node = program.node(0);
    let show = || Box::new(Action::ShowOutside);
    let action = Action::All(vec![
        Action::Sleep(secs(1)),
        Action::Queue(vec![Step::Add(5), send("b", Action::ShowOutside)]),
        Action::Tell("b".to_owned(), show()),
        Action::Tell("b".to_owned(), Action::Add(1).into()),
        Action::Tell("b".to_owned(), show()),
    ]);
    let is_stalled = Cell::new(false);
    let check_time = || assert!(!is_stalled.get(), "output has left early");
    let write = async {
        let result = call(&keys, "a", action).await;
        check_time();
        result
    };
    let read = async {
        program.wait(millis(100)).await;
        let result = call(&keys, "a", Action::Read).await;
        check_time();
        result
    };
    let describe = async {
        program.wait(millis(1200)).await;
        let described = keys.describe("a", secs(10)).await;
        check_time();
        described
    };
    let fault = async {
        program.wait(millis(300)).await;
        call(&keys, "b", Action::Read).await.unwrap();
        sim.disk(&node).stall(true);
        is_stalled.set(true);
        program.wait(secs(2)).await;
        assert!(SHOWN.take().is_empty(), "output has left early");
        is_stalled.set(false);
        if ends_with_crash {
            program.crash(0);
        }
        sim.disk(&node).stall(false);
        if ends_with_crash {
            program.start_all().await;
        }
    };
    let (written, read, _, ()) = join4(write, read, describe, fault).await;
    program.wait(secs(2)).await;
    if ends_with_crash {
        assert!(written.is_err() && read.is_err(), "{written:?} {read:?}");
        assert_eq!(call(&keys, "b", Action::Read).await, Ok(0));
    } else {
        assert_eq!([written, read], [Ok(5); 2]);
        let shown = SHOWN.take();
        assert!(shown.len() == 3 && shown[0] == 0 && shown[2] == 1, "{shown:?}");
    }
}

#[test]
fn reply_waits_for_the_commit_of_a_later_incarnation() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = one_partition(&sim, 1).await;
        let disk = sim.disk(&program.node(0));
        let failing = call(&keys, "a", Action::All(vec![Action::Sleep(secs(1)), Action::AddUnlessEmpty(1)]));
        let waiting = call(&keys, "a", Action::All(vec![Action::Sleep(secs(1)), queue_add(5)]));
        let began = sim.clock().now();
        let write = async { (waiting.await, sim.clock().now() - began) };
        let fault = async {
            program.wait(millis(1500)).await;
            disk.stall(true);
            program.wait(secs(2)).await;
            disk.stall(false);
        };
        let (failed, (written, elapsed), ()) = join3(failing, write, fault).await;
        assert_eq!((failed, written), (Err(AskError::HandlerFailed), Ok(5)));
        assert!(elapsed >= millis(3500), "the reply left after {elapsed:?}");
    });
}

#[test]
fn output_leaves_once_the_commit_is_durable() {
    simulate(few_seeds(), async |sim| stall_behind_output(&sim, false).await);
}

#[test]
fn output_of_a_lost_commit_never_leaves() {
    simulate(few_seeds(), async |sim| stall_behind_output(&sim, true).await);
}

#[test]
fn early_output_is_found() {
    let failure = catch_unwind(|| {
        simulate(seeds(1).once().must_fail(), async |sim| {
            OPENS_GATES.set(true);
            stall_behind_output(&sim, false).await;
        })
    });
    OPENS_GATES.set(false);
    assert_mentions(failure.unwrap_err().downcast::<&str>().unwrap(), "output has left early");
}

#[test]
fn actor_goes_on_until_it_awaits_its_commits() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = one_partition(&sim, 1).await;
        let disk = sim.disk(&program.node(0));
        disk.stall(true);
        let actions = vec![queue_add(1), Action::ShowOutside, queue_add(1), Action::AwaitCommits, Action::ShowOutside];
        let release = async {
            program.wait(secs(1)).await;
            assert_eq!(SHOWN.take(), [1]);
            disk.stall(false);
        };
        assert_eq!(join(call(&keys, "a", Action::All(actions)), release).await.0, Ok(2));
        assert_eq!(SHOWN.take(), [2]);
    });
}

#[test]
fn key_has_a_bounded_number_of_commits_in_flight() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = one_partition(&sim, 1).await;
        let disk = sim.disk(&program.node(0));
        disk.stall(true);
        let actions = Vec::from_iter((0..2000).flat_map(|_| [queue_add(1), Action::ShowOutside]));
        let release = async {
            program.wait(secs(1)).await;
            // Compactions count too.
            let queued = SHOWN.take().len();
            assert!((512..=1024).contains(&queued), "{queued} commits are queued");
            disk.stall(false);
        };
        assert_eq!(join(call(&keys, "a", Action::All(actions)), release).await.0, Ok(2000));
    });
}

#[test]
fn commit_beyond_a_limit_is_refused_alone() {
    simulate(few_seeds(), async |sim| {
        let mut program = Program::new(&sim, 3, Config::new().partitions(1));
        program.max_state_bytes = 5 << 20;
        program.start_all().await;
        program.until_on_disk().await;
        let keys = program.connect("account").await;
        let remind = |number: usize| Step::Remind(number.to_string(), mins(60), Action::Read);
        let bursts: [(&str, Vec<Step>, usize); 3] = [
            ("reminders", (0..70).map(remind).collect(), 64),
            ("history", vec![Step::Pad(100_000); 45], 41),
            ("partition", vec![Step::Pad(100_000); 15], 11),
        ];
        for (key, steps, fitting) in bursts {
            let calls = steps.into_iter().map(|step| call(&keys, key, Action::Queue(vec![Step::Add(1), step])));
            let results = join_all(calls).await;
            let expected =
                (1..=results.len()).map(|n| if n <= fitting { Ok(n as i64) } else { Err(AskError::HandlerFailed) });
            assert_eq!(results, Vec::from_iter(expected), "{key}");
            assert_eq!(call(&keys, key, Action::Read).await, Ok(fitting as i64));
        }
    });
}

#[test]
fn reminder_does_not_pass_its_queued_cancellation() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = one_partition(&sim, 1).await;
        let remind = Step::Remind("fee".to_owned(), secs(1), Action::ShowOutside);
        call(&keys, "a", Action::Queue(vec![remind])).await.unwrap();
        let disk = sim.disk(&program.node(0));
        disk.stall(true);
        let release = async {
            program.wait(secs(2)).await;
            disk.stall(false);
        };
        let cancel =
            Action::All(vec![Action::Queue(vec![Step::Add(1), Step::Cancel("fee".to_owned())]), Action::ShowOutside]);
        assert_eq!(join(call(&keys, "a", cancel), release).await.0, Ok(1));
        program.wait(secs(2)).await;
        assert_eq!(SHOWN.take(), [1]);
    });
}

#[test]
fn repeat_behind_a_late_write_fails_alone() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = one_partition(&sim, 3).await;
        let action = || Action::FirstTimeLater(millis(300), queue_add(1).into());
        assert_eq!(call_once(&keys, "a", "id", action()).await, Ok(0));
        // The first attempt's write and then the repeat wait behind this sleep, so the repeat finds no receipt.
        let sleep = call(&keys, "a", Action::Sleep(secs(1)));
        let repeat = async {
            program.wait(millis(600)).await;
            call_once(&keys, "a", "id", action()).await
        };
        let neighbour = call(&keys, "b", Action::Sleep(secs(2)));
        let expected = (Ok(0), Err(CallError::Failed(AskError::HandlerFailed)), Ok(0));
        assert_eq!(join3(sleep, repeat, neighbour).await, expected);
        assert_eq!(call(&keys, "a", Action::Read).await, Ok(1));
    });
}
