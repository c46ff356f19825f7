//! Backups under load.

use std::path::Path;

use futures_util::future::{join, join_all};

use super::{storage::put, *};

pub(super) const TYPES: [&str; 2] = ["account", "loan"];
const CHAINS: usize = 6;

/// Each step of a chain adds 1 to these keys in turn, which lie in different types and partitions.
fn links(chain: usize) -> [(usize, String); 4] {
    [(0, "a"), (1, "b"), (0, "c"), (1, "d")].map(|(kind, name)| (kind, format!("{name}{chain}")))
}

pub(super) async fn restore(program: &mut Program, source: &Node, partitions: u32) {
    for instance in 0..program.count.get() {
        program.wipe(instance).await;
    }
    for name in TYPES {
        let directory = Path::new(name).join("backup");
        for file in source.disk().list(&Path::new("/backup").join(&directory)).await.unwrap() {
            let path = directory.join(file.name);
            let bytes = source.disk().read(&Path::new("/backup").join(&path)).await.unwrap();
            put(&program.node(0), Path::new("/data").join(path), bytes).await;
        }
    }
    program.config.partitions = partitions;
    program.start_all().await;
}

#[test]
fn backup_is_one_instant_of_all_types() {
    simulate(seeds(30).quick(1).once(), async |sim| {
        let mut program = Program::new(&sim, 3, two_partitions());
        program.types = &TYPES;
        program.start_all().await;
        let types = [program.connect(TYPES[0]).await, program.connect(TYPES[1]).await];
        // Several batches for each partition, so that they change while they are copied.
        for number in 0..12 {
            call(&types[number % 2], &format!("b{number}-padding"), Action::Pad(400_000)).await.unwrap();
        }
        call(&types[1], "later", Action::Remind("fee".into(), secs(120), Action::Add(5).into())).await.unwrap();

        let is_done = Cell::new(false);
        let steps = Cell::new(0);
        let chain = async |chain| {
            while !is_done.get() {
                for (kind, key) in links(chain) {
                    let began = sim.clock().now();
                    call(&types[kind], &key, Action::Add(1)).await.unwrap();
                    assert!(sim.clock().now() - began < millis(500), "a write was held for too long");
                }
                steps.update(|steps| steps + 1);
            }
        };
        let back_up = async {
            program.wait(millis(300) + sim.random().duration(millis(200))).await;
            let before = steps.get();
            program.site(1).back_up(Path::new("/backup")).await.unwrap();
            is_done.set(true);
            before
        };
        // Balancing the leaders would stall calls too.
        program.wait(secs(8)).await;
        let (steps_before, _) = join(back_up, join_all((0..CHAINS).map(chain))).await;

        let source = program.node(1);
        restore(&mut program, &source, 3).await;
        let mut restored_steps = 0;
        for chain in 0..CHAINS {
            let mut counts = Vec::new();
            for (kind, key) in links(chain) {
                counts.push(call(&types[kind], &key, Action::Read).await.unwrap());
            }
            assert!(counts.is_sorted_by(|a, b| a >= b) && counts[0] - counts[3] <= 1, "{counts:?}");
            restored_steps += counts[3];
        }
        assert!(steps_before > 0 && restored_steps >= steps_before);
        assert!(program.total("bytes") > 6 * 400_000);
        assert!(!program.node(0).disk().exists(Path::new("/data/loan/backup")).await.unwrap());
        program.wait(secs(120)).await;
        assert_eq!(call(&types[1], "later", Action::Read).await, Ok(5));
    });
}

#[test]
fn backup_outlasts_the_loss_of_a_leader() {
    simulate(few_seeds(), async |sim| {
        let mut program = Program::new(&sim, 3, two_partitions());
        program.types = &TYPES;
        program.start_all().await;
        let keys = program.connect("account").await;
        for number in 1..=8 {
            call(&keys, &number.to_string(), Action::Pad(500_000)).await.unwrap();
            call(&keys, &number.to_string(), Action::Add(number)).await.unwrap();
        }
        let victim = program.leader_of("1").await;
        let writer = (victim + 1) % 3;
        let crash = async {
            program.wait(sim.random().duration(millis(80))).await;
            program.crash(victim);
        };
        join(program.site(writer).back_up(Path::new("/backup")), crash).await.0.unwrap();

        let source = program.node(writer);
        program.disk_bytes.set(Some(12 << 20));
        program.wipe(0).await;
        let bytes = source.disk().read(Path::new("/backup/account/backup/0")).await.unwrap();
        put(&program.node(0), "/data/account/backup/0".into(), [bytes.as_slice(), &[0; 4 << 20]].concat()).await;
        let refusal = program.start(0).await;
        assert_mentions(&refusal, "backup");
        assert_mentions(&refusal, "raise the service's volume");

        program.disk_bytes.set(None);
        restore(&mut program, &source, 2).await;
        for number in 1..=8 {
            assert_eq!(call(&keys, &number.to_string(), Action::Read).await, Ok(number));
        }
    });
}

#[test]
fn backup_of_a_newer_program_fails_its_check() {
    simulate(few_seeds(), async |sim| {
        let program = Program::new(&sim, 1, two_partitions());
        program.release.set(Release::UpOnly);
        program.start_all().await;
        call(&program.connect("account").await, "ann", Action::Add(1)).await.unwrap();
        let backup = Path::new("/backup");
        program.site(0).back_up(backup).await.unwrap();
        program.site(0).check_backup(backup).await.unwrap();

        program.wipe(0).await;
        program.release.set(Release::First);
        program.start_all().await;
        assert_mentions(program.site(0).check_backup(backup).await, "version 2 is stored, but this program has 1");
        program.node(0).disk().remove(&backup.join("account/backup/0")).await.unwrap();
        assert_mentions(program.site(0).check_backup(backup).await, "use a complete backup");
    });
}
