//! Control signals that bypass the queue, racing with a reader that is about to park.

use crate::{
    actor::Exit,
    libprocess::mailbox::{AnySlot, Control, Overflow},
    primitives::model,
    rig::{Actor, FIRST, Mailbox, tell, together},
};

#[test]
fn a_stop_reaches_a_reader_that_parks() {
    model(Some(3), || {
        let actor = Actor::parked(2, Overflow::Wait);
        let other = actor.meanwhile(|slot| {
            tell(slot, 1);
            control(slot, Control::Stop(Exit::Normal));
        });
        assert_eq!(actor.run_to_its_end(), Exit::Normal);
        other.join().unwrap();
        assert_eq!(together(&[actor.handled(), actor.dead_letters(Exit::Normal)]), [1]);
    });
}

#[test]
fn all_control_reaches_a_reader_that_stands_still() {
    model(Some(3), || {
        let actor = Actor::parked(2, Overflow::Wait);
        control(&actor.slot, Control::Suspend);
        tell(&actor.slot, 1);
        let other = actor.meanwhile(|slot| {
            control(slot, Control::Panic("planted".into()));
            control(slot, Control::Stop(Exit::Normal));
        });
        assert_eq!(actor.run_to_its_end(), Exit::Normal);
        other.join().unwrap();
        assert_eq!(actor.dead_letters(Exit::Normal), [1]);
    });
}

#[test]
fn a_reader_that_is_resumed_reads_what_came_meanwhile() {
    model(Some(3), || {
        let actor = Actor::parked(2, Overflow::Wait);
        let other = actor.meanwhile(|slot| {
            control(slot, Control::Suspend);
            tell(slot, 1);
            control(slot, Control::Resume);
        });
        actor.run_until(|handled| handled == [1]);
        other.join().unwrap();
    });
}

#[test]
fn a_kill_reaches_a_reader_that_is_queued_runs_or_parks() {
    model(None, || {
        let actor = Actor::queued(2, Overflow::Wait);
        let killer = actor.meanwhile(|slot| slot.kill(FIRST.counter));
        assert_eq!(actor.run_to_its_end(), Exit::Killed);
        killer.join().unwrap();
    });
}

#[test]
fn a_late_kill_or_stop_spares_the_next_incarnation() {
    model(Some(3), || {
        let actor = Actor::queued(2, Overflow::Wait);
        let other = actor.meanwhile(|slot| {
            slot.kill(FIRST.counter);
            slot.control(FIRST.counter, Control::Stop(Exit::Normal)).is_ok()
        });
        let (_, handed_out) = actor.slot.end();
        actor.begin(2, 2, Overflow::Wait);
        assert_eq!(handed_out.len(), usize::from(other.join().unwrap()));
        actor.run_while_queued();
        assert_eq!(actor.slot.counter(), 2);
    });
}

fn control(slot: &Mailbox, control: Control) {
    assert!(slot.control(FIRST.counter, control).is_ok());
}
