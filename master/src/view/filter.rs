//! Removes from snapshots and events what the policy and the ACLs hide from a caller. Every reader of the view passes here.

use std::sync::Arc;

use mesos_http::acl::{Action, Approver};
use mesos_protocol::framework::FrameworkInfo;
use mesos_protocol::ids::FrameworkId;
use mesos_protocol::resources::Resource;

use super::{AgentUsage, AgentView, Event, FrameworkView, List, RankedSet, Snapshot, TaskEntry, Usage, View};

/// In an agent's usage, holds what visible frameworks have in hidden roles. No framework has this id.
const HIDDEN_ROLES: &str = "00000000-0000-8000-8000-000000000000-0000";

/// A snapshot that cannot be read before it is filtered.
#[derive(Debug)]
pub(crate) struct Unfiltered(pub(super) Snapshot);

impl Unfiltered {
    /// Takes time in proportion to the cluster unless the caller sees everything, so call it off the actors' threads.
    pub(crate) fn visible_to(self, approver: &Approver) -> Snapshot {
        let mut snapshot = self.0;
        snapshot.shows_flags = approver.allows_all(Action::ViewFlags);
        if !approver.sees_everything() {
            snapshot.view = snapshot.view.filtered(approver);
        }
        snapshot
    }
}

impl View {
    /// An agent's usage keeps the resources of hidden frameworks, so that it does not look idle.
    fn filtered(&self, approver: &Approver) -> View {
        let mut view = View { completed: self.completed.clone(), totals: self.totals.clone(), ..View::default() };
        // No endpoint shows the resources of these agents.
        view.unreachable = self.unreachable.clone();
        view.gone = self.gone.clone();
        view.foreign = self.foreign.clone();
        let mut visible = View::default();
        for framework in self.frameworks.values().filter(|framework| approver.sees_framework(&framework.info)) {
            visible.frameworks.insert(framework.id.clone(), framework.clone());
            let framework = framework.filtered(approver);
            framework.tasks.page(0, usize::MAX, true).for_each(|entry| view.tasks.insert(entry.clone()));
            view.frameworks.insert(framework.id.clone(), Arc::new(framework));
        }
        for (id, agent) in &self.agents {
            view.agents.insert(id.clone(), Arc::new(agent.filtered(approver)));
        }
        for (id, info) in &self.recovered {
            let mut info = info.clone();
            Arc::make_mut(&mut info).resources = approver.visible_resources(&info.resources);
            view.recovered.insert(id.clone(), info);
        }
        for (id, usage) in &self.usage {
            let usage = visible.filtered_usage(usage, approver);
            for (id, offer) in
                usage.iter().filter(|(id, _)| view.frameworks.contains_key(*id)).flat_map(|(_, one)| &one.offers)
            {
                view.offers.insert(id.clone(), offer.clone());
            }
            view.usage.insert(id.clone(), usage);
        }
        if approver.is_under_policy() {
            view.count_tasks();
        }
        view
    }

    fn count_tasks(&mut self) {
        for TaskEntry { task, .. } in self.tasks.page(0, usize::MAX, true) {
            let on_agent = self.usage.get_mut(&task.agent_id).map(Arc::make_mut);
            if let Some(usage) = on_agent.and_then(|usage| usage.get_mut(&task.framework_id)) {
                Arc::make_mut(usage).tasks.add(task.state, 1);
            }
        }
    }

    /// This view holds only visible frameworks, with all of their roles. Under the policy, the result counts no tasks.
    fn filtered_usage(&self, usage: &AgentUsage, approver: &Approver) -> Arc<AgentUsage> {
        let mut usage = usage.clone();
        if approver.is_under_policy() {
            self.separate_hidden_roles(&mut usage, approver);
        }
        for (id, one) in &mut usage {
            let (framework, one) = (self.frameworks.get(id), Arc::make_mut(one));
            one.executors.retain(|_, executor| framework.is_some_and(|known| approver.sees_executor(executor, &known.info)));
            one.used = approver.visible_resources(&one.used);
            for (_, offer) in &mut one.offers {
                Arc::make_mut(offer).resources = approver.visible_resources(&offer.resources);
            }
            if framework.is_none() || approver.is_under_policy() {
                one.tasks = Default::default();
            }
        }
        Arc::new(usage)
    }

    /// A member sees only its own part of a shared framework. The rest still counts for the agent.
    fn separate_hidden_roles(&self, usage: &mut AgentUsage, approver: &Approver) {
        let is_hidden = |resource: &Resource| resource.allocated_to().is_none_or(|role| !approver.sees_role(role));
        let mut hidden = Usage::default();
        for (_, one) in usage.iter_mut().filter(|(id, _)| self.frameworks.contains_key(*id)) {
            let one = Arc::make_mut(one);
            hidden.used.add(&one.used.filter(is_hidden));
            one.used.retain(|resource| !is_hidden(resource));
            hidden.offers.extend(one.offers.extract_if(.., |(_, offer)| !approver.sees_role(&offer.role)));
        }
        usage.extend(FrameworkId::new(HIDDEN_ROLES).ok().map(|id| (id, Arc::new(hidden))));
    }
}

impl AgentView {
    fn filtered(&self, approver: &Approver) -> AgentView {
        let mut agent = AgentView { terminating: approver.visible_resources(&self.terminating), ..self.clone() };
        Arc::make_mut(&mut agent.info).resources = approver.visible_resources(&self.info.resources);
        agent
    }
}

/// Under the policy, a shared framework does not show which other roles it serves.
fn with_visible_roles(info: &Arc<FrameworkInfo>, approver: &Approver) -> Arc<FrameworkInfo> {
    let mut info = info.clone();
    if approver.is_under_policy() {
        let info = Arc::make_mut(&mut info);
        info.roles.retain(|role| approver.sees_role(role));
        info.offer_filters.retain(|role, _| approver.sees_role(role));
    }
    info
}

impl FrameworkView {
    fn with_visible_roles(&self, approver: &Approver) -> FrameworkView {
        let mut framework = FrameworkView { info: with_visible_roles(&self.info, approver), ..self.clone() };
        if approver.is_under_policy() {
            Arc::make_mut(&mut framework.constraints).roles.retain(|role, _| approver.sees_role(role));
        }
        framework
    }

    fn filtered(&self, approver: &Approver) -> FrameworkView {
        let framework = self.with_visible_roles(approver);
        if approver.allows_all(Action::ViewTasks) {
            return framework;
        }
        let mut framework = FrameworkView { lists: Default::default(), tasks: RankedSet::default(), ..framework };
        for list in List::ALL {
            for (id, entry) in self.lists[list as usize].iter().filter(|(_, (_, task))| approver.sees_task(task, &self.info))
            {
                framework.lists[list as usize].insert(id.clone(), entry.clone());
                framework.tasks.insert(TaskEntry::new(list, entry.1.clone()));
            }
        }
        framework
    }
}

impl Event {
    /// The event as the caller may see it.
    pub(crate) fn visible_to(&self, approver: &Approver) -> Option<Event> {
        if approver.sees_everything() {
            return Some(self.clone());
        }
        let context = |framework: &Arc<FrameworkView>, view: &View| {
            let mut own = View::default();
            own.frameworks.insert(framework.id.clone(), framework.clone());
            for id in &framework.agents {
                own.agents.extend(view.agents.get(id).map(|agent| (id.clone(), agent.clone())));
                let usage = own.filtered_usage(&view.usage_on(id), approver);
                own.usage.insert(id.clone(), usage);
            }
            approver.sees_framework(&framework.info).then(|| Box::new(own))
        };
        match self {
            Event::TaskAdded(task, framework) | Event::TaskUpdated(task, framework) => {
                approver.sees_task(task, framework).then(|| self.clone())
            }
            Event::AgentAdded(agent, usage) => {
                Some(Event::AgentAdded(Arc::new(agent.filtered(approver)), View::default().filtered_usage(usage, approver)))
            }
            Event::AgentRemoved(_) => Some(self.clone()),
            Event::FrameworkAdded(framework, view) => {
                Some(Event::FrameworkAdded(Arc::new(framework.with_visible_roles(approver)), context(framework, view)?))
            }
            Event::FrameworkUpdated(framework, view) => {
                Some(Event::FrameworkUpdated(Arc::new(framework.with_visible_roles(approver)), context(framework, view)?))
            }
            Event::FrameworkRemoved(framework) => {
                approver.sees_framework(framework).then(|| Event::FrameworkRemoved(with_visible_roles(framework, approver)))
            }
        }
    }
}
