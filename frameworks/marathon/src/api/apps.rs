//! `/v2/apps`

use libprocess::http::Response;
use mesos_driver::json::from_value;
use serde_json::{Value, json};

use super::{Call, deployed, located, ok, path_id, selector::Selector, views::Embed, with_deployment};
use crate::{
    access::Rights,
    app::Status,
    catalog::{Catalog, Edit, Edits},
    deployment::Plan,
    error::{Error, Result},
    model::{Action, Id, Spec, input},
    scheduler,
};

const LIST_EMBEDS: [&str; 2] = ["counts", "deployments"];
const APP_EMBEDS: [&str; 2] = ["counts", "failures"];
/// With this header, a caller gets a refusal instead of a filtered list, which would make a load balancer drop apps.
const REQUIRE_ALL: &str = "x-marathon-require-all";

impl Call {
    pub(super) async fn apps(&self, method: &str, path: &[&str]) -> Result<Response> {
        let catalog = &self.state.catalog;
        let parse = |id: &[&str]| path_id("app", method, id);
        let find = |id: &[&str]| catalog.find("app", &parse(id)?);
        match (method, path) {
            ("GET", []) => self.list_apps(&Id::root(), "apps", Embed::new(&self.request, &LIST_EMBEDS)).await,
            ("POST", []) => self.create_app().await,
            ("PUT" | "PATCH", []) => self.update_apps(method).await,
            ("GET", [group @ .., "*"]) => {
                self.list_apps(&self.group_id(group)?, "*", Embed::new(&self.request, &APP_EMBEDS)).await
            }
            ("GET", [group @ .., "*", "tasks"]) => self.list_tasks(&self.group_id(group)?).await,
            ("GET", [id @ .., "tasks"]) => self.list_tasks(&find(id)?.id).await,
            ("DELETE", [id @ .., "tasks"]) => self.kill_app_tasks(find(id)?, None).await,
            // A group may be named `tasks` or `versions`, so an existing app takes precedence.
            ("DELETE", [id @ .., "tasks", task]) if find(path).is_err() => self.kill_app_tasks(find(id)?, Some(*task)).await,
            ("GET", [id @ .., "versions", version]) if find(path).is_err() => {
                ok(self.definition_json(catalog.version("app", &parse(id)?, version)?))
            }
            ("GET", [id @ .., "versions"]) => {
                ok(json!({ "versions": catalog.versions(&find(id)?.id).map(|old| old.version).collect::<Vec<_>>() }))
            }
            ("POST", [id @ .., "restart"]) => {
                let id = parse(id)?;
                let plan = self
                    .change(move |catalog, _| Ok([(id.clone(), Edit::restart(catalog.find("app", &id)?))].into()))
                    .await?;
                Ok(deployed(200, &plan))
            }
            ("GET", id) => {
                let app = find(id)?;
                let status = self.status(&app.id).await?;
                ok(json!({ "app": self.app_json(app, &status, &Embed::new(&self.request, &APP_EMBEDS)) }))
            }
            ("PUT" | "PATCH", id) => self.update_app(method, parse(id)?).await,
            ("DELETE", id) => {
                let (id, force) = (parse(id)?, self.flag("force", true)?);
                let plan = self
                    .change_with(force, false, move |catalog, _| {
                        catalog.find("app", &id).map(|_| [(id, Edit::remove())].into())
                    })
                    .await?;
                Ok(deployed(200, &plan))
            }
            _ => Err(self.no_route()),
        }
    }

    /// Encodes one app at a time, because a tree of all of them takes many times the memory.
    async fn list_apps(&self, group: &Id, member: &str, embed: Embed) -> Result<Response> {
        let requires_all = self.request.headers.contains_key(REQUIRE_ALL);
        let mut restore = String::new();
        if requires_all {
            self.rights.check_sees_everything()?;
            // This comes before the statuses, so that the apps have seen the tasks of all agents that it names.
            restore = self.restore_member()?;
        }
        let shows_policy = self.rights.has_users && (requires_all || self.flag("showPolicy", false)?);
        let policy = if shows_policy { r#","policyEnforced":true"# } else { "" };
        let query = &self.request.query;
        let selector = Selector::parse(query.get("label").map_or("", String::as_str))?;
        let contains =
            |name: &str, text: &str| query.get(name).is_none_or(|part| text.to_lowercase().contains(&part.to_lowercase()));
        let mut apps = Vec::new();
        for definition in self.members(group) {
            let Some(app) = definition.app() else { continue };
            if contains("id", definition.id.as_str())
                && contains("cmd", app.cmd.as_deref().unwrap_or_default())
                && selector.matches(&app.labels)
            {
                apps.push(self.app_json(&definition, &self.status(&definition.id).await?, &embed).to_string());
            }
        }
        Ok(Response::bytes("application/json", format!(r#"{{"{member}":[{}]{policy}{restore}}}"#, apps.join(",")).into()))
    }

    /// The member that tells a load balancer about a recent restore, with a comma before it.
    fn restore_member(&self) -> Result<String> {
        let inventory = &mut self.shared.volumes.lock().inventory;
        // After a restore, the stored tasks may have ended long ago. The load balancer keeps its last list meanwhile.
        if !inventory.has_searched_tasks() {
            return Err(Error::unavailable("it is comparing its tasks with the master's"));
        }
        let clock = self.shared.node.clock();
        if self.request.query.contains_key("awaitsAgents") {
            inventory.on_agents_awaited(clock.now());
            // If the mailbox is full, the load balancer's next request tries again.
            let _ = self.shared.scheduler.tell(scheduler::Message::ListVolumes(None));
        }
        let restore = inventory.recent_restore(clock.since_epoch());
        Ok(restore.map(|restore| format!(r#","restore":{}"#, json!(restore))).unwrap_or_default())
    }

    async fn create_app(&self) -> Result<Response> {
        let body = unwrapped(self.body()?);
        let id = input::read_id(&body, &Id::root())?;
        let plan = self
            .change(move |catalog, rights| {
                let body = rights.complete(&id, &body, None, false, catalog.enforces_role(&id))?;
                let spec = Spec::App(input::read_app(&id, &body, None, false, &rights.config)?);
                match catalog.find("app", &id) {
                    Ok(_) => Err(Error::Status(409, format!("An app with id [{id}] already exists."))),
                    Err(_) => Ok([(id, Edit::put(spec))].into()),
                }
            })
            .await?;
        self.announce(&plan);
        let created = plan.affected().next().ok_or_else(|| Error::unavailable("the app was not created"))?;
        let mut app = self.app_json(created, &Status::default(), &Embed::new(&self.request, &APP_EMBEDS));
        app["deployments"] = json!([{ "id": plan.record.id }]);
        Ok(located(&created.id, with_deployment(201, &plan, Response::json(&app))))
    }

    fn update_mode(&self, method: &str) -> Result<Update> {
        Ok(Update { must_exist: method == "PATCH", partial: self.flag("partialUpdate", true)? })
    }

    async fn update_app(&self, method: &str, id: Id) -> Result<Response> {
        let (body, update) = (unwrapped(self.body()?), self.update_mode(method)?);
        let edit = move |catalog: &Catalog, rights: &Rights| {
            let edit = update.edit(catalog, rights, &id, &body, catalog.enforces_role(&id))?;
            Ok(Edits::from([(id, edit)]))
        };
        let plan = self.change(edit).await?;
        self.announce(&plan);
        let created = plan.affected().find(|app| app.action == Action::Start);
        Ok(created.map_or_else(|| deployed(200, &plan), |app| located(&app.id, deployed(201, &plan))))
    }

    async fn update_apps(&self, method: &str) -> Result<Response> {
        let (body, update) = (self.body()?, self.update_mode(method)?);
        let plan = self.change(move |catalog, rights| update.edit_all(catalog, rights, &body)).await?;
        self.announce(&plan);
        Ok(deployed(200, &plan))
    }

    fn announce(&self, plan: &Plan) {
        for app in plan.affected() {
            self.publish_request("api_post_event", &app.id, json!({ "appDefinition": self.definition_json(app) }));
        }
    }
}

/// Accepts the whole response to a GET.
fn unwrapped(mut body: Value) -> Value {
    if body["app"].is_object() && body["id"].is_null() { body["app"].take() } else { body }
}

pub(super) fn insert_once(edits: &mut Edits, id: Id, edit: Edit) -> Result<()> {
    edits.insert(id.clone(), edit).map_or(Ok(()), |_| Err(Error::invalid("/id", format!("{id} is defined twice"))))
}

pub(super) struct Update {
    pub(super) must_exist: bool,
    pub(super) partial: bool,
}

impl Update {
    pub(super) fn edit_all(&self, catalog: &Catalog, rights: &Rights, list: &Value) -> Result<Edits> {
        let bodies: Vec<Value> = from_value(list.get("apps").unwrap_or(list))?;
        let mut edits = Edits::new();
        for (n, body) in bodies.iter().enumerate() {
            let nested = |error: Error| error.within(&format!("/({n})"));
            let id = input::read_id(body, &Id::root()).map_err(nested)?;
            let edit = self.edit(catalog, rights, &id, body, catalog.enforces_role(&id)).map_err(nested)?;
            insert_once(&mut edits, id, edit).map_err(nested)?;
        }
        Ok(edits)
    }

    pub(super) fn edit(
        &self,
        catalog: &Catalog,
        rights: &Rights,
        id: &Id,
        body: &Value,
        enforces_role: bool,
    ) -> Result<Edit> {
        let current = if self.must_exist { Some(catalog.find("app", id)?) } else { catalog.get(id) };
        if let Some(version) = input::member::<String>(body, "version")? {
            if body
                .as_object()
                .into_iter()
                .flatten()
                .all(|(name, value)| name == "id" || name == "version" || value.is_null())
            {
                return Ok(Edit::restore(catalog.version("app", id, &version)?));
            }
            if self.partial && current.is_some_and(|current| version.parse() != Ok(current.version)) {
                return Err(Error::invalid("/version", "The 'version' field may only be combined with the 'id' field."));
            }
        }
        let body = rights.complete(id, body, current.map(|current| &current.spec), self.partial, enforces_role)?;
        Ok(Edit::put(Spec::App(input::read_app(
            id,
            &body,
            current.and_then(|current| current.app()),
            self.partial,
            &rights.config,
        )?)))
    }
}
