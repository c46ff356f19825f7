//! The actor `access`, on every master: hands the replicated policy to this node's gate, and on the leader to agents and
//! frameworks. It also checks passwords, and serves `/master/users` and `/master/auth`.

pub(crate) mod agents;
mod auth;
pub(crate) mod balancers;
pub(crate) mod call_tokens;
pub(crate) mod framework_ids;
pub(crate) mod log;
pub(crate) mod logouts;
mod passwords;
mod publisher;
pub(crate) mod secrets;
pub(crate) mod stack_schedulers;
pub(crate) mod stacks;
#[cfg(test)]
mod tests;
mod user_api;
pub(crate) mod users;
pub(crate) mod withdrawals;

use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::lock::Mutex;
use libprocess::http::{Access, Request, Response};
use libprocess::prelude::*;
use mesos_access::balancers::{PUT_ROUTE, READ_ROUTE, REPORT_ROUTE};
use mesos_access::policy::Policy;
use mesos_access::security::Security;
use mesos_access::shares::{Slot, Slots};
use mesos_access::{Approver, messages};
use mesos_protocol::messages::schedulers;
use serde_json::json;

use crate::framework_state::records::RecordWriter;
use crate::http::redirect;
use crate::replicated::Replica;
use agents::EnforcingAgents;
use balancers::reports::Reports;
use passwords::Passwords;
use publisher::Publisher;
use withdrawals::copies::{self, Copies};
use withdrawals::hold;

/// Requests in progress.
const MAX_RUNNING: usize = 64;

/// Serves one route on the leader.
type Handler = fn(Services, Request) -> BoxFuture<'static, Result<Response, Response>>;

const ROUTES: &[(&str, Access, &str, Handler)] = &[
    (
        "/master/auth",
        Access::Read,
        "/whoami: the caller's grants; /can-i?action=&object=&role=&user=: a decision",
        auth::serve,
    ),
    ("/master/auth/logout", Access::Write, "for `mesos logout`: ends the caller's login", logouts::end),
    (
        "/master/auth/password",
        Access::Write,
        "POST {\"password\", \"current\"?, \"name\"?}: sets a password",
        auth::password,
    ),
    (
        "/master/auth/token",
        Access::Write,
        "POST {\"name\", \"lifetime_seconds\", \"user\"?}: a token that can only call the actors of one stack",
        call_tokens::api::issue,
    ),
    ("/master/auth/tokens", Access::Read, "the caller's valid tokens, or all for an administrator", call_tokens::api::list),
    ("/master/auth/tokens/revoke", Access::Write, "POST {\"id\"}: revokes a token", call_tokens::api::revoke),
    (READ_ROUTE, Access::Write, "for `mesos lb`: reads the load balancers' secrets", balancers::read),
    (PUT_ROUTE, Access::Write, "for `mesos lb`: stores a secret of the load balancers", balancers::put),
    (REPORT_ROUTE, Access::Write, "for `mesos lb`: reports the state of its certificates", balancers::report),
    (schedulers::NAMESPACES_ROUTE, Access::Read, "?name=: where a framework stores its state", stack_schedulers::namespaces),
    (
        schedulers::FORGET_ROUTE,
        Access::Write,
        "POST {\"namespace\"}: frees a removed framework's namespace",
        stack_schedulers::forget,
    ),
    (
        stacks::DESTROY_ROUTE,
        Access::Write,
        "for the services scheduler: deletes a stack's framework state, generated secrets and call tokens",
        stacks::destroy,
    ),
    ("/master/secrets", Access::Read, "the names of the secrets", secrets::api::list),
    ("/master/secrets/put", Access::Write, "POST {\"name\", \"value\" in base64}: stores a secret", secrets::api::put),
    ("/master/secrets/remove", Access::Write, "POST {\"name\"}: removes a secret", secrets::api::remove),
    ("/master/users", Access::Read, "the users and their grants", user_api::list),
    ("/master/users/add", Access::Write, "POST {\"name\", \"password\"?, \"grants\"?}: adds a user", user_api::add),
    ("/master/users/remove", Access::Write, "POST {\"name\", \"disable_policy\"?}: removes a user", user_api::remove),
    ("/master/users/grant", Access::Write, "POST {\"name\", \"grants\"}: adds grants", user_api::grant),
    ("/master/users/revoke", Access::Write, "POST {\"name\", \"grants\"}: removes grants", user_api::revoke),
];

#[derive(Clone)]
pub(crate) struct Args {
    pub(crate) replica: Replica,
    pub(crate) root_submissions: bool,
    /// `None` without a work directory.
    pub(crate) withdrawals_file: Option<PathBuf>,
    pub(crate) enforcing_agents: EnforcingAgents,
}

/// What handlers share.
#[derive(Clone)]
pub(crate) struct Services {
    node: Node,
    replica: Replica,
    passwords: Passwords,
    vault: secrets::Vault,
    /// Hold the lock from reading the records of call tokens until their commit has ended.
    token_writer: Arc<Mutex<RecordWriter>>,
    /// The same for the records of logouts.
    logout_writer: Arc<Mutex<RecordWriter>>,
    /// The same for withdrawals. Take it last.
    withdrawal_writer: Arc<Mutex<RecordWriter>>,
    balancer_reports: Arc<parking_lot::Mutex<Reports>>,
}

#[derive(Debug)]
pub(crate) enum Message {
    Node(Sender, messages::Request),
    Http(Handler, Request, Reply<Response>),
    Finished(Slot),
    RefreshDue,
    Withdrawals(copies::Event),
}

pub(crate) struct Server {
    services: Services,
    publisher: Publisher,
    copies: Copies,
    enforcing_agents: EnforcingAgents,
    /// The number of edits in the policy that the gate has.
    enforced: u64,
    running: Slots,
}

/// Makes this master's gate enforce the policy in its replica. Returns its number of edits.
pub(crate) fn enforce(node: &Node, replica: &Replica) -> u64 {
    crate::identities::enforce(node, replica);
    // No entry is applied during the read, so an older policy cannot overwrite a newer one.
    replica.read(|state| {
        let users = &state.access.users;
        let (security, mut policy) = (Security::of(node), Policy::default());
        policy.enforced = users.are_enforced(security.requires_users());
        policy.users = users.changed_since(0);
        // In this order, no request meets a restored policy without its hold.
        if hold::is_on(state) {
            security.hold_users();
            security.set_policy(policy);
        } else {
            security.set_policy(policy);
            security.admit_users();
        }
        users.edits()
    })
}

impl Actor for Server {
    type Args = Args;
    type Message = Message;

    async fn start(
        Args { replica, root_submissions, withdrawals_file, enforcing_agents }: Args,
        ctx: &mut Context<Self>,
    ) -> Result<Self, Exit> {
        let node = ctx.node();
        let enforced = enforce(&node, &replica);
        let passwords = Passwords::new(replica.clone());
        passwords.accept_logins(&node);
        ctx.port(Message::Node);
        ctx.port_for(&[Role::Master, Role::Agent], |sender, request| {
            Message::Withdrawals(copies::Event::Agent(sender, request))
        });
        for &(path, access, help, handler) in ROUTES {
            ctx.route(path, access, help, move |request, reply| Message::Http(handler, request, reply));
        }
        // A stack's scheduler asks whether its framework has a leader.
        node.admit_enrolled(schedulers::ROUTE, libprocess::Role::Framework);
        node.admit_key_holders(schedulers::ROUTE, libprocess::Role::Framework);
        for route in ["/master/secrets/put", stacks::TEARDOWN_ROUTE, stacks::DESTROY_ROUTE] {
            node.admit_enrolled(route, libprocess::Role::Framework);
            node.admit_key_holders(route, libprocess::Role::Framework);
        }
        ctx.every(secs(1), "refresh", || Message::RefreshDue);
        let publisher = Publisher::new(&Security::of(&node), root_submissions);
        let vault = secrets::Vault::new(node.clone(), replica.clone());
        let token_writer = Arc::new(Mutex::new(RecordWriter::new(&node, replica.clone(), call_tokens::NAMESPACE)));
        let logout_writer = Arc::new(Mutex::new(RecordWriter::new(&node, replica.clone(), logouts::NAMESPACE)));
        let withdrawal_writer = Arc::new(Mutex::new(RecordWriter::new(&node, replica.clone(), withdrawals::NAMESPACE)));
        let services = Services {
            node,
            replica,
            passwords,
            vault,
            token_writer,
            logout_writer,
            withdrawal_writer,
            balancer_reports: Arc::default(),
        };
        Ok(Server {
            services,
            publisher,
            copies: Copies::new(withdrawals_file),
            enforcing_agents,
            enforced,
            running: Slots::new("requests in progress", MAX_RUNNING),
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Services { node, replica, passwords, .. } = &self.services;
        match message {
            Message::Node(sender, messages::Request::Watch { known, reply }) => {
                if known.is_some() {
                    self.enforcing_agents.record(&sender, ctx.clock().now());
                }
                self.publisher.watch(&sender, known, reply, replica, ctx.clock().now());
            }
            Message::Node(sender, messages::Request::CheckPassword { name, password, source, reply }) => {
                let checking = passwords.check_for(node, &sender, &name, &password.0, source);
                node.spawn_future(async move { reply.send(checking.await) });
            }
            Message::Node(_, messages::Request::LogFormat { reply }) => reply.send(log::FORMAT),
            Message::Node(..) => {}
            Message::Http(handler, request, reply) => self.serve(handler, request, reply, ctx),
            Message::Finished(slot) => {
                drop(slot);
                self.refresh(ctx);
            }
            Message::RefreshDue => {
                self.services.balancer_reports.lock().publish(node);
                self.copies.refresh(&self.services);
                self.copies.check_hold(&self.services, ctx);
                self.refresh(ctx);
            }
            Message::Withdrawals(event) => self.copies.handle(event, &self.services, ctx),
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let requests = self.running.used();
        Inspection(json!({ "edits": self.enforced, "watchers": self.publisher.watchers(), "requests": requests }))
    }
}

impl Server {
    fn refresh(&mut self, ctx: &Context<Self>) {
        let Services { node, replica, .. } = &self.services;
        let has_hold_changed = replica.read(hold::is_on) != Security::of(node).holds_users();
        if has_hold_changed || replica.read(|state| state.access.users.edits()) != self.enforced {
            self.enforced = enforce(node, replica);
        }
        self.publisher.refresh(replica, ctx.clock().now());
        self.services.vault.maintain();
    }

    fn serve(&mut self, handler: Handler, request: Request, reply: Reply<Response>, ctx: &mut Context<Self>) {
        let status = self.services.replica.status();
        if !status.leading {
            return reply.send(redirect::to_leader(&status, &request));
        }
        let slot = match self.running.take(&Approver::of(&self.services.node, &request)) {
            Ok(slot) => slot,
            Err(why) => return reply.send(Response::error(503, &why)),
        };
        let serving = handler(self.services.clone(), request);
        let serving = async move { reply.send(serving.await.unwrap_or_else(|refusal| refusal)) };
        // The caller's deadline must not cut a commit short.
        ctx.without_deadline(|ctx| ctx.pipe(serving, |()| Message::Finished(slot)));
    }
}

/// Reads the JSON body of a `POST` to exactly the route's path.
pub(crate) fn body<T: serde::de::DeserializeOwned>(request: &Request) -> Result<T, Response> {
    if !request.rest.is_empty() {
        return Err(redirect::unserved(request));
    }
    mesos_http::require_method(request, &["POST"])?;
    serde_json::from_slice(&request.body).map_err(|error| Response::error(400, &format!("the body is invalid: {error}")))
}
