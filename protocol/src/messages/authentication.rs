//! Messages to the master from a node that has a credential. A lost one is retried like the message inside it.

use std::fmt;

use libprocess_wire::Wire;
use serde::{Deserialize, Serialize};

use super::{executors, master_scheduler, state};

/// A registration, subscription or state request, with the proof of its sender's credential.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct Authenticated<M> {
    /// From `Node::credential_proof`.
    pub proof: String,
    /// The message.
    pub message: M,
}

impl<M> Authenticated<M> {
    /// Wraps a message.
    pub fn new(proof: String, message: M) -> Self {
        Authenticated { proof, message }
    }
}

impl<M: fmt::Debug> fmt::Debug for Authenticated<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Authenticated").field(&self.message).finish()
    }
}

impl Wire for Authenticated<executors::ToMaster> {
    const NAME: &'static str = "mesos.authenticated.agent";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

impl Wire for Authenticated<master_scheduler::ToMaster> {
    const NAME: &'static str = "mesos.authenticated.scheduler";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

impl Wire for Authenticated<state::Request> {
    const NAME: &'static str = "mesos.authenticated.state";
    const VERSION: u16 = 1;

    precompiled_codec!();
}
