//! The frameworks that announce a section of the web UI. A framework's page cannot ask a master, which is another origin.

use libprocess::{Exit, Node, http::Response, time::secs};
use mesos_access::{Approver, security::awaits_policy};
use mesos_protocol::{framework::FrameworkInfo, roles::Role};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{HttpCall, proxy};
use crate::cluster;

pub(super) const ROUTE: &str = "/ui/sections";

/// An element of `/master/ui/sections`.
#[derive(Deserialize)]
struct Section {
    kind: String,
    title: String,
    user: String,
    roles: Vec<Role>,
}

/// Responds with the sections that both this node and the caller may see on the master.
pub(super) fn serve(node: &Node, HttpCall { request, reply }: HttpCall) {
    if !matches!(request.method.as_str(), "GET" | "HEAD") {
        return reply.send(proxy::error(405, "this endpoint requires GET"));
    }
    let asker = node.clone();
    node.spawn_future(async move {
        let Some(result) = reply.while_wanted(fetch(&asker)).await else { return };
        // With an error status, the page would report all of its data as stale.
        let response = match result {
            Ok(sections) => json!({ "sections": visible(sections, &Approver::of(&asker, &request)) }),
            Err(cause) => json!({ "sections": [], "error": cause.to_string() }),
        };
        reply.send(Response::json(&response));
    });
}

async fn fetch(node: &Node) -> Result<Vec<Section>, Exit> {
    if awaits_policy(node) {
        return Err(Exit::failed("the masters have not sent the access policy yet"));
    }
    cluster::read_master(node, "/master/ui/sections", secs(2)).await
}

fn visible(sections: Vec<Section>, approver: &Approver) -> Vec<Value> {
    let shown = |Section { kind, title, user, roles }| {
        let info = FrameworkInfo { user, roles, ..FrameworkInfo::named("") };
        approver.sees_framework(&info).then(|| json!({ "kind": kind, "title": title }))
    };
    sections.into_iter().filter_map(shown).collect()
}
