//! `mesos context` and `mesos logout`: manage the logins that `mesos login` has saved.

use std::time::Duration;

use clap::{Args, Subcommand};
use jiff::Timestamp;
use libprocess::{http::Request, os::blocking, time::millis};
use mesos_node::login::{Context, Contexts, NO_CONTEXT, Tokens};
use serde_json::{Value, json};

use super::{list, show, text};
use crate::{
    failure::Failure,
    node_flags::KeyFlags,
    output,
    remote::{RemoteFlags, node_at},
    table::Table,
};

/// Each master takes up to a second to refuse a login that has ended.
const LOGOUT_CHECKS: u32 = 50;
const LOGOUT_CHECK_INTERVAL: Duration = millis(300);

#[derive(Subcommand, Debug)]
pub(crate) enum ContextCommand {
    /// List the contexts. A star marks the current one.
    List,
    /// Make commands use this context by default.
    #[command(after_help = "Examples:\n  mesos context use prod\n  mesos context use none")]
    Use {
        /// The context, or `none`.
        name: String,
    },
    /// Delete a context with its login and its authority from this machine. To end the login, run `mesos logout` first.
    Remove {
        /// The context.
        name: String,
    },
    /// Print the certificate of the cluster's HTTPS authority, for browsers and HTTP clients.
    #[command(name = "https-ca", after_help = "Example:\n  mesos context https-ca > ca.pem")]
    HttpsCa(WhichContext),
}

#[derive(Args, Debug)]
pub(crate) struct WhichContext {
    /// The context [default: the current one].
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
}

impl WhichContext {
    fn find<'a>(&self, contexts: &'a Contexts) -> Result<&'a Context, String> {
        match &self.context {
            Some(name) => contexts.get(name),
            None => contexts.current().ok_or_else(|| "there is no current context; name one with --context".to_owned()),
        }
    }
}

pub(super) fn run(command: &ContextCommand, as_json: bool) -> Result<(), Failure> {
    match command {
        ContextCommand::List => {
            let contexts = Contexts::load().map_err(Failure::new)?;
            let rows: Vec<_> =
                contexts.all().iter().map(|context| describe(context, contexts.is_current(context))).collect();
            let listed = json!({ "contexts": rows });
            show(as_json, &listed, || table(&listed), "no contexts; add one with `mesos login ADDRESS`")
        }
        ContextCommand::Use { name } => {
            Contexts::edit(|contexts| contexts.set_current(name)).map_err(Failure::new)?;
            let current = Some(name).filter(|name| *name != NO_CONTEXT);
            report(as_json, &json!({ "current": current }), &format!("the current context is {name}"))
        }
        ContextCommand::Remove { name } => {
            Contexts::edit(|contexts| contexts.remove(name)).map_err(Failure::new)?;
            report(as_json, &json!({ "removed": name }), &format!("removed the context {name}"))
        }
        ContextCommand::HttpsCa(which) => {
            let contexts = Contexts::load().map_err(Failure::new)?;
            let Context { name, https_ca, .. } = which.find(&contexts).map_err(Failure::new)?;
            let missing = || Failure::new(format!("the cluster of the context {name} had no HTTPS authority at the login"));
            let pem = https_ca.as_deref().ok_or_else(missing)?;
            report(as_json, &json!({ "https_ca": pem }), pem.trim_end())
        }
    }
}

/// The context stays current, so that the next command fails instead of going to another cluster.
pub(super) fn log_out(which: &WhichContext, as_json: bool) -> Result<(), Failure> {
    let contexts = Contexts::load().map_err(Failure::new)?;
    let context = which.find(&contexts).map_err(Failure::new)?;
    let name = &context.name;
    if let Some(tokens) = &context.tokens
        && context.is_logged_in()
    {
        blocking::wait(end_login(context, tokens)).map_err(|failure| {
            let fix = format!("to delete it from this machine only, run `mesos context remove {name}`");
            Failure::new(format!("cannot end the login: {}; {fix}", failure.why))
        })?;
    }
    let edited = Contexts::edit(|contexts| {
        let context = Context { tokens: None, ..contexts.get(name)?.clone() };
        contexts.insert(context);
        Ok(())
    });
    edited.map_err(Failure::new)?;
    report(as_json, &json!({ "logged_out": name }), &format!("logged out of the context {name}"))
}

/// Returns once the masters refuse the login.
async fn end_login(context: &Context, tokens: &Tokens) -> Result<(), Failure> {
    let masters = context.masters.join(",");
    let key = KeyFlags::of_context(context.clone()).enrol_at(&masters);
    let is_refused = async || -> Result<bool, Failure> {
        let builder = key.operator_builder(node_at(&masters)?).map_err(Failure::new)?;
        context.is_refused(builder, &masters).await.map_err(Failure::new)
    };
    if is_refused().await? {
        return Ok(());
    }
    let cluster = RemoteFlags::without_contexts(masters.clone(), key.clone()).connect().await?;
    let body = json!({ "issued": [tokens.operator.issued(), tokens.framework.issued()] });
    let reply = cluster.operate(Request::post("/master/auth/logout", &body)).await;
    // The end of the login can cut off its own reply.
    let checks = if reply.is_ok() { LOGOUT_CHECKS } else { 1 };
    let mut has_ended = false;
    for _ in 0..checks {
        cluster.node.sleep(LOGOUT_CHECK_INTERVAL).await;
        has_ended = is_refused().await?;
        if has_ended {
            break;
        }
    }
    cluster.close().await;
    if has_ended {
        return Ok(());
    }
    reply?;
    Err(Failure::new("a master still accepts it; check `mesos masters`, and run this command again"))
}

fn report(as_json: bool, value: &Value, line: &str) -> Result<(), Failure> {
    if as_json { output::json(value) } else { output::line(line) }
}

/// A context without its tokens.
pub(super) fn describe(context: &Context, is_current: bool) -> Value {
    let expires = context.tokens.as_ref().map(|tokens| tokens.operator.expires().as_secs().cast_signed());
    json!({
        "name": context.name,
        "current": is_current,
        "masters": context.masters,
        "user": context.user,
        "fingerprint": context.authority.fingerprint(),
        "logged_in": context.is_logged_in(),
        "expires": expires.and_then(|seconds| Timestamp::from_second(seconds).ok()).map(|time| time.to_string()),
    })
}

fn table(listed: &Value) -> Table {
    let mut table = Table::new(&["NAME", "USER", "LOGIN", "MASTERS"]);
    for context in list(listed, "contexts") {
        let login = match context["expires"].as_str() {
            Some(time) if context["logged_in"] == true => format!("until {time}"),
            Some(_) => "expired".to_owned(),
            None => "logged out".to_owned(),
        };
        let marker = if context["current"] == true { " *" } else { "" };
        let masters: Vec<_> = list(context, "masters").filter_map(Value::as_str).collect();
        table.row([text(context, "name") + marker, text(context, "user"), login, masters.join(",")]);
    }
    table
}
