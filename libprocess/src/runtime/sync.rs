//! Small concurrency building blocks. They depend on no other part of the runtime.

pub(crate) mod ring_buffer;
pub(crate) mod run_state;
pub(crate) mod scoped;
pub(crate) mod waiter_list;
