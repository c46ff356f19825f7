//! The actions that ACLs govern.

macro_rules! actions {
    ($($variant:ident = $key:literal on $object:literal,)+) => {
        /// An action, named after its list in the ACL file.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Action {
            $(#[doc = concat!("`", $key, "`, with the object `", $object, "`.")] $variant,)+
        }

        impl Action {
            /// Every action.
            pub const ALL: &[Action] = &[$(Action::$variant,)+];

            /// The action with this [key](Self::key).
            pub fn from_key(key: &str) -> Option<Action> {
                match key {
                    $($key => Some(Action::$variant),)+
                    _ => None,
                }
            }

            /// The name of its list in the ACL file, such as `run_tasks`.
            pub fn key(self) -> &'static str {
                match self {
                    $(Action::$variant => $key,)+
                }
            }

            /// The member of a rule that names the object.
            pub fn object(self) -> &'static str {
                match self {
                    $(Action::$variant => $object,)+
                }
            }
        }
    };
}

actions! {
    RegisterFrameworks = "register_frameworks" on "roles",
    RunTasks = "run_tasks" on "users",
    TeardownFrameworks = "teardown_frameworks" on "framework_principals",
    ReserveResources = "reserve_resources" on "roles",
    UnreserveResources = "unreserve_resources" on "reserver_principals",
    CreateVolumes = "create_volumes" on "roles",
    DestroyVolumes = "destroy_volumes" on "creator_principals",
    ResizeVolumes = "resize_volumes" on "roles",
    CreateBlockDisks = "create_block_disks" on "roles",
    DestroyBlockDisks = "destroy_block_disks" on "roles",
    CreateMountDisks = "create_mount_disks" on "roles",
    DestroyMountDisks = "destroy_mount_disks" on "roles",
    DestroyRawDisks = "destroy_raw_disks" on "roles",
    GetEndpoints = "get_endpoints" on "paths",
    ViewRoles = "view_roles" on "roles",
    UpdateWeights = "update_weights" on "roles",
    GetQuotas = "get_quotas" on "roles",
    UpdateQuotas = "update_quotas" on "roles",
    ViewFrameworks = "view_frameworks" on "users",
    ViewTasks = "view_tasks" on "users",
    ViewExecutors = "view_executors" on "users",
    AccessSandboxes = "access_sandboxes" on "users",
    AccessMesosLogs = "access_mesos_logs" on "logs",
    ViewFlags = "view_flags" on "flags",
    LaunchNestedContainersAsUser = "launch_nested_containers_as_user" on "users",
    LaunchNestedContainersUnderParentWithUser = "launch_nested_containers_under_parent_with_user" on "users",
    LaunchNestedContainerSessionsAsUser = "launch_nested_container_sessions_as_user" on "users",
    LaunchNestedContainerSessionsUnderParentWithUser = "launch_nested_container_sessions_under_parent_with_user" on "users",
    KillNestedContainers = "kill_nested_containers" on "users",
    WaitNestedContainers = "wait_nested_containers" on "users",
    RemoveNestedContainers = "remove_nested_containers" on "users",
    AttachContainersInput = "attach_containers_input" on "users",
    AttachContainersOutput = "attach_containers_output" on "users",
    ViewContainers = "view_containers" on "users",
    SetLogLevel = "set_log_level" on "level",
    RegisterAgents = "register_agents" on "agents",
    UpdateMaintenanceSchedules = "update_maintenance_schedules" on "machines",
    GetMaintenanceSchedules = "get_maintenance_schedules" on "machines",
    StartMaintenances = "start_maintenances" on "machines",
    StopMaintenances = "stop_maintenances" on "machines",
    GetMaintenanceStatuses = "get_maintenance_statuses" on "machines",
    MarkAgentsGone = "mark_agents_gone" on "agents",
    DrainAgents = "drain_agents" on "agents",
    DeactivateAgents = "deactivate_agents" on "agents",
    ReactivateAgents = "reactivate_agents" on "agents",
    LaunchStandaloneContainers = "launch_standalone_containers" on "users",
    KillStandaloneContainers = "kill_standalone_containers" on "users",
    WaitStandaloneContainers = "wait_standalone_containers" on "users",
    RemoveStandaloneContainers = "remove_standalone_containers" on "users",
    ViewStandaloneContainers = "view_standalone_containers" on "users",
    ModifyResourceProviderConfigs = "modify_resource_provider_configs" on "resource_providers",
    MarkResourceProvidersGone = "mark_resource_providers_gone" on "resource_providers",
    ViewResourceProviders = "view_resource_providers" on "resource_providers",
    PruneImages = "prune_images" on "images",
    AccessFrameworkState = "access_framework_state" on "namespaces",
    Administer = "administer" on "nodes",
}

impl Action {
    /// Whether rules can name single objects.
    pub(super) fn has_objects(self) -> bool {
        !matches!(
            self.object(),
            "agents" | "flags" | "images" | "level" | "logs" | "machines" | "nodes" | "resource_providers"
        )
    }
}
