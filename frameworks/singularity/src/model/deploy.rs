//! A deploy: how one version of a request runs, is checked, and takes over.

use std::collections::BTreeMap;

use mesos_framework::prelude::*;
use mesos_protocol::{labels::group, task::Uri, values::Labels};
use serde_json::Value;

use super::{ContainerInfo, Millis, Request, RunNow, check_duration, check_id, ensure};

const MAX_PORTS: u16 = 100;

pub(crate) type Texts = BTreeMap<String, String>;

names!(Protocol { Http, Https, Http2, Https2 });
names!(Method { Get, Post });
names!(AcceptanceMode { None, Timed, Checks });

object!(Deploy {
    request_id: String,
    id: String,
    version: Option<String>,
    timestamp: Option<Millis>,
    metadata: Texts,
    labels: Texts,
    mesos_labels: Vec<Pair>,
    /// These are keyed by the instance's number.
    task_labels: BTreeMap<String, Texts>,
    mesos_task_labels: BTreeMap<String, Vec<Pair>>,
    task_env: BTreeMap<String, Texts>,
    command: Option<String>,
    arguments: Vec<String>,
    shell: Option<bool>,
    user: Option<String>,
    env: Texts,
    uris: Vec<Artifact>,
    resources: Option<Resources>,
    container_info: Option<ContainerInfo>,
    /// With `executorData`, it names Singularity's executor, which is not needed.
    custom_executor_cmd: Option<String>,
    /// The task gets them in addition, because no such executor runs.
    custom_executor_resources: Option<Resources>,
    executor_data: Option<ExecutorData>,
    run_immediately: Option<RunNow>,

    healthcheck: Option<Healthcheck>,
    deploy_health_timeout_seconds: Option<u32>,
    consider_healthy_after_running_for_seconds: Option<u32>,
    skip_healthchecks_on_deploy: Option<bool>,
    healthcheck_uri: Option<String>,
    healthcheck_protocol: Option<Protocol>,
    healthcheck_port_index: Option<u16>,
    healthcheck_interval_seconds: Option<u32>,
    healthcheck_timeout_seconds: Option<u32>,
    healthcheck_max_retries: Option<u32>,
    healthcheck_max_total_timeout_seconds: Option<u32>,

    canary_deploy_settings: Option<Canary>,
    deploy_instance_count_per_step: Option<u32>,
    deploy_step_wait_time_ms: Option<Millis>,
    auto_advance_deploy_steps: Option<bool>,
    max_task_retries: Option<u32>,

    service_base_path: Option<String>,
    load_balancer_groups: Vec<String>,
    load_balancer_port_index: Option<u16>,
    load_balancer_options: BTreeMap<String, Value>,
    load_balancer_domains: Vec<String>,
    load_balancer_additional_routes: Vec<String>,
    load_balancer_template: Option<String>,
    load_balancer_service_id_override: Option<String>,
    load_balancer_upstream_group: Option<String>,

    /// It keeps the command, variables and steps that it had when it was made.
    #[serde(skip)]
    is_format_1: bool,
});

object!(Pair {
    key: String,
    value: Option<String>,
});

object!(Resources { cpus: f64, memory_mb: f64, disk_mb: f64, num_ports: u16 });

object!(Artifact {
    uri: String,
    cache: Option<bool>,
    executable: Option<bool>,
    extract: Option<bool>,
    output_file: Option<String>,
});

object!(ExecutorData {
    cmd: String,
    user: Option<String>,
    extra_cmd_line_args: Vec<String>,
    external_artifacts: Vec<ExternalArtifact>,
    successful_exit_codes: Vec<i32>,
    sig_kill_processes_after_millis: Option<Millis>,
    /// 0 means no limit.
    max_task_threads: u32,
});

object!(ExternalArtifact {
    name: String,
    filename: String,
    url: String,
    md5sum: Option<String>,
    filesize: Option<u64>,
});

object!(Healthcheck {
    uri: String,
    port_index: Option<u16>,
    port_number: Option<u16>,
    protocol: Option<Protocol>,
    method: Option<Method>,
    startup_delay_seconds: Option<u32>,
    startup_timeout_seconds: Option<u32>,
    startup_interval_seconds: Option<u32>,
    interval_seconds: Option<u32>,
    response_timeout_seconds: Option<u32>,
    max_retries: Option<u32>,
    failure_status_codes: Vec<u16>,
    /// The task creates it when it is healthy. It is relative to the sandbox.
    healthcheck_result_file_path: Option<String>,
});

object!(Canary {
    enable_canary_deploy: Option<bool>,
    instance_group_size: Option<u32>,
    acceptance_mode: Option<AcceptanceMode>,
    wait_millis_between_groups: Option<Millis>,
    allowed_tasks_failures_per_group: Option<u32>,
    canary_cycle_count: Option<u32>,
});

/// How a deploy proceeds, from either form of its settings.
pub(crate) struct Steps {
    /// The instances that a step adds.
    pub(crate) size: u32,
    /// After this many steps, the last one takes all remaining instances.
    pub(crate) cycles: u32,
    pub(crate) wait: Millis,
    pub(crate) advances: bool,
    pub(crate) allowed_failures: u32,
}

impl Resources {
    pub(crate) const DEFAULT: Resources = Resources { cpus: 1.0, memory_mb: 64.0, disk_mb: 0.0, num_ports: 0 };

    pub(crate) fn validate(&self) -> Result<(), ApiError> {
        let are_positive = [self.cpus, self.memory_mb].iter().all(|amount| (0.001..=1e9).contains(amount));
        ensure(
            are_positive && (0.0..=1e12).contains(&self.disk_mb),
            "resources: cpus and memoryMb must be above 0, and diskMb 0 or more",
        )?;
        ensure(self.num_ports <= MAX_PORTS, format!("resources: numPorts is at most {MAX_PORTS}"))
    }
}

impl Artifact {
    pub(crate) fn to_mesos(&self) -> Uri {
        Uri {
            value: self.uri.clone(),
            executable: self.executable.unwrap_or(false),
            extract: self.extract.unwrap_or(true),
            cache: self.cache.unwrap_or(false),
            output_file: self.output_file.clone(),
        }
    }
}

impl ExecutorData {
    /// As in Singularity's executor, the arguments are not quoted.
    pub(crate) fn line(&self) -> String {
        self.extra_cmd_line_args.iter().fold(self.cmd.trim_end().to_owned(), |line, argument| line + " " + argument)
    }

    /// The words of the line, if it needs no shell.
    pub(crate) fn words(&self) -> Option<Vec<String>> {
        let line = self.line();
        if line.contains(['$', '`', ';', '&', '|', '<', '>']) {
            return None;
        }
        shlex::split(&line)
    }
}

impl ExternalArtifact {
    /// The fetcher checks the sum in the fragment. Only a file with a sum is known not to change, and so is cached.
    pub(crate) fn to_mesos(&self) -> Uri {
        let value = self.md5sum.as_ref().map_or(self.url.clone(), |sum| format!("{}#md5={sum}", self.url));
        let output_file = Some(self.filename.clone()).filter(|name| !name.is_empty());
        Uri { value, executable: false, extract: true, cache: self.md5sum.is_some(), output_file }
    }

    fn validate(&self) -> Result<(), ApiError> {
        ensure(!self.url.is_empty(), "externalArtifacts: each needs a url")?;
        let is_sum = |sum: &String| sum.len() == 32 && sum.bytes().all(|byte| byte.is_ascii_hexdigit());
        ensure(self.md5sum.as_ref().is_none_or(is_sum), "externalArtifacts: md5sum must have 32 hexadecimal digits")?;
        ensure(
            self.filesize.is_none() || self.md5sum.is_some(),
            "externalArtifacts: filesize is checked only through md5sum; add it",
        )
    }
}

pub(crate) fn check_variables(member: &str, variables: &Texts) -> Result<(), ApiError> {
    ensure(
        !variables.contains_key("STARTED_BY_USER"),
        format!("{member}: STARTED_BY_USER is set by Singularity; remove it"),
    )?;
    let is_valid =
        |(name, value): (&String, &String)| !name.is_empty() && !name.contains(['=', '\0']) && !value.contains('\0');
    ensure(
        variables.iter().all(is_valid),
        format!("{member}: a name is empty or contains =, or a variable contains a zero byte"),
    )
}

impl Deploy {
    pub(crate) fn resources(&self) -> &Resources {
        self.resources.as_ref().unwrap_or(&Resources::DEFAULT)
    }

    pub(crate) fn unix_user(&self) -> Option<&str> {
        self.executor_data.as_ref().and_then(|data| data.user.as_deref()).or(self.user.as_deref())
    }

    pub(crate) fn is_docker(&self) -> bool {
        self.container_info.as_ref().is_some_and(|container| container.docker.is_some())
    }

    /// Replaces `${TASK_NAME}` for each name of `of_task`, and for the ids of the request and the deploy.
    pub(crate) fn fill_in(&self, text: &str, of_task: &[(&str, String)]) -> String {
        if self.is_format_1 {
            return text.to_owned();
        }
        let own = [("REQUEST_ID", self.request_id.clone()), ("DEPLOY_ID", self.id.clone())];
        own.iter()
            .chain(of_task)
            .fold(text.to_owned(), |text, (name, value)| text.replace(&format!("${{TASK_{name}}}"), value))
    }

    pub(crate) fn steps(&self) -> Steps {
        let none = Canary::default();
        let canary = self.canary_deploy_settings.as_ref().unwrap_or(&none);
        let allowed_failures = canary.allowed_tasks_failures_per_group.max(self.max_task_retries).unwrap_or(0);
        let advances = self.auto_advance_deploy_steps.unwrap_or(true);
        let wait = self.deploy_step_wait_time_ms.unwrap_or(0);
        let cycles = canary.canary_cycle_count.unwrap_or(3);
        if let Some(size) = self.deploy_instance_count_per_step {
            let cycles = if self.is_format_1 || !advances { u32::MAX } else { cycles };
            return Steps { size, cycles, wait, advances, allowed_failures };
        }
        let is_timed = canary.acceptance_mode == Some(AcceptanceMode::Timed);
        Steps {
            size: if canary.enable_canary_deploy == Some(true) { canary.instance_group_size.unwrap_or(1) } else { u32::MAX },
            cycles,
            wait: if is_timed { canary.wait_millis_between_groups.unwrap_or(wait) } else { wait },
            advances,
            allowed_failures,
        }
    }

    /// Whether the acceptance hook decides about its steps.
    pub(crate) fn has_checks(&self) -> bool {
        self.canary_deploy_settings.as_ref().is_some_and(|canary| canary.acceptance_mode == Some(AcceptanceMode::Checks))
    }

    /// Names a setting with which the scheduler or a load balancer could be aimed at what is not the deploy's own.
    pub(crate) fn privilege(&self) -> Option<&'static str> {
        if self.healthcheck.as_ref().is_some_and(|check| check.port_number.is_some()) {
            return Some("a health check with a portNumber");
        }
        let has_raw_options = self.load_balancer_options.keys().any(|key| !key.starts_with("HAPROXY_"));
        let overrides = self.load_balancer_service_id_override.is_some() || self.load_balancer_template.is_some();
        (has_raw_options || overrides).then_some("a template, options or a service id of the load balancer")
    }

    /// The keys of the labels of all instances.
    pub(crate) fn label_keys(&self) -> impl Iterator<Item = &str> {
        let pairs = self.mesos_labels.iter().chain(self.mesos_task_labels.values().flatten());
        let keys = self.labels.keys().chain(self.task_labels.values().flat_map(Texts::keys));
        keys.chain(pairs.map(|pair| &pair.key)).map(String::as_str)
    }

    /// The labels of the instance with this number. Clients send the same labels in both forms.
    pub(crate) fn labels_of(&self, number: &str) -> Texts {
        let mut labels = self.labels.clone();
        labels.extend(self.mesos_labels.iter().map(Pair::to_tuple));
        labels.extend(self.task_labels.get(number).cloned().unwrap_or_default());
        labels.extend(self.mesos_task_labels.get(number).into_iter().flatten().map(Pair::to_tuple));
        labels
    }

    /// The master would refuse each task whose labels ask for an invalid identity.
    fn validate_group_labels(&self, request: &Request) -> Result<(), ApiError> {
        let mut numbers = Vec::from_iter(self.task_labels.keys().chain(self.mesos_task_labels.keys()).cloned());
        // The instances without labels of their own are all alike.
        let is_plain =
            |number: &String| !self.task_labels.contains_key(number) && !self.mesos_task_labels.contains_key(number);
        numbers.extend((1..=request.instances.unwrap_or(1).max(1)).map(|number| number.to_string()).find(is_plain));
        for number in numbers {
            let labels = self.labels_of(&number).into_iter().fold(Labels::none(), |all, (key, value)| all.with(key, value));
            group::check(&labels).map_err(|why| ApiError::bad_request(format!("labels of instance {number}: {why}")))?;
        }
        Ok(())
    }

    /// Checks it, and fills in `healthcheck` from the older members.
    pub(crate) fn validate(&mut self, request: &Request, now: Millis) -> Result<(), ApiError> {
        check_id("deploy id", &self.id, 50, "_.")?;
        self.resources().validate()?;
        self.validate_command()?;
        check_variables("env", &self.env)?;
        for variables in self.task_env.values() {
            check_variables("taskEnv", variables)?;
        }
        let mut numbers = self.task_env.keys().chain(self.task_labels.keys()).chain(self.mesos_task_labels.keys());
        ensure(
            numbers.all(|key| key.parse::<u32>().is_ok()),
            "the keys of taskEnv and taskLabels must be instance numbers",
        )?;
        self.validate_group_labels(request)?;
        if let Some(run) = &self.run_immediately {
            ensure(!request.is_long_running(), "runImmediately: not for SERVICE or WORKER")?;
            run.validate(self, now)?;
        }
        let steps = self.steps();
        ensure(steps.size > 0, "a step of a deploy must have at least 1 instance")?;
        check_duration("the wait between the steps of a deploy", Some(steps.wait))?;
        self.validate_healthcheck()?;
        ensure(self.healthcheck.is_none() || request.is_long_running(), "healthcheck: only for SERVICE and WORKER")?;
        ensure(!self.has_checks() || request.is_long_running(), "acceptanceMode: CHECKS is only for SERVICE and WORKER")?;
        if request.is_load_balanced() {
            let has_path = self.service_base_path.as_ref().is_some_and(|path| path.starts_with('/'));
            ensure(has_path, "serviceBasePath: a load-balanced request needs one that starts with /")?;
            ensure(!self.load_balancer_groups.is_empty(), "loadBalancerGroups: a load-balanced request needs at least one")?;
            self.check_port_index("loadBalancerPortIndex", self.load_balancer_port_index)?;
        }
        Ok(())
    }

    fn validate_command(&self) -> Result<(), ApiError> {
        if let Some(container) = &self.container_info {
            container.validate(self.resources().num_ports)?;
        }
        ensure(self.uris.iter().all(|artifact| !artifact.uri.is_empty()), "uris: each needs a uri")?;
        if let Some(extra) = &self.custom_executor_resources {
            let are_amounts = [extra.cpus, extra.memory_mb, extra.disk_mb].iter().all(|amount| (0.0..=1e9).contains(amount));
            ensure(
                are_amounts && extra.num_ports == 0,
                "customExecutorResources: write amounts of 0 or more, and no ports",
            )?;
            ensure(self.executor_data.is_some(), "customExecutorResources: only with executorData")?;
        }
        let has_image = self.container_info.as_ref().is_some_and(ContainerInfo::has_image);
        let Some(data) = &self.executor_data else {
            ensure(
                self.custom_executor_cmd.is_none(),
                "customExecutorCmd: custom executors are not supported; use command or executorData",
            )?;
            return ensure(
                has_image || self.command.as_ref().is_some_and(|line| !line.is_empty()),
                "a deploy needs a command, executorData or an image",
            );
        };
        ensure(
            self.command.is_none() && (!data.cmd.is_empty() || self.is_docker()),
            "executorData: it needs cmd, and replaces command",
        )?;
        ensure(self.arguments.is_empty(), "arguments: with executorData, move them to extraCmdLineArgs")?;
        ensure(
            !self.is_docker() || self.shell == Some(true) || data.words().is_some(),
            r#"executorData: no shell reads a cmd for Docker's entry point; to use the image's sh, set "shell": true"#,
        )?;
        ensure(data.successful_exit_codes.iter().all(|code| *code == 0), "successfulExitCodes: only 0 is supported")?;
        check_duration("sigKillProcessesAfterMillis", data.sig_kill_processes_after_millis)?;
        for artifact in &data.external_artifacts {
            artifact.validate()?;
        }
        Ok(())
    }

    fn validate_healthcheck(&mut self) -> Result<(), ApiError> {
        if let (None, Some(uri)) = (&self.healthcheck, self.healthcheck_uri.clone()) {
            self.healthcheck = Some(Healthcheck {
                uri,
                port_index: self.healthcheck_port_index,
                protocol: self.healthcheck_protocol,
                startup_timeout_seconds: self.healthcheck_max_total_timeout_seconds,
                interval_seconds: self.healthcheck_interval_seconds,
                response_timeout_seconds: self.healthcheck_timeout_seconds,
                max_retries: self.healthcheck_max_retries,
                ..Healthcheck::default()
            });
        }
        let Some(check) = &self.healthcheck else { return Ok(()) };
        let file = check.healthcheck_result_file_path.as_ref();
        ensure(!check.uri.is_empty() || file.is_some(), "healthcheck: it needs a uri or a healthcheckResultFilePath")?;
        ensure(
            file.is_none_or(|path| !path.is_empty() && !path.starts_with('/') && !path.contains('\0')),
            "healthcheckResultFilePath: write a path that is relative to the sandbox",
        )?;
        ensure(
            check.port_index.is_none() || check.port_number.is_none(),
            "healthcheck: set portIndex or portNumber, not both",
        )?;
        let seconds = [check.interval_seconds, check.startup_interval_seconds, check.response_timeout_seconds];
        ensure(
            seconds.iter().flatten().all(|n| (1..=3600).contains(n)),
            "healthcheck: intervals and responseTimeoutSeconds must be 1 to 3600",
        )?;
        if check.uri.is_empty() || check.port_number.is_some() {
            return Ok(());
        }
        self.check_port_index("healthcheck: portIndex", check.port_index)
    }

    fn check_port_index(&self, member: &str, index: Option<u16>) -> Result<(), ApiError> {
        let count = self.host_ports(self.resources()).len();
        ensure(usize::from(index.unwrap_or(0)) < count, format!("{member}: the deploy has {count} ports; raise numPorts"))
    }

    /// The ports to ask for: `numPorts` times any, then the literal ones of the port mappings.
    pub(crate) fn host_ports(&self, resources: &Resources) -> Vec<u16> {
        let mut ports = vec![0; resources.num_ports.into()];
        ports.extend(self.container_info.iter().flat_map(|container| container.literal_host_ports(resources.num_ports)));
        ports
    }
}
