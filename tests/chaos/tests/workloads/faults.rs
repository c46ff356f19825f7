//! Applies the faults and the operator's changes, and tells the model what they excuse.

use std::{collections::BTreeSet, iter::successors};

use libprocess::time::secs;

use super::{
    Story,
    model::Definitions,
    steps::{AGENTS, Absence, Agents, Service, Unreachable, Workload},
    world::Task,
};

/// A backup of the masters, and what the model expected when it was taken.
#[derive(Clone)]
pub(super) struct MastersBackup {
    bytes: Vec<u8>,
    definitions: Definitions,
    drained_hosts: BTreeSet<String>,
}

impl Story {
    pub(super) fn note_fault(&mut self) {
        self.has_faults = true;
        self.model.note_fault();
    }

    fn tasks_on(&self, host: &str, service: Service) -> Vec<Task> {
        self.running(service).filter(|task| task.host == host).cloned().collect()
    }

    fn excuse_end(&mut self, service: Service, task: &Task) {
        self.excused.insert(task.id.clone());
        let instances = self.model.service(service);
        instances.lower_floor(1);
        instances.may_start = true;
    }

    fn excuse_host(&mut self, host: &str) {
        for service in Service::ALL {
            for task in self.tasks_on(host, service) {
                self.excuse_end(service, &task);
            }
        }
    }

    /// The tasks on a host that the master cannot reach may get replacements.
    fn lose_contact(&mut self, host: &str, has_other_agents: bool) {
        for service in Service::ALL {
            let tasks = self.tasks_on(host, service);
            let is_replaceable = has_other_agents && !self.model.shape.has_volume(service);
            let instances = self.model.service(service);
            instances.has_lost_contact = true;
            // An app's unreachableStrategy may replace its instances on the first agent that returns.
            instances.may_start |= (has_other_agents || service == Service::Api) && !tasks.is_empty();
            if is_replaceable {
                instances.replaceable.extend(tasks.into_iter().map(|task| task.id));
            }
            if instances.may_stop {
                self.model.allow_update(service);
            }
        }
        // A replacement has another address, and answers only once it has started.
        if !self.model.service(Service::Db).replaceable.is_empty() {
            self.model.service(Service::Db).floor = 0;
        }
    }

    pub(super) fn crash_task(&mut self, service: Service) {
        let Some(task) = self.running(service).next().cloned() else { return };
        self.excuse_end(service, &task);
        self.world.crash_task(&task.id);
    }

    pub(super) async fn take_away(&mut self, agents: Agents, absence: Absence) {
        let (leaving, staying): (Vec<_>, Vec<_>) =
            (0..AGENTS).filter(|agent| self.world.is_present(*agent)).partition(|agent| agents.contains(*agent));
        // An earlier handover may have brought these back.
        let may_have_returned = (0..AGENTS).any(|agent| self.world.absence(agent) == Some(Absence::CutFromLeader));
        for agent in leaving {
            let host = self.world.host(agent);
            if absence == Absence::PowerCut {
                self.excuse_host(&host);
            }
            self.lose_contact(&host, !staying.is_empty() || may_have_returned);
            self.world.take_away(agent, absence).await;
        }
        // After a handover, those that are cut off only from the leader take the replacements for the others.
        let (returning, away): (Vec<_>, Vec<_>) = (0..AGENTS)
            .filter(|agent| !self.world.is_present(*agent))
            .partition(|agent| self.world.absence(*agent) == Some(Absence::CutFromLeader));
        for agent in away.into_iter().filter(|_| !returning.is_empty()) {
            self.lose_contact(&self.world.host(agent), true);
        }
    }

    pub(super) async fn drain(&mut self, agent: usize) {
        if !self.world.drain(agent).await {
            return;
        }
        // A task that is launched before the agent's offers are rescinded has to move too.
        self.drained_hosts.insert(self.world.host(agent));
        self.excuse_drains();
    }

    /// A stateless instance moves, and one that belongs to its agent stops.
    pub(super) fn excuse_drains(&mut self) {
        for service in Service::ALL {
            if self.running(service).any(|task| self.drained_hosts.contains(&task.host)) {
                self.model.allow_update(service);
                if service == Service::Web && self.model.shape.web_is_on_every_agent {
                    self.model.service(service).floor = 0;
                }
            }
        }
    }

    /// A new agent takes the replacements for all tasks that are unreachable.
    fn expect_new_agent(&mut self) {
        for agent in 0..AGENTS {
            if !self.world.is_present(agent) {
                self.lose_contact(&self.world.host(agent), true);
            }
        }
        if self.model.shape.web_is_on_every_agent {
            self.model.service(Service::Web).may_start = true;
        }
    }

    pub(super) async fn mark_gone(&mut self, agent: usize, waits_until_unreachable: bool) {
        let host = self.world.host(agent);
        if !self.world.is_present(agent) {
            return;
        }
        let stateful = [Service::Db, Service::Store].map(|service| (service, self.tasks_on(&host, service)));
        if !self.world.mark_gone(agent, secs(if waits_until_unreachable { 50 } else { 0 })).await {
            return;
        }
        self.world.read_ledger();
        self.give_up_host(host);
        for (service, tasks) in stateful {
            for task in tasks {
                self.model.workload(service.workload()).edition += 1;
                self.check_left_balancer(service, &task.address).await;
            }
        }
    }

    fn give_up_host(&mut self, host: String) {
        self.excuse_host(&host);
        self.lose_contact(&host, true);
        self.expect_new_agent();
        self.model.data.destroy(|_, volume| volume.host == host);
        self.model.data.store_losses += self.model.data.store.extract_if(.., |_, own| *own == host).count();
        self.gone_hosts.extend(successors(Some(host), |address| self.former_addresses.get(address).cloned()));
    }

    pub(super) async fn lose_host(&mut self, agent: usize) {
        // An app with this strategy waits until an operator marks the agent gone.
        if self.model.shape.api_unreachable == Unreachable::Disabled {
            return self.mark_gone(agent, true).await;
        }
        if self.world.is_present(agent) {
            self.give_up_host(self.world.host(agent));
            self.world.lose_host(agent).await;
        }
    }

    pub(super) async fn move_host(&mut self, agent: usize) {
        if !self.world.is_present(agent) {
            return;
        }
        let old = self.world.host(agent);
        self.excuse_host(&old);
        self.lose_contact(&old, true);
        self.expect_new_agent();
        if self.world.move_host(agent).await {
            self.former_addresses.insert(self.world.host(agent), old.clone());
            for volume in self.model.data.volumes.values_mut().filter(|volume| volume.host == old) {
                volume.host = self.world.host(agent);
            }
            for host in self.model.data.store.values_mut().filter(|host| **host == old) {
                *host = self.world.host(agent);
            }
        }
    }

    pub(super) async fn back_up_masters(&mut self) {
        if let Some(bytes) = self.world.back_up_masters().await {
            self.masters_backup = Some(MastersBackup {
                bytes,
                definitions: self.model.definitions.clone(),
                drained_hosts: self.drained_hosts.clone(),
            });
        }
    }

    pub(super) async fn restore_masters(&mut self) {
        let Some(MastersBackup { bytes, definitions, drained_hosts }) = self.masters_backup.clone() else { return };
        self.world.restore_masters(&bytes).await;
        self.model.restore(&definitions);
        self.drained_hosts.extend(drained_hosts);
        // The restored state does not know the tasks on agents that are away, so it starts others.
        self.expect_new_agent();
        self.restarted.retain(|service, _| !self.model.definitions.workloads[&service.workload()].is_unknown);
        if self.model.workload(Workload::Shop).is_unknown {
            self.model.db_addresses.clear();
        }
    }
}
