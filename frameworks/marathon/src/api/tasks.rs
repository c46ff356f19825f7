//! `/v2/tasks`, and listing and killing the tasks of an app.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use libprocess::http::Response;
use serde_json::{Value, json};

use super::{Call, deployed, ok};
use crate::{
    app::instance::Instance,
    catalog::Edit,
    error::{Error, Result},
    model::{Definition, Id, input},
};

/// The instances to kill of one app or pod.
pub(super) type Victims = (Arc<Definition>, Vec<Instance>);

impl Call {
    pub(super) async fn tasks(&self, method: &str, path: &[&str]) -> Result<Response> {
        match (method, path) {
            ("GET", []) => self.list_tasks(&Id::root()).await,
            ("POST", ["delete"]) => self.kill_listed_tasks().await,
            _ => Err(self.no_route()),
        }
    }

    pub(super) async fn list_tasks(&self, below: &Id) -> Result<Response> {
        let wants_text = self.request.headers.get("accept").is_some_and(|accept| accept.starts_with("text/plain"));
        let states = ["status", "status[]"].map(|name| self.request.query_values(name)).concat().concat().to_lowercase();
        let (running, staging) = (states.contains("running"), states.contains("staging"));
        let (mut tasks, mut text) = (Vec::new(), String::new());
        for app in self.members(below) {
            if app.is_pod() {
                continue;
            }
            let mut instances = self.status(&app.id).await?.instances;
            instances.retain(|one| states.is_empty() || (running && one.is_running()) || (staging && one.is_staging()));
            match wants_text {
                true => text += &endpoints(&app, &instances),
                false => tasks.extend(instances.iter().map(|instance| self.task_json(&app, instance))),
            }
        }
        if wants_text { Ok(Response::text(text)) } else { ok(Value::from_iter([("tasks", tasks)])) }
    }

    pub(super) async fn kill_app_tasks(&self, app: &Arc<Definition>, task: Option<&str>) -> Result<Response> {
        let mut instances = self.status(&app.id).await?.instances;
        let host = self.request.query.get("host").filter(|host| *host != "*");
        instances.retain(|one| host.is_none_or(|host| host == one.host()));
        instances.retain(|one| task.is_none_or(|task| one.id == task || one.tasks[0].id.as_str() == task));
        let tasks: Vec<_> = instances.iter().map(|instance| self.task_json(app, instance)).collect();
        let body = match task {
            Some(task) => json!({ "task": tasks.first().ok_or_else(|| Error::not_found("task", task))? }),
            None => json!({ "tasks": tasks }),
        };
        self.kill(vec![(app.clone(), instances)], body).await
    }

    async fn kill_listed_tasks(&self) -> Result<Response> {
        let ids: Vec<String> = input::member(&self.body()?, "ids")?.ok_or_else(|| Error::invalid("/ids", "is required"))?;
        let mut by_app = BTreeMap::<Id, BTreeSet<String>>::new();
        for task in ids {
            let (app, _) = Id::of_task(&task).ok_or_else(|| Error::Status(400, format!("Invalid task id '{task}'.")))?;
            by_app.entry(app).or_default().insert(task);
        }
        let (mut victims, mut tasks) = (Vec::new(), Vec::new());
        for (id, named) in by_app {
            let Some(app) = self.state.catalog.get(&id).filter(|found| found.runs()) else { continue };
            let mut instances = self.status(&id).await?.instances;
            instances.retain(|one| named.contains(&one.id) || one.tasks.iter().any(|task| named.contains(task.id.as_str())));
            tasks.extend(instances.iter().map(|instance| self.task_json(app, instance)));
            victims.push((app.clone(), instances));
        }
        self.kill(victims, json!({ "tasks": tasks })).await
    }

    /// Kills instances and responds with `body`, or with a deployment if the request also scales down.
    pub(super) async fn kill(&self, victims: Vec<Victims>, body: Value) -> Result<Response> {
        let (scale, wipe) = (self.flag("scale", false)?, self.flag("wipe", false)?);
        if scale && wipe {
            return Err(Error::Status(400, "You cannot use scale and wipe at the same time.".into()));
        }
        if scale {
            for (app, instances) in &victims {
                self.check_controls(&app.id, instances, false)?;
            }
            let plan = self.change(move |catalog, _| {
                let edit = |(app, instances): Victims| {
                    let active = instances.into_iter().filter(Instance::is_active).map(|instance| instance.id).collect();
                    Ok((app.id.clone(), Edit::scale_down(catalog.find(app.spec.kind(), &app.id)?, active)))
                };
                victims.into_iter().map(edit).collect()
            });
            return Ok(deployed(200, &*plan.await?));
        }
        let victims: Vec<_> = victims.into_iter().map(|(app, instances)| (app.id.clone(), instances)).collect();
        self.kill_all(&victims, wipe).await?;
        ok(body)
    }
}

/// One line per service port, in the format of the classic HAProxy bridge.
fn endpoints(app: &Definition, instances: &[Instance]) -> String {
    let line = |port: String, backend: &dyn Fn(&Instance) -> Option<String>| {
        let mut backends: Vec<_> =
            instances.iter().filter(|one| one.is_running()).filter_map(backend).map(|text| text + "\t").collect();
        backends.sort();
        format!("{}\t{port}\t{}\n", app.id.flat(), backends.concat())
    };
    let ports = app.spec.service_ports();
    if ports.is_empty() {
        return line(" ".into(), &|one| Some(one.host().to_owned()));
    }
    let backend = |one: &Instance, index: usize| Some(format!("{}:{}", one.host(), one.tasks[0].ports.get(index)?.host?));
    ports.iter().enumerate().map(|(index, port)| line(port.to_string(), &|one| backend(one, index))).collect()
}
