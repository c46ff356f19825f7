//! Asks agents what a stack's tags mean now, before a deploy. Only they know their registries and logins.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use libprocess::{Node, collections::Collect, http::Request};
use mesos_framework::{capacity, offers::Demand, prelude::*, replicas::Replica};
use mesos_protocol::images::{ImageDigest, Resolution};

use super::Pin;
use crate::{
    Services,
    api::up::up_observed,
    deployment::Deployment,
    model::UpRequest,
    program::preflight::{SAMPLE, is_eligible},
    revision::Spec,
    service::Service,
};

/// For one agent's reply, and for asking further agents. Twice this is within a client's timeout.
const TIMEOUT: Duration = secs(12);

/// By tag. `None` if no agent can tell, as those of release 0.6.0.
pub(crate) type Digests = BTreeMap<String, Option<ImageDigest>>;

/// A tag to resolve.
pub(crate) struct Lookup {
    tag: String,
    demand: Demand,
    role: Role,
    /// Those that run the service, and so have its image.
    preferred: Vec<AgentId>,
}

/// The tags of a request that the stack has used before.
pub(crate) fn needed(services: &mut Services, call: &Call<'_>, request: &UpRequest, step: &mut Step) -> Vec<Lookup> {
    if request.keeps_revision() {
        return Vec::new();
    }
    let mut lookups = BTreeMap::new();
    // The request is checked again, with the digests, before it is applied.
    let _ = up_observed(services, call, UpRequest { dry_run: true, ..request.clone() }, step, |stack, next| {
        for spec in next.services.values() {
            if let Some(tag) = spec.tag().filter(|tag| has_run(stack, tag)) {
                lookups.entry(tag.clone()).or_insert_with(|| Lookup::new(stack, spec));
            }
        }
    });
    lookups.into_values().collect()
}

/// Whether a task may have run this tag.
fn has_run(stack: &Deployment, tag: &String) -> bool {
    let has_tasks = stack.services.values().any(Service::has_tasks);
    let mut specs = stack.revisions.values().flat_map(|revision| revision.services.values());
    specs.any(|spec| spec.tag() == Some(tag) && (has_tasks || !matches!(spec.pin, Some(Pin::PendingSince(_)))))
}

pub(crate) async fn resolve(node: &Node, lookups: &[Lookup]) -> Result<Digests, ApiError> {
    let agents = capacity::agents(node).await.map_err(|error| {
        ApiError::new(502, format!("cannot list the agents, to check whether the images have changed: {error}; try again"))
    })?;
    let digests = join_all(lookups.iter().map(|lookup| lookup.run(node, &agents))).await;
    let digests = digests.into_iter().collect::<Result<Vec<_>, _>>()?;
    Ok(lookups.iter().map(|lookup| lookup.tag.clone()).zip(digests).collect_map())
}

impl Lookup {
    fn new(stack: &Deployment, spec: &Spec) -> Lookup {
        let replicas = stack.services.get(&spec.name).into_iter().flat_map(|service| service.replicas.all().values());
        Lookup {
            tag: spec.program.image.clone(),
            demand: spec.demand(),
            role: spec.stack.role.clone(),
            preferred: replicas.flat_map(Replica::runs).map(|run| run.site.agent.clone()).take(SAMPLE).collect(),
        }
    }

    /// Asks one agent after another, because registries limit the rate of requests.
    async fn run(&self, node: &Node, agents: &[capacity::Agent]) -> Result<Option<ImageDigest>, ApiError> {
        let mut eligible = Vec::from_iter(agents.iter().filter(|agent| is_eligible(agent, &self.demand, &self.role)));
        eligible.sort_by_key(|agent| !self.preferred.contains(&agent.id));
        let deadline = node.clock().now() + TIMEOUT;
        let mut failure = None;
        for agent in eligible.into_iter().take(SAMPLE) {
            match self.ask(node, agent).await {
                Resolution::Found(digest) => return Ok(Some(digest)),
                Resolution::Failed(why) => _ = failure.get_or_insert(format!("on {}: {why:.600}", agent.hostname)),
                Resolution::Disabled => {}
            }
            if node.clock().now() >= deadline {
                break;
            }
        }
        let Some(failure) = failure else { return Ok(None) };
        let advice = "nothing was changed; try again, or name the image by its digest";
        Err(ApiError::new(409, format!("cannot check whether the image {} has changed: {failure}; {advice}", self.tag)))
    }

    async fn ask(&self, node: &Node, agent: &capacity::Agent) -> Resolution {
        let mut request = Request::get("/containerizer/programs");
        request.query.insert("image".into(), self.tag.clone());
        match node.fetch(agent.address, request, TIMEOUT).await {
            Ok(response) if response.status >= 500 => Resolution::Failed(format!("HTTP status {}", response.status)),
            // An agent of release 0.6.0 refuses the query.
            Ok(response) => serde_json::from_slice(&response.body).unwrap_or(Resolution::Disabled),
            Err(error) => Resolution::Failed(error.to_string()),
        }
    }
}
