//! What the commands `app`, `job`, `service`, `package` and `batch` have in common.

pub(super) mod definition;
mod fit;
pub(crate) mod kind;
pub(super) mod preview;
pub(super) mod states;
mod yaml;

/// The default of `--min-uptime`.
pub(super) const MIN_UPTIME: &str = "3secs";
