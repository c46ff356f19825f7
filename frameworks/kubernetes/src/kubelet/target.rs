//! Finds the container that a request names.

use std::net::SocketAddr;

use libprocess::{Node, http::Request};
use mesos_framework::prelude::*;
use mesos_protocol::ids::{ContainerId, FrameworkId};

use super::Kubelet;
use crate::{
    Kubernetes,
    model::Container,
    record::{ContainerRecord, Record},
};

#[derive(Clone)]
pub(super) struct Name {
    /// The start of the pod's key.
    prefix: String,
    /// `None` stands for any that runs.
    container: Option<String>,
}

pub(super) struct Found<'a> {
    pub(super) framework: FrameworkId,
    pub(super) record: &'a Record,
    pub(super) container: &'a ContainerRecord,
    spec: &'a Container,
}

/// A running container.
pub(super) struct Target {
    pub(super) node: Node,
    pub(super) agent: SocketAddr,
    pub(super) executor: ContainerId,
    pub(super) container: ContainerId,
    pub(super) has_stdin_once: bool,
}

impl Name {
    pub(super) fn new(namespace: &str, pod: &str, container: Option<&str>) -> Name {
        Name { prefix: format!("{namespace}/{pod}/"), container: container.map(str::to_owned) }
    }

    pub(super) fn not_running(&self) -> ApiError {
        let subject = self.container.as_ref().map_or_else(|| "the pod".to_owned(), |name| format!("container {name}"));
        ApiError::bad_request(format!("{subject} is not running; see `kubectl describe pod`"))
    }

    pub(super) fn find<'a>(&self, bridge: &'a Kubernetes, step: &Step) -> Result<Found<'a>, ApiError> {
        let framework = match step.framework_id() {
            Some(framework) if bridge.has_listed => framework.clone(),
            _ => return Err(ApiError::new(503, "the bridge is starting; retry shortly")),
        };
        let pod = bridge.pods.range(self.prefix.clone()..).next().filter(|(key, _)| key.starts_with(&self.prefix));
        let (key, entry) = pod.ok_or_else(|| self.not_running())?;
        let record = bridge.records.get(key).ok_or_else(|| self.not_running())?;
        let found = entry.pod.spec.all_containers().zip(&record.containers).find(|(_, container)| match &self.container {
            Some(name) => container.name == *name,
            None => container.running().is_some(),
        });
        let (spec, container) = found.ok_or_else(|| self.not_running())?;
        Ok(Found { framework, record, container, spec })
    }
}

pub(super) fn stepped_down<E>(_: E) -> ApiError {
    ApiError::new(503, "the bridge has stepped down; retry shortly")
}

impl Kubelet {
    pub(super) async fn locate(&self, name: Name) -> Result<Target, ApiError> {
        let wanted = name.clone();
        let found = self.bridge.apply(move |bridge, step| {
            let Found { framework, record, container, spec } = wanted.find(bridge, step)?;
            let run = container.running().ok_or_else(|| wanted.not_running())?;
            let mut request = Request::get("/containers");
            request.query.insert("framework_id".into(), framework.to_string());
            request.query.insert("executor_id".into(), record.executor.to_string());
            Ok::<_, ApiError>((record.agent, request, run.to_owned(), spec.stdin_once))
        });
        let (agent, request, run, has_stdin_once) = found.await.map_err(stepped_down)??;
        let listed = mesos_framework::sandbox::json(self.node.clone(), agent, request).await?;
        let executor =
            ContainerId::new(listed[0]["container_id"].as_str().unwrap_or_default()).map_err(|_| name.not_running())?;
        let container = executor.child(&run).map_err(|_| name.not_running())?;
        Ok(Target { node: self.node.clone(), agent, executor, container, has_stdin_once })
    }
}
