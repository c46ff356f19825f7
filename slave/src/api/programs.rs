//! `/containerizer/programs`: tells a scheduler whether this agent could run a program.

use libprocess::{
    http::{Request, Response},
    os::blocking,
};
use mesos_fetcher::internal::programs::{Query, check};
use serde_json::json;

use super::Api;

impl Api {
    pub(super) async fn check_program(&self, request: &Request) -> Result<Response, Response> {
        let query = Query::parse(request.query.get("query").map_or("", String::as_str));
        let query = query.map_err(|why| Response::error(400, &format!("query: {why}")))?;
        let work_dir = self.work_dir.clone();
        let search_path = self.task_path.clone();
        let verdict = blocking::run(move || Ok(check(&work_dir, &query, &search_path))).await;
        Ok(Response::json(&json!(verdict.map_err(|error| Response::error(500, &error.to_string()))?)))
    }
}
