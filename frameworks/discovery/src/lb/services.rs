//! Selects the service ports to expose. All text from an app is validated here, before it can reach the configuration.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    str::FromStr,
};

use serde_json::Value;

use super::{Config, render::TEMPLATES};
use crate::{items, port, text};

/// The labels `HAPROXY_<n>_<NAME>` that hold a value rather than a template.
const LABELS: &str = "AUTH BALANCE BIND_ADDR ENABLED GROUP HTTP_HEALTHCHECK_PATH MODE PATH PORT REDIRECT_TO_HTTPS SSL_CERT STICKY \
                      USE_HSTS VHOST";
const ALGORITHMS: [&str; 7] = ["roundrobin", "static-rr", "leastconn", "first", "source", "random", "uri"];

/// One service port of an app.
#[derive(Debug)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) app_id: String,
    pub(super) bind: SocketAddr,
    pub(super) is_http: bool,
    pub(super) balance: String,
    pub(super) vhosts: Vec<String>,
    pub(super) paths: Vec<String>,
    pub(super) sticky: bool,
    pub(super) redirect_to_https: bool,
    pub(super) hsts: bool,
    pub(super) certificate: Option<String>,
    /// A user and a crypt(3) hash.
    pub(super) auth: Option<(String, String)>,
    pub(super) check: Option<Check>,
    pub(super) servers: BTreeSet<Server>,
    /// Empty unless the operator allows them.
    pub(super) overrides: BTreeMap<String, String>,
    deployment_group: String,
}

#[derive(Debug)]
pub(super) struct Check {
    pub(super) path: Option<String>,
    pub(super) interval: u64,
    pub(super) timeout: u64,
    pub(super) fall: u64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Server {
    pub(super) host: String,
    pub(super) port: u16,
    /// It is starting, and gets requests only if all other servers are down.
    pub(super) is_backup: bool,
}

/// Returns the services in the order of their apps' ids, and a warning for everything that was left out.
pub(super) fn select(snapshot: &Value, config: &Config) -> (Vec<Service>, BTreeSet<String>) {
    let (mut services, mut warnings) = (Vec::<Service>::new(), BTreeSet::new());
    let mut owners: BTreeMap<u16, Vec<usize>> = BTreeMap::new();
    let mut apps: Vec<_> = items(&snapshot["apps"]).iter().collect();
    apps.sort_by_key(|app| text(&app["id"]));
    for port in apps.into_iter().flat_map(|app| (0..definitions(app).len()).map(move |index| AppPort { app, index })) {
        let mut warn = |why: String| _ = warnings.insert(format!("app {} port {}: {why}", port.app["id"], port.index));
        let service = port.service(config, &mut warn);
        let Ok(Some(mut service)) = service.map_err(|why| warn(format!("not exposed: {why}"))) else { continue };
        let (owners, ip) = (owners.entry(service.bind.port()).or_default(), service.bind.ip());
        let clashes = |other: &Service| {
            other.name == service.name || other.bind.ip() == ip || other.bind.ip().is_unspecified() || ip.is_unspecified()
        };
        match owners.iter().find(|owner| clashes(&services[**owner])).map(|owner| &mut services[*owner]) {
            Some(owner) if !owner.deployment_group.is_empty() && owner.deployment_group == service.deployment_group => {
                owner.servers.append(&mut service.servers);
            }
            Some(owner) => warn(format!("not exposed: {} already uses port {}", owner.app_id, service.bind.port())),
            None => {
                owners.push(services.len());
                services.push(service);
            }
        }
    }
    (services, warnings)
}

/// The app's port mappings, or else its port definitions.
fn definitions(app: &Value) -> &[Value] {
    let lists = [&app["container"]["portMappings"], &app["container"]["docker"]["portMappings"], &app["portDefinitions"]];
    lists.into_iter().map(items).find(|list| !list.is_empty()).unwrap_or_default()
}

/// Accepts ASCII letters, digits and the characters in `extra`. A leading `-` would be an ACL flag.
fn word(what: &str, value: &str, extra: &str) -> Result<String, String> {
    let is_plain = value.chars().all(|c| c.is_ascii_alphanumeric() || extra.contains(c));
    match is_plain && (1..=255).contains(&value.len()) && !value.starts_with('-') {
        true => Ok(value.to_owned()),
        false => Err(format!("{what} must have 1 to 255 letters, digits or characters of {extra}")),
    }
}

fn path(what: &str, value: &str) -> Result<String, String> {
    word(what, &format!("/{}", value.trim_start_matches('/')), "/._~-%?&=:@+,")
}

struct AppPort<'a> {
    app: &'a Value,
    index: usize,
}

impl AppPort<'_> {
    fn label(&self, name: &str) -> Option<&str> {
        Some(text(&self.app["labels"][format!("HAPROXY_{}_{name}", self.index)]).trim()).filter(|value| !value.is_empty())
    }

    fn parsed<T: FromStr>(&self, name: &str, expected: &str) -> Result<Option<T>, String> {
        self.label(name)
            .map(|value| value.to_lowercase().parse().map_err(|_| format!("{name} must be {expected}")))
            .transpose()
    }

    fn flag(&self, name: &str, default: bool) -> Result<bool, String> {
        Ok(self.parsed(name, "true or false")?.unwrap_or(default))
    }

    fn list(&self, name: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.label(name).unwrap_or_default().split([',', ' ']).filter(|item| !item.is_empty())
    }

    fn service(&self, config: &Config, warn: &mut impl FnMut(String)) -> Result<Option<Service>, String> {
        let definition = &definitions(self.app)[self.index];
        let groups = self.label("GROUP").unwrap_or(text(&self.app["labels"]["HAPROXY_GROUP"]));
        let is_ours = config.group.iter().any(|ours| ours == "*" || groups.split(',').any(|group| group.trim() == ours));
        if !is_ours || definition["protocol"] == "udp" || !self.flag("ENABLED", true)? {
            return Ok(None);
        }
        let (app_id, bind) = (word("the id", text(&self.app["id"]), "/._-")?, self.bind(config)?);
        let vhosts: Vec<_> = self.list("VHOST").map(|host| word("VHOST", host, "._-")).collect::<Result<_, _>>()?;
        let paths: Vec<_> = self.list("PATH").map(|prefix| path("PATH", prefix)).collect::<Result<_, _>>()?;
        if vhosts.len() > 32 || paths.len() > 32 {
            return Err("VHOST and PATH take at most 32 values each".into());
        }
        let auth = match self.label("AUTH").map(|auth| auth.split_once(':').unwrap_or_default()) {
            Some((user, hash)) => Some((word("AUTH's user", user, "._-@")?, word("AUTH's hash", hash, "$./=")?)),
            None => None,
        };
        let (sticky, hsts, redirect_to_https) =
            (self.flag("STICKY", false)?, self.flag("USE_HSTS", false)?, self.flag("REDIRECT_TO_HTTPS", false)?);
        let check = self.check()?;
        let is_http = match self.label("MODE").map(str::to_lowercase).as_deref() {
            Some("http") => true,
            Some("tcp") => !vhosts.is_empty() || auth.is_some(),
            Some(_) => return Err("MODE must be tcp or http".into()),
            None => {
                !vhosts.is_empty() || auth.is_some() || sticky || check.as_ref().is_some_and(|check| check.path.is_some())
            }
        };
        let balance = self.label("BALANCE").unwrap_or(ALGORITHMS[0]).to_owned();
        if !ALGORITHMS.contains(&balance.as_str()) {
            return Err(format!("BALANCE must be one of {}", ALGORITHMS.join(", ")));
        }
        Ok(Some(Service {
            name: format!("{}_{}", app_id.trim_start_matches('/').replace('/', "_"), bind.port()),
            certificate: self.label("SSL_CERT").map(|file| word("SSL_CERT", file, "/._-")).transpose()?,
            servers: items(&self.app["tasks"]).iter().filter_map(|task| self.server(task, config, warn)).collect(),
            overrides: self.overrides(config, warn),
            deployment_group: text(&self.app["labels"]["HAPROXY_DEPLOYMENT_GROUP"]).to_owned(),
            app_id,
            bind,
            is_http,
            balance,
            vhosts,
            paths,
            sticky,
            redirect_to_https,
            hsts,
            auth,
            check,
        }))
    }

    fn bind(&self, config: &Config) -> Result<SocketAddr, String> {
        let definition = &definitions(self.app)[self.index];
        let number = self.parsed("PORT", "a port")?.or(port(&definition["servicePort"])).or(port(&definition["port"]));
        let number = number.filter(|number| *number != 0).ok_or("it has no service port")?;
        let serves_vhosts = !config.dont_bind_http_https && [config.http_port, config.https_port].contains(&number);
        if serves_vhosts || [config.stats_port, config.app_id_port].contains(&number) {
            return Err(format!("the load balancer uses port {number} itself"));
        }
        let ip = if self.label("BIND_ADDR") == Some("*") { None } else { self.parsed("BIND_ADDR", "an IP address")? };
        Ok(SocketAddr::new(ip.unwrap_or(config.bind_addr), number))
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
        let results = items(&task["healthCheckResults"]);
        let is_running = task["state"] == "TASK_RUNNING";
        let is_live = is_running || matches!(text(&task["state"]), "TASK_STAGING" | "TASK_STARTING");
        let is_backup = !is_running || results.len() < items(&self.app["healthChecks"]).len();
        if !is_live || results.iter().any(|result| result["alive"] == false) || (is_backup && config.health_check) {
            return None;
        }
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

    fn overrides(&self, config: &Config, warn: &mut impl FnMut(String)) -> BTreeMap<String, String> {
        let (prefix, mut overrides) = (format!("HAPROXY_{}_", self.index), BTreeMap::new());
        for (label, value) in self.app["labels"].as_object().into_iter().flatten() {
            match label.strip_prefix(&prefix).filter(|name| !LABELS.split(' ').any(|known| known == *name)) {
                None => {}
                Some(name) if !TEMPLATES.contains(&name) => warn(format!("ignoring the unsupported label {label:?}")),
                Some(name) if config.allow_template_overrides => {
                    drop(overrides.insert(name.to_owned(), text(value).to_owned()))
                }
                Some(_) => warn(format!("ignoring {label}: it needs --allow-template-overrides")),
            }
        }
        overrides
    }
}
