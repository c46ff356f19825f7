//! Health checks and readiness checks.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct HealthCheck {
    pub(crate) protocol: Protocol,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) port_index: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) port: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) command: Option<Command>,
    pub(crate) grace_period_seconds: u32,
    pub(crate) interval_seconds: u32,
    pub(crate) timeout_seconds: u32,
    /// 0 never kills.
    pub(crate) max_consecutive_failures: u32,
    #[serde(rename = "ignoreHttp1xx")]
    pub(crate) ignore_http_1xx: bool,
    pub(crate) delay_seconds: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ip_protocol: Option<String>,
}

impl Default for HealthCheck {
    fn default() -> HealthCheck {
        HealthCheck {
            protocol: Protocol::default(),
            path: None,
            port_index: None,
            port: None,
            command: None,
            grace_period_seconds: 300,
            interval_seconds: 60,
            timeout_seconds: 20,
            max_consecutive_failures: 3,
            ignore_http_1xx: false,
            delay_seconds: 15,
            ip_protocol: None,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Command {
    pub(crate) value: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Protocol {
    #[default]
    Http,
    Https,
    Tcp,
    Command,
    MesosHttp,
    MesosHttps,
    MesosTcp,
}

impl Protocol {
    /// Whether the task's executor runs the check, and not Marathon.
    pub(crate) fn runs_on_agent(self) -> bool {
        !matches!(self, Protocol::Http | Protocol::Https | Protocol::Tcp)
    }

    pub(crate) fn scheme(self) -> Option<&'static str> {
        match self {
            Protocol::Http | Protocol::MesosHttp => Some("http"),
            Protocol::Https | Protocol::MesosHttps => Some("https"),
            Protocol::Tcp | Protocol::MesosTcp | Protocol::Command => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ReadinessCheck {
    pub(crate) name: String,
    pub(crate) protocol: Protocol,
    pub(crate) path: String,
    pub(crate) port_name: String,
    pub(crate) interval_seconds: u32,
    pub(crate) timeout_seconds: u32,
    pub(crate) http_status_codes_for_ready: Vec<u16>,
    pub(crate) preserve_last_response: bool,
}

impl Default for ReadinessCheck {
    fn default() -> ReadinessCheck {
        ReadinessCheck {
            name: "readinessCheck".into(),
            protocol: Protocol::default(),
            path: "/".into(),
            port_name: "http-api".into(),
            interval_seconds: 30,
            timeout_seconds: 10,
            http_status_codes_for_ready: vec![200],
            preserve_last_response: false,
        }
    }
}
