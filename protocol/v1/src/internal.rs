//! What only the other crates of this workspace may use. It can change in any release.

pub use crate::convert::{invalid_tasks::remove_invalid_tasks, values::parse_domain};
