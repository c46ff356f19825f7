//! `mesos auth`.

use std::time::Duration;

use clap::{Args, Subcommand, builder::PossibleValuesParser};
use mesos_access::acl::Action;
use mesos_protocol::{roles::Role, units::parse_duration};
use serde_json::{Value, json};

use super::Listing;
use crate::{
    commands::{list, on, show, text},
    failure::Failure,
    identity::Identity,
    output,
    remote::{Remote, RemoteFlags, escaped},
    table::{Table, printable},
};

/// The masters know this action by the same name.
const DEPLOY: &str = "deploy";

const SHORT_NAMES: [(&str, Action); 6] = [
    ("run", Action::RunTasks),
    ("view", Action::ViewTasks),
    ("logs", Action::AccessSandboxes),
    ("exec", Action::LaunchNestedContainerSessionsAsUser),
    ("use-role", Action::RegisterFrameworks),
    ("reserve", Action::ReserveResources),
];

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Show your name and grants.
    #[command(after_help = "Example:\n  mesos auth whoami")]
    Whoami(RemoteFlags),
    /// Say whether an action is allowed, and why.
    #[command(after_help = "The exit status is 0 for yes, 1 for no, and 2 if there is no answer.\n\nExamples:\n  \
        mesos auth can-i run nobody --role eng\n  mesos auth can-i update_quotas eng --as bob")]
    CanI(CanIArgs),
    /// Print a token that can only call the actors of one stack, over HTTP with JSON.
    #[command(
        after_help = "`mesos auth revoke` ends it early. So does a new password of its user, or removing the user.\n\n\
        Examples:\n  mesos auth token shop\n  mesos auth token shop --as storefront --lifetime 365days"
    )]
    Token(TokenArgs),
    /// List your valid tokens. An administrator sees those of all users.
    #[command(after_help = "Example:\n  mesos auth tokens")]
    Tokens(RemoteFlags),
    /// Revoke a token.
    #[command(after_help = "Examples:\n  mesos auth revoke 5f0c1e9a7b3d2c48\n  mesos auth revoke \"$TOKEN\"")]
    Revoke {
        /// Its id from `mesos auth tokens`, or the token itself.
        id: String,
        #[command(flatten)]
        remote: RemoteFlags,
    },
}

#[derive(Args, Debug)]
pub(crate) struct TokenArgs {
    /// The stack, or one of its services as in shop.node.
    #[arg(value_name = "STACK")]
    name: String,
    /// How long it is valid.
    #[arg(long, value_name = "DURATION", default_value = "30days", value_parser = parse_duration)]
    lifetime: Duration,
    /// Give it the rights of another user. Only administrators may.
    #[arg(long = "as", value_name = "NAME")]
    subject: Option<String>,
    #[command(flatten)]
    remote: RemoteFlags,
}

#[derive(Args, Debug)]
pub(crate) struct CanIArgs {
    /// run, deploy, view, logs, exec, use-role, reserve, administer, or an action of the ACL file, such as update_quotas.
    #[arg(value_parser = action_names(), hide_possible_values = true)]
    action: String,
    /// The action's object: a Unix user for run, deploy, view, logs and exec, or a role for use-role and reserve [default: all].
    object: Option<String>,
    /// The role of the task, stack or container [default: the only role of a member or deployer].
    #[arg(long)]
    role: Option<Role>,
    /// Ask for another user. Only administrators may.
    #[arg(long = "as", value_name = "NAME")]
    subject: Option<String>,
    #[command(flatten)]
    remote: RemoteFlags,
}

fn action_names() -> PossibleValuesParser {
    let keys = Action::ALL.iter().map(|action| action.key());
    PossibleValuesParser::new(SHORT_NAMES.into_iter().map(|(name, _)| name).chain([DEPLOY]).chain(keys))
}

pub(super) fn run(command: Command, as_json: bool) -> Result<(), Failure> {
    match command {
        Command::Whoami(remote) => on(&remote, async |cluster| {
            let identity = Identity::of(cluster).await?;
            if as_json { output::json(&json!(identity)) } else { output::line(describe(&identity)) }
        }),
        Command::CanI(args) => can_i(&args, as_json),
        Command::Token(args) => on(&args.remote, async |cluster| {
            let request = json!({ "name": args.name, "lifetime_seconds": args.lifetime.as_secs(), "user": args.subject });
            let issued = cluster.post("/master/auth/token", &request).await?;
            if as_json { output::json(&issued) } else { output::line(text(&issued, "token")) }
        }),
        Command::Tokens(remote) => on(&remote, async |cluster| {
            let tokens = read_tokens(cluster).await?;
            show(as_json, &tokens, || token_table(&tokens), "no tokens")
        }),
        Command::Revoke { id, remote } => on(&remote, async |cluster| {
            // An older leader would refuse the POST with a misleading error.
            read_tokens(cluster).await?;
            let revoked = cluster.post("/master/auth/tokens/revoke", &json!({ "id": id.trim() })).await?;
            if as_json {
                return output::json(&revoked);
            }
            output::line(format!("revoked {}, for {}", text(&revoked, "id"), printable(&token_scope(&revoked))))
        }),
    }
}

async fn read_tokens(cluster: &Remote) -> Result<Value, Failure> {
    let tokens = cluster.json_if_found(cluster.master, "/master/auth/tokens").await?;
    tokens.ok_or_else(|| {
        Failure::new("the leading master cannot list or revoke tokens; upgrade all masters to 0.6.0 or later")
    })
}

fn token_table(tokens: &Value) -> Table {
    let mut table = Table::new(&["ID", "STACK", "USER", "ISSUED", "EXPIRES"]);
    for token in list(tokens, "tokens") {
        let user = token["user"].as_str().unwrap_or("-").to_owned();
        table.row([text(token, "id"), token_scope(token), user, text(token, "issued"), text(token, "expires")]);
    }
    table
}

fn token_scope(token: &Value) -> String {
    match token["name"].as_str() {
        Some(name) => name.to_owned(),
        None => format!("the stacks of {} tokens", token["count"]),
    }
}

fn describe(identity: &Identity) -> String {
    let name = identity.principal.as_deref().unwrap_or("no principal");
    let access = match &identity.user {
        _ if !identity.enforced => "the cluster has no users, so it enforces no policy".to_owned(),
        _ if identity.holds_key => "the policy does not restrict holders of the cluster key".to_owned(),
        Some(user) => format!("grants: {}", user.grants_text()),
        None => format!("not a user; an administrator can run `mesos user add {name}`"),
    };
    format!("{name}\n{access}")
}

fn can_i(args: &CanIArgs, as_json: bool) -> Result<(), Failure> {
    let mut decision = Value::Null;
    let asked = on(&args.remote, async |cluster| {
        decision = decide(cluster, args).await?;
        Ok(())
    });
    asked.map_err(|failure| failure.with_code(2))?;
    let is_allowed = decision["allowed"] == true;
    if as_json {
        output::json(&decision)?;
    } else {
        output::line(format!("{}: {}", if is_allowed { "yes" } else { "no" }, text(&decision, "reason")))?;
    }
    if is_allowed { Ok(()) } else { Err(Failure::silent(1)) }
}

async fn decide(cluster: &Remote, args: &CanIArgs) -> Result<Value, Failure> {
    let identity = Identity::of(cluster).await?;
    let short = SHORT_NAMES.into_iter().find(|(name, _)| *name == args.action);
    let key = short.map_or(args.action.as_str(), |(_, action)| action.key());
    let mut role = args.role.clone();
    let needs_role = key == DEPLOY || Action::from_key(key).is_some_and(|action| action.object() == "users");
    if role.is_none() && needs_role {
        let account = match &args.subject {
            Some(name) if identity.principal.as_ref() != Some(name) => {
                Listing::read(cluster).await?.users.into_iter().find(|user| user.name == *name)
            }
            _ => identity.user,
        };
        if let Some(user) = account.and_then(|account| account.as_member()) {
            role = user.only_role().or_else(|| user.while_deploying().only_role());
        }
    }
    let mut path = format!("/master/auth/can-i?action={key}");
    let parameters =
        [("object", args.object.as_deref()), ("role", role.as_ref().map(Role::as_str)), ("user", args.subject.as_deref())];
    for (name, value) in parameters {
        path.extend(value.map(|value| format!("&{name}={}", escaped(value))));
    }
    cluster.json(cluster.master, &path).await
}
