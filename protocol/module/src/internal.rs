//! What only the other crates of this workspace may use. It can change in any release.

pub use crate::daemon::{
    flags::{ModuleFlags, ModuleSpec},
    handle::Handle,
    hooks::{Hooks, Refusal, Verdict},
    host::{FindLeader, Modules},
    launch::{Launch, is_same_executor},
    problems::{Problem, Problems},
    queue::{Queue, Waiting},
};

pub mod isolator {
    pub use crate::isolator::daemon::*;
}
