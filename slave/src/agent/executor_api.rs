//! The v1 executor API, `POST /api/v1/executor`.
//!
//! Existing executors send no credentials, so the owner of the caller's socket authenticates them. With
//! `--authenticate_http_executors` they need their token too. Each event stream is a child actor,
//! which the rest of the agent treats as the executor.

use std::time::Duration;

use libprocess::{
    http::{Access, Request, Response},
    os::{blocking, process::Account},
    prelude::*,
};
use mesos_http::{RecordStream, StreamError, invalid};
use mesos_protocol::{
    agent::AgentInfo,
    ids::{ContainerId, ExecutorId, FrameworkId},
    messages::agent_executor::{ToAgent, ToExecutor},
    status::{Source, TaskStatus},
};
use mesos_v1::{
    convert,
    executor::{Call, Event, call::Type},
};

use super::{Agent, Message, updates::is_for_executors};
use crate::state::{Executor, PENDING_UPDATES_MAX, Phase};

const PATH: &str = "/api/v1/executor";

const HEARTBEAT_INTERVAL: Duration = mins(30);

pub(super) fn route(ctx: &mut Context<Agent>) {
    // This runs before the body is read. A browser, which sends `Origin`, acts for a web page and not for its user.
    ctx.node().authorize(PATH, |request| {
        let in_process = request.asker.is_none() && request.role.is_none();
        Box::pin(std::future::ready(
            (in_process || request.socket_owner().is_some()) && !request.headers.contains_key("origin"),
        ))
    });
    ctx.route(
        PATH,
        Access::Open,
        "POST: the v1 executor API, for executors in this host's network namespace",
        Message::ExecutorCall,
    );
}

fn wrong_user() -> Response {
    Response::error(403, "only the executor's user, the agent's user and root may act as this executor")
}

fn validate(status: &TaskStatus, executor_id: &ExecutorId) -> Result<(), Response> {
    if !is_for_executors(status.state) {
        Err(invalid(format_args!("an executor may not send {}", status.state)))
    } else if status.source != Some(Source::Executor) {
        Err(invalid("status.source must be SOURCE_EXECUTOR"))
    } else if status.executor_id.as_ref().is_some_and(|named| named != executor_id) {
        Err(invalid(format_args!("status.executor_id must be the caller's, {executor_id}")))
    } else {
        Ok(())
    }
}

fn decode(request: &Request) -> Result<Call, Response> {
    let call: Call = mesos_http::decode(request)?;
    if call.r#type == Some(Type::Unknown) {
        return Err(Response::error(501, "the call's type is UNKNOWN"));
    }
    Ok(call)
}

impl Agent {
    pub(super) async fn on_executor_call(&mut self, request: Request, reply: Reply<Response>, ctx: &mut Context<Self>) {
        let (executor, call) = match decode(&request).and_then(|call| Ok((self.caller(&call)?, call))) {
            Ok(found) => found,
            Err(response) => return reply.send(response),
        };
        let container_id = executor.container_id.clone();
        if request
            .principal
            .as_ref()
            .and_then(|principal| principal.claims.get("cid"))
            .is_some_and(|id| id != container_id.as_str())
        {
            self.metrics.refused_executors.increment();
            return reply.send(Response::error(403, "the token belongs to another executor"));
        }
        let allowed = [Some(0), Some(nix::unistd::geteuid().as_raw()), executor.uid];
        if request.socket_owner().is_none_or(|owner| allowed.contains(&Some(owner))) {
            return reply
                .send(self.apply_executor_call(call, &container_id, &request, ctx).await.unwrap_or_else(|refusal| refusal));
        }
        match executor.config.user.clone().filter(|_| executor.uid.is_none() && self.args.host.system.can_switch_user()) {
            Some(user) => ctx.pipe(blocking::run(move || Account::named(&user)), move |account| {
                Message::ExecutorUid(container_id, account.ok().map(|account| account.uid), request, reply)
            }),
            None => {
                self.metrics.refused_executors.increment();
                reply.send(wrong_user());
            }
        }
    }

    pub(super) async fn on_executor_uid(
        &mut self,
        container_id: &ContainerId,
        uid: Option<u32>,
        request: Request,
        reply: Reply<Response>,
        ctx: &mut Context<Self>,
    ) {
        let Some(executor) = self.state.executor_mut(container_id).filter(|_| uid.is_some()) else {
            return reply.send(wrong_user());
        };
        executor.uid = uid;
        self.on_executor_call(request, reply, ctx).await;
    }

    fn caller(&self, call: &Call) -> Result<&Executor, Response> {
        if self.phase == super::Phase::Recovering && self.state.frameworks.is_empty() {
            return Err(Response::error(503, "Agent has not finished recovery"));
        }
        let framework_id = FrameworkId::try_from(call.framework_id.clone().unwrap_or_default()).map_err(invalid)?;
        let executor_id = ExecutorId::try_from(call.executor_id.clone().unwrap_or_default()).map_err(invalid)?;
        let framework =
            self.state.frameworks.get(&framework_id).ok_or_else(|| Response::error(400, "Framework cannot be found"))?;
        let executor =
            framework.executors.get(&executor_id).ok_or_else(|| Response::error(400, "Executor cannot be found"))?;
        if !executor.is_custom() {
            return Err(Response::error(403, "this executor is built in; only custom executors use this API"));
        }
        Ok(executor)
    }

    async fn apply_executor_call(
        &mut self,
        call: Call,
        container_id: &ContainerId,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<Response, Response> {
        let message = convert::to_agent(call, container_id.clone()).map_err(invalid)?;
        let unsubscribed = || Response::error(403, "Executor is not subscribed");
        let executor = self.state.executor_mut(container_id).ok_or_else(unsubscribed)?;
        let stream = executor.outbox.receiver().filter(|_| executor.http).cloned();
        match &message {
            ToAgent::Heartbeat => return Ok(mesos_http::empty(202)),
            ToAgent::Register { executor_id, unacknowledged_updates, .. } => {
                unacknowledged_updates.iter().try_for_each(|status| validate(status, executor_id))?;
                let (records, response) = RecordStream::open(mesos_http::accepted(request)?);
                let agent = AgentInfo { id: self.membership.agent_id.clone(), ..AgentInfo::clone(&self.args.info) };
                let name = format!("executor-stream({container_id}.{:08x})", ctx.random().bits() as u32);
                let spawned = ctx.spawn::<EventStream>(name, EventStream { records, agent }).await;
                let new = spawned.map_err(|error| Response::error(503, &error.to_string()))?.pin();
                let refused = executor.destroying || executor.phase() == Phase::Terminated;
                executor.http |= !refused;
                self.on_authenticated(&new, message, ctx);
                match stream {
                    _ if refused => ctx.finish_child(&new),
                    Some(old) => ctx.stop_child(&old),
                    None => {}
                }
                return Ok(response);
            }
            ToAgent::Update { status } => {
                validate(status, &executor.info.executor_id)?;
                let key = (executor.config.framework_id.clone(), status.task_id.clone());
                if self.state.task(&key).is_some_and(|entry| entry.is_backlogged(status)) {
                    let why = format!(
                        "the scheduler has not acknowledged {PENDING_UPDATES_MAX} updates of this task; retry later"
                    );
                    return Err(Response::error(503, &why));
                }
            }
            ToAgent::Message { .. } | ToAgent::Exiting => {}
        }
        self.on_authenticated(&stream.ok_or_else(unsubscribed)?, message, ctx);
        Ok(mesos_http::empty(202))
    }
}

/// Writes one executor's events, so that a slow reader delays nobody else.
#[derive(Clone)]
struct EventStream {
    records: RecordStream,
    agent: AgentInfo,
}

impl Actor for EventStream {
    type Args = EventStream;
    type Message = ToExecutor;

    async fn start(stream: EventStream, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.every(HEARTBEAT_INTERVAL, "heartbeat", || ToExecutor::Heartbeat);
        // Writing this heartbeat fails, which ends the actor.
        ctx.pipe(stream.records.closed(), |()| ToExecutor::Heartbeat);
        Ok(stream)
    }

    async fn handle(&mut self, message: ToExecutor, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let mut event = Event::from(&message);
        if let Some(subscribed) = &mut event.subscribed {
            subscribed.agent_info = Some(Box::new(mesos_http::model::agent_info(&self.agent)));
        }
        let sent = self.records.send(&ctx.node(), &event);
        sent.await.map_err(|error| if error == StreamError::Closed { Exit::Normal } else { Exit::failed(error) })
    }
}
