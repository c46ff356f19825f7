//! One revision of a stack: what is stored, and the specifications of its services.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use libprocess::collections::Collect;
use mesos_driver::placement::{Constraint, Needs};
use mesos_framework::{offers::Demand, replicas::Policy};
use mesos_protocol::{roles::Role, uploads::Upload};
use minijinja::value::Serde;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::{
    images::{Pin, Pins},
    program::Program,
    service::calls::Purpose,
    stack::{KillMode, OptionSpec, Options, Package, Param, Security, Service, StackFile, Start, Text, Time},
    template,
    uploads::Uploads,
};

/// What stays the same for as long as a stack has its data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) role: Role,
    /// Empty for the agent's user.
    pub(crate) user: String,
    /// False if it may have volumes from release 0.3.0, which lack the label with the id.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_only_labelled_volumes: bool,
    /// Its tasks with an image run as that image's `USER`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) uses_image_user: bool,
    /// Its `kill_mode` defaults to `main`. The scripts of an older stack may count on a signal to all their processes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) stops_main_first: bool,
}

impl Identity {
    pub(crate) fn for_templates(&self) -> serde_json::Value {
        json!({ "name": self.name, "id": self.id, "user": self.user })
    }
}

/// The stored part of a revision.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) source: String,
    /// Those that were set.
    pub(crate) options: Options,
    /// The package that the source came from.
    pub(crate) package: Option<String>,
    /// For each service, the first revision that described its tasks as this one does.
    pub(crate) versions: BTreeMap<String, u64>,
    /// In seconds since the Unix epoch.
    pub(crate) created: u64,
    pub(crate) author: Option<String>,
    pub(crate) has_succeeded: bool,
    /// A rollback has left it or passed over it, so no other rollback goes to it unless a user names it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_rejected: bool,
    #[serde(default, skip_serializing_if = "Uploads::is_empty")]
    pub(crate) uploads: Uploads,
    /// The services whose hooks `release` have succeeded.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) released: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Pins::is_empty")]
    pub(crate) images: Pins,
}

pub(crate) struct Revision {
    pub(crate) record: Record,
    pub(crate) package: Option<Package>,
    /// With the defaults.
    pub(crate) options: Arc<Options>,
    pub(crate) services: BTreeMap<String, Arc<Spec>>,
}

/// A service with its options applied.
pub(crate) struct Spec {
    pub(crate) stack: Arc<Identity>,
    pub(crate) name: String,
    pub(crate) revision: u64,
    pub(crate) author: Option<String>,
    pub(crate) service: Service,
    pub(crate) program: Program,
    /// For the tag of its image.
    pub(crate) pin: Option<Pin>,
    pub(crate) uploads: Vec<Upload>,
    pub(crate) options: Arc<Options>,
    /// The options that limit their changes.
    pub(crate) rules: Arc<BTreeMap<String, OptionSpec>>,
    pub(crate) security: Option<Arc<Security>>,
    /// The package that the stack was installed from.
    pub(crate) package: Option<String>,
    pub(crate) policy: Policy,
    pub(crate) constraints: Vec<Constraint>,
    /// One of its templates mentions `peers`, including those of hooks and probes.
    pub(crate) uses_peers: bool,
    /// No user has chosen its `mem`.
    pub(crate) has_default_mem: bool,
    /// The option that decides the size of its volumes.
    pub(crate) volume_option: Option<String>,
    /// The names that the template of `instances` mentions.
    count_mentions: BTreeSet<String>,
    /// The names that the templates of its tasks mention.
    mentions: BTreeSet<String>,
    digest: OnceLock<String>,
}

impl Revision {
    /// Parses and resolves a record. Stored records are not validated again, so that stricter rules never lock one out.
    pub(crate) fn new(stack: &Arc<Identity>, number: u64, record: Record) -> Result<Revision, String> {
        let file = StackFile::parse(&record.source)?;
        let options = Arc::new(file.option_values(&record.options)?);
        let mut program = file.program.clone().unwrap_or_default();
        if file.program.is_some() {
            let Program { image, url, sha256, path, .. } = &mut program;
            for (name, member) in [("image", image), ("url", url), ("sha256", sha256), ("path", path)] {
                *member =
                    options[name].as_str().ok_or(format!("the option {name} chooses the program, so it is text"))?.into();
            }
        }
        let context = Serde(json!({ "options": options, "stack": stack.for_templates() })).into();
        let mut security = file.security.clone();
        if let Some(security) = &mut security {
            security.resolve(&context)?;
        }
        let security = security.map(Arc::new);
        let mut rules = file.options.clone();
        rules.retain(|_, option| option.change.is_some() || option.finalizes.is_some() || !option.upgrades.is_empty());
        let rules = Arc::new(rules);
        let mut services = BTreeMap::new();
        for (name, mut service) in file.services {
            let at = |why: String| format!("services.{name:.60}.{why}");
            let count_mentions = match &service.instances {
                Param::Template(text) => template::mentions(text),
                Param::Value(_) => BTreeSet::new(),
            };
            let volume_option = match &service.volume {
                Some(Param::Template(text)) => {
                    template::mentions(text).iter().find_map(|name| name.strip_prefix("options.")).map(str::to_owned)
                }
                _ => None,
            };
            let has_default_mem = has_default_mem(&service, &record);
            service.resolve(&stack.name, &context).map_err(at)?;
            for (variable, secret) in security.iter().flat_map(|security| security.secrets(stack)) {
                service.secrets.entry(variable).or_insert(secret);
            }
            let constraints =
                service.placement.constraints.iter().map(|parts| Constraint::new(parts.iter().map(|part| &part.0)));
            let mut spec = Spec {
                stack: stack.clone(),
                name: name.clone(),
                revision: number,
                author: record.author.clone(),
                constraints: constraints
                    .collect::<Result<_, _>>()
                    .map_err(|why| at(format!("placement.constraints: {why}")))?,
                policy: policy(&service),
                mentions: task_templates(&service).flat_map(|text| template::mentions(&text.0)).collect_set(),
                count_mentions,
                has_default_mem,
                volume_option,
                uses_peers: false,
                digest: OnceLock::new(),
                program: program.of_service(&service, &record.options, &context).map_err(at)?,
                pin: None,
                uploads: service.upload.iter().filter_map(|path| record.uploads.get(path)).cloned().collect(),
                options: options.clone(),
                rules: rules.clone(),
                security: security.clone(),
                package: record.package.clone(),
                service,
            };
            spec.pin = record.images.get(&spec.program.image).cloned();
            let scripts = Purpose::ALL.map(|purpose| purpose.script(&spec));
            let of_runs = spec.service.run_scripts().map(|(_, script)| script);
            let has_script =
                scripts.into_iter().flatten().chain(of_runs).any(|script| template::mentions(&script.0).contains("peers"));
            spec.uses_peers = has_script || spec.mentions.contains("peers");
            services.insert(name, Arc::new(spec));
        }
        Ok(Revision { record, package: file.package, options, services })
    }

    /// The services whose hooks `release` have yet to succeed.
    pub(crate) fn unreleased(&self) -> impl Iterator<Item = &Arc<Spec>> {
        self.services
            .values()
            .filter(|spec| spec.service.hooks.release.is_some() && !self.record.released.contains(&spec.name))
    }

    pub(crate) fn version_of(&self, service: &str) -> Option<u64> {
        self.record.versions.get(service).copied()
    }

    /// The members of the stack as a whole are the same in each of its specifications.
    pub(crate) fn any_spec(&self) -> Option<&Spec> {
        self.services.values().next().map(|spec| &**spec)
    }

    pub(crate) fn security(&self) -> Option<&Security> {
        self.any_spec()?.security.as_deref()
    }

    pub(crate) fn has_auth(&self) -> bool {
        self.security().is_some_and(|security| security.auth.get())
    }

    /// Whether its file says that clients need no login.
    pub(crate) fn is_open(&self) -> bool {
        self.security().is_some() && !self.has_auth()
    }

    /// An option's value. A version of a package that lacks the option `auth` still either has a password or has none.
    pub(crate) fn value_of(&self, option: &str) -> Option<Value> {
        match self.options.get(option) {
            None if option == Security::AUTH_OPTION && self.record.package.is_some() => Some(self.has_auth().into()),
            value => value.cloned(),
        }
    }

    /// The values that an upgrade of the package keeps even if they were only defaults: those whose change is limited.
    pub(crate) fn lasting_options(&self) -> Options {
        let rules = self.any_spec().into_iter().flat_map(|spec| spec.rules.iter());
        let limited = rules.filter(|(_, rule)| rule.change.is_some()).map(|(name, _)| name.as_str());
        limited.chain([Security::AUTH_OPTION]).filter_map(|name| Some((name.to_owned(), self.value_of(name)?))).collect_map()
    }
}

/// `service` is not resolved yet. The amounts in a package are defaults, until a user sets their options.
fn has_default_mem(service: &Service, record: &Record) -> bool {
    match &service.mem {
        None => true,
        Some(_) if record.package.is_none() => false,
        Some(Param::Value(_)) => true,
        Some(Param::Template(text)) => {
            let mentions = template::mentions(text);
            !record.options.keys().any(|name| mentions.contains(&format!("options.{name}")))
        }
    }
}

fn task_templates(service: &Service) -> impl Iterator<Item = &Text> {
    let checks = service.health.iter().chain(&service.ready).filter_map(|check| check.command.as_ref());
    service.command.iter().chain(&service.hooks.init).chain(service.env.values()).chain(service.files.values()).chain(checks)
}

fn policy(service: &Service) -> Policy {
    let (update, mut policy) = (&service.update, Policy::default());
    policy.spread = service.placement.spread.clone();
    policy.is_one_per_agent = service.placement.one_per_agent.as_ref().is_some_and(Param::get);
    policy.is_stateful = service.stateful;
    policy.volume = service.volume.as_ref().map(|size| size.get());
    policy.starts_in_order = service.start == Start::Ordered;
    policy.joins = service.hooks.join.is_some();
    policy.leaves = service.hooks.leave.is_some();
    policy.max_unavailable = service.max_unavailable.as_ref().map_or(1, |count| count.get());
    // A replacement cannot get a fixed port while the old instance has it.
    policy.surges = update.surge.unwrap_or(service.ports.iter().all(|port| port.0.number.get() == 0));
    policy.confirms = service.stateful || service.max_unavailable.is_some();
    policy.batch = update.batch;
    policy.watch = update.watch.0;
    policy.canaries = update.canary;
    policy.canary_watch = update.canary_watch.0;
    policy.timeout = update.timeout.0;
    policy.max_failures = update.failures;
    policy.keeps_unreachable = true;
    policy.awaits_free_agents = true;
    policy
}

impl Spec {
    /// Whether both get their programs from the same places.
    pub(crate) fn has_same_program(&self, other: &Spec) -> bool {
        let [own, other] = [self, other].map(|Spec { program, pin, service, uploads, .. }| {
            (&program.image, pin, &program.sha256, &program.path, program.request(), &service.fetch, uploads)
        });
        own == other
    }

    /// `STACK.SERVICE`, which also names its group of replicas.
    pub(crate) fn group(&self) -> String {
        format!("{}.{}", self.stack.name, self.name)
    }

    /// The name that `mesos dns` gives its instances, in its default domain.
    pub(crate) fn dns_name(&self, framework: &str) -> String {
        format!("{}-{}.{framework}.mesos", self.name, self.stack.name)
    }

    /// 0 stands for any port.
    pub(crate) fn port_numbers(&self) -> Vec<u16> {
        self.service.ports.iter().map(|port| port.0.number.get()).collect()
    }

    pub(crate) fn port_names(&self) -> impl Iterator<Item = &String> {
        self.service.ports.iter().map(|port| &port.0.name)
    }

    /// The groups that it depends on.
    pub(crate) fn dependencies(&self) -> impl Iterator<Item = &String> {
        self.service.depends_on.0.iter().map(|(_, group)| group)
    }

    /// Whether a change of its members, or of its dependencies' members, can affect its tasks.
    pub(crate) fn follows_members(&self) -> bool {
        self.follows_peers() || self.mentions.contains("dependencies")
    }

    /// Whether its tasks take their dependencies' addresses from files that they reload.
    pub(crate) fn reloads_dependencies(&self) -> bool {
        self.mentions.contains("dependencies") && self.service.hooks.reload.is_some()
    }

    /// Whether a change of its own members can affect its tasks. A stateless service can only reload its files.
    pub(crate) fn follows_peers(&self) -> bool {
        if self.service.keyed {
            return true;
        }
        self.mentions.contains("peers") && (self.service.stateful || self.service.hooks.reload.is_some())
    }

    /// Whether one of these options decides its number of instances.
    pub(crate) fn is_counted_by(&self, options: &Options) -> bool {
        options.keys().any(|name| self.count_mentions.contains(&format!("options.{name}")))
    }

    pub(crate) fn demand(&self) -> Demand {
        let service = &self.service;
        self.demand_for(Needs::new(service.cpus.get(), service.mem(), service.disk.get()).ports(self.port_numbers()))
    }

    pub(crate) fn demand_for(&self, needs: Needs) -> Demand {
        Demand::new(needs).constraints(self.constraints.clone()).role(self.stack.role.clone()).user(&self.stack.user)
    }

    /// Everything that its tasks are made from, by member, except the pin, which can be resolved while they run. A change of
    /// either needs an update.
    pub(crate) fn task_members(&self) -> BTreeMap<String, Value> {
        let service = &self.service;
        let Service { command, image, fetch, cpus, disk, env, files, secrets, secret_files, labels, .. } = service;
        // A stateful instance stays where it is.
        let placement = if service.stateful { None } else { Some(&service.placement) };
        let mut members = json!({
            "command": command, "image": image, "fetch": fetch, "cpus": cpus, "mem": service.mem(), "disk": disk, "env": env,
            "files": files, "secrets": secrets, "secret_files": secret_files, "labels": labels, "program": self.program,
            "ports": Vec::from_iter(self.port_names().zip(self.port_numbers())), "depends_on": service.depends_on,
            "health": service.health, "ready": service.ready, "kill_grace": Time(service.kill_grace()),
            "hooks.init": service.hooks.init, "keyed": service.keyed, "kill_mode": self.kill_mode(),
            "stateful": service.stateful, "volume": service.volume, "max_unavailable": self.holds_up_drains(),
            "placement": placement, "actors": service.actors, "framework": service.framework,
        });
        if service.scheduler {
            members["scheduler"] = true.into();
        }
        if self.security.is_some() {
            members["security"] = true.into();
        }
        for upload in &self.uploads {
            members[format!("upload {}", upload.name)] = json!(upload);
        }
        for (name, value) in self.options.iter() {
            let member = format!("options.{name}");
            if self.mentions.contains(&member) || self.mentions.contains("options.*") {
                members[member] = value.clone();
            }
        }
        serde_json::from_value(members).expect("it is an object")
    }

    /// Identifies the [members](Self::task_members), also in another cluster's or a restored state.
    pub(crate) fn digest(&self) -> &str {
        self.digest.get_or_init(|| format!("{:.16}", hex::encode(Sha256::digest(json!(self.task_members()).to_string()))))
    }

    pub(crate) fn kill_mode(&self) -> KillMode {
        self.service.kill_mode.unwrap_or(if self.stack.stops_main_first { KillMode::Main } else { KillMode::All })
    }

    pub(crate) fn holds_up_drains(&self) -> bool {
        self.policy.confirms
    }

    /// Whether its stack's file says that clients need no login.
    pub(crate) fn is_open(&self) -> bool {
        self.security.as_ref().is_some_and(|security| !security.auth.get())
    }

    /// Whether load balancers get it.
    pub(crate) fn is_balanced(&self) -> bool {
        self.service.labels.keys().any(|key| key.starts_with("HAPROXY_"))
    }
}
