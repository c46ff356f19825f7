//! Decisions for one caller. The cluster's policy and the ACLs must both allow an action.

mod operations;
#[cfg(test)]
mod tests;
mod views;

use std::{fmt, sync::Arc};

use libprocess::{
    Node,
    http::{Request, Response},
};
use mesos_protocol::{labels::TaskLabel, messages::schedulers::StackScheduler, roles::Role};

use crate::{
    Caller, Workload,
    acl::{Acls, Action, Object},
    policy::{Grant, ROOT, User, required_grant},
    security::{Daemon, Security},
};

/// Decides what one caller may do, by the policy at the time of its creation. The default allows everything, as a cluster
/// without users and ACLs does.
#[derive(Clone, Default)]
pub struct Approver {
    security: Option<Arc<Security>>,
    /// The masters' ACLs, if they apply to this caller on this node.
    master_acls: Option<Arc<Acls>>,
    grants: Grants,
    /// `None` also if it decides nothing, so that such callers share cached responses.
    principal: Option<String>,
    /// `grants` counts the caller's grants `deployer` as memberships.
    is_deploying: bool,
}

#[derive(Clone, Default, PartialEq)]
enum Grants {
    /// The cluster has no users, or the caller holds its key.
    #[default]
    Unrestricted,
    /// The caller is anonymous, or not a user.
    Nothing,
    Of(Arc<User>),
}

impl fmt::Debug for Approver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Approver({:?})", self.principal)
    }
}

/// On one node, equal approvers make equal decisions.
impl PartialEq for Approver {
    fn eq(&self, other: &Approver) -> bool {
        let sources = |approver: &Approver| (approver.own_acls().is_some(), approver.master_acls.is_some());
        sources(self) == sources(other) && self.principal == other.principal && self.grants == other.grants
    }
}

/// A denied action. The message names the missing grant or ACL.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Denied(String);

impl From<Denied> for Response {
    fn from(denied: Denied) -> Response {
        Response::error(403, &denied.0)
    }
}

#[derive(Clone, Copy)]
struct Query<'a> {
    action: Action,
    role: Option<&'a str>,
    object: Object<'a>,
}

impl<'a> Query<'a> {
    fn new(action: Action, role: Option<&'a Role>, object: Object<'a>) -> Query<'a> {
        let role = if action.object() == "roles" { object.name() } else { role.map(Role::as_str) };
        Query { action, role, object }
    }

    fn object_text(&self) -> String {
        self.object.name().map(|object| format!(" for {object:?}")).unwrap_or_default()
    }
}

/// What denies a query.
enum Objection {
    Policy,
    OwnAcls,
    MasterAcls,
}

impl Approver {
    /// The approver for a request's caller.
    pub fn of(node: &Node, request: &Request) -> Approver {
        Approver::new(node.gate(), &Caller::of(request))
    }

    /// The approver for an anonymous caller of this node.
    pub fn on(node: &Node) -> Approver {
        Approver::new(node.gate(), &Caller::default())
    }

    /// The node's current rules, for another principal.
    #[must_use]
    pub fn for_principal(&self, principal: Option<&str>) -> Approver {
        self.for_caller(&Caller::new(principal, false))
    }

    /// The node's current rules, for another caller.
    #[must_use]
    pub fn for_caller(&self, caller: &Caller) -> Approver {
        Approver::new(self.security.clone(), caller)
    }

    /// Only the ACLs of this approver, for a handler that applies the caller's grants in another way.
    #[must_use]
    pub fn acls_only(&self) -> Approver {
        Approver { grants: Grants::Unrestricted, ..self.clone() }
    }

    /// For the steps of deploying a stack, in which a deployer has the rights of a member. The handler must refuse whatever
    /// else those rights would allow.
    pub fn while_deploying(&self) -> Approver {
        match self.user() {
            Some(user) if user.is_deployer() => {
                Approver { grants: Grants::Of(Arc::new(user.while_deploying())), is_deploying: true, ..self.clone() }
            }
            _ => self.clone(),
        }
    }

    pub(crate) fn new(security: Option<Arc<Security>>, caller: &Caller) -> Approver {
        let Some(security) = security else { return Approver::default() };
        let policy = security.policy();
        let grants = match caller.name().and_then(|name| policy.users.get(name)) {
            _ if !policy.enforced || caller.holds_key() => Grants::Unrestricted,
            Some(user) => Grants::Of(user.clone()),
            None => Grants::Nothing,
        };
        // The masters' ACLs cannot know the principals of a framework's own --http_credentials.
        let is_known_to_masters = match security.daemon {
            Daemon::MasterOrAgent => caller.name().is_some(),
            Daemon::Other => caller.is_admitted_by_masters(),
        };
        let master_acls = policy.master_acls.clone().filter(|_| is_known_to_masters);
        let mut approver = Approver { security: Some(security), master_acls, grants, principal: None, is_deploying: false };
        if approver.is_enforcing() {
            approver.principal = caller.name().map(str::to_owned);
        }
        approver
    }

    fn own_acls(&self) -> Option<&Acls> {
        self.security.as_ref()?.acls.as_deref()
    }

    /// Whether any rule applies to this caller.
    pub fn is_enforcing(&self) -> bool {
        self.own_acls().is_some() || self.master_acls.is_some() || self.is_under_policy()
    }

    /// Whether the cluster has users, and the caller does not hold its key.
    pub fn is_under_policy(&self) -> bool {
        self.grants != Grants::Unrestricted
    }

    /// The caller's grants, if the policy applies to it and it is a user.
    pub fn user(&self) -> Option<&User> {
        match &self.grants {
            Grants::Of(user) => Some(user),
            Grants::Unrestricted | Grants::Nothing => None,
        }
    }

    /// Whether the policy lets the caller act for all roles. It does not consult ACLs.
    pub fn serves_all_roles(&self) -> bool {
        !self.is_under_policy() || self.user().is_some_and(User::serves_all_roles)
    }

    /// For tests without a cluster: the user `name`, who is a member of the role with that name, and may run tasks as `www`.
    pub fn of_member(name: &str) -> Approver {
        let mut user = User::default();
        if let Ok(role) = Role::new(name) {
            user.grant(&Grant::Member { role, run_as: ["www".to_owned()].into() });
        }
        let security = Security::for_client();
        let users = [(name.to_owned(), Arc::new(user))].into();
        security.set_policy(crate::policy::Policy { enforced: true, users, ..Default::default() });
        Approver::new(Some(Arc::new(security)), &Caller::new(Some(name), false))
    }

    /// The caller's name, if [shares](crate::shares) limit it.
    pub fn limited_user(&self) -> Option<&str> {
        (!self.serves_all_roles()).then(|| self.principal.as_deref().unwrap_or("an anonymous caller"))
    }

    /// An agent's own ACLs replace the masters', which still decide who may be root there.
    fn master_acls_for(&self, action: Action) -> Option<&Acls> {
        let applies = match self.security.as_ref()?.daemon {
            Daemon::MasterOrAgent => action == Action::RunTasks || self.own_acls().is_none(),
            Daemon::Other => true,
        };
        self.master_acls.as_deref().filter(|_| applies)
    }

    /// On a member's scheduler, the right to administer the node is that to run a framework in its role.
    fn on_this_node<'a>(&'a self, query: Query<'a>) -> Query<'a> {
        match self.security.as_ref().and_then(|security| security.owning_role.get()) {
            Some(role) if query.action == Action::Administer => {
                Query::new(Action::RegisterFrameworks, None, Object::One(role.as_str()))
            }
            _ => query,
        }
    }

    fn policy_allows(&self, query: Query<'_>) -> bool {
        match (&self.grants, &self.principal) {
            (Grants::Unrestricted, _) => true,
            (Grants::Of(user), Some(name)) => user.allows(name, query.action, query.role, query.object.name()),
            _ => false,
        }
    }

    fn objection(&self, query: Query<'_>) -> Option<Objection> {
        let query = self.on_this_node(query);
        let denies = |acls: &Acls| !acls.allows(self.principal.as_deref(), query.action, query.object);
        if !self.policy_allows(query) {
            Some(Objection::Policy)
        } else if self.own_acls().is_some_and(denies) {
            Some(Objection::OwnAcls)
        } else if self.master_acls_for(query.action).is_some_and(denies) {
            Some(Objection::MasterAcls)
        } else {
            None
        }
    }

    fn decide(&self, query: Query<'_>) -> Result<(), Denied> {
        let query = self.on_this_node(query);
        let (key, object) = (query.action.key(), || query.object_text());
        let acls = match self.objection(query) {
            None => return Ok(()),
            Some(Objection::Policy) => {
                let role = query.role.filter(|_| query.action.object() != "roles");
                let role = role.map(|role| format!(" in role {role:?}")).unwrap_or_default();
                let grant = match required_grant(query.action, query.role, query.object.name()) {
                    Grant::Member { role, run_as } if self.is_deploying => Grant::Deployer { role, run_as },
                    grant => grant,
                };
                return Err(self.missing_grant(&format!("{key}{}{role}", object()), &grant));
            }
            Some(Objection::OwnAcls) => "--acls",
            Some(Objection::MasterAcls) => "the masters' --acls",
        };
        Err(Denied(match &self.principal {
            Some(principal) => {
                format!("principal {principal:?} is not authorized: {acls} does not grant it {key}{}", object())
            }
            None => format!(
                "an anonymous caller is not authorized: {acls} does not grant it {key}{}; authenticate with --credential or \
                 HTTP credentials",
                object()
            ),
        }))
    }

    /// A refusal by the policy, which names the grant that would allow `what`.
    pub fn missing_grant(&self, what: &str, grant: &Grant) -> Denied {
        Denied(match (&self.principal, self.user()) {
            (Some(name), Some(_)) => format!(
                "user {name:?} is not authorized: no grant allows {what}; an administrator can run `mesos grant {name} {grant}`"
            ),
            (Some(name), None) => format!(
                "principal {name:?} is not authorized: it is not a user, and {what} needs the grant `{grant}`; an \
                 administrator can run `mesos user add {name}`"
            ),
            (None, _) => format!(
                "an anonymous caller is not authorized: {what} needs the grant `{grant}`; run `mesos login`, or send a user \
                 name and password"
            ),
        })
    }

    /// Whether the caller may do this to one object that belongs to no role, or is a role.
    pub fn allows(&self, action: Action, object: &str) -> bool {
        self.allows_in(action, None, object)
    }

    /// Whether the caller may do this to one object of a role. For tasks and containers, `object` is their Unix user.
    pub fn allows_in(&self, action: Action, role: Option<&Role>, object: &str) -> bool {
        self.objection(Query::new(action, role, Object::One(object))).is_none()
    }

    /// Whether the caller may do this to every object. Also for actions without objects, and for unknown objects.
    pub fn allows_all(&self, action: Action) -> bool {
        self.objection(Query::new(action, None, Object::All)).is_none()
    }

    /// Like [`allows`](Self::allows), with the reason.
    pub fn check(&self, action: Action, object: &str) -> Result<(), Denied> {
        self.check_in(action, None, object)
    }

    /// Like [`allows_in`](Self::allows_in), with the reason.
    pub fn check_in(&self, action: Action, role: Option<&Role>, object: &str) -> Result<(), Denied> {
        self.decide(Query::new(action, role, Object::One(object)))
    }

    /// Like [`allows_all`](Self::allows_all), with the reason.
    pub fn check_all(&self, action: Action) -> Result<(), Denied> {
        self.check_all_in(action, None)
    }

    /// Checks an action on every object of a role.
    pub fn check_all_in(&self, action: Action, role: Option<&Role>) -> Result<(), Denied> {
        self.decide(Query::new(action, role, Object::All))
    }

    /// For objects that may have no owner. As in Mesos, only rules for ANY or NONE match those.
    pub fn check_owner(&self, action: Action, owner: Option<&str>) -> Result<(), Denied> {
        self.check_owner_in(action, None, owner)
    }

    /// Like [`check_owner`](Self::check_owner), for an object of a role.
    pub fn check_owner_in(&self, action: Action, role: Option<&Role>, owner: Option<&str>) -> Result<(), Denied> {
        self.decide(Query::new(action, role, owner.map_or(Object::Unowned, Object::One)))
    }

    /// Checks only the caller's grants, for what ACLs do not govern.
    pub fn check_grants(&self, action: Action, object: &str) -> Result<(), Denied> {
        let query = Query::new(action, None, Object::One(object));
        if self.policy_allows(query) { Ok(()) } else { self.decide(query) }
    }

    /// Checks that the caller may run as a workload's user, and as root if the workload is privileged.
    pub fn check_run_as(&self, workload: &Workload<'_>) -> Result<(), Denied> {
        match workload.user {
            // It would run as the agent's user, which is unknown here.
            "" => self.check_all_in(Action::RunTasks, workload.role)?,
            user => self.check_in(Action::RunTasks, workload.role, user)?,
        }
        let Some(privilege) = workload.privilege else { return Ok(()) };
        self.check_in(Action::RunTasks, workload.role, ROOT)
            .map_err(|denied| Denied(format!("using {privilege} needs the right to run as root, but {denied}")))
    }

    /// For a framework's API: checks that the caller could run this workload with a framework of its own. Check it before
    /// creating, changing or removing a definition, for both the old and the new version.
    pub fn check_workload(&self, workload: &Workload<'_>) -> Result<(), Denied> {
        match workload.role {
            Some(role) => self.check(Action::RegisterFrameworks, role.as_str())?,
            None => self.check_all(Action::RegisterFrameworks)?,
        }
        self.check_run_as(workload)
    }

    /// Checks that the caller could run this scheduler, and so gains nothing from its state or its principal.
    pub fn check_scheduler(&self, scheduler: &StackScheduler) -> Result<(), Denied> {
        self.check(Action::RegisterFrameworks, scheduler.role.as_str())?;
        self.check_in(Action::RunTasks, Some(&scheduler.role), &scheduler.user)
    }

    /// For a framework's API: checks the keys of the labels that a caller wants on its tasks.
    pub fn check_labels<'a>(&self, keys: impl Iterator<Item = &'a str>) -> Result<(), Denied> {
        let keys = Vec::from_iter(keys);
        let author = TaskLabel::Author.key();
        if keys.contains(&author) && !self.serves_all_roles() {
            return Err(Denied(format!("remove the label {author}, which would charge the usage to another user")));
        }
        let drain = TaskLabel::Drain.key();
        if !keys.contains(&drain) {
            return Ok(());
        }
        self.check_all(Action::DrainAgents)
            .map_err(|denied| Denied(format!("remove the label {drain}, which holds up drains: {denied}")))
    }

    /// For a framework's API: whether listings show a workload.
    pub fn sees_workload(&self, workload: &Workload<'_>) -> bool {
        [Action::ViewFrameworks, Action::ViewTasks]
            .into_iter()
            .all(|action| self.allows_in(action, workload.role, workload.user))
    }

    /// The role for a workload that names none, if the caller may not use `configured` and is a member of exactly one role.
    pub fn default_role(&self, configured: &Role) -> Option<Role> {
        if self.check_grants(Action::RegisterFrameworks, configured.as_str()).is_ok() {
            return None;
        }
        self.user()?.only_role()
    }

    /// The Unix user for a workload that names none, if the caller may not run as `configured` in this role, but as exactly
    /// one other user.
    pub fn default_user(&self, role: &Role, configured: &str) -> Option<String> {
        if self.policy_allows(Query::new(Action::RunTasks, Some(role), Object::One(configured))) {
            return None;
        }
        self.user()?.only_run_as(role)
    }

    /// Checks that the caller may deploy a role's stacks, as `user` if one is given. Returns the first grant that allows that
    /// by itself.
    pub fn check_deploy(&self, role: &Role, user: Option<&str>) -> Result<Option<Grant>, Denied> {
        let check = |approver: Approver| match user {
            Some(user) => approver.check_workload(&Workload::new(role, user)),
            None => approver.check(Action::RegisterFrameworks, role.as_str()),
        };
        check(Approver { is_deploying: true, ..self.while_deploying() })?;
        let grants = self.user().map(User::grants).unwrap_or_default();
        Ok(grants.into_iter().find(|grant| {
            let mut alone = User::default();
            alone.grant(grant);
            check(Approver { grants: Grants::Of(Arc::new(alone.while_deploying())), ..self.clone() }).is_ok()
        }))
    }

    /// The first grant that allows an action by itself.
    pub fn deciding_grant(&self, action: Action, role: Option<&Role>, object: Option<&str>) -> Option<Grant> {
        let query = Query::new(action, role, object.map_or(Object::All, Object::One));
        let name = self.principal.as_deref()?;
        self.user()?.grants().into_iter().find(|grant| {
            let mut alone = User::default();
            alone.grant(grant);
            alone.allows(name, action, query.role, object)
        })
    }
}
