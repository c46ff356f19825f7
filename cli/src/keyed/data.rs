//! Reaches the stored data of a keyed type, through any instance that answers.

use std::{
    cell::{Cell, RefCell},
    net::SocketAddr,
    time::Duration,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use libprocess::{http::Request, time::secs};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::Value;

use crate::{
    actor_names::split_nodes,
    commands::{actor::name_of, list},
    failure::Failure,
    remote::{Remote, escaped},
    stacks,
    table::printable,
};

/// Requests go on through the loss of an instance, and the election after it.
const ATTEMPTS: u32 = 4;
const RETRY_DELAY: Duration = secs(1);

pub(crate) struct KeyedType<'a> {
    cluster: &'a Remote,
    /// What the user has typed, unless the type was found through one of its actors.
    full_name: Option<String>,
    nodes: RefCell<Vec<SocketAddr>>,
    instance: Cell<SocketAddr>,
    name: String,
}

/// The first node that has keyed types, and their names.
async fn find_instance(cluster: &Remote, nodes: &[SocketAddr]) -> Result<(SocketAddr, Vec<String>), Failure> {
    let ask = async |node: &SocketAddr| (*node, cluster.json_if_found(*node, "/inspect/keys").await);
    let mut replies = FuturesUnordered::from_iter(nodes.iter().map(ask));
    let mut failure = Failure::new("these nodes have no keyed actors");
    while let Some((node, reply)) = replies.next().await {
        match reply {
            Ok(Some(reply)) => {
                return Ok((node, list(&reply, "types").filter_map(Value::as_str).map(str::to_owned).collect()));
            }
            Ok(None) => {}
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

impl<'a> KeyedType<'a> {
    /// Finds `STACK/TYPE`, or `TYPE` on the one node that was named.
    pub(crate) async fn find(cluster: &'a Remote, name: &str) -> Result<KeyedType<'a>, Failure> {
        let (nodes, type_name) = split_nodes(cluster, name).await?;
        let keyed = KeyedType::among(cluster, nodes.addresses, type_name).await?;
        Ok(KeyedType { full_name: Some(name.to_owned()), ..keyed })
    }

    /// An update gives the instances new addresses. If the masters do not reply, the earlier ones stay.
    pub(crate) async fn find_nodes_again(&self) {
        if let Some(name) = &self.full_name
            && let Ok((nodes, _)) = split_nodes(self.cluster, name).await
        {
            self.nodes.replace(nodes.addresses);
        }
    }

    async fn among(cluster: &'a Remote, nodes: Vec<SocketAddr>, name: &str) -> Result<KeyedType<'a>, Failure> {
        let (instance, names) = find_instance(cluster, &nodes).await?;
        if !names.iter().any(|known| known == name) {
            let cause = if name.is_empty() || name.contains('/') {
                "name a keyed type, as in STACK/TYPE, and give a key separately".to_owned()
            } else {
                format!("the program does not start a keyed type {name}")
            };
            let why = format!("{cause}; the types are {}", names.join(", "));
            return Err(Failure::new(printable(&why)).with_code(2));
        }
        Ok(KeyedType { cluster, full_name: None, nodes: nodes.into(), instance: instance.into(), name: name.to_owned() })
    }

    /// The type and the key of an actor that was typed as for `mesos mailbox`, if it is keyed.
    pub(crate) async fn of_actor(cluster: &'a Remote, actor: &str) -> Option<(KeyedType<'a>, String)> {
        let name = name_of(actor, cluster.master).ok().filter(|name| name.contains('/'))?;
        let (nodes, rest) = split_nodes(cluster, &name).await.ok()?;
        let (type_name, key) = rest.split_once('/')?;
        Some((KeyedType::among(cluster, nodes.addresses, type_name).await.ok()?, key.to_owned()))
    }

    /// The volumes that the type's service has left on the agents. Empty for a program that runs outside a stack.
    pub(crate) async fn unused_volumes(&self) -> Result<Vec<String>, Failure> {
        let names = self.cluster.task_node_names().await;
        match names.iter().find(|(address, _)| self.nodes.borrow().contains(address)) {
            Some((_, instance)) => stacks::unused_volumes(self.cluster, instance).await,
            None => Ok(Vec::new()),
        }
    }

    /// Returns the body of `/inspect/keys/TYPE` with this suffix.
    pub(crate) async fn read(&self, suffix: &str) -> Result<String, Failure> {
        let path = format!("/inspect/keys/{}{suffix}", escaped(&self.name));
        let response = self.with_retries(async || self.cluster.get(self.instance.get(), &path).await).await?;
        Ok(String::from_utf8_lossy(&response.body).into_owned())
    }

    /// Like [`KeyedType::post`], for a request that is safe to repeat.
    pub(crate) async fn post_repeatable(&self, suffix: &str) -> Result<Value, Failure> {
        self.with_retries(async || self.post(suffix, String::new()).await).await
    }

    async fn with_retries<T>(&self, request: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
        let mut attempts = 1;
        loop {
            match request().await {
                Ok(response) => return Ok(response),
                Err(failure) if attempts == ATTEMPTS => return Err(failure),
                Err(_) => attempts += 1,
            }
            self.cluster.node.sleep(RETRY_DELAY).await;
            let nodes = self.nodes.borrow().clone();
            if let Ok((instance, _)) = find_instance(self.cluster, &nodes).await {
                self.instance.set(instance);
            }
        }
    }

    /// With its state, a key that has events is woken.
    pub(crate) async fn describe(&self, key: &str, with_state: bool) -> Result<String, Failure> {
        self.read(&format!("?key={}&state={with_state}", escaped(key))).await
    }

    /// False if there was nothing to change.
    pub(crate) async fn change(&self, action: &str, key: &str, body: String) -> Result<bool, Failure> {
        Ok(self.post(&format!("{action}?key={}", escaped(key)), body).await?["found"] == true)
    }

    /// Posts to `/operate/keys/TYPE/` with this suffix.
    pub(crate) async fn post(&self, suffix: &str, body: String) -> Result<Value, Failure> {
        let path = format!("/operate/keys/{}/{suffix}", escaped(&self.name));
        let request = Request { method: "POST".to_owned(), body: body.into_bytes(), ..Request::get(&path) };
        self.cluster.ask(self.instance.get(), request).await.map_err(explain_old_program)
    }
}

/// One instance asks all others.
pub(crate) async fn delete_removed_type(cluster: &Remote, name: &str) -> Result<(), Failure> {
    let (nodes, type_name) = split_nodes(cluster, name).await?;
    if type_name.is_empty() {
        return Err(Failure::new("name a keyed type, as in STACK/TYPE; `mesos status` names the removed ones").with_code(2));
    }
    let (instance, _) = find_instance(cluster, &nodes.addresses).await?;
    let path = format!("/operate/keys/{}/delete-type", escaped(type_name));
    cluster
        .ask(instance, Request { method: "POST".to_owned(), ..Request::get(&path) })
        .await
        .map_err(explain_old_program)?;
    Ok(())
}

/// A program answers an action that it lacks with the help of its route.
fn explain_old_program(failure: Failure) -> Failure {
    if failure.why.contains("POST /<type>/<delete, ") {
        return Failure::new(
            "the program's libraries lack this action; run `mesos new libraries` in its crate, and deploy it",
        );
    }
    failure
}

pub(crate) fn parse<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, Failure> {
    serde_json::from_str(text).map_err(|error| Failure::new(format!("the instance sent invalid JSON: {error}")))
}

/// The lists in a key's description.
#[derive(Default, Deserialize)]
pub(crate) struct Stored {
    pub(crate) events: Vec<Value>,
    reminders: Vec<IgnoredAny>,
    inbox: Vec<IgnoredAny>,
    outbox: Vec<IgnoredAny>,
}

impl Stored {
    pub(crate) fn of(description: &Value) -> Stored {
        Stored::deserialize(description).unwrap_or_default()
    }
}

/// A description has only the first messages of a long inbox.
pub(crate) fn inbox_length(description: &Value) -> u64 {
    description["inbox_length"].as_u64().unwrap_or(list(description, "inbox").count() as u64)
}

pub(crate) fn has_data(description: &Value) -> bool {
    let Stored { events, reminders, inbox, outbox } = Stored::of(description);
    events.len() + reminders.len() + inbox.len() + outbox.len() > 0 || description["stream"].is_object()
}

/// The description of a keyed actor that has data or a problem, without waking it. Its mailbox can be inspected even if
/// this fails.
pub(crate) async fn stored_data(cluster: &Remote, actor: &str) -> Option<Value> {
    let (keyed, key) = KeyedType::of_actor(cluster, actor).await?;
    let path = format!("/inspect/keys/{}?key={}&state=false&brief=true", escaped(&keyed.name), escaped(&key));
    match cluster.json(keyed.instance.get(), &path).await {
        Ok(description) => {
            let has_problem = description["inbox_problem"].is_string() || description["last_failure"].is_object();
            (has_data(&description) || has_problem).then_some(description)
        }
        Err(failure) => {
            eprintln!("{}", printable(&format!("warning: cannot read the stored messages of {actor}: {}", failure.why)));
            None
        }
    }
}
