//! What one caller may see and change.
//!
//! An app or pod has a place, which is its group, and runs in a role as some users. The cluster's policy must allow the caller
//! both. ACLs know no places.
//!
//! Handlers and edits get only the [visible](Rights::view) part of the catalog. The registry passes each edit to
//! [`Rights::check_edits`] when it applies it.

use std::{fmt, sync::Arc};

use libprocess::Node;
use mesos_driver::access::{Action, Approver, Caller, Denied, Grant, Workload};
use mesos_protocol::prelude::Role;
use serde_json::Value;

use crate::{
    Config,
    app::launch::container,
    catalog::{Catalog, Edits},
    deployment::Plan,
    error::{Error, Result},
    model::{Definition, Group, Id, Spec, input::member, role},
};

#[derive(Clone)]
pub(crate) struct Rights {
    pub(crate) config: Arc<Config>,
    /// Whether the cluster has users, even if this caller holds its key.
    pub(crate) has_users: bool,
    pub(crate) user: Option<String>,
    approver: Approver,
}

impl fmt::Debug for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.approver.fmt(f)
    }
}

/// The refusal names nothing, because the caller may not know what exists.
fn hidden() -> Error {
    Error::Status(403, "The request affects an app or pod that you may not see; ask an administrator.".into())
}

/// An executor can report any address for its container. The leader would then fetch a page there, and show it to the caller.
fn reads_reported_address(spec: &Spec) -> bool {
    let Spec::App(app) = spec else { return false };
    app.readiness_checks
        .iter()
        .filter(|check| check.preserve_last_response)
        .any(|check| app.ports().iter().any(|port| port.host_port.is_none() && port.name.as_ref() == Some(&check.port_name)))
}

impl Rights {
    pub(crate) fn of(node: &Node, caller: &Caller, config: Arc<Config>) -> Rights {
        let anonymous = Approver::on(node);
        let user = caller.name().map(str::to_owned);
        Rights { config, has_users: anonymous.is_under_policy(), user, approver: anonymous.for_caller(caller) }
    }

    /// For what Marathon does by itself.
    pub(crate) fn unrestricted(config: Arc<Config>) -> Rights {
        Rights { config, has_users: false, user: None, approver: Approver::default() }
    }

    /// Whether the policy or ACLs apply to the caller.
    pub(crate) fn is_enforcing(&self) -> bool {
        self.approver.is_enforcing()
    }

    /// Whether the policy confines the caller to some roles.
    pub(crate) fn is_confined(&self) -> bool {
        !self.approver.serves_all_roles()
    }

    pub(crate) fn sees_everything(&self) -> bool {
        self.approver.allows_all(Action::ViewFrameworks) && self.approver.allows_all(Action::ViewTasks)
    }

    pub(crate) fn check_sees_everything(&self) -> Result<()> {
        self.approver.check_all(Action::ViewFrameworks)?;
        Ok(self.approver.check_all(Action::ViewTasks)?)
    }

    pub(crate) fn reads_sandboxes(&self, spec: &Spec) -> bool {
        let role = spec.effective_role(&self.config);
        self.users(spec).into_iter().all(|user| self.approver.allows_in(Action::AccessSandboxes, Some(&role), user))
    }

    pub(crate) fn sees_flags(&self) -> bool {
        self.approver.allows_all(Action::ViewFlags)
    }

    pub(crate) fn check_administers(&self) -> Result<(), Denied> {
        self.approver.check_all(Action::Administer)
    }

    /// The catalog without what the caller may not see.
    pub(crate) fn view(&self, catalog: &Catalog) -> Catalog {
        if self.sees_everything() {
            return catalog.clone();
        }
        let rights = self.clone();
        catalog.filtered(move |definition| rights.sees(definition))
    }

    pub(crate) fn sees(&self, Definition { id, spec, .. }: &Definition) -> bool {
        if spec.is_group() {
            return id.as_role().is_some_and(|role| self.sees_in(id, &role, [self.config.task_user.as_str()]));
        }
        self.sees_in(&id.parent(), &spec.effective_role(&self.config), self.users(spec))
    }

    /// Whether the caller sees a reservation that no instance owns. `app` is the one that its label names.
    pub(crate) fn sees_reservation(&self, app: Option<&Id>, role: &Role) -> bool {
        let group = app.map_or_else(Id::root, Id::parent);
        self.sees_in(&group, role, [self.config.task_user.as_str()]) && self.approver.sees_role(role)
    }

    fn sees_in<'a>(&self, group: &Id, role: &Role, users: impl IntoIterator<Item = &'a str>) -> bool {
        self.has_grant_in(group, Action::ViewRoles)
            && users.into_iter().all(|user| self.approver.sees_workload(&Workload::new(role, user)))
    }

    /// Whether the policy allows an action for the role that a group is named after. No member has the root group.
    fn has_grant_in(&self, group: &Id, action: Action) -> bool {
        self.approver.check_grants(action, &group.as_str()[1..]).is_ok()
    }

    /// The Unix user of each container.
    fn users<'a>(&'a self, spec: &'a Spec) -> Vec<&'a str> {
        let or_default = |user: Option<&'a String>| user.unwrap_or(&self.config.task_user).as_str();
        match spec {
            Spec::App(app) => vec![or_default(app.user.as_ref())],
            Spec::Pod(pod) => pod.containers.iter().map(|one| or_default(one.user.as_ref().or(pod.user.as_ref()))).collect(),
            Spec::Group(_) => Vec::new(),
        }
    }

    /// The widest of the caller's roles that has `id` in its group.
    fn own_role(&self, id: &Id) -> Option<Role> {
        id.ancestors().filter(|group| self.has_grant_in(group, Action::RegisterFrameworks)).last()?.as_role()
    }

    /// Sets the `role` and `user` of a request's app or pod to their defaults. `enforced` is the group's `enforceRole`.
    pub(crate) fn complete(
        &self,
        id: &Id,
        body: &Value,
        current: Option<&Spec>,
        partial: bool,
        enforced: bool,
    ) -> Result<Value> {
        let asked: Option<String> = member(body, "role")?;
        let current_role = current.and_then(Spec::group_role);
        if !self.has_users {
            let is_new = |role: &&str| Some(*role) != current_role && *role != self.config.mesos_role.as_str();
            if asked.as_deref().filter(is_new).is_some_and(|role| role.contains('/')) {
                return Err(Error::invalid(
                    "/role",
                    "must be *, Marathon's --mesos_role or the name of the top-level group",
                ));
            }
            return role::complete(id, body, current, partial, enforced, &self.config);
        }
        let own_role = if self.is_confined() { self.own_role(id) } else { None };
        let mut body = body.clone();
        if asked.is_none() {
            // An update that omits the role must not take an app away from the role's members.
            body["role"] = match (current, &own_role) {
                (Some(current), Some(_)) => current.effective_role(&self.config).as_str().into(),
                (None, Some(role)) => role.as_str().into(),
                (_, None) => current_role.into(),
            };
        }
        let mut body = role::complete(id, &body, current, partial, enforced, &self.config)?;
        let Some(own_role) = own_role else { return Ok(body) };
        let needs_user = match member::<String>(&body, "user")? {
            Some(user) => user.is_empty(),
            None => !partial || current.is_none(),
        };
        if needs_user {
            let role = body["role"].as_str().and_then(|name| Role::new(name).ok()).unwrap_or(own_role);
            let configured = &self.config.task_user;
            body["user"] = self.approver.default_user(&role, configured).unwrap_or_else(|| configured.clone()).into();
        }
        Ok(body)
    }

    /// Checks the old and the new version of everything in `edits`. `catalog` is unfiltered, and dependencies are absolute.
    pub(crate) fn check_edits(&self, catalog: &Catalog, edits: &Edits) -> Result<()> {
        if !self.is_enforcing() {
            return Ok(());
        }
        if edits.is_empty() {
            return self.check_empty_change();
        }
        for (id, edit) in edits {
            let (old, new) = (catalog.get(id), edit.spec.as_ref());
            // The new version comes first, so that the refusal for another role's group does not depend on its members.
            match new {
                Some(Spec::Group(group)) => self.check_group(catalog, id, group)?,
                Some(spec) => self.check_spec(id, spec).and_then(|()| self.check_labels(id, spec))?,
                None if old.is_some_and(|old| old.spec.is_group()) => self.check_group(catalog, id, &Group::default())?,
                None => {}
            }
            if let Some(old) = old.filter(|old| old.runs()) {
                self.check_definition(old)?;
                if new.is_none() && !edit.keeps_volumes && old.spec.as_app().is_resident() {
                    self.check_destroys_volumes(&old.spec.effective_role(&self.config))?;
                }
            }
            let kept = old.map_or(&[][..], |old| old.spec.dependencies());
            for path in new.iter().flat_map(|spec| spec.dependencies()).filter(|path| !kept.contains(path)) {
                self.check_dependency(catalog, id, path)?;
            }
        }
        Ok(())
    }

    /// Even a change of nothing stores a deployment, so a caller that can only read may not make one.
    fn check_empty_change(&self) -> Result<()> {
        Ok(self.approver.check_workload(&Workload::new(&self.config.mesos_role, &self.config.task_user))?)
    }

    /// Checks that the caller may end a deployment.
    pub(crate) fn check_plan(&self, plan: &Plan) -> Result<()> {
        if plan.affected().next().is_none() {
            return self.check_empty_change();
        }
        for definition in plan.affected() {
            self.check_definition(definition)?;
        }
        Ok(())
    }

    /// Checks that the caller may change an existing version of an app or pod, or its instances.
    pub(crate) fn check_definition(&self, definition: &Definition) -> Result<()> {
        if !self.is_enforcing() {
            return Ok(());
        }
        if !self.sees(definition) {
            return Err(hidden());
        }
        self.check_spec(&definition.id, &definition.spec)
    }

    /// Only for a new version, so that a caller can take a label away that it could not add.
    fn check_labels(&self, id: &Id, spec: &Spec) -> Result<()> {
        let labels = match spec {
            Spec::App(app) => vec![&app.labels],
            Spec::Pod(pod) => pod.containers.iter().map(|container| &container.labels).chain([&pod.labels]).collect(),
            Spec::Group(_) => Vec::new(),
        };
        let keys = labels.into_iter().flat_map(|labels| labels.keys()).map(String::as_str);
        self.approver.check_labels(keys).map_err(|denied| Error::Status(403, format!("{id}: {denied}")))
    }

    fn check_spec(&self, id: &Id, spec: &Spec) -> Result<()> {
        self.check_place(id, &id.parent())?;
        let role = spec.effective_role(&self.config);
        let named = |denied: Denied| Error::Status(403, format!("{id}: {denied}"));
        let executor = container::of_executor(spec, &self.config);
        for (user, container) in self.users(spec).into_iter().zip(container::of_tasks(spec, &self.config)) {
            let mut workload = Workload::new(&role, user).container(container.as_deref()).container(executor.as_deref());
            if reads_reported_address(spec) {
                workload = workload.privileged("preserveLastResponse on a port without a host port");
            }
            self.approver.check_workload(&workload).map_err(named)?;
        }
        if spec.as_app().is_resident() {
            self.approver.check(Action::ReserveResources, role.as_str()).map_err(named)?;
            self.approver.check(Action::CreateVolumes, role.as_str()).map_err(named)?;
        }
        Ok(())
    }

    /// Checks that the caller may change `id`, which is `group` or one of its members.
    pub(crate) fn check_place(&self, id: &Id, group: &Id) -> Result<()> {
        if self.has_grant_in(group, Action::RegisterFrameworks) {
            return Ok(());
        }
        let denied = match id.top_level_group().unwrap_or_else(|| group.clone()).as_role() {
            Some(role) => {
                self.approver.missing_grant(&format!("changing {id}"), &Grant::Member { role, run_as: Default::default() })
            }
            None => {
                if let Some(user) = self.approver.user() {
                    // The role `*` has no group.
                    let has_group = |grant: &Grant| matches!(grant, Grant::Member { role, .. } if role.as_str() != "*");
                    let advice = match user.grants().into_iter().find(has_group) {
                        Some(Grant::Member { role, .. }) => {
                            format!("use an id in the group of your role, such as /{role}{id}")
                        }
                        _ => format!("ask an administrator to make you a member of a named role, and use /ROLE{id}"),
                    };
                    return Err(Error::Status(403, format!("not authorized: {id} is not in a role's group; {advice}")));
                }
                let what = format!("changing {id}, which is not in a role's group such as /ROLE{id}");
                self.approver.missing_grant(&what, &Grant::Administrator)
            }
        };
        Err(denied.into())
    }

    /// A group that does not exist has the default settings.
    fn check_group(&self, catalog: &Catalog, id: &Id, new: &Group) -> Result<()> {
        let old = Group::settings(catalog.get(id));
        if old == *new && self.has_role_below(id) {
            return Ok(());
        }
        self.check_place(id, id)?;
        // ACLs have no action for groups, so the caller must be able to use some role in this one.
        let mut roles = id.ancestors().chain([id.clone()]).filter_map(|group| group.as_role());
        if !roles.any(|role| self.approver.allows(Action::RegisterFrameworks, role.as_str())) {
            self.approver.check(Action::RegisterFrameworks, self.config.mesos_role.as_str())?;
        }
        if old.enforce_role != new.enforce_role {
            let named = |denied| Error::Status(403, format!("{id}: this would change enforceRole, but {denied}"));
            self.check_administers().map_err(named)?;
        }
        if old.dependencies != new.dependencies {
            for member in catalog.subtree(id).filter(|member| member.runs()) {
                self.check_definition(member)?;
            }
        }
        Ok(())
    }

    /// A member of `eng/web` needs the group `/eng`, though it may not change its settings.
    fn has_role_below(&self, group: &Id) -> bool {
        let (Some(user), Some(above)) = (self.approver.user(), group.as_role()) else { return false };
        user.grants().iter().any(|grant| matches!(grant, Grant::Member { role, .. } if role.is_strict_subrole_of(&above)))
    }

    fn check_dependency(&self, catalog: &Catalog, id: &Id, path: &str) -> Result<()> {
        let target = Id::parse(path).map_err(|why| Error::invalid("/dependencies", why))?;
        let is_visible = self.has_grant_in(&target, Action::ViewRoles)
            && catalog.subtree(&target).filter(|member| member.runs()).all(|member| self.sees(member));
        if is_visible {
            return Ok(());
        }
        Err(Error::Status(403, format!("{id} cannot depend on {target}, which you may not see; remove the dependency.")))
    }

    /// Marathon reserves and creates volumes under its own principal.
    pub(crate) fn check_destroys_volumes(&self, role: &Role) -> Result<()> {
        let owner = self.config.mesos_authentication_principal.as_deref();
        self.approver.check(Action::RegisterFrameworks, role.as_str())?;
        self.approver.check_owner_in(Action::DestroyVolumes, Some(role), owner)?;
        Ok(self.approver.check_owner_in(Action::UnreserveResources, Some(role), owner)?)
    }
}
