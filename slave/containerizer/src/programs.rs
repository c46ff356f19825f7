//! Gets the program that a container's command asks to have installed.

use std::{io, path::PathBuf, sync::Arc};

use mesos_download::{
    Progress,
    programs::{Consumer, REQUEST_VARIABLE, Request},
};
use mesos_protocol::task::VariableValue;

use crate::{
    actors::{Subject, Transfers},
    isolator::{refuse, volume_persistent::volumes},
    monitor::Monitor,
    order::Order,
    plan::{Kind, Layout},
    prepare::DEFAULT_PATH,
};

fn variable<'a>(order: &'a Order, name: &str) -> Option<&'a str> {
    match &order.command_info()?.environment.iter().rfind(|variable| variable.name == name)?.value {
        VariableValue::Plain(value) => Some(value),
        VariableValue::Secret(_) => None,
    }
}

/// The program's directory, if the container uses an installed one. Dropping the future cancels the installation.
pub(crate) async fn provide(
    monitor: &Arc<Monitor>,
    order: &Order,
    layout: &Layout,
    transfers: &Transfers,
) -> io::Result<Option<PathBuf>> {
    let (Kind::Executor | Kind::Nested, Some(text)) = (monitor.kind, variable(order, REQUEST_VARIABLE)) else {
        return Ok(None);
    };
    let request = Request::parse(text).or_else(|why| refuse(format!("invalid {REQUEST_VARIABLE}: {why}")))?;
    let Some(role) = monitor.executor_role(layout) else {
        return refuse("programs are installed for a role, and this container has none");
    };
    let agent_path = order.environment().iter().find(|(name, _)| name == "PATH").map(|(_, path)| path.as_str());
    let search_path = variable(order, "PATH").or(agent_path).unwrap_or(DEFAULT_PATH);
    // The resources of a nested container come from the agent's API, where a caller could name any volume.
    let volumes = if monitor.kind == Kind::Executor {
        volumes(&monitor.work_dir.path, &layout.allocation.resources)
    } else {
        Vec::new()
    };
    let install = |progress: Progress| {
        let work_dir = monitor.work_dir.clone();
        let consumer = Consumer {
            role: role.clone(),
            search_path: search_path.to_owned(),
            record: work_dir.record(&monitor.id),
            volumes: volumes.iter().map(|volume| volume.source.clone()).collect(),
        };
        progress.set("looking for its program");
        *monitor.installation.lock() = Some(progress.clone());
        let request = request.clone();
        async move { work_dir.programs.provide(request, consumer, &progress).await }
    };
    let outcome = transfers.run(Subject::File, request.summary(), install).await;
    *monitor.installation.lock() = None;
    outcome
}
