//! The REST API. Each request runs as a future on a snapshot of the registry, so a slow one delays no other.
//!
//! The snapshot has only what the caller may see. A handler acts through `Call::change`, `control_app` or `kill_all`, which check
//! the caller's rights.

mod apps;
mod change;
mod deployments;
mod effects;
mod failure;
mod groups;
mod overview;
mod pods;
mod preview;
mod queue;
mod selector;
mod system;
mod tasks;
pub(crate) mod ui;
mod views;
mod volumes;
mod workloads;

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use libprocess::{
    collections::Collect,
    http::{Request, Response},
    prelude::*,
};
use mesos_driver::access::{Approver, Slot, Slots};
use mesos_driver::{access::Caller, leader::HttpCall};
use mesos_framework::http::{Overview, redact_response};
use serde_json::{Value, json};

use crate::{
    access::Rights,
    app::{self, Status, instance::Instance},
    catalog::{Catalog, Edits},
    deployment::Plan,
    error::{Error, Result},
    events::Event,
    model::{Definition, Id, Time},
    registry::{self, Change, Snapshot},
    shared::Shared,
};

const MAX_IN_FLIGHT: usize = 256;
const APP_TIMEOUT: Duration = secs(15);
/// How often a request is repeated while an app's actor restarts.
const APP_RETRIES: usize = 20;

#[derive(Debug)]
pub(crate) enum Message {
    Call(HttpCall),
    Answered(Slot),
}

pub(crate) struct Api {
    shared: Arc<Shared>,
    registry: Pid<registry::Message>,
    in_flight: Slots,
}

impl Actor for Api {
    type Args = (Arc<Shared>, Pid<registry::Message>);
    type Message = Message;

    async fn start((shared, registry): Self::Args, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Api { shared, registry, in_flight: Slots::new("requests in progress", MAX_IN_FLIGHT) })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Call(HttpCall { request, reply, .. }) => {
                let slot = match self.in_flight.take(&Approver::of(&self.shared.node, &request)) {
                    Ok(slot) => slot,
                    Err(why) => {
                        reply.send(Error::Status(503, why).into());
                        return Ok(());
                    }
                };
                let response = reply.while_wanted(Box::pin(respond(self.shared.clone(), self.registry.clone(), request)));
                let answer = async move { response.await.map(|response| reply.send(response)) };
                // The caller's deadline must not cut a commit short.
                ctx.without_deadline(|ctx| ctx.pipe(answer, |_| Message::Answered(slot)));
            }
            Message::Answered(slot) => drop(slot),
        }
        Ok(())
    }
}

async fn respond(shared: Arc<Shared>, registry: Pid<registry::Message>, request: Request) -> Response {
    let leader = shared.config.url(&shared.node);
    let is_restricted = request.restricted_user().is_some();
    let result = match ask(&registry, registry::Message::Snapshot).await {
        Ok(state) => {
            let rights = Rights::of(&shared.node, &Caller::of(&request), shared.config.clone());
            Call { state: state.seen_by(&rights), shared, registry, request, rights }.route().await
        }
        Err(error) => Err(error),
    };
    let mut response = result.unwrap_or_else(Response::from);
    if is_restricted {
        response = redact_response(response);
    }
    response.headers.insert("cache-control".into(), "no-cache, no-store, must-revalidate".into());
    response.headers.insert("x-marathon-leader".into(), leader);
    response
}

/// A request without a deadline. It ends when the HTTP caller gives up.
async fn ask<M: Send + 'static, T: Send + 'static>(pid: &Pid<M>, request: impl FnOnce(Reply<T>) -> M) -> Result<T> {
    let (reply, answer) = Reply::pair();
    pid.tell(request(reply)).map_err(|_| Error::unavailable("it is overloaded or restarting"))?;
    answer.await.map_err(Error::unavailable)
}

pub(crate) fn client_ip(request: &Request) -> String {
    let asker = request.asker.clone().unwrap_or_default();
    asker.parse::<SocketAddr>().map_or(asker, |address| address.ip().to_string())
}

/// The id in a URL. A malformed one names nothing, unless the request would create it.
fn path_id(kind: &str, method: &str, segments: &[&str]) -> Result<Id> {
    let path = format!("/{}", segments.join("/"));
    Id::parse(&path).map_err(|why| {
        if matches!(method, "PUT" | "POST") { Error::invalid("/id", why) } else { Error::not_found(kind, &path) }
    })
}

fn ok(body: Value) -> Result<Response> {
    Ok(Response::json(&body))
}

fn empty(status: u16) -> Response {
    Response { status, ..Response::text("") }
}

/// The response to a change.
fn deployed(status: u16, plan: &Plan) -> Response {
    with_deployment(status, plan, Response::json(&json!({ "version": plan.record.version, "deploymentId": plan.record.id })))
}

fn with_deployment(status: u16, plan: &Plan, mut response: Response) -> Response {
    response.headers.insert("marathon-deployment-id".into(), plan.record.id.clone());
    Response { status, ..response }
}

fn located(id: &Id, mut response: Response) -> Response {
    response.headers.insert("location".into(), id.to_string());
    response
}

/// One request, with the state that its caller could see at its start.
struct Call {
    shared: Arc<Shared>,
    registry: Pid<registry::Message>,
    request: Request,
    rights: Rights,
    state: Snapshot,
}

impl Call {
    async fn route(&self) -> Result<Response> {
        // `/v2/pods/ID::status` has the segment `::status`.
        let path = self.request.rest.replace("::", "/::");
        let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
        let method = if self.request.method == "HEAD" { "GET" } else { self.request.method.as_str() };
        let is_overview =
            self.request.path.split('/').find(|segment| !segment.is_empty()) == Overview::ROUTE.0.strip_prefix('/');
        match segments.as_slice() {
            [] if is_overview && method == "GET" => self.overview().await,
            ["workloads"] if is_overview && matches!(method, "GET" | "POST") => self.workloads(method == "POST").await,
            ["list"] if is_overview && method == "GET" => self.list_workloads().await,
            ["routes"] if is_overview && method == "POST" => Ok(self.record_routes()),
            _ if is_overview => Err(self.no_route()),
            ["apps", rest @ ..] => self.apps(method, rest).await,
            ["change"] if method == "POST" => self.change_by_intent().await,
            ["deployments", rest @ ..] => self.deployments(method, rest).await,
            ["failure", id @ ..] if method == "GET" => self.last_failure(&path_id("app", method, id)?).await,
            ["groups", rest @ ..] => self.groups(method, rest).await,
            ["plan"] if method == "POST" => self.preview().await,
            ["pods", rest @ ..] => self.pods(method, rest).await,
            ["queue", rest @ ..] => self.queue(method, rest).await,
            ["tasks", rest @ ..] => self.tasks(method, rest).await,
            ["ui", rest @ ..] if method == "GET" => self.ui(rest).await,
            ["volumes", rest @ ..] => self.volumes(method, rest).await,
            ["why", id @ ..] if method == "GET" => self.why(&path_id("app", method, id)?).await,
            other => self.system(method, other).await,
        }
    }

    fn no_route(&self) -> Error {
        match self.request.method.as_str() {
            "GET" | "HEAD" => Error::Status(404, format!("URI not found: {}", self.request.path)),
            method => Error::Status(405, format!("{method} is not allowed for {}", self.request.path)),
        }
    }

    fn body(&self) -> Result<Value> {
        Ok(mesos_driver::json::parse(&self.request.body)?)
    }

    fn parameter<T: std::str::FromStr>(&self, name: &str, expected: &str) -> Result<Option<T>> {
        let parsed = self.request.query.get(name).map(|text| text.to_ascii_lowercase().parse()).transpose();
        parsed.map_err(|_| Error::Status(400, format!("The query parameter '{name}' must be {expected}.")))
    }

    fn version_parameter(&self, name: &str) -> Result<Option<Time>> {
        let parsed = self.request.query.get(name).map(|text| text.parse()).transpose();
        parsed.map_err(|_| Error::Status(400, format!("The query parameter '{name}' must be a definition's version.")))
    }

    fn flag(&self, name: &str, default: bool) -> Result<bool> {
        Ok(self.parameter(name, "true or false")?.unwrap_or(default))
    }

    /// The current apps and pods in a group.
    fn members(&self, group: &Id) -> Vec<Arc<Definition>> {
        self.state.catalog.subtree(group).filter(|definition| definition.runs()).cloned().collect()
    }

    /// Commits a change and starts its deployment.
    async fn change(&self, edit: impl FnOnce(&Catalog, &Rights) -> Result<Edits> + Send + 'static) -> Result<Arc<Plan>> {
        self.change_with(self.flag("force", false)?, false, edit).await
    }

    async fn change_with(
        &self,
        force: bool,
        dry_run: bool,
        edit: impl FnOnce(&Catalog, &Rights) -> Result<Edits> + Send + 'static,
    ) -> Result<Arc<Plan>> {
        self.submit(self.new_change(force || dry_run, dry_run, edit)?).await
    }

    async fn submit(&self, change: Change) -> Result<Arc<Plan>> {
        ask(&self.registry, |reply| registry::Message::Change(change, reply)).await?
    }

    /// A change with the query parameters that all routes take.
    fn new_change(
        &self,
        force: bool,
        dry_run: bool,
        edit: impl FnOnce(&Catalog, &Rights) -> Result<Edits> + Send + 'static,
    ) -> Result<Change> {
        if self.flag("dryRun", false)? && !dry_run {
            return Err(Error::Status(400, "Only PUT /v2/groups takes dryRun; use POST /v2/plan.".into()));
        }
        let timeout_seconds = self.parameter("timeout", "a whole number of seconds")?;
        let expected = self.version_parameter("ifVersion")?;
        let restores = self.version_parameter("restores")?;
        let edit = move |catalog: &Catalog, rights: &Rights| {
            let mut edits = edit(catalog, rights)?;
            for (id, edit) in &mut edits {
                if expected.is_some() && expected != catalog.get(id).map(|current| current.version) {
                    return Err(Error::Status(409, format!("{id} was changed meanwhile; review it, and save again.")));
                }
                edit.restores = edit.restores.or(restores);
            }
            Ok(edits)
        };
        let rights = self.rights.clone();
        Ok(Change { edit: Box::new(edit), check: None, rights, force, dry_run, timeout_seconds, max_failures: None })
    }

    /// Whether an app or pod exists, or still has instances.
    fn has_actor(&self, id: &Id) -> bool {
        self.state.apps.contains_key(id) && !self.state.catalog.hides(id)
    }

    /// Checks that the caller may change an app or pod, and the versions that launched `instances`.
    fn check_controls(&self, id: &Id, instances: &[Instance], destroys_volumes: bool) -> Result<()> {
        let catalog = &self.state.catalog;
        let versions: BTreeSet<Time> = instances.iter().map(|one| one.version).chain([catalog.head.version]).collect_set();
        for version in versions {
            // The snapshot does not know the users of a newer version.
            if version > catalog.head.version && self.rights.is_enforcing() {
                return Err(Error::unavailable(format!("{id} was changed meanwhile")));
            }
            let Some(definition) = catalog.unfiltered_at(id, version) else {
                return Ok(self.rights.check_administers()?);
            };
            self.rights.check_definition(definition)?;
            if destroys_volumes && definition.spec.as_app().is_resident() {
                self.rights.check_destroys_volumes(&definition.spec.effective_role(&self.shared.config))?;
            }
        }
        Ok(())
    }

    /// Has an app's actor do something that leaves its definition and its instances as they are.
    async fn control_app<T: Default + Send + 'static>(
        &self,
        id: &Id,
        request: impl Fn(Reply<T>) -> app::Message,
    ) -> Result<T> {
        self.check_controls(id, &[], false)?;
        self.ask_app(id, request).await
    }

    /// Kills all instances, or none if the caller may not kill one of them. `wipe` also destroys their volumes.
    async fn kill_all(&self, victims: &[(Id, Vec<Instance>)], wipe: bool) -> Result<()> {
        for (id, instances) in victims {
            self.check_controls(id, instances, wipe)?;
        }
        for (id, instances) in victims {
            let ids: Vec<String> = instances.iter().map(|instance| instance.id.clone()).collect();
            self.ask_app(id, |reply| app::Message::Kill { instances: ids.clone(), wipe, reply }).await?;
        }
        Ok(())
    }

    /// Asks an app's actor, without a check of the caller. An actor that fails gives an error: an empty answer would make load balancers drop the app.
    async fn ask_app<T: Default + Send + 'static>(&self, id: &Id, request: impl Fn(Reply<T>) -> app::Message) -> Result<T> {
        let mut actor = self.state.apps.get(id).cloned();
        for _ in 0..APP_RETRIES {
            let Some(app) = actor else { return Ok(T::default()) };
            let answer = app.ask(&request, APP_TIMEOUT);
            match answer.await {
                Ok(value) => return Ok(value),
                Err(AskError::TimedOut) => break,
                Err(_) => self.shared.node.sleep(millis(50)).await,
            }
            actor = ask(&self.registry, registry::Message::Snapshot).await?.apps.get(id).cloned();
        }
        Err(Error::unavailable(format!("the actor of {id} does not respond")))
    }

    /// Without the instances and the failure of hidden versions.
    async fn status(&self, id: &Id) -> Result<Status> {
        let catalog = &self.state.catalog;
        if catalog.hides(id) {
            return Ok(Status::default());
        }
        let mut status = self.ask_app(id, app::Message::Status).await?;
        if !self.rights.sees_everything() {
            // A version that is newer than the snapshot may have another role.
            let shows = |version: Time| version <= catalog.head.version && catalog.shows(id, version);
            status.instances.retain(|instance| shows(instance.version));
            status.failure.take_if(|failure| !shows(failure.version));
        }
        Ok(status)
    }

    fn publish_request(&self, kind: &'static str, id: &Id, mut body: Value) {
        body["clientIp"] = client_ip(&self.request).into();
        body["uri"] = self.request.path.as_str().into();
        self.shared.publish_event(Event::new(kind, body, self.shared.now()).about(id));
    }
}
