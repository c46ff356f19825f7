//! Reads the labels of one port. All text from an app is validated here, before it can reach the configuration.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    str::FromStr,
    time::Duration,
};

use libprocess::{
    collections::Collect,
    time::{hours, millis},
};
use mesos_protocol::units::parse_duration;
use serde_json::Value;

use super::{
    Config,
    claims::{Route, addresses_overlap},
    render::TEMPLATES,
    restrictions::may_restrict,
    services::{Access, Auth, Check, Server, Service},
};
use crate::{items, port, text};

const PREFIX: &str = "HAPROXY_";
const ALLOWED: &str = "BACKEND_NETWORK_ALLOWED_ACL";
const PROXYPASS: &str = "HTTP_BACKEND_PROXYPASS_PATH";

/// The labels `HAPROXY_<n>_<NAME>` that hold a value rather than a template.
pub(super) const LABELS: [&str; 19] = [
    "AUTH",
    ALLOWED,
    "BALANCE",
    "BIND_ADDR",
    "ENABLED",
    "EXCLUSIVE",
    "GROUP",
    PROXYPASS,
    "HTTP_HEALTHCHECK_PATH",
    "MODE",
    "PATH",
    "PORT",
    "REDIRECT_TO_HTTPS",
    "SSL_CERT",
    "STICKY",
    "TIMEOUT_SERVER",
    "TIMEOUT_TUNNEL",
    "USE_HSTS",
    "VHOST",
];
const ALGORITHMS: [&str; 7] = ["roundrobin", "static-rr", "leastconn", "first", "source", "random", "uri"];
const MAX_LIST_ITEMS: usize = 32;
const MIN_TIMEOUT: Duration = millis(1);
const MAX_TIMEOUT: Duration = hours(24);
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// The app's port mappings, or else its port definitions.
pub(super) fn definitions(app: &Value) -> &[Value] {
    let lists = [&app["container"]["portMappings"], &app["container"]["docker"]["portMappings"], &app["portDefinitions"]];
    lists.into_iter().map(items).find(|list| !list.is_empty()).unwrap_or_default()
}

/// The service port of one of the [`definitions`].
pub(super) fn defined_port(definition: &Value) -> Option<u16> {
    port(&definition["servicePort"]).or(port(&definition["port"]))
}

/// Whether a label is meant for a load balancer, even if it is misspelt.
pub(super) fn is_labelled(app: &Value) -> bool {
    app["labels"].as_object().is_some_and(|labels| labels.keys().any(|name| name.to_uppercase().starts_with(PREFIX)))
}

/// Accepts ASCII letters, digits and the characters in `extra`. A leading `-` would be an ACL flag.
fn word(what: &str, value: &str, extra: &str) -> Result<String, String> {
    let is_plain = value.chars().all(|c| c.is_ascii_alphanumeric() || extra.contains(c));
    match is_plain && (1..=255).contains(&value.len()) && !value.starts_with('-') {
        true => Ok(value.to_owned()),
        false => Err(format!("{what} must have 1 to 255 letters, digits or characters of {extra}")),
    }
}

/// Returns an app's id, and the part of HAProxy's section names that it gives. The id may start with the role `*`.
fn id_and_name(app: &Value) -> Result<(String, String), String> {
    let id = text(&app["id"]);
    let plain = match id.strip_prefix("/*/") {
        Some(rest) => format!("/any/{rest}"),
        None => id.to_owned(),
    };
    let name = word("the id", &plain, "/._-")?.trim_start_matches('/').replace('/', "_");
    Ok((id.to_owned(), name))
}

fn path(what: &str, value: &str) -> Result<String, String> {
    word(what, &format!("/{}", value.trim_start_matches('/')), "/._~-%?&=:@+,")
}

/// Reads a host name, `*.DOMAIN` or `*`. Requests are matched without their port.
fn host(value: &str) -> Option<String> {
    let name = match value.rsplit_once(':') {
        Some((name, port)) if port.parse::<u16>().is_ok() => name,
        _ => value,
    };
    let is_valid = name == "*" || word("VHOST", name.strip_prefix("*.").unwrap_or(name), "._-").is_ok();
    is_valid.then(|| name.to_ascii_lowercase())
}

/// Reads `ADDRESS` or `ADDRESS/BITS`.
pub(super) fn network(value: &str) -> Option<String> {
    let Some((address, bits)) = value.split_once('/') else { return Some(value.parse::<IpAddr>().ok()?.to_string()) };
    let (address, bits) = (address.parse::<IpAddr>().ok()?, bits.parse::<u8>().ok()?);
    (bits <= if address.is_ipv4() { 32 } else { 128 }).then(|| format!("{address}/{bits}"))
}

pub(super) fn is_in_groups(groups: &str, config: &Config) -> bool {
    config.group.iter().any(|ours| ours == "*" || groups.split(',').any(|group| group.trim() == ours))
}

/// The load balancer groups that the app or one of its ports names.
pub(super) fn groups_of(app: &Value) -> BTreeSet<String> {
    let mut lists = vec![text(&app["labels"]["HAPROXY_GROUP"]).to_owned()];
    lists.extend((0..definitions(app).len()).map(|index| AppPort { app, index }.groups().to_owned()));
    let groups = lists.iter().flat_map(|list| list.split(',')).map(str::trim);
    groups.filter(|group| !group.is_empty()).map(str::to_owned).collect_set()
}

/// HAProxy binds ports and reads certificates as root, and a wildcard covers the hosts of other roles.
fn check_member_limits(service: &Service) -> Result<(), String> {
    let refused = if service.access.certificate.is_some() {
        "SSL_CERT; use --ssl-certs and VHOST"
    } else if service.has_frontend && service.access.bind.port() < FIRST_UNPRIVILEGED_PORT {
        "a service port below 1024; choose another PORT"
    } else if service.routes.iter().any(|route| route.host == "*") {
        "every host; name its hosts in VHOST"
    } else if service.is_exclusive && service.routes.iter().any(|route| route.host.starts_with('*')) {
        "EXCLUSIVE with *.DOMAIN; name its hosts in VHOST"
    } else {
        return Ok(());
    };
    Err(format!("an app that a role's members can change may not use {refused}"))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readiness {
    /// It does not run yet, or lacks the result of a health check.
    Starting,
    Ready,
    /// It has ended, is being killed or has failed a health check.
    Failed,
}

pub(super) fn readiness(app: &Value, task: &Value) -> Readiness {
    let results = items(&task["healthCheckResults"]);
    // The master may be the only one that cannot reach it. HAProxy's own check decides.
    let is_unreachable = task["state"] == "TASK_UNREACHABLE";
    let is_running = task["state"] == "TASK_RUNNING" || is_unreachable;
    let has_failed = |result: &Value| {
        if is_unreachable { result["consecutiveFailures"] != 0 } else { result["alive"] == false }
    };
    let is_live = is_running || matches!(text(&task["state"]), "TASK_STAGING" | "TASK_STARTING");
    if !is_live || results.iter().any(has_failed) {
        Readiness::Failed
    } else if !is_running || results.len() < items(&app["healthChecks"]).len() {
        Readiness::Starting
    } else {
        Readiness::Ready
    }
}

pub(super) struct AppPort<'a> {
    pub(super) app: &'a Value,
    pub(super) index: usize,
}

impl AppPort<'_> {
    fn full_name(&self, name: &str) -> String {
        format!("{PREFIX}{}_{name}", self.index)
    }

    fn label(&self, name: &str) -> Option<&str> {
        Some(text(&self.app["labels"][self.full_name(name)]).trim()).filter(|value| !value.is_empty())
    }

    fn parsed<T: FromStr>(&self, name: &str, expected: &str) -> Result<Option<T>, String> {
        self.label(name).map(|value| value.parse().map_err(|_| format!("{name} must be {expected}"))).transpose()
    }

    fn flag(&self, name: &str, default: bool) -> Result<bool, String> {
        match self.label(name).map(str::to_lowercase).as_deref() {
            None => Ok(default),
            Some("true" | "t" | "yes" | "y") => Ok(true),
            Some("false" | "f" | "no" | "n") => Ok(false),
            Some(_) => Err(format!("{name} must be true or false")),
        }
    }

    /// A number without a unit counts seconds.
    fn timeout(&self, name: &str) -> Result<Option<Duration>, String> {
        let Some(label) = self.label(name) else { return Ok(None) };
        match label.parse().map(Duration::from_secs).or_else(|_| parse_duration(label)) {
            Ok(timeout) if (MIN_TIMEOUT..=MAX_TIMEOUT).contains(&timeout) => Ok(Some(timeout)),
            _ => Err(format!("{name} must be a time from 1ms to 24h, such as 120s or 5m")),
        }
    }

    fn has_labels(&self) -> bool {
        let prefix = self.full_name("");
        self.app["labels"].as_object().is_some_and(|labels| labels.keys().any(|name| name.starts_with(&prefix)))
    }

    fn has_service_port(&self) -> bool {
        let definition = &definitions(self.app)[self.index];
        self.label("PORT").is_some() || definition["usesHttpPort"] == true || defined_port(definition).is_some()
    }

    /// Whether nothing asks to expose this port, and the app's labels are for its other ports.
    fn is_internal(&self) -> bool {
        let mut ports = (0..definitions(self.app).len()).map(|index| AppPort { app: self.app, index });
        !self.has_labels() && !self.has_service_port() && ports.any(|other| other.has_service_port())
    }

    /// Whether this is the port `call` of a service with actors.
    fn takes_calls(&self) -> bool {
        definitions(self.app)[self.index]["takesCalls"] == true
    }

    fn list(&self, name: &str) -> Vec<&str> {
        let items = self.label(name).unwrap_or_default().split(|c: char| c == ',' || c.is_whitespace());
        items.filter(|item| !item.is_empty()).collect()
    }

    /// The load balancer groups that the port is meant for, separated by commas.
    fn groups(&self) -> &str {
        self.label("GROUP").unwrap_or(text(&self.app["labels"]["HAPROXY_GROUP"]))
    }

    /// The group of the role whose members may have written these labels, such as `/eng/`.
    fn member_group(&self, config: &Config) -> Option<String> {
        let group = format!("/{}/", text(&self.app["role"]));
        (config.has_users && text(&self.app["id"]).starts_with(&group)).then_some(group)
    }

    /// `None` if the port is not meant for this load balancer. An error says why it cannot be exposed.
    pub(super) fn service(&self, config: &Config, warn: &mut impl FnMut(String)) -> Result<Option<Service>, String> {
        if !is_in_groups(self.groups(), config) || !self.flag("ENABLED", true)? {
            return Ok(None);
        }
        if definitions(self.app)[self.index]["protocol"] == "udp" {
            return if self.has_labels() { Err("HAProxy cannot forward UDP".into()) } else { Ok(None) };
        }
        if self.is_internal() {
            return Ok(None);
        }
        let (app_id, name) = id_and_name(self.app)?;
        let access = self.access(config)?;
        let shares_port = self.shares_port(&access, config)?;
        let check = self.check()?;
        let is_http = self.is_http(shares_port, check.as_ref())?;
        if !is_http && access.redirects_to_https && access.certificate.is_none() {
            return Err("REDIRECT_TO_HTTPS cannot be enforced in TCP mode; set MODE to http".into());
        }
        let balance = self.label("BALANCE").unwrap_or(ALGORITHMS[0]).to_owned();
        if !ALGORITHMS.contains(&balance.as_str()) {
            return Err(format!("BALANCE must be one of {}", ALGORITHMS.join(", ")));
        }
        let stripped_prefix =
            self.label(PROXYPASS).map(|prefix| prefix.trim_matches('/')).filter(|prefix| !prefix.is_empty());
        let mut service = Service {
            name: format!("{name}_{}", access.bind.port()),
            apps: vec![app_id],
            index: self.index,
            deployment_group: text(&self.app["labels"]["HAPROXY_DEPLOYMENT_GROUP"]).to_owned(),
            has_frontend: !shares_port,
            routes: self.routes(shares_port.then_some(access.bind.port()), config, warn)?,
            is_exclusive: self.flag("EXCLUSIVE", false)?,
            admits_other_roles: !self.flag("EXCLUSIVE", true)?,
            member_group: self.member_group(config),
            stripped_prefix: stripped_prefix.map(|prefix| word(PROXYPASS, &format!("/{prefix}"), "/._~-@")).transpose()?,
            serves_calls: definitions(self.app)[self.index]["name"] == "call",
            has_actors: is_http && self.takes_calls(),
            server_timeout: self.timeout("TIMEOUT_SERVER")?,
            tunnel_timeout: self.timeout("TIMEOUT_TUNNEL")?,
            sticky: self.flag("STICKY", false)?,
            hsts: self.flag("USE_HSTS", false)?,
            servers: items(&self.app["tasks"]).iter().filter_map(|task| self.server(task, config, warn)).collect_set(),
            overrides: BTreeMap::new(),
            access,
            is_http,
            balance,
            check,
        };
        if service.member_group.is_some() {
            check_member_limits(&service)?;
        }
        self.read_other_labels(&mut service, config, warn)?;
        if service.is_guarded_by_frontend() && !std::mem::take(&mut service.routes).is_empty() {
            warn(format!("ignoring {}: it would bypass the restrictions of the service port", self.full_name("VHOST")));
        }
        let unused = [
            ("STICKY", service.sticky && !is_http, "the port is in TCP mode"),
            ("USE_HSTS", service.hsts && !is_http, "the port is in TCP mode"),
            ("TIMEOUT_SERVER", service.server_timeout.is_some() && !is_http, "the port is in TCP mode; use TIMEOUT_TUNNEL"),
            (PROXYPASS, service.stripped_prefix.is_some() && !is_http, "the port is in TCP mode"),
            (
                "MODE",
                is_http && self.label("MODE").is_some_and(|mode| mode.eq_ignore_ascii_case("tcp")),
                "VHOST and AUTH need HTTP",
            ),
            ("SSL_CERT", shares_port && service.access.certificate.is_some(), "this port uses --ssl-certs"),
        ];
        for (name, _, why) in unused.into_iter().filter(|(_, is_unused, _)| *is_unused) {
            warn(format!("ignoring {}: {why}", self.full_name(name)));
        }
        Ok(Some(service))
    }

    /// Singularity's requests have no port of their own, and set `usesHttpPort`.
    fn service_port(&self, config: &Config) -> Result<u16, String> {
        let definition = &definitions(self.app)[self.index];
        let label = self.parsed("PORT", "a port")?;
        if label.is_none() && definition["usesHttpPort"] == true {
            if config.dont_bind_http_https {
                return Err("it needs --http-port, but the load balancer has --dont-bind-http-https; set PORT".into());
            }
            return Ok(config.http_port);
        }
        let number = label.or(defined_port(definition));
        number.filter(|number| *number != 0).ok_or_else(|| "it has no service port; give it one, or set PORT".into())
    }

    fn access(&self, config: &Config) -> Result<Access, String> {
        let number = self.service_port(config)?;
        if [config.stats_port, config.app_id_port].contains(&number) {
            return Err(format!("the load balancer uses port {number} itself"));
        }
        let ip = if self.label("BIND_ADDR") == Some("*") { None } else { self.parsed("BIND_ADDR", "an IP address")? };
        let networks: Option<BTreeSet<_>> = self.list(ALLOWED).into_iter().map(network).collect();
        let networks = networks.filter(|networks| !networks.is_empty() || self.label(ALLOWED).is_none());
        Ok(Access {
            bind: SocketAddr::new(ip.unwrap_or(config.bind_addr).to_canonical(), number),
            networks: networks.ok_or(format!("{ALLOWED} must list IP addresses, or networks such as 192.0.2.0/24"))?,
            auth: self.auth()?,
            certificate: self.label("SSL_CERT").map(|file| word("SSL_CERT", file, "/._-")).transpose()?,
            redirects_to_https: self.flag("REDIRECT_TO_HTTPS", false)?,
            templates: BTreeMap::new(),
        })
    }

    fn auth(&self) -> Result<Option<Auth>, String> {
        let Some(label) = self.label("AUTH") else { return Ok(None) };
        let (realm, user, hash) = match label.split(':').collect::<Vec<_>>()[..] {
            [user, hash] | ["", user, hash] => (None, user, hash),
            [realm, user, hash] => (Some(word("AUTH's realm", realm, " ._-@/,()!")?), user, hash),
            _ => return Err("AUTH must be realm:user:hash or user:hash".into()),
        };
        Ok(Some(Auth { realm, user: word("AUTH's user", user, "._-@")?, hash: word("AUTH's hash", hash, "$./=")? }))
    }

    /// Whether the service port is one of those for virtual hosts.
    fn shares_port(&self, access: &Access, config: &Config) -> Result<bool, String> {
        let (bind, number) = (access.bind, access.bind.port());
        let is_for_vhosts = number == config.http_port || (number == config.https_port && config.serves_https());
        let listener = SocketAddr::new(config.bind_addr.to_canonical(), number);
        if config.dont_bind_http_https || !is_for_vhosts || !addresses_overlap(bind, listener) {
            return Ok(false);
        }
        let label = if bind != listener && !bind.ip().is_unspecified() {
            "BIND_ADDR"
        } else if number == config.http_port && access.certificate.is_some() {
            "SSL_CERT"
        } else {
            return Ok(true);
        };
        Err(format!("{label} cannot apply to port {number}, which serves the virtual hosts; choose another PORT"))
    }

    fn is_http(&self, shares_port: bool, check: Option<&Check>) -> Result<bool, String> {
        let needs_http = self.label("VHOST").is_some() || self.label("AUTH").is_some();
        match self.label("MODE").map(str::to_lowercase).as_deref() {
            Some("http") => Ok(true),
            Some("tcp") if shares_port && !needs_http => {
                Err("TCP mode cannot share the port of the virtual hosts; choose another PORT".into())
            }
            Some("tcp") => Ok(needs_http),
            Some(_) => Err("MODE must be tcp or http".into()),
            None => Ok(needs_http
                || shares_port
                // In TCP mode, a connection to an instance that is frozen or cut off would stay open for an hour.
                || self.takes_calls()
                || self.flag("STICKY", false)?
                || self.label(PROXYPASS).is_some()
                || check.is_some_and(|check| check.path.is_some())),
        }
    }

    /// A service on a `shared_port` without `VHOST` gets the requests to that port that match no other route.
    fn routes(
        &self,
        shared_port: Option<u16>,
        config: &Config,
        warn: &mut impl FnMut(String),
    ) -> Result<BTreeSet<Route>, String> {
        let (names, mut prefixes) = (self.list("VHOST"), self.list("PATH"));
        if names.len() > MAX_LIST_ITEMS || prefixes.len() > MAX_LIST_ITEMS {
            return Err(format!("VHOST and PATH take at most {MAX_LIST_ITEMS} values each"));
        }
        let ignores_case = prefixes.first() == Some(&"-i");
        if ignores_case {
            prefixes.remove(0);
        }
        if prefixes.iter().any(|prefix| prefix.starts_with('-')) || (prefixes.is_empty() && self.label("PATH").is_some()) {
            return Err("PATH must list path prefixes, optionally after -i".into());
        }
        let mut paths: Vec<_> = prefixes.iter().map(|prefix| path("PATH", prefix)).collect::<Result<_, _>>()?;
        if paths.is_empty() {
            paths.push("/".into());
        }
        let mut hosts = Vec::new();
        for name in &names {
            match host(name) {
                Some(_) if config.dont_bind_http_https => {
                    warn(format!("ignoring {}: the load balancer has --dont-bind-http-https", self.full_name("VHOST")));
                }
                Some(host) => hosts.push((host, None)),
                None => warn(format!("ignoring {name:?} in {}: write a host name or *.DOMAIN", self.full_name("VHOST"))),
            }
        }
        if self.label("VHOST").is_none() && shared_port.is_some() {
            hosts.push(("*".into(), shared_port));
        } else if names.is_empty() && !prefixes.is_empty() {
            warn(format!("ignoring {}: it needs VHOST", self.full_name("PATH")));
        }
        let mut routes = BTreeSet::new();
        for (host, port) in hosts {
            routes.extend(paths.iter().map(|path| Route { host: host.clone(), path: path.clone(), ignores_case, port }));
        }
        Ok(routes)
    }

    /// A health check of another port, or by a command, becomes a TCP check of this port.
    fn check(&self) -> Result<Option<Check>, String> {
        let checks = items(&self.app["healthChecks"]);
        let http = checks.iter().find(|check| {
            let is_here = check["port"].is_null() && check["portIndex"].as_u64().unwrap_or(0) == self.index as u64;
            is_here && text(&check["protocol"]).ends_with("HTTP")
        });
        let target = self.label("HTTP_HEALTHCHECK_PATH").or(http.map(|check| text(&check["path"])));
        let Some(check) = http.or(checks.first()).or(target.map(|_| &Value::Null)) else { return Ok(None) };
        let number = |field: &str, default: u64| check[field].as_u64().unwrap_or(default).min(86_400);
        Ok(Some(Check {
            path: target.map(|target| path("the health check's path", target)).transpose()?,
            interval: number("intervalSeconds", 60).max(1),
            timeout: number("timeoutSeconds", 20).max(1),
            fall: number("maxConsecutiveFailures", 3) + 1,
        }))
    }

    fn server(&self, task: &Value, config: &Config, warn: &mut impl FnMut(String)) -> Option<Server> {
        let is_backup = match readiness(self.app, task) {
            Readiness::Ready => false,
            Readiness::Starting if !config.health_check => true,
            Readiness::Starting | Readiness::Failed => return None,
        };
        let definitions = &definitions(self.app)[..=self.index];
        let has_host_port = |definition: &Value| definition["containerPort"].is_null() || !definition["hostPort"].is_null();
        let (host, number) = match has_host_port(&definitions[self.index]) {
            true => (&task["host"], &task["ports"][definitions.iter().filter(|one| has_host_port(one)).count() - 1]),
            false => (&task["ipAddresses"][0]["ipAddress"], &definitions[self.index]["containerPort"]),
        };
        Some(Server {
            host: word("an instance's host", host.as_str()?, "._-:").map_err(warn).ok()?,
            port: port(number)?,
            is_backup,
        })
    }

    /// Applies the templates, and reports every other label that is not in [`LABELS`].
    fn read_other_labels(
        &self,
        service: &mut Service,
        config: &Config,
        warn: &mut impl FnMut(String),
    ) -> Result<(), String> {
        for (label, value) in self.app["labels"].as_object().into_iter().flatten() {
            let upper_case = label.trim().to_uppercase();
            let Some(rest) = upper_case.strip_prefix(PREFIX) else { continue };
            let (index, name) = match rest.split_once('_') {
                Some((digits, name)) if digits.parse::<usize>().is_ok() => (digits.parse::<usize>().ok(), name),
                _ => (None, rest),
            };
            let restricts = may_restrict(name, text(value));
            let why = match index {
                None if label == "HAPROXY_GROUP" || label.starts_with("HAPROXY_DEPLOYMENT_") => continue,
                None => "its name must start with HAPROXY_<port index>_",
                Some(index) if index >= definitions(self.app).len() => "the app has no port with this index",
                Some(index) if index != self.index => continue,
                Some(_) if *label != self.full_name(name) => "its name is misspelt",
                Some(_) if LABELS.contains(&name) => continue,
                Some(_) if !TEMPLATES.contains(&name) => "it is not supported",
                Some(_) if !config.allow_template_overrides => "it needs --allow-template-overrides",
                Some(_) if service.member_group.is_some() => "an app that a role's members can change may not use it",
                Some(_) if !service.uses_template(name) => "the service does not use this template",
                Some(_) => {
                    service.overrides.insert(name.to_owned(), text(value).to_owned());
                    if restricts {
                        service.access.templates.insert(name.to_owned(), text(value).to_owned());
                    }
                    continue;
                }
            };
            if restricts {
                return Err(format!("the label {label:?} may restrict access, but {why}"));
            }
            warn(format!("ignoring the label {label:?}: {why}"));
        }
        Ok(())
    }
}
