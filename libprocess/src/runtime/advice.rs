//! The tools that messages recommend. By default those are this crate's routes and functions, and a program may name its own.

use std::{fmt, sync::OnceLock};

use crate::Role;

/// A way to do something. Each `&str` is an actor, as `NAME` or `NAME@NODE`.
#[derive(Clone, Copy, Debug)]
pub enum Tool<'a> {
    Connections,
    DeadLetters,
    Exits,
    Top,
    Tree,
    Mailbox(&'a str),
    State(&'a str),
    Why(&'a str),
    Kill(&'a str),
    Resume(&'a str),
    NewKey,
    NewToken(Option<Role>),
    /// The setting that lists the nodes which issue certificates.
    Issuers,
    /// The settings that give a node its identity, as a clause.
    Identities,
    /// How a node gets a journal, as a clause.
    Journal,
}

static NAMES: OnceLock<fn(Tool<'_>) -> String> = OnceLock::new();

/// For a program's `main`. Only the first call has an effect.
pub fn name_tools(names: fn(Tool<'_>) -> String) {
    NAMES.get_or_init(|| names);
}

impl fmt::Display for Tool<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&NAMES.get().map_or_else(|| default_name(*self), |names| names(*self)))
    }
}

fn default_name(tool: Tool<'_>) -> String {
    let route = |prefix: &str, actor: &str| match actor.rsplit_once('@') {
        Some((name, node)) => format!("{prefix}/{name} on {node}"),
        None => format!("{prefix}/{actor}"),
    };
    match tool {
        Tool::Connections => "/inspect/connections".to_owned(),
        Tool::DeadLetters => "/inspect/deadletters".to_owned(),
        Tool::Exits => "/inspect/exits".to_owned(),
        Tool::Top => "/inspect/top".to_owned(),
        Tool::Tree => "/inspect/tree".to_owned(),
        Tool::Mailbox(actor) => route("/inspect/mailbox", actor),
        Tool::State(actor) => route("/inspect/state", actor),
        Tool::Why(_) => "/inspect/waits".to_owned(),
        Tool::Kill(actor) => route("POST /operate/kill", actor),
        Tool::Resume(actor) => route("POST /operate/resume", actor),
        Tool::NewKey => "ClusterKey::generate".to_owned(),
        Tool::NewToken(_) => "JoinToken::issue".to_owned(),
        Tool::Issuers => "Builder::enrol_at".to_owned(),
        Tool::Identities => "pass it to Builder::key, or use Builder::join_token or Builder::insecure".to_owned(),
        Tool::Journal => "open one with Node::open_journal".to_owned(),
    }
}
