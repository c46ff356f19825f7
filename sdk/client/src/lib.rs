//! What the commands of `mesos` and of its frameworks share: connections, output, logs and definitions.
//!
//! This crate is internal to the program, and may change in any release.

#![doc(hidden)]
#![warn(clippy::needless_for_each)]

pub mod advice;
pub mod changes;
pub mod commands;
pub mod deploy;
pub mod failure;
pub mod identity;
pub mod json;
pub mod logs;
pub mod output;
pub mod plan;
pub mod remote;
pub mod rest;
pub mod session;
pub mod signals;
pub mod status_line;
pub mod stdin;
pub mod table;
pub mod tail;
pub mod upload;
pub mod values;
pub mod verbatim;
pub mod workloads;
