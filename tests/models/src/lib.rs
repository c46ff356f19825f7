//! Model checks of libprocess's mailbox, its lock and the current-actor reference, in every interleaving.
//!
//! The source files are libprocess's own, with their primitives replaced by loom's. Loom explores the interleavings of two
//! or three threads and their weak-memory outcomes. Under miri they use the standard library, and miri checks for undefined
//! behaviour. A lost wake-up is a deadlock, which both report.
//!
//! ```text
//!   mailbox, wakes, scoped    the models; `rig` gives them an actor
//!   libprocess, spin_lock     what is checked
//!   stand_ins, primitives     what that finds under `crate::`
//! ```
#![cfg(test)]

#[path = "../../../libprocess/src/runtime"]
mod libprocess {
    #[allow(dead_code, unreachable_pub, unused_imports, reason = "some of it serves only the rest of libprocess")]
    pub(crate) mod mailbox;
    pub(crate) mod sync {
        pub(crate) mod run_state;
        pub(crate) mod scoped;
        pub(crate) mod waiter_list;
    }
}
#[path = "../../../libprocess/wire/src/lock.rs"]
pub mod spin_lock;

mod mailbox;
mod primitives;
mod rig;
mod scoped;
mod stand_ins;
mod wakes;

use std::sync::Arc;

use primitives::{lock, model, spawn};
use spin_lock::Lock;
use stand_ins::{actor, engine, node};

mod runtime {
    pub(crate) use crate::{
        libprocess::sync,
        stand_ins::{actor, current, engine, observers},
    };
}

#[test]
fn one_thread_at_a_time_holds_the_lock_and_sees_what_the_last_one_did() {
    model(None, || {
        let lock = Arc::new(Lock::new((0, 0)));
        // An unbounded spin would give infinitely many interleavings.
        let add = |lock: Arc<Lock<(u32, u32)>>| {
            move || {
                let got = (0..2).filter_map(|_| {
                    let mut held = lock.try_lock()?;
                    assert_eq!(held.0, held.1);
                    held.0 += 1;
                    held.1 += 1;
                    Some(())
                });
                got.count() as u32
            }
        };
        let others = [spawn(add(lock.clone())), spawn(add(lock.clone()))];
        let got: u32 = others.into_iter().map(|other| other.join().unwrap()).sum();
        assert!(got >= 1);
        let held = lock.lock();
        assert_eq!(*held, (got, got));
    });
}
