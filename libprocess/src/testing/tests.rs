use std::{path::Path, pin::pin};

use futures_util::future::{Either, select};

use super::*;
use crate::{prelude::*, time::hours};

struct Pinger {
    left: u32,
    other: Option<Pid<Ping>>,
}

#[derive(Debug)]
enum Ping {
    Other(Pid<Ping>),
    Ball(u32),
    Later,
    Panic,
    Now(Reply<std::time::Duration>),
}

impl Actor for Pinger {
    type Args = u32;
    type Message = Ping;

    async fn start(left: u32, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Pinger { left, other: None })
    }

    async fn handle(&mut self, message: Ping, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Ping::Other(other) => self.other = Some(other),
            Ping::Ball(n) if self.left > 0 => {
                self.left -= 1;
                ctx.after(ctx.random().duration(millis(5)), ("later", n), Ping::Later);
                if let Some(other) = &self.other {
                    other.tell(Ping::Ball(n + 1))?;
                }
            }
            Ping::Ball(_) | Ping::Later => {}
            Ping::Panic => panic!("planted"),
            Ping::Now(reply) => reply.send(ctx.clock().now()),
        }
        Ok(())
    }
}

async fn ping_pong(sim: Sim) {
    let node = sim.node("10.0.0.1:5050").start().await;
    let a = node.spawn::<Pinger>("a", 40).await.unwrap();
    let b = node.spawn::<Pinger>("b", 40).await.unwrap();
    a.tell(Ping::Other(b.clone())).unwrap();
    b.tell(Ping::Other(a.clone())).unwrap();
    for n in 0..5 {
        a.tell(Ping::Ball(n)).unwrap();
    }
    sim.clock().advance(secs(1)).await;
}

#[test]
fn a_seed_run_twice_does_the_same_step_by_step() {
    let mut hashes = Vec::new();
    for seed in 0..20 {
        let (one, two) = (record(seed, ping_pong), record(seed, ping_pong));
        assert_eq!(one.failure(), None);
        assert_eq!(one.log, two.log);
        assert_eq!(one.hash, two.hash);
        assert!(one.log.len() > 100, "{} lines", one.log.len());
        hashes.push(one.hash);
    }
    hashes.sort_unstable();
    hashes.dedup();
    assert_eq!(hashes.len(), 20, "each seed must draw an order of its own");
}

#[test]
fn what_does_not_come_from_the_seed_is_found_and_named() {
    let calls = std::sync::atomic::AtomicU32::new(0);
    let found = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        simulate(Seeds::of([1, 2]).must_fail(), async |sim: Sim| {
            let n = calls.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            let node = sim.node("10.0.0.1:5050").start().await;
            let a = node.spawn::<Pinger>("a", 1).await.unwrap();
            a.tell(Ping::Ball(n)).unwrap();
            if n % 2 == 1 {
                a.tell(Ping::Later).unwrap();
            }
            sim.settle().await;
        })
    }));
    let text = crate::runtime::actor::lifecycle::panic_text(&*found.unwrap_err());
    assert!(text.contains("ran differently the second time") && text.contains("handles"), "{text}");
}

#[test]
fn of_several_seeds_the_first_and_every_tenth_after_it_run_twice_and_a_single_one_once() {
    let ran = |seeds: Seeds| {
        let runs = parking_lot::Mutex::new(Vec::new());
        simulate(seeds, async |sim| runs.lock().push(sim.seed()));
        runs.into_inner()
    };
    assert_eq!(ran(Seeds::of([0])), [0]);
    assert_eq!(ran(Seeds::of(0..12)), [0, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 10, 11]);
    assert_eq!(Vec::from_iter(Seeds::of([7, 8]).each().flat_map(ran)), [7, 8]);
}

#[test]
fn virtual_time_passes_without_real_time() {
    simulate(seeds(3), async |sim| {
        sim.clock().advance(hours(24 * 20)).await;
        assert_eq!(sim.clock().now(), hours(24 * 20));
        let begun = sim.test_node().clock().since_epoch();
        sim.clock().advance(secs(1)).await;
        assert_eq!(sim.test_node().clock().since_epoch() - begun, secs(1));
    });
}

#[test]
fn everybody_waiting_for_somebody_is_told_with_who_waits() {
    struct Stuck;
    impl Actor for Stuck {
        type Args = ();
        type Message = ();
        async fn start(_: (), _: &mut Context<Self>) -> Result<Self, Exit> {
            Ok(Stuck)
        }
        async fn handle(&mut self, _: (), _: &mut Context<Self>) -> Result<(), Exit> {
            std::future::pending().await
        }
    }
    let run = record(1, async |sim: Sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let stuck = node.spawn::<Stuck>("stuck", ()).await.unwrap();
        stuck.tell(()).unwrap();
        node.wait_for_exit(&stuck).await;
    });
    let failure = run.failure().unwrap();
    assert!(failure.contains("no runnable actor and no timer"), "{failure}");
    assert!(failure.contains("stuck@10.0.0.1:5050"), "{failure}");
}

#[test]
fn a_run_that_never_ends_passes_a_limit() {
    let busy = async |sim: Sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let a = node.spawn::<Pinger>("a", u32::MAX).await.unwrap();
        a.tell(Ping::Other(a.clone())).unwrap();
        a.tell(Ping::Ball(0)).unwrap();
        node.wait_for_exit(&a).await;
    };
    let limited = |seeds: Seeds| {
        let failed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| simulate(seeds.must_fail(), busy)));
        crate::runtime::actor::lifecycle::panic_text(&*failed.unwrap_err()).to_string()
    };
    let text = limited(Seeds::of([1]).max_steps(1000));
    assert!(text.contains("limit of 1000 steps"), "{text}");
    let idle = std::panic::catch_unwind(|| {
        let seeds = Seeds::of([1]).max_time(secs(60)).must_fail();
        simulate(seeds, async |sim: Sim| sim.clock().advance(secs(61)).await)
    });
    let text = crate::runtime::actor::lifecycle::panic_text(&*idle.unwrap_err());
    assert!(text.contains("limit of virtual time"), "{text}");
}

#[test]
fn a_panic_of_an_actor_fails_the_run_unless_expected() {
    let run = |expected: bool| {
        record(3, async move |sim: Sim| {
            if expected {
                sim.expect_panics("planted");
            }
            let node = sim.node("10.0.0.1:5050").start().await;
            let a = node.spawn::<Pinger>("a", 1).await.unwrap();
            a.tell(Ping::Panic).unwrap();
            assert_eq!(node.wait_for_exit(&a).await, Exit::Panic("planted".into()));
        })
    };
    assert_eq!(run(true).failure(), None);
    let failure = run(false).failure().unwrap();
    assert!(failure.contains("a@10.0.0.1:5050") && failure.contains("planted"), "{failure}");
}

#[test]
fn a_crashed_node_is_silent_and_returns_with_a_new_incarnation() {
    let report = simulate(seeds(20), async |sim| {
        let node = sim.node("10.0.0.1:5050").override_capacity(3).start().await;
        let a = node.spawn::<Pinger>("a", 1).await.unwrap();
        for _ in 0..3 {
            a.tell(Ping::Later).unwrap();
        }
        sim.crash(&node);
        assert!(matches!(a.tell(Ping::Later), Err(TellError::NoSuchActor(_))));
        let again = sim.restart(&node).await;
        assert_eq!(again.address(), node.address());
        assert_ne!(again.incarnation(), node.incarnation());
        let a = again.spawn::<Pinger>("a", 1).await.unwrap();
        a.tell(Ping::Later).unwrap();
        sim.settle().await;
        assert_eq!(sim.faults().of("crashes"), 1);
    });
    report.faults.expect_some();
    assert_eq!(report.faults.of("crashes"), 20);
}

#[test]
fn the_power_of_a_node_goes_just_before_the_chosen_step_of_its_disk_if_that_is_still_wanted_then() {
    simulate(seeds(20), async |sim| {
        let (node, file) = (sim.node("10.0.0.1:5050").start().await, Path::new("/log"));
        let log = node.disk().open_append(file, 0).await.unwrap();
        // A write and a sync.
        let first = log.commit(vec![0]);
        assert!(matches!(select(first, pin!(sim.crash_at_step(&node, 3))).await, Either::Left((Ok(1), _))));
        let others = async {
            for n in 1..100 {
                log.commit(vec![n]).await.unwrap();
            }
        };
        assert!(matches!(select(pin!(others), pin!(sim.crash_at_step(&node, 5))).await, Either::Right(_)));
        let node = sim.restart(&node).await;
        assert_eq!(node.disk().read(file).await.unwrap(), [0u8, 1, 2]);
    });
}

#[test]
fn a_test_that_asks_for_faults_fails_without_any() {
    let none = simulate(seeds(1), async |_sim| {});
    assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| none.faults.expect_some())).is_err());
}

#[test]
fn a_probe_hears_in_order_and_knows_silence() {
    simulate(seeds(20), async |sim| {
        let mut probe = Probe::<u32>::new(sim.test_node(), "probe").await;
        for n in 0..5 {
            probe.pid().tell(n).unwrap();
        }
        for n in 0..5 {
            assert_eq!(probe.next(secs(1)).await, n);
        }
        probe.expect_silence(mins(10)).await;
        assert!(probe.try_next(secs(1)).await.is_none());
    });
}

#[test]
fn a_stopped_node_does_nothing_and_goes_on_where_it_stood() {
    let report = simulate(seeds(20), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let a = node.spawn::<Pinger>("a", 1).await.unwrap();
        a.ask(Ping::Now, secs(1)).await.unwrap();
        sim.pause(&node);
        assert_eq!(a.ask(Ping::Now, secs(60)).await, Err(AskError::TimedOut));
        let asked = a.ask(Ping::Now, hours(1));
        sim.clock().advance(secs(60)).await;
        sim.resume(&node);
        assert_eq!(asked.await, Ok(secs(120)));
    });
    report.faults.expect_some();
}

#[test]
fn each_machine_has_a_date_of_its_own_that_moves_no_timer() {
    simulate(seeds(3), async |sim| {
        let (one, two) = (sim.node("10.0.0.1:5050").start().await, sim.node("10.0.0.2:5050").start().await);
        let before = one.clock().since_epoch();
        sim.set_date(&one, before - hours(5));
        assert_eq!(two.clock().since_epoch() - one.clock().since_epoch(), hours(5));
        let asleep = one.sleep(secs(10));
        sim.set_date(&one, before + hours(5));
        asleep.await;
        assert_eq!(sim.clock().now(), secs(10));
        sim.crash(&one);
        let again = sim.restart(&one).await;
        assert_eq!(again.clock().since_epoch(), before + hours(5) + secs(10), "it is the machine's");
    });
}

/// Set for a process that runs one test to see it fail.
const ALONE: &str = "LIBPROCESS_TEST_THAT_FAILS";

/// Runs one of the tests below in a subprocess with these variables. Returns its uncaptured output and the runner's report.
fn told_by(test: &str, variables: &[(String, String)]) -> [String; 2] {
    let mut alone = std::process::Command::new(std::env::current_exe().unwrap());
    alone.args(["--exact", &format!("testing::tests::{test}")]);
    for name in ["MESOS_SEED", "MESOS_SEED_BASE", "MESOS_FAULTS", "MESOS_FAILURES", "MESOS_TRACE", "RUST_TEST_NOCAPTURE"] {
        alone.env_remove(name);
    }
    let ended = alone.env(ALONE, "1").envs(variables.iter().cloned()).output().unwrap();
    let told = [ended.stderr, ended.stdout].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert!(!ended.status.success(), "it did not fail: {told:?}");
    told
}

/// The environment variables in a replay command.
fn variables(told: &str) -> Vec<(String, String)> {
    let (_, line) = told.split_once("repeat it with: ").unwrap_or_else(|| panic!("no line repeats it: {told}"));
    let (mut rest, _) = line.split_once("cargo test").unwrap();
    let mut variables = Vec::new();
    while let Some((name, value)) = rest.split_once('=') {
        let (value, after) = match value.strip_prefix('\'') {
            Some(quoted) => quoted.split_once('\'').unwrap(),
            None => value.split_once(' ').unwrap(),
        };
        variables.push((name.trim().to_owned(), value.to_owned()));
        rest = after;
    }
    variables
}

#[test]
fn the_line_that_a_failing_seed_prints_repeats_its_failure_with_fewer_faults() {
    let failures = tempfile::NamedTempFile::new().unwrap();
    let noted = ("MESOS_FAILURES".to_owned(), failures.path().display().to_string());
    let [at_once, told] = told_by("fails_when_four_messages_are_lost", &[noted]);
    let variables = variables(&told);
    let faults = &variables.iter().find(|(name, _)| name == "MESOS_FAULTS").expect("no fault was left out").1;
    assert_eq!(faults, "cuts=0,failed syncs=0,messages doubled=0,messages lost=4");
    // Before shrinking, the replay command has only the seed, and bypasses the runner's capture.
    let seed = &variables.iter().find(|(name, _)| name == "MESOS_SEED").unwrap().1;
    let exact = format!("repeat it with: MESOS_SEED={seed} cargo test -p ");
    assert!(at_once.contains(&exact), "{at_once}");
    assert!(std::fs::read_to_string(failures.path()).unwrap().starts_with(&exact));
    let [_, again] = told_by("fails_when_four_messages_are_lost", &variables);
    assert!(told.contains("four are lost") && again.contains("four are lost"), "{again}");
    let injected = "injected faults: 0 failed syncs, 0 messages doubled, 4 messages lost";
    assert!(again.contains("seed 1 of 1 failed") && again.contains(injected), "{again}");
}

/// A remote message type.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct Numbered(u64);

impl libprocess_wire::Wire for Numbered {
    const NAME: &'static str = "test.numbered";
    const VERSION: u16 = 1;
}

/// Runs only inside the test above.
#[test]
fn fails_when_four_messages_are_lost() {
    if std::env::var_os(ALONE).is_none() {
        return;
    }
    simulate(seeds(20), async |sim| {
        let (a, b) = (sim.node("10.0.0.1:5050").start().await, sim.node("10.0.0.2:5050").start().await);
        let mut probe = Probe::<Numbered>::with_port(&b, "probe").await;
        sim.disk(&b).fail_next_sync();
        let _ = b.disk().write_atomic("/file".as_ref(), vec![1]).await;
        sim.network().lose(0.2);
        sim.network().duplicate(0.2);
        let there = a.pid::<Numbered>(&probe.pid().address());
        for n in 0..100 {
            there.send(Numbered(n)).await.unwrap();
            if sim.random().below(10) == 0 && sim.should_inject("cuts") {
                sim.network().cut_between(&a, &b);
                sim.clock().advance(secs(1)).await;
                sim.network().heal();
            }
        }
        while probe.try_next(secs(5)).await.is_some() {}
        // A different failure at the same line, which shrinking must not accept.
        let why = match sim.faults().of("messages lost") {
            0 => "none is lost",
            1..4 => return,
            _ => "four are lost",
        };
        panic!("{why}");
    });
}

#[test]
fn the_line_that_a_seed_prints_that_ran_differently_runs_it_twice_again() {
    let [_, told] = told_by("does_what_no_seed_says", &[]);
    let [_, again] = told_by("does_what_no_seed_says", &variables(&told));
    assert!(again.contains("seed 1 of 1 ran differently the second time"), "{again}");
}

/// Runs only inside the test above.
#[test]
fn does_what_no_seed_says() {
    if std::env::var_os(ALONE).is_none() {
        return;
    }
    let calls = std::sync::atomic::AtomicU32::new(0);
    simulate(seeds(2), async |sim| {
        let n = calls.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        sim.clock().advance(millis(u64::from(n))).await;
        let node = sim.node("10.0.0.1:5050").start().await;
        node.spawn::<Pinger>("a", 1).await.unwrap();
    });
}

#[test]
fn a_test_fails_if_a_kind_of_fault_that_it_asked_for_never_happened() {
    let asks = |share: f64| {
        std::panic::catch_unwind(|| {
            simulate(Seeds::of([1, 2]), async |sim: Sim| {
                let node = sim.node("10.0.0.1:5050").start().await;
                sim.network().lose(share);
                if share > 0.0 {
                    sim.disk(&node).fail_next_read();
                }
                sim.clock().advance(secs(1)).await;
            })
        })
    };
    assert!(asks(0.0).is_ok());
    let text = crate::runtime::actor::lifecycle::panic_text(&*asks(0.5).unwrap_err()).to_string();
    assert!(text.contains("never happened in any of its 2 runs: failed reads, messages lost"), "{text}");
}

#[test]
fn further_seeds_run_until_a_requested_fault_occurs() {
    let runs = std::cell::Cell::new(0);
    let report = simulate(seeds(1).once(), async |sim: Sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        runs.set(runs.get() + 1);
        sim.disk(&node).fail_next_read();
        if runs.get() == 3 {
            node.disk().read("/file".as_ref()).await.unwrap_err();
        }
    });
    assert_eq!(report.runs, 3);
}
