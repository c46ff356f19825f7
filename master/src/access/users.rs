//! The replicated users. Every master replays the log with this code, so its limits are part of the log format.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use libprocess::{collections::Collect, identity::check_principal};
use mesos_access::policy::{Grant, User};
use serde::{Deserialize, Serialize};

use crate::identities::data::Identities;

const MAX_USERS: usize = 5000;
const MAX_GRANTS: usize = 20_000;
const MAX_GRANTS_PER_USER: usize = 64;
const MAX_RUN_AS: usize = 16;
const MAX_ROLE_BYTES: usize = 255;
const MAX_UNIX_USER_BYTES: usize = 32;

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Users {
    edits: u64,
    /// The number of the latest edit that removed a user.
    last_removal: u64,
    records: BTreeMap<String, Record>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Record {
    user: Arc<User>,
    hash: Option<PasswordHash>,
    /// The number of the latest edit of this user.
    changed: u64,
}

/// An Argon2id hash as a PHC string. `Debug` hides it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct PasswordHash(pub(super) String);

impl PasswordHash {
    /// Matches no password. It replaces one that a restore has brought back.
    pub(super) fn locked() -> PasswordHash {
        PasswordHash("locked".to_owned())
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Edit {
    pub(crate) name: String,
    /// In milliseconds since the Unix epoch.
    pub(crate) time: u64,
    pub(crate) change: Change,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Change {
    Add {
        hash: Option<PasswordHash>,
        grants: Vec<Grant>,
    },
    /// Also revokes the user's tokens and certificates.
    SetPassword(PasswordHash),
    /// Also revokes the user's tokens and certificates.
    Remove {
        disable_policy: bool,
    },
    Grant(Vec<Grant>),
    Revoke(Vec<Grant>),
}

impl Change {
    /// Whether it has a grant that masters of release 0.5.0 do not know.
    pub(super) fn names_new_grant(&self) -> bool {
        match self {
            Change::Add { grants, .. } | Change::Grant(grants) | Change::Revoke(grants) => {
                grants.iter().any(|grant| matches!(grant, Grant::Balancer | Grant::Deployer { .. }))
            }
            Change::SetPassword(_) | Change::Remove { .. } => false,
        }
    }
}

impl Users {
    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Whether the policy applies. If the cluster was created with users, only the removal of the last one turns it off.
    pub(crate) fn are_enforced(&self, are_required: bool) -> bool {
        !self.is_empty() || (are_required && self.edits == 0)
    }

    pub(crate) fn edits(&self) -> u64 {
        self.edits
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.records.keys().map(String::as_str)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&User> {
        Some(&self.records.get(name)?.user)
    }

    /// The hash of a user's password, and the time at which it was set.
    pub(super) fn password(&self, name: &str) -> Option<(PasswordHash, u64)> {
        let record = self.records.get(name)?;
        record.hash.clone().filter(|hash| *hash != PasswordHash::locked()).zip(record.user.password_set)
    }

    pub(super) fn is_locked(&self, name: &str) -> bool {
        self.records.get(name).is_some_and(|record| record.hash == Some(PasswordHash::locked()))
    }

    /// With 0, all users.
    pub(super) fn changed_since(&self, edits: u64) -> BTreeMap<String, Arc<User>> {
        let changed = self.records.iter().filter(|(_, record)| record.changed > edits);
        changed.map(|(name, record)| (name.clone(), record.user.clone())).collect_map()
    }

    pub(super) fn has_removal_since(&self, edits: u64) -> bool {
        self.last_removal > edits
    }

    pub(crate) fn apply(&mut self, edit: Edit, identities: &mut Identities) -> Result<(), String> {
        let record = self.edited(&edit, identities)?;
        self.edits += 1;
        if matches!(edit.change, Change::SetPassword(_) | Change::Remove { .. }) {
            identities.revoke_user(&edit.name, edit.time);
        }
        match record {
            Some(record) => drop(self.records.insert(edit.name, Record { changed: self.edits, ..record })),
            None => {
                self.records.remove(&edit.name);
                self.last_removal = self.edits;
            }
        }
        Ok(())
    }

    /// Whether [`apply`](Self::apply) would accept the edit.
    pub(super) fn check(&self, edit: &Edit, identities: &Identities) -> Result<(), String> {
        self.edited(edit, identities).map(drop)
    }

    /// The user's record after an edit, or `None` if the edit removes it.
    fn edited(&self, Edit { name, time, change }: &Edit, identities: &Identities) -> Result<Option<Record>, String> {
        let mut record = match (self.records.get(name), change) {
            (Some(_), Change::Add { .. }) => return Err(format!("the user {name:?} already exists")),
            (None, Change::Add { .. }) => self.check_new(name, identities).map(|()| Record::default())?,
            (None, _) => return Err(format!("there is no user {name:?}; `mesos user list` shows the users")),
            (Some(record), _) => record.clone(),
        };
        let grants_before = record.user.grant_count();
        let user = Arc::make_mut(&mut record.user);
        match change {
            Change::Add { hash, grants } => {
                grants.iter().for_each(|grant| user.grant(grant));
                user.password_set = hash.as_ref().map(|_| *time);
                record.hash.clone_from(hash);
            }
            Change::SetPassword(hash) => {
                // Nodes notice a new password by this value, so it must change even if the clock has not.
                user.password_set = Some(user.password_set.map_or(*time, |earlier| (earlier + 1).max(*time)));
                record.hash = Some(hash.clone());
            }
            Change::Remove { disable_policy: false } if self.records.len() == 1 => {
                return Err(format!(
                    "{name:?} is the last user, and a cluster without users does not enforce the policy; add another user \
                     first, or confirm with --disable_policy"
                ));
            }
            Change::Remove { .. } => return Ok(None),
            Change::Grant(grants) => grants.iter().for_each(|grant| user.grant(grant)),
            Change::Revoke(grants) => {
                for grant in grants {
                    if !user.revoke(grant) {
                        return Err(format!("the user {name:?} has no grant `{grant}`; `mesos user list` shows the grants"));
                    }
                }
            }
        }
        check_grants(user)?;
        let total: usize = self.records.values().map(|record| record.user.grant_count()).sum();
        if total - grants_before + user.grant_count() > MAX_GRANTS {
            return Err(format!(
                "a cluster can have at most {MAX_GRANTS} grants; one on a role also covers the roles below it"
            ));
        }
        Ok(Some(record))
    }

    fn check_new(&self, name: &str, identities: &Identities) -> Result<(), String> {
        // A colon cannot be sent in HTTP basic authentication, and a leading dash would read as a flag.
        if check_principal(name).is_err() || name.contains(':') || name.starts_with('-') {
            return Err("a user name has 1 to 128 ASCII letters, digits or characters from -_.@/+, and no leading -".into());
        }
        if self.records.len() >= MAX_USERS {
            return Err(format!("a cluster can have at most {MAX_USERS} users; remove one first"));
        }
        identities.check_capacity_for_user(name)
    }
}

fn check_grants(user: &User) -> Result<(), String> {
    if user.grant_count() > MAX_GRANTS_PER_USER {
        return Err(format!(
            "a user can have at most {MAX_GRANTS_PER_USER} grants; one on a role also covers the roles below it"
        ));
    }
    for grant in user.grants() {
        if let Grant::Reader { topic } | Grant::Writer { topic } = &grant
            && topic != "*"
            && !mesos_access::policy::is_topic(topic.strip_suffix('*').unwrap_or(topic))
        {
            return Err(format!(
                "{topic:.250?} is not a topic; use up to 200 ASCII letters, digits or characters from -_. and optionally a final *"
            ));
        }
        let (Grant::Member { role, run_as } | Grant::Deployer { role, run_as }) = grant else { continue };
        if role.as_str().len() > MAX_ROLE_BYTES || run_as.len() > MAX_RUN_AS {
            return Err(format!("a grant can have a role of at most {MAX_ROLE_BYTES} bytes, and {MAX_RUN_AS} run-as users"));
        }
        if let Some(invalid) = run_as.iter().find(|name| !is_unix_user(name)) {
            return Err(format!(
                "{invalid:?} is not a Unix user name; use 1 to {MAX_UNIX_USER_BYTES} ASCII letters, digits or characters from -_.@"
            ));
        }
    }
    Ok(())
}

fn is_unix_user(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-_.@".contains(c);
    (1..=MAX_UNIX_USER_BYTES).contains(&name.len()) && name.chars().all(allowed) && !name.starts_with('-')
}
