//! Commands on top of the master's operator API.

mod drain;
mod effects;
mod maintenance;
pub(super) mod reservations;
mod roles;

use clap::{Args, Subcommand};
use libprocess::http::Request;
use serde_json::{Value, json};

use super::{list, on, show, text};
use crate::{
    failure::Failure,
    output,
    remote::{Remote, RemoteFlags, escaped, names},
    table::Table,
};

/// The most rows that a master returns at once.
const PAGE_SIZE: usize = 500;

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// List roles with their weights, quota and resources.
    #[command(after_help = "Example:\n  mesos roles")]
    Roles(RemoteFlags),
    /// List, set or remove the guarantees and limits of roles.
    Quota(Group<roles::Quota>),
    /// List or set the weights of roles.
    Weights(Group<roles::Weights>),
    /// List, add or remove reservations.
    Reserve(Group<reservations::Reserve>),
    /// List, create, resize or destroy persistent volumes.
    Volumes(Group<reservations::Volumes>),
    /// Drain, deactivate, reactivate or decommission an agent.
    Drain(Group<drain::Drain>),
    /// List, schedule, start or end the maintenance of machines.
    Maintenance(Group<maintenance::Maintenance>),
}

// Subcommands that share the connection flags. Without one, the command lists.
#[derive(Args, Debug)]
#[command(mut_args = |flag: clap::Arg| flag.global(true))]
pub(crate) struct Group<A: Subcommand> {
    #[command(subcommand)]
    action: Option<A>,
    #[command(flatten)]
    remote: RemoteFlags,
}

impl<A: Subcommand + Default> Group<A> {
    fn run(self, as_json: bool, act: impl AsyncFnOnce(&Operator, A) -> Result<(), Failure>) -> Result<(), Failure> {
        let Group { action, remote } = self;
        on(&remote, async |cluster| act(&Operator { cluster: cluster.clone(), as_json }, action.unwrap_or_default()).await)
    }
}

pub(super) fn run(command: Command, as_json: bool) -> Result<(), Failure> {
    match command {
        Command::Roles(remote) => {
            on(&remote, async |cluster| roles::roles(&Operator { cluster: cluster.clone(), as_json }).await)
        }
        Command::Quota(group) => group.run(as_json, roles::quota),
        Command::Weights(group) => group.run(as_json, roles::weights),
        Command::Reserve(group) => group.run(as_json, reservations::reserve),
        Command::Volumes(group) => group.run(as_json, reservations::volumes),
        Command::Drain(group) => group.run(as_json, drain::run),
        Command::Maintenance(group) => group.run(as_json, maintenance::run),
    }
}

struct Operator {
    cluster: Remote,
    as_json: bool,
}

impl Operator {
    async fn get(&self, path: &str) -> Result<Value, Failure> {
        self.cluster.json(self.cluster.master, &format!("/master/{path}")).await
    }

    /// Makes the call whose member is `name`, and prints `done`.
    async fn call(&self, name: &str, member: Value, done: String) -> Result<(), Failure> {
        self.send(name, member).await?;
        self.report(done)
    }

    async fn send(&self, name: &str, member: Value) -> Result<(), Failure> {
        self.post("api/v1", &json!({ "type": name.to_uppercase(), name: member })).await
    }

    async fn post(&self, path: &str, body: &Value) -> Result<(), Failure> {
        let mut request = Request::post(&format!("/master/{path}"), body);
        request.headers.insert("content-type".into(), "application/json".into());
        self.cluster.operate(request).await.map(drop)
    }

    fn report(&self, done: String) -> Result<(), Failure> {
        if self.as_json { output::json(&json!({ "message": done })) } else { output::line(done) }
    }

    /// Finds an agent by id or name.
    async fn agent(&self, name: &str) -> Result<Value, Failure> {
        find_agent(&self.get("slaves").await?, name)
    }

    /// The agent's tasks that are `active` or `unreachable`, as the web UI lists them.
    async fn tasks_on(&self, agent: &str, state: &str) -> Result<Vec<Value>, Failure> {
        let mut tasks = Vec::new();
        loop {
            let query = format!("slave_id={}&state={state}&offset={}&limit={PAGE_SIZE}", escaped(agent), tasks.len());
            let page = self.get(&format!("ui/tasks?{query}")).await?;
            tasks.extend(list(&page, "rows").cloned());
            if list(&page, "rows").count() < PAGE_SIZE {
                return Ok(tasks);
            }
        }
    }

    /// Prints objects whose fields are the columns in lower case.
    fn table(&self, columns: &[&'static str], rows: impl IntoIterator<Item = Value>, nothing: &str) -> Result<(), Failure> {
        let rows: Vec<Value> = rows.into_iter().collect();
        let mut table = Table::new(columns);
        for row in &rows {
            table.row(columns.iter().map(|column| cell(&row[column.trim_start_matches('>').to_lowercase()])));
        }
        show(self.as_json, &rows.into(), || table, nothing)
    }
}

/// Searches the reply to `/master/slaves`. A host that has returned under a new id is not meant by its unreachable one.
fn find_agent(agents: &Value, name: &str) -> Result<Value, Failure> {
    let admitted = list(agents, "slaves").chain(list(agents, "recovered_slaves"));
    let unreachable = || list(agents, "unreachable_agents");
    if let Some(agent) = unreachable().find(|agent| agent["id"] == name) {
        return Ok(agent.clone());
    }
    let found = match names::choose("agent", name, admitted)? {
        Some(agent) => Some(agent),
        None => names::choose("agent", name, unreachable())?,
    };
    // The master lists only the latest unreachable agents, so it decides whether the name is an id.
    Ok(found.cloned().unwrap_or_else(|| json!({ "id": name })))
}

fn cell(value: &Value) -> String {
    let text = match value {
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| format!("{name}:{}", cell(value))).collect::<Vec<_>>().join(";")
        }
        Value::Number(number) => number.as_f64().unwrap_or_default().to_string(),
        Value::Bool(flag) => if *flag { "yes" } else { "no" }.to_owned(),
        other => other.as_str().unwrap_or_default().replace(char::is_control, " "),
    };
    if text.is_empty() { "-".to_owned() } else { text }
}

fn agent_id(agent: &Value) -> Value {
    json!({ "value": text(agent, "id") })
}
