//! Tracks operations from the agent's report to the framework's acknowledgement.

use libprocess::{Address, codec, collections::Collect};
use mesos_protocol::ids::{AgentId, FrameworkId, OperationId, UpdateUuid};
use mesos_protocol::messages::master_scheduler::ToScheduler;
use mesos_protocol::messages::operations::{Command, Position, Record, Report, ToAgent};
use mesos_protocol::operation::{AskedOperation, Operation, OperationState, OperationStatus};
use sha2::{Digest, Sha256};

use super::agent_limits::MAX_BYTES;
use super::{Effect, Master};
use crate::operator::Refusal;
use crate::state::{Stage, TrackedOperation};

pub(super) fn encoded_size(value: &impl serde::Serialize) -> usize {
    codec::encode(value).map_or(MAX_BYTES + 1, |bytes| bytes.len())
}

impl Master {
    pub(super) fn next_position(&mut self) -> Position {
        self.commands_sent += 1;
        Position { term: self.settings.term, sequence: self.commands_sent }
    }

    /// Sends a command, if the agent is connected.
    pub(super) fn command(&mut self, id: &AgentId, command: Command) -> Position {
        let position = self.next_position();
        if self.state.connected_agent(id).is_some() {
            self.effect(Effect::Command(id.clone(), ToAgent { position, command }));
        }
        position
    }

    pub(super) fn send_operation(
        &mut self,
        agent: &AgentId,
        framework_id: Option<FrameworkId>,
        id: Option<OperationId>,
        operation: Operation,
        ticket: Option<u64>,
    ) {
        let digest = Sha256::digest(format!("{}/{}", self.settings.master_id, self.commands_sent));
        let uuid = UpdateUuid::from_random(std::array::from_fn(|index| digest[index]));
        tracing::info!(%agent, %uuid, operation = operation.name(), "applying an operation");
        self.metrics.operations_total.increment();
        let record = Record { uuid, framework_id, id, operation, error: None };
        let position = self.command(agent, Command::Apply(Box::new(record.clone())));
        self.track(agent, record, Stage::Pending(position), ticket);
    }

    fn track(&mut self, id: &AgentId, record: Record, stage: Stage, ticket: Option<u64>) {
        let Some(agent) = self.state.agents.get_mut(id) else { return };
        if let Some((framework, name)) = record.framework_id.clone().zip(record.id.clone()) {
            self.operation_ids.entry(framework).or_default().insert(name, (id.clone(), record.uuid));
        }
        let (since, bytes) = (self.moment.now, encoded_size(&record));
        agent.operations.tracked.insert(record.uuid, TrackedOperation { record, stage, ticket, since, bytes });
    }

    fn release_operation_id(&mut self, record: &Record) {
        if let (Some(framework), Some(id)) = (&record.framework_id, &record.id)
            && let Some(ids) = self.operation_ids.get_mut(framework)
            && ids.get(id).is_some_and(|(_, uuid)| *uuid == record.uuid)
        {
            ids.remove(id);
            if ids.is_empty() {
                self.operation_ids.remove(framework);
            }
        }
    }

    fn tracked(&self, agent: &AgentId, uuid: UpdateUuid) -> Option<&TrackedOperation> {
        self.state.agents.get(agent)?.operations.tracked.get(&uuid)
    }

    /// The status of an unacknowledged operation.
    pub(super) fn find_operation(&self, framework: &FrameworkId, id: &OperationId) -> Option<OperationStatus> {
        let (agent, uuid) = self.operation_ids.get(framework)?.get(id)?;
        Some(self.tracked(agent, *uuid)?.status(agent))
    }

    /// Asks an agent that has just registered for its operations.
    pub(super) fn recover_operations(&mut self, id: &AgentId) {
        let position = self.command(id, Command::Sync(Vec::new()));
        let Some(agent) = self.state.agents.get_mut(id) else { return };
        agent.operations.reported = position;
        agent.operations.recovering = true;
    }

    /// Repeats the status updates and acknowledgements that may have been lost.
    pub(super) fn retry_operations(&mut self, id: &AgentId) {
        let Some(operations) = self.state.agents.get(id).map(|agent| &agent.operations) else { return };
        if operations.recovering || !operations.tracked.is_empty() {
            let mut uuids: Vec<_> = operations.tracked.keys().copied().collect();
            uuids.retain(|uuid| self.deliver(id, *uuid));
            self.command(id, Command::Sync(uuids));
        }
    }

    pub(crate) fn on_report(&mut self, from: &Address, report: Report) {
        let Report { agent_id: id, position, mut total, operations } = report;
        if self.state.agent_at(&id, from).is_none_or(|agent| position < agent.operations.reported) {
            return self.drop_message("operation report", &id);
        }
        let Some(agent) = self.state.agents.get_mut(&id) else { return };
        (agent.operations.reported, agent.operations.recovering) = (position, false);
        let reported = operations.iter().map(|record| record.uuid).collect_set();
        let mut unknown = Vec::new();
        total.unallocate();
        agent.operations.tracked.retain(|uuid, tracked| match tracked.stage {
            Stage::Pending(sent) if sent > position => {
                // An operation that no longer applies here fails on the agent too.
                let _ = total.apply(&tracked.record.operation);
                true
            }
            _ if reported.contains(uuid) => true,
            _ => {
                unknown.push(tracked.clone());
                false
            }
        });
        if total.non_revocable() != agent.info.resources.non_revocable() {
            tracing::warn!(agent = %id, %total, "correcting the agent's resources from its report");
            agent.operations.corrected = true;
            self.rescind_agent(&id);
            self.set_total(&id, total);
        } else if total != agent.info.resources {
            self.update_estimate(&id, total);
        }
        self.abandon_operations(&id, unknown, OperationState::Dropped, "the agent did not receive the operation");
        let acknowledged: Vec<_> = operations.into_iter().filter_map(|record| self.on_result(&id, record)).collect();
        if !acknowledged.is_empty() {
            self.command(&id, Command::Sync(acknowledged));
        }
        self.check_drained(&id);
    }

    /// Returns the uuid of a new result that needs no framework's acknowledgement.
    fn on_result(&mut self, agent: &AgentId, record: Record) -> Option<UpdateUuid> {
        let uuid = record.uuid;
        let known = self.tracked(agent, uuid);
        if known.is_some_and(|known| !matches!(known.stage, Stage::Pending(_))) {
            return None;
        }
        if let Some(ticket) = known.and_then(|known| known.ticket) {
            self.effect(Effect::Reply(ticket, record.error.clone().map_or(Ok(()), |why| Err(Refusal::new(409, why)))));
        }
        match record.error {
            Some(_) => self.metrics.operations_failed.increment(),
            None => self.metrics.operations_finished.increment(),
        }
        self.track(agent, record, Stage::Reported, None);
        self.deliver(agent, uuid).then_some(uuid)
    }

    /// Sends a result to its framework, or acknowledges it if nobody else will. Returns whether it is acknowledged.
    fn deliver(&mut self, agent: &AgentId, uuid: UpdateUuid) -> bool {
        let Some(tracked) = self.tracked(agent, uuid) else { return false };
        if tracked.stage != Stage::Reported {
            return tracked.stage == Stage::Acknowledged;
        }
        let is_recent = self.moment.now.saturating_sub(tracked.since) < self.settings.agent_reregister_timeout;
        let may_return =
            |id: &FrameworkId| self.state.frameworks.contains_key(id) || is_recent && !self.state.is_completed(id);
        let Some(framework) = tracked.record.framework_id.clone().filter(|id| tracked.record.id.is_some() && may_return(id))
        else {
            self.mark_acknowledged(agent, uuid);
            return true;
        };
        let status = OperationStatus { uuid: Some(uuid), ..tracked.status(agent) };
        self.tell_operation(&framework, status);
        false
    }

    fn mark_acknowledged(&mut self, agent: &AgentId, uuid: UpdateUuid) {
        if let Some(tracked) = self.state.agents.get_mut(agent).and_then(|agent| agent.operations.tracked.get_mut(&uuid)) {
            tracked.stage = Stage::Acknowledged;
            let record = tracked.record.clone();
            self.release_operation_id(&record);
        }
    }

    /// Reports operations that the master stops tracking. Those without a result get `state`.
    pub(super) fn abandon_operations(
        &mut self,
        agent: &AgentId,
        operations: impl IntoIterator<Item = TrackedOperation>,
        state: OperationState,
        why: &str,
    ) {
        for tracked in operations.into_iter().filter(|tracked| tracked.stage != Stage::Acknowledged) {
            self.release_operation_id(&tracked.record);
            let status = match tracked.stage {
                Stage::Pending(_) => OperationStatus { state, ..tracked.status(agent).message(why) },
                _ => tracked.status(agent),
            };
            if let (Some(framework), Some(_)) = (&tracked.record.framework_id, &tracked.record.id) {
                self.tell_operation(framework, status);
            }
            self.effects.extend(tracked.ticket.map(|ticket| Effect::Reply(ticket, Err(Refusal::new(409, why)))));
        }
    }

    pub(crate) fn on_acknowledge_operation(
        &mut self,
        from: &Address,
        framework: &FrameworkId,
        agent: &AgentId,
        id: &OperationId,
        uuid: UpdateUuid,
    ) {
        if self.state.framework_at(framework, from).is_none() {
            return self.drop_message("acknowledge operation", framework);
        }
        self.metrics.messages_operation_status_update_acknowledgement.increment();
        let tracked = self.tracked(agent, uuid).filter(|tracked| tracked.record.framework_id.as_ref() == Some(framework));
        if tracked.is_none_or(|tracked| matches!(tracked.stage, Stage::Pending(_))) {
            self.metrics.invalid_operation_status_update_acknowledgements.increment();
            let why = format!("operation {id} has no unacknowledged status update with that uuid");
            return self.refuse_call(framework, "ACKNOWLEDGE_OPERATION_STATUS", why);
        }
        self.metrics.valid_operation_status_update_acknowledgements.increment();
        self.mark_acknowledged(agent, uuid);
        self.command(agent, Command::Sync(vec![uuid]));
    }

    /// An empty list asks for all unacknowledged operations.
    pub(crate) fn on_reconcile_operations(
        &mut self,
        from: &Address,
        framework: &FrameworkId,
        mut asked: Vec<AskedOperation>,
    ) {
        if self.state.framework_at(framework, from).is_none() {
            return self.drop_message("reconcile operations", framework);
        }
        self.metrics.messages_reconcile_operations.increment();
        if asked.is_empty() {
            let ids = self.operation_ids.get(framework).into_iter().flat_map(|ids| ids.keys().cloned());
            asked.extend(ids.map(|id| AskedOperation { id, agent_id: None, provider_id: None }));
        }
        for AskedOperation { id, agent_id, provider_id } in asked {
            let status = self.find_operation(framework, &id).unwrap_or_else(|| {
                let state = agent_id.as_ref().map_or(OperationState::Unknown, |agent| self.untracked_state(agent));
                OperationStatus { agent_id, provider_id, ..OperationStatus::new(id, state).message("Reconciliation") }
            });
            self.tell_operation(framework, status);
        }
    }

    fn untracked_state(&self, id: &AgentId) -> OperationState {
        match self.state.agents.get(id) {
            Some(agent) if agent.operations.recovering => OperationState::Recovering,
            None if self.state.recovered.contains_key(id) => OperationState::Recovering,
            None if self.state.unreachable.contains_key(id) => OperationState::Unreachable,
            None if self.state.gone.contains_key(id) => OperationState::GoneByOperator,
            _ => OperationState::Unknown,
        }
    }

    pub(super) fn tell_operation(&mut self, id: &FrameworkId, status: OperationStatus) {
        let term = self.settings.term;
        self.tell_framework(id, ToScheduler::OperationUpdate { term, status: Box::new(status) });
    }
}
