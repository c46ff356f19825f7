//! `mesos masters`: shows and changes the group of masters.

use clap::{Args, Subcommand};
use libprocess::http::Request;
use serde_json::{Value, json};

use super::{list, on, show, text};
use crate::{
    failure::Failure,
    remote::{Remote, RemoteFlags},
    table::Table,
};

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct MastersArgs {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    remote: RemoteFlags,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// List the masters with their role and replication lag (the default).
    #[command(after_help = "Example:\n  mesos masters list --master a,b,c")]
    List(RemoteFlags),
    /// Add a master. Start it first, with an empty work directory and the current masters as --masters.
    #[command(after_help = "Example:\n  mesos masters add d:5050 --master a,b,c")]
    Add(Member),
    /// Remove a master, running or not.
    #[command(after_help = "Example:\n  mesos masters remove c:5050 --master a,b,c")]
    Remove(Member),
    /// Change a master's address. Restart it there first, with its work directory.
    #[command(after_help = "Example:\n  mesos masters move c:5050 d:5050 --master a,b")]
    Move {
        /// The address under which `mesos masters` lists it.
        #[arg(value_name = "OLD_HOST:PORT")]
        address: String,
        /// Its new address.
        #[arg(value_name = "NEW_HOST:PORT")]
        to: String,
        #[command(flatten)]
        remote: RemoteFlags,
    },
    /// Transfer leadership to another master.
    #[command(after_help = "Example:\n  mesos masters transfer b:5050 --master a,b,c")]
    Transfer {
        /// The new leader [default: any master that is up to date].
        #[arg(value_name = "HOST:PORT")]
        address: Option<String>,
        #[command(flatten)]
        remote: RemoteFlags,
    },
}

#[derive(Args, Debug)]
struct Member {
    /// The master's address.
    #[arg(value_name = "HOST:PORT")]
    address: String,
    #[command(flatten)]
    remote: RemoteFlags,
}

pub(super) fn run(args: MastersArgs, as_json: bool) -> Result<(), Failure> {
    let (remote, change) = match args.command.unwrap_or(Command::List(args.remote)) {
        Command::List(remote) => (remote, None),
        Command::Add(member) => (member.remote, Some(("add", json!({ "address": member.address })))),
        Command::Remove(member) => (member.remote, Some(("remove", json!({ "address": member.address })))),
        Command::Move { address, to, remote } => (remote, Some(("move", json!({ "address": address, "to": to })))),
        Command::Transfer { address, remote } => (remote, Some(("transfer", json!({ "address": address })))),
    };
    on(&remote, async |cluster| {
        if let Some((action, body)) = change {
            let request = Request::post(&format!("/master/masters/{action}"), &body);
            cluster.operate(request).await?;
            cluster.require_leader().await?;
        }
        print(cluster, as_json).await
    })
}

async fn print(cluster: &Remote, as_json: bool) -> Result<(), Failure> {
    let group = cluster.json(cluster.master, "/master/masters").await?;
    show(as_json, &group, || table(&group), "the group has not formed yet")?;
    match (&group["leader"], group["disk_full"].as_str().or(group["waiting_for"].as_str())) {
        (_, Some(problem)) => Err(Failure::new(problem)),
        (Value::Null, None) => Err(Failure::new(
            "no leader is elected; a majority of the masters must be running and connected; if it is lost for good, see \
                 `mesos registry recover --help`",
        )),
        _ => Ok(()),
    }
}

/// The kind and the message of each condition of a master.
pub(super) fn conditions(master: &Value) -> Vec<(String, String)> {
    let describe = |condition| (text(condition, "kind").replace('_', " "), text(condition, "message"));
    list(master, "conditions").map(describe).collect()
}

fn table(group: &Value) -> Table {
    let mut table = Table::new(&["ADDRESS", "ROLE", "STATE", ">LAG", "ID"]);
    for master in list(group, "masters") {
        let state =
            master["reachable"].as_bool().map_or("unknown", |reachable| if reachable { "up" } else { "unreachable" });
        table.row([
            text(master, "address"),
            text(master, "role"),
            conditions(master).iter().fold(state.to_owned(), |state, (kind, _)| format!("{state}, {kind}")),
            text(master, "lag"),
            text(master, "id"),
        ]);
    }
    table
}
