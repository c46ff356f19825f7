//! A node's endpoint state, which the core sees only as an [`Extension`].

use std::{
    any::Any,
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use futures_util::future::BoxFuture;
use parking_lot::RwLock;

use super::{
    Gate, Guards, Settings, availability::Availability, calls::Calls, gateway::Gateway, limit::Turns,
    relay::sessions::Sessions, routes::Routes, server::Handle,
};
use crate::{
    management::inspect::{IncarnationSizes, control::AuditLog},
    node::{Extension, NodeCore},
};

#[derive(Default)]
pub(crate) struct State {
    pub(crate) routes: Routes,
    pub(crate) availability: Availability,
    /// Target paths by alias.
    pub(crate) aliases: RwLock<BTreeMap<String, String>>,
    /// Paths whose handlers authorise the enrolled nodes of a role.
    pub(crate) enrolled: RwLock<BTreeMap<String, crate::Role>>,
    /// Paths that are open to the nodes of a role that hold the cluster key.
    pub(crate) key_holders: RwLock<BTreeMap<String, crate::Role>>,
    pub(crate) flags: OnceLock<BTreeMap<String, String>>,
    pub(crate) guards: Guards,
    pub(crate) gate: OnceLock<Arc<dyn Gate>>,
    pub(crate) gateway: RwLock<Option<Arc<dyn Gateway>>>,
    pub(crate) relay: Sessions,
    pub(crate) calls: Calls,
    /// Set once, while the node is built.
    pub(crate) settings: OnceLock<Settings>,
    pub(crate) server: OnceLock<Handle>,
    /// Where the server and the node's UDP socket are bound. The node may advertise another address.
    pub(crate) listen_address: OnceLock<SocketAddr>,
    /// Rate limiter for metrics snapshots.
    pub(crate) snapshots: Turns,
    pub(crate) acts: AuditLog,
    pub(crate) incarnation_sizes: IncarnationSizes,
    pub(crate) watches: crate::management::ui::watch::Streams,
}

impl Extension for State {
    fn actor_exited(&self, counter: u64) {
        self.routes.close(counter, &self.availability);
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            // It refers to the node.
            self.gateway.write().take();
            for server in [self.server.get(), self.calls.server.get()].into_iter().flatten() {
                server.stop().await;
            }
        })
    }
}

impl NodeCore {
    pub(crate) fn http(&self) -> &State {
        let state: &dyn Any = &**self.extension.get_or_init(|| Box::new(State::default()));
        state.downcast_ref().expect("only this function sets the extension")
    }

    pub(crate) fn settings(&self) -> &Settings {
        self.http().settings.get_or_init(Settings::default)
    }
}
