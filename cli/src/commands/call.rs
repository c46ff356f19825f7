//! `mesos call`: calls an actor with JSON.

mod fields;

use std::{io::Read, time::Duration};

use clap::Args;
use libprocess::{
    http::{
        Request,
        calls::{self, IDEMPOTENCY_KEY},
    },
    time::{millis, secs},
};
use mesos_protocol::{
    messages::task_nodes::{MASTER_CALL_ROUTE, split_name},
    units::parse_duration,
};
use serde_json::Value;

use super::{list, on, text};
use crate::{
    actor_names::split_nodes,
    failure::Failure,
    output,
    remote::{ANSWER_MAX, Remote, RemoteFlags, Scheduler, escaped},
    table::{Table, printable},
};

pub(crate) const EXAMPLES: &str = "\
Prints the reply as JSON. A call to a keyed actor is repeated until the timeout, and takes effect once.
The exit status is 1 if the call was not handled, and 3 if it may have been.

Examples:
  mesos call shop
  mesos call shop/cart/17 Add article=a1 count=2
  mesos call shop/cart/17 Add --data '{\"article\": \"a1\", \"count\": 2}'
  mesos call ping/counter Ping
  mesos call search Start total=100
  mesos call shop --openapi >openapi.json";

const MAY_HAVE_BEEN_HANDLED: u8 = 3;
const MAX_ATTEMPT_TIME: Duration = secs(25);
/// Longer than the leader waits for the call's node.
const GRACE: Duration = secs(4);
const RETRY_DELAY: Duration = millis(500);

#[derive(Args, Debug)]
pub(crate) struct CallArgs {
    /// STACK/ACTOR, STACK/TYPE/KEY for a keyed actor, or FRAMEWORK for its scheduler. With --node, leave the stack out.
    #[arg(value_name = "ACTOR")]
    target: String,
    /// The message's variant [default: list the messages].
    message: Option<String>,
    /// The message's fields. A value is text if the field is, and otherwise JSON.
    #[arg(value_name = "FIELD=VALUE")]
    fields: Vec<String>,
    /// The whole body as JSON, or - for standard input.
    #[arg(long, value_name = "JSON", conflicts_with = "fields", requires = "message", allow_hyphen_values = true)]
    data: Option<String>,
    /// A repeated command with the same text takes effect once [default: a random one, for a keyed actor].
    #[arg(long, value_name = "TEXT", requires = "message")]
    idempotency_key: Option<String>,
    /// How long to wait for the reply. One attempt takes at most 25 s.
    #[arg(long, value_name = "DURATION", default_value = "25secs", value_parser = parse_duration)]
    timeout: Duration,
    /// Print the program's OpenAPI document.
    #[arg(long, conflicts_with = "message")]
    openapi: bool,
    /// Call this node instead of a stack.
    #[arg(long, value_name = "HOST:PORT")]
    node: Option<String>,
    #[command(flatten)]
    remote: RemoteFlags,
}

/// A message that can be called.
struct Operation<'a> {
    actor: &'a str,
    is_keyed: bool,
    message: &'a str,
    /// `Null` if it takes no body.
    schema: &'a Value,
}

impl Operation<'_> {
    /// The key in a name that selects this actor. It is empty for a named actor.
    fn key_in<'a>(&self, name: &'a str) -> Option<&'a str> {
        let rest = name.strip_prefix(self.actor)?;
        if self.is_keyed { rest.strip_prefix('/') } else { rest.is_empty().then_some("") }
    }
}

fn operations(document: &Value) -> Vec<Operation<'_>> {
    let paths = document["paths"].as_object().into_iter().flatten();
    let described = paths.map(|(_, path)| &path["post"]).map(|post| Operation {
        actor: post["tags"][0].as_str().unwrap_or_default(),
        is_keyed: list(post, "parameters").any(|parameter| parameter["name"] == "key"),
        message: post["summary"].as_str().unwrap_or_default(),
        schema: &post["requestBody"]["content"]["application/json"]["schema"],
    });
    described.collect()
}

pub(super) fn run(args: &CallArgs, as_json: bool) -> Result<(), Failure> {
    let remote = RemoteFlags { only_node: args.node.clone(), ..args.remote.clone() };
    on(&remote, async |cluster| {
        let deadline = cluster.node.clock().now().saturating_add(args.timeout);
        let (connection, name) = Connection::open(cluster, &args.target, deadline).await?;
        let name = name.as_str();
        let document = connection.send(Request::get(&format!("{}/openapi.json", connection.base)), true).await;
        let document: Value =
            crate::keyed::data::parse(&document.map_err(|failure| Failure::new(printable(&failure.message)))?)?;
        if args.openapi {
            return output::json(&document);
        }
        let all = operations(&document);
        let Some(message) = &args.message else {
            let is_wanted = |operation: &Operation| operation.actor == name || operation.key_in(name).is_some();
            let shown = all.iter().filter(|operation| !all.iter().any(is_wanted) || is_wanted(operation));
            return list_operations(shown, &document, as_json);
        };
        let of_actor = Vec::from_iter(all.iter().filter_map(|operation| Some((operation, operation.key_in(name)?))));
        let Some((operation, key)) = of_actor.iter().find(|(operation, _)| operation.message == message) else {
            return Err(Failure::new(printable(&explain_unknown(&all, name, message))).with_code(2));
        };
        let body = match args.data.as_deref() {
            Some("-") => read_input()?,
            Some(data) => data.into(),
            None => {
                fields::body(&args.fields, operation.schema, &document).map_err(|why| Failure::new(why).with_code(2))?.into()
            }
        };
        connection.call(operation, key, args.idempotency_key.clone(), body).await
    })
}

/// More than the limit, so that the node refuses it.
fn read_input() -> Result<Vec<u8>, Failure> {
    let mut body = Vec::new();
    let read = std::io::stdin().take(2 << 20).read_to_end(&mut body);
    read.map(|_| body).map_err(|error| Failure::new(format!("cannot read standard input: {error}")))
}

fn actor_text(operation: &Operation) -> String {
    format!("{}{}", operation.actor, if operation.is_keyed { "/KEY" } else { "" })
}

fn explain_unknown(all: &[Operation], name: &str, message: &str) -> String {
    let messages = all.iter().filter(|operation| operation.key_in(name).is_some()).map(|operation| operation.message);
    let messages = Vec::from_iter(messages).join(", ");
    if !messages.is_empty() {
        return format!("{name} has no message {message} that can be called; it takes {messages}");
    }
    let mut actors = Vec::from_iter(all.iter().map(actor_text));
    actors.dedup();
    format!("{name:?} is not an actor that accepts JSON; those are {}", actors.join(", "))
}

fn list_operations<'a>(
    shown: impl Iterator<Item = &'a Operation<'a>>,
    document: &Value,
    as_json: bool,
) -> Result<(), Failure> {
    let describe = |operation: &Operation| {
        let fields = fields::usage(operation.schema, document);
        serde_json::json!({ "actor": actor_text(operation), "message": operation.message, "fields": fields })
    };
    let rows = Vec::from_iter(shown.map(describe));
    let mut table = Table::new(&["ACTOR", "MESSAGE", "FIELDS"]);
    for row in &rows {
        table.row(["actor", "message", "fields"].map(|column| text(row, column)));
    }
    output::show(as_json, &rows.into(), || table, "No actor accepts JSON.")
}

/// The leading actor of a framework, once it takes calls. `None` if no framework has the name. Waits through a failover until
/// the deadline.
async fn callable_scheduler(cluster: &Remote, framework: &str, deadline: Duration) -> Result<Option<String>, Failure> {
    let node = &cluster.node;
    loop {
        let failure = match cluster.scheduler_named(framework).await {
            Scheduler::Unknown => return Ok(None),
            Scheduler::Ambiguous(failure) => return Err(failure),
            Scheduler::Absent(failure) => failure,
            Scheduler::Leading(leader) => {
                let request = Request::get(&format!("{}/openapi.json", calls::ROUTE));
                match node.fetch(leader.address, request, ANSWER_MAX).await {
                    Ok(response) if response.is_success() => return Ok(Some(leader.actor)),
                    Ok(response) if response.status == 404 => {
                        return Err(Failure::new(format!("{framework} takes no calls; use Handle::serve_with_json in it")));
                    }
                    Ok(response) => {
                        let refusal = Failure::new(printable(&calls::Failure::from_response(&response).message));
                        if response.status < 500 {
                            return Err(refusal);
                        }
                        refusal
                    }
                    Err(cause) => Failure::new(format!("the scheduler at {} did not respond: {cause}", leader.address)),
                }
            }
        };
        if node.clock().now() + RETRY_DELAY >= deadline {
            return Err(failure);
        }
        node.sleep(RETRY_DELAY).await;
    }
}

struct Connection<'a> {
    cluster: &'a Remote,
    /// The path before an actor's name.
    base: String,
    /// Set if the calls go to a framework's leading scheduler.
    framework: Option<&'a str>,
    deadline: Duration,
}

impl<'a> Connection<'a> {
    /// Also returns the part of `target` that names the actor.
    async fn open(cluster: &'a Remote, target: &'a str, deadline: Duration) -> Result<(Connection<'a>, String), Failure> {
        let (framework, actor) = split_name(target).unwrap_or((target, ""));
        // A name with an actor is more likely that of a stack, whose calls must not wait for a framework of the same name.
        let search_deadline = if actor.is_empty() { deadline } else { Duration::ZERO };
        let found = if cluster.is_node { Ok(None) } else { callable_scheduler(cluster, framework, search_deadline).await };
        if let Ok(Some(leading_actor)) = found {
            let connection = Connection { cluster, base: calls::ROUTE.to_owned(), framework: Some(framework), deadline };
            return Ok((connection, if actor.is_empty() { leading_actor } else { actor.to_owned() }));
        }
        // The framework's executors may take the call.
        let (nodes, actor) = split_nodes(cluster, target).await.map_err(|unknown| found.err().unwrap_or(unknown))?;
        let base = nodes.name.map_or(calls::ROUTE.to_owned(), |name| format!("{MASTER_CALL_ROUTE}/{}", escaped(&name)));
        Ok((Connection { cluster, base, framework: None, deadline }, actor.to_owned()))
    }

    async fn call(
        &self,
        operation: &Operation<'_>,
        key: &str,
        chosen: Option<String>,
        body: Vec<u8>,
    ) -> Result<(), Failure> {
        let path = format!("{}/{}/{}", self.base, escaped(operation.actor), escaped(operation.message));
        let mut request = Request { method: "POST".to_owned(), body, ..Request::get(&path) };
        let may_be_repeat = operation.is_keyed && chosen.is_some();
        let mut idempotency_key = chosen;
        if operation.is_keyed {
            request.query.insert("key".to_owned(), key.to_owned());
            idempotency_key.get_or_insert_with(|| format!("{:016x}", self.cluster.node.random().bits()));
        }
        request.headers.extend(idempotency_key.clone().map(|text| (IDEMPOTENCY_KEY.to_owned(), text)));
        let failure = match self.send(request, operation.is_keyed).await {
            Ok(reply) => return output::line(printable(&reply)),
            Err(failure) => failure,
        };
        let message = printable(&failure.message);
        Err(match idempotency_key {
            _ if !failure.may_have_been_handled && may_be_repeat && matches!(failure.status, 429 | 503) => {
                let caveat = "an earlier one with this idempotency key may have been";
                Failure::new(format!("this attempt was not handled, but {caveat}: {message}"))
            }
            _ if !failure.may_have_been_handled => Failure::new(format!("the call was not handled: {message}")),
            Some(_) if failure.status == 409 => Failure::new(message.to_string()).with_code(MAY_HAVE_BEEN_HANDLED),
            Some(text) => {
                let advice = format!(
                    "to repeat it safely, add --idempotency-key {text:?} before that expires, by default in 24 hours"
                );
                Failure::new(format!("the call may have been handled: {message}; {advice}")).with_code(MAY_HAVE_BEEN_HANDLED)
            }
            None => Failure::new(format!("the call may have been handled: {message}")).with_code(MAY_HAVE_BEEN_HANDLED),
        })
    }

    /// Repeats a request that has met a passing fault, if it was not handled or is safe to repeat.
    async fn send(&self, mut request: Request, is_repeatable: bool) -> Result<String, calls::Failure> {
        let node = &self.cluster.node;
        let mut may_have_been_handled = false;
        loop {
            let timeout = self.deadline.saturating_sub(node.clock().now()).clamp(millis(1), MAX_ATTEMPT_TIME);
            request.query.insert("timeout".to_owned(), timeout.as_secs_f64().to_string());
            let failure = match self.send_once(request.clone(), timeout + GRACE).await {
                Ok(reply) => return Ok(reply),
                Err(failure) => failure,
            };
            may_have_been_handled |= failure.may_have_been_handled;
            let may_repeat = matches!(failure.status, 429 | 502..=504) && (is_repeatable || !may_have_been_handled);
            if !may_repeat || node.clock().now() + RETRY_DELAY >= self.deadline {
                return Err(calls::Failure { may_have_been_handled, ..failure });
            }
            node.sleep(RETRY_DELAY).await;
        }
    }

    async fn send_once(&self, request: Request, timeout: Duration) -> Result<String, calls::Failure> {
        let cluster = self.cluster;
        let unavailable = |failure: Failure| calls::Failure::not_handled(503, failure.why);
        let mut to = if cluster.is_node { cluster.master } else { cluster.require_leader().await.map_err(unavailable)? };
        if let Some(framework) = self.framework {
            to = match cluster.scheduler_named(framework).await {
                Scheduler::Leading(leader) => leader.address,
                Scheduler::Absent(failure) | Scheduler::Ambiguous(failure) => return Err(unavailable(failure)),
                Scheduler::Unknown => {
                    return Err(unavailable(Failure::new(format!("{framework} has no leading scheduler"))));
                }
            };
        }
        match cluster.node.fetch(to, request, timeout).await {
            Ok(response) if response.is_success() => Ok(String::from_utf8_lossy(&response.body).into_owned()),
            Ok(response) if response.status == 307 => Err(calls::Failure::not_handled(503, "the leader has changed")),
            Ok(response) => Err(calls::Failure::from_response(&response)),
            Err(cause) => Err(calls::Failure::maybe_handled(502, format!("{to} did not respond: {cause}"))),
        }
    }
}
