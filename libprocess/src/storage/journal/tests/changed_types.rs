//! Events whose two fields swap places between releases.

use std::marker::PhantomData;

use super::*;
use crate::changed_types::{Converted, Counted, Miscopied, Release, Swapped};

const LAYOUTS: &str = "journal/layouts";

struct Sum<E>(u64, PhantomData<E>);

impl<E: Release> Durable for Sum<E> {
    type Event = E;

    fn apply(&mut self, event: &E) {
        self.0 += event.count();
    }

    fn compact(&self) -> Option<Vec<E>> {
        Some(vec![E::new(self.0)])
    }
}

impl<E: Release> Actor for Sum<E> {
    /// How many events with a count of 1 to persist.
    type Args = u64;
    type Message = Reply<u64>;

    async fn start(events: u64, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let mut sum = ctx.recover(Sum(0, PhantomData)).await?;
        for _ in 0..events {
            ctx.persist(&mut sum, E::new(1)).await?;
        }
        Ok(sum)
    }

    async fn handle(&mut self, reply: Reply<u64>, _: &mut Context<Self>) -> Result<(), Exit> {
        reply.send(self.0);
        Ok(())
    }
}

/// Restarts the node with a release, adds to the sum, and returns it.
async fn run<E: Release>(sim: &Sim, node: &mut Node, events: u64) -> Result<u64, String> {
    *node = again(sim, node).await;
    let sum = node.spawn::<Sum<E>>("sum", events).await.map_err(|error| error.to_string())?;
    Ok(sum.ask(|reply| reply, secs(5)).await.unwrap())
}

#[test]
fn swapped_fields_are_refused_or_converted() {
    simulate(seeds(3), async |sim| {
        let node = &mut node(&sim).await;
        // The segments are small, so this history is compacted too.
        assert_eq!(run::<Counted>(&sim, node, 100).await, Ok(100));
        let refusals = [
            (run::<Swapped<1>>(&sim, node, 0).await, "raise VERSION"),
            (run::<Swapped<2>>(&sim, node, 0).await, "convert version 1 with `up`"),
            (run::<Miscopied>(&sim, node, 0).await, "to what it was in version 1"),
        ];
        for (result, fix) in refusals {
            let why = result.unwrap_err();
            assert!(why.contains("field 1 of `Swapped` was written as `count`, but is `micros` here"), "{why}");
            assert!(why.contains("test.counted version 1") && why.contains(fix), "{why}");
        }
        assert_eq!(run::<Converted>(&sim, node, 0).await, Ok(100));
        assert_eq!(run::<Counted>(&sim, node, 0).await, Ok(100), "a rollback before the first new event");
        assert_eq!(run::<Converted>(&sim, node, 1).await, Ok(101));
        assert!(run::<Counted>(&sim, node, 0).await.unwrap_err().contains("run the newer program"));
        let checksum = "\n\nlayout 1 of libprocess.crc32 version 0 is x94370267\n\n";
        assert_eq!(
            node.disk().read(Path::new(LAYOUTS)).await.unwrap(),
            [checksum, include_str!("../layouts.txt")].concat().as_bytes()
        );
    });
}

#[test]
fn reading_an_earlier_release_records_no_layout() {
    simulate(seeds(3), async |sim| {
        let node = &mut node(&sim).await;
        run::<Counted>(&sim, node, 1).await.unwrap();
        node.disk().remove(Path::new(LAYOUTS)).await.unwrap();
        assert!(run::<Swapped<1>>(&sim, node, 0).await.is_ok(), "there is nothing to compare with");
        assert_eq!(run::<Converted>(&sim, node, 1).await, Ok(2));
        let stored = layouts::load(&*node.disk(), Path::new("journal")).await.unwrap();
        assert_eq!(stored.versions(Counted::NAME).collect::<Vec<_>>(), [2]);
    });
}

#[test]
fn crash_leaves_no_event_without_its_layout() {
    simulate(seeds(60), async |sim| {
        let running = node(&sim).await;
        let write = async { drop(running.spawn::<Sum<Counted>>("sum", 20).await) };
        let crash = sim.crash_at_step(&running, 1 + sim.random().below(30));
        futures_util::future::select(std::pin::pin!(write), std::pin::pin!(crash)).await;
        let recovered = run::<Swapped<1>>(&sim, &mut running.clone(), 0).await;
        assert!(matches!(recovered, Ok(0) | Err(_)), "{recovered:?}");
    });
}

#[test]
fn damaged_layouts_are_named() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        node.disk().create_dir_all(Path::new("journal")).await.unwrap();
        node.disk().write_atomic(Path::new(LAYOUTS), b"nonsense".to_vec()).await.unwrap();
        let why = node.open_journal("journal").await.unwrap_err().to_string();
        assert!(why.contains("cannot use journal/layouts"), "{why}");
    });
}

#[test]
fn layout_waits_for_disk_space() {
    simulate(seeds(3), async |sim| {
        let mut node = sim.node("10.0.0.1:5050").start().await;
        node.open_journal_retrying("journal", |_, _| {}).await.unwrap();
        sim.disk(&node).limit(Some(0));
        let write = async { node.spawn::<Sum<Counted>>("sum", 1).await.unwrap() };
        let free_space = async {
            node.sleep(secs(2)).await;
            sim.disk(&node).limit(None);
        };
        futures_util::future::join(write, free_space).await;
        assert!(run::<Swapped<1>>(&sim, &mut node, 0).await.is_err());
        assert_eq!(run::<Counted>(&sim, &mut node, 0).await, Ok(1));
    });
}
