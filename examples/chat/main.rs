//! Conversations with a slow model, which browsers watch live. The guide is `docs/keyed-streams.md`.
//!
//! Each conversation is a keyed actor. Its lines are items of its *stream*, which browsers follow as server-sent events, and
//! which a *projection* copies into PostgreSQL. `chat.html` is the whole front end.
//!
//! ```text
//!   browser ── Say, Stop, Clear ──▶ conversation ◀── words ── model
//!      ▲                                 │ append
//!      └────── server-sent events ─── stream ── projection ──▶ PostgreSQL
//! ```

mod archive;
mod conversation;
mod model;
#[cfg(test)]
mod tests;

use std::{env, process::ExitCode};

use libprocess::prelude::*;
use mesos_keyed::{Config, StreamConfig};

use crate::{
    archive::Archive,
    conversation::{CONVERSATIONS, Conversation, Line},
};

/// `accept_json` lets HTTP clients send the messages that have a `Reply`, and follow the streams.
async fn start(node: &Node, lines: StreamConfig<Line>) -> Result<(), Exit> {
    CONVERSATIONS.start_with::<Conversation>(node, (), Config::new().stream(lines)).await?.accept_json()
}

fn main() -> ExitCode {
    mesos_keyed::main(async |node| {
        let origin = env::var("CHAT_ORIGIN").map_err(|_| Exit::failed("set CHAT_ORIGIN to the origin of chat.html"))?;
        node.allow_origins([origin])?;
        let mut lines = StreamConfig::new();
        if let Ok(url) = env::var("DATABASE_URL") {
            lines = lines.projection("archive", Archive::new(&url)?);
        }
        start(node, lines).await
    })
}
