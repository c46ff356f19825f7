//! `/containerizer/programs`: tells a scheduler whether this agent could run a program, or which image a name means.

use std::time::Duration;

use libprocess::{
    http::{Request, Response},
    os::blocking,
};
use mesos_download::programs::{Query, check};
use mesos_protocol::images::Resolution;
use serde_json::json;

use super::{Api, until};

/// A user waits for the reply.
const RESOLUTION_TIMEOUT: Duration = Duration::from_secs(10);

impl Api {
    pub(super) async fn check_program(&self, request: &Request) -> Result<Response, Response> {
        if let Some(image) = request.query.get("image") {
            return Ok(Response::json(&json!(self.resolve_image(image).await)));
        }
        let query = Query::parse(request.query.get("query").map_or("", String::as_str));
        let query = query.map_err(|why| Response::error(400, &format!("query: {why}")))?;
        let work_dir = self.work_dir.clone();
        let search_path = self.task_path.clone();
        let verdict = blocking::run(move || Ok(check(&work_dir, &query, &search_path))).await;
        Ok(Response::json(&json!(verdict.map_err(|error| Response::error(500, &error.to_string()))?)))
    }

    async fn resolve_image(&self, name: &str) -> Resolution {
        let resolution = self.host.actors.resolve_image(name.to_owned());
        until(self.node.sleep(RESOLUTION_TIMEOUT), resolution).await.unwrap_or_else(|| {
            Resolution::Failed(format!("the registry did not reply within {} seconds", RESOLUTION_TIMEOUT.as_secs()))
        })
    }
}
