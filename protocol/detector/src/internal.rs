//! What only the other crates of this workspace may use. It can change in any release.

use std::time::Duration;

use libprocess::{
    Node, Random,
    internal::{ClientPath, RelayUrl},
    wire::expose_methods,
};

use crate::Detector;
pub use crate::check::LeaderCheck;

expose_methods! {
    pub trait DetectorInternal for Detector {
        fn members_with_addresses(&self) -> Vec<String>;
        fn urls(&self) -> Vec<RelayUrl>;
        fn without_urls(self) -> Result<Self, crate::Error>;
        fn client_path(&self) -> ClientPath;
        fn search_delay(&self, node: &Node, random: &Random) -> Duration;
    }
}
