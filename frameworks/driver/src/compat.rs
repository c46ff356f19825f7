//! Released names that have better ones now.

use std::time::Duration;

use libprocess::{Actor, Exit, Node};

use crate::{Event, Flags};

#[doc(hidden)]
#[deprecated(since = "0.5.0", note = "use `run_with_teardown_timeout`")]
pub async fn run_with_farewell<F>(node: &Node, flags: Flags, args: F::Args, farewell: Duration) -> Exit
where
    F: Actor,
    F::Message: From<Event>,
{
    crate::run_with_teardown_timeout::<F>(node, flags, args, farewell).await
}

#[cfg(test)]
#[allow(deprecated, dead_code, reason = "checks that the released name compiles")]
async fn use_released_name<F: Actor<Message: From<Event>>>(node: &Node, flags: Flags, args: F::Args) -> Exit {
    crate::run_with_farewell::<F>(node, flags, args, Duration::ZERO).await
}
