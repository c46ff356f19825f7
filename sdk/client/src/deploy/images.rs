//! Asks agents whether they can run images. Neither offers nor the master's list of agents tell that.

use std::collections::BTreeMap;

use mesos_protocol::container::ContainerKind;
use serde::Deserialize;

use crate::remote::{Remote, all, replies};

const MAX_ASKED: usize = 100;

/// The flags of an agent that decide which images it runs.
#[derive(Clone, Deserialize)]
pub(super) struct ImageSupport {
    containerizers: String,
    #[serde(default)]
    image_providers: String,
}

impl ImageSupport {
    pub(super) fn obstacle(&self, containerizer: ContainerKind) -> Option<&'static str> {
        let has_docker = self.containerizers.contains("docker");
        match containerizer {
            ContainerKind::Docker if !has_docker => {
                Some("the image needs Docker, and an agent with --containerizers=docker,mesos")
            }
            ContainerKind::Mesos if self.image_providers.trim().is_empty() => Some(
                "the image needs an agent that runs as root with --image_providers=docker (without root, only apps and \
                 jobs with the container type DOCKER can have one)",
            ),
            ContainerKind::Mesos if has_docker && !self.containerizers.contains("mesos") => {
                Some("it runs only the container type DOCKER")
            }
            _ => None,
        }
    }
}

/// By agent id. Warns if some agents are left out.
pub(super) async fn ask(cluster: &Remote, listed: &replies::Agents) -> BTreeMap<String, ImageSupport> {
    #[derive(Deserialize)]
    struct Reply {
        flags: ImageSupport,
    }

    let active = Vec::from_iter(listed.registered.iter().filter(|agent| agent.active));
    let requests = active.iter().take(MAX_ASKED).map(async |agent| {
        let reply: Reply = cluster.read(agent.address?, "/flags").await.ok()?;
        Some((agent.id.clone(), reply.flags))
    });
    let found = BTreeMap::from_iter(all(requests).await.into_iter().flatten());
    let unknown = active.len() - found.len();
    if unknown > 0 {
        eprintln!("warning: the flags of {unknown} agents were not read; the estimate assumes that they can run images");
    }
    found
}
