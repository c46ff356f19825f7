//! Turns probes and hooks into those of the executor.

use mesos_executors::lifecycle::{Headers, Hook, Lifecycle};
use mesos_framework::prelude::*;
use mesos_protocol::checks::{CheckInfo, CheckProbe, HealthCheck, HealthProbe, IpProtocol};

use super::{
    Budget,
    environment::{Environment, program},
};
use crate::model::{Action, Container, Probe};

pub(super) fn add(
    container: &Container,
    environment: &Environment,
    mut draft: TaskDraft,
    lifecycle: &mut Lifecycle,
    budget: &mut Budget,
) -> Result<TaskDraft, String> {
    let mut hook = |handler: &Probe| match (&handler.sleep, &handler.exec) {
        (Some(sleep), _) => Ok(Hook::Sleep(secs(sleep.seconds))),
        // A kubelet does not expand variables here.
        (_, Some(exec)) => Ok(Hook::Probe(HealthProbe::Command(Box::new(program(exec.command.clone()))), Headers::new())),
        _ => health_check(handler, container, environment, budget).map(|check| Hook::Probe(check.probe, headers(handler))),
    };
    lifecycle.post_start = container.lifecycle.post_start.as_ref().map(&mut hook).transpose()?;
    lifecycle.pre_stop = container.lifecycle.pre_stop.as_ref().map(&mut hook).transpose()?;
    if let Some(probe) = &container.startup_probe {
        lifecycle.startup_headers = headers(probe);
        lifecycle.startup_check = Some(health_check(probe, container, environment, budget)?);
    }
    if let Some(probe) = &container.liveness_probe {
        lifecycle.health_headers = headers(probe);
        draft = draft.health_check(health_check(probe, container, environment, budget)?);
    }
    if let Some(probe) = &container.readiness_probe {
        lifecycle.check_headers = headers(probe);
        lifecycle.check_successes = probe.success_threshold;
        lifecycle.check_failures = probe.failure_threshold;
        let HealthCheck { probe, delay, interval, timeout, .. } = health_check(probe, container, environment, budget)?;
        let probe = match probe {
            HealthProbe::Command(command) => CheckProbe::Command(command),
            HealthProbe::Tcp { port, .. } => CheckProbe::Tcp { port },
            HealthProbe::Http { scheme, port, path, .. } => {
                lifecycle.check_scheme = scheme;
                CheckProbe::Http { port, path }
            }
        };
        draft = draft.check(CheckInfo { probe, delay, interval, timeout });
    }
    Ok(draft)
}

fn headers(probe: &Probe) -> Headers {
    probe
        .http_get
        .iter()
        .flat_map(|http| &http.http_headers)
        .map(|header| (header.name.clone(), header.value.clone()))
        .collect()
}

fn health_check(
    probe: &Probe,
    container: &Container,
    environment: &Environment,
    budget: &mut Budget,
) -> Result<HealthCheck, String> {
    let protocol = IpProtocol::V4;
    let action = match (&probe.exec, &probe.http_get, &probe.tcp_socket) {
        (Some(exec), ..) => HealthProbe::Command(Box::new(program(environment.words(&exec.command, budget)?))),
        (_, Some(http), _) => HealthProbe::Http {
            protocol,
            scheme: Some(http.scheme.to_lowercase()),
            port: port(http, container)?,
            path: Some(format!("/{}", http.path.strip_prefix('/').unwrap_or(&http.path))),
            statuses: Vec::new(),
        },
        (.., Some(tcp)) => HealthProbe::Tcp { protocol, port: port(tcp, container)? },
        _ => return Err("a probe needs exec, httpGet or tcpSocket".into()),
    };
    Ok(HealthCheck {
        probe: action,
        // A probe at the very start would nearly always fail, and the next one comes a whole period later.
        delay: secs(probe.initial_delay_seconds.max(1)),
        interval: secs(probe.period_seconds),
        timeout: secs(probe.timeout_seconds),
        consecutive_failures: probe.failure_threshold,
        grace_period: secs(0),
    })
}

fn port(action: &Action, container: &Container) -> Result<u16, String> {
    let number = match action.port.as_u64() {
        Some(number) => u16::try_from(number).ok(),
        None => container.ports.iter().find(|port| action.port == port.name).map(|port| port.container_port),
    };
    number.ok_or_else(|| format!("a probe names the port {}; add that to the container's ports", action.port))
}
