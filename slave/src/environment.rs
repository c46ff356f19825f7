//! The environment of executors.

use std::{collections::BTreeMap, net::SocketAddr, path::Path, sync::LazyLock, time::Duration};

use mesos_protocol::{
    ids::{AgentId, ContainerId, ExecutorId, FrameworkId},
    units::display_duration,
};

/// The default `PATH`.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The executor that the environment is for.
#[derive(Clone, Copy)]
pub(crate) struct Whose<'a> {
    pub(crate) framework_id: &'a FrameworkId,
    pub(crate) executor_id: &'a ExecutorId,
    pub(crate) container_id: &'a ContainerId,
    pub(crate) agent_id: &'a AgentId,
    pub(crate) agent: SocketAddr,
    pub(crate) sandbox: &'a Path,
    pub(crate) shutdown_grace_period: Duration,
    /// Set if the executor is checkpointed.
    pub(crate) recovery_timeout: Option<Duration>,
    /// Selects a built-in executor other than the command executor.
    pub(crate) executor_type: Option<&'static str>,
}

/// The `PATH` of executors.
pub(crate) fn search_path(flag: Option<&BTreeMap<String, String>>) -> String {
    flag.and_then(|variables| variables.get("PATH")).map_or(PATH, String::as_str).to_owned()
}

/// An executor's environment, by name: the variables of the agent's flag, overridden by the standard ones.
pub(crate) fn of_executor(whose: Whose<'_>, flag: Option<&BTreeMap<String, String>>) -> Vec<(String, String)> {
    let sandbox = whose.sandbox.to_string_lossy();
    let mut variables = flag.cloned().unwrap_or_default();
    variables.insert("PATH".to_owned(), search_path(flag));
    for (name, value) in [
        ("MESOS_FRAMEWORK_ID", whose.framework_id.to_string()),
        ("MESOS_EXECUTOR_ID", whose.executor_id.to_string()),
        (mesos_containerizer::process::CONTAINER_ID, whose.container_id.to_string()),
        ("MESOS_DIRECTORY", sandbox.to_string()),
        ("MESOS_SANDBOX", sandbox.to_string()),
        ("MESOS_SLAVE_ID", whose.agent_id.to_string()),
        ("MESOS_SLAVE_PID", format!("slave(1)@{}", whose.agent)),
        ("MESOS_AGENT_ENDPOINT", whose.agent.to_string()),
        ("MESOS_CHECKPOINT", u8::from(whose.recovery_timeout.is_some()).to_string()),
        ("MESOS_HTTP_COMMAND_EXECUTOR", "0".to_owned()),
        ("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", display_duration(whose.shutdown_grace_period)),
        ("LIBPROCESS_PORT", "0".to_owned()),
    ] {
        variables.insert(name.to_owned(), value);
    }
    if let Some(timeout) = whose.recovery_timeout {
        variables.insert("MESOS_RECOVERY_TIMEOUT".to_owned(), display_duration(timeout));
        variables.insert("MESOS_SUBSCRIPTION_BACKOFF_MAX".to_owned(), "2secs".to_owned());
    }
    if let Some(executor_type) = whose.executor_type {
        variables.insert("MESOS_EXECUTOR_TYPE".to_owned(), executor_type.to_owned());
    }
    variables.into_iter().collect()
}

/// Tells a Java executor where `libmesos.so` is, unless the agent's flag does.
pub(crate) fn add_java_library(environment: &mut Vec<(String, String)>) {
    const VARIABLE: &str = "MESOS_NATIVE_JAVA_LIBRARY";
    static LIBRARY: LazyLock<Option<String>> =
        LazyLock::new(|| std::env::var(VARIABLE).ok().or_else(|| library_of(&std::env::current_exe().ok()?)));
    if environment.iter().all(|(name, _)| name != VARIABLE) {
        environment.extend(LIBRARY.clone().map(|path| (VARIABLE.to_owned(), path)));
    }
}

/// The library is beside the program in a build, and in the prefix's `lib` in an installation.
fn library_of(program: &Path) -> Option<String> {
    let candidates = ["libmesos.so", "../lib/libmesos.so"].map(|name| program.with_file_name(name));
    let found = candidates.iter().find_map(|path| path.canonicalize().ok())?;
    found.into_os_string().into_string().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn executors_are_told_who_they_are_and_the_flag_cannot_say_otherwise() {
        let whose = Whose {
            framework_id: &FrameworkId::new("c-0001").unwrap(),
            executor_id: &ExecutorId::new("web.1").unwrap(),
            container_id: &ContainerId::new("run-1").unwrap(),
            agent_id: &AgentId::new("c-S1").unwrap(),
            agent: "10.0.0.7:5051".parse().unwrap(),
            sandbox: Path::new("/var/lib/mesos/s"),
            shutdown_grace_period: Duration::from_secs(5),
            recovery_timeout: None,
            executor_type: None,
        };
        let flag = [("LANG", "C"), ("MESOS_SLAVE_ID", "other")].map(|(name, value)| (name.to_owned(), value.to_owned()));
        let variables: BTreeMap<_, _> = of_executor(whose, Some(&flag.into())).into_iter().collect();
        let shown: Vec<_> = variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(
            shown,
            [
                "LANG=C",
                "LIBPROCESS_PORT=0",
                "MESOS_AGENT_ENDPOINT=10.0.0.7:5051",
                "MESOS_CHECKPOINT=0",
                "MESOS_CONTAINER_ID=run-1",
                "MESOS_DIRECTORY=/var/lib/mesos/s",
                "MESOS_EXECUTOR_ID=web.1",
                "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD=5secs",
                "MESOS_FRAMEWORK_ID=c-0001",
                "MESOS_HTTP_COMMAND_EXECUTOR=0",
                "MESOS_SANDBOX=/var/lib/mesos/s",
                "MESOS_SLAVE_ID=c-S1",
                "MESOS_SLAVE_PID=slave(1)@10.0.0.7:5051",
                &format!("PATH={PATH}"),
            ]
        );
    }
}
