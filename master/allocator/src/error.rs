//! Why an input was refused. A refused input changes nothing.

use mesos_protocol::ids::{AgentId, FrameworkId};
use mesos_protocol::resources::Resources;
use mesos_protocol::values::Scalar;

/// Why an input was refused. Nothing was changed then.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// The framework was already added.
    #[error("framework {0} already exists; remove it first, or update it instead")]
    FrameworkExists(FrameworkId),
    /// No such framework was added.
    #[error("framework {0} is not known to the allocator; add it first")]
    FrameworkUnknown(FrameworkId),
    /// The agent was already added.
    #[error("agent {0} already exists; remove it first, or update it instead")]
    AgentExists(AgentId),
    /// No such agent was added.
    #[error("agent {0} is not known to the allocator; add it first")]
    AgentUnknown(AgentId),
    /// Resources that should be held lack the role they were offered to.
    #[error("part of {resources} is not allocated to a role; allocate it to the role of its offer")]
    RoleMissing {
        /// The resources in question.
        resources: Box<Resources>,
    },
    /// The framework does not hold what it should give back, convert or use.
    #[error("framework {framework} has {held} on agent {agent}, which does not include {wanted}")]
    NotHeld {
        /// The expected holder.
        framework: FrameworkId,
        /// On which agent.
        agent: AgentId,
        /// What is missing.
        wanted: Box<Resources>,
        /// The framework's offered or allocated resources on the agent.
        held: Box<Resources>,
    },
    /// A weight is not a positive number.
    #[error("the weight {weight} of role {role} must be a positive number, such as 2.5")]
    InvalidWeight {
        /// The role's path.
        role: String,
        /// What was given.
        weight: f64,
    },
    /// Quota can only be set for top-level roles.
    #[error("cannot set quota for the nested role {0}; set it on the top-level role")]
    QuotaForNestedRole(String),
    /// A guarantee or limit exceeds the maximum.
    #[error("the quota {resource}:{amount} of role {role} exceeds the maximum of {resource}:{most}")]
    QuotaTooLarge {
        /// The role.
        role: String,
        /// The resource.
        resource: String,
        /// What was asked for.
        amount: Scalar,
        /// The maximum.
        most: Scalar,
    },
    /// A guarantee is greater than the limit of the same resource.
    #[error(
        "role {role} would be guaranteed {resource}:{guarantee} and limited to {resource}:{limit}; raise the limit or lower the guarantee"
    )]
    GuaranteeAboveLimit {
        /// The role.
        role: String,
        /// The resource.
        resource: String,
        /// What would be guaranteed.
        guarantee: Scalar,
        /// What would be allowed.
        limit: Scalar,
    },
    /// A role already uses more than a limit would allow.
    #[error(
        "role {role} would be limited to {resource}:{limit}, but {resource}:{used} is reserved or allocated to it; free some first, or force the update"
    )]
    LimitBelowUse {
        /// The role.
        role: String,
        /// The resource.
        resource: String,
        /// What would be allowed.
        limit: Scalar,
        /// What is reserved or allocated to it.
        used: Scalar,
    },
    /// More would be guaranteed than the agents have.
    #[error(
        "with the guarantee of role {role}, {resource}:{guaranteed} would be guaranteed, but all agents together have {resource}:{capacity}; lower it, or force the update"
    )]
    GuaranteesAboveCapacity {
        /// The role whose guarantee is too much.
        role: String,
        /// The resource.
        resource: String,
        /// What would be guaranteed to all roles together, as far as they were counted.
        guaranteed: Scalar,
        /// What all agents have, without what is revocable.
        capacity: Scalar,
    },
    /// There is no inverse offer of that framework on the agent to be answered.
    #[error("agent {0} has no maintenance scheduled, so there is no inverse offer to answer")]
    NoUnavailability(AgentId),
}
