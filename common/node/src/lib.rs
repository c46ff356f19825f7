//! How the nodes of tasks, executors, frameworks and clients join a cluster.
//!
//! This crate is internal, and may change in any release. Use `mesos-task`, `mesos-executors` or `mesos-driver`.

#![doc(hidden)]

mod admission;
pub mod advice;
pub mod daemon;
pub mod identity;
mod keeper;
pub mod link;
pub mod login;
pub mod ready;
pub mod results;
pub mod values;

use std::{net::SocketAddr, pin::pin};

use futures_util::future::{Either, select};
use mesos_detector::Detector;

/// Resolves a value of `--master`, in the form that [`libprocess::Builder::enrol_at`] takes.
pub fn masters(text: &str) -> Result<Vec<SocketAddr>, String> {
    Detector::new(text).and_then(|detector| detector.addresses()).map_err(|error| error.to_string())
}

/// Runs `work`, and gives up when `stop` completes.
pub async fn until<T>(stop: impl Future, work: impl Future<Output = T>) -> Option<T> {
    match select(pin!(work), pin!(stop)).await {
        Either::Left((result, _)) => Some(result),
        Either::Right(_) => None,
    }
}
