//! The names that tables show in place of the ids of agents and frameworks.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Remote;
use crate::json::{list, text};

/// Names by id.
#[derive(Default)]
pub struct Names(BTreeMap<String, String>);

impl Names {
    /// The id itself, if its name is not known.
    pub fn of(&self, id: &str) -> String {
        self.0.get(id).map_or(id, String::as_str).to_owned()
    }
}

impl Remote {
    /// The attribute `name`, or else the host name.
    pub async fn agent_names(&self) -> Names {
        let agents = self.json(self.master, "/master/slaves").await.unwrap_or_default();
        let name =
            |agent: &Value| agent["attributes"]["name"].as_str().map_or_else(|| text(agent, "hostname"), str::to_owned);
        Names(list(&agents, "slaves").map(|agent| (text(agent, "id"), name(agent))).collect())
    }

    pub async fn framework_names(&self) -> Names {
        let page = self.search("framework", "", "").await;
        Names(list(&page, "rows").map(|framework| (text(framework, "id"), text(framework, "name"))).collect())
    }
}
