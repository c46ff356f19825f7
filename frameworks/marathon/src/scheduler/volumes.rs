//! Reservations that no instance owns. Those of removed instances are destroyed, and all others are kept and listed.

use std::time::Duration;

use libprocess::AskError;
use mesos_framework::{
    offers::AgentOffers,
    volumes::{Reserved, requests},
};
use mesos_protocol::operation::Operation;

use crate::{
    app::{self, volumes::LABELS},
    model::Id,
    registry::Apps,
    shared::Shared,
};

/// The reservations in one offer that have no instance.
#[derive(Default)]
pub(super) struct Ownerless {
    /// They destroy what was asked to be destroyed.
    pub(super) operations: Vec<Operation>,
    pub(super) unknown: Vec<Reserved>,
}

/// An app disowns an instance only after it has stored the request to destroy its volumes, if there is one.
pub(super) async fn is_owned(apps: &Apps, instance: &str, timeout: Duration) -> Result<bool, AskError> {
    match Id::of_task(instance).and_then(|(id, _)| apps.get(&id)) {
        Some(app) => app.ask(|reply| app::Message::Owns(instance.to_owned(), reply), timeout).await,
        None => Ok(false),
    }
}

/// A reservation is left for a later offer if its app or the store does not reply.
pub(super) async fn find_ownerless(shared: &Shared, apps: &Apps, agent: &AgentOffers, timeout: Duration) -> Ownerless {
    let mut ownerless = Ownerless::default();
    for (instance, reserved) in LABELS.offered(agent.available.resources()) {
        if is_owned(apps, &instance, timeout).await.unwrap_or(true) {
            continue;
        }
        match requests::apply(&shared.store, &reserved, shared.node.clock().since_epoch()).await {
            Ok(Some(operations)) => {
                tracing::info!(%instance, "destroying the volumes and the reservation of a removed instance");
                ownerless.operations.extend(operations);
            }
            Ok(None) => ownerless.unknown.push(reserved),
            Err(error) => tracing::warn!(%instance, %error, "cannot look up whether to destroy a reservation"),
        }
    }
    ownerless
}

pub(super) async fn prune_requests(shared: &Shared) {
    if let Err(error) = requests::prune(&shared.store, shared.node.clock().since_epoch()).await {
        tracing::warn!(%error, "cannot delete expired requests to destroy volumes");
    }
}
