//! Applies the state's recorded changes to the view, and derives the operator API's events from them.

use std::sync::Arc;

use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::ids::{AgentId, ExecutorId, FrameworkId, OfferId, TaskId};
use mesos_protocol::resources::Resources;
use mesos_protocol::status::Reason;
use mesos_protocol::task::Task;

use super::{AgentView, Event, FrameworkView, List, TaskEntry, Usage, View};
use crate::registrar::registry::Absent;
use crate::state::{Agent, Completed, Framework, History, Offer, State};

/// What one update changed, before it is put in the order of the event stream.
#[derive(Default)]
pub(super) struct Changes {
    /// Task events are derived only for subscribers.
    has_task_events: bool,
    added_frameworks: Vec<FrameworkId>,
    updated_frameworks: Vec<FrameworkId>,
    added_agents: Vec<Arc<AgentView>>,
    tasks: Vec<Event>,
    removals: Vec<Event>,
}

impl Changes {
    /// A task's events come after its agent and framework were added, and before they are removed.
    pub(super) fn into_events(self, view: &View) -> impl Iterator<Item = Event> {
        // A queued event keeps alive only the parts of the view that it shows.
        let context = || Box::new(View { agents: view.agents.clone(), usage: view.usage.clone(), ..View::default() });
        let framework = |id: FrameworkId| view.frameworks.get(&id).cloned();
        let added = self.added_frameworks.into_iter().filter_map(framework);
        let updated = self.updated_frameworks.into_iter().filter_map(framework);
        added
            .map(move |framework| Event::FrameworkAdded(framework, context()))
            .chain(updated.map(move |framework| Event::FrameworkUpdated(framework, context())))
            .chain(self.added_agents.into_iter().map(|agent| Event::AgentAdded(agent.clone(), view.usage_on(&agent.id))))
            .chain(self.tasks)
            .chain(self.removals)
    }
}

impl View {
    pub(super) fn update(&mut self, state: &mut State, has_task_events: bool) -> Changes {
        let mut changes = Changes { has_task_events, ..Changes::default() };
        state.frameworks.drain_changes(|id, framework| match framework {
            Some(framework) => self.update_framework(id, framework, &mut changes),
            None => self.complete_framework(&id, state.completed.iter_mut().rfind(|known| known.id == id), &mut changes),
        });
        state.agents.drain_changes(|id, agent| self.update_agent(id, agent, &mut changes));
        state.offers.drain_changes(|id, offer| self.update_offer(id, offer.as_deref()));
        state.recovered.drain_changes(|id, info| match info {
            Some(info) => drop(self.recovered.insert(id, info.clone())),
            None if self.recovered.remove(&id).is_some() && !self.agents.contains_key(&id) => {
                changes.removals.push(Event::AgentRemoved(id));
            }
            None => {}
        });
        state.unreachable.drain_changes(|id, agent| match agent {
            Some(agent) => drop(self.unreachable.insert(id, Absent { info: agent.info.clone(), since: agent.since })),
            None => drop(self.unreachable.remove(&id)),
        });
        state.gone.drain_changes(|id, since| match since {
            Some(since) => drop(self.gone.insert(id, *since)),
            None => drop(self.gone.remove(&id)),
        });
        state.foreign.drain_changes(|id, agent| match agent {
            Some(agent) => drop(self.foreign.insert(id, agent.clone())),
            None => drop(self.foreign.remove(&id)),
        });
        while self.completed.len() > state.completed.len()
            && let Some(id) = self.completed.pop_front()
        {
            self.clear_list(&id, List::Completed);
            self.frameworks.remove(&id);
        }
        for (agent, framework, resources) in std::mem::take(&mut self.acquired) {
            self.change_usage(&agent, &framework, |usage| usage.used.add(&resources));
        }
        self.totals.unreachable_agents = state.unreachable.len();
        changes
    }

    fn update_framework(&mut self, id: FrameworkId, framework: &mut Framework, changes: &mut Changes) {
        match self.frameworks.get(&id) {
            Some(known) if known.describes(framework) => {}
            known => {
                let mut new = FrameworkView::of(id.clone(), framework);
                if let Some(known) = known {
                    (new.lists, new.changes) = (known.lists.clone(), known.changes);
                    (new.tasks, new.agents) = (known.tasks.clone(), known.agents.clone());
                    self.totals.add_framework(known, -1);
                    changes.updated_frameworks.push(id.clone());
                } else {
                    changes.added_frameworks.push(id.clone());
                }
                self.totals.add_framework(&new, 1);
                self.frameworks.insert(id.clone(), Arc::new(new));
            }
        }
        // In this order, a task that moved is still in its previous list when its event is derived.
        self.update_history(&id, List::Completed, &mut framework.completed, changes);
        self.update_history(&id, List::Unreachable, &mut framework.unreachable, changes);
        framework.tasks.drain_changes(|task_id, active| {
            let task = active.map(|active| active.task.clone());
            let shown = task.as_ref().filter(|_| changes.has_task_events);
            changes.tasks.extend(shown.and_then(|task| self.task_event(List::Active, task)));
            self.set_task(&id, List::Active, task_id, task);
        });
    }

    /// `completed` is `None` if no completed frameworks are kept.
    fn complete_framework(&mut self, id: &FrameworkId, completed: Option<&mut Completed>, changes: &mut Changes) {
        let Some(known) = self.frameworks.get_mut(id).map(Arc::make_mut) else { return };
        self.totals.add_framework(known, -1);
        (known.address, known.connected) = (None, false);
        known.unregistered_at = Some(completed.as_ref().map_or(known.registered_at, |completed| completed.unregistered_at));
        changes.removals.push(Event::FrameworkRemoved(known.info.clone()));
        if let Some(completed) = completed {
            self.update_history(id, List::Completed, &mut completed.tasks, changes);
        }
        self.clear_list(id, List::Active);
        self.clear_list(id, List::Unreachable);
        self.completed.push_back(id.clone());
    }

    fn update_history(&mut self, framework: &FrameworkId, list: List, history: &mut History, changes: &mut Changes) {
        for (id, task) in history.take_changes() {
            let shown = task.as_ref().filter(|_| changes.has_task_events);
            changes.tasks.extend(shown.and_then(|task| self.task_event(list, task)));
            self.set_task(framework, list, id, task);
        }
    }

    fn clear_list(&mut self, framework: &FrameworkId, list: List) {
        let Some(known) = self.frameworks.get(framework) else { return };
        for id in known.lists[list as usize].keys().cloned().collect::<Vec<_>>() {
            self.set_task(framework, list, id, None);
        }
    }

    /// The event for putting `task` into `list`. Retries and acknowledgements have none.
    fn task_event(&self, list: List, task: &Arc<Task>) -> Option<Event> {
        let framework = self.frameworks.get(&task.framework_id)?;
        let previous = match (framework.task(List::Active, &task.task_id), list) {
            (Some(previous), _) => previous,
            (None, List::Active) => return Some(Event::TaskAdded(task.clone(), framework.info.clone())),
            (None, _) => framework.task(List::Unreachable, &task.task_id)?,
        };
        let (before, after) = (previous.statuses.last(), task.statuses.last());
        let reason = after.and_then(|status| status.reason);
        let is_check = matches!(reason, Some(Reason::TaskCheckStatusUpdated | Reason::TaskHealthCheckStatusUpdated));
        let changed = previous.state != task.state
            || before.map(|status| status.state) != after.map(|status| status.state)
            || (is_check && before != after);
        changed.then(|| Event::TaskUpdated(task.clone(), framework.info.clone()))
    }

    fn set_task(&mut self, framework_id: &FrameworkId, list: List, id: TaskId, new: Option<Arc<Task>>) {
        let Some(framework) = self.frameworks.get_mut(framework_id).map(Arc::make_mut) else { return };
        framework.changes += 1;
        let old = match &new {
            Some(task) => framework.lists[list as usize].insert(id, (framework.changes, task.clone())),
            None => framework.lists[list as usize].remove(&id),
        };
        let (old, new) = (old.map(|(_, task)| TaskEntry::new(list, task)), new.map(|task| TaskEntry::new(list, task)));
        for index in [&mut self.tasks, &mut framework.tasks] {
            if let Some(old) = old.as_ref().filter(|old| new.as_ref() != Some(*old)) {
                index.remove(old);
            }
            new.iter().for_each(|new| index.insert(new.clone()));
        }
        let counted = |entry: &TaskEntry| (entry.task.agent_id.clone(), entry.task.state);
        let holds = |entry: &&TaskEntry| list == List::Active && !entry.task.state.is_terminal();
        let [was_held, is_held] = [&old, &new]
            .map(|entry| entry.as_ref().filter(holds).map(|entry| (&entry.task.agent_id, &entry.task.resources)));
        if was_held != is_held {
            if let Some((agent, resources)) = was_held {
                self.change_usage(agent, framework_id, |usage| usage.used.subtract_what_is_there(resources));
            }
            self.acquired.extend(is_held.map(|(agent, resources)| (agent.clone(), framework_id.clone(), resources.clone())));
        }
        let (old, new) = (old.as_ref().map(counted), new.as_ref().map(counted));
        // Adding first keeps the usage entry from being removed and created again.
        for (task, sign) in [(&new, 1), (&old, -1)].into_iter().filter(|_| old != new) {
            let Some((agent, state)) = task else { continue };
            self.totals.tasks.add(*state, sign);
            self.change_usage(agent, framework_id, |usage| usage.tasks.add(*state, sign));
        }
    }

    fn update_agent(&mut self, id: AgentId, agent: Option<&mut Agent>, changes: &mut Changes) {
        let Some(agent) = agent else {
            for (framework, usage) in self.usage_on(&id).iter() {
                usage.executors.keys().for_each(|executor| self.set_executor(&id, framework, executor.clone(), None));
            }
            if let Some(old) = self.agents.remove(&id) {
                self.totals.add_agent(&old, -1);
                changes.removals.push(Event::AgentRemoved(id));
            }
            return;
        };
        agent.executors.drain_changes(|(framework, executor), known| {
            self.set_executor(&id, &framework, executor, known.map(|known| known.info.clone()));
        });
        let new = AgentView::of(id.clone(), agent);
        if self.agents.get(&id).is_some_and(|old| **old == new) {
            return;
        }
        let new = Arc::new(new);
        self.totals.add_agent(&new, 1);
        match self.agents.insert(id, new.clone()) {
            Some(old) => self.totals.add_agent(&old, -1),
            None => changes.added_agents.push(new),
        }
    }

    fn set_executor(&mut self, agent: &AgentId, framework: &FrameworkId, id: ExecutorId, new: Option<Arc<ExecutorInfo>>) {
        self.acquired.extend(new.as_ref().map(|new| (agent.clone(), framework.clone(), new.resources.clone())));
        self.change_usage(agent, framework, |usage| {
            if let Some(old) = usage.executors.remove(&id) {
                usage.used.subtract_what_is_there(&old.resources);
            }
            if let Some(new) = new {
                usage.executors.insert(id, new);
            }
        });
    }

    fn update_offer(&mut self, id: OfferId, offer: Option<&Offer>) {
        if let Some(old) = self.offers.remove(&id) {
            self.change_usage(&old.agent, &old.framework, |usage| {
                usage.offers.retain(|(known, _)| *known != id);
                usage.offers.shrink_to_fit();
            });
        }
        if let Some(offer) = offer {
            let shared = Arc::new(offer.clone());
            self.offers.insert(id.clone(), shared.clone());
            self.change_usage(&offer.agent, &offer.framework, |usage| usage.offers.push((id, shared)));
        }
    }

    /// Creates the entry on demand, and removes it once it is empty.
    fn change_usage(&mut self, agent: &AgentId, framework: &FrameworkId, change: impl FnOnce(&mut Usage)) {
        let on_agent = Arc::make_mut(self.usage.entry(agent.clone()).or_default());
        let existed = on_agent.contains_key(framework);
        let usage = Arc::make_mut(on_agent.entry(framework.clone()).or_default());
        self.totals.used.add(&usage.used, -1);
        change(usage);
        self.totals.used.add(&usage.used, 1);
        let exists = !(usage.tasks.is_empty() && usage.executors.is_empty() && usage.offers.is_empty());
        if !exists && on_agent.remove(framework).is_some() && on_agent.is_empty() {
            self.usage.remove(agent);
        }
        if exists != existed
            && let Some(framework) = self.frameworks.get_mut(framework).map(Arc::make_mut)
        {
            match exists {
                true => framework.agents.insert(agent.clone()),
                false => framework.agents.remove(agent),
            };
        }
    }
}

impl AgentView {
    pub(super) fn of(id: AgentId, agent: &Agent) -> AgentView {
        AgentView {
            id,
            info: agent.info.clone(),
            version: agent.version.clone(),
            address: agent.address.clone(),
            connected: agent.connected,
            registered_at: agent.registered_at,
            reregistered_at: agent.reregistered_at,
            deactivated: agent.deactivated,
            health: agent.health.clone(),
            why_unlimited: agent.why_unlimited.clone(),
            drain: agent.drain,
            unavailability: agent.unavailability,
            inverse_offers: agent.inverse_offers.values().cloned().collect(),
            terminating: agent.ghosts.values().fold(Resources::none(), |sum, ghost| sum + &ghost.resources),
        }
    }
}

impl FrameworkView {
    fn of(id: FrameworkId, framework: &Framework) -> FrameworkView {
        FrameworkView {
            id,
            info: framework.info.clone(),
            constraints: framework.wants.declared.clone(),
            address: framework.address.clone(),
            connected: framework.connected,
            registered_at: framework.registered_at,
            reregistered_at: framework.reregistered_at,
            unregistered_at: None,
            lists: Default::default(),
            changes: 0,
            tasks: Default::default(),
            agents: Default::default(),
        }
    }

    pub(super) fn describes(&self, framework: &Framework) -> bool {
        Arc::ptr_eq(&self.info, &framework.info)
            && Arc::ptr_eq(&self.constraints, &framework.wants.declared)
            && (&self.address, self.connected) == (&framework.address, framework.connected)
            && (self.registered_at, self.reregistered_at) == (framework.registered_at, framework.reregistered_at)
    }
}
