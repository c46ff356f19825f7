//! Node roles, which ports and endpoints use for authorisation.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The role in a node's certificate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Role {
    /// An unauthenticated node on an `--insecure` network.
    Anyone,
    /// A cluster's master.
    Master,
    /// A machine's agent.
    Agent,
    /// A framework.
    Framework,
    /// An executor, which reaches only its agent.
    Executor,
    /// A person or tool that inspects and controls the cluster.
    Operator,
}

impl Role {
    /// Every role.
    pub const ALL: [Role; 6] = [Role::Anyone, Role::Master, Role::Agent, Role::Framework, Role::Executor, Role::Operator];

    /// Parses a role's display name.
    pub fn from_word(word: &str) -> Option<Role> {
        Role::ALL.into_iter().find(|role| role.to_string() == word)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Anyone => "anyone",
            Role::Master => "master",
            Role::Agent => "agent",
            Role::Framework => "framework",
            Role::Executor => "executor",
            Role::Operator => "operator",
        })
    }
}
