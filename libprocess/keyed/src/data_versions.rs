//! The names and versions of the kinds of data on a volume, by which a program tells whether it can read them.

use std::collections::BTreeMap;

/// The version of each kind of stored data, by a name such as "account events".
pub type DataVersions = BTreeMap<String, u16>;

/// The name of the partitions' own format, which has version 1 in memory.
pub const PARTITIONS: &str = "partitions";

/// Follows a type's name in the name of its streams' items. A program that has the type's events, but lacks this, cannot read any.
pub const ITEMS: &str = " stream items";

/// The stored version of a type whose data was deleted. No program that starts the type can use the volume.
pub const DELETED: u16 = u16::MAX;
