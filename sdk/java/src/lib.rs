//! `libmesos.so`: the native methods of Mesos' Java API, on this project's drivers. docs/java.md describes their behaviour.
//!
//! A started driver has a node and a thread that owns it. Its actor hands one event at a time to a thread of the blocking
//! pool, which is attached to the JVM only during that callback. So no thread of this library keeps the JVM from exiting.
//!
//! The messages of Mesos' v0 API that cross this interface have the same field numbers as their v1 counterparts, so the v1
//! codec reads and writes both.

#![warn(clippy::needless_for_each)]

mod callback;
mod cluster;
mod executor;
mod handles;
mod java;
mod library;
mod lifecycle;
mod scheduler;
mod state;

// It has no code, but selects the features of libraries.
use mesos_workspace_hack as _;
