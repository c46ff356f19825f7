//! Messages that cannot be decoded or converted, in simulated runs: each is a counted dead letter, and the next one arrives.

use serde::Deserializer;

use super::*;
use crate::testing::{seeds, simulate};

/// The next release's protocol.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.evolving", version = 1)]
enum Newer {
    Note(u64),
    Ask(Reply<u64>),
    /// Unknown to this release.
    Praise(String, Reply<u64>),
}

/// This release's protocol, which lacks one variant.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.evolving", version = 1)]
enum Older {
    Note(u64),
    Ask(Reply<u64>),
}

/// Keeps the last note.
struct Keeper(u64);

impl Actor for Keeper {
    type Args = ();
    type Message = Older;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Keeper(0))
    }

    async fn handle(&mut self, message: Older, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Older::Note(note) => self.0 = note,
            Older::Ask(reply) => reply.send(self.0),
        }
        Ok(())
    }
}

#[test]
fn a_variant_that_an_older_peer_does_not_know_is_a_dead_letter_and_the_next_message_arrives() {
    simulate(seeds(20), async |sim| {
        let (new, old) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
        old.spawn::<Keeper>("keeper", ()).await.unwrap();
        let keeper = new.connect::<Newer>(at("keeper", &old)).await.unwrap();
        keeper.tell(Newer::Note(1)).unwrap();
        let praised = keeper.ask(|reply| Newer::Praise("well kept".into(), reply), SOON).await;
        assert_eq!(praised, Err(AskError::NotUnderstood));
        assert_eq!(keeper.ask(Newer::Ask, SOON).await, Ok(1), "the same life, which missed nothing else");
        keeper.tell(Newer::Note(2)).unwrap();
        assert_eq!(keeper.ask(Newer::Ask, SOON).await, Ok(2));
        assert_eq!(old.dead_letters().by_receiver(), [("keeper".to_owned(), 1)]);
        assert!(old.dead_letters().samples()[0].message.contains("test.evolving"));
        assert_eq!(metric(&new, "transport/links"), 1.0);
    });
}

/// A number whose decoding fails for some values.
#[derive(Debug, Serialize)]
struct Odd(u64);

impl<'de> Deserialize<'de> for Odd {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = u64::deserialize(deserializer)?;
        assert!(number % 10 != 7, "on purpose");
        Ok(Odd(number))
    }
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.count", version = 1)]
struct Count(Odd, Reply<Odd>);

/// Adds one to each number. Some numbers make its port fail, and others its decoder.
struct Adder;

#[derive(Debug)]
struct Add(Count);

impl Actor for Adder {
    type Args = ();
    type Message = Add;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, count: Count| {
            assert!(count.0.0 % 10 != 3, "on purpose");
            Add(count)
        });
        Ok(Adder)
    }

    async fn handle(&mut self, Add(Count(number, reply)): Add, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        reply.send(Odd(number.0 + 1));
        Ok(())
    }
}

#[test]
fn a_message_whose_reading_panics_is_a_dead_letter_and_all_others_arrive() {
    simulate(seeds(20), async |sim| {
        let (a, b) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
        // A small mailbox exposes leaked reservations, and puts most messages into the backlog.
        let adder = b.spawn::<Adder>("adder", ()).capacity(2).await.unwrap();
        let far = a.connect::<Count>(at("adder", &b)).await.unwrap();
        b.suspend(&adder, true);
        let asked: Vec<_> = (0..40).map(|n| far.ask(move |reply| Count(Odd(n), reply), SOON)).collect();
        let answers = async {
            let answers = futures_util::future::join_all(asked).await;
            answers.into_iter().map(|answer| answer.map(|odd| odd.0)).collect::<Vec<_>>()
        };
        let resumed = async {
            sim.settle().await;
            b.suspend(&adder, false);
        };
        let (answers, ()) = futures_util::future::join(answers, resumed).await;
        let expected = |n: u64| match n % 10 {
            3 => Err(AskError::HandlerFailed),
            // The reply to 6 cannot be decoded.
            6 | 7 => Err(AskError::NotUnderstood),
            _ => Ok(n + 1),
        };
        assert_eq!(answers, (0..40).map(expected).collect::<Vec<_>>());
        assert_eq!(b.dead_letters().total(), 8);
        // A local sender through the same port does not fail either.
        let near = b.connect::<Count>(at("adder", &b)).await.unwrap();
        assert_eq!(near.ask(|reply| Count(Odd(3), reply), SOON).await.map(|odd| odd.0), Err(AskError::HandlerFailed));
        assert_eq!(near.ask(|reply| Count(Odd(4), reply), SOON).await.map(|odd| odd.0), Ok(5));
        assert_eq!(b.dead_letters().total(), 9);
    });
}
