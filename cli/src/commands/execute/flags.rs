//! The flags of `mesos-execute`, and the tasks that they describe.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use clap::{ArgAction, Args};
use mesos_protocol::{
    executor::{ExecutorInfo, ExecutorKind},
    framework::FrameworkCapability,
    labels::TaskLabel,
    prelude::*,
    units::parse_duration,
};
use nix::unistd::{Uid, User};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Plan;
use crate::remote::RemoteFlags;

pub(crate) const EXAMPLES: &str = "\
The exit status is 0 if all tasks reach TASK_FINISHED, and 1 otherwise. A JSON value can also be file://PATH.

Examples:
  mesos execute --master=127.0.0.1:5050 --name=test --command='sleep 5'
  mesos execute --task_group=file:///tmp/pod.json";

/// The flags that `--task` and `--task_group` replace.
const TASK_FLAGS: [&str; 11] = [
    "name",
    "command",
    "env",
    "docker_image",
    "appc_image",
    "volumes",
    "effective_capabilities",
    "bounding_capabilities",
    "rlimits",
    "package",
    "tty",
];

#[derive(Args, Debug)]
pub(crate) struct ExecuteArgs {
    #[command(flatten)]
    pub(super) remote: RemoteFlags,
    /// A TaskInfo of the v1 API. Its agent_id is ignored.
    #[arg(long, value_name = "JSON", value_parser = parse::<Value>, conflicts_with_all = TASK_FLAGS)]
    task: Option<Value>,
    /// A TaskGroupInfo of the v1 API, to run with the default executor.
    #[arg(long = "task_group", value_name = "JSON", value_parser = parse::<Value>, conflicts_with_all = TASK_FLAGS,
          conflicts_with = "task")]
    task_group: Option<Value>,
    /// Name and ID of the task.
    #[arg(long, required_unless_present_any = ["task", "task_group"])]
    name: Option<String>,
    /// The command to run.
    #[arg(long)]
    command: Option<String>,
    /// Run the command with `sh -c`. If false, it is a program's path, and defaults to the image's entry point.
    #[arg(long, value_name = "BOOL", default_value_t = true, num_args = 0..=1, default_missing_value = "true",
          action = ArgAction::Set)]
    shell: bool,
    /// Environment variables, as an object of strings.
    #[arg(long, value_name = "JSON", value_parser = parse::<BTreeMap<String, String>>)]
    env: Option<BTreeMap<String, String>>,
    /// The resources of the command [default: cpus:1;mem:128, and it may use free memory].
    #[arg(long, env = "MESOS_EXECUTE_RESOURCES", value_name = "LIST")]
    resources: Option<Resources>,
    /// Role to use resources from [default: a member's only role, or else *].
    #[arg(long)]
    pub(super) role: Option<Role>,
    /// User to run the tasks as [default: a member's only run-as user, or else the current user].
    #[arg(long)]
    pub(super) user: Option<String>,
    /// Docker image to run the command in.
    #[arg(long = "docker_image", value_name = "NAME")]
    docker_image: Option<String>,
    /// Appc image to run the command in.
    #[arg(long = "appc_image", value_name = "NAME", conflicts_with = "docker_image")]
    appc_image: Option<String>,
    /// The containerizer that runs the command.
    #[arg(long, default_value = "mesos", value_parser = ["mesos", "docker"])]
    containerizer: String,
    /// Networks to join, separated by commas.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', conflicts_with = "task")]
    networks: Vec<String>,
    /// An array of Volume objects.
    #[arg(long, value_name = "JSON", value_parser = parse::<Value>)]
    volumes: Option<Value>,
    /// Linux capabilities that the command has: {"capabilities": ["NET_RAW"]}.
    #[arg(long = "effective_capabilities", alias = "capabilities", env = "MESOS_EXECUTE_EFFECTIVE_CAPABILITIES",
          value_name = "JSON", value_parser = parse::<Value>)]
    effective_capabilities: Option<Value>,
    /// Linux capabilities that the command can acquire.
    #[arg(long = "bounding_capabilities", env = "MESOS_EXECUTE_BOUNDING_CAPABILITIES", value_name = "JSON",
          value_parser = parse::<Value>)]
    bounding_capabilities: Option<Value>,
    /// Resource limits: {"rlimits": [{"type": "RLMT_NOFILE", "soft": 64, "hard": 64}]}.
    #[arg(long, value_name = "JSON", value_parser = parse::<Value>)]
    rlimits: Option<Value>,
    /// Give the command a terminal.
    #[arg(long)]
    tty: bool,
    /// Kill the tasks this long after the first one runs.
    #[arg(long = "kill_after", value_name = "DURATION", value_parser = parse_duration)]
    kill_after: Option<Duration>,
    /// Keep the tasks running through an agent restart.
    #[arg(long)]
    checkpoint: bool,
    /// Receive TASK_UNREACHABLE and similar states instead of TASK_LOST.
    #[arg(long = "partition_aware")]
    partition_aware: bool,
    /// Further framework capabilities, separated by commas.
    #[arg(long = "framework_capabilities", value_name = "NAMES", value_delimiter = ',')]
    framework_capabilities: Vec<FrameworkCapability>,
    /// The framework's principal.
    #[arg(long)]
    principal: Option<String>,
    /// The secret of --principal, as an alternative to --credential.
    #[arg(long)]
    secret: Option<String>,
    /// Has no effect: this command does not use HTTP.
    #[arg(long = "content_type", value_name = "TYPE", value_parser = ["protobuf", "json"])]
    content_type: Option<String>,
    /// File to upload to HDFS and fetch into the sandbox.
    #[arg(long, value_name = "FILE")]
    package: Option<PathBuf>,
    /// Replace the package if it is already in HDFS.
    #[arg(long)]
    overwrite: bool,
    /// The Hadoop client, for --package.
    #[arg(long, value_name = "PROGRAM", default_value = "hadoop")]
    hadoop: String,
    /// The HDFS name node, for --package.
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:9000")]
    hdfs: String,
}

fn parse<T: DeserializeOwned>(text: &str) -> Result<T, serde_json::Error> {
    serde_json::from_str(text)
}

fn decode<M: mesos_v1::Message + Default>(value: &Value) -> Result<M, String> {
    mesos_v1::json::decode(value.to_string().as_bytes()).map_err(invalid)
}

fn invalid(error: impl std::fmt::Display) -> String {
    format!("invalid task: {error}")
}

fn task(mut task: mesos_v1::TaskInfo) -> Result<TaskInfo, String> {
    task.agent_id = Some(mesos_v1::AgentId { value: Some("unassigned".into()) });
    task.try_into().map_err(invalid)
}

impl ExecuteArgs {
    /// The connection flags, with the credential from --principal and --secret.
    pub(super) fn authenticated_remote(&self) -> Result<RemoteFlags, String> {
        let mut remote = self.remote.clone();
        if let Some(secret) = &self.secret {
            let principal = self.principal.as_deref().ok_or("--secret needs its principal; set --principal")?;
            remote.key.credential = Some(libprocess::http::Credential::new(principal, secret)?);
        }
        Ok(remote)
    }

    pub(super) fn plan(&self, as_json: bool) -> Result<Plan, String> {
        let (executor, tasks) = match (&self.task, &self.task_group) {
            (Some(given), _) => (None, vec![task(decode(given)?)?]),
            (_, Some(group)) => {
                let tasks = decode::<mesos_v1::TaskGroupInfo>(group)?.tasks;
                (Some(self.default_executor()?), tasks.into_iter().map(task).collect::<Result<_, _>>()?)
            }
            _ => (None, vec![self.command_task()?]),
        };
        if tasks.is_empty() {
            return Err("--task_group has no tasks; write {\"tasks\": [...]}".into());
        }
        Ok(Plan { framework: self.framework(), executor, tasks, kill_after: self.kill_after, as_json })
    }

    fn framework(&self) -> FrameworkInfo {
        use FrameworkCapability::{PartitionAware, ReservationRefinement, RevocableResources, TaskKillingState};
        let mut info = FrameworkInfo::named("mesos-execute instance");
        info.capabilities.extend([ReservationRefinement, RevocableResources, TaskKillingState]);
        info.capabilities
            .extend(self.framework_capabilities.iter().copied().chain(self.partition_aware.then_some(PartitionAware)));
        FrameworkInfo { checkpoint: self.checkpoint, principal: self.principal.clone(), ..info }
    }

    fn default_executor(&self) -> Result<ExecutorInfo, String> {
        let container = self.container()?.as_ref().map(decode::<mesos_v1::ContainerInfo>).transpose()?;
        Ok(ExecutorInfo {
            kind: Some(ExecutorKind::Default),
            resources: Resources::none().cpus(0.1).mem(MiB(32)).disk(MiB(32)),
            container: container.map(|container| container.try_into().map(Box::new)).transpose().map_err(invalid)?,
            ..ExecutorInfo::new(ExecutorId::new("default-executor").map_err(invalid)?)
        })
    }

    fn command_task(&self) -> Result<TaskInfo, String> {
        if self.command.is_none() && (self.shell || self.docker_image.is_none() && self.appc_image.is_none()) {
            return Err("nothing to run; set --command, or an image and --no-shell for its entry point".into());
        }
        let variables = self.env.iter().flatten().map(|(name, value)| json!({ "name": name, "value": value }));
        let package = self.package.as_deref().map(|package| self.upload(package)).transpose()?;
        // Docker takes arguments without the program's name.
        let arguments = if !self.shell && self.containerizer == "mesos" { self.command.as_ref() } else { None };
        let described = json!({
            "name": self.name,
            "task_id": { "value": self.name },
            "command": {
                "shell": self.shell,
                "value": self.command,
                "arguments": Vec::from_iter(arguments),
                "environment": { "variables": Vec::from_iter(variables) },
                "uris": Vec::from_iter(package.map(|uri| json!({ "value": uri }))),
            },
            "container": self.container()?,
        });
        let mut task = task(decode(&described)?)?;
        task.resources = self.resources.clone().unwrap_or_else(|| Resources::none().cpus(1.0).mem(MiB(128)));
        if self.resources.is_none() {
            task.labels = task.labels.with(TaskLabel::DefaultMem.key(), "true");
        }
        Ok(task)
    }

    fn container(&self) -> Result<Option<Value>, String> {
        let plain = json!({ "type": "MESOS" });
        let mut container = match (self.containerizer.as_str(), &self.docker_image, &self.appc_image) {
            ("docker", None, _) => return Err("--containerizer=docker needs --docker_image".into()),
            ("docker", Some(image), _) => {
                let network = if self.networks.is_empty() { "HOST" } else { "USER" };
                json!({ "type": "DOCKER", "docker": { "image": image, "network": network } })
            }
            (_, Some(name), _) => {
                json!({ "type": "MESOS", "mesos": { "image": { "type": "DOCKER", "docker": { "name": name } } } })
            }
            (_, _, Some(name)) => {
                json!({ "type": "MESOS", "mesos": { "image": { "type": "APPC", "appc": { "name": name } } } })
            }
            _ => plain.clone(),
        };
        let (effective, bounding) = (&self.effective_capabilities, &self.bounding_capabilities);
        if effective.is_some() || bounding.is_some() {
            container["linux_info"] = json!({ "effective_capabilities": effective, "bounding_capabilities": bounding });
        }
        if !self.networks.is_empty() {
            container["network_infos"] = self.networks.iter().map(|name| json!({ "name": name })).collect();
        }
        let tty = self.tty.then(|| json!({}));
        for (field, value) in [("volumes", &self.volumes), ("rlimit_info", &self.rlimits), ("tty_info", &tty)] {
            if let Some(value) = value {
                container[field] = value.clone();
            }
        }
        Ok((container != plain).then_some(container))
    }

    /// Copies the package to `/USER/NAME/` in HDFS, and returns its URI.
    fn upload(&self, package: &Path) -> Result<String, String> {
        let uid = Uid::effective();
        let user = User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name);
        let directory = format!("hdfs://{}/{user}/{}", self.hdfs, self.name.as_deref().unwrap_or_default());
        let local = package.canonicalize().map_err(|error| format!("cannot read {}: {error}", package.display()))?;
        let uri = format!("{directory}/{}", package.file_name().unwrap_or_default().display());
        let hadoop = |arguments: &[&str]| match Command::new(&self.hadoop).arg("fs").args(arguments).status() {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(format!("cannot upload {uri}: hadoop failed ({status}); if the file exists, use --overwrite")),
            Err(error) => Err(format!("cannot run {}: {error}; set --hadoop", self.hadoop)),
        };
        hadoop(&["-mkdir", "-p", &directory])?;
        let copy: &[&str] = if self.overwrite { &["-copyFromLocal", "-f"] } else { &["-copyFromLocal"] };
        hadoop(&[copy, &[&local.to_string_lossy(), &uri]].concat())?;
        Ok(uri)
    }
}
