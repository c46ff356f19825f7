//! Requests beside senders that use all of a receiver's capacity.

use super::*;
use crate::testing::{seeds, simulate};

const HANDLER_TIME: Duration = millis(10);

/// Replies to `Notes` with the number of other messages that it has handled.
struct Slow(u64);

impl Actor for Slow {
    type Args = ();
    type Message = Word;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Slow(0))
    }

    async fn handle(&mut self, word: Word, ctx: &mut Context<Self>) -> Result<(), Exit> {
        ctx.node().sleep(HANDLER_TIME).await;
        match word {
            Word::Notes { reply } => reply.send(vec![self.0]),
            _ => self.0 += 1,
        }
        Ok(())
    }
}

/// Sends messages of the given size until the receiver is gone.
struct Flooder;

impl Actor for Flooder {
    type Args = ();
    type Message = (Pid<Word>, usize);

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Flooder)
    }

    async fn handle(&mut self, (to, bytes): Self::Message, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        while to.send(Word::Bytes(vec![0; bytes])).await.is_ok() {}
        Ok(())
    }
}

/// Repeats a request while it is refused, for as long as the receiver needs for a full mailbox.
async fn count_handled(sim: &Sim, slow: &Pid<Word>) -> u64 {
    for _ in 0..crate::CAPACITY {
        match slow.ask(|reply| Word::Notes { reply }, mins(1)).await {
            Err(AskError::Full) => sim.clock().advance(HANDLER_TIME).await,
            reply => return reply.unwrap()[0],
        }
    }
    panic!("the flood starves requests");
}

fn check_requests_beside_flood(is_remote: bool, bytes: usize) {
    simulate(seeds(20).quick(2), async |sim| {
        let (a, b) = two(&sim).await;
        b.spawn::<Slow>("slow", ()).await.unwrap();
        let sender = if is_remote { &a } else { &b };
        let slow = sender.connect::<Word>(at("slow", &b)).await.unwrap();
        for number in 0..4 {
            let flooder = sender.spawn::<Flooder>(format!("flooder-{number}"), ()).await.unwrap();
            flooder.tell((slow.clone(), bytes)).unwrap();
        }
        let mut before = 0;
        for _ in 0..3 {
            sim.clock().advance(millis(503)).await;
            let handled = count_handled(&sim, &slow).await;
            assert!(handled > before, "the flood has stopped");
            before = handled;
        }
    });
}

#[test]
fn local_flood_starves_no_request() {
    check_requests_beside_flood(false, 100);
}

#[test]
fn remote_flood_of_small_messages_starves_no_request() {
    check_requests_beside_flood(true, 8 << 10);
}

#[test]
fn remote_flood_of_large_messages_starves_no_request() {
    check_requests_beside_flood(true, 64 << 10);
}
