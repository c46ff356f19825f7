//! All requests. It passes each callback to its request, and advances the requests that have changed before each commit.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    sync::Arc,
};

use libprocess::{Context, Exit, collections::Collect};
use mesos_framework::{
    Host,
    fetch::Fetched,
    http::Answer,
    notify,
    prelude::*,
    replicas::group_of,
    workloads::{Change, WorkloadView},
};
use mesos_protocol::offer::Offer;
use serde_json::{Value, json};

use crate::{
    Config, api,
    entry::{self, By, CleanupType, Entry, Shared},
    journal::Journal,
    machines::{Kind, Machines},
    model::{MachineChange, MachineState, Millis, now},
    reconciliation::Reconciliation,
    storage, ui, webhooks,
};

/// The Singularity framework. Start it with [`mesos_framework::start`].
pub struct Singularity {
    pub(crate) entries: BTreeMap<String, Entry>,
    pub(crate) shared: Shared,
    /// The requests that have to be advanced before the next commit.
    changed: BTreeSet<String>,
    /// The requests whose constraints depend on the number of racks.
    rack_sensitive: BTreeSet<String>,
    pub(crate) leads_since: Millis,
    /// That of the last subscription.
    pub(crate) reconciliation: Option<Reconciliation>,
}

impl Framework for Singularity {
    type Config = Config;

    const DESCRIPTOR: Descriptor =
        Descriptor::new("singularity", "Run services and jobs through Singularity's API", crate::PORT)
            .format(storage::FORMAT)
            .routes(api::ROUTES)
            .local_views(&["/singularity/balancer"])
            .authorises_requests()
            .orders_writes()
            .runs_replicas()
            .ui("Singularity", ui::MAIN, ui::ASSETS)
            .needs_locally(mesos_framework::LocalNeeds::Ports);

    fn load(config: &Config, stored: &Snapshot, step: &mut Step) -> Result<Singularity, LoadError> {
        let (journal, machines) = (Journal::load(config, stored, step)?, Machines::load(config, stored, step)?);
        let mut entries = BTreeMap::new();
        for (id, record) in stored.models(storage::REQUESTS)? {
            entries.insert(id, Entry::load(record, stored, step)?);
        }
        Ok(Singularity {
            changed: entries.keys().cloned().collect_set(),
            entries,
            shared: Shared { config: config.clone(), journal, machines },
            rack_sensitive: BTreeSet::new(),
            leads_since: now(step),
            reconciliation: None,
        })
    }

    async fn start_actors(&mut self, ctx: &mut Context<Host<Self>>) -> Result<(), Exit> {
        if let Some(mailer) = self.shared.config.mail.mailer(None).map_err(Exit::failed)? {
            let notifier = notify::start(&["mail"], ctx).await?.pop();
            self.shared.journal.mail = notifier.map(|notifier| (Arc::new(mailer), notifier));
        }
        Ok(())
    }

    fn on_request(&mut self, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
        api::respond(self, call, step)
    }

    fn answer(&mut self, call: &Call<'_>, step: &mut Step) -> Answer<Singularity> {
        // Responses describe what the earlier messages of this commit have led to.
        self.before_commit(step);
        api::answer(self, call, step)
    }

    fn on_placed(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskDraft> {
        let (entry, shared) = self.change(group_of(&placement.owner))?;
        entry.on_placed(placement, shared, step)
    }

    fn on_subscribed(&mut self, step: &mut Step) {
        let tasks = self.entries.values().flat_map(|entry| entry.tasks.keys().cloned());
        self.reconciliation = Some(Reconciliation::begin(tasks, step));
    }

    fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        if let Some(reconciliation) = &mut self.reconciliation {
            reconciliation.on_update(&task.id, step);
        }
        if let Some((entry, shared)) = self.change(group_of(&task.owner)) {
            entry.on_task(task, outcome, status, shared, step);
        }
        // The agent may have been lost while there was no leader.
        if status.state == TaskState::Unreachable {
            self.on_agent_lost(&task.agent, step);
        }
        if outcome.is_final() {
            self.finish_decommission(task.agent.as_str(), step);
        }
    }

    fn on_maintenance(&mut self, task: &Task, _step: &mut Step) {
        self.change(group_of(&task.owner));
    }

    fn on_offer(&mut self, offer: &Offer, step: &mut Step) {
        self.shared.machines.on_offer(offer, step);
    }

    fn on_agent_lost(&mut self, agent: &AgentId, step: &mut Step) {
        self.shared.machines.on_lost(agent.as_str(), step);
    }

    fn on_timer(&mut self, key: &str, step: &mut Step) {
        if let Some(id) = key.strip_prefix(webhooks::KEY) {
            self.shared.journal.webhooks.send_next(id, step);
        } else if let Some(id) = key.strip_prefix(Kind::Agent.prefix()) {
            self.expire_machine(Kind::Agent, id, step);
        } else if let Some(id) = key.strip_prefix(Kind::Rack.prefix()) {
            self.expire_machine(Kind::Rack, id, step);
        } else {
            // The timer of the replicas has the request's id alone.
            self.change(key.strip_prefix(entry::TIMER).unwrap_or(key));
        }
    }

    fn on_fetched(&mut self, key: &str, result: Result<Fetched, String>, step: &mut Step) {
        if let Some(id) = key.strip_prefix(webhooks::KEY) {
            self.shared.journal.webhooks.on_response(id, result, step);
        } else if let Some((entry, shared)) = key.strip_prefix(entry::BALANCER).and_then(|id| self.change(id)) {
            entry.on_balancer_response(result, shared, step);
        } else if let Some((entry, shared)) = key.strip_prefix(entry::ACCEPTANCE).and_then(|id| self.change(id)) {
            entry.on_acceptance_response(result, shared, step);
        } else if let Some(task) = key.strip_prefix(entry::HEALTH).and_then(|id| step.task(&TaskId::new(id).ok()?)).cloned()
            && let Some((entry, shared)) = self.change(group_of(&task.owner))
        {
            entry.on_checked(&task.id, result, shared, step);
        }
    }

    fn before_commit(&mut self, step: &mut Step) {
        if take(&mut self.shared.machines.have_racks_changed) {
            for id in self.rack_sensitive.clone() {
                if let Some((entry, _)) = self.change(&id) {
                    entry.requeue(step);
                }
            }
        }
        for id in take(&mut self.changed) {
            let Some(entry) = self.entries.get_mut(&id) else { continue };
            let exists = entry.advance(&mut self.shared, step);
            let updated = entry.record.pending.as_ref().and_then(|pending| pending.updated_request.as_ref());
            if exists && updated.unwrap_or(&entry.record.definition).rack_sensitive == Some(true) {
                self.rack_sensitive.insert(id.clone());
            } else {
                self.rack_sensitive.remove(&id);
            }
            if !exists && let Some(entry) = self.entries.remove(&id) {
                entry.remove(&mut self.shared, step);
            }
            step.end_transaction();
        }
    }

    fn change_workload(&mut self, id: &str, change: Change, call: &Call<'_>, step: &mut Step) -> Result<String, ApiError> {
        api::change::apply(self, id, change, call, step)
    }

    fn workloads(&self, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
        crate::workloads::describe(self, call, step)
    }

    fn workloads_of(&self, user: &str) -> Vec<String> {
        self.entries.values().filter(|entry| entry.runs_work_of(user)).map(|entry| entry.id().to_owned()).collect()
    }

    fn stop_workload(&mut self, name: &str, step: &mut Step) {
        if let Some((entry, shared)) = self.change(name) {
            entry.pause_for_good(shared, step);
        }
    }

    fn inspect(&self) -> Value {
        json!({ "requests": self.entries.len() })
    }
}

impl Singularity {
    /// A request that is about to change.
    pub(crate) fn change(&mut self, id: &str) -> Option<(&mut Entry, &mut Shared)> {
        let entry = self.entries.get_mut(id)?;
        self.changed.insert(id.to_owned());
        Some((entry, &mut self.shared))
    }

    /// Sets the state of an agent or a rack, and starts or ends the replacement of its tasks.
    pub(crate) fn set_machine_state(
        &mut self,
        kind: Kind,
        id: &str,
        state: MachineState,
        by: By,
        expiring: Option<MachineChange>,
        step: &mut Step,
    ) {
        self.shared.machines.set_state(kind, id, state, by.clone(), expiring, step);
        for agent in self.shared.machines.agents_of(kind, id) {
            let is_leaving = self.shared.machines.is_decommissioning(agent.as_str());
            for task in Vec::from_iter(step.tasks_on(&agent).filter(|task| !task.is_killing).cloned()) {
                let Some((entry, shared)) = self.change(group_of(&task.owner)) else { continue };
                if is_leaving {
                    entry.clean(&task.id, CleanupType::Decomissioning, &by, shared, step);
                } else {
                    entry.keep(&task.id, &[CleanupType::Decomissioning], step);
                }
            }
        }
        self.finish_machine(kind, id, step);
    }

    fn finish_decommission(&mut self, agent: &str, step: &mut Step) {
        let Some(rack) = self.shared.machines.of(Kind::Agent).get(agent).map(|agent| agent.rack.clone()) else { return };
        self.finish_machine(Kind::Agent, agent, step);
        self.finish_machine(Kind::Rack, &rack, step);
    }

    /// A machine is decommissioned when its last task has ended.
    fn finish_machine(&mut self, kind: Kind, id: &str, step: &mut Step) {
        let machines = &mut self.shared.machines;
        let Some(machine) = machines.of(kind).get(id).filter(|machine| machine.state() == MachineState::Decommissioning)
        else {
            return;
        };
        if machines.agents_of(kind, id).iter().all(|agent| step.tasks_on(agent).next().is_none()) {
            let elapsed = now(step).saturating_sub(machine.current.timestamp);
            let mut expiring = machine.expiring.clone();
            if let Some(change) = &mut expiring {
                change.duration_millis = change.duration_millis.map(|total| total.saturating_sub(elapsed));
            }
            let by = machine.current.by.clone();
            machines.set_state(kind, id, MachineState::Decommissioned, by, expiring, step);
        }
    }

    fn expire_machine(&mut self, kind: Kind, id: &str, step: &mut Step) {
        let Some(machine) = self.shared.machines.of(kind).get(id) else { return };
        if machine.state() == MachineState::Dead {
            return self.shared.machines.remove(kind, id, step);
        }
        let (Some(change), by) = (machine.expiring.clone(), machine.current.by.clone()) else { return };
        if change.kill_tasks_on_decommission_timeout == Some(true) {
            let agents = self.shared.machines.agents_of(kind, id);
            for task in Vec::from_iter(agents.iter().flat_map(|agent| step.tasks_on(agent)).cloned()) {
                let Some((entry, shared)) = self.change(group_of(&task.owner)) else { continue };
                entry.kill(&task.id, CleanupType::DecommissionTimeout, &by, shared, step);
            }
        }
        self.set_machine_state(kind, id, change.revert_to_state.unwrap_or(MachineState::Active), by, None, step);
    }
}
