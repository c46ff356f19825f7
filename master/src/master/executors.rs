//! Accounting for custom and default executors. They hold resources until their agent reports their exit.

use std::sync::Arc;

use libprocess::{Address, collections::Collect};
use mesos_access::secrets::HasSecrets;
use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::ids::{AgentId, FrameworkId};
use mesos_protocol::messages::executors::{RunId, ToAgent};
use mesos_protocol::messages::master_agent;

use super::{Effect, Master};
use crate::allocator::Fact;
use crate::state::Executor;

impl Master {
    /// Returns the executor's run, and whether it is new.
    pub(super) fn find_or_add_executor(
        &mut self,
        id: &AgentId,
        framework_id: &FrameworkId,
        info: &ExecutorInfo,
    ) -> Option<(RunId, bool)> {
        let agent = self.state.agents.get_mut(id)?;
        let key = (framework_id.clone(), info.executor_id.clone());
        if let Some(executor) = agent.executors.get(&key) {
            return Some((executor.run.clone(), false));
        }
        self.executors_made += 1;
        let (framework, executor_id) = key.clone();
        let run = RunId { framework_id: framework, executor_id, term: self.settings.term, sequence: self.executors_made };
        let mut info = info.clone();
        info.conceal();
        agent.executors.insert(key, Executor { run: run.clone(), info: Arc::new(info), after_ping: agent.pings });
        self.state.index_holder(id, framework_id);
        Some((run, true))
    }

    /// Adds the unknown executors of a reregistering agent, and returns whether there were any.
    pub(super) fn adopt_executors(&mut self, id: &AgentId, executors: Vec<(RunId, ExecutorInfo)>) -> bool {
        let mut adopted = false;
        for (run, mut info) in executors {
            // Older agents report the values.
            info.conceal();
            let key = (run.framework_id.clone(), run.executor_id.clone());
            let Some(agent) = self.state.agents.get_mut(id).filter(|agent| !agent.executors.contains_key(&key)) else {
                continue;
            };
            agent.executors.insert(key.clone(), Executor { run, info: Arc::new(info), after_ping: 0 });
            self.state.leaving.get_mut(&key.0).into_iter().for_each(|count| *count += 1);
            self.state.index_holder(id, &key.0);
            adopted = true;
        }
        adopted
    }

    /// Asks an agent about the executors that were launched before ping `seq`, and shuts down those of removed frameworks.
    pub(super) fn reconcile_executors(&mut self, id: &AgentId, seq: u64) {
        let Some(agent) = self.state.agents.get(id) else { return };
        let settled = agent.executors.values().filter(|executor| executor.after_ping < seq);
        let runs: Vec<_> = settled.map(|executor| executor.run.clone()).collect();
        let removed = runs
            .iter()
            .map(|run| run.framework_id.clone())
            .filter(|id| !self.state.frameworks.contains_key(id))
            .collect_set();
        let term = self.settings.term;
        for framework_id in removed {
            self.tell_agent(id, master_agent::ToAgent::ShutdownFramework { term, framework_id });
        }
        if !runs.is_empty() {
            self.effect(Effect::Executors(id.clone(), ToAgent::Reconcile { term, runs }));
        }
    }

    pub(crate) fn on_run_exited(&mut self, from: &Address, id: AgentId, run: RunId, status: i32) {
        if self.state.agent_at(&id, from).is_none() || !self.remove_executor(&id, &run) {
            return self.drop_message("executor exited", &id);
        }
        self.on_executor_exited(from, id, &run.framework_id, run.executor_id, status);
    }

    /// Frees the resources of a run. Returns false if the run is not known.
    pub(super) fn remove_executor(&mut self, id: &AgentId, run: &RunId) -> bool {
        let key = (run.framework_id.clone(), run.executor_id.clone());
        let known = self.state.agents.get(id).and_then(|agent| agent.executors.get(&key));
        let Some(resources) = known.filter(|executor| executor.run == *run).map(|executor| executor.info.resources.clone())
        else {
            return false;
        };
        if let Some(agent) = self.state.agents.get_mut(id) {
            agent.executors.remove(&key);
        }
        self.state.index_holder(id, &key.0);
        if !resources.is_empty() {
            self.fact(Fact::Recovered { framework: key.0, agent: id.clone(), resources, filters: None, used: true });
        }
        self.ghost_left(&run.framework_id);
        true
    }
}
