//! Who may use each route of each daemon. Both route tests fail for a route that has no line here.

use Rule::*;

/// An action is a key of `--acls`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Rule {
    /// Everyone, also anonymously.
    Open,
    /// Every authenticated caller, also without a grant.
    Authenticated,
    /// Every user with a grant. No ACL applies.
    Granted,
    /// A listing. Viewers get the hidden names, and the members of other roles get it without them.
    Listing(&'static str),
    /// The members of other roles are refused, or get a reply without the hidden names.
    Scoped(&'static str),
    /// One hidden object. Viewers get it, and the members of other roles get an error.
    Shows(&'static str),
    /// Viewers are allowed, and members are refused.
    Viewing(&'static str),
    /// Viewers and the members of other roles are refused.
    Needs(&'static str),
    /// Like `Needs`, but a framework may treat the hidden object as unknown instead of refusing.
    Changes(&'static str),
    /// Only administrators, and only over QUIC.
    Operates,
    /// For executors, frameworks or a framework's followers. It has its own tests.
    Internal,
}

/// A name is a path as `/help` lists it, `METHOD PATH` for one method of it, or a call of `/api/v1`. The tests send a plain
/// GET, unless `samples` in routes.rs has better requests. The whole path of such a request may have a rule `Shows`.
const RULES: &[(&str, Rule)] = &[
    // Every node.
    ("/health", Open),
    ("/version", Open),
    ("/help", Authenticated),
    ("/inspect/watch", Authenticated),
    ("/system/stats.json", Authenticated),
    ("/ui", Authenticated),
    ("/metrics", Viewing("get_endpoints")),
    ("/metrics/snapshot", Viewing("get_endpoints")),
    ("/flags", Needs("view_flags")),
    ("/logging/toggle", Needs("get_endpoints")),
    ("/__processes__", Needs("administer")),
    ("/inspect/acts", Needs("administer")),
    ("/inspect/all", Needs("administer")),
    ("/inspect/cluster", Needs("administer")),
    ("/inspect/connections", Needs("administer")),
    ("/inspect/deadletters", Needs("administer")),
    ("/inspect/deadletters/follow", Needs("administer")),
    ("/inspect/exits", Needs("administer")),
    ("/inspect/mailbox", Needs("administer")),
    ("/inspect/node", Needs("administer")),
    ("/inspect/relations", Needs("administer")),
    ("/inspect/state", Needs("administer")),
    ("/inspect/top", Needs("administer")),
    ("/inspect/trace", Needs("administer")),
    ("/inspect/tree", Needs("administer")),
    ("/inspect/ui", Needs("administer")),
    ("/operate/loglevel", Operates),
    ("/operate/resume", Operates),
    ("/operate/stop", Operates),
    ("/operate/suspend", Operates),
    // Masters.
    ("/master/redirect", Open),
    ("/redirect", Open),
    ("/master", Authenticated),
    ("/master/auth", Authenticated),
    ("/master/auth/password", Authenticated),
    ("/master/masters", Authenticated),
    ("/master/trusted-frameworks", Granted),
    ("/master/secrets", Scoped("view_roles")),
    ("/master/secrets/put", Needs("register_frameworks")),
    ("/master/secrets/remove", Needs("register_frameworks")),
    ("/master/api/v1/scheduler", Scoped("register_frameworks")),
    ("/master/frameworks", Listing("view_frameworks")),
    ("/master/maintenance/schedule", Listing("get_maintenance_schedules")),
    ("/master/maintenance/status", Listing("get_maintenance_statuses")),
    ("/master/quota", Listing("get_quotas")),
    ("/master/roles", Listing("view_roles")),
    ("/master/slaves", Listing("view_roles")),
    ("/master/state", Listing("view_tasks")),
    ("/master/state-summary", Listing("view_frameworks")),
    ("/master/tasks", Listing("view_tasks")),
    ("/master/ui", Listing("view_tasks")),
    ("/master/ui/sections", Internal),
    ("/master/peer-frameworks", Internal),
    ("/master/capacity", Internal),
    ("/master/reservations", Internal),
    ("/master/weights", Listing("view_roles")),
    ("/master/offers", Scoped("view_frameworks")),
    ("/master/why", Scoped("view_frameworks")),
    ("/files", Needs("access_mesos_logs")),
    ("/master/agent", Needs("access_sandboxes")),
    ("/master/actors", Needs("administer")),
    ("/master/framework", Granted),
    ("/master/terminal", Needs("launch_nested_container_sessions_as_user")),
    ("/master/terminal/input", Granted),
    ("/master/create-volumes", Needs("create_volumes")),
    ("/master/destroy-volumes", Needs("destroy_volumes")),
    ("/master/drain", Needs("drain_agents")),
    ("/master/kill", Needs("teardown_frameworks")),
    ("/master/machine/down", Needs("start_maintenances")),
    ("/master/machine/up", Needs("stop_maintenances")),
    ("/master/reserve", Needs("reserve_resources")),
    ("/master/teardown", Needs("teardown_frameworks")),
    ("/master/unreserve", Needs("unreserve_resources")),
    ("POST /master/maintenance/schedule", Needs("update_maintenance_schedules")),
    ("PUT /master/weights", Needs("update_weights")),
    ("/master/identities", Needs("administer")),
    ("/master/identities/disown", Needs("administer")),
    ("/master/identities/revoke", Needs("administer")),
    ("/master/masters/add", Needs("administer")),
    ("/master/masters/move", Needs("administer")),
    ("/master/masters/remove", Needs("administer")),
    ("/master/masters/transfer", Needs("administer")),
    ("/master/registry/backup", Needs("administer")),
    ("/master/users", Needs("administer")),
    ("/master/users/add", Needs("administer")),
    ("/master/users/grant", Needs("administer")),
    ("/master/users/remove", Needs("administer")),
    ("/master/users/revoke", Needs("administer")),
    ("/registrar(1)/registry", Needs("administer")),
    // Agents.
    ("/api/v1/executor", Internal),
    ("/state", Listing("view_tasks")),
    ("/slave(1)/state", Listing("view_tasks")),
    ("/containers", Listing("get_endpoints")),
    ("/slave(1)/containers", Listing("get_endpoints")),
    ("/monitor/statistics", Listing("get_endpoints")),
    ("/containerizer/debug", Needs("get_endpoints")),
    ("/files/debug", Needs("get_endpoints")),
    ("/files/archive", Needs("access_sandboxes")),
    ("/files/browse", Needs("access_sandboxes")),
    ("/files/download", Needs("access_sandboxes")),
    ("/files/read", Needs("access_sandboxes")),
    // The operator API of masters and agents.
    ("GET_HEALTH", Granted),
    ("GET_MASTER", Granted),
    ("GET_VERSION", Granted),
    ("GET_AGENT", Listing("view_roles")),
    ("GET_AGENTS", Listing("view_roles")),
    ("GET_CONTAINERS", Listing("view_containers")),
    ("GET_EXECUTORS", Scoped("view_executors")),
    ("GET_FRAMEWORKS", Listing("view_frameworks")),
    ("GET_MAINTENANCE_SCHEDULE", Listing("get_maintenance_schedules")),
    ("GET_MAINTENANCE_STATUS", Listing("get_maintenance_statuses")),
    ("GET_QUOTA", Listing("get_quotas")),
    ("GET_ROLES", Listing("view_roles")),
    ("GET_STATE", Listing("view_tasks")),
    ("GET_TASKS", Listing("view_tasks")),
    ("GET_WEIGHTS", Listing("view_roles")),
    ("GET_METRICS", Viewing("get_endpoints")),
    ("ATTACH_CONTAINER_OUTPUT", Needs("attach_containers_output")),
    ("DEACTIVATE_AGENT", Needs("deactivate_agents")),
    ("DRAIN_AGENT", Needs("drain_agents")),
    ("GET_FLAGS", Needs("view_flags")),
    ("GROW_VOLUME", Needs("resize_volumes")),
    ("KILL_CONTAINER", Needs("kill_standalone_containers")),
    ("KILL_NESTED_CONTAINER", Needs("kill_nested_containers")),
    ("LAUNCH_CONTAINER", Needs("launch_standalone_containers")),
    ("LAUNCH_NESTED_CONTAINER", Needs("launch_nested_containers_as_user")),
    ("LAUNCH_NESTED_CONTAINER_SESSION", Needs("launch_nested_container_sessions_as_user")),
    ("LIST_FILES", Needs("access_sandboxes")),
    ("MARK_AGENT_GONE", Needs("mark_agents_gone")),
    ("PRUNE_IMAGES", Needs("prune_images")),
    ("REACTIVATE_AGENT", Needs("reactivate_agents")),
    ("READ_FILE", Needs("access_mesos_logs")),
    ("REMOVE_CONTAINER", Needs("remove_standalone_containers")),
    ("REMOVE_NESTED_CONTAINER", Needs("remove_nested_containers")),
    ("SET_LOGGING_LEVEL", Needs("set_log_level")),
    ("SHRINK_VOLUME", Needs("resize_volumes")),
    ("START_MAINTENANCE", Needs("start_maintenances")),
    ("STOP_MAINTENANCE", Needs("stop_maintenances")),
    ("UPDATE_QUOTA", Needs("update_quotas")),
    ("WAIT_CONTAINER", Needs("wait_standalone_containers")),
    ("WAIT_NESTED_CONTAINER", Needs("wait_nested_containers")),
    // Marathon and Chronos.
    ("/ping", Open),
    ("/election/forwarded", Internal),
    ("/leader", Scoped("view_frameworks")),
    ("/ui/sections", Scoped("view_frameworks")),
    ("/v2", Listing("view_tasks")),
    ("/scheduler", Listing("view_tasks")),
    ("/v1/scheduler", Listing("view_tasks")),
    ("POST /v2", Changes("run_tasks")),
    ("/v2/failure/classified-app", Shows("view_tasks")),
    ("/scheduler/ui/job/classified-job", Shows("view_tasks")),
    ("/v1/scheduler/ui/job/classified-job", Shows("view_tasks")),
    ("POST /scheduler", Changes("run_tasks")),
    ("POST /v1/scheduler", Changes("run_tasks")),
    ("DELETE /scheduler", Changes("run_tasks")),
    ("DELETE /v1/scheduler", Changes("run_tasks")),
    // Frameworks on the library, and batch.
    ("/framework", Scoped("view_tasks")),
    ("/v1/jobs", Listing("view_tasks")),
    ("POST /v1/jobs", Changes("run_tasks")),
    // Services.
    ("/v1/stacks", Listing("view_tasks")),
    ("POST /v1/stacks", Changes("run_tasks")),
    ("/v1/stacks/classified-stack/services/main/failure", Shows("view_tasks")),
    ("/v1/instances", Listing("view_tasks")),
    ("/v1/volumes", Scoped("view_tasks")),
    ("/v1/ui", Listing("view_tasks")),
    ("/v1/balancer", Viewing("view_tasks")),
    ("/v1/schema", Granted),
    ("/v1/packages", Granted),
    ("/v1/repositories", Granted),
    ("PUT /v1/repositories", Needs("administer")),
    ("DELETE /v1/repositories", Needs("administer")),
    // The DC/OS package API of services.
    ("/capabilities", Granted),
    ("/package", Scoped("view_tasks")),
    // Kubernetes.
    ("/v1/bridge", Listing("view_tasks")),
    // Singularity.
    ("/singularity", Granted),
    ("/singularity/api/requests", Listing("view_tasks")),
    ("POST /singularity/api/requests", Changes("run_tasks")),
    ("/singularity/api/deploys", Listing("view_tasks")),
    ("POST /singularity/api/deploys", Changes("run_tasks")),
    ("/singularity/api/tasks", Listing("view_tasks")),
    ("/singularity/api/history", Listing("view_tasks")),
    ("/singularity/api/track", Scoped("view_tasks")),
    ("/singularity/api/sandbox", Scoped("access_sandboxes")),
    ("/singularity/api/agents", Granted),
    ("POST /singularity/api/agents", Needs("administer")),
    ("/singularity/api/slaves", Granted),
    ("/singularity/api/racks", Granted),
    ("POST /singularity/api/racks", Needs("administer")),
    ("/singularity/api/webhooks", Needs("administer")),
    ("/singularity/api/state", Listing("view_tasks")),
    ("/singularity/balancer", Viewing("view_tasks")),
    ("/singularity/ui-api", Listing("view_tasks")),
    // Myriad.
    ("/api/cluster", Listing("view_tasks")),
    ("PUT /api/cluster", Changes("run_tasks")),
    ("/api/config", Listing("view_tasks")),
    ("/api/nodes", Viewing("view_tasks")),
    ("/api/state", Viewing("view_tasks")),
    // The DNS server.
    ("/v1/hosts", Open),
    ("/v1/services", Open),
    ("/v1", Scoped("view_tasks")),
    // The event service. Only administrators need no grant for the topic.
    ("/events/ready", Open),
    ("/events/openapi.json", Open),
    ("/events/v1", Needs("administer")),
];

impl Rule {
    pub(super) fn of(method: &str, name: &str) -> Result<Rule, String> {
        let find = |wanted: &str| RULES.iter().find(|(name, _)| *name == wanted).map(|(_, rule)| *rule);
        find(&format!("{method} {name}")).or_else(|| find(name)).ok_or_else(|| {
            format!("{name} declares no action; add a line such as `({name:?}, Needs(\"administer\")),` to {}", file!())
        })
    }
}

/// The actions that the rules name.
pub(super) fn actions() -> std::collections::BTreeSet<&'static str> {
    let action = |(_, rule): &(&str, Rule)| match *rule {
        Listing(action) | Scoped(action) | Shows(action) | Viewing(action) | Needs(action) | Changes(action) => Some(action),
        Open | Authenticated | Granted | Operates | Internal => None,
    };
    RULES.iter().filter_map(action).collect()
}
