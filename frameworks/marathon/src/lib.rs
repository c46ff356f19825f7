//! Marathon: keeps services running. It is a framework made of actors, on the public API of `mesos-driver`.
//!
//! ```text
//! election                 holds the lease, and forwards requests to the leader
//! └ marathon               routes offers and status updates             scheduler.rs
//!   ├ services
//!   │ ├ events             the event stream                             events.rs
//!   │ └ api                the REST API                                 api.rs
//!   └ registry             definitions and locks                        registry.rs
//!     ├ apps
//!     │ └ app-ID           instances, checks, backoff and upgrades      app.rs
//!     └ deployments
//!       └ deployment-ID    steps and timeout                            deployment.rs
//! ```

#![warn(clippy::needless_for_each)]

mod access;
mod api;
mod app;
mod catalog;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod commands;
mod config;
mod deployment;
mod error;
mod events;
mod intent;
mod metrics;
mod model;
mod probe;
mod registry;
mod scheduler;
mod shared;
mod storage;

use std::sync::Arc;

use libprocess::{Exit, Node, Pid, time::millis};
use mesos_driver::{Flags, leader::Election};
use mesos_framework::{Descriptor, http::Overview};

use self::model::file::{FileKind, unknown_members};
pub use self::{config::Config, probe::Probe};

/// Marathon's default port.
pub const PORT: u16 = 8080;

const UI_MAIN: &str = "services/main.js";
const DESCRIPTOR: Descriptor =
    Descriptor::new("marathon", "Keeps services running.", PORT).ui("Apps", UI_MAIN, api::ui::ASSETS);

/// Starts Marathon on a framework's node, and returns its top actor. `masters` has the syntax of `--master`.
///
/// # Errors
/// The configuration or the master list is invalid, or the node already runs a framework.
pub async fn start(node: &Node, masters: &str, mut config: Config) -> Result<Pid, Exit> {
    if let Some(principal) = node.principal().or_else(|| Some(node.credential()?.principal().to_owned())) {
        config.mesos_authentication_principal.get_or_insert(principal);
    }
    config.complete(masters).map_err(Exit::failed)?;
    mesos_driver::join(node, Flags { user: config.mesos_user.clone(), ..Flags::of_master(masters) }).await?;
    node.spawn::<metrics::Metrics>("metrics", ()).await?;
    mesos_driver::ui::serve(node, UI_MAIN, &[api::ui::ASSETS, mesos_framework::SHARED_ASSETS].concat());
    Election::new(DESCRIPTOR.name, config.namespace())
        .ttl(millis(config.zk_session_timeout))
        .route_by_role("/v2", "Marathon's REST API.")
        .route_by_role(Overview::ROUTE.0, Overview::ROUTE.1)
        .start::<scheduler::Scheduler, _>(node, Arc::new(config))
        .await
}
