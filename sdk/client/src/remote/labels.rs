//! The names that tables show in place of the ids of agents and frameworks.

use std::collections::BTreeMap;

use super::Remote;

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
    pub async fn agent_names(&self) -> Names {
        let agents = self.agents().await.unwrap_or_default();
        let all = agents.registered.iter().chain(&agents.recovered).chain(&agents.unreachable);
        Names(all.map(|agent| (agent.id.clone(), agent.name().to_owned())).collect())
    }

    pub async fn framework_names(&self) -> Names {
        let page = self.search("framework", "", "").await;
        Names(page.rows.into_iter().map(|framework| (framework.id, framework.name)).collect())
    }
}
