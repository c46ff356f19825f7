//! The request for a container of any kind. Every way to launch one converts to it.

use std::sync::Arc;

use mesos_module::isolator::Container;
use mesos_protocol::{
    container::{ContainerInfo, ContainerKind},
    ids::ContainerId,
    task::{CommandInfo, Variable, VariableValue},
};

use crate::{
    actors::isolators::Additions,
    control::ContainerLaunch,
    launcher::ContainerConfig,
    plan::{Allocation, Kind},
    pod,
    spec::{ContainerSpec, ExecutorProgram},
};

/// A container to launch. One without an executor has its command as a custom executor.
pub struct Order {
    pub(crate) id: ContainerId,
    pub(crate) kind: Kind,
    pub(crate) spec: ContainerSpec,
    /// Only executors have this.
    pub(crate) executor: Option<ContainerConfig>,
    pub(crate) user: Option<String>,
    /// A task of a group. See [`Program::Exec`](crate::handover::Program::Exec).
    pub(crate) graceful: bool,
    pub(crate) pod: Option<Arc<pod::Request>>,
    pub(crate) privileged: bool,
    pub(crate) restrictions: Restrictions,
    /// Those of isolator modules. They override the agent's and the image's.
    pub(crate) variables: Vec<(String, String)>,
}

/// What the cluster's access policy asks of an executor's container.
#[derive(Clone, Copy, Debug, Default)]
pub struct Restrictions {
    /// Its user must not have uid 0.
    pub forbids_root: bool,
}

impl Order {
    /// The container of an executor.
    pub fn executor(config: ContainerConfig, spec: ContainerSpec) -> Box<Order> {
        Box::new(Order {
            id: config.container_id.clone(),
            kind: Kind::Executor,
            spec,
            user: config.user.clone(),
            executor: Some(config),
            graceful: false,
            pod: None,
            privileged: false,
            restrictions: Restrictions::default(),
            variables: Vec::new(),
        })
    }

    /// Adds what the access policy asks of the container.
    #[must_use]
    pub fn restricted(mut self: Box<Order>, restrictions: Restrictions) -> Box<Order> {
        self.restrictions = restrictions;
        self
    }

    /// A nested or standalone container.
    pub(crate) fn command(launch: ContainerLaunch) -> Box<Order> {
        let ContainerLaunch { id, command, container, resources, limits, session, privileged } = launch;
        let kind = match id.parent() {
            _ if session => Kind::Session,
            Some(_) => Kind::Nested,
            None => Kind::Standalone,
        };
        let user = command.user.clone().filter(|user| !user.is_empty());
        let uris = command.uris.clone();
        let executor = ExecutorProgram::Custom(command);
        let spec = ContainerSpec { executor, uris, container, resources, limits, ..ContainerSpec::default() };
        Box::new(Order {
            id,
            kind,
            spec,
            executor: None,
            user,
            graceful: false,
            pod: None,
            privileged,
            restrictions: Restrictions::default(),
            variables: Vec::new(),
        })
    }

    pub(crate) fn command_info(&self) -> Option<&CommandInfo> {
        match &self.spec.executor {
            ExecutorProgram::Custom(command) => Some(command),
            _ => self.spec.command.as_ref(),
        }
    }

    /// The agent's variables for an executor.
    pub(crate) fn environment(&self) -> &[(String, String)] {
        self.executor.as_ref().map_or(&[], |config| &config.environment)
    }

    pub(crate) fn for_isolators(&self) -> Container {
        let mut container = Container::new(self.id.clone());
        container.framework_id = self.executor.as_ref().map(|config| config.framework_id.clone());
        container.user.clone_from(&self.user);
        container.resources = self.spec.resources.clone();
        container
    }

    /// Adds the volumes and variables of isolator modules.
    pub(crate) fn add(&mut self, additions: Vec<Additions>) {
        for (volumes, variables) in additions {
            if !volumes.is_empty() {
                self.spec.container.get_or_insert_with(|| ContainerInfo::new(ContainerKind::Mesos)).volumes.extend(volumes);
            }
            self.variables.extend(variables);
        }
        // Docker and simulated machines read only the command. Its own variables come last, and so take precedence.
        let command = match &mut self.spec.executor {
            ExecutorProgram::Custom(command) => Some(command),
            _ => self.spec.command.as_mut(),
        };
        if let Some(command) = command {
            let variable = |(name, value)| Variable { name, value: VariableValue::Plain(value) };
            command.environment.splice(..0, self.variables.iter().cloned().map(variable));
        }
    }

    pub(crate) fn allocation(&self) -> Allocation {
        Allocation { resources: self.spec.resources.clone(), limits: self.spec.limits.clone() }
    }
}

/// Omits the values of variables, which can be secrets.
impl std::fmt::Debug for Order {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Order").field("id", &self.id).field("executor", &self.executor).finish_non_exhaustive()
    }
}
