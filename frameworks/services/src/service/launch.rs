//! Renders an instance's templates, and describes its task in the terms of Mesos.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use mesos_driver::access::SecretName;
use mesos_executors::{command::requests, kill_mode, moves::INCOMPLETE_FILE};
use mesos_framework::{
    prelude::*,
    replicas::{Site, VOLUME_PATH},
};
use mesos_protocol::messages::schedulers;
use mesos_protocol::{
    checks::{CheckInfo, CheckProbe, HealthCheck, HealthProbe, IpProtocol},
    container::{ContainerInfo, ContainerKind, DiscoveryInfo, DiscoveryPort, Visibility},
    labels::{COOPERATIVE, TaskLabel},
    task::Uri,
    values::Labels,
};
use minijinja::Value;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::{
    addresses::Addresses,
    backups::{IDLE, discard_staged},
    found::label_secrets,
    members::{Dependencies, Member},
};
use crate::{
    revision::Spec,
    stack::{Check, KillMode, Text, Time},
    template::{Format, Renderer},
};

/// An idle task creates it when it has written its files.
const IDLE_FILE: &str = ".idle";
/// A volume that has it needs no hook `init`.
pub(super) const INITIALIZED_FILE: &str = ".initialized";
const MAX_RENDERED_BYTES: usize = 512 << 10;
const MAX_INJECTED_ADDRESSES: usize = 256;

/// The templates of one instance's task.
pub(crate) struct Rendered {
    command: Option<String>,
    init: Option<String>,
    health: Option<String>,
    ready: Option<String>,
    env: BTreeMap<String, String>,
    files: BTreeMap<String, String>,
    mode: Mode,
}

/// What a task is for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Instance,
    /// It holds the instance's volume.
    Idle,
    /// See [`super::runs`]. It has no volume.
    Run,
}

/// Tells whether a task must be restarted or reloaded. It is stored with the task as three words, and then the addresses as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Configuration {
    /// The number of restarts that had been requested.
    pub(crate) restarts: String,
    pub(crate) process: String,
    pub(crate) files: String,
    /// Release 0.5.0 did not record them.
    pub(crate) addresses: Addresses,
}

impl Configuration {
    const UNKNOWN: &str = "unknown";

    pub(crate) fn parse(text: &str) -> Configuration {
        let mut words = text.splitn(4, ' ').map(str::to_owned);
        let mut next = || words.next().unwrap_or_default();
        Configuration {
            restarts: next(),
            process: next(),
            files: next(),
            addresses: serde_json::from_str(&next()).unwrap_or_default(),
        }
    }

    /// For a task whose revision the stored state lacks. Without `restarts`, the task is stale.
    pub(crate) fn unknown(restarts: Option<u64>) -> Configuration {
        let restarts = restarts.map_or(Self::UNKNOWN.to_owned(), |count| count.to_string());
        Configuration { restarts, process: Self::UNKNOWN.into(), files: Self::UNKNOWN.into(), ..Configuration::default() }
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.process == Self::UNKNOWN
    }

    pub(crate) fn text(&self) -> String {
        let words = format!("{} {} {}", self.restarts, self.process, self.files);
        if self.addresses.is_empty() { words } else { format!("{words} {}", json!(self.addresses)) }
    }
}

impl Rendered {
    pub(crate) fn new(spec: &Spec, context: &Value) -> Result<Rendered, String> {
        Rendered::with_command(spec, context, spec.service.command.as_ref())
    }

    /// Without a script, the task waits for a command of its client.
    pub(crate) fn for_run(spec: &Spec, context: &Value, script: Option<&Text>) -> Result<Rendered, String> {
        let rendered = Rendered::with_command(spec, context, script)?;
        let command = rendered.command.as_ref().map_or_else(idle_command, |script| format!("set -e\n{script}"));
        Ok(Rendered { command: Some(command), mode: Mode::Run, ..rendered })
    }

    fn with_command(spec: &Spec, context: &Value, command: Option<&Text>) -> Result<Rendered, String> {
        let (service, mut renderer) = (&spec.service, Renderer::new(context));
        let mut bytes = 0;
        let mut render = |member: &str, text: &Text, format| {
            let rendered = renderer.render(member, &text.0, format)?;
            bytes += rendered.len();
            if bytes + renderer.variables.values().map(String::len).sum::<usize>() > MAX_RENDERED_BYTES {
                return Err(format!("{member}: an instance's templates give more than 512 KiB in all"));
            }
            Ok(rendered)
        };
        let mut script = |member, text: Option<&Text>| text.map(|text| render(member, text, Format::Shell)).transpose();
        let mut rendered = Rendered {
            command: script("command", command)?,
            init: script("hooks.init", service.hooks.init.as_ref())?,
            health: script("health.command", service.health.as_ref().and_then(|check| check.command.as_ref()))?,
            ready: script("ready.command", service.ready.as_ref().and_then(|check| check.command.as_ref()))?,
            env: BTreeMap::new(),
            files: BTreeMap::new(),
            mode: Mode::Instance,
        };
        for (name, text) in &service.env {
            rendered.env.insert(name.clone(), render(&format!("env.{name}"), text, Format::Plain)?);
        }
        for (path, text) in &service.files {
            rendered.files.insert(path.clone(), render(&format!("files.{path}"), text, Format::of_file(path))?);
        }
        rendered.env.append(&mut renderer.variables);
        Ok(rendered)
    }

    /// A task that has the instance's files and volume, but does not run its program and is never ready.
    pub(crate) fn idle(self) -> Rendered {
        Rendered { command: Some(idle_command()), mode: Mode::Idle, ..self }
    }

    pub(crate) fn configuration(&self, restarts: u64) -> Configuration {
        let digest = |value: serde_json::Value| format!("{:.16}", hex::encode(Sha256::digest(value.to_string())));
        let process = digest(json!([self.command, self.health, self.ready, self.env]));
        let files = digest(json!(self.files));
        Configuration { restarts: restarts.to_string(), process, files, addresses: Addresses::default() }
    }

    /// A script that writes the files, and the variables that hold their contents. The paths need no quoting.
    pub(crate) fn write_files(&self) -> (String, Vec<(String, String)>) {
        let (mut script, mut variables) = (String::new(), Vec::new());
        for (number, (path, content)) in self.files.iter().enumerate() {
            let variable = format!("SERVICE_FILE_{number}");
            if let Some((directory, _)) = path.rsplit_once('/') {
                script += &format!("mkdir -p ./{directory} && ");
            }
            script += &format!("printf %s \"${variable}\" > ./{path}.new && ");
            if Format::of_file(path) == Format::Shell {
                script += &format!("chmod +x ./{path}.new && ");
            }
            script += &format!("mv -f ./{path}.new ./{path} || exit\nunset {variable}\n");
            variables.push((variable, content.clone()));
        }
        (script, variables)
    }

    /// Sets the names for the instance's certificate, if it gets one.
    pub(crate) fn name_certificate(&mut self, spec: &Spec, site: &Site, framework: &str) {
        if !spec.security.as_ref().is_some_and(|security| security.tls.get()) {
            return;
        }
        let mut names = BTreeSet::new();
        for name in [site.host.as_str(), site.location.hostname(), &spec.dns_name(framework)] {
            if name.parse::<IpAddr>().is_ok() {
                names.insert(format!("IP:{name}"));
            } else if name.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c)) {
                names.insert(format!("DNS:{name}"));
            }
        }
        self.env.insert("SERVICE_TLS_NAMES".to_owned(), Vec::from_iter(names).join(","));
    }

    /// A task that is no instance: it has no name, checks or identity, and gets no traffic.
    pub(crate) fn plain_task(&self, spec: &Spec, member: &Member, dependencies: &Dependencies) -> TaskDraft {
        let mut draft = TaskDraft::new(self.command(spec, member, dependencies)).kill_grace(spec.service.kill_grace());
        if self.mode != Mode::Run {
            draft = draft.charged_to(&spec.group(), spec.author.as_deref()).label(requests::LABEL, "true");
        }
        // A run may have a size of its own.
        if self.mode != Mode::Run && spec.has_default_mem {
            draft = draft.label(TaskLabel::DefaultMem.key(), "true");
        }
        if spec.kill_mode() == KillMode::Main {
            draft = draft.label(kill_mode::LABEL, kill_mode::MAIN);
        }
        match container(spec) {
            Some(container) => draft.container(container),
            None => draft,
        }
    }

    pub(crate) fn task(self, spec: &Spec, member: &Member, dependencies: &Dependencies) -> TaskDraft {
        let service = &spec.service;
        let is_idle = self.mode == Mode::Idle;
        let version = if is_idle { IDLE } else { spec.digest() };
        let mut draft = self
            .plain_task(spec, member, dependencies)
            .name(format!("{}-{}", spec.group(), member.index))
            .discovery(discovery(spec, member, version, &Addresses::of(spec, dependencies)));
        if spec.holds_up_drains() {
            draft = draft.label(TaskLabel::Drain.key(), COOPERATIVE);
        }
        if service.actors || service.framework || service.scheduler {
            draft = with_identity(draft, spec);
        }
        for (key, value) in &service.labels {
            draft = draft.label(key, &value.0);
        }

        if is_idle {
            let probe = CheckProbe::Command(Box::new(CommandInfo::shell("exit 1")));
            return draft.check(CheckInfo { probe, delay: secs(1), interval: secs(3600), timeout: secs(20) });
        }

        let script = |script: &str| Box::new(CommandInfo::shell(prologue(spec) + script));
        let port =
            |check: &Check| service.port_of(check).and_then(|at| member.ports.get(&service.ports[at].0.name).copied());
        if let Some(check) = &service.health {
            let (protocol, port) = (IpProtocol::V4, port(check).unwrap_or_default());
            let probe = match (&self.health, check.http.clone()) {
                (Some(text), _) => HealthProbe::Command(script(text)),
                (None, path @ Some(_)) => HealthProbe::Http { protocol, scheme: None, port, path, statuses: Vec::new() },
                (None, None) => HealthProbe::Tcp { protocol, port },
            };
            draft = draft.health_check(HealthCheck {
                probe,
                delay: secs(1),
                interval: Time::or(check.interval, 10),
                timeout: Time::or(check.timeout, 20),
                consecutive_failures: check.failures.unwrap_or(3),
                grace_period: Time::or(check.grace, 60),
            });
        }
        if let Some(check) = &service.ready {
            let port = port(check).unwrap_or_default();
            let probe = match (&self.ready, check.http.clone()) {
                (Some(text), _) => CheckProbe::Command(script(text)),
                (None, path @ Some(_)) => CheckProbe::Http { port, path },
                (None, None) => CheckProbe::Tcp { port },
            };
            let interval = Time::or(check.interval, 2);
            let delay = interval.min(Duration::from_millis(500));
            draft = draft.check(CheckInfo { probe, delay, interval, timeout: Time::or(check.timeout, 20) });
        }
        draft
    }

    fn command(&self, spec: &Spec, member: &Member, dependencies: &Dependencies) -> CommandInfo {
        let mut variables = standard_variables(spec, member, dependencies);
        if self.mode == Mode::Run {
            for name in ["SERVICE_INDEX", "MESOS_TASK_IDENTITY", schedulers::STACK_VARIABLE] {
                variables.remove(name);
            }
        }
        variables.extend(self.env.clone());
        let mut command = match &self.command {
            Some(own) => {
                let (write_files, contents) = self.write_files();
                variables.extend(contents);
                variables.extend(self.init.clone().map(|init| ("SERVICE_INIT".to_owned(), init)));
                let security = spec.security.as_ref().map(|security| security.script(&spec.service)).unwrap_or_default();
                let has_volume = spec.service.volume.is_some();
                let (start, init) = match self.mode {
                    Mode::Instance if has_volume => (prologue(spec) + &check_volume() + &discard_staged(), run_init(spec)),
                    Mode::Instance => (prologue(spec), run_init(spec)),
                    Mode::Idle => (prologue(spec), String::new()),
                    Mode::Run if has_volume => (prologue_without_volume(spec), String::new()),
                    Mode::Run => (prologue(spec), run_init(spec)),
                };
                let checks = spec.program.checks();
                CommandInfo::shell([start, checks, write_files, security, init, own.clone()].concat())
            }
            None => CommandInfo { shell: false, value: None, ..CommandInfo::shell("") },
        };
        variables.retain(|name, _| !spec.service.secrets.contains_key(name));
        for (alias, dependency) in dependencies {
            let name = format!("{}_URL", upper(alias));
            // The service's own variable wins.
            if !variables.contains_key(&name) && !spec.service.secrets.contains_key(&name) {
                command.environment.extend(dependency.url.as_ref().map(|url| url.variable(name)));
            }
        }
        command = variables.into_iter().fold(command, |command, (name, value)| command.env(name, value));
        if !spec.stack.uses_image_user || spec.program.image.is_empty() {
            command.user = Some(spec.stack.user.clone()).filter(|user| !user.is_empty());
        }
        for (variable, secret) in &spec.service.secrets {
            // The names were validated with the revision.
            command.environment.extend(secret.parse::<SecretName>().map(|secret| secret.variable(variable)));
        }
        let uri = |value: String, cache| Uri { value, executable: false, extract: true, cache, output_file: None };
        if !spec.program.url.is_empty() {
            command.uris.push(uri(format!("{}#sha256={}", spec.program.url, spec.program.sha256), true));
        }
        command.uris.extend(spec.service.fetch.iter().map(|value| uri(value.clone(), false)));
        command.uris.extend(spec.uploads.iter().map(|upload| upload.uri()));
        command
    }
}

fn with_identity(mut draft: TaskDraft, spec: &Spec) -> TaskDraft {
    let stacks = spec.dependencies().filter_map(|service| service.split('.').next());
    let others = BTreeSet::from_iter(stacks.filter(|stack| *stack != spec.stack.name));
    if !others.is_empty() {
        draft = draft.label(TaskLabel::Reaches.key(), Vec::from_iter(others).join(","));
    }
    if spec.service.framework {
        draft = draft.label(TaskLabel::RunsFramework.key(), "true");
    } else if spec.service.scheduler {
        draft = draft.label(TaskLabel::RunsFramework.key(), schedulers::MEMBER);
    }
    draft.label(TaskLabel::Group.key(), spec.group())
}

/// The start of every script. The sandbox's path is known only on the agent.
pub(crate) fn prologue(spec: &Spec) -> String {
    let mut script = prologue_without_volume(spec);
    if spec.service.volume.is_some() {
        script += &format!("export SERVICE_DATA=\"$PWD/{VOLUME_PATH}\"\n");
    }
    script
}

/// The start of a client's command in a run's task. It waits for the task's files, and for the hook `init`.
pub(crate) fn command_prologue(spec: &Spec) -> String {
    prologue_without_volume(spec) + &await_idle_file()
}

pub(super) fn await_idle_file() -> String {
    format!("until [ -e {IDLE_FILE} ]; do sleep 0.2; done\n")
}

fn idle_command() -> String {
    format!("touch {IDLE_FILE}\nexec sleep 2000000000")
}

/// A script that ends the task on the copy that an unfinished move has left.
fn check_volume() -> String {
    const REFUSAL: &str = "this volume is an incomplete copy; adopt the other one, see `mesos service volumes`";
    format!("if [ -e {VOLUME_PATH}/{INCOMPLETE_FILE} ]; then echo '{REFUSAL}' >&2; exit 1; fi\n")
}

fn prologue_without_volume(spec: &Spec) -> String {
    let mut script = "cd \"$MESOS_SANDBOX\" || exit\n".to_owned();
    if let Some(security) = &spec.security {
        script += &security.prologue();
    }
    script + &spec.program.prologue()
}

fn run_init(spec: &Spec) -> String {
    let marker = format!("{VOLUME_PATH}/{INITIALIZED_FILE}");
    match (&spec.service.hooks.init, &spec.service.volume) {
        (None, _) => String::new(),
        (Some(_), None) => "/bin/sh -ec \"$SERVICE_INIT\" || exit\n".to_owned(),
        (Some(_), Some(_)) => {
            format!("[ -e {marker} ] || {{ /bin/sh -ec \"$SERVICE_INIT\" && true > {marker}; }} || exit\n")
        }
    }
}

/// The part of a variable's name for an alias or a port.
fn upper(name: &str) -> String {
    name.to_uppercase().replace('-', "_")
}

fn standard_variables(spec: &Spec, member: &Member, dependencies: &Dependencies) -> BTreeMap<String, String> {
    let mut variables = BTreeMap::new();
    for (alias, dependency) in dependencies {
        let (alias, instances) = (upper(alias), &dependency.instances);
        let addresses = instances.iter().filter_map(Member::first_address).take(MAX_INJECTED_ADDRESSES).cloned();
        variables.insert(format!("{alias}_ADDRESSES"), Vec::from_iter(addresses).join(","));
        if let Some(first) = instances.first() {
            variables.insert(format!("{alias}_HOST"), first.host.clone());
            variables.extend(first.first_port().map(|port| (format!("{alias}_PORT"), port.to_string())));
        }
    }
    let own = [
        ("SERVICE_STACK", Some(spec.stack.name.clone())),
        ("SERVICE_NAME", Some(spec.name.clone())),
        ("SERVICE_INDEX", Some(member.index.to_string())),
        ("SERVICE_HOST", Some(member.host.clone())),
        ("MESOS_TASK_IDENTITY", (spec.service.framework || spec.service.scheduler).then(|| "true".to_owned())),
        (schedulers::STACK_VARIABLE, spec.service.scheduler.then(|| spec.stack.name.clone())),
        ("PORT", member.first_port().map(|port| port.to_string())),
    ];
    variables.extend(own.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
    variables.extend(spec.program.variables());
    variables.extend(member.ports.iter().map(|(name, port)| (format!("PORT_{}", upper(name)), port.to_string())));
    variables
}

fn container(spec: &Spec) -> Option<ContainerInfo> {
    let file = |(path, secret): (&String, &String)| Some(secret.parse::<SecretName>().ok()?.file(path));
    let volumes: Vec<_> = spec.service.secret_files.iter().filter_map(file).collect();
    let container = match spec.image_container() {
        Some(container) => container,
        None if volumes.is_empty() => return None,
        None => ContainerInfo::new(ContainerKind::Mesos),
    };
    Some(ContainerInfo { volumes, ..container })
}

fn discovery(spec: &Spec, member: &Member, version: &str, addresses: &Addresses) -> DiscoveryInfo {
    let port = |name: &String| DiscoveryPort {
        number: member.ports.get(name).copied().unwrap_or_default(),
        name: Some(name.clone()),
        protocol: Some("tcp".to_owned()),
        visibility: None,
        labels: Labels::none(),
    };
    DiscoveryInfo {
        visibility: Visibility::Cluster,
        name: Some(format!("{}-{}", spec.name, spec.stack.name)),
        environment: None,
        location: None,
        version: Some(version.to_owned()),
        ports: spec.port_names().map(port).collect(),
        labels: label_secrets(addresses.labels(), spec),
    }
}
