//! `mesos framework remove`: ends a framework's schedulers and tasks, and deletes its state. Each step can be repeated.

use std::time::Duration;

use clap::Args;
use libprocess::{http::Request, time::mins};
use mesos_client::plan::{self, Action, ConsentFlags, Effect, Plan, Progress, WaitFlags};
use mesos_driver::state::{Store, Write};
use mesos_protocol::{
    labels::FrameworkLabel,
    messages::{
        schedulers::{FORGET_ROUTE, split_namespace},
        state::{MAX_BATCH_BYTES, MAX_NAME_BYTES},
    },
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{commit_when_stopped, failure, namespace_of, open};
use crate::{
    commands::{list, on},
    failure::Failure,
    output,
    remote::{Remote, RemoteFlags, escaped},
    rest::{Framework, json_of, typed},
    stacks,
    table::printable,
};

const FRAMEWORK_ID: &str = "framework_id";
const STOP_TIMEOUT: Duration = mins(2);
/// Half of what fits into a commit if all keys are as long as they may be.
const KEYS_PER_COMMIT: usize = MAX_BATCH_BYTES / MAX_NAME_BYTES / 2;

#[derive(Args, Debug)]
pub(crate) struct RemoveArgs {
    /// The framework's name, or its --namespace if it has one.
    name: String,
    /// Confirm that its stored state is deleted. `mesos framework state export` saves a copy.
    #[arg(long = "destroy-data")]
    destroy_data: bool,
    #[command(flatten)]
    remote: RemoteFlags,
}

#[derive(Deserialize)]
struct Stack {
    role: String,
    state: String,
    services: Vec<Service>,
}

#[derive(Deserialize)]
struct Service {
    #[serde(default)]
    scheduler: bool,
}

pub(super) fn run(args: &RemoveArgs, as_json: bool) -> Result<(), Failure> {
    let name = printable(&args.name);
    let description =
        format!("kill the tasks of {name}, and delete its state, which `mesos framework state export {name}` saves");
    let consent = ConsentFlags { yes: false, destroy_data: args.destroy_data };
    consent.require(&Plan::from_iter([Effect::implied(Action::DestroyData, &args.name, description)]))?;
    let deleted = on(&args.remote, async |cluster| {
        let namespace = namespace_of(cluster, &args.name).await?;
        if let Some((role, stack)) = split_namespace(&namespace) {
            take_stack_down(cluster, role, stack).await?;
        }
        let store = open(cluster, &namespace)?;
        // A running scheduler would subscribe again after the teardown, and run its work again. Deleting a key that does not
        // exist shows that none holds the lease.
        commit_when_stopped(cluster, &store, &args.name, vec![Write::delete("mesos/removal")]).await?;
        tear_down(cluster, &store, &namespace).await?;
        let entries = store.list("").await.map_err(failure)?;
        for entries in entries.chunks(KEYS_PER_COMMIT) {
            let writes = entries.iter().map(|entry| Write::delete(&entry.key));
            commit_when_stopped(cluster, &store, &args.name, writes.collect()).await?;
        }
        cluster.operate(Request::post(FORGET_ROUTE, &json!({ "namespace": namespace }))).await?;
        Ok(entries.len())
    })?;
    if as_json {
        return output::json(&json!({ "framework": args.name, "deleted_keys": deleted }));
    }
    output::line(format!("{name} is removed, with its tasks and {deleted} stored keys"))
}

/// Keeps the volumes of the stack's other services.
async fn take_stack_down(cluster: &Remote, role: &str, stack: &str) -> Result<(), Failure> {
    let path = format!("/v1/stacks/{}", escaped(stack));
    for services in &stacks::schedulers_of(cluster, stack).await? {
        if !is_up(cluster, services, &path, role).await? {
            continue;
        }
        eprintln!("taking the stack {} down", printable(stack));
        json_of(&services.send(cluster, Request { method: "DELETE".to_owned(), ..Request::get(&path) }).await?)?;
        let progress = async || {
            if !is_up(cluster, services, &path, role).await? {
                return Ok(Progress::Done);
            }
            Ok(Progress::Stalled { summary: printable(&format!("the stack {stack} is stopping")), limit: STOP_TIMEOUT })
        };
        plan::wait(&cluster.node, WaitFlags::unless_detached(false), progress).await.map_err(|_| {
            Failure::new(printable(&format!(
                "the stack {stack} is not down; see `mesos status {stack}`, and run this command again"
            )))
        })?;
    }
    Ok(())
}

/// False also if the name now belongs to a stack of another role, or to one without a scheduler.
async fn is_up(cluster: &Remote, services: &Framework, path: &str, role: &str) -> Result<bool, Failure> {
    let response = services.send(cluster, Request::get(path)).await?;
    if response.status == 404 {
        return Ok(false);
    }
    let stack: Stack = typed(&json_of(&response)?)?;
    let has_scheduler = stack.services.iter().any(|service| service.scheduler);
    Ok(stack.role == role && stack.state != "down" && (has_scheduler || stack.state == "stopping"))
}

async fn tear_down(cluster: &Remote, store: &Store, namespace: &str) -> Result<(), Failure> {
    let Some(entry) = store.get(FRAMEWORK_ID).await.map_err(failure)? else { return Ok(()) };
    let id = escaped(&String::from_utf8_lossy(&entry.value));
    let known = cluster.json(cluster.master, &format!("/master/frameworks?framework_id={id}")).await?;
    let Some(framework) = list(&known, "frameworks").next() else { return Ok(()) };
    // Whoever could write the state has chosen this id, and may have fewer rights than the caller.
    let is_its_namespace = |label: &Value| label["key"] == FrameworkLabel::Namespace.key() && label["value"] == namespace;
    if !list(framework, "labels").any(is_its_namespace) {
        return Err(Failure::new(printable(&format!(
            "the stored id is that of the framework {}, which does not name the namespace {namespace}; to leave that framework \
             running, run `mesos framework state delete {namespace} {FRAMEWORK_ID}`, and then this command again",
            framework["name"]
        ))));
    }
    let body = format!("frameworkId={id}").into_bytes();
    cluster.operate(Request { method: "POST".to_owned(), body, ..Request::get("/master/teardown") }).await.map(drop)
}
