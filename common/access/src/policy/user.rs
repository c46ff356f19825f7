//! One user's grants, and the actions that each level allows.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use libprocess::collections::Collect;
use mesos_protocol::{messages::schedulers::StackScheduler, roles::Role};
use serde::{Deserialize, Serialize};

use crate::acl::Action;

/// The right to run as this user includes all other users, and privileged containers.
pub(crate) const ROOT: &str = "root";

/// A level of access. `Display` gives the arguments of `mesos grant`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "level", rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum Grant {
    /// Everything.
    Administrator,
    /// Reads listings and metrics of all roles, but no sandboxes, logs or flags.
    Viewer,
    /// For a shared scheduler such as Marathon: runs tasks in every role as every user.
    Framework,
    /// Works in one role and the roles below it.
    Member {
        /// The Mesos role.
        role: Role,
        /// The Unix users that its tasks may run as.
        #[serde(default)]
        run_as: BTreeSet<String>,
    },
    /// Reads events.
    Reader {
        /// A topic of the event service, or the start of topics' names followed by `*`.
        topic: String,
    },
    /// Publishes events, and creates the topic.
    Writer {
        /// As for a reader.
        topic: String,
    },
    /// For `mesos lb`: reads what a viewer reads, and uses the certificates that load balancers share, with their keys.
    Balancer,
    /// For CI: deploys and rolls back the stacks of one role and the roles below it, and sees their listings.
    Deployer {
        /// The Mesos role.
        role: Role,
        /// The Unix users that those stacks may run as.
        #[serde(default)]
        run_as: BTreeSet<String>,
    },
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Grant::Administrator => f.write_str("administrator"),
            Grant::Viewer => f.write_str("viewer"),
            Grant::Framework => f.write_str("framework"),
            Grant::Balancer => f.write_str("balancer"),
            Grant::Reader { topic } => write!(f, "reader --topic '{topic}'"),
            Grant::Writer { topic } => write!(f, "writer --topic '{topic}'"),
            Grant::Member { role, run_as } | Grant::Deployer { role, run_as } => {
                let level = if matches!(self, Grant::Member { .. }) { "member" } else { "deployer" };
                match role.is_any() {
                    true => write!(f, "{level} --role '*'")?,
                    false => write!(f, "{level} --role {role}")?,
                }
                match run_as.is_empty() {
                    true => Ok(()),
                    false => write!(f, " --run-as {}", Vec::from_iter(run_as.iter().map(String::as_str)).join(",")),
                }
            }
        }
    }
}

/// Unix users, by role.
type RunAs = BTreeMap<String, BTreeSet<String>>;

/// A user's grants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct User {
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    administrator: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    viewer: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    framework: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    balancer: bool,
    /// The run-as users of each role.
    roles: RunAs,
    /// The same for the roles that it deploys to. Nodes of release 0.5.0 ignore this member, and so grant nothing for it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    deploys: RunAs,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    reads: BTreeSet<String>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    writes: BTreeSet<String>,
    /// When the password was set, in milliseconds since the Unix epoch. `None` for a user without a password.
    pub password_set: Option<u64>,
}

/// The least access that allows an action.
enum Requirement {
    AnyGrant,
    /// Viewers and the role's deployers have it too.
    SeeRole,
    UseRole,
    /// Membership, with the object among the run-as users.
    RunAs,
    /// The object is the caller's own principal, or that of a scheduler which it could run as a member.
    Owner,
    Viewer,
    Administrator,
}

fn requirement(action: Action, object: Option<&str>) -> Requirement {
    use Action::*;
    match action {
        GetMaintenanceSchedules | GetMaintenanceStatuses => Requirement::AnyGrant,
        GetEndpoints => match object {
            // Their handlers filter by role.
            Some("/containers" | "/monitor/statistics") => Requirement::AnyGrant,
            Some("/metrics/snapshot") => Requirement::Viewer,
            _ => Requirement::Administrator,
        },
        ViewRoles | GetQuotas | ViewFrameworks | ViewTasks | ViewExecutors | ViewContainers => Requirement::SeeRole,
        ViewStandaloneContainers | ViewResourceProviders => Requirement::Viewer,
        RegisterFrameworks | ReserveResources | UnreserveResources | CreateVolumes | DestroyVolumes | ResizeVolumes
        | AccessSandboxes => Requirement::UseRole,
        RunTasks
        | LaunchNestedContainersAsUser
        | LaunchNestedContainersUnderParentWithUser
        | LaunchNestedContainerSessionsAsUser
        | LaunchNestedContainerSessionsUnderParentWithUser
        | KillNestedContainers
        | WaitNestedContainers
        | RemoveNestedContainers
        | AttachContainersInput
        | AttachContainersOutput => Requirement::RunAs,
        // The store keeps each principal to its own namespaces.
        TeardownFrameworks | AccessFrameworkState => Requirement::Owner,
        _ => Requirement::Administrator,
    }
}

/// The smallest grant that allows an action.
pub(crate) fn required_grant(action: Action, role: Option<&str>, object: Option<&str>) -> Grant {
    let member = |run_as: Option<&str>| {
        let run_as = run_as.into_iter().map(str::to_owned).collect();
        Some(Grant::Member { role: Role::new(role?).ok()?, run_as })
    };
    match requirement(action, object) {
        Requirement::AnyGrant | Requirement::Viewer => Grant::Viewer,
        Requirement::SeeRole => member(None).unwrap_or(Grant::Viewer),
        Requirement::UseRole => member(None).unwrap_or(Grant::Administrator),
        Requirement::RunAs => member(object.filter(|user| !user.is_empty()).or(Some(ROOT))).unwrap_or(Grant::Administrator),
        Requirement::Owner if action == Action::AccessFrameworkState => Grant::Framework,
        Requirement::Owner | Requirement::Administrator => Grant::Administrator,
    }
}

/// A role and the roles above it.
fn lineage(role: &str) -> impl Iterator<Item = &str> {
    std::iter::once(role).chain(role.rmatch_indices('/').map(move |(at, _)| &role[..at]))
}

/// Whether Kafka accepts this name. Its own topics start with two underscores.
pub fn is_topic(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    (1..=200).contains(&name.len()) && name.chars().all(is_allowed) && name.starts_with(|c: char| c.is_ascii_alphanumeric())
}

fn covers_topic(patterns: &BTreeSet<String>, topic: &str) -> bool {
    patterns.iter().any(|pattern| pattern.strip_suffix('*').map_or(pattern == topic, |start| topic.starts_with(start)))
}

fn add_role(held: &mut RunAs, role: &str, run_as: &BTreeSet<String>) {
    held.entry(role.to_owned()).or_default().extend(run_as.iter().cloned());
}

fn revoke_role(held: &mut RunAs, role: &str, run_as: &BTreeSet<String>) -> bool {
    if run_as.is_empty() {
        return held.remove(role).is_some();
    }
    match held.get_mut(role) {
        Some(users) if users.is_superset(run_as) => {
            users.retain(|user| !run_as.contains(user));
            true
        }
        _ => false,
    }
}

impl User {
    /// All grants, with one for each role.
    pub fn grants(&self) -> Vec<Grant> {
        let levels = [
            (self.administrator, Grant::Administrator),
            (self.viewer, Grant::Viewer),
            (self.framework, Grant::Framework),
            (self.balancer, Grant::Balancer),
        ];
        let memberships = self
            .roles
            .iter()
            .filter_map(|(role, run_as)| Some(Grant::Member { role: Role::new(role).ok()?, run_as: run_as.clone() }));
        let deploys = self
            .deploys
            .iter()
            .filter_map(|(role, run_as)| Some(Grant::Deployer { role: Role::new(role).ok()?, run_as: run_as.clone() }));
        let reads = self.reads.iter().map(|topic| Grant::Reader { topic: topic.clone() });
        let writes = self.writes.iter().map(|topic| Grant::Writer { topic: topic.clone() });
        let levels = levels.into_iter().filter_map(|(held, grant)| held.then_some(grant));
        levels.chain(memberships).chain(deploys).chain(reads).chain(writes).collect()
    }

    /// The length of [`grants`](Self::grants).
    pub fn grant_count(&self) -> usize {
        let levels =
            [self.administrator, self.viewer, self.framework, self.balancer].into_iter().filter(|held| *held).count();
        levels + self.roles.len() + self.deploys.len() + self.reads.len() + self.writes.len()
    }

    /// Adds a grant. For a role that the user has at that level already, it adds the run-as users.
    pub fn grant(&mut self, grant: &Grant) {
        match grant {
            Grant::Administrator => self.administrator = true,
            Grant::Viewer => self.viewer = true,
            Grant::Framework => self.framework = true,
            Grant::Balancer => self.balancer = true,
            Grant::Reader { topic } => self.reads.extend([topic.clone()]),
            Grant::Writer { topic } => self.writes.extend([topic.clone()]),
            Grant::Member { role, run_as } => add_role(&mut self.roles, role.as_str(), run_as),
            Grant::Deployer { role, run_as } => add_role(&mut self.deploys, role.as_str(), run_as),
        }
    }

    /// Removes a grant, or only the run-as users that it names. Returns false, and changes nothing, if the user lacks it.
    pub fn revoke(&mut self, grant: &Grant) -> bool {
        match grant {
            Grant::Administrator => std::mem::take(&mut self.administrator),
            Grant::Viewer => std::mem::take(&mut self.viewer),
            Grant::Framework => std::mem::take(&mut self.framework),
            Grant::Balancer => std::mem::take(&mut self.balancer),
            Grant::Reader { topic } => self.reads.remove(topic),
            Grant::Writer { topic } => self.writes.remove(topic),
            Grant::Member { role, run_as } => revoke_role(&mut self.roles, role.as_str(), run_as),
            Grant::Deployer { role, run_as } => revoke_role(&mut self.deploys, role.as_str(), run_as),
        }
    }

    /// Its rights while it deploys a stack: it counts as a member of the roles that it deploys to.
    pub fn while_deploying(&self) -> User {
        let mut user = self.clone();
        for (role, run_as) in &self.deploys {
            add_role(&mut user.roles, role, run_as);
        }
        user
    }

    pub(crate) fn is_deployer(&self) -> bool {
        !self.deploys.is_empty()
    }

    /// Whether it has the level administrator.
    pub fn is_administrator(&self) -> bool {
        self.administrator
    }

    /// Whether the user has the grant `balancer`.
    pub fn is_balancer(&self) -> bool {
        self.balancer
    }

    /// Whether it may read a topic of the event service.
    pub fn may_read(&self, topic: &str) -> bool {
        self.administrator || covers_topic(&self.reads, topic)
    }

    /// Whether it may write to a topic of the event service.
    pub fn may_write(&self, topic: &str) -> bool {
        self.administrator || covers_topic(&self.writes, topic)
    }

    /// Whether it may act for all roles: an administrator, or a shared framework.
    pub fn serves_all_roles(&self) -> bool {
        self.administrator || self.framework
    }

    /// The role that it is a member of, if there is exactly one.
    pub fn only_role(&self) -> Option<Role> {
        Role::new(self.roles.keys().next().filter(|_| self.roles.len() == 1)?).ok()
    }

    /// The Unix user that it may run as in a role, if there is exactly one.
    pub fn only_run_as(&self, role: &Role) -> Option<String> {
        let users: BTreeSet<&String> =
            lineage(role.as_str()).filter_map(|role| self.roles.get(role)).flatten().collect_set();
        users.first().filter(|_| users.len() == 1).map(|user| user.to_string())
    }

    /// What this user's own frameworks may know of another user: the grants that can matter to them.
    pub fn view_of(&self, other: &User) -> Option<User> {
        let covers = |one: &str, two: &str| lineage(two).any(|role| role == one);
        let mut visible = User { reads: BTreeSet::new(), writes: BTreeSet::new(), ..other.clone() };
        for held in [&mut visible.roles, &mut visible.deploys] {
            held.retain(|role, _| self.roles.keys().any(|own| covers(own, role) || covers(role, own)));
        }
        (visible.grant_count() > 0).then_some(visible)
    }

    /// Whether it still has everything that `earlier` had.
    pub(crate) fn includes(&self, earlier: &User) -> bool {
        let mut merged = self.clone();
        earlier.grants().iter().for_each(|grant| merged.grant(grant));
        merged == *self
    }

    /// Whether the grants of the user `name` allow an action. `role` is that of the object, if it has one.
    pub(crate) fn allows(&self, name: &str, action: Action, role: Option<&str>, object: Option<&str>) -> bool {
        let mut memberships = role.into_iter().flat_map(lineage).filter_map(|role| self.roles.get(role));
        let may_run_as = |users: &BTreeSet<String>| users.contains(ROOT) || object.is_some_and(|user| users.contains(user));
        let deploys_to_role = || role.into_iter().flat_map(lineage).any(|role| self.deploys.contains_key(role));
        let sees_all = self.viewer || self.framework || self.balancer;
        match requirement(action, object) {
            _ if self.administrator => true,
            Requirement::AnyGrant => self.grant_count() > 0,
            Requirement::SeeRole => sees_all || memberships.next().is_some() || deploys_to_role(),
            Requirement::UseRole => self.framework || memberships.next().is_some(),
            Requirement::RunAs => self.framework || memberships.any(may_run_as),
            Requirement::Owner => {
                let runs_frameworks = self.framework || !self.roles.is_empty();
                let could_run = |StackScheduler { role, user, .. }| {
                    !self.framework && self.allows(name, Action::RunTasks, Some(role.as_str()), Some(&user))
                };
                let is_own = object == Some(name) || object.and_then(StackScheduler::of_principal).is_some_and(could_run);
                runs_frameworks && (action == Action::AccessFrameworkState || is_own)
            }
            Requirement::Viewer => sees_all,
            Requirement::Administrator => false,
        }
    }
}
