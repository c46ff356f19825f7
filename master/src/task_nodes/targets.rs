//! Serves `/master/task-nodes/targets`: the nodes of tasks in the format of Prometheus' HTTP service discovery.

use std::net::SocketAddr;

use libprocess::http::{Request, Response};
use mesos_access::Approver;
use mesos_protocol::messages::task_nodes::MASTER_ROUTE;
use serde_json::json;

use super::{
    directory::{Directory, Entry},
    rights,
};

/// Each target is a path at the leader, because a task's node serves no HTTP.
pub(super) fn list(
    directory: &Directory,
    leader: SocketAddr,
    approver: &Approver,
    request: &Request,
) -> Result<Response, Response> {
    mesos_http::require_method(request, &["GET"])?;
    let mut targets = Vec::new();
    for (id, Entry { identity, address, .. }) in &directory.nodes {
        if rights::check_metrics(approver, &identity.role).is_ok() {
            let labels = json!({
                "__metrics_path__": format!("{MASTER_ROUTE}/{id}/metrics"),
                "instance": address,
                "node": identity.name,
                "service": identity.prefix,
                "role": identity.role,
                "hostname": identity.hostname,
            });
            targets.push(json!({ "targets": [leader], "labels": labels }));
        }
    }
    Ok(Response::json(&targets))
}
