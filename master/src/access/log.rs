//! The log entries and the replicated state for access control. Both are JSON.
//!
//! Masters of release 0.2.0 cannot read them, those of 0.3.0 cannot read the entries about uploads, and those of 0.5.0 cannot
//! read the entries about load balancers. So the first entry of a format is written only when every master supports that format.

use std::collections::BTreeMap;
use std::fmt;

use futures_util::future::join_all;
use libprocess::http::Response;
use libprocess::os::names;
use libprocess::prelude::*;
use mesos_access::messages::{ACTOR, Request};

use super::framework_ids::{self, Bindings};
use super::secrets::{self, Secrets};
use super::users::{self, Users};
use crate::identities::data::{Edit, Identities};
use crate::replicated::{Command, Replica};
use crate::uploads::catalogue::{self, Catalogue};

/// The newest format of entries that this master can apply.
pub(crate) const FORMAT: u32 = NEW_GRANTS_FORMAT;

const FIRST_FORMAT: u32 = 1;
pub(crate) const UPLOADS_FORMAT: u32 = 2;
/// Adds the grants `balancer` and `deployer`, and the load balancers' secrets.
const NEW_GRANTS_FORMAT: u32 = 3;

const MEMBER_TIMEOUT: std::time::Duration = secs(2);

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct AccessState {
    /// The format of the entries so far, or 0 before the first.
    format: u32,
    pub(crate) users: Users,
    pub(crate) framework_ids: Bindings,
    /// The member that has written each state namespace. Unlike ownership, it lasts as long as the namespace's keys.
    pub(crate) member_namespaces: BTreeMap<String, String>,
    pub(crate) secrets: Secrets,
    #[serde(skip_serializing_if = "Catalogue::is_empty")]
    pub(crate) uploads: Catalogue,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Entry {
    Users(users::Edit),
    FrameworkIds(framework_ids::Changes),
    /// Gives a state namespace to a member, or forgets that one has written it.
    Namespace {
        name: String,
        member: Option<String>,
    },
    Secrets(secrets::Edit),
    Uploads(catalogue::Edit),
}

impl Entry {
    /// The oldest format that has this entry.
    fn format(&self) -> u32 {
        match self {
            Entry::Users(edit) if edit.change.names_new_grant() => NEW_GRANTS_FORMAT,
            Entry::Secrets(edit) if edit.is_of_balancers() => NEW_GRANTS_FORMAT,
            Entry::Uploads(_) => UPLOADS_FORMAT,
            _ => FIRST_FORMAT,
        }
    }
}

/// An [`Entry`] as JSON. `Debug` hides it, because it may hold a password hash.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Encoded(String);

impl fmt::Debug for Encoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({} bytes)", self.0.len())
    }
}

impl Encoded {
    pub(crate) fn new(entry: &Entry) -> Encoded {
        Encoded(serde_json::json!(entry).to_string())
    }
}

impl AccessState {
    /// Whether the log has had an entry of this kind, which older masters cannot read.
    pub(crate) fn is_used(&self) -> bool {
        self.format > 0
    }

    /// A refused entry changes nothing else.
    pub(crate) fn apply(&mut self, entry: &Encoded, identities: &mut Identities) -> Result<(), String> {
        self.format = self.format.max(FIRST_FORMAT);
        let entry: Entry = serde_json::from_str(&entry.0).map_err(|error| format!("the log entry is malformed: {error}"))?;
        self.format = self.format.max(entry.format());
        match entry {
            Entry::Users(edit) => self.users.apply(edit, identities),
            Entry::FrameworkIds(changes) => {
                self.framework_ids.apply(changes);
                Ok(())
            }
            Entry::Namespace { name, member } => self.assign_namespace(name, member, identities),
            Entry::Secrets(edit) => self.secrets.apply(edit),
            Entry::Uploads(edit) => {
                edit.apply(&mut self.uploads);
                Ok(())
            }
        }
    }

    fn assign_namespace(&mut self, name: String, member: Option<String>, identities: &mut Identities) -> Result<(), String> {
        let Some(member) = member else {
            self.member_namespaces.remove(&name);
            return Ok(());
        };
        match identities.owners.get(&name) {
            Some(owner) if *owner == member => {}
            Some(owner) => return Err(format!("the namespace {name:?} belongs to {owner}")),
            None => identities.apply(Edit::Claim { namespace: name.clone(), principal: member.clone() })?,
        }
        self.member_namespaces.insert(name, member);
        Ok(())
    }
}

/// Why an entry was not applied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommitError {
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Unavailable(String),
}

impl From<CommitError> for Response {
    fn from(error: CommitError) -> Response {
        Response::error(if matches!(error, CommitError::Refused(_)) { 409 } else { 503 }, &error.to_string())
    }
}

/// Replicates an entry. On return, this master enforces it.
pub(crate) async fn commit(node: &Node, replica: &Replica, entry: Entry) -> Result<(), CommitError> {
    check_members(node, replica, entry.format()).await?;
    let output = replica.propose(Command::Access(Encoded::new(&entry))).await;
    if let Some(why) = output.map_err(|error| CommitError::Unavailable(error.to_string()))?.access {
        return Err(CommitError::Refused(why));
    }
    if matches!(entry, Entry::Users(_)) {
        super::enforce(node, replica);
    }
    Ok(())
}

/// Checks that all masters can apply entries of a format, unless the log has had one.
pub(crate) async fn check_members(node: &Node, replica: &Replica, format: u32) -> Result<(), CommitError> {
    if replica.read(|state| state.access.format) >= format {
        return Ok(());
    }
    let others = replica.status().members.into_iter().filter(|member| !member.leader);
    let remedy = "start it, or remove it with `mesos masters remove`";
    let checks = join_all(others.map(|member| check_master(node, member.address, format, remedy))).await;
    checks.into_iter().try_for_each(|checked| checked.map_err(CommitError::Refused))
}

/// Checks that a master which is about to join the group, or to move, can read the log.
pub(crate) async fn check_joining(node: &Node, replica: &Replica, master: &str) -> Result<(), libprocess_raft::Error> {
    if !replica.read(|state| state.access.is_used()) {
        return Ok(());
    }
    let format = replica.read(|state| state.access.format);
    check_master(node, master.to_owned(), format, "start it first").await.map_err(libprocess_raft::Error::Refused)
}

/// A master that is still starting lacks the actor, as one of an older release does.
async fn log_format(node: &Node, master: std::net::SocketAddr) -> Result<u32, AskError> {
    let actor = node.pid::<Request>(&Address::new(ACTOR, master));
    let deadline = node.clock().now() + MEMBER_TIMEOUT;
    loop {
        match actor.ask(|reply| Request::LogFormat { reply }, MEMBER_TIMEOUT).await {
            Err(AskError::NoSuchActor) if node.clock().now() < deadline => node.sleep(MEMBER_TIMEOUT / 20).await,
            reply => return reply,
        }
    }
}

/// Resolves a member's `host:port`.
pub(crate) async fn addresses_of(node: &Node, master: &str) -> Result<Vec<std::net::SocketAddr>, String> {
    if let Ok(address) = master.parse() {
        return Ok(vec![address]);
    }
    let (host, port) = master.rsplit_once(':').unwrap_or_default();
    let (host, port) = (host.to_owned(), port.parse().unwrap_or_default());
    let resolved = node.offload(move || names::addresses_of(&host, port)).await.map_err(|error| error.to_string())?;
    resolved.map_err(|error| error.to_string())
}

/// Checks that the master at `host:port` can apply access entries of the format `needed`.
async fn check_master(node: &Node, master: String, needed: u32, remedy: &str) -> Result<(), String> {
    let feature = match needed {
        FIRST_FORMAT => "users and secrets",
        UPLOADS_FORMAT => "uploads",
        _ => "the grants and secrets that release 0.6.0 has added",
    };
    let unreachable =
        |cause: &dyn fmt::Display| format!("cannot confirm that the master {master} supports {feature}: {cause}; {remedy}");
    let addresses = addresses_of(node, &master).await.map_err(|why| unreachable(&why))?;
    let mut failure = unreachable(&"it has no address");
    for address in addresses {
        match log_format(node, address).await {
            Ok(format) if format >= needed => return Ok(()),
            Ok(_) | Err(AskError::NoSuchActor | AskError::NotUnderstood) => {
                return Err(format!("the master {master} runs an older release; upgrade every master first"));
            }
            Err(error) => failure = unreachable(&error),
        }
    }
    Err(failure)
}
