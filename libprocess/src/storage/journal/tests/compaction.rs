//! Compaction of histories, and deletion of old segments.

use super::*;

#[test]
fn old_segments_go_when_histories_are_shortened_and_what_idle_actors_hold_is_moved() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut running = node(&sim).await;
        let idle = running.spawn::<Account>("idle", ()).await.unwrap();
        deposit(&idle, 3).await;
        idle.ask(|reply| Ask::Note("keep me".into(), reply), secs(5)).await.unwrap();
        let busy = running.spawn::<Account>("busy", ()).await.unwrap();
        for n in 1..=1500 {
            assert_eq!(deposit(&busy, 1).await, n);
        }
        sim.clock().advance(secs(1)).await;
        let left = segments(&running).await;
        assert!(left.len() <= 7 && !left.contains(&1), "{left:?}");
        for _ in 0..3 {
            running = again(&sim, &running).await;
            let idle = running.spawn::<Account>("idle", ()).await.unwrap();
            assert_eq!(look(&idle).await, (3, 1, "keep me".to_owned()));
            let busy = running.spawn::<Account>("busy", ()).await.unwrap();
            assert_eq!(look(&busy).await.0, 1500);
        }
    });
}

/// Repeatedly overwritten pages. The compacted history has one event per page.
#[derive(Default)]
struct Album(BTreeMap<u8, String>);

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.page", version = 1)]
struct Page(u8, String);

#[derive(Debug)]
enum Turn {
    /// Writes a page, and replies with its previous content.
    Write(Page, Reply<Option<String>>),
}

impl Durable for Album {
    type Event = Page;

    fn apply(&mut self, Page(number, text): &Page) {
        self.0.insert(*number, text.clone());
    }

    fn compact(&self) -> Option<Vec<Page>> {
        Some(self.0.iter().map(|(number, text)| Page(*number, text.clone())).collect())
    }
}

impl Actor for Album {
    type Args = ();
    type Message = Turn;

    async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Album::default()).await
    }

    async fn handle(&mut self, Turn::Write(page, reply): Turn, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let before = self.0.get(&page.0).cloned();
        ctx.persist(self, page).await?;
        reply.send(before);
        Ok(())
    }
}

#[test]
fn a_short_history_that_is_longer_than_a_batch_replaces_the_long_one() {
    simulate(seeds(3), async |sim| {
        let place = Place { batch_max: 1000, ..place() };
        let running = sim.node("10.0.0.1:5050").start().await;
        running.open_journal_at(place.clone()).await.unwrap();
        let text = |n: u32| format!("{n:0>100}");
        let album = running.spawn::<Album>("album", ()).await.unwrap();
        for n in 0..800 {
            let before = album.ask(|reply| Turn::Write(Page((n % 20) as u8, text(n)), reply), secs(5)).await.unwrap();
            assert_eq!(before, n.checked_sub(20).map(text));
        }
        sim.clock().advance(secs(1)).await;
        let left = segments(&running).await;
        assert!(left.len() <= 7 && !left.contains(&1), "{left:?}");
        sim.crash(&running);
        let running = sim.restart(&running).await;
        running.open_journal_at(place).await.unwrap();
        let album = running.spawn::<Album>("album", ()).await.unwrap();
        for n in 0..20 {
            let before = album.ask(|reply| Turn::Write(Page(n as u8, String::new()), reply), secs(5)).await.unwrap();
            assert_eq!(before, Some(text(780 + n)));
        }
    });
}

#[test]
fn an_actor_that_cannot_shorten_its_history_is_asked_again_when_it_has_doubled() {
    /// Counts compaction requests.
    struct Stubborn(Arc<AtomicU32>);
    impl Durable for Stubborn {
        type Event = Change;
        fn apply(&mut self, _: &Change) {}
        fn compact(&self) -> Option<Vec<Change>> {
            self.0.fetch_add(1, Ordering::Relaxed);
            None
        }
    }
    impl Actor for Stubborn {
        type Args = Arc<AtomicU32>;
        type Message = Reply<()>;
        async fn start(asked: Arc<AtomicU32>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
            ctx.recover(Stubborn(asked)).await
        }
        async fn handle(&mut self, reply: Reply<()>, ctx: &mut Context<Self>) -> Result<(), Exit> {
            ctx.persist(self, Change::Deposited(1)).await?;
            reply.send(());
            Ok(())
        }
    }
    simulate(seeds(3), async |sim| {
        let (running, asked) = (node(&sim).await, Arc::new(AtomicU32::new(0)));
        let stubborn = running.spawn::<Stubborn>("stubborn", asked.clone()).await.unwrap();
        for _ in 0..1000 {
            stubborn.ask(|reply| reply, secs(5)).await.unwrap();
        }
        let asked = asked.load(Ordering::Relaxed);
        assert!((5..=12).contains(&asked), "it was asked {asked} times");
    });
}

#[test]
fn an_idle_journal_of_very_many_small_histories_comes_to_rest() {
    simulate(seeds(3), async |sim| {
        let running = node(&sim).await;
        let names: Vec<String> = (0..200).map(|n| format!("{n:0>100}")).collect();
        for name in &names {
            deposit(&running.spawn::<Account>(name.as_str(), ()).await.unwrap(), 1).await;
        }
        sim.clock().advance(mins(1)).await;
        let before = segments(&running).await;
        sim.clock().advance(mins(1)).await;
        assert_eq!(segments(&running).await, before, "what nobody changes is moved round and round");
        let running = again(&sim, &running).await;
        for name in &names {
            assert_eq!(look(&running.spawn::<Account>(name.as_str(), ()).await.unwrap()).await.0, 1);
        }
    });
}

#[test]
fn old_segments_go_though_the_disk_once_failed_to_read_or_to_delete_one() {
    for fail in [DiskFaults::fail_next_read, DiskFaults::fail_next_removal] {
        simulate(seeds(3).quick(1), async |sim| {
            let running = node(&sim).await;
            let idle = running.spawn::<Account>("idle", ()).await.unwrap();
            deposit(&idle, 3).await;
            let busy = running.spawn::<Account>("busy", ()).await.unwrap();
            fail(&sim.disk(&running));
            for n in 1..=1500 {
                assert_eq!(deposit(&busy, 1).await, n);
            }
            sim.clock().advance(secs(1)).await;
            let left = segments(&running).await;
            assert!(left.len() <= 7 && !left.contains(&1), "{left:?}");
            let idle = again(&sim, &running).await.spawn::<Account>("idle", ()).await.unwrap();
            assert_eq!(look(&idle).await.0, 3);
        });
    }
}

/// Fills the first segment, which holds an idle account's history, and returns the busy account.
async fn begin_second_segment(node: &Node) -> Pid<Ask> {
    let idle = node.spawn::<Account>("idle", ()).await.unwrap();
    deposit(&idle, 3).await;
    let busy = node.spawn::<Account>("busy", ()).await.unwrap();
    while segments(node).await.len() < 2 {
        deposit(&busy, 1).await;
    }
    busy
}

#[test]
fn an_old_segment_that_was_damaged_meanwhile_is_not_deleted_with_what_could_not_be_moved() {
    simulate(seeds(3).quick(1), async |sim| {
        let running = node(&sim).await;
        let busy = begin_second_segment(&running).await;
        damage(&running, |bytes| bytes[60] ^= 1).await;
        for _ in 0..1500 {
            deposit(&busy, 1).await;
        }
        assert!(segments(&running).await.contains(&1), "the history of the idle one is lost without a word");
    });
}

#[test]
fn a_segment_that_gets_no_more_events_holds_no_capacity_for_them() {
    simulate(seeds(10), async |sim| {
        let running = node(&sim).await;
        begin_second_segment(&running).await;
        let bytes = running.disk().read(&folder::path(Path::new("journal"), 1)).await.unwrap();
        assert_eq!(format::segment(1, &bytes).unwrap().end, bytes.len() as u64);
    });
}
