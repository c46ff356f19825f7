//! `mesos secret`: stores values that tasks reference by name.

pub(super) mod users;

use std::{
    fs::File,
    io::{self, IsTerminal, Read},
    path::{Path, PathBuf},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use clap::Subcommand;
use mesos_access::{
    balancers::StoredName,
    secrets::{MAX_VALUE_BYTES, SecretName},
};
use mesos_client::plan::{ConsentFlags, YesFlag};
use serde_json::{Value, json};

use self::users::{User, Users};
use super::{complain, list, on, show, text};
use crate::{failure::Failure, output, remote::RemoteFlags, table::Table};

/// A note names this many users. `--json` lists all.
const MAX_NAMED: usize = 20;

#[derive(Subcommand, Debug)]
pub(crate) enum SecretCommand {
    /// Create or replace a secret, with the value from stdin or a file. Running tasks keep the old value.
    #[command(after_help = "Examples:\n  mesos secret put eng/tls.key --file server.key\n  \
        printf %s \"$PASSWORD\" | mesos secret put eng/db-password")]
    Put {
        /// Tasks in the role and the roles below it may use the secret. Without a role, it belongs to `*`.
        #[arg(value_name = "ROLE/NAME")]
        name: SecretName,
        /// The file with the value [default: stdin].
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
        #[command(flatten)]
        remote: RemoteFlags,
    },
    /// List the secrets, without their values.
    #[command(after_help = "Example:\n  mesos secret list")]
    List(RemoteFlags),
    /// Remove a secret. Running tasks keep its value. It needs consent if workloads use the secret.
    #[command(after_help = "Example:\n  mesos secret remove eng/db-password")]
    Remove {
        /// The secret. An administrator can also name one of the load balancers, which then replace it.
        #[arg(value_name = "ROLE/NAME")]
        name: StoredName,
        #[command(flatten)]
        consent: YesFlag,
        #[command(flatten)]
        remote: RemoteFlags,
    },
}

pub(super) fn run(command: SecretCommand, as_json: bool) -> Result<(), Failure> {
    let report = |result: Value, line: String| if as_json { output::json(&result) } else { output::line(line) };
    match command {
        SecretCommand::Put { name, file, remote } => {
            let value = read_value(file.as_deref().filter(|file| *file != Path::new("-")))?;
            if value.iter().position(|byte| *byte == b'\n') == Some(value.len() - 1) && !as_json {
                complain("note: the value ends with a line break, and tasks will get that too", as_json);
            }
            let body = json!({ "name": name, "value": BASE64_STANDARD.encode(value) });
            on(&remote, async |cluster| {
                let mut result = cluster.post("/master/secrets/put", &body).await?;
                let Users { known: users, gaps } = users::find(cluster, &name).await;
                for gap in &gaps {
                    eprintln!("note: more workloads may use the secret, but {gap}");
                }
                if !users.is_empty() {
                    eprintln!("note: these workloads use the secret {name}:{}", listed(&users));
                }
                if users.iter().any(|user| user.holds_value) {
                    eprintln!("Their running instances keep the value that they have, until you run `mesos restart NAME`.");
                }
                result["users"] = json!(users);
                report(result, format!("stored the secret {name} for role {}", name.role()))
            })
        }
        SecretCommand::List(remote) => on(&remote, async |cluster| {
            let secrets = cluster.json(cluster.master, "/master/secrets").await?;
            show(as_json, &secrets, || table(&secrets), "no secrets")
        }),
        SecretCommand::Remove { name, consent, remote } => {
            let users = match &name {
                StoredName::OfRole(name) => on(&remote, async |cluster| Ok(users::find(cluster, name).await))?,
                StoredName::OfBalancers(_) => Users::default(),
            };
            ConsentFlags::from(consent).require(&users.plan_removal())?;
            let body = json!({ "name": name });
            let mut result = on(&remote, async |cluster| cluster.post("/master/secrets/remove", &body).await)?;
            result["users"] = json!(users.known);
            report(result, format!("removed the secret {name}"))
        }
    }
}

/// An indented line for each user.
fn listed(users: &[User]) -> String {
    let mut lines = String::new();
    for user in users.iter().take(MAX_NAMED) {
        lines += &format!("\n  {}", user.describe());
    }
    if users.len() > MAX_NAMED {
        lines += &format!("\n  and {} more", users.len() - MAX_NAMED);
    }
    lines
}

/// The value is not empty.
fn read_value(file: Option<&Path>) -> Result<Vec<u8>, Failure> {
    let source = file.map_or("stdin".to_owned(), |file| file.display().to_string());
    let unreadable = |error: io::Error| Failure::new(format!("cannot read {source}: {error}"));
    let reader: Box<dyn Read> = match file {
        Some(file) => Box::new(File::open(file).map_err(unreadable)?),
        None if io::stdin().is_terminal() => {
            return Err(Failure::new("a terminal would show the value; pipe it into this command, or use --file"));
        }
        None => Box::new(io::stdin()),
    };
    let mut value = Vec::new();
    reader.take(MAX_VALUE_BYTES as u64 + 1).read_to_end(&mut value).map_err(unreadable)?;
    match value.len() {
        0 => Err(Failure::new(format!("{source} is empty; pipe the value into this command, or use --file"))),
        1..=MAX_VALUE_BYTES => Ok(value),
        _ => Err(Failure::new(format!("{source} is too large: a secret may have at most {MAX_VALUE_BYTES} bytes"))),
    }
}

fn table(secrets: &Value) -> Table {
    let mut table = Table::new(&["NAME", "ROLE", "UPDATED"]);
    for secret in list(secrets, "secrets").chain(list(secrets, "balancer_secrets")) {
        table.row(["name", "role", "updated"].map(|field| text(secret, field)));
    }
    table
}
