//! Lost replicas, backups, changed programs and the stored format.

use std::{
    fs,
    path::{Path, PathBuf},
};

use libprocess::testing::pin_layout;

use super::*;
use crate::{Keyed, protocol, state};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures");

pub(super) async fn fill(keys: &Keys<Request>) {
    for key in 1..=10 {
        call(keys, &key.to_string(), Action::Add(key)).await.unwrap();
    }
    call(keys, "1", Action::Remind("fee".into(), Duration::MAX, Action::Add(1).into())).await.unwrap();
}

pub(super) async fn assert_filled(program: &Program, keys: &Keys<Request>) {
    program.until("the keys and the reminder", || program.total("keys") == 10 && program.total("reminders") == 1).await;
    for key in 1..=10 {
        assert_eq!(call(keys, &key.to_string(), Action::Read).await, Ok(key));
    }
}

pub(super) async fn put(node: &Node, path: PathBuf, bytes: Vec<u8>) {
    node.disk().create_dir_all(path.parent().unwrap()).await.unwrap();
    node.disk().write_atomic(&path, bytes).await.unwrap();
}

#[test]
fn lost_majority_waits_for_a_restore() {
    simulate(few_seeds(), async |sim| {
        let (mut program, keys) = Program::running(&sim, 3, two_partitions()).await;
        fill(&keys).await;
        program.site(0).back_up(Path::new("/backup")).await.unwrap();
        assert_mentions(program.site(0).back_up(Path::new("/backup")).await, "not empty");
        program.wipe(0).await;
        program.wipe(1).await;
        program.start(0).await.unwrap();
        program.start(1).await.unwrap();
        program.wait(secs(15)).await;
        assert_eq!(call(&keys, "1", Action::Read).await, Err(AskError::TimedOut));
        assert_mentions(program.site(0).waiting_for(), "restore a backup");

        for instance in 0..3 {
            program.wipe(instance).await;
        }
        program.config.partitions = 3;
        let copy = async |file: &str, damage: u8| {
            let node = program.node(0);
            let mut bytes = node.disk().read(&Path::new("/backup/account/backup").join(file)).await.unwrap();
            bytes[30] ^= damage;
            put(&node, Path::new("/data/account/backup").join(file), bytes).await;
        };
        copy("0", 0).await;
        assert_mentions(program.start(0).await, "use a complete backup");
        copy("1", 1).await;
        assert_mentions(program.start(0).await, "it is damaged");
        copy("1", 0).await;
        program.start_all().await;
        assert_filled(&program, &keys).await;

        call(&keys, "1", Action::Add(1)).await.unwrap();
        program.restart(0).await;
        assert_eq!(call(&keys, "1", Action::Read).await, Ok(2));
    });
}

#[test]
fn new_instances_are_ready_only_with_their_replicas() {
    simulate(seeds(20).quick(6), async |sim| {
        let program = Program::new(&sim, 1, Config::new().partitions(2));
        program.start_all().await;
        program.resize(3);
        for instance in 1..3 {
            program.start(instance).await.unwrap();
        }
        while (1..3).any(|instance| program.site(instance).waiting_for().is_some()) {
            for instance in 1..3 {
                let site = program.site(instance);
                assert!(site.waiting_for().is_some() || site.replicas() >= 2, "instance {instance} is ready too early");
            }
            program.wait(millis(10)).await;
        }
        program.wipe(0).await;
        program.start(0).await.unwrap();
        program.ready().await;
    });
}

#[test]
fn dead_instance_keeps_its_place_until_it_is_scaled_away() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 1, two_partitions()).await;
        fill(&keys).await;
        program.scale(4).await;
        program
            .until("three replicas each", || (0..4).map(|instance| program.site(instance).replicas()).sum::<usize>() == 6)
            .await;
        let holds = |instance| {
            let replicas = program.partitions().into_iter().flat_map(|view| view["replicas"].as_array().unwrap().clone());
            replicas.filter(|replica| replica["instance"] == instance).count()
        };
        program.wait(secs(2)).await;
        program.crash(3);
        program.wait(secs(15)).await;
        assert!(holds(3) > 0);
        program.resize(3);
        program.until("rebuilt replicas", || [0, 1, 2, 3].map(holds) == [2, 2, 2, 0]).await;
        program.scale(1).await;
        program.restart(0).await;
        assert_filled(&program, &keys).await;
    });
}

#[test]
fn changed_program_is_converted_or_refused() {
    simulate(few_seeds(), async |sim| {
        let (mut program, keys) = Program::running(&sim, 3, Config::new().partitions(1)).await;
        fill(&keys).await;
        program.stop(0).await;
        program.config.partitions = 2;
        assert_mentions(program.start(0).await, "it has 1 partitions");
        program.config.partitions = 1;
        program.release.set(Release::Unconverted);
        assert_mentions(program.start(0).await, "convert version 1 with `up`");

        // While others are old, a new leader writes old events, so it can be rolled back.
        program.release.set(Release::UpAndDown);
        program.start(0).await.unwrap();
        program.until("the new leader", || program.partitions()[0]["leader"] == 0).await;
        call(&keys, "1", Action::Add(1)).await.unwrap();
        program.release.set(Release::First);
        program.restart(0).await;

        program.release.set(Release::UpAndDown);
        for instance in 0..3 {
            program.restart(instance).await;
        }
        program.wait(secs(1)).await;
        call(&keys, "1", Action::Add(-1)).await.unwrap();
        program.stop(0).await;
        program.release.set(Release::First);
        assert_mentions(program.start(0).await, "run the newer program");
        assert_filled(&program, &keys).await;
    });
}

#[test]
fn message_that_cannot_be_decoded_is_named_at_the_start() {
    #[derive(Debug, Serialize, Deserialize, Wire)]
    #[wire(name = "test.note", version = 1)]
    struct Note {
        content: serde_json::Value,
    }

    struct Notebook;

    impl libprocess::Durable for Notebook {
        type Event = account::Added;

        fn apply(&mut self, _: &account::Added) {}
    }

    impl Actor for Notebook {
        type Args = ();
        type Message = Note;

        async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
            ctx.recover(Notebook).await
        }

        async fn handle(&mut self, _: Note, _: &mut Context<Self>) -> Result<(), Exit> {
            Ok(())
        }
    }

    simulate(seeds(1).once(), async |sim| {
        let (program, _) = Program::running(&sim, 1, two_partitions()).await;
        let node = program.node(0);
        assert!(node.conditions().list().is_empty());
        Keyed::<Notebook>::start(&node, "notebook").await.unwrap();
        for words in ["keyed type notebook", "content", "use a plain struct or enum"] {
            assert_mentions(node.conditions().list(), words);
        }
        assert!(node.conditions().is_healthy());
    });
}

#[test]
fn type_is_added_removed_and_added_again() {
    simulate(few_seeds(), async |sim| {
        let (program, _) = Program::running(&sim, 3, two_partitions()).await;
        for balance in 1..=2 {
            for instance in 0..3 {
                let node = program.node(instance);
                Keyed::<account::Account<account::Added>>::start_with(&node, "loan", (), two_partitions()).await.unwrap();
                program.ready().await;
            }
            let loans = Keys::local(&program.node(0), "loan").await.unwrap();
            assert_eq!(call(&loans, "a", Action::Add(1)).await, Ok(balance));
            if balance == 1 {
                for instance in 0..3 {
                    program.restart(instance).await;
                }
            }
        }
    });
}

#[test]
fn layouts_are_unchanged() {
    let file = Path::new(FIXTURES).join("types.layout");
    pin_layout::<state::Command>(&file);
    pin_layout::<state::v1::Command>(&file);
    pin_layout::<state::v1::State>(&file);
    pin_layout::<state::Summary>(&file);
    pin_layout::<crate::backup::Record>(&file);
    pin_layout::<protocol::GetUsage>(&file);
    pin_layout::<protocol::ToExporter>(&file);
    pin_layout::<protocol::Deliver>(&file);
    pin_layout::<protocol::ToHost>(&file);
    pin_layout::<protocol::DeliverExtended>(&file);
    pin_layout::<protocol::Ship>(&file);
    pin_layout::<protocol::Scan>(&file);
    pin_layout::<protocol::Congested>(&file);
    pin_layout::<protocol::Rewrite>(&file);
    pin_layout::<protocol::Parking>(&file);
    pin_layout::<protocol::RecentFailures>(&file);
    pin_layout::<crate::backup::ToDepot>(&file);
    pin_layout::<crate::removed::ToKeeper>(&file);
    pin_layout::<crate::keyed::GetStoredName>(&file);
    pin_layout::<state::mail::Outgoing>(&file);
    pin_layout::<state::mail::Incoming>(&file);
    pin_layout::<state::mail::Receipt>(&file);
    pin_layout::<protocol::GetItemVersion>(&file);
    pin_layout::<state::stream::Head>(&file);
    pin_layout::<state::stream::Entry>(&file);
    pin_layout::<state::stream::Pending>(&file);
    pin_layout::<state::stream::Catalog>(&file);
}

#[test]
fn stored_formats_open() {
    let in_memory = ["manifest.json", "0/log", "0/snapshot", "0/layouts"];
    let on_disk = ["manifest.json", "0/log", "0/snapshot", "0/layouts", "0/table-1"];
    let backup = ["backup/0", "backup/1"];
    for (version, files) in [("v1", in_memory.as_slice()), ("v1", &backup), ("v2", &on_disk), ("v2", &backup)] {
        simulate(seeds(1).once(), async |sim| {
            let (program, keys) = Program::running(&sim, 1, Config::new().partitions(1)).await;
            program.wipe(0).await;
            for file in files {
                let bytes = fs::read(Path::new(FIXTURES).join(version).join(file)).unwrap();
                put(&program.node(0), Path::new("/data/account").join(file), bytes).await;
            }
            program.start_all().await;
            assert_filled(&program, &keys).await;
            if version == "v2" {
                // A receipt of `Add(0)`, and an `AddUnlessEmpty(5)` in the inbox.
                assert_eq!(call_once(&keys, "1", "id", Action::Add(1)).await, Err(CallError::KeyReused));
                call(&keys, "empty", Action::Add(1)).await.unwrap();
                commits::await_balance(&program, &keys, "empty", 6).await;
            }
        });
    }
    assert_eq!(["", "1", "17", "anna"].map(|key| protocol::partition_of(key, 256)), [0, 11, 149, 210]);
}

#[test]
fn stalled_instance_hands_over_its_partitions() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, two_partitions()).await;
        fill(&keys).await;
        let stalled = program.leader_of("1").await;
        sim.disk(&program.node(stalled)).stall(true);
        // Long enough for an attempt to balance the leaders.
        for pause in [10, 35] {
            program.wait(secs(pause)).await;
            let seen = program.site((stalled + 1) % 3).started.lock()["account"].keyed.describe();
            let leaders = [0, 1].map(|partition| &seen["partitions"][partition]["leader"]);
            assert!(leaders.iter().all(|leader| leader.is_number() && **leader != stalled), "{seen}");
            assert_eq!(call(&keys, "1", Action::Add(0)).await, Ok(1));
        }
        sim.disk(&program.node(stalled)).stall(false);
        program.ready().await;
        assert_filled(&program, &keys).await;
    });
}

#[test]
fn replica_with_a_damaged_file_is_copied_again_as_a_new_member() {
    for file in ["log", "wal", "snapshot", "layouts"] {
        simulate(few_seeds(), async |sim| {
            let (program, keys) = Program::running(&sim, 3, Config::new().partitions(1)).await;
            fill(&keys).await;
            program.crash(0);
            program.stop(1).await;
            let path = Path::new("/data/account/0").join(file);
            put(&program.node(0), path.clone(), vec![b'x'; 100]).await;

            // The replica is kept while only one other is healthy, and it does not vote.
            program.start(0).await.unwrap();
            program.wait(secs(20)).await;
            assert_mentions(program.node(0).conditions().list(), &format!("{} is damaged", path.display()));
            assert_eq!(program.node(0).disk().read(&path).await.unwrap().len(), 100);
            assert_eq!(call(&keys, "1", Action::Read).await, Err(AskError::TimedOut));

            program.start(1).await.unwrap();
            program.ready().await;
            assert!(program.node(0).conditions().list().is_empty());
            program.stop(1).await;
            assert_filled(&program, &keys).await;
        });
    }
}

#[test]
fn damaged_instance_starts_whole_or_can_be_replaced() {
    let files = ["manifest.json", "0/log", "0/wal", "0/snapshot", "0/layouts", "0/watermark"];
    simulate(seeds(36).quick(2).once(), async |sim| {
        let (program, keys) = Program::running(&sim, 3, Config::new().partitions(1)).await;
        fill(&keys).await;
        program.wait(secs(1)).await;
        if sim.random().below(2) == 0 {
            program.stop(0).await;
        } else {
            program.crash(0);
        }
        let directory = program.site(1).started.lock()["account"].keyed.directory();
        let what = sim.disk(&program.node(0)).damage(&directory.join(files[sim.seed() as usize % files.len()]));
        if let Err(error) = program.start(0).await {
            assert!(error.to_string().contains("manifest.json is damaged"), "{what}: {error}");
            program.wipe(0).await;
            program.start(0).await.unwrap();
        }
        program.ready().await;
        program.stop(1).await;
        assert_filled(&program, &keys).await;
    });
}
