//! Remembers the results of commits, so that a retried commit is applied once.

use std::collections::BTreeMap;

use mesos_protocol::messages::state::{CommitId, StateError};
use serde::{Deserialize, Serialize};

use super::data::Outcome;

/// Results kept across all sessions. Beyond it, the least recently used sessions are forgotten.
pub(super) const MAX_RESULTS: usize = 16_384;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Session {
    /// The revision of its latest commit.
    last_used: u64,
    completed_below: u64,
    /// By sequence number. Never empty.
    results: BTreeMap<u64, Outcome>,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Sessions {
    by_id: BTreeMap<u128, Session>,
    by_last_use: BTreeMap<u64, u128>,
    results: usize,
}

impl Sessions {
    /// The result of an earlier copy of this commit.
    pub(super) fn replay(&self, id: CommitId) -> Option<Outcome> {
        let session = self.by_id.get(&id.session)?;
        if id.sequence < session.completed_below {
            return Some(Err(StateError::Invalid("the client no longer waits for this commit".to_owned())));
        }
        session.results.get(&id.sequence).cloned()
    }

    pub(super) fn record(&mut self, id: CommitId, revision: u64, outcome: Outcome) {
        let session = self.by_id.entry(id.session).or_default();
        if !session.results.is_empty() {
            self.by_last_use.remove(&session.last_used);
        }
        self.by_last_use.insert(revision, id.session);
        self.results -= session.results.len();
        session.last_used = revision;
        session.completed_below = session.completed_below.max(id.completed_below);
        while let Some(completed) = session.results.first_entry().filter(|first| *first.key() < session.completed_below) {
            drop(completed.remove());
        }
        session.results.insert(id.sequence, outcome);
        self.results += session.results.len();
        while self.results > MAX_RESULTS
            && let Some((_, oldest)) = self.by_last_use.pop_first()
        {
            self.results -= self.by_id.remove(&oldest).map_or(0, |session| session.results.len());
        }
    }

    pub(super) fn insert(&mut self, id: u128, session: Session) {
        self.results += session.results.len();
        self.by_last_use.insert(session.last_used, id);
        self.by_id.insert(id, session);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&u128, &Session)> {
        self.by_id.iter()
    }
}
