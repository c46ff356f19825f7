//! `mesos doctor --bundle`: one archive with the inspection views of all nodes, for a bug report.
//!
//! The contents of messages and the states of actors are users' data, so they are left out. Nodes hide their secret flags.
//! Free text, such as log lines and exit reasons, is filtered for what looks like a secret.

use std::{
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use flate2::{Compression, write::GzEncoder};
use libprocess::os::blocking;
use serde::Serialize;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::{
    commands::{list, tree},
    failure::Failure,
    remote::{Remote, RemoteFlags, all, escaped},
};

const VIEWS: [&str; 6] = ["connections", "deadletters", "exits", "log", "types", "waits"];
const NODES_AT_ONCE: usize = 16;
/// For each node.
const MAX_MAILBOXES: usize = 50;

const HIDDEN: &str = "(hidden)";
/// The endings of names whose values are hidden, in lower case.
const SECRET_NAMES: &[&str] = &[
    "password",
    "passwd",
    "passphrase",
    "secret",
    "token",
    "credential",
    "credentials",
    "authorization",
    "cookie",
    "_key",
    "-key",
    "_keys",
    "apikey",
    "accesskey",
    "secretkey",
    "privatekey",
];
/// The beginnings of join tokens, JSON web tokens and bearer tokens.
const TOKEN_PREFIXES: [&str; 4] = ["join1.", "host1.", "eyJ", "Bearer "];

pub(super) struct Bundle {
    path: PathBuf,
    /// Only its owner can read the file, which gets its name once it is complete.
    archive: tar::Builder<GzEncoder<NamedTempFile>>,
    time: u64,
}

#[derive(Default, Serialize)]
pub(super) struct Summary {
    pub(super) file: String,
    pub(super) nodes: usize,
    /// What could not be read, and why.
    pub(super) errors: Vec<String>,
}

impl Bundle {
    pub(super) fn create(path: Option<PathBuf>) -> Result<Bundle, Failure> {
        let now = jiff::Timestamp::now();
        let path = path.unwrap_or_else(|| format!("mesos-bundle-{}.tar.gz", now.strftime("%Y%m%d-%H%M%S")).into());
        if path.symlink_metadata().is_ok() {
            return Err(Failure::new(format!("{} exists; give --bundle the name of a new file", path.display())));
        }
        let file =
            NamedTempFile::new_in(path.parent().unwrap_or(Path::new("."))).map_err(|error| unwritable(&path, &error))?;
        let archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        Ok(Bundle { path, archive, time: now.as_second().unsigned_abs() })
    }

    /// A cluster that cannot be reached still gives a bundle, with the checks and the error.
    pub(super) fn write(mut self, remote: &RemoteFlags, checks: &Value) -> Result<Summary, Failure> {
        let mut summary = Summary { file: self.path.display().to_string(), ..Summary::default() };
        self.add_json("doctor", checks)?;
        blocking::wait(async {
            match remote.connect().await {
                Ok(cluster) => {
                    let added = self.add_nodes(&cluster, &mut summary).await;
                    cluster.disconnect().await;
                    return added;
                }
                Err(failure) => summary.errors.push(failure.why),
            }
            Ok(())
        })?;
        let index =
            json!({ "format": 1, "version": env!("CARGO_PKG_VERSION"), "nodes": summary.nodes, "errors": summary.errors });
        self.add_json("bundle", &index)?;
        let file = self.archive.into_inner().and_then(GzEncoder::finish).map_err(|error| unwritable(&self.path, &error))?;
        file.persist_noclobber(&self.path).map_err(|failed| unwritable(&self.path, &failed.error))?;
        Ok(summary)
    }

    async fn add_nodes(&mut self, cluster: &Remote, summary: &mut Summary) -> Result<(), Failure> {
        let mut reachable = Vec::new();
        match tree::read_all(cluster).await {
            Ok(trees) => {
                for (node, tree) in trees {
                    match tree["error"].as_str() {
                        Some(why) => summary.errors.push(format!("{node}: {why}")),
                        None => reachable.push((node, tree)),
                    }
                }
            }
            Err(failure) => summary.errors.push(failure.why),
        }
        summary.nodes = reachable.len();
        for nodes in reachable.chunks(NODES_AT_ONCE) {
            let views = all(nodes.iter().map(|(node, tree)| read_views(cluster, *node, tree))).await;
            for ((node, tree), views) in nodes.iter().zip(views) {
                let directory = directory_of(*node, tree);
                self.add_json(&format!("{directory}/tree"), tree)?;
                for (view, content) in views {
                    match content {
                        Ok(log) if view == "log" => {
                            let lines = list(&log, "lines").filter_map(Value::as_str).flat_map(|line| [line, "\n"]);
                            self.add(&format!("{directory}/log.txt"), &without_secrets(&String::from_iter(lines)))?;
                        }
                        Ok(content) => self.add_json(&format!("{directory}/{view}"), &content)?,
                        Err(failure) => summary.errors.push(format!("{view} of {node}: {}", failure.why)),
                    }
                }
            }
        }
        Ok(())
    }

    fn add_json(&mut self, name: &str, content: &Value) -> Result<(), Failure> {
        let mut content = content.clone();
        hide_secrets(&mut content);
        self.add(&format!("{name}.json"), &format!("{content:#}\n"))
    }

    fn add(&mut self, name: &str, content: &str) -> Result<(), Failure> {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(self.time);
        let added = self.archive.append_data(&mut header, format!("mesos-bundle/{name}"), content.as_bytes());
        added.map_err(|error| unwritable(&self.path, &error))
    }
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(format!("cannot write {}: {}; give --bundle a file in a writable directory", path.display(), error.kind()))
}

fn directory_of(node: SocketAddr, tree: &Value) -> String {
    let name = tree["task"]["name"].as_str().or(tree["node"]["role"].as_str()).unwrap_or("node");
    format!("{name:.60}-{node}").replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-")
}

async fn read_views(cluster: &Remote, node: SocketAddr, tree: &Value) -> Vec<(&'static str, Result<Value, Failure>)> {
    let is_task = cluster.task_node(node).is_some();
    let agent: Option<SocketAddr> = if is_task { None } else { tree["agent"].as_str().and_then(|agent| agent.parse().ok()) };
    let read = async |view: String| {
        let content = match agent {
            Some(agent) => cluster.json(agent, &format!("/inspect/node/{node}/{view}")).await,
            None => cluster.json(node, &format!("/inspect/{view}")).await,
        };
        content.map(without_message_contents)
    };
    let mut views = Vec::from_iter(VIEWS.into_iter().zip(all(VIEWS.map(|view| read(view.to_owned()))).await));
    if let Some((_, Ok(waits))) = views.iter().find(|(view, _)| *view == "waits") {
        let mut busy = Vec::from_iter(waits["actors"].as_object().into_iter().flatten());
        busy.sort_by_key(|(_, actor)| std::cmp::Reverse(actor["queue"].as_u64()));
        let mut mailboxes = Vec::new();
        for (name, _) in busy.into_iter().take(MAX_MAILBOXES) {
            // The actor may have exited since.
            let mailbox = read(format!("mailbox/{}", escaped(name))).await;
            mailboxes.push(mailbox.unwrap_or_else(|failure| json!({ "error": failure.why })));
        }
        views.push(("mailboxes", Ok(mailboxes.into())));
    }
    if agent.is_none() && !is_task {
        views.push(("flags", cluster.json(node, "/flags").await));
        views.push(("version", cluster.json(node, "/version").await));
    }
    views
}

/// For mailboxes and dead letters.
fn without_message_contents(mut view: Value) -> Value {
    for (list, member) in [("messages", "text"), ("newest", "message")] {
        let messages = view.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for message in messages.filter_map(Value::as_object_mut) {
            message.remove(member);
        }
    }
    view
}

fn hide_secrets(value: &mut Value) {
    match value {
        Value::String(text) => *text = without_secrets(text),
        Value::Array(elements) => {
            for element in elements {
                hide_secrets(element);
            }
        }
        Value::Object(members) => {
            for member in members.values_mut() {
                hide_secrets(member);
            }
        }
        _ => {}
    }
}

/// Cuts each line at its first secret, because free text does not show where a secret ends.
fn without_secrets(text: &str) -> String {
    let mut lines = Vec::new();
    let mut is_in_key = false;
    for line in text.split('\n') {
        let key_marker = line.rfind("PRIVATE KEY-----");
        let start = if is_in_key || key_marker.is_some() { Some(0) } else { find_secret(line) };
        if let Some(marker) = key_marker {
            is_in_key = line[..marker].rfind("-----BEGIN") > line[..marker].rfind("-----END");
        }
        lines.push(match start {
            Some(start) => format!("{}{HIDDEN}", &line[..start]),
            None => line.to_owned(),
        });
    }
    lines.join("\n")
}

/// The position at which the first secret begins.
fn find_secret(line: &str) -> Option<usize> {
    let mut starts = Vec::from_iter(TOKEN_PREFIXES.into_iter().filter_map(|prefix| line.find(prefix)));
    let lower = line.to_ascii_lowercase();
    for name in SECRET_NAMES {
        for (position, _) in lower.match_indices(*name) {
            let rest = &line[position + name.len()..];
            let value = rest.trim_start_matches(['"', '\'', '\\', ' ']);
            let word = line[..position].rsplit([' ', '"', '\'']).next().unwrap_or_default();
            // `::` is part of a module's path.
            if value.starts_with(['=', ':']) && !value.starts_with("::") {
                starts.push(line.len() - value.len() + 1);
            } else if word.starts_with('-') && rest.starts_with([' ', '"', '\'', '\\']) {
                starts.push(line.len() - rest.len() + 1);
            }
        }
    }
    for (position, separator) in line.match_indices("://") {
        let start = position + separator.len();
        let url = line[start..].split(' ').next().unwrap_or_default();
        if url.contains('@') {
            starts.push(start);
        } else if let Some(query) = url.find('?') {
            starts.push(start + query + 1);
        }
    }
    starts.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_in_free_text_are_hidden() {
        for (text, expected) in [
            ("é DB_PASSWORD=two words\nnext\n", "é DB_PASSWORD=(hidden)\nnext\n"),
            (r#"body="{\"apiKey\": \"x\"}""#, r#"body="{\"apiKey\":(hidden)"#),
            ("run --password x", "run --password (hidden)"),
            ("Authorization: Basic eDp5", "Authorization:(hidden)"),
            ("joining with join1.abc", "joining with (hidden)"),
            ("postgres://me:x@db/app", "postgres://(hidden)"),
            ("https://example.org/a?sig=x", "https://example.org/a?(hidden)"),
            ("-----BEGIN PRIVATE KEY-----\nx\n-----END PRIVATE KEY-----\nnext", "(hidden)\n(hidden)\n(hidden)\nnext"),
            ("token::check: wrong password at http://a/b", "token::check: wrong password at http://a/b"),
        ] {
            let mut view = json!({ "exits": [text] });
            hide_secrets(&mut view);
            assert_eq!(view["exits"][0], expected);
        }
    }
}
