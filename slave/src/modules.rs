//! Starts the agent's hooks and isolators. They have their own supervisor, and keep running when the agent's actors restart.

use std::{path::Path, sync::Arc};

use libprocess::prelude::*;
use mesos_containerizer::actors::{Client, start_isolators};
use mesos_module::{Hooks, Modules};

use crate::{Config, conditions::Registration};

pub(crate) const SUPERVISOR: &str = "modules";

pub(crate) async fn start(
    node: &Node,
    config: &Config,
    containers: &Client,
    work_dir: &Path,
    registration: Registration,
) -> Result<Option<Hooks>, Exit> {
    let (hooks, isolators) = config.hooks_and_isolators().map_err(Exit::failed)?;
    let selected = Vec::from_iter(hooks.iter().chain(&isolators));
    let leader = Arc::new(move || registration.lock().as_ref().map(|(_, leader)| *leader));
    let Some(modules) = Modules::new(node, node.supervisor(SUPERVISOR), &config.modules, &selected, leader).await? else {
        return Ok(None);
    };
    start_isolators(&modules, isolators, containers, work_dir).await?;
    Hooks::start(&modules, hooks).await
}
