//! Frameworks and their drivers in the simulator, with a probe in place of the master.

#![warn(clippy::needless_for_each)]

mod driver;
mod hello;
mod master;
