//! Protects the data of persistent volumes. Everything here blocks.

pub(crate) mod access;
pub(crate) mod identity;
pub(crate) mod trash;
