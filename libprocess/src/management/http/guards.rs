//! Access control: firewall rules, then the realm's authenticator, then the authorisation callback.
//!
//! ```text
//!   request ─▶ firewall ─▶ authenticator of the realm ─▶ role and principal suffice? ─▶ callback of the endpoint ─▶ actor
//!                403                401, 403                        403                          403
//! ```
//!
//! Authenticators apply to plain HTTP. QUIC callers are authenticated by their certificates.

use std::{collections::BTreeMap, fmt, future::Future, pin::Pin, sync::Arc};

use base64::Engine as _;
use parking_lot::RwLock;

use super::{Access, Request, Response, trimmed};
use crate::{node::Node, runtime::collections::Collect};

/// An authenticated identity: a name, claims, or both.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Principal {
    /// The principal's name.
    pub value: Option<String>,
    /// The verified claims.
    pub claims: BTreeMap<String, String>,
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(name) => f.write_str(name),
            None => write!(f, "{:?}", self.claims),
        }
    }
}

/// The result of authentication.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Authentication {
    /// Authentication succeeded.
    Principal(Principal),
    /// The credentials are missing or wrong: 401, with this `WWW-Authenticate`.
    Unauthorized(String),
    /// The caller is denied: 403 with this text.
    Forbidden(String),
    /// The authenticator failed: 500 with this text.
    Failed(String),
}

/// The future that an authenticator or another callback returns.
pub type BoxedFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Authenticates plain HTTP requests.
pub trait Authenticator: Send + Sync + 'static {
    /// Its scheme, for `/help`: `Basic`, `Bearer` ….
    fn scheme(&self) -> String;
    /// Identifies the caller.
    fn authenticate(&self, request: &Request) -> BoxedFuture<Authentication>;
}

/// HTTP Basic authentication (RFC 7617).
pub struct Basic {
    realm: String,
    credentials: BTreeMap<String, String>,
}

impl Basic {
    /// Accepts these user names and passwords.
    pub fn new(realm: &str, credentials: impl IntoIterator<Item = (String, String)>) -> Basic {
        Basic { realm: realm.to_owned(), credentials: credentials.into_iter().collect_map() }
    }

    fn check(&self, request: &Request) -> Option<Principal> {
        let (name, password) = basic_authorization(request)?;
        let known = self.credentials.get(&name);
        // Compare for unknown names too, to avoid a timing side channel.
        let same = same_bytes(known.map_or("", String::as_str).as_bytes(), password.as_bytes());
        (known.is_some() && same).then(|| Principal { value: Some(name), ..Principal::default() })
    }
}

/// The user name and password of an `Authorization: Basic` header.
pub(super) fn basic_authorization(request: &Request) -> Option<(String, String)> {
    let (scheme, encoded) = request.headers.get("authorization")?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let decoded = base64::engine::general_purpose::STANDARD.decode(encoded.trim()).ok()?;
    let decoded = String::from_utf8(decoded).ok()?;
    let (name, password) = decoded.split_once(':')?;
    Some((name.to_owned(), password.to_owned()))
}

/// Constant-time comparison for inputs of equal length.
pub(super) fn same_bytes(one: &[u8], two: &[u8]) -> bool {
    one.len() == two.len() && one.iter().zip(two).fold(0, |difference, (a, b)| difference | (a ^ b)) == 0
}

impl Authenticator for Basic {
    fn scheme(&self) -> String {
        "Basic".to_owned()
    }

    fn authenticate(&self, request: &Request) -> BoxedFuture<Authentication> {
        let found = match self.check(request) {
            Some(principal) => Authentication::Principal(principal),
            None => Authentication::Unauthorized(format!("Basic realm=\"{}\"", self.realm.replace('"', "'"))),
        };
        Box::pin(std::future::ready(found))
    }
}

/// Tries several authenticators until one succeeds. Otherwise responds 401 with all their challenges, or 403 if there are
/// none.
pub struct AnyOf(Vec<Arc<dyn Authenticator>>);

impl AnyOf {
    /// Tries them in the given order.
    pub fn new(authenticators: Vec<Arc<dyn Authenticator>>) -> AnyOf {
        AnyOf(authenticators)
    }
}

impl Authenticator for AnyOf {
    fn scheme(&self) -> String {
        let schemes: Vec<_> = self.0.iter().map(|one| one.scheme()).collect();
        schemes.join(" or ")
    }

    fn authenticate(&self, request: &Request) -> BoxedFuture<Authentication> {
        let asked: Vec<_> = self.0.iter().map(|one| one.authenticate(request)).collect();
        Box::pin(async move {
            let (mut challenges, mut other) = (Vec::new(), None);
            for found in asked {
                match found.await {
                    Authentication::Principal(principal) => return Authentication::Principal(principal),
                    Authentication::Unauthorized(challenge) => challenges.push(challenge),
                    refused => other = other.or(Some(refused)),
                }
            }
            match other {
                _ if !challenges.is_empty() => Authentication::Unauthorized(challenges.join(", ")),
                Some(refused) => refused,
                None => Authentication::Forbidden("access denied".to_owned()),
            }
        })
    }
}

/// A rule of the firewall.
pub trait FirewallRule: Send + Sync + 'static {
    /// Returns a response to reject the request, or `None` to let it pass.
    fn objects(&self, request: &Request) -> Option<Response>;
}

/// Rejects requests for exactly these paths.
pub struct DisabledEndpoints(Vec<String>);

impl DisabledEndpoints {
    /// Disables these paths. Trailing slashes are ignored.
    pub fn new<S: Into<String>>(paths: impl IntoIterator<Item = S>) -> DisabledEndpoints {
        let plain = |path: S| {
            let path: String = path.into();
            trimmed(&path).to_owned()
        };
        DisabledEndpoints(paths.into_iter().map(plain).collect())
    }
}

impl FirewallRule for DisabledEndpoints {
    fn objects(&self, request: &Request) -> Option<Response> {
        let disabled = self.0.contains(&request.path);
        disabled.then(|| Response::error(403, &format!("Endpoint '{}' is disabled", request.path)))
    }
}

/// An authorisation callback. The request holds the principal, if there is one.
pub type Authorization = Arc<dyn Fn(&Request) -> BoxedFuture<bool> + Send + Sync>;

/// Names of the two realms of a node.
#[derive(Clone, Debug)]
pub(crate) struct Realms {
    pub(crate) read: String,
    pub(crate) write: String,
}

impl Default for Realms {
    fn default() -> Self {
        Realms { read: "libprocess-readonly".to_owned(), write: "libprocess-readwrite".to_owned() }
    }
}

impl Realms {
    /// The realm for an access level, or `None` if no authenticator applies. A password never grants control of actors.
    pub(crate) fn of(&self, access: Access) -> Option<&str> {
        match access {
            Access::Open | Access::Operate => None,
            Access::Read => Some(&self.read),
            Access::Write => Some(&self.write),
        }
    }
}

/// The endpoint that shows the messages of one actor.
const MAILBOX: &str = "/inspect/mailbox";

/// Other endpoints that expose the same data, and whose authorisation callbacks therefore apply too.
fn shown_elsewhere(route: &str) -> &'static [&'static str] {
    match route {
        "/__processes__" | "/inspect/trace" | "/inspect/deadletters" | "/inspect/log" => &[MAILBOX],
        "/inspect/deadletters/follow" => &[MAILBOX, "/inspect/deadletters"],
        "/inspect/waits" => &[MAILBOX, "/inspect/top"],
        "/inspect/types" => &["/inspect/top"],
        _ => &[],
    }
}

/// A node's access control configuration.
#[derive(Default)]
pub(crate) struct Guards {
    authenticators: RwLock<BTreeMap<String, Arc<dyn Authenticator>>>,
    callbacks: RwLock<BTreeMap<String, Authorization>>,
    firewall: RwLock<Vec<Arc<dyn FirewallRule>>>,
}

impl Guards {
    /// The response of the first firewall rule that rejects the request.
    pub(crate) fn objection(&self, request: &Request) -> Option<Response> {
        let rules = self.firewall.read().clone();
        rules.iter().find_map(|rule| rule.objects(request))
    }

    pub(crate) fn authenticator(&self, realm: Option<&str>) -> Option<Arc<dyn Authenticator>> {
        self.authenticators.read().get(realm?).cloned()
    }

    /// The authorisation callbacks that apply to a route.
    pub(crate) fn callbacks(&self, route: &str) -> Vec<Authorization> {
        let callbacks = self.callbacks.read();
        std::iter::once(&route).chain(shown_elsewhere(route)).filter_map(|route| callbacks.get(*route).cloned()).collect()
    }
}

impl Node {
    /// Sets the authenticator for plain HTTP requests to a realm ([`crate::Builder::realms`]). Without one, only the
    /// endpoints' access levels apply.
    pub fn set_authenticator(&self, realm: &str, authenticator: impl Authenticator) {
        self.core.http().guards.authenticators.write().insert(realm.to_owned(), Arc::new(authenticator));
    }

    /// Removes a realm's authenticator.
    pub fn unset_authenticator(&self, realm: &str) {
        self.core.http().guards.authenticators.write().remove(realm);
    }

    /// Calls `may` before each HTTP or QUIC request to the endpoint at this path, and responds 403 if it refuses. An HTTP
    /// body is read only afterwards.
    ///
    /// The callback for `/inspect/mailbox` also guards the other endpoints that show messages: `/inspect/trace`,
    /// `/inspect/deadletters`, `/inspect/deadletters/follow`, `/inspect/waits`, `/inspect/log` and `/__processes__`.
    /// The request's `path` tells them apart.
    /// `/inspect/state` and endpoints added by actors need their own callbacks; `/help` lists them all.
    pub fn authorize(&self, path: &str, may: impl Fn(&Request) -> BoxedFuture<bool> + Send + Sync + 'static) {
        self.core.http().guards.callbacks.write().insert(trimmed(path).to_owned(), Arc::new(may));
    }

    /// Removes all authorisation callbacks.
    pub fn unset_authorizations(&self) {
        self.core.http().guards.callbacks.write().clear();
    }

    /// Replaces the firewall rules. With no rules, all requests pass.
    pub fn install_firewall(&self, rules: Vec<Arc<dyn FirewallRule>>) {
        *self.core.http().guards.firewall.write() = rules;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutated_credentials_admit_only_whom_they_name() {
        let known = [("anna", "secret"), ("bert", "another: secret")];
        let basic = Basic::new("looks", known.map(|(name, password)| (name.to_owned(), password.to_owned())));
        let valid = ["YW5uYTpzZWNyZXQ=", "YmVydDphbm90aGVyOiBzZWNyZXQ="];
        crate::mutations::mutate_text(&valid.map(|encoded| format!("Basic {encoded}")), |text| {
            let mut request = Request::get("/");
            request.headers.insert("authorization".to_owned(), text.to_owned());
            let admitted = basic.check(&request);
            let named = valid.iter().position(|encoded| text.trim_end().ends_with(encoded)).map(|at| known[at].0);
            assert!(admitted.is_none() || admitted.as_ref().and_then(|who| who.value.as_deref()) == named, "{admitted:?}");
            admitted.is_some()
        });
    }
}
