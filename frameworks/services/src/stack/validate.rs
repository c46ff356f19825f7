//! Checks a resolved service. Each error starts with the member's name.

use std::{collections::BTreeSet, time::Duration};

use mesos_driver::{access::SecretName, placement::Constraint};
use mesos_protocol::roles::Role;

use super::{Autoscale, Check, Instances, Program, Service, Time, suggestion};

const MAX_NAME_BYTES: usize = 30;
const MAX_TYPE_BYTES: usize = 500;
const MAX_PORTS: usize = 32;
const MAX_DEPENDENCIES: usize = 32;
const MIN_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) fn max_instances(service: &Service) -> u32 {
    let limit = match service {
        Service { keyed: true, .. } => super::keyed::MAX_INSTANCES,
        Service { stateful: true, .. } => 100,
        _ => 1000,
    };
    service.max_instances.map_or(limit, |own| own.min(limit))
}

/// Names of stacks, services, packages and repositories become host names, so they cannot have `_`.
pub(crate) fn check_name(kind: &str, name: &str) -> Result<(), String> {
    let extra = if matches!(kind, "option" | "port" | "dependency") { "-_" } else { "-" };
    let is_valid = name.len() <= MAX_NAME_BYTES
        && name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || extra.contains(c));
    require(is_valid, || {
        format!("{name:.60?} is not a valid {kind} name; use up to 30 of a-z, 0-9 and {extra:?}, starting with a letter")
    })
}

pub(crate) fn require<T: Into<String>>(condition: bool, why: impl FnOnce() -> T) -> Result<(), String> {
    if condition { Ok(()) } else { Err(why().into()) }
}

/// Names that differ only in `-` and `_` would get the same variable.
fn check_distinct<'a>(member: &str, kind: &str, names: impl Iterator<Item = &'a String>) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for name in names {
        check_name(kind, name).map_err(|why| format!("{member}: {why}"))?;
        require(seen.insert(name.replace('-', "_")), || format!("{member}: {name} occurs twice"))?;
    }
    Ok(())
}

pub(super) fn check_interval(member: &str, interval: Option<Time>) -> Result<(), String> {
    require(interval.is_none_or(|time| time.0 >= MIN_INTERVAL), || format!("{member}: must be at least 100ms"))
}

pub(crate) fn is_path_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || "._-/".contains(c)
}

impl Service {
    pub(crate) fn validate(&self, program: &Program, role: &Role, constraints: &[Constraint]) -> Result<(), String> {
        if self.keyed {
            self.validate_keyed()?;
        }
        if self.command.is_none() {
            require(!program.image.is_empty(), || "command: a service needs a command or an image")?;
            let needs_shell = !self.files.is_empty() || self.hooks.init.is_some();
            require(!needs_shell, || "command: files and the hook init need a command")?;
        }
        require(self.ports.iter().all(|port| !port.0.name.contains(':')), || {
            format!("ports: {}", super::compose::PORT_ADVICE)
        })?;
        require(self.max_instances != Some(0), || "max_instances: must be at least 1")?;
        let max = max_instances(self);
        match self.instances.get() {
            Instances::Count(count) => require(count <= max, || format!("instances: at most {max} are allowed"))?,
            Instances::EveryAgent => self.validate_every_agent(constraints)?,
        }
        let sizes = [("cpus", Some(&self.cpus), 0.001), ("mem", self.mem.as_ref(), 1.0), ("disk", Some(&self.disk), 0.0)];
        for (member, size, least) in sizes.into_iter().chain([("volume", self.volume.as_ref(), 1.0)]) {
            let is_valid = size.is_none_or(|size| (least..=1e9).contains(&size.get()));
            require(is_valid, || format!("{member}: expected a number from {least} to 1,000,000,000"))?;
        }
        require(self.volume.is_none() || self.stateful, || "volume: needs stateful: true")?;
        require(
            self.max_unavailable.as_ref().is_none_or(|count| count.get() > 0),
            || "max_unavailable: must be at least 1",
        )?;
        require(self.update.batch > 0 && self.update.failures > 0, || "update: batch and failures must be at least 1")?;
        require(!self.stateful || self.update.surge != Some(true), || "update.surge: a stateful service updates in place")?;
        require(self.depends_on.0.len() <= MAX_DEPENDENCIES, || {
            format!("depends_on: at most {MAX_DEPENDENCIES} are allowed")
        })?;
        check_distinct("depends_on", "dependency", self.depends_on.0.iter().map(|(alias, _)| alias))?;
        check_interval("role_probe.interval", self.role_probe.as_ref().and_then(|probe| probe.interval))?;
        check_interval("hooks.timeout", self.hooks.timeout)?;
        require(self.update.last.is_none() || self.role_probe.is_some(), || "update.last: needs role_probe")?;
        require(!(self.scheduler && self.framework), || "scheduler: cannot be combined with framework; keep one of them")?;
        require(!self.teardown || self.framework, || "teardown: needs framework: true")?;
        self.validate_backup()?;
        self.validate_jobs()?;
        self.validate_ports()?;
        self.validate_environment(role)?;
        self.validate_client_url()?;
        if let Some(check) = &self.health {
            self.validate_check("health", check)?;
        }
        if let Some(check) = &self.ready {
            self.validate_check("ready", check)?;
        }
        if let Some(autoscale) = &self.autoscale {
            autoscale.validate(max)?;
            require(autoscale.actor.is_none() || self.actors, || "autoscale.actor: needs actors: true")?;
        }
        Ok(())
    }

    fn validate_every_agent(&self, constraints: &[Constraint]) -> Result<(), String> {
        let conflicts = [
            ("volume", self.volume.is_some()),
            ("stateful", self.stateful),
            ("max_instances", self.max_instances.is_some()),
            ("autoscale", self.autoscale.is_some()),
            ("hooks.leave", self.hooks.leave.is_some()),
            ("placement.spread", !self.placement.spread.is_empty()),
        ];
        for (member, is_set) in conflicts {
            require(!is_set, || {
                format!("{member}: cannot be combined with every_agent; remove it, or set instances to a number")
            })?;
        }
        for constraint in constraints {
            require(!constraint.counts_tasks(), || {
                let operator = constraint.operator();
                format!("placement.constraints: {operator} cannot be combined with every_agent; use IS, LIKE or UNLIKE")
            })?;
        }
        Ok(())
    }

    fn validate_ports(&self) -> Result<(), String> {
        require(self.ports.len() <= MAX_PORTS, || format!("ports: at most {MAX_PORTS} are allowed"))?;
        check_distinct("ports", "port", self.ports.iter().map(|port| &port.0.name))?;
        let mut seen = BTreeSet::new();
        let mut numbers = self.ports.iter().map(|port| port.0.number.get());
        require(numbers.all(|number| number == 0 || seen.insert(number)), || "ports: a number occurs twice")
    }

    fn validate_environment(&self, role: &Role) -> Result<(), String> {
        for name in self.env.keys().chain(self.secrets.keys()) {
            let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
                && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            require(is_valid, || format!("env: {name:.60?} is not a valid name; use letters, digits and _"))?;
            require(!(self.env.contains_key(name) && self.secrets.contains_key(name)), || {
                format!("env: {name} is a secret too")
            })?;
        }
        for path in self.files.keys() {
            let is_valid = path.len() <= 200
                && path.chars().all(is_path_character)
                && path.split('/').all(|name| !matches!(name, "" | "." | ".."))
                && !matches!(path.as_str(), "stdout" | "stderr");
            require(is_valid, || {
                format!(
                    "files: {path:.60?} must be a path in the sandbox, of letters, digits and ._-/, and not stdout or stderr"
                )
            })?;
        }
        for name in self.secrets.values().chain(self.secret_files.values()) {
            let secret: SecretName = name.parse().map_err(|error| format!("secrets: {error}"))?;
            require(role.is_within(secret.role()), || {
                format!("secrets: the stack's role {role} may not use {name}; put the secret below {role}/")
            })?;
        }
        let reserved = self.labels.keys().find(|key| key.starts_with(mesos_protocol::labels::PREFIX));
        reserved.map_or(Ok(()), |key| Err(format!("labels: {key:.60} is reserved, as are all that start with mesos.")))
    }

    fn validate_check(&self, member: &str, check: &Check) -> Result<(), String> {
        let kinds = [check.command.is_some(), check.http.is_some(), check.tcp.is_some()];
        require(kinds.iter().filter(|is_set| **is_set).count() == 1, || {
            format!("{member}: set one of command, http and tcp")
        })?;
        require(check.port.is_none() || check.http.is_some(), || format!("{member}.port: goes only with http"))?;
        let is_path = check.http.as_ref().is_none_or(|path| path.starts_with('/'));
        require(is_path, || format!("{member}.http: expected a path that starts with /"))?;
        let has_health_members = check.grace.is_some() || check.failures.is_some();
        require(member == "health" || !has_health_members, || "ready: grace and failures belong to health")?;
        require(check.failures != Some(0), || "health.failures: must be at least 1")?;
        check_interval(&format!("{member}.interval"), check.interval)?;
        require(check.command.is_some() || self.port_of(check).is_some(), || {
            match check.tcp.as_ref().or(check.port.as_ref()) {
                Some(name) => {
                    let known = self.ports.iter().map(|port| port.0.name.as_str());
                    format!("{member}: there is no port {name:.60?}{}", suggestion(name, known))
                }
                None => format!("{member}: needs an entry in ports"),
            }
        })
    }

    /// The position of the port that an HTTP or TCP check uses.
    pub(crate) fn port_of(&self, check: &Check) -> Option<usize> {
        let name = check.tcp.as_ref().or(check.port.as_ref());
        self.ports.iter().position(|port| name.is_none_or(|name| port.0.name == *name))
    }
}

impl Autoscale {
    fn validate(&self, limit: u32) -> Result<(), String> {
        let (min, max) = (self.min.get(), self.max.get());
        require(1 <= min && min <= max && max <= limit, || format!("autoscale: expected 1 <= min <= max <= {limit}"))?;
        check_interval("autoscale.interval", self.interval)?;
        let numbers = [&self.mailbox_length, &self.handler_time, &self.restarts];
        let mut targets = Vec::from_iter(numbers.into_iter().flatten().map(|target| target.get()));
        targets.extend(self.oldest_age.map(|age| age.0.as_secs_f64()));
        require(
            self.actor.is_none() == targets.is_empty(),
            || "autoscale: set actor together with mailbox_length, oldest_age, handler_time or restarts",
        )?;
        match (&self.cpu, &self.command, &self.target, &self.actor) {
            (Some(target), None, None, None) | (None, Some(_), Some(target), None) => targets.push(target.get()),
            (None, None, None, Some(actor)) => {
                let is_type = (1..=MAX_TYPE_BYTES).contains(&actor.len()) && !actor.contains(char::is_control);
                require(is_type, || "autoscale.actor: expected the name of an actor's type, such as Worker")?;
            }
            _ => return Err("autoscale: set either cpu, or command and target, or actor".to_owned()),
        }
        require(
            targets.iter().all(|target| *target > 0.0 && target.is_finite()),
            || "autoscale: each target must be above 0",
        )
    }
}
