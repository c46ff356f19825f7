//! A daemon in a service with `scheduler: true`. It has its stack's name, and a member's rights for the stack's role and user.

use std::{env, time::Duration};

use libprocess::{
    Node,
    http::Request,
    time::{millis, secs},
};
use mesos_protocol::{
    messages::schedulers::{self, STACK_VARIABLE, StackScheduler},
    roles::Role,
};

use crate::Settings;

const POLL_INTERVAL: Duration = millis(250);
const POLL_TIMEOUT: Duration = secs(4);

/// `None` outside such a service.
pub(super) fn of_this_task() -> Option<StackScheduler> {
    let stack = env::var(STACK_VARIABLE).ok()?;
    let role = Role::new(env::var("MESOS_ALLOCATION_ROLE").ok()?).ok()?;
    Some(StackScheduler { role, stack, user: mesos_driver::current_user().unwrap_or_default() })
}

/// The service's first port, or any free one, since two instances may share a host.
pub(super) fn port() -> u16 {
    env::var("PORT").ok().and_then(|port| port.parse().ok()).unwrap_or(0)
}

/// Fills in what no flag has set.
pub(super) fn apply(scheduler: &StackScheduler, settings: &mut Settings) {
    settings.name.get_or_insert_with(|| scheduler.stack.clone());
    settings.namespace.get_or_insert_with(|| scheduler.namespace());
    if settings.role.is_any() {
        settings.role = scheduler.role.clone();
    }
    settings.owning_role = Some(scheduler.role.clone());
}

/// An instance is ready once any scheduler of the framework has subscribed. So an update fails, and is rolled back, if its last
/// instance finds that the new build cannot lead.
pub(super) async fn report_ready(node: Node, name: String) {
    let mut request = Request::get(schedulers::ROUTE);
    request.query.insert("name".to_owned(), name);
    while !mesos_driver::call_master(&node, request.clone(), POLL_TIMEOUT).await.is_ok_and(|found| found.is_success()) {
        node.sleep(POLL_INTERVAL).await;
    }
    if let Err(error) = mesos_node::ready::report(&node).await {
        tracing::error!("{error}");
    }
}
