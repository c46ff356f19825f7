//! The sizes at which a container's stdout and stderr are rotated.

use std::io;

use mesos_protocol::task::{CommandInfo, SERVICE_OUTPUT_VARIABLE, VariableValue};
use serde::{Deserialize, Serialize};

use crate::{
    flags::{ContainerFlags, parse_size},
    isolator::refuse,
};

/// For a service, if neither its command nor the agent has a size.
const SERVICE_SIZE: u64 = 50 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rotation {
    /// In bytes.
    pub(crate) size: u64,
    /// The number of old files to keep.
    pub(crate) kept: u8,
}

/// `None` is unlimited.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LogLimits {
    pub(crate) stdout: Option<Rotation>,
    pub(crate) stderr: Option<Rotation>,
}

impl LogLimits {
    /// A command may lower the agent's limit, with the variables of the logrotate module of Mesos.
    pub(crate) fn new(flags: &ContainerFlags, command: Option<&CommandInfo>, is_service: bool) -> io::Result<LogLimits> {
        let is_service = is_service || command.is_some_and(is_marked_as_service);
        let rotation = |name: &str| -> io::Result<Option<Rotation>> {
            let sizes = [own_size(command, name)?, flags.container_log_max_size];
            let size = sizes.into_iter().flatten().min().or(is_service.then_some(SERVICE_SIZE));
            Ok(size.map(|size| Rotation { size, kept: flags.container_log_max_files }))
        };
        Ok(LogLimits {
            stdout: rotation("CONTAINER_LOGGER_MAX_STDOUT_SIZE")?,
            stderr: rotation("CONTAINER_LOGGER_MAX_STDERR_SIZE")?,
        })
    }

    /// The size for a log that holds both streams.
    pub(crate) fn largest(&self) -> Option<u64> {
        [self.stdout, self.stderr].into_iter().flatten().map(|rotation| rotation.size).max()
    }
}

fn is_marked_as_service(command: &CommandInfo) -> bool {
    command.environment.iter().any(|variable| variable.name == SERVICE_OUTPUT_VARIABLE)
}

fn own_size(command: Option<&CommandInfo>, name: &str) -> io::Result<Option<u64>> {
    let variable = command.and_then(|command| command.environment.iter().rfind(|variable| variable.name == name));
    match variable.map(|variable| &variable.value) {
        None => Ok(None),
        Some(VariableValue::Plain(text)) => {
            parse_size(text).map(Some).or_else(|cause| refuse(format!("the variable {name} is invalid: {cause}")))
        }
        Some(VariableValue::Secret(_)) => refuse(format!("the variable {name} must be a plain value, such as 10MB")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_services_rotate_by_default() {
        let size = |arguments: &[&str], is_service| {
            LogLimits::new(&ContainerFlags::from_arguments(arguments).unwrap(), None, is_service).unwrap().largest()
        };
        assert_eq!([size(&[], true), size(&[], false)], [Some(SERVICE_SIZE), None]);
        assert_eq!(size(&["--container_log_max_size=1GB"], true), Some(1 << 30));
    }

    #[test]
    fn a_marked_command_rotates_like_a_service() {
        let command = CommandInfo::shell("").env(SERVICE_OUTPUT_VARIABLE, "true");
        let size = |arguments: &[&str]| {
            LogLimits::new(&ContainerFlags::from_arguments(arguments).unwrap(), Some(&command), false).unwrap().largest()
        };
        assert_eq!(size(&[]), Some(SERVICE_SIZE));
        assert_eq!(size(&["--container_log_max_size=1GB"]), Some(1 << 30));
    }

    #[test]
    fn a_command_only_lowers_the_limit() {
        let sizes = |arguments: &[&str], stdout: &str| {
            let command = CommandInfo::shell("").env("CONTAINER_LOGGER_MAX_STDOUT_SIZE", stdout);
            let limits = LogLimits::new(&ContainerFlags::from_arguments(arguments).unwrap(), Some(&command), false);
            limits.map(|limits| [limits.stdout, limits.stderr].map(|rotation| rotation.map(|rotation| rotation.size >> 10)))
        };
        assert_eq!(sizes(&[], "8KB").unwrap(), [Some(8), None]);
        assert_eq!(sizes(&["--container_log_max_size=16KB"], "8KB").unwrap(), [Some(8), Some(16)]);
        assert_eq!(sizes(&["--container_log_max_size=16KB"], "1GB").unwrap(), [Some(16), Some(16)]);
        for bad in ["1KB", "big", ""] {
            assert!(sizes(&[], bad).unwrap_err().to_string().contains("CONTAINER_LOGGER_MAX_STDOUT_SIZE is invalid"));
        }
    }
}
