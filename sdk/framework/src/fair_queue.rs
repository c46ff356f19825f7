//! A queue in which teams take turns, so that one team's backlog does not delay the others.

use std::collections::VecDeque;

use libprocess::collections::LookupMap;

pub(crate) struct FairQueue<T> {
    by_team: LookupMap<String, VecDeque<T>>,
    /// The teams that have items. The first has the next turn.
    turns: VecDeque<String>,
}

impl<T> FairQueue<T> {
    pub(crate) fn new() -> FairQueue<T> {
        FairQueue { by_team: LookupMap::new(), turns: VecDeque::new() }
    }

    pub(crate) fn push(&mut self, team: &str, item: T) {
        let items = self.by_team.entry(team.to_owned()).or_default();
        if items.is_empty() {
            self.turns.push_back(team.to_owned());
        }
        items.push_back(item);
    }

    /// Removes the oldest item of the next team.
    pub(crate) fn pop(&mut self) -> Option<T> {
        self.pop_admitted(|_| Some(())).map(|(item, ())| item)
    }

    /// Like [`pop`](Self::pop), but passes over the teams for which `admit` returns no permit.
    pub(crate) fn pop_admitted<P>(&mut self, mut admit: impl FnMut(&str) -> Option<P>) -> Option<(T, P)> {
        let (position, permit) =
            self.turns.iter().enumerate().find_map(|(position, team)| Some((position, admit(team)?)))?;
        let team = self.turns.remove(position)?;
        let items = self.by_team.get_mut(&team)?;
        let item = items.pop_front()?;
        if items.is_empty() {
            self.by_team.remove(&team);
        } else {
            self.turns.push_back(team);
        }
        Some((item, permit))
    }
}
