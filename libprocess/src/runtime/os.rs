//! Operating system access: processes, files and signals. Blocking calls run on separate threads and return futures.

#![allow(clippy::disallowed_methods)] // the operating system layer uses real clocks and short sleeps

pub mod blocking;
pub mod descriptors;
pub mod files;
pub mod folder_lock;
pub mod limits;
pub mod names;
pub mod output;
pub mod process;
pub(crate) mod random;
pub mod signals;
pub mod socket_owner;

#[doc(hidden)]
pub use self::files::{
    checked_json,
    replacement::{Durability, FileAccess, replace as replace_file, replace_via as replace_file_via},
};
