//! The arguments of `docker create`, except for volumes. Each value from a task stays within one argument.

use std::{collections::BTreeMap, io};

use libprocess::{collections::Collect, os::process::Account};
use mesos_protocol::{
    checks::IpProtocol,
    container::{DockerInfo, DockerNetwork, IpcMode, Seccomp},
    resources::Name,
    task::{CommandInfo, VariableValue},
    values::Scalar,
};

use super::Request;
use crate::{
    flags::ContainerFlags,
    isolator::{capabilities, cgroups_cpu, cgroups_mem, posix::host_memory, refuse, reveal, rlimits, seccomp},
    plan::{Allocation, bytes},
    spec::ContainerSpec,
};

const MEMORY_MIN: u64 = 32 << 20;

/// The client reads no longer line from an environment file.
const ENV_LINE_MAX: usize = 60_000;

/// Parameters that would take the container's life cycle away from the agent.
const IGNORED_PARAMETERS: [&str; 4] = ["detach", "restart", "rm", "sig-proxy"];

pub(super) struct Options {
    /// Ends with the image and the command.
    pub(super) arguments: Vec<String>,
    /// Unlike arguments, this is hidden from other users of the host.
    pub(super) env_file: String,
}

fn is_word(text: &str) -> bool {
    text.starts_with(|c| c != '-') && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
}

fn is_secret(command: &CommandInfo, name: &str) -> bool {
    command.environment.iter().any(|variable| variable.name == name && matches!(variable.value, VariableValue::Secret(_)))
}

impl Options {
    pub(super) fn new(request: &Request, docker: &DockerInfo, name: &str, log_driver: &str) -> io::Result<Options> {
        let Request { flags, layout, command, .. } = request;
        let allocation = &inner_allocation(&layout.allocation, request.executor_environment.is_none());
        let (mut arguments, mut env_file) = (limits(flags, allocation, None), String::new());
        let score = cgroups_mem::oom_score_adj(allocation);
        arguments.extend(score.map(|score| format!("--oom-score-adj={score}")));
        let environment = environment(request, name)?;
        arguments.extend(flags.pids_limit(&environment)?.map(|limit| format!("--pids-limit={limit}")));
        arguments.extend(docker.privileged.then(|| "--privileged".to_owned()));
        // Root in the container could leave a setuid program in the sandbox for the task's user.
        if let Some(account) = layout.user.as_ref().filter(|_| layout.is_unprivileged()) {
            arguments.extend([user(account), "--security-opt=no-new-privileges".into()]);
        }
        for (name, value) in environment {
            let line = format!("{name}={value}");
            match is_word(&name) && !line.contains(['\n', '\r']) && line.len() < ENV_LINE_MAX {
                true => env_file += &(line + "\n"),
                false if is_secret(command, &name) => {
                    return refuse(format!(
                        "the secret variable {name} would be visible in the Docker client's arguments; give it a plain name \
                         and one line of less than {ENV_LINE_MAX} bytes without a line break, or use a secret file"
                    ));
                }
                false => arguments.push(format!("--env={line}")),
            }
        }
        arguments.extend(network(request, docker)?);
        arguments.extend(linux(request)?);
        arguments.extend(request.info.tty.map(|_| "--tty".to_owned()));
        if let Some(size) = request.logs.largest() {
            let own_driver = docker.parameters.iter().rfind(|(key, _)| key == "log-driver");
            arguments.extend(log_limit(own_driver.map_or(log_driver, |(_, driver)| driver.as_str()), size));
        }
        let line = command.value.as_ref().filter(|_| command.shell);
        arguments.extend(line.map(|_| "--entrypoint=/bin/sh".to_owned()));
        for (key, value) in docker.parameters.iter().filter(|(key, _)| !IGNORED_PARAMETERS.contains(&key.as_str())) {
            if !is_word(key) {
                return refuse(format!("invalid Docker parameter {key:?}; use the long name of an option, without dashes"));
            }
            arguments.push(format!("--{key}={value}"));
        }
        arguments.extend([format!("--name={name}"), "--".into(), docker.image.clone()]);
        match line {
            Some(line) => arguments.extend(["-c".into(), line.clone()]),
            None => arguments.extend(command.value.iter().chain(&command.arguments).cloned()),
        }
        Ok(Options { arguments, env_file })
    }
}

/// Limits the engine's own copy of the output to two files.
fn log_limit(driver: &str, size: u64) -> Vec<String> {
    let prefix = match driver {
        "none" => return Vec::new(),
        "json-file" | "local" => "",
        // The engine keeps a cache for `docker logs` beside the other drivers.
        _ => "cache-",
    };
    vec![format!("--log-opt={prefix}max-size={size}"), format!("--log-opt={prefix}max-file=2")]
}

/// Applies `rlimit_info` and `linux_info`, or refuses the parts that mean something else in Docker.
fn linux(Request { flags, info, .. }: &Request) -> io::Result<Vec<String>> {
    let mut options = Vec::new();
    for limit in &info.rlimits {
        rlimits::parse(limit)?;
        let name = limit.kind.trim_start_matches("RLMT_").to_lowercase();
        let [soft, hard] = [limit.soft, limit.hard].map(|value| value.and_then(|value| i64::try_from(value).ok()));
        options.push(format!("--ulimit={name}={}:{}", soft.unwrap_or(-1), hard.unwrap_or(-1)));
    }
    let Some(linux) = info.linux.as_deref() else { return Ok(options) };
    let unsupported = [
        (capabilities::are_requested(linux), "capabilities", "cap-add and cap-drop"),
        (linux.share_pid_namespace, "share_pid_namespace", "pid=host"),
        (linux.ipc_mode == Some(IpcMode::ShareParent), "ipc_mode SHARE_PARENT", "ipc=host"),
    ];
    if let Some((_, field, parameter)) = unsupported.into_iter().find(|(is_set, ..)| *is_set) {
        return refuse(format!("the type DOCKER does not support {field} in linux_info; use the parameter {parameter}"));
    }
    options.extend(linux.ipc_mode.map(|_| "--ipc=private".to_owned()));
    options.extend(linux.shm_size.map(|megabytes| format!("--shm-size={megabytes}m")));
    match &linux.seccomp {
        Some(Seccomp::Profile(name)) => {
            options.push(format!("--security-opt=seccomp={}", seccomp::profile_path(flags, name)?.display()));
        }
        Some(Seccomp::Unconfined) => options.push("--security-opt=seccomp=unconfined".into()),
        None => {}
    }
    Ok(options)
}

/// A task's executor runs outside the container, so its share does not count.
pub(super) fn inner_allocation(total: &Allocation, is_task: bool) -> Allocation {
    let (mut inner, executor) = (total.clone(), ContainerSpec::command_executor_resources());
    if is_task && inner.resources.subtract(&executor).is_ok() {
        for (name, limit) in total.limits.iter().filter(|(_, limit)| *limit != Scalar::MAX) {
            inner.limits.set(name, limit - executor.scalar(name).unwrap_or(Scalar::ZERO));
        }
    }
    inner
}

pub(super) fn user(account: &Account) -> String {
    format!("--user={}:{}", account.uid, account.gid)
}

/// The options that `docker update` takes too. `current` is a running container's memory limit, which is never lowered.
pub(super) fn limits(flags: &ContainerFlags, allocation: &Allocation, current: Option<u64>) -> Vec<String> {
    let cpus = cgroups_cpu::weight(flags, allocation);
    let is_capped = flags.cgroups_enable_cfs || allocation.limits.get(&Name::CPUS).is_some();
    let quota =
        allocation.limit(&Name::CPUS).filter(|_| is_capped).map(|cpus| ((cpus.as_f64() * 1e5).round() as i64).max(1000));
    let request = allocation.request(&Name::MEM).map_or(0, bytes).max(MEMORY_MIN);
    let mut options = vec![
        format!("--cpu-shares={}", ((cpus * 1024.0) as u64).clamp(2, 1 << 18)),
        format!("--memory-reservation={request}"),
    ];
    options.extend(quota.or(current.map(|_| -1)).map(|quota| format!("--cpu-quota={quota}")));
    // The engine reports no limit as 0, and cannot lift a limit.
    let limit = allocation.limit(&Name::MEM).map(bytes).or(current.map(|_| host_memory())).map(|limit| limit.max(request));
    if let Some(limit) = limit.filter(|limit| current.is_none_or(|current| (1..*limit).contains(&current))) {
        options.push(format!("--memory={limit}"));
        // Twice the limit is the engine's default, but an update must raise both.
        let with_swap = if flags.cgroups_limit_swap { Some(limit) } else { current.map(|_| limit.saturating_mul(2)) };
        options.extend(with_swap.map(|limit| format!("--memory-swap={limit}")));
    }
    options
}

/// The command's own variables, with secrets resolved.
pub(super) fn variables(command: &CommandInfo) -> io::Result<Vec<(String, String)>> {
    let resolved = command.environment.iter().map(|variable| match &variable.value {
        VariableValue::Plain(value) => Ok((variable.name.clone(), value.clone())),
        VariableValue::Secret(secret) => Ok((variable.name.clone(), String::from_utf8_lossy(reveal(secret)?).into_owned())),
    });
    resolved.collect()
}

fn environment(request: &Request, name: &str) -> io::Result<BTreeMap<String, String>> {
    let mut environment = request.executor_environment.unwrap_or_default().iter().cloned().collect_map();
    let sandbox = request.flags.sandbox_directory.display().to_string();
    // The image has its own.
    environment.remove("PATH");
    environment.entry("MESOS_DIRECTORY".into()).and_modify(|directory| directory.clone_from(&sandbox));
    let role = request.layout.allocation.resources.iter().find_map(|resource| resource.allocated_to());
    environment.extend(role.map(|role| ("MESOS_ALLOCATION_ROLE".to_owned(), role.to_string())));
    environment.extend(request.devices.variables.clone());
    environment.extend(variables(request.command)?);
    environment.extend([("MESOS_SANDBOX".to_owned(), sandbox), ("MESOS_CONTAINER_NAME".to_owned(), name.to_owned())]);
    Ok(environment)
}

fn network(Request { flags, info, layout, .. }: &Request, docker: &DockerInfo) -> io::Result<Vec<String>> {
    let parameter = docker.parameters.iter().find(|(key, _)| key == "net" || key == "network");
    let network = match (parameter, docker.network.unwrap_or(DockerNetwork::Host), info.networks.as_slice()) {
        (Some((_, name)), ..) => name.as_str(),
        (_, DockerNetwork::Host, _) => "host",
        (_, DockerNetwork::Bridge, _) => "bridge",
        (_, DockerNetwork::None, _) => "none",
        // Other values, such as `container:NAME`, would join somebody else's namespace.
        (_, DockerNetwork::User, [only]) if only.name.as_deref().is_some_and(is_word) => {
            only.name.as_deref().unwrap_or_default()
        }
        _ => return refuse("a USER network needs exactly one entry in network_infos, with the name of a Docker network"),
    };
    if flags.networks.egress_rate_limit_per_container.is_some() && !["host", "none"].contains(&network) {
        return refuse("--egress_rate_limit_per_container cannot limit Docker's networks; use the container type MESOS");
    }
    let mut options = Vec::from_iter(parameter.is_none().then(|| format!("--network={network}")));
    options.extend(info.hostname.iter().map(|hostname| format!("--hostname={hostname}")));
    // Docker adds up repeated options, so the task's own settings would not replace these.
    if !docker.parameters.iter().any(|(key, _)| key.starts_with("dns")) {
        options.extend(flags.networks.dns().for_docker(network));
    }
    let ports = layout.allocation.resources.ranges(&Name::PORTS);
    for address in info.networks.iter().flat_map(|network| &network.ip_addresses) {
        let Some(ip) = &address.ip else { continue };
        if ["host", "bridge", "none"].contains(&network) {
            return refuse(format!("cannot assign the address {ip}: ip_addresses need a USER network"));
        }
        options.push(if address.protocol == IpProtocol::V6 { format!("--ip6={ip}") } else { format!("--ip={ip}") });
    }
    let of_networks = info.networks.iter().flat_map(|network| &network.port_mappings);
    for mapping in docker.port_mappings.iter().chain(of_networks) {
        let (port, protocol) = (mapping.host_port, mapping.protocol.as_deref().unwrap_or("tcp").to_lowercase());
        if ["host", "none"].contains(&network) {
            return refuse("port mappings need a BRIDGE or USER network");
        } else if !ports.has(port.into()) {
            return refuse(format!("cannot map the host port {port}: add it to the task's `ports` resource"));
        } else if !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
            return refuse(format!("invalid protocol {protocol:?} in a port mapping; use tcp, udp or sctp"));
        }
        let option = format!("--publish={port}:{}/{protocol}", mapping.container_port);
        // A framework may list a mapping in both places.
        if !options.contains(&option) {
            options.push(option);
        }
    }
    Ok(options)
}
