//! Access control lists in the format of Apache Mesos, and their evaluation.

mod action;
mod parse;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use libprocess::Node;
use libprocess::http::{Request, Response};
use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::framework::FrameworkInfo;
use mesos_protocol::operation::Operation;
use mesos_protocol::resources::{Reservation, Resource, Resources};
use mesos_protocol::task::Task;

pub use action::Action;

use crate::security::Security;

/// The rules of `--acls`. Parse them from JSON.
#[derive(Clone, Debug)]
pub struct Acls {
    permissive: bool,
    rules: BTreeMap<Action, Vec<Rule>>,
}

#[derive(Clone, Debug)]
struct Rule {
    principals: Entity,
    objects: Entity,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Entity {
    Some(BTreeSet<String>),
    Any,
    /// Matches everything, and denies it.
    None,
}

impl Entity {
    fn matches(&self, name: Option<&str>) -> bool {
        match self {
            Entity::Some(values) => name.is_some_and(|name| values.contains(name)),
            Entity::Any | Entity::None => true,
        }
    }

    /// `eng/%` matches the roles below `eng`.
    fn matches_ancestor(&self, role: &str) -> bool {
        role.match_indices('/').any(|(at, _)| self.matches(Some(&format!("{}/%", &role[..at]))))
    }
}

impl Rule {
    fn grants(&self) -> bool {
        self.principals != Entity::None && self.objects != Entity::None
    }
}

/// Decides what one caller may do. The default allows everything, as a daemon without `--acls` does.
#[derive(Clone, Default)]
pub struct Approver {
    acls: Option<Arc<Acls>>,
    principal: Option<String>,
}

impl fmt::Debug for Approver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Approver({:?})", self.principal)
    }
}

/// On one node, equal approvers make equal decisions.
impl PartialEq for Approver {
    fn eq(&self, other: &Approver) -> bool {
        self.acls.is_some() == other.acls.is_some() && self.principal == other.principal
    }
}

/// An action that the ACLs deny.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Denied(String);

impl From<Denied> for Response {
    fn from(denied: Denied) -> Response {
        Response::error(403, &denied.0)
    }
}

impl Approver {
    /// The approver for a request's caller.
    pub fn of(node: &Node, request: &Request) -> Approver {
        Approver::on(node).for_principal(request.principal.as_ref().and_then(|principal| principal.value.as_deref()))
    }

    /// The approver for an anonymous caller of this node.
    pub fn on(node: &Node) -> Approver {
        Approver { acls: node.gate::<Security>().and_then(|security| security.acls.clone()), principal: None }
    }

    /// The same rules for another caller.
    #[must_use]
    pub fn for_principal(&self, principal: Option<&str>) -> Approver {
        Approver { acls: self.acls.clone(), principal: self.acls.as_ref().and(principal).map(str::to_owned) }
    }

    /// Whether the daemon has ACLs.
    pub fn is_enforcing(&self) -> bool {
        self.acls.is_some()
    }

    /// The first rule for this caller that `applies` decides.
    fn decide(&self, action: Action, applies: impl Fn(&Rule) -> bool) -> bool {
        let Some(acls) = &self.acls else { return true };
        let mut rules = acls.rules.get(&action).into_iter().flatten();
        let rule = rules.find(|rule| rule.principals.matches(self.principal.as_deref()) && applies(rule));
        // The routes behind `administer` bypass all other rules, so it is never granted by default.
        rule.map_or(acls.permissive && action != Action::Administer, Rule::grants)
    }

    /// Whether the caller may do this to one object.
    pub fn allows(&self, action: Action, object: &str) -> bool {
        let is_role = action.object() == "roles";
        self.decide(action, |rule| rule.objects.matches(Some(object)) || is_role && rule.objects.matches_ancestor(object))
    }

    /// Whether the caller may do this to every object. Also for actions without objects, and for unknown objects.
    pub fn allows_all(&self, action: Action) -> bool {
        self.decide(action, |rule| rule.objects.matches(None) || !rule.grants())
    }

    /// Like [`allows`](Self::allows), with the reason.
    pub fn check(&self, action: Action, object: &str) -> Result<(), Denied> {
        if self.allows(action, object) { Ok(()) } else { Err(self.denied(action, Some(object))) }
    }

    /// Like [`allows_all`](Self::allows_all), with the reason.
    pub fn check_all(&self, action: Action) -> Result<(), Denied> {
        if self.allows_all(action) { Ok(()) } else { Err(self.denied(action, None)) }
    }

    /// For objects that may have no owner. As in Mesos, only rules for ANY or NONE match those.
    pub fn check_owner(&self, action: Action, owner: Option<&str>) -> Result<(), Denied> {
        if self.decide(action, |rule| rule.objects.matches(owner)) { Ok(()) } else { Err(self.denied(action, owner)) }
    }

    fn denied(&self, action: Action, object: Option<&str>) -> Denied {
        let (key, object) = (action.key(), object.map(|object| format!(" for {object:?}")).unwrap_or_default());
        Denied(match &self.principal {
            Some(principal) => format!("principal {principal:?} is not authorized: --acls does not grant it {key}{object}"),
            None => format!(
                "an anonymous caller is not authorized: --acls does not grant it {key}{object}; authenticate with \
                 --credential or HTTP credentials"
            ),
        })
    }

    /// Checks an operation on reservations or volumes. Launches are checked per task.
    pub fn check_operation(&self, operation: &Operation) -> Result<(), Denied> {
        let in_role = |action, one: &Resource| self.check(action, one.reserved_for().map_or("*", |role| role.as_str()));
        let release = |held: &Reservation| self.check_owner(Action::UnreserveResources, held.principal.as_deref());
        match operation {
            Operation::Launch { .. } | Operation::LaunchGroup { .. } => Ok(()),
            Operation::Reserve { source: None, resources } => {
                resources.iter().try_for_each(|one| in_role(Action::ReserveResources, one))
            }
            Operation::Reserve { source: Some(source), resources } => {
                let mut pairs = source.iter().flat_map(|from| resources.iter().map(move |to| (from, to)));
                pairs.try_for_each(|(from, to)| {
                    let (from, to) = (from.reservations(), to.reservations());
                    let kept = from.iter().zip(to).take_while(|(old, new)| old == new).count();
                    from[kept..].iter().try_for_each(release)?;
                    to[kept..].iter().try_for_each(|new| self.check(Action::ReserveResources, new.role.as_str()))
                })
            }
            Operation::Unreserve { resources } => resources.iter().filter_map(Resource::reservation).try_for_each(release),
            Operation::Create { volumes } => volumes.iter().try_for_each(|one| in_role(Action::CreateVolumes, one)),
            Operation::Destroy { volumes } => volumes.iter().try_for_each(|one| {
                let creator = one.disk().and_then(|disk| disk.persistence.as_ref()?.principal.as_deref());
                self.check_owner(Action::DestroyVolumes, creator)
            }),
            Operation::GrowVolume { volume, .. } | Operation::ShrinkVolume { volume, .. } => {
                in_role(Action::ResizeVolumes, volume)
            }
            // There are no resource providers, so validation refuses these for everyone.
            Operation::CreateDisk { .. } | Operation::DestroyDisk { .. } => Ok(()),
        }
    }

    /// Whether listings need no filtering for this caller.
    pub fn sees_everything(&self) -> bool {
        let views = [Action::ViewFrameworks, Action::ViewTasks, Action::ViewExecutors, Action::ViewRoles];
        views.into_iter().all(|action| self.allows_all(action))
    }

    /// Whether listings show this framework.
    pub fn sees_framework(&self, framework: &FrameworkInfo) -> bool {
        self.allows(Action::ViewFrameworks, &framework.user)
    }

    /// Whether listings show this task.
    pub fn sees_task(&self, task: &Task, framework: &FrameworkInfo) -> bool {
        self.sees_framework(framework) && self.allows(Action::ViewTasks, task.user.as_deref().unwrap_or(&framework.user))
    }

    /// Whether listings show this executor.
    pub fn sees_executor(&self, executor: &ExecutorInfo, framework: &FrameworkInfo) -> bool {
        self.sees_framework(framework) && self.allows(Action::ViewExecutors, executor_user(executor, framework))
    }

    /// Whether listings show this role.
    pub fn sees_role(&self, role: &mesos_protocol::roles::Role) -> bool {
        self.allows(Action::ViewRoles, role.as_str())
    }

    /// The resources with those of hidden roles shown as unreserved, so that totals stay correct.
    pub fn visible_resources(&self, resources: &Resources) -> Resources {
        resources.map(|one| {
            let hides_allocation = one.allocated_to().is_some_and(|role| !role.is_any() && !self.sees_role(role));
            let one = if hides_allocation { one.unallocated() } else { one };
            match one.reservations().iter().all(|reservation| self.sees_role(&reservation.role)) {
                true => one,
                false => one.without_disk().unreserved(),
            }
        })
    }

    /// Whether listings show an operation, which they do if they show all roles that it touches.
    pub fn sees_operation(&self, operation: &Operation) -> bool {
        let sees = |one: &Resource| one.reservations().iter().all(|reservation| self.sees_role(&reservation.role));
        match operation {
            Operation::Reserve { source, resources } => source.iter().flatten().chain(resources).all(sees),
            Operation::Unreserve { resources: all }
            | Operation::Create { volumes: all }
            | Operation::Destroy { volumes: all } => all.iter().all(sees),
            Operation::GrowVolume { volume, .. } | Operation::ShrinkVolume { volume, .. } => sees(volume),
            _ => self.sees_everything(),
        }
    }
}

/// The user that an executor runs as.
pub fn executor_user<'a>(executor: &'a ExecutorInfo, framework: &'a FrameworkInfo) -> &'a str {
    executor.command.as_ref().and_then(|command| command.user.as_deref()).unwrap_or(&framework.user)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn approver(acls: &str, principal: Option<&str>) -> Approver {
        Approver { acls: Some(Arc::new(acls.parse().unwrap())), principal: principal.map(str::to_owned) }
    }

    #[test]
    fn first_matching_rule_decides() {
        let acls = r#"{"view_roles": [
            {"principals": {"values": ["ops"]}, "roles": {"type": "ANY"}},
            {"principals": {"type": "NONE"}, "roles": {"values": ["prod/%", "db"]}}]}"#;
        let roles = ["prod", "prod/a", "prod/a/b", "production/a", "db", "db/a"];
        for principal in [None, Some("eve")] {
            let approver = approver(acls, principal);
            assert_eq!(roles.map(|role| approver.allows(Action::ViewRoles, role)), [true, false, false, true, false, true]);
            assert!(!approver.sees_everything() && approver.allows_all(Action::RunTasks));
        }
        let ops = approver(acls, Some("ops"));
        assert!(ops.sees_everything() && !ops.allows_all(Action::Administer));
    }

    #[test]
    fn moving_a_reservation_needs_both_rights() {
        let acls = r#"{"permissive": false,
            "reserve_resources": [{"principals": {"type": "ANY"}, "roles": {"values": ["new"]}}],
            "unreserve_resources": [{"principals": {"type": "ANY"}, "reserver_principals": {"values": ["ada"]}}]}"#;
        let reserved = |role: &str, by: &str| {
            let reservation = Reservation::dynamic(mesos_protocol::roles::Role::new(role).unwrap()).by(by);
            Resources::none().cpus(1).push_reservation(&reservation).unwrap()
        };
        let moves = |owner, role| {
            let operation = Operation::Reserve { source: Some(reserved("old", owner)), resources: reserved(role, "ada") };
            approver(acls, None).check_operation(&operation).is_ok()
        };
        assert_eq!([moves("ada", "new"), moves("bob", "new"), moves("ada", "other")], [true, false, false]);
    }
}
