//! Tells the upload store which agents may read a role's files.

use libprocess::{Address, Sender};
use mesos_protocol::roles::Role;

use super::{Leader, enrolled};

impl Leader {
    /// Whether the sender's node is a registered agent that has an active task in the role.
    pub(super) fn runs_role(&self, sender: &Sender, role: &Role) -> bool {
        let state = &self.master.state;
        let Some(node) = sender.address else { return false };
        let Some(id) = state.places.get(&Address::new("agent", node)) else { return false };
        let Some(agent) = state.agents.get(id) else { return false };
        if enrolled::check_agent(sender, id).is_err() {
            return false;
        }
        let mut tasks = agent.tasks.iter().filter_map(|(framework, task)| state.task(framework, task));
        tasks.any(|active| active.task.resources.iter().any(|resource| resource.allocated_to() == Some(role)))
    }
}
