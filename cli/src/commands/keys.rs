//! `mesos keys`: lists, shows, follows, exports, imports, deletes and erases the data of keyed actors.

mod erase;
mod import;
mod stream;

use std::time::Duration;

use clap::{Args, Subcommand};
use libprocess::{time::secs, wire::address::unescape};
use mesos_client::plan::{self, Progress, WaitFlags};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{connections::size, list, on, text};
use crate::{
    failure::Failure,
    keyed::data::{KeyedType, Stored, delete_removed_type, has_data, inbox_length, parse},
    output,
    remote::{Remote, RemoteFlags, escaped},
    table::{self, Table, printable, shorten},
};

const PAGE_KEYS: usize = 1000;
const MESSAGE_WIDTH: usize = 80;
/// How long an inbox that is being dropped may stay as long as it is.
const DROP_TIMEOUT: Duration = secs(30);

#[derive(Subcommand, Debug)]
pub(crate) enum KeysCommand {
    /// List the keys that have data, in the order of their bytes. With --json, each is one line.
    #[command(after_help = "Examples:\n  mesos keys list shop/cart\n  mesos keys list shop/order --prefix 2027- --limit 20")]
    List {
        #[command(flatten)]
        range: RangeArgs,
        /// Stop after this many keys.
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
        limit: Option<u64>,
    },
    /// Print a key's state, events, reminders and stored messages. A sleeping key is woken for its state.
    #[command(after_help = "Example:\n  mesos keys show shop/cart 17")]
    Show(KeyArgs),
    /// Print the newest items of a key's stream, and then each new one. With --json, each is one line.
    #[command(
        after_help = "Examples:\n  mesos keys follow chat/conversation ann\n  mesos keys follow chat/conversation ann --after-item 0"
    )]
    Follow(stream::FollowArgs),
    /// Print the events, reminders, stored messages and streams of all keys, as JSON Lines. Unlike a backup, it is no snapshot.
    #[command(after_help = "Example:\n  mesos keys export shop/order >orders.jsonl")]
    Export(RangeArgs),
    /// Store the events, reminders and streams that `mesos keys export` has printed, for example to repair a key. Each key is logged.
    #[command(after_help = "Example:\n  mesos keys import shop/order repaired.jsonl --destroy-data")]
    Import(import::ImportArgs),
    /// Delete a key's events, reminders and stream for good. The request is logged.
    #[command(after_help = "Example:\n  mesos keys delete shop/cart 17 --destroy-data")]
    Delete {
        #[command(flatten)]
        key: KeyArgs,
        /// Confirm that the data is to be deleted.
        #[arg(long, required = true)]
        destroy_data: bool,
    },
    /// Delete a key with its inbox and stored replies, and rewrite the files of all replicas that had it. The request is logged.
    #[command(after_help = "Example:\n  mesos keys erase shop/cart 17 --destroy-data")]
    Erase(erase::EraseArgs),
    /// Delete all data of a type that the program no longer starts. Each instance logs the request.
    #[command(after_help = "Example:\n  mesos keys delete-type shop/coupon --destroy-data")]
    DeleteType {
        #[command(flatten)]
        of: TypeArgs,
        /// Confirm that the data is to be deleted.
        #[arg(long, required = true)]
        destroy_data: bool,
    },
    /// Try a key's failing or parked messages, its failing reminders, its failed start, or a parked key again now.
    #[command(after_help = "Examples:\n  mesos keys retry shop/order 9\n  mesos keys retry shop/order --all")]
    Retry {
        #[command(flatten)]
        of: TypeArgs,
        /// Any text. Put `--` before one that starts with a hyphen.
        #[arg(value_name = "KEY", required_unless_present = "all")]
        key_text: Option<String>,
        /// Retry all keys of the type.
        #[arg(long, conflicts_with = "key_text")]
        all: bool,
    },
    /// Delete a key's failing or parked message, so that its later ones are delivered, or else a failing reminder. The request is logged.
    #[command(after_help = "Example:\n  mesos keys drop shop/order 9")]
    Drop {
        #[command(flatten)]
        key: KeyArgs,
        /// Delete all messages that are in the key's inbox now, whether they fail or not.
        #[arg(long)]
        all: bool,
    },
}

#[derive(Args, Debug)]
pub(crate) struct TypeArgs {
    /// The keyed type, as in shop/cart. With --node, only the type's name.
    #[arg(value_name = "STACK/TYPE")]
    name: String,
    /// Ask this node instead of a stack.
    #[arg(long, value_name = "HOST:PORT")]
    node: Option<String>,
    /// Keys and prefixes are percent-encoded, as in a%00b.
    #[arg(long)]
    percent_encoded: bool,
    #[command(flatten)]
    remote: RemoteFlags,
}

#[derive(Args, Debug)]
pub(crate) struct RangeArgs {
    #[command(flatten)]
    of: TypeArgs,
    /// Only the keys that start with this text.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    prefix: Option<String>,
    /// Only the keys after this one.
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    after: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct KeyArgs {
    #[command(flatten)]
    of: TypeArgs,
    /// Any text. Put `--` before one that starts with a hyphen.
    #[arg(value_name = "KEY")]
    key_text: String,
}

impl TypeArgs {
    fn with(&self, act: impl AsyncFnOnce(&Remote, &KeyedType) -> Result<(), Failure>) -> Result<(), Failure> {
        let remote = RemoteFlags { only_node: self.node.clone(), ..self.remote.clone() };
        on(&remote, async |cluster| act(cluster, &KeyedType::find(cluster, &self.name).await?).await)
    }

    fn decode(&self, text: &str) -> Result<String, Failure> {
        if !self.percent_encoded {
            return Ok(text.to_owned());
        }
        unescape(text).map_err(|_| Failure::new(format!("{text:?} is not percent-encoded UTF-8")).with_code(2))
    }
}

pub(super) fn run(command: KeysCommand, as_json: bool) -> Result<(), Failure> {
    let (action, args, done, missing) = match command {
        KeysCommand::List { range, limit } => {
            return range.of.with(async |_, keyed| list_keys(keyed, &range, limit.unwrap_or(u64::MAX), as_json).await);
        }
        KeysCommand::Export(range) => return range.of.with(async |_, keyed| export(keyed, &range).await),
        KeysCommand::Show(args) => return args.of.with(async |cluster, keyed| show(cluster, keyed, &args, as_json).await),
        KeysCommand::Follow(args) => {
            return args.key.of.with(async |cluster, keyed| stream::follow(cluster, keyed, &args, as_json).await);
        }
        KeysCommand::DeleteType { of, .. } => return delete_type(&of, as_json),
        KeysCommand::Delete { key, .. } => ("delete", key, "deleted", "has no events or reminders"),
        KeysCommand::Erase(args) => {
            return args.key.of.with(async |cluster, keyed| erase::run(cluster, keyed, &args, as_json).await);
        }
        KeysCommand::Import(args) => return args.of.with(async |_, keyed| import::run(keyed, &args, as_json).await),
        KeysCommand::Retry { of, key_text: None, .. } => {
            return of.with(async |_, keyed| retry_all(keyed, &of, as_json).await);
        }
        KeysCommand::Retry { of, key_text: Some(key_text), .. } => {
            ("retry", KeyArgs { of, key_text }, "retrying", "has no failing or parked message, reminder or start")
        }
        KeysCommand::Drop { key, all: true } => ("drop-all", key, "dropped the inbox of", "has an empty inbox"),
        KeysCommand::Drop { key, all: false } => {
            ("drop", key, "dropped the failing message or reminder of", "has no failing or parked message or reminder")
        }
    };
    let key = args.of.decode(&args.key_text)?;
    let actor = format!("{}/{}", args.of.name, shown(&key));
    args.of.with(async |cluster, keyed| {
        if !keyed.change(action, &key, String::new()).await? {
            return Err(Failure::new(format!("{actor} {missing}; `mesos keys list {}` shows the keys", args.of.name)));
        }
        if action == "drop-all" {
            await_empty_inbox(cluster, keyed, &key).await?;
        }
        if as_json {
            return output::json(&json!({ "key": key, "action": action }));
        }
        if action == "delete" {
            warn_of_inbox(keyed, &key).await;
        }
        output::line(format!("{done} {actor}"))
    })
}

/// The key's leader drops the messages in the background, and a new leader does not go on with that.
async fn await_empty_inbox(cluster: &Remote, keyed: &KeyedType<'_>, key: &str) -> Result<(), Failure> {
    let mut fewest = None;
    let progress = async || {
        let count = inbox_length(&parse(&keyed.describe(key, false).await?)?);
        let summary = format!("the inbox has {count} messages; if they stay, repeat this command");
        if count == 0 {
            Ok(Progress::Done)
        } else if fewest.is_none_or(|fewest| count < fewest) {
            fewest = Some(count);
            Ok(Progress::Pending(summary))
        } else {
            Ok(Progress::Stalled { summary, limit: DROP_TIMEOUT })
        }
    };
    plan::wait(&cluster.node, WaitFlags::unless_detached(false), progress).await
}

async fn retry_all(keyed: &KeyedType<'_>, of: &TypeArgs, as_json: bool) -> Result<(), Failure> {
    let keys = keyed.post("retry-all", String::new()).await?["keys"].take();
    if as_json {
        return output::json(&json!({ "keys": keys, "action": "retry" }));
    }
    output::line(printable(&format!("retrying {keys} keys of {}", of.name)))
}

fn delete_type(of: &TypeArgs, as_json: bool) -> Result<(), Failure> {
    let remote = RemoteFlags { only_node: of.node.clone(), ..of.remote.clone() };
    on(&remote, async |cluster| {
        delete_removed_type(cluster, &of.name).await?;
        if as_json {
            return output::json(&json!({ "type": of.name, "action": "delete-type" }));
        }
        output::line(printable(&format!("deleted the data of {}; existing backups still have it", of.name)))
    })
}

/// The key is deleted even if this cannot tell.
async fn warn_of_inbox(keyed: &KeyedType<'_>, key: &str) {
    let Ok(description) = keyed.describe(key, false).await.and_then(|text| parse(&text)) else { return };
    let count = inbox_length(&description);
    if count > 0 {
        eprintln!(
            "warning: {count} stored messages wait for this key, and may create it again; to prevent that, run \
             `mesos keys drop --all`, and then delete it again"
        );
    }
}

/// Quotes a key that would look like another one.
fn shown(key: &str) -> String {
    if key.is_empty() || printable(key) != key || key.trim() != key { format!("{key:?}") } else { key.to_owned() }
}

#[derive(Deserialize)]
struct Page {
    #[serde(default)]
    keys: Vec<Value>,
    #[serde(default)]
    lines: Vec<String>,
    next: Option<String>,
}

impl RangeArgs {
    fn first_after(&self) -> Result<Option<String>, Failure> {
        self.after.as_deref().map(|key| self.of.decode(key)).transpose()
    }

    fn query(&self, after: Option<&str>) -> Result<String, Failure> {
        let prefix = self.of.decode(self.prefix.as_deref().unwrap_or_default())?;
        let after = after.map(|key| format!("&after={}", escaped(key))).unwrap_or_default();
        Ok(format!("?prefix={}{after}", escaped(&prefix)))
    }
}

async fn list_keys(keyed: &KeyedType<'_>, range: &RangeArgs, mut left: u64, as_json: bool) -> Result<(), Failure> {
    let mut after = range.first_after()?;
    // The key comes last, so that the columns of all pages line up.
    let row = |[size, reminders, messages, state, key]: [&str; 5]| {
        format!("{size:>8}  {reminders:>9}  {messages:>8}  {state:6}  {key}")
    };
    if !as_json {
        output::line(row(["SIZE", "REMINDERS", "MESSAGES", "STATE", "KEY"]))?;
    }
    while left > 0 {
        let query = format!("{}&limit={}", range.query(after.as_deref())?, left.min(PAGE_KEYS as u64));
        let page: Page = parse(&keyed.read(&query).await?)?;
        for summary in &page.keys {
            let state = match (summary["is_parked"] == true, summary["is_awake"] == true) {
                (true, _) => "parked",
                (false, true) => "awake",
                (false, false) => "asleep",
            };
            let key = summary["key"].as_str().unwrap_or_default();
            let key = if range.of.percent_encoded { escaped(key) } else { shown(key) };
            let bytes = size(summary["bytes"].as_u64().unwrap_or(0));
            let line = row([&bytes, &text(summary, "reminders"), &text(summary, "stored_messages"), state, &key]);
            output::line(if as_json { summary.to_string() } else { line })?;
        }
        left = if page.next.is_some() { left.saturating_sub(page.keys.len() as u64) } else { 0 };
        after = page.next;
    }
    Ok(())
}

async fn export(keyed: &KeyedType<'_>, range: &RangeArgs) -> Result<(), Failure> {
    let mut after = range.first_after()?;
    loop {
        let advise = |failure: Failure| match &after {
            Some(key) => Failure::new(format!("{}; to go on, add --percent-encoded --after {}", failure.why, escaped(key))),
            None => failure,
        };
        let page: Page = parse(&keyed.read(&format!("/export{}", range.query(after.as_deref())?)).await.map_err(advise)?)?;
        for line in page.lines {
            output::line(&line)?;
            stream::export(keyed, &line).await.map_err(advise)?;
        }
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}

async fn show(cluster: &Remote, keyed: &KeyedType<'_>, args: &KeyArgs, as_json: bool) -> Result<(), Failure> {
    let key = args.of.decode(&args.key_text)?;
    let raw = keyed.describe(&key, true).await?;
    let description: Value = parse(&raw)?;
    if !has_data(&description) && description["was_awake"] != true {
        let name = &args.of.name;
        return Err(Failure::new(printable(&format!("{name}/{key} has no data; `mesos keys list {name}` shows the keys"))));
    }
    if as_json {
        // As it is, since a number may have more than 64 bits.
        return output::line(raw);
    }
    let Stored { events, .. } = Stored::of(&description);
    let state = match (&description["state_error"], &description["state"]) {
        (Value::String(cause), _) => format!("unknown, because {cause}"),
        (_, Value::Null) if events.is_empty() => "that of a new key".to_owned(),
        (_, Value::Null) => "none; implement Actor::inspect to show it".to_owned(),
        (_, state) => state.to_string(),
    };
    output::line(printable(&format!("State: {state}")))?;
    if let Some(reason) = description["last_failure"]["reason"].as_str() {
        let time = description["last_failure"]["time_ms"].as_f64().unwrap_or(0.0) / 1000.0;
        let age = table::since((cluster.node.clock().since_epoch().as_secs_f64() - time).max(0.0));
        output::line(printable(&format!("Last failure: {age} ago, {reason}")))?;
    }
    output::line(format!("Events: {}", events.len()))?;
    for event in events {
        output::line(printable(&format!("  {event}")))?;
    }
    if let Some(length) = description["stream"]["length"].as_u64() {
        output::line(format!("Stream: {length} items; `mesos keys follow` prints them"))?;
    }
    show_stored(cluster, &description)
}

/// Prints the reminders and stored messages in a key's description, if it has any.
pub(super) fn show_stored(cluster: &Remote, description: &Value) -> Result<(), Failure> {
    let now = cluster.node.clock().since_epoch().as_secs_f64();
    let mut table = Table::new(&["STORED", "WHO", "STATUS", "MESSAGE"]);
    let mut add = |kind: &str, who: String, status: String, entry: &Value| {
        table.row([kind.to_owned(), who, status, shorten(&entry["message"].to_string(), MESSAGE_WIDTH)]);
    };
    for entry in list(description, "inbox") {
        let status = match entry["failures"].as_u64().unwrap_or(0) {
            _ if entry["is_parked"] == true => "parked".to_owned(),
            _ if entry["is_held"] == true => "stashed or piped".to_owned(),
            0 => "waiting".to_owned(),
            failures => format!("failed {failures} times"),
        };
        add("inbox", format!("from {}", text(entry, "from")), status, entry);
    }
    if let Some(length) = description["inbox_length"].as_u64() {
        add("inbox", "…".to_owned(), format!("{length} in all"), &json!({ "message": "the rest is not shown" }));
    }
    for entry in list(description, "outbox") {
        add("outbox", format!("to {}", text(entry, "to")), "waiting".to_owned(), entry);
    }
    for entry in list(description, "reminders") {
        let left = entry["due_ms"].as_f64().unwrap_or(0.0) / 1000.0 - now;
        let status = if left > 0.0 { format!("due in {}", table::since(left)) } else { "due".to_owned() };
        let status = match entry["failures"].as_u64() {
            Some(failures) => format!("failed {failures} times, {status}"),
            None => status,
        };
        add("reminder", format!("self, as {}", text(entry, "name")), status, entry);
    }
    if table.is_empty() { Ok(()) } else { output::line(table.text(table::colours())) }
}
