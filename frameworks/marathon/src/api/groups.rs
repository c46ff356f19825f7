//! `/v2/groups`

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use libprocess::{collections::Collect, http::Response};
use serde_json::{Value, json};

use super::{
    Call,
    apps::{Update, insert_once},
    deployed, located, ok, path_id,
    pods::edit_pod,
    views::Embed,
};
use crate::{
    access::Rights,
    catalog::{Catalog, Edit, Edits, plan::Step},
    error::{Error, Result},
    model::{
        Definition, Group, Id, Spec, Time,
        input::{self, member},
    },
};

impl Call {
    pub(super) async fn groups(&self, method: &str, path: &[&str]) -> Result<Response> {
        let catalog = &self.state.catalog;
        match (method, path, self.group_id(path)) {
            ("GET", _, Ok(id)) => {
                let members = catalog.subtree(&id).cloned().collect();
                self.show_group(&id, members, catalog.group_versions(&id).first().copied().unwrap_or_default()).await
            }
            ("GET", [id @ .., "versions"], _) => ok(json!(catalog.group_versions(&self.group_id(id)?))),
            ("GET", [id @ .., "versions", version], _) => {
                let id = self.group_id(id)?;
                self.show_group(&id, catalog.subtree_at(&id, version)?, version.parse().unwrap_or_default()).await
            }
            ("GET", [id @ .., "apps"], _) => {
                let members = self.members(&self.group_id(id)?);
                ok(members.iter().filter(|one| !one.is_pod()).map(|app| self.definition_json(app)).collect())
            }
            ("PUT", [id @ .., "versions", version], _) if version.parse::<Time>().is_ok() => {
                self.put_group(self.group_id(id)?, json!({ "version": version }), false).await
            }
            ("POST" | "PUT", ..) => self.put_group(path_id("group", method, path)?, self.body()?, method == "POST").await,
            ("PATCH", _, Ok(id)) => self.patch_group(id).await,
            ("DELETE", _, Ok(id)) => Ok(deployed(200, &*self.change(move |catalog, _| Ok(removal(catalog, &id))).await?)),
            ("GET" | "PATCH" | "DELETE", _, Err(error)) => Err(error),
            _ => Err(self.no_route()),
        }
    }

    /// The id of an existing group.
    pub(super) fn group_id(&self, path: &[&str]) -> Result<Id> {
        let id = path_id("group", "GET", path)?;
        if id.is_root() { Ok(id) } else { self.state.catalog.find("group", &id).map(|_| id) }
    }

    async fn show_group(&self, id: &Id, members: Vec<Arc<Definition>>, version: Time) -> Result<Response> {
        let defaults: &[&str] = if self.request.query.contains_key("embed") { &[] } else { &["groups", "apps", "pods"] };
        let embed = Embed::new(&self.request, defaults);
        let mut groups = BTreeMap::<Id, Tree>::new();
        // In reverse order, members come before their group.
        for member in members.iter().rev() {
            let (list, value) = match &member.spec {
                Spec::Group(_) if member.id == *id => continue,
                Spec::Group(group) => {
                    ("groups", groups.remove(&member.id).unwrap_or_default().into_json(&member.id, group, version))
                }
                Spec::App(_) => ("apps", self.app_json(member, &self.status(&member.id).await?, &embed)),
                Spec::Pod(_) => ("pods", self.definition_json(member)),
            };
            if embed.has(list) {
                groups.entry(member.id.parent()).or_default().0.entry(list).or_default().push(value);
            }
        }
        let group = Group::settings(members.first().filter(|first| first.id == *id));
        ok(groups.remove(id).unwrap_or_default().into_json(id, &group, version))
    }

    async fn patch_group(&self, id: Id) -> Result<Response> {
        let body = self.body()?;
        let enforce_role: Option<bool> = member(&body, "enforceRole")?;
        if enforce_role.is_none() || body.as_object().is_some_and(|members| members.len() > 1) {
            return Err(Error::invalid("/", "PATCH takes only enforceRole; use PUT for other changes"));
        }
        let edit = move |catalog: &Catalog, rights: &Rights| {
            catalog.find("group", &id)?;
            edit_group(catalog, rights, &id, &body)
        };
        Ok(deployed(200, &*self.change(edit).await?))
    }

    async fn put_group(&self, path: Id, body: Value, creates: bool) -> Result<Response> {
        let names_itself = member::<String>(&body, "id")?.is_some() && (creates || path.is_root());
        let id = if names_itself { input::read_id(&body, &path)? } else { path };
        let (group, dry_run) = (id.clone(), !creates && self.flag("dryRun", false)?);
        let edit = move |catalog: &Catalog, rights: &Rights| {
            let exists = catalog.find("group", &id).is_ok() || (id.is_root() && catalog.subtree(&id).next().is_some());
            if creates && exists {
                return Err(Error::Status(409, format!("Group {id} is already created. Use PUT to change this group.")));
            }
            edit_group(catalog, rights, &id, &body)
        };
        let plan = self.change_with(self.flag("force", false)?, dry_run, edit).await?;
        match (dry_run, creates) {
            (true, _) => ok(json!({ "steps": plan.steps.iter().map(Step::to_json).collect::<Value>() })),
            (_, true) => Ok(located(&group, deployed(201, &plan))),
            _ => Ok(deployed(200, &plan)),
        }
    }
}

/// The member lists of one group, in reverse order.
#[derive(Default)]
struct Tree(BTreeMap<&'static str, Vec<Value>>);

impl Tree {
    fn into_json(mut self, id: &Id, settings: &Group, version: Time) -> Value {
        let mut group = json!({ "dependencies": settings.dependencies });
        // Clients that are older than this member refuse it.
        if settings.enforce_role {
            group["enforceRole"] = true.into();
        }
        group["id"] = json!(id);
        group["version"] = json!(version);
        for list in ["apps", "groups", "pods"] {
            group[list] = self.0.remove(list).into_iter().flatten().rev().collect();
        }
        group
    }
}

fn removal(catalog: &Catalog, id: &Id) -> Edits {
    catalog.subtree(id).map(|member| (member.id.clone(), Edit::remove())).collect_map()
}

pub(super) fn edit_group(catalog: &Catalog, rights: &Rights, id: &Id, body: &Value) -> Result<Edits> {
    let lists_members = ["apps", "groups"].iter().any(|list| !body[*list].is_null());
    if let Some(version) = member::<String>(body, "version")?
        && !lists_members
    {
        let mut edits = removal(catalog, id);
        edits.extend(catalog.subtree_at(id, &version)?.iter().map(|old| (old.id.clone(), Edit::restore(old))));
        return Ok(edits);
    }
    if let Some(factor) = member::<f64>(body, "scaleBy")? {
        if factor < 0.0 || lists_members {
            return Err(Error::invalid("/scaleBy", "must not be negative, or be combined with apps or groups"));
        }
        if !id.is_root() {
            catalog.find("group", id)?;
        }
        let scaled = |spec: &Spec| spec.with_instances((f64::from(spec.instances()) * factor - 1e-9).ceil() as u32);
        return Ok(catalog.subtree(id).map(|member| (member.id.clone(), Edit::put(scaled(&member.spec)))).collect_map());
    }
    let mut reader = Reader { catalog, rights, puts: Edits::new(), removals: Edits::new(), enforce_role: BTreeMap::new() };
    reader.read(id, body)?;
    Ok(reader.removals.into_iter().chain(reader.puts).collect_map())
}

/// Reads a group's tree. A list of apps or groups that is present replaces the current members of that kind.
struct Reader<'a> {
    catalog: &'a Catalog,
    rights: &'a Rights,
    puts: Edits,
    removals: Edits,
    /// The setting of each group that has been read, which replaces the one in the catalog.
    enforce_role: BTreeMap<Id, bool>,
}

impl Reader<'_> {
    fn read(&mut self, id: &Id, body: &Value) -> Result<()> {
        let mut group = Group::settings(self.catalog.get(id));
        if let Some(paths) = member::<Vec<String>>(body, "dependencies")? {
            group.dependencies = input::read_dependencies(id, &paths)?;
        }
        group.enforce_role = member(body, "enforceRole")?.unwrap_or(group.enforce_role);
        if group.enforce_role && (id.is_root() || !id.parent().is_root()) {
            return Err(Error::invalid(
                "/enforceRole",
                format!("only a top-level group can enforce a role, and {id} is not one"),
            ));
        }
        self.enforce_role.insert(id.clone(), group.enforce_role);
        if !id.is_root() {
            insert_once(&mut self.puts, id.clone(), Edit::put(Spec::Group(group)))?;
        } else if !group.dependencies.is_empty() {
            return Err(Error::invalid("/dependencies", "the root group cannot have dependencies"));
        }
        for kind in ["app", "pod", "group"] {
            let Some(entries) = member::<Vec<Value>>(body, &format!("{kind}s"))? else { continue };
            let mut listed = BTreeSet::new();
            for (n, entry) in entries.iter().enumerate() {
                let member = self.read_member(kind, id, entry).map_err(|error| error.within(&format!("/{kind}s({n})")))?;
                listed.extend(member.ancestors().chain([member]));
            }
            // Clients that know no pods send an empty list of them.
            let is_dropped = |old: &&Arc<Definition>| {
                kind != "pod" && old.spec.kind() == kind && old.id.parent() == *id && !listed.contains(&old.id)
            };
            self.removals.extend(self.catalog.subtree(id).filter(is_dropped).flat_map(|old| removal(self.catalog, &old.id)));
        }
        Ok(())
    }

    fn read_member(&mut self, kind: &str, group: &Id, body: &Value) -> Result<Id> {
        let id = input::read_id(body, group)?;
        if !group.descendants().contains(&id) {
            return Err(Error::invalid("/id", format!("{id} is not in the group {group}")));
        }
        let requested = id.top_level_group().and_then(|group| self.enforce_role.get(&group).copied());
        let enforces_role = requested.unwrap_or_else(|| self.catalog.enforces_role(&id));
        let edit = match kind {
            "app" => {
                Update { must_exist: false, partial: false }.edit(self.catalog, self.rights, &id, body, enforces_role)?
            }
            "pod" => edit_pod(self.catalog, self.rights, &id, body, enforces_role)?,
            _ => return self.read(&id, body).map(|()| id),
        };
        insert_once(&mut self.puts, id.clone(), edit).map(|()| id)
    }
}
