//! A whole cluster under seeded random faults: what must hold when they are over, and injected bugs that must be found.

mod links;
mod masters;
mod messages;
mod planted;
mod story;
mod workloads;
