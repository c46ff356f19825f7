//! Recovery of an actor's history after restarts and deletion.

use super::*;

#[test]
fn whoever_does_not_wait_for_a_write_goes_on_with_what_is_in_the_journal() {
    simulate(seeds(50), async |sim| {
        let node = node(&sim).await;
        let top = node.supervisor("top").start().await.unwrap();
        let account = top.child::<Account>("account", ()).start().await.unwrap();
        assert_eq!(deposit(&account, 1).await, 1);
        account.tell(Ask::Drop(5)).unwrap();
        sim.clock().advance(secs(1)).await;
        assert_eq!(look(&account).await.0, 6);
        assert_eq!(deposit(&account, 1).await, 7);
        let node = again(&sim, &node).await;
        let account = node.spawn::<Account>("account", ()).await.unwrap();
        assert_eq!(look(&account).await.0, 7);
    });
}

#[test]
fn whoever_does_not_wait_until_its_history_is_shortened_lives_on() {
    /// Awaits `persist` only until its event is on disk.
    struct Hasty {
        total: u64,
        /// Number of compaction requests.
        shortened: Arc<AtomicU32>,
    }
    impl Durable for Hasty {
        type Event = Change;
        fn apply(&mut self, change: &Change) {
            match change {
                Change::Counted { total, .. } => self.total = *total,
                _ => self.total += 1,
            }
        }
        fn compact(&self) -> Option<Vec<Change>> {
            self.shortened.fetch_add(1, Ordering::Relaxed);
            Some(vec![Change::Counted { total: self.total, deposits: 0 }])
        }
    }
    impl Actor for Hasty {
        type Args = Arc<AtomicU32>;
        type Message = Reply<u64>;
        async fn start(shortened: Arc<AtomicU32>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
            ctx.recover(Hasty { total: 0, shortened }).await
        }
        async fn handle(&mut self, reply: Reply<u64>, ctx: &mut Context<Self>) -> Result<(), Exit> {
            let shortened = self.shortened.clone();
            let before = shortened.load(Ordering::Relaxed);
            {
                let mut persist = std::pin::pin!(ctx.persist(self, Change::Deposited(1)));
                let written = std::future::poll_fn(|cx| match persist.as_mut().poll(cx) {
                    std::task::Poll::Pending if shortened.load(Ordering::Relaxed) > before => std::task::Poll::Ready(Ok(())),
                    polled => polled,
                });
                written.await?;
            }
            reply.send(self.total);
            Ok(())
        }
    }
    simulate(seeds(10), async |sim| {
        let running = node(&sim).await;
        let shortened = Arc::new(AtomicU32::new(0));
        let hasty = running.spawn::<Hasty>("hasty", shortened.clone()).await.unwrap();
        for n in 1..=200 {
            assert_eq!(hasty.ask(|reply| reply, secs(60)).await, Ok(n));
        }
        assert!(shortened.load(Ordering::Relaxed) > 1);
        let running = again(&sim, &running).await;
        let hasty = running.spawn::<Hasty>("hasty", shortened).await.unwrap();
        assert_eq!(hasty.ask(|reply| reply, secs(60)).await, Ok(201));
    });
}

#[test]
fn an_actor_that_crashes_recovers_from_a_running_journal() {
    simulate(seeds(5), async |sim| {
        let running = node(&sim).await;
        let workers = running.supervisor("workers").intensity(10, mins(1)).start().await.unwrap();
        let account = workers.child::<Account>("account", ()).start().await.unwrap();
        for n in 1..=5 {
            assert_eq!(deposit(&account, 1).await, n);
            running.kill(&account);
            sim.clock().advance(secs(1)).await;
            assert_eq!(look(&account).await.0, n);
        }
    });
}

#[test]
fn a_forgotten_history_is_gone_and_its_name_begins_anew() {
    simulate(seeds(5), async |sim| {
        let running = node(&sim).await;
        let account = running.spawn::<Account>("account", ()).await.unwrap();
        deposit(&account, 7).await;
        account.ask(Ask::Forget, secs(5)).await.unwrap();
        running.wait_for_exit(&account).await;
        let account = running.spawn::<Account>("account", ()).await.unwrap();
        assert_eq!(look(&account).await.0, 0);
        deposit(&account, 2).await;
        let running = again(&sim, &running).await;
        let account = running.spawn::<Account>("account", ()).await.unwrap();
        assert_eq!(look(&account).await.0, 2);
    });
}

#[test]
fn an_actor_keeps_its_history_whatever_bytes_its_name_has() {
    simulate(seeds(2), async |sim| {
        let running = node(&sim).await;
        for name in ["a\0b", "a", "a\0"] {
            let account = running.spawn::<Account>(name, ()).await.unwrap();
            deposit(&account, name.len() as u64).await;
        }
        let running = again(&sim, &running).await;
        for name in ["a\0b", "a", "a\0"] {
            let account = running.spawn::<Account>(name, ()).await.unwrap();
            assert_eq!(look(&account).await.0, name.len() as u64, "{name:?}");
        }
    });
}

#[test]
fn an_actor_that_has_not_recovered_cannot_persist() {
    struct Hasty;
    impl Actor for Hasty {
        type Args = ();
        type Message = ();
        async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
            let mut hasty = Hasty;
            ctx.persist(&mut hasty, Change::Deposited(1)).await?;
            Ok(hasty)
        }
        async fn handle(&mut self, (): (), _: &mut Context<Self>) -> Result<(), Exit> {
            Ok(())
        }
    }
    impl Durable for Hasty {
        type Event = Change;
        fn apply(&mut self, _: &Change) {
            panic!("nothing was written");
        }
    }
    simulate(seeds(2), async |sim| {
        let running = node(&sim).await;
        let why = running.spawn::<Hasty>("hasty", ()).await.unwrap_err().to_string();
        assert!(why.contains("call ctx.recover first in start"), "{why}");
    });
}
