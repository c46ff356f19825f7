//! `/v2/info`, `/v2/leader` and `/v2/events`

use libprocess::{http::Response, time::millis};
use serde_json::{Value, json};

use super::{Call, ask, ok};
use crate::{
    error::{Error, Result},
    events, scheduler,
};

/// The API level. Clients choose features by it.
const VERSION: &str = "1.10.0";
/// Clients need these to find the masters and to write definitions.
const PUBLIC_FLAGS: [&str; 4] = ["master", "framework_name", "features", "mesos_role"];

impl Call {
    pub(super) async fn system(&self, method: &str, path: &[&str]) -> Result<Response> {
        let shared = &self.shared;
        if method != "GET" {
            self.rights.check_administers()?;
        }
        match (method, path) {
            ("GET", ["info"]) => ok(self.info().await?),
            ("GET", ["leader"]) => ok(json!({ "leader": shared.config.address(&shared.node) })),
            ("DELETE", ["leader"]) => {
                if ["backup", "restore"].iter().any(|name| self.request.query.contains_key(*name)) {
                    return Err(Error::Status(
                        400,
                        "The masters keep Marathon's state; use `mesos registry backup` or `restore`.".into(),
                    ));
                }
                let (node, leader) = (shared.node.clone(), shared.scheduler.pin());
                shared.node.spawn_future(async move {
                    node.sleep(millis(500)).await;
                    let _ = leader.send(scheduler::Message::Abdicate).await;
                });
                ok(json!({ "message": "Leadership abdicated" }))
            }
            ("GET", ["events"]) => {
                ask(&shared.events, |reply| events::Message::Subscribe(Box::new(self.request.clone()), reply)).await
            }
            _ => Err(self.no_route()),
        }
    }

    async fn info(&self) -> Result<Value> {
        let framework_id = ask(&self.shared.scheduler, scheduler::Message::FrameworkId).await?;
        let (config, node) = (&self.shared.config, &self.shared.node);
        let mut flags = json!({
            "master": config.master,
            "framework_name": config.framework_name,
            "failover_timeout": config.failover_timeout,
            "checkpoint": config.checkpoint,
            "executor": config.executor,
            "features": config.enable_features,
            "ha": true,
            "hostname": config.hostname.clone().unwrap_or(node.address().ip().to_string()),
            "webui_url": config.webui_url,
            "local_port_min": config.local_port_min,
            "local_port_max": config.local_port_max,
            "mesos_role": config.mesos_role.as_str(),
            "mesos_user": config.mesos_user,
            "task_launch_timeout": config.task_launch_timeout.unwrap_or(crate::config::START_TIMEOUT_MILLIS),
        });
        let mut zookeeper = json!({
            "zk_path": config.namespace(),
            "zk_session_timeout": config.zk_session_timeout,
            "zk_max_versions": config.zk_max_versions,
        });
        if !self.rights.sees_flags() || self.request.restricted_user().is_some() {
            flags = PUBLIC_FLAGS.into_iter().map(|name| (name, flags[name].take())).collect();
            zookeeper = json!({});
        }
        Ok(json!({
            "name": config.framework_name,
            "version": VERSION,
            "buildref": env!("CARGO_PKG_VERSION"),
            "elected": true,
            "leader": config.address(node),
            "frameworkId": framework_id,
            "marathon_config": flags,
            "zookeeper_config": zookeeper,
            "http_config": {
                "http_port": node.address().port(),
                "https_port": (node.url_scheme() == "https").then_some(node.address().port()),
            },
        }))
    }
}
