//! The flags that turn lending on.

use crate::Config;

/// The name of the built-in estimator and controller. In Mesos, these flags name modules.
const BUILT_IN: &str = "usage";

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct LendingFlags {
    /// With "usage", offer idle CPU and memory as revocable resources, and take them back when regular tasks need them.
    /// Other values have no effect.
    #[arg(long = "resource_estimator", env = "MESOS_RESOURCE_ESTIMATOR", value_name = "NAME")]
    resource_estimator: Option<String>,

    /// Evicts revocable tasks. Only "usage" exists, which --resource_estimator=usage turns on.
    #[arg(long = "qos_controller", env = "MESOS_QOS_CONTROLLER", value_name = "NAME")]
    qos_controller: Option<String>,
}

impl LendingFlags {
    pub(crate) fn estimates(&self) -> bool {
        self.resource_estimator.as_deref() == Some(BUILT_IN)
    }

    pub(super) fn warn_of_modules(&self) {
        for (flag, value) in [("resource_estimator", &self.resource_estimator), ("qos_controller", &self.qos_controller)] {
            if let Some(module) = value.as_deref().filter(|name| *name != BUILT_IN) {
                tracing::warn!("ignoring --{flag}={module}: modules cannot be loaded; --{flag}={BUILT_IN} is built in");
            }
        }
    }
}

impl Config {
    /// Checks that `--resource_estimator` and `--qos_controller` fit the other flags.
    pub fn check_lending(&self) -> Result<(), &'static str> {
        let estimates = self.lending.estimates();
        if self.lending.qos_controller.as_deref() == Some(BUILT_IN) && !estimates {
            Err("--qos_controller=usage needs the estimator's measurements; add --resource_estimator=usage")
        } else if estimates && self.oversubscribed_resources.is_some() {
            Err("--resource_estimator=usage and --oversubscribed_resources both set the revocable resources; remove one")
        } else if estimates && !self.containers().isolates_cpu_and_memory() {
            Err(
                "--resource_estimator=usage needs cgroups to protect regular tasks; add cgroups/cpu,cgroups/mem to --isolation",
            )
        } else {
            Ok(())
        }
    }
}
