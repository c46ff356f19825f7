//! The behaviour that the allocator promises, one test per scenario: given, when, then.

mod fair;
mod filters;
mod maintenance;
mod operations;
mod quota;
mod reservations;
mod values;
