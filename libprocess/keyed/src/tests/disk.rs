//! Partitions on disk: the budgets, copies, the move from memory, and damage.

use std::path::Path;

use futures_util::future::{join, join_all, select};
use libprocess::{conditions::Kind, testing::Verdict};

use super::{
    account::{Account, Added, STORAGE_FULL},
    storage::{assert_filled, fill},
    *,
};
use crate::Keyed;

const MEBIBYTE: u64 = 1 << 20;

async fn table_files(node: &Node, partition: u32) -> Vec<String> {
    let entries = node.disk().list(&Path::new("/data/account").join(partition.to_string())).await.unwrap();
    entries.into_iter().map(|entry| entry.name).filter(|name| name.starts_with("table-")).collect()
}

fn metric(node: &Node, name: &str) -> u64 {
    node.metrics().snapshot()[name] as u64
}

async fn running_with_memory(sim: &Sim, memory: u64, partitions: u32) -> (Program, Keys<Request>) {
    let mut program = Program::new(sim, 3, Config::new().partitions(partitions));
    program.memory_bytes = Some(memory);
    program.start_all().await;
    program.until_on_disk().await;
    let keys = program.connect("account").await;
    (program, keys)
}

/// Gives each key 30 KB, and the balance of its number.
async fn fill_large(keys: &Keys<Request>, numbers: std::ops::Range<i64>) {
    for chunk in Vec::from_iter(numbers).chunks(8) {
        let fill = async |number: &i64| {
            assert_eq!(call(keys, &number.to_string(), Action::Pad(30_000)).await, Ok(0));
            assert_eq!(call(keys, &number.to_string(), Action::Add(*number)).await, Ok(*number));
        };
        join_all(chunk.iter().map(fill)).await;
    }
}

async fn assert_large(keys: &Keys<Request>, count: i64) {
    let read = async |number: i64| assert_eq!(call(keys, &number.to_string(), Action::Read).await, Ok(number));
    join_all((0..count).map(read)).await;
}

#[test]
fn state_outgrows_the_memory_and_a_wiped_instance_catches_up() {
    simulate(few_seeds(), async |sim| {
        const MEMORY: u64 = 10 * MEBIBYTE;
        let (program, keys) = running_with_memory(&sim, MEMORY, 2).await;
        let work = async {
            // The crash of a leader may fail calls, so the leaders must have settled before the client finds them.
            program
                .until("the balance", || program.partitions().iter().all(|each| each["leader"] == each["wanted"][0]))
                .await;
            fill_large(&keys, 0..250).await;
            let wiped = (0..3).find(|instance| program.partitions().iter().all(|each| each["leader"] != *instance)).unwrap();
            program.wipe(wiped).await;
            program.start(wiped).await.unwrap();
            join(program.ready(), fill_large(&keys, 250..400)).await;
            for other in (0..3).filter(|other| *other != wiped) {
                program.stop(other).await;
                assert_large(&keys, 400).await;
                program.start(other).await.unwrap();
                program.ready().await;
            }
        };
        let watch = async {
            loop {
                for instance in 0..3 {
                    let used =
                        program.node(instance).metrics().snapshot().get("keyed/memory_bytes").map_or(0, |used| *used as u64);
                    assert!(used < MEMORY / 2, "instance {instance} uses {used} bytes");
                }
                program.wait(millis(20)).await;
            }
        };
        select(Box::pin(work), Box::pin(watch)).await;
        assert!(program.total("bytes") > MEMORY);
    });
}

#[test]
fn large_keys_wake_in_turn() {
    simulate(few_seeds(), async |sim| {
        let mut program = Program::new(&sim, 1, Config::new().partitions(1));
        program.memory_bytes = Some(128 * MEBIBYTE);
        program.start_all().await;
        program.until_on_disk().await;
        let keys = program.connect("account").await;
        let names = ["a", "b", "c", "d"];
        for key in names {
            assert_eq!(call(&keys, key, Action::Pad(200_000)).await, Ok(0));
        }
        program.restart(0).await;
        let awake = program.site(0).budget.awake.clone();
        let _other_actors = awake.charge(awake.limit - 1);
        let calls = join_all(names.map(|key| call(&keys, key, Action::Sleep(millis(500)))));
        let watch = async {
            for _ in 0..50 {
                assert!(awake.used() < awake.limit + 250_000, "{}", awake.used());
                program.wait(millis(50)).await;
            }
        };
        assert_eq!(join(calls, watch).await.0, [Ok(0); 4]);
    });
}

#[test]
fn burst_for_sleeping_keys_starts_few_actors_at_once() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 1, Config::new().partitions(1)).await;
        let budget = program.site(0).budget.clone();
        let other_actors = [&budget.awake, &budget.small_keys].map(|pool| pool.charge(pool.limit + 1));
        let names = Vec::from_iter((0..1500).map(|number| number.to_string()));
        let calls =
            join_all(names.iter().map(|key| join(call(&keys, key, Action::Add(1)), call(&keys, key, Action::Add(2)))));
        let watch = async {
            program.wait(secs(2)).await;
            let active = program.total("active");
            assert!((512..1000).contains(&active), "{active}");
            drop(other_actors);
        };
        assert_eq!(join(calls, watch).await.0, [(Ok(1), Ok(3)); 1500]);
    });
}

#[test]
fn backup_has_no_deleted_data() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = running_with_memory(&sim, 32 * MEBIBYTE, 1).await;
        fill_large(&keys, 0..40).await;
        for number in 1..40 {
            call(&keys, &number.to_string(), Action::Forget).await.unwrap();
        }
        program.site(0).back_up(Path::new("/backup")).await.unwrap();
        let size = program.node(0).disk().read(Path::new("/backup/account/backup/0")).await.unwrap().len();
        assert!((30_000..40_000).contains(&size), "{size}");
    });
}

#[test]
fn returning_instance_copies_only_if_the_log_is_gone() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = running_with_memory(&sim, 16 * MEBIBYTE, 1).await;
        let absent = (program.leader_of("0").await + 1) % 3;
        for (numbers, files) in [(0..40, ["table-1"]), (40..160, ["table-2"])] {
            program.stop(absent).await;
            fill_large(&keys, numbers).await;
            program.wait(secs(2)).await;
            program.start(absent).await.unwrap();
            program.until("no lag", || program.partitions()[0]["replicas"][absent as usize]["lag"] == 0).await;
            assert_eq!(table_files(&program.node(absent), 0).await, files);
        }
        program.wait(secs(3)).await;
        assert_eq!(program.site(program.leader_of("0").await).budget.tables.retained.used() / MEBIBYTE, 0);
        program.scale(1).await;
        assert_large(&keys, 160).await;
    });
}

#[test]
fn empty_instance_copies_several_partitions_at_once() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = running_with_memory(&sim, 512 * MEBIBYTE, 3).await;
        fill_large(&keys, 0..120).await;
        program.wipe(2).await;
        program.wait(secs(5)).await;
        // A copy must last longer than the leaders need to notice the instance, each at its own tick.
        sim.network().filter(|passing| match passing.protocol {
            "libprocess.raft.table" => Verdict::Delay(secs(2)),
            _ => Verdict::Pass,
        });
        program.start(2).await.unwrap();
        for partition in 0..3 {
            let directory = Path::new("/data/account").join(partition.to_string());
            while !program.node(2).disk().exists(&directory.join("table-1")).await.unwrap() {
                program.wait(millis(20)).await;
            }
        }
        assert!(!program.site(2).started.lock()["account"].keyed.overview.lock().has_moved, "a copy is complete");
        sim.network().no_filters();
        program.ready().await;
        program.stop(0).await;
        assert_large(&keys, 120).await;
    });
}

#[test]
fn full_volume_warns_refuses_and_can_grow() {
    simulate(seeds(1).once(), async |sim| {
        let mut program = Program::new(&sim, 3, Config::new().partitions(1));
        program.disk_bytes.set(Some(12 * MEBIBYTE));
        program.memory_bytes = Some(64 * MEBIBYTE);
        program.start_all().await;
        program.until_on_disk().await;
        let keys = program.connect("account").await;
        let is_low = |instance| program.node(instance).conditions().has(Kind::StorageLow);
        let mut stored = 0;
        let mut has_warned = false;
        while call(&keys, &stored.to_string(), Action::Pad(100_000)).await == Ok(0) {
            stored += 1;
            has_warned |= (0..3).all(is_low);
            program.wait(millis(600)).await;
        }
        assert!(has_warned && (12..=20).contains(&stored), "{stored}");
        assert_eq!(call(&keys, "new", Action::Pad(100_000)).await, Ok(STORAGE_FULL));
        assert_mentions(&program.partitions()[0]["problem"], "raise the service's volume");
        let leader = program.node(program.leader_of("0").await);
        assert_eq!(
            ["keyed/refused_writes", "keyed/keys", "keyed/leaders"].map(|name| metric(&leader, name)),
            [2, stored, 1]
        );

        assert_eq!(call(&keys, "0", Action::Read).await, Ok(0));
        assert_eq!(call(&keys, "0", Action::Forget).await, Ok(0));
        program.wait(secs(1)).await;
        assert_eq!(call(&keys, "new", Action::Pad(100_000)).await, Ok(0));

        program.disk_bytes.set(Some(24 * MEBIBYTE));
        for instance in 0..3 {
            assert_eq!(call(&keys, "large", Action::Pad(500_000)).await, Ok(STORAGE_FULL));
            program.restart(instance).await;
            program.wait(secs(1)).await;
        }
        assert_eq!(call(&keys, "large", Action::Pad(500_000)).await, Ok(0));
        assert!(!(0..3).any(is_low));
    });
}

fn warnings(program: &Program, instance: u32) -> Vec<String> {
    let conditions = program.node(instance).conditions().list();
    conditions.into_iter().map(|condition| condition.message).collect()
}

#[test]
fn too_little_memory_warns_and_starts() {
    simulate(seeds(1).once(), async |sim| {
        let mut program = Program::new(&sim, 4, two_partitions());
        program.types = &["account", "loan"];
        program.memory_bytes = Some(16 * MEBIBYTE);
        program.start_all().await;
        let keys = program.connect("loan").await;
        assert_eq!(call(&keys, "ann", Action::Add(1)).await, Ok(1));
        assert!(warnings(&program, 0).is_empty());

        let expected = "4 replicas of keyed actors need 20 MiB of memory, and this instance has 16";
        program.scale(3).await;
        assert_mentions(warnings(&program, 0), expected);
        program.restart(0).await;
        assert_mentions(warnings(&program, 0), expected);
        assert!(program.node(0).conditions().is_healthy());
        assert_eq!(call(&keys, "ann", Action::Add(1)).await, Ok(2));

        program.memory_bytes = Some(20 * MEBIBYTE);
        program.restart(0).await;
        assert!(warnings(&program, 0).is_empty());
    });
}

#[test]
fn size_in_mebibytes_is_refused() {
    simulate(seeds(1).once(), async |sim| {
        let mut program = Program::new(&sim, 1, two_partitions());
        program.memory_bytes = Some(512);
        assert_mentions(program.start(0).await, "give it in bytes");
    });
}

#[test]
fn too_small_volume_keeps_partitions_in_memory() {
    // With 13 MiB, the four replicas fit, but leave almost nothing for data.
    for mebibytes in [1, 13] {
        simulate(seeds(1).once(), async |sim| {
            let mut program = Program::new(&sim, 3, two_partitions());
            program.types = &["account", "loan"];
            program.disk_bytes.set(Some(mebibytes * MEBIBYTE));
            program.start_all().await;
            let keys = program.connect("account").await;
            fill(&keys).await;
            assert_mentions(warnings(&program, 0), "4 replicas of keyed actors leave no capacity");
            assert_mentions(&program.partitions()[0]["problem"], "raise the service's volume");

            program.wipe(2).await;
            program.start(2).await.unwrap();
            program.ready().await;
            assert_eq!(program.site(2).replicas(), 4);
            assert!(table_files(&program.node(0), 0).await.is_empty());

            program.disk_bytes.set(Some(24 * MEBIBYTE));
            for instance in 0..3 {
                program.restart(instance).await;
            }
            program.until_on_disk().await;
            assert_filled(&program, &keys).await;
            assert!(warnings(&program, 0).is_empty());
        });
    }
}

#[test]
fn first_type_does_not_move_to_disk_before_the_others_count() {
    simulate(seeds(1).once(), async |sim| {
        let (program, keys) = in_memory(&sim).await;
        program.stop(0).await;
        STAYS_IN_MEMORY.set(false);
        program.disk_bytes.set(Some(12 * MEBIBYTE));
        program.start(0).await.unwrap();
        program.wait(secs(1)).await;
        Keyed::<Account<Added>>::start_with(&program.node(0), "loan", (), Config::new().partitions(4)).await.unwrap();
        program.wait(secs(5)).await;
        assert!(table_files(&program.node(0), 0).await.is_empty());
        assert_eq!(call(&keys, "new", Action::Add(1)).await, Ok(1));
    });
}

/// A program of one instance whose partitions are still in memory, as one of release 0.4.0 leaves them.
async fn in_memory(sim: &Sim) -> (Program, Keys<Request>) {
    STAYS_IN_MEMORY.set(true);
    let (program, keys) = Program::running(sim, 1, two_partitions()).await;
    for _ in 0..20 {
        call(&keys, "1", Action::Add(0)).await.unwrap();
    }
    fill(&keys).await;
    assert!(table_files(&program.node(0), 0).await.is_empty());
    (program, keys)
}

#[test]
fn power_cut_in_the_move_to_disk_loses_nothing() {
    for step in (1..60).step_by(if std::env::var_os("MESOS_TEST_FULL").is_some() { 1 } else { 7 }) {
        simulate(Seeds::of([step]).once(), async |sim| {
            let (program, keys) = in_memory(&sim).await;
            STAYS_IN_MEMORY.set(false);
            select(Box::pin(sim.crash_at_step(&program.node(0), step)), Box::pin(program.wait(secs(3)))).await;
            program.crash(0);
            program.start_all().await;
            program.until_on_disk().await;
            assert_filled(&program, &keys).await;
            program.restart(0).await;
            assert_filled(&program, &keys).await;
            assert_eq!(table_files(&program.node(0), 1).await.len(), 1);
        });
    }
}

#[test]
fn awake_actors_go_on_through_the_move_to_disk() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = in_memory(&sim).await;
        let deposit = async {
            for balance in 1..=200 {
                assert_eq!(call(&keys, "busy", Action::Add(1)).await, Ok(balance));
                STAYS_IN_MEMORY.set(balance < 20);
                program.wait(millis(10)).await;
            }
        };
        join(deposit, program.until_on_disk()).await;
        program.restart(0).await;
        assert_eq!(call(&keys, "busy", Action::Read).await, Ok(200));
        call(&keys, "busy", Action::Forget).await.unwrap();
        call(&keys, "1", Action::Cancel("fee".into())).await.unwrap();
        for key in 1..=10 {
            call(&keys, &key.to_string(), Action::Forget).await.unwrap();
        }
        program.until("empty totals", || ["keys", "bytes", "reminders"].map(|figure| program.total(figure)) == [0; 3]).await;
    });
}

/// Flips a bit wherever the file has the key, and so also in the row that is current.
async fn damage_key(node: &Node, key: &str) {
    let path = Path::new("/data/account/0").join(&table_files(node, 0).await[0]);
    let mut bytes = node.disk().read(&path).await.unwrap();
    let places = Vec::from_iter((0..bytes.len() - key.len()).filter(|at| bytes[*at..].starts_with(key.as_bytes())));
    assert!(!places.is_empty());
    for at in places {
        bytes[at + 3] ^= 1;
    }
    node.disk().write_atomic(&path, bytes).await.unwrap();
}

async fn with_victim(sim: &Sim, instances: u32) -> (Program, Keys<Request>) {
    let (program, keys) = Program::running(sim, instances, Config::new().partitions(1)).await;
    program.until_on_disk().await;
    call(&keys, "victim", Action::Add(7)).await.unwrap();
    fill(&keys).await;
    // These flush the rows, and keep the victim away from the others.
    for round in 0..40 {
        call(&keys, &format!("m{}", round % 4), Action::Pad(1000)).await.unwrap();
    }
    program.wait(secs(1)).await;
    (program, keys)
}

#[test]
fn scan_finds_a_damaged_row_and_the_replica_is_copied_again() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = with_victim(&sim, 3).await;
        program.stop(0).await;
        damage_key(&program.node(0), "victim").await;
        program.start(0).await.unwrap();
        program.wait(secs(50)).await;
        let is_damaged = || program.node(0).conditions().has(Kind::ReplicaDamaged);
        program.until("the scan", is_damaged).await;
        program.until("the repair", || !is_damaged()).await;
        program.ready().await;
        program.scale(1).await;
        assert_eq!(call(&keys, "victim", Action::Read).await, Ok(7));
    });
}

#[test]
fn only_replica_is_kept_and_fails_only_its_damaged_key() {
    simulate(seeds(1).once(), async |sim| {
        let (program, keys) = with_victim(&sim, 1).await;
        program.stop(0).await;
        damage_key(&program.node(0), "victim").await;
        program.start_all().await;
        assert_eq!(call(&keys, "victim", Action::Read).await, Err(AskError::HandlerFailed));
        program.wait(secs(10)).await;
        assert_mentions(program.node(0).conditions().list(), "restore a backup");
        assert_eq!(call(&keys, "5", Action::Add(1)).await, Ok(6));
    });
}

#[test]
fn any_damage_of_a_table_is_harmless_or_repaired() {
    simulate(seeds(60).quick(1).once(), async |sim| {
        let (program, keys) = with_victim(&sim, 3).await;
        program.crash(0);
        let node = program.node(0);
        let what = sim.disk(&node).damage(&Path::new("/data/account/0").join(&table_files(&node, 0).await[0]));
        program.start(0).await.unwrap_or_else(|error| panic!("{what}: {error}"));
        program.wait(secs(70)).await;
        program.ready().await;
        program.scale(1).await;
        for (key, balance) in [("victim", 7), ("1", 1), ("10", 10), ("m0", 0)] {
            assert_eq!(call(&keys, key, Action::Read).await, Ok(balance), "{what}");
        }
    });
}

async fn table_bytes(node: &Node) -> u64 {
    let entries = node.disk().list(Path::new("/data/account/0")).await.unwrap();
    entries.iter().filter(|entry| entry.name.starts_with("table-")).map(|entry| entry.len).sum()
}

#[test]
fn space_of_deleted_keys_returns_to_the_volume() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = running_with_memory(&sim, 64 * MEBIBYTE, 1).await;
        fill_large(&keys, 0..300).await;
        let full = table_bytes(&program.node(0)).await;
        assert!(full > 8 * MEBIBYTE);

        // The keys that stay are spread over the file, and another is written all the time.
        let is_done = Cell::new(false);
        let delete = async {
            for number in (0..300).filter(|number| number % 20 != 19) {
                call(&keys, &number.to_string(), Action::Forget).await.unwrap();
            }
            program.wait(secs(70)).await;
            is_done.set(true);
        };
        let work = async {
            let mut rounds = 0;
            while !is_done.get() {
                rounds += 1;
                assert_eq!(call(&keys, "busy", Action::Add(1)).await, Ok(rounds));
                program.wait(millis(100)).await;
            }
            rounds
        };
        let ((), rounds) = join(delete, work).await;
        for instance in 0..3 {
            let bytes = table_bytes(&program.node(instance)).await;
            assert!(bytes < full / 3, "instance {instance} has {bytes} of {full} bytes");
        }

        for instance in 0..3 {
            program.crash(instance);
        }
        program.start_all().await;
        program.wait(secs(3)).await;
        assert_eq!(call(&keys, "busy", Action::Read).await, Ok(rounds));
        for number in [18, 19, 299] {
            assert_eq!(call(&keys, &number.to_string(), Action::Read).await, Ok(if number == 18 { 0 } else { number }));
        }
    });
}
