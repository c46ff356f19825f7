//! The flags that every framework has.

use std::time::Duration;

use clap::Args;
use mesos_protocol::{
    framework::{FrameworkCapability, FrameworkInfo},
    roles::Role,
    units::parse_duration,
};

use crate::{Descriptor, typed::program::Program};

/// How a framework presents itself to the cluster.
#[derive(Args, Clone, Debug)]
#[group(id = "framework_settings")]
#[non_exhaustive]
pub struct Settings {
    /// Name of the framework in Mesos. Instances with the same name form one group [default: the framework's own name].
    #[arg(long = "framework_name", value_name = "NAME")]
    pub name: Option<String>,
    /// Namespace in the masters' state store [default: the framework's name in Mesos].
    #[arg(long, value_name = "NAME")]
    pub namespace: Option<String>,
    /// Role of workloads that set none.
    #[arg(long, value_name = "ROLE", default_value = "*")]
    pub role: Role,
    /// User that tasks run as, unless they set one [default: the current user].
    #[arg(long, value_name = "NAME")]
    pub user: Option<String>,
    /// Principal of the framework in Mesos.
    #[arg(long, value_name = "NAME")]
    pub principal: Option<String>,
    /// Host name to advertise [default: the IP address].
    #[arg(long, value_name = "NAME")]
    pub hostname: Option<String>,
    /// Link that the master shows for this framework [default: the leader's address].
    #[arg(long = "webui_url", value_name = "URL")]
    pub webui_url: Option<String>,
    /// How long tasks keep running without a leader.
    #[arg(long = "failover_timeout", value_name = "DURATION", default_value = "7days", value_parser = parse_duration)]
    pub failover_timeout: Duration,
    /// Time after which a standby replaces a crashed leader, from 1secs to 1hrs.
    #[arg(long = "lease_ttl", value_name = "DURATION", default_value = "10secs", value_parser = parse_lease_ttl)]
    pub lease_ttl: Duration,
    /// How long declined resources are not offered again. New work clears this.
    #[arg(long = "decline_duration", value_name = "DURATION", default_value = "5secs", value_parser = parse_duration)]
    pub decline_duration: Duration,
    /// Whether tasks keep running when their agent restarts.
    #[arg(skip = true)]
    pub checkpoint: bool,
    /// The build that runs the typed tasks, if there are any.
    #[arg(skip)]
    pub(crate) program: Option<Program>,
    /// Set for a scheduler with a member's rights. The members of this role administer it.
    #[arg(skip)]
    pub(crate) owning_role: Option<Role>,
}

fn parse_lease_ttl(text: &str) -> Result<Duration, String> {
    use mesos_protocol::messages::state::{MAX_LEASE_TTL, MIN_LEASE_TTL};
    let ttl = parse_duration(text).map_err(|error| error.to_string())?;
    if !(MIN_LEASE_TTL..=MAX_LEASE_TTL).contains(&ttl) {
        return Err("expected a duration from 1secs to 1hrs".into());
    }
    Ok(ttl)
}

impl Default for Settings {
    fn default() -> Settings {
        mesos_protocol::flags::unsaid()
    }
}

impl Settings {
    pub(crate) fn name<'a>(&'a self, descriptor: &Descriptor) -> &'a str {
        self.name.as_deref().unwrap_or(descriptor.name)
    }

    pub(crate) fn framework_info(&self, descriptor: &Descriptor, url: String) -> FrameworkInfo {
        let info = descriptor
            .announce(FrameworkInfo::named(self.name(descriptor)))
            .role(self.role.clone())
            .capability(FrameworkCapability::PartitionAware);
        let info = if descriptor.uses_gpus { info.capability(FrameworkCapability::GpuResources) } else { info };
        let info = if descriptor.uses_revocable { info.capability(FrameworkCapability::RevocableResources) } else { info };
        FrameworkInfo {
            checkpoint: self.checkpoint,
            principal: self.principal.clone(),
            hostname: self.hostname.clone(),
            webui_url: Some(self.webui_url.clone().unwrap_or(url)),
            failover_timeout: self.failover_timeout,
            ..info
        }
    }
}
