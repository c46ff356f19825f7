//! A master's side of the [relay](crate::network::relay).

#![allow(clippy::disallowed_methods, reason = "real sockets, which the simulator does not have")]

pub(super) mod server;
pub(crate) mod sessions;
#[cfg(test)]
mod tests;
