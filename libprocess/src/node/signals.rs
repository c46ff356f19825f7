//! Graceful shutdown on signals.

use std::{future::Future, slice, time::Duration};

use libprocess_wire::Reply;

use super::Node;
use crate::runtime::{
    actor::Exit,
    os::{blocking, signals},
};

impl Node {
    /// Runs `work` until it completes or the process gets SIGTERM, SIGINT or SIGHUP, then calls [`Node::shut_down`]. A
    /// second signal skips the remaining waits. SIGINT and SIGHUP stay ignored if they were ignored at start, as under
    /// `nohup`.
    ///
    /// ```no_run
    /// # use libprocess::prelude::*;
    /// # async fn serve(node: Node, shop: Pid<String>) -> Result<(), Exit> {
    /// node.run_until_signal(secs(10), async { Err(node.wait_for_exit(&shop).await) }).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// `work` failed before any signal arrived, or signal handlers cannot be installed.
    pub async fn run_until_signal<E: From<Exit>>(
        &self,
        timeout: Duration,
        work: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        run_all_until_signal(slice::from_ref(self), timeout, work).await
    }
}

/// Like [`Node::run_until_signal`] for several nodes, which shut down in turn, each with this timeout.
///
/// # Errors
/// See [`Node::run_until_signal`].
pub async fn run_all_until_signal<E: From<Exit>>(
    nodes: &[Node],
    timeout: Duration,
    work: impl Future<Output = Result<(), E>>,
) -> Result<(), E> {
    let (running, told) = Reply::<()>::pair();
    let (mut told, all) = (Some(told), nodes.to_vec());
    let on_signal = move |_| {
        // Check this first, because dropping `told` starts the shutdown.
        let ends = all.iter().any(Node::is_ending);
        let is_first = told.take().is_some();
        if ends || !is_first {
            all.iter().for_each(|node| blocking::wait(node.shut_down(Duration::ZERO)));
        }
    };
    let done = match signals::watch(&signals::ENDING, on_signal) {
        // After two quick signals, the work may end with its node before it is cancelled. Ignore that result.
        Ok(()) => running.while_wanted(work).await.filter(|_| running.is_wanted()),
        Err(error) => Some(Err(Exit::from(error).into())),
    };
    for node in nodes {
        node.shut_down(timeout).await;
    }
    done.unwrap_or(Ok(()))
}
