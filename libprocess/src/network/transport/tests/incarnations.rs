//! Names and incarnations of remote actors: restarts, exits and links.

use libprocess_wire::{codec, with_scope};

use super::*;
use crate::{
    runtime::mailbox::{Slot, WhenFull},
    testing::{seeds, simulate},
};

#[tokio::test]
async fn a_name_bound_pid_follows_a_restart_and_a_pinned_one_dies_with_its_incarnation() {
    let (a, b) = pair().await;
    let top = b.supervisor("top").start().await.unwrap();
    top.child::<Notebook>("notebook", ()).start().await.unwrap();
    let there = a.connect::<Word>(at("notebook", &b)).await.unwrap();
    let pinned = there.pin();
    assert!(pinned.incarnation().is_some());
    there.tell(Word::Note(1)).unwrap();
    assert_eq!(notes(&pinned).await, [1]);
    there.tell(Word::Panic).unwrap();
    assert!(matches!(ended(&a, &pinned, SOON).await, Some(Exit::Panic(_) | Exit::NoSuchActor)));
    let again = until(&a, HANG_TIMEOUT, || b.core.registry.get("notebook").is_some()).await;
    assert!(again);
    // Between two incarnations, and until its port is open, the name has no holder.
    let mut answer = Err(AskError::NoSuchActor);
    for _ in 0..100 {
        answer = there.ask(|reply| Word::Notes { reply }, HANG_TIMEOUT).await;
        if answer.is_ok() {
            break;
        }
        a.sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(answer, Ok(vec![]));
    assert_eq!(pinned.ask(|reply| Word::Notes { reply }, HANG_TIMEOUT).await, Err(AskError::NoSuchActor));
    end(&[&a, &b]).await;
}

#[tokio::test]
async fn the_end_of_a_remote_actor_comes_with_its_reason_and_after_its_last_words() {
    const COUNT: u64 = 20_000;
    let (a, b) = pair().await;
    // A mailbox that is mostly full, so that messages wait for capacity when the exit notice arrives.
    let listener = a.spawn::<Listener>("listener", ()).capacity(16).await.unwrap();
    b.spawn::<Talker>("talker", Part { words: |count| (0..count).map(Word::Note).collect(), fails: true }).await.unwrap();
    let talker = a.connect::<Word>(at("talker", &b)).await.unwrap();
    let (whom, watched) = (b.pid::<Word>(&at("listener", &a).parse().unwrap()), talker.clone());
    let heard = listener.ask(|reply| Heard::Watch(watched, reply), HANG_TIMEOUT);
    a.sleep(Duration::from_millis(50)).await;
    talker.tell(Word::Tell { whom, note: COUNT }).unwrap();
    let heard = heard.await.unwrap();
    assert_eq!(heard, ((0..COUNT).collect(), Exit::failed("out of words")));
    end(&[&a, &b]).await;
}

#[tokio::test]
async fn linked_actors_of_two_nodes_share_their_fate_both_ways() {
    /// Links itself to another.
    struct Linked;
    impl Actor for Linked {
        type Args = Pid<Word>;
        type Message = Word;
        async fn start(other: Pid<Word>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
            ctx.accept_remote();
            ctx.link(&other);
            Ok(Linked)
        }
        async fn handle(&mut self, word: Word, _ctx: &mut Context<Self>) -> Result<(), Exit> {
            match word {
                Word::Echo { text, reply } => {
                    reply.send(text);
                    Ok(())
                }
                _ => Err(Exit::failed("on purpose")),
            }
        }
    }
    let (a, b) = pair().await;
    for forth in [true, false] {
        let there = notebook(&b, &a).await;
        let there_too = b.connect::<Word>(at("notebook", &b)).await.unwrap();
        let here = a.spawn::<Linked>("linked", there.clone()).await.unwrap();
        // The link is established once a later request has its reply.
        there.ask(|reply| Word::Echo { text: String::new(), reply }, HANG_TIMEOUT).await.unwrap();
        let (failing, other, node) = if forth { (&here, &there_too, &b) } else { (&there, &here, &a) };
        a.sleep(Duration::from_millis(50)).await;
        failing.tell(if forth { Word::End } else { Word::Panic }).unwrap();
        let why = ended(node, other, SOON).await;
        match why {
            Some(Exit::Failed(why)) if forth => assert_eq!(&*why, "on purpose"),
            Some(Exit::Panic(why)) if !forth => assert_eq!(&*why, "on purpose"),
            Some(Exit::NoSuchActor) => {}
            why => panic!("forth {forth}: {why:?}"),
        }
        assert!(until(&a, HANG_TIMEOUT, || b.core.registry.get("notebook").is_none()).await);
        assert!(until(&a, HANG_TIMEOUT, || a.core.registry.get("linked").is_none()).await);
    }
    end(&[&a, &b]).await;
}

#[test]
fn a_pid_of_an_earlier_incarnation_of_a_node_never_means_the_actor_that_has_its_number_now() {
    simulate(seeds(10), async |sim| {
        let node = sim.node("10.0.0.1:1").start().await;
        let former = node.spawn::<Notebook>("notebook", ()).await.unwrap().pin();
        sim.kill(&node);
        let node = sim.restart(&node).await;
        let now = node.spawn::<Notebook>("notebook", ()).await.unwrap();
        let number = |pid: &Pid<Word>| pid.pin().incarnation().map(|incarnation| incarnation.counter);
        assert_eq!(number(&former), number(&now));
        let former = node.untyped(&former.address());
        node.kill(&former);
        node.finish(&former);
        node.stop(&former, secs(1)).await;
        assert!(!node.suspend(&former, true));
        assert_eq!(node.wait_for_exit(&former).await, Exit::NoSuchActor);
        now.tell(Word::Note(1)).unwrap();
        assert_eq!(notes(&now).await, [1]);
    });
}

#[test]
fn a_pid_without_type_that_comes_home_is_the_actor_there() {
    simulate(seeds(10), async |sim| {
        let node = sim.node("10.0.0.1:1").start().await;
        let notebook = node.spawn::<Notebook>("notebook", ()).await.unwrap();
        let bytes = codec::encode(&notebook.pin().erase()).unwrap();
        let back: Pid = with_scope(&node.core.scope(), || codec::decode(&bytes)).unwrap();
        assert!(node.suspend(&back, true) && node.suspend(&back, false));
        let (why, ()) = futures_util::future::join(node.wait_for_exit(&notebook), async { node.kill(&back) }).await;
        assert_eq!(why, Exit::Killed);
    });
}

#[test]
fn a_place_put_aside_in_one_incarnation_is_no_way_into_the_next() {
    simulate(seeds(3), async |sim| {
        let node = sim.node("10.0.0.1:1").start().await;
        let first = node.spawn::<Notebook>("notebook", ()).await.unwrap().pin();
        let (slot, _) = crate::runtime::actor::context::local(&first.erase()).unwrap();
        let Ok(slot) = slot.as_any().downcast::<Slot<Word>>() else { panic!("it takes words") };
        for incarnation in [first.incarnation(), None] {
            slot.reserve(incarnation, WhenFull::Waits).unwrap();
        }
        node.stop(&first, secs(1)).await;
        let next = node.spawn::<Notebook>("notebook", ()).await.unwrap();
        slot.deliver_into_reserve(first.incarnation(), Word::Note(1), 0, None);
        slot.deliver_into_reserve(None, Word::Note(2), 0, None);
        assert_eq!(notes(&next).await, [2]);
        assert_eq!(node.dead_letters().total(), 1);
    });
}
