//! Port operations: reserving a mailbox slot, and waiting until messages are handled.

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Context, Waker},
};

use crate::{
    actor::Exit,
    libprocess::mailbox::{AnySlot, Overflow, WhenFull},
    primitives::{Signal, model},
    rig::{Actor, FIRST, Message, block_on, tell, together},
};

#[test]
fn a_place_that_was_waited_for_takes_its_message() {
    model(Some(3), || {
        let actor = Actor::parked(1, Overflow::Wait);
        tell(&actor.slot, 1);
        let port = actor.meanwhile(|slot| {
            block_on(poll_fn(|cx| slot.poll_reserve(None, cx))).unwrap();
            slot.give_back();
            slot.reserve(None, WhenFull::Waits).unwrap();
            slot.deliver_into_reserve(None, Message::new(2), 0, None);
            slot.depth().0
        });
        actor.run_until(|handled| handled.contains(&2));
        assert!(port.join().unwrap() <= 1);
        assert_eq!(actor.handled(), [1, 2]);
    });
}

#[test]
fn a_place_put_aside_ends_with_its_incarnation() {
    model(None, || {
        let actor = Actor::parked(1, Overflow::Wait);
        actor.slot.reserve(Some(FIRST), WhenFull::None).unwrap();
        actor.slot.kill(FIRST.counter);
        let port = actor.meanwhile(|slot| slot.deliver_into_reserve(Some(FIRST), Message::new(1), 0, None));
        actor.run_to_its_end();
        actor.begin(2, 1, Overflow::Wait);
        port.join().unwrap();
        assert_eq!(actor.slot.waiting(), 0);
        assert_eq!(together(&[Exit::Killed, Exit::NoSuchActor].map(|why| actor.dead_letters(why))), [1]);
    });
}

#[test]
fn whoever_waits_for_messages_to_be_handled_is_woken() {
    for until in [1, 2] {
        model(Some(3), move || {
            let actor = Actor::parked(2, Overflow::Wait);
            tell(&actor.slot, 1);
            let port = actor.meanwhile(move |slot| {
                tell(slot, 2);
                block_on(poll_fn(|cx| slot.poll_handled(until, cx)));
                slot.depth().0 as u64
            });
            actor.run_until(|handled| handled == [1, 2]);
            assert!(port.join().unwrap() <= 2 - until, "not before they were taken");
        });
    }
}

#[test]
fn whoever_waits_is_woken_before_the_reader_runs_dry() {
    for for_capacity in [true, false] {
        model(None, move || {
            let (actor, woken) = (Actor::parked(4, Overflow::Wait), Arc::new(Signal::new()));
            (1..=4).for_each(|n| tell(&actor.slot, n));
            let waker = Waker::from(woken.clone());
            let port = actor.meanwhile(move |slot| {
                let mut cx = Context::from_waker(&waker);
                if for_capacity { slot.poll_room(&mut cx) } else { slot.poll_handled(2, &mut cx) }
            });
            actor.slot.find();
            assert!(port.join().unwrap().is_pending());
            (1..=3).for_each(|_| drop(actor.slot.pop()));
            woken.wait();
        });
    }
}
