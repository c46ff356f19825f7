//! Compares the view with the state. Debug builds do so on every read, so that each test also tests the view.

use std::collections::BTreeMap;
use std::sync::Arc;

use libprocess::collections::Collect;
use mesos_protocol::resources::Resources;
use mesos_protocol::task::Task;

use super::{AgentView, FrameworkView, List, TaskEntry, Totals, View};
use crate::state::State;

impl View {
    /// Panics at the first difference.
    pub(crate) fn assert_matches(&self, state: &State) {
        assert!(self.agents.keys().eq(state.agents.keys().collect_set()), "the view has other agents");
        assert!(self.recovered.keys().eq(state.recovered.keys().collect_set()), "the view has other recovered agents");
        assert!(self.unreachable.keys().eq(state.unreachable.keys().collect_set()), "the view has other unreachable agents");
        assert!(self.gone.keys().eq(state.gone.keys().collect_set()), "the view has other gone agents");
        assert!(self.foreign.keys().eq(state.foreign.keys().collect_set()), "the view has other foreign agents");
        assert!(self.offers.keys().eq(state.offers.keys().collect_set()), "the view has other offers");
        assert_eq!(self.frameworks.len(), state.frameworks.len() + state.completed.len());
        let mut totals = Totals { unreachable_agents: state.unreachable.len(), ..Totals::default() };
        for (id, agent) in &state.agents {
            let (shown, usage) = (&self.agents[id], self.usage_on(id));
            assert!(**shown == AgentView::of(id.clone(), agent), "agent {id} is stale in the view");
            let used = state.used_on(agent).values().fold(Resources::none(), |sum, part| sum + part);
            let sums = shown.sums(&usage);
            assert_eq!((sums.used, sums.offered), (used, state.offered_on(agent)), "agent {id}");
            assert_eq!(usage.values().map(|usage| usage.executors.len()).sum::<usize>(), agent.executors.len());
            totals.add_agent(shown, 1);
            usage.values().for_each(|usage| totals.used.add(&usage.used, 1));
        }
        let mut entries = Vec::new();
        let mut compare = |shown: &FrameworkView, list, tasks: Vec<&Arc<Task>>| {
            assert_eq!(shown.list(list).collect::<Vec<_>>(), tasks, "{list:?} tasks of {}", shown.id);
            entries.extend(tasks.into_iter().map(|task| TaskEntry::new(list, task.clone())));
        };
        for (id, framework) in &state.frameworks {
            let shown = &self.frameworks[id];
            assert!(shown.describes(framework), "framework {id} is stale in the view");
            assert_eq!(self.usage_of(shown).map(|(_, usage)| usage.offers.len()).sum::<usize>(), framework.offers.len());
            totals.add_framework(shown, 1);
            compare(
                shown,
                List::Active,
                BTreeMap::from_iter(&framework.tasks).values().map(|active| &active.task).collect(),
            );
            compare(shown, List::Unreachable, framework.unreachable.values().collect());
            compare(shown, List::Completed, framework.completed.values().collect());
        }
        for framework in &state.completed {
            compare(&self.frameworks[&framework.id], List::Completed, framework.tasks.values().collect());
        }
        entries.sort_unstable();
        let indexed = self.tasks.page(0, usize::MAX, true).map(|entry| &entry.task);
        assert!(indexed.eq(entries.iter().map(|entry| &entry.task)), "the view's task index is stale");
        entries.iter().for_each(|entry| totals.tasks.add(entry.task.state, 1));
        assert_eq!(self.totals, totals);
    }
}
