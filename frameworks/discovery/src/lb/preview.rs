//! Renders the configuration without applying it.

use std::collections::BTreeMap;

use libprocess::prelude::*;

use super::{Config, claims, render, restore, services};
use crate::{items, upstream::Kind};

/// Gives the configurations that one running load balancer would write, one after the other.
#[derive(Debug, Default)]
pub struct Previewer(BTreeMap<Kind, restore::Memory>);

impl Previewer {
    /// The configuration for the current workloads.
    pub async fn preview(&mut self, node: &Node, config: &Config) -> Result<String, Exit> {
        let mut snapshots = Vec::new();
        for kind in config.frameworks() {
            let memory = self.0.entry(kind).or_default();
            let awaits_agents = memory.awaits_agents();
            // The HTTP client has to run on one of the node's threads.
            let ((reply, snapshot), upstream, caller) = (Reply::pair(), config.upstream(kind)?, node.clone());
            node.spawn_future(async move { reply.send(upstream.snapshot(&caller, awaits_agents).await) });
            let mut snapshot = snapshot.await??;
            memory.complete(&mut snapshot);
            snapshots.push(snapshot);
        }
        let config = &config.for_snapshots(&snapshots);
        let apps = snapshots.iter().flat_map(|snapshot| items(&snapshot["apps"]));
        let selection = services::select(apps, config, &claims::Claims::load(&config.haproxy_config));
        for warning in &selection.warnings {
            tracing::warn!("{warning}");
        }
        Ok(render::render(&selection.services, &selection.claims, config))
    }
}
