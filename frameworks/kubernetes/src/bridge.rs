//! The leader's state, and the library's callbacks.

use std::{collections::BTreeMap, net::SocketAddr};

use libprocess::{Context, Exit, Node};
use mesos_driver::access::Workload;
use mesos_framework::{Handle, Host, capacity, fetch::Fetched, offers::TaskGroup, prelude::*, workloads::WorkloadView};
use serde_json::{Value, json};

use crate::{
    Config,
    client::{self, Client},
    kubelet::Kubelet,
    namespaces::{Mapping, User},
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
                "Whether the bridge reaches the API server, and the role and users of each namespace.",
            )])
            .authorises_requests()
            .needs_locally(mesos_framework::LocalNeeds::OtherSystem)
            .without_authors();

    fn prepare(config: &mut Config) -> Result<(), String> {
        config.prepare()
    }

    fn load(config: &Config, stored: &Snapshot, step: &mut Step) -> Result<Kubernetes, LoadError> {
        let mut mappings = config.pod_namespaces.clone();
        if let ([], Some(user)) = (&mappings[..], &step.settings().user) {
            mappings.push(Mapping {
                name: "default".into(),
                role: step.settings().role.clone(),
                users: vec![User::named(user)],
            });
        }
        let client = Client(config.service.clone());
        let roles = mappings.iter().map(|mapping| mapping.role.clone()).collect();
        Ok(Kubernetes {
            config: config.clone(),
            nodes: Nodes::load(client.clone(), roles, stored, step)?,
            client,
            namespaces: mappings.into_iter().map(|mapping| (mapping.name.clone(), mapping)).collect(),
            pods: BTreeMap::new(),
            records: Table::load(stored, "pod/")?,
            has_listed: false,
            watch_error: Some("the pods have not been listed yet".into()),
        })
    }

    async fn start_actors(&mut self, ctx: &mut Context<Host<Self>>) -> Result<(), Exit> {
        let node = ctx.node();
        let bridge = Handle::new(ctx);
        if let Some(tls) = self.config.kubelet_tls.clone() {
            let kubelet = Kubelet::bind(&self.config, tls, node.clone(), bridge.clone())?;
            self.nodes.kubelet = SocketAddr::new(node.address().ip(), kubelet.port()?);
            worker::start("kubelet", kubelet, Kubelet::run, ctx).await?;
        }
        worker::start("agents", (node.clone(), bridge.clone()), poll_agents, ctx).await?;
        worker::start("pods", Watcher { node, client: self.client.clone(), bridge }, Watcher::run, ctx).await
    }

    fn on_request(&mut self, call: &Call<'_>, _step: &mut Step) -> Result<Response, ApiError> {
        let ("GET", ["v1", "bridge"]) = (call.method, call.path) else { return Err(call.no_route()) };
        let namespaces = Vec::from_iter(self.namespaces.values().filter(|mapping| is_visible(mapping, call)));
        Ok(Response::json(&json!({ "error": self.watch_error, "nodes": self.nodes.count(), "namespaces": namespaces })))
    }

    /// Every demand is for a task group.
    fn on_placed(&mut self, _placement: &Placement, _step: &mut Step) -> Option<TaskDraft> {
        None
    }

    fn on_placed_group(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskGroup> {
        self.launch(&placement.owner, step)
    }

    fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        self.on_container(task, outcome, status, step);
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
        if let Err(cause) = &result {
            tracing::warn!("the request `{key}` has failed: {cause}");
        }
        match Vec::from_iter(key.splitn(3, ' '))[..] {
            ["node", name] => self.nodes.on_written(name, result, step),
            ["write", pod] => self.on_written(pod, result.is_ok(), step),
            ["read", pod, reference] => self.on_read(pod, reference, result, step),
            // Events are best-effort.
            _ => {}
        }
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
