//! Tells the runtime that a future of this crate waits for an actor.

use std::{
    any::Any,
    sync::{Arc, OnceLock},
};

use crate::AnyRoute;

/// What a future needs from the actor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    Reply,
    Capacity,
}

/// The wait is on record until this is dropped.
pub type Record = Arc<dyn Any + Send + Sync>;

/// Returns `None` if the caller is not a handler.
pub type Recorder = fn(Need, &dyn AnyRoute) -> Option<Record>;

static RECORDER: OnceLock<Recorder> = OnceLock::new();

/// Only the first call has an effect.
pub fn set_recorder(recorder: Recorder) {
    RECORDER.get_or_init(|| recorder);
}

#[cold]
pub(crate) fn record(need: Need, target: &dyn AnyRoute) -> Option<Record> {
    RECORDER.get()?(need, target)
}
