//! Runs a framework on several nodes, of which one leads and all serve its HTTP API.
//!
//! Every node starts an [`Election`]. The node that gets the namespace's [lease](crate::state::Lease) starts the framework's
//! actor with a [`Leadership`], and kills the actor if it loses the lease. If the actor fails, the lease is released and all
//! nodes compete again. To abdicate, exit with [`Exit::Shutdown`].
//!
//! The node that receives a request authorises it: methods other than GET and HEAD need write access. The request then reaches
//! the leading actor as an [`HttpCall`], with the caller's address and principal. Responses may be streams. Every node answers
//! `/ping` and `/ready` itself.

mod candidate;
#[doc(hidden)]
pub mod peer;
mod proxy;
mod sections;

use std::{fmt, marker::PhantomData, sync::Arc, time::Duration};

use libprocess::{
    Actor, Exit, Node, Pid, Reply,
    http::{Request, Response},
    time::secs,
};
use mesos_protocol::{
    framework::FrameworkInfo, ids::FrameworkId, labels::FrameworkLabel, messages::master_scheduler::FRAMEWORK_REMOVED,
};

use crate::{Event, state::Store};

const FRAMEWORK_ID: &str = "framework_id";

/// An authorised HTTP request for the leader.
#[non_exhaustive]
pub struct HttpCall {
    /// The request. `rest` is the path below the route.
    pub request: Request,
    /// Takes the response, within 30 s.
    pub reply: Reply<Response>,
}

impl fmt::Debug for HttpCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.request.method, self.request.path)
    }
}

/// One node's term as the leader.
#[derive(Clone, Debug)]
pub struct Leadership {
    store: Store,
}

impl Leadership {
    /// The namespace. Its writes fail once the term is over.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The id to subscribe with, if an earlier leader [recorded](Leadership::record) one.
    pub async fn framework_id(&self) -> Result<Option<FrameworkId>, Exit> {
        let Some(entry) = self.store.get(FRAMEWORK_ID).await? else { return Ok(None) };
        Ok(Some(FrameworkId::new(str::from_utf8(&entry.value)?)?))
    }

    /// Adds the recorded id to a framework's description. Without one, all leaders of the namespace get the same new id.
    #[doc(hidden)]
    pub async fn identify(&self, info: FrameworkInfo) -> Result<FrameworkInfo, Exit> {
        let id = self.framework_id().await?;
        Ok(FrameworkInfo { id, ..info.label(FrameworkLabel::Namespace.key(), self.store.namespace()) })
    }

    /// Keeps the key `framework_id` current. Await it for every event, before handling the event.
    ///
    /// If the master has removed the framework, and so all its tasks, the next leader subscribes as a new one.
    pub async fn record(&self, event: &Event) -> Result<(), Exit> {
        match event {
            Event::Subscribed { framework_id, .. } => drop(self.store.put(FRAMEWORK_ID, framework_id.as_str()).await?),
            Event::Error(why) if why.starts_with(FRAMEWORK_REMOVED) => self.store.delete(FRAMEWORK_ID).await?,
            _ => {}
        }
        Ok(())
    }
}

/// Settings of one node's candidacy.
#[derive(Clone, Debug)]
#[must_use = "call start"]
pub struct Election {
    name: String,
    namespace: String,
    ttl: Duration,
    routes: Vec<Route>,
}

#[derive(Clone, Debug)]
struct Route {
    path: String,
    help: &'static str,
    /// The handler authorises each request.
    by_role: bool,
}

impl Election {
    /// `name` names the leading actor. Nodes with the same `namespace` compete.
    pub fn new(name: impl Into<String>, namespace: impl Into<String>) -> Election {
        Election { name: name.into(), namespace: namespace.into(), ttl: secs(10), routes: Vec::new() }
    }

    /// Sets how long a crashed leader keeps the lease: 1 s to 1 h, by default 10 s.
    pub fn ttl(self, ttl: Duration) -> Election {
        Election { ttl, ..self }
    }

    /// Passes requests for this path, and those below it, to the leader. Without a leader they wait 15 s, then get 503.
    ///
    /// Under the [access policy](crate::access), reading needs a viewer, and writing an administrator.
    pub fn route(mut self, path: impl Into<String>, help: &'static str) -> Election {
        self.routes.push(Route { path: path.into(), help, by_role: false });
        self
    }

    /// Like [`route`](Self::route), for every user that has a grant. The handler must [authorise](crate::access) each request.
    pub fn route_by_role(mut self, path: impl Into<String>, help: &'static str) -> Election {
        self.routes.push(Route { path: path.into(), help, by_role: true });
        self
    }

    /// Starts the actor `election` on a node that has [joined](crate::join) a cluster.
    ///
    /// It exits when the leading actor exits with [`Exit::Normal`] or fails 8 times in quick succession, or when the masters
    /// refuse this node.
    pub async fn start<A, C>(self, node: &Node, config: C) -> Result<Pid, Exit>
    where
        A: Actor<Args = (C, Leadership)>,
        A::Message: From<HttpCall>,
        C: Clone + Send + 'static,
    {
        let store = Store::joined(node, &self.namespace).await?;
        let spawner = Arc::new(candidate::TypedSpawner::<A, C> { config: config.into(), actor: PhantomData });
        candidate::start(node, (self, store, spawner)).await
    }
}
