//! The labels and attributes that stand in for fields, because a released message cannot gain one.
//!
//! There is one enum for each type that carries them. Their keys are sent and stored, so they never change.

pub mod group;

/// The prefix of all labels here. Stack files cannot set labels that have it.
pub const PREFIX: &str = "mesos.";

/// The value of [`TaskLabel::Drain`].
pub const COOPERATIVE: &str = "cooperative";
/// A value of [`ExecutorLabel::BuiltIn`].
pub const BATCH_EXECUTOR: &str = "batch";
/// A value of [`ExecutorLabel::BuiltIn`].
pub const THERMOS_EXECUTOR: &str = "thermos";

/// A label of a `FrameworkInfo`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameworkLabel {
    /// Which program the framework is, such as `marathon`. The master marks offers from other regions for such a framework.
    ///
    /// Set by any framework, so the value alone proves nothing.
    Kind,
    /// The title of the framework's section in the web UI.
    ///
    /// Set by any framework.
    Title,
    /// The framework's namespace in the masters' state store. The master derives a new framework's id from it.
    ///
    /// Set by any framework. The driver's election adds it.
    Namespace,
    /// The framework belongs to a local user without full access. Agents run its tasks as that user, or not at all.
    ///
    /// Set by the master.
    RestrictedUser,
    /// The framework gives its tasks [`TaskLabel::DefaultMem`] where that applies. One that has a [kind](Self::Kind) and
    /// lacks this label is of release 0.6.0.
    ///
    /// Set by the framework library.
    MarksDefaultMem,
}

impl FrameworkLabel {
    /// The key on the wire.
    pub const fn key(self) -> &'static str {
        match self {
            FrameworkLabel::Kind => "mesos.framework",
            FrameworkLabel::Title => "mesos.ui.title",
            FrameworkLabel::Namespace => "mesos.namespace",
            FrameworkLabel::RestrictedUser => "mesos.restricted_user",
            FrameworkLabel::MarksDefaultMem => "mesos.marks_default_mem",
        }
    }
}

/// A label of a `TaskInfo`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskLabel {
    /// With the value [`COOPERATIVE`], a drain leaves the task to its framework.
    ///
    /// Set by any framework. The built-in ones accept it only from users who may drain agents.
    Drain,
    /// With the value `true`, the command executor runs hooks and probes on request.
    ///
    /// Set by any framework.
    Requests,
    /// When the default executor starts and restarts the task, as JSON.
    ///
    /// Set by any framework.
    Lifecycle,
    /// `GROUP` or `GROUP.SERVICE`: the actor nodes of this task get an identity in that group. A task that is not a
    /// command task needs this label and the next two on [its executor](group).
    ///
    /// Set by any framework. Groups of different roles or principals are distinct.
    Group,
    /// The other groups that the task's nodes may talk to, separated by commas.
    ///
    /// Set by any framework.
    Reaches,
    /// With the value `true`, the task may enrol a framework under its group's principal. With `member`, it may enrol one
    /// that has a member's rights for the task's own role and Unix user.
    ///
    /// Set by any framework. In a cluster with users, an administrator must have created the group's principal.
    RunsFramework,
    /// The workload that the task's usage is charged to.
    ///
    /// Set by any framework.
    Workload,
    /// The user that the task's usage is charged to.
    ///
    /// Set by any framework. The master ignores it if the framework belongs to a member.
    Author,
    /// With the value `true`, no user has chosen the task's `mem`. An agent without `--isolation` lets it use free memory.
    ///
    /// Set by any framework.
    DefaultMem,
}

impl TaskLabel {
    /// The key on the wire.
    pub const fn key(self) -> &'static str {
        match self {
            TaskLabel::Drain => "mesos.drain",
            TaskLabel::Requests => "mesos.requests",
            TaskLabel::Lifecycle => "mesos.lifecycle.v1",
            TaskLabel::Group => "mesos.group",
            TaskLabel::Reaches => "mesos.group.reaches",
            TaskLabel::RunsFramework => "mesos.group.framework",
            TaskLabel::Workload => "mesos.workload",
            TaskLabel::Author => "mesos.author",
            TaskLabel::DefaultMem => "mesos.default_mem",
        }
    }
}

/// A label of an `ExecutorInfo`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExecutorLabel {
    /// Selects a built-in executor: [`BATCH_EXECUTOR`] or [`THERMOS_EXECUTOR`].
    ///
    /// Set by any framework. The agent ignores it on a command executor, whose labels are its task's.
    BuiltIn,
}

impl ExecutorLabel {
    /// The key on the wire.
    pub const fn key(self) -> &'static str {
        match self {
            ExecutorLabel::BuiltIn => "mesos.executor",
        }
    }
}

/// A label of a `TaskStatus`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusLabel {
    /// The task's real user, if that is not the requested one.
    ///
    /// Set by the agent, which removes an executor's value.
    User,
    /// The state of a task that has a [lifecycle](TaskLabel::Lifecycle), as JSON.
    ///
    /// Set by the default executor.
    LifecycleReport,
    /// Carries the exit code from a task's actor to the default executor.
    ///
    /// Set by the task's actor.
    ExitCode,
    /// `NAME/VERSION` of the type of the result in the status' data.
    ///
    /// Set by a custom executor's driver.
    Result,
    /// The [digest](crate::images::ImageDigest) of the task's image, in a container of type `MESOS`.
    ///
    /// Set by the agent, which removes an executor's value.
    ImageDigest,
}

impl StatusLabel {
    /// The key on the wire.
    pub const fn key(self) -> &'static str {
        match self {
            StatusLabel::User => "mesos.user",
            StatusLabel::LifecycleReport => "mesos.lifecycle.report.v1",
            StatusLabel::ExitCode => "mesos.lifecycle.exit_code",
            StatusLabel::Result => "mesos.result",
            StatusLabel::ImageDigest => "mesos.image_digest",
        }
    }
}

/// A label of a replica's reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReservationLabel {
    /// The id that the framework had when it made the reservation.
    ///
    /// Set by the framework library.
    FrameworkId,
    /// Identifies the data that a group's volumes hold together.
    ///
    /// Set by the framework library.
    DataSet,
    /// The time of the reservation, in milliseconds since the Unix epoch.
    ///
    /// Set by the framework library.
    Created,
}

impl ReservationLabel {
    /// The key on the wire.
    pub const fn key(self) -> &'static str {
        match self {
            ReservationLabel::FrameworkId => "mesos.framework_id",
            ReservationLabel::DataSet => "mesos.data_set",
            ReservationLabel::Created => "mesos.created",
        }
    }
}

/// A label of a Docker container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DockerLabel {
    /// The agent's work directory. It tells the containers of agents that share an engine apart.
    ///
    /// Set by the agent.
    WorkDir,
}

impl DockerLabel {
    /// The key on the wire.
    pub const fn key(self) -> &'static str {
        match self {
            DockerLabel::WorkDir => "mesos.work_dir",
        }
    }
}

/// An attribute that an offer has besides those of its agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OfferAttribute {
    /// The masters' region, on an offer from another region to a framework that has a [kind](FrameworkLabel::Kind).
    ///
    /// Set by the master.
    MasterRegion,
}

impl OfferAttribute {
    /// The key on the wire.
    pub const fn key(self) -> &'static str {
        match self {
            OfferAttribute::MasterRegion => "@master_region",
        }
    }
}
