//! The REST API. [`crate::model`] lists its routes.

mod backups;
mod balancer;
mod changes;
mod checks;
pub(crate) mod control;
mod deployers;
pub(crate) mod effects;
pub(crate) mod failure;
mod moves;
mod preview;
mod runs;
pub(crate) mod secrets;
mod shares;
pub(crate) mod up;
pub(crate) mod views;
mod volumes;
pub(crate) mod workloads;

use mesos_driver::access::Action;
use mesos_framework::prelude::*;
use serde_json::json;

use crate::{Services, deployment::Deployment, stack, ui};

pub(crate) const ROUTES: &[(&str, &str)] = &[
    ("/v1/stacks", "Creates, lists and controls stacks."),
    ("/v1/instances", "The instances of all services."),
    ("/v1/volumes", "Lists, adopts and destroys volumes."),
    ("/v1/balancer", "The services for the load balancer."),
    ("/v1/schema", "The JSON Schema of stack files."),
    ("/v1/packages", "The package catalogue."),
    ("/v1/repositories", "Lists, adds and removes package repositories."),
    ("/v1/ui", "Lists and details for the web UI."),
    ("/capabilities", "Tells the DC/OS command line that /package is served."),
    ("/package", "The DC/OS package API."),
];

pub(crate) fn respond(services: &mut Services, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
    let ["v1", path @ ..] = call.path else { return Err(call.no_route()) };
    let body = match (call.method, path) {
        ("GET", ["stacks"]) => {
            let stacks = visible(services, call).map(|stack| views::stack(services, stack, false, step));
            json!({ "stacks": Vec::from_iter(stacks) })
        }
        ("GET", ["stacks", name]) => json!(views::stack(services, find(services, call, name)?, true, step)),
        ("GET", ["stacks", name, "source"]) => return views::source(find(services, call, name)?, call),
        ("GET", ["stacks", name, "runs"]) => json!({ "runs": runs::list(services, find(services, call, name)?, step) }),
        ("GET", ["stacks", name, "runs", id]) => json!(runs::describe(services, find(services, call, name)?, id, step)?),
        ("POST", ["stacks", name, "runs", id, action @ ("renew" | "end")]) => {
            json!(runs::change(services, call, name, id, action, step)?)
        }
        ("POST", ["stacks", name, "services", service, "run"]) => {
            json!(runs::start(control::find_service(services, call, name, service)?, call, step)?)
        }
        ("POST", ["stacks", name, "services", service, "move"]) => {
            json!(moves::start(control::find_service(services, call, name, service)?, call, step)?)
        }
        ("DELETE", ["stacks", name, "services", service, "move"]) => {
            json!(moves::cancel(control::find_service(services, call, name, service)?, step)?)
        }
        ("POST", ["stacks", name, "rollback"]) => json!(up::roll_back(services, call, name, step)?),
        ("DELETE", ["stacks", name]) => {
            control::down(services, call, name, flag(call, "destroy_data")?, step)?;
            return Ok(empty(202));
        }
        ("POST", ["stacks", name, "services", service, action @ ("backup" | "restore" | "cancel")]) => {
            json!(backups::respond(control::find_service(services, call, name, service)?, call, action, step)?)
        }
        ("GET", ["stacks", name, "services", service, "scale"]) => {
            json!(control::plan_scale(services, call, name, service)?)
        }
        ("POST", ["stacks", name, "services", service, action]) => {
            control::change_service(services, call, name, service, action, step)?;
            services.before_commit(step);
            json!(views::stack(services, find(services, call, name)?, true, step))
        }
        ("GET", ["instances"]) => json!({ "instances": views::instances(services, call, step)? }),
        ("GET", ["volumes"]) => json!({ "volumes": volumes::list(services, call, step) }),
        ("GET", ["volumes", "lost"]) => json!({ "volumes": volumes::lost(services, call, step) }),
        ("POST", ["volumes", id, "adopt"]) => return volumes::adopt(services, call, id, step).map(|()| empty(202)),
        ("DELETE", ["volumes", id]) => return volumes::destroy(services, call, id, step).map(|()| empty(202)),
        ("GET", ["balancer"]) => balancer::apps(services, call, step)?,
        ("GET", ["schema"]) => stack::schema(),
        ("GET", ["packages"]) => json!({ "packages": services.catalogue.search(call.query("query").unwrap_or_default()) }),
        ("GET", ["packages", name]) => json!(services.catalogue.find(name, call.query("version"))?),
        ("GET", ["repositories"]) => json!({ "repositories": services.catalogue.repositories() }),
        // Other users run what a package says, with their own rights.
        ("PUT", ["repositories", name]) => {
            call.approver.check_all(Action::Administer)?;
            json!(services.catalogue.put(name, call.json()?, step)?)
        }
        ("DELETE", ["repositories", name]) => {
            call.approver.check_all(Action::Administer)?;
            let was_there = services.catalogue.delete(name, step);
            return was_there
                .then(|| empty(204))
                .ok_or_else(|| ApiError::not_found(format!("no repository {name:.60?} was added")));
        }
        ("GET", ["ui", "stacks"]) => {
            return Ok(ui::stacks(visible(services, call).map(|stack| views::stack(services, stack, false, step)), call));
        }
        ("GET", ["ui", "stacks", name]) => json!(views::stack(services, find(services, call, name)?, false, step)),
        ("GET", ["ui", "stacks", name, "runs"]) => {
            let newest_first = runs::list(services, find(services, call, name)?, step).into_iter().rev();
            return Ok(ui::page(Vec::from_iter(newest_first), call));
        }
        ("GET", ["ui", "stacks", name, number]) => ui::revision(find(services, call, name)?, number, call)?,
        ("GET", ["ui", "instances"]) => return Ok(ui::page(views::instances(services, call, step)?, call)),
        ("GET", ["ui", "volumes"]) => return Ok(ui::volumes(volumes::list(services, call, step), call)),
        ("GET", ["ui", "packages"]) => return Ok(ui::packages(services.catalogue.search(""), call)),
        _ => return Err(call.no_route()),
    };
    Ok(Response::json(&body))
}

fn empty(status: u16) -> Response {
    Response { status, ..Response::text("") }
}

fn flag(call: &Call<'_>, name: &str) -> Result<bool, ApiError> {
    call.query(name).unwrap_or("false").parse().map_err(|_| ApiError::bad_request(format!("{name}: expected true or false")))
}

pub(crate) fn visible<'a>(services: &'a Services, call: &Call<'a>) -> impl Iterator<Item = &'a Deployment> + use<'a> {
    let approver = call.approver;
    services.stacks.values().filter(move |stack| approver.sees_workload(&stack.workload()))
}

/// A hidden stack looks like one that does not exist.
fn find<'a>(services: &'a Services, call: &Call<'_>, name: &str) -> Result<&'a Deployment, ApiError> {
    services.stacks.get(name).filter(|stack| call.approver.sees_workload(&stack.workload())).ok_or_else(|| {
        let known = visible(services, call).map(Deployment::name);
        ApiError::not_found(format!("there is no stack {name:.60?}{}", stack::suggestion(name, known)))
    })
}

fn find_to_change<'a>(services: &'a mut Services, call: &Call<'_>, name: &str) -> Result<&'a mut Deployment, ApiError> {
    call.approver.check_workload(&find(services, call, name)?.workload())?;
    Ok(services.stacks.get_mut(name).expect("it was just found"))
}

fn conflict(message: impl Into<String>) -> ApiError {
    ApiError::new(409, message)
}
