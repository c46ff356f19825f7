//! Applies changes of the access policy to subscribed frameworks, and stores the owners of framework ids.

use std::sync::Arc;
use std::time::Duration;

use libprocess::prelude::*;
use mesos_access::policy::Policy;
use mesos_access::security::Security;

use super::{Leader, Message};
use crate::access::log::{self, CommitError, Entry};
use crate::identities::data::Identities;

const INTERVAL: Duration = secs(1);

/// The pause after a failed commit. During an upgrade, they fail until the last master is done.
const RETRY_DELAY: Duration = secs(5);

#[derive(Default)]
pub(super) struct Progress {
    /// The policy against which the frameworks were last checked.
    applied: Arc<Policy>,
    is_storing: bool,
    retry_at: Duration,
}

impl Leader {
    pub(super) fn start_access(&mut self, ctx: &mut Context<Self>) {
        let ownership = &mut self.master.ownership;
        ownership.has_credentials = !Security::of(&ctx.node()).credentials.is_empty();
        self.args.replica.read(|state| {
            ownership.bindings = state.access.framework_ids.clone();
            ownership.has_principals = state.identities != Identities::default();
        });
        self.master.enforcing_agents = self.args.enforcing_agents.clone();
        ctx.every(INTERVAL, "access", || Message::AccessDue);
    }

    pub(super) fn on_access_due(&mut self, ctx: &mut Context<Self>) {
        let policy = Security::of(&ctx.node()).policy();
        if policy.enforced && !Arc::ptr_eq(&policy, &self.access.applied) {
            self.access.applied = policy;
            self.master.disconnect_unauthorized();
        }
        self.store_bindings(ctx);
    }

    fn store_bindings(&mut self, ctx: &mut Context<Self>) {
        if !self.master.ownership.has_unstored || self.access.is_storing || self.master.moment.now < self.access.retry_at {
            return;
        }
        // A cluster without access control stays readable for older releases.
        if !self.master.distinguishes_callers() && !self.args.replica.read(|state| state.access.is_used()) {
            return;
        }
        let ownership = &mut self.master.ownership;
        let changes = self.args.replica.read(|state| state.access.framework_ids.changes_towards(&ownership.bindings));
        if changes.is_empty() {
            ownership.has_unstored = false;
            return;
        }
        self.access.is_storing = true;
        let (node, replica) = (ctx.node(), self.args.replica.clone());
        ctx.pipe(async move { log::commit(&node, &replica, Entry::FrameworkIds(changes)).await }, Message::BindingsStored);
    }

    pub(super) fn on_bindings_stored(&mut self, outcome: Result<(), CommitError>) {
        self.access.is_storing = false;
        if let Err(error) = outcome {
            if self.access.retry_at.is_zero() {
                tracing::info!(%error, "cannot store the owners of framework ids yet; retrying");
            }
            self.access.retry_at = self.master.moment.now + RETRY_DELAY;
        }
    }
}
