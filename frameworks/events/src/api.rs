//! The actor `api`: passes HTTP requests to a pool of handlers, and tells the node where back ends are.

mod calls;
mod handler;
mod openapi;

use std::{io, path::PathBuf, sync::Arc};

use libprocess::{
    Phase,
    http::{Access, Request, Response},
    membership::Seed,
    pool::Pool,
    prelude::*,
    router::Routing,
};
use mesos_access::{
    Caller,
    security::{Security, awaits_policy},
};

use self::{calls::Service, handler::Handler};
use crate::{Error, keys::Keys, membership, messages::ToBackend, protocol::ROUTE};

/// The flags of an API node.
#[derive(clap::Args, Clone)]
#[group(id = "events_api")]
pub struct Config {
    /// The name of the service, which all its nodes share.
    #[arg(long, env = "MESOS_EVENTS_NAME", default_value = "events")]
    pub(crate) name: String,
    /// The back ends, separated by commas. Those that another API node knows are found too. With --task_identity, the
    /// master supplies them.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', required_unless_present_any = ["backends_file", "task_identity"])]
    pub(crate) backends: Vec<Seed>,
    /// A file with that list, which is read again every second.
    #[arg(long = "backends_file", value_name = "FILE", conflicts_with = "backends")]
    pub(crate) backends_file: Option<PathBuf>,
    /// The secret that encrypts events and cookies. Use the variable or file://PATH to keep it off the command line.
    #[arg(long = "payload_key", value_name = "SECRET")]
    pub(crate) payload_key: String,
    /// Earlier and future secrets, which only decrypt, separated by white space.
    #[arg(long = "other_payload_keys", value_name = "SECRETS")]
    pub(crate) other_payload_keys: Option<String>,
}

/// It hides the keys.
impl std::fmt::Debug for Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Config").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Starts the API on a node, and returns its top actor.
pub async fn start(node: &Node, masters: &str, config: Config) -> Result<Pid, Exit> {
    let keys = Keys::parse(&config.payload_key, config.other_payload_keys.as_deref().unwrap_or_default());
    let keys = keys.map_err(Exit::failed)?;
    membership::join(node, masters).await?;
    start_on(node, config, keys, std::thread::available_parallelism().map_or(1, usize::from)).await
}

pub(crate) async fn start_on(node: &Node, config: Config, keys: Keys, handlers: usize) -> Result<Pid, Exit> {
    let service = Service {
        name: config.name.clone(),
        keys,
        node: node.clone(),
        backends: node.router(membership::group(&config.name), Routing::ConsistentHash(ToBackend::routing_key)),
    };
    let seeds = match &config.backends_file {
        Some(file) => parse_seeds(node.disk().read(file).await)
            .map_err(|why| Exit::failed(format!("--backends_file {}: {why}", file.display())))?,
        None => config.backends,
    };
    let top = node.supervisor("events").start().await?;
    top.child::<Api>("api", Args { service: Arc::new(service), seeds, file: config.backends_file, handlers })
        .start()
        .await?;
    Ok(top.pid())
}

fn parse_seeds(read: io::Result<Vec<u8>>) -> Result<Vec<Seed>, String> {
    let bytes = read.map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&bytes);
    let words = text.split([',', ' ', '\t', '\r', '\n', '\u{feff}']).filter(|word| !word.is_empty());
    words.map(|word| word.parse().map_err(|error| format!("{error}"))).collect()
}

#[derive(Clone)]
struct Args {
    service: Arc<Service>,
    seeds: Vec<Seed>,
    file: Option<PathBuf>,
    handlers: usize,
}

struct Api {
    args: Args,
    handlers: Pool<Handler>,
    is_stopping: bool,
}

#[derive(Debug)]
enum Message {
    Call(Request, Reply<Response>),
    Ready(Reply<Response>),
    Describe(Reply<Response>),
    ReadFile,
    FileRead(Result<Vec<Seed>, String>),
    StopAccepting(Reply<()>),
}

fn no_policy() -> Error {
    Error::unavailable("this API node has not received the access policy; check that the Mesos masters are reachable")
}

impl Actor for Api {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        // In a task, the seeds come from the master.
        if !args.seeds.is_empty() {
            ctx.node().replace_seeds(args.seeds.clone()).await?;
        }
        let pool = ctx.pool::<Handler>("handlers", args.service.clone(), args.handlers);
        let handlers = pool.routing(Routing::RoundRobin).start().await?;
        ctx.link(&handlers.pid());

        // The handlers check the grants of each topic.
        Security::of(&ctx.node()).trust_handler(ROUTE);
        ctx.route(ROUTE, Access::Write, "allocate, read, write, acknowledge and dispose.", Message::Call);
        ctx.route(
            "/events/ready",
            Access::Open,
            "Succeeds while this node has a back end and the access policy.",
            |_, reply| Message::Ready(reply),
        );
        ctx.route("/events/openapi.json", Access::Open, "Describes the API.", |_, reply| Message::Describe(reply));
        ctx.join_shutdown(Phase::StopAccepting, Message::StopAccepting);
        ctx.after(secs(1), "file", Message::ReadFile);
        Ok(Api { args, handlers, is_stopping: false })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Call(_, reply) | Message::Ready(reply) if self.is_stopping => {
                reply.send(Error::unavailable("this API node is shutting down").into());
            }
            Message::Call(request, reply) if awaits_policy(&ctx.node()) && !Caller::of(&request).holds_key() => {
                reply.send(no_policy().into());
            }
            Message::Call(request, reply) => {
                if let Err(refused) = self.handlers.pid().tell(handler::Message::Call(request, reply))
                    && let handler::Message::Call(_, reply) = refused.into_inner()
                {
                    reply.send(Error::busy("this API node is overloaded").into());
                }
            }
            Message::Ready(reply) if self.args.service.backends.is_empty() => reply.send(calls::no_backend().into()),
            Message::Ready(reply) if awaits_policy(&ctx.node()) => reply.send(no_policy().into()),
            Message::Ready(reply) => reply.send(Response::text("ready")),
            Message::Describe(reply) => reply.send(Response::json(&openapi::description())),
            Message::ReadFile => {
                if let Some(file) = &self.args.file {
                    ctx.pipe(ctx.disk().read(file), |read| Message::FileRead(parse_seeds(read)));
                }
            }
            Message::FileRead(seeds) => {
                ctx.after(secs(1), "file", Message::ReadFile);
                match seeds {
                    Ok(seeds) if seeds == self.args.seeds => {}
                    Ok(seeds) => {
                        self.args.seeds.clone_from(&seeds);
                        ctx.node().replace_seeds(seeds).await?;
                    }
                    Err(why) => tracing::warn!(why, "cannot read --backends_file; keeping the last list"),
                }
            }
            // Calls in progress need no draining, because their clients repeat them on another node.
            Message::StopAccepting(reply) => {
                self.is_stopping = true;
                reply.send(());
            }
        }
        Ok(())
    }
}
