//! Framework descriptions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::FrameworkId;
use crate::named::named_enum;
use crate::resources::ResourceQuantities;
use crate::roles::Role;
use crate::values::Labels;

/// The description that a framework subscribes with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkInfo {
    /// The user that tasks run as. If empty, the driver fills in its own user.
    pub user: String,
    /// A human-readable name; need not be unique.
    pub name: String,
    /// Given by the master; set when it subscribes again.
    pub id: Option<FrameworkId>,
    /// The roles in which it wants offers. Without the capability MULTI_ROLE exactly one.
    pub roles: Vec<Role>,
    /// How long the framework may stay disconnected before all its tasks are killed.
    pub failover_timeout: Duration,
    /// Whether its tasks outlive a restart of their agent.
    pub checkpoint: bool,
    /// The optional features that the framework supports.
    pub capabilities: BTreeSet<FrameworkCapability>,
    /// The principal that the framework authenticated as.
    pub principal: Option<String>,
    /// Where its scheduler runs.
    pub hostname: Option<String>,
    /// Free-form labels.
    pub labels: Labels,
    /// The URL of the framework's web UI.
    pub webui_url: Option<String>,
    /// The minimum offer sizes, by role.
    pub offer_filters: BTreeMap<Role, OfferFilters>,
}

named_enum! {
    /// An optional feature of a framework.
    pub enum FrameworkCapability ("capability of a framework") {
        /// Accepts revocable resources.
        RevocableResources = 1 => "REVOCABLE_RESOURCES",
        /// Receives `TASK_KILLING` updates.
        TaskKillingState = 2 => "TASK_KILLING_STATE",
        /// Wants offers from agents that have GPUs.
        GpuResources = 3 => "GPU_RESOURCES",
        /// Accepts shared resources.
        SharedResources = 4 => "SHARED_RESOURCES",
        /// Tells apart why a task was lost, and accepts tasks that come back.
        PartitionAware = 5 => "PARTITION_AWARE",
        /// Has any number of roles.
        MultiRole = 6 => "MULTI_ROLE",
        /// Accepts refined reservations.
        ReservationRefinement = 7 => "RESERVATION_REFINEMENT",
        /// Wants offers from other regions than the master's.
        RegionAware = 8 => "REGION_AWARE",
    }
}

/// What a framework wants to be offered in one of its roles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferFilters {
    /// An offer must contain at least one of these. `None` uses the allocator's setting; empty allows any offer.
    pub min_allocatable: Option<Vec<ResourceQuantities>>,
}

impl FrameworkInfo {
    /// A framework of that name in the role `*`, whose tasks outlive restarts of their agents. The driver puts in the user.
    pub fn named(name: impl Into<String>) -> FrameworkInfo {
        FrameworkInfo {
            user: String::new(),
            name: name.into(),
            id: None,
            roles: vec![Role::any()],
            failover_timeout: Duration::ZERO,
            checkpoint: true,
            capabilities: BTreeSet::new(),
            principal: None,
            hostname: None,
            labels: Labels::none(),
            webui_url: None,
            offer_filters: BTreeMap::new(),
        }
    }

    /// Whether it has that capability.
    pub fn has(&self, capability: FrameworkCapability) -> bool {
        self.capabilities.contains(&capability)
    }

    /// Whether the framework has the `PARTITION_AWARE` capability.
    pub fn is_partition_aware(&self) -> bool {
        self.has(FrameworkCapability::PartitionAware)
    }

    /// Sets the user that tasks run as.
    #[must_use]
    pub fn user(mut self, user: impl Into<String>) -> FrameworkInfo {
        self.user = user.into();
        self
    }

    /// Sets the id assigned by a master.
    #[must_use]
    pub fn id(mut self, id: FrameworkId) -> FrameworkInfo {
        self.id = Some(id);
        self
    }

    /// Sets a single role.
    #[must_use]
    pub fn role(mut self, role: Role) -> FrameworkInfo {
        self.roles = vec![role];
        self
    }

    /// Sets the roles and adds the `MULTI_ROLE` capability.
    #[must_use]
    pub fn roles(mut self, roles: impl IntoIterator<Item = Role>) -> FrameworkInfo {
        self.roles = roles.into_iter().collect();
        self.capability(FrameworkCapability::MultiRole)
    }

    /// With one more capability.
    #[must_use]
    pub fn capability(mut self, capability: FrameworkCapability) -> FrameworkInfo {
        self.capabilities.insert(capability);
        self
    }

    /// Sets the failover timeout.
    #[must_use]
    pub fn failover_timeout(mut self, timeout: Duration) -> FrameworkInfo {
        self.failover_timeout = timeout;
        self
    }

    /// Sets the principal to authenticate as.
    #[must_use]
    pub fn principal(mut self, principal: impl Into<String>) -> FrameworkInfo {
        self.principal = Some(principal.into());
        self
    }

    /// With one more label.
    #[must_use]
    pub fn label(mut self, key: impl Into<String>, value: impl Into<String>) -> FrameworkInfo {
        self.labels = self.labels.with(key, value);
        self
    }
}
