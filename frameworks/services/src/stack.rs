//! The stack file. Its types give both the parser and the JSON Schema, whose descriptions are these comments.

mod backup;
mod changes;
mod client_url;
mod compose;
mod job;
pub(crate) mod keyed;
mod options;
mod parse;
mod resolve;
mod security;
mod validate;
mod values;

use std::{collections::BTreeMap, time::Duration};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(crate) use self::{
    backup::Backup,
    changes::Change,
    client_url::ClientUrl,
    job::Job,
    options::{hide_passwords, number},
    parse::suggestion,
    resolve::Resolver,
    security::Security,
    validate::{check_name, is_path_character, max_instances, require},
    values::{Dependencies, Instances, Param, Port, Text, Time},
};
pub use self::{
    options::{OptionKind, OptionSpec, Options},
    parse::{MAX_SOURCE_BYTES, schema},
};
use crate::program::{Program, ServiceProgram};

/// A stack of services.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StackFile {
    /// The address of this schema, for editors.
    #[serde(default, rename = "$schema")]
    _schema: Option<String>,
    /// The stack's default name.
    pub name: Option<String>,
    /// The role of its resources.
    pub(crate) role: Option<String>,
    /// The Unix user of its tasks.
    pub(crate) user: Option<String>,
    /// What the catalogue shows.
    pub package: Option<Package>,
    /// Values that users set, by name.
    #[serde(default)]
    pub options: BTreeMap<String, OptionSpec>,
    /// Where the services' program comes from.
    pub(crate) program: Option<Program>,
    /// Passwords and certificates that are generated for the services.
    pub(crate) security: Option<Security>,
    /// The services, by name.
    pub(crate) services: BTreeMap<String, Service>,
}

/// The description of a package.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Package {
    /// The version of the package.
    pub version: String,
    /// One line.
    pub description: String,
    /// Words to search for.
    #[serde(default)]
    pub tags: Vec<String>,
    /// The version and source of the program that the package was tested with.
    pub tested: Option<String>,
    /// Shown after installing.
    pub notes: Option<String>,
}

/// Instances that run the same command.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Service {
    /// A script for sh.
    pub(crate) command: Option<Text>,
    /// A container image.
    pub(crate) image: Option<String>,
    /// Replaces members of the stack's program.
    pub(crate) program: ServiceProgram,
    /// URIs to fetch into the sandbox.
    pub(crate) fetch: Vec<String>,
    /// Local files and directories, relative to the stack file. Each appears in the sandbox under its base name.
    pub(crate) upload: Vec<String>,
    /// The number of instances, or every_agent.
    pub(crate) instances: Param<Instances>,
    /// The most instances that the program can work with. Scaling beyond it is refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_instances: Option<u32>,
    /// Whether the program refuses to run as root. A stack with that user is then refused before it is created.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) refuses_root: bool,
    /// CPUs of each instance.
    pub(crate) cpus: Param<f64>,
    /// The memory limit of each instance, in MiB. Without it, 128 are reserved, and an instance may use free memory.
    pub(crate) mem: Option<Param<f64>>,
    /// Sandbox space of each instance, in MiB.
    pub(crate) disk: Param<f64>,
    /// Whether the program is a node of libprocess actors, which joins the group of its stack.
    pub(crate) actors: bool,
    /// Whether the program replicates keyed actors over the instances. It implies actors and stateful, and needs a volume.
    pub(crate) keyed: bool,
    /// Whether the program is a Mesos framework, which enrols as the principal task/ROLE/STACK.
    pub(crate) framework: bool,
    /// Whether the program is a Mesos framework with the stack's name, and a member's rights for its role and Unix user.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) scheduler: bool,
    /// Whether removing the stack kills the tasks of its framework, which must have the stack's name. With scheduler, it always does.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) teardown: bool,
    /// Host ports. Clients use the first.
    pub(crate) ports: Vec<Port>,
    /// Environment variables.
    pub(crate) env: BTreeMap<String, Text>,
    /// Files in the sandbox, by path.
    pub(crate) files: BTreeMap<String, Text>,
    /// Names of secrets, by variable.
    pub(crate) secrets: BTreeMap<String, String>,
    /// Names of secrets, by path.
    pub(crate) secret_files: BTreeMap<String, String>,
    /// Labels of the tasks, and for the load balancer.
    pub(crate) labels: BTreeMap<String, Text>,
    /// Services that start first. One in another stack is STACK.SERVICE.
    pub(crate) depends_on: Dependencies,
    /// What dependents get as ALIAS_URL. $ADDRESS stands for the first instance's host:port, and $NAME for one of the secrets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_url: Option<String>,
    /// An instance that fails this check is killed.
    pub(crate) health: Option<Check>,
    /// An instance that fails this check gets no traffic from the load balancer, and holds up updates.
    pub(crate) ready: Option<Check>,
    /// Prints the instance's role, such as leader.
    pub(crate) role_probe: Option<Probe>,
    /// Where instances run.
    pub(crate) placement: Placement,
    /// How new instances start.
    pub(crate) start: Start,
    /// How many instances may be down before updates in place, scaling and drains wait. The default is 1.
    pub(crate) max_unavailable: Option<Param<u32>>,
    /// How a new revision is rolled out.
    pub(crate) update: Update,
    /// Lets the number of instances follow the load.
    pub(crate) autoscale: Option<Autoscale>,
    /// The time between SIGTERM and SIGKILL. The default is 10s, or 30s for a keyed service.
    pub(crate) kill_grace: Option<Time>,
    /// Which processes of an instance get SIGTERM. The default is main, or all in a stack that was created before 0.7.0.
    pub(crate) kill_mode: Option<KillMode>,
    /// Whether each instance keeps its agent and ports.
    pub(crate) stateful: bool,
    /// The size of each instance's persistent volume, in MiB. It can grow.
    pub(crate) volume: Option<Param<f64>>,
    /// Allows backups and restores.
    pub(crate) backup: Option<Backup>,
    /// Scripts for the events in an instance's life.
    pub(crate) hooks: Hooks,
    /// Scripts that run on a schedule, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) jobs: BTreeMap<String, Job>,
    /// How long the members must be unchanged before instances are reconfigured.
    pub(crate) settle: Time,
}

impl Service {
    /// What is reserved for each instance, in MiB.
    pub(crate) fn mem(&self) -> f64 {
        self.mem.as_ref().map_or(128.0, Param::get)
    }

    pub(crate) fn kill_grace(&self) -> Duration {
        Time::or(self.kill_grace, 10)
    }

    pub(crate) fn is_on_every_agent(&self) -> bool {
        self.instances.get() == Instances::EveryAgent
    }
}

impl Default for Service {
    fn default() -> Service {
        Service {
            command: None,
            image: None,
            program: ServiceProgram::default(),
            fetch: Vec::new(),
            upload: Vec::new(),
            instances: Param::Value(Instances::Count(1)),
            max_instances: None,
            refuses_root: false,
            cpus: Param::Value(0.1),
            mem: None,
            disk: Param::Value(0.0),
            actors: false,
            keyed: false,
            framework: false,
            scheduler: false,
            teardown: false,
            ports: Vec::new(),
            env: BTreeMap::new(),
            files: BTreeMap::new(),
            secrets: BTreeMap::new(),
            secret_files: BTreeMap::new(),
            labels: BTreeMap::new(),
            depends_on: Dependencies::default(),
            client_url: None,
            health: None,
            ready: None,
            role_probe: None,
            placement: Placement::default(),
            start: Start::Together,
            max_unavailable: None,
            update: Update::default(),
            autoscale: None,
            kill_grace: None,
            kill_mode: None,
            stateful: false,
            volume: None,
            backup: None,
            hooks: Hooks::default(),
            jobs: BTreeMap::new(),
            settle: Time::secs(5),
        }
    }
}

/// A check, with one of `command`, `http` and `tcp`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Check {
    /// A script that must exit with 0.
    pub(crate) command: Option<Text>,
    /// A path that must answer with a status from 200 to 399.
    pub(crate) http: Option<String>,
    /// The name of the port for `http`. The default is the first.
    pub(crate) port: Option<String>,
    /// The name of a port that must accept connections.
    pub(crate) tcp: Option<String>,
    /// The time between two attempts.
    pub(crate) interval: Option<Time>,
    /// How long an attempt may take.
    pub(crate) timeout: Option<Time>,
    /// How long a starting instance may fail its health check.
    pub(crate) grace: Option<Time>,
    /// The number of failed health checks in a row that kills an instance.
    pub(crate) failures: Option<u32>,
}

/// A script that runs periodically beside each instance.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Probe {
    /// Its last line of output counts.
    pub(crate) command: Text,
    /// The time between two runs. The default is 10s.
    pub(crate) interval: Option<Time>,
}

/// Where instances run. They are always spread over agents where possible.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Placement {
    /// Attributes to spread over where possible, such as rack or @zone.
    pub(crate) spread: Vec<String>,
    /// Whether two instances may never share an agent. The default is false, or true for a keyed service.
    pub(crate) one_per_agent: Option<Param<bool>>,
    /// Each is [field, operator] or [field, operator, value].
    pub(crate) constraints: Vec<Vec<Text>>,
}

/// Which processes of an instance get SIGTERM.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum KillMode {
    /// All at once.
    All,
    /// Only the main process, as under Docker. Any other process gets it once its parent has exited.
    Main,
}

/// How new instances start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Start {
    /// All at once.
    Together,
    /// Each after those before it are ready.
    Ordered,
}

/// How a new revision is rolled out.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Update {
    /// The number of instances that are updated at one time.
    pub(crate) batch: u32,
    /// The number of instances that go first, alone.
    pub(crate) canary: u32,
    /// How long an updated instance must stay ready.
    pub(crate) watch: Time,
    /// How long a canary must stay ready.
    pub(crate) canary_watch: Time,
    /// The update fails if an instance takes longer to become ready.
    pub(crate) timeout: Time,
    /// The update fails when this many of its tasks have failed.
    pub(crate) failures: u32,
    /// Whether a failed update goes back to the previous revision. Otherwise it pauses.
    pub(crate) rollback: bool,
    /// Whether a replacement starts before the old instance stops. The default is true, unless the service is stateful.
    pub(crate) surge: Option<bool>,
    /// An instance whose role probe prints this is updated last.
    pub(crate) last: Option<String>,
}

impl Default for Update {
    fn default() -> Update {
        let (watch, canary_watch, timeout) = (Time::secs(5), Time::secs(60), Time::secs(600));
        Update { batch: 1, canary: 0, watch, canary_watch, timeout, failures: 2, rollback: true, surge: None, last: None }
    }
}

/// Follows `cpu`, or `command` with `target`, or `actor` with one or more of its targets.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Autoscale {
    /// The fewest instances, at least 1.
    pub(crate) min: Param<u32>,
    /// The most instances.
    pub(crate) max: Param<u32>,
    /// The share of its `cpus` that an instance should use, such as 0.7.
    pub(crate) cpu: Option<Param<f64>>,
    /// A script that prints the whole service's load. It runs beside one ready instance.
    pub(crate) command: Option<Text>,
    /// The load that one instance should carry.
    pub(crate) target: Option<Param<f64>>,
    /// An actor type, such as `Worker` or `shop::Worker`. It needs `actors: true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) actor: Option<String>,
    /// The messages that should wait for an instance's actors of that type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) mailbox_length: Option<Param<f64>>,
    /// How long the oldest of those messages should have waited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) oldest_age: Option<Time>,
    /// The seconds per second that an instance's actors of that type should spend in handlers, such as 0.7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) handler_time: Option<Param<f64>>,
    /// The restarts per minute that an instance's actors of that type should have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) restarts: Option<Param<f64>>,
    /// The time between two measurements. The default is 15s.
    pub(crate) interval: Option<Time>,
    /// How long the load must stay low before instances are removed. The default is 5mins.
    pub(crate) cooldown: Option<Time>,
}

/// Scripts for the events in an instance's life. Any of them may be repeated.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Hooks {
    /// Runs in a task of its own until it has succeeded once for a new revision. No instance is updated before that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) release: Option<Text>,
    /// Runs before the command, until it has succeeded once on the instance's volume.
    pub(crate) init: Option<Text>,
    /// Runs beside a new instance until it succeeds. Only then is the instance ready.
    pub(crate) join: Option<Text>,
    /// Runs beside an instance that scaling removes, until it succeeds.
    pub(crate) leave: Option<Text>,
    /// Runs in place of a restart when a change of members affects only files.
    pub(crate) reload: Option<Text>,
    /// Runs beside one instance when all are ready with a new revision, until it succeeds.
    pub(crate) updated: Option<Text>,
    /// Writes a backup to stdout, beside a ready instance. Without it, the instances stop and their volumes are copied.
    pub(crate) backup: Option<Text>,
    /// Reads that backup from stdin into the empty volume of instance 0. Without the hook backup, it adapts each restored volume.
    pub(crate) restore: Option<Text>,
    /// How long one run of release, join, leave, reload or updated may take. The default is 10mins, but no limit for release.
    pub(crate) timeout: Option<Time>,
}
