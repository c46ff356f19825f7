//! The thread's reference to its running actor. Values are boxed, so that miri detects a use after free.

use std::{
    fmt::Display,
    panic::{catch_unwind, resume_unwind},
    sync::Arc,
};

use crate::{
    primitives::{self, Signal, model, spawn},
    runtime::sync::scoped::Scoped,
};

primitives::thread_local! {
    static CURRENT: Scoped<dyn Display> = Scoped::empty();
}

#[test]
fn the_innermost_reference_counts_and_none_outlives_its_call() {
    model(None, || {
        lend("outer", || {
            let inner = || lend("inner", current).unwrap();
            let both = CURRENT.with(|scoped| scoped.with(|outer| format!("{} {outer}", inner())));
            assert_eq!(both.as_deref(), Some("inner outer"));
            assert_eq!(current().as_deref(), Some("outer"));
        });
        assert_eq!(current(), None);
    });
}

#[test]
fn a_panic_takes_its_reference_with_it() {
    model(None, || {
        lend("outer", || {
            assert!(catch_unwind(|| lend("inner", || resume_unwind(Box::new(())))).is_err());
            assert_eq!(current().as_deref(), Some("outer"));
        });
    });
}

#[test]
fn each_thread_has_a_reference_of_its_own() {
    model(None, || {
        let signals = Arc::new([Signal::new(), Signal::new()]);
        let threads = [(0, "one"), (1, "other")].map(|(own, name)| {
            let signals = signals.clone();
            spawn(move || {
                lend(name, || {
                    signals[1 - own].raise();
                    signals[own].wait();
                    assert_eq!(current().as_deref(), Some(name));
                });
                assert_eq!(current(), None);
            })
        });
        threads.into_iter().for_each(|thread| thread.join().unwrap());
    });
}

fn lend<R>(name: &'static str, f: impl FnOnce() -> R) -> R {
    let value: Box<dyn Display> = Box::new(name);
    CURRENT.with(|scoped| scoped.lend(&*value, f))
}

fn current() -> Option<String> {
    CURRENT.with(|scoped| scoped.with(ToString::to_string))
}
