//! Shutdown of a node with a journal.

use super::*;
use crate::Phase;

#[test]
fn a_sync_that_fails_ends_the_node_and_confirms_nothing() {
    simulate(seeds(20), async |sim| {
        let running = node(&sim).await;
        let account = running.spawn::<Account>("account", ()).await.unwrap();
        deposit(&account, 1).await;
        sim.disk(&running).fail_next_sync();
        let answer = account.ask(|reply| Ask::Deposit(1, reply), secs(5)).await;
        assert!(answer.is_err(), "{answer:?}");
        sim.clock().advance(secs(1)).await;
        assert_eq!(running.actors(), 0, "the node goes on");
        let why = running.exits().all();
        assert!(
            why.iter().any(|exit| exit.actor.starts_with("journal#") && exit.reason.contains("failed to sync")),
            "{why:?}"
        );
        let told = running.wait_for_shutdown().await.unwrap_err().to_string();
        assert!(told.contains("failed to sync"), "{told}");
    });
}

#[test]
fn a_journal_that_ends_in_order_ends_its_node_too() {
    simulate(seeds(20), async |sim| {
        let running = node(&sim).await;
        running.finish(&running.journal().unwrap());
        sim.clock().advance(secs(1)).await;
        assert_eq!(running.actors(), 0, "the node goes on without what its durable actors write to");
    });
}

/// Never completes its shutdown phase.
struct Undone(Vec<Reply<()>>);

impl Actor for Undone {
    type Args = ();
    type Message = Reply<()>;

    async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.join_shutdown(Phase::Drain, |done| done);
        Ok(Undone(Vec::new()))
    }

    async fn handle(&mut self, done: Reply<()>, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.0.push(done);
        Ok(())
    }
}

#[test]
fn a_journal_that_ends_since_somebody_hurries_its_node_is_no_failure() {
    simulate(seeds(50), async |sim| {
        let running = node(&sim).await;
        running.spawn::<Undone>("undone", ()).await.unwrap();
        let ending = running.clone();
        sim.test_node().spawn_future(async move { ending.shut_down(mins(1)).await });
        sim.clock().advance(secs(1)).await;
        running.shut_down(Duration::ZERO).await;
        assert_eq!(running.wait_for_shutdown().await, Ok(()));
    });
}

/// Persists an event each time it stops.
#[derive(Default)]
struct Diary(u64);

impl Durable for Diary {
    type Event = Change;

    fn apply(&mut self, _end: &Change) {
        self.0 += 1;
    }
}

impl Actor for Diary {
    type Args = ();
    type Message = Reply<u64>;

    async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Diary::default()).await
    }

    async fn handle(&mut self, reply: Reply<u64>, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        reply.send(self.0);
        Ok(())
    }

    async fn stop(&mut self, _why: &Exit, ctx: &mut Context<Self>) {
        // The next incarnation shows whether the write succeeded.
        let _written = ctx.persist(self, Change::Deposited(1)).await;
    }
}

/// Never finishes stopping.
struct Endless;

impl Actor for Endless {
    type Args = ();
    type Message = ();

    async fn start(_: (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Endless)
    }

    async fn handle(&mut self, _: (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }

    async fn stop(&mut self, _why: &Exit, _ctx: &mut Context<Self>) {
        std::future::pending().await
    }
}

#[test]
fn actors_write_to_the_journal_until_their_end_also_older_ones_and_when_another_one_stands_still() {
    simulate(seeds(20), async |sim| {
        for (address, stands_still) in [("10.0.0.1:5050", false), ("10.0.0.2:5050", true)] {
            let running = sim.node(address).start().await;
            let older = running.supervisor("older").start().await.unwrap();
            running.open_journal_at(place()).await.unwrap();
            older.child::<Diary>("diary", ()).start().await.unwrap();
            if stands_still {
                running.spawn::<Endless>("endless", ()).await.unwrap();
            }
            running.shut_down(secs(5)).await;
            let running = sim.restart(&running).await;
            running.open_journal_at(place()).await.unwrap();
            let diary = running.spawn::<Diary>("diary", ()).await.unwrap();
            assert_eq!(diary.ask(|reply| reply, secs(5)).await, Ok(1), "{address}");
        }
    });
}
