//! Serves operator requests. A write is answered once the registry or the agent has stored it.

use std::time::Duration;

use libprocess::prelude::*;
use libprocess::{
    collections::{Collect, LookupMap},
    http::{Access, Request, Response},
};
use mesos_access::Approver;
use mesos_access::shares::{Slot, Slots};
use mesos_allocator::{Allocator, Error};
use mesos_http::legacy::jsonp;
use mesos_v1::Encoding;
use mesos_v1::master::{Call, call::Type};

use super::{Leader, Message};
use crate::access::stacks;
use crate::allocator::Query;
use crate::operator::calls::{self, Action};
use crate::operator::endpoints::{ENDPOINTS, Endpoint};
use crate::operator::{Refusal, reads, schedulers, trusted};
use crate::registrar::policy::Edit;

/// Maximum number of requests that wait for the registry, an agent or the allocator.
const MAX_WAITING: usize = 1024;

/// After this time without the agent's result, an operation is reported as accepted.
const AGENT_TIMEOUT: Duration = secs(10);

#[derive(Debug)]
pub(crate) enum Event {
    Request(&'static Endpoint, Request, Reply<Response>),
    PeerFrameworks(Request, Reply<Response>),
    StackTeardown(Request, Reply<Response>),
    Refused(Response, Reply<Response>),
    QuotasChecked(u64, Result<Edit, Refusal>),
    AgentSlow(u64),
}

pub(super) struct Requests {
    waiting: Slots,
    /// Writes by ticket, with their status on success.
    writes: LookupMap<u64, (Reply<Response>, u16, Slot)>,
    last_ticket: u64,
    /// They travel with the next facts, so the allocator answers from the current state.
    pub(super) queries: Vec<Query>,
}

impl Default for Requests {
    fn default() -> Requests {
        let waiting = Slots::new("waiting operator requests", MAX_WAITING);
        Requests { waiting, writes: LookupMap::new(), last_ticket: 0, queries: Vec::new() }
    }
}

impl Requests {
    pub(super) fn finish(&mut self, ticket: u64, outcome: Result<(), Refusal>, ctx: &mut Context<Leader>) {
        ctx.cancel(("operation", ticket));
        if let Some((reply, status, _slot)) = self.writes.remove(&ticket) {
            reply.send(outcome.map_or_else(Into::into, |()| mesos_http::empty(status)));
        }
    }

    fn admit(&self, caller: &Approver) -> Result<Slot, Refusal> {
        self.waiting.take(caller).map_err(|why| Refusal::new(503, why))
    }

    fn query(
        &mut self,
        caller: Approver,
        reply: Reply<Response>,
        read: impl FnOnce(&Allocator, Duration, &Approver) -> Response + Send + 'static,
    ) {
        match self.admit(&caller) {
            Ok(slot) => self.queries.push(Query::new(reply, move |allocator, now| {
                drop(slot);
                read(allocator, now, &caller)
            })),
            Err(refusal) => reply.send(refusal.into()),
        }
    }
}

impl Leader {
    /// Adds the routes, and applies the flags that concern the master.
    pub(super) fn start_operator(&mut self, ctx: &mut Context<Self>) {
        for endpoint in ENDPOINTS {
            ctx.route(&format!("/master/{}", endpoint.name), endpoint.access(), endpoint.help, move |request, reply| {
                Message::OperatorEvent(Event::Request(endpoint, request, reply))
            });
        }
        let help = "for frameworks, over QUIC: the trusted frameworks, with their addresses";
        ctx.route("/master/peer-frameworks", Access::Open, help, |request, reply| {
            Message::OperatorEvent(Event::PeerFrameworks(request, reply))
        });
        let help = "for the services scheduler: tears down the framework of a stack that is being removed";
        ctx.route(stacks::TEARDOWN_ROUTE, Access::Write, help, |request, reply| {
            Message::OperatorEvent(Event::StackTeardown(request, reply))
        });
        let (flags, master) = (&self.args.policy, &mut self.master);
        let agents = master.state.recovered.len() as f64;
        master.ignored_conditions.clone_from(&flags.ignored_agent_conditions);
        master.allowed_roles = flags.allowed_roles();
        master.removals.interval = flags.agent_removal_rate_limit;
        master.removals.recovery_limit =
            flags.recovery_agent_removal_limit.map(|percent| (agents * percent / 100.0) as usize);
        if master.state.policy.weights.is_empty() && !flags.weights.is_empty() {
            master.edit(Edit::Weights(flags.weights.iter().cloned().collect_map()), None);
        }
    }

    pub(super) fn on_operator_event(&mut self, event: Event, ctx: &mut Context<Self>) {
        match event {
            Event::Request(endpoint, request, reply) => self.on_endpoint(endpoint, request, reply, ctx),
            Event::PeerFrameworks(request, reply) => reply.send(trusted::peers(&ctx.node(), &self.master.state, &request)),
            Event::StackTeardown(request, reply) => {
                let result = stacks::tear_down(&ctx.node(), &self.args.replica, &mut self.master, &request);
                reply.send(result.unwrap_or_else(|refusal| refusal));
            }
            Event::Refused(response, reply) => reply.send(response),
            Event::QuotasChecked(ticket, Ok(edit)) => self.master.edit(edit, Some(ticket)),
            Event::QuotasChecked(ticket, Err(refusal)) => self.requests.finish(ticket, Err(refusal), ctx),
            Event::AgentSlow(ticket) => self.requests.finish(ticket, Ok(()), ctx),
        }
    }

    fn on_endpoint(
        &mut self,
        endpoint: &'static Endpoint,
        mut request: Request,
        reply: Reply<Response>,
        ctx: &mut Context<Self>,
    ) {
        if let Err(response) = mesos_http::require_method(&request, endpoint.methods) {
            return reply.send(response);
        }
        if !request.rest.is_empty() && request.method != "DELETE" {
            return reply.send(Response::error(404, &format!("no endpoint at {}; /help lists the endpoints", request.path)));
        }
        if request.method == "GET" {
            return self.read_endpoint(endpoint, request, reply, &ctx.node());
        }
        let node = ctx.node();
        let admitted = async move {
            match node.require_write(&mut request).await.and_then(|()| endpoint.call(&request)) {
                Ok(call) => Message::Operator { call: Box::new(call), request, reply },
                Err(response) => Message::OperatorEvent(Event::Refused(response, reply)),
            }
        };
        ctx.pipe(admitted, |message| message);
    }

    fn read_endpoint(&mut self, endpoint: &Endpoint, request: Request, reply: Reply<Response>, node: &Node) {
        let (state, approver) = (&self.master.state, self.master.approver_of(&request));
        let policy = reads::visible(&state.policy, &approver);
        let response = match endpoint.name {
            "quota" => mesos_http::reply(Encoding::Json, &reads::quota(&policy)),
            "weights" => Response::json(&reads::weights(&policy)),
            "maintenance/schedule" => mesos_http::reply(Encoding::Json, &reads::schedule(&policy)),
            "maintenance/status" => mesos_http::reply(Encoding::Json, &reads::maintenance_status(state, &approver)),
            "trusted-frameworks" => Response::json(&trusted::frameworks(node, state, &request)),
            "scheduler" => schedulers::locate(node, state, &request).unwrap_or_else(|refusal| refusal),
            "why" => match reads::question(&request, state, &approver) {
                Ok(question) => {
                    return self.requests.query(approver, reply, move |allocator, now, caller| {
                        reads::why(allocator, &question, now, caller)
                    });
                }
                Err(refusal) => refusal.into(),
            },
            _ => {
                let (quotas, allowed) = (policy.quotas, self.master.allowed_roles.clone());
                let read = move |allocator: &Allocator, _, caller: &Approver| {
                    jsonp(&request, Response::json(&reads::roles(allocator, &allowed, &quotas, caller)))
                };
                return self.requests.query(approver, reply, read);
            }
        };
        reply.send(jsonp(&request, response));
    }

    /// Answers a call of the operator API. A writing call has passed `Node::require_write`.
    pub(super) fn on_operator(&mut self, call: Call, request: &Request, reply: Reply<Response>, ctx: &mut Context<Self>) {
        let (kind, encoding) = (call.r#type.unwrap_or(Type::Unknown), mesos_http::accepted(request).unwrap_or_default());
        let approver = self.master.approver_of(request);
        if kind == Type::GetRoles {
            let allowed = self.master.allowed_roles.clone();
            return self.requests.query(approver, reply, move |allocator, _, caller| {
                mesos_http::reply(encoding, &reads::get_roles(allocator, &allowed, caller))
            });
        }
        if let Some(response) = reads::response(kind, &self.master.state, &approver) {
            return reply.send(mesos_http::reply(encoding, &response));
        }
        if let Some(caller) = request.restricted_user() {
            return reply.send(caller.refuse("change the cluster"));
        }
        let parsed = calls::parse(call, &self.master.state.policy, self.master.moment.epoch);
        let parsed = parsed.and_then(|action| action.with_deadline(request.query.get("deadline"))).map_err(Refusal::from);
        let (slot, action) = match self.requests.admit(&approver).and_then(|slot| Ok((slot, parsed?))) {
            Ok(admitted) => admitted,
            Err(refusal) => return reply.send(refusal.into()),
        };
        if let Err(denied) = self.master.authorize_call(request, &action) {
            tracing::info!(target: "audit", call = ?kind, caller = request.describe_caller(), "denied");
            return reply.send(denied.into());
        }
        mesos_http::security::audit(request, "operator call", format_args!("{kind:?} {}", action.object()));
        self.requests.last_ticket += 1;
        let ticket = self.requests.last_ticket;
        let status = if matches!(action, Action::Convert(..)) { 202 } else { 200 };
        self.requests.writes.insert(ticket, (reply, status, slot));
        if let Err(refusal) = self.run_action(action, request, ticket, ctx) {
            self.requests.finish(ticket, Err(refusal), ctx);
        }
    }

    fn run_action(
        &mut self,
        action: Action,
        request: &Request,
        ticket: u64,
        ctx: &mut Context<Self>,
    ) -> Result<(), Refusal> {
        match &action {
            Action::Edit(Edit::Weights(weights)) => self.master.allowed_roles.check(weights.keys())?,
            Action::Quotas { quotas, .. } => {
                // A role that has left the list can still lose its quota.
                let set = quotas.iter().filter(|(_, quota)| **quota != Default::default());
                self.master.allowed_roles.check(set.map(|(role, _)| role))?;
            }
            _ => {}
        }
        match action {
            Action::Convert(agent, operation) => {
                let principal = request.principal.as_ref().and_then(|principal| principal.value.as_deref());
                let approver = self.master.approver_of(request);
                self.master.convert_unused(&agent, operation, principal, &approver, ticket)?;
                ctx.after(AGENT_TIMEOUT, ("operation", ticket), Message::OperatorEvent(Event::AgentSlow(ticket)));
            }
            Action::Edit(edit) => {
                edit.agent().map_or(Ok(()), |id| self.master.require_agent(id))?;
                if let Edit::Reactivate(id) = &edit {
                    if self.master.override_exclusion(id) {
                        self.requests.finish(ticket, Ok(()), ctx);
                        return Ok(());
                    }
                    self.master.cancel_graceful_drain(id);
                }
                self.master.edit(edit, Some(ticket));
            }
            Action::Quotas { quotas, force, overcommitted } => {
                let (reply, checked) = Reply::pair();
                self.requests.queries.push(Query::new(reply, move |allocator, _| {
                    let configs: Vec<_> = quotas.iter().map(|(role, quota)| (role.clone(), quota.config())).collect();
                    match allocator.check_quotas(&configs, force) {
                        Ok(()) => Ok(Edit::Quotas(quotas)),
                        Err(error @ Error::GuaranteesAboveCapacity { .. }) => {
                            Err(Refusal::new(overcommitted, error.to_string()))
                        }
                        Err(error) => Err(error.to_string().into()),
                    }
                }));
                ctx.pipe(checked, move |outcome| {
                    let outcome = outcome.unwrap_or_else(|_| Err(Refusal::new(503, "the allocator is restarting; retry")));
                    Message::OperatorEvent(Event::QuotasChecked(ticket, outcome))
                });
            }
            Action::MarkGone(id) if self.master.state.gone.contains_key(&id) => self.requests.finish(ticket, Ok(()), ctx),
            Action::MarkGone(id) => self.master.mark_gone(&id, Some(ticket))?,
            Action::Teardown(id) => self.requests.finish(ticket, self.master.tear_down(&id), ctx),
        }
        Ok(())
    }
}
