//! Serves web pages made of embedded ES modules. Every node serves the actor inspector at `/inspect/ui`, and a program can
//! build its own [`Ui`] on the same modules, which are in this crate's `ui` directory.
//!
//! Pages get their data from `/inspect/watch`, which pushes the responses of read endpoints as they change.

mod listing;
pub(crate) mod watch;

use std::sync::Arc;

pub use self::listing::Listing;
use crate::{
    management::http::{Access, Request, Response},
    node::{Node, NodeCore},
    runtime::advice::Tool,
};

/// A file's path below the UI's root, and its content.
pub type Asset = (&'static str, &'static str);

/// Embeds files from the calling crate's `ui` directory, as a `&[Asset]`.
#[macro_export]
macro_rules! ui_assets {
    ($($path:literal),* $(,)?) => {
        &[$(($path, include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/ui/", $path)))),*]
    };
}

const PAGE: &str = include_str!("../../ui/index.html");

const COMMON: &[Asset] = ui_assets![
    "actors/actor.js",
    "actors/call.js",
    "actors/common.js",
    "actors/control.js",
    "actors/graph.js",
    "actors/lists.js",
    "actors/relations.js",
    "actors/routes.js",
    "actors/trace.js",
    "actors/tree.js",
    "css/base.css",
    "css/components.css",
    "css/forms.css",
    "css/graphics.css",
    "css/shell.css",
    "icon.svg",
    "inspector.js",
    "lib/api.js",
    "lib/app.js",
    "lib/chart.js",
    "lib/dialog.js",
    "lib/dom.js",
    "lib/editor.js",
    "lib/fields.js",
    "lib/format.js",
    "lib/icons.js",
    "lib/keyboard.js",
    "lib/live.js",
    "lib/router.js",
    "lib/shell.js",
    "lib/table.js",
    "lib/widgets.js",
];

/// Scripts and styles come only from this origin, and no script can turn text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; connect-src 'self'";

type Peers = Box<dyn Fn(&Node) -> Vec<String> + Send + Sync>;

/// A single-page application.
#[must_use = "call serve"]
pub struct Ui {
    main: &'static str,
    assets: Vec<Asset>,
    peers: Peers,
}

impl Ui {
    /// A page that runs the module `main`, which is one of `assets`.
    pub fn new(main: &'static str, assets: impl IntoIterator<Item = Asset>) -> Ui {
        Ui { main, assets: assets.into_iter().collect(), peers: Box::new(|_| Vec::new()) }
    }

    /// Names other servers, as `host:port`. The page may connect to them, and finds them in `peers.json`.
    pub fn peers(self, peers: impl Fn(&Node) -> Vec<String> + Send + Sync + 'static) -> Ui {
        Ui { peers: Box::new(peers), ..self }
    }

    /// Serves the page at `/` and `/ui`, and its files below `/ui`, to callers with read access.
    pub fn serve(self, node: &Node) {
        self.mount(&node.core, "/ui", "the web UI");
        node.alias_route("/", "/ui");
    }

    fn mount(self, core: &Arc<NodeCore>, root: &'static str, help: &'static str) {
        let weak = Arc::downgrade(core);
        core.route_fn(&format!("{root}/"), Access::Read, help, move |request| match weak.upgrade() {
            Some(core) => self.respond(&Node::from_core(core), root, request),
            None => Response::error(503, "the node is shutting down"),
        });
    }

    fn respond(&self, node: &Node, root: &str, request: &Request) -> Response {
        let peers = || if request.is_proxied() { Vec::new() } else { (self.peers)(node) };
        let mut policy = POLICY.to_owned();
        let mut response = match request.rest.trim_start_matches('/') {
            _ if !matches!(request.method.as_str(), "GET" | "HEAD") => Response::error(405, "this endpoint requires GET"),
            "" => {
                // A policy cannot name IPv6 addresses.
                let is_host = |peer: &String| peer.chars().all(|c| c.is_ascii_alphanumeric() || ".-:".contains(c));
                policy.extend(peers().into_iter().filter(is_host).map(|peer| format!(" {peer}")));
                Response::bytes("text/html; charset=utf-8", PAGE.replace("{root}", root).replace("{main}", self.main).into())
            }
            "peers.json" => Response::json(&peers()),
            "tools.json" => {
                let [resume, why] = [Tool::Resume, Tool::Why].map(|tool| tool("ACTOR").to_string().replace('`', ""));
                Response::json(&serde_json::json!({ "resume": resume, "why": why }))
            }
            path => match self.assets.iter().chain(COMMON).find(|(known, _)| *known == path) {
                Some(asset) => file(asset, request),
                None => Response::error(404, &format!("the web UI has no file {path}; open {root}")),
            },
        };
        let headers = [
            ("content-security-policy", policy.as_str()),
            ("x-content-type-options", "nosniff"),
            ("referrer-policy", "same-origin"),
            ("cache-control", "no-cache"),
        ];
        response.headers.extend(headers.map(|(name, value)| (name.to_owned(), value.to_owned())));
        response
    }
}

fn file((path, content): &Asset, request: &Request) -> Response {
    let content_type = match path.rsplit('.').next() {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    };
    let tag = format!("W/\"{:08x}\"", crc32fast::hash(content.as_bytes()));
    let mut response = match request.headers.get("if-none-match") == Some(&tag) {
        true => Response { status: 304, ..Response::bytes(content_type, Vec::new()) },
        false => Response::bytes(content_type, content.as_bytes().to_vec()),
    };
    response.headers.insert("etag".to_owned(), tag);
    response
}

/// Adds the routes that every node has.
pub(crate) fn serve(core: &Arc<NodeCore>) {
    Ui::new("inspector.js", []).mount(core, "/inspect/ui", "the actor inspector, for browsers");
    let help = "server-sent events with the responses of read endpoints as they change: ?path=&path=";
    core.route_job("/inspect/watch", Access::Read, help, watch::start);
}
