//! The sources of the libraries, which `mesos new` writes into a project. Both tables are empty if this crate was built
//! outside the repository.
//!
//! This crate is internal to the program, and may change in any release.

#![doc(hidden)]

/// A path in the repository, and the file's text.
pub type File = (&'static str, &'static str);

/// A crate, without its tests.
pub struct Library {
    pub name: &'static str,
    pub directory: &'static str,
    /// The directories of the libraries that it uses directly.
    pub dependencies: &'static [&'static str],
    pub files: &'static [File],
}

pub static LIBRARIES: &[Library] = include!(concat!(env!("OUT_DIR"), "/libraries.rs"));

/// The examples that projects start from, the guides, and the workspace's files. Its manifest has no table `[workspace]`.
pub static FILES: &[File] = include!(concat!(env!("OUT_DIR"), "/files.rs"));
