//! Decides whether a task fits an offer, and says what is missing if it does not.
//!
//! [`Constraint`]s select agents by their [`Location`]. [`Available`] then takes each task's [`Needs`] out of the offer.

pub(crate) mod constraint;
pub(crate) mod matching;
#[cfg(test)]
mod tests;

pub use constraint::{Constraint, InvalidConstraint, Location, Placed};
pub use matching::{Available, Matched, Missing, Needs};
