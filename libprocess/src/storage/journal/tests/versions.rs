//! Reading events of an older version, a newer version or another type.

use super::*;

#[test]
fn a_newer_program_reads_what_an_older_one_wrote_and_goes_on_behind_it() {
    /// An account of the older program.
    struct Former;
    impl Durable for Former {
        type Event = Hundreds;
        fn apply(&mut self, _: &Hundreds) {}
    }
    impl Actor for Former {
        type Args = ();
        type Message = Reply<()>;
        async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
            ctx.recover(Former).await
        }
        async fn handle(&mut self, reply: Reply<()>, ctx: &mut Context<Self>) -> Result<(), Exit> {
            ctx.persist(self, Hundreds(3)).await?;
            reply.send(());
            Ok(())
        }
    }
    simulate(seeds(5), async |sim| {
        // The default segments are large enough that no history is compacted.
        let mut running = sim.node("10.0.0.1:5050").start().await;
        running.open_journal("journal").await.unwrap();
        let former = running.spawn::<Former>("account", ()).await.unwrap();
        former.ask(|reply| reply, secs(5)).await.unwrap();
        // From the second time on there are events of both versions.
        for total in [300, 301, 302] {
            sim.crash(&running);
            running = sim.restart(&running).await;
            running.open_journal("journal").await.unwrap();
            let account = running.spawn::<Account>("account", ()).await.unwrap();
            assert_eq!(look(&account).await.0, total);
            deposit(&account, 1).await;
        }
    });
}

#[test]
fn a_history_of_other_events_or_of_a_newer_program_is_refused() {
    #[derive(Debug, Serialize, Deserialize, Wire)]
    #[wire(name = "test.other", version = 1)]
    struct Other;
    #[derive(Debug, Serialize, Deserialize)]
    enum Older {
        Deposited(u64),
    }
    impl Wire for Older {
        const NAME: &'static str = Change::NAME;
        const VERSION: u16 = 1;
    }
    struct Of<E>(std::marker::PhantomData<E>);
    impl<E: Wire + Sync> Actor for Of<E> {
        type Args = ();
        type Message = ();
        async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
            ctx.recover(Of(std::marker::PhantomData)).await
        }
        async fn handle(&mut self, (): (), _: &mut Context<Self>) -> Result<(), Exit> {
            Ok(())
        }
    }
    impl<E: Wire + Sync> Durable for Of<E> {
        type Event = E;
        fn apply(&mut self, _: &E) {}
    }
    async fn refused<A: Actor<Args = ()>>(node: &Node) -> String {
        node.spawn::<A>("account", ()).await.unwrap_err().to_string()
    }
    simulate(seeds(2), async |sim| {
        let running = node(&sim).await;
        let account = running.spawn::<Account>("account", ()).await.unwrap();
        deposit(&account, 1).await;
        let running = again(&sim, &running).await;
        let why = refused::<Of<Other>>(&running).await;
        assert!(why.contains("is of type test.change, and not test.other"), "{why}");
        let why = refused::<Of<Older>>(&running).await;
        assert!(why.contains("version 2") && why.contains("newer program"), "{why}");
        let bare = sim.node("10.0.0.2:5050").start().await;
        let why = refused::<Account>(&bare).await;
        assert!(why.contains("has no journal"), "{why}");
    });
}
