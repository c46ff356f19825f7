//! Keeps backends through a restore of the masters, until their agents have returned.
//!
//! The restored state lacks the tasks that were launched after the backup, and a scheduler finds each only when its agent
//! returns. Until then, only the load balancer knows them. HAProxy's own check decides whether they get requests.
//!
//! For a day after a restore, a snapshot has the member `restore`, with its `time`, the `hosts` whose agents have returned,
//! the `tasks` that these agents have, and the ids of the agents that have been marked `gone`.

use std::collections::{BTreeMap, BTreeSet};

use libprocess::collections::Collect;
use serde_json::Value;

use super::labels::{Readiness, readiness};
use crate::{items, text};

/// What the load balancer remembers of one framework's tasks.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// That of the last snapshot, or null.
    restore_time: Value,
    /// The tasks that got requests according to the last snapshot, including the kept ones, by app id.
    serving: BTreeMap<String, Vec<Value>>,
    kept: BTreeMap<String, Kept>,
}

/// The tasks that an app had before the restore.
#[derive(Debug)]
struct Kept {
    tasks: Vec<Value>,
    /// Their number at the time of the restore.
    original_count: usize,
    /// The stateful instances that the scheduler has listed since.
    listed_instances: BTreeSet<String>,
}

/// What has returned to the restored masters.
struct Returned<'a> {
    hosts: BTreeSet<&'a str>,
    tasks: BTreeSet<&'a str>,
    /// These agents never will.
    gone: BTreeSet<&'a str>,
}

impl Memory {
    pub(crate) fn awaits_agents(&self) -> bool {
        !self.kept.is_empty()
    }

    /// Adds the kept tasks to the apps of the next snapshot.
    pub(crate) fn complete(&mut self, snapshot: &mut Value) {
        let restore = snapshot.get_mut("restore").map(Value::take).unwrap_or_default();
        let mut kept = std::mem::take(&mut self.kept);
        let serving = std::mem::take(&mut self.serving);
        if restore.is_null() {
            kept.clear();
        } else if restore["time"] != self.restore_time {
            kept = serving.into_iter().map(|(id, tasks)| (id, Kept::new(tasks))).collect_map();
        }
        // A scheduler that could not read the master's list says nothing about a restore that it has reported before.
        if !restore.is_null() {
            self.restore_time = restore["time"].clone();
        }

        let names = |member: &str| items(&restore[member]).iter().map(text).collect_set();
        let returned = Returned { hosts: names("hosts"), tasks: names("tasks"), gone: names("gone") };
        for app in snapshot.get_mut("apps").and_then(Value::as_array_mut).into_iter().flatten() {
            let id = text(&app["id"]).to_owned();
            let mut tasks = Vec::from_iter(items(&app["tasks"]).iter().filter(|task| is_serving(app, task)).cloned());
            if let Some(mut own) = kept.remove(&id) {
                own.review(app, &returned);
                if let Some(listed) = app.get_mut("tasks").and_then(Value::as_array_mut)
                    && !own.tasks.is_empty()
                {
                    let unlisted = own.tasks.iter().filter(|task| !tasks.iter().any(|one| one["id"] == task["id"]));
                    let unlisted = Vec::from_iter(unlisted.cloned());
                    listed.extend(unlisted.iter().cloned());
                    tasks.extend(unlisted);
                    self.kept.insert(id.clone(), own);
                }
            }
            self.serving.insert(id, tasks);
        }
    }
}

impl Kept {
    fn new(tasks: Vec<Value>) -> Kept {
        Kept { original_count: tasks.len(), tasks, listed_instances: BTreeSet::new() }
    }

    /// Drops the tasks that the scheduler now speaks for, has given up or has replaced.
    fn review(&mut self, app: &Value, returned: &Returned<'_>) {
        let live = Vec::from_iter(items(&app["tasks"]).iter().filter(|task| readiness(app, task) != Readiness::Failed));
        let wanted = self.original_count.min(app["instances"].as_u64().unwrap_or(0) as usize);
        // While the scheduler counts on a task of the backup, it may stop others although that one has ended long ago.
        let are_confirmed = live.iter().all(|task| returned.tasks.contains(text(&task["id"])));
        let serving = live.iter().filter(|task| is_serving(app, task)).map(|task| instance(task)).collect_set();
        if wanted == 0 || (are_confirmed && serving.len() >= wanted) {
            self.tasks.clear();
        }
        self.tasks
            .retain(|task| !returned.hosts.contains(text(&task["host"])) && !returned.gone.contains(text(&task["slaveId"])));

        // Two tasks of a stateful instance must never both get requests, unless neither agent can be asked.
        let hosts = live.iter().filter_map(|task| Some((stateful_instance(task)?, text(&task["host"])))).collect_map();
        self.tasks.retain(|task| {
            let Some(instance) = stateful_instance(task) else { return true };
            match hosts.get(instance) {
                Some(host) => !returned.hosts.contains(host),
                None => !self.listed_instances.contains(instance),
            }
        });
        self.listed_instances.extend(hosts.into_keys().map(str::to_owned));
    }
}

fn is_serving(app: &Value, task: &Value) -> bool {
    readiness(app, task) == Readiness::Ready
}

/// An instance of a stack has two tasks during an update. That of an app never has.
fn instance(task: &Value) -> &str {
    task["instance"].as_str().unwrap_or(text(&task["id"]))
}

/// The name that all tasks of a stateful instance share. For an app, it is the id of the first volume.
fn stateful_instance(task: &Value) -> Option<&str> {
    if task["stateful"] == true { Some(instance(task)) } else { task["localVolumes"][0]["persistenceId"].as_str() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// `name` is `ID@HOST`. An id that starts with `db` is that of a task of one stateful instance.
    fn task(name: &str) -> Value {
        let (id, host) = name.split_once('@').unwrap();
        let instance = id.starts_with("db").then_some("db-0");
        json!({ "id": id, "host": host, "slaveId": host, "state": "TASK_RUNNING", "instance": instance, "stateful": instance.is_some() })
    }

    fn snapshot(instances: u32, tasks: &[&str]) -> Value {
        json!({ "apps": [{ "id": "/shop", "instances": instances, "tasks": Value::from_iter(tasks.iter().copied().map(task)) }] })
    }

    /// The agents of `hosts` have returned, with the listed tasks.
    fn restored(instances: u32, tasks: &[&str], hosts: &[&str]) -> Value {
        let parts = tasks.iter().filter_map(|name| name.split_once('@'));
        let active = Vec::from_iter(parts.filter(|(_, host)| hosts.contains(host)).map(|(id, _)| id));
        let mut snapshot = snapshot(instances, tasks);
        snapshot["restore"] = json!({ "time": 1, "hosts": hosts, "tasks": active });
        snapshot
    }

    fn backends(memory: &mut Memory, mut snapshot: Value) -> String {
        memory.complete(&mut snapshot);
        Vec::from_iter(items(&snapshot["apps"][0]["tasks"]).iter().map(|task| text(&task["id"]))).join(" ")
    }

    fn memory_of(tasks: &[&str]) -> Memory {
        let mut memory = Memory::default();
        memory.complete(&mut snapshot(tasks.len() as u32, tasks));
        memory
    }

    #[test]
    fn task_stays_until_its_agent_returns() {
        let mut memory = memory_of(&["new@a", "same@b"]);
        assert_eq!(backends(&mut memory, restored(2, &["old@a", "same@b"], &[])), "old same new");
        assert_eq!(backends(&mut memory, restored(2, &["old@a", "same@b"], &["b"])), "old same new");
        assert_eq!(backends(&mut memory, restored(2, &["same@b"], &["a", "b"])), "same");
        assert!(!memory.awaits_agents());
    }

    #[test]
    fn task_stays_while_the_scheduler_counts_on_an_absent_one() {
        let mut memory = memory_of(&["new@a"]);
        assert_eq!(backends(&mut memory, restored(1, &["old@a", "surplus@b"], &["b"])), "old surplus new");
    }

    #[test]
    fn task_outlasts_a_second_restore() {
        let mut memory = memory_of(&["new@a"]);
        assert_eq!(backends(&mut memory, restored(1, &[], &[])), "new");
        let mut second = restored(1, &[], &[]);
        second["restore"]["time"] = 2.into();
        assert_eq!(backends(&mut memory, second), "new");
    }

    #[test]
    fn task_leaves_when_it_is_replaced_stopped_removed_or_gone() {
        let mut removed = restored(1, &[], &[]);
        removed["apps"] = json!([]);
        let mut gone = restored(1, &[], &[]);
        gone["restore"]["gone"] = json!(["a"]);
        for last in [restored(1, &["next@b"], &["b"]), restored(0, &[], &[]), removed, gone, snapshot(1, &[])] {
            let mut memory = memory_of(&["new@a"]);
            assert_eq!(backends(&mut memory, restored(1, &[], &["b"])), "new");
            assert!(!backends(&mut memory, last).contains("new"));
            assert_eq!(backends(&mut memory, restored(1, &[], &["b"])), "");
        }
    }

    #[test]
    fn stateful_task_leaves_when_its_instance_is_given_up_or_runs_elsewhere() {
        for tasks in [&[][..], &["db3@c"]] {
            let mut memory = memory_of(&["db2@a", "other@a"]);
            assert_eq!(backends(&mut memory, restored(2, &["db1@b"], &["c"])), "db1 db2 other");
            assert!(!backends(&mut memory, restored(2, tasks, &["c"])).contains("db2"));
        }
    }

    #[test]
    fn nothing_is_kept_without_a_restore() {
        let mut memory = memory_of(&["one@a"]);
        assert_eq!(backends(&mut memory, snapshot(1, &[])), "");
    }
}
