//! Which action guards each route. A route that is not listed here needs `administer`, so a new route fails closed.

use libprocess::http::Request;

use super::{Daemon, Security};
use crate::acl::{Action, Approver, Denied};
use crate::policy::Grant;
use crate::security::SET_LOGGING_LEVEL;

/// On every node, they show nothing that a rule can hide. `/inspect/watch` checks each path that it reads.
const PUBLIC: &[&str] = &["/help", "/inspect/watch", "/system/stats.json", "/ui"];

/// The same on masters. A user without grants needs them to find the leader, and to learn what it may do.
const PUBLIC_ON_MASTERS: &[&str] =
    &["/master", "/master/auth", "/master/auth/logout", "/master/auth/password", "/master/https-ca", "/master/masters"];

/// On masters and agents, their handlers consult an [`Approver`], and filter or refuse.
const SELF_CHECKED: &[&str] = &[
    "/api/v1",
    "/files",
    "/files/archive",
    "/files/browse",
    "/files/download",
    "/files/read",
    "/master/api/v1",
    "/master/api/v1/scheduler",
    "/master/auth/token",
    "/master/auth/tokens",
    "/master/auth/tokens/revoke",
    "/master/balancers/report",
    "/master/balancers/secrets/put",
    "/master/balancers/secrets/read",
    "/master/call",
    "/master/create-volumes",
    "/master/destroy-volumes",
    "/master/drain",
    "/master/framework",
    "/master/frameworks",
    "/master/kill",
    "/master/machine/down",
    "/master/machine/up",
    "/master/maintenance/schedule",
    "/master/maintenance/status",
    "/master/offers",
    "/master/quota",
    "/master/reserve",
    "/master/roles",
    "/master/scheduler",
    "/master/scheduler/forget",
    "/master/scheduler/namespaces",
    "/master/secrets",
    "/master/secrets/put",
    "/master/secrets/remove",
    "/master/slaves",
    "/master/stacks/destroy",
    "/master/stacks/teardown",
    "/master/state",
    "/master/state-summary",
    "/master/stuck-actors",
    "/master/task-nodes",
    "/master/tasks",
    "/master/teardown",
    "/master/terminal/input",
    "/master/trusted-frameworks",
    "/master/ui",
    "/master/unreserve",
    "/master/uploads",
    "/master/uploads/append",
    "/master/uploads/begin",
    "/master/uploads/commit",
    "/master/weights",
    "/state",
];

/// An agent serves some endpoints under its process name too.
pub(super) fn unprefixed(path: &str) -> &str {
    path.strip_prefix("/slave(1)").unwrap_or(path)
}

pub(super) fn is_public(route: &str) -> bool {
    PUBLIC.contains(&route)
}

pub(super) fn check(security: &Security, approver: &Approver, route: &str, request: &Request) -> Result<(), Denied> {
    match unprefixed(route) {
        "/flags" => approver.check_all(Action::ViewFlags),
        "/inspect/log" => approver.check_all(Action::Administer).and_then(|()| approver.check_all(Action::AccessMesosLogs)),
        "/logging/toggle" if request.headers.contains_key(SET_LOGGING_LEVEL) => approver.check_all(Action::SetLogLevel),
        "/logging/toggle" => approver.check(Action::GetEndpoints, "/logging/toggle"),
        "/metrics" | "/metrics/snapshot" => approver.check(Action::GetEndpoints, "/metrics/snapshot"),
        path if is_public(path) => Ok(()),
        path if security.trusted_routes.read().contains(path) => require_any_grant(approver, request),
        path if security.daemon == Daemon::MasterOrAgent => check_master_or_agent(security, approver, path, request),
        _ => approver.check_all(Action::Administer),
    }
}

fn check_master_or_agent(security: &Security, approver: &Approver, route: &str, request: &Request) -> Result<(), Denied> {
    match route {
        "/files" if request.path == "/files/debug" => approver.check(Action::GetEndpoints, "/files/debug"),
        "/containerizer/debug" | "/containers" | "/files/debug" | "/monitor/statistics" => {
            approver.check(Action::GetEndpoints, route)
        }
        // For shared schedulers, which could find out the same with a task.
        "/containerizer/programs" => approver.check_all(Action::RegisterFrameworks),
        // The agent applies the policy, but may have no ACLs of its own.
        "/master/agent" => {
            require_any_grant(approver, request)?;
            approver.acls_only().check_all(Action::AccessSandboxes)
        }
        "/master/terminal" => {
            require_any_grant(approver, request)?;
            let actions = [
                Action::LaunchNestedContainerSessionsAsUser,
                Action::LaunchNestedContainerSessionsUnderParentWithUser,
                Action::AttachContainersInput,
            ];
            actions.into_iter().try_for_each(|action| approver.acls_only().check_all(action))
        }
        // An explanation names the frameworks and roles that hold the resources. The handler filters it by role only.
        // The stored usage has no Unix users, which the ACLs refer to. Its handler too filters by role only.
        "/master/usage" | "/master/why" => {
            require_any_grant(approver, request)?;
            [Action::ViewFrameworks, Action::ViewRoles].into_iter().try_for_each(|view| approver.acls_only().check_all(view))
        }
        "/api/v1" if security.has_executor_token(request) => Ok(()),
        _ if PUBLIC_ON_MASTERS.contains(&route) => Ok(()),
        _ if SELF_CHECKED.contains(&route) => require_any_grant(approver, request),
        _ => approver.check_all(Action::Administer),
    }
}

/// Even a filtered listing shows the cluster's agents and totals.
fn require_any_grant(approver: &Approver, request: &Request) -> Result<(), Denied> {
    if approver.is_under_policy() && approver.user().is_none_or(|user| user.grant_count() == 0) {
        return Err(approver.missing_grant(&format!("using {}", request.path), &Grant::Viewer));
    }
    Ok(())
}
