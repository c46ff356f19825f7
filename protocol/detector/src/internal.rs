//! What only the other crates of this workspace may use. It can change in any release.

use std::time::Duration;

use libprocess::{Node, Random, wire::expose_methods};

use crate::Detector;
pub use crate::check::LeaderCheck;

expose_methods! {
    pub trait DetectorInternal for Detector {
        fn search_delay(&self, node: &Node, random: &Random) -> Duration;
    }
}
