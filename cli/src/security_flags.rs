//! The flags for ACLs, the firewall, rate limits, and the authentication of agents, frameworks and executors.

use std::sync::Arc;

use clap::{ArgAction, Args};
use libprocess::{Node, Role, http::DisabledEndpoints};
use mesos_http::{
    acl::Acls,
    security::{ExecutorTokens, RateLimits, Security},
};
use serde::Deserialize;

use crate::http_flags::{self, HttpFlags, Scheme};

/// For masters and agents.
#[derive(Args, Clone, Debug)]
pub(crate) struct AccessFlags {
    /// Access control lists, as JSON or a file. Without them, every caller that has access may do everything.
    #[arg(long, value_name = "JSON")]
    acls: Option<String>,

    /// Endpoints to disable, as JSON or a file: `{"disabled_endpoints": {"paths": ["/files/browse"]}}`.
    #[arg(long = "firewall_rules", value_name = "JSON")]
    firewall_rules: Option<String>,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct MasterSecurityFlags {
    /// Admit only agents that authenticate, with --credential or with a certificate that names a principal.
    #[arg(long = "authenticate_agents", value_name = "BOOL", default_value_t = false, num_args = 0..=1,
          default_missing_value = "true", action = ArgAction::Set)]
    authenticate_agents: bool,

    /// Admit only frameworks that authenticate. For the HTTP scheduler API, see --authenticate_http_frameworks.
    #[arg(long = "authenticate_frameworks", value_name = "BOOL", default_value_t = false, num_args = 0..=1,
          default_missing_value = "true", action = ArgAction::Set)]
    authenticate_frameworks: bool,

    /// Require HTTP authentication for the scheduler API.
    #[arg(long = "authenticate_http_frameworks", value_name = "BOOL", default_value_t = false, num_args = 0..=1,
          default_missing_value = "true", action = ArgAction::Set)]
    authenticate_http_frameworks: bool,

    /// Comma-separated authentication schemes for the scheduler API, tried in order.
    #[arg(
        long = "http_framework_authenticators",
        value_name = "NAMES",
        value_enum,
        value_delimiter = ',',
        default_value = "basic"
    )]
    http_framework_authenticators: Vec<Scheme>,

    /// Limits on the calls of frameworks, as JSON or a file: `{"limits": [{"principal": NAME, "qps": 50}]}`.
    #[arg(long = "rate_limits", value_name = "JSON")]
    rate_limits: Option<String>,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct AgentSecurityFlags {
    /// Give each custom executor a token signed with --jwt_secret_key, and require it on the executor API.
    #[arg(long = "authenticate_http_executors", value_name = "BOOL", default_value_t = false, num_args = 0..=1,
          default_missing_value = "true", action = ArgAction::Set)]
    authenticate_http_executors: bool,
}

/// The security flags that only one daemon has.
#[derive(Clone, Debug)]
pub(crate) enum DaemonSecurity {
    Master(MasterSecurityFlags),
    Agent(AgentSecurityFlags),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Firewall {
    disabled_endpoints: Option<Paths>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Paths {
    #[serde(default)]
    paths: Vec<String>,
}

fn disabled_endpoints(text: &str) -> Result<Vec<String>, String> {
    let firewall: Firewall = serde_json::from_str(text)
        .map_err(|error| format!(r#"{error}; write {{"disabled_endpoints": {{"paths": ["/files/browse"]}}}}"#))?;
    let paths = firewall.disabled_endpoints.map(|disabled| disabled.paths).unwrap_or_default();
    Ok(paths.iter().map(|path| format!("/{}", path.trim_matches('/'))).collect())
}

/// Parses a flag's JSON. An empty value is an error, because it is what a truncated file looks like.
fn parse<T>(flag: &str, text: Option<&String>, read: impl Fn(&str) -> Result<T, String>) -> Result<Option<T>, String> {
    let read = |text: &String| match text.starts_with('{') {
        true => read(text),
        false => Err("expected a JSON object, or the absolute path of a file that holds one".to_owned()),
    };
    text.map(read).transpose().map_err(|why| format!("--{flag}: {why}"))
}

impl AccessFlags {
    /// Installs all security settings. Call it before the node accepts connections.
    pub(crate) fn install(&self, daemon: &DaemonSecurity, http: &HttpFlags, node: &Node) -> Result<(), String> {
        let mut security = Security::default();
        security.acls = parse("acls", self.acls.as_ref(), str::parse::<Acls>)?.map(Arc::new);
        security.disabled_endpoints =
            parse("firewall_rules", self.firewall_rules.as_ref(), disabled_endpoints)?.unwrap_or_default();
        security.credentials = http.credentials()?;
        let role = match daemon {
            DaemonSecurity::Master(flags) => {
                security.authenticate_agents = flags.authenticate_agents;
                security.authenticate_frameworks = flags.authenticate_frameworks;
                security.rate_limits = parse("rate_limits", flags.rate_limits.as_ref(), str::parse::<RateLimits>)?;
                if flags.authenticate_http_frameworks {
                    let schemes = &flags.http_framework_authenticators;
                    security.scheduler_authenticator = Some(http.authenticator("mesos-master-scheduler", schemes, node)?);
                }
                if security.credentials.is_empty() && (flags.authenticate_agents || flags.authenticate_frameworks) {
                    tracing::warn!(
                        "--credentials is not set, so only nodes whose certificates name a principal can authenticate"
                    );
                }
                Role::Master
            }
            DaemonSecurity::Agent(flags) => {
                if flags.authenticate_http_executors {
                    let key = http.jwt_key("--authenticate_http_executors")?;
                    let tokens =
                        ExecutorTokens::new(&key, node.clock()).map_err(|why| format!("--jwt_secret_key: {why}"))?;
                    security.executor_tokens = Some(tokens);
                }
                Role::Agent
            }
        };
        let configured = http.configured_authenticator(&http_flags::realms(role)[0], node);
        if security.acls.is_some() {
            security.optional_authenticator = configured.clone()?;
        }
        // Where a flag needs these secrets, it has already reported what is wrong with them.
        security.own_authenticator = configured.unwrap_or_default();
        // This one answers before authentication. The gate then covers the other spellings of each path.
        node.install_firewall(vec![Arc::new(DisabledEndpoints::new(security.disabled_endpoints.clone()))]);
        node.set_gate(security);
        Ok(())
    }
}
