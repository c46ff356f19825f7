//! The master's HTTP endpoints. The actor `views` serves the operator API and the legacy read endpoints.
//!
//! A read takes a [`Snapshot`](crate::view::Snapshot) from the master and is rendered on a background thread. Identical
//! reads that wait together share one rendering. Reads of the whole cluster have their own queue, so they delay no page.

mod actor_control;
pub(crate) mod admin;
mod agent_proxy;
mod api;
mod body;
pub(crate) mod events;
pub(crate) mod files;
pub(crate) mod foreign_agents;
pub(crate) mod framework_proxy;
mod json;
pub(crate) mod kill;
pub(crate) mod paths;
mod query;
pub(crate) mod redirect;
mod registry;
mod terminal;
pub(crate) mod ui;
mod v1;

use std::collections::VecDeque;
use std::sync::Arc;

use libprocess::http::{Access, Request, Response};
use libprocess::metrics::Counter;
use libprocess::prelude::*;
use mesos_access::shares::{Slot, Slots};
use mesos_http::acl::Approver;
use mesos_http::model::Detail;

use crate::access::agents::EnforcingAgents;
use crate::{Flags, master_actor, view};
use body::{Body, Budget};
use paths::Endpoint;
use query::{Process, Query};

/// Requests in progress. More are refused.
const REQUESTS_MAX: usize = 1_000;

#[derive(Clone)]
pub(crate) struct Args {
    pub(crate) master: Pid<master_actor::Message>,
    pub(crate) events: Pid<events::Message>,
    pub(crate) flags: Flags,
    pub(crate) domain: Option<mesos_protocol::agent::Domain>,
    pub(crate) filters_gpus: bool,
    pub(crate) enforcing_agents: EnforcingAgents,
    /// The time of the latest restore or recovery, since the Unix epoch.
    pub(crate) restored_at: Option<std::time::Duration>,
}

type Read = (Query, Detail, Approver);

/// A rendered read, and the sequence number of the first event after it.
type Rendered = Result<(Arc<Body>, u64), Response>;

#[derive(Debug)]
pub(crate) enum Message {
    Legacy(Endpoint, Request, Reply<Response>),
    Api(Request, Reply<Response>),
    Ui(Request, Reply<Response>),
    Sections(Request, Reply<Response>),
    Capacity(Request, Reply<Response>),
    Reservations(Request, Reply<Response>),
    AgentProxy(Request, Reply<Response>),
    FrameworkProxy(Request, Reply<Response>),
    OpenTerminal(Request, Reply<Response>),
    TerminalInput(Request, Reply<Response>),
    ControlActor(Request, Reply<Response>),
    Responded(Slot),
    Render(Query, Detail, Approver, Reply<Rendered>),
    /// The queue with this index has finished a read.
    Rendered(usize),
}

impl Message {
    fn request(&self) -> Option<&Request> {
        match self {
            Message::Legacy(_, request, _)
            | Message::Api(request, _)
            | Message::Ui(request, _)
            | Message::Sections(request, _)
            | Message::Capacity(request, _)
            | Message::Reservations(request, _)
            | Message::AgentProxy(request, _)
            | Message::FrameworkProxy(request, _)
            | Message::OpenTerminal(request, _)
            | Message::TerminalInput(request, _)
            | Message::ControlActor(request, _) => Some(request),
            Message::Responded(_) | Message::Render(..) | Message::Rendered(_) => None,
        }
    }
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<(Read, Vec<Reply<Rendered>>)>,
    busy: bool,
}

pub(crate) struct Views {
    services: Services,
    process: Arc<Process>,
    /// For small and for large reads.
    queues: [Queue; 2],
    budget: Budget,
    requests: Slots,
    shared_reads: Counter,
}

/// What a request in progress calls on.
#[derive(Clone)]
struct Services {
    node: Node,
    views: Pid<Message>,
    master: Pid<master_actor::Message>,
    events: Pid<events::Message>,
    enforcing_agents: EnforcingAgents,
    terminals: terminal::Terminals,
}

impl Services {
    async fn read(&self, query: Query, request: &Request) -> Result<Response, Response> {
        let approver = Approver::of(&self.node, request);
        let (body, _) = call(&self.views, |reply| Message::Render(query, Detail::of(request), approver, reply)).await??;
        Ok(body.respond(&self.node, request).await)
    }
}

/// Sends a request to another actor of the leader. The HTTP server limits the time.
async fn call<M: Send + 'static, T: Send + 'static>(to: &Pid<M>, make: impl FnOnce(Reply<T>) -> M) -> Result<T, Response> {
    let (reply, answer) = Reply::pair();
    to.send(make(reply)).await.map_err(|_| interrupted())?;
    answer.await.map_err(|_| interrupted())
}

/// Another node's refusal, without its headers and content type.
fn as_text(refusal: &Response) -> Response {
    Response::error(refusal.status, String::from_utf8_lossy(&refusal.body).trim())
}

fn interrupted() -> Response {
    Response::error(503, "the master restarted or lost its leadership during this request; retry")
}

/// Responds with 503 if the actor stops first.
struct Responder(Option<Reply<Response>>);

impl Drop for Responder {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(|reply| reply.send(interrupted()));
    }
}

impl Responder {
    async fn run(mut self, work: impl Future<Output = Result<Response, Response>>) {
        let Some(work) = self.0.as_ref().map(|reply| reply.while_wanted(work)) else { return };
        if let Some(Ok(response) | Err(response)) = work.await
            && let Some(reply) = self.0.take()
        {
            reply.send(response);
        }
    }
}

impl Actor for Views {
    type Args = Args;
    type Message = Message;

    async fn start(
        Args { master, events, flags, domain, filters_gpus, enforcing_agents, restored_at }: Args,
        ctx: &mut Context<Self>,
    ) -> Result<Self, Exit> {
        for (path, endpoint, help) in paths::READS {
            ctx.route(path, Access::Read, help, move |request, reply| Message::Legacy(endpoint, request, reply));
        }
        ctx.route(paths::API, Access::Read, "POST: the v1 operator API; calls that write need write access", Message::Api);
        ctx.route(ui::PATH, Access::Read, "pages of lists for the web UI", Message::Ui);
        let help = "for frameworks, over QUIC: the sections that their web UIs link to";
        ctx.route(ui::SECTIONS, Access::Open, help, Message::Sections);
        let help = "for trusted frameworks, over QUIC: the agents with their unused resources";
        ctx.route(ui::CAPACITY, Access::Open, help, Message::Capacity);
        let help = "for frameworks, over QUIC: the reservations that have a label, with their tasks";
        ctx.route(ui::RESERVATIONS, Access::Open, help, Message::Reservations);
        let help = "an agent's files and usage: /master/agent/<id>/files/read?path=";
        ctx.route(agent_proxy::PATH, Access::Read, help, Message::AgentProxy);
        let help = "a trusted framework's web UI and API: /master/framework/<id>/<path>";
        ctx.route(framework_proxy::PATH, Access::Read, help, Message::FrameworkProxy);
        ctx.route(terminal::OPEN, Access::Write, "POST: opens the web UI's terminal into a task", Message::OpenTerminal);
        ctx.route(terminal::INPUT, Access::Write, "POST: types into a terminal, or resizes it", Message::TerminalInput);
        let help =
            "POST {\"node\", \"actor\", \"suspended\"}: suspends or resumes an actor, for a user who is an administrator";
        ctx.route(actor_control::PATH, Access::Write, help, Message::ControlActor);
        let node = ctx.node();
        Ok(Views {
            process: Arc::new(Process::new(&node, flags, domain, filters_gpus, restored_at)),
            queues: Default::default(),
            budget: Budget::default(),
            requests: Slots::new("requests in progress", REQUESTS_MAX),
            shared_reads: node.metrics().counter("master/http_cache_hits"),
            services: Services { node, views: ctx.me(), master, events, enforcing_agents, terminals: Default::default() },
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let services = self.services.clone();
        let caller = message.request().map(|request| Approver::of(&services.node, request)).unwrap_or_default();
        match message {
            Message::Legacy(endpoint, request, reply) => {
                self.serve(
                    &caller,
                    reply,
                    ctx,
                    async move { services.read(Query::parse(endpoint, &request)?, &request).await },
                );
            }
            Message::Api(request, reply) => self.serve(&caller, reply, ctx, api::serve(services, request)),
            Message::Ui(request, reply) => self.serve(&caller, reply, ctx, ui::serve(services, request)),
            Message::Sections(request, reply) => self.serve(&caller, reply, ctx, ui::sections(services, request)),
            Message::Capacity(request, reply) => self.serve(&caller, reply, ctx, ui::capacity(services, request)),
            Message::Reservations(request, reply) => self.serve(&caller, reply, ctx, ui::reservations(services, request)),
            Message::AgentProxy(request, reply) => self.serve(&caller, reply, ctx, agent_proxy::serve(services, request)),
            Message::FrameworkProxy(request, reply) => {
                self.serve(&caller, reply, ctx, framework_proxy::serve(services.node, request))
            }
            Message::OpenTerminal(request, reply) => self.serve(&caller, reply, ctx, terminal::open(services, request)),
            Message::TerminalInput(request, reply) => self.serve(&caller, reply, ctx, terminal::input(services, request)),
            Message::ControlActor(request, reply) => {
                let name = services.views.address().name.to_string();
                self.serve(&caller, reply, ctx, actor_control::serve(services.node, name, request));
            }
            Message::Responded(slot) => drop(slot),
            Message::Render(query, detail, approver, reply) => self.enqueue((query, detail, approver), reply, ctx),
            Message::Rendered(queue) => {
                self.queues[queue].busy = false;
                self.render_next(queue, ctx);
            }
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({
            "requests": self.requests.used(),
            "queued_small_reads": self.queues[0].waiting.len(),
            "queued_large_reads": self.queues[1].waiting.len(),
            "unsent_bytes": self.budget.used(),
        }))
    }
}

impl Views {
    fn serve(
        &mut self,
        caller: &Approver,
        reply: Reply<Response>,
        ctx: &mut Context<Self>,
        work: impl Future<Output = Result<Response, Response>> + Send + 'static,
    ) {
        match self.requests.take(caller) {
            Ok(slot) => ctx.pipe(Responder(Some(reply)).run(work), |()| Message::Responded(slot)),
            Err(why) => reply.send(Response::error(503, &why)),
        }
    }

    fn enqueue(&mut self, read: Read, reply: Reply<Rendered>, ctx: &mut Context<Self>) {
        let queue = usize::from(read.0.is_large());
        let waiting = &mut self.queues[queue].waiting;
        waiting.retain_mut(|(_, replies)| {
            replies.retain(Reply::is_wanted);
            !replies.is_empty()
        });
        match waiting.iter_mut().find(|(queued, _)| *queued == read) {
            Some((_, replies)) => {
                self.shared_reads.increment();
                replies.push(reply);
            }
            None => waiting.push_back((read, vec![reply])),
        }
        self.render_next(queue, ctx);
    }

    fn render_next(&mut self, index: usize, ctx: &mut Context<Self>) {
        let queue = &mut self.queues[index];
        let Some(((query, detail, approver), replies)) = queue.waiting.pop_front_if(|_| !queue.busy) else { return };
        queue.busy = true;
        let (Services { node, master, .. }, process, budget) =
            (self.services.clone(), self.process.clone(), self.budget.clone());
        let render = async move {
            let snapshot = call(&master, |reply| master_actor::Message::View(view::Request::Snapshot(reply))).await?;
            let work = move || {
                let snapshot = snapshot.visible_to(&approver);
                Ok((budget.admit(query.render(&process, &snapshot, detail))?, snapshot.next_event))
            };
            node.offload(work).await.map_err(|error| Response::error(503, &error.to_string()))?
        };
        let render_and_reply = async move {
            let rendered: Rendered = render.await;
            replies.into_iter().for_each(|reply| reply.send(rendered.clone()));
        };
        ctx.without_deadline(|ctx| ctx.pipe(render_and_reply, move |()| Message::Rendered(index)));
    }
}
