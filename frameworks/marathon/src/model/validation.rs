//! The rules that a single app or pod must satisfy.

mod isolation;

use std::collections::BTreeSet;

use mesos_driver::placement::Constraint;
use mesos_protocol::labels::group;
use mesos_protocol::roles::Role;
use serde_json::Value;

use super::{
    App, Id, Pod,
    app::{DEPLOYMENT_TIMEOUT, DRAIN, EVERY_AGENT, EnvValue, SINGLE_INSTANCE, UnreachableStrategy},
    checks::Protocol,
    container::{DiskKind, Engine, External, Mode, NetworkMode},
    id::is_dns_label,
    mesos_labels,
    pod::Scheme,
};
use crate::{
    Config,
    error::{Details, Error, Result},
};

/// Limit for each list of ports, checks, constraints, volumes, artifacts and containers.
pub(super) const MAX_ITEMS: usize = 256;
const MAX_AMOUNT: f64 = 1e12;
const NEEDS_DOCKER: &str = "needs an app with the container type DOCKER; otherwise use a host or persistent volume";

/// Where the members of an app are found in a pod, or in one of its containers.
const POD_PATHS: [(&str, &str); 17] = [
    ("/acceptedResourceRoles", "/scheduling/placement/acceptedResourceRoles"),
    ("/args", "/exec/command/argv"),
    ("/backoffFactor", "/scheduling/backoff/backoffFactor"),
    ("/cmd", "/exec/command/shell"),
    ("/constraints", "/scheduling/placement/constraints"),
    ("/container/docker/image", "/image/id"),
    ("/container/linuxInfo", "/linuxInfo"),
    ("/container/portMappings", "/endpoints"),
    ("/container/volumes", "/volumes"),
    ("/cpus", "/resources/cpus"),
    ("/disk", "/resources/disk"),
    ("/env", "/environment"),
    ("/fetch", "/artifacts"),
    ("/healthChecks(0)", "/healthCheck"),
    ("/mem", "/resources/mem"),
    ("/unreachableStrategy", "/scheduling/unreachableStrategy"),
    ("/upgradeStrategy", "/scheduling/upgrade"),
];

pub(super) fn app(id: &Id, app: &App, body: &Value, config: &Config) -> Result<()> {
    let mut rules = Rules::new(app, config);
    rules.sizes(app)?;
    rules.misplaced(body, "/linuxInfo", "belongs in `container`");
    rules.scheduling(id, app);
    if let Some(executor) = app.executor_resources {
        rules.executor_resources(executor.cpus, executor.mem, executor.disk);
    }
    rules.task(app);
    rules.verdict()
}

pub(super) fn pod(id: &Id, pod: &Pod, body: &Value, config: &Config) -> Result<()> {
    let whole = pod.as_app();
    let mut rules = Rules { pod_prefix: Some(String::new()), ..Rules::new(&whole, config) };
    rules.require(
        (1..=MAX_ITEMS).contains(&pod.containers.len()),
        "/containers",
        &format!("must have 1 to {MAX_ITEMS} entries"),
    );
    rules.sizes(&whole)?;
    for path in ["/check", "/resourceLimits"] {
        rules.misplaced(body, path, "belongs in an entry of `containers`");
    }
    for (n, volume) in body["volumes"].as_array().into_iter().flatten().enumerate() {
        rules.require(volume["external"].is_null(), format!("/volumes({n})/external"), NEEDS_DOCKER);
    }
    rules.scheduling(id, &whole);
    rules.pod_isolation(pod);
    rules.require(distinct(pod.containers.iter().map(|one| &one.name)), "/containers", "Container names must be unique.");
    rules.require(distinct(whole.ports().iter().map(|port| &port.name)), "/containers", "Endpoint names must be unique.");
    rules.require(pod.volumes.iter().all(|volume| is_file_name(&volume.name)), "/volumes", "each name must be a file name");
    let executor = &pod.executor_resources;
    rules.executor_resources(executor.cpus, executor.mem, executor.disk);
    for (n, container) in pod.containers.iter().enumerate() {
        rules.pod_prefix = Some(format!("/containers({n})"));
        rules.require(
            is_dns_label(&container.name) && container.name.len() <= 63,
            "/name",
            "must be a lower-case DNS label",
        );
        for (m, mount) in container.volume_mounts.iter().enumerate() {
            let is_known = pod.volumes.iter().any(|volume| volume.name == mount.name);
            rules.require(
                is_known && !mount.mount_path.is_empty(),
                format!("/volumeMounts({m})"),
                "needs a volume's name and a mountPath",
            );
        }
        rules.require(
            group::select(&mesos_labels(&container.labels)).is_empty(),
            "/labels",
            "all containers of a pod are in one group; move the mesos.group labels to the pod",
        );
        rules.task(&container.as_app(pod));
    }
    rules.verdict()
}

/// A reservation is made once, so it has to fit all later versions.
pub(crate) fn update(old: &App, new: &App) -> Result<()> {
    let reserved = |app: &App| {
        (app.cpus, app.mem, app.disk, app.gpus, app.ports().iter().map(|port| port.host_port).collect::<Vec<_>>())
    };
    if !old.persistent_volumes().eq(new.persistent_volumes()) {
        Err(Error::invalid("/container/volumes", "Persistent volumes can not be changed!"))
    } else if old.is_resident() && reserved(old) != reserved(new) {
        Err(Error::invalid("/", "An app with persistent volumes cannot change its resources or host ports."))
    } else if old.is_resident() && old.role != new.role {
        Err(Error::invalid("/role", "An app with persistent volumes cannot change its role."))
    } else {
        Ok(())
    }
}

fn distinct<T: Ord>(mut items: impl Iterator<Item = T>) -> bool {
    let mut seen = BTreeSet::new();
    items.all(|item| seen.insert(item))
}

fn is_file_name(text: &str) -> bool {
    !text.contains(['/', '\\', '#'])
        && !text.contains(char::is_control)
        && !matches!(text, "" | "." | "..")
        && text.len() <= 64
}

struct Rules<'a> {
    config: &'a Config,
    /// Set while the app stands for a pod or one of its containers.
    pod_prefix: Option<String>,
    /// `None` without instances, so that an app with another role's secret can still be suspended.
    task_role: Option<Role>,
    details: Details,
}

impl<'a> Rules<'a> {
    fn new(app: &App, config: &'a Config) -> Rules<'a> {
        let task_role = (app.instances > 0).then(|| app.effective_role(config));
        Rules { config, pod_prefix: None, task_role, details: Details::new() }
    }

    fn require(&mut self, holds: bool, path: impl Into<String>, message: &str) {
        if holds {
            return;
        }
        let mut path = path.into();
        if let Some(prefix) = &self.pod_prefix {
            let moved = POD_PATHS.iter().find_map(|(app, pod)| Some(format!("{pod}{}", path.strip_prefix(app)?)));
            path = format!("{prefix}{}", moved.unwrap_or(path));
        }
        self.details.entry(path).or_default().push(message.to_owned());
    }

    fn range(&mut self, value: f64, min: f64, max: f64, path: &str) {
        self.require(value >= min, path, &format!("is less than {min}"));
        self.require(value <= max, path, &format!("is greater than {max}"));
    }

    fn verdict(&mut self) -> Result<()> {
        if self.details.is_empty() { Ok(()) } else { Err(Error::Invalid(std::mem::take(&mut self.details))) }
    }

    fn sizes(&mut self, app: &App) -> Result<()> {
        for (path, count) in [
            ("/constraints", app.constraints.len()),
            ("/container/volumes", app.container.as_ref().map_or(0, |container| container.volumes.len())),
            ("/fetch", app.fetch.len()),
            ("/healthChecks", app.health_checks.len()),
            ("/ports", app.ports().len()),
        ] {
            self.require(count <= MAX_ITEMS, path, &format!("must have at most {MAX_ITEMS} entries"));
        }
        self.verdict()
    }

    /// Unknown members are ignored, but ignoring this one would run the task with other settings than it asked for.
    fn misplaced(&mut self, body: &Value, path: &str, message: &str) {
        let is_set = body.pointer(path).and_then(Value::as_object).is_some_and(|members| !members.is_empty());
        self.require(!is_set, path, message);
    }

    fn executor_resources(&mut self, cpus: f64, mem: f64, disk: f64) {
        self.range(cpus, 0.01, MAX_AMOUNT, "/executorResources/cpus");
        self.range(mem, 32.0, MAX_AMOUNT, "/executorResources/mem");
        self.range(disk, 0.0, MAX_AMOUNT, "/executorResources/disk");
    }

    fn scheduling(&mut self, id: &Id, app: &App) {
        let is_reserved = matches!(id.name(), "" | "restart" | "tasks" | "versions");
        self.require(!is_reserved, "/id", "must not be empty, or end with restart, tasks or versions");
        let mut group_roles = id.ancestors().filter_map(|group| group.as_role());
        let is_allowed = app.role.as_deref().is_none_or(|role| group_roles.any(|own| own.as_str() == role));
        self.require(is_allowed, "/role", "must be *, Marathon's --mesos_role or the name of the top-level group");
        let own_role = app.effective_role(self.config);
        for (n, parts) in app.constraints.iter().enumerate() {
            if let Err(error) = Constraint::new(parts) {
                self.require(false, format!("/constraints({n})"), &error.to_string());
            }
        }
        if let Some(roles) = &app.accepted_resource_roles {
            let usable = |role: &String| role == "*" || (!app.is_resident() && role == own_role.as_str());
            let is_usable = roles.iter().any(usable);
            self.require(
                is_usable,
                "/acceptedResourceRoles",
                "must contain *, or without persistent volumes the app's role",
            );
        }
        let upgrade = &app.upgrade_strategy;
        let max_over = if app.has_exclusive_volumes() { 0.0 } else { 1.0 };
        self.range(upgrade.minimum_health_capacity, 0.0, 1.0, "/upgradeStrategy/minimumHealthCapacity");
        self.range(upgrade.maximum_over_capacity, 0.0, max_over, "/upgradeStrategy/maximumOverCapacity");
        self.range(app.backoff_factor, 1.0, MAX_AMOUNT, "/backoffFactor");
        if app.has_flag(SINGLE_INSTANCE) {
            let stops_first = upgrade.minimum_health_capacity == 0.0 && upgrade.maximum_over_capacity == 0.0;
            self.require(stops_first, "/upgradeStrategy", "both capacities must be 0 for a single-instance app");
        }
        if let UnreachableStrategy::Enabled(after) = &app.unreachable_strategy {
            let is_ordered = after.inactive_after_seconds <= after.expunge_after_seconds;
            self.require(is_ordered, "/unreachableStrategy", "inactiveAfterSeconds must not exceed expungeAfterSeconds");
            self.require(!app.is_resident(), "/unreachableStrategy", "must be \"disabled\" with persistent volumes");
        }
        if let Err(why) = group::check(&mesos_labels(&app.labels)) {
            self.require(false, "/labels", &why);
        }
        for (label, value) in &app.labels {
            let path = format!("/labels/{label}");
            match label.as_str() {
                DEPLOYMENT_TIMEOUT | DRAIN => {
                    self.require(app.seconds(label).is_some(), path, "must be a whole number of seconds")
                }
                EVERY_AGENT => {
                    let can_spread = !app.has_exclusive_volumes() && !app.has_flag(SINGLE_INSTANCE);
                    let message = "must be true or false, and false for a single instance, persistent or external volumes";
                    self.require(value == "false" || (value == "true" && can_spread), path, message);
                }
                _ => {}
            }
        }
        self.networks(app);
        self.volumes(app);
    }

    fn networks(&mut self, app: &App) {
        let is_docker = app.container.as_ref().is_some_and(|container| container.engine == Engine::Docker);
        for (n, network) in app.networks.iter().enumerate() {
            let (path, is_named) = (format!("/networks({n})"), network.mode == NetworkMode::Container);
            self.require(
                !is_named || network.name.is_some(),
                &path,
                "Network name must be specified when container network is selected.",
            );
            self.require(is_named || network.name.is_none(), &path, "only a container network has a name");
            self.require(app.networks.len() == 1 || (is_named && !is_docker), &path, "must be the only network");
        }
        self.require(
            distinct(app.networks.iter().map(|network| &network.name)),
            "/networks",
            "Network names must be unique.",
        );
    }

    fn volumes(&mut self, app: &App) {
        let volumes = app.container.as_ref().map_or(&[][..], |container| &container.volumes);
        self.require(
            distinct(volumes.iter().map(|volume| &volume.container_path)),
            "/container/volumes",
            "must have different paths",
        );
        let names = app.external_volumes().map(|volume| &volume.name);
        self.require(distinct(names), "/container/volumes", "Volume names must be unique");
        for (n, volume) in volumes.iter().enumerate() {
            let path = format!("/container/volumes({n})");
            let sources = usize::from(volume.host_path.is_some())
                + usize::from(volume.persistent.is_some())
                + usize::from(volume.external.is_some())
                + usize::from(volume.secret.is_some());
            let has_source = sources == 1 || (sources == 0 && self.pod_prefix.is_some());
            self.require(has_source, &path, "must have exactly one of hostPath, persistent, external and secret");
            self.require(
                !volume.container_path.is_empty() && volume.host_path.as_deref() != Some(""),
                &path,
                "must not have an empty path",
            );
            if let Some(name) = &volume.secret {
                self.secret(app, name, &path);
            }
            if let Some(external) = &volume.external {
                self.external_volume(app, external, &format!("{path}/external"));
            }
            let Some(persistent) = &volume.persistent else { continue };
            self.require(
                !app.effective_role(self.config).is_any(),
                &path,
                "a persistent volume needs a role; start Marathon with --mesos_role, or set role to the top-level group",
            );
            self.require(
                is_file_name(&volume.container_path),
                format!("{path}/containerPath"),
                "must be one file name of at most 64 bytes",
            );
            self.require(volume.mode == Mode::Rw, format!("{path}/mode"), "must be RW");
            self.require(persistent.size > 0, format!("{path}/persistent/size"), "must be greater than 0");
            let max_fits = persistent.max_size.is_none_or(|max| persistent.disk == DiskKind::Mount && max > persistent.size);
            self.require(max_fits, format!("{path}/persistent/maxSize"), "needs the type mount, and must exceed size");
            let is_path_rule = |parts: &Vec<String>| {
                Constraint::new(parts).is_ok_and(|rule| rule.field() == "path" && rule.operator().ends_with("LIKE"))
            };
            let limit = if persistent.disk == DiskKind::Root { 0 } else { 4 };
            let rules_fit = persistent.constraints.len() <= limit && persistent.constraints.iter().all(is_path_rule);
            self.require(
                rules_fit,
                format!("{path}/persistent/constraints"),
                "must be up to 4 LIKE or UNLIKE rules on `path`, for a path or mount disk",
            );
        }
    }

    fn external_volume(&mut self, app: &App, volume: &External, path: &str) {
        let is_docker = app.container.as_ref().is_some_and(|container| container.engine == Engine::Docker);
        self.require(is_docker, path, NEEDS_DOCKER);
        self.require(volume.provider == "dvdi", format!("{path}/provider"), "must be dvdi");
        let is_name =
            volume.name.starts_with(|c: char| c.is_ascii_alphanumeric()) && !volume.name.contains(char::is_control);
        self.require(is_name, format!("{path}/name"), "must be a volume name that starts with a letter or digit");
        self.require(
            volume.driver().is_some(),
            format!("{path}/options"),
            "must name the Docker volume driver in dvdi/driver",
        );
        let are_known = volume.options.keys().all(|key| key.starts_with("dvdi/"));
        self.require(are_known, format!("{path}/options"), "each key must start with dvdi/");
    }

    fn secret(&mut self, app: &App, name: &str, path: &str) {
        match app.secrets.get(name).map(|secret| secret.source.parse::<mesos_driver::access::SecretName>()) {
            None => self.require(false, path, "must name an entry of `secrets`"),
            Some(Err(why)) => self.require(false, format!("/secrets/{name}/source"), &why),
            Some(Ok(secret)) => {
                if let Some(role) = &self.task_role
                    && let Err(why) = secret.check_role(role)
                {
                    self.require(false, format!("/secrets/{name}/source"), &why);
                }
            }
        }
    }

    fn task(&mut self, app: &App) {
        let docker = app.container.as_ref().and_then(|container| container.docker.as_ref());
        let is_docker = app.container.as_ref().is_some_and(|container| container.engine == Engine::Docker);
        let has_command = app.cmd.is_some() != app.args.is_some() || (app.cmd.is_none() && docker.is_some());
        let message = match self.pod_prefix {
            Some(_) => "A container needs one of exec.command.shell and exec.command.argv, or an image.",
            None => "AppDefinition must either contain one of 'cmd' or 'args', and/or a 'container'.",
        };
        self.require(has_command, "/", message);
        self.require(
            app.cmd.iter().all(|cmd| !cmd.is_empty() && !cmd.contains('\0')),
            "/cmd",
            "must not be empty or contain NUL",
        );
        self.require(
            app.args.iter().all(|args| !args.is_empty() && !args.concat().contains('\0')),
            "/args",
            "must not be empty or contain NUL",
        );
        self.range(app.cpus, 0.001, MAX_AMOUNT, "/cpus");
        self.range(app.mem, 0.0, MAX_AMOUNT, "/mem");
        self.range(app.disk, 0.0, MAX_AMOUNT, "/disk");
        let gpus_work = !is_docker && self.config.has_feature("gpu_resources");
        self.require(
            app.gpus == 0 || gpus_work,
            "/gpus",
            "needs --enable_features gpu_resources and the MESOS container type",
        );
        let is_path = !app.executor.contains("//") && !app.executor.ends_with('/');
        self.require(is_path || app.executor == "//cmd", "/executor", "must be empty, //cmd or the path of a program");
        for (name, value) in &app.env {
            let path = format!("/env/{name}");
            self.require(!name.is_empty() && !name.contains(['=', '\0']), &path, "is not a valid variable name");
            match value {
                EnvValue::Text(text) => self.require(!text.contains('\0'), path, "must not contain NUL"),
                EnvValue::Secret(reference) => self.secret(app, &reference.secret, &path),
            }
        }
        for (n, artifact) in app.fetch.iter().enumerate() {
            self.require(
                (1..=1024).contains(&artifact.uri.len()),
                format!("/fetch({n})/uri"),
                "must have 1 to 1024 characters",
            );
        }
        self.require(
            docker.map_or(!is_docker, |docker| !docker.image.is_empty()),
            "/container/docker/image",
            "must not be empty",
        );
        if let Some(docker) = docker {
            let is_plain = docker.parameters.is_empty() && !docker.privileged && docker.network.is_none();
            self.require(
                is_docker || is_plain,
                "/container/docker",
                "parameters, privileged and the network NONE need the type DOCKER",
            );
            if let Some(reference) = &docker.pull_config {
                self.secret(app, &reference.secret, "/container/docker/pullConfig");
            }
        }
        self.ports(app);
        self.checks(app);
        self.check(app);
        self.resource_limits(app);
        self.linux_info(app);
    }

    fn ports(&mut self, app: &App) {
        let ports = app.ports();
        let path = if app.port_definitions.is_some() { "/portDefinitions" } else { "/container/portMappings" };
        self.require(distinct(ports.iter().filter_map(|port| port.name.as_ref())), path, "Port names must be unique.");
        let fixed = |number: u16, transports| (number != 0).then_some((number, transports));
        let services = distinct(ports.iter().filter_map(|port| fixed(port.service_port, port.transports())));
        let hosts = distinct(ports.iter().filter_map(|port| fixed(port.host_port?, port.transports())));
        self.require(services && hosts, path, "Ports must be unique.");
        for (n, port) in ports.iter().enumerate() {
            let (is_protocol, message) = match self.pod_prefix {
                Some(_) => (port.protocol.split(',').all(is_dns_label), "must list names such as tcp, udp or http"),
                None => (matches!(&*port.protocol, "tcp" | "udp" | "udp,tcp"), "must be tcp, udp or udp,tcp"),
            };
            self.require(is_protocol, format!("{path}({n})/protocol"), message);
            let is_valid = port.name.iter().all(|name| is_dns_label(&name.to_ascii_lowercase().replace('_', "-")));
            self.require(is_valid, format!("{path}({n})/name"), "must consist of letters, digits and inner dashes");
            let is_joined = |name| app.networks.iter().any(|network| network.name.as_ref() == Some(name));
            let is_clear = app.networks.len() == 1 || port.host_port.is_none() || port.network_names.len() == 1;
            self.require(
                is_clear && port.network_names.iter().all(is_joined),
                format!("{path}({n})/networkNames"),
                "must name one of the networks",
            );
        }
    }

    fn check(&mut self, app: &App) {
        let Some(check) = &app.check else { return };
        let probes =
            usize::from(check.http.is_some()) + usize::from(check.tcp.is_some()) + usize::from(check.exec.is_some());
        self.require(probes == 1, "/check", "must have exactly one of http, tcp and exec");
        self.require(check.interval_seconds > 0, "/check/intervalSeconds", "must be at least 1");
        if let Some(exec) = &check.exec {
            let line = exec.command.shell_line();
            self.require(
                !line.is_empty() && !line.contains('\0'),
                "/check/exec/command",
                "needs shell or argv, without NUL",
            );
        }
        for (path, target) in [("/check/http", &check.http), ("/check/tcp", &check.tcp)] {
            let Some(target) = target else { continue };
            let ways = [target.port.is_some(), target.port_index.is_some(), target.endpoint.is_some()];
            self.require(ways.iter().filter(|is_set| **is_set).count() <= 1, path, "must name its port in only one way");
            let has_port = match target.port {
                Some(number) => number != 0,
                None => target.index(app.ports().iter().map(|port| &port.name)).is_some(),
            };
            self.require(has_port, path, "needs a port above 0, or the portIndex or endpoint of one of its ports");
            let message = "must be HTTP; only a health check can use HTTPS";
            self.require(target.scheme != Some(Scheme::Https), format!("{path}/scheme"), message);
        }
    }

    fn checks(&mut self, app: &App) {
        let ports = app.ports();
        let on_agent = app.health_checks.iter().filter(|check| check.protocol.runs_on_agent()).count();
        self.require(on_agent <= 1, "/healthChecks", "AppDefinition can contain at most one Mesos health check");
        for (n, check) in app.health_checks.iter().enumerate() {
            let path = format!("/healthChecks({n})");
            if check.protocol == Protocol::Command {
                self.require(
                    check.command.as_ref().is_some_and(|command| !command.value.is_empty()),
                    &path,
                    "needs a command",
                );
            } else if check.port.is_some() {
                self.require(check.port_index.is_none(), &path, "must have only one of port and portIndex");
            } else {
                let message =
                    "Health check port indices must address an element of the ports array or container port mappings.";
                self.require(check.port_index.is_some_and(|index| index < ports.len()), &path, message);
            }
            self.require(
                check.interval_seconds > 0 && check.timeout_seconds > 0,
                &path,
                "intervalSeconds and timeoutSeconds must be at least 1",
            );
            self.require(
                matches!(check.ip_protocol.as_deref(), None | Some("IPv4" | "IPv6")),
                &path,
                "ipProtocol must be IPv4 or IPv6",
            );
        }
        self.require(app.readiness_checks.len() <= 1, "/readinessChecks", "must have at most one entry");
        let Some(check) = app.readiness_checks.first() else { return };
        let path = "/readinessChecks(0)";
        let has_port = ports.iter().any(|port| port.name.as_ref() == Some(&check.port_name));
        self.require(
            has_port,
            format!("{path}/portName"),
            &format!("No port definition reference for portName {}", check.port_name),
        );
        self.require(
            matches!(check.protocol, Protocol::Http | Protocol::Https),
            format!("{path}/protocol"),
            "must be HTTP or HTTPS",
        );
        self.require(
            check.interval_seconds > 0 && check.timeout_seconds > 0,
            path,
            "intervalSeconds and timeoutSeconds must be at least 1",
        );
        self.require(
            !check.http_status_codes_for_ready.is_empty(),
            format!("{path}/httpStatusCodesForReady"),
            "must not be empty",
        );
    }
}
