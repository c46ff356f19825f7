//! Singularity's flags.

use std::time::Duration;

use clap::{Args, value_parser};
use mesos_framework::{fetch::check_url, notify::MailFlags};
use mesos_protocol::{flags, units::parse_duration};

/// Singularity's own flags.
#[derive(Args, Clone, Debug)]
#[group(id = "singularity_config")]
pub struct Config {
    /// Attribute that names an agent's rack. An agent without it is in the rack DEFAULT.
    #[arg(long = "rack_attribute", value_name = "NAME", default_value = "rackid")]
    pub(crate) rack_attribute: String,
    /// Keep agents with one of these attributes for the requests that require or allow it.
    #[arg(long = "reserve_agents_with_attributes", value_name = "NAME:VALUE", value_delimiter = ',', value_parser = attribute)]
    pub(crate) reserved_attributes: Vec<(String, String)>,
    /// Number of agents that may be decommissioning at one time.
    #[arg(long = "max_decommissioning_agents", value_name = "NUMBER", default_value_t = 2)]
    pub(crate) max_decommissioning_agents: usize,
    /// Failures within one minute that put a request into cooldown.
    #[arg(long = "cooldown_failures", value_name = "NUMBER", default_value_t = 5, value_parser = value_parser!(u16).range(1..=1000))]
    pub(crate) cooldown_failures: u16,
    /// How long a request in cooldown launches nothing.
    #[arg(long = "cooldown_delay", value_name = "DURATION", default_value = "2mins", value_parser = parse_duration)]
    pub(crate) cooldown_delay: Duration,
    /// Pause a request, and mail its owners, after this many cooldowns in a row; 0 never does.
    #[arg(long = "pause_after_cooldowns", value_name = "NUMBER", default_value_t = 0)]
    pub(crate) pause_after_cooldowns: u32,
    /// The request endpoint of a load balancer with Singularity's API [default: serve `mesos lb --singularity`].
    #[arg(long = "load_balancer_uri", value_name = "URL", value_parser = check_url)]
    pub(crate) load_balancer_uri: Option<String>,
    /// Receives a POST after each step of a deploy with acceptanceMode CHECKS, and decides whether it goes on.
    #[arg(long = "acceptance_hook", value_name = "URL", value_parser = check_url)]
    pub(crate) acceptance_hook: Option<String>,
    /// How long ended tasks, deploys and changes of requests stay in the history, at most.
    #[arg(long = "history_age", value_name = "DURATION", default_value = "14days", value_parser = parse_duration)]
    pub(crate) history_age: Duration,
    #[command(flatten)]
    pub(crate) mail: MailFlags,
}

impl Default for Config {
    fn default() -> Config {
        flags::unsaid()
    }
}

fn attribute(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once(':').filter(|(name, value)| !name.is_empty() && !value.is_empty());
    pair.map(|(name, value)| (name.to_owned(), value.to_owned())).ok_or("write NAME:VALUE")
}
