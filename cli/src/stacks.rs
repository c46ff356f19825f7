//! Asks the schedulers of stacks, for commands that belong to no framework.

use libprocess::http::Request;
use serde::Deserialize;

use crate::{
    failure::Failure,
    remote::{Remote, escaped},
    rest::{Framework, json_of, typed},
    table::printable,
    workloads::{PAGE_SIZE, Workloads},
};

#[derive(Deserialize)]
struct Volumes {
    volumes: Vec<Volume>,
}

#[derive(Deserialize)]
struct Volume {
    id: String,
    state: String,
}

fn has_stacks(kind: &str) -> bool {
    crate::frameworks::named(kind).is_some_and(|built_in| built_in.commands.has_stacks)
}

/// The schedulers that have a stack with this name. It fails if a scheduler of stacks does not answer.
pub(crate) async fn schedulers_of(cluster: &Remote, stack: &str) -> Result<Vec<Framework>, Failure> {
    let mut workloads = Workloads::open(cluster, None).await?;
    workloads.trusted.frameworks.retain(|framework| framework.kind.as_deref().is_some_and(has_stacks));
    let listed = workloads.list(&format!("name={}", escaped(stack)), PAGE_SIZE).await;
    let disconnected = workloads.trusted.disconnected.iter().filter(|name| has_stacks(name));
    if let Some(name) = listed.failures.iter().map(|(name, _)| name).chain(disconnected).next() {
        return Err(Failure::new(printable(&format!(
            "{name} does not answer, and may have the stack {stack}; try again later"
        ))));
    }
    let stacks = listed.workloads.into_iter().filter(|workload| workload.view.kind == "stack");
    Ok(stacks.filter_map(|workload| workload.scheduler).collect())
}

/// The ids of the volumes that replaced or removed instances of a service have left. `instance` is one of its instances, as
/// in `bank.node-0`.
pub(crate) async fn unused_volumes(cluster: &Remote, instance: &str) -> Result<Vec<String>, Failure> {
    let Some((service, _index)) = instance.rsplit_once('-') else { return Ok(Vec::new()) };
    let Some((stack, _)) = service.split_once('.') else { return Ok(Vec::new()) };
    let prefix = format!("{service}.");
    let mut unused = Vec::new();
    for scheduler in schedulers_of(cluster, stack).await? {
        let listed: Volumes = typed(&json_of(&scheduler.send(cluster, Request::get("/v1/volumes")).await?)?)?;
        let is_unused = |volume: &Volume| volume.id.starts_with(&prefix) && volume.state != "used";
        unused.extend(listed.volumes.into_iter().filter(is_unused).map(|volume| volume.id));
    }
    Ok(unused)
}
