//! What the commands `app`, `job`, `service`, `package` and `batch` have in common.

pub mod definition;
mod duplicates;
pub mod fit;
mod images;
pub mod kind;
mod near_misses;
pub mod preview;
pub mod states;
mod yaml;

pub use yaml::describe as describe_yaml_error;
