//! The summary of a framework's queue and tasks.

use super::*;

/// The response to `GET /framework`, also for a framework that has no [`Host`](crate::Host).
#[derive(Default)]
pub struct Overview {
    queue: Vec<Value>,
    tasks: Vec<Value>,
}

impl Overview {
    /// The path and its line of help.
    pub const ROUTE: (&str, &str) = (STATUS_ROUTE, STATUS_HELP);

    /// Lists a demand, unless the list is full.
    pub fn add_demand(&mut self, owner: &str, count: u32, role: &Role, reason: Option<&str>) {
        if self.queue.len() < MAX_LISTED {
            self.queue.push(json!({ "owner": owner, "count": count, "role": role, "reason": reason }));
        }
    }

    /// Lists a task, unless the list is full.
    pub fn add_task(&mut self, task: &Task) {
        if self.tasks.len() >= MAX_LISTED {
            return;
        }
        let state = match (task.is_killing, task.has_started) {
            (true, _) => "killing",
            (false, true) => "running",
            (false, false) => "launched",
        };
        let Task { id, owner, agent, location, role, .. } = task;
        let host = location.hostname();
        self.tasks.push(json!({ "id": id, "owner": owner, "agent_id": agent, "host": host, "role": role, "state": state }));
    }

    /// `name` and `id` are the framework's in Mesos.
    pub fn response(self, descriptor: &Descriptor, name: &str, id: Option<&FrameworkId>, leader: &str) -> Response {
        let Overview { queue, tasks } = self;
        let framework = descriptor.name;
        Response::json(
            &json!({ "framework": framework, "name": name, "id": id, "leader": leader, "queue": queue, "tasks": tasks }),
        )
    }
}
