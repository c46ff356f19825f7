//! What the commands `app`, `job`, `service`, `package` and `batch` have in common.

pub mod definition;
mod fit;
pub mod kind;
pub mod preview;
pub mod states;
mod yaml;

/// The default of `--min-uptime`.
pub const MIN_UPTIME: &str = "3secs";
