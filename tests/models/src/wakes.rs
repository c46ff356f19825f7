//! Wakers that take no lock: what was written before a wake is seen by a turn after it.

use std::sync::Arc;

use crate::{
    primitives::{AtomicU8, Ordering, model, spawn},
    runtime::sync::run_state::RunState,
};

#[test]
fn a_wake_is_not_lost_on_whoever_is_queued_already() {
    for wakes_before in [1, 2] {
        model(None, move || {
            let (state, news) = (Arc::new(RunState::idle()), Arc::new(AtomicU8::new(0)));
            assert_eq!((0..wakes_before).filter(|_| state.schedule()).count(), 1);
            let waker = spawn({
                let (state, news) = (state.clone(), news.clone());
                move || {
                    let wake = |number: &u8| {
                        news.store(*number, Ordering::Release);
                        state.schedule()
                    };
                    (1..=2).filter(wake).count()
                }
            });
            let seen = loop {
                state.begin();
                let seen = news.load(Ordering::Acquire);
                if !state.finish() {
                    break seen;
                }
            };
            let enqueued = waker.join().unwrap();
            assert!(enqueued <= 1, "it is in the queue twice");
            assert!(seen == 2 || enqueued == 1, "it sleeps without the last news");
        });
    }
}

#[test]
fn wakes_before_a_turn_make_one_turn() {
    model(None, || {
        let state = RunState::idle();
        assert_eq!([(); 3].map(|()| state.schedule()), [true, false, false]);
        state.begin();
        assert!(!state.finish());
    });
}
