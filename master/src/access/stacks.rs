//! Removes what the masters hold for a stack. The services scheduler calls these routes once the stack's instances have ended.
//!
//! Both can be repeated. Status 409 says what the removal still waits for.

use futures_util::future::BoxFuture;
use libprocess::{
    Node,
    http::{Request, Response},
};
use mesos_access::{Approver, Workload, acl::Action, security::audit};
use mesos_protocol::{
    framework::FrameworkInfo,
    labels::FrameworkLabel,
    messages::{
        schedulers::StackScheduler,
        state::{MAX_BATCH_BYTES, MAX_NAME_BYTES, Write},
    },
    roles::Role,
};
use serde::Deserialize;
use serde_json::json;

use super::{Services, body, call_tokens, secrets, stack_schedulers};
use crate::{
    framework_state::records::RecordWriter,
    master::Master,
    replicated::{Replica, Replicated},
};

pub(crate) const TEARDOWN_ROUTE: &str = "/master/stacks/teardown";
pub(super) const DESTROY_ROUTE: &str = "/master/stacks/destroy";

/// Half of what fits into a commit if all keys are as long as they may be.
pub(super) const KEYS_PER_COMMIT: usize = MAX_BATCH_BYTES / MAX_NAME_BYTES / 2;

type Served = BoxFuture<'static, Result<Response, Response>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Stack {
    name: String,
    role: Role,
    user: String,
    /// The member of the stack file by which it runs a framework.
    runs: Option<Runs>,
    /// Generated secrets that other stacks use.
    #[serde(default)]
    kept_secrets: Vec<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Runs {
    Scheduler,
    Framework,
}

/// Tells a stack's framework and state from others with that name.
struct OwnFramework {
    principal: String,
    namespace: String,
    /// Without users and ACLs, a scheduler may use the cluster key in place of its principal.
    may_be_anonymous: bool,
}

impl Stack {
    /// A caller who could run the stack could also use its framework's principal, and read its secrets.
    fn authorized(node: &Node, request: &Request) -> Result<Stack, Response> {
        let stack: Stack = body(request)?;
        if stack.name.is_empty() || stack.name.contains(['/', ':', '+', '.']) {
            return Err(Response::error(400, &format!("{:.100?} is not the name of a stack", stack.name)));
        }
        Approver::of(node, request).check_workload(&Workload::new(&stack.role, &stack.user))?;
        Ok(stack)
    }

    /// One for each namespace that its framework may have.
    fn frameworks(&self, node: &Node) -> Vec<OwnFramework> {
        let name = &self.name;
        let (principal, namespaces) = match self.runs {
            None => return Vec::new(),
            Some(Runs::Scheduler) => {
                let scheduler =
                    StackScheduler { role: self.role.clone(), stack: self.name.clone(), user: self.user.clone() };
                (scheduler.to_string(), vec![scheduler.namespace()])
            }
            // The namespaces of Marathon and Chronos have the form of their paths in ZooKeeper.
            Some(Runs::Framework) => {
                (format!("task/{}/{name}", self.role), vec![name.clone(), format!("/{name}"), format!("{name}/state")])
            }
        };
        let may_be_anonymous = !Approver::on(node).is_enforcing();
        let own = |namespace| OwnFramework { principal: principal.clone(), namespace, may_be_anonymous };
        namespaces.into_iter().map(own).collect()
    }
}

impl OwnFramework {
    fn has_principal(&self, principal: Option<&String>) -> bool {
        principal.map_or(self.may_be_anonymous, |principal| *principal == self.principal)
    }

    fn is(&self, info: &FrameworkInfo) -> bool {
        info.labels.get(FrameworkLabel::Namespace.key()) == Some(&self.namespace)
            && self.has_principal(info.principal.as_ref())
    }

    fn owns_namespace(&self, state: &Replicated) -> bool {
        let owner = state.identities.owners.get(&self.namespace);
        self.has_principal(owner.or(state.access.member_namespaces.get(&self.namespace)))
    }

    /// A scheduler that still runs would subscribe again, and run its work again.
    fn check_stopped(&self, state: &Replicated) -> Result<(), Response> {
        match state.store.lease_holder(&self.namespace) {
            Some(holder) if self.owns_namespace(state) => Err(waiting(&format!(
                "the lease of its scheduler {holder:.100} has not ended; if this lasts, stop that scheduler"
            ))),
            _ => Ok(()),
        }
    }
}

fn waiting(why: &str) -> Response {
    Response::error(409, why)
}

/// Tears the stack's framework down. It succeeds once the framework's tasks have ended.
pub(crate) fn tear_down(
    node: &Node,
    replica: &Replica,
    master: &mut Master,
    request: &Request,
) -> Result<Response, Response> {
    let candidates = Stack::authorized(node, request)?.frameworks(node);
    if candidates.is_empty() {
        return Ok(Response::json(&json!({})));
    }
    for own in &candidates {
        replica.read(|state| own.check_stopped(state))?;
    }
    let is_own = |info: &FrameworkInfo| candidates.iter().any(|own| own.is(info));
    let found = master.state.frameworks.iter().filter(|(_, framework)| is_own(&framework.info));
    for (id, principal) in Vec::from_iter(found.map(|(id, framework)| (id.clone(), framework.info.principal.clone()))) {
        Approver::of(node, request).acls_only().check_owner(Action::TeardownFrameworks, principal.as_deref())?;
        audit(request, "tearing down a stack's framework", &id);
        master.tear_down(&id)?;
    }
    let state = &master.state;
    if state.completed.iter().any(|framework| is_own(&framework.info) && state.leaving.contains_key(&framework.id)) {
        return Err(waiting("its tasks are being killed"));
    }
    // A new leader learns of a framework without a scheduler only from the agents that run its tasks.
    if let Some(agent) = state.recovered.values().next() {
        let host = &agent.hostname;
        return Err(waiting(&format!("{host} may run its tasks, and has not reregistered with the new leading master yet")));
    }
    Ok(Response::json(&json!({})))
}

/// Deletes the state of the stack's framework, its generated secrets and its call tokens.
pub(super) fn destroy(services: Services, request: Request) -> Served {
    Box::pin(async move {
        let stack = Stack::authorized(&services.node, &request)?;
        audit(&request, "destroying a stack's records", format_args!("{}:{}", stack.role, stack.name));
        for own in stack.frameworks(&services.node) {
            delete_state(&services, &request, own).await?;
        }
        call_tokens::api::revoke_of_stack(&services, &request, &stack.role, &stack.name).await?;
        secrets::generated::remove(&services, &stack.role, &stack.name, &stack.kept_secrets).await?;
        Ok(Response::json(&json!({})))
    })
}

async fn delete_state(services: &Services, request: &Request, own: OwnFramework) -> Result<(), Response> {
    let Services { node, replica, .. } = services;
    if !replica.read(|state| own.owns_namespace(state)) {
        return Ok(());
    }
    Approver::of(node, request).check(Action::AccessFrameworkState, &own.namespace)?;
    replica.read(|state| own.check_stopped(state))?;
    let writes =
        replica.read(|state| Vec::from_iter(state.store.scan(&own.namespace, "").map(|(key, _)| Write::delete(key))));
    let mut writer = RecordWriter::new(node, replica.clone(), &own.namespace);
    for batch in writes.chunks(KEYS_PER_COMMIT) {
        writer.commit(batch.to_vec()).await?;
    }
    stack_schedulers::free_namespace(services, request, own.namespace).await
}
