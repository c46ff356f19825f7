//! The leader's state, and the library's callbacks.

use std::{collections::BTreeMap, net::SocketAddr};

use libprocess::{Context, Exit, Node};
use mesos_driver::access::{Action, Workload};
use mesos_framework::{
    Handle, Host, capacity,
    fetch::Fetched,
    offers::TaskGroup,
    prelude::*,
    replicas::Home,
    workloads::{Change, WorkloadView},
};
use mesos_protocol::ids::ExecutorId;
use serde_json::{Value, json};

use crate::{
    Config,
    client::{self, Client},
    cluster::{self, Cluster},
    kubelet::Kubelet,
    mappings,
    namespaces::Mapping,
    nodes::{self, Nodes},
    pods::Entry,
    record::Record,
    watch::Watcher,
    worker,
};

/// The framework behind `mesos start kubernetes`.
pub struct Kubernetes {
    pub(crate) config: Config,
    pub(crate) client: Client,
    pub(crate) namespaces: BTreeMap<String, Mapping>,
    pub(crate) stored_mappings: Table<String>,
    pub(crate) cluster: Cluster,
    pub(crate) nodes: Nodes,
    /// The bound pods, by their keys. Those on the Nodes of real kubelets are left alone.
    pub(crate) pods: BTreeMap<String, Entry>,
    /// The launched pods, by their keys.
    pub(crate) records: Table<Record>,
    /// Until the first list is complete, a pod that is not in `pods` may still exist.
    pub(crate) has_listed: bool,
    pub(crate) watch_error: Option<String>,
}

impl Framework for Kubernetes {
    type Config = Config;
    const DESCRIPTOR: Descriptor =
        Descriptor::new("kubernetes", "Run the pods of a Kubernetes cluster as task groups", 7090)
            .routes(&[(
                "/v1/bridge",
                "Whether the bridge reaches the API server, and the role and users of each namespace. \
                 PUT and DELETE on /namespaces/NAME change those.",
            )])
            .format(2)
            .uses_volumes()
            .authorises_requests()
            .orders_writes()
            .needs_locally(mesos_framework::LocalNeeds::OtherSystem)
            .without_authors();

    fn prepare(config: &mut Config) -> Result<(), String> {
        config.prepare()
    }

    fn load(config: &Config, stored: &Snapshot, step: &mut Step) -> Result<Kubernetes, LoadError> {
        let mut bridge = Kubernetes {
            config: config.clone(),
            nodes: Nodes::load(config, stored, step)?,
            client: Client(config.service.clone()),
            cluster: Cluster::new(config),
            namespaces: BTreeMap::new(),
            stored_mappings: Table::load(stored, mappings::KEY_PREFIX)?,
            pods: BTreeMap::new(),
            records: Table::load(stored, "pod/")?,
            has_listed: false,
            watch_error: Some("the pods have not been listed yet".into()),
        };
        bridge.combine_mappings(step).map_err(|cause| LoadError::new(mappings::KEY_PREFIX, cause))?;
        Ok(bridge)
    }

    async fn start_actors(&mut self, ctx: &mut Context<Host<Self>>) -> Result<(), Exit> {
        let node = ctx.node();
        let bridge = Handle::new(ctx);
        if let Some(tls) = self.config.kubelet_tls.clone() {
            let kubelet = Kubelet::bind(&self.config, tls, node.clone(), bridge.clone())?;
            self.nodes.kubelet = SocketAddr::new(node.address().ip(), kubelet.port()?);
            worker::start("metrics", kubelet.clone(), Kubelet::register_metrics, ctx).await?;
            worker::start("kubelet", kubelet, Kubelet::run, ctx).await?;
        }
        worker::start("files", (node.clone(), bridge.clone()), crate::pods::refresh::run, ctx).await?;
        worker::start("agents", (node.clone(), bridge.clone()), poll_agents, ctx).await?;
        for (name, collection) in cluster::watched(&self.config) {
            let watcher = Watcher { node: node.clone(), client: self.client.clone(), collection, sink: bridge.clone() };
            worker::start(name, watcher, Watcher::run, ctx).await?;
        }
        Ok(())
    }

    fn on_request(&mut self, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
        if call.method != "GET" {
            call.approver.check_all(Action::Administer)?;
        }
        if let ("PUT" | "DELETE", ["v1", "bridge", "namespaces", name]) = (call.method, call.path) {
            return self.change_mapping(name, call, step);
        }
        let ("GET", ["v1", "bridge"]) = (call.method, call.path) else { return Err(call.no_route()) };
        let namespaces = Vec::from_iter(self.namespaces.values().filter(|mapping| is_visible(mapping, call)));
        Ok(Response::json(&json!({ "error": self.watch_error, "nodes": self.nodes.count(), "namespaces": namespaces })))
    }

    /// Every demand is for a task group or a volume.
    fn on_placed(&mut self, _placement: &Placement, _step: &mut Step) -> Option<TaskDraft> {
        None
    }

    fn on_placed_group(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskGroup> {
        self.launch(&placement.owner, step)
    }

    fn on_reserved(&mut self, claim: &str, _home: Home, step: &mut Step) {
        self.cluster.claims.on_reserved(claim, step.now());
    }

    fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        self.on_container(task, outcome, status, step);
    }

    fn on_message(&mut self, _agent: &AgentId, executor: &ExecutorId, data: &[u8], step: &mut Step) {
        self.on_receipt(executor, data, step);
    }

    fn on_agent_lost(&mut self, agent: &AgentId, step: &mut Step) {
        self.nodes.on_lost(agent, step);
    }

    /// Each pod has one timer, with the pod's key.
    fn on_timer(&mut self, key: &str, step: &mut Step) {
        self.sync(key, step);
    }

    /// A key has the kind of the request and its subject, separated by spaces.
    fn on_fetched(&mut self, key: &str, result: Result<Fetched, String>, step: &mut Step) {
        let result = client::object(result);
        // A refused eviction is normal, and is repeated often.
        if let Some(pod) = key.strip_prefix("evict ") {
            return self.on_eviction(pod, result, step);
        }
        if let Err(cause) = &result {
            tracing::warn!("the request `{key}` has failed: {cause}");
        }
        match Vec::from_iter(key.splitn(3, ' '))[..] {
            ["node", name] => self.nodes.on_written(name, result, step),
            ["write", pod] => self.on_written(pod, result.is_ok(), step),
            ["read", pod, reference] => self.on_read(pod, reference, result, step),
            ["class", claim] => self.cluster.claims.on_class(claim, result),
            // Events are best-effort, and the requests for volumes are repeated.
            _ => {}
        }
    }

    fn change_workload(
        &mut self,
        _id: &str,
        change: Change,
        _call: &Call<'_>,
        _step: &mut Step,
    ) -> Result<String, ApiError> {
        Err(change.refuse("Kubernetes owns this pod; use `kubectl delete`, `kubectl scale` or `kubectl rollout`"))
    }

    fn workloads(&self, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
        crate::pods::workloads::describe(self, call, step)
    }

    fn inspect(&self) -> Value {
        json!({
            "nodes": self.nodes.count(),
            "pods_launched": self.records.rows().len(),
            "watching": u8::from(self.watch_error.is_none()),
        })
    }
}

pub(crate) fn is_visible(mapping: &Mapping, call: &Call<'_>) -> bool {
    mapping.users.iter().all(|user| call.approver.sees_workload(&Workload::new(&mapping.role, &user.name)))
}

async fn poll_agents((node, bridge): (Node, Handle<Kubernetes>)) -> Result<(), Exit> {
    loop {
        match capacity::agents(&node).await {
            Ok(agents) => bridge.apply(|bridge, step| bridge.on_agents(agents, step)).await?,
            Err(cause) => tracing::warn!("cannot list the agents, which needs the grant `framework`: {cause}"),
        }
        node.sleep(nodes::POLL_INTERVAL).await;
    }
}
