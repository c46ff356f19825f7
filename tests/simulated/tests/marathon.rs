//! Marathon on a simulated cluster, driven through its REST API.

mod access;
mod api;
mod changes;
mod deployments;
mod faults;
mod maintenance;
mod placement;
mod roles;
mod volumes;

use std::{
    cell::Cell,
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use libprocess::{
    http::{Request, Response},
    prelude::*,
    testing::{Sim, seeds, simulate},
};
use mesos_kit::{Builder, Cluster};
use mesos_marathon::Config;
use serde_json::{Value, json};

struct Marathon {
    sim: Sim,
    cluster: Cluster,
    /// The instance that gets the requests.
    node: Node,
    config: Config,
    /// Checks of these paths get the status 500.
    failing: Arc<Mutex<BTreeSet<&'static str>>>,
    /// Who sends the requests. Instances that start while it is set enforce the access policy.
    user: Cell<Option<&'static str>>,
}

fn scenario(agents: u8, flags: &str, body: impl AsyncFn(&mut Marathon)) {
    simulate(seeds(10).quick(1).once(), async |sim| {
        body(&mut Marathon::start(&sim, Cluster::new(&sim).agents(agents), flags).await).await
    });
}

/// A small app that runs forever, with these members.
fn app(mut members: Value) -> Value {
    for (name, default) in [("cmd", json!("sleep 99999")), ("cpus", json!(0.1)), ("mem", json!(32))] {
        members.as_object_mut().unwrap().entry(name).or_insert(default);
    }
    members
}

fn check(path: &str) -> Value {
    json!([{ "path": path, "intervalSeconds": 1 }])
}

/// One member of each entry of a list, sorted.
fn column(list: &Value, member: &str) -> Vec<String> {
    let mut values: Vec<_> = list.as_array().unwrap().iter().map(|entry| text(&entry[member])).collect();
    values.sort();
    values
}

#[track_caller]
fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

impl Marathon {
    async fn start(sim: &Sim, cluster: Builder, flags: &str) -> Marathon {
        let failing = Arc::new(Mutex::new(BTreeSet::from(["/bad"])));
        let (paths, flags) = (failing.clone(), format!("--mesos_user=www --local_port_max=10100 {flags}"));
        let config: Config = mesos_protocol::flags::read(&flags).unwrap();
        let config =
            config.with_prober(move |probe| if paths.lock().unwrap().contains(probe.path.as_str()) { 500 } else { 200 });
        let mut marathon = Marathon {
            sim: sim.clone(),
            cluster: cluster.start().await,
            node: sim.test_node().clone(),
            config,
            failing,
            user: Cell::new(None),
        };
        marathon.add_instance("10.0.9.1:8080").await;
        marathon
    }

    /// Starts an instance, which gets the requests from now on. Returns the previous one.
    async fn add_instance(&mut self, address: &str) -> Node {
        let node = self.sim.node(address).role(Role::Framework).start().await;
        if self.user.get().is_some() {
            access::install_gate(&node);
        }
        mesos_marathon::start(&node, self.cluster.master_list(), self.config.clone()).await.unwrap();
        let previous = std::mem::replace(&mut self.node, node);
        self.get("leader").await;
        previous
    }

    async fn restart(&mut self) -> Pid {
        self.node = self.sim.restart(&self.node).await;
        mesos_marathon::start(&self.node, self.cluster.master_list(), self.config.clone()).await.unwrap()
    }

    async fn wait(&self, seconds: u64) {
        self.sim.clock().advance(secs(seconds)).await;
    }

    async fn call(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let response = self.serve(Request { method: method.into(), ..Request::post(&format!("/v2/{path}"), &body) }).await;
        (response.status, serde_json::from_slice(&response.body).unwrap_or_default())
    }

    async fn get_with(&self, path: &str, header: &str, value: &str) -> Response {
        let mut request = Request::get(&format!("/v2/{path}"));
        request.headers.insert(header.into(), value.into());
        self.serve(request).await
    }

    async fn serve(&self, mut request: Request) -> Response {
        request.headers.extend(self.user.get().map(|user| (access::USER_HEADER.into(), user.into())));
        self.node.handle_request(request).await
    }

    async fn get(&self, path: &str) -> Value {
        self.until(path, |_| true).await
    }

    async fn until(&self, path: &str, mut holds: impl FnMut(&Value) -> bool) -> Value {
        let start = self.sim.clock().now();
        loop {
            let (status, body) = self.call("GET", path, Value::Null).await;
            if status == 200 && holds(&body) {
                return body;
            }
            assert!(self.sim.clock().now() - start < mins(15) && status != 404, "{path}: {status} {body}");
            self.sim.clock().advance(millis(100) + (self.sim.clock().now() - start) / 8).await;
        }
    }

    /// Makes a change, and returns the path of its deployment.
    async fn begin(&self, method: &str, path: &str, body: Value) -> String {
        let (status, body) = self.call(method, path, body).await;
        assert!(status < 300, "{method} {path}: {status} {body}");
        format!("deployments/{}", body["deploymentId"].as_str().unwrap_or_default())
    }

    async fn settled(&self) {
        self.until("deployments", |running| *running == json!([])).await;
    }

    async fn change(&self, method: &str, path: &str, body: Value) {
        self.begin(method, path, body).await;
        self.settled().await;
    }

    async fn tasks(&self, id: &str, member: &str) -> Vec<String> {
        column(&self.get(&format!("apps/{id}/tasks")).await["tasks"], member)
    }

    async fn explains(&self, id: &str, reason: &str) -> Value {
        self.until(&format!("why/{id}"), |why| why["reasons"].to_string().contains(reason)).await
    }

    /// The tasks that the master has not seen end.
    async fn live_tasks(&self) -> Vec<String> {
        let mut ids: Vec<_> =
            self.cluster.tasks().await.iter().filter(|task| !task.is_over()).map(|task| task.id.to_string()).collect();
        ids.sort();
        ids
    }

    fn actor(&self, name: &str) -> Pid {
        self.node.untyped(&Address::new(name, self.node.address()))
    }
}
