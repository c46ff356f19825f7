//! `mesos user`, `mesos grant`, `mesos revoke` and `mesos auth`: the cluster's access policy.

mod auth;
mod grants;
mod users;
mod workloads;

use clap::Subcommand;
use libprocess::{AskError, http::Request};
use mesos_client::plan::{ConsentFlags, Effect, Plan, YesFlag};
use serde::Deserialize;
use serde_json::{Value, json};

use super::complain;
use crate::{
    failure::Failure,
    identity::{Account, Identity, decode},
    output,
    remote::{ANSWER_MAX, Remote},
    rest::{Trusted, json_of},
};

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Add, list and remove users, and set their passwords.
    #[command(subcommand)]
    User(users::Command),
    /// Give a user a level of access.
    #[command(
        after_help = "Examples:\n  mesos grant ada administrator\n  mesos grant bob member --role eng --run-as nobody"
    )]
    Grant(grants::GrantArgs),
    /// Take a grant from a user. With --run-as, the user stays a member or deployer of the role.
    #[command(after_help = "Examples:\n  mesos revoke ada viewer\n  mesos revoke bob member --role eng")]
    Revoke {
        #[command(flatten)]
        args: grants::GrantArgs,
        #[command(flatten)]
        consent: YesFlag,
    },
    /// Show who you are to the cluster, and what you may do, or get a token for calls.
    #[command(subcommand)]
    Auth(auth::Command),
}

pub(super) fn run(command: Command, as_json: bool) -> Result<(), Failure> {
    match command {
        Command::User(command) => users::run(command, as_json),
        Command::Grant(args) => grants::grant(&args, as_json),
        Command::Revoke { args, consent } => grants::revoke(&args, consent, as_json),
        Command::Auth(command) => auth::run(command, as_json),
    }
}

/// The response of `/master/users`.
#[derive(Deserialize)]
struct Listing {
    users: Vec<Account>,
    without_user: Vec<String>,
}

impl Listing {
    async fn read(cluster: &Remote) -> Result<Listing, Failure> {
        decode(cluster.json(cluster.master, "/master/users").await?)
    }

    fn lacks_administrator(&self) -> bool {
        !self.users.is_empty() && !self.users.iter().any(Account::is_administrator)
    }
}

/// The response to a change.
#[derive(Deserialize)]
struct Edited {
    user: Option<Account>,
    enforced: bool,
    without_user: Vec<String>,
}

/// Sends a change once, and prints the response, or what `describe` makes of it.
async fn edit(
    cluster: &Remote,
    path: &str,
    body: &Value,
    as_json: bool,
    describe: impl FnOnce(&Edited) -> String,
) -> Result<Edited, Failure> {
    let reply = json_of(&cluster.operate(Request::post(path, body)).await?)?;
    let edited = decode(reply.clone())?;
    if as_json {
        output::json(&reply)?;
    } else {
        output::line(describe(&edited))?;
    }
    Ok(edited)
}

/// Sends a change that revokes the caller's own certificate. The master may then disconnect before it replies.
async fn edit_own_login(cluster: &Remote, path: &str, body: &Value, as_json: bool, done: &str) -> Result<(), Failure> {
    // This also shows that the certificate is valid just before the change.
    let leader = cluster.require_leader().await?;
    if let Err(failure) = cluster.operate(Request::post(path, body)).await {
        let probe = cluster.node.fetch(leader, Request::get("/health"), ANSWER_MAX).await;
        if !matches!(probe, Err(AskError::Refused)) {
            return Err(failure);
        }
    }
    if as_json { output::json(&json!({ "message": done })) } else { output::line(done) }
}

impl Edited {
    fn grants_text(&self) -> String {
        self.user.as_ref().map_or_else(|| "none".to_owned(), Account::grants_text)
    }
}

/// For a caller without the cluster key, who could then not undo the change.
fn lockout() -> Effect {
    Effect::from(
        "leave the cluster without an administrator, so that only holders of the cluster key can manage it".to_owned(),
    )
}

/// Needs consent if the caller takes that grant from itself, and no other user has it.
async fn require_other_administrator(
    cluster: &Remote,
    identity: &Identity,
    name: &str,
    consent: YesFlag,
) -> Result<(), Failure> {
    let is_own_grant = identity.user.as_ref().is_some_and(|user| user.name == name && user.is_administrator());
    if !is_own_grant || identity.holds_key {
        return Ok(());
    }
    if Listing::read(cluster).await?.users.iter().any(|user| user.name != name && user.is_administrator()) {
        return Ok(());
    }
    ConsentFlags::from(consent).require(&Plan::from_iter([lockout()]))
}

/// Needs consent if a scheduler runs as this user, because it exits when the masters refuse it.
async fn require_no_scheduler(cluster: &Remote, name: &str, consent: YesFlag) -> Result<(), Failure> {
    let mut plan = Plan::default();
    for framework in Trusted::read(cluster).await?.frameworks {
        if framework.kind.is_some() && framework.principal.as_deref() == Some(name) {
            plan.push(format!("end the scheduler {}, which runs as {name}", framework.name).into());
        }
    }
    ConsentFlags::from(consent).require(&plan)
}

fn warn_of_no_administrator(as_json: bool) {
    let warning = "warning: the cluster has no administrator, so only holders of the cluster key can manage it; run \
                   `mesos user add NAME --administrator` with the key";
    complain(warning, as_json);
}

/// A caller who has just given up its own access cannot list the users, and gets no warning.
async fn check_administrators(cluster: &Remote, as_json: bool) {
    if Listing::read(cluster).await.is_ok_and(|listing| listing.lacks_administrator()) {
        warn_of_no_administrator(as_json);
    }
}

fn warn_of_principals_without_user(principals: &[String], as_json: bool) {
    if !principals.is_empty() {
        let warning = format!(
            "warning: these connected principals are not users, so the policy refuses them: {}; add each with `mesos user \
             add NAME --no-password` and a grant, such as --framework for Marathon or Chronos",
            principals.join(", ")
        );
        complain(&warning, as_json);
    }
}
