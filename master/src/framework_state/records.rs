//! Writes the masters' own records, which are namespaces of the state store.

use libprocess::Node;
use libprocess::http::Response;
use mesos_protocol::messages::state::{CommitId, StateError, Write};

use super::data::{Action, Operation};
use crate::replicated::{Command, Replica};

#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteError {
    #[error("{0}")]
    Unavailable(#[from] libprocess_raft::Error),
    #[error("cannot store the record: {0}")]
    Refused(#[from] StateError),
}

impl From<WriteError> for Response {
    fn from(error: WriteError) -> Response {
        Response::error(if matches!(error, WriteError::Refused(_)) { 409 } else { 503 }, &error.to_string())
    }
}

/// Commits to one namespace, on the leader.
pub(crate) struct RecordWriter {
    replica: Replica,
    namespace: String,
    session: u128,
    commits: u64,
}

impl RecordWriter {
    pub(crate) fn new(node: &Node, replica: Replica, namespace: &str) -> RecordWriter {
        RecordWriter {
            replica,
            namespace: namespace.to_owned(),
            session: u128::from_le_bytes(node.random().bytes()),
            commits: 0,
        }
    }

    pub(crate) async fn commit(&mut self, writes: Vec<Write>) -> Result<(), WriteError> {
        self.commits += 1;
        let id = CommitId::new(self.session, self.commits, self.commits);
        let operation = Operation { namespace: self.namespace.clone(), action: Action::Commit { id, token: None, writes } };
        for outcome in self.replica.propose(Command::Store(vec![operation])).await?.store {
            outcome?;
        }
        Ok(())
    }
}
