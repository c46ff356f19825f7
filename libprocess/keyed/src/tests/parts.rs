//! Backups in several parts, for a state that no single instance can hold.

use std::{
    fs,
    path::{Path, PathBuf},
};

use futures_util::future::{join, join_all, try_join_all};

use super::{
    account::Step,
    backups::TYPES,
    storage::{assert_filled, put},
    *,
};

const VOLUME_BYTES: u64 = 48 << 20;
const INSTANCES: u32 = 6;

/// The files of one part, by their paths in it.
type Part = Vec<(PathBuf, Vec<u8>)>;

async fn back_up(program: &Program, id: &str, writers: &[u32]) -> Result<Vec<Part>, Exit> {
    let directory = Path::new("/backups").join(id);
    let write = async |(part, instance): (u32, &u32)| {
        program.site(*instance).back_up_part(id, part, writers.len() as u32, &directory).await?;
        program.site(*instance).check_backup(&directory).await?;
        let disk = program.node(*instance).disk();
        let mut files = Part::new();
        for keyed_type in disk.list(&directory).await? {
            let of_type = Path::new(&keyed_type.name).join("backup");
            for file in disk.list(&directory.join(&of_type)).await? {
                let path = of_type.join(file.name);
                files.push((path.clone(), disk.read(&directory.join(path)).await?));
            }
        }
        Ok(files)
    };
    try_join_all((0..).zip(writers).map(write)).await
}

/// Empties all instances, and gives the parts to the first `count`, as the scheduler does.
async fn spread(program: &Program, parts: &[Part], count: u32) {
    for instance in 0..program.count.get() {
        program.wipe(instance).await;
    }
    program.count.set(count);
    for turn in 0..parts.len().max(count as usize) {
        for (path, bytes) in &parts[turn % parts.len()] {
            put(&program.node(turn as u32 % count), Path::new("/data").join(path), bytes.clone()).await;
        }
    }
}

/// Each instance waits for the files of the others.
async fn start_together(program: &Program) {
    try_join_all((0..program.count.get()).map(|instance| program.start(instance))).await.unwrap();
    program.ready().await;
}

#[test]
fn state_that_no_instance_can_hold_is_restored_into_the_same_volumes() {
    simulate(few_seeds(), async |sim| {
        const KEYS: i64 = 90;
        let mut program = Program::new(&sim, INSTANCES, Config::new().partitions(12));
        program.disk_bytes.set(Some(VOLUME_BYTES * 3 / 2));
        program.memory_bytes = Some(64 << 20);
        program.start_all().await;
        program.until_on_disk().await;
        program.wait(secs(40)).await;
        let keys = program.connect("account").await;
        for key in 0..KEYS {
            assert_eq!(call(&keys, &key.to_string(), Action::Pad(240_000)).await, Ok(0));
            call(&keys, &key.to_string(), Action::Add(key)).await.unwrap();
        }
        let parts = back_up(&program, "first", &[0, 1, 2, 3, 4, 5]).await.unwrap();
        let sizes = Vec::from_iter(parts.iter().map(|part| part.iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>()));
        let total: u64 = sizes.iter().sum();
        assert!(total * 5 / 2 > VOLUME_BYTES && sizes.iter().all(|size| *size < total / 2), "{sizes:?}");

        spread(&program, &parts, INSTANCES).await;
        program.config.partitions = 7;
        program.disk_bytes.set(Some(VOLUME_BYTES));
        start_together(&program).await;
        program.wait(secs(5)).await;
        for key in 0..KEYS {
            assert_eq!(call(&keys, &key.to_string(), Action::Read).await, Ok(key));
        }
        let replicas = (0..INSTANCES).map(|instance| program.site(instance).replicas());
        assert_eq!(replicas.sum::<usize>(), 3 * 7);
        for instance in 0..INSTANCES {
            assert!(!program.node(instance).disk().exists(Path::new("/data/account/backup")).await.unwrap());
        }
    });
}

#[test]
fn parts_are_one_instant_and_restore_into_any_shape_through_a_crash() {
    simulate(seeds(30).quick(2).once(), async |sim| {
        const ACCOUNTS: u64 = 8;
        let random = sim.random();
        let mut program = Program::new(&sim, 5, Config::new().partitions(4));
        program.types = &TYPES;
        program.start_all().await;
        program.until_on_disk().await;
        program.wait(secs(40)).await;
        let types = [program.connect(TYPES[0]).await, program.connect(TYPES[1]).await];

        // The sum of all balances and stored messages stays 0.
        let is_done = Cell::new(false);
        let transfer = async |from: u64| {
            while !is_done.get() {
                let credit =
                    Step::Send(TYPES[random.below(2) as usize].into(), random.below(ACCOUNTS).to_string(), Action::Add(1));
                call(&types[from as usize % 2], &from.to_string(), Action::Commit(vec![Step::Add(-1), credit]))
                    .await
                    .unwrap();
                program.wait(millis(20)).await;
            }
        };
        let save = async {
            program.wait(millis(200)).await;
            let parts = back_up(&program, "first", &[4, 1, 2, 0]).await.unwrap();
            is_done.set(true);
            parts
        };
        let (parts, _) = join(save, join_all((0..ACCOUNTS).map(transfer))).await;

        let count = 1 + random.below(5) as u32;
        spread(&program, &parts, count).await;
        program.config.partitions = 1 + random.below(7) as u32;
        let victim = random.below(count.into()) as u32;
        let start = async |instance| {
            if instance == victim {
                let crash = program.wait(millis(1) + random.duration(secs(3)));
                futures_util::future::select(
                    Box::pin(join(program.start(instance), std::future::pending::<()>())),
                    Box::pin(crash),
                )
                .await;
                program.crash(instance);
                program.wait(secs(2)).await;
            }
            program.start(instance).await
        };
        try_join_all((0..count).map(start)).await.unwrap();
        program.ready().await;
        program.wait(secs(20)).await;
        let mut balances = Vec::new();
        for keys in &types {
            for key in 0..ACCOUNTS {
                balances.push(call(keys, &key.to_string(), Action::Read).await.unwrap());
            }
        }
        assert!(balances.iter().sum::<i64>() == 0 && balances.iter().any(|balance| *balance != 0), "{balances:?}");
    });
}

#[test]
fn missing_or_foreign_part_is_refused() {
    simulate(seeds(1).once(), async |sim| {
        let (program, _) = Program::running(&sim, 2, two_partitions()).await;
        program.wait(secs(10)).await;
        assert_mentions(program.site(0).back_up_part("alone", 0, 2, Path::new("/alone")).await, "part 1 of the backup");
        let first = back_up(&program, "first", &[0, 1]).await.unwrap();
        let second = back_up(&program, "second", &[0, 1]).await.unwrap();
        spread(&program, &[first[1].clone(), second[0].clone()], 2).await;
        assert_mentions(try_join_all([0, 1].map(|instance| program.start(instance))).await, "no instance has it");
    });
}

#[test]
fn stored_parts_open() {
    simulate(seeds(1).once(), async |sim| {
        let (program, keys) = Program::running(&sim, 2, Config::new().partitions(3)).await;
        let fixture = |file: &str| {
            let bytes = fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/v2").join(file)).unwrap();
            (Path::new("account/backup").join(Path::new(file).file_name().unwrap()), bytes)
        };
        let parts = ["backup/1", "backup/0"].map(|file| vec![fixture(file), fixture("parts/id-1")]);
        spread(&program, &parts, 2).await;
        start_together(&program).await;
        assert_filled(&program, &keys).await;
    });
}
