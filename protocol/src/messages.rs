//! What the rooms say to each other: one enum per link and direction.
//!
//! A link breaks, loses what was under way, and may deliver late. So each message says who sends it again, or why losing
//! it does no harm. All a master sends carries its term. Enums grow only at their end, because variants are written by
//! position.

/// The port of a master if none is said.
pub const MASTER_PORT: u16 = 5050;

pub mod agent_executor;
pub mod authentication;
pub mod executors;
pub mod leadership;
pub mod master_agent;
pub mod master_scheduler;
pub mod operations;
pub mod state;

#[cfg(test)]
mod tests;
