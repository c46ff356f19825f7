//! What only the other crates of this workspace may use. It can change in any release.

use std::collections::BTreeMap;

use libprocess::{Exit, wire::expose_methods};

pub use crate::needs::Needs;
use crate::{Site, SiteConfig};

/// The version of each kind of stored data, by a name such as "account events".
pub type DataVersions = BTreeMap<String, u16>;

/// The name of the partitions' own format, which has version 1 in memory.
pub const PARTITIONS: &str = "partitions";

/// Follows a type's name in the name of its streams' items. A program that has the type's events, but lacks this, cannot read any.
pub const ITEMS: &str = " stream items";

/// The stored version of a type whose data was deleted. No program that starts the type can use the volume.
pub const DELETED: u16 = u16::MAX;

expose_methods! {
    pub trait SiteConfigInternal for SiteConfig {
        fn exit_when_blocked(self, exit: fn(&str) -> !) -> Self;
        fn after_crash_in(self, actor: Option<String>) -> Self;
    }

    pub trait SiteInternal for Site {
        fn readable_versions(&self) -> DataVersions;
        fn stored_versions(&self) -> DataVersions;
        fn check_new_types(&self) -> Result<(), Exit>;
        fn needs(&self, instances: u32) -> Needs;
    }
}
