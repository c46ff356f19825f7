//! `mesos framework state`: reads and repairs what a framework has stored in the masters' log. It needs no running scheduler.

mod removal;

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use clap::{Args, Subcommand};
use libprocess::time::{millis, secs};
use mesos_driver::state::{Entry, Error, StateError, Store, Write};
use mesos_protocol::messages::schedulers::NAMESPACES_ROUTE;
use serde::Serialize;
use serde_json::{Value, json, value::RawValue};

use super::{on, show};
use crate::{
    failure::Failure,
    output,
    remote::{Remote, RemoteFlags, escaped},
    rest::json_of,
    table::{Table, printable},
};

/// Longer than the default lease of a scheduler that has crashed.
const LEASE_TIMEOUT: Duration = secs(15);
/// A scheduler that cannot load its state holds the lease again and again, each time only briefly.
const LEASE_INTERVAL: Duration = millis(100);
const REQUEST_TIMEOUT: Duration = secs(30);
const FORMAT_KEYS: [&str; 2] = ["format", "mesos/format"];

#[derive(Subcommand, Debug)]
pub(crate) enum FrameworkCommand {
    /// List, show, export or delete the rows that a framework has stored.
    #[command(subcommand)]
    State(StateCommand),
    /// Remove a framework for good: take its stack down, kill its tasks, and delete its state.
    #[command(after_help = "Example:\n  mesos framework remove search --destroy-data")]
    Remove(removal::RemoveArgs),
}

#[derive(Subcommand, Debug)]
pub(crate) enum StateCommand {
    /// List the keys with their sizes.
    #[command(after_help = "Example:\n  mesos framework state list search trial/")]
    List(Rows),
    /// Print the value of one key.
    #[command(after_help = "Example:\n  mesos framework state show search trial/7")]
    Show(Row),
    /// Print the keys with their values, as one JSON object per line.
    #[command(after_help = "Example:\n  mesos framework state export search > search.jsonl")]
    Export(Rows),
    /// Delete a key, and print the value that it had. The framework must be stopped, or unable to start.
    #[command(after_help = "Example:\n  mesos framework state delete search trial/7")]
    Delete {
        #[command(flatten)]
        row: Row,
        /// No effect: the command deletes only the key that it names.
        #[arg(long = "yes", short = 'y', hide = true)]
        _yes: bool,
    },
}

#[derive(Args, Debug)]
#[group(id = "framework_rows")]
pub(crate) struct Rows {
    /// The framework's name, or its --namespace if it has one.
    #[arg(value_name = "NAME")]
    namespace: String,
    /// Only the keys that start with this.
    prefix: Option<String>,
    #[command(flatten)]
    remote: RemoteFlags,
}

#[derive(Args, Debug)]
#[group(id = "framework_row")]
pub(crate) struct Row {
    /// The framework's name, or its --namespace if it has one.
    #[arg(value_name = "NAME")]
    namespace: String,
    /// The key.
    key: String,
    #[command(flatten)]
    remote: RemoteFlags,
}

/// A line of an export. It has the stored text unchanged, so that large numbers keep their digits.
#[derive(Serialize)]
struct Exported<'a> {
    key: &'a str,
    #[serde(flatten)]
    value: Stored<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Stored<'a> {
    Value(&'a RawValue),
    /// For bytes that are not one line of JSON.
    Base64(String),
}

pub(super) fn run(command: FrameworkCommand, as_json: bool) -> Result<(), Failure> {
    match command {
        FrameworkCommand::State(command) => run_on_state(command, as_json),
        FrameworkCommand::Remove(args) => removal::run(&args, as_json),
    }
}

fn run_on_state(command: StateCommand, as_json: bool) -> Result<(), Failure> {
    match command {
        StateCommand::List(rows) => list(&on(&rows.remote, async |cluster| rows.read(cluster).await)?, as_json),
        StateCommand::Export(rows) => {
            on(&rows.remote, async |cluster| rows.read(cluster).await)?.iter().try_for_each(export)
        }
        StateCommand::Show(row) => {
            let entry = on(&row.remote, async |cluster| row.read(cluster).await)?;
            match str::from_utf8(&entry.value) {
                Ok(text) if !as_json => output::line(printable(text)),
                _ => export(&entry),
            }
        }
        StateCommand::Delete { row, .. } if FORMAT_KEYS.contains(&row.key.as_str()) => Err(Failure::new(format!(
            "without {}, a build would misread the rows; deploy a build that reads this format, or use `mesos framework remove`",
            row.key
        ))),
        StateCommand::Delete { row, .. } => {
            let entry = on(&row.remote, async |cluster| row.read(cluster).await)?;
            let shown = printable(&format!("{} of {}", row.key, row.namespace));
            on(&row.remote, async |cluster| row.delete(cluster, &entry).await)?;
            eprintln!("deleted {shown}");
            export(&entry)
        }
    }
}

fn list(entries: &[Entry], as_json: bool) -> Result<(), Failure> {
    let keys = Vec::from_iter(entries.iter().map(|entry| json!({ "key": entry.key, "bytes": entry.value.len() })));
    let table = || {
        let mut table = Table::new(&["KEY", ">BYTES"]);
        for entry in entries {
            table.row([entry.key.clone(), entry.value.len().to_string()]);
        }
        table
    };
    show(as_json, &json!({ "keys": keys }), table, "no keys")
}

fn export(entry: &Entry) -> Result<(), Failure> {
    let value = match serde_json::from_slice::<&RawValue>(&entry.value) {
        Ok(json) if !json.get().contains(['\n', '\r']) => Stored::Value(json),
        _ => Stored::Base64(BASE64_STANDARD.encode(&*entry.value)),
    };
    output::line(serde_json::to_string(&Exported { key: &entry.key, value }).expect("a line has a JSON form"))
}

/// A stack's scheduler has its role in its namespace. A member's first request for an unused namespace would claim it.
async fn namespace_of(cluster: &Remote, name: &str) -> Result<String, Failure> {
    let Some(response) = cluster.get_optional(&format!("{NAMESPACES_ROUTE}?name={}", escaped(name))).await? else {
        return Ok(name.to_owned());
    };
    let found = json_of(&response)?;
    let why = match Vec::from_iter(super::list(&found, "namespaces").filter_map(Value::as_str))[..] {
        [namespace] => return Ok(namespace.to_owned()),
        [] => format!("nothing is stored under {name} that you may read; `mesos frameworks` lists the frameworks"),
        ref several => format!("several frameworks are named {name}; use one of {}", several.join(", ")),
    };
    Err(Failure::new(printable(&why)))
}

/// Commits while no scheduler holds the lease.
async fn commit_when_stopped(cluster: &Remote, store: &Store, name: &str, writes: Vec<Write>) -> Result<(), Failure> {
    let deadline = cluster.node.clock().now() + LEASE_TIMEOUT;
    loop {
        match store.commit(writes.clone()).await {
            Err(Error::Rejected(StateError::Fenced)) if cluster.node.clock().now() < deadline => {
                cluster.node.sleep(LEASE_INTERVAL).await;
            }
            Err(Error::Rejected(StateError::Fenced)) => {
                let why = format!("{name} is running, and would not notice the change; stop all its schedulers first");
                return Err(Failure::new(printable(&why)));
            }
            result => return result.map(drop).map_err(failure),
        }
    }
}

fn open(cluster: &Remote, namespace: &str) -> Result<Store, Failure> {
    Ok(Store::new(&cluster.node, &cluster.master_list(), namespace).map_err(failure)?.with_timeout(REQUEST_TIMEOUT))
}

fn failure(error: Error) -> Failure {
    Failure::new(printable(&error.to_string()))
}

impl Rows {
    async fn read(&self, cluster: &Remote) -> Result<Vec<Entry>, Failure> {
        let store = open(cluster, &namespace_of(cluster, &self.namespace).await?)?;
        let entries = store.list(self.prefix.clone().unwrap_or_default()).await.map_err(failure)?;
        if entries.is_empty() && self.prefix.is_none() {
            let name = printable(&self.namespace);
            return Err(Failure::new(format!("nothing is stored under {name}; `mesos frameworks` lists the frameworks")));
        }
        Ok(entries)
    }
}

impl Row {
    async fn read(&self, cluster: &Remote) -> Result<Entry, Failure> {
        let Row { namespace, key, .. } = self;
        let entry = open(cluster, &namespace_of(cluster, namespace).await?)?.get(key).await.map_err(failure)?;
        let why = format!("{namespace} has no key {key}; `mesos framework state list {namespace}` lists its keys");
        entry.ok_or_else(|| Failure::new(printable(&why)))
    }

    async fn delete(&self, cluster: &Remote, entry: &Entry) -> Result<(), Failure> {
        let store = open(cluster, &namespace_of(cluster, &self.namespace).await?)?;
        commit_when_stopped(cluster, &store, &self.namespace, vec![Write::delete(&entry.key).if_version(entry.version)])
            .await
    }
}
