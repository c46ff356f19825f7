//! Senders that race with the end of an incarnation or the start of the next.

use crate::{
    actor::Exit,
    libprocess::mailbox::{AnySlot, Mark, Overflow},
    primitives::model,
    rig::{Actor, FIRST, Message, block_on, pid, tell, together},
};

#[test]
fn a_message_between_two_incarnations_is_handled_handed_out_or_given_back_once() {
    model(Some(3), || {
        let actor = Actor::parked(4, Overflow::Wait);
        let sender = actor.meanwhile(|slot| Vec::from_iter((1..=2).filter(|n| pid(slot).tell(Message::new(*n)).is_err())));
        assert!(actor.slot.mark(FIRST.counter, Mark::Stop(Exit::Normal)).is_ok());
        assert_eq!(actor.run_to_its_end(), Exit::Normal);
        assert_eq!(actor.slot.waiting(), 0);
        actor.begin(2, 4, Overflow::Wait);
        actor.turn();
        let given_back = sender.join().unwrap();
        actor.run_while_queued();
        assert_eq!(given_back, actor.dead_letters(Exit::NoSuchActor));
        assert_eq!(together(&[actor.handled(), actor.dead_letters(Exit::Normal), given_back]), [1, 2]);
    });
}

#[test]
fn a_message_for_one_incarnation_never_reaches_the_next() {
    // The mailbox is full: its sender lets go of the lock on the way, to wait or to displace.
    for overflow in [Overflow::Wait, Overflow::DropOldest, Overflow::DropNewest] {
        model(Some(3), move || {
            let actor = Actor::parked(1, overflow);
            tell(&actor.slot, 1);
            actor.slot.kill(FIRST.counter);
            let sender =
                actor.meanwhile(|slot| drop(block_on(pid(slot).with_incarnation(Some(FIRST)).send(Message::new(2)))));
            actor.run_to_its_end();
            actor.begin(2, 1, overflow);
            sender.join().unwrap();
            actor.run_while_queued();
            assert!(actor.handled().is_empty());
            assert_eq!(
                together(&[Exit::Killed, Exit::Failed, Exit::NoSuchActor].map(|why| actor.dead_letters(why))),
                [1, 2]
            );
        });
    }
}

#[test]
fn whoever_waits_is_woken_by_the_end_of_a_incarnation() {
    model(Some(3), || {
        let actor = Actor::parked(1, Overflow::Wait);
        tell(&actor.slot, 1);
        let for_capacity = actor.meanwhile(|slot| block_on(pid(slot).send(Message::new(2))).is_err());
        let for_progress = actor.meanwhile(|slot| block_on(std::future::poll_fn(|cx| slot.poll_handled(1, cx))));
        assert_eq!(actor.slot.end().0.len(), 1);
        assert!(for_capacity.join().unwrap(), "its message comes back");
        for_progress.join().unwrap();
    });
}
