//! Handling and reporting of corrupt journals.

use super::*;
use crate::testing::Seeds;

/// A restarted node whose unopened journal has three batches.
async fn three_batches(sim: &Sim) -> Node {
    let running = node(sim).await;
    let account = running.spawn::<Account>("account", ()).await.unwrap();
    for _ in 0..3 {
        deposit(&account, 1).await;
    }
    sim.crash(&running);
    sim.restart(&running).await
}

#[test]
fn a_torn_tail_is_cut_and_a_damaged_middle_is_refused_with_its_place() {
    simulate(Seeds::of([1]), async |sim| {
        let stopped = three_batches(&sim).await;
        damage(&stopped, |bytes| bytes.truncate(bytes.len() - 3)).await;
        stopped.open_journal_at(place()).await.unwrap();
        let account = stopped.spawn::<Account>("account", ()).await.unwrap();
        assert_eq!(look(&account).await.0, 2);
    });
    simulate(Seeds::of([2]), async |sim| {
        let stopped = three_batches(&sim).await;
        damage(&stopped, |bytes| bytes[60] ^= 1).await;
        let SpawnError::Failed(why) = stopped.open_journal_at(place()).await.unwrap_err() else { panic!("it started") };
        let why = why.to_string();
        for part in ["journal-0000000000000001.log", "offset 24", "restore the directory from a backup"] {
            assert!(why.contains(part), "{why}");
        }
    });
}

#[test]
fn an_actor_does_not_recover_from_a_part_of_its_history() {
    simulate(seeds(3), async |sim| {
        let running = node(&sim).await;
        let account = running.spawn::<Account>("account", ()).await.unwrap();
        deposit(&account, 1).await;
        let other = running.spawn::<Account>("other", ()).await.unwrap();
        running.stop(&account, secs(1)).await;
        damage(&running, |bytes| bytes[60] ^= 1).await;
        let why = running.spawn::<Account>("account", ()).await.unwrap_err().to_string();
        assert!(why.contains("offset 24 are damaged"), "{why}");
        assert_eq!(look(&other).await.0, 0, "the others go on");
    });
}

#[tokio::test]
async fn contents_tell_what_an_actor_would_take_in_and_what_a_crash_or_damage_left() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_owned();
    let empty = contents::read(&path).unwrap_err().to_string();
    assert!(empty.contains("it contains no journal segment"), "{empty}");
    let node = Node::builder().start().await.unwrap();
    node.open_journal(&path).await.unwrap();
    let account = node.spawn::<Account>("account", ()).await.unwrap();
    let unwritten = contents::read(&path).unwrap();
    assert!(unwritten.segments.is_empty() && unwritten.histories.is_empty(), "{unwritten:?}");
    for n in [1, 2, 300] {
        deposit(&account, n).await;
    }
    node.shut_down(crate::testing::HANG_TIMEOUT).await;
    let read = contents::read(&path).unwrap();
    assert_eq!((read.segments.len(), read.segments[0].batches, read.segments[0].rest.as_deref()), (1, 3, None));
    let [history] = read.histories.as_slice() else { panic!("{:?}", read.histories) };
    assert_eq!((history.actor.as_str(), history.events.as_str(), history.superseded), ("account", "test.change", 0));
    let told: Vec<(u64, u16)> = history.needed.iter().map(|event| (event.number, event.version)).collect();
    assert_eq!(told, [(1, 2), (2, 2), (3, 2)]);
    let amount: Change = libprocess_wire::codec::decode(&history.needed[2].bytes).unwrap();
    assert!(matches!(amount, Change::Deposited(300)));
    // A crash that tore the last batch, and damage in the middle.
    let file = &read.segments[0].file;
    let whole = std::fs::read(file).unwrap();
    std::fs::write(file, &whole[..whole.len() - 1]).unwrap();
    let cut = contents::read(&path).unwrap().segments.remove(0);
    assert!(cut.damaged && cut.rest.unwrap().contains("lost acknowledged writes"));
    std::fs::remove_file(path.join("watermark")).unwrap();
    let torn = contents::read(&path).unwrap();
    assert_eq!((torn.histories[0].needed.len(), torn.segments[0].damaged), (2, false));
    assert!(torn.segments[0].rest.as_deref().unwrap().contains("tore"), "{:?}", torn.segments);
    let mut bytes = whole;
    bytes[60] ^= 1;
    std::fs::write(file, bytes).unwrap();
    let damaged = contents::read(&path).unwrap();
    assert!(damaged.segments[0].damaged, "{:?}", damaged.segments);
}

#[test]
fn damage_is_refused_or_harmless() {
    simulate(seeds(80), async |sim| {
        let running = node(&sim).await;
        let account = running.spawn::<Account>("account", ()).await.unwrap();
        // Their histories keep several segments alive.
        for number in 0..10 {
            let other = running.spawn::<Account>(format!("other-{number}"), ()).await.unwrap();
            other.ask(|reply| Ask::Note("x".repeat(500), reply), secs(5)).await.unwrap();
            deposit(&account, 1).await;
        }
        if sim.seed() % 2 == 0 {
            running.shut_down(secs(5)).await;
        } else {
            sim.clock().advance(secs(1)).await;
        }
        sim.kill(&running);
        let stopped = sim.restart(&running).await;
        let files = stopped.disk().list(Path::new("journal")).await.unwrap();
        assert!(files.len() >= 4, "{files:?}");
        let file = &files[sim.random().below(files.len() as u64) as usize].name;
        let what = sim.disk(&stopped).damage(&Path::new("journal").join(file));
        if let Err(error) = stopped.open_journal_at(place()).await {
            return assert!(error.to_string().contains(file), "{what}: {error}");
        }
        assert_eq!(look(&stopped.spawn::<Account>("account", ()).await.unwrap()).await.0, 10, "{what}");
        for number in 0..10 {
            let other = stopped.spawn::<Account>(format!("other-{number}"), ()).await.unwrap();
            assert_eq!(look(&other).await.2.len(), 500, "{what}");
        }
    });
}
