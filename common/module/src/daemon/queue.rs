//! The launches for one agent that wait for hooks. They leave in order, since the first for an executor starts it.

use std::collections::VecDeque;

use mesos_access::secrets::Values;
use mesos_protocol::messages::executors::RunId;

use super::{hooks::Verdict, launch::Launch};

#[derive(Debug)]
pub struct Waiting<T> {
    pub launch: Launch,
    /// The values of its secrets.
    pub values: Values,
    /// What the daemon keeps with it.
    pub extra: T,
}

struct Entry<T> {
    ticket: u64,
    waiting: Waiting<T>,
    verdict: Option<Verdict>,
}

/// Bounded by the tasks that fit on the agent, and each launch stays for at most the hooks' timeouts.
pub struct Queue<T>(VecDeque<Entry<T>>);

impl<T> Default for Queue<T> {
    fn default() -> Self {
        // Most hold one launch, and only for a moment.
        Queue(VecDeque::with_capacity(1))
    }
}

impl<T> Queue<T> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn launches(&self) -> impl Iterator<Item = &Launch> {
        self.0.iter().map(|entry| &entry.waiting.launch)
    }

    /// Tickets must increase.
    pub fn push(&mut self, ticket: u64, waiting: Waiting<T>) {
        self.0.push_back(Entry { ticket, waiting, verdict: None });
    }

    /// Ignores a launch that was removed.
    pub fn decide(&mut self, ticket: u64, verdict: Verdict) {
        if let Some(index) = self.index_of(ticket) {
            self.0[index].verdict = Some(verdict);
        }
    }

    pub fn launch(&self, ticket: u64) -> Option<&Launch> {
        Some(&self.0[self.index_of(ticket)?].waiting.launch)
    }

    fn index_of(&self, ticket: u64) -> Option<usize> {
        self.0.binary_search_by_key(&ticket, |entry| entry.ticket).ok()
    }

    /// Takes the oldest launch, if it has its verdict.
    pub fn pop_decided(&mut self) -> Option<(Waiting<T>, Verdict)> {
        let verdict = self.0.front_mut()?.verdict.take()?;
        Some((self.0.pop_front()?.waiting, verdict))
    }

    /// Takes the oldest launch that matches.
    pub fn remove(&mut self, matches: impl Fn(&Waiting<T>) -> bool) -> Option<Waiting<T>> {
        let index = self.0.iter().position(|entry| matches(&entry.waiting))?;
        Some(self.0.remove(index)?.waiting)
    }

    /// If a launch that does not start would have started an executor, the next launch for that executor does so.
    /// Returns the run if there is no such launch.
    pub fn pass_on_executor(&mut self, ended: &Waiting<T>) -> Option<RunId> {
        let run = ended.launch.started_run()?;
        for Entry { waiting, .. } in &mut self.0 {
            if let Launch::Executor(next) = &mut waiting.launch
                && next.run == *run
            {
                next.starts_executor = true;
                // Only the first launch has the values of the executor's secrets.
                waiting.values.extend(ended.values.clone());
                return None;
            }
        }
        Some(run.clone())
    }
}
