//! The agent's flags: names, defaults and meaning as in Mesos.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::ArgAction;
use mesos_protocol::attributes::Attributes;
use mesos_protocol::flags;
use mesos_protocol::roles::Role;
use mesos_protocol::units::parse_duration;

/// Flags of an agent. Address and keys belong to its node.
#[derive(clap::Args, Clone, Debug)]
pub struct Flags {
    /// The master: host or host:port [port: 5050].
    #[arg(long, env = "MESOS_MASTER", value_name = "HOST:PORT")]
    pub master: Option<String>,

    /// Directory for sandboxes and agent state, such as /var/lib/mesos. Required.
    #[arg(long = "work_dir", env = "MESOS_WORK_DIR", value_name = "DIR")]
    pub work_dir: Option<PathBuf>,

    /// Resources to offer: `cpus:4;mem:1024;ports:[31000-32000]`, or a JSON array. Omitted cpus, mem, disk and ports are
    /// detected.
    #[arg(long, env = "MESOS_RESOURCES", value_name = "LIST")]
    pub resources: Option<String>,

    /// Role for resources that do not name one.
    #[arg(long = "default_role", env = "MESOS_DEFAULT_ROLE", value_name = "ROLE", default_value = "*")]
    pub default_role: Role,

    /// Attributes of the agent, such as `rack:r2;os:linux`.
    #[arg(long, env = "MESOS_ATTRIBUTES", value_name = "LIST")]
    pub attributes: Option<Attributes>,

    /// Host name that the agent reports [default: see --hostname_lookup].
    #[arg(long, env = "MESOS_HOSTNAME", value_name = "NAME")]
    pub hostname: Option<String>,

    /// Without --hostname, report the reverse DNS name of the agent's address, or else the machine's name. If false, report
    /// the IP address.
    #[arg(long = "hostname_lookup", env = "MESOS_HOSTNAME_LOOKUP", value_name = "BOOL", default_value_t = true,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub hostname_lookup: bool,

    /// Maximum random delay before the first registration attempt. It doubles with each retry, up to 1mins. An agent that a
    /// new leader invites does not wait.
    #[arg(long = "registration_backoff_factor", env = "MESOS_REGISTRATION_BACKOFF_FACTOR", value_name = "DURATION",
          default_value = "1secs", value_parser = parse_duration)]
    pub registration_backoff_factor: Duration,

    /// Time for an executor to register before its container is destroyed. Downloads and image pulls do not count.
    #[arg(long = "executor_registration_timeout", env = "MESOS_EXECUTOR_REGISTRATION_TIMEOUT", value_name = "DURATION",
          default_value = "1mins", value_parser = parse_duration)]
    pub executor_registration_timeout: Duration,

    /// Time for an executor to shut down before its container is destroyed.
    #[arg(long = "executor_shutdown_grace_period", env = "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", value_name = "DURATION",
          default_value = "5secs", value_parser = parse_duration)]
    pub executor_shutdown_grace_period: Duration,

    /// Environment variables for every executor, as a JSON object of strings.
    #[arg(long = "executor_environment_variables", env = "MESOS_EXECUTOR_ENVIRONMENT_VARIABLES", value_name = "JSON",
          value_parser = parse_variables)]
    pub executor_environment_variables: Option<BTreeMap<String, String>>,

    /// Run each task as the user that it or its framework names. Requires root.
    #[arg(long = "switch_user", env = "MESOS_SWITCH_USER", value_name = "BOOL", default_value_t = true,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub switch_user: bool,

    /// Injected faults, for tests.
    #[arg(skip)]
    #[doc(hidden)]
    pub planted: Planted,
}

/// Faults that tests inject. No flag or variable sets them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Planted {
    /// An update is sent once, whether it is acknowledged or not.
    pub sends_once: bool,
}

fn parse_variables(text: &str) -> Result<BTreeMap<String, String>, String> {
    serde_json::from_str(text)
        .map_err(|error| format!("{error}; write a JSON object of strings, such as {{\"LANG\":\"C\"}}"))
}

impl Flags {
    /// Validates the flags, and returns the master's address and the absolute work directory.
    ///
    /// # Errors
    /// The message says which flag to set.
    pub fn check(&self) -> Result<(String, PathBuf), String> {
        let master = self.master.clone().filter(|master| !master.is_empty());
        let master = master.ok_or("an agent needs a master to register with: set --master=HOST:PORT")?;
        let master = mesos_detector::Detector::new(&master)
            .and_then(mesos_detector::Detector::without_urls)
            .map_err(|error| format!("--master: {error}"))?
            .spec();
        let work_dir = self.work_dir.clone().filter(|work_dir| !work_dir.as_os_str().is_empty());
        let work_dir =
            work_dir.ok_or("an agent needs a directory for its sandboxes: set --work_dir, for instance /var/lib/mesos")?;
        let work_dir = std::path::absolute(&work_dir)
            .map_err(|error| format!("cannot resolve --work_dir={}: {error}", work_dir.display()))?;
        self.hostname.iter().try_for_each(|name| flags::check_name("--hostname", name))?;
        for attribute in self.attributes.iter().flatten() {
            flags::check_name("--attributes", &attribute.to_string())?;
        }
        self.resources.iter().try_for_each(|text| crate::resources::check(text, &self.default_role))?;
        Ok((master, work_dir))
    }
}

/// The values of an empty command line.
impl Default for Flags {
    fn default() -> Flags {
        flags::unsaid()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Flags, String> {
        flags::read(line).map_err(|error| error.to_string())
    }

    #[test]
    fn nothing_said_means_the_defaults_of_mesos() {
        let flags = parse("").unwrap();
        assert_eq!(flags.registration_backoff_factor, Duration::from_secs(1));
        assert_eq!(flags.executor_registration_timeout, Duration::from_secs(60));
        assert_eq!(flags.executor_shutdown_grace_period, Duration::from_secs(5));
        assert!(flags.switch_user && flags.default_role == Role::any());
    }

    #[test]
    fn what_is_missing_is_named_with_what_to_do() {
        let check = |line: &str| parse(line).unwrap().check();
        assert!(check("--work_dir=/tmp/w").unwrap_err().contains("--master"));
        assert!(check("--master=here:5050").unwrap_err().contains("/var/lib/mesos"));
        for wrong in ["here:", ":5050", "here:0", "here:70000", "zk://here:2181"] {
            assert!(check(&format!("--work_dir=/tmp/w --master={wrong}")).unwrap_err().contains("HOST:PORT"), "{wrong}");
        }
        assert_eq!(check("--master=here:5050 --work_dir=w").unwrap().1, std::env::current_dir().unwrap().join("w"));
        for (said, meant) in [("h:1", "h:1"), ("h", "h:5050"), ("10.0.0.1", "10.0.0.1:5050"), ("::1", "[::1]:5050")] {
            let checked = check(&format!("--master={said} --work_dir=/w"));
            assert_eq!(checked.unwrap(), (meant.to_owned(), PathBuf::from("/w")));
        }
    }

    #[test]
    fn flags_are_read_with_their_units() {
        let line = "--attributes=rack:r2 --executor_shutdown_grace_period=500ms --switch_user=false \
                    --executor_environment_variables={\"A\":\"1\"}";
        let flags = parse(line).unwrap();
        assert_eq!(flags.attributes.unwrap().to_string(), "rack:r2");
        assert_eq!(flags.executor_shutdown_grace_period, Duration::from_millis(500));
        assert_eq!((flags.switch_user, flags.executor_environment_variables.unwrap()["A"].as_str()), (false, "1"));
        assert!(parse("--executor_environment_variables={\"A\":1}").unwrap_err().contains("JSON object"));
    }
}
