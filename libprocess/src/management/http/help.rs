//! `/help`: the node's routes as Markdown, HTML or JSON.

use std::fmt::Write;

use serde_json::json;

use super::{
    Access, Request, Response,
    page::{self, escaped},
    routes::Endpoint,
};
use crate::node::NodeCore;

/// Describes the authentication that an access level requires.
fn authentication(core: &NodeCore, access: Access) -> String {
    if access == Access::Operate {
        return "A certificate over QUIC.".to_owned();
    }
    let realm = core.settings().realms.of(access).map(str::to_owned);
    let Some(realm) = realm else { return "None is needed.".to_owned() };
    match core.http().guards.authenticator(Some(&realm)) {
        Some(authenticator) => format!("{} in the realm `{realm}`, or a certificate over QUIC.", authenticator.scheme()),
        None => format!("Realm `{realm}`, which has no authenticator; a certificate over QUIC, or this machine."),
    }
}

fn authorization(core: &NodeCore, endpoint: &Endpoint) -> String {
    let closed = core.settings().local_users.as_ref().is_some_and(|policy| !policy.allows(&endpoint.path));
    let who = match endpoint.access {
        Access::Read | Access::Write if closed => "Operators, masters, and local users with full access.",
        Access::Open => "No restriction.",
        Access::Read => "Read access: operators, masters and permitted local callers.",
        Access::Write => "Write access: operators, masters and permitted local callers.",
        Access::Operate => "Operators only. Each use is logged.",
    };
    match core.http().guards.callbacks(&endpoint.path).is_empty() {
        false => format!("{who} An authorisation callback checks each request."),
        true => who.to_owned(),
    }
}

fn as_json(core: &NodeCore, endpoint: &Endpoint) -> serde_json::Value {
    json!({
        "path": endpoint.path, "help": endpoint.help, "access": endpoint.access, "streams": endpoint.streams,
        "authentication": authentication(core, endpoint.access), "authorization": authorization(core, endpoint),
    })
}

fn markdown(core: &NodeCore, title: &str, endpoints: &[Endpoint]) -> String {
    let mut text = format!("# {title}\n");
    // Writing to a string does not fail.
    let _ = match endpoints {
        [endpoint] => write!(
            text,
            "\n### TL;DR; ###\n{}\n\n### USAGE ###\n>        {}\n\n### AUTHENTICATION ###\n{}\n\n### AUTHORIZATION ###\n{}\n",
            sentence(endpoint.help),
            endpoint.path,
            authentication(core, endpoint.access),
            authorization(core, endpoint),
        ),
        many => many.iter().try_for_each(|endpoint| writeln!(text, "\n> {}\n{}", endpoint.path, sentence(endpoint.help))),
    };
    text
}

fn sentence(help: &str) -> String {
    let mut letters = help.chars();
    let first = letters.next().map(|c| c.to_uppercase().to_string()).unwrap_or_default();
    let end = if help.ends_with('.') { "" } else { "." };
    format!("{first}{}{end}", letters.as_str())
}

fn html(core: &NodeCore, title: &str, endpoints: &[Endpoint]) -> Response {
    let rows: String = endpoints
        .iter()
        .map(|endpoint| {
            let path = escaped(&endpoint.path);
            let words = [sentence(endpoint.help), authentication(core, endpoint.access), authorization(core, endpoint)];
            let cells: String = words.iter().map(|word| format!("<td>{}</td>", escaped(word))).collect();
            format!("<tr><td><a href=\"/help{path}\"><code>{path}</code></a></td>{cells}</tr>\n")
        })
        .collect();
    let head = "<tr><th>Endpoint</th><th>What</th><th>Authentication</th><th>Authorization</th></tr>";
    page::page(title, &format!("<table>\n{head}\n{rows}</table>"))
}

/// Serves `/help`, `/help/<id>` and `/help/<id>/<route>`.
pub(crate) fn help(core: &NodeCore, request: &Request) -> Response {
    let below = request.rest.as_str();
    let mut endpoints = core.http().routes.all();
    match endpoints.iter().position(|endpoint| endpoint.path == below && !below.is_empty()) {
        Some(at) if below.matches('/').count() > 1 || endpoints.iter().filter(|e| starts(&e.path, below)).count() == 1 => {
            endpoints = vec![endpoints.swap_remove(at)];
        }
        _ => endpoints.retain(|endpoint| starts(&endpoint.path, below)),
    }
    if endpoints.is_empty() {
        return Response::error(404, &format!("no endpoints under {below}; see /help"));
    }
    let title = if below.is_empty() { "HELP".to_owned() } else { format!("HELP {below}") };
    let accepted = request.headers.get("accept").map(String::as_str).unwrap_or_default();
    match request.query.get("format").map(String::as_str) {
        Some("json") => Response::json(&endpoints.iter().map(|endpoint| as_json(core, endpoint)).collect::<Vec<_>>()),
        Some("html") => html(core, &title, &endpoints),
        None if page::is_wanted(accepted) => html(core, &title, &endpoints),
        None | Some("markdown") => {
            Response::bytes("text/markdown; charset=utf-8", markdown(core, &title, &endpoints).into_bytes())
        }
        Some(_) => Response::error(400, "format must be one of json, html, markdown"),
    }
}

/// Whether `below` is a prefix of `path`, in whole segments.
fn starts(path: &str, below: &str) -> bool {
    path.strip_prefix(below).is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || below.is_empty())
}
