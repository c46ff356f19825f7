//! Messages on their way from senders to the reader.

mod control;
mod incarnations;
mod ports;

use std::time::Duration;

use libprocess_wire::{Route, Term};

use crate::{
    actor::{Exit, ExitNotice},
    libprocess::mailbox::{AnySlot, Found, Overflow, PlainBatch},
    primitives::model,
    rig::{Actor, FIRST, Message, NOTICE, block_on, pid, tell, together},
};

#[test]
fn no_message_is_lost_left_lying_or_taken_twice() {
    model(Some(3), || {
        let actor = Actor::parked(4, Overflow::Wait);
        let senders = [10, 20].map(|first| actor.meanwhile(move |slot| (first..first + 2).for_each(|n| tell(slot, n))));
        actor.run_until(|handled| handled.len() >= 4);
        senders.into_iter().for_each(|sender| sender.join().unwrap());
        let by_sender: (Vec<_>, Vec<_>) = actor.handled().into_iter().partition(|n| *n < 20);
        assert_eq!(by_sender, (vec![10, 11], vec![20, 21]), "each once, in the order of its sender");
    });
}

#[test]
fn what_is_more_than_a_message_comes_in_its_turn_whatever_the_reader_does_at_that_moment() {
    model(Some(3), || {
        let actor = Actor::parked(4, Overflow::Wait);
        let sender = actor.meanwhile(|slot| {
            tell(slot, 1);
            slot.notice(FIRST.counter, ExitNotice);
            slot.ask(None, &mut Some(Message::new(2)), Term { asked: Duration::ZERO, ends: Duration::MAX }).unwrap();
        });
        actor.run_until(|handled| handled.contains(&2));
        sender.join().unwrap();
        assert_eq!(actor.handled(), [1, NOTICE, 2]);
    });
}

#[test]
fn whoever_waits_for_capacity_gets_it() {
    for capacity in [1, 2] {
        model(Some(3), move || {
            let actor = Actor::parked(capacity, Overflow::Wait);
            let last = capacity as u32 + 2;
            let sender = actor.meanwhile(move |slot| {
                (1..=last).for_each(|n| block_on(pid(slot).send(Message::new(n))).unwrap());
                slot.depth().0
            });
            actor.run_until(|handled| handled.contains(&last));
            assert!(sender.join().unwrap() <= capacity);
            assert_eq!(actor.handled(), Vec::from_iter(1..=last));
        });
    }
}

#[test]
fn the_newest_message_takes_the_place_of_the_oldest_and_each_is_let_go_of_or_handled() {
    model(Some(3), || {
        let actor = Actor::parked(2, Overflow::DropOldest);
        let sender = actor.meanwhile(|slot| (1..=4).for_each(|n| tell(slot, n)));
        actor.run_until(|handled| handled.contains(&4));
        sender.join().unwrap();
        let (handled, displaced) = (actor.handled(), actor.dead_letters(Exit::Failed));
        assert!(handled.is_sorted() && displaced.is_sorted() && handled.ends_with(&[3, 4]));
        assert_eq!(together(&[handled, displaced]), [1, 2, 3, 4]);
    });
}

#[test]
fn what_waits_when_a_mailbox_ends_is_let_go_of_once() {
    model(None, || {
        let actor = Actor::parked(2, Overflow::Wait);
        tell(&actor.slot, 1);
        tell(&actor.slot, 2);
        assert!(matches!(actor.slot.find(), Found::Messages));
        assert_eq!(actor.slot.plain_batch().map(PlainBatch::take).as_deref(), Some(&1));
        tell(&actor.slot, 3);
        let left = actor.slot.end().0.into_iter().map(|envelope| *envelope.body.into_message().unwrap());
        assert_eq!(Vec::from_iter(left), [2, 3]);
    });
}
