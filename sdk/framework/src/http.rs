//! Requests to a framework's API, and their errors.
//!
//! Every framework also serves `GET /framework`, with its waiting demands and active tasks. `?owner=NAME` selects one owner.
//!
//! # Example
//! ```
//! use mesos_framework::{prelude::*, testing::Harness};
//! use serde_json::json;
//!
//! struct Adder;
//!
//! impl Framework for Adder {
//! #     type Config = ();
//!     const DESCRIPTOR: Descriptor = Descriptor::new("adder", "", 7100).routes(&[("/sum", "Adds numbers.")]);
//!
//! #     fn load(_: &(), _: &Snapshot, _: &mut Step) -> Result<Self, LoadError> { Ok(Adder) }
//!     fn on_request(&mut self, call: &Call<'_>, _step: &mut Step) -> Result<Response, ApiError> {
//!         match (call.method, call.path) {
//!             ("POST", ["sum"]) => {
//!                 let numbers: Vec<f64> = call.json()?;
//!                 Ok(Response::json(&numbers.iter().sum::<f64>()))
//!             }
//!             _ => Err(call.no_route()),
//!         }
//!     }
//! #     fn on_placed(&mut self, _: &Placement, _: &mut Step) -> Option<TaskDraft> { None }
//! #     fn on_task(&mut self, _: &Task, _: Outcome, _: &TaskStatus, _: &mut Step) {}
//! }
//!
//! let mut adder = Harness::<Adder>::new(());
//! assert_eq!(adder.call("POST", "/sum", json!([1.5, 2.0])), (200, json!(3.5)));
//! assert_eq!(adder.call("POST", "/sum", json!("one")).0, 400);
//! ```

pub(crate) mod overview;
pub(crate) mod redaction;

use std::pin::Pin;

use libprocess::{
    Node,
    http::{Request, Response},
};
use mesos_driver::{
    access::{Approver, Denied, Workload},
    json,
};
use mesos_protocol::{ids::FrameworkId, roles::Role};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

#[doc(hidden)]
pub use self::overview::Overview;
pub use self::redaction::redact_json;
pub use self::redaction::redact_response;
use crate::{Descriptor, Step, tasks::Task};

pub(crate) const STATUS_ROUTE: &str = mesos_daemon::STATUS_ROUTE;
pub(crate) const STATUS_HELP: &str = "The launch queue with the reason for each wait, and the active tasks.";
/// The number of demands, and of tasks, that `/framework` lists.
const MAX_LISTED: usize = 1000;

/// A request that has reached the leader. Match on `(call.method, call.path)`.
#[non_exhaustive]
pub struct Call<'a> {
    /// `GET`, `POST` and so on. `HEAD` arrives as `GET`.
    pub method: &'a str,
    /// The segments of the path, percent-decoded.
    pub path: &'a [&'a str],
    /// The whole request.
    pub request: &'a Request,
    /// Decides what the caller may see and do.
    pub approver: &'a Approver,
    /// The leader's address, as `host:port`.
    pub leader: &'a str,
}

impl<'a> Call<'a> {
    /// For a request that has come in another way, such as in an executor's message. Its `leader` is empty.
    pub fn new(request: &'a Request, path: &'a [&'a str], approver: &'a Approver) -> Call<'a> {
        Call { method: &request.method, path, request, approver, leader: "" }
    }

    /// Reads the body as JSON. An error names the line or the member.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        Ok(json::from_slice(&self.request.body)?)
    }

    /// A query parameter.
    pub fn query(&self, name: &str) -> Option<&str> {
        self.request.query.get(name).map(String::as_str)
    }

    /// The error for a method and path that the framework does not serve.
    pub fn no_route(&self) -> ApiError {
        ApiError::not_found(format!("there is no endpoint {} {}", self.request.method, self.request.path))
    }
}

/// A response, or I/O that has to come first. See [`Framework::answer`](crate::Framework::answer).
#[non_exhaustive]
pub enum Answer<F> {
    /// A response that is sent after the commit.
    Now(Response),
    /// Made by [`Answer::later`].
    #[doc(hidden)]
    Later(Work<F>),
}

pub(crate) type Work<F> = Box<dyn FnOnce(Node) -> Pin<Box<dyn Future<Output = Callback<F>> + Send>> + Send>;
pub(crate) type Callback<F> = Box<dyn FnOnce(&mut F, &Call<'_>, &mut Step) -> Answer<F> + Send>;

impl<F: 'static> Answer<F> {
    /// Starts `work` after the commit, and passes its result to the callback `then`. Other callbacks run in between. If the
    /// caller gives up or the leader changes, the work is dropped and `then` does not run.
    pub fn later<T: Send + 'static, W: Future<Output = T> + Send + 'static>(
        work: impl FnOnce(Node) -> W + Send + 'static,
        then: impl FnOnce(T, &mut F, &Call<'_>, &mut Step) -> Answer<F> + Send + 'static,
    ) -> Answer<F> {
        Answer::Later(Box::new(move |node| {
            Box::pin(async move {
                let result = work(node).await;
                let callback: Callback<F> = Box::new(move |framework, call, step| then(result, framework, call, step));
                callback
            })
        }))
    }
}

/// A refused request. The response is `{"message": …}`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    pub(crate) status: u16,
    pub(crate) message: String,
}

impl ApiError {
    /// The HTTP status.
    pub fn status(&self) -> u16 {
        self.status
    }

    /// An error with an HTTP status. The message should name the cause and the fix.
    pub fn new(status: u16, message: impl Into<String>) -> ApiError {
        ApiError { status, message: message.into() }
    }

    /// Status 400.
    pub fn bad_request(message: impl Into<String>) -> ApiError {
        ApiError::new(400, message)
    }

    /// Status 404.
    pub fn not_found(message: impl Into<String>) -> ApiError {
        ApiError::new(404, message)
    }
}

impl From<json::Error> for ApiError {
    fn from(error: json::Error) -> ApiError {
        ApiError::bad_request(error.to_string())
    }
}

impl From<Denied> for ApiError {
    fn from(denied: Denied) -> ApiError {
        ApiError::new(403, denied.to_string())
    }
}

impl From<ApiError> for Response {
    fn from(error: ApiError) -> Response {
        Response { status: error.status, ..Response::json(&json!({ "message": error.message })) }
    }
}

/// `/framework/workloads?author=USER`: GET lists a user's workloads, and POST also stops them.
pub(crate) fn workloads<F: crate::Framework>(
    framework: &mut F,
    call: &Call<'_>,
    step: &mut Step,
) -> Result<Response, ApiError> {
    if !matches!(call.method, "GET" | "POST") {
        return Err(call.no_route());
    }
    call.approver.check_all(mesos_driver::access::Action::Administer)?;
    let user = call.query("author").ok_or_else(|| ApiError::bad_request("author: expected the name of a user"))?;
    let workloads = framework.workloads_of(user);
    if call.method == "POST" {
        for name in &workloads {
            tracing::info!(target: "audit", user, workload = name, "stopping a user's workload");
            framework.stop_workload(name, step);
            step.end_transaction();
        }
    }
    Ok(Response::json(&json!({ "workloads": workloads })))
}

/// Whether the caller may see a demand or task. Without a `user`, it has the framework's.
pub(crate) fn sees(call: &Call<'_>, step: &Step, role: &Role, user: Option<&str>) -> bool {
    let user = user.or(step.settings.user.as_deref()).unwrap_or_default();
    call.approver.sees_workload(&Workload::new(role, user))
}

/// The demands and tasks that the caller may see.
pub(crate) fn status(descriptor: &Descriptor, call: &Call<'_>, step: &Step) -> Result<Response, ApiError> {
    if call.method != "GET" || call.path.len() > 1 {
        return Err(call.no_route());
    }
    let shows = |owner: &str, role: &Role, user: &Option<String>| {
        call.query("owner").is_none_or(|wanted| wanted == owner) && sees(call, step, role, user.as_deref())
    };
    let mut overview = Overview::default();
    let queue = step.queue.iter().filter(|(owner, waiting)| shows(owner, &waiting.role, &waiting.demand.user));
    for (owner, waiting) in queue.take(MAX_LISTED) {
        overview.add_demand(owner, step.wanted(owner), &waiting.role, step.why_waiting(owner));
    }
    for task in step.tasks.iter().filter(|task| shows(&task.owner, &task.role, &task.user)).take(MAX_LISTED) {
        overview.add_task(task);
    }
    Ok(overview.response(descriptor, step.settings.name(descriptor), step.framework_id(), call.leader))
}
