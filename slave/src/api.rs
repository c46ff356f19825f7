//! The agent's HTTP endpoints. They have their own supervised actor, so that a failing request does not affect tasks.
//!
//! Each request runs as a future of that actor, which queries the agent for state and calls the containers' actors.

mod archive;
mod attach;
mod authorization;
mod container_access;
mod containers;
mod files;
mod frameworks;
mod legacy;
mod operator;
mod programs;
mod sandbox_access;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures_util::future::{Either, select};
use libprocess::{
    http::{Access, Request, Response},
    prelude::*,
};
use mesos_containerizer::{Boxed, host::Host};
use mesos_protocol::ids::ContainerId;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::{
    agent::{self, Agent},
    archive::Archive,
    sampler::Sampler,
    snapshot::Query,
};

/// Requests in progress, including open streams.
const REQUESTS_MAX: usize = 4096;

const QUERY_TIMEOUT: Duration = secs(20);

#[derive(Clone, Copy, Debug)]
enum Route {
    Operator,
    State,
    Containers,
    Statistics,
    Pending,
    Programs,
    Read,
    Browse,
    Download,
    Archive,
    Paths,
}

const ROUTES: [(&str, Route, &str); 12] = [
    ("/state", Route::State, "frameworks, executors, tasks and resources"),
    ("/slave(1)/state", Route::State, "the same as /state"),
    ("/containers", Route::Containers, "containers and their usage; ?container_id= or ?framework_id=[&executor_id=]"),
    ("/slave(1)/containers", Route::Containers, "the same as /containers"),
    ("/monitor/statistics", Route::Statistics, "the resource usage of each executor"),
    ("/containerizer/debug", Route::Pending, "containers that are being launched or destroyed"),
    (
        "/containerizer/programs",
        Route::Programs,
        "whether a program can be had: ?query=; or the digest of an image: ?image=",
    ),
    ("/files/read", Route::Read, "part of a file: ?path=&offset=&length=[&format=raw]; at most 64 KB"),
    ("/files/browse", Route::Browse, "the entries of a directory: ?path="),
    ("/files/download", Route::Download, "a whole file: ?path="),
    ("/files/archive", Route::Archive, "a task's archived logs: ?task_id=[&framework_id=][&file=stdout]"),
    ("/files/debug", Route::Paths, "virtual paths and the files that they stand for"),
];

/// Also served below `/slave(1)` and `/agent`.
const PREFIXED: [&str; 7] =
    ["/api/v1", "/state", "/containers", "/monitor/statistics", "/containerizer/debug", "/flags", "/health"];

/// Starts the endpoints as a child of the agent.
pub(crate) async fn start(args: &agent::Args, ctx: &mut Context<Agent>) -> Result<(), Exit> {
    let api = Api {
        node: ctx.node(),
        agent: ctx.me(),
        host: args.host.clone(),
        work_dir: args.work_dir.clone(),
        archive: args.archive.clone(),
        archive_readers: Arc::new(Semaphore::new(archive::READERS_MAX)),
        switch_user: args.config.flags.switch_user,
        task_path: crate::environment::search_path(args.config.flags.executor_environment_variables.as_ref()),
        heartbeat_interval: args.config.api.http_heartbeat_interval,
        sampler: args.sampler.clone(),
        sessions: attach::Claims::default(),
        inputs: attach::Claims::default(),
        launched_by: Mutex::default(),
        launched_by_token: Mutex::default(),
    };
    // The backoff keeps the restart rate below the intensity.
    let supervisor = ctx.supervisor("endpoints").intensity(100, secs(1)).backoff(millis(50)..=secs(1)).start().await?;
    supervisor.child::<Server>("api", Arc::new(api)).start().await?;
    Ok(())
}

/// What requests share.
struct Api {
    node: Node,
    agent: Pid<agent::Message>,
    host: Host,
    work_dir: PathBuf,
    archive: Option<Arc<Archive>>,
    archive_readers: Arc<Semaphore>,
    switch_user: bool,
    /// The `PATH` of tasks.
    task_path: String,
    heartbeat_interval: Duration,
    sampler: Sampler,
    sessions: attach::Claims,
    /// Containers whose input is attached.
    inputs: attach::Claims,
    /// The uids of the restricted local users that launched nested containers.
    launched_by: Mutex<BTreeMap<ContainerId, u32>>,
    /// The nested containers that executors launched with their tokens.
    launched_by_token: Mutex<BTreeSet<ContainerId>>,
}

/// A response, and the future that writes its body if it is streamed.
struct Served(Response, Option<Boxed<()>>);

impl From<Response> for Served {
    fn from(response: Response) -> Served {
        Served(response, None)
    }
}

impl Api {
    async fn serve(self: &Arc<Self>, route: Route, request: Request) -> Result<Served, Response> {
        let response = match route {
            Route::Operator => return self.operator(request).await,
            Route::Download => return self.download(&request).await,
            Route::Archive => return self.archived(&request).await,
            Route::State => self.state(&request).await?,
            Route::Containers => self.legacy_containers(&request).await?,
            Route::Statistics => self.statistics(&request).await?,
            Route::Pending => self.pending(&request).await?,
            Route::Programs => self.check_program(&request).await?,
            Route::Read => self.read(&request).await?,
            Route::Browse => self.browse(&request).await?,
            Route::Paths => self.paths(&request).await?,
        };
        Ok(mesos_http::legacy::jsonp(&request, response).into())
    }

    /// A recovering agent drops the query.
    async fn query<T: Send + 'static>(&self, query: impl FnOnce(Reply<T>) -> Query + Send) -> Result<T, Response> {
        let reply = self.agent.ask(|reply| agent::Message::Query(query(reply)), QUERY_TIMEOUT).await;
        reply.map_err(|_| Response::error(503, "the agent is recovering or overloaded; try again in a moment"))
    }
}

/// The output of `work`, or `None` if `stop` completes first.
pub(crate) async fn until<T>(stop: impl Future, work: impl Future<Output = T>) -> Option<T> {
    match select(pin!(work), pin!(stop)).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}

struct Server {
    api: Arc<Api>,
    requests: usize,
}

#[derive(Debug)]
enum Message {
    Request(Route, Request, Reply<Response>),
    Done,
}

impl Actor for Server {
    type Args = Arc<Api>;
    type Message = Message;

    async fn start(api: Arc<Api>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let to = |route: Route| move |request, reply| Message::Request(route, request, reply);
        ctx.route_long_running("/api/v1", Access::Read, "POST: the operator API", attach::RECORD_IO, to(Route::Operator));
        for path in PREFIXED {
            for prefix in ["/slave(1)", "/agent"] {
                api.node.alias_route(&format!("{prefix}{path}"), path);
                api.node.alias_route(&format!("{prefix}{path}.json"), path);
            }
        }
        for (path, route, help) in ROUTES {
            ctx.route(path, Access::Read, help, to(route));
            api.node.alias_route(&format!("{path}.json"), path);
        }
        for path in
            ["/files/read", "/files/browse", "/files/download", "/files/archive", "/containers", "/containerizer/programs"]
        {
            api.node.admit_enrolled(path, Role::Framework);
        }
        // For frameworks that show their tasks to users. A holder of the key could take the role of an operator anyway.
        for path in ["/files/read", "/files/browse", "/files/download", "/containers", "/containerizer/programs"] {
            api.node.admit_key_holders(path, Role::Framework);
        }
        // See `frameworks.rs`.
        api.node.admit_enrolled("/api/v1", Role::Framework);
        api.node.admit_key_holders("/api/v1", Role::Framework);
        mesos_http::daemon::serve_version(&api.node);
        Ok(Server { api, requests: 0 })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Request(.., reply) if self.requests >= REQUESTS_MAX => {
                reply.send(Response::error(503, &format!("{REQUESTS_MAX} requests are in progress; retry later")));
            }
            Message::Request(route, request, reply) => {
                self.requests += 1;
                ctx.without_deadline(|ctx| ctx.pipe(respond(self.api.clone(), route, request, reply), |()| Message::Done));
            }
            Message::Done => self.requests -= 1,
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({ "requests": self.requests, "sessions": self.api.sessions.len() }))
    }
}

async fn respond(api: Arc<Api>, route: Route, request: Request, reply: Reply<Response>) {
    let Served(response, body) = Box::pin(api.serve(route, request)).await.unwrap_or_else(Served::from);
    reply.send(response);
    if let Some(body) = body {
        body.await;
    }
}
