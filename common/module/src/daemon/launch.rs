//! A launch as hooks see it, and how their changes are applied.

use std::sync::Arc;

use mesos_access::secrets::HasSecrets;
use mesos_protocol::{
    executor::ExecutorInfo,
    framework::FrameworkInfo,
    ids::{ExecutorId, FrameworkId, TaskId},
    labels::PREFIX,
    messages::executors::{self, RunId},
    task::{CommandInfo, TaskInfo, Variable, VariableValue},
};

use crate::hook::{Changes, Task};

/// A label of an executor, for each of its variables that a hook has changed.
const HOOKED_VARIABLE: &str = "mesos.hooked_variable";

/// For all names and values of one reply.
const MAX_CHANGE_BYTES: usize = 64 << 10;

/// Tasks that start or fail together.
#[derive(Debug)]
pub enum Launch {
    Command { after_ping: u64, framework: Box<FrameworkInfo>, task: Box<TaskInfo> },
    Executor(Box<executors::Launch>),
}

impl Launch {
    pub fn framework(&self) -> &FrameworkInfo {
        match self {
            Launch::Command { framework, .. } => framework,
            Launch::Executor(launch) => &launch.framework,
        }
    }

    pub fn tasks(&self) -> &[TaskInfo] {
        match self {
            Launch::Command { task, .. } => std::slice::from_ref(task),
            Launch::Executor(launch) => &launch.tasks,
        }
    }

    pub fn is_group(&self) -> bool {
        matches!(self, Launch::Executor(launch) if launch.is_group)
    }

    pub fn is_of(&self, framework_id: &FrameworkId) -> bool {
        self.framework().id.as_ref() == Some(framework_id)
    }

    pub fn has_task(&self, framework_id: &FrameworkId, task_id: &TaskId) -> bool {
        self.is_of(framework_id) && self.tasks().iter().any(|task| task.task_id == *task_id)
    }

    pub fn has_executor(&self, framework_id: &FrameworkId, executor_id: &ExecutorId) -> bool {
        let own = match self {
            Launch::Command { task, .. } => task.executor_id(),
            Launch::Executor(launch) => launch.executor.executor_id.clone(),
        };
        self.is_of(framework_id) && own == *executor_id
    }

    /// The executor run that this launch starts.
    pub fn started_run(&self) -> Option<&RunId> {
        match self {
            Launch::Executor(launch) if launch.starts_executor => Some(&launch.run),
            _ => None,
        }
    }

    pub(super) fn for_hooks(&self) -> Vec<Arc<Task>> {
        let mut tasks = Vec::new();
        for task in self.tasks() {
            let mut info = TaskInfo { data: None, ..task.clone() };
            info.conceal();
            if let Launch::Executor(launch) = self {
                let mut executor = ExecutorInfo { data: None, ..launch.executor.clone() };
                executor.conceal();
                info.executor = Some(Box::new(executor));
            }
            tasks.push(Arc::new(Task { info, framework: self.framework().clone() }));
        }
        tasks
    }

    /// Applies changes to the tasks with these indices.
    pub fn apply(&mut self, changes: &[(usize, Changes)]) {
        for (index, changes) in changes {
            match self {
                Launch::Command { task, .. } => changes.apply(task, None),
                Launch::Executor(launch) => changes.apply(&mut launch.tasks[*index], Some(&mut launch.executor)),
            }
        }
    }
}

pub(crate) fn check_variable(name: &str, value: &str) -> Result<(), String> {
    if name.is_empty() || name.contains(['=', '\0']) || value.contains('\0') {
        return Err(format!("the variable {name:.100?} has an invalid name, or a NUL in its value"));
    }
    Ok(())
}

impl Changes {
    pub(super) fn check(&self) -> Result<(), String> {
        if let Some(key) = self.labels.keys().find(|key| key.starts_with(PREFIX)) {
            return Err(format!("the label {key:.100} is reserved, like all that start with {PREFIX}"));
        }
        for (name, value) in &self.variables {
            check_variable(name, value.as_deref().unwrap_or_default())?;
        }
        let all = self.labels.iter().chain(&self.variables);
        if all.map(|(name, value)| name.len() + value.as_ref().map_or(0, String::len)).sum::<usize>() > MAX_CHANGE_BYTES {
            return Err(format!("they have more than {MAX_CHANGE_BYTES} bytes"));
        }
        Ok(())
    }

    /// Applies them to a task that holds its own executor.
    pub(crate) fn apply_to(&self, task: &mut TaskInfo) {
        let mut executor = task.executor.take();
        self.apply(task, executor.as_deref_mut());
        task.executor = executor;
    }

    fn apply(&self, task: &mut TaskInfo, executor: Option<&mut ExecutorInfo>) {
        task.labels = task.labels.iter().filter(|label| !self.labels.contains_key(&label.key)).cloned().collect();
        for (key, value) in &self.labels {
            if let Some(value) = value {
                task.labels = std::mem::take(&mut task.labels).with(key, value);
            }
        }
        if let Some(command) = &mut task.command {
            self.set_variables(command);
        } else if let Some(ExecutorInfo { command: Some(command), labels, .. }) = executor {
            self.set_variables(command);
            for name in self.variables.keys() {
                *labels = std::mem::take(labels).with(HOOKED_VARIABLE, name);
            }
        }
    }

    fn set_variables(&self, command: &mut CommandInfo) {
        command.environment.retain(|variable| !self.variables.contains_key(&variable.name));
        for (name, value) in &self.variables {
            if let Some(value) = value {
                command.environment.push(Variable { name: name.clone(), value: VariableValue::Plain(value.clone()) });
            }
        }
    }
}

/// Whether a framework has repeated the description of a running executor. After a failover, the master has the description
/// from the agent, with the changes of hooks.
pub fn is_same_executor(running: &ExecutorInfo, repeated: &ExecutorInfo) -> bool {
    if running == repeated {
        return true;
    }
    let hooked = running.labels.iter().filter(|label| label.key == HOOKED_VARIABLE);
    let hooked = Vec::from_iter(hooked.filter_map(|label| label.value.as_ref()));
    let without_changes = |executor: &ExecutorInfo| {
        let mut executor = executor.clone();
        executor.labels = executor.labels.iter().filter(|label| label.key != HOOKED_VARIABLE).cloned().collect();
        if let Some(command) = &mut executor.command {
            command.environment.retain(|variable| !hooked.contains(&&variable.name));
        }
        executor
    };
    without_changes(running) == without_changes(repeated)
}
